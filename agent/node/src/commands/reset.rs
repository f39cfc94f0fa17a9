//! Implements `kindling reset`.

use super::support::{failed, lock};
use crate::reset::Reset;
use crate::system::identity;
use crate::system::systemd::{self, Action};
use host::Host;
use host::linux::Linux;
use host::role_file::{load, restore_keys};
use model::paths::unit;
use model::role::emulated;
use model::status::exit;

/// Resets this node and returns the exit code. Without `yes`, only prints what would be done.
pub fn reset(reset: &Reset, yes: bool) -> u8 {
    let host = Linux::default();
    let spec = match load(&reset.role_file) {
        Ok((spec, _)) => {
            let spec = match identity::accepted(&host, spec.clone()) {
                Ok(accepted) => accepted,
                // A forced reset contacts no cluster, so it needs no matching keys.
                Err(_) if reset.force => spec,
                Err(error) => return failed(&error),
            };
            let mut spec = emulated::suit(spec, host::emulated::here());
            // Ignore missing keys: an interrupted reset removed them, and the remaining reset steps do not need them.
            restore_keys(&mut spec, &host);
            spec
        }
        Err(report) => {
            eprintln!("{report}");
            return exit::CONFIG;
        }
    };
    if !yes {
        return match crate::reset::describe(&spec, &host, reset.force) {
            Ok(parts) => {
                println!("{parts}nothing was changed: add --yes to proceed");
                exit::USAGE
            }
            Err(error) => failed(&error),
        };
    }
    // Stop the agent first. A bootstrap in progress would undo the reset, and holds the node lock until it stops.
    if let Err(error) = host.run(&systemd::command(Action::Stop, unit::AGENT)) {
        return failed(&error.into());
    }
    let Some(_lock) = lock("reset") else { return exit::FAILED };
    match reset.run(&spec, &host, &mut |line| println!("{line}")) {
        Ok(()) => {
            println!("{} has been reset; reboot to clear the firewall rules left by kube-proxy", spec.name);
            exit::DONE
        }
        Err(error) => failed(&error),
    }
}

//! Implements `kindling status` on a node.

use std::time::Duration;

use super::support::failed;
use crate::system::status_record;
use crate::system::vip_state;
use host::Host;
use host::linux::Linux;
use model::paths::STATUS_FILE;
use model::status::{State, exit};

/// Prints the status record and returns the exit code. With `wait_seconds`, first waits up to that long for
/// the agent to finish or fail permanently.
pub fn status(json: bool, wait_seconds: Option<u64>) -> u8 {
    let host = Linux::default();
    let deadline = Duration::from_secs(wait_seconds.unwrap_or(0));
    loop {
        let status = match status_record::earlier(&host) {
            Ok(status) => status,
            Err(error) => return failed(&error),
        };
        let over = host.now() >= deadline;
        match status {
            Some(mut status)
                if over
                    || status.state == State::Done
                    || status.failure.as_ref().is_some_and(|f| !f.retry) =>
            {
                if json {
                    status.vip = vip_state::moves();
                    println!(
                        "{}",
                        serde_json::to_string_pretty(&status).expect("the status serializes to JSON")
                    );
                } else {
                    print!("{status}");
                }
                return status.exit_code();
            }
            None if over => {
                eprintln!(
                    "kindling: {STATUS_FILE} does not exist: the agent has not run on this host\n  remedy: run `systemctl status kindling cloud-init` to find the cause"
                );
                return exit::NEVER_RAN;
            }
            _ => host.sleep(Duration::from_millis(500)),
        }
    }
}

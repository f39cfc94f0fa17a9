//! Checks the requirements of `kindling up`, with the same code that the command uses.

use super::check::{Check, State};
use crate::local::choice::{self, HostSupport};
use crate::local::{DriverChoice, DriverName, UpError, nspawn, qemu, tools};
use model::error::Diagnostic;

/// Both are for a control plane node and a worker.
const STATE_GIB: u64 = 4;
const MEMORY_MIB: u64 = 4096;

pub fn checks() -> Vec<Check> {
    let means = HostSupport::here();
    let chosen = choice::choose(DriverChoice::Auto, None, &means).map(|choice| choice.driver);
    let driver = chosen.as_ref().ok().copied();
    let needed_by = |name| if driver == Some(name) { State::Error } else { State::Warning };
    let kvm = means.kvm.map_err(|why| UpError::new(format!("KVM is not available: {why}"), why.remedy()));
    let memory = host::memory::memory_mb().unwrap_or(0);
    vec![
        check("up.kvm", State::Warning, kvm.map(|()| "KVM is available")),
        check(
            "up.qemu",
            needed_by(DriverName::Qemu),
            qemu::host::check().map(|()| "QEMU and its firmware are installed"),
        ),
        check(
            "up.nspawn",
            needed_by(DriverName::Machines),
            tools::require(&nspawn::TOOLS).map(|()| "the tools for nspawn containers are installed"),
        ),
        check(
            "up.dhcp",
            State::Warning,
            tools::require(&[nspawn::DHCP_SERVER])
                .map(|()| "dnsmasq is installed, for workers that use DHCP"),
        ),
        check("up.driver", State::Error, chosen.map(|driver| format!("the default driver is {driver}"))),
        Check::disk("up.disk", crate::project::directory::LOCAL_STATE.as_ref(), STATE_GIB, "--state"),
        Check::new(
            "up.memory",
            if memory >= MEMORY_MIB { State::Ok } else { State::Warning },
            format!("this host has {memory} MiB of memory; two nodes need about {MEMORY_MIB} MiB"),
            "add memory, or run only one node",
        ),
    ]
}

fn check(id: &str, on_failure: State, result: Result<impl Into<String>, UpError>) -> Check {
    match result {
        Ok(message) => Check::new(id, State::Ok, message, ""),
        Err(error) => Check::new(id, on_failure, error.to_string(), error.remedy().unwrap_or_default()),
    }
}

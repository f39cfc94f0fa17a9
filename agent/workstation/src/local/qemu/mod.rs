//! Runs nodes as QEMU VMs, without privileges. Each VM has an overlay on the baked disk, UEFI firmware, its seed as a
//! second disk, and its serial console in a file. A switch connects the VMs, and a gateway connects the host to the
//! switch.

pub mod args;
pub mod host;

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};

use self::args::Accelerator;
use crate::local::driver::Driver;
use crate::local::machine::{Machine, additional_networks};
use crate::local::process::{self, Daemon, Owner};
use crate::local::state::{State, StateDirectory};
use crate::local::switch::{HOST_SOCKET, NODES_SOCKET, Switch};
use crate::local::{UpError, forward, tools};
use ::host::poll::Poller;
use model::digest::hex;
use model::status::Status;

pub struct Qemu {
    state_directory: StateDirectory,
    state: State,
    accelerator: Accelerator,
    /// The `kindling` that is run as the switch.
    program: PathBuf,
}

impl Qemu {
    pub fn new(state_directory: StateDirectory, state: State, program: PathBuf) -> Self {
        let accelerator = host::accelerator(&state.plan.machines);
        Self { state_directory, state, accelerator, program }
    }

    fn log_of(&self, name: &str) -> PathBuf {
        self.state_directory.root().join(name)
    }

    fn start(&self, owner: Owner<'_>, mut args: Vec<String>, log: PathBuf) -> Result<(), UpError> {
        args[0] = tools::path(&args[0]);
        let daemon =
            Daemon { args, directory: self.state_directory.root().into(), stdout: log.clone(), stderr: log };
        process::start(&self.state_directory, owner, &daemon)
    }

    fn switch_directory(&self, network: Option<usize>) -> PathBuf {
        self.state_directory.root().join(args::switch_directory(network))
    }

    /// Starts the switches that are missing. Those that run keep their VMs.
    fn start_switches(&self) -> Result<(), UpError> {
        let networks = || [None].into_iter().chain((0..).map(Some));
        let has_socket = |network: &Option<usize>| self.switch_directory(*network).join(HOST_SOCKET).exists();
        let mut started = Vec::from_iter(networks().take_while(has_socket));
        if process::find(&self.state_directory, Owner::Switch).len() != started.len() {
            // The gateway does not reconnect to a new switch.
            process::kill_all(&self.state_directory, Owner::Forwarder)?;
            process::kill_all(&self.state_directory, Owner::Switch)?;
            // A socket that a killed switch left would look like one that is served.
            while let Some(directory) = started.pop().map(|network| self.switch_directory(network)) {
                fs::remove_dir_all(&directory)
                    .map_err(|error| UpError::file("remove", &directory, &error))?;
            }
        }
        let wanted = networks().take(1 + additional_networks(&self.state.plan.machines));
        wanted.skip(started.len()).try_for_each(|network| self.start_switch(network))
    }

    fn start_switch(&self, network: Option<usize>) -> Result<(), UpError> {
        let directory = self.switch_directory(network);
        let _ = fs::remove_dir_all(&directory);
        self.state_directory.create_directory(&directory)?;
        let switch = Switch { directory: directory.clone() };
        let args = [vec![tools::text(&self.program)], switch.args()].concat();
        let log = self.log_of("switch.log");
        self.start(Owner::Switch, args, log.clone())?;
        let poller = Poller::new(Duration::from_secs(20), Duration::from_millis(10));
        // The switch creates the host's socket last.
        while !directory.join(HOST_SOCKET).exists() {
            if process::is_gone(&self.state_directory, Owner::Switch) || !poller.again() {
                return Err(UpError::new(
                    format!("the virtual network switch did not start: {}", process::tail(&log, 5).join(" ")),
                    "fix the error above, then run `kindling up` again",
                ));
            }
        }
        Ok(())
    }
}

fn no_firmware() -> UpError {
    UpError::new("no UEFI firmware (OVMF) found on this host", tools::install_here("ovmf", "edk2-ovmf"))
}

impl Driver for Qemu {
    fn check(&self) -> Result<(), UpError> {
        host::check()
    }

    fn describe(&self) -> String {
        match self.accelerator {
            Accelerator::Kvm => "QEMU VMs with KVM".into(),
            Accelerator::Tcg(_) => "emulated QEMU VMs without KVM; startup needs tens of minutes".into(),
        }
    }

    fn is_emulated(&self) -> bool {
        matches!(self.accelerator, Accelerator::Tcg(_))
    }

    fn create_disks(&self, machine: &Machine, directory: &Path) -> Result<(), UpError> {
        let plan = &self.state.plan;
        process::help(
            &self.state_directory,
            &args::disk(&plan.image, &directory.join("disk.qcow2"), machine.disk_gb.unwrap_or(plan.disk_gb)),
            120,
        )?;
        for disk in &machine.disks {
            let file = self.state_directory.root().join(args::data_file(machine, disk));
            if !file.exists() {
                // An incomplete file must not get the name of a disk that is kept.
                let blank = directory.join("blank.qcow2");
                process::help(&self.state_directory, &args::data_disk(&blank, disk), 120)?;
                fs::rename(blank, &file).map_err(|error| UpError::file("create", &file, &error))?;
            }
        }
        let firmware = host::firmware().ok_or_else(no_firmware)?;
        let seed = plan.seeds.join(&machine.name).join("seed.img");
        for (from, to) in [(Path::new(&firmware.vars), "vars.fd"), (&seed, "seed.img")] {
            let bytes = fs::read(from).map_err(|error| UpError::file("read", from, &error))?;
            self.state_directory.write_file(&directory.join(to), &bytes)?;
        }
        Ok(())
    }

    fn network_up(&self) -> Result<(), UpError> {
        let listen = ([127, 0, 0, 1], self.state.port).into();
        self.start_switches()?;
        let log = self.log_of("gateway.log");
        if process::find(&self.state_directory, Owner::Forwarder).is_empty() {
            forward::port_is_free(listen)?;
            self.start(Owner::Forwarder, args::gateway(&self.state.plan, self.state.port)?, log.clone())?;
        }
        forward::wait_until_it_listens(&self.state_directory, listen, &log)
    }

    /// Links the VM's socket paths to the switches. A switch of an earlier release has a socket for each VM instead.
    fn plug_in(&self, machine: &Machine) -> Result<(), UpError> {
        for network in [None].into_iter().chain(machine.nics.iter().map(|nic| Some(nic.network))) {
            let socket = self.state_directory.root().join(args::socket(machine, network));
            if socket.exists() {
                continue;
            }
            if !self.switch_directory(network).join(NODES_SOCKET).exists() {
                return Err(UpError::new(
                    format!("the running network switch has no port for {}", machine.name),
                    "run `kindling down --keep`, which keeps all disks, and then `kindling up`",
                ));
            }
            symlink(NODES_SOCKET, &socket).map_err(|error| UpError::file("create", &socket, &error))?;
        }
        Ok(())
    }

    fn power_on(&self, machine: &Machine) -> Result<(), UpError> {
        let firmware = host::firmware().ok_or_else(no_firmware)?;
        // A VM's UUID never changes, and kubeadm requires it to be unique in a cluster.
        let text = format!("{}\n{}", self.state.plan.cluster, machine.mac);
        let uuid = uuid(digest(&SHA256, text.as_bytes()).as_ref());
        let console = self.state_directory.console(&machine.name);
        // QEMU would create the log world-readable.
        if !console.exists() {
            self.state_directory.write_file(&console, b"")?;
        }
        let _ = fs::set_permissions(&console, fs::Permissions::from_mode(0o600));
        let args = args::machine(machine, &uuid, self.accelerator, &firmware);
        self.start(Owner::Machine(&machine.name), args, self.log(machine))
    }

    fn power_off(&self, machine: &Machine) -> Result<(), UpError> {
        process::kill_all(&self.state_directory, Owner::Machine(&machine.name)).map(|_| ())
    }

    fn unplug(&self, _machine: &Machine) -> Result<(), UpError> {
        Ok(())
    }

    fn is_on(&self, machine: &Machine) -> bool {
        process::is_on(&self.state_directory, &machine.name)
    }

    fn status(&self, _machine: &Machine) -> Option<Status> {
        None
    }

    fn log(&self, machine: &Machine) -> PathBuf {
        self.state_directory.node(&machine.name).join("qemu.log")
    }
}

/// A UUID of version 8 (RFC 9562), which leaves all other bits to its maker.
fn uuid(bytes: &[u8]) -> String {
    let mut bytes: [u8; 16] = std::array::from_fn(|n| bytes.get(n).copied().unwrap_or(0));
    bytes[6] = bytes[6] & 0x0f | 0x80;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    let text = hex(&bytes);
    format!("{}-{}-{}-{}-{}", &text[..8], &text[8..12], &text[12..16], &text[16..20], &text[20..])
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_uuid_has_its_version_and_variant() {
        assert_eq!(super::uuid(&[0xff; 32]), "ffffffff-ffff-8fff-bfff-ffffffffffff");
    }
}

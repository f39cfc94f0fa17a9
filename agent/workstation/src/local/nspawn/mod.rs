//! Boots the baked root file system in systemd-nspawn containers. Each node has a separate overlay, /var, control
//! groups and network namespace, and all nodes share one isolated bridge.

pub mod args;
pub mod cgroup;
mod inotify;
mod slots;

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::sys::statfs::{OVERLAYFS_SUPER_MAGIC, statfs};

use self::args::Names;
use crate::client::connector::local::NETNS;
use crate::local::UpError;
use crate::local::driver::Driver;
use crate::local::forward::{self, Forward};
use crate::local::machine::Machine;
use crate::local::machine::additional_networks;
use crate::local::plan::SEED_FILES;
use crate::local::process::{self, Daemon, Owner};
use crate::local::state::{State, StateDirectory};
use crate::local::tools::{self, Tool, text};
use host::poll::Poller;
use model::paths::STATUS_FILE;
use model::status::Status;

pub const DHCP_SERVER: Tool = Tool { program: "dnsmasq", deb: "dnsmasq-base", rpm: "dnsmasq" };
pub const TOOLS: [Tool; 6] = [
    forward::LISTENER,
    Tool { program: "systemd-nspawn", deb: "systemd-container", rpm: "systemd-container" },
    Tool { program: "ip", deb: "iproute2", rpm: "iproute" },
    Tool { program: "nsenter", deb: "util-linux", rpm: "util-linux" },
    Tool { program: "unshare", deb: "util-linux", rpm: "util-linux" },
    Tool { program: "mount", deb: "mount", rpm: "util-linux" },
];

pub struct Machines {
    state_directory: StateDirectory,
    state: State,
    names: Names,
    /// The path of this binary.
    program: PathBuf,
}

impl Machines {
    pub fn new(state_directory: StateDirectory, state: State, program: PathBuf) -> Self {
        let names = Names::new(&state_directory.id());
        Self { state_directory, state, names, program }
    }

    fn group(&self, machine: &Machine) -> String {
        self.names.machine(&machine.name)
    }

    /// Copies the image's /var. containerd never changes an unpacked layer, so the layers are hard links if the file
    /// system allows it. That saves half a gigabyte of writes for each node, and the nodes share the page cache of
    /// their binaries.
    fn copy_var(&self, var: &Path) -> Result<(), UpError> {
        let from = self.state.plan.image.join("var");
        let copy = ["sh", "-c", include_str!("var.sh"), "var", &text(&from), &text(var)].map(str::to_owned);
        process::help(&self.state_directory, &copy, 600).map(|_| ())
    }

    fn start_dhcp_server(&self) -> Result<(), UpError> {
        let root = self.state_directory.root();
        match args::dhcp_server(&self.names, self.state.plan.networks(), root) {
            Some(args) if process::find(&self.state_directory, Owner::DhcpServer).is_empty() => {
                let log = root.join("dhcp.log");
                process::start(
                    &self.state_directory,
                    Owner::DhcpServer,
                    &Daemon { args, directory: root.into(), stdout: log.clone(), stderr: log },
                )
            }
            _ => Ok(()),
        }
    }
}

impl Driver for Machines {
    fn check(&self) -> Result<(), UpError> {
        if !nix::unistd::geteuid().is_root() {
            return Err(UpError::new(
                "running nspawn containers requires root",
                "run the command as root, or use VMs (--driver qemu), which do not require root",
            ));
        }
        let dhcp = self.state.plan.networks().find_map(|it| it.dhcp_range).map(|_| DHCP_SERVER);
        tools::require(&[&TOOLS, dhcp.as_slice()].concat())?;
        let root = self.state_directory.root();
        if statfs(root).is_ok_and(|s| s.filesystem_type() == OVERLAYFS_SUPER_MAGIC) {
            return Err(UpError::new(
                format!(
                    "the state directory {} is on overlayfs, which cannot hold the containers' overlay mounts",
                    root.display()
                ),
                "pass --state with a directory that is not on overlayfs (in a container, use a volume)",
            ));
        }
        inotify::check(self.state.plan.machines.iter().filter(|machine| !self.is_on(machine)))
    }

    fn describe(&self) -> String {
        "nspawn containers, no hypervisor".into()
    }

    /// A node's disk is an overlay's upper directory, and a separate /var.
    fn create_disks(&self, machine: &Machine, directory: &Path) -> Result<(), UpError> {
        for name in ["upper", "work", "root"] {
            self.state_directory.create_directory(&directory.join(name))?;
        }
        // The upper directory becomes the node's root directory, which services must be able to enter.
        let upper = directory.join("upper");
        let failed = |error: std::io::Error| UpError::file("prepare", directory, &error);
        fs::set_permissions(&upper, fs::Permissions::from_mode(0o755)).map_err(failed)?;
        fs::set_permissions(directory.join("root"), fs::Permissions::from_mode(0o755)).map_err(failed)?;

        let data = machine.disks.iter().map(|disk| args::data_directory(directory, disk));
        for path in data.filter(|path| !path.exists()) {
            let blank = directory.join("blank");
            self.state_directory.create_directory(&blank)?;
            fs::set_permissions(&blank, fs::Permissions::from_mode(0o755)).map_err(failed)?;
            fs::rename(blank, path).map_err(failed)?;
        }
        let var = directory.join("var");
        slots::make(&directory.join("boot"), &self.state.plan.image).map_err(failed)?;
        self.copy_var(&var)?;
        let seed = var.join("lib/cloud/seed/nocloud");
        fs::create_dir_all(&seed).map_err(failed)?;
        fs::set_permissions(&seed, fs::Permissions::from_mode(0o700)).map_err(failed)?;
        for file in SEED_FILES {
            let from = self.state.plan.seeds.join(&machine.name).join(file);
            let bytes = fs::read(&from).map_err(|error| UpError::file("read", &from, &error))?;
            self.state_directory.write_file(&seed.join(file), &bytes)?;
        }

        // Settings of the whole kernel are the host's.
        let sysctls = upper.join("etc/sysctl.d");
        fs::create_dir_all(&sysctls).map_err(failed)?;
        let host_only = sysctls.join("91-kindling-host.conf");
        symlink("/dev/null", &host_only).map_err(failed)?;

        let units = upper.join("etc/systemd/system");
        let wants = units.join("sysinit.target.wants");
        fs::create_dir_all(&wants).map_err(failed)?;
        fs::write(units.join(args::UNIT_NAME), args::UNIT).map_err(failed)?;
        let link = wants.join(args::UNIT_NAME);
        symlink(format!("../{}", args::UNIT_NAME), &link).map_err(failed)
    }

    fn network_up(&self) -> Result<(), UpError> {
        let bridge = Path::new(NETNS).join(self.names.bridge());
        // An incomplete namespace is recreated. One that has nodes attached is complete.
        let whole = self.state_directory.root().join("bridge");
        if !bridge.exists() || !whole.exists() {
            let _ = fs::remove_file(&whole);
            remove_namespace(self.names.bridge())?;
            tools::run(&["ip", "netns", "add", self.names.bridge()], 20)?;
            process::kill_all(&self.state_directory, Owner::Forwarder)?;
            process::kill_all(&self.state_directory, Owner::DhcpServer)?;
            self.state_directory.write_file(&whole, b"")?;
        }
        let links = tools::run(&["ip", "-n", self.names.bridge(), "-brief", "link", "show"], 20)?.stdout;
        let existing = Vec::from_iter(links.lines().filter_map(|line| line.split_whitespace().next()));
        let additional = additional_networks(&self.state.plan.machines);
        for line in args::bridges(&self.names, self.state.plan.networks(), additional, &existing) {
            tools::run(&line, 20)?;
        }
        self.start_dhcp_server()?;
        let api = &self.state.plan.api;
        let forward = Forward {
            listen: ([127, 0, 0, 1], self.state.port).into(),
            to: (api.address, api.port).into(),
            netns: bridge,
        };
        forward::start(&self.state_directory, &forward)
    }

    fn plug_in(&self, machine: &Machine) -> Result<(), UpError> {
        self.unplug(machine)?;
        for line in args::plug_in(&self.names, machine) {
            tools::run(&line, 20)?;
        }
        cgroup::create(&self.group(machine)).map(|_| ())
    }

    fn power_on(&self, machine: &Machine) -> Result<(), UpError> {
        let directory = self.state_directory.node(&machine.name);
        let updated = slots::choose(&directory.join("boot"));
        let updated = updated.map_err(|error| UpError::file("read", &directory.join("boot"), &error))?;
        let boot = args::Boot {
            slot: updated.as_deref().unwrap_or(&self.state.plan.image),
            directory: &directory,
            state: self.state_directory.root(),
            program: &self.program,
            cgroups: &cgroup::create(&self.group(machine))?,
            legacy_cgroups: cgroup::is_legacy(),
            has_kmsg: Path::new("/dev/kmsg").exists(),
        };
        let daemon = Daemon {
            args: args::launch(&self.names, machine, &boot),
            directory: self.state_directory.root().to_path_buf(),
            stdout: self.state_directory.console(&machine.name),
            stderr: self.log(machine),
        };
        process::start(&self.state_directory, Owner::Machine(&machine.name), &daemon)
    }

    fn power_off(&self, machine: &Machine) -> Result<(), UpError> {
        // Killing the node's init process kills all of its other processes at once.
        if let Some(first) = cgroup::first_process(&self.group(machine)) {
            let _ = kill(first, Signal::SIGKILL);
            Poller::new(Duration::from_secs(5), Duration::from_millis(10)).until(|| !self.is_on(machine));
        }
        process::kill_all(&self.state_directory, Owner::Machine(&machine.name)).map(|_| ())
    }

    fn unplug(&self, machine: &Machine) -> Result<(), UpError> {
        cgroup::clear(&self.group(machine))?;
        // The port first: it would otherwise stay a moment longer than the namespace of its other end.
        let bridge = self.names.bridge();
        if Path::new(NETNS).join(bridge).exists() {
            // An interface that is not there is no error.
            for port in args::ports(machine) {
                let _ = tools::run(&["ip", "-n", bridge, "link", "delete", &port], 20);
            }
        }
        remove_namespace(&self.group(machine))
    }

    fn is_on(&self, machine: &Machine) -> bool {
        process::is_on(&self.state_directory, &machine.name)
    }

    fn status(&self, machine: &Machine) -> Option<Status> {
        let path = self.state_directory.node(&machine.name).join(STATUS_FILE.trim_start_matches('/'));
        Status::read(&fs::read(path).ok()?).ok()
    }

    fn log(&self, machine: &Machine) -> PathBuf {
        self.state_directory.node(&machine.name).join("nspawn.log")
    }
}

fn remove_namespace(name: &str) -> Result<(), UpError> {
    if Path::new(NETNS).join(name).exists() {
        tools::run(&["ip", "netns", "delete", name], 20)?;
    }
    Ok(())
}

/// Cuts the power of all nodes of this state directory at once, including unrecorded ones. nspawn then cleans up and
/// exits.
pub fn cut_all(state_directory: &StateDirectory) {
    let names = Names::new(&state_directory.id());
    let firsts: Vec<_> =
        cgroup::all(&names).iter().filter_map(|group| cgroup::first_process(group)).collect();
    for first in &firsts {
        let _ = kill(*first, Signal::SIGKILL);
    }
    Poller::new(Duration::from_secs(5), Duration::from_millis(20))
        .until(|| firsts.is_empty() || process::find(state_directory, Owner::AnyMachine).is_empty());
}

/// Removes everything that the nodes of this state directory have left on the host, recorded or not: processes, control
/// groups, and network namespaces with their veth pairs.
pub fn sweep(state_directory: &StateDirectory) -> Result<(), UpError> {
    if !nix::unistd::geteuid().is_root() {
        return Ok(());
    }
    let names = Names::new(&state_directory.id());
    for group in cgroup::all(&names) {
        cgroup::clear(&group)?;
    }
    let namespaces = fs::read_dir(NETNS).into_iter().flatten().flatten();
    for name in namespaces.filter_map(|entry| entry.file_name().into_string().ok()) {
        if names.is_ours(&name) {
            remove_namespace(&name)?;
        }
    }
    // Directories that nspawn leaves when it is killed itself.
    for directory in ["/run/systemd/nspawn/propagate", "/run/systemd/nspawn/unix-export"] {
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        for entry in entries.filter(|e| e.file_name().to_str().is_some_and(|name| names.is_ours(name))) {
            let _ = fs::remove_dir(entry.path());
        }
    }
    Ok(())
}

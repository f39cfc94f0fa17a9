//! Selects a driver: the one on the command line, otherwise that of the existing cluster, otherwise the best one for
//! this host.

use std::fs::OpenOptions;
use std::io::ErrorKind;

use clap::ValueEnum;
use serde::Serialize;

use super::{DriverName, UpError, tools};

/// The value of `--driver`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum DriverChoice {
    Auto,
    Qemu,
    Machines,
}

/// The reason why KVM cannot be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NoKvm {
    NoDevice,
    /// The error of opening the device.
    NotOpened(String),
    /// The device exists, but the CPU has no virtualization flag. Under some hypervisors such a device opens, and then
    /// crashes standard kernels.
    NoFlag,
}

impl NoKvm {
    pub fn remedy(&self) -> &'static str {
        match self {
            Self::NoDevice => {
                "enable virtualization (VT-x, AMD-V) in the firmware, or nested virtualization if this host is a VM, then run `modprobe kvm`"
            }
            Self::NotOpened(_) => "add this user to the kvm group and log in again",
            Self::NoFlag => "enable nested virtualization for this host",
        }
    }
}

impl std::fmt::Display for NoKvm {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::NoDevice => f.write_str("/dev/kvm does not exist"),
            Self::NotOpened(error) => write!(f, "cannot open /dev/kvm: {error}"),
            Self::NoFlag => f.write_str("/dev/kvm exists, but /proc/cpuinfo has no vmx or svm flag"),
        }
    }
}

/// Whether KVM can be used.
pub fn kvm() -> Result<(), NoKvm> {
    let cpuinfo = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    match OpenOptions::new().read(true).write(true).open("/dev/kvm") {
        Err(error) if error.kind() == ErrorKind::NotFound => Err(NoKvm::NoDevice),
        // Without the flag a right to open the device would not help.
        _ if !virtualizes(&cpuinfo) => Err(NoKvm::NoFlag),
        Err(error) => Err(NoKvm::NotOpened(error.to_string())),
        Ok(_) => Ok(()),
    }
}

fn virtualizes(cpuinfo: &str) -> bool {
    let flags = cpuinfo.lines().find(|line| line.starts_with("flags")).unwrap_or_default();
    flags.split_whitespace().any(|flag| matches!(flag, "vmx" | "svm"))
}

/// The virtualization that this host supports.
#[derive(Debug, Clone)]
pub struct HostSupport {
    pub kvm: Result<(), NoKvm>,
    pub root: bool,
    /// Whether systemd-nspawn is installed.
    pub nspawn: bool,
}

impl HostSupport {
    pub fn here() -> Self {
        Self {
            kvm: kvm(),
            root: nix::unistd::geteuid().is_root(),
            nspawn: tools::find("systemd-nspawn").is_some(),
        }
    }
}

/// The selected driver, with the reason if that is not obvious.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Choice {
    pub driver: DriverName,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}

impl std::fmt::Display for Choice {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.driver.fmt(f)
    }
}

/// Selects a driver. `there` is the driver of the existing cluster.
pub fn choose(wish: DriverChoice, there: Option<DriverName>, means: &HostSupport) -> Result<Choice, UpError> {
    let plain = |driver| Choice { driver, why: None };
    match (wish, there) {
        (DriverChoice::Qemu, _) => return Ok(plain(DriverName::Qemu)),
        (DriverChoice::Machines, _) => return Ok(plain(DriverName::Machines)),
        (DriverChoice::Auto, Some(driver)) => return Ok(plain(driver)),
        (DriverChoice::Auto, None) => {}
    }
    let Err(no_kvm) = &means.kvm else { return Ok(plain(DriverName::Qemu)) };
    if means.root && means.nspawn {
        let why = format!(
            "KVM is not available ({no_kvm}): using nspawn containers, which start in minutes; pass --driver qemu for emulated VMs, which need tens of minutes"
        );
        return Ok(Choice { driver: DriverName::Machines, why: Some(why) });
    }
    let (no_machines, remedy) = if means.root {
        ("systemd-nspawn is not installed", tools::install_here("systemd-container", "systemd-container"))
    } else {
        ("this user is not root", "run the command as root".to_owned())
    };
    Err(UpError::new(
        format!(
            "cannot run VMs or nspawn containers on this host: KVM is not available ({no_kvm}), and {no_machines}"
        ),
        format!(
            "for VMs, {}; for nspawn containers, {remedy}; or pass --driver qemu for emulated VMs, which need tens of minutes to start",
            no_kvm.remedy()
        ),
    ))
}

#[cfg(test)]
mod tests {
    use model::error::Diagnostic;

    use super::*;

    fn means(kvm: Result<(), NoKvm>, root: bool, nspawn: bool) -> HostSupport {
        HostSupport { kvm, root, nspawn }
    }

    #[test]
    fn kvm_needs_the_processors_flag() {
        assert!(virtualizes("processor\t: 0\nflags\t\t: fpu vmx ssse3\n"));
        assert!(virtualizes("flags : svm\n"));
        assert!(!virtualizes("processor\t: 0\nflags\t\t: fpu hypervisor\nvmx flags\t: vnmi\n"));
    }

    #[test]
    fn qemu_is_taken_where_kvm_can_be_used_and_machines_where_not() {
        use DriverName::{Machines, Qemu};
        let denied = || NoKvm::NotOpened("Permission denied (os error 13)".into());
        for (kvm, root, nspawn, wanted) in [
            (Ok(()), false, false, Some(Qemu)),
            (Ok(()), true, true, Some(Qemu)),
            (Err(NoKvm::NoDevice), true, true, Some(Machines)),
            (Err(NoKvm::NoFlag), true, true, Some(Machines)),
            (Err(denied()), true, true, Some(Machines)),
            (Err(NoKvm::NoDevice), true, false, None),
            (Err(NoKvm::NoFlag), false, true, None),
            (Err(denied()), false, false, None),
        ] {
            let means = means(kvm, root, nspawn);
            let got = choose(DriverChoice::Auto, None, &means).ok().map(|choice| choice.driver);
            assert_eq!(got, wanted, "{means:?}");
        }
    }

    #[test]
    fn one_line_says_why_it_is_machines() {
        let choice =
            choose(DriverChoice::Auto, None, &means(Err(NoKvm::NoFlag), true, true)).expect("a driver");
        assert_eq!(
            choice.why.expect("a reason"),
            "KVM is not available (/dev/kvm exists, but /proc/cpuinfo has no vmx or svm flag): using nspawn containers, \
             which start in minutes; pass --driver qemu for emulated VMs, which need tens of minutes"
        );
        let choice = choose(DriverChoice::Auto, None, &means(Ok(()), true, true)).expect("a driver");
        assert_eq!(choice, Choice { driver: DriverName::Qemu, why: None });
    }

    #[test]
    fn where_neither_can_be_had_one_error_names_both_remedies() {
        let denied = NoKvm::NotOpened("Permission denied (os error 13)".into());
        assert_eq!(
            choose(DriverChoice::Auto, None, &means(Err(denied), false, true))
                .expect_err("no driver")
                .with_remedy(),
            "cannot run VMs or nspawn containers on this host: KVM is not available (cannot open /dev/kvm: \
             Permission denied (os error 13)), and this user is not root\n  \
             remedy: for VMs, add this user to the kvm group and log in again; for nspawn containers, \
             run the command as root; or pass --driver qemu for emulated VMs, which need tens of minutes to start"
        );
        let error = choose(DriverChoice::Auto, None, &means(Err(NoKvm::NoDevice), true, false))
            .expect_err("no driver");
        let text = error.with_remedy();
        assert!(text.contains("and systemd-nspawn is not installed"), "{text}");
        assert!(
            text.contains("nested virtualization") && text.contains("install systemd-container"),
            "{text}"
        );
    }

    #[test]
    fn what_is_named_wins_then_what_is_there() {
        use DriverName::{Machines, Qemu};
        let nothing = means(Err(NoKvm::NoDevice), false, false);
        let driver = |wish, there| choose(wish, there, &nothing).expect("a driver").driver;
        assert_eq!(driver(DriverChoice::Qemu, Some(Machines)), Qemu);
        assert_eq!(driver(DriverChoice::Machines, Some(Qemu)), Machines);
        assert_eq!(driver(DriverChoice::Auto, Some(Qemu)), Qemu);
        let all = means(Ok(()), true, true);
        assert_eq!(choose(DriverChoice::Auto, Some(Machines), &all).expect("a driver").driver, Machines);
    }
}

//! Loads kernel modules, sets sysctls and disables swap.

use std::io::ErrorKind::{InvalidInput, NotFound, PermissionDenied, ReadOnlyFilesystem};
use std::path::PathBuf;

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::files;
use crate::system::systemd::{self, Action};
use host::error::StepError;
use host::{Command, Host, may_exist, read_text, readable_text};
use model::file_spec::FileSpec;
use model::paths::{FSTAB, SWAP_TARGET};

#[derive(Debug, Clone, PartialEq)]
pub struct Kernel {
    pub modules: Vec<String>,
    pub sysctls: Vec<(String, String)>,
    /// The configuration files that persist the modules and sysctls across reboots.
    pub files: Vec<FileSpec>,
    /// Whether the node is a system container. Such a node uses the kernel modules of the container's host. The
    /// preflight step has already checked those modules.
    pub container: bool,
}

/// Returns the /proc/sys path of a sysctl key. For example, `net.ipv4.ip_forward` maps to
/// /proc/sys/net/ipv4/ip_forward.
pub fn proc_path(key: &str) -> PathBuf {
    PathBuf::from("/proc/sys").join(key.replace('.', "/"))
}

impl Kernel {
    fn missing_modules(&self, host: &dyn Host) -> Vec<&str> {
        if self.container {
            return Vec::new();
        }
        let loaded = readable_text(host, "/proc/modules").unwrap_or_default();
        self.modules
            .iter()
            .map(String::as_str)
            // A built-in module is not in /proc/modules, but has a directory in /sys/module.
            .filter(|m| {
                !loaded.lines().any(|l| l.split(' ').next() == Some(m))
                    && !may_exist(host, format!("/sys/module/{m}"))
            })
            .collect()
    }

    fn differing_sysctls(&self, host: &dyn Host) -> Vec<&(String, String)> {
        self.sysctls
            .iter()
            .filter(|(key, value)| {
                readable_text(host, proc_path(key))
                    .is_none_or(|text| !text.split_whitespace().eq(value.split(' ')))
            })
            .collect()
    }
}

impl Reconcile for Kernel {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        let mut list = files::differing(cx.host, &self.files)?;
        list.extend(self.missing_modules(cx.host).iter().map(|m| format!("module {m}")));
        list.extend(self.differing_sysctls(cx.host).iter().map(|(key, _)| key.clone()));
        Ok(CheckResult::differing(&list))
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        files::write_all(cx.host, &self.files)?;
        for module in self.missing_modules(cx.host) {
            let Err(error) = cx.host.run(&Command::new("modprobe", [module])) else { continue };
            if cx.host.run(&Command::query("modinfo", [module])).is_ok() {
                return Err(error.into());
            }
            return Err(StepError::permanent(
                error.to_string(),
                format!(
                    "check `kernel_modules`, and boot the kernel that comes with the node image; the running kernel has no {module} module"
                ),
            ));
        }
        for (key, value) in self.differing_sysctls(cx.host) {
            cx.host.write_kernel(&proc_path(key), value).map_err(|error| {
                let remedy = if self.container {
                    "start the node's container with a writable /proc/sys. If that is not possible, set the sysctl on the container's host"
                } else {
                    "correct `sysctls`, or boot a node image whose kernel supports this sysctl and its value. To read the kernel log, run `kindling node dmesg NODE`"
                };
                let retry =
                    !matches!(error.kind(), NotFound | ReadOnlyFilesystem | PermissionDenied | InvalidInput);
                StepError {
                    cause: format!("cannot set {key} to {value}: {error}"),
                    remedy: remedy.into(),
                    retry,
                }
            })?;
        }
        Ok(self.container.then(|| "using the host's kernel modules".to_owned()))
    }

    fn files(&self) -> Vec<&FileSpec> {
        self.files.iter().collect()
    }

    fn commands(&self) -> Vec<String> {
        let modules = self.modules.iter().filter(|_| !self.container);
        modules.map(|module| format!("modprobe {module}")).collect()
    }
}

/// Whether the fstab text has an uncommented swap entry.
fn fstab_swap(text: &str) -> bool {
    text.lines().any(|line| {
        let mut words = line.split_whitespace();
        !line.trim_start().starts_with('#') && words.nth(2) == Some("swap")
    })
}

/// Disables swap and keeps it disabled across reboots.
#[derive(Debug, Clone, PartialEq)]
pub struct SwapOff;

impl Reconcile for SwapOff {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        let used = read_text(cx.host, "/proc/swaps")?.unwrap_or_default().lines().count() > 1;
        let fstab = read_text(cx.host, FSTAB)?.unwrap_or_default();
        let masked = cx
            .host
            .run(&Command::query("readlink", [SWAP_TARGET]))
            .is_ok_and(|o| o.stdout.trim() == "/dev/null");
        Ok(if used {
            CheckResult::Differs("swap is enabled".into())
        } else if fstab_swap(&fstab) {
            CheckResult::Differs(format!("{FSTAB} has a swap entry"))
        } else if !masked {
            CheckResult::Differs("swap.target is not masked".into())
        } else {
            CheckResult::matches()
        })
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        cx.host.run(&Command::new("swapoff", ["--all"]))?;
        let fstab = read_text(cx.host, FSTAB)?.unwrap_or_default();
        if fstab_swap(&fstab) {
            let lines: Vec<String> = fstab
                .lines()
                .map(|l| if fstab_swap(l) { format!("# off for Kubernetes: {l}") } else { l.to_owned() })
                .collect();
            files::write(cx.host, &FileSpec::public(FSTAB, lines.join("\n") + "\n"))?;
        }
        // systemd-gpt-auto-generator(8) activates swap partitions even if fstab does not list them.
        cx.host.run(&systemd::command(Action::Mask, "swap.target"))?;
        Ok(None)
    }

    fn commands(&self) -> Vec<String> {
        vec!["swapoff --all".into()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fstab_swap_ignores_comments_and_other_mounts() {
        assert!(fstab_swap("/swap.img none swap sw 0 0"));
        assert!(!fstab_swap("#/swap.img none swap sw 0 0\n/dev/sda1 / ext4 defaults 0 1"));
    }
}

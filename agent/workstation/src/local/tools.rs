//! Finds the binaries that the drivers run. The error lists all missing ones, with the packages to install.

use std::path::{Path, PathBuf};

use super::UpError;
use host::linux::Linux;
use host::{Command, Host, Output};

/// A binary, and the packages that provide it.
#[derive(Debug, Clone, Copy)]
pub struct Tool {
    pub program: &'static str,
    /// Debian and Ubuntu.
    pub deb: &'static str,
    /// Fedora and its family.
    pub rpm: &'static str,
}

/// Finds a binary. On Debian, those for root are outside an ordinary user's PATH.
pub fn find(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders =
        std::env::split_paths(&path).chain(["/usr/sbin", "/sbin", "/usr/local/sbin"].map(PathBuf::from));
    folders.map(|directory| directory.join(program)).find(|path| path.is_file())
}

/// Returns the path of a binary that [`require`] has found, or its bare name.
pub fn path(program: &str) -> String {
    find(program).map_or_else(|| program.to_owned(), |path| path.to_string_lossy().into_owned())
}

pub fn require(tools: &[Tool]) -> Result<(), UpError> {
    let missing: Vec<Tool> = tools.iter().filter(|tool| find(tool.program).is_none()).copied().collect();
    if missing.is_empty() { Ok(()) } else { Err(missing_tools(&missing, &os_release())) }
}

fn os_release() -> String {
    std::fs::read_to_string("/etc/os-release").unwrap_or_default()
}

fn missing_tools(missing: &[Tool], os_release: &str) -> UpError {
    let names: Vec<&str> = missing.iter().map(|tool| tool.program).collect();
    UpError::new(
        format!("required tools are not installed: {}", names.join(", ")),
        install(&missing.iter().map(|t| (t.deb, t.rpm)).collect::<Vec<_>>(), os_release),
    )
}

/// The remedy that installs `packages` (Debian and Fedora names) on the distribution in `os_release`.
fn install(packages: &[(&str, &str)], os_release: &str) -> String {
    let is_rpm = os_release
        .lines()
        .filter(|line| line.starts_with("ID=") || line.starts_with("ID_LIKE="))
        .any(|line| line.contains("fedora") || line.contains("rhel"));
    let mut names: Vec<&str> = packages.iter().map(|(deb, rpm)| if is_rpm { *rpm } else { *deb }).collect();
    names.sort_unstable();
    names.dedup();
    let command = if is_rpm { "dnf install" } else { "apt-get install" };
    format!("run `{command} {}`", names.join(" "))
}

/// The remedy for a package that is missing or too old on this host.
pub fn install_here(deb: &str, rpm: &str) -> String {
    install(&[(deb, rpm)], &os_release())
}

/// Runs a command with a timeout, checks its status, and keeps its standard error.
pub fn run<S: AsRef<str>>(args: &[S], seconds: u64) -> Result<Output, UpError> {
    let mut args = args.iter().map(|a| a.as_ref().to_owned());
    let program = path(&args.next().unwrap_or_default());
    let command = Command::new(&program, args).timeout(std::time::Duration::from_secs(seconds));
    Ok(Linux::default().run(&command)?)
}

/// How many CPUs this process may use.
pub fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// A path as an argument.
pub fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use model::error::Diagnostic;

    use super::*;

    const QEMU: Tool =
        Tool { program: "qemu-system-x86_64", deb: "qemu-system-x86", rpm: "qemu-system-x86-core" };
    const IMG: Tool = Tool { program: "qemu-img", deb: "qemu-utils", rpm: "qemu-img" };

    #[test]
    fn all_missing_programs_are_named_with_one_command() {
        assert_eq!(
            missing_tools(&[QEMU, IMG], "ID=debian\n").with_remedy(),
            "required tools are not installed: qemu-system-x86_64, qemu-img\n  remedy: run `apt-get install qemu-system-x86 qemu-utils`"
        );
        assert_eq!(
            missing_tools(&[QEMU, IMG], "ID=\"centos\"\nID_LIKE=\"rhel fedora\"\n").with_remedy(),
            "required tools are not installed: qemu-system-x86_64, qemu-img\n  remedy: run `dnf install qemu-img qemu-system-x86-core`"
        );
    }
}

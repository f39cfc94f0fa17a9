//! Writes the agent's progress to the node's console, and to the journal with structured fields.

use std::fs;
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::OnceLock;

use log::Level;

use host::Host;
use host::linux::Linux;
use model::status::{ConsoleLine, Event};

/// The journal message ID for the start of a step. Each kind of event has its own ID, so that
/// `journalctl MESSAGE_ID=...` finds all events of that kind (systemd.journal-fields(7)).
pub const STEP_STARTED: &str = "494d2563904443c0984469facee4e019";
pub const STEP_WAITING: &str = "d07b9729b8a4436e86ab691897a79adf";
pub const STEP_DONE: &str = "196a690451e3439684a4e7efd8d35255";
pub const STEP_UNCHANGED: &str = "cebf54173a6244198fd033e3e88defaf";
pub const STEP_FAILED: &str = "bdc6c305dc46442fa41fb20ec30bf55b";
pub const NODE_DONE: &str = "fc72d3bad76b4e9491018f6abc842c69";
pub const NODE_FAILED: &str = "9d3cf02cb51540b8b1c33e642b8505b8";

/// Prints the agent's progress lines. If the agent runs as a systemd service, the lines go to the journal and the
/// console. Otherwise they go to standard output.
pub struct Lines {
    journal: bool,
}

impl Lines {
    pub fn new() -> Self {
        log::set_max_level(log::max_level().max(log::LevelFilter::Info));
        Self { journal: logs_to_journal() }
    }
}

/// Installs a logger that writes to the journal, if this process runs in a systemd service. Returns whether that logger
/// is installed.
fn logs_to_journal() -> bool {
    static INSTALLED: OnceLock<bool> = OnceLock::new();
    *INSTALLED.get_or_init(|| {
        systemd_journal_logger::connected_to_journal()
            && systemd_journal_logger::JournalLog::new()
                .and_then(|log| log.install().map_err(std::io::Error::other))
                .is_ok()
    })
}

/// Enables debug logging (`--verbose`). The log goes to the journal if this process runs in a systemd service, and to
/// standard error otherwise.
pub fn enable_debug_log() {
    log::set_max_level(log::LevelFilter::Debug);
    if !logs_to_journal() {
        // This fails only if a logger is already installed.
        let _ = log::set_logger(&StandardError);
    }
}

struct StandardError;

impl log::Log for StandardError {
    /// Accepts only log records from Kindling's own crates, because records from libraries may contain secrets.
    fn enabled(&self, metadata: &log::Metadata<'_>) -> bool {
        matches!(metadata.target().split("::").next(), Some("host" | "node" | "workstation"))
    }

    fn log(&self, record: &log::Record<'_>) {
        if self.enabled(record.metadata()) {
            eprintln!("kindling: {}: {}", record.level().as_str().to_lowercase(), record.args());
        }
    }

    fn flush(&self) {}
}

impl Default for Lines {
    fn default() -> Self {
        Self::new()
    }
}

/// Prints a line to /dev/console, and also to the screen (/dev/tty0) if that is a different device. A device that is
/// missing, full or busy is skipped.
///
/// The line starts with the uptime, because `kindling report` reads its timings from the serial console log.
pub fn print(text: &str) {
    let up = Linux::default().clock().up;
    print_below(Path::new("/"), &format!("[{up:12.6}] {text}\r\n"));
}

fn print_below(root: &Path, line: &str) {
    let screen = screen_is_separate(root).then_some("dev/tty0");
    for device in ["dev/console"].into_iter().chain(screen) {
        let flags = nix::libc::O_NOCTTY | nix::libc::O_NONBLOCK;
        if let Ok(mut device) = OpenOptions::new().append(true).custom_flags(flags).open(root.join(device)) {
            let _ = device.write_all(line.as_bytes());
        }
    }
}

/// Whether the screen (/dev/tty0) is a different device from /dev/console, and so needs its own copy of each line.
///
/// In the node image, /dev/console is the serial port. On a VM without a serial port (vSphere), an operator can see
/// only the screen.
fn screen_is_separate(root: &Path) -> bool {
    // A container's screen, if it has one, belongs to its host.
    if root.join("run/systemd/container").exists() {
        return false;
    }
    // The last entry is the device behind /dev/console (the kernel's Documentation/ABI/testing/sysfs-tty).
    let active = fs::read_to_string(root.join("sys/class/tty/console/active")).unwrap_or_default();
    let number = active.split_whitespace().last().and_then(|name| name.strip_prefix("tty"));
    number.is_none_or(|number| number.parse::<u8>().is_err())
}

/// Prints a warning on standard error. In a systemd service, standard error goes to the journal.
pub fn warn(message: &str) {
    eprintln!("kindling: {message}");
}

impl Observer for Lines {
    fn on_line(&mut self, line: &ConsoleLine) {
        if !self.journal {
            println!("{line}");
            return;
        }
        print(&line.to_string());
        let (id, level) = match (&line.event, line.n) {
            (Event::Begun { .. } | Event::Started, _) => (STEP_STARTED, Level::Info),
            (Event::Waiting(_) | Event::Working(_), _) => (STEP_WAITING, Level::Info),
            (Event::Done { .. }, 0) => (NODE_DONE, Level::Info),
            (Event::Done { .. }, _) => (STEP_DONE, Level::Info),
            (Event::Unchanged { .. }, _) => (STEP_UNCHANGED, Level::Info),
            (Event::Failed { .. }, 0) => (NODE_FAILED, Level::Error),
            (Event::Failed { .. }, _) => (STEP_FAILED, Level::Error),
        };
        let (cause, remedy) = match &line.event {
            Event::Failed { cause, remedy } => (cause.as_str(), remedy.as_str()),
            Event::Waiting(what) | Event::Working(what) => (what.as_str(), ""),
            _ => ("", ""),
        };
        log::log!(
            level,
            MESSAGE_ID = id, KINDLING_STEP = line.step.as_str(), KINDLING_STEP_NUMBER = line.n, KINDLING_STEPS = line.total,
            KINDLING_CAUSE = cause, KINDLING_REMEDY = remedy;
            "{line}"
        );
    }
}

/// Receives each progress line of an agent run as it is produced.
pub trait Observer {
    fn on_line(&mut self, line: &ConsoleLine);
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACTIVE: &str = "sys/class/tty/console/active";
    const LINE: &str = "step done\r\n";

    /// Prints one line in a temporary root directory that contains `files`. Returns what the console and the
    /// screen received.
    fn printed(files: &[(&str, &str)]) -> [Option<String>; 2] {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let root = temporary.path().to_owned();
        for (path, text) in files {
            let path = root.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        print_below(&root, LINE);
        ["dev/console", "dev/tty0"].map(|device| fs::read_to_string(root.join(device)).ok())
    }

    #[test]
    fn screen_gets_a_copy_unless_it_is_the_console() {
        for (case, active, screen) in [
            ("serial", "tty0 ttyS0\n", LINE),
            ("arm", "tty0 ttyAMA0\n", LINE),
            ("none", "\n", LINE),
            ("screen", "tty0\n", ""),
            ("screen-last", "ttyS0 tty1\n", ""),
        ] {
            let received = printed(&[("dev/console", ""), ("dev/tty0", ""), (ACTIVE, active)]);
            assert_eq!(received, [Some(LINE.into()), Some(screen.into())], "{case}");
        }
    }

    #[test]
    fn missing_device_does_not_affect_the_other() {
        let active = (ACTIVE, "tty0 ttyS0\n");
        assert_eq!(printed(&[("dev/tty0", ""), active]), [None, Some(LINE.into())]);
        assert_eq!(printed(&[("dev/console", ""), active]), [Some(LINE.into()), None]);
    }

    #[test]
    fn container_does_not_write_to_the_screen_of_its_host() {
        let files = [("dev/console", ""), ("dev/tty0", ""), ("run/systemd/container", "systemd-nspawn\n")];
        assert_eq!(printed(&files), [Some(LINE.into()), Some(String::new())]);
    }
}

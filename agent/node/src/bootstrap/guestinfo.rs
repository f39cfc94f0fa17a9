//! Reports a vSphere node's bootstrap status and failure cause to vCenter through the VM's guestinfo variables.
//!
//! `govc vm.info -e` and `kindling deploy --dry-run` can read the status without network or console access to the node.
//!
//! vSphere also delivers the node's seed (its cloud-init user data and metadata) through guestinfo. The user data
//! contains secrets, and every process in the guest can read guestinfo. This module therefore redacts the user data
//! once the node has joined. Like cloud-init's `redact_keys`, this module sets `guestinfo.userdata` to `---` and
//! `guestinfo.userdata.encoding` to a space.
//!
//! The metadata is kept. Without the metadata, cloud-init would treat the next boot as the first boot of a new
//! instance.

use std::time::Duration;

use host::{Command, CommandError, Host, readable_text};
use model::status::{State, Status};
use model::text::hidden::shown;

const STATUS: &str = "guestinfo.kindling.status";
const USER_DATA: &str = "guestinfo.userdata";
const USER_DATA_ENCODING: &str = "guestinfo.userdata.encoding";
const REDACTED: &str = "---";

/// The maximum length of the status text in guestinfo. VMware accepts 64 KiB, but the status should be short enough to
/// read at a glance.
const MAX_STATUS_BYTES: usize = 1024;

/// Whether this node is a VMware VM, according to the DMI system vendor. systemd-detect-virt uses the same check.
fn is_vmware(host: &dyn Host) -> bool {
    readable_text(host, "/sys/class/dmi/id/sys_vendor").is_some_and(|vendor| vendor.starts_with("VMware"))
}

fn rpctool(request: String) -> Command {
    Command::new("vmware-rpctool", [request]).timeout(Duration::from_secs(10))
}

fn set(host: &dyn Host, key: &str, value: &str) -> Result<(), CommandError> {
    host.run(&rpctool(format!("info-set {key} {value}"))).map(|_| ())
}

/// Reports to vCenter that the bootstrap is running, replacing any earlier status. Does nothing outside VMware.
pub fn running(host: &dyn Host) {
    if is_vmware(host) {
        report_status(host, "running");
    }
}

/// Reports the bootstrap result to vCenter. If the bootstrap succeeded, also removes the seed's secrets from guestinfo.
/// Does nothing outside VMware.
pub fn finished(host: &dyn Host, status: &Status) {
    if !is_vmware(host) {
        return;
    }
    report_status(host, &summary(status));
    if status.state == State::Done
        && let Err(error) = redact(host)
    {
        log::warn!("cannot remove the seed's secrets from {USER_DATA}: {error}");
    }
}

/// Writes the bootstrap status to guestinfo. A failed write is only logged, because the console and the journal also
/// show the status.
fn report_status(host: &dyn Host, text: &str) {
    if let Err(error) = set(host, STATUS, text) {
        log::warn!("cannot report this node's status to vCenter: {error}");
    }
}

/// Formats the bootstrap status as one line. For a failure or a warning, the line includes the step, cause and remedy.
/// A [`Status`] contains no secrets, so the line is safe to publish.
fn summary(status: &Status) -> String {
    let text = match (&status.failure, status.state) {
        (Some(failure), _) => {
            let again = if failure.retry { ", will retry" } else { "" };
            format!(
                "failed{again}: step {}: {} | remedy: {}",
                failure.step,
                shown(&failure.cause),
                shown(&failure.remedy)
            )
        }
        (None, State::Done) => format!("done in {:.0} s", status.seconds),
        (None, State::Running) => "running".into(),
        (None, State::Failed) => "failed".into(),
    };
    let text = status.warnings.iter().fold(text, |text, warning| format!("{text}; {}", warning.as_warning()));
    // VMware may reject the whole message if it has control characters or is truncated inside a UTF-8 character.
    let mut short: String = text.chars().filter(|c| !c.is_control()).collect();
    if short.len() > MAX_STATUS_BYTES {
        let end = (0..MAX_STATUS_BYTES - 2).rev().find(|end| short.is_char_boundary(*end)).unwrap_or(0);
        short.truncate(end);
        short.push_str("...");
    }
    short
}

/// Overwrites the seed's user data in guestinfo to remove its secrets.
///
/// Like cloud-init, this function overwrites `guestinfo.userdata` before `guestinfo.userdata.encoding`. If power fails
/// between the two writes, the secrets are already gone.
fn redact(host: &dyn Host) -> Result<(), CommandError> {
    // vmware-rpctool fails if the key is missing.
    let is_set = |key: &str| {
        let output = host.run(&Command { query: true, ..rpctool(format!("info-get {key}")) });
        output.is_ok_and(|output| !["", REDACTED].contains(&output.stdout.trim()))
    };
    // A site's user data may have no encoding.
    if !is_set(USER_DATA_ENCODING) && !is_set(USER_DATA) {
        return Ok(());
    }
    set(host, USER_DATA, REDACTED)?;
    set(host, USER_DATA_ENCODING, " ")
}

//! Forwards the journal to the server in `network.syslog`, without this node's secrets.
//!
//! After a reboot or an outage of the server, forwarding continues from the last saved position. Some entries may then
//! be sent twice.

mod connection;
mod message;

use std::io;
use std::time::Duration;

use crate::system::config::{current_role, spec_of};
use crate::system::{files, output_lines};
use connection::Connection;
use host::{Command, Host, readable_text};
use model::file_spec::FileSpec;
use model::paths::{ROLE_FILE, SYSLOG_CURSOR};
use model::role::types::SyslogUrl;
use model::role::{Mask, NodeSpec};

/// The interval between retries, and between checks of the connection and the role file.
const INTERVAL: Duration = Duration::from_secs(5);
/// A service's longest line (journald's `LineMax`, 48 KiB) fits, even as a JSON list of bytes.
const MAX_ENTRY_BYTES: u64 = 256 << 10;

/// Returns when the node has no syslog server any more. An unreachable server is only logged, because it must not make
/// the node unhealthy.
pub fn run(host: &dyn Host) {
    let mut last_error = None;
    loop {
        let result = match current_role(host).and_then(|role| spec_of(host, &role, false)) {
            Ok(spec) => {
                let Some(url) = &spec.network.site.syslog else { return };
                forward(host, &spec, url, &mut || {
                    last_error.take().inspect(|_| log::info!("forwarding the journal to {url} again"));
                })
                .map_err(|error| format!("cannot forward the journal to {url}: {error}"))
            }
            Err(error) => Err(error.cause),
        };
        if let Err(error) = result {
            if last_error.as_ref() != Some(&error) {
                log::warn!("{error}");
            }
            last_error = Some(error);
            host.sleep(INTERVAL);
        }
    }
}

/// Returns when the role file has changed. Calls `on_success` whenever the server has accepted entries.
fn forward(
    host: &dyn Host,
    spec: &NodeSpec,
    url: &SyslogUrl,
    on_success: &mut dyn FnMut(),
) -> io::Result<()> {
    let modified = || std::fs::metadata(ROLE_FILE).and_then(|it| it.modified()).ok();
    let (role_time, mask, mut connection) = (modified(), Mask::of(spec), Connection::open(host, url)?);
    let saved = readable_text(host, SYSLOG_CURSOR);
    let mut has_position = saved.is_some();
    // A full disk must not stop the forwarding.
    let save = |cursor: String| drop(files::write(host, &FileSpec::public(SYSLOG_CURSOR, cursor)));
    let start = match saved {
        // Without --merge, --follow skips the rest of the previous boot.
        Some(cursor) => vec!["--merge".into(), format!("--after-cursor={cursor}")],
        None => vec!["--boot".into()],
    };
    let options =
        ["--follow", "--no-tail", "--all", "--quiet", "--output=json", "--output-fields", message::FIELDS];
    let journal = Command::query("journalctl", options.into_iter().map(str::to_owned).chain(start));
    // A position is saved at least one interval later, when the server's host has had time to reject the entries.
    let (mut sent, mut unconfirmed, mut next_check) = (None, None::<(String, u64)>, host.now() + INTERVAL);
    let (mut has_changed, mut has_started) = (false, false);
    let result = output_lines::read(&journal, true, MAX_ENTRY_BYTES, &mut |line| {
        if let Some(entry) = line.and_then(message::parse) {
            has_started = true;
            connection.send(&mask.hide(&message::format(&entry, spec.name.as_str())))?;
            if let Some(cursor) = entry["__CURSOR"].as_str() {
                // Without any position, a reboot would skip the rest of this boot.
                if !std::mem::replace(&mut has_position, true) {
                    save(cursor.to_owned());
                }
                sent = Some((cursor.to_owned(), connection.position()));
            }
        }
        has_started |= line.is_none();
        if host.now() < next_check {
            return Ok(());
        }
        next_check = host.now() + INTERVAL;
        connection.check()?;
        let is_delivered =
            unconfirmed.as_ref().map_or(Ok(true), |(_, position)| connection.has_delivered(*position))?;
        if is_delivered && let Some((cursor, _)) = std::mem::replace(&mut unconfirmed, sent.take()) {
            on_success();
            save(cursor);
        }
        has_changed = modified() != role_time;
        if has_changed { Err(io::ErrorKind::Interrupted.into()) } else { Ok(()) }
    });
    if !has_started {
        // journalctl has rejected the position.
        let _ = files::remove(host, SYSLOG_CURSOR);
    }
    if has_changed { Ok(()) } else { result.and(Err(io::Error::other("journalctl has exited"))) }
}

//! The connection to one libvirt host.

use std::process::Command;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use super::xml::Element;
use crate::hypervisor::error::HypervisorError;
use crate::hypervisor::tool::{self, CHANGE_TIMEOUT, QUERY_TIMEOUT, ToolError};
use model::text::shell::quoted;

pub type Result<T> = std::result::Result<T, HypervisorError>;

/// Separates the outputs of a batch.
const SEPARATOR: &str = "--kindling-end-of-output--";
/// Keeps a batch below Linux's limit of 128 KiB for one argument.
const MAX_BATCH: usize = 400;

pub struct Virsh {
    /// The host's name in the cluster file, or `None` for virsh's default connection.
    pub name: Option<String>,
    uri: Option<String>,
    storage_lock: Mutex<()>,
}

/// Returns one command of a batch.
pub fn command(verb: &str, arguments: &[&str]) -> String {
    arguments.iter().fold(verb.to_owned(), |line, argument| format!("{line} {}", quoted(argument)))
}

pub fn check_installed() -> Result<()> {
    tool::run(Command::new("virsh").arg("--version"), b"", QUERY_TIMEOUT).map(drop).map_err(|error| {
        HypervisorError::not_configured(
            format!("cannot run virsh: {error}"),
            "install it (Debian: libvirt-clients; Fedora: libvirt-client)",
        )
    })
}

impl Virsh {
    pub fn new(name: Option<String>, uri: Option<String>) -> Self {
        Self { name, uri, storage_lock: Mutex::new(()) }
    }

    /// libvirt refreshes a pool after each upload, which must not coincide with the creation of another volume.
    pub fn lock_storage(&self) -> MutexGuard<'_, ()> {
        self.storage_lock.lock().expect("no holder panics")
    }

    /// The host, for messages.
    pub fn label(&self) -> &str {
        self.name.as_deref().unwrap_or("the default libvirt host")
    }

    pub fn change(&self, commands: &[String]) -> Result<()> {
        self.run(commands, b"", CHANGE_TIMEOUT).map(drop)
    }

    /// Returns the output of each command.
    pub fn query(&self, commands: &[String]) -> Result<Vec<String>> {
        let mut outputs = Vec::new();
        for batch in commands.chunks(MAX_BATCH) {
            let separated = Vec::from_iter(batch.iter().map(|it| format!("{it}; echo -- {SEPARATOR}")));
            let output = self.run(&separated, b"", QUERY_TIMEOUT)?;
            let parts = Vec::from_iter(output.split(SEPARATOR));
            if parts.len() != batch.len() + 1 {
                return Err(self.unexpected());
            }
            outputs.extend(parts[..batch.len()].iter().map(|it| it.trim().to_owned()));
        }
        Ok(outputs)
    }

    pub fn xml(&self, output: &str) -> Result<Element> {
        Element::parse_all(output).and_then(|mut it| it.pop()).ok_or_else(|| self.unexpected())
    }

    pub fn unexpected(&self) -> HypervisorError {
        HypervisorError::failed(
            format!("virsh's output for {} is incomplete", self.label()),
            "run the command again",
        )
    }

    /// Runs the commands over one connection, because each login over SSH takes about a second. virsh continues after
    /// an error, so each command must be harmless if an earlier one has failed.
    pub fn run(&self, commands: &[String], input: &[u8], timeout: Duration) -> Result<String> {
        let mut virsh = Command::new("virsh");
        virsh
            .args(self.uri.iter().flat_map(|uri| ["--connect", uri]))
            .args(["--quiet", &commands.join("; ")]);
        virsh.env("LC_ALL", "C").env_remove("LIBVIRT_DEBUG").env_remove("VIRSH_DEBUG");
        let error = match tool::run(&mut virsh, input, timeout) {
            // The exit status is only that of the last command.
            Ok(output) if output.stderr.lines().any(|line| line.starts_with("error:")) => {
                ToolError::Failed(tool::one_line(&output.stderr))
            }
            Ok(output) => return Ok(output.stdout),
            Err(error) => error,
        };
        // virsh tries to connect again for each command.
        let message = error.to_string();
        let mut causes = Vec::new();
        for cause in message.split("; ") {
            if !causes.contains(&cause) {
                causes.push(cause);
            }
        }
        let connection = self.uri.as_ref().map_or_else(
            || "check LIBVIRT_DEFAULT_URI, and that `virsh list` works without a prompt".to_owned(),
            |uri| format!("check that `virsh --connect {} list` works without a prompt", quoted(uri)),
        );
        let is_unreachable = matches!(error, ToolError::Timeout(_)) || message.contains("failed to connect");
        Err(HypervisorError::failed(
            format!("virsh failed on {}: {}", self.label(), causes.join("; ")),
            if is_unreachable {
                &connection
            } else {
                "correct the cause on that host, and run the command again"
            },
        ))
    }
}

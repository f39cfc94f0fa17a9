//! A govc session.

use std::env;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use crate::hypervisor::error::HypervisorError;
use crate::hypervisor::tool::{self, CHANGE_TIMEOUT, QUERY_TIMEOUT, ToolError};

pub type Result<T> = std::result::Result<T, HypervisorError>;

/// Older versions cannot resize a disk on vCenter, and print other JSON keys.
const MIN_VERSION: (u32, u32) = (0, 38);
const LOGOUT_TIMEOUT: Duration = Duration::from_secs(5);
const INSTALL: &str = "install govc 0.38 or newer from the releases page of github.com/vmware/govmomi";

/// The variables that govc gets. Others would write the seed to a debug log, or override the placement.
const INHERITED: [&str; 10] = [
    "GOVC_URL",
    "GOVC_USERNAME",
    "GOVC_PASSWORD",
    "GOVC_CERTIFICATE",
    "GOVC_PRIVATE_KEY",
    "GOVC_INSECURE",
    "GOVC_TLS_CA_CERTS",
    "GOVC_TLS_KNOWN_HOSTS",
    "GOVC_TLS_HANDSHAKE_TIMEOUT",
    "GOVC_VIM_VERSION",
];

pub struct Govc {
    /// Holds the session cookie, so that all calls share one login.
    home: TempDir,
    url: String,
    /// The inventory path of the datacenter.
    pub datacenter: String,
}

pub fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|it| !it.is_empty())
}

impl Govc {
    /// The first call logs in. It must not run in parallel with others, which would each log in too.
    pub fn new() -> Result<Self> {
        check_version()?;
        let url = variable("GOVC_URL").ok_or_else(|| {
            HypervisorError::not_configured(
                "GOVC_URL is not set",
                "set GOVC_URL to the address of vCenter or the ESXi host, and GOVC_USERNAME and GOVC_PASSWORD to the login",
            )
        })?;
        let home = tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir();
        let home = home.map_err(|error| {
            HypervisorError::failed(
                format!("cannot create a directory for govc's session: {error}"),
                "set TMPDIR to a writable directory",
            )
        })?;
        Ok(Self { home, url, datacenter: String::new() })
    }

    pub fn change(&self, arguments: &[&str]) -> Result<()> {
        self.run(arguments, b"", CHANGE_TIMEOUT).map(drop)
    }

    /// Returns the JSON values that the call prints.
    pub fn query(&self, arguments: &[&str], input: &str) -> Result<Vec<Value>> {
        let output = self.run(arguments, input.as_bytes(), QUERY_TIMEOUT)?;
        let values = serde_json::Deserializer::from_str(&output).into_iter();
        values.collect::<serde_json::Result<_>>().map_err(|error| unexpected(arguments[0], error))
    }

    pub fn run(&self, arguments: &[&str], input: &[u8], timeout: Duration) -> Result<String> {
        let mut command = Command::new("govc");
        for (name, _) in env::vars_os() {
            if name.to_str().is_some_and(|it| it.starts_with("GOVC_") && !INHERITED.contains(&it)) {
                command.env_remove(name);
            }
        }
        command.args(arguments).env("GOVMOMI_HOME", self.home.path()).env("GOVC_INDENT", "false");
        command.env("GOVC_DATACENTER", &self.datacenter);
        tool::run(&mut command, input, timeout).map(|it| it.stdout).map_err(|error| {
            let cause = without_login(&error.to_string(), &self.url);
            HypervisorError::failed(format!("govc {} failed: {cause}", arguments[0]), remedy(&error))
        })
    }
}

impl Drop for Govc {
    fn drop(&mut self) {
        if self.home.path().join("sessions").exists() {
            // vCenter ends an idle session by itself.
            _ = self.run(&["session.logout"], b"", LOGOUT_TIMEOUT);
        }
    }
}

pub fn unexpected(what: &str, cause: impl std::fmt::Display) -> HypervisorError {
    HypervisorError::failed(format!("cannot read govc's output for {what}: {cause}"), INSTALL)
}

fn check_version() -> Result<()> {
    let output = tool::run(Command::new("govc").arg("version"), b"", QUERY_TIMEOUT)
        .map_err(|error| HypervisorError::not_configured(format!("cannot run govc: {error}"), INSTALL))?;
    let version = output.stdout.trim();
    let mut numbers = version.trim_start_matches("govc ").split('.').map(|it| it.parse::<u32>().ok());
    match numbers.next().flatten().zip(numbers.next().flatten()) {
        // A build by `go install` reports 0.0.0.
        Some(numbers) if numbers != (0, 0) && numbers < MIN_VERSION => {
            Err(HypervisorError::not_configured(format!("{version} is too old"), INSTALL))
        }
        _ => Ok(()),
    }
}

/// govc takes a password with a slash for part of the path, and then quotes it.
fn without_login(message: &str, url: &str) -> String {
    match url.split_once("://").map_or(url, |(_, rest)| rest).rsplit_once('@') {
        Some((login, _)) if login.contains(':') => message.replace(login, "LOGIN"),
        _ => message.into(),
    }
}

fn remedy(error: &ToolError) -> &'static str {
    let message = error.to_string().to_lowercase();
    let has = |words: &[&str]| words.iter().any(|word| message.contains(word));
    match error {
        ToolError::Timeout(_) => {
            "the task may still be running: wait until the vSphere Client shows none, and run the command again"
        }
        _ if has(&["login", "notauthenticated", "not authenticated"]) => {
            "check GOVC_USERNAME and GOVC_PASSWORD"
        }
        _ if has(&["x509", "thumbprint"]) => {
            "set GOVC_TLS_CA_CERTS to a file with the CA certificate of vCenter, or GOVC_TLS_KNOWN_HOSTS to a file with its thumbprint"
        }
        _ if has(&["permission"]) => "grant the user the privileges that docs/vsphere.md lists",
        _ if has(&["license"]) => "assign another licence: the API of the free ESXi licence is read-only",
        _ if has(&["/nfc/"]) => {
            "the image is uploaded to an ESXi host: check that this workstation resolves and reaches it"
        }
        _ if has(&["dial tcp", "vcenter url"]) => {
            "check GOVC_URL, and the network connection to that address"
        }
        _ => {
            "correct the cause, which the tasks in the vSphere Client may explain, and run the command again"
        }
    }
}

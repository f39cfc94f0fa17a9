//! Puts all side effects on a node behind the [`Host`] trait, and provides the Kubernetes and etcd clients ([`api`]).

pub mod api;
pub mod atomic;
mod capture;
mod client_cache;
mod command;
pub mod dhcp;
pub mod dns_probe;
pub mod download;
pub mod emulated;
pub mod error;
mod error_summary;
pub mod etcd_database;
#[cfg(feature = "fake")]
pub mod fake;
pub mod file_lock;
pub mod input_file;
pub mod kube;
pub mod link;
pub mod linux;
pub mod memory;
mod pause;
pub mod poll;
pub mod probe;
pub mod retry;
pub mod role_file;
pub mod route;
pub mod s3;
pub mod server;
pub mod snapshot_checksum;
pub mod snapshot_contents;

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use model::role::S3;
use model::status::Clock;
use time::OffsetDateTime;

pub use command::{Command, CommandError, Output};
pub use pause::PauseAction;

use crate::error::StepError;
use crate::kube::{Credentials, KubeError, Request, Server};

/// The agent's side effects on the local node, and its network requests.
pub trait Host {
    /// The content of a file; `None` if there is no such file.
    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>>;
    /// The first `most` bytes of a file; `None` if there is no such file.
    fn read_start(&self, path: &Path, most: usize) -> io::Result<Option<Vec<u8>>> {
        let mut content = self.read(path)?;
        content.iter_mut().for_each(|bytes| bytes.truncate(most));
        Ok(content)
    }
    /// Writes the content of the file `path` to `sink`. Use this for a file that may not fit into memory.
    fn read_into(&self, path: &Path, sink: &mut dyn io::Write) -> io::Result<()> {
        sink.write_all(&self.read(path)?.ok_or(io::ErrorKind::NotFound)?)
    }
    /// Whether the etcd snapshot in the file `path` matches the checksum at the end of that file.
    fn has_valid_checksum(&self, path: &Path) -> io::Result<bool>;
    /// Returns the cluster version in the etcd database file `path`.
    fn read_etcd_version(&self, path: &Path) -> io::Result<model::role::etcd_version::EtcdVersion> {
        etcd_database::Database::open(std::fs::File::open(path)?)?.cluster_version()
    }
    /// Visits the live values in the etcd database file or snapshot `path`.
    fn read_etcd_values(&self, path: &Path, visit: etcd_database::Visitor<'_>) -> io::Result<()> {
        let content = self.read(path)?.ok_or(io::ErrorKind::NotFound)?;
        etcd_database::Database::open(io::Cursor::new(content))?.live_values(visit)
    }

    /// Copies the etcd database file `from` to the new file `to`, and appends the checksum that makes it a snapshot.
    fn copy_as_snapshot(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut snapshot = Vec::new();
        snapshot_checksum::append(&self.read(from)?.ok_or(io::ErrorKind::NotFound)?[..], &mut snapshot)?;
        self.write(to, &snapshot, 0o600)
    }
    /// Appends that checksum to the database file itself.
    fn append_checksum(&self, path: &Path) -> io::Result<()> {
        self.copy_as_snapshot(path, path)
    }

    /// Locks the file `path` against other processes and threads, until the result is dropped. The default
    /// implementation is for a host that runs only one thread.
    fn lock_file(&self, _path: &Path) -> io::Result<Box<dyn std::any::Any>> {
        Ok(Box::new(()))
    }

    /// The permission bits of a file; `None` if there is no such file.
    fn mode(&self, path: &Path) -> io::Result<Option<u32>>;
    /// The sorted entry names of a directory; empty if the directory does not exist.
    fn list(&self, path: &Path) -> io::Result<Vec<String>>;
    fn hostname(&self) -> String;

    /// Writes a file atomically and durably, creating missing directories with mode 0755.
    ///
    /// The content goes to a temporary file with `mode` in the same directory. That file is fsynced and renamed, and
    /// then the directory is fsynced.
    fn write(&self, path: &Path, content: &[u8], mode: u32) -> io::Result<()>;
    /// Writes in place to a file in /proc or /sys, which supports neither rename nor fsync.
    fn write_kernel(&self, path: &Path, value: &str) -> io::Result<()>;
    /// Durably removes a file or a directory tree. Succeeds if the path does not exist.
    fn remove(&self, path: &Path) -> io::Result<()>;
    fn set_hostname(&self, name: &str) -> io::Result<()>;
    fn run(&self, command: &Command) -> Result<Output, CommandError>;

    /// Like [`Host::run`], but calls `meanwhile` at the interval `every`. If it returns `Break`, the command is killed.
    fn run_watched(
        &self,
        command: &Command,
        every: Duration,
        meanwhile: &mut dyn FnMut() -> ControlFlow<()>,
    ) -> Result<Output, CommandError>;
    /// Flushes the pending writes of all processes to /var and /etc. The pods' volumes are left out, because a network
    /// volume can hang.
    fn sync(&self);

    /// Sends a request to an API server or to etcd's JSON gateway.
    fn request(
        &self,
        server: &Server,
        credentials: &Credentials,
        request: &Request<'_>,
        timeout: Duration,
    ) -> Result<String, KubeError>;
    fn get(
        &self,
        server: &Server,
        credentials: &Credentials,
        path: &str,
        timeout: Duration,
    ) -> Result<String, KubeError> {
        self.request(server, credentials, &Request::get(path), timeout)
    }
    /// Sends a watch request, and calls `on_event` with each event until it returns `Break` or the server ends the watch.
    ///
    /// The default implementation delivers the events only after the server has ended the watch.
    fn watch(
        &self,
        server: &Server,
        credentials: &Credentials,
        path: &str,
        timeout: Duration,
        on_event: &mut dyn FnMut(&str) -> ControlFlow<()>,
    ) -> Result<(), KubeError> {
        let _ = self.get(server, credentials, path, timeout)?.lines().try_for_each(on_event);
        Ok(())
    }
    /// Downloads `url` to the file `to`.
    ///
    /// The file is created only if its hexadecimal SHA-256 equals `digest` and its size is at most `room` bytes.
    fn download(&self, url: &str, digest: &str, to: &Path, room: u64) -> Result<(), StepError>;
    /// Uploads a file to an S3 bucket as the object `name`.
    fn upload(&self, to: &S3, name: &str, file: &Path) -> Result<(), StepError>;
    /// Acts on all processes named `program` in the host's network namespace.
    fn signal(&self, program: &str, action: PauseAction) -> io::Result<()>;
    /// Fetches a short text without verifying the server's certificate. The caller must treat the text as untrusted.
    fn read_url(&self, url: &str, timeout: Duration) -> Result<String, StepError>;
    /// Whether a TCP connection to this address succeeds. No request is sent.
    fn accepts(&self, address: SocketAddr, timeout: Duration) -> bool;
    /// Listens at `address` for `duration`, and returns the addresses of the hosts that connect. Nothing is sent to them.
    fn callers(&self, _address: SocketAddr, _duration: Duration) -> io::Result<BTreeSet<IpAddr>> {
        Ok(BTreeSet::new())
    }
    /// Starts to find out in the background whether a DNS server responds. The default implementation is for a host
    /// without a network.
    fn probe_dns(&self, _server: SocketAddr, _timeout: Duration) -> dns_probe::Pending {
        Box::new(|| Ok(false))
    }
    /// Whether another host answers for `address`, which this host has too. The default implementation is for a host
    /// without a network.
    fn is_held_elsewhere(&self, _address: std::net::Ipv4Addr) -> io::Result<bool> {
        Ok(false)
    }
    /// Resolves a host name to its IPv4 addresses.
    fn resolve(&self, name: &str) -> io::Result<Vec<std::net::Ipv4Addr>>;

    /// The CPU time in seconds and the peak resident memory in MiB of this process, excluding its children.
    fn usage(&self) -> (f64, f64);
    /// Monotonic time since an arbitrary start.
    fn now(&self) -> Duration;
    /// The clock of systemd's monotonic timestamps.
    fn monotonic(&self) -> Duration {
        self.now()
    }
    /// Seconds since the epoch.
    fn wall_clock(&self) -> u64;
    fn clock(&self) -> Clock {
        Clock { at: self.wall_clock() as f64, up: self.now().as_secs_f64() }
    }
    /// Records the clock reading used to issue and validate certificates.
    /// [`retry::wait`] fails if the clock is later set back by 30 minutes or more.
    fn rely_on(&self, _clock: Option<Clock>) {}
    fn relied_on(&self) -> Option<Clock> {
        None
    }
    fn sleep(&self, duration: Duration);
    /// A random number in 0..1, for jitter.
    fn random(&self) -> f64;

    /// Probes a network link for the owners of these addresses (ARP) and for VRRP advertisements. Takes three seconds.
    fn ask_link(&self, interface: &str, addresses: &[std::net::Ipv4Addr]) -> io::Result<link::Heard>;
}

/// The host's wall clock as a date and time, for certificates and API timestamps.
pub fn date(host: &dyn Host) -> OffsetDateTime {
    i64::try_from(host.wall_clock())
        .ok()
        .and_then(|seconds| OffsetDateTime::from_unix_timestamp(seconds).ok())
        .unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

/// Reads a text file; `None` if it does not exist.
///
/// An unreadable or non-UTF-8 file is an error, so that callers do not mistake it for a missing file.
pub fn read_text(host: &dyn Host, path: impl AsRef<Path>) -> Result<Option<String>, StepError> {
    let path = path.as_ref();
    let text = host.read(path).and_then(|bytes| {
        bytes
            .map(String::from_utf8)
            .transpose()
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    });
    text.map_err(|error| StepError::file("read", path, &error))
}

/// Like [`read_text`], but also returns `None` if the file is unreadable. Use it only for display or for hints.
pub fn readable_text(host: &dyn Host, path: impl AsRef<Path>) -> Option<String> {
    read_text(host, path).ok().flatten()
}

/// Whether a file or directory exists. Returns an error if the path cannot be checked.
pub fn exists(host: &dyn Host, path: impl AsRef<Path>) -> Result<bool, StepError> {
    let path = path.as_ref();
    let mode = host.mode(path).map_err(|error| StepError::file("read", path, &error))?;
    Ok(mode.is_some())
}

/// Like [`exists`], but assumes that the path exists if it cannot be checked.
pub fn may_exist(host: &dyn Host, path: impl AsRef<Path>) -> bool {
    exists(host, path).unwrap_or(true)
}

//! Effects on a machine behind one trait, [`Host`], and clients of Kubernetes and etcd ([`api`]).

pub mod api;
pub mod atomic;
mod capture;
mod command;
pub mod download;
pub mod emulated;
pub mod error;
mod error_summary;
#[cfg(feature = "fake")]
pub mod fake;
pub mod input_file;
pub mod kube;
pub mod link;
pub mod linux;
pub mod memory;
mod pause;
pub mod retry;
pub mod role_file;
mod s3;

use std::io;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use model::role::S3;
use model::status::Clock;
use time::OffsetDateTime;

pub use command::{Command, CommandError, Output};
pub use error_summary::error_summary;

use crate::error::StepError;
use crate::kube::{Credentials, KubeError, Request, Server};

/// The agent's effects on its own machine, and its requests to others.
pub trait Host {
    /// The content of a file; `None` if there is no such file.
    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>>;
    /// The first `most` bytes of a file; `None` if there is no such file.
    fn read_start(&self, path: &Path, most: usize) -> io::Result<Option<Vec<u8>>> {
        let mut content = self.read(path)?;
        content.iter_mut().for_each(|bytes| bytes.truncate(most));
        Ok(content)
    }
    /// The permission bits of a file; `None` if there is no such file.
    fn mode(&self, path: &Path) -> io::Result<Option<u32>>;
    /// The names in a folder, sorted; empty if there is no such folder.
    fn list(&self, path: &Path) -> io::Result<Vec<String>>;
    fn hostname(&self) -> String;

    /// Writes a file atomically and durably: temporary file in the same folder with the mode set,
    /// fsync, rename, fsync of the folder. Makes missing folders (0755).
    fn write(&self, path: &Path, content: &[u8], mode: u32) -> io::Result<()>;
    /// Writes into a file of /proc or /sys, which can be neither renamed nor synced.
    fn write_kernel(&self, path: &Path, value: &str) -> io::Result<()>;
    /// Removes a file or a whole folder, durably; nothing if there is none.
    fn remove(&self, path: &Path) -> io::Result<()>;
    fn set_hostname(&self, name: &str) -> io::Result<()>;
    fn run(&self, command: &Command) -> Result<Output, CommandError>;

    /// As [`Host::run`]; `meanwhile` is called every so often while the command runs, and ends it by a break.
    fn run_watched(
        &self,
        command: &Command,
        every: Duration,
        meanwhile: &mut dyn FnMut() -> ControlFlow<()>,
    ) -> Result<Output, CommandError>;
    /// Brings everything on stable storage that this or any other program has written.
    fn sync(&self);

    /// A request to an API server, or to etcd's JSON gateway.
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
    /// Fetches what a URL leads to, into a file; it comes to be only with this SHA-256, in hexadecimal, and `room` bytes at most.
    fn download(&self, url: &str, digest: &str, to: &Path, room: u64) -> Result<(), StepError>;
    /// Copies a file into a bucket, under this name.
    fn upload(&self, to: &S3, name: &str, file: &Path) -> Result<(), StepError>;
    /// Has a program stand still for so long, if it runs.
    fn pause_process(&self, program: &str, time: Duration) -> io::Result<()>;
    /// A short text from a server to which nothing is trusted.
    fn read_url(&self, url: &str, timeout: Duration) -> Result<String, StepError>;
    /// Whether connections are taken at this address, whatever is answered there.
    fn accepts(&self, address: SocketAddr, timeout: Duration) -> bool;
    /// The IPv4 addresses of a name.
    fn resolve(&self, name: &str) -> io::Result<Vec<std::net::Ipv4Addr>>;

    /// Processor seconds and the most resident MiB of this process, its children not counted.
    fn usage(&self) -> (f64, f64);
    /// Time since an arbitrary start; never goes back.
    fn now(&self) -> Duration;
    /// Seconds since the epoch.
    fn wall_clock(&self) -> u64;
    fn clock(&self) -> Clock {
        Clock { at: self.wall_clock() as f64, up: self.now().as_secs_f64() }
    }
    /// Notes the clock by which certificates are made and judged from now on: [`retry::wait`] ends when it is set back.
    fn rely_on(&self, _clock: Option<Clock>) {}
    fn relied_on(&self) -> Option<Clock> {
        None
    }
    fn sleep(&self, duration: Duration);
    /// A random number in 0..1, for jitter.
    fn random(&self) -> f64;

    /// Asks which machines on a link hold these addresses, and which speak VRRP there; takes three seconds.
    fn ask_link(&self, interface: &str, addresses: &[std::net::Ipv4Addr]) -> io::Result<link::Heard>;
}

/// The host's clock as a date, for certificates and the API's times.
pub fn date(host: &dyn Host) -> OffsetDateTime {
    i64::try_from(host.wall_clock())
        .ok()
        .and_then(|seconds| OffsetDateTime::from_unix_timestamp(seconds).ok())
        .unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

/// The text of a file, or `None` if there is no such file. One that cannot be read or is no text (UTF-8) is an error, as
/// what is decided by a file must not take it for missing.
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

/// The text of a file that is only shown, or is a hint: `None` also where it cannot be read.
pub fn readable_text(host: &dyn Host, path: impl AsRef<Path>) -> Option<String> {
    read_text(host, path).ok().flatten()
}

/// Whether there is a file or a folder. What cannot be examined is an error.
pub fn exists(host: &dyn Host, path: impl AsRef<Path>) -> Result<bool, StepError> {
    let path = path.as_ref();
    let mode = host.mode(path).map_err(|error| StepError::file("read", path, &error))?;
    Ok(mode.is_some())
}

/// Whether there may be a file or a folder: what cannot be examined counts as there.
pub fn may_exist(host: &dyn Host, path: impl AsRef<Path>) -> bool {
    exists(host, path).unwrap_or(true)
}

//! The real host: each step changes the machine through it alone.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::ops::ControlFlow;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{self, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use nix::errno::Errno;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::signal::{Signal, killpg};
use nix::sys::time::TimeVal;
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::time::{ClockId, clock_gettime};
use nix::unistd::Pid;

use crate::api::admin_client::TIMEOUT as REQUEST_TIMEOUT;
use crate::capture::Capture;
use crate::client_cache::ClientCache;
use crate::error::StepError;
use crate::etcd_database::{Database, Visitor};
use crate::kube::{Credentials, Kube, KubeError, Request, Server};
use crate::link::Question;
use crate::pause::with_group_paused;
use crate::{Command, CommandError, Host, Output, atomic};
use model::role::S3;
use model::status::Clock;

/// The least that a command gets where the processor is emulated: `systemctl enable` was seen to take more than a minute on a
/// host that did other things too.
const EMULATED: Duration = Duration::from_secs(300);
/// The minimum timeout of an API request on an emulated CPU, where a healthy etcd can need seconds for a TLS handshake.
/// It equals the time that the holder of a Lease allows for a write.
const EMULATED_REQUEST: Duration = Duration::from_secs(10);
/// The time in which a killed program, or the children of one that has ended, must end.
const GRACE: Duration = Duration::from_secs(1);
/// The first pause between two checks whether a program still runs.
const SHORTEST: Duration = Duration::from_millis(2);

pub struct Linux {
    start: Instant,
    asked: Mutex<Option<Question>>,
    relied_on: Mutex<Option<Clock>>,
    clients: Option<ClientCache>,
}

impl Default for Linux {
    fn default() -> Self {
        Self { start: Instant::now(), asked: Mutex::new(None), relied_on: Mutex::new(None), clients: None }
    }
}

impl Linux {
    /// Returns a host that keeps its API connections open, for a process that polls.
    ///
    /// By default each request has a new connection, which a check of the VIP or of a renewed certificate needs.
    pub fn reusing_connections() -> Self {
        Self { clients: Some(ClientCache::default()), ..Self::default() }
    }

    fn with_client<T>(
        &self,
        server: &Server,
        credentials: &Credentials,
        timeout: Duration,
        send: impl FnOnce(&Kube) -> Result<T, KubeError>,
    ) -> Result<T, KubeError> {
        let timeout = if crate::emulated::here() { timeout.max(EMULATED_REQUEST) } else { timeout };
        match &self.clients {
            Some(clients) => clients.with((server.clone(), credentials.clone(), timeout), send),
            None => send(&Kube::new(server.clone(), credentials.clone(), timeout)?),
        }
    }

    /// Begins [`Host::ask_link`] in the background: the next call with the same addresses takes this answer.
    pub fn ask_link_ahead(&self, interface: &str, addresses: Vec<Ipv4Addr>) {
        *self.asked.lock().expect("the mutex is not poisoned") = Some(Question::ask(interface, addresses));
    }
}

fn missing_is_none<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

impl Host for Linux {
    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        missing_is_none(fs::read(path))
    }

    fn read_start(&self, path: &Path, most: usize) -> io::Result<Option<Vec<u8>>> {
        let Some(file) = missing_is_none(File::open(path))? else { return Ok(None) };
        let mut bytes = Vec::new();
        file.take(most as u64).read_to_end(&mut bytes)?;
        Ok(Some(bytes))
    }

    fn read_into(&self, path: &Path, sink: &mut dyn Write) -> io::Result<()> {
        io::copy(&mut File::open(path)?, sink).map(drop)
    }

    fn has_valid_checksum(&self, path: &Path) -> io::Result<bool> {
        let mut verifier = crate::snapshot_checksum::Verifier::default();
        self.read_into(path, &mut verifier)?;
        Ok(verifier.is_valid())
    }

    fn read_etcd_values(&self, path: &Path, visit: Visitor<'_>) -> io::Result<()> {
        Database::open(File::open(path)?)?.live_values(visit)
    }

    fn copy_as_snapshot(&self, from: &Path, to: &Path) -> io::Result<()> {
        atomic::write_new_by(to, 0o600, |file| crate::snapshot_checksum::append(File::open(from)?, file))
    }

    fn append_checksum(&self, path: &Path) -> io::Result<()> {
        crate::snapshot_checksum::append_in_place(path)
    }

    fn lock_file(&self, path: &Path) -> io::Result<Box<dyn std::any::Any>> {
        // A holder only reads and writes one small file.
        const TIMEOUT: Duration = Duration::from_secs(30);
        fs::create_dir_all(atomic::directory_of(path))?;
        Ok(Box::new(crate::file_lock::FileLock::acquire(path, TIMEOUT)?.ok_or(io::ErrorKind::WouldBlock)?))
    }

    fn mode(&self, path: &Path) -> io::Result<Option<u32>> {
        Ok(missing_is_none(fs::metadata(path))?.map(|m| m.permissions().mode() & 0o7777))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let Some(entries) = missing_is_none(fs::read_dir(path))? else { return Ok(Vec::new()) };
        let mut names = Vec::new();
        for entry in entries {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort();
        Ok(names)
    }

    fn hostname(&self) -> String {
        nix::unistd::gethostname().map(|n| n.to_string_lossy().into_owned()).unwrap_or_default()
    }

    fn write(&self, path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
        fs::create_dir_all(atomic::directory_of(path))?;
        atomic::write(path, content, mode)
    }

    fn write_kernel(&self, path: &Path, value: &str) -> io::Result<()> {
        OpenOptions::new().write(true).open(path)?.write_all(value.as_bytes())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let result = match missing_is_none(fs::symlink_metadata(path))? {
            None => return Ok(()),
            Some(metadata) if metadata.is_dir() => fs::remove_dir_all(path),
            Some(_) => fs::remove_file(path),
        };
        match missing_is_none(result)? {
            Some(()) => atomic::sync_folder(path),
            None => Ok(()),
        }
    }

    fn set_hostname(&self, name: &str) -> io::Result<()> {
        nix::unistd::sethostname(name).map_err(io::Error::from)
    }

    fn run(&self, command: &Command) -> Result<Output, CommandError> {
        self.run_watched(command, command.timeout, &mut || ControlFlow::Continue(()))
    }

    fn run_watched(
        &self,
        command: &Command,
        every: Duration,
        meanwhile: &mut dyn FnMut() -> ControlFlow<()>,
    ) -> Result<Output, CommandError> {
        let text = command.to_string();
        log::debug!("running {text}");
        let mut child = process::Command::new(&command.program)
            .args(&command.args)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .env("LC_ALL", "C.UTF-8")
            // A group of its own, so that the deadline ends its children too.
            .process_group(0)
            .spawn()
            .map_err(|source| CommandError::Start { command: text.clone(), source })?;
        let group = Pid::from_raw(child.id() as i32);
        let mut printed = Capture::of(child.stdout.take(), child.stderr.take());
        let timeout = if crate::emulated::here() { command.timeout.max(EMULATED) } else { command.timeout };
        let deadline = Instant::now() + timeout;
        let mut pause = SHORTEST;
        let mut next = Instant::now() + every;
        let mut ended = false;
        let ended_itself = loop {
            if has_ended(group) {
                break true;
            }
            let now = Instant::now();
            if ended || now >= deadline {
                break false;
            }
            if now >= next {
                let flow = match command.max_pause {
                    Some(limit) => with_group_paused(group, limit, &mut *meanwhile),
                    None => meanwhile(),
                };
                ended = flow.is_break();
                next = Instant::now() + every;
            } else if printed.read(pause.min(next - now).max(SHORTEST)) {
                pause = SHORTEST;
            } else {
                pause = (pause * 2).min(Duration::from_millis(100));
            }
        };
        // The process is not reaped before the last signal, so that the group's number stays its own.
        if !ended_itself {
            let _ = killpg(group, Signal::SIGKILL);
        }
        // Its children may hold the pipes for as long as they live.
        if !printed.finish(GRACE) {
            let _ = killpg(group, Signal::SIGKILL);
        }
        let output = printed.output();
        if !ended_itself {
            reap(&mut child);
            return Err(match ended {
                true => CommandError::Ended { command: text, output },
                false => CommandError::Timeout { command: text, seconds: timeout.as_secs(), output },
            });
        }
        match child.wait() {
            Ok(status) if status.success() => Ok(output),
            Ok(status) => Err(CommandError::Failed { command: text, status: status.to_string(), output }),
            Err(source) => Err(CommandError::Start { command: text, source }),
        }
    }

    fn sync(&self) {
        for directory in ["/var", "/etc"] {
            if let Err(error) = File::open(directory).and_then(|it| Ok(nix::unistd::syncfs(it)?)) {
                log::warn!("cannot flush {directory}: {error}");
            }
        }
    }

    fn request(
        &self,
        server: &Server,
        credentials: &Credentials,
        request: &Request<'_>,
        timeout: Duration,
    ) -> Result<String, KubeError> {
        self.with_client(server, credentials, timeout, |client| client.send(request))
    }

    fn watch(
        &self,
        server: &Server,
        credentials: &Credentials,
        path: &str,
        timeout: Duration,
        on_event: &mut dyn FnMut(&str) -> ControlFlow<()>,
    ) -> Result<(), KubeError> {
        // Share the client, and therefore the connection, with ordinary requests.
        self.with_client(server, credentials, REQUEST_TIMEOUT, |client| client.watch(path, timeout, on_event))
    }

    fn callers(&self, address: SocketAddr, duration: Duration) -> io::Result<BTreeSet<IpAddr>> {
        let listener = TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        // The kernel queues the connections meanwhile. The limit ends the loop if more keep arriving.
        std::thread::sleep(duration);
        Ok(std::iter::from_fn(|| listener.accept().ok()).take(1024).map(|(_, from)| from.ip()).collect())
    }

    fn resolve(&self, name: &str) -> io::Result<Vec<Ipv4Addr>> {
        Ok((name, 0)
            .to_socket_addrs()?
            .filter_map(|address| match address {
                SocketAddr::V4(address) => Some(*address.ip()),
                SocketAddr::V6(_) => None,
            })
            .collect())
    }

    fn usage(&self) -> (f64, f64) {
        getrusage(UsageWho::RUSAGE_SELF).map_or((0.0, 0.0), |usage| {
            let seconds = |t: TimeVal| t.tv_sec() as f64 + t.tv_usec() as f64 / 1e6;
            // Linux counts ru_maxrss in KiB (getrusage(2)).
            (seconds(usage.user_time()) + seconds(usage.system_time()), usage.max_rss() as f64 / 1024.0)
        })
    }

    fn now(&self) -> Duration {
        self.start.elapsed()
    }

    fn monotonic(&self) -> Duration {
        clock_gettime(ClockId::CLOCK_MONOTONIC).map(Duration::from).unwrap_or_default()
    }

    fn wall_clock(&self) -> u64 {
        SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_secs())
    }

    fn clock(&self) -> Clock {
        let at = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
        // This clock counts the seconds in which the machine slept.
        let up = clock_gettime(ClockId::CLOCK_BOOTTIME);
        Clock { at, up: up.map_or(0.0, |t| t.tv_sec() as f64 + t.tv_nsec() as f64 / 1e9) }
    }

    fn rely_on(&self, clock: Option<Clock>) {
        *self.relied_on.lock().expect("the mutex is not poisoned") = clock;
    }

    fn relied_on(&self) -> Option<Clock> {
        *self.relied_on.lock().expect("the mutex is not poisoned")
    }

    fn sleep(&self, duration: Duration) {
        std::thread::sleep(duration);
    }

    fn random(&self) -> f64 {
        // Jitter needs no good randomness, only a different value on every machine.
        use std::hash::{BuildHasher, Hasher};
        let value = std::collections::hash_map::RandomState::new().build_hasher().finish();
        (value >> 11) as f64 / (1u64 << 53) as f64
    }

    fn download(&self, url: &str, digest: &str, to: &Path, room: u64) -> Result<(), StepError> {
        crate::download::download(url, digest, to, room)
    }

    fn upload(&self, to: &S3, name: &str, file: &Path) -> Result<(), StepError> {
        crate::s3::put(to, name, file)
    }

    fn signal(&self, program: &str, action: crate::PauseAction) -> io::Result<()> {
        crate::pause::signal(program, action)
    }

    fn read_url(&self, url: &str, timeout: Duration) -> Result<String, StepError> {
        crate::download::read(url, true, timeout)
    }

    fn accepts(&self, address: SocketAddr, timeout: Duration) -> bool {
        TcpStream::connect_timeout(&address, timeout).is_ok()
    }

    fn probe_dns(&self, server: SocketAddr, timeout: Duration) -> crate::dns_probe::Pending {
        crate::dns_probe::start(server, timeout)
    }

    fn is_held_elsewhere(&self, address: Ipv4Addr) -> io::Result<bool> {
        crate::link::Link::at(address)?.is_held_elsewhere(address)
    }

    fn ask_link(&self, interface: &str, addresses: &[Ipv4Addr]) -> io::Result<crate::link::Heard> {
        let ahead = self.asked.lock().expect("the mutex is not poisoned").take();
        match ahead.filter(|question| question.is(interface, addresses)) {
            Some(question) => question.answer(),
            None => crate::link::ask(interface, addresses),
        }
    }
}

/// Whether a process ended, without reaping it. A process that cannot be waited for does not exist.
fn has_ended(process: Pid) -> bool {
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    !matches!(waitid(Id::Pid(process), flags), Ok(WaitStatus::StillAlive) | Err(Errno::EINTR))
}

/// Reaps a process that was killed. One that waits for a disk in the kernel may not end for hours, and is left alone.
fn reap(child: &mut process::Child) {
    let deadline = Instant::now() + GRACE;
    while matches!(child.try_wait(), Ok(None)) && Instant::now() < deadline {
        std::thread::sleep(SHORTEST);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sh(script: &str) -> Command {
        Command::new("sh", ["-c", script])
    }

    /// Whether a process runs on after it was killed; a zombie has no command line.
    fn runs(process: &str) -> bool {
        let path = format!("/proc/{}/cmdline", process.trim());
        (0..100).all(|_| {
            std::thread::sleep(Duration::from_millis(50));
            fs::read(&path).is_ok_and(|line| !line.is_empty())
        })
    }

    #[test]
    fn a_child_that_holds_the_pipe_keeps_no_program_from_its_end() {
        let start = Instant::now();
        let output = Linux::default().run(&sh("sleep 100 & echo $!")).expect("the shell ends well");
        assert!(start.elapsed() < Duration::from_secs(20), "{:?}", start.elapsed());
        assert!(!output.stdout.trim().is_empty() && !runs(&output.stdout), "{output:?}");
        // Out of its group it lives on, and is not waited for either.
        let output = Linux::default().run(&sh("setsid sleep 30 & echo x")).expect("the shell ends well");
        assert_eq!(output.stdout, "x\n");
        assert!(start.elapsed() < Duration::from_secs(25), "{:?}", start.elapsed());
    }

    #[test]
    fn a_program_that_is_ended_takes_its_children_with_it() {
        let start = Instant::now();
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let begun = temporary.path().join("file");
        // A busy machine takes its time to start the shell.
        let end = &mut || if begun.exists() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
        let script = format!("sleep 100 & echo $!; echo > {}; wait", begun.display());
        let ended = Linux::default().run_watched(&sh(&script), Duration::from_millis(100), end);
        let Err(CommandError::Ended { output, .. }) = ended else { panic!("{ended:?}") };
        assert!(!output.stdout.trim().is_empty() && !runs(&output.stdout), "{output:?}");
        assert!(start.elapsed() < Duration::from_secs(20), "{:?}", start.elapsed());
    }

    #[test]
    fn of_endless_output_the_head_and_the_tail_are_kept() {
        let command = sh("echo head; yes | head -c 50000000; echo tail");
        let output = Linux::default().run(&command).expect("the shell ends well").stdout;
        assert!(output.starts_with("head\ny\n") && output.ends_with("y\ntail\n"));
        assert!(output.contains(" bytes of output omitted]") && output.len() < 5_000_000, "{}", output.len());
        let end = &mut || ControlFlow::Break(());
        let ended =
            Linux::default().run_watched(&Command::new("yes", ["x"]), Duration::from_millis(500), end);
        let Err(CommandError::Ended { output, .. }) = ended else { panic!("`yes` ended by itself") };
        assert!(output.stdout.len() < 5_000_000, "{}", output.stdout.len());
    }
}

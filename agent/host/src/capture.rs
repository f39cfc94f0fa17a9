//! The output of a program: its head and its tail, read without waiting for other processes that hold its pipes.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use crate::command::Output;

/// Bytes that are kept of the start of a stream, and as many of its end. Far more than the longest list that a program
/// prints for the agent.
const KEPT: usize = 2 << 20;

/// One stream of a program.
struct Stream {
    /// `None` after the end of the stream.
    pipe: Option<File>,
    head: Vec<u8>,
    tail: Vec<u8>,
    left_out: usize,
}

impl Stream {
    fn of(pipe: Option<impl Into<OwnedFd>>) -> Self {
        let pipe = pipe.map(|pipe| File::from(pipe.into()));
        Self { pipe, head: Vec::new(), tail: Vec::new(), left_out: 0 }
    }

    /// Reads once; the pipe has something to read, or its end.
    fn read(&mut self) {
        let mut bytes = [0; 64 << 10];
        match self.pipe.as_mut().map_or(Ok(0), |pipe| pipe.read(&mut bytes)) {
            Ok(0) => self.pipe = None,
            Ok(length) => self.keep(&bytes[..length]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(_) => self.pipe = None,
        }
    }

    fn keep(&mut self, bytes: &[u8]) {
        let (first, rest) = bytes.split_at(bytes.len().min(KEPT - self.head.len()));
        self.head.extend(first);
        self.tail.extend(rest);
        // Not at every read, as it moves what stays.
        if self.tail.len() >= 2 * KEPT {
            self.trim();
        }
    }

    fn trim(&mut self) {
        let surplus = self.tail.len().saturating_sub(KEPT);
        self.tail.drain(..surplus);
        self.left_out += surplus;
    }

    fn text(mut self) -> String {
        self.trim();
        if self.left_out > 0 {
            self.head.extend(format!("\n[{} bytes of output omitted]\n", self.left_out).into_bytes());
        }
        self.head.append(&mut self.tail);
        String::from_utf8_lossy(&self.head).into_owned()
    }
}

/// Standard output and standard error of a program.
pub struct Capture([Stream; 2]);

impl Capture {
    pub fn of(stdout: Option<impl Into<OwnedFd>>, stderr: Option<impl Into<OwnedFd>>) -> Self {
        Self([Stream::of(stdout), Stream::of(stderr)])
    }

    /// Reads once, and waits up to `timeout` for something to read. Returns whether there was anything, or a stream
    /// ended.
    pub fn read(&mut self, timeout: Duration) -> bool {
        let mut open: Vec<&mut Stream> = self.0.iter_mut().filter(|stream| stream.pipe.is_some()).collect();
        let pipes = open.iter().filter_map(|stream| stream.pipe.as_ref());
        let mut waited: Vec<PollFd<'_>> =
            pipes.map(|pipe| PollFd::new(pipe.as_fd(), PollFlags::POLLIN)).collect();
        let timeout = PollTimeout::try_from(timeout).unwrap_or(PollTimeout::MAX);
        if !poll(&mut waited, timeout).is_ok_and(|ready| ready > 0) {
            return false;
        }
        let ready: Vec<bool> = waited.iter().map(|pipe| pipe.any().unwrap_or(true)).collect();
        open.iter_mut().zip(ready).filter(|(_, ready)| *ready).for_each(|(stream, _)| stream.read());
        true
    }

    /// Reads to the end of both streams, but not longer than `most`; returns whether they ended.
    pub fn finish(&mut self, most: Duration) -> bool {
        let deadline = Instant::now() + most;
        loop {
            if self.0.iter().all(|stream| stream.pipe.is_none()) {
                return true;
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return false;
            }
            self.read(left);
        }
    }

    pub fn output(self) -> Output {
        let [stdout, stderr] = self.0;
        Output { stdout: stdout.text(), stderr: stderr.text() }
    }
}

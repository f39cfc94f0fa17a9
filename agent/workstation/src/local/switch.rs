//! The Ethernet switch between QEMU VMs, a daemon that outlives `kindling up`. It listens on a Unix socket for the VMs
//! and on another for the gateway, and each connection is a port. It uses the framing of QEMU's `-netdev stream`: a
//! big-endian length of four bytes, then the frame.
//!
//! A QEMU hub cannot replace the switch: slirp (`-netdev user`) treats every IP packet as addressed to itself, and with
//! `restrict=on` it resets TCP connections between two VMs.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::io::{self, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::tools::text;

/// The longest frame: QEMU's NET_BUFSIZE.
const MAX_FRAME_BYTES: usize = 4096 + 65536;
/// How many frames are queued for a VM that does not read. Further frames are dropped.
const MAX_QUEUED_FRAMES: usize = 1024;
const ARP: [u8; 2] = [0x08, 0x06];

pub const NODES_SOCKET: &str = "nodes.sock";
pub const HOST_SOCKET: &str = "host.sock";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Switch {
    /// The directory of the sockets.
    pub directory: PathBuf,
}

type Frame = Arc<[u8]>;
type Mac = [u8; 6];

struct Port {
    is_host: bool,
    queue: SyncSender<Frame>,
}

#[derive(Default)]
struct Fabric {
    ports: BTreeMap<usize, Port>,
    /// The MAC address table.
    addresses: HashMap<Mac, usize>,
}

impl Fabric {
    /// Returns the number of a new port, and the frames for it.
    fn connect(&mut self, is_host: bool) -> (usize, Receiver<Frame>) {
        let (queue, frames) = sync_channel(MAX_QUEUED_FRAMES);
        let number = self.ports.last_key_value().map_or(0, |(last, _)| last + 1);
        self.ports.insert(number, Port { is_host, queue });
        (number, frames)
    }

    fn disconnect(&mut self, port: usize) {
        self.ports.remove(&port);
        self.addresses.retain(|_, it| *it != port);
    }

    fn carry(&mut self, from: usize, frame: &Frame) {
        for port in self.ports_for(from, frame) {
            let _ = self.ports[&port].queue.try_send(Arc::clone(frame));
        }
    }

    fn ports_for(&mut self, from: usize, frame: &[u8]) -> Vec<usize> {
        let (Some(to), Some(source), Some(kind)) = (mac(frame, 0), mac(frame, 6), frame.get(12..14)) else {
            return Vec::new();
        };
        let is_group = |mac: Mac| mac[0] & 1 == 1;
        if !is_group(source) {
            self.addresses.insert(source, from);
        }
        if let Some(port) = self.addresses.get(&to) {
            return [*port].into_iter().filter(|port| *port != from).collect();
        }
        // The host's port gets frames for it, and ARP requests for its address; nothing else.
        let with_host = is_group(to) && kind == ARP;
        let others =
            self.ports.iter().filter(|(number, port)| **number != from && (with_host || !port.is_host));
        others.map(|(number, _)| *number).collect()
    }
}

fn mac(frame: &[u8], at: usize) -> Option<Mac> {
    frame.get(at..at + 6)?.try_into().ok()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // A thread that panicked left the data whole: each statement changes it completely.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Switch {
    /// The arguments of `kindling`: `switch --folder PATH`.
    pub fn args(&self) -> Vec<String> {
        ["switch", "--folder", &text(&self.directory)].map(str::to_owned).into()
    }

    /// Serves until the process is killed.
    pub fn run(&self) -> io::Result<()> {
        let fabric = &Mutex::new(Fabric::default());
        // The path of a Unix socket is limited to 108 bytes, and the directory's path may be longer.
        std::env::set_current_dir(&self.directory)?;
        let listeners = [(listen(NODES_SOCKET.as_ref())?, false), (listen(HOST_SOCKET.as_ref())?, true)];
        std::thread::scope(|scope| {
            for (listener, is_host) in listeners {
                scope.spawn(move || {
                    for stream in listener.incoming().flatten() {
                        let (port, frames) = lock(fabric).connect(is_host);
                        scope.spawn(move || {
                            let _ = serve(fabric, port, frames, stream);
                            lock(fabric).disconnect(port);
                        });
                    }
                });
            }
        });
        Ok(())
    }
}

fn listen(path: &Path) -> io::Result<UnixListener> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    UnixListener::bind(path)
}

/// Forwards a VM's frames until it disconnects.
fn serve(
    fabric: &Mutex<Fabric>,
    port: usize,
    frames: Receiver<Frame>,
    mut stream: UnixStream,
) -> io::Result<()> {
    let out = stream.try_clone()?;
    std::thread::spawn(move || send(out, &frames));
    loop {
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let length = u32::from_be_bytes(length) as usize;
        if length > MAX_FRAME_BYTES {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut frame = vec![0; length];
        stream.read_exact(&mut frame)?;
        lock(fabric).carry(port, &frame.into());
    }
}

/// Sends a port's frames to its VM, until the queue is dropped or the VM disconnects.
fn send(mut stream: UnixStream, queue: &Receiver<Frame>) {
    for frame in queue {
        let Ok(length) = u32::try_from(frame.len()) else { continue };
        // One write for both: the cost of the switch is its system calls.
        let bytes = [&length.to_be_bytes()[..], &frame].concat();
        if stream.write_all(&bytes).is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: Mac = [0x52, 0x54, 0, 0, 0, 1];
    const B: Mac = [0x52, 0x54, 0, 0, 0, 2];
    const HOST: Mac = [0x52, 0x55, 10, 0, 0, 2];
    const ALL: Mac = [0xff; 6];
    const IP: [u8; 2] = [0x08, 0x00];

    fn frame(to: Mac, from: Mac, kind: [u8; 2]) -> Vec<u8> {
        [&to[..], &from, &kind, b"payload"].concat()
    }

    #[test]
    fn the_host_gets_only_what_is_for_it() {
        // ports 0 to 2 are nodes, 3 is the host
        let mut table = Fabric::default();
        let _queues = [false, false, false, true].map(|is_host| table.connect(is_host));
        assert_eq!(table.ports_for(0, &frame(ALL, A, ARP)), [1, 2, 3]);
        assert_eq!(table.ports_for(0, &frame(ALL, A, IP)), [1, 2]);
        assert_eq!(table.ports_for(0, &frame([0x01, 0, 0x5e, 0, 0, 0x12], A, IP)), [1, 2]);
        // unknown: every node, not the host
        assert_eq!(table.ports_for(0, &frame(B, A, IP)), [1, 2]);
        assert_eq!(table.ports_for(1, &frame(A, B, IP)), [0]);
        assert_eq!(table.ports_for(0, &frame(B, A, IP)), [1]);
        assert_eq!(table.ports_for(3, &frame(A, HOST, ARP)), [0]);
        assert_eq!(table.ports_for(0, &frame(HOST, A, IP)), [3]);
        // B's address went to the node at port 2
        assert_eq!(table.ports_for(2, &frame(ALL, B, ARP)), [0, 1, 3]);
        assert_eq!(table.ports_for(0, &frame(B, A, IP)), [2]);
        // nothing goes back to where it came from, and no stump of a frame goes anywhere
        assert_eq!(table.ports_for(2, &frame(B, A, IP)), Vec::<usize>::new());
        assert_eq!(table.ports_for(0, &A), Vec::<usize>::new());
        // B loses its power, and comes back at another port
        table.disconnect(2);
        let (port, _frames) = table.connect(false);
        assert_eq!(table.ports_for(0, &frame(B, A, IP)), [1, port]);
    }
}

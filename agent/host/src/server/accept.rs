//! Accepts connections and limits their number.

use std::cmp::Reverse;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use super::connection::Connection;
use super::handler::Runner;
use super::options::Options;
use super::progress::Progress;

/// The delay after a failed `accept`. If file descriptors are exhausted, an immediate retry would fail too.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

struct OpenConnection {
    task: JoinHandle<()>,
    address: IpAddr,
    is_peer: Arc<AtomicBool>,
    progress: Progress,
}

/// The connection with the lowest priority is evicted first. The order of the fields matters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Priority {
    is_peer: bool,
    is_downloading: bool,
    /// The number of connections from the same address. A flood from one host therefore evicts only itself.
    siblings: Reverse<usize>,
}

impl OpenConnection {
    fn priority(&self, open: &[Self]) -> Priority {
        Priority {
            is_peer: self.is_peer.load(Ordering::Relaxed),
            is_downloading: self.progress.latest().is_some(),
            siblings: Reverse(open.iter().filter(|it| it.address == self.address).count()),
        }
    }
}

pub async fn run(listener: TcpListener, options: Options, handlers: Runner) {
    let options = Arc::new(options);
    // Oldest first.
    let mut open: Vec<OpenConnection> = Vec::new();
    loop {
        // Without this, a burst of connections could evict one that has not run yet.
        tokio::task::yield_now().await;
        let (stream, mut client) = retry(async || listener.accept().await).await;
        // A dual-stack listener reports IPv4 clients as IPv4-mapped IPv6 addresses.
        client.set_ip(client.ip().to_canonical());
        let is_peer = options.peers.contains(&client.ip());
        open.retain(|connection| !connection.task.is_finished());
        if open.len() >= options.max_connections {
            let Some(index) = select_eviction(open.iter().map(|it| it.priority(&open)), is_peer) else {
                continue;
            };
            let task = open.remove(index).task;
            task.abort();
            // The socket is closed when the runtime drops the task.
            let _ = task.await;
        }
        let progress = Progress::default();
        let is_peer = Arc::new(AtomicBool::new(is_peer));
        let connection = Connection {
            is_peer: Arc::clone(&is_peer),
            client,
            options: Arc::clone(&options),
            handlers: handlers.clone(),
            progress: progress.clone(),
        };
        open.push(OpenConnection {
            task: tokio::spawn(connection.serve(stream)),
            address: client.ip(),
            is_peer,
            progress,
        });
    }
}

/// Calls `accept` until it succeeds.
async fn retry<T>(mut accept: impl AsyncFnMut() -> io::Result<T>) -> T {
    loop {
        match accept().await {
            Ok(accepted) => return accepted,
            Err(_) => tokio::time::sleep(ACCEPT_RETRY_DELAY).await,
        }
    }
}

/// Returns the index of the connection to close for a new one, or `None` if the new one must be closed instead.
///
/// Non-peers are closed first, so that a flood of them cannot abort a peer's request. Downloads are protected because
/// they cannot be resumed: if clients over the limit evicted each other, no download would ever finish.
fn select_eviction(open: impl Iterator<Item = Priority>, new_is_peer: bool) -> Option<usize> {
    let (index, lowest) = open.enumerate().min_by_key(|&(_, priority)| priority)?;
    (!lowest.is_downloading || (new_is_peer && !lowest.is_peer)).then_some(index)
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn persistent_accept_error_does_not_busy_loop() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
        let mut errors = (0..3).map(|_| io::Error::from_raw_os_error(nix::libc::EMFILE));
        let start = Instant::now();
        runtime.block_on(retry(async || errors.next().map_or(Ok(()), Err)));
        assert!(start.elapsed() >= ACCEPT_RETRY_DELAY * 3);
    }

    #[test]
    fn eviction_spares_peers_and_downloads() {
        let [other, download, peer, peer_download] =
            [(false, false), (false, true), (true, false), (true, true)]
                .map(|(is_peer, is_downloading)| Priority { is_peer, is_downloading, siblings: Reverse(1) });
        let flood = Priority { siblings: Reverse(2), ..other };
        // The open connections, and the eviction for a new non-peer and for a new peer.
        for (open, expected) in [
            ([peer, other, other], [Some(1), Some(1)]),
            ([other, flood, flood], [Some(1), Some(1)]),
            ([peer, peer, peer], [Some(0), Some(0)]),
            ([download, peer, other], [Some(2), Some(2)]),
            ([peer, download, download], [None, Some(1)]),
            ([peer_download, peer, peer], [Some(1), Some(1)]),
            ([peer_download; 3], [None, None]),
        ] {
            assert_eq!([false, true].map(|is_peer| select_eviction(open.into_iter(), is_peer)), expected);
        }
    }
}

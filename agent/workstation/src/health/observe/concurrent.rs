//! Runs queries concurrently.

use std::thread::{ScopedJoinHandle, scope};

/// The limit on concurrent requests of one kind to the Kubernetes API.
const MAX_PARALLEL_REQUESTS: usize = 16;

pub fn join<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Runs two queries concurrently.
pub fn both<A: Send, B>(first: impl FnOnce() -> A + Send, second: impl FnOnce() -> B) -> (A, B) {
    scope(|scope| {
        let (first, second) = (scope.spawn(first), second());
        (join(first), second)
    })
}

/// Runs `query` for the items concurrently, and returns the results in their order.
pub fn each<T: Sync, R: Send>(items: &[T], query: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let shares = items.chunks(items.len().div_ceil(MAX_PARALLEL_REQUESTS).max(1));
    scope(|scope| {
        let threads = shares.map(|share| scope.spawn(|| Vec::from_iter(share.iter().map(&query))));
        Vec::from_iter(threads).into_iter().flat_map(join).collect()
    })
}

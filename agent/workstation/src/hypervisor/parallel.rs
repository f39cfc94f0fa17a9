//! Runs calls to a hypervisor in parallel.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// vCenter runs up to eight clones for each host, and queues the others.
const MAX_PARALLEL: usize = 8;

/// Runs `work` for each item, several at a time, and returns the results in order.
pub fn map<'i, T: Sync, R: Send + Sync>(items: &'i [T], work: impl Fn(&'i T) -> R + Sync) -> Vec<R> {
    let (next, results) = (AtomicUsize::new(0), Vec::from_iter(items.iter().map(|it| (it, OnceLock::new()))));
    std::thread::scope(|scope| {
        for _ in 0..items.len().min(MAX_PARALLEL) {
            scope.spawn(|| {
                while let Some((item, result)) = results.get(next.fetch_add(1, Ordering::Relaxed)) {
                    result.get_or_init(|| work(item));
                }
            });
        }
    });
    results.into_iter().map(|(_, it)| it.into_inner().expect("every item has been visited")).collect()
}

//! Tracks the progress of a file download, which extends its connection's deadline and protects it from eviction.

use std::sync::{Arc, Mutex, PoisonError};

use tokio::time::Instant;

/// The time at which a connection last sent part of a file. Clones share the value.
#[derive(Clone, Default)]
pub struct Progress(Arc<Mutex<Option<Instant>>>);

impl Progress {
    pub fn record(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// Returns `None` if no download has started.
    pub fn latest(&self) -> Option<Instant> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

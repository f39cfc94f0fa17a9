//! Stores the real cluster's responses, and replays each with the delay that it had.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

pub struct Recording<T>(Mutex<HashMap<String, (Arc<T>, Duration)>>);

impl<T> Recording<T> {
    pub fn new() -> Self {
        Self(Mutex::default())
    }

    /// Forgets all responses, because their timestamps age.
    pub fn restart(&self) {
        self.0.lock().expect("no thread has panicked").clear();
    }

    /// Returns the response for `key`. The first one comes from `request`, and `prepare` does not count towards its delay.
    pub fn replay<R>(&self, key: &str, request: impl FnOnce() -> R, prepare: impl FnOnce(R) -> T) -> Arc<T> {
        let recorded = self.0.lock().expect("no thread has panicked").get(key).cloned();
        if let Some((response, delay)) = recorded {
            std::thread::sleep(delay);
            return response;
        }
        let start = Instant::now();
        let (response, delay) = (request(), start.elapsed());
        let response = Arc::new(prepare(response));
        self.0.lock().expect("no thread has panicked").insert(key.into(), (Arc::clone(&response), delay));
        response
    }
}

//! The watcher's saved state, from which other processes learn whether this node owns the VIP.

use std::path::Path;
use std::{fs, io};

use host::atomic;
use model::paths::WATCHER_STATE;
use model::status::VipMove;

/// What must outlive a restart of this process.
#[derive(Debug, Clone, Default, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct State {
    /// Whether this machine is healthy; `None` until it was for the first time.
    pub healthy: Option<bool>,
    /// Seconds since boot at which this machine became MASTER.
    pub master_since: Option<f64>,
    /// The last moves of the VIP, for `kindling status --json`.
    #[serde(default)]
    pub moves: Vec<VipMove>,
    /// Seconds since boot at which the warning about a restless VIP was last logged.
    #[serde(default)]
    pub restless_said: Option<f64>,
}

impl State {
    /// The state that an earlier process saved; without one the state that keepalived begins with.
    pub fn load() -> Self {
        fs::read(WATCHER_STATE).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
    }

    pub fn save(&self) -> io::Result<()> {
        let text = serde_json::to_vec(self).map_err(io::Error::other)?;
        // A sync costs nothing in /run.
        atomic::write(Path::new(WATCHER_STATE), &text, 0o644)
    }
}

/// When this machine took the VIP and gave it up since it booted.
pub fn moves() -> Vec<VipMove> {
    State::load().moves
}

/// Whether the VIP is on this machine.
pub fn has_vip() -> bool {
    moves().last().is_some_and(|last| last.holds)
}

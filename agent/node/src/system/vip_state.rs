//! Saves and loads the state of the VIP watcher, the process that checks this node's health and adjusts its VRRP
//! priority. Other processes read this state to find out whether this node owns the VIP.

use std::path::Path;
use std::{fs, io};

use host::atomic;
use model::paths::WATCHER_STATE;
use model::status::VipMove;

/// The state that the VIP watcher saves so that it survives a restart of the watcher.
#[derive(Debug, Clone, Default, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct State {
    /// Whether this node is healthy. `None` until the node is healthy for the first time.
    pub healthy: Option<bool>,
    /// The time at which this node became VRRP master, in seconds since boot.
    pub master_since: Option<f64>,
    /// The recent events in which this node acquired or released the VIP, for `kindling status --json`.
    #[serde(default)]
    pub moves: Vec<VipMove>,
    /// The time of the last warning about a flapping VIP, in seconds since boot.
    #[serde(default, rename = "restless_said")]
    pub last_flap_warning: Option<f64>,
}

impl State {
    /// Loads the VIP watcher's saved state. If the file is missing or unreadable, returns the default state, which
    /// matches keepalived's initial state.
    pub fn load() -> Self {
        fs::read(WATCHER_STATE).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
    }

    pub fn save(&self) -> io::Result<()> {
        let text = serde_json::to_vec(self).map_err(io::Error::other)?;
        // The atomic write syncs the file, which costs nothing because /run is a tmpfs.
        atomic::write(Path::new(WATCHER_STATE), &text, 0o644)
    }
}

/// Returns the recent events in which this node acquired or released the VIP. The list is cleared by a reboot.
pub fn moves() -> Vec<VipMove> {
    State::load().moves
}

/// Whether this node owns the VIP.
pub fn has_vip() -> bool {
    moves().last().is_some_and(|last| last.holds)
}

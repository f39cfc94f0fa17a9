//! Saves and loads the state of the VIP watcher. The watcher is the process that checks this node's health and adjusts
//! the node's VRRP priority. Also finds out whether this node owns the VIP.

use std::path::Path;
use std::{fs, io};

use host::{atomic, link};
use model::paths::WATCHER_STATE;
use model::role::NodeSpec;
use model::status::VipMove;

/// The VIP watcher's state. The watcher saves this state to a file, and reloads the file after a restart.
#[derive(Debug, Clone, Default, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct State {
    /// Whether this node passes the VIP watcher's health check. `None` until the check passes for the first time.
    pub healthy: Option<bool>,
    /// The time at which this node became VRRP master (the VIP owner), in seconds since boot. `None` if this node is
    /// not the master.
    pub master_since: Option<f64>,
    /// The recent events in which this node acquired or released the VIP, for `kindling status --json`.
    #[serde(default)]
    pub moves: Vec<VipMove>,
    /// The time of the last warning about a flapping VIP, in seconds since boot.
    #[serde(default, rename = "restless_said")]
    pub last_flap_warning: Option<f64>,
}

impl State {
    /// Loads the VIP watcher's saved state. If the file is missing or unreadable, returns the default state, in which
    /// this node does not own the VIP. keepalived starts in the same state.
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

/// Whether the VIP is on one of this node's interfaces. The watcher's state cannot tell, because keepalived reports
/// nothing to the watcher on the only node that can own the VIP.
pub fn owns_vip(spec: &NodeSpec) -> bool {
    let vip = spec.vrrp().and(spec.endpoint.vip);
    vip.is_some_and(|vip| link::interface_with(vip).is_ok_and(|it| it.is_some()))
}

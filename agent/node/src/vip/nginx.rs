//! Adds newly joined API servers to nginx's upstream, by writing them to an include file and reloading nginx
//! gracefully.
//!
//! Compared with HAProxy, nginx has two limitations:
//!
//! - An API server in the role file stays in the upstream until the role file changes, even if it has left the cluster.
//! - nginx runs no active health checks.

use std::path::Path;
use std::{fs, io};

use super::config::ApiServers;
use host::linux::Linux;
use host::{Command, Host, atomic};
use model::paths::NGINX_SERVERS;
use model::render::nginx_server;

pub fn update_backend(servers: &ApiServers, given: &ApiServers, host: &Linux) -> io::Result<()> {
    let later = servers.iter().filter(|(name, ip)| given.get(*name) != Some(*ip));
    let text: String = later.map(|(name, ip)| nginx_server(name, *ip)).collect();
    let before = fs::read_to_string(NGINX_SERVERS).unwrap_or_default();
    if text == before {
        return Ok(());
    }
    atomic::write(Path::new(NGINX_SERVERS), text.as_bytes(), 0o644)?;
    // nginx validates the new configuration, and keeps the old one if the new one is invalid.
    let reloaded = host.run(&Command::new("nginx", ["-s", "reload"]));
    if let Err(error) = reloaded {
        // Restore the old file so that the next call retries the reload. A stopped nginx reads the file at startup.
        atomic::write(Path::new(NGINX_SERVERS), before.as_bytes(), 0o644)?;
        return Err(io::Error::other(error.to_string()));
    }
    log::info!("nginx now forwards to {}", servers.keys().map(|n| n.as_str()).collect::<Vec<_>>().join(", "));
    Ok(())
}

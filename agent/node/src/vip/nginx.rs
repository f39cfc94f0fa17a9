//! nginx's servers at run time: those that came later stand in a file of their own, and a reload is graceful. A server of
//! the role file that left stays until the role file is another one: nginx checks no server.

use std::path::Path;
use std::{fs, io};

use super::config::List;
use host::linux::Linux;
use host::{Command, Host, atomic};
use model::paths::NGINX_SERVERS;
use model::render::nginx_server;

pub fn lead_to(servers: &List, given: &List, host: &Linux) -> io::Result<()> {
    let later = servers.iter().filter(|(name, ip)| given.get(*name) != Some(*ip));
    let text: String = later.map(|(name, ip)| nginx_server(name, *ip)).collect();
    let before = fs::read_to_string(NGINX_SERVERS).unwrap_or_default();
    if text == before {
        return Ok(());
    }
    atomic::write(Path::new(NGINX_SERVERS), text.as_bytes(), 0o644)?;
    // nginx checks the configuration itself, and goes on with the old one where that is wrong.
    let reloaded = host.run(&Command::new("nginx", ["-s", "reload"]));
    if let Err(error) = reloaded {
        // With the old file the next turn reloads again. An nginx that does not run reads the file when it starts.
        atomic::write(Path::new(NGINX_SERVERS), before.as_bytes(), 0o644)?;
        return Err(io::Error::other(error.to_string()));
    }
    log::info!("nginx leads to {}", servers.keys().map(|n| n.as_str()).collect::<Vec<_>>().join(", "));
    Ok(())
}

//! Implements `kindling apply` on a node: runs the boot sequence on the real host.

use std::io;
use std::net::Ipv4Addr;
use std::path::Path;

use super::plan::{self, plan_here};
use super::support::{RoleFileFlag, lock};
use crate::boot::{self, Environment, PHASES};
use crate::bootstrap::peer_server;
use crate::system::console::{self, Lines, Observer};
use crate::system::facts::Facts;
use crate::system::kernel;
use host::linux::Linux;
use model::error::CliResult;
use model::role::NodeSpec;
use model::status::ConsoleLine;

#[derive(Debug, clap::Args)]
#[group(id = "apply-options")]
pub struct Options {
    #[command(flatten)]
    pub role_file: RoleFileFlag,
    /// Print what would be done; change nothing
    #[arg(long)]
    pub dry_run: bool,
}

impl Options {
    pub fn run(&self) -> CliResult {
        if self.dry_run {
            plan_here(self.role_file.path(), &plan::Options::SHORT)
        } else {
            run(self.role_file.path())
        }
    }
}

/// Bootstraps this node as its role file specifies.
pub fn run(role_file: &Path) -> CliResult {
    let host = Linux::default();
    let mut process = Process { host: &host, lines: Lines::new() };
    let _lock = lock("apply")?;
    kernel::record_missing_features(&host);
    Ok(boot::run(PHASES, &host, &mut process, role_file))
}

struct Process<'a> {
    host: &'a Linux,
    lines: Lines,
}

impl Observer for Process<'_> {
    fn on_line(&mut self, line: &ConsoleLine) {
        self.lines.on_line(line);
    }
}

impl Environment for Process<'_> {
    fn gather_facts(&self, spec: &NodeSpec) -> io::Result<Facts> {
        Facts::gather(spec, self.host)
    }

    fn start_peer_server(&mut self, spec: &NodeSpec) -> io::Result<()> {
        peer_server::open(spec, Path::new("/"))
    }

    fn start_link_probe(&self, interface: &str, addresses: Vec<Ipv4Addr>) {
        self.host.ask_link_ahead(interface, addresses);
    }

    fn print(&mut self, text: &str) {
        console::print(text);
    }

    fn is_service(&self) -> bool {
        systemd_journal_logger::connected_to_journal()
    }
}

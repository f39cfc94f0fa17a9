//! What the phases of the boot sequence receive and return.

use std::io;
use std::net::Ipv4Addr;
use std::path::Path;

use crate::reconfigure::catch_up::CaughtUp;
use crate::system::console::Observer;
use crate::system::facts::Facts;
use crate::system::systemd;
use host::Host;
use host::error::StepError;
use model::error::Exit;
use model::paths::ROLE_FILE;
use model::role::NodeSpec;
use model::status::Failure;

/// What follows a phase that has not failed.
pub enum Next {
    Continue,
    Exit(Exit),
}

pub type PhaseResult = Result<Next, StepError>;

/// The effects of the boot sequence that [`Host`] does not have, because they use netlink, threads or the console.
pub trait Environment: Observer {
    fn gather_facts(&self, spec: &NodeSpec) -> io::Result<Facts>;
    fn start_peer_server(&mut self, spec: &NodeSpec) -> io::Result<()>;
    /// Starts [`Host::ask_link`] in the background.
    fn start_link_probe(&self, interface: &str, addresses: Vec<Ipv4Addr>);
    /// Prints a line on the node's console.
    fn print(&mut self, text: &str);
    /// Whether systemd has started the agent, rather than an operator.
    fn is_service(&self) -> bool;
}

/// The state that the phases pass on.
pub struct Boot<'a> {
    pub host: &'a dyn Host,
    pub environment: &'a mut dyn Environment,
    pub role_file: &'a Path,
    pub spec: Option<NodeSpec>,
    /// The settings of the cluster that this node belongs to. They differ from `spec` if the seed is another cluster's.
    /// Preflight reports such a seed, and no earlier phase may act on it.
    pub accepted: Option<NodeSpec>,
    pub facts: Option<Facts>,
    pub caught_up: CaughtUp,
    /// The phases that have failed without stopping the boot.
    pub warnings: Vec<Failure>,
}

impl Boot<'_> {
    pub fn spec(&self) -> &NodeSpec {
        self.spec.as_ref().expect("role-file precedes this phase")
    }

    pub fn facts(&self) -> &Facts {
        self.facts.as_ref().expect("gather-facts precedes this phase")
    }

    /// Whether the role file is the seed's, rather than one that an operator has passed.
    pub fn uses_seed(&self) -> bool {
        self.role_file == Path::new(ROLE_FILE)
    }

    pub fn reboot_to_use(&mut self, what: &str) -> PhaseResult {
        self.environment.print(&format!("kindling: rebooting to use {what}"));
        self.host.run(&systemd::reboot())?;
        Ok(Next::Exit(Exit::Running))
    }
}

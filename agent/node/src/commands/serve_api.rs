//! Implements `kindling serve-api`, and the commands that the node API runs in other processes.

use std::net::{Ipv4Addr, TcpListener};

use crate::api::routes::ThisNode;
use crate::api::{comparison, gate, operations, settings};
use crate::system::console::{self, Lines};
use host::error::StepError;
use host::linux::Linux;
use model::error::{CliResult, Diagnostic, Exit};
use model::node_api::Id;

pub fn serve() -> CliResult {
    let _lines = Lines::new();
    // Without the API, the console is the only place where an operator can read this error.
    start().inspect_err(|error| console::print(&format!("kindling-api: {}", error.with_remedy())))?;
    loop {
        std::thread::park();
    }
}

fn start() -> Result<(), StepError> {
    let config = settings::load(&Linux::default())?;
    let port = config.port;
    // Listen on all addresses, because the node's address may not be configured yet.
    TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))
        .and_then(|listener| gate::start(listener, config, ThisNode))
        .map_err(|error| {
            StepError::transient(
                format!("cannot serve the node API on port {port}: {error}"),
                "check that no pod uses this host port, then reboot the node",
            )
        })?;
    log::info!("serving the node API on port {port}");
    Ok(())
}

pub fn run_operation(id: &Id) -> CliResult {
    let _lines = Lines::new();
    operations::run(&Linux::default(), id)?;
    Ok(Exit::Done)
}

pub fn run_comparison(id: &Id) -> CliResult {
    comparison::run(&Linux::default(), id)?;
    Ok(Exit::Done)
}

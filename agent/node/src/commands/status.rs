//! Implements `kindling status` on a node.

use std::time::Duration;

use crate::system::status_record;
use crate::system::vip_state;
use host::linux::Linux;
use host::{Host, may_exist};
use model::error::{CliError, CliResult, Exit};
use model::paths::{PRELOADED_IMAGES, ROLE_FILE, STATUS_FILE};
use model::status::State;

/// Prints the agent's status on this node.
///
/// If `wait` is set, first waits up to that long for the agent to finish setting up the node or to fail permanently.
pub fn status(json: bool, wait: Option<Duration>) -> CliResult {
    let host = Linux::default();
    let deadline = wait.unwrap_or_default();
    loop {
        let status = status_record::load(&host)?;
        let timed_out = host.now() >= deadline;
        match status {
            Some(mut status)
                if timed_out
                    || status.state == State::Done
                    || status.failure.as_ref().is_some_and(|f| !f.retry) =>
            {
                if json {
                    status.vip = vip_state::moves();
                    println!(
                        "{}",
                        serde_json::to_string_pretty(&status)
                            .expect("the node status should serialize to JSON")
                    );
                } else {
                    print!("{status}");
                }
                return Ok(status.exit_code());
            }
            None if wait.is_none() && !may_exist(&host, PRELOADED_IMAGES) && !may_exist(&host, ROLE_FILE) => {
                return Err(CliError::new(
                    Exit::NeverRan,
                    "this directory has no cluster.toml, and this host is not a Kindling node",
                    "run the command in the cluster directory, or pass --cluster",
                ));
            }
            None if timed_out => {
                return Err(CliError::new(
                    Exit::NeverRan,
                    format!("{STATUS_FILE} does not exist: the agent has not run on this host"),
                    "read the node's console to find the cause",
                ));
            }
            _ => host.sleep(Duration::from_millis(500)),
        }
    }
}

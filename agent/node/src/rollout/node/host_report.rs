//! Reports the upgrade progress of a load balancer or external etcd node over HTTP.
//!
//! These hosts have no Node object and no API credentials, so the control plane node that coordinates the upgrade polls
//! them on a dedicated port. Control plane nodes open that port too, for their [`acknowledgement`]s.

use std::collections::BTreeSet;
use std::io;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use crate::rollout::acknowledgement::{self, Acknowledgement};
use crate::system::image::running;
use crate::system::status_record::load;
use crate::system::vip_state;
use host::error::StepError;
use host::linux::Linux;
use host::server::{self, Options, Response};
use host::{Host, readable_text};
use model::paths::UPGRADE_REPORT;
use model::ports::UPGRADE;
use model::role::NodeSpec;
use model::status::State;
use model::upgrade::{Assignment, NodeStatus, Report};

/// The time limit for handling one connection to the upgrade status server.
const TIMEOUT: Duration = Duration::from_secs(2);
const MAX_CONNECTIONS: usize = 64;

/// Builds this host's upgrade status from its local state and the given task assignment.
pub fn local_status(host: &dyn Host, spec: &NodeSpec, assignment: Option<Assignment>) -> NodeStatus {
    NodeStatus {
        name: spec.name.to_string(),
        role: spec.role_name(),
        // The agent reaches `State::Done` only after it has seen the host's services running.
        ready: load(host).is_ok_and(|status| status.is_some_and(|status| status.state == State::Done)),
        has_vip: vip_state::owns_vip(spec),
        zone: None,
        image: running(host).map(|image| image.version),
        since: 0,
        assignment,
        // An unreadable progress report is treated as missing, so the upgrade steps that it recorded are repeated.
        report: readable_text(host, UPGRADE_REPORT).and_then(|text| serde_json::from_str(&text).ok()),
        has_failing_server: false,
    }
}

pub fn save_report(host: &dyn Host, report: &Report) -> Result<(), StepError> {
    let (path, text) = (Path::new(UPGRADE_REPORT), serde_json::to_vec(report));
    let text = text.expect("the upgrade progress report should serialize to JSON");
    host.write(path, &text, 0o644).map_err(|error| StepError::file("write", path, &error))
}

/// Starts a background thread that serves this host's upgrade status over HTTP, without authentication, until the
/// process exits.
pub fn serve(spec: &NodeSpec) -> io::Result<()> {
    let listener = TcpListener::bind((spec.address(), UPGRADE))?;
    let options = Options {
        name: "upgrade-status",
        timeout: TIMEOUT,
        max_body_bytes: 0,
        privileged: None,
        max_connections: MAX_CONNECTIONS,
        // Any control plane node may be the coordinator, and an external etcd node does not have their addresses.
        peers: BTreeSet::new(),
        tls: None,
    };
    let spec = spec.clone();
    server::start(listener, options, move |request| {
        let host = &Linux::default();
        Ok(Response::ok(
            match request.path.strip_prefix(acknowledgement::PATH).and_then(|it| it.parse().ok()) {
                Some(leaving) => serde_json::to_vec(&Acknowledgement::of_this_node(host, &spec, &leaving))?,
                None => serde_json::to_vec(&local_status(host, &spec, None))?,
            },
        ))
    })
}

//! Reports the upgrade progress of a load balancer or external etcd node over HTTP.
//!
//! These hosts have no Node object and no API credentials, so the coordinator polls them on a dedicated port.

use std::io;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use crate::system::http::{Until, read_body, reply};
use crate::system::image::running;
use crate::system::status_record::earlier;
use crate::system::vip_state;
use host::error::StepError;
use host::linux::Linux;
use host::{Host, readable_text};
use model::paths::UPGRADE_REPORT;
use model::ports::UPGRADE;
use model::role::NodeSpec;
use model::status::State;
use model::upgrade::{Assignment, NodeStatus, Report};

/// The time limit for handling one connection.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Builds this host's status from local state and the given assignment.
pub fn here(host: &dyn Host, spec: &NodeSpec, assignment: Option<Assignment>) -> NodeStatus {
    NodeStatus {
        name: spec.name.to_string(),
        role: spec.role_name(),
        // The agent reaches `State::Done` only after it has seen the host's services running.
        ready: earlier(host).is_ok_and(|status| status.is_some_and(|status| status.state == State::Done)),
        has_vip: vip_state::has_vip(),
        zone: None,
        image: running(host).map(|image| image.version),
        since: 0,
        assignment,
        // An unreadable report counts as absent, so its steps are repeated.
        report: readable_text(host, UPGRADE_REPORT).and_then(|text| serde_json::from_str(&text).ok()),
    }
}

pub fn say(host: &dyn Host, report: &Report) -> Result<(), StepError> {
    let (path, text) = (Path::new(UPGRADE_REPORT), serde_json::to_vec(report));
    let text = text.expect("a report serializes to JSON");
    host.write(path, &text, 0o644).map_err(|error| StepError::file("write", path, &error))
}

/// Serves this host's status, without authentication, from a background thread until the process exits.
pub fn serve(spec: &NodeSpec) -> io::Result<()> {
    let listener = TcpListener::bind((spec.address(), UPGRADE))?;
    let spec = spec.clone();
    std::thread::Builder::new().name("upgrade".into()).spawn(move || {
        for stream in listener.incoming() {
            match stream {
                // A malformed request gets no response.
                Ok(stream) => drop(answer(&stream, &spec)),
                Err(_) => std::thread::sleep(Duration::from_millis(100)),
            }
        }
    })?;
    Ok(())
}

fn answer(stream: &TcpStream, spec: &NodeSpec) -> io::Result<()> {
    let mut stream = Until { stream, end: Instant::now() + TIMEOUT };
    read_body(&mut stream)?;
    reply(&mut stream, &serde_json::to_string(&here(&Linux::default(), spec, None))?)
}

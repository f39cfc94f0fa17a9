//! Collects and prints the health that the nodes report.

use std::collections::BTreeSet;

use serde_json::json;
use time::OffsetDateTime;

use super::results::{PerNode, row, successes};
use super::{Fleet, NodeError};
use crate::project::cluster_file::Node;
use model::node_api::Id;
use model::node_api::call::View;
use model::node_api::views::{Fault, FaultKind, NodeStatus, Step};
use model::status::State;
use model::text::hidden::shown;
use model::text::table;

const MAX_CLOCK_SKEW_SECS: u64 = 60;

pub type Health<'n> = PerNode<'n, NodeStatus>;

/// Queries the nodes, and adds the faults that only a comparison reveals.
pub fn collect<'n>(fleet: &Fleet, nodes: &[&'n Node]) -> Vec<Health<'n>> {
    let mut results = fleet.each(nodes, |node| {
        let mut status: NodeStatus = fleet.get(node, View::Status)?;
        let skew = status.clock.abs_diff(OffsetDateTime::now_utc().unix_timestamp().unsigned_abs());
        status.faults.extend((skew > MAX_CLOCK_SKEW_SECS).then(|| {
            Fault {
                kind: FaultKind::Clock,
                name: "clock".into(),
                cause: format!("differs from this workstation's clock by {skew} s"),
                remedy:
                    "check [network] ntp in the cluster file, and run `kindling node logs NODE --unit chrony`"
                        .into(),
            }
        }));
        status
            .faults
            .iter_mut()
            .chain(&mut status.warnings)
            .for_each(|it| it.remedy = it.remedy.replace(" NODE", &format!(" {}", node.name)));
        Ok(status)
    });
    let revoked: BTreeSet<Id> = successes(&results).flat_map(|(_, status)| status.revoked.clone()).collect();
    for status in
        results.iter_mut().filter_map(|(_, result)| result.as_mut().ok()).filter(|it| it.revoked != revoked)
    {
        status.faults.push(Fault {
            kind: FaultKind::Revocations,
            name: "credentials".into(),
            cause: format!(
                "accepts {} credential(s) that other nodes have revoked",
                revoked.len() - status.revoked.len()
            ),
            remedy: "run `kindling operator sync`".into(),
        });
    }
    results
}

/// Names the source of a fault, such as `container etcd`.
pub fn subject(fault: &Fault) -> String {
    match fault.kind {
        FaultKind::Step => format!("step {}", fault.name),
        FaultKind::Container => format!("container {}", fault.name),
        _ => fault.name.clone(),
    }
}

/// Describes a fault with its source, unless the cause names that.
pub fn describe_fault(fault: &Fault) -> String {
    match fault.kind {
        FaultKind::DnsServer | FaultKind::TimeServer => fault.cause.clone(),
        _ => format!("{}: {}", subject(fault), fault.cause),
    }
}

/// Describes in one line what a node is doing.
pub fn summary(result: &Result<NodeStatus, NodeError>) -> String {
    let status = match result {
        Err(error) if error.is_unreachable() => return "not responding".into(),
        Err(error) => return error.cause.clone(),
        Ok(status) => status,
    };
    let step = status.step.as_ref().filter(|_| status.agent == Some(State::Running));
    let step = step.map(|Step { number, total, id, detail }| format!("[{number}/{total}] {id}: {detail}"));
    let parts: Vec<String> = step.into_iter().chain(status.faults.first().map(describe_fault)).collect();
    match status.agent {
        _ if !parts.is_empty() => shown(&parts.join("; ")),
        Some(State::Done) => "ready".into(),
        Some(_) => "the agent is running".into(),
        None => "the agent is not running".into(),
    }
}

/// Renders a table of the nodes.
pub fn table_of(results: &[Health<'_>]) -> String {
    let mut rows = vec![row(["NODE", "ROLE", "AGENT", "IMAGE", "UPTIME", "VIP", "STEP"])];
    for (node, result) in results {
        let (name, role) = (node.name.as_str(), node.role.to_string());
        let Ok(status) = result else {
            rows.push(row([name, &role, "unknown", "-", "-", "-", "-"]));
            continue;
        };
        let step = status.step.as_ref().map_or("-".into(), |Step { number, total, id, detail }| match status
            .agent
        {
            Some(State::Running) => format!("[{number}/{total}] {id}: {detail}"),
            _ => format!("[{number}/{total}] {id}"),
        });
        let uptime = match status.uptime_secs / 60 {
            minutes @ ..120 => format!("{minutes}m"),
            minutes @ ..2880 => format!("{}h", minutes / 60),
            minutes => format!("{}d", minutes / 1440),
        };
        let (agent, vip) = (json!(status.agent), if status.owns_vip { "owner" } else { "-" });
        rows.push(row([
            name,
            &role,
            agent.as_str().unwrap_or("stopped"),
            status.image.as_deref().unwrap_or("-"),
            &uptime,
            vip,
            &step,
        ]));
    }
    table(rows, usize::MAX)
}

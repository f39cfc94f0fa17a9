//! Renders this node's metrics in the Prometheus text format. A scrape does not need the Kubernetes API.

use std::fmt::{Display, Write};

use serde::Serialize;

use super::inspect::system;
use crate::system::certificates::list::{Renewer, entries};
use crate::system::{health, status_record, vip_state};
use host::error::StepError;
use host::{Host, read_text};
use model::health::{Backups, Facts, Server, diagnose};
use model::paths::UPGRADE_PHASE;
use model::role::NodeSpec;
use model::status::State;

/// Collects gauges. The samples of one metric must be added consecutively.
#[derive(Default)]
struct Gauges {
    text: String,
    last_name: &'static str,
}

impl Gauges {
    fn add(&mut self, name: &'static str, help: &str, labels: &[(&str, &str)], value: impl Display) {
        if std::mem::replace(&mut self.last_name, name) != name {
            let _ = writeln!(self.text, "# HELP kindling_{name} {help}\n# TYPE kindling_{name} gauge");
        }
        let escape = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        let labels: Vec<String> =
            labels.iter().map(|(key, text)| format!("{key}=\"{}\"", escape(text))).collect();
        let labels = if labels.is_empty() { String::new() } else { format!("{{{}}}", labels.join(",")) };
        let _ = writeln!(self.text, "kindling_{name}{labels} {value}");
    }
}

pub fn render(host: &dyn Host, spec: Option<&NodeSpec>) -> String {
    let (mut out, facts) = (Gauges::default(), health::gather(host, spec));
    if let Some(spec) = spec {
        let labels = [
            ("cluster", spec.cluster.as_str()),
            ("node", spec.name.as_str()),
            ("role", &spec.role_name().to_string()),
        ];
        out.add("node_info", "The node's name and role.", &labels, 1);
        if spec.vrrp().is_some() {
            out.add(
                "vip_owner",
                "Whether this node owns the VIP.",
                &labels[..1],
                u8::from(vip_state::owns_vip(spec)),
            );
        }
    }
    out.add(
        "fenced",
        "Whether a restore keeps this node's etcd member stopped.",
        &[],
        u8::from(facts.fenced),
    );
    for entry in entries(host).iter().filter(|entry| entry.renewed_by != Renewer::Never) {
        let expiry = entry.ends.map_or(0, |time| time.unix_timestamp());
        out.add(
            "certificate_expiry_timestamp_seconds",
            "When the certificate expires; 0 if it is unreadable.",
            &[("path", &entry.path)],
            expiry,
        );
    }
    faults(&facts, &mut out);
    file_systems(&facts, &mut out);
    servers(&facts, &mut out);
    etcd(&facts, &mut out);
    facts.backups.iter().for_each(|it| snapshots(it, &mut out));
    let results = [
        ("role-file", spec.is_some()),
        ("agent", agent(host, &mut out).is_ok()),
        ("health", facts.failed_checks.iter().all(|it| it.name == "snapshots")),
        ("snapshots", facts.backups.is_some() || !spec.is_some_and(NodeSpec::has_etcd)),
        ("slots", slots(host, &mut out).is_ok()),
        ("upgrade", upgrade(host, &mut out).is_ok()),
    ];
    for (name, is_ok) in results {
        out.add(
            "collector_success",
            "Whether this group of metrics could be read.",
            &[("collector", name)],
            u8::from(is_ok),
        );
    }
    out.text
}

fn keyword(value: impl Serialize) -> String {
    serde_json::json!(value).as_str().unwrap_or_default().to_owned()
}

fn agent(host: &dyn Host, out: &mut Gauges) -> Result<(), StepError> {
    let status = status_record::load(host)?;
    for state in [State::Running, State::Done, State::Failed] {
        let is_current = status.as_ref().is_some_and(|it| it.state == state);
        out.add(
            "agent_state",
            "The state of the agent's last run.",
            &[("state", &keyword(state))],
            u8::from(is_current),
        );
    }
    let steps = status.map(|it| it.steps).unwrap_or_default();
    for step in &steps {
        out.add(
            "step_state",
            "The result of each step in the agent's last run.",
            &[("step", &step.id), ("state", &keyword(step.state))],
            1,
        );
    }
    for (step, seconds) in steps.iter().filter_map(|step| Some((step, step.seconds?))) {
        out.add(
            "step_duration_seconds",
            "The duration of each finished step.",
            &[("step", &step.id)],
            seconds,
        );
    }
    Ok(())
}

/// Exports the faults themselves, so that an alert and `kindling status` apply the same rules.
fn faults(facts: &Facts, out: &mut Gauges) {
    for fault in diagnose(facts, &|_| String::new()).faults {
        let labels = [("kind", &*keyword(fault.kind)), ("name", &fault.name)];
        out.add("fault", "A fault that the node reports in its status.", &labels, 1);
    }
    for unit in facts.units.iter().filter(|it| it.enabled || it.required) {
        let help = "The unit's automatic restarts since its last requested start.";
        out.add("unit_restarts", help, &[("unit", &unit.name)], unit.restarts);
    }
}

fn file_systems(facts: &Facts, out: &mut Gauges) {
    let all = || facts.file_systems.iter().filter_map(|it| Some(([("mount", it.mount.as_str())], it.space?)));
    for (labels, space) in all() {
        out.add("filesystem_size_bytes", "The size of the file system.", &labels, space.bytes);
    }
    for (labels, space) in all() {
        out.add(
            "filesystem_free_bytes",
            "The space that an unprivileged pod can use.",
            &labels,
            space.free_bytes,
        );
    }
    for (labels, space) in all() {
        out.add(
            "filesystem_inodes",
            "The file system's inodes; 0 if it has no limit.",
            &labels,
            space.inodes,
        );
    }
    for (labels, space) in all() {
        out.add("filesystem_free_inodes", "The unused inodes.", &labels, space.free_inodes);
    }
}

fn servers(facts: &Facts, out: &mut Gauges) {
    // A local cluster lacks the servers that its cluster file declares.
    let exists = |server: &&Server| server.has_responded || !facts.in_container;
    for Server { address, responds, .. } in facts.dns_servers.iter().filter(exists) {
        out.add(
            "dns_server_up",
            "Whether the DNS server responds.",
            &[("server", address)],
            u8::from(*responds),
        );
    }
    for Server { address, responds, .. } in facts.time_servers.iter().filter(exists) {
        out.add(
            "time_server_up",
            "Whether the NTP server responds.",
            &[("server", address)],
            u8::from(*responds),
        );
    }
}

fn etcd(facts: &Facts, out: &mut Gauges) {
    let Some((etcd, quota)) = facts.etcd.as_ref().and_then(|it| Some((it, it.quota_bytes?))) else { return };
    out.add("etcd_size_bytes", "The size of etcd's database file.", &[], etcd.bytes);
    out.add("etcd_used_bytes", "The size of that file after a defragmentation.", &[], etcd.bytes_in_use);
    out.add("etcd_quota_bytes", "The size from which etcd rejects writes.", &[], quota);
    out.add("etcd_alarms", "The number of active alarms.", &[], etcd.alarms.len());
}

fn snapshots(backups: &Backups, out: &mut Gauges) {
    out.add("snapshot_interval_seconds", "The interval between etcd snapshots.", &[], backups.interval_secs);
    out.add(
        "snapshot_timestamp_seconds",
        "When the newest etcd snapshot was taken; 0 if there is none.",
        &[],
        backups.taken.unwrap_or(0),
    );
    if backups.has_destination {
        out.add(
            "snapshot_copied_timestamp_seconds",
            "When the newest snapshot with a copy off the node was taken.",
            &[],
            backups.copied.unwrap_or(0),
        );
    }
}

fn slots(host: &dyn Host, out: &mut Gauges) -> Result<(), StepError> {
    for slot in system::slots(host)? {
        out.add("slot_info", "The image in each slot.", &[("image", &slot.image), ("state", slot.state)], 1);
    }
    Ok(())
}

fn upgrade(host: &dyn Host, out: &mut Gauges) -> Result<(), StepError> {
    let current = read_text(host, UPGRADE_PHASE)?;
    for phase in ["running", "stopped", "done"] {
        let is_current = current.as_deref() == Some(phase);
        out.add(
            "upgrade_phase",
            "The phase of the cluster's last upgrade, as this node last read it.",
            &[("phase", phase)],
            u8::from(is_current),
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::health::{FileSystem, Space};

    #[test]
    fn full_disk_and_dead_server_are_exported_but_a_local_clusters_missing_server_is_not() {
        let space = Some(Space { bytes: 4096, ..Space::default() });
        let server =
            |address: &str, has_responded| Server { address: address.into(), responds: false, has_responded };
        let facts = Facts {
            in_container: true,
            file_systems: vec![FileSystem { mount: "/a".into(), mounted: true, read_only: false, space }],
            dns_servers: vec![server("192.0.2.1", true), server("192.0.2.2", false)],
            ..Facts::default()
        };
        let mut out = Gauges::default();
        [faults, file_systems, servers, etcd].iter().for_each(|add| add(&facts, &mut out));
        assert_eq!(
            Vec::from_iter(out.text.lines().filter_map(|line| line.strip_prefix("kindling_"))),
            [
                r#"fault{kind="disk-full",name="/a"} 1"#,
                r#"fault{kind="dns-server",name="192.0.2.1"} 1"#,
                r#"filesystem_size_bytes{mount="/a"} 4096"#,
                r#"filesystem_free_bytes{mount="/a"} 0"#,
                r#"filesystem_inodes{mount="/a"} 0"#,
                r#"filesystem_free_inodes{mount="/a"} 0"#,
                r#"dns_server_up{server="192.0.2.1"} 0"#,
            ]
        );
    }
}

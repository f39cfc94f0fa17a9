//! Renders this node's metrics in the Prometheus text format. A scrape reads only local state.

use std::fmt::{Display, Write};

use serde::Serialize;

use super::inspect::system;
use crate::system::certificates::list::{Renewer, entries};
use crate::system::snapshots::list::{COPIED, all};
use crate::system::{status_record, vip_state};
use host::error::StepError;
use host::{Host, exists, may_exist, read_text};
use model::paths::{FENCED, UPGRADE_PHASE};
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
    let mut out = Gauges::default();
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
                u8::from(vip_state::has_vip()),
            );
        }
    }
    out.add(
        "fenced",
        "Whether a restore keeps this node's etcd member stopped.",
        &[],
        u8::from(may_exist(host, FENCED)),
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
    let results = [
        ("role-file", spec.is_some()),
        ("agent", agent(host, &mut out).is_ok()),
        ("snapshots", spec.filter(|it| it.has_etcd()).is_none_or(|it| snapshots(host, it, &mut out).is_ok())),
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

fn snapshots(host: &dyn Host, spec: &NodeSpec, out: &mut Gauges) -> Result<(), StepError> {
    let (mut taken, mut copied) = (0, 0);
    for snapshot in all(host)? {
        taken = snapshot.record.taken.0.unix_timestamp();
        if exists(host, snapshot.directory.join(COPIED))? {
            copied = taken;
        }
    }
    let interval = u64::from(spec.snapshots.every_hours) * 3600;
    out.add("snapshot_interval_seconds", "The interval between etcd snapshots.", &[], interval);
    out.add(
        "snapshot_timestamp_seconds",
        "When the newest etcd snapshot was taken; 0 if there is none.",
        &[],
        taken,
    );
    if spec.snapshots.target().is_some() {
        out.add(
            "snapshot_copied_timestamp_seconds",
            "When the newest snapshot with a copy off the node was taken.",
            &[],
            copied,
        );
    }
    Ok(())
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

//! Lists the systemd units that Kindling manages, and all failed units.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::system::query::query;
use host::Host;
use host::error::StepError;
use model::health::{LOOP_WINDOW_SECS, RECENT_RESTARTS, Unit};
use model::node_api::operation::SERVICES;
use model::paths::unit;
use model::role::NodeSpec;
use model::role::types::RuntimeName;

const PROPERTIES: &str = "--property=Id,LoadState,UnitFileState,ActiveState,SubState,NRestarts,ConditionResult,InvocationID,InactiveExitTimestampMonotonic,ActiveEnterTimestampMonotonic";
const OTHER_UNITS: [&str; 6] =
    [unit::API, unit::UPGRADE, unit::CERTS, unit::SNAPSHOT, "systemd-networkd", "systemd-resolved"];
/// systemd's "Scheduled restart job" (SD_MESSAGE_UNIT_RESTART_SCHEDULED in sd-messages.h).
const RESTART_MESSAGE: &str = "MESSAGE_ID=5eb03494b6584870a536b337290809b3";
const MICROS_PER_SEC: u64 = 1_000_000;

/// Returns the units of a runtime. The one that the kubelet talks to comes last.
pub(super) fn of_runtime(runtime: RuntimeName) -> &'static [&'static str] {
    match runtime {
        RuntimeName::Containerd => &[unit::CONTAINERD],
        RuntimeName::Docker => &[unit::DOCKER, unit::CRI_DOCKERD],
        RuntimeName::Crio => &[unit::CRIO],
    }
}

/// Returns the units without which the node cannot fulfill its role.
pub fn required(spec: &NodeSpec) -> Vec<&'static str> {
    let runtime = spec.kubernetes().map_or(&[][..], |it| of_runtime(it.runtime));
    let others = [
        spec.kubernetes().map(|_| unit::KUBELET),
        spec.proxy().map(|_| unit::proxy(spec.endpoint.proxy)),
        spec.etcd().map(|_| unit::ETCD),
    ];
    runtime.iter().copied().chain(others.into_iter().flatten()).collect()
}

pub fn list(host: &dyn Host, spec: Option<&NodeSpec>) -> Result<Vec<Unit>, StepError> {
    let failed = query(host, "systemctl", &["list-units", "--state=failed", "--plain", "--no-legend"])?;
    let mut args = vec!["show", PROPERTIES, "--"];
    args.extend(SERVICES.into_iter().chain(OTHER_UNITS));
    args.extend(failed.lines().filter_map(|line| line.split_whitespace().next()));
    let (output, required) = (query(host, "systemctl", &args)?, spec.map(required).unwrap_or_default());
    let now = host.monotonic().as_secs();
    let mut list = Vec::from_iter(output.split("\n\n").filter_map(|block| parse(block, &required, now)));
    list.sort_by(|a, b| a.name.cmp(&b.name));
    list.dedup_by(|a, b| a.name == b.name);
    for unit in list.iter_mut().filter(|it| it.restarts > 0 && it.age_secs <= 2 * LOOP_WINDOW_SECS) {
        unit.recent_restarts = recent_restarts(host, unit, now);
    }
    Ok(list)
}

fn parse(block: &str, required: &[&str], now: u64) -> Option<Unit> {
    let fields: BTreeMap<&str, &str> = block.lines().filter_map(|line| line.split_once('=')).collect();
    let field = |name| fields.get(name).copied().unwrap_or_default();
    let secs = |name| field(name).parse::<u64>().unwrap_or(0) / MICROS_PER_SEC;
    let started = secs("InactiveExitTimestampMonotonic").max(secs("ActiveEnterTimestampMonotonic"));
    let required = required.contains(&field("Id"));
    (field("LoadState") == "loaded" || required).then(|| Unit {
        name: field("Id").to_owned(),
        // A unit whose start condition is false, such as chrony in a container, is not expected to run.
        enabled: field("UnitFileState") == "enabled" && field("ConditionResult") == "yes",
        required,
        state: field("ActiveState").to_owned(),
        detail: field("SubState").to_owned(),
        invocation_id: field("InvocationID").to_owned(),
        age_secs: now.saturating_sub(started),
        restarts: field("NRestarts").parse().unwrap_or(0),
        recent_restarts: Vec::new(),
    })
}

/// systemd only counts the restarts, so their times come from the journal.
fn recent_restarts(host: &dyn Host, unit: &Unit, now: u64) -> Vec<u64> {
    let count = RECENT_RESTARTS.min(unit.restarts as usize);
    let times = restart_times(host, &unit.name, count, "__MONOTONIC_TIMESTAMP");
    if times.is_empty() {
        // Without a journal, the restarts must count as recent.
        return vec![unit.age_secs; count];
    }
    times.into_iter().map(|micros| now.saturating_sub(micros / MICROS_PER_SEC)).collect()
}

/// Returns the timestamps of the last automatic restarts in microseconds, the newest first.
fn restart_times(host: &dyn Host, unit: &str, count: usize, clock: &str) -> Vec<u64> {
    let (lines, unit) = (format!("--lines={count}"), format!("UNIT={unit}"));
    let args = ["--boot", "--quiet", "--output=json", &lines, "_PID=1", RESTART_MESSAGE, &unit];
    let time = |line| serde_json::from_str::<Value>(line).ok()?[clock].as_str()?.parse().ok();
    query(host, "journalctl", &args).unwrap_or_default().lines().rev().filter_map(time).collect()
}

/// Returns the last lines that the unit's own processes have logged: in this boot, or with `exited`, before the last
/// automatic restart. There are enough lines for a panic and its stack trace.
pub fn last_lines(host: &dyn Host, unit: &str, exited: bool) -> String {
    let restart = if exited { restart_times(host, unit, 1, "__REALTIME_TIMESTAMP").pop() } else { None };
    let until = restart.map(|it| format!("--until=@{}.{:06}", it / MICROS_PER_SEC, it % MICROS_PER_SEC));
    let unit = format!("_SYSTEMD_UNIT={unit}");
    let mut args = vec!["--boot", "--quiet", "--output=cat", "--lines=60", &unit];
    args.extend(until.as_deref());
    query(host, "journalctl", &args).unwrap_or_default().trim().to_owned()
}

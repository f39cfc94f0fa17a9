//! Lists the systemd units that Kindling manages, and all failed units.

use std::collections::BTreeMap;

use super::query;
use host::Host;
use host::error::StepError;
use model::node_api::operation::SERVICES;
use model::node_api::views::Service;
use model::paths::unit;

pub fn list(host: &dyn Host) -> Result<Vec<Service>, StepError> {
    let failed = query(host, "systemctl", &["list-units", "--state=failed", "--plain", "--no-legend"])?;
    let mut args = vec![
        "show",
        "--property=Id,LoadState,UnitFileState,ActiveState,SubState,NRestarts,ConditionResult",
        "--",
    ];
    args.extend(SERVICES.into_iter().chain([unit::API, unit::UPGRADE, unit::CERTS, unit::SNAPSHOT]));
    args.extend(failed.lines().filter_map(|line| line.split_whitespace().next()));
    let mut list: Vec<Service> = query(host, "systemctl", &args)?.split("\n\n").filter_map(parse).collect();
    list.sort_by(|a, b| a.unit.cmp(&b.unit));
    list.dedup();
    Ok(list)
}

fn parse(block: &str) -> Option<Service> {
    let fields: BTreeMap<&str, &str> = block.lines().filter_map(|line| line.split_once('=')).collect();
    let field = |name| fields.get(name).copied().unwrap_or_default();
    (field("LoadState") == "loaded").then(|| Service {
        unit: field("Id").to_owned(),
        // A unit whose start condition is false, such as chrony in a container, is not expected to run.
        enabled: field("UnitFileState") == "enabled" && field("ConditionResult") == "yes",
        state: field("ActiveState").to_owned(),
        detail: field("SubState").to_owned(),
        restarts: field("NRestarts").parse().unwrap_or(0),
    })
}

/// Returns the last `count` lines that the unit's own processes have logged in this boot.
pub fn last_lines(host: &dyn Host, unit: &str, count: usize) -> Option<String> {
    let line = query(
        host,
        "journalctl",
        &["--boot", "--quiet", "--output=cat", &format!("--lines={count}"), &format!("_SYSTEMD_UNIT={unit}")],
    )
    .ok()?;
    Some(line.trim().to_owned()).filter(|line| !line.is_empty())
}

//! Gets an upgrade past control plane nodes whose image has no `etcdutl` or `etcdctl`.
//!
//! Earlier releases baked such images for Kubernetes 1.32.3 to 1.34.0, and without preloaded container images. Their
//! agent stages the new image, and then fails to take its snapshot. It reads its progress from its Node, so the
//! workstation can record that step as done once the operator has a snapshot.

use std::path::Path;
use std::time::Duration;

use host::Host;
use host::api::upgrade::annotate;
use host::api::write::Writer;
use host::error::StepError;
use host::kube::{Kube, KubeError};
use host::linux::Linux;
use model::role::types::RoleName;
use model::upgrade::{Done, NodeStatus, REPORT, Report, UpgradeSpec};

const MAX_SNAPSHOT_AGE: Duration = Duration::from_secs(24 * 3600);
const FETCH: &str = "run `kindling snapshot fetch FILE`";

/// Returns a node that has stopped the upgrade in this way.
pub fn find<'m>(spec: &UpgradeSpec, members: &'m [NodeStatus]) -> Option<&'m NodeStatus> {
    members.iter().find(|member| {
        member.done(&spec.plan) < Done::Staged && member.failed(spec).is_some_and(is_missing_tool)
    })
}

/// The wordings are those of 0.3.0 and 0.2.0.
fn is_missing_tool(error: &str) -> bool {
    ["`etcdutl ", "`etcdctl "].iter().any(|tool| error.contains(tool))
        && ["cannot start `", "` cannot be started"].iter().any(|text| error.contains(text))
}

/// Describes the cause and the way forward.
pub fn explain(member: &NodeStatus) -> String {
    let remedy = match member.role {
        RoleName::Etcd => "run `kindling rollout abort`, and upgrade the other nodes with --nodes-only. Then replace each etcd node's disk with the new image, one at a time".into(),
        _ => format!("{FETCH}, then `kindling rollout resume SOURCE --snapshot FILE`"),
    };
    format!("the current image of {} lacks the tools to take an etcd snapshot; {remedy}", member.name)
}

/// Checks that `file` is an intact and recent snapshot.
pub fn check_snapshot(file: &Path) -> Result<(), StepError> {
    let refuse =
        |why: String| StepError::permanent(format!("cannot rely on {}: {why}", file.display()), FETCH);
    if !Linux::default().has_valid_checksum(file).map_err(|error| refuse(error.to_string()))? {
        return Err(refuse("it is not an intact etcd snapshot".into()));
    }
    let modified = file.metadata().and_then(|it| it.modified()).map_err(|error| refuse(error.to_string()))?;
    if modified.elapsed().is_ok_and(|age| age > MAX_SNAPSHOT_AGE) {
        return Err(refuse("it is more than a day old".into()));
    }
    Ok(())
}

/// Records that a control plane node from [`find`] has staged the image.
pub fn skip_snapshot(kube: &Kube, spec: &UpgradeSpec, member: &NodeStatus) -> Result<(), KubeError> {
    let report = Report {
        plan: spec.plan.id.clone(),
        attempt: spec.attempt,
        done: Done::Staged,
        failed: None,
        check: None,
    };
    kube.patch_node_metadata(&member.name, &annotate(REPORT, Some(&report)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_tool_that_cannot_start_counts() {
        for (error, expected) in [
            (
                "/s is not a valid etcd snapshot: cannot start `etcdutl snapshot status /s`: No such file",
                true,
            ),
            ("`etcdctl endpoint status` cannot be started: No such file", true),
            ("/s is not a valid etcd snapshot: `etcdutl snapshot status /s` failed (exit status: 1)", false),
            ("cannot start `kindling-slot stage /f`: No such file", false),
        ] {
            assert_eq!(is_missing_tool(error), expected, "{error}");
        }
    }
}

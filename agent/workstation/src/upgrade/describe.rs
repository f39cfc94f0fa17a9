//! Describes an upgrade plan to the operator, with an estimate of its duration.

use std::fmt;

use serde::Serialize;

use super::plan::{ClusterState, from};
use crate::client::rollout::estimate::{Durations, minutes};
use crate::client::rollout::rounds::{Round, remaining};
use crate::client::rollout::workers::Workers;
use host::api::upgrade::node_status;
use model::role::types::RoleName;
use model::upgrade::{Kind, NodeStatus, Plan, State};

const SUGGESTED_PERCENT: u8 = 10;
const DOWNLOAD: &str = "download the image on every node (one at a time, except on workers)";

#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Action {
    Download,
    RebootLoadBalancers,
    UpgradeEtcd,
    RebootExternalEtcd,
    RebootControlPlane,
    UpgradeControlPlane,
    UpgradeWorkers,
}

#[derive(Debug, Serialize)]
pub struct Step {
    action: Action,
    nodes: Vec<String>,
    message: String,
}

pub struct Description {
    headline: String,
    pub steps: Vec<Step>,
    pub minutes: u64,
    is_measured: bool,
    /// Set if [`SUGGESTED_PERCENT`] would be faster than the default.
    minutes_with_share: Option<u64>,
}

pub fn describe(before: &ClusterState<'_>, plan: &Plan, durations: &Durations) -> Description {
    let hosts = plan.machines.iter().map(|(name, machine)| NodeStatus::unreported(name, machine));
    let mut all = Vec::from_iter(before.included_nodes().map(node_status).chain(hosts));
    let all_planes =
        Vec::from_iter(all.iter().filter(|it| it.role == RoleName::ControlPlane).map(|it| it.name.clone()));
    all.retain(|member| !member.runs_target_image(plan));
    if plan.kind() == Kind::Stage {
        return describe_staging(plan, &all, durations);
    }
    let is_staged = before.last.is_some_and(|last| {
        let staging = &last.upgrade_spec.plan;
        staging.kind() == Kind::Stage && staging.image() == plan.image() && last.state() == State::Done
    });
    let [planes, workers, balancers, external_etcd] =
        [RoleName::ControlPlane, RoleName::Worker, RoleName::LoadBalancer, RoleName::Etcd].map(|role| {
            let mut members = Vec::from_iter(all.iter().filter(|it| it.role == role));
            members.sort_by_key(|it| (role == RoleName::Worker).then_some(&it.zone));
            Vec::from_iter(members.into_iter().map(|it| it.name.clone()))
        });
    let from = from(before);
    let changes_kubernetes = from != Some(plan.kubernetes);
    // The control plane nodes elect the coordinator once the upgrade has started.
    let in_turn = |last: &str, nodes: &[String]| match nodes {
        [_, _, ..] => format!("one at a time, {last} last"),
        _ => "one at a time".to_owned(),
    };
    let planes_in_turn = in_turn("whichever coordinates the upgrade", &planes);

    let mut headline = format!("upgrade to image {}", plan.image().unwrap_or_default());
    if changes_kubernetes {
        let from = from.map_or_else(|| "an unknown version".to_owned(), |from| from.to_string());
        headline += &format!("\nKubernetes {from} to {}", plan.kubernetes);
    }
    for (label, nodes) in [
        ("skipped workers", &before.overrides.skip),
        ("nodes that are drained regardless of PodDisruptionBudgets", &before.overrides.force_drain),
    ] {
        if !nodes.is_empty() {
            headline += &format!("\n{label}: {}", nodes.join(", "));
        }
    }
    let mut steps = vec![Step {
        action: Action::Download,
        nodes: all.iter().map(|it| it.name.clone()).collect(),
        message: if is_staged {
            "use the staged image; a node that lacks it downloads it first".into()
        } else {
            format!("{DOWNLOAD}; this step changes nothing else")
        },
    }];
    let mut add = |action, nodes: &[String], what: &str| {
        if !nodes.is_empty() {
            steps.push(Step {
                action,
                nodes: nodes.to_vec(),
                message: format!("{what}: {}", nodes.join(", ")),
            });
        }
    };
    add(
        Action::RebootLoadBalancers,
        &balancers,
        &format!("reboot the load balancers into the new image, {}", in_turn("the VIP's owner", &balancers)),
    );
    if let Some(tag) = plan.etcd_patch() {
        let what = format!(
            "upgrade the etcd members to {tag} or later, one at a time (etcd requires this patch release before its next minor version can be installed)"
        );
        add(Action::UpgradeEtcd, if external_etcd.is_empty() { &planes } else { &external_etcd }, &what);
    }
    add(
        Action::RebootExternalEtcd,
        &external_etcd,
        "reboot the external etcd nodes into the new image, one at a time",
    );
    add(
        Action::RebootControlPlane,
        &planes,
        &format!("reboot the control plane nodes into the new image, {planes_in_turn}"),
    );
    if changes_kubernetes {
        add(
            Action::UpgradeControlPlane,
            &all_planes,
            "update the cluster's configuration, CoreDNS and kube-proxy with kubeadm, on the control plane nodes",
        );
    }
    let pace = match plan.ramp {
        Some(ramp) if ramp.max_workers > 1 => {
            format!("first 1, then twice as many after each healthy round, up to {}", ramp.max_workers)
        }
        _ => plan.workers.to_string(),
    };
    add(Action::UpgradeWorkers, &workers, &format!("upgrade the workers zone by zone, {pace} at a time"));

    let minutes_of = |plan: &Plan| {
        let mut rounds = remaining(plan, &all);
        rounds.retain(|round, _| !is_staged || *round > Round::DownloadOnWorkers);
        minutes(durations.total(&rounds))
    };
    let mut faster = plan.clone();
    Workers::Percent(SUGGESTED_PERCENT).apply(&mut faster, before.nodes);
    let is_slow = plan.workers == 1 && plan.ramp.is_none() && minutes_of(&faster) < minutes_of(plan);
    Description {
        headline,
        steps,
        minutes: minutes_of(plan),
        is_measured: !durations.is_empty(),
        minutes_with_share: is_slow.then(|| minutes_of(&faster)),
    }
}

pub fn describe_unneeded(plan: &Plan) -> Description {
    Description {
        headline: format!(
            "the nodes already run image {}; nothing to change",
            plan.image().unwrap_or_default()
        ),
        steps: Vec::new(),
        minutes: 0,
        is_measured: false,
        minutes_with_share: None,
    }
}

fn describe_staging(plan: &Plan, members: &[NodeStatus], durations: &Durations) -> Description {
    let message = format!(
        "{DOWNLOAD}; this overwrites the rollback slot, so the last upgrade can no longer be rolled back"
    );
    Description {
        headline: format!("stage image {}; no node restarts", plan.image().unwrap_or_default()),
        steps: vec![Step {
            action: Action::Download,
            nodes: members.iter().map(|it| it.name.clone()).collect(),
            message,
        }],
        minutes: minutes(durations.total(&remaining(plan, members))),
        is_measured: !durations.is_empty(),
        minutes_with_share: None,
    }
}

impl fmt::Display for Description {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.steps.is_empty() {
            return f.write_str(&self.headline);
        }
        writeln!(f, "{}", self.headline)?;
        for (n, step) in self.steps.iter().enumerate() {
            writeln!(f, "{}. {}", n + 1, step.message)?;
        }
        let basis = if self.is_measured {
            "from this cluster's measured times"
        } else {
            "on fast nodes with quick drains"
        };
        write!(f, "estimated duration: about {} minutes, {basis}", self.minutes)?;
        self.minutes_with_share.iter().try_for_each(|minutes| {
            write!(f, "\nwith --workers {SUGGESTED_PERCENT}%: about {minutes} minutes, if the other workers have room for the pods")
        })
    }
}

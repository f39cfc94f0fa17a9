//! Describes an upgrade plan to the operator, with an estimate of its duration.

use std::fmt;

use serde::Serialize;

use super::plan::{ClusterState, etcd, from, machines};
use super::source::Image;
use host::api::upgrade::node_status;
use model::role::types::RoleName;

#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Action {
    Download,
    RebootLoadBalancers,
    UpgradeEtcd,
    RebootExternalEtcd,
    UpgradeControlPlane,
    RebootControlPlane,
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
    pub minutes: usize,
}

pub fn describe(before: &ClusterState<'_>, image: &Image, workers_at_once: usize) -> Description {
    let members = before
        .included_nodes()
        .map(node_status)
        .filter(|member| member.image.as_ref() != Some(&image.version));
    let hosts = machines(before).into_iter().map(|(name, machine)| (name, machine.role));
    let all: Vec<_> = members.map(|member| (member.name, member.role)).chain(hosts).collect();
    let [planes, workers, balancers, external_etcd] =
        [RoleName::ControlPlane, RoleName::Worker, RoleName::LoadBalancer, RoleName::Etcd].map(|role| {
            all.iter().filter(|(_, it)| *it == role).map(|(name, _)| name.clone()).collect::<Vec<_>>()
        });
    let (from, etcd) = (from(before), etcd(before, image));
    let changes_kubernetes = from != Some(image.kubernetes);

    let mut headline = format!("upgrade to image {}", image.version);
    if changes_kubernetes {
        let from = from.map_or_else(|| "an unknown version".to_owned(), |from| from.to_string());
        headline += &format!("\nKubernetes {from} to {}", image.kubernetes);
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
        nodes: all.iter().map(|(name, _)| name.clone()).collect(),
        message: "download the image on every node (one at a time, except on workers); this step changes nothing else"
            .into(),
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
        "reboot the load balancers into the new image, one at a time",
    );
    if let Some(tag) = &etcd {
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
    if changes_kubernetes {
        add(
            Action::UpgradeControlPlane,
            &planes,
            "upgrade the control plane nodes with the new kubeadm, one at a time",
        );
    }
    add(
        Action::RebootControlPlane,
        &planes,
        "reboot the control plane nodes into the new image, one at a time",
    );
    add(
        Action::UpgradeWorkers,
        &workers,
        &format!("upgrade the workers zone by zone, {workers_at_once} at a time"),
    );

    let (changes, patches) = (usize::from(changes_kubernetes), usize::from(etcd.is_some()));
    let minutes = planes.len() * (3 + 4 * changes + patches)
        + (balancers.len() + external_etcd.len()) * 2
        + workers.len().div_ceil(workers_at_once) * (2 + changes);
    Description { headline, steps, minutes }
}

impl fmt::Display for Description {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.headline)?;
        for (n, step) in self.steps.iter().enumerate() {
            writeln!(f, "{}. {}", n + 1, step.message)?;
        }
        write!(
            f,
            "estimated duration: about {} minutes on nodes with two CPUs, plus the time to drain the nodes",
            self.minutes
        )
    }
}

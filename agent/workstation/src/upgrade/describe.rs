//! Describes an upgrade plan to the operator, with an estimate of its duration.

use super::plan::{Before, etcd, from, machines};
use super::source::Image;
use host::api::upgrade::member;
use model::role::types::RoleName;
use model::upgrade::NodeStatus;

pub fn describe(before: &Before<'_>, image: &Image, workers: usize) -> String {
    let members: Vec<_> = before
        .nodes
        .iter()
        .map(member)
        .filter(|member| member.image.as_ref() != Some(&image.version))
        .collect();
    let names = |role: RoleName| {
        let names = members.iter().filter(|member| member.role == role).map(|member| member.name.as_str());
        names.collect::<Vec<_>>().join(", ")
    };
    let from = from(before);
    let mut lines = vec![format!("upgrade to image {}", image.version)];
    if from != Some(image.kubernetes) {
        let from = from.map_or_else(|| "an unknown version".to_owned(), |from| from.to_string());
        lines.push(format!("Kubernetes {from} to {}", image.kubernetes));
    }
    lines.push(
        "1. download the image on every node (etcd members one at a time); nothing else changes yet".into(),
    );
    let (planes, others) = (names(RoleName::ControlPlane), names(RoleName::Worker));
    let machines = machines(before);
    let boot = |role, what| {
        let names: Vec<&str> =
            machines.iter().filter(|(_, it)| it.role == role).map(|(name, _)| &**name).collect();
        (!names.is_empty())
            .then(|| format!("   reboot {what} into the new image, one at a time: {}", names.join(", ")))
    };
    lines.extend(boot(RoleName::LoadBalancer, "the load balancers"));
    if let Some(tag) = etcd(before, image) {
        lines.push(format!("   upgrade the etcd members to {tag} or later, one at a time: etcd requires this before its next minor version"));
    }
    lines.extend(boot(RoleName::Etcd, "the external etcd nodes"));
    if !planes.is_empty() {
        if from != Some(image.kubernetes) {
            lines.push(format!(
                "2. upgrade the control plane nodes with the new kubeadm, one at a time: {planes}"
            ));
        }
        lines.push(format!("3. reboot the control plane nodes into the new image, one at a time: {planes}"));
    }
    if !others.is_empty() {
        lines.push(format!("4. upgrade the workers, zone by zone and {workers} at a time: {others}"));
    }
    let is_plane = |member: &&NodeStatus| member.role == RoleName::ControlPlane;
    let planes = members.iter().filter(is_plane).count();
    let rounds = (members.len() - planes).div_ceil(workers);
    let changes = usize::from(from != Some(image.kubernetes));
    let patches = usize::from(etcd(before, image).is_some());
    let minutes = planes * (3 + 4 * changes + patches) + machines.len() * 2 + rounds * (2 + changes);
    lines.push(format!(
        "estimated duration: about {minutes} minutes on nodes with two CPUs, plus the time to drain the nodes"
    ));
    lines.join("\n")
}

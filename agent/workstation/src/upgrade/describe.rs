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
    let mut lines = vec![format!("to image {}", image.version)];
    if from != Some(image.kubernetes) {
        let from = from.map_or_else(|| "an unknown version".to_owned(), |from| from.to_string());
        lines.push(format!("Kubernetes {from} to {}", image.kubernetes));
    }
    lines.push(
        "1. every machine fetches the image, those with etcd one after the other; nothing else changes"
            .into(),
    );
    let (planes, others) = (names(RoleName::ControlPlane), names(RoleName::Worker));
    let machines = machines(before);
    let boot = |role, what| {
        let names: Vec<&str> =
            machines.iter().filter(|(_, it)| it.role == role).map(|(name, _)| &**name).collect();
        (!names.is_empty())
            .then(|| format!("   {what} start with it, one after the other: {}", names.join(", ")))
    };
    lines.extend(boot(RoleName::LoadBalancer, "the load balancers"));
    if let Some(tag) = etcd(before, image) {
        lines.push(format!("   etcd's members go to {tag} or later, one after the other: etcd wants it before its next version"));
    }
    lines.extend(boot(RoleName::Etcd, "the machines of the external etcd"));
    if !planes.is_empty() {
        if from != Some(image.kubernetes) {
            lines.push(format!(
                "2. the new kubeadm upgrades the control planes, one after the other: {planes}"
            ));
        }
        lines.push(format!("3. they start with the new image, one after the other: {planes}"));
    }
    if !others.is_empty() {
        lines.push(format!("4. then the workers, zone by zone and {workers} at a time: {others}"));
    }
    let is_plane = |member: &&NodeStatus| member.role == RoleName::ControlPlane;
    let planes = members.iter().filter(is_plane).count();
    let rounds = (members.len() - planes).div_ceil(workers);
    let changes = usize::from(from != Some(image.kubernetes));
    let patches = usize::from(etcd(before, image).is_some());
    let minutes = planes * (3 + 4 * changes + patches) + machines.len() * 2 + rounds * (2 + changes);
    lines.push(format!(
        "it takes some {minutes} minutes where machines have two processors, and as long as pods need to leave"
    ));
    lines.join("\n")
}

//! Checks that kubeadm's static pod manifests are complete, and edits etcd's static pod manifest.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use host::api::etcd::Member;
use model::render::document_of;
use model::role::etcd_version::EtcdVersion;
use model::role::types::DnsName;
use model::text::yaml;
use model::text::yaml::YamlError;

type Rest = BTreeMap<String, Value>;

#[derive(Serialize, Deserialize)]
struct StaticPod {
    spec: Spec,
    /// kubeadm writes `status` as the last key of the manifest, so a manifest without `status` is truncated. A power
    /// failure can truncate the file, because kubeadm does not sync it to disk.
    status: Value,
    #[serde(flatten)]
    rest: Rest,
}

#[derive(Serialize, Deserialize)]
struct Spec {
    containers: Vec<Container>,
    #[serde(flatten)]
    rest: Rest,
}

#[derive(Serialize, Deserialize)]
struct Container {
    command: Vec<String>,
    #[serde(flatten)]
    rest: Rest,
}

pub fn is_complete(manifest: &str) -> bool {
    yaml::read::<StaticPod>(manifest).is_ok_and(|pod| pod.status.is_object())
}

/// Converts an etcd static pod manifest that would start a new etcd cluster into one that joins an existing etcd
/// cluster.
///
/// `members` lists the members of the existing cluster. `own` is this node's name, and `address` is this node's
/// address.
pub fn of_existing_cluster(
    manifest: &str,
    own: &DnsName,
    address: Ipv4Addr,
    members: &[Member],
) -> Result<String, YamlError> {
    let name = |m: &Member| match () {
        () if m.is_at(address) => own.to_string(),
        () if m.name.is_empty() => m.id.to_string(),
        () => m.name.clone(),
    };
    let cluster: Vec<String> = members
        .iter()
        .flat_map(|m| m.peer_urls.iter().map(move |url| format!("{}={url}", name(m))))
        .collect();
    let mut pod: StaticPod = yaml::read(manifest)?;
    for container in &mut pod.spec.containers {
        let is_replaced = |arg: &String| {
            matches!(arg.split_once('='), Some(("--initial-cluster" | "--initial-cluster-state", _)))
        };
        container.command.retain(|arg| !is_replaced(arg));
        container.command.push(format!("--initial-cluster={}", cluster.join(",")));
        container.command.push("--initial-cluster-state=existing".into());
    }
    Ok(document_of(serde_json::to_value(pod).expect("the pod should serialize to JSON")))
}

/// Replaces the image tag in a static pod manifest with `tag`. Returns the previous tag and the changed manifest.
pub fn with_tag(manifest: &str, tag: &str) -> Option<(String, String)> {
    let mut pod: StaticPod = yaml::read(manifest).ok()?;
    let image = pod.spec.containers.first_mut()?.rest.get_mut("image")?;
    let (name, old) = image.as_str().filter(|it| !it.contains('@'))?.rsplit_once(':')?;
    let old = old.to_owned();
    *image = format!("{name}:{tag}").into();
    Some((old, document_of(serde_json::to_value(pod).expect("the pod should serialize to JSON"))))
}

pub fn tag(manifest: &str) -> Option<String> {
    with_tag(manifest, "").map(|(tag, _)| tag)
}

/// Returns the etcd version in the manifest's image tag.
pub fn etcd_version(manifest: &str) -> Option<EtcdVersion> {
    EtcdVersion::read(&tag(manifest)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The etcd manifest that kubeadm 1.37.2 writes.
    const MANIFEST: &str = include_str!("../../../tests/data/kubeadm/etcd.yaml");

    #[test]
    fn truncated_manifest_is_incomplete() {
        assert!(is_complete(MANIFEST));
        let end = MANIFEST.len() - "\n".len();
        for length in 0..end {
            assert!(!is_complete(&MANIFEST[..length]), "{}", &MANIFEST[..length]);
        }
    }

    #[test]
    fn only_the_tag_of_the_image_is_changed() {
        let (version, text) = with_tag(MANIFEST, "3.8.1-0").expect("the manifest should parse");
        assert_eq!(version, "3.7.0-0");
        let mut expected: Value = yaml::read(MANIFEST).expect("the manifest should parse");
        expected["spec"]["containers"][0]["image"] = "registry.k8s.io/etcd:3.8.1-0".into();
        assert_eq!(yaml::read(&text), Ok(expected));
        let by_digest = MANIFEST.replace("etcd:3.7.0-0", "etcd@sha256:0123");
        assert_eq!(with_tag(&by_digest, "3.8.1-0"), None);
    }

    #[test]
    fn only_the_initial_cluster_flags_are_changed() {
        let member = |id, name: &str, ip: &str| Member {
            id,
            name: name.into(),
            peer_urls: vec![format!("https://{ip}:2380")],
            started: !name.is_empty(),
            learner: false,
        };
        let members = [member(1, "cp1", "10.0.0.11"), member(2, "", "10.0.0.12"), member(3, "", "10.0.0.13")];
        let (own, address) = ("cp2".parse().expect("cp2 should be valid"), Ipv4Addr::new(10, 0, 0, 12));
        let text = of_existing_cluster(MANIFEST, &own, address, &members).expect("the manifest should parse");
        assert_eq!(of_existing_cluster(&text, &own, address, &members).as_ref(), Ok(&text));
        let mut expected: Value = yaml::read(MANIFEST).expect("the manifest should parse");
        let command =
            expected["spec"]["containers"][0]["command"].as_array_mut().expect("command should be a list");
        command.retain(|arg| arg != "--initial-cluster=cp2=https://10.0.0.12:2380");
        let all = "cp1=https://10.0.0.11:2380,cp2=https://10.0.0.12:2380,3=https://10.0.0.13:2380";
        command.push(format!("--initial-cluster={all}").into());
        command.push("--initial-cluster-state=existing".into());
        assert_eq!(yaml::read(&text), Ok(expected));
    }
}

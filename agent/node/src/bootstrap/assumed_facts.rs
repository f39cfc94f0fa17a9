//! Facts for planning a node from the workstation, where the real ones are unknown.

use crate::system::facts::{Facts, Interface};
use model::role::NodeSpec;

/// Facts of a machine that has what its role needs.
pub fn assumed(spec: &NodeSpec) -> Facts {
    let interface = Interface {
        name: "eth0".into(),
        mac: None,
        up: true,
        addresses: ipnet::Ipv4Net::new(spec.address(), spec.network.address.prefix()).into_iter().collect(),
    };
    Facts {
        interfaces: vec![interface],
        cpus: 2,
        memory_mb: 2048,
        machine_id: Some("0".repeat(32)),
        kubeadm: spec.kubernetes().map(|k| k.version),
        containerd: Some((1, 7)),
        // Only the image's kubeadm knows it.
        pause_image: spec.kubernetes().map(|k| format!("(the pause image of kubeadm {})", k.version)),
        docker: true,
        cri_dockerd: true,
        crio: true,
        // The etcd of the newest kubeadm.
        etcd: model::role::etcd_version::EtcdVersion::read("3.7.0"),
        addons: spec.kubernetes().map(|k| k.images.addons.clone()).unwrap_or_default(),
        ..Facts::default()
    }
}

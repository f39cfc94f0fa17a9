//! Provides placeholder host facts (CPUs, memory, installed software) for a node. They are used to plan the node's
//! bootstrap on the operator's workstation, which cannot inspect the real node.

use crate::system::facts::{Facts, Interface};
use model::role::NodeSpec;

/// Returns placeholder host facts (CPUs, memory, installed software) that meet all requirements of the node's role.
pub fn assumed(spec: &NodeSpec) -> Facts {
    let interface = Interface {
        name: "eth0".into(),
        mac: None,
        up: true,
        addresses: ipnet::Ipv4Net::new(spec.address(), spec.network.address.subnet().prefix_len())
            .into_iter()
            .collect(),
    };
    Facts {
        interfaces: vec![interface],
        cpus: 2,
        memory_mb: 2048,
        machine_id: Some("0".repeat(32)),
        kubeadm: spec.kubernetes().map(|k| k.version),
        containerd: Some((1, 7)),
        // A placeholder: only the kubeadm in the node image knows the real name.
        pause_image: spec.kubernetes().map(|k| format!("(the pause image of kubeadm {})", k.version)),
        docker: true,
        cri_dockerd: true,
        crio: true,
        // The etcd version that the newest kubeadm uses.
        etcd: model::role::etcd_version::EtcdVersion::read("3.7.0"),
        addons: spec.kubernetes().map(|k| k.images.addons.clone()).unwrap_or_default(),
        ..Facts::default()
    }
}

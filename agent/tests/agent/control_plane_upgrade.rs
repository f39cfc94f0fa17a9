//! The kubelet and the API server of a control plane node during `kubeadm upgrade`.

use model::paths::{
    API_SERVER_MANIFEST, ETCD_MANIFEST, KUBELET_CONF, KUBELET_REDIRECT_CONF, KUBELET_REDIRECT_DROP_IN,
};
use model::upgrade::{Done, Task};
use serde_json::json;

use crate::support::spec;
use crate::upgrade::{follow, give, node, report, upgrade_spec};

#[test]
fn kubelet_uses_the_endpoint_only_until_its_next_restart() {
    let (host, spec) = (node("cp1"), spec("cp1"));
    host.cluster.borrow_mut().powered_on.extend([std::net::IpAddr::from(spec.address())]);
    host.cluster.borrow_mut().control_planes.get_or_insert_default().insert("cp2".into(), "10.0.0.12".into());
    let cluster = "clusters:\n- name: a\n  cluster:\n    server: https://10.0.0.11:6443\n";
    host.put(KUBELET_CONF, &format!("{cluster}{}", host.text(KUBELET_CONF).unwrap()));
    let before = host.text(KUBELET_CONF);
    give(&host, Task::Kubeadm);
    follow(&host, "cp1", &upgrade_spec());
    assert_eq!(report(&host).done, Done::Kubeadm);
    assert!(host.text(KUBELET_REDIRECT_CONF).unwrap().contains(&spec.control_plane_endpoint()));
    assert_eq!((host.text(KUBELET_CONF), host.text(KUBELET_REDIRECT_DROP_IN)), (before, None));
}

#[test]
fn api_server_that_does_not_start_after_kubeadm_gets_its_previous_manifest() {
    let host = node("cp1");
    let before = host.text(API_SERVER_MANIFEST);
    host.cluster.borrow_mut().answers.insert("/version".into(), json!({ "gitVersion": "v1.36.3" }));
    give(&host, Task::Kubeadm);
    follow(&host, "cp1", &upgrade_spec());
    assert!(report(&host).failed.unwrap().contains("the previous manifests were restored"));
    assert_eq!(host.text(API_SERVER_MANIFEST), before);
    assert!(host.text(ETCD_MANIFEST).unwrap().contains("etcd:3.7.0-0"));
}

//! The findings about pods whose host ports conflict with a node's services.

use super::*;

/// Returns a running pod of the DaemonSet `web` with this host port.
fn pod_with_port(node: &str, port: Value) -> Pod {
    let owner = json!({ "kind": "DaemonSet", "apiVersion": "apps/v1", "name": "web", "controller": true });
    of(json!({
        "metadata": { "namespace": "shop", "name": format!("web-{node}"), "uid": node, "ownerReferences": [owner] },
        "spec": { "nodeName": node, "containers": [{ "ports": [port] }] },
        "status": { "phase": "Running" },
    }))
}

#[test]
fn pod_that_takes_the_endpoint_down_is_the_only_finding() {
    let mut case = answers();
    case.pods.extend(["cp1", "w1"].map(|node| pod_with_port(node, json!({ "hostPort": 8443 }))));
    let before = evaluate(&case).findings;
    (case.server, case.endpoint_error) = ("10.0.0.11:6443".into(), Some("connection refused".into()));
    let status = evaluate(&case);
    assert_eq!(
        found(&status),
        [
            "DaemonSet shop/web: claims port 8443/TCP as a hostPort, but that is the port of the API endpoint on cp1; the endpoint is not responding"
        ]
    );
    assert!(
        status.findings[0]
            .remedy
            .contains("`kubectl --server https://10.0.0.11:6443 -n shop delete daemonset web`")
    );
    assert_eq!(Vec::from_iter(before.iter().map(|it| it.key())), [status.findings[0].key()]);
    assert_eq!(before[0].remedy, status.findings[0].remedy);
}

#[test]
fn port_conflicts_are_found_on_workers_in_pods_and_in_templates() {
    let reasons =
        |case: &Case| Vec::from_iter(evaluate(case).findings.into_iter().map(|it| (it.reason, it.node)));
    for (port, is_conflict) in [
        (json!({ "hostPort": 10250 }), true),
        (json!({ "hostPort": 8472, "protocol": "UDP" }), true),
        (json!({ "hostPort": 8472, "protocol": "TCP" }), false),
        (json!({ "hostPort": 2379 }), false),
        (json!({ "containerPort": 10250 }), false),
    ] {
        let expected =
            Vec::from_iter(is_conflict.then(|| (health::Reason::PortClaimed, Some("w1".to_owned()))));
        let mut case = answers();
        case.pods.push(pod_with_port("w1", port.clone()));
        assert_eq!(reasons(&case), expected, "{port}");
        case.pods.last_mut().unwrap().status.phase = host::api::objects::Phase::Succeeded;
        assert_eq!(reasons(&case), [], "{port}");
        let pod = json!({ "nodeSelector": { "kubernetes.io/hostname": "w1" }, "containers": [{ "ports": [port] }] });
        case.daemon_sets.push(workload("shop", "web", json!({ "template": { "spec": pod } }), json!({})));
        assert_eq!(reasons(&case), expected, "{port}");
    }
}

#[test]
fn pod_on_the_vxlan_port_explains_an_unreachable_pod_network() {
    let mut case = answers();
    case.reached[1].error = Some("no response within 5 s".into());
    assert_eq!(evaluate(&case).findings[0].reason, health::Reason::PodNetworkUnreachable);
    case.pods.push(pod_with_port("w1", json!({ "hostPort": 8472, "protocol": "UDP" })));
    let reasons = Vec::from_iter(evaluate(&case).findings.iter().map(|it| it.reason));
    assert_eq!(reasons, [health::Reason::PortClaimed]);
}

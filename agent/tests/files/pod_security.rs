//! The check that `apply` runs before it enforces Pod Security.

use serde_json::{Value, json};

use workstation::apply::baseline::violations;

fn failed(spec: &Value, version: &str) -> Vec<&'static str> {
    violations(&json!({ "metadata": {}, "spec": spec }), version.parse().unwrap())
}

#[test]
fn each_control_of_the_baseline_level_has_an_allowed_and_a_rejected_value() {
    let pod = |context: Value| json!({ "securityContext": context });
    let init = |container: Value| json!({ "containers": [{}], "initContainers": [container] });
    let context = |context: Value| init(pod(context));
    let probe = |host| init(json!({ "lifecycle": { "preStop": { "httpGet": { "host": host } } } }));
    for (check, allowed, rejected) in [
        (
            "forbidden AppArmor profile",
            pod(json!({ "appArmorProfile": { "type": "Localhost" } })),
            context(json!({ "appArmorProfile": { "type": "Unconfined" } })),
        ),
        (
            "non-default capabilities",
            context(json!({ "capabilities": { "add": ["CHOWN"] } })),
            context(json!({ "capabilities": { "add": ["CHOWN", "NET_RAW"] } })),
        ),
        ("host namespaces", json!({ "hostIPC": false }), json!({ "hostNetwork": true })),
        (
            "hostPath volumes",
            json!({ "volumes": [{ "emptyDir": {} }] }),
            json!({ "volumes": [{ "hostPath": { "path": "/" } }] }),
        ),
        (
            "hostPort",
            init(json!({ "ports": [{ "containerPort": 80 }] })),
            init(json!({ "ports": [{ "hostPort": 80 }] })),
        ),
        ("probe or lifecycle host", probe(""), probe("10.0.0.1")),
        ("privileged", context(json!({ "privileged": false })), context(json!({ "privileged": true }))),
        (
            "procMount",
            context(json!({ "procMount": "Default" })),
            context(json!({ "procMount": "Unmasked" })),
        ),
        (
            "seLinuxOptions",
            pod(json!({ "seLinuxOptions": { "level": "s0", "type": "container_t" } })),
            pod(json!({ "seLinuxOptions": { "user": "root" } })),
        ),
        (
            "seccompProfile",
            pod(json!({ "seccompProfile": { "type": "RuntimeDefault" } })),
            pod(json!({ "seccompProfile": { "type": "Unconfined" } })),
        ),
        (
            "forbidden sysctls",
            pod(json!({ "sysctls": [{ "name": "net.ipv4.tcp_rmem" }] })),
            pod(json!({ "sysctls": [{ "name": "kernel.msgmax" }] })),
        ),
        (
            "hostProcess",
            pod(json!({ "windowsOptions": {} })),
            pod(json!({ "windowsOptions": { "hostProcess": true } })),
        ),
    ] {
        assert_eq!((failed(&allowed, "v1.37.2"), failed(&rejected, "v1.37.2")), (vec![], vec![check]));
    }
}

#[test]
fn rules_follow_the_version_of_the_cluster() {
    let spec = json!({
        "hostUsers": false,
        "securityContext": { "sysctls": [{ "name": "net.ipv4.tcp_notsent_lowat" }] },
        "containers": [{ "securityContext": { "procMount": "Unmasked" }, "livenessProbe": { "tcpSocket": { "host": "a" } } }],
    });
    assert_eq!(failed(&spec, "v1.32.3"), ["procMount", "forbidden sysctls"]);
    assert_eq!(failed(&spec, "v1.37.2"), ["probe or lifecycle host"]);
}

//! Evaluates a pod against the Pod Security level `baseline`
//! (<https://kubernetes.io/docs/concepts/security/pod-security-standards/>).
//!
//! The API server cannot do this in advance. Its dry run for a namespace label skips exempt namespaces, checks at most
//! 3000 pods, and names only one pod for each violation (k8s.io/pod-security-admission, admission/admission.go).

use serde_json::Value;

use model::role::types::KubernetesVersion;

const CAPABILITIES: [&str; 13] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];
const SELINUX_TYPES: [&str; 5] =
    ["", "container_t", "container_init_t", "container_kvm_t", "container_engine_t"];
/// Each with the first minor version that allows it.
const SYSCTLS: [(&str, u32); 14] = [
    ("kernel.shm_rmid_forced", 0),
    ("net.ipv4.ip_local_port_range", 0),
    ("net.ipv4.ip_local_reserved_ports", 0),
    ("net.ipv4.ip_unprivileged_port_start", 0),
    ("net.ipv4.ping_group_range", 0),
    ("net.ipv4.tcp_fin_timeout", 0),
    ("net.ipv4.tcp_keepalive_intvl", 0),
    ("net.ipv4.tcp_keepalive_probes", 0),
    ("net.ipv4.tcp_keepalive_time", 0),
    ("net.ipv4.tcp_rmem", 0),
    ("net.ipv4.tcp_syncookies", 0),
    ("net.ipv4.tcp_wmem", 0),
    ("net.ipv4.tcp_notsent_lowat", 37),
    ("net.ipv4.tcp_slow_start_after_idle", 37),
];
const HANDLERS: [&str; 5] =
    ["/livenessProbe", "/readinessProbe", "/startupProbe", "/lifecycle/postStart", "/lifecycle/preStop"];
const APPARMOR_ANNOTATION: &str = "container.apparmor.security.beta.kubernetes.io/";

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn is_not_among(value: &Value, allowed: &[&str]) -> bool {
    value.as_str().is_some_and(|text| !allowed.contains(&text))
}

/// Returns the checks that `pod` fails, by the names that the API server uses.
pub fn violations(pod: &Value, version: KubernetesVersion) -> Vec<&'static str> {
    let spec = &pod["spec"];
    let containers =
        Vec::from_iter(["initContainers", "containers"].iter().flat_map(|kind| list(&spec[kind])));
    let contexts = Vec::from_iter(containers.iter().chain([&spec]).map(|it| &it["securityContext"]));
    let in_context = |is_wrong: &dyn Fn(&Value) -> bool| contexts.iter().any(|it| is_wrong(it));
    let is_unconfined = |profile: &Value| is_not_among(&profile["type"], &["RuntimeDefault", "Localhost"]);
    let has_unconfined_annotation =
        pod["metadata"]["annotations"].as_object().into_iter().flatten().any(|(key, value)| {
            key.starts_with(APPARMOR_ANNOTATION)
                && is_not_among(value, &["", "runtime/default"])
                && !value.as_str().is_some_and(|it| it.starts_with("localhost/"))
        });
    let has_selinux_options = |context: &Value| {
        let options = &context["seLinuxOptions"];
        is_not_among(&options["type"], &SELINUX_TYPES)
            || ["user", "role"].iter().any(|key| is_not_among(&options[key], &[""]))
    };
    let sysctls =
        Vec::from_iter(SYSCTLS.iter().filter(|(_, since)| *since <= version.minor).map(|(name, _)| *name));
    let probes_host =
        containers.iter().flat_map(|it| HANDLERS.iter().filter_map(|path| it.pointer(path))).any(|handler| {
            ["httpGet", "tcpSocket"].iter().any(|kind| is_not_among(&handler[kind]["host"], &[""]))
        });
    let may_unmask_proc = spec["hostUsers"] == false && version.minor >= 35;
    let checks = [
        (
            "forbidden AppArmor profile",
            has_unconfined_annotation || in_context(&|it| is_unconfined(&it["appArmorProfile"])),
        ),
        (
            "non-default capabilities",
            in_context(&|it| list(&it["capabilities"]["add"]).any(|it| is_not_among(it, &CAPABILITIES))),
        ),
        ("host namespaces", ["hostNetwork", "hostPID", "hostIPC"].iter().any(|key| spec[key] == true)),
        ("hostPath volumes", list(&spec["volumes"]).any(|it| it["hostPath"].is_object())),
        (
            "hostPort",
            containers.iter().flat_map(|it| list(&it["ports"])).any(|it| it["hostPort"].as_u64() > Some(0)),
        ),
        ("probe or lifecycle host", probes_host && version.minor >= 34),
        ("privileged", in_context(&|it| it["privileged"] == true)),
        ("procMount", !may_unmask_proc && in_context(&|it| is_not_among(&it["procMount"], &["Default"]))),
        ("seLinuxOptions", in_context(&has_selinux_options)),
        ("seccompProfile", in_context(&|it| is_unconfined(&it["seccompProfile"]))),
        (
            "forbidden sysctls",
            in_context(&|it| list(&it["sysctls"]).any(|it| is_not_among(&it["name"], &sysctls))),
        ),
        ("hostProcess", in_context(&|it| it["windowsOptions"]["hostProcess"] == true)),
    ];
    checks.into_iter().filter(|(_, fails)| *fails).map(|(name, _)| name).collect()
}

//! Kernel modules and sysctls: /etc/modules-load.d and /etc/sysctl.d.

use std::collections::BTreeMap;
use std::fmt::Write;

use super::WRITTEN_BY;
use crate::role::NodeSpec;
use crate::role::shared::kernel::KUBELET_SYSCTLS;

/// The modules of a Kubernetes node: `overlay` for the containers' file systems, `br_netfilter` so that bridged
/// traffic passes iptables.
pub fn modules(spec: &NodeSpec) -> Vec<&str> {
    const REQUIRED: [&str; 2] = ["overlay", "br_netfilter"];
    let Some(kubernetes) = spec.kubernetes() else { return Vec::new() };
    let added =
        kubernetes.host.kernel_modules.iter().map(String::as_str).filter(|name| !REQUIRED.contains(name));
    REQUIRED.into_iter().chain(added).collect()
}

/// The file for /etc/modules-load.d (modules-load.d(5)).
pub fn modules_conf(spec: &NodeSpec) -> String {
    modules(spec).into_iter().fold(WRITTEN_BY.to_owned(), |text, module| text + module + "\n")
}

/// The sysctls that kubeadm's preflight asks for, and `ip_nonlocal_bind` where a proxy listens on the VIP while
/// another machine holds it. The bridge's keys exist only once `br_netfilter` is loaded.
pub fn sysctls(spec: &NodeSpec, is_container: bool) -> Vec<(String, String)> {
    let mut keys = Vec::new();
    if spec.kubernetes().is_some() {
        keys.extend([
            "net.bridge.bridge-nf-call-iptables",
            "net.bridge.bridge-nf-call-ip6tables",
            "net.ipv4.ip_forward",
        ]);
    }
    if spec.kubernetes().is_some_and(|it| it.networking.pods6.is_some()) {
        keys.extend(["net.ipv6.conf.all.forwarding", "net.ipv6.conf.default.forwarding"]);
    }
    if spec.proxy().is_some() && spec.endpoint.vip.is_some() {
        keys.push("net.ipv4.ip_nonlocal_bind");
    }
    let mut added = BTreeMap::new();
    if let Some(kubernetes) = spec.kubernetes() {
        let kubelet = kubernetes.kubelet.patched(&kubernetes.node.kubelet);
        if kubelet.get("protectKernelDefaults").is_some_and(|it| it.as_bool() == Some(true)) {
            added.extend(KUBELET_SYSCTLS.map(|(key, value)| (key.to_owned(), value.to_owned())));
        }
        added.extend(kubernetes.host.sysctls.clone());
    }
    // A system container would change any other sysctl for its whole host.
    added.retain(|key, _| !is_container || key.starts_with("net."));
    keys.retain(|key| !added.contains_key(*key));
    keys.into_iter().map(|key| (key.to_owned(), "1".to_owned())).chain(added).collect()
}

/// The file for /etc/sysctl.d (sysctl.d(5)).
pub fn sysctl_conf(spec: &NodeSpec, is_container: bool) -> String {
    let mut text = WRITTEN_BY.to_owned();
    for (key, value) in sysctls(spec, is_container) {
        let _ = writeln!(text, "{key} = {value}");
    }
    text
}

//! Assigns a class to the change of each key. `docs/apply.md` shows the same table.

use super::change::Class::{self, Drain, NotPossible, Reboot, Reload, Restart};
use super::passes::Pass;
use crate::ledger::Ledger;
use crate::role::RoleFile;
use crate::role::encryption::{self, Encryption};
use crate::role::manifest::Mode;
use crate::role::types::RuntimeName;

const NEW_CLUSTER: &str = "create a new cluster with this value, and move the workloads to it";
pub const UPGRADE: &str =
    "set the key to the version that the cluster runs; to change that version, run `kindling upgrade SOURCE`";
pub const REPLACE_NODE: &str = "restore the previous value, run `kindling node remove NODE`, then add the node again with the new value and a new disk";

/// Returns the class of a change to `key`, with a note or an empty text. Returns `None` for an unknown key.
pub fn classify(
    key: &str,
    current: &RoleFile,
    wanted: &RoleFile,
    direct: bool,
) -> Option<(Class, &'static str)> {
    // Docker stops all containers when it restarts.
    let runtime_restart = if current.runtime == RuntimeName::Docker { Reboot } else { Restart };
    let ipv6 = |file: &RoleFile| file.network.address6.map(|it| it.ip());
    Some(match key.split('.').collect::<Vec<_>>()[..] {
        ["name" | "pods" | "pods6" | "services" | "services6" | "dns_domain"] | ["endpoint", "by" | "port"] => (NotPossible, NEW_CLUSTER),
        ["endpoint", "host"] => (
            NotPossible,
            "every node's kubeconfigs contain this host. To reach the API under another name, add that name to `cert_sans`",
        ),
        ["endpoint", "vip"] if direct => (Reboot, ""),
        ["endpoint", "vip"] => (
            NotPossible,
            "a rollout depends on the VIP. If `endpoint.host` is a DNS name, run `kindling apply --direct NODE` for each node, starting with the nodes that can own the VIP",
        ),
        ["kubernetes"] => (NotPossible, UPGRADE),
        ["image_repository"] => (
            NotPossible,
            "the preloaded images are named after it. To pull from another registry, set `mirrors` in [[registries]]",
        ),
        ["etcd_members", ..] if current.etcd.is_some() != wanted.etcd.is_some() => (NotPossible, NEW_CLUSTER),
        ["address"] if current.network.address.ip() == wanted.network.address.ip() => (Reboot, ""),
        ["address6"] if !current.role.runs_kubelet() || ipv6(current) == ipv6(wanted) => (Reboot, ""),
        ["address" | "address6" | "host_name" | "role"] => (NotPossible, REPLACE_NODE),
        ["runtime"] => (
            NotPossible,
            "replace one node at a time: run `kindling node remove NODE` and `kindling render --node NODE`, then boot the node with a new disk",
        ),
        ["node", "kubelet", "providerID"] if current.node.kubelet.get("providerID").is_some() => (NotPossible, REPLACE_NODE),

        ["encryption", _] if has_own_encryption(current) || has_own_encryption(wanted) => (
            NotPossible,
            "the Secrets would become unreadable. First decrypt them and remove the current encryption settings, in a separate apply",
        ),
        ["encryption", "keys"] if Pass::needed(current, wanted).contains(&Pass::Rewrite) => (Reload, "the control plane nodes keep a retired key, so earlier snapshots can still be restored"),
        ["sysctls" | "kernel_modules" | "disks", ..] => (Reboot, ""),
        ["containerd"] | ["security", "kubelet_certificates"] => (Restart, ""),
        ["cloud_provider"] => (Restart, "the cloud provider initializes only Nodes that have the taint node.cloudprovider.kubernetes.io/uninitialized, which existing Nodes lack"),
        ["kube_proxy", "enabled" | "mode"] => (Reload, "kube-proxy changes at the end. Afterwards, run `kindling reboot` to remove its previous rules"),
        ["manifests", .., "sha256"] if is_applied_once(key, current, wanted) => (Reload, "the mode is \"once\", so objects that have been applied stay as they are"),
        // If a component must restart for one of these, the comparison of its files raises the class.
        ["encryption" | "files" | "manifests" | "kube_proxy" | "metrics" | "kubelets" | "security", ..] => (Reload, ""),

        ["mac", ..] => (Reboot, "the VM must already have the new MAC address, or the node loses its network and reverts. Adding or removing [vsphere] changes generated addresses; to keep one, set the node's `mac`"),
        ["cards", ..] | ["network", "routes", ..] | ["network", "gateway" | "gateway6" | "interface" | "mtu"] => (Reboot, ""),
        ["kubelet", "clusterDNS"] | ["node", "kubelet", "clusterDNS"] => (Drain, "the DNS cache must already be running: install it in an earlier apply. DaemonSet pods keep the previous servers until they are recreated"),
        ["kubelet", field, ..] | ["node", "kubelet", field, ..] => (of_kubelet_field(field), ""),
        // Changing these at run time would also remove the DNS servers of the lease.
        ["network", "dns" | "search"] if current.network.address.is_dhcp() => (Reboot, ""),
        ["network", "search"] if current.role.runs_kubelet() => {
            (Drain, "DaemonSet pods keep the previous search domains until they are recreated")
        }
        // The taint would evict the pods regardless of their disruption budgets.
        ["taints"] if adds_no_execute(current, wanted) => (Drain, ""),

        ["api_server_args" | "controller_manager_args" | "scheduler_args" | "etcd_args" | "etcd_members", ..]
        | ["endpoint", "proxy"]
        | ["network", "ntp"] => (Restart, ""),
        ["vrrp", "vrid"] => (Restart, "two nodes own the VIP until all have the new ID, so API connections may be reset"),
        ["network", "trusted_cas"] if current.role.runs_kubelet() => (runtime_restart, "the control plane components trust a new CA only after their next restart"),
        // These names bypass the proxy.
        ["network", "extra_hosts", ..] if current.role.runs_kubelet() && wanted.network.proxies.given().next().is_some() => (runtime_restart, ""),
        ["network", "trusted_cas" | "extra_hosts" | "syslog", ..] => (Reload, ""),
        ["network", "http_proxy" | "https_proxy" | "no_proxy" | "proxy_username" | "proxy_password"] | ["registries", .., "username" | "password"] => (runtime_restart, ""),
        // containerd reads these settings at each pull.
        ["registries", ..] if current.runtime == RuntimeName::Containerd => (Reload, ""),
        ["registries", ..] => (runtime_restart, ""),

        ["network", "dns"] if direct => (Reload, "pods keep the previous servers. Afterwards, run `kubectl -n kube-system rollout restart deployment coredns`"),
        ["network", "dns"] => (Reload, "CoreDNS restarts at the end. Pods in the host's network keep the previous servers until they are recreated"),
        ["adopted"] => (Reload, ""),
        ["addons"] => (Reload, "a new add-on is installed. A removed add-on keeps running, but upgrades no longer update it"),
        ["token_ttl_hours"] => (Reload, "existing bootstrap tokens keep their expiry time"),
        ["network", "timezone" | "search"]
        | ["cert_sans" | "taints" | "control_plane_peers"]
        | ["labels" | "nodes" | "deadlines" | "snapshots" | "vrrp" | "proxy", ..]
        // This only records the value. The comparison with flannel's ConfigMap refuses another backend.
        | ["flannel", _] => (Reload, ""),
        _ => return None,
    })
}

/// Returns the class of a change to a top-level field of the KubeletConfiguration.
pub fn of_kubelet_field(field: &str) -> Class {
    // These move the cgroups or the user IDs of all pods, including those that a drain leaves.
    const REBOOT: [&str; 5] =
        ["cgroup", "kubeletCgroups", "systemCgroups", "userNamespaces", "topologyManager"];
    // These apply only to new containers, or may make the kubelet reject running pods when it restarts.
    const DRAIN: [&str; 17] = [
        "allowedUnsafeSysctls",
        "clusterDNS",
        "cpuCFSQuota",
        "cpuManagerPolicy",
        "enforceNodeAllocatable",
        "evictionHard",
        "featureGates",
        "kubeReserved",
        "maxPods",
        "memory",
        "podPidsLimit",
        "podsPerCore",
        "qosReserved",
        "reserved",
        "seccompDefault",
        "singleProcessOOMKill",
        "systemReserved",
    ];
    let is_among = |prefixes: &[&str]| prefixes.iter().any(|prefix| field.starts_with(prefix));
    if is_among(&REBOOT) {
        Reboot
    } else if is_among(&DRAIN) {
        Drain
    } else {
        Restart
    }
}

fn adds_no_execute(current: &RoleFile, wanted: &RoleFile) -> bool {
    let [old, new] = [current, wanted].map(|file| file.node.taints.as_deref().unwrap_or_default());
    new.iter().any(|taint| taint.effect == "NoExecute" && !old.contains(taint))
}

fn has_own_encryption(file: &RoleFile) -> bool {
    file.control_plane.as_ref().is_some_and(|it| it.arguments.api_server_args.contains_key(encryption::FLAG))
}

/// Returns why the keys of a secrets file, `wanted`, must not replace `current`, as a remedy.
///
/// A first key that the cluster has never had is a rotation, and is always safe: the other keys are retired, not lost.
pub fn stale_keys(current: &Encryption, wanted: &Encryption, ledger: &Ledger) -> Option<&'static str> {
    let first = wanted.write_key()?;
    if ledger.destroyed.contains(&first) {
        return Some(
            "the first key in the secrets file has been destroyed. Run `kindling secrets fetch`, which updates the file from the cluster",
        );
    }
    // A key stays listed as retired if encryption is turned off and on again.
    let is_applied = ledger.applied.as_ref().is_some_and(|it| it.write_key.as_ref() == Some(&first));
    if ledger.retired.contains(&first) && !is_applied && current.write_key().is_some_and(|it| it != first) {
        return Some(
            "the first key in the secrets file has been retired. Run `kindling secrets fetch`, which lists the cluster's key first",
        );
    }
    let is_known = ledger.keys.contains_key(&first) || current.has(&first);
    (is_known && current.write_key().is_some_and(|name| !wanted.has(&name))).then_some(
        "the secrets file lacks the cluster's current encryption key. Run `kindling secrets fetch`, which adds the key to the file",
    )
}

fn is_applied_once(key: &str, current: &RoleFile, wanted: &RoleFile) -> bool {
    let [old, new] = [current, wanted]
        .map(|file| file.setup.manifests.iter().find(|it| key == format!("manifests.{}.sha256", it.name)));
    old.is_some_and(|old| new.unwrap_or(old).mode == Mode::Once)
}

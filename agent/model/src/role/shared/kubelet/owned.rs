//! The fields of KubeletConfiguration that Kindling or kubeadm must own.

/// Fields, the reason why they are refused, and the remedy.
const OWNED: &[(&[&str], &str, &str)] = &[
    (
        &["address", "enableServer", "port"],
        "cannot be overridden: the API servers rely on this field to reach the kubelet for logs and exec",
        "remove this key",
    ),
    (
        &["authentication", "authorization"],
        "is managed by kubeadm: the kubelet authenticates and authorizes requests with the cluster CA and the API servers",
        "remove this key",
    ),
    (&["cgroupDriver"], "is always systemd, to match the container runtimes in the image", "remove this key"),
    (
        &["clusterDomain"],
        "is derived from the cluster DNS domain",
        "set `dns_domain` at the top level of the file instead",
    ),
    (
        &["containerRuntimeEndpoint", "imageServiceEndpoint"],
        "is determined by the container runtime",
        "set `runtime` at the top level of the file instead",
    ),
    (
        &["failCgroupV1"],
        "is set automatically, depending on whether the node is a VM or a system container",
        "remove this key",
    ),
    (
        &["failSwapOn", "memorySwap"],
        "cannot be overridden: Kindling permanently disables swap",
        "remove this key",
    ),
    (
        &["healthzBindAddress", "healthzPort"],
        "cannot be overridden: kubeadm relies on this field to check the kubelet's health",
        "remove this key",
    ),
    (
        &["podCIDR"],
        "cannot be overridden: the controller manager allocates each node's pod CIDR",
        "set `pods` at the top level of the file instead",
    ),
    (
        &["podLogsDir"],
        "cannot be overridden: the agent reads a component's last error from the default directory",
        "remove this key",
    ),
    (
        &["registerNode"],
        "cannot be overridden: the kubelet must register its Node to join the cluster",
        "remove this key",
    ),
    (
        &["registerWithTaints"],
        "is managed by kubeadm, which uses this field to taint the Node",
        "set `taints` on the node instead",
    ),
    (&["resolvConf"], "is determined by the node's DNS servers", "set `dns` in [network] instead"),
    (
        &["rotateCertificates"],
        "is managed by kubeadm, which enables automatic certificate rotation on every kubelet",
        "remove this key",
    ),
    (
        &["serverTLSBootstrap"],
        "the kubelet would wait for a serving certificate that is never approved, so kubectl logs and exec would fail",
        "set kubelet_certificates = true in [security] instead",
    ),
    (
        &["tlsCertFile", "tlsPrivateKeyFile"],
        "refers to a file that does not exist on the node, so the kubelet would exit",
        "remove this key; the kubelet generates a certificate automatically",
    ),
    (&["runOnce"], "would make the kubelet exit", "remove this key"),
    (
        &["staticPodPath", "staticPodURL", "staticPodURLHeader"],
        "is managed by kubeadm, which runs the control plane as static pods",
        "remove this key",
    ),
];

/// The reason why a field is refused, and the remedy.
pub fn refusal(field: &str) -> Option<(&'static str, &'static str)> {
    let owned = OWNED.iter().find(|(fields, ..)| fields.contains(&field));
    owned.map(|(_, message, remedy)| (*message, *remedy))
}

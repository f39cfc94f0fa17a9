//! Flags that kubeadm or Kindling must own, by component.

/// The reason why a flag is refused, and the remedy.
pub type Refusal = (&'static str, &'static str);

/// Flags that kubeadm gives the API server so that nodes, etcd and the components find and trust one another
/// (kubeadm's cmd/kubeadm/app/phases/controlplane/manifests.go). A flag of `extraArgs` would replace it.
const KUBEADMS: [&str; 22] = [
    "advertise-address",
    "allow-privileged",
    "client-ca-file",
    "enable-bootstrap-token-auth",
    "etcd-cafile",
    "etcd-certfile",
    "etcd-keyfile",
    "etcd-servers",
    "kubelet-client-certificate",
    "kubelet-client-key",
    "proxy-client-cert-file",
    "proxy-client-key-file",
    "requestheader-allowed-names",
    "requestheader-client-ca-file",
    "requestheader-extra-headers-prefix",
    "requestheader-group-headers",
    "requestheader-username-headers",
    "secure-port",
    "service-account-key-file",
    "service-account-signing-key-file",
    "tls-cert-file",
    "tls-private-key-file",
];

/// Flags that kubeadm gives the controller manager. No machine can join without `bootstrapsigner` among its
/// controllers.
const CONTROLLER_MANAGERS: [&str; 14] = [
    "allocate-node-cidrs",
    "authentication-kubeconfig",
    "authorization-kubeconfig",
    "client-ca-file",
    "cluster-name",
    "cluster-signing-cert-file",
    "cluster-signing-key-file",
    "controllers",
    "kubeconfig",
    "requestheader-client-ca-file",
    "root-ca-file",
    "secure-port",
    "service-account-private-key-file",
    "use-service-account-credentials",
];

const SCHEDULERS: [&str; 4] =
    ["authentication-kubeconfig", "authorization-kubeconfig", "kubeconfig", "secure-port"];

/// Flags by which etcd's members find and trust one another. kubeadm gives them, or Kindling on etcd's own machines
/// (kubeadm's cmd/kubeadm/app/phases/etcd/local.go).
const MEMBERS: [&str; 17] = [
    "advertise-client-urls",
    "cert-file",
    "client-cert-auth",
    "data-dir",
    "initial-advertise-peer-urls",
    "initial-cluster",
    "initial-cluster-state",
    "initial-cluster-token",
    "key-file",
    "listen-client-urls",
    "listen-peer-urls",
    "name",
    "peer-cert-file",
    "peer-client-cert-auth",
    "peer-key-file",
    "peer-trusted-ca-file",
    "trusted-ca-file",
];

pub fn not_a_flag(name: &str) -> Option<Refusal> {
    if name.starts_with('-') {
        return Some((
            "flag names must not have leading dashes",
            "remove the dashes, for example audit-log-maxage = \"30\"",
        ));
    }
    (!is_flag(name)).then_some((
        "is not a valid flag name",
        "use the name from the component's --help output without the leading dashes, such as audit-log-maxage",
    ))
}

pub fn refused_by_api_server(name: &str) -> Option<Refusal> {
    match name {
        "service-cluster-ip-range" => Some(SERVICES),
        "anonymous-auth" => Some((
            "cannot be overridden: kubelets, proxies and joining nodes check API server readiness anonymously",
            "remove this flag; RBAC gives anonymous clients access to almost nothing",
        )),
        _ => KUBEADMS.contains(&name).then_some(FOUND_BY),
    }
}

const SERVICES: Refusal =
    ("the service CIDR cannot be set with this flag", "set `services` at the top level of the file instead");
const FOUND_BY: Refusal = (
    "is managed by kubeadm: cluster components rely on this flag to reach and authenticate each other",
    "remove this flag",
);
const LEADER: Refusal = (
    "cannot be overridden: this component must be active on only one control plane node at a time",
    "remove this flag; tune failover with leader-elect-lease-duration and the related flags",
);

pub fn refused_by_controller_manager(name: &str) -> Option<Refusal> {
    match name {
        "leader-elect" => Some(LEADER),
        "service-cluster-ip-range" => Some(SERVICES),
        "cluster-cidr" => Some((
            "the pod CIDR cannot be set with this flag",
            "set `pods` at the top level of the file instead",
        )),
        "node-cidr-mask-size" => Some((
            "is ignored by kubeadm, which validates the pod CIDR against node-cidr-mask-size-ipv4",
            "set node-cidr-mask-size-ipv4 instead",
        )),
        "node-cidr-mask-size-ipv6" => {
            Some(("is not supported: each node of a dual-stack cluster gets an IPv6 /64", "remove this flag"))
        }
        // cluster-signing-duration applies to all signers, these files to one.
        _ if name.starts_with("cluster-signing-") && name.ends_with("-file") => Some((
            "conflicts with cluster-signing-cert-file and cluster-signing-key-file, which kubeadm sets",
            "remove this flag; all signers use the cluster CA",
        )),
        _ => CONTROLLER_MANAGERS.contains(&name).then_some(FOUND_BY),
    }
}

pub fn refused_by_scheduler(name: &str) -> Option<Refusal> {
    match name {
        "leader-elect" => Some(LEADER),
        _ => SCHEDULERS.contains(&name).then_some(FOUND_BY),
    }
}

pub fn refused_by_etcd(name: &str) -> Option<Refusal> {
    const REMEDY: &str = "remove this flag";
    match name {
        "wal-dir" => Some((
            "would move the write-ahead log out of /var/lib/etcd, so the log would be lost with the etcd container",
            REMEDY,
        )),
        "force-new-cluster" => {
            Some(("would turn each etcd member into a separate cluster every time it starts", REMEDY))
        }
        "enable-grpc-gateway" => {
            Some(("cannot be overridden: Kindling queries etcd members through the gRPC gateway", REMEDY))
        }
        _ if name == "discovery" || name.starts_with("discovery-") => {
            Some(("would make etcd use discovery instead of the members listed in the cluster file", REMEDY))
        }
        _ => MEMBERS.contains(&name).then_some((
            "cannot be overridden: etcd members rely on this flag to reach and authenticate each other",
            REMEDY,
        )),
    }
}

fn is_flag(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_lowercase())
        && !name.ends_with('-')
        && name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-')
}

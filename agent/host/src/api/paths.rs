//! Builds the URL paths of the Kubernetes API (<https://kubernetes.io/docs/reference/using-api/api-concepts/>).
//!
//! No other module spells out an API path. Most callers use the methods of [`super::read::Reader`] and
//! [`super::write::Writer`] instead of this module.

use super::objects::{
    ClusterRoleBinding, ConfigMap, DaemonSet, Deployment, EndpointSlice, Lease, Namespace, Node, Pod,
    PodDisruptionBudget, Role, RoleBinding, Secret, TokenSecret,
};

pub const KUBE_SYSTEM: &str = "kube-system";
pub const KUBE_PUBLIC: &str = "kube-public";
/// The namespace of the Leases that the kubelets renew as their heartbeat.
pub const KUBE_NODE_LEASE: &str = "kube-node-lease";

pub const VERSION: &str = "/version";
pub const READYZ: &str = "/readyz";
pub const READYZ_VERBOSE: &str = "/readyz?verbose";
pub const METRICS: &str = "/metrics";

pub const NODE_EVENTS: &str = "/api/v1/namespaces/default/events";
pub const KUBEADM_CONFIG: &str = "/api/v1/namespaces/kube-system/configmaps/kubeadm-config";
pub const UPGRADE_STATE: &str = "/api/v1/namespaces/kube-system/configmaps/kindling-upgrade";
pub const ADMISSION_POLICIES: &str = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies";
pub const ADMISSION_POLICY_BINDINGS: &str =
    "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings";
pub const DNS_PODS: &str = "/api/v1/namespaces/kube-system/pods?labelSelector=k8s-app%3Dkube-dns";
pub const DNS_ENDPOINT_SLICES: &str = "/apis/discovery.k8s.io/v1/namespaces/kube-system/endpointslices?labelSelector=kubernetes.io%2Fservice-name%3Dkube-dns";
pub const CLUSTER_ROLES: &str = "/apis/rbac.authorization.k8s.io/v1/clusterroles";
pub const DAEMON_SETS: &str = "/apis/apps/v1/daemonsets";
pub const NETWORK_POLICIES: &str = "/apis/networking.k8s.io/v1/networkpolicies";
pub const SIGNING_REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
pub const SERVING_REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests?fieldSelector=spec.signerName%3Dkubernetes.io%2Fkubelet-serving";
pub const PENDING_PODS: &str = "/api/v1/pods?fieldSelector=status.phase%3DPending";
pub const BOOTSTRAP_TOKENS: &str =
    "/api/v1/namespaces/kube-system/secrets?fieldSelector=type%3Dbootstrap.kubernetes.io%2Ftoken";

pub const SERVICE_ACCOUNT_TOKENS: &str =
    "/api/v1/secrets?fieldSelector=type%3Dkubernetes.io%2Fservice-account-token";
pub const ROOT_CAS: &str = "/api/v1/configmaps?fieldSelector=metadata.name%3Dkube-root-ca.crt";

/// The collections in a support archive: the path of each API group, and its resources. Secrets are not among them.
pub const SUPPORT_COLLECTIONS: [(&str, &[&str]); 11] = [
    (
        "/api/v1",
        &[
            "nodes",
            "namespaces",
            "pods",
            "services",
            "events",
            "configmaps",
            "persistentvolumes",
            "persistentvolumeclaims",
        ],
    ),
    (
        "/apis/admissionregistration.k8s.io/v1",
        &["mutatingwebhookconfigurations", "validatingwebhookconfigurations"],
    ),
    ("/apis/apiregistration.k8s.io/v1", &["apiservices"]),
    ("/apis/apps/v1", &["deployments", "daemonsets", "statefulsets"]),
    ("/apis/batch/v1", &["jobs", "cronjobs"]),
    ("/apis/coordination.k8s.io/v1", &["leases"]),
    ("/apis/discovery.k8s.io/v1", &["endpointslices"]),
    ("/apis/networking.k8s.io/v1", &["ingresses", "networkpolicies"]),
    ("/apis/policy/v1", &["poddisruptionbudgets"]),
    ("/apis/rbac.authorization.k8s.io/v1", &["clusterrolebindings", "rolebindings"]),
    ("/apis/storage.k8s.io/v1", &["storageclasses", "csidrivers", "volumeattachments"]),
];

/// A type of object that the API serves.
pub trait Resource {
    /// The path of the resource's API group and version.
    const GROUP_PATH: &'static str;
    /// The resource's name in a path.
    const PLURAL: &'static str;
}

macro_rules! resources {
    ($($group_path:literal => { $($resource:ident: $plural:literal),* $(,)? })*) => {
        $($(impl Resource for $resource {
            const GROUP_PATH: &'static str = $group_path;
            const PLURAL: &'static str = $plural;
        })*)*
    };
}

resources! {
    "/api/v1" => {
        ConfigMap: "configmaps",
        Namespace: "namespaces",
        Node: "nodes",
        Pod: "pods",
        Secret: "secrets",
        TokenSecret: "secrets",
    }
    "/apis/apps/v1" => { DaemonSet: "daemonsets", Deployment: "deployments" }
    "/apis/coordination.k8s.io/v1" => { Lease: "leases" }
    "/apis/discovery.k8s.io/v1" => { EndpointSlice: "endpointslices" }
    "/apis/policy/v1" => { PodDisruptionBudget: "poddisruptionbudgets" }
    "/apis/rbac.authorization.k8s.io/v1" => {
        ClusterRoleBinding: "clusterrolebindings",
        Role: "roles",
        RoleBinding: "rolebindings",
    }
}

/// The path of the objects in `namespace`. `None` selects all namespaces, or a cluster-scoped resource.
pub fn collection<K: Resource>(namespace: Option<&str>) -> String {
    match namespace {
        Some(namespace) => format!("{}/namespaces/{namespace}/{}", K::GROUP_PATH, K::PLURAL),
        None => format!("{}/{}", K::GROUP_PATH, K::PLURAL),
    }
}

/// The path of one object. `namespace` is `None` for a cluster-scoped resource.
pub fn object<K: Resource>(namespace: Option<&str>, name: &str) -> String {
    object_in(K::GROUP_PATH, K::PLURAL, namespace, name)
}

/// The path of one object of any resource. `group_path` includes the version.
pub fn object_in(group_path: &str, plural: &str, namespace: Option<&str>, name: &str) -> String {
    let namespace = namespace.map(|it| format!("/namespaces/{it}")).unwrap_or_default();
    format!("{group_path}{namespace}/{plural}/{name}")
}

pub fn node_status(name: &str) -> String {
    format!("{}/status", object::<Node>(None, name))
}

/// The default size of a list's pages. kubectl uses the same size.
pub const PAGE_ITEMS: usize = 500;
/// The query parameter for [`PAGE_ITEMS`].
pub const PAGE_LIMIT: &str = "limit=500";
/// The page size for objects that often approach their limit of 1 MiB, such as Secrets and ConfigMaps.
pub const LARGE_PAGE_ITEMS: usize = 50;

/// The path of one page of the list at `path`. `token` comes from the previous page, and is empty for the first page.
pub fn page(path: &str, items: usize, token: &str) -> String {
    let separator = if path.contains('?') { '&' } else { '?' };
    // The token is URL-safe base64 without padding (k8s.io/apiserver, pkg/storage/continue.go).
    let next = if token.is_empty() { String::new() } else { format!("&continue={token}") };
    format!("{path}{separator}limit={items}{next}")
}

/// The path that watches one Node. The first event is the Node's current state.
pub fn watch_node(node: &str, timeout_secs: u64) -> String {
    let nodes = collection::<Node>(None);
    format!("{nodes}?watch=true&fieldSelector=metadata.name%3D{node}&timeoutSeconds={timeout_secs}")
}

/// The path that deletes the pods in `kube-system` that have the label `label`, without a grace period. `node` limits
/// the deletion to one node.
pub fn labelled_pods_to_delete(label: &str, node: Option<&str>) -> String {
    let (pods, on_node) = (collection::<Pod>(Some(KUBE_SYSTEM)), node.map(on_node).unwrap_or_default());
    format!("{pods}?gracePeriodSeconds=0&labelSelector={label}&{on_node}")
}

/// The path of the pods on `node`, in all namespaces.
pub fn pods_on(node: &str) -> String {
    format!("{}?{}", collection::<Pod>(None), on_node(node))
}

/// The path of the pods' events with this reason, in all namespaces.
pub fn pod_events(reason: &str) -> String {
    format!("/api/v1/events?fieldSelector=involvedObject.kind%3DPod,reason%3D{reason}")
}

/// The path that deletes the pods of `namespace` on `node` without a grace period.
pub fn pods_to_force_delete(namespace: &str, node: &str) -> String {
    format!("{}?gracePeriodSeconds=0&{}", collection::<Pod>(Some(namespace)), on_node(node))
}

fn on_node(node: &str) -> String {
    format!("fieldSelector=spec.nodeName%3D{node}")
}

pub fn eviction(namespace: &str, pod: &str) -> String {
    format!("{}/eviction", object::<Pod>(Some(namespace), pod))
}

/// The path at which the API server proxies the metrics of a node's kubelet.
pub fn kubelet_metrics(node: &str) -> String {
    format!("{}/proxy{METRICS}", object::<Node>(None, node))
}

/// The path at which the API server proxies `path` on a pod's `port`.
pub fn pod_proxy(namespace: &str, pod: &str, port: u16, path: &str) -> String {
    format!("{}:{port}/proxy{path}", object::<Pod>(Some(namespace), pod))
}

/// The path of the workloads of one kind in the group `apps`, in all namespaces.
pub fn workloads(kind: &str) -> String {
    format!("/apis/apps/v1/{}s", kind.to_lowercase())
}

/// The path of a workload in the group `apps`. `kind` is a name such as `StatefulSet`.
pub fn workload(kind: &str, namespace: &str, name: &str) -> String {
    format!("/apis/apps/v1/namespaces/{namespace}/{}s/{name}", kind.to_lowercase())
}

/// The configuration that a node's kubelet runs with, including its flags and defaults.
pub fn kubelet_configuration(node: &str) -> String {
    format!("/api/v1/nodes/{node}/proxy/configz")
}

pub const SERVICES: &str = "/api/v1/services";
pub const PERSISTENT_VOLUMES: &str = "/api/v1/persistentvolumes";
/// The public keys with which the API server verifies service account tokens.
pub const TOKEN_KEYS: &str = "/openid/v1/jwks";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_match_the_api_reference() {
        for (path, expected) in [
            (collection::<Node>(None), "/api/v1/nodes"),
            (collection::<PodDisruptionBudget>(None), "/apis/policy/v1/poddisruptionbudgets"),
            (
                collection::<RoleBinding>(Some(KUBE_PUBLIC)),
                "/apis/rbac.authorization.k8s.io/v1/namespaces/kube-public/rolebindings",
            ),
            (object::<Namespace>(None, KUBE_SYSTEM), "/api/v1/namespaces/kube-system"),
            (object::<ConfigMap>(Some(KUBE_SYSTEM), "kubeadm-config"), KUBEADM_CONFIG),
            (
                object::<Lease>(Some(KUBE_NODE_LEASE), "w1"),
                "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/w1",
            ),
            (pods_on("w1"), "/api/v1/pods?fieldSelector=spec.nodeName%3Dw1"),
            (
                pods_to_force_delete("shop", "w1"),
                "/api/v1/namespaces/shop/pods?gracePeriodSeconds=0&fieldSelector=spec.nodeName%3Dw1",
            ),
            (eviction("shop", "db"), "/api/v1/namespaces/shop/pods/db/eviction"),
            (kubelet_metrics("w1"), "/api/v1/nodes/w1/proxy/metrics"),
            (pod_proxy("shop", "db", 8181, "/ready"), "/api/v1/namespaces/shop/pods/db:8181/proxy/ready"),
        ] {
            assert_eq!(path, expected);
        }
    }
}

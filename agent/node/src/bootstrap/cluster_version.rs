//! Checks that this node's kubeadm version is compatible with the cluster.
//!
//! The check is needed because each kubeadm version has its own default etcd version. kubeadm starts that etcd version
//! without checking which version the other etcd members run.

use super::reconcile::Context;
use crate::system::control_planes;
use host::api::admin_client::AdminClient;
use host::api::cluster_configuration::{self, ClusterConfiguration};
use host::api::etcd::Etcd;
use host::api::lease::Lock;
use host::api::objects::ConfigMap;
use host::error::StepError;
use host::retry::{Attempt, Reason, RetryPolicy, wait};
use model::role::components::etcd_minor;
use model::role::types::KubernetesVersion;

/// Decides whether a node with kubeadm version `kubeadm` may join the cluster, based on the Kubernetes version in the
/// kubeadm-config ConfigMap. Returns `NotYet` if the ConfigMap has no valid version.
pub fn verdict(config: &ConfigMap, kubeadm: KubernetesVersion, control_plane: bool) -> Attempt<()> {
    let recorded = ClusterConfiguration::of(config).and_then(|config| config.version());
    match recorded.map(|cluster| refusal(kubeadm, cluster, control_plane)) {
        Some(None) => Attempt::Ready(()),
        Some(Some(error)) => Attempt::Never(error),
        None => Attempt::NotYet(Reason::new(
            "the kubeadm-config ConfigMap has no valid Kubernetes version",
            "set `kubernetesVersion` in the ClusterConfiguration with `kubectl -n kube-system edit configmap kubeadm-config`",
        )),
    }
}

/// Returns an error if a node with this kubeadm version must not join a cluster of version `cluster`.
fn refusal(kubeadm: KubernetesVersion, cluster: KubernetesVersion, control_plane: bool) -> Option<StepError> {
    let newer = (kubeadm.major, kubeadm.minor) > (cluster.major, cluster.minor);
    let older = (kubeadm.major, kubeadm.minor) < (cluster.major, cluster.minor);
    let why = if control_plane && (newer || older) {
        "this node's etcd and control plane components would not match the cluster's versions"
    } else if newer {
        "this node's kubelet would be newer than the API servers"
    } else {
        return None;
    };
    Some(StepError::permanent(
        format!("the cluster runs Kubernetes {cluster}, but the node image has {kubeadm}: {why}"),
        format!(
            "boot this node with a Kubernetes v{}.{} image. To use a newer image instead, first upgrade the cluster with `kindling upgrade`",
            cluster.major, cluster.minor
        ),
    ))
}

/// Checks that this node's kubeadm version is compatible with the cluster, before kubeadm writes the etcd manifest.
/// Also fails if the cluster's version cannot be determined.
///
/// The cluster's version is normally read from the Kubernetes API. The API may be down, because etcd may have no quorum
/// until this node's member starts. If the API is down, the check compares etcd versions instead: the etcd that kubeadm
/// would start must have the same minor version as another running etcd member.
pub fn may_write_etcd(
    cx: &mut Context<'_>,
    client: &AdminClient<'_>,
    etcd: &Etcd<'_>,
    kubeadm: KubernetesVersion,
    lock: Option<&Lock<'_>>,
) -> Result<(), StepError> {
    let (host, spec) = (cx.host, cx.spec);
    let peers = control_planes::known(host, spec);
    wait(
        host,
        RetryPolicy::seconds(spec.deadlines.cluster),
        cx.waiting,
        || {
            if let Some(Err(lost)) = lock.map(Lock::keep) {
                return Attempt::Never(lost);
            }
            let error = match cluster_configuration::read(client) {
                Ok(config) => return verdict(&config, kubeadm, true),
                Err(error) => error,
            };
            let theirs = peers.iter().find_map(|peer| Some(etcd.version_without_quorum(*peer).ok()?.minor));
            match theirs {
                Some(minor) if minor == etcd_minor(kubeadm) => Attempt::Ready(()),
                Some(minor) => Attempt::Never(StepError::permanent(
                    format!(
                        "the other etcd members run version 3.{minor}, but kubeadm {kubeadm} would start etcd 3.{}",
                        etcd_minor(kubeadm)
                    ),
                    "boot this node with the same image as the other control plane nodes",
                )),
                None => {
                    Attempt::NotYet(Reason::from(error).reworded(|error| {
                        format!("cannot determine the cluster's Kubernetes version: {error}")
                    }))
                }
            }
        },
        "power on the other control plane nodes and check their consoles",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use host::api::objects::Metadata;

    fn config_map(data: &[(&str, &str)]) -> ConfigMap {
        let data = data.iter().map(|(key, text)| ((*key).to_owned(), (*text).to_owned())).collect();
        ConfigMap { metadata: Metadata::default(), data }
    }

    #[test]
    fn missing_version_is_retried_and_version_suffix_is_ignored() {
        let verdict_for = |line: &str| {
            let text = format!("kind: ClusterConfiguration\n{line}\n");
            verdict(
                &config_map(&[("ClusterConfiguration", &text)]),
                "v1.36.3".parse().expect("a version"),
                false,
            )
        };
        for line in ["kubernetesVersion: v1.36.0-rc.1", "kubernetesVersion: \"v1.37.2+vendor.1\""] {
            assert!(matches!(verdict_for(line), Attempt::Ready(())), "{line}");
        }
        assert!(matches!(verdict_for("kubernetesVersion: v1.35.0-beta.0"), Attempt::Never(_)));
        for line in ["", "kubernetesVersion: latest", "kubernetesVersion:"] {
            assert!(matches!(verdict_for(line), Attempt::NotYet(_)), "{line}");
        }
        assert!(matches!(
            verdict(&config_map(&[]), "v1.36.3".parse().expect("a version"), true),
            Attempt::NotYet(_)
        ));
    }

    #[test]
    fn control_plane_join_requires_the_clusters_minor_version() {
        let refused = |kubeadm: &str, cluster: &str, control_plane| {
            let version = |text: &str| text.parse().expect("a version");
            refusal(version(kubeadm), version(cluster), control_plane).is_some()
        };
        for (kubeadm, cluster, control_plane, worker) in [
            ("v1.37.2", "v1.37.0", false, false),
            ("v1.37.2", "v1.36.3", true, true),
            ("v1.36.3", "v1.37.2", true, false),
        ] {
            assert_eq!(refused(kubeadm, cluster, true), control_plane, "{kubeadm} {cluster}");
            assert_eq!(refused(kubeadm, cluster, false), worker, "{kubeadm} {cluster}");
        }
    }
}

//! Warns about the operator's manual changes that an upgrade would undo or cannot migrate.

mod managed_fields;

use serde_json::Value;

use crate::client::static_pods;
use crate::upgrade::plan::ClusterState;
use crate::upgrade::warning::{Reason, Warning};
use host::api::dns;
use host::api::kubeadm_addons::{KEPT_FIELDS, KubeadmAddon};
use host::api::objects::{ConfigMap, DaemonSet, Pod};
use host::api::paths::{self, KUBE_SYSTEM};
use host::api::read::Reader;
use host::kube::{Kube, KubeError};
use model::text::output::short_list;

/// The CoreDNS plugins that kubeadm can migrate (`migration/versions.go` in github.com/coredns/corefile-migration).
const MIGRATED_PLUGINS: [&str; 16] = [
    "autopath",
    "cache",
    "errors",
    "forward",
    "health",
    "hosts",
    "k8s_external",
    "kubernetes",
    "loadbalance",
    "log",
    "loop",
    "prometheus",
    "ready",
    "reload",
    "rewrite",
    "transfer",
];

/// Returns the warnings for an upgrade that runs kubeadm.
pub fn lost_to_kubeadm(
    kube: &Kube,
    before: &ClusterState<'_>,
    pods: &[Pod],
) -> Result<Vec<Warning>, KubeError> {
    let mut found = Vec::new();
    let corefile =
        kube.find_config_map(KUBE_SYSTEM, dns::NAME)?.and_then(|mut map| map.data.remove("Corefile"));
    let plugins = unmigrated_plugins(&corefile.unwrap_or_default());
    if !plugins.is_empty() {
        found.push(Reason::CustomCorefile.because(format!(
            "kubeadm cannot migrate these plugins in CoreDNS's Corefile: {}; the upgrade keeps them without checking that the new CoreDNS version accepts them",
            plugins.join(", ")
        )));
    }
    let kept: Vec<&str> = KEPT_FIELDS.iter().flat_map(|(_, names)| *names).copied().collect();
    for addon in KubeadmAddon::ALL {
        let Some(object) = kube.find::<Value>(&addon.path())? else { continue };
        let mut fields = managed_fields::edited(&object, &["kubeadm"]);
        fields.retain(|field| field != "replicas" && !kept.contains(&field.as_str()));
        if !fields.is_empty() {
            found.push(Reason::AddonEditLost.because(format!(
                "kubeadm will reset these manually changed fields of {KUBE_SYSTEM}/{}: {}",
                addon.name(),
                short_list(&fields)
            )));
        }
    }
    if let Some(config) = &before.kubeadm {
        found.extend(pods.iter().filter_map(|pod| {
            let flags = static_pods::edited_flags(pod, config)?;
            Some(Reason::ManifestEditLost.because(format!(
                "kubeadm will rewrite the manifest of {}, and undo the manual changes to these flags: {}. To keep them, set them under `extraArgs` in the ConfigMap {KUBE_SYSTEM}/kubeadm-config",
                pod.name(),
                short_list(&flags)
            )))
        }));
        for (pod, component) in pods.iter().filter_map(|pod| Some((pod, static_pods::component_of(pod)?))) {
            let Some(object) = kube.find(&paths::object::<Pod>(Some(KUBE_SYSTEM), pod.name()))? else {
                continue;
            };
            let fields = static_pods::fields::edited(&object, component, config);
            if !fields.is_empty() {
                found.push(Reason::ManifestEditLost.because(format!(
                    "kubeadm will rewrite the manifest of {}, and undo the manual changes to these fields: {}. To keep a volume or an environment variable, set it under `extraVolumes` or `extraEnvs` in the ConfigMap {KUBE_SYSTEM}/kubeadm-config",
                    pod.name(),
                    fields.join(", ")
                )));
            }
        }
    }
    Ok(found)
}

/// Returns a warning for each flannel object that the operator has changed.
pub fn lost_to_flannel_update(kube: &Kube) -> Result<Vec<Warning>, KubeError> {
    const NAMESPACE: &str = "kube-flannel";
    /// The field managers of the agent's server-side apply, and of the client-side apply of released agents.
    const INSTALLERS: [&str; 2] = ["kubectl", "kubectl-client-side-apply"];
    let mut found = Vec::new();
    for (name, path) in [
        ("kube-flannel-ds", paths::object::<DaemonSet> as fn(Option<&str>, &str) -> String),
        ("kube-flannel-cfg", paths::object::<ConfigMap>),
    ] {
        let Some(object) = kube.find::<Value>(&path(Some(NAMESPACE), name))? else { continue };
        let mut fields = managed_fields::edited(&object, &INSTALLERS);
        // `kubectl rollout restart` sets an annotation.
        fields.retain(|field| field != "annotations");
        if !fields.is_empty() {
            found.push(Reason::AddonEditLost.because(format!(
                "if the new image has a different flannel manifest, the upgrade may reset these manually changed fields of {NAMESPACE}/{name}: {}",
                short_list(&fields)
            )));
        }
    }
    Ok(found)
}

/// Returns the plugins in `corefile` that kubeadm cannot migrate.
fn unmigrated_plugins(corefile: &str) -> Vec<String> {
    let (mut depth, mut plugins) = (0_usize, Vec::new());
    for line in corefile.lines().map(|line| line.split('#').next().unwrap_or_default()) {
        let mut words = line.split_whitespace().peekable();
        // Plugins are the first words of the lines directly inside a server block.
        plugins
            .extend(words.peek().filter(|word| depth == 1 && **word != "}").map(|word| (*word).to_owned()));
        for word in words {
            depth = (depth + usize::from(word == "{")).saturating_sub(usize::from(word == "}"));
        }
    }
    plugins.retain(|plugin| !MIGRATED_PLUGINS.contains(&plugin.as_str()));
    plugins.sort();
    plugins.dedup();
    plugins
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_top_level_plugins_that_kubeadm_does_not_migrate_are_listed() {
        let corefile = ".:53 {\n errors # file\n template ANY AAAA {\n  rcode NOERROR\n }\n cache 30 {\n  disable denial a\n }\n}\nlan:53 {\n file /db\n}\n";
        assert_eq!(unmigrated_plugins(corefile), ["file", "template"]);
    }
}

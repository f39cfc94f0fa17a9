//! Runs `kubeadm upgrade`. This is needed during a cluster upgrade, and after restoring an etcd snapshot from an
//! older Kubernetes version.

use std::time::Duration;

use super::api::api_error;
use super::facts::Facts;
use super::kubeadm::environment;
use super::{addon_settings, files, kubeadm, kubeconfig};
use host::api::admin_client::AdminClient;
use host::api::cluster_configuration::{self, ClusterConfiguration};
use host::api::kubeadm_addons::KubeadmAddon;
use host::error::StepError;
use host::{Command, Host};
use model::file_spec::FileSpec;
use model::paths::UPGRADE_CONFIG;
use model::render;
use model::role::NodeSpec;
use model::role::types::KubernetesVersion;

/// Runs `kubeadm upgrade` on this node.
pub struct Upgrade<'a> {
    pub host: &'a dyn Host,
    pub spec: &'a NodeSpec,
    pub facts: &'a Facts,
    /// The target Kubernetes version.
    pub to: KubernetesVersion,
    /// The command line that starts the target version's kubeadm binary.
    pub program: &'a [&'a str],
}

impl Upgrade<'_> {
    /// `what` is the list of arguments after `kubeadm upgrade`, starting with the subcommand. `skip_phases` lists the
    /// kubeadm phases to omit.
    pub fn run(&self, what: &[&str], skip_phases: &[&str]) -> Result<(), StepError> {
        let Self { host, spec, facts, to, program } = *self;
        let kubernetes = spec.kubernetes().expect("kubeadm should run only on a Kubernetes node");
        let text =
            render::kubeadm_upgrade(kubernetes, &environment(spec, kubernetes, facts), to, skip_phases);
        files::write(host, &FileSpec::public(UPGRADE_CONFIG, text))?;
        let args = program[1..].iter().chain(&["upgrade"]).chain(what).chain(&["--config", UPGRADE_CONFIG]);
        // kubeadm applies its timeout separately to each of the four components.
        let command = Command::new(program[0], args.copied())
            .timeout(Duration::from_secs(spec.deadlines.kubeadm.saturating_mul(4)));
        log::info!("running `kubeadm upgrade {}`", what[0]);
        let result = host.run(&command);
        kubeadm::log_result(host, spec, "upgrade", &command, result)?;
        kubeconfig::copy(host)?;
        files::remove(host, UPGRADE_CONFIG)
    }

    /// Sets CoreDNS and kube-proxy to the target version, and keeps the operator's settings. `id` identifies the
    /// operation across retries.
    pub fn update_addons(&self, client: &AdminClient<'_>, id: &str) -> Result<(), StepError> {
        addon_settings::preserve(client, id, |removed| {
            let mut installed =
                KubeadmAddon::ALL.into_iter().filter(|addon| !removed.contains(&addon.phase()));
            installed.try_for_each(|addon| self.run(&["apply", "phase", "addon", addon.name()], &[]))
        })
    }
}

pub fn cluster_version(client: &AdminClient<'_>) -> Result<KubernetesVersion, StepError> {
    let config = cluster_configuration::read(client).map_err(api_error)?;
    ClusterConfiguration::of(&config).and_then(|config| config.version()).ok_or_else(|| {
        StepError::permanent(
            "ConfigMap kubeadm-config does not specify a Kubernetes version",
            "run `kubectl -n kube-system edit configmap kubeadm-config` and set `kubernetesVersion` in ClusterConfiguration",
        )
    })
}

//! Reads and renders the add-on manifests in the node image, and builds the kubectl commands for them.

use std::path::PathBuf;
use std::time::Duration;

use super::files;
use host::api::flannel;
use host::api::kubeadm_addons::KubeadmAddon;
use host::api::lease::Lock;
use host::api::read::Reader;
use host::error::StepError;
use host::kube::KubeError;
use host::{Command, Host, read_text};
use model::file_spec::FileSpec;
use model::paths::{ADDONS, ADMIN_CONF, APPLIED_ADDONS, RUN_FOLDER};
use model::ports::API_SERVER;
use model::render;
use model::role::{Kubernetes, NodeSpec};

/// The arguments of kubectl that precede a manifest's path. A client-side apply would copy each object into an
/// annotation, which is too small for large CRDs.
const APPLY: [&str; 4] = ["apply", "--server-side", "--force-conflicts", "-f"];

/// Returns the arguments of kubectl that apply the manifest at `path`.
pub fn apply(path: &str) -> Vec<&str> {
    [&APPLY[..], &[path]].concat()
}

/// Returns the path of an add-on's rendered manifest, which has the cluster's settings filled in.
pub fn rendered_path(name: &str) -> String {
    format!("{APPLIED_ADDONS}/{name}.yaml")
}

/// Reads an add-on's manifest from the node image. The text has placeholders for the cluster's settings.
pub fn template(host: &dyn Host, name: &str) -> Result<String, StepError> {
    let path = PathBuf::from(ADDONS).join(format!("{name}.yaml"));
    read_text(host, &path)?.ok_or_else(|| {
        StepError::permanent(
            format!("add-on manifest {} is missing from the node image", path.display()),
            "if you need the add-on, rebuild the node image with this manifest. Otherwise, remove the add-on from `addons` in cluster.toml",
        )
    })
}

pub fn render(name: &str, template: &str, kubernetes: &Kubernetes) -> FileSpec {
    FileSpec::public(rendered_path(name), render::substitute(template, kubernetes))
}

/// Returns the command that runs kubectl with `args` as an administrator.
///
/// The command uses this node's API server, not the endpoint. If the VIP moves, kubectl hangs for 30 s on the previous
/// VIP owner.
pub fn kubectl(spec: &NodeSpec, args: &[&str]) -> Command {
    let server = format!("--server=https://{}:{API_SERVER}", spec.address());
    let args = ["--kubeconfig", ADMIN_CONF].into_iter().chain(args.iter().copied()).chain([server.as_str()]);
    Command::new("kubectl", args).timeout(Duration::from_secs(90))
}

pub fn install_with_kubeadm(
    host: &dyn Host,
    lock: &Lock<'_>,
    addon: KubeadmAddon,
    config: &str,
) -> Result<(), StepError> {
    let path = format!("{RUN_FOLDER}/kubeadm-{}.yaml", addon.name());
    files::write(host, &FileSpec::secret(&path, config))?;
    lock.keep_while(&Command::new("kubeadm", ["init", "phase", "addon", addon.name(), "--config", &path]))?;
    files::remove(host, path).map(drop)
}

/// Replaces the flannel settings by those that the cluster runs with. A manifest with another backend would reach each
/// node at a different time, and split the pod network.
pub fn with_running_backend(api: &impl Reader, kubernetes: &Kubernetes) -> Result<Kubernetes, KubeError> {
    Ok(Kubernetes { flannel: flannel::running(api)?.unwrap_or(kubernetes.flannel), ..kubernetes.clone() })
}

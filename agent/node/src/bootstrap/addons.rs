//! Applies the add-on manifests from the node image. This runs on the control plane node that initializes the cluster.

use std::path::PathBuf;
use std::time::Duration;

use super::reconcile::{CheckResult, Context};
use crate::system::files;
use host::api::lease::Lock;
use host::error::StepError;
use host::retry::{Attempt, RetryPolicy, wait};
use host::{Command, Host, exists, read_text};
use model::file_spec::FileSpec;
use model::paths::{ADDONS, ADMIN_CONF, APPLIED_ADDONS};
use model::ports::API_SERVER;
use model::render;
use model::role::Kubernetes;

#[derive(Debug, Clone, PartialEq)]
pub struct Addons {
    pub names: Vec<String>,
}

/// Returns the path of an add-on's rendered manifest, which has the cluster's settings filled in. `kubectl apply` reads
/// this file.
fn manifest(name: &str) -> String {
    format!("{APPLIED_ADDONS}/{name}.yaml")
}

impl Addons {
    pub fn new(kubernetes: &Kubernetes) -> Self {
        Self { names: kubernetes.images.addons.clone() }
    }

    fn manifests(&self, host: &dyn Host, kubernetes: &Kubernetes) -> Result<Vec<FileSpec>, StepError> {
        self.names
            .iter()
            .map(|name| {
                let path = PathBuf::from(ADDONS).join(format!("{name}.yaml"));
                let text = read_text(host, &path)?.ok_or_else(|| {
                    StepError::permanent(
                        format!("add-on manifest {} is missing from the node image", path.display()),
                        "if you need the add-on, rebuild the node image with this manifest. Otherwise, remove the add-on from `addons` in cluster.toml",
                    )
                })?;
                Ok(FileSpec::public(manifest(name), render::substitute(&text, kubernetes)))
            })
            .collect()
    }

    /// Checks whether the add-on manifests in the node image differ from the manifests that this node last applied.
    /// They can differ after an image upgrade.
    ///
    /// Changes that users made in the cluster are ignored. If this node has never applied the add-ons, another node
    /// manages them, so the check reports no difference.
    pub fn check_again(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        let manifests = self.manifests(cx.host, cx.spec.kubernetes().expect(KUBERNETES_NODES_ONLY))?;
        let mut is_applied = false;
        for file in &manifests {
            is_applied |= exists(cx.host, &file.path)?;
        }
        if !is_applied {
            return Ok(CheckResult::matches());
        }
        if cx.interrupted {
            return Ok(CheckResult::Differs("a previous run was interrupted during this step".into()));
        }
        Ok(CheckResult::differing(&files::differing(cx.host, &manifests)?))
    }

    /// Applies all add-on manifests with kubectl.
    ///
    /// During cluster bootstrap, `lock` is the Lease that lets only one control plane node create the cluster-wide
    /// resources. If this node loses the Lease, the function stops with an error.
    pub fn apply(&self, cx: &mut Context<'_>, lock: Option<&Lock<'_>>) -> Result<(), StepError> {
        let manifests = self.manifests(cx.host, cx.spec.kubernetes().expect(KUBERNETES_NODES_ONLY))?;
        manifests.iter().try_for_each(|file| apply(cx, file, lock))
    }

    pub fn commands(&self) -> Vec<String> {
        self.names.iter().map(|name| format!("kubectl apply -f {}", manifest(name))).collect()
    }
}

const KUBERNETES_NODES_ONLY: &str = "a node with add-ons should have Kubernetes settings";

fn apply(cx: &mut Context<'_>, file: &FileSpec, lock: Option<&Lock<'_>>) -> Result<(), StepError> {
    files::write(cx.host, file)?;
    let path = file.path.display().to_string();
    // Use this node's API server, not the endpoint. The VIP moves while control plane nodes start, and kubectl then
    // hangs for 30 s on the previous VIP owner.
    let server = format!("--server=https://{}:{API_SERVER}", cx.spec.address());
    let command = Command::new("kubectl", ["--kubeconfig", ADMIN_CONF, "apply", "-f", &path, &server])
        .timeout(Duration::from_secs(90));
    let host = cx.host;
    let run = || match lock {
        Some(lock) => lock.fence(|meanwhile| host.run_watched(&command, Duration::from_secs(1), meanwhile)),
        None => Ok(host.run(&command)),
    };
    wait(
        host,
        RetryPolicy::seconds(cx.spec.deadlines.ready),
        cx.waiting,
        || run().map_or_else(Attempt::Never, |ran| ran.map(|_| ()).map_err(|error| error.to_string()).into()),
        &format!(
            "to see the API server's error, run `kubectl apply -f {path}` (requires a shell on the node)"
        ),
    )
}

//! Add-ons: manifests of the image, applied by the control plane that makes the cluster.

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

/// The path of the manifest as it was applied, with the cluster's values in it.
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
                        format!("{} is not in this image", path.display()),
                        "bake it in, or take it out of `addons`",
                    )
                })?;
                Ok(FileSpec::public(manifest(name), render::substitute(&text, kubernetes)))
            })
            .collect()
    }

    /// What differs from what this machine applied before, as a newer image may have other manifests. What people changed in the
    /// cluster since is theirs, and where another machine applied them they are that one's.
    pub fn check_again(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        let manifests = self.manifests(cx.host, cx.spec.kubernetes().expect(NODES_ALONE))?;
        let mut is_applied = false;
        for file in &manifests {
            is_applied |= exists(cx.host, &file.path)?;
        }
        if !is_applied {
            return Ok(CheckResult::matches());
        }
        if cx.interrupted {
            return Ok(CheckResult::Differs("an earlier run was interrupted here".into()));
        }
        Ok(CheckResult::differing(&files::differing(cx.host, &manifests)?))
    }

    /// `lock`: the lease under which the cluster is made; without it nothing more is applied.
    pub fn apply(&self, cx: &mut Context<'_>, lock: Option<&Lock<'_>>) -> Result<(), StepError> {
        let manifests = self.manifests(cx.host, cx.spec.kubernetes().expect(NODES_ALONE))?;
        manifests.iter().try_for_each(|file| apply(cx, file, lock))
    }

    pub fn commands(&self) -> Vec<String> {
        self.names.iter().map(|name| format!("kubectl apply -f {}", manifest(name))).collect()
    }
}

const NODES_ALONE: &str = "only Kubernetes nodes have add-ons";

fn apply(cx: &mut Context<'_>, file: &FileSpec, lock: Option<&Lock<'_>>) -> Result<(), StepError> {
    files::write(cx.host, file)?;
    let path = file.path.display().to_string();
    // Not the endpoint: the VIP moves while control planes start, and kubectl waits for half a minute where it was.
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
        &format!("apply {path} by hand to see what the API server says of it"),
    )
}

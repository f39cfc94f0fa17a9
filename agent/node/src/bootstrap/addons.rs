//! Applies the add-on manifests from the node image. This runs on the control plane node that initializes the cluster.
//!
//! Later versions are applied by the upgrade coordinator, unless the operator updates the nodes manually.

use std::time::Duration;

use super::reconcile::{CheckResult, Context};
use super::requests::retry_api;
use crate::system::addons::{self, rendered_path};
use crate::system::api::API_SERVER_DOWN_REMEDY;
use crate::system::files;
use host::api::admin_client::AdminClient;
use host::api::lease::Lock;
use host::api::upgrade;
use host::error::StepError;
use host::retry::{Attempt, RetryPolicy, wait};
use host::{Host, exists};
use model::file_spec::FileSpec;
use model::role::Kubernetes;

#[derive(Debug, Clone, PartialEq)]
pub struct Addons {
    pub names: Vec<String>,
}

impl Addons {
    pub fn new(kubernetes: &Kubernetes) -> Self {
        Self { names: kubernetes.images.addons.clone() }
    }

    fn manifests(&self, host: &dyn Host, kubernetes: &Kubernetes) -> Result<Vec<FileSpec>, StepError> {
        let render = |name: &String| Ok(addons::render(name, &addons::template(host, name)?, kubernetes));
        self.names.iter().map(render).collect()
    }

    /// Like [`Self::manifests`], but keeps flannel's backend once the cluster has been bootstrapped.
    fn manifests_to_apply(&self, cx: &mut Context<'_>) -> Result<Vec<FileSpec>, StepError> {
        let (host, spec) = (cx.host, cx.spec);
        let configured = spec.kubernetes().expect(KUBERNETES_NODES_ONLY);
        let Some(role) = spec.control_plane().filter(|_| cx.completed) else {
            return self.manifests(host, configured);
        };
        let client = AdminClient::own_first(host, spec, role)?;
        self.manifests(
            host,
            &retry_api(cx, API_SERVER_DOWN_REMEDY, || addons::with_running_backend(&client, configured))?,
        )
    }

    /// Checks whether the add-on manifests in the node image differ from the manifests that this node last applied.
    /// They can differ after an image upgrade.
    ///
    /// Changes that users made in the cluster are ignored. The check reports no difference if this node has never
    /// applied the add-ons, or if the cluster has used `kindling upgrade`, whose coordinator updates the add-ons.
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
        let mut differing = files::differing(cx.host, &manifests)?;
        if let Some(role) = cx.spec.control_plane().filter(|_| !differing.is_empty()) {
            let client = AdminClient::own_first(cx.host, cx.spec, role)?;
            let has_upgraded = || upgrade::read_last_upgrade(&client).map(|state| state.is_some());
            if retry_api(cx, API_SERVER_DOWN_REMEDY, has_upgraded)? {
                return Ok(CheckResult::matches());
            }
            differing = files::differing(cx.host, &self.manifests_to_apply(cx)?)?;
        }
        Ok(CheckResult::differing(&differing))
    }

    /// Applies all add-on manifests with kubectl.
    ///
    /// During cluster bootstrap, `lock` is the Lease that lets only one control plane node create the cluster-wide
    /// resources. If this node loses the Lease, the function stops with an error.
    pub fn apply(&self, cx: &mut Context<'_>, lock: Option<&Lock<'_>>) -> Result<(), StepError> {
        self.manifests_to_apply(cx)?.iter().try_for_each(|file| apply(cx, file, lock))
    }

    pub fn commands(&self) -> Vec<String> {
        self.names
            .iter()
            .map(|name| format!("kubectl {}", addons::apply(&rendered_path(name)).join(" ")))
            .collect()
    }
}

const KUBERNETES_NODES_ONLY: &str = "a node with add-ons should have Kubernetes settings";

fn apply(cx: &mut Context<'_>, file: &FileSpec, lock: Option<&Lock<'_>>) -> Result<(), StepError> {
    files::write(cx.host, file)?;
    let path = file.path.display().to_string();
    let command = addons::kubectl(cx.spec, &addons::apply(&path));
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
            "fix the cause that kubectl reports in the error. To read the API server's log, run `kindling node logs {} --container kube-apiserver`",
            cx.spec.name
        ),
    )
}

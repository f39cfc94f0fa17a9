//! Runs the one-time cluster setup: cluster configuration, bootstrap tokens, DNS, kube-proxy and add-ons.
//!
//! Several control plane nodes bootstrap the cluster in parallel, but only one runs the setup. The first node whose
//! API server is up acquires a Lease, runs the setup, and records in the cluster that the setup is complete. If that
//! node fails before it finishes, the next Lease holder repeats the whole setup.

use super::{dns, init};
use crate::bootstrap::addons::Addons;
use crate::bootstrap::kubeadm_phases;
use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::bootstrap::requests::{retry_api, retry_under_lease};
use crate::system::api::API_SERVER_DOWN_REMEDY;
use crate::system::config::kube_proxy;
use crate::system::{encryption, files};
use host::api::admin_client::AdminClient;
use host::api::formation::{made, note_made};
use host::api::lease;
use host::api::lease::Lock;
use host::api::setup_record::{self, ENCRYPTION_KEY, KUBE_PROXY};
use host::error::StepError;
use model::file_spec::FileSpec;
use model::formation::Formation;
use model::paths::KUBEADM_FILE;

#[derive(Debug, Clone, PartialEq)]
pub struct Cluster {
    pub config: FileSpec,
    pub addons: Addons,
}

impl Cluster {
    fn set_up(
        &self,
        cx: &mut Context<'_>,
        client: &AdminClient<'_>,
        lock: &Lock<'_>,
        formation: &Formation,
    ) -> Result<Option<String>, StepError> {
        if let Some(made) = retry_api(cx, API_SERVER_DOWN_REMEDY, || made(client))? {
            return Ok(Some(format!("already created by {}", made.by)));
        }
        // A joining node reads the record as soon as its token exists.
        let key = encryption::stored(cx.host)?.and_then(|it| it.write_key());
        let proxy = cx.spec.control_plane().and_then(|role| kube_proxy::record_of(&role.setup));
        for (name, value) in
            [(ENCRYPTION_KEY, key), (KUBE_PROXY, proxy)].into_iter().filter(|it| it.1.is_some())
        {
            retry_under_lease(cx, client, lock, |client| setup_record::set(client, name, value.clone()))?;
        }
        files::write(cx.host, &self.config)?;
        lock.fence(|meanwhile| {
            kubeadm_phases::run_part(cx, "init", &kubeadm_phases::cluster_wide_init_phases(), meanwhile)
        })??;
        let remark = dns::disable_forwarding_if_no_upstream(cx, client, lock)?;
        self.addons.apply(cx, Some(lock))?;
        let name = &cx.spec.name;
        retry_under_lease(cx, client, lock, |client| note_made(client, name, formation))?;
        Ok(remark)
    }
}

impl Reconcile for Cluster {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        if cx.completed {
            return self.addons.check_again(cx);
        }
        // This node joined an existing cluster, which is already set up.
        if init::recorded_bootstrap(cx.host)?.is_none() {
            return Ok(CheckResult::matches());
        }
        let client = dns::own_api_first(cx)?;
        Ok(match retry_api(cx, API_SERVER_DOWN_REMEDY, || made(&client))? {
            Some(made) => CheckResult::Matches(Some(format!("already created by {}", made.by))),
            None => CheckResult::Differs("the cluster-wide resources have not been created yet".into()),
        })
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        if cx.completed {
            self.addons.apply(cx, None)?;
            return Ok(None);
        }
        // Only the nodes that bootstrap the cluster run the setup.
        let Some(formation) = init::recorded_bootstrap(cx.host)? else { return Ok(None) };
        let client = dns::own_api_first(cx)?;
        let (name, deadline) = (cx.spec.name.as_str(), cx.spec.deadlines.cluster);
        let lock = lease::acquire(&client, lease::FORMATION, name, deadline, cx.waiting)?;
        let result = self.set_up(cx, &client, &lock, &formation);
        lock.release_after(result)
    }

    fn files(&self) -> Vec<&FileSpec> {
        vec![&self.config]
    }

    fn commands(&self) -> Vec<String> {
        let skipped = kubeadm_phases::cluster_wide_init_phases().skipped;
        let init = format!("kubeadm init --config {KUBEADM_FILE} --skip-phases={skipped}");
        [vec![init], self.addons.commands()].concat()
    }
}

//! Implements `kindling node renew-certs`.
//!
//! With the secrets file, the command first repairs what a node cannot: a worker's expired certificate, and the keys of a
//! node that has missed a rotation.

use std::collections::BTreeMap;

use time::OffsetDateTime;

use crate::client::keys::{Keys, REPAIR_ORDER};
use crate::client::node_api::results::successes;
use crate::client::node_api::{Fleet, NodeError, Runner};
use crate::client::{connector, ledger};
use crate::commands::flags::{ClusterAccess, ClusterFile, Context, SecretsFlags};
use crate::commands::rolling::{Change, Goal};
use crate::console::{self, Console};
use crate::health::done::Expectation;
use crate::lifecycle::REPAIR_TIMEOUT;
use crate::project::cluster_file::Node;
use crate::project::directory::KUBECONFIG;
use crate::project::secrets::sealed::SecretsFile;
use crate::project::secrets::{Expired, Secrets, change, kubeconfig};
use model::error::{CliError, CliResult};
use model::node_api::operation::Operation;
use model::pki;
use model::role::types::RoleName;

#[derive(clap::Args)]
pub struct RenewCerts {
    #[command(flatten)]
    change: Change,
    #[command(flatten)]
    secrets: SecretsFlags,
    /// Renew the control plane's certificates even if none expires soon, and send CA keys to a node that has missed a rotation
    #[arg(long)]
    force: bool,
}

impl RenewCerts {
    pub fn run(&self, cx: &Context, access: &ClusterAccess, fleet: &Fleet, json: bool) -> CliResult {
        let file = self.secrets.file_in(cx, &access.file.directory());
        let secrets = self.load(&file)?;
        let keys =
            secrets.as_ref().filter(|it| is_current(fleet, it)).map(|it| Keys::new(&fleet.cluster, it));
        let (mut nodes, mut previous) = (self.change.probe(fleet)?, BTreeMap::new());
        nodes.sort_by_key(|(node, _)| REPAIR_ORDER.iter().position(|role| *role == node.role));
        for (node, probe) in nodes.iter_mut().filter(|(_, probe)| probe.is_err()) {
            if let Some(client) = keys.as_ref().and_then(|keys| keys.find_previous_client(node)) {
                previous.insert(&node.name, client);
                *probe = Ok(());
            }
        }
        if let Some(secrets) = secrets.clone().filter(|_| !self.change.dry_run) {
            renew_admin(&file, secrets, &access.file, Console { json })?;
        }
        // After their certificates have expired, the API stays down until all of these nodes have been repaired.
        let is_selected = |node: &Node| successes(&nodes).any(|(it, ())| it.name == node.name);
        let servers = [RoleName::ControlPlane, RoleName::Etcd].map(|role| fleet.cluster.with_role(role));
        let renewed = if servers.into_iter().flatten().all(is_selected) {
            Expectation::rollout(None::<&Node>)
        } else {
            Expectation::default()
        };
        let goal = Goal::together(access.observer(fleet), REPAIR_TIMEOUT);
        Ok(self.change.rollout(fleet, json).run_to(goal, &nodes, &|runner, node| {
            let repair = |keys| self.repair(runner, keys, previous.get(&node.name), node);
            if keys.as_ref().map_or(Ok(false), repair)? {
                return Ok(Expectation::ready([node]));
            }
            runner.run(node, Operation::RenewCerts { force: self.force }).map(|()| renewed.clone())
        }))
    }

    /// A colleague has no secrets file, or cannot decrypt it.
    fn load(&self, file: &SecretsFile) -> Result<Option<Secrets>, CliError> {
        match Secrets::load_with(file, None, OffsetDateTime::now_utc(), Expired::All) {
            Ok((secrets, _)) => Ok(Some(secrets).filter(|it| it.node_api.is_some())),
            Err(report) if self.secrets.is_given() => Err(report.into()),
            Err(report) => {
                if file.path().exists() {
                    console::warn(format!("continuing without the secrets file: {report}"));
                }
                Ok(None)
            }
        }
    }

    /// Returns whether the node needed a repair.
    fn repair(
        &self,
        runner: &Runner<'_>,
        keys: &Keys<'_>,
        previous: Option<&Fleet>,
        node: &Node,
    ) -> Result<bool, NodeError> {
        if previous.is_some() && matches!(node.role, RoleName::ControlPlane | RoleName::Etcd) && !self.force {
            return Err(NodeError::failed(
                node,
                "the node has missed a rotation, and anyone who has the previous keys could pose as it to obtain the new CA keys",
                "if the previous keys have never leaked, add --force. Otherwise, replace the node's disk",
            ));
        }
        match keys.compare(previous.unwrap_or(runner.fleet), node) {
            Ok(comparison) if comparison.changes.is_empty() => Ok(false),
            // A node that has missed a rotation cannot reach the other etcd members.
            Ok(comparison) => keys
                .apply(runner, previous, (node, comparison), previous.is_some() || self.force)
                .map(|()| true),
            Err(error) if previous.is_some() => Err(error),
            Err(error) => {
                runner.report(
                    node,
                    &format!(
                        "warning: cannot compare the node's keys with the secrets file: {}",
                        error.cause
                    ),
                );
                Ok(false)
            }
        }
    }
}

/// An outdated file must not move a node back to an earlier phase of a rotation.
fn is_current(fleet: &Fleet, secrets: &Secrets) -> bool {
    let result = ledger::summary(fleet).unwrap_or_default().identity.check(&secrets.key_set());
    result
        .inspect_err(|it| {
            console::warn(format!("continuing without the secrets file: {it}\n  remedy: {}", it.remedy()))
        })
        .is_ok()
}

/// Replaces the admin certificate if it is no longer valid, and updates the rendered kubeconfigs.
fn renew_admin(
    file: &SecretsFile,
    mut secrets: Secrets,
    cluster_file: &ClusterFile,
    console: Console,
) -> Result<(), CliError> {
    let now = OffsetDateTime::now_utc();
    if pki::validity(&secrets.admin.certificate).is_some_and(|(start, end)| (start..end).contains(&now)) {
        return Ok(());
    }
    secrets = change::update(file, now, false, |old| Ok(old.renewed(now)?))?;
    let local = connector::local_state().map(|state| state.join(KUBECONFIG));
    for path in [cluster_file.directory().seeds().join(KUBECONFIG)].into_iter().chain(local) {
        if kubeconfig::refresh(&path, &secrets)? {
            console.print(format!(
                "renewed the admin certificate in {} and {}",
                file.path().display(),
                path.display()
            ));
        }
    }
    Ok(())
}

//! Replaces the keys of a running cluster, or renews its CA certificates.
//!
//! Each [`Phase`] is recorded in the ledger and in the secrets file, and then rolled out by the coordinator. A phase ends
//! only when no node differs from it, so the command can be repeated after any interruption.

pub mod dependents;
pub mod nodes;
mod outputs;
mod record;
pub mod restart;
pub mod start;
pub mod tokens;
pub mod workloads;

use serde_json::json;
use time::OffsetDateTime;

use crate::client::kubernetes::{self, AdminKey, refused};
use crate::client::ledger::Owner;
use crate::client::node_api::{Runner, etcd};
use crate::client::rollout::RolloutOptions;
use crate::client::rollout::session::Session;
use crate::console::{self, Console};
use crate::project::cluster_file::Cluster;
use crate::project::directory::ClusterDirectory;
use crate::project::secrets::rotation::Phase;
use crate::project::secrets::sealed::SecretsFile;
use crate::project::secrets::{Secrets, change};
use host::api::objects::Time;
use host::api::paths::KUBE_SYSTEM;
use host::api::setup_record::{self, ROTATION, TOKEN_KEY};
use host::api::upgrade::{LAST_UPGRADE, read_last_upgrade};
use host::api::write::Writer;
use model::error::{CliError, Exit};
use model::identity::{Part, fingerprint};
use model::node_api::operation::Operation;
use model::node_api::operator::Operator;
use model::pki::{self, PkiError};
use workloads::Stale;

#[derive(Clone)]
pub struct Rotator<'a> {
    pub cluster: &'a Cluster,
    pub directory: ClusterDirectory,
    pub file: &'a SecretsFile,
    pub console: Console,
    pub pace: RolloutOptions,
    /// The nodes that keep their keys.
    pub skip: &'a [String],
    pub force: bool,
    /// Set only for the rollout that replaces the pods' tokens.
    pub token_key: Option<String>,
    pub colleagues: Vec<Operator>,
}

pub fn phase(secrets: &Secrets) -> Option<Phase> {
    secrets.rotation.as_ref().map(|it| it.phase)
}

/// Whether pods must restart, because the bundle in their `kube-root-ca.crt` changes.
pub fn changes_cluster_ca(secrets: &Secrets) -> bool {
    secrets.rotation.as_ref().is_some_and(|it| it.cas.contains_key(&Part::Ca))
}

pub fn changes_token_key(secrets: &Secrets) -> bool {
    secrets.rotation.as_ref().is_some_and(|it| it.service_account.is_some())
}

/// Whether the cluster may be down, because a CA that is being renewed is not valid.
pub fn has_expired_ca(secrets: &Secrets) -> bool {
    let mut previous = secrets.rotation.iter().flat_map(|it| it.cas.values());
    phase(secrets) == Some(Phase::Trust)
        && secrets.is_renewal()
        && previous.any(|ca| !pki::check_authority(ca, OffsetDateTime::now_utc()).is_empty())
}

impl Rotator<'_> {
    pub fn session(&self, secrets: &Secrets) -> Result<Session, CliError> {
        let config = kubernetes::owner_kubeconfig(self.cluster, secrets)?;
        let kube = kubernetes::connect(&config, Some(self.cluster))?;
        Ok(Session {
            kube,
            key: AdminKey::of(config.clone()),
            config,
            console: self.console,
            durations: None,
        })
    }

    /// Changes the secrets file, unless another command has changed its keys since `seen` was read.
    pub fn save(
        &self,
        seen: &Secrets,
        change: impl FnOnce(Secrets, OffsetDateTime) -> Result<Secrets, PkiError>,
    ) -> Result<Secrets, CliError> {
        let now = OffsetDateTime::now_utc();
        let state = |it: &Secrets| (phase(it), it.identity(), it.other_fingerprints());
        change::update(self.file, now, false, |current| {
            if state(&current) != state(seen) {
                let cause = format!("another command has changed the keys in {}", self.file.path().display());
                return Err(CliError::new(
                    Exit::Failed,
                    cause,
                    "wait for that command, then repeat this one",
                ));
            }
            Ok(change(current, now)?)
        })
    }

    pub fn take_snapshot(&self, secrets: &Secrets) -> Result<(), CliError> {
        let fleet = Owner::new(self.cluster, secrets)?.fleet;
        let (node, _) = etcd::with_quorum(&fleet, None)?;
        Ok(Runner::new(&fleet, false, self.console.json).run(node, Operation::TakeSnapshot)?)
    }

    /// Continues the saved rotation to its end, or until the phase `until` has been rolled out. Returns the secrets.
    pub fn run(&self, mut secrets: Secrets, until: Option<Phase>) -> Result<Secrets, CliError> {
        while let Some(phase) = phase(&secrets) {
            self.record(&secrets, &secrets)?;
            self.console.print(format!("phase {phase}: {}", purpose(&secrets, phase)));
            self.console.event(&json!({ "version": 1, "phase": phase }));
            self.write_outputs(&secrets)?;
            if has_expired_ca(&secrets) {
                self.change_directly(&secrets)?;
            }
            if phase == Phase::Trust && !secrets.is_renewal() {
                setup_record::set(&self.session(&secrets)?.kube, ROTATION, Some(String::new()))
                    .map_err(refused)?;
            }
            // The nodes are the same in the phase `restart`, but one may have been added or reverted since.
            self.roll_out(&secrets, phase != Phase::Restart)?;
            if phase == Phase::Sign {
                self.replace_tokens(&secrets)?;
            }
            if matches!(phase, Phase::Restart | Phase::Sign) && until.is_some_and(|until| until <= phase) {
                return Ok(secrets);
            }
            match phase {
                Phase::Restart if changes_cluster_ca(&secrets) => {
                    self.restart(&secrets, &Stale::ClusterCa(secrets.server_trust()))?
                }
                Phase::Sign => self.prepare_drop(&secrets)?,
                Phase::Drop if changes_token_key(&secrets) => {
                    self.restart(&secrets, &Stale::token_secrets(&secrets))?;
                }
                _ => {}
            }
            // The ledger comes first: the file can follow it after an interruption.
            let ledger = self.record(&secrets, &secrets.clone().advanced(OffsetDateTime::now_utc())?)?;
            secrets = self.save(&secrets, |it, now| it.advanced(now)?.following(&ledger.identity, now))?;
        }
        self.write_outputs(&secrets)?;
        if let Err(error) = self.take_snapshot(&secrets) {
            console::warn(format!(
                "cannot take a snapshot: {}\n  remedy: run `kindling snapshot now`",
                error.cause()
            ));
        }
        Ok(secrets)
    }

    /// Gives the pods and the CNI plugins tokens from the key that now signs.
    ///
    /// This needs a rollout of its own, after all API servers have that key. Before Kubernetes 1.33, even the kubelet of a
    /// control plane node may request its tokens from any API server.
    fn replace_tokens(&self, secrets: &Secrets) -> Result<(), CliError> {
        let Some(other) = secrets.rotation.as_ref().and_then(|it| it.service_account.as_ref()) else {
            return Ok(());
        };
        let [own, other] =
            [&secrets.service_account, other].map(|it| fingerprint(&it.public).unwrap_or_default());
        let (change, kube) = (format!("{own} after {other}"), self.session(secrets)?.kube);
        self.console.print("the kubelets restart, and replace the tokens of their pods");
        Self { token_key: Some(change.clone()), ..self.clone() }.roll_out(secrets, false)?;
        let recorded = setup_record::read(&kube).map_err(refused)?.remove(TOKEN_KEY);
        let since = match recorded.and_then(|it| it.strip_prefix(&change)?.strip_prefix(" at ")?.parse().ok())
        {
            Some(since) => since,
            None => {
                let now = Time(kube.clock().map_err(refused)?);
                setup_record::set(&kube, TOKEN_KEY, Some(format!("{change} at {now}"))).map_err(refused)?;
                now
            }
        };
        self.restart(secrets, &Stale::CniToken(Some(since)))
    }

    fn prepare_drop(&self, secrets: &Secrets) -> Result<(), CliError> {
        let Session { kube, key, .. } = self.session(secrets)?;
        // A rollback verifies the signature of the last upgrade's plan.
        let last = read_last_upgrade(&kube).map_err(refused)?;
        if let Some(last) = last.filter(|it| it.stored_plan.verify(key.verifier()).is_ok()) {
            let signed = key.sign_plan(&last.upgrade_spec.plan)?;
            kube.patch_config_map(KUBE_SYSTEM, LAST_UPGRADE, &signed.patch()).map_err(refused)?;
        }
        if changes_token_key(secrets) {
            self.await_tokens(secrets)?;
        }
        Ok(())
    }
}

pub fn purpose(secrets: &Secrets, phase: Phase) -> String {
    let is_reverted = secrets.rotation.as_ref().is_some_and(|it| it.is_reverted);
    let [kept, dropped] = if is_reverted { ["previous", "new"] } else { ["new", "previous"] };
    match phase {
        Phase::Trust if secrets.is_renewal() => "the nodes receive the renewed CA certificates".into(),
        Phase::Trust => "the nodes trust the previous and the new keys".into(),
        Phase::Restart if changes_cluster_ca(secrets) => {
            "the pods that have loaded the cluster CA restart".into()
        }
        Phase::Restart => "no pod needs a restart".into(),
        Phase::Sign => format!("the {kept} keys sign all certificates and tokens"),
        Phase::Drop => format!("the nodes refuse the {dropped} keys"),
    }
}

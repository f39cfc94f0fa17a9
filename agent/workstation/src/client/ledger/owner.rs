//! Exchanges the whole ledger with the control plane nodes, which only the holder of the secrets file can do.

use super::control_planes;
use crate::client::node_api::Cause;
use crate::client::node_api::results::successes;
use crate::client::node_api::{Fleet, NodeError};
use crate::project::cluster_file::Cluster;
use crate::project::secrets::Secrets;
use model::error::{CliError, Diagnostic, Exit};
use model::identity::Part;
use model::ledger::Ledger;
use model::ledger::sealed::Sealed;
use model::node_api::Id;
use model::node_api::call::Call;
use model::node_api::operator::Access;
use model::node_api::operator::Operator;
use model::role::types::PrivateKey;

/// A client with the role `owner`.
pub struct Owner {
    pub fleet: Fleet,
    ca_key: PrivateKey,
    /// During a rotation, the CA key that some nodes may have instead.
    other_key: Option<PrivateKey>,
}

/// Why no control plane node has exchanged the ledger.
#[derive(Debug, thiserror::Error)]
#[error("cannot read the cluster's ledger: {cause}")]
pub struct NoLedger {
    cause: String,
    remedy: String,
}

impl Diagnostic for NoLedger {
    fn remedy(&self) -> Option<String> {
        Some(self.remedy.clone())
    }

    fn exit(&self) -> Exit {
        Exit::Failed
    }
}

impl Owner {
    pub fn new(cluster: &Cluster, secrets: &Secrets) -> Result<Self, CliError> {
        let name = Access::Owner.name().parse().expect("the name is valid");
        let credential = secrets.credential(&Operator::new(name, Access::Owner, Id::random()?))?;
        let credential = credential.ok_or_else(|| {
            CliError::new(
                Exit::Config,
                "the secrets file has no keys for the node API",
                "run `kindling secrets add-node-api`",
            )
        })?;
        let fleet = Fleet::new(cluster.clone(), &credential).expect("a new credential is valid");
        let other_key = secrets.rotation.as_ref().and_then(|it| Some(it.cas.get(&Part::Ca)?.key.clone()));
        Ok(Self { fleet, ca_key: secrets.ca.key.clone(), other_key })
    }

    pub fn read(&self) -> Result<Ledger, NoLedger> {
        self.exchange(&Ledger::default())
    }

    /// Merges `additions` into the ledger of each reachable control plane node, and returns the union of the results.
    /// One node is enough, because the others copy from it.
    pub fn exchange(&self, additions: &Ledger) -> Result<Ledger, NoLedger> {
        let results = self.fleet.each(&control_planes(&self.fleet), |node| {
            let failed = |error: model::ledger::sealed::SealError| {
                NodeError::failed(node, error.to_string(), "use this cluster's secrets file")
            };
            let exchange = |key| {
                let call = Call::MergeLedger(Sealed::new(additions, key).map_err(failed)?);
                self.fleet.call::<Sealed>(node, &call)?.open(key).map_err(failed)
            };
            exchange(&self.ca_key).or_else(|error| match &self.other_key {
                Some(key) if error.reason == Cause::Failed => exchange(key),
                _ => Err(error),
            })
        });
        let merged = successes(&results).map(|(_, it)| it.clone()).reduce(|mut all, other| {
            all.merge(other);
            all
        });
        merged.ok_or_else(|| {
            let error =
                results.iter().filter_map(|(_, it)| it.as_ref().err()).min_by_key(|it| it.is_unanswered());
            let error = error.expect("a cluster has a control plane node");
            NoLedger { cause: error.to_string(), remedy: error.remedy.clone() }
        })
    }
}

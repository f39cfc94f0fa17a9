//! Signs orders for the nodes with the client key in the operator's kubeconfig.

use time::OffsetDateTime;

use host::api::kubeconfig::Kubeconfig;
use host::api::upgrade::StoredPlan;
use host::error::StepError;
use model::order::{Kind, Signer, SnapshotRequest, Verifier};
use model::upgrade::Plan;

pub struct AdminKey {
    signer: Signer,
    /// The cluster CA's certificate.
    ca: String,
}

impl AdminKey {
    pub fn of(config: Kubeconfig) -> Self {
        Self { signer: Signer { certificate: config.certificate, key: config.key }, ca: config.ca }
    }

    /// Returns a verifier that also accepts expired certificates.
    pub fn verifier(&self) -> Verifier<'_> {
        Verifier { ca: &self.ca, now: None }
    }

    /// Checks that the nodes will accept the orders that this key signs.
    pub fn check(&self) -> Result<(), StepError> {
        let signature = self.signer.sign(Kind::Plan, "").map_err(unusable)?;
        let verified = self.verifier().verify(Kind::Plan, "", Some(&signature));
        verified.map_err(|invalid| unusable(format!("the nodes reject an order that {invalid}")))
    }

    pub fn sign_plan(&self, plan: &Plan) -> Result<StoredPlan, StepError> {
        self.check()?;
        StoredPlan::signed(plan, &self.signer).map_err(unusable)
    }

    /// Returns the annotation value that requests a snapshot from `node`.
    pub fn snapshot_request(&self, node: &str) -> Result<String, StepError> {
        self.check()?;
        let now = OffsetDateTime::now_utc().unix_timestamp().try_into().unwrap_or(0);
        SnapshotRequest::annotation(&self.signer, node, now).map_err(unusable)
    }
}

fn unusable(cause: impl std::fmt::Display) -> StepError {
    StepError::permanent(
        format!("cannot use the kubeconfig's client certificate: {cause}"),
        "pass this cluster's admin kubeconfig with --kubeconfig; `kindling render` writes it to seeds/admin.conf",
    )
}

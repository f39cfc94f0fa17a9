//! Signs orders for the nodes with the client key in the operator's kubeconfig.

use time::OffsetDateTime;

use crate::project::secrets::Secrets;
use host::api::kubeconfig::Kubeconfig;
use host::api::upgrade::StoredPlan;
use host::error::StepError;
use model::order::{Kind, Signer, SnapshotRequest, Verifier};
use model::pki;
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

    /// A named operator's certificate cannot sign orders. If the operator has the secrets, a new admin certificate does.
    pub fn use_secrets_if_needed(&mut self, secrets: impl FnOnce() -> Option<Secrets>) {
        let secrets = self.check().is_err().then(secrets).flatten();
        if let Some(admin) = secrets.and_then(|it| pki::admin(it.client_ca(), OffsetDateTime::now_utc()).ok())
        {
            self.signer = admin.into();
        }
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
        "run the command in a directory with this cluster's secrets file, and set KINDLING_AGE_IDENTITY if that file is encrypted. Otherwise, pass the admin kubeconfig with --kubeconfig; `kindling render` writes it to seeds/admin.conf",
    )
}

//! Derives the operators' permissions in Kubernetes, and the list of revoked credentials, from the ledger.

use crate::system::api::api_error;
use crate::system::ledger::store;
use host::api::admin_client::{AdminClient, administrator_pair};
use host::api::{operators, revocations, status_access};
use host::error::StepError;
use model::ledger::Ledger;
use model::role::{ControlPlaneRole, NodeSpec};

pub fn reconcile(
    client: &AdminClient<'_>,
    spec: &NodeSpec,
    role: &ControlPlaneRole,
    ledger: &Ledger,
) -> Result<(), StepError> {
    let (bindings, published) = (
        operators::bindings(client).map_err(api_error)?,
        revocations::read(client, &spec.ca).map_err(api_error)?,
    );
    // etcd may have what the ledger lacks: after an upgrade from a release without a ledger, or a restore on new disks.
    let import = |ledger: &mut Ledger| {
        ledger.revoked.extend(published.iter().cloned());
        operators::import(ledger, &bindings);
    };
    let mut merged = ledger.clone();
    import(&mut merged);
    if merged != *ledger {
        merged = store::update(client.host(), |stored| import(&mut stored.ledger))?.ledger;
    }

    let revoked = &merged.revoked;
    // The list is published last, so it also records that the revoked users have been removed from all bindings.
    if !revoked.is_subset(&published) || bindings.iter().any(|it| revoked.contains(&it.id)) {
        for name in operators::unbind(client, &|id| revoked.contains(id)).map_err(api_error)? {
            log::info!("removed a revoked user from {name}");
        }
        let signer = administrator_pair(client.host(), spec, role)?.into();
        revocations::publish(client, revoked, &signer).map_err(api_error)?;
    }
    for change in operators::restore_bindings(client, &merged, &bindings).map_err(api_error)? {
        log::info!("{change}");
    }
    status_access::reconcile(client).map_err(api_error)
}

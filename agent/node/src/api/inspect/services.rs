//! Lists the systemd units that Kindling manages, and all failed units.

use crate::system::health::units;
use host::Host;
use host::error::StepError;
use model::health::Unit;
use model::node_api::views::Service;

pub fn list(host: &dyn Host) -> Result<Vec<Service>, StepError> {
    let service = |Unit { name, enabled, state, detail, restarts, .. }| Service {
        unit: name,
        enabled,
        state,
        detail,
        restarts,
    };
    Ok(units::list(host, None)?.into_iter().map(service).collect())
}

//! The node API: lets an operator inspect and change this node without a shell.
//!
//! [`gate`] authenticates, authorizes and limits each request, and [`routes`] serves it. The service only reads. A change
//! runs in a separate systemd unit ([`operations`]).

pub mod comparison;
pub mod gate;
pub mod inspect;
mod logs;
mod metrics;
pub mod operations;
pub mod routes;
pub mod settings;
mod uploads;

use crate::system::identity;
use host::Host;
use host::error::StepError;
use host::role_file::{complete, load};
use model::paths::{ACCEPTED_ROLE_FILE, ROLE_FILE};
use model::role::{Mask, NodeSpec, emulated};

/// Loads the node's configuration. If the seed's role file is invalid, uses the last one that was applied.
fn load_spec(host: &dyn Host) -> Result<NodeSpec, StepError> {
    let (mut spec, _) = load(ROLE_FILE.as_ref(), host)
        .or_else(|_| load(ACCEPTED_ROLE_FILE.as_ref(), host))
        .map_err(|_| {
        StepError::permanent(
            "this node has no valid role file",
            "run `kindling render --node NODE`, and boot the node with the new seed",
        )
    })?;
    // A missing key fails only the calls that need it.
    complete(&mut spec, host);
    Ok(emulated::suit(identity::accepted(host, spec)?, host::emulated::here()))
}

fn mask_of(spec: &Result<NodeSpec, StepError>) -> Mask {
    spec.as_ref().map(Mask::of).unwrap_or_default()
}

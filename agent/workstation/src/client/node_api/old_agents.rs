//! Recognizes the nodes whose agent predates configuration changes and rolling reboots.

use super::{Cause, NodeError};
use crate::project::cluster_file::Node;
use host::api::objects;
use model::error::Exit;
use model::image::{SIGNING_ANNOTATION, VERSION_LABEL};

/// Rewords the error of a call that an older agent does not support. Released agents have no node API at all.
pub fn explain(node: &Node, live: Option<&objects::Node>, error: NodeError) -> NodeError {
    let is_released = error.is_unreachable() && live.is_some_and(|it| it.is_ready() && !signs_orders(it));
    if error.reason != Cause::Unsupported && !is_released {
        return error;
    }
    NodeError::new(
        node,
        Cause::Unsupported,
        "the node's agent is too old for this command",
        "run `kindling upgrade SOURCE` with a current image first",
    )
}

/// Returns the exit code of a command that could not query all nodes.
pub fn exit_for<'e>(errors: impl IntoIterator<Item = &'e NodeError>) -> Option<Exit> {
    let is_too_old = errors.into_iter().map(|error| error.reason == Cause::Unsupported).max()?;
    Some(if is_too_old { Exit::Config } else { Exit::Failed })
}

/// Whether the node's agent signs and verifies orders. The agent of release 0.2.0 does not.
pub fn signs_orders(node: &objects::Node) -> bool {
    let version = node.metadata.labels.get(VERSION_LABEL);
    version.is_some() && node.metadata.annotations.get(SIGNING_ANNOTATION) == version
}

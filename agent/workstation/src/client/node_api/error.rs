//! Defines why a call to one node failed.

use serde::Serialize;

use crate::project::cluster_file::Node;
use host::route::Failure;
use model::error::{Diagnostic, Exit};
use model::text::hidden::shown;

/// Scripts match on these values, so they must not be renamed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    Unreachable,
    /// The proxy or the local cluster has failed, so the node's state is unknown.
    NoRoute,
    /// The node's certificate was rejected.
    Untrusted,
    /// The credential was revoked, or has the wrong role.
    Denied,
    /// The node is at its limit of concurrent requests.
    Busy,
    /// The node's agent is too old for the call.
    Unsupported,
    Failed,
    /// The command stopped at an earlier node.
    Skipped,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, thiserror::Error)]
#[error("{node}: {cause}")]
pub struct NodeError {
    #[serde(skip)]
    pub node: String,
    pub reason: Cause,
    pub cause: String,
    pub remedy: String,
}

impl NodeError {
    /// The texts may come from the node, so each is limited to one line. `NODE` in the remedy becomes the node's name.
    pub fn new(node: &Node, reason: Cause, cause: impl AsRef<str>, remedy: impl AsRef<str>) -> Self {
        let remedy = shown(remedy.as_ref()).replace(" NODE", &format!(" {}", node.name));
        Self { node: node.name.to_string(), reason, cause: shown(cause.as_ref()), remedy }
    }

    pub fn failed(node: &Node, cause: impl AsRef<str>, remedy: impl AsRef<str>) -> Self {
        Self::new(node, Cause::Failed, cause, remedy)
    }

    /// Whether an operator or a later repair has cancelled the operation.
    pub fn is_cancelled(&self) -> bool {
        self.cause.starts_with(model::node_api::operation::CANCELLED)
    }

    /// `cause` words the reason for a node that does not respond.
    pub fn unreachable(
        node: &Node,
        failure: Failure,
        cause: impl FnOnce(&str) -> String,
        remedy: &str,
    ) -> Self {
        match failure {
            Failure::Target(reason) => Self::new(node, Cause::Unreachable, cause(&reason), remedy),
            Failure::Route(error) => Self::new(node, Cause::NoRoute, error.cause, error.remedy),
        }
    }

    /// Whether the call may have reached the node, and no response has arrived.
    pub fn is_unanswered(&self) -> bool {
        matches!(self.reason, Cause::Unreachable | Cause::NoRoute)
    }

    /// Whether the node itself is down or cut off.
    pub fn is_unreachable(&self) -> bool {
        self.reason == Cause::Unreachable
    }
}

impl Diagnostic for NodeError {
    fn remedy(&self) -> Option<String> {
        Some(self.remedy.clone())
    }

    fn exit(&self) -> Exit {
        Exit::Failed
    }
}

//! Labels the Node with the version of its node image, and annotates it with the image's dm-verity root hash.

use std::time::Duration;

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::bootstrap::requests::patiently;
use crate::system::api::kubelet;
use host::api::objects::{MetadataPatch, Node, Patch};
use host::api::read::parse;
use host::error::StepError;
use host::kube::{Method, Request};
use host::retry::Reason;
use model::image::{Image, ROOT_ANNOTATION, VERSION_LABEL};

/// Reads this node's Node object, or patches it. It uses the kubelet's credentials, which may change no other Node
/// (<https://kubernetes.io/docs/reference/access-authn-authz/admission-controllers/#noderestriction>).
pub(super) fn own_node(cx: &mut Context<'_>, patch: Option<MetadataPatch>) -> Result<Node, StepError> {
    let (host, spec) = (cx.host, cx.spec);
    let path = format!("/api/v1/nodes/{}", spec.name);
    let body = patch.map(|metadata| Patch { metadata, ..Patch::default() }.body());
    let method = if body.is_some() { Method::Patch } else { Method::Get };
    let attempt = || -> Result<Node, Reason> {
        let (server, credentials) = kubelet(host, spec)?;
        let request = Request { method, path: &path, body: body.as_ref() };
        let answer = host.request(&server, &credentials, &request, Duration::from_secs(10));
        Ok(answer.and_then(|text| parse(&path, &text))?)
    };
    patiently(
        cx,
        "check that this node can reach the endpoint; with a shell on the node: `journalctl -b -u kubelet`",
        attempt,
    )
}

#[derive(Debug, Clone, PartialEq)]
pub struct NodeImage(pub Image);

impl Reconcile for NodeImage {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        let node = own_node(cx, None)?.metadata;
        let same = node.labels.get(VERSION_LABEL) == Some(&self.0.version)
            && node.annotations.get(ROOT_ANNOTATION) == self.0.root_hash.as_ref();
        Ok(if same {
            CheckResult::matches()
        } else {
            CheckResult::Differs(format!(
                "the Node's image label or root hash annotation does not match image {}",
                self.0.version
            ))
        })
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let metadata = MetadataPatch {
            labels: [(VERSION_LABEL.to_owned(), Some(self.0.version.clone()))].into(),
            // `None` removes the previous image's hash.
            annotations: [(ROOT_ANNOTATION.to_owned(), self.0.root_hash.clone())].into(),
            ..MetadataPatch::default()
        };
        own_node(cx, Some(metadata))?;
        Ok(Some(self.0.version.clone()))
    }
}

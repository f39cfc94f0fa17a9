//! Labels the Node with the version of its node image, and annotates it with the image's dm-verity root hash.

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::bootstrap::requests::retry_api;
use crate::system::api::as_kubelet;
use host::api::bootstrap_token::TOKEN_ANNOTATION;
use host::api::objects::{MetadataPatch, Node, Patch};
use host::api::read::Reader;
use host::api::write::Writer;
use host::error::StepError;
use host::retry::Reason;
use model::image::{Image, KEEPS_PODS_ANNOTATION, ROOT_ANNOTATION, SIGNING_ANNOTATION, VERSION_LABEL};

const REMEDY: &str = "check that this node can reach the control plane endpoint. To read the kubelet log, run `kindling node logs NODE --unit kubelet`";

/// Reads this node's Node object with the kubelet's credentials.
pub(super) fn own_node(cx: &mut Context<'_>) -> Result<Node, StepError> {
    let (host, spec) = (cx.host, cx.spec);
    retry_api(cx, REMEDY, || Ok::<_, Reason>(as_kubelet(host, spec)?.node(spec.name.as_str())?))
}

/// Patches this Node's metadata with the kubelet's credentials. A kubelet may modify only its own Node
/// (<https://kubernetes.io/docs/reference/access-authn-authz/admission-controllers/#noderestriction>).
pub(super) fn patch_own_node(cx: &mut Context<'_>, patch: &Patch) -> Result<(), StepError> {
    let (host, spec) = (cx.host, cx.spec);
    retry_api(cx, REMEDY, || {
        Ok::<_, Reason>(as_kubelet(host, spec)?.patch_node_metadata(spec.name.as_str(), patch)?)
    })
}

/// The ID lets the controller delete the token. A scrubbed role file no longer has it.
fn token_id(cx: &Context<'_>) -> Option<String> {
    cx.spec.kubernetes().filter(|_| !cx.spec.scrubbed).map(|it| it.token.id().to_owned())
}

#[derive(Debug, Clone, PartialEq)]
pub struct NodeImage(pub Image);

impl Reconcile for NodeImage {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        let node = own_node(cx)?.metadata;
        let same = node.labels.get(VERSION_LABEL) == Some(&self.0.version)
            && node.annotations.get(SIGNING_ANNOTATION) == Some(&self.0.version)
            && node.annotations.get(KEEPS_PODS_ANNOTATION) == Some(&self.0.version)
            && node.annotations.get(ROOT_ANNOTATION) == self.0.root_hash.as_ref()
            && token_id(cx).is_none_or(|id| node.annotations.get(TOKEN_ANNOTATION) == Some(&id));
        Ok(if same {
            CheckResult::matches()
        } else {
            CheckResult::Differs(format!(
                "the Node's image version label or dm-verity root hash annotation does not match node image {}",
                self.0.version
            ))
        })
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let mut metadata = MetadataPatch {
            labels: [(VERSION_LABEL.to_owned(), Some(self.0.version.clone()))].into(),
            annotations: [
                // `None` removes the previous image's hash.
                (ROOT_ANNOTATION.to_owned(), self.0.root_hash.clone()),
                (SIGNING_ANNOTATION.to_owned(), Some(self.0.version.clone())),
                (KEEPS_PODS_ANNOTATION.to_owned(), Some(self.0.version.clone())),
            ]
            .into(),
            ..MetadataPatch::default()
        };
        metadata.annotations.extend(token_id(cx).map(|id| (TOKEN_ANNOTATION.to_owned(), Some(id))));
        patch_own_node(cx, &metadata.into())?;
        Ok(Some(self.0.version.clone()))
    }
}

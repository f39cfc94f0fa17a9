//! Annotates a control plane Node with its CRI socket. Before Kubernetes 1.34, `kubeadm upgrade` needs this annotation.
//!
//! `kubeadm init` adds the annotation in its upload-config phase. Only one of the nodes that bootstrap the cluster
//! runs that phase, so the other nodes need this step.

use super::node_image::{own_node, patch_own_node};
use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use host::api::objects::Patch;
use host::error::StepError;
use model::cri_socket::ANNOTATION;

#[derive(Debug, Clone, PartialEq)]
pub struct CriSocket(pub &'static str);

impl Reconcile for CriSocket {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        Ok(if own_node(cx)?.metadata.annotations.contains_key(ANNOTATION) {
            CheckResult::matches()
        } else {
            CheckResult::Differs(format!("the Node has no annotation {ANNOTATION}"))
        })
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let patch = Patch::annotations([(ANNOTATION.to_owned(), Some(self.0.to_owned()))]);
        patch_own_node(cx, &patch).map(|()| None)
    }
}

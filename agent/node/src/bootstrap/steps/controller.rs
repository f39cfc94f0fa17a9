//! Waits for the work of kindling-controller.service, until the step has succeeded once.

use super::dns::own_api_first;
use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::bootstrap::requests::retry_api;
use host::api::setup_record::{self, MANIFEST, MANIFEST_ERROR};
use host::error::StepError;
use host::retry::Reason;
use host::{Host, exists, readable_text};
use model::paths::{KUBELET_CONFIG, KUBELET_SERVING_CERTIFICATE};

#[derive(Debug, Clone, PartialEq)]
pub enum ControllerResult {
    KubeletCertificate,
    /// The names of the manifests.
    Manifests(Vec<String>),
}

/// Fails if the kubelet has requested a serving certificate, and has not received it.
pub fn check_kubelet_certificate(host: &dyn Host) -> Result<(), Reason> {
    let is_requested =
        readable_text(host, KUBELET_CONFIG).is_some_and(|text| text.contains("serverTLSBootstrap: true"));
    if is_requested && !exists(host, KUBELET_SERVING_CERTIFICATE).unwrap_or(false) {
        return Err(Reason::new(
            "the kubelet's serving certificate has not been issued",
            "run `kindling node logs --role control-plane --unit kindling-controller` for the cause",
        ));
    }
    Ok(())
}

impl Reconcile for ControllerResult {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        // A cause outside this node must not fail a later boot, which could roll back the image.
        Ok(if cx.completed || cx.spec.scrubbed {
            CheckResult::matches()
        } else {
            CheckResult::Differs("not checked yet".into())
        })
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let host = cx.host;
        let Self::Manifests(names) = self else {
            return retry_api(cx, "", || check_kubelet_certificate(host)).map(|()| None);
        };
        let client = own_api_first(cx)?;
        retry_api(cx, "correct the manifest, and run `kindling apply --direct NODE`", || {
            let mut record = setup_record::read(&client)?;
            let Some(name) = names.iter().find(|name| !record.contains_key(&format!("{MANIFEST}{name}")))
            else {
                return Ok(None);
            };
            let error = record.remove(&format!("{MANIFEST_ERROR}{name}"));
            Err(Reason::from(error.unwrap_or_else(|| format!("the manifest {name} has not been applied"))))
        })
    }

    fn only_waits(&self) -> bool {
        true
    }
}

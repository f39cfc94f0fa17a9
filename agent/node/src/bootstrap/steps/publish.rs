//! Adds this control plane node to the `kube-public/kindling-endpoints` ConfigMap once the node is Ready.
//!
//! The API server proxies (HAProxy or nginx) read that ConfigMap to find the API servers. See
//! [`host::api::control_planes`].

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::bootstrap::requests::{admin_client, retry_api};
use host::api::control_planes;
use host::error::StepError;

const REMEDY: &str = "run `kubectl -n kube-public get configmap kindling-endpoints -o yaml` to check which API servers are listed for the load balancers";

#[derive(Debug, Clone, PartialEq)]
pub struct Publish;

impl Reconcile for Publish {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        let (name, address) = (cx.spec.name.clone(), cx.spec.address());
        let client = admin_client(cx)?;
        let list = retry_api(cx, REMEDY, || control_planes::list(&client))?;
        Ok(if list.get(&name) == Some(&address) {
            CheckResult::matches()
        } else {
            CheckResult::Differs(format!("{name} is not in kube-public/kindling-endpoints"))
        })
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let (name, address) = (cx.spec.name.clone(), cx.spec.address());
        let client = admin_client(cx)?;
        retry_api(cx, REMEDY, || control_planes::set(&client, &name, Some(address)))?;
        Ok(None)
    }
}

//! The entry of a Ready control plane in the list that load balancers read ([`host::api::control_planes`]).

use crate::bootstrap::reconcile::{Context, Found, Work};
use crate::bootstrap::requests::{admin_client, patiently};
use host::api::control_planes;
use host::error::StepError;

const REMEDY: &str =
    "`kubectl -n kube-public get configmap kindling-endpoints` shows what the load balancers read";

#[derive(Debug, Clone, PartialEq)]
pub struct Publish;

impl Work for Publish {
    fn look(&self, cx: &mut Context<'_>) -> Result<Found, StepError> {
        let (name, address) = (cx.spec.name.clone(), cx.spec.address());
        let client = admin_client(cx)?;
        let list = patiently(cx, REMEDY, || control_planes::list(&client))?;
        Ok(if list.get(&name) == Some(&address) {
            Found::matches()
        } else {
            Found::Differs(format!("{name} is not in kube-public/kindling-endpoints"))
        })
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let (name, address) = (cx.spec.name.clone(), cx.spec.address());
        let client = admin_client(cx)?;
        patiently(cx, REMEDY, || control_planes::set(&client, &name, Some(address)))?;
        Ok(None)
    }
}

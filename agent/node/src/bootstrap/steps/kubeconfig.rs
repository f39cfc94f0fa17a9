//! Copies the admin kubeconfig to root's default kubeconfig path.

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::kubeconfig::copy;
use host::error::StepError;
use host::{exists, read_text};
use model::paths::{ADMIN_CONF, ROOT_KUBECONFIG};

#[derive(Debug, Clone, PartialEq)]
pub struct Kubeconfig;

impl Reconcile for Kubeconfig {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        let admin = read_text(cx.host, ADMIN_CONF)?;
        let root = read_text(cx.host, ROOT_KUBECONFIG)?;
        Ok(if admin.is_some() && admin == root {
            CheckResult::matches()
        } else {
            CheckResult::Differs(ROOT_KUBECONFIG.into())
        })
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        if !exists(cx.host, ADMIN_CONF)? {
            return Err(StepError::transient(
                format!("{ADMIN_CONF} is missing"),
                "wait for the automatic retry. If the error persists, replace the node's disk with a fresh copy of the node image, and boot the node with a seed from `kindling render --node NODE`. If this is the only control plane node, first run `kindling snapshot fetch`, and restore that snapshot afterwards",
            ));
        }
        copy(cx.host).map(|()| None)
    }
}

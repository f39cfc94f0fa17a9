//! Sets the node's host name and persists it across reboots.

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::files;
use host::error::StepError;
use host::{exists, read_text};
use model::file_spec::FileSpec;
use model::paths::{HOSTNAME, KUBELET_CONF};
use model::role::types::DnsName;

#[derive(Debug, Clone, PartialEq)]
pub struct Hostname(pub DnsName);

impl Reconcile for Hostname {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        let name = self.0.as_str();
        let stored = read_text(cx.host, HOSTNAME)?.unwrap_or_default();
        let running = cx.host.hostname();
        Ok(if stored.trim() == name && running == name {
            CheckResult::matches()
        } else {
            CheckResult::Differs(format!(
                "the host name is `{running}` and {HOSTNAME} contains `{}`",
                stored.trim()
            ))
        })
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let name = self.0.as_str();
        // A Node cannot be renamed: under a different host name, the kubelet would register a second Node.
        let joined = exists(cx.host, KUBELET_CONF)?;
        let running = cx.host.hostname();
        if joined && cx.completed && running != name {
            (cx.working)(&format!(
                "restoring the configured host name, because the host name was changed to `{running}`"
            ));
        }
        files::write(cx.host, &FileSpec::public(HOSTNAME, format!("{name}\n")))?;
        cx.host.set_hostname(name).map_err(|error| {
            StepError::transient(format!("cannot set the host name: {error}"), "run the agent as root")
        })?;
        Ok(None)
    }
}

//! Sets the node's time zone.

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use host::error::StepError;
use host::{Command, exists};
use model::paths::LOCALTIME;

#[derive(Debug, Clone, PartialEq)]
pub struct Timezone(pub String);

impl Reconcile for Timezone {
    /// Checks that /etc/localtime links to the configured time zone.
    ///
    /// The check runs `readlink`, because the `Host` trait has no method that reads a symlink's target.
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        let link = cx.host.run(&Command::query("readlink", [LOCALTIME]));
        let target = link.map(|output| output.stdout).unwrap_or_default();
        Ok(if target.trim().ends_with(&format!("zoneinfo/{}", self.0)) {
            CheckResult::matches()
        } else {
            CheckResult::Differs(format!("{LOCALTIME} links to `{}`", target.trim()))
        })
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let zone = &self.0;
        let source = format!("/usr/share/zoneinfo/{zone}");
        if zone.contains("..") || !exists(cx.host, &source)? {
            return Err(StepError::permanent(
                format!("unknown time zone `{zone}`"),
                "set a valid time zone, such as Asia/Shanghai, in cluster.toml. Then run `kindling render` and boot the node with the new seed. The valid names are those of the IANA time zone database",
            ));
        }
        cx.host.run(&Command::new("ln", ["-sfn", &source, LOCALTIME]))?;
        Ok(None)
    }
}

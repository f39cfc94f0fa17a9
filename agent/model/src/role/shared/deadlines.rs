//! How long a machine waits.

#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::Serialize;

use crate::text::input::Section;

/// The longest deadline in seconds: a day.
pub const LONGEST_DEADLINE: u64 = 86_400;

/// How long a machine waits, in seconds. After a deadline the agent fails, and systemd starts it again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(default, deny_unknown_fields))]
pub struct Deadlines {
    /// The wait for the API before a join.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = LONGEST_DEADLINE), example = 1800))]
    pub cluster: u64,
    /// The time for one kubeadm command.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = LONGEST_DEADLINE), example = 900))]
    pub kubeadm: u64,
    /// The wait until the machine's Node is Ready, and on control planes that form the cluster for its DNS.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = LONGEST_DEADLINE), example = 900))]
    pub ready: u64,
}

impl Default for Deadlines {
    fn default() -> Self {
        Self { cluster: 1800, kubeadm: 900, ready: 900 }
    }
}

/// The least time for kubeadm to report its own errors, in seconds: it waits four minutes for the API server to
/// answer and, from 1.36.1 on, as long again for the other components.
const PATIENT_KUBEADM: u64 = 480;

impl Deadlines {
    pub fn read(root: &mut Section<'_, '_>) -> Self {
        root.section("deadlines").map_or_else(Self::default, read)
    }
}

fn read(mut s: Section<'_, '_>) -> Deadlines {
    let default = Deadlines::default();
    let mut seconds = |key: &str, default: u64| {
        let value = s.optional(key, "write seconds").unwrap_or(default);
        let remedy = format!("write seconds; the default is {default}");
        match value {
            0 => s.error(key, "0 seconds leave no time at all", remedy),
            1..=LONGEST_DEADLINE => {}
            _ => s.error(key, "is more than a day", remedy),
        }
        // A lenient reader continues with this value.
        value.clamp(1, LONGEST_DEADLINE)
    };
    let deadlines = Deadlines {
        cluster: seconds("cluster", default.cluster),
        kubeadm: seconds("kubeadm", default.kubeadm),
        ready: seconds("ready", default.ready),
    };
    if (1..PATIENT_KUBEADM).contains(&deadlines.kubeadm) {
        s.warning(
            "kubeadm",
            format!("{} s may end before kubeadm itself gives up on a component that does not come up, and says which", deadlines.kubeadm),
            format!("write {PATIENT_KUBEADM} or more; the default is {}", default.kubeadm),
        );
    }
    s.finish();
    deadlines
}

//! The agent's timeouts.

#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::Serialize;

use crate::text::input::Section;

/// The longest deadline in seconds: a day.
pub const LONGEST_DEADLINE: u64 = 86_400;

/// Timeouts, in seconds. If a timeout expires, the agent fails and systemd restarts it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(default, deny_unknown_fields))]
pub struct Deadlines {
    /// How long to wait for the API server before joining the cluster.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = LONGEST_DEADLINE), example = 1800))]
    pub cluster: u64,
    /// The timeout for each kubeadm command.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = LONGEST_DEADLINE), example = 900))]
    pub kubeadm: u64,
    /// How long to wait for the Node to become Ready. Control plane nodes that bootstrap the cluster also use this
    /// timeout to wait for cluster DNS.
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
        let value = s.optional(key, "use a number of seconds").unwrap_or(default);
        let remedy = format!("use a number of seconds; the default is {default}");
        match value {
            0 => s.error(key, "must be at least 1 second", remedy),
            1..=LONGEST_DEADLINE => {}
            _ => s.error(key, "exceeds the maximum of one day", remedy),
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
            format!(
                "a timeout of {} s may expire before kubeadm can report which component failed to start",
                deadlines.kubeadm
            ),
            format!("use {PATIENT_KUBEADM} or more; the default is {}", default.kubeadm),
        );
    }
    s.finish();
    deadlines
}

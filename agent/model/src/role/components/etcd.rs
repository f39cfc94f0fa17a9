//! Flags of etcd, for the etcd version that kubeadm starts.

use std::collections::BTreeMap;

use super::gates;
use super::known::{Told, etcd_minor, known, names};
use crate::role::types::{KubernetesVersion, NEWEST_MINOR};
use crate::text::suggest::hint;

/// Flags of etcd that came with 3.6, most of them for the same name with `experimental-`
/// (<https://etcd.io/docs/v3.6/upgrades/upgrade_3_6/>).
const NEW_3_6: &[&str] = &[
    "bootstrap-defrag-threshold-megabytes",
    "compact-hash-check-time",
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "corrupt-check-time",
    "distributed-tracing-address",
    "distributed-tracing-instance-id",
    "distributed-tracing-sampling-rate",
    "distributed-tracing-service-name",
    "downgrade-check-time",
    "enable-distributed-tracing",
    "feature-gates",
    "memory-mlock",
    "peer-skip-client-san-verification",
    "snapshot-catchup-entries",
    "warning-apply-duration",
    "watch-progress-notify-interval",
];

/// Flags of the version 2 API, which 3.6 no longer has.
const GONE_3_6: &[&str] = &[
    "enable-v2",
    "experimental-enable-v2v3",
    "proxy",
    "proxy-dial-timeout",
    "proxy-failure-wait",
    "proxy-read-timeout",
    "proxy-refresh-interval",
    "proxy-write-timeout",
];

/// Flags that became feature gates (`ExperimentalFlagToFeatureMap` of etcd 3.6's server/features).
const GATES: &[(&str, &str)] = &[
    ("experimental-compact-hash-check-enabled", "CompactHashCheck"),
    ("experimental-enable-lease-checkpoint", "LeaseCheckpoint"),
    ("experimental-enable-lease-checkpoint-persist", "LeaseCheckpointPersist"),
    ("experimental-initial-corrupt-check", "InitialCorruptCheck"),
    ("experimental-stop-grpc-service-on-defrag", "StopGRPCServiceOnDefrag"),
    ("experimental-txn-mode-write-with-shared-buffer", "TxnModeWriteWithSharedBuffer"),
];

/// Flags that kubeadm gives an etcd from 3.6 on (kubeadm's cmd/kubeadm/app/phases/etcd/local.go). The operator's own
/// value of such a flag takes its place.
const KUBEADMS: &[(&str, &str)] =
    &[("feature-gates", "InitialCorruptCheck=true"), ("watch-progress-notify-interval", "5s")];

pub fn told(flag: &str, flags: &BTreeMap<String, String>, version: KubernetesVersion) -> Vec<Told> {
    let minor = etcd_minor(version);
    if let Some(told) = not_known(flag, minor, version) {
        return vec![told];
    }
    if flag == "feature-gates" {
        return gates::of_etcd(&flags[flag], version);
    }
    if minor == 6 { beside_its_twin(flag, flags).into_iter().collect() } else { Vec::new() }
}

fn not_known(flag: &str, minor: u32, version: KubernetesVersion) -> Option<Told> {
    let ends = format!(
        "etcd 3.{minor} (deployed by kubeadm {version}) does not support this flag and will not start"
    );
    let stops = |remedy: String| Some((ends, remedy, true));
    if minor < 6 && NEW_3_6.contains(&flag) {
        let twin = format!("experimental-{flag}");
        let hint = if known("etcd", &twin).is_some() {
            format!("; this etcd version calls it `{twin}`")
        } else {
            String::new()
        };
        return stops(format!("remove the flag until the cluster runs v1.34{hint}"));
    }
    if GONE_3_6.contains(&flag) {
        return if minor < 6 { None } else { stops("remove the flag: etcd no longer has the v2 API".into()) };
    }
    let table = minor.max(6);
    if known("etcd", flag).is_some_and(|(first, last)| (first..=last).contains(&table)) {
        return None;
    }
    if let Some((_, gate)) = GATES.iter().find(|(name, _)| *name == flag) {
        return stops(format!("write feature-gates = \"{gate}=true\" instead"));
    }
    if let Some(name) = flag.strip_prefix("experimental-").filter(|name| known("etcd", name).is_some()) {
        return stops(format!("rename the flag to `{name}`"));
    }
    if matches!(flag, "discovery" | "discovery-proxy") {
        return stops("remove the flag: this file already lists the etcd members".into());
    }
    Some((
        format!(
            "etcd 3.{minor} (deployed by kubeadm {version}) has no such flag; an unknown flag prevents etcd from starting"
        ),
        format!(
            "{}check the name against the configuration options on etcd.io",
            hint(flag, names("etcd", table))
        ),
        // The tables have neither etcd 3.5's flags nor those of future versions.
        minor >= 6 && version.minor <= NEWEST_MINOR,
    ))
}

/// Finds an experimental flag beside its replacement. etcd 3.6 still has both, and exits if both are given
/// (`experimentalFlagMigrationMap` and `SetFeatureGatesFromExperimentalFlags` of its server/embed/config.go).
fn beside_its_twin(flag: &str, flags: &BTreeMap<String, String>) -> Option<Told> {
    let (twin, gate) = twin(flag)?;
    let own = flags.get(twin).map(String::as_str);
    let kubeadms = KUBEADMS.iter().find(|(name, _)| *name == twin).map(|(_, value)| *value);
    // etcd searches for the gate's name in the whole value.
    let clashes = |value: &&str| gate.is_none_or(|gate| value.contains(gate));
    if let Some(value) = own {
        let with = if gate.is_some() { format!("{twin} = \"{value}\"") } else { twin.to_owned() };
        return clashes(&value).then(|| {
            (
                format!("etcd 3.6 will not start if this flag is combined with {with}"),
                "remove this flag".to_owned(),
                true,
            )
        });
    }
    kubeadms.filter(clashes).map(|value| {
        let wanted = flags.get(flag).map_or("", String::as_str);
        let wanted = gate.map_or_else(|| wanted.to_owned(), |gate| format!("{gate}={wanted}"));
        (
            format!("kubeadm starts etcd with --{twin}={value}, and etcd 3.6 will not start if this flag is also set"),
            format!("write {twin} = \"{wanted}\" instead"),
            true,
        )
    })
}

/// The flag of etcd 3.6 that replaces an experimental one, and the gate if the flag is `feature-gates`.
fn twin(flag: &str) -> Option<(&str, Option<&'static str>)> {
    if let Some((_, gate)) = GATES.iter().find(|(name, _)| *name == flag) {
        return Some(("feature-gates", Some(gate)));
    }
    flag.strip_prefix("experimental-").map(|name| (name, None))
}

/// Whether etcd gets this flag of kubeadm's (from 3.6 on): not if the operator gave the flag by its experimental
/// name.
pub fn started_with(kubeadms: &str, own: &BTreeMap<String, String>) -> bool {
    !own.keys().any(|flag| match twin(flag) {
        Some((name, gate)) => name == kubeadms && gate.is_none_or(|gate| gate == "InitialCorruptCheck"),
        None => false,
    })
}

//! Checks of fields that depend on each other: combinations that the kubelet refuses, that stop it later, or that
//! have no effect.

use toml::Value;

use super::KubeletSettings;
use super::fields::{Gate, fields};
use crate::role::components::gates_told;
use crate::role::types::{KubernetesVersion, RuntimeName};
use crate::text::go;
use crate::text::input::Findings;

/// A problem with one field of a kubelet's configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conflict {
    /// The dotted path of the field that must be changed.
    pub field: String,
    pub message: String,
    pub remedy: String,
    /// Whether the kubelet would not start or would ignore the field, which makes the problem an error.
    pub stops: bool,
}

impl Conflict {
    fn new(field: &str, message: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { field: field.to_owned(), message: message.into(), remedy: remedy.into(), stops: true }
    }

    /// Reports the problem at the node's own field if that is set, and otherwise in the settings of all kubelets.
    pub fn report(&self, findings: &Findings, cluster: &str, node: &str) {
        let own = format!("{node}.{}", self.field);
        let key = if findings.has(&own) { own } else { format!("{cluster}.{}", self.field) };
        if self.stops {
            findings.error(&key, &self.message, &self.remedy);
        } else {
            findings.warning(&key, &self.message, &self.remedy);
        }
    }
}

/// Finds the problems of one kubelet's whole settings: those of all kubelets with its own over them, which stand at
/// `node` in the file. Finds none if a single field is wrong already, because that field would count as missing.
pub fn judge(
    every: &KubeletSettings,
    own: &KubeletSettings,
    version: KubernetesVersion,
    runtime: RuntimeName,
    findings: &Findings,
    node: &str,
) -> Vec<Conflict> {
    if findings.has_errors_in("kubelet") || findings.has_errors_in(node) {
        return Vec::new();
    }
    conflicts(&every.patched(own), version, runtime)
}

fn conflicts(settings: &KubeletSettings, version: KubernetesVersion, runtime: RuntimeName) -> Vec<Conflict> {
    let mut found = gates(settings, version);
    found.extend(needed_gates(settings, version));
    for rule in [images, shutdown, pulls, enforcement, cpus, memory, cgroups, logs_and_lists] {
        found.extend(rule(settings));
    }
    found.extend(eviction(settings, version));
    if runtime == RuntimeName::Docker {
        found.extend(rotation(settings));
    }
    found
}

impl KubeletSettings {
    pub(super) fn number(&self, path: &str, default: i64) -> i64 {
        self.get(path).and_then(Value::as_integer).unwrap_or(default)
    }

    pub(super) fn flag(&self, path: &str, default: bool) -> bool {
        self.get(path).and_then(Value::as_bool).unwrap_or(default)
    }

    fn text(&self, path: &str) -> Option<&str> {
        self.get(path).and_then(Value::as_str)
    }

    fn seconds(&self, path: &str, default: f64) -> f64 {
        self.text(path).and_then(go::seconds).unwrap_or(default)
    }

    /// A list of texts.
    fn list(&self, path: &str) -> Option<Vec<&str>> {
        Some(self.get(path)?.as_array()?.iter().filter_map(Value::as_str).collect())
    }

    /// The keys of a table whose keys are not fields.
    fn keys(&self, path: &str) -> Vec<&str> {
        self.get(path)
            .and_then(Value::as_table)
            .into_iter()
            .flat_map(|table| table.keys().map(String::as_str))
            .collect()
    }

    /// A quantity of a table whose keys may have dots.
    pub(super) fn quantity(&self, table: &str, key: &str) -> Option<&str> {
        self.get(table)?.as_table()?.get(key)?.as_str()
    }

    fn gate(&self, name: &str) -> Option<bool> {
        self.get("featureGates")?.as_table()?.get(name)?.as_bool()
    }
}

/// The gate that Kindling turns off by a flag for docker's kubelets. The flag would override the file.
const KINDLINGS_GATE: &str = "ExtendWebSocketsToKubelet";

fn gates(settings: &KubeletSettings, version: KubernetesVersion) -> Vec<Conflict> {
    let mut found = Vec::new();
    for name in settings.keys("featureGates") {
        let field = format!("featureGates.{name}");
        if name == KINDLINGS_GATE {
            found.push(Conflict::new(
                &field,
                "is determined by the container runtime: Docker requires this feature gate to be disabled",
                "remove this key",
            ));
            continue;
        }
        let Some(on) = settings.gate(name) else { continue };
        let told = gates_told("kubelet", &format!("{name}={on}"), version).into_iter();
        found.extend(told.map(|(message, remedy, stops)| Conflict {
            field: field.clone(),
            message,
            remedy,
            stops,
        }));
    }
    found
}

fn needed_gates(settings: &KubeletSettings, version: KubernetesVersion) -> Vec<Conflict> {
    let mut found: Vec<Conflict> = Vec::new();
    for field in fields().iter().filter(|field| field.is_in(version)) {
        let Some(Gate { name, on }) = &field.gate else { continue };
        let is_on = settings.gate(name).unwrap_or(version.minor >= *on);
        if settings.get(field.path).is_some() && !is_on {
            found.push(Conflict::new(
                field.path,
                format!("requires the feature gate {name}, which is disabled in {version}"),
                format!("set {name} = true in `featureGates`, or remove this key"),
            ));
        }
    }
    found
}

fn images(settings: &KubeletSettings) -> Vec<Conflict> {
    const HIGH: &str = "imageGCHighThresholdPercent";
    const LOW: &str = "imageGCLowThresholdPercent";
    const OLDEST: &str = "imageMaximumGCAge";
    let mut found = Vec::new();
    let (high, low) = (settings.number(HIGH, 85), settings.number(LOW, 80));
    if low >= high {
        let field = if settings.get(LOW).is_some() { LOW } else { HIGH };
        found.push(Conflict::new(
            field,
            format!("{LOW} ({low}) must be less than {HIGH} ({high}): the kubelet would fail to start"),
            format!("set both fields, for example {HIGH} = 85 and {LOW} = 80"),
        ));
    }
    let (oldest, youngest) = (settings.seconds(OLDEST, 0.0), settings.seconds("imageMinimumGCAge", 120.0));
    if oldest > 0.0 && oldest <= youngest {
        found.push(Conflict::new(
            OLDEST,
            format!("must be greater than imageMinimumGCAge ({youngest} s): the kubelet would fail to start"),
            "use a longer duration, or 0s to disable the age limit",
        ));
    }
    if settings.get("preloadedImagesVerificationAllowlist").is_some()
        && settings.text("imagePullCredentialsVerificationPolicy") != Some("NeverVerifyAllowlistedImages")
    {
        found.push(Conflict::new(
            "preloadedImagesVerificationAllowlist",
            "requires imagePullCredentialsVerificationPolicy = \"NeverVerifyAllowlistedImages\": the kubelet would fail to start",
            "set both fields, or remove this key",
        ));
    }
    found
}

fn shutdown(settings: &KubeletSettings) -> Vec<Conflict> {
    const ALL: &str = "shutdownGracePeriod";
    const CRITICAL: &str = "shutdownGracePeriodCriticalPods";
    const BY_PRIORITY: &str = "shutdownGracePeriodByPodPriority";
    let mut found = Vec::new();
    let (all, critical) = (settings.seconds(ALL, 0.0), settings.seconds(CRITICAL, 0.0));
    if critical > all {
        found.push(Conflict::new(
            CRITICAL,
            format!(
                "must not exceed {ALL} ({all} s), which includes this period: the kubelet would fail to start"
            ),
            format!("set both fields, for example {ALL} = \"60s\" and {CRITICAL} = \"20s\""),
        ));
    }
    for (field, seconds) in [(ALL, all), (CRITICAL, critical)] {
        if seconds > 0.0 && seconds < 1.0 {
            found.push(Conflict::new(
                field,
                "is shorter than one second: the kubelet would fail to start",
                "use 1s or more, or 0s for no grace period",
            ));
        }
    }
    if settings.get(BY_PRIORITY).is_some() && (all > 0.0 || critical > 0.0) {
        found.push(Conflict::new(
            BY_PRIORITY,
            format!("cannot be combined with {ALL}: the kubelet would fail to start"),
            "remove one of the two fields",
        ));
    }
    found
}

fn pulls(settings: &KubeletSettings) -> Vec<Conflict> {
    const AT_ONCE: &str = "maxParallelImagePulls";
    let at_once = settings.number(AT_ONCE, 1);
    (at_once > 1 && settings.flag("serializeImagePulls", false))
        .then(|| {
            Conflict::new(
                AT_ONCE,
                "cannot be greater than 1 with serializeImagePulls = true: the kubelet would fail to start",
                "remove serializeImagePulls",
            )
        })
        .into_iter()
        .collect()
}

fn enforcement(settings: &KubeletSettings) -> Vec<Conflict> {
    const ENFORCED: &str = "enforceNodeAllocatable";
    const QOS: &str = "cgroupsPerQOS";
    let mut found = Vec::new();
    let list = settings.list(ENFORCED).unwrap_or_else(|| vec!["pods"]);
    let mut refuse = |message: String, remedy: &str| found.push(Conflict::new(ENFORCED, message, remedy));
    for (n, name) in list.iter().enumerate() {
        if list[..n].contains(name) {
            refuse(
                format!("duplicate entry {name}: the kubelet would fail to start"),
                "remove the duplicate",
            );
        }
        let Some(of) = name.strip_suffix("-reserved").or(name.strip_suffix("-reserved-compressible")) else {
            continue;
        };
        let group = format!("{of}ReservedCgroup");
        if settings.get(&group).is_none() {
            refuse(
                format!("{name} requires {group}: the kubelet would fail to start"),
                "set that field to a cgroup, or remove the entry from this list",
            );
        }
        if name.ends_with("-compressible") && list.contains(&format!("{of}-reserved").as_str()) {
            refuse(
                format!("{name} cannot be combined with {of}-reserved: the kubelet would fail to start"),
                "remove one of the two entries",
            );
        }
    }
    if list.contains(&"none") && list.len() > 1 {
        refuse(
            "\"none\" cannot be combined with other entries: the kubelet would fail to start".into(),
            "use [\"none\"] with no other entries",
        );
    }
    if !settings.flag(QOS, true) && list.iter().any(|name| *name != "none") {
        found.push(Conflict::new(
            QOS,
            format!("cannot be false with {ENFORCED} = {list:?}: the kubelet would fail to start"),
            format!("also set {ENFORCED} = [\"none\"], or remove this key"),
        ));
    }
    found
}

fn cpus(settings: &KubeletSettings) -> Vec<Conflict> {
    const RESERVED: &str = "reservedSystemCPUs";
    const POLICY: &str = "cpuManagerPolicy";
    let mut found = Vec::new();
    let groups = ["systemReservedCgroup", "kubeReservedCgroup"];
    if settings.get(RESERVED).is_some()
        && let Some(group) = groups.into_iter().find(|group| settings.get(group).is_some())
    {
        found.push(Conflict::new(
            RESERVED,
            format!("cannot be combined with {group}: the kubelet would fail to start"),
            "remove one of the two fields",
        ));
    }
    let reserved =
        ["kubeReserved", "systemReserved"].into_iter().filter_map(|table| settings.quantity(table, "cpu"));
    let some = reserved.filter_map(go::quantity).sum::<f64>() > 0.0;
    if settings.text(POLICY) == Some("static") && !some && settings.get(RESERVED).is_none() {
        found.push(Conflict::new(
            POLICY,
            "the static policy requires reserved CPUs: the kubelet would fail to start",
            format!("set cpu in kubeReserved or systemReserved, or set {RESERVED}"),
        ));
    }
    found
}

/// Checks that all reserved memory is assigned to NUMA nodes, which the memory manager requires.
fn memory(settings: &KubeletSettings) -> Vec<Conflict> {
    const POLICY: &str = "memoryManagerPolicy";
    if settings.text(POLICY) != Some("Static") {
        return Vec::new();
    }
    let amount = |table: &str, key: &str| settings.quantity(table, key).map_or(Some(0.0), go::quantity);
    let threshold = settings.quantity("evictionHard", "memory.available").unwrap_or("100Mi");
    let reserved = settings.get("reservedMemory").and_then(Value::as_array).into_iter().flatten();
    let placed: f64 = reserved
        .filter_map(|item| item.get("limits")?.get("memory")?.as_str())
        .filter_map(go::quantity)
        .sum();
    // A percentage cannot be checked: only the machine knows its memory.
    let (Some(kube), Some(system), Some(threshold)) =
        (amount("kubeReserved", "memory"), amount("systemReserved", "memory"), go::quantity(threshold))
    else {
        return Vec::new();
    };
    let needed = kube + system + threshold;
    if placed == needed {
        return Vec::new();
    }
    vec![Conflict::new(
        POLICY,
        format!(
            "the Static policy requires reservedMemory to total {needed} bytes (kubeReserved + systemReserved + evictionHard), but the total is {placed}: the kubelet would fail to start"
        ),
        "set reservedMemory for each NUMA node so that the memory limits add up to the required total",
    )]
}

fn cgroups(settings: &KubeletSettings) -> Vec<Conflict> {
    if settings.get("systemCgroups").is_none() || settings.get("cgroupRoot").is_some() {
        return Vec::new();
    }
    vec![Conflict::new(
        "systemCgroups",
        "requires cgroupRoot: the kubelet would fail to start",
        "set both fields, or remove this key",
    )]
}

fn logs_and_lists(settings: &KubeletSettings) -> Vec<Conflict> {
    const QUERY: &str = "enableSystemLogQuery";
    const IDS: &str = "userNamespaces.idsPerPod";
    let mut found = Vec::new();
    if settings.flag(QUERY, false) && !settings.flag("enableSystemLogHandler", true) {
        found.push(Conflict::new(
            QUERY,
            "requires enableSystemLogHandler: the kubelet would fail to start",
            "remove enableSystemLogHandler",
        ));
    }
    if settings.number(IDS, 65_536) % 65_536 != 0 {
        found.push(Conflict::new(IDS, "must be a multiple of 65536", "use a value such as 65536 or 131072"));
    }
    found
}

/// Warns of settings for the rotation of logs: with cri-dockerd the kubelet rotates none (its ReopenContainerLog).
fn rotation(settings: &KubeletSettings) -> Vec<Conflict> {
    const FIELDS: [&str; 4] = [
        "containerLogMaxFiles",
        "containerLogMaxSize",
        "containerLogMaxWorkers",
        "containerLogMonitorInterval",
    ];
    let given = FIELDS.into_iter().filter(|field| settings.get(field).is_some());
    let told = given.map(|field| {
        Conflict::new(
            field,
            "has no effect with Docker, which rotates container logs itself (5 files of 10 MB)",
            "remove this key",
        )
    });
    told.collect()
}

/// The kubelet's defaults for evictionHard; with one threshold given, it drops them.
const DEFAULTS: [&str; 5] =
    ["memory.available", "nodefs.available", "nodefs.inodesFree", "imagefs.available", "imagefs.inodesFree"];

fn eviction(settings: &KubeletSettings, version: KubernetesVersion) -> Vec<Conflict> {
    const HARD: &str = "evictionHard";
    const GRACES: &str = "evictionSoftGracePeriod";
    let mut found = Vec::new();
    let graces = settings.keys(GRACES);
    for signal in settings.keys("evictionSoft") {
        if !graces.contains(&signal) {
            found.push(Conflict::new(
                &format!("evictionSoft.{signal}"),
                format!("has no grace period in {GRACES}: the kubelet would fail to start"),
                format!("add a grace period to {GRACES}, such as \"{signal}\" = \"2m\""),
            ));
        }
    }
    let hard = settings.keys(HARD);
    let lacks: Vec<&str> = DEFAULTS.into_iter().filter(|signal| !hard.contains(signal)).collect();
    const MERGE: &str = "mergeDefaultEvictionSettings";
    if settings.get(HARD).is_some() && !lacks.is_empty() && !settings.flag(MERGE, false) {
        let merge = if version.minor >= 33 { format!(", or set {MERGE} = true") } else { String::new() };
        found.push(Conflict {
            stops: false,
            ..Conflict::new(
                HARD,
                format!(
                    "omits {}: if any threshold is set, the kubelet drops its defaults for the others",
                    lacks.join(", ")
                ),
                format!("set all five thresholds{merge}"),
            )
        });
    }
    found
}

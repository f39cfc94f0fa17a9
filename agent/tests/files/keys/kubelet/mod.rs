//! Fields of KubeletConfiguration: each that is taken reaches the kubelets, the cluster file and the role file are told the
//! same of what is wrong, and the kubelet itself agrees.

mod invalid;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use model::role::NodeSpec;
use model::role::shared::kubelet::{Kind, fields, refusal};
use model::role::types::{KubernetesVersion, RuntimeName};
use model::text::input::{Report, Severity, Source};
use workstation::project::cluster_file::Cluster;
use workstation::project::seeds;

use super::MINORS;
use super::made::{Made, cluster_file};
use super::samples::{BASE, Place, head};
use crate::support::{Scratch, dummies, here};

const KUBEADM: Place = Place::File("/etc/kindling/kubeadm.yaml");
const PATCH: Place = Place::File("/etc/kindling/patches/kubeletconfiguration0+merge.yaml");

/// Every field once, one a line, with values that a kubelet takes beside one another.
const WHOLE: &str = r#"
allowedUnsafeSysctls = ["net.core.somaxconn"]
cgroupRoot = "/"
cgroupsPerQOS = true
clientCertificateKeyAlgorithm = "ECDSA-P384"
clusterDNS = ["169.254.20.10"]
configMapAndSecretChangeDetectionStrategy = "Cache"
containerLogMaxFiles = 7
containerLogMaxSize = "77Mi"
containerLogMaxWorkers = 2
containerLogMonitorInterval = "7s"
contentType = "application/json"
cpuCFSQuota = false
cpuCFSQuotaPeriod = "77ms"
cpuManagerPolicy = "static"
cpuManagerPolicyOptions = { full-pcpus-only = "true" }
cpuManagerReconcilePeriod = "7s"
crashLoopBackOff = { maxContainerRestartPeriod = "77s" }
defaultPodSysctls = { "net.ipv4.ip_unprivileged_port_start" = "77" }
enableContentionProfiling = true
enableControllerAttachDetach = true
enableDebugFlagsHandler = false
enableDebuggingHandlers = true
enableProfilingHandler = false
enableSystemLogHandler = true
enableSystemLogQuery = true
enforceNodeAllocatable = ["pods"]
eventBurst = 7
eventRecordQPS = 7
evictionHard = { "memory.available" = "77Mi", "nodefs.available" = "7%", "nodefs.inodesFree" = "7%", "imagefs.available" = "7%", "imagefs.inodesFree" = "7%" }
evictionMaxPodGracePeriod = 7
evictionMinimumReclaim = { "memory.available" = "7Mi" }
evictionPressureTransitionPeriod = "7m"
evictionSoft = { "memory.available" = "177Mi" }
evictionSoftGracePeriod = { "memory.available" = "1m7s" }
featureGates = { CustomCPUCFSQuotaPeriod = true, MemoryQoS = true, QOSReserved = true }
fileCheckFrequency = "7s"
hairpinMode = "hairpin-veth"
httpCheckFrequency = "7s"
imageGCHighThresholdPercent = 77
imageGCLowThresholdPercent = 7
imageMaximumGCAge = "77h"
imageMinimumGCAge = "7m"
imagePullCredentialsVerificationPolicy = "NeverVerifyAllowlistedImages"
iptablesDropBit = 7
iptablesMasqueradeBit = 7
kernelMemcgNotification = true
kubeAPIBurst = 77
kubeAPIQPS = 77
kubeReserved = { cpu = "77m", memory = "77Mi", ephemeral-storage = "1Gi", pid = "77" }
kubeReservedCgroup = "/kube"
kubeletCgroups = "/kubelet"
localStorageCapacityIsolation = true
logging = { format = "json", flushFrequency = "7s", verbosity = 7 }
makeIPTablesUtilChains = true
maxOpenFiles = 77777
maxParallelImagePulls = 7
maxPods = 77
memoryManagerPolicy = "None"
memoryReservationPolicy = "TieredReservation"
memoryThrottlingFactor = 0.7
mergeDefaultEvictionSettings = true
nodeLeaseDurationSeconds = 77
nodeStatusMaxImages = -1
nodeStatusReportFrequency = "7m"
nodeStatusUpdateFrequency = "7s"
oomScoreAdj = -777
podPidsLimit = 7777
podsPerCore = 7
preloadedImagesVerificationAllowlist = ["marked.test/image"]
protectKernelDefaults = false
qosReserved = { memory = "7%" }
readOnlyPort = 0
registryBurst = 7
registryPullQPS = 7
reservedMemory = [{ numaNode = 0, limits = { memory = "77Mi" } }]
runtimeRequestTimeout = "7m"
seccompDefault = true
serverCertificateKeyAlgorithm = "RSA-2048"
serializeImagePulls = false
showHiddenMetricsForVersion = ""
shutdownGracePeriod = "77s"
shutdownGracePeriodCriticalPods = "7s"
singleProcessOOMKill = true
streamingConnectionIdleTimeout = "7h"
syncFrequency = "7m"
systemCgroups = "/system"
systemReserved = { memory = "77Mi" }
systemReservedCgroup = "/system"
tlsCipherSuites = ["TLS_AES_128_GCM_SHA256"]
tlsCurvePreferences = [29]
tlsMinVersion = "VersionTLS13"
topologyManagerPolicy = "restricted"
topologyManagerPolicyOptions = { prefer-closest-numa-nodes = "true" }
topologyManagerScope = "pod"
tracing = { endpoint = "localhost:4317", samplingRatePerMillion = 7 }
userNamespaces = { idsPerPod = 131072 }
volumePluginDir = "/var/lib/marked"
volumeStatsAggPeriod = "7m"
"#;

/// What cannot stand beside the others.
const APART: [&str; 2] = [
    "reservedSystemCPUs = \"0-1,7\"",
    "shutdownGracePeriodByPodPriority = [{ priority = 7, shutdownGracePeriodSeconds = 77 }]",
];

/// By which version, beside those that are on in `WHOLE`.
fn gates(minor: u32) -> Vec<&'static str> {
    let off = [
        (32, 34, "KubeletCrashLoopBackOffMax"),
        (33, 34, "KubeletEnsureSecretPulledImages"),
        (32, 35, "NodeLogQuery"),
        (37, 37, "DefaultPodSysctls"),
    ];
    off.into_iter()
        .filter(|(first, last, _)| (*first..=*last).contains(&minor))
        .map(|(.., gate)| gate)
        .collect()
}

fn name(line: &str) -> &str {
    line.split(' ').next().expect("a field")
}

fn has(minor: u32, name: &str) -> bool {
    fields().iter().any(|field| field.top() == name && (field.first..=field.last).contains(&minor))
}

/// The fields of a version.
fn whole(minor: u32) -> String {
    let gates: String = gates(minor).iter().map(|gate| format!("{gate} = true, ")).collect();
    let lines = WHOLE.lines().filter(|line| !line.is_empty() && has(minor, name(line)));
    // The hidden metrics are of the version before.
    let hidden = format!("showHiddenMetricsForVersion = \"1.{}\"", minor - 1);
    lines
        .map(|line| if line.starts_with("showHidden") { &hidden } else { line })
        .map(|line| line.replace("featureGates = { ", &format!("featureGates = {{ {gates}")))
        .collect::<Vec<_>>()
        .join("\n")
}

fn file(minor: u32, table: &str, lines: &str) -> String {
    let lines = format!("[{table}]\n{lines}");
    cluster_file(&[BASE, &head(minor, 1, RuntimeName::Containerd), &lines])
}

#[test]
fn every_field_has_a_sample() {
    let known: BTreeSet<&str> =
        fields().iter().filter(|field| field.kind != Kind::Owned).map(|field| field.top()).collect();
    let mut shown: BTreeSet<&str> = WHOLE.lines().filter(|line| !line.is_empty()).map(name).collect();
    shown.extend(APART.map(name));
    // One machine's alone, see `what_is_wrong_is_told_in_both_files`.
    shown.insert("providerID");
    assert_eq!(shown, known);
}

#[test]
fn every_field_reaches_the_kubelets_of_every_version() {
    for minor in MINORS {
        for lines in [whole(minor), APART[0].to_owned(), APART[1].to_owned()] {
            let names: Vec<&str> = lines.lines().map(name).collect();
            let every = Made::new(&file(minor, "kubelet", &lines), "cp1", (2, 1));
            let every = every.unwrap_or_else(|said| panic!("1.{minor}: {said}")).expect("it is there");
            let one = Made::new(&file(minor, "nodes.w1.kubelet", &lines), "w1", (2, 1));
            let one = one.unwrap_or_else(|said| panic!("1.{minor}: {said}")).expect("it is there");
            for (text, place) in [(every.text(KUBEADM), "the cluster's"), (one.text(PATCH), "the patch")] {
                for name in &names {
                    assert!(
                        text.contains(&format!("\n{name}:")),
                        "1.{minor}: {name} is not in {place}:\n{text}"
                    );
                }
            }
            assert!(!one.text(KUBEADM).contains("KubeletConfiguration"), "1.{minor}");
            assert!(every.text(PATCH).is_empty(), "1.{minor}");
        }
    }
}

/// The kubelets that `tests/kubernetes/build` made here, with their versions.
fn kubelets() -> Vec<(PathBuf, KubernetesVersion)> {
    let programs = here::kubeadms().into_iter().map(|kubeadm| kubeadm.with_file_name("kubelet"));
    programs
        .filter(|program| program.is_file())
        .map(|program| {
            let said = Command::new(&program).arg("--version").output().expect("it runs").stdout;
            let said = String::from_utf8_lossy(&said).into_owned();
            let version = KubernetesVersion::of_program(said.trim_start_matches("Kubernetes "));
            (program, version.unwrap_or_else(|| panic!("{said}")))
        })
        .collect()
}

/// What a kubelet says of a configuration. It ends after its validation: a lock that it shall not wait for needs a file.
fn ask(kubelet: &Path, configuration: &str) -> String {
    let scratch = Scratch::new();
    // The machine of the test may have cgroup v1.
    let config = scratch.write("config.yaml", &format!("{configuration}failCgroupV1: false\n"));
    let output = Command::new(kubelet)
        .arg(format!("--config={}", config.display()))
        .arg(format!("--root-dir={}", scratch.0.display()))
        .arg(format!("--cert-dir={}", scratch.0.display()))
        .arg("--exit-on-lock-contention")
        .output()
        .expect("it runs");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

const TAKEN: &str = "cannot exit on lock file contention";

/// The KubeletConfiguration of a cluster with these settings.
fn document(minor: u32, lines: &str) -> String {
    let made = Made::new(&file(minor, "kubelet", lines), "cp1", (2, 1));
    let text = made.unwrap_or_else(|said| panic!("{said}")).expect("it is there").text(KUBEADM);
    let documents = text.split("---\n");
    let found = documents.into_iter().find(|document| document.contains("kind: \"KubeletConfiguration\""));
    found.expect("a KubeletConfiguration").to_owned()
}

#[test]
fn the_kubelets_themselves_take_every_field() {
    for (program, version) in kubelets() {
        for lines in [whole(version.minor), APART[0].to_owned(), APART[1].to_owned()] {
            let said = ask(&program, &document(version.minor, &lines));
            assert!(said.contains(TAKEN) && !said.contains("strict decoding"), "{version}: {lines}\n{said}");
        }
        let unknown = ask(&program, &format!("{}noSuchField: 7\n", document(version.minor, "maxPods = 7")));
        assert!(unknown.contains("strict decoding") && unknown.contains("noSuchField"), "{unknown}");
    }
}

/// The errors of a report, each with its remedy.
fn errors(report: &Report) -> Vec<String> {
    let errors = report.problems.iter().filter(|problem| problem.severity == Severity::Error);
    errors.map(|problem| format!("{}: {}; {}", problem.key, problem.message, problem.remedy)).collect()
}

/// The role file of a control plane with these settings for every kubelet.
fn role_file(minor: u32, settings: &str) -> String {
    let (cluster, _) = Cluster::parse(Source::new("cluster.toml", file(minor, "kubelet", "maxPods = 7")))
        .unwrap_or_else(|report| panic!("{report}"));
    let role = seeds::role_file(&cluster, &dummies(), cluster.node("cp1").expect("it is there")).to_toml();
    assert!(role.contains("[kubelet]\nmaxPods = 7\n"), "{role}");
    role.replace("[kubelet]\nmaxPods = 7\n", &format!("[kubelet]\n{settings}\n"))
}

/// A field that a version does not have yet has no effect there.
#[test]
fn a_field_that_came_later_is_refused_for_the_versions_before() {
    for (minor, settings, told) in [
        (35, "tlsCurvePreferences = [29]", Some("from v1.36 to v1.38; kubelet v1.35.1 would ignore it")),
        (36, "tlsCurvePreferences = [29]", None),
        (32, "mergeDefaultEvictionSettings = true", Some("from v1.33 to v1.38")),
        (
            34,
            "crashLoopBackOff = { maxContainerRestartPeriod = \"7s\" }",
            Some("KubeletCrashLoopBackOffMax, which is disabled"),
        ),
        (35, "crashLoopBackOff = { maxContainerRestartPeriod = \"7s\" }", None),
    ] {
        let read = Cluster::parse(Source::new("cluster.toml", file(minor, "kubelet", settings)));
        match (read, told) {
            (Ok(_), None) => {}
            (Err(report), Some(told)) if report.to_string().contains(told) => {}
            (read, _) => panic!("1.{minor}: {settings}: {read:?}"),
        }
    }
}

/// docker's kubelets ask cri-dockerd for another log, and it has no way to do so.
#[test]
fn docker_rotates_its_logs_itself() {
    let docker = |settings: &str| {
        cluster_file(&[BASE, &head(37, 1, RuntimeName::Docker), &format!("[kubelet]\n{settings}")])
    };
    for settings in [
        "containerLogMaxSize = \"50Mi\"",
        "containerLogMaxFiles = 3",
        "containerLogMaxWorkers = 2",
        "containerLogMonitorInterval = \"7s\"",
    ] {
        let of_cluster = Cluster::parse(Source::new("cluster.toml", docker(settings)));
        let of_role = role_file(37, settings).replace("runtime = \"containerd\"", "runtime = \"docker\"");
        let of_role = NodeSpec::parse(Source::new("role.toml", of_role));
        let expected = format!(
            "kubelet.{}: has no effect with Docker, which rotates container logs itself (5 files of 10 MB); remove this key",
            name(settings)
        );
        for report in [of_cluster.expect_err("it has no effect"), of_role.expect_err("it has no effect")] {
            assert_eq!(errors(&report), [expected.as_str()]);
        }
    }
    let made = Made::new(&docker("maxPods = 7"), "w1", (2, 1)).expect("it is right").expect("it is there");
    let daemon = made.text(Place::File("/etc/docker/daemon.json"));
    let options: serde_json::Value = serde_json::from_str(&daemon).expect("JSON");
    assert_eq!(options["log-opts"], serde_json::json!({ "max-size": "10m", "max-file": "5" }));
}

/// What the kubelet gets is both together.
#[test]
fn a_nodes_own_settings_are_judged_with_those_of_every_kubelet() {
    let base = file(37, "kubelet", "imageGCHighThresholdPercent = 70\nimageGCLowThresholdPercent = 60");
    let parse = |node: &str| Cluster::parse(Source::new("cluster.toml", cluster_file(&[&base, node])));
    assert!(parse("").is_ok());
    let report = parse("[nodes.w1.kubelet]\nimageGCLowThresholdPercent = 75").expect_err("it is refused");
    let [told] = &errors(&report)[..] else { panic!("{report}") };
    assert!(told.starts_with("nodes.w1.kubelet.imageGCLowThresholdPercent: "), "{told}");
    assert!(
        parse("[nodes.w1.kubelet]\nimageGCLowThresholdPercent = 75\nimageGCHighThresholdPercent = 80")
            .is_ok()
    );
    // What is wrong with all is said once.
    let report = parse("[kubelet]\nimageGCLowThresholdPercent = 71").expect_err("it is refused");
    assert_eq!(errors(&report).len(), 1, "{report}");
    let provider = parse("[nodes.w1.kubelet]\nproviderID = \"vsphere://1\"");
    assert!(provider.is_ok());
}

#[test]
fn a_machine_without_a_kubelet_has_no_settings_of_one() {
    let text = cluster_file(&[
        &file(37, "kubelet", "maxPods = 7"),
        "[endpoint]\nby = \"load-balancer\"\n[nodes]\nlb1 = { role = \"load-balancer\", address = \"10.0.0.31/24\", kubelet = { maxPods = 7 } }",
    ]);
    let report = Cluster::parse(Source::new("cluster.toml", &text)).expect_err("it is refused");
    assert!(
        report.to_string().contains("nodes.lb1.kubelet: a load balancer is not a Kubernetes Node"),
        "{report}"
    );
    let text =
        text.replace(", kubelet = { maxPods = 7 }", "").replace("[nodes.lb1.kubelet]\nmaxPods = 7\n", "");
    let (cluster, _) =
        Cluster::parse(Source::new("cluster.toml", text)).unwrap_or_else(|report| panic!("{report}"));
    let role = seeds::role_file(&cluster, &dummies(), cluster.node("lb1").expect("it is there"));
    assert!(!role.to_toml().contains("maxPods"));
}

/// What kubeadm makes of both, in its own way, and the kubelet takes it.
#[test]
fn kubeadm_lays_a_nodes_own_settings_over_those_of_every_kubelet() {
    const PATCHES: &str = "/etc/kindling/patches";
    for (kubelet, version) in kubelets() {
        let text = cluster_file(&[
            &file(
                version.minor,
                "kubelet",
                "maxPods = 70\npodPidsLimit = 77\nevictionSoft = { \"memory.available\" = \"77Mi\" }\n\
                 evictionSoftGracePeriod = { \"memory.available\" = \"7m\" }",
            ),
            &format!(
                "kubernetes = \"{version}\"\n[nodes.cp1.kubelet]\nmaxPods = 77\nevictionSoft = {{ \"nodefs.available\" = \"7%\" }}\nevictionSoftGracePeriod = {{ \"nodefs.available\" = \"1m\" }}"
            ),
        ]);
        let made =
            Made::new(&text, "cp1", (2, 1)).unwrap_or_else(|said| panic!("{said}")).expect("it is there");
        let scratch = Scratch::new();
        let folder = scratch.0.display().to_string();
        let config = scratch.write("kubeadm.yaml", &made.text(KUBEADM).replace(PATCHES, &folder));
        scratch.write("kubeletconfiguration0+merge.yaml", &made.text(PATCH));
        let output = Command::new(kubelet.with_file_name("kubeadm"))
            .args(["init", "phase", "kubelet-start", "--dry-run", "--config"])
            .arg(config)
            .env("KUBEADM_INIT_DRYRUN_DIR", &folder)
            .output()
            .expect("it runs");
        assert!(output.status.success(), "{version}: {}", String::from_utf8_lossy(&output.stderr));
        let written = std::fs::read_to_string(scratch.path("config.yaml")).expect("kubeadm writes it");
        for line in [
            "maxPods: 77",
            "podPidsLimit: 77",
            "  memory.available: 77Mi",
            "  memory.available: 7m",
            "  nodefs.available: 7%",
            "  nodefs.available: 1m",
        ] {
            assert!(written.lines().any(|written| written == line), "{version}: {line} is not in\n{written}");
        }
        // 1.34 looks for the cluster's CA before it looks for its lock, and this machine has none.
        let said = ask(&kubelet, &written);
        let valid = said.contains(TAKEN) || said.contains("unable to load client CA file");
        assert!(valid && !said.contains("strict decoding"), "{version}: {said}");
    }
}

//! Invalid kubelet settings, and the errors for them.

use super::*;

/// Settings that are refused, what is said of which of them, and what the kubelet says of them where its validation knows.
const WRONG: &[(&str, &str, &str, Option<&str>)] = &[
    ("max_pods = 7", "max_pods: unknown KubeletConfiguration field", "maxPods", None),
    ("maxPods = \"7\"", "maxPods: must be an integer, 0 or more", "", Some("cannot unmarshal string")),
    (
        "containerLogMaxFiles = 1",
        "containerLogMaxFiles: must be an integer, 2 or more",
        "",
        Some("must be greater than 1"),
    ),
    (
        "syncFrequency = \"7\"",
        "syncFrequency: must be a quoted duration",
        "",
        Some("missing unit in duration"),
    ),
    ("syncFrequency = 7", "syncFrequency: must be a quoted duration", "", Some("cannot unmarshal number")),
    ("containerLogMaxSize = \"7MB\"", "containerLogMaxSize: must be a quoted quantity", "", None),
    (
        "containerLogMonitorInterval = \"1s\"",
        "containerLogMonitorInterval: must be a quoted duration",
        "3s or more",
        Some("greater than or equal to 3s"),
    ),
    ("hairpinMode = \"hairpin\"", "hairpinMode: must be one of promiscuous-bridge", "", Some("hairpinMode")),
    (
        "reservedSystemCPUs = \"3-1\"",
        "reservedSystemCPUs: must be a quoted CPU list",
        "",
        Some("reservedSystemCPUs"),
    ),
    (
        "kubeReserved = { gpu = \"1\" }",
        "kubeReserved.gpu: unknown key: the kubelet would exit with an error",
        "choose one of cpu",
        None,
    ),
    (
        "kubeReserved = { cpu = 1 }",
        "kubeReserved.cpu: must be a quoted quantity",
        "",
        Some("cannot unmarshal number"),
    ),
    (
        "evictionHard = { \"memory.avail\" = \"1Mi\" }",
        "evictionHard.memory.avail: unknown key: the kubelet would exit",
        "did you mean `memory.available`?",
        None,
    ),
    (
        "evictionHard = { \"memory.available\" = \"0\" }",
        "evictionHard.memory.available: must be a quoted quantity",
        "",
        None,
    ),
    (
        "evictionSoft = { \"memory.available\" = \"1Gi\" }",
        "evictionSoft.memory.available: has no grace period",
        "evictionSoftGracePeriod",
        None,
    ),
    (
        "imageGCLowThresholdPercent = 90",
        "imageGCLowThresholdPercent: imageGCLowThresholdPercent (90) must be less",
        "",
        Some("must be less than imageGCHigh"),
    ),
    (
        "imageMaximumGCAge = \"1m\"",
        "imageMaximumGCAge: must be greater than imageMinimumGCAge (120 s)",
        "",
        Some("must be greater than imageMinimumGCAge"),
    ),
    (
        "shutdownGracePeriodCriticalPods = \"7s\"",
        "shutdownGracePeriodCriticalPods: must not exceed shutdownGracePeriod (0 s)",
        "set both",
        Some("must be <= shutdownGracePeriod"),
    ),
    (
        "shutdownGracePeriod = \"7ms\"",
        "shutdownGracePeriod: is shorter than one second",
        "",
        Some("otherwise >= 1 sec"),
    ),
    (
        "maxParallelImagePulls = 2\nserializeImagePulls = true",
        "maxParallelImagePulls: cannot be greater than 1",
        "",
        Some("cannot be larger than 1 unless"),
    ),
    (
        "enforceNodeAllocatable = [\"pods\", \"kube-reserved\"]",
        "enforceNodeAllocatable: kube-reserved requires kubeReservedCgroup",
        "",
        Some("kubeReservedCgroup"),
    ),
    (
        "cgroupsPerQOS = false",
        "cgroupsPerQOS: cannot be false with enforceNodeAllocatable",
        "[\"none\"]",
        Some("cgroupsPerQOS"),
    ),
    ("cpuManagerPolicy = \"static\"", "cpuManagerPolicy: the static policy requires reserved CPUs", "", None),
    (
        "memoryManagerPolicy = \"Static\"",
        "memoryManagerPolicy: the Static policy requires reservedMemory to total 104857600 bytes",
        "",
        None,
    ),
    ("systemCgroups = \"/a\"", "systemCgroups: requires cgroupRoot", "", Some("cgroupRoot")),
    (
        "enableSystemLogQuery = true\nenableSystemLogHandler = false",
        "enableSystemLogQuery: requires enableSystemLogHandler",
        "",
        Some("enableSystemLogHandler is required"),
    ),
    ("userNamespaces = { idsPerPod = 65537 }", "userNamespaces.idsPerPod: must be a multiple", "", None),
    (
        "defaultPodSysctls = { \"net.a\" = \"1\" }",
        "defaultPodSysctls: requires the feature gate DefaultPodSysctls, which is disabled in v1.37.1",
        "featureGates",
        Some("DefaultPodSysctls feature gate is required"),
    ),
    (
        "memoryThrottlingFactor = 0.5\nfeatureGates = { MemoryQoS = false }",
        "memoryThrottlingFactor: requires the feature gate MemoryQoS",
        "",
        Some("must not be set when MemoryQoS"),
    ),
    (
        "featureGates = { NoSuchGate = true }",
        "featureGates.NoSuchGate: `NoSuchGate` is not a feature gate in v1.37.1",
        "",
        Some("unrecognized feature gate: NoSuchGate"),
    ),
    (
        "featureGates = { ExtendWebSocketsToKubelet = false }",
        "featureGates.ExtendWebSocketsToKubelet: is determined by the container runtime",
        "",
        None,
    ),
    (
        "tracing = { endpont = \"a\" }",
        "tracing.endpont: unknown KubeletConfiguration field",
        "did you mean `endpoint`?",
        None,
    ),
    (
        "reservedMemory = [{ numa_node = 0 }]",
        "reservedMemory[0].numa_node: unknown KubeletConfiguration field",
        "did you mean `numaNode`?",
        None,
    ),
    ("providerID = \"a\"", "providerID: is specific to one node", "the node's `kubelet` table", None),
];

#[test]
fn what_is_wrong_is_told_in_both_files() {
    let both = |settings: &str| {
        let cluster = Cluster::parse(Source::new("cluster.toml", file(37, "kubelet", settings)));
        let cluster = cluster.err().unwrap_or_else(|| panic!("the cluster file takes {settings}"));
        let role = NodeSpec::parse(Source::new("role.toml", role_file(37, settings)));
        let role = role.err().unwrap_or_else(|| panic!("the role file takes {settings}"));
        let (cluster, role) = (errors(&cluster), errors(&role));
        assert_eq!(cluster, role, "{settings}");
        cluster
    };
    for (settings, message, remedy, _) in WRONG {
        let told = both(settings);
        let [one] = &told[..] else { panic!("{settings}: {told:#?}") };
        assert!(one.starts_with(&format!("kubelet.{message}")) && one.contains(remedy), "{settings}: {one}");
    }
    for field in fields().iter().filter(|field| field.kind == Kind::Owned) {
        let (message, remedy) = refusal(field.path).unwrap_or_else(|| panic!("{}: no reason", field.path));
        let expected = format!("kubelet.{}: {message}; {remedy}", field.path);
        assert_eq!(both(&format!("{} = true", field.path)), [expected]);
    }
}

#[test]
fn the_kubelet_itself_refuses_what_its_validation_knows() {
    for (program, version) in kubelets().into_iter().filter(|(_, version)| version.minor == 37) {
        for (settings, _, _, said) in WRONG {
            let Some(said) = said else { continue };
            let table: toml::Table = settings.parse().expect("TOML");
            let heads = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n";
            // JSON is YAML.
            let lines = table
                .iter()
                .map(|(key, value)| format!("{key}: {}\n", serde_json::to_string(value).expect("JSON")));
            let told = ask(&program, &lines.fold(heads.to_owned(), |text, line| text + &line));
            assert!(told.contains(said) && !told.contains(TAKEN), "{version}: {settings}\n{told}");
        }
    }
}

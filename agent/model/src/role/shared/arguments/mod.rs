//! The operator's own flags for the control plane's components and for etcd.

mod refused;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::Path;

#[cfg(feature = "schema")]
use schemars::{JsonSchema, Schema};
use serde::Serialize;

use self::refused::{
    Refusal, not_a_flag, refused_by_api_server, refused_by_controller_manager, refused_by_etcd,
    refused_by_scheduler,
};
use crate::paths::{AUDIT_LOGS, COMPONENT_FILES, PKI, SCHEDULER_CONF};
use crate::ports::{self, NODE_PORTS, PROXY_STATS, WAITING_ROOM};
use crate::role::components::{Component, Objection, objections};
use crate::role::types::KubernetesVersion;
use crate::text::go::seconds as go_seconds;
use crate::text::input::Section;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(default))]
pub struct Arguments {
    /// Extra flags for the API server, such as audit logging, OIDC or admission flags. Omit the leading dashes.
    /// In a running cluster, `kindling apply` changes the flags on one node at a time. Any
    /// file that a flag refers to must be listed in `[[files]]` or `image_files`. These flags override those of
    /// `[security]`. Do not put secrets here: every user on a control plane node can see process arguments. Flags that
    /// kubeadm uses to connect the cluster components are rejected.
    #[cfg_attr(feature = "schema", schemars(example = BTreeMap::from([("event-ttl", "24h")]), transform = flag_names, extend(
        "default" = {},
        "x-source" = "https://kubernetes.io/docs/reference/command-line-tools-reference/kube-apiserver/ (kubeadm's apiServer.extraArgs)"
    )))]
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub api_server_args: BTreeMap<String, String>,

    /// Extra flags for the controller manager, with the same rules as `api_server_args`. On slow control plane nodes,
    /// increase the leader election durations: the controller manager restarts if it cannot renew its lease within
    /// `leader-elect-renew-deadline`.
    #[cfg_attr(feature = "schema", schemars(
        example = patient_leader(),
        transform = flag_names,
        extend(
            "default" = {},
            "x-source" = "https://kubernetes.io/docs/reference/command-line-tools-reference/kube-controller-manager/ (kubeadm's controllerManager.extraArgs)"
        )
    ))]
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub controller_manager_args: BTreeMap<String, String>,

    /// Extra flags for the scheduler, with the same rules as `controller_manager_args`.
    #[cfg_attr(feature = "schema", schemars(
        example = patient_leader(),
        transform = flag_names,
        extend(
            "default" = {},
            "x-source" = "https://kubernetes.io/docs/reference/command-line-tools-reference/kube-scheduler/ (kubeadm's scheduler.extraArgs)"
        )
    ))]
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub scheduler_args: BTreeMap<String, String>,

    /// Extra flags for every etcd member. Omit the leading dashes. On slow nodes, increase `election-timeout`: a
    /// member that receives no heartbeat from the leader for that many milliseconds starts an election, during which
    /// the API accepts no writes. `kindling apply` changes the flags in a running
    /// cluster. Flags that members use to discover and authenticate each other are rejected.
    #[cfg_attr(feature = "schema", schemars(example = BTreeMap::from([("heartbeat-interval", "500"), ("election-timeout", "5000")]), transform = flag_names, extend(
        "default" = {},
        "x-source" = "https://etcd.io/docs/v3.5/tuning/ (kubeadm's etcd.local.extraArgs)"
    )))]
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub etcd_args: BTreeMap<String, String>,
}

impl Arguments {
    /// Returns each component with the name of its table and its flags.
    pub fn tables(&self) -> [(Component, &'static str, &BTreeMap<String, String>); 4] {
        [
            (Component::ApiServer, "api_server_args", &self.api_server_args),
            (Component::ControllerManager, "controller_manager_args", &self.controller_manager_args),
            (Component::Scheduler, "scheduler_args", &self.scheduler_args),
            (Component::Etcd, "etcd_args", &self.etcd_args),
        ]
    }

    /// Reads the tables of flags. The version is `None` if it could not be read.
    pub fn read(s: &mut Section<'_, '_>, version: Option<KubernetesVersion>) -> Self {
        let mut table = |key: &str, component| {
            s.section(key).map_or_else(BTreeMap::new, |section| flags(component, version, section))
        };
        Self {
            api_server_args: table("api_server_args", Component::ApiServer),
            controller_manager_args: table("controller_manager_args", Component::ControllerManager),
            scheduler_args: table("scheduler_args", Component::Scheduler),
            etcd_args: table("etcd_args", Component::Etcd),
        }
    }
}

/// The example: times of the lease for slow machines.
#[cfg(feature = "schema")]
fn patient_leader() -> BTreeMap<&'static str, &'static str> {
    BTreeMap::from([
        ("leader-elect-lease-duration", "60s"),
        ("leader-elect-renew-deadline", "40s"),
        ("leader-elect-retry-period", "10s"),
    ])
}

/// Adds the pattern of a flag's name.
#[cfg(feature = "schema")]
fn flag_names(schema: &mut Schema) {
    schema.insert("propertyNames".to_owned(), serde_json::json!({ "pattern": "^[a-z][a-z0-9-]*[a-z0-9]$" }));
    schema.insert("additionalProperties".to_owned(), serde_json::json!({ "type": "string" }));
}

/// Reads the flags of a component. The version is `None` if it could not be read.
pub fn flags(
    component: Component,
    version: Option<KubernetesVersion>,
    mut s: Section<'_, '_>,
) -> BTreeMap<String, String> {
    let refused = match component {
        Component::ApiServer => refused_by_api_server,
        Component::ControllerManager => refused_by_controller_manager,
        Component::Scheduler => refused_by_scheduler,
        Component::Etcd => refused_by_etcd,
    };
    let arguments = read(&mut s, refused);
    refuse_unseen_files(&s, component, &arguments);
    match component {
        Component::ApiServer => {
            refuse_strange_node_ports(&s, &arguments);
            refuse_lost_trust(&s, &arguments);
            refuse_one_address(&s, &arguments);
        }
        Component::ControllerManager => {
            refuse_strange_parts(&s, &arguments);
            refuse_lost_leases(&s, &arguments);
        }
        Component::Scheduler => refuse_lost_leases(&s, &arguments),
        Component::Etcd => {
            refuse_short_elections(&s, &arguments);
            refuse_other_metrics_urls(&s, &arguments);
        }
    }
    for Objection { flag, message, remedy, stops } in
        version.map_or_else(Vec::new, |version| objections(component, &arguments, version))
    {
        if stops {
            s.error(&flag, message, remedy);
        } else {
            s.warning(&flag, message, remedy);
        }
    }
    s.finish();
    arguments
}

/// Refuses values without which kubelets get no access, or too much: kubeadm replaces its own values by these (its
/// getAuthzModes, and how it merges arguments).
fn refuse_lost_trust(s: &Section<'_, '_>, arguments: &BTreeMap<String, String>) {
    const NODE_RESTRICTION: &str = "NodeRestriction";
    let list = |flag: &str| -> Option<Vec<&str>> {
        let names: Vec<&str> = arguments.get(flag)?.split(',').filter(|name| !name.is_empty()).collect();
        (!names.is_empty()).then_some(names)
    };
    const MODES: &str = "authorization-mode";
    if list(MODES).is_some_and(|modes| ["Node", "RBAC"].iter().any(|mode| !modes.contains(mode))) {
        s.error(
            MODES,
            "must include both Node, which authorizes kubelets, and RBAC, which authorizes all other clients",
            "use \"Node,RBAC\" followed by any additional modes, or remove this flag",
        );
    }
    const ENABLED: &str = "enable-admission-plugins";
    if list(ENABLED).is_some_and(|plugins| !plugins.contains(&NODE_RESTRICTION)) {
        s.error(
            ENABLED,
            "overrides kubeadm's default and omits NodeRestriction, which limits each kubelet to its own Node and pods",
            "add NodeRestriction to the list, for example \"NodeRestriction,AlwaysPullImages\"",
        );
    }
    const DISABLED: &str = "disable-admission-plugins";
    if list(DISABLED).is_some_and(|plugins| plugins.contains(&NODE_RESTRICTION)) {
        s.error(
            DISABLED,
            "disables NodeRestriction, which limits each kubelet to its own Node and pods",
            "remove NodeRestriction from the list",
        );
    }
}

/// The host directories and files that kubeadm mounts into the component's pod (see
/// cmd/kubeadm/app/phases/controlplane/volumes.go); `None` if the component may have others.
fn seen_by(component: Component) -> Option<&'static [&'static str]> {
    const TRUST: [&str; 6] = [
        COMPONENT_FILES,
        PKI,
        "/etc/ssl/certs",
        "/etc/ca-certificates",
        "/usr/share/ca-certificates",
        "/usr/local/share/ca-certificates",
    ];
    match component {
        Component::ApiServer | Component::ControllerManager => Some(&TRUST),
        Component::Scheduler => Some(&[COMPONENT_FILES, SCHEDULER_CONF]),
        Component::Etcd => None,
    }
}

/// Rejects files that are not mounted in the component's pod: the component would exit, or its output would be lost.
fn refuse_unseen_files(s: &Section<'_, '_>, component: Component, arguments: &BTreeMap<String, String>) {
    /// Its value is a list of patterns, which may begin with a slash.
    const ORIGINS: &str = "cors-allowed-origins";
    const LOG: &str = "audit-log-path";
    let Some(seen) = seen_by(component) else { return };
    let has = |path: &str| {
        seen.iter().any(|folder| Path::new(path).starts_with(folder))
            && !path.split('/').any(|part| part == "..")
    };
    for (flag, value) in arguments.iter().filter(|(flag, _)| *flag != ORIGINS) {
        if component == Component::ApiServer && flag == LOG {
            if value != "-" && Path::new(value).parent() != Some(AUDIT_LOGS.as_ref()) {
                s.error(
                    flag,
                    "the audit log file would be written inside the API server container and lost with that container",
                    format!("use a file in {AUDIT_LOGS}, or \"-\" for the container log"),
                );
            }
        } else if let Some(path) = value.split(',').find(|path| path.starts_with('/') && !has(path)) {
            s.error(
                flag,
                format!(
                    "{path} is not mounted in the {component} pod, and {component} exits if a file is missing"
                ),
                format!("add the file to [[files]], and use {COMPONENT_FILES}/NAME"),
            );
        }
    }
}

const NODE_PORT_RANGE: &str = "service-node-port-range";

/// The ports for Services of type NodePort; `None` where the flag has no such range (k8s.io/apimachinery's net.PortRange).
pub fn node_ports(arguments: &Arguments) -> Option<RangeInclusive<u16>> {
    arguments.api_server_args.get(NODE_PORT_RANGE).map_or(Some(NODE_PORTS), |text| port_range(text))
}

fn port_range(text: &str) -> Option<RangeInclusive<u16>> {
    let port = |text: &str| text.trim().parse::<u16>().ok();
    let (first, last) = match (text.split_once('-'), text.split_once('+')) {
        (Some((first, last)), None) => (port(first)?, port(last)?),
        (None, Some((first, more))) => (port(first)?, port(first)?.checked_add(port(more)?)?),
        _ => (port(text)?, port(text)?),
    };
    (first > 0 && first <= last).then_some(first..=last)
}

fn refuse_strange_node_ports(s: &Section<'_, '_>, arguments: &BTreeMap<String, String>) {
    const REMEDY: &str = "use a port range that no process on the nodes listens on, such as \"30000-32767\"";
    let Some(text) = arguments.get(NODE_PORT_RANGE) else { return };
    let Some(range) = port_range(text) else {
        return s.error(NODE_PORT_RANGE, "is not a valid port range", REMEDY);
    };
    let listeners =
        ports::NODE.into_iter().filter(|(_, ports)| *ports != NODE_PORTS).chain(ports::CONTROL_PLANE);
    let others = [
        ports::ETCD,
        ("the agent", WAITING_ROOM..=WAITING_ROOM),
        ("the proxy's stats page", PROXY_STATS..=PROXY_STATS),
    ];
    let taken = listeners
        .chain(others)
        .find(|(_, ports)| ports.start() <= range.end() && range.start() <= ports.end());
    if let Some((who, ports)) = taken {
        s.error(NODE_PORT_RANGE, format!("includes port {}, which is used by {who}", ports.start()), REMEDY);
    }
}

/// Refuses a single address to listen on: the kubelet's probes and the other machines use the machine's own address.
fn refuse_one_address(s: &Section<'_, '_>, arguments: &BTreeMap<String, String>) {
    const BIND: &str = "bind-address";
    let everywhere = |text: &String| text.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified());
    if arguments.get(BIND).is_some_and(|text| !everywhere(text)) {
        s.error(
            BIND,
            "must be the wildcard address, because control plane nodes have no address in common",
            "remove this flag; each API server listens on all addresses and advertises its node's address",
        );
    }
}

/// Refuses times of a lease at which client-go would stop the component (its tools/leaderelection.NewLeaderElector).
fn refuse_lost_leases(s: &Section<'_, '_>, arguments: &BTreeMap<String, String>) {
    const REMEDY: &str = "set all three flags, for example leader-elect-lease-duration = \"60s\", leader-elect-renew-deadline = \"40s\" and leader-elect-retry-period = \"5s\"";
    let mut all_read = true;
    let mut seconds = |flag: &str, default: f64| {
        let Some(text) = arguments.get(flag) else { return default };
        let Some(seconds) = go_seconds(text).filter(|seconds| *seconds > 0.0) else {
            all_read = false;
            s.error(
                flag,
                "is not a valid positive Go duration",
                "use a number with a unit, such as \"15s\" or \"1m30s\"",
            );
            return default;
        };
        seconds
    };
    let (lease, renewal, retry) = (seconds(LEASE, 15.0), seconds(RENEWAL, 10.0), seconds(RETRY, 2.0));
    if !all_read {
        return;
    }
    let given = |flags: [&'static str; 2]| flags.into_iter().find(|flag| arguments.contains_key(*flag));
    if lease <= renewal
        && let Some(flag) = given([RENEWAL, LEASE])
    {
        s.error(
            flag,
            format!("leader-elect-lease-duration ({lease} s) must be longer than leader-elect-renew-deadline ({renewal} s)"),
            REMEDY,
        );
    }
    // 1.2 is client-go's JitterFactor.
    if renewal <= 1.2 * retry
        && let Some(flag) = given([RETRY, RENEWAL])
    {
        s.error(
            flag,
            format!("leader-elect-renew-deadline ({renewal} s) must be longer than 1.2 times leader-elect-retry-period ({retry} s)"),
            REMEDY,
        );
    }
}

const LEASE: &str = "leader-elect-lease-duration";
const RENEWAL: &str = "leader-elect-renew-deadline";
const RETRY: &str = "leader-elect-retry-period";

const PARTS: &str = "node-cidr-mask-size-ipv4";
/// The prefix of a node's part of the pods' network: kube-controller-manager's default for IPv4.
pub const NODE_MASK: u8 = 24;

/// The prefix of a node's part of the pods' network, if a flag sets it.
pub fn node_mask(arguments: &Arguments) -> Option<u8> {
    prefix(&arguments.controller_manager_args)
}

fn prefix(flags: &BTreeMap<String, String>) -> Option<u8> {
    flags.get(PARTS)?.parse().ok().filter(|mask| (1..=32).contains(mask))
}

fn refuse_strange_parts(s: &Section<'_, '_>, arguments: &BTreeMap<String, String>) {
    if arguments.contains_key(PARTS) && prefix(arguments).is_none() {
        s.error(PARTS, "is not a valid IPv4 prefix length", "use an integer up to 32, such as \"25\"");
    }
}

/// Refuses times at which etcd would exit (embed/config.go). Its defaults differ between control planes and machines
/// of its own, so the file must give both times or neither.
fn refuse_short_elections(s: &Section<'_, '_>, arguments: &BTreeMap<String, String>) {
    const HEARTBEAT: &str = "heartbeat-interval";
    const ELECTION: &str = "election-timeout";
    const REMEDY: &str = "set heartbeat-interval, and set election-timeout to ten times that value; use whole milliseconds up to 50000";
    let milliseconds = |key: &str| {
        let value = arguments.get(key)?.parse::<u64>().ok().filter(|ms| (1..=50_000).contains(ms));
        if value.is_none() {
            s.error(key, "must be a number of milliseconds from 1 to 50000", REMEDY);
        }
        value
    };
    match (milliseconds(HEARTBEAT), milliseconds(ELECTION)) {
        (Some(heartbeat), Some(election)) if election < heartbeat * 5 => {
            s.error(ELECTION, "must be at least five times heartbeat-interval, as etcd requires", REMEDY);
        }
        (Some(_), None) if !s.has(ELECTION) => {
            s.error(HEARTBEAT, "must be set together with election-timeout", REMEDY);
        }
        (None, Some(_)) if !s.has(HEARTBEAT) => {
            s.error(ELECTION, "must be set together with heartbeat-interval", REMEDY);
        }
        _ => {}
    }
}

/// All members share the value, and the probes and the agent use plain HTTP on the loopback address.
fn refuse_other_metrics_urls(s: &Section<'_, '_>, arguments: &BTreeMap<String, String>) {
    const FLAG: &str = "listen-metrics-urls";
    let allowed = ["127.0.0.1", "0.0.0.0"].map(|address| format!("http://{address}:{}", ports::ETCD_METRICS));
    if arguments.get(FLAG).is_some_and(|url| !allowed.contains(url)) {
        s.error(
            FLAG,
            format!("must be {}, which work on every etcd member", allowed.join(" or ")),
            "set `etcd` in [metrics] instead",
        );
    }
}

const QUOTES: &str = "use a quoted string, such as \"30\" or \"false\"";

fn read(s: &mut Section<'_, '_>, refused: fn(&str) -> Option<Refusal>) -> BTreeMap<String, String> {
    let mut arguments = BTreeMap::new();
    for key in s.keys() {
        let value: Option<String> = s.optional(&key, QUOTES);
        if let Some((message, remedy)) = not_a_flag(&key) {
            s.malformed(&key, message, remedy);
            continue;
        }
        if let Some((message, remedy)) = refused(&key) {
            s.error(&key, message, remedy);
            if !s.findings().is_lenient() {
                continue;
            }
        }
        arguments.extend(value.map(|value| (key, value)));
    }
    arguments
}

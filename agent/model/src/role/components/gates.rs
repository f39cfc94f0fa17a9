//! Feature gates, of the control plane and of etcd.

use super::known::{
    Component, KNOWN_HERE, OLDEST_KNOWN, Told, etcd_minor, is_known_whole, is_read, known, names,
};
use crate::role::types::{KubernetesVersion, NEWEST_MINOR};
use crate::text::suggest::{choose, hint};

const TABLE: &str = include_str!("../feature-gates.txt");

/// A gate of the table.
pub struct Gate {
    /// The first and the last minor version that has it.
    pub first: u32,
    pub last: u32,
    /// The first minor version that takes one value only, and that value.
    pub locked: Option<(u32, bool)>,
}

/// Gates that only one component has.
const OF_ONE: &[(&str, Component)] =
    &[("ControllerManagerReleaseLeaderElectionLockOnExit", Component::ControllerManager)];

pub fn gate(name: &str) -> Option<Gate> {
    let line = TABLE.lines().find(|line| line.split(' ').next() == Some(name))?;
    let mut words = line.split(' ').skip(1);
    let (first, last) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    let locked = words.next().and_then(|word| word.split_once('='));
    Some(Gate { first, last, locked: locked.and_then(|(at, on)| Some((at.parse().ok()?, on.parse().ok()?))) })
}

/// The gates that a minor version has.
pub fn gates_of(minor: u32) -> impl Iterator<Item = &'static str> {
    let names = TABLE.lines().filter_map(|line| line.split(' ').next());
    names.filter(move |name| gate(name).is_some_and(|gate| (gate.first..=gate.last).contains(&minor)))
}

/// A value as the components read it (Go's strconv.ParseBool).
fn switched(value: &str) -> Option<bool> {
    match value {
        "1" | "t" | "T" | "TRUE" | "true" | "True" => Some(true),
        "0" | "f" | "F" | "FALSE" | "false" | "False" => Some(false),
        _ => None,
    }
}

/// Checks each gate in a flag's value. Every component knows `AllAlpha` and `AllBeta`, which stand for many gates.
fn each(value: &str, told: &mut Vec<Told>, mut check: impl FnMut(&str, bool) -> Option<Told>) {
    for pair in value.split(',').filter(|pair| !pair.is_empty()) {
        let (name, on) = pair.split_once('=').unwrap_or((pair, ""));
        let name = name.trim();
        match switched(on.trim()) {
            None => told.push((
                format!("`{pair}` is not a valid feature gate setting"),
                "write NAME=true or NAME=false, and separate multiple gates with commas".to_owned(),
                true,
            )),
            Some(on) if !matches!(name, "AllAlpha" | "AllBeta") => told.extend(check(name, on)),
            Some(_) => {}
        }
    }
}

/// Checks the gates of a Kubernetes component.
pub fn of_kubernetes(component: &str, value: &str, version: KubernetesVersion) -> Vec<Told> {
    let minor = version.minor.min(NEWEST_MINOR);
    let mut told = Vec::new();
    each(value, &mut told, |name, on| {
        // kube-apiserver takes `kube:NAME`, too.
        let name = name.trim_start_matches("kube:");
        let Some(gate) = gate(name) else {
            return Some((
                format!(
                    "`{name}` is not a feature gate {}; an unknown gate prevents the component from starting",
                    if is_known_whole(version) { format!("in {version}") } else { KNOWN_HERE.to_owned() }
                ),
                format!(
                    "{}check the name against https://kubernetes.io/docs/reference/command-line-tools-reference/feature-gates/",
                    hint(name, gates_of(minor.max(OLDEST_KNOWN)))
                ),
                is_known_whole(version),
            ));
        };
        if let Some((_, owner)) =
            OF_ONE.iter().find(|(of_one, owner)| *of_one == name && owner.to_string() != component)
        {
            return Some((
                format!(
                    "feature gate {name} is supported only by {owner}; it prevents {component} from starting"
                ),
                "remove the gate from this component".to_owned(),
                true,
            ));
        }
        if minor < gate.first {
            // A patch may have added the gate to the previous minor version.
            let certain = is_read(version) || gate.first > minor + 1;
            let unless = if certain { "" } else { " unless the gate was backported" };
            return Some((
                format!(
                    "feature gate {name} was added in v1.{}; it prevents a {version} component from starting{unless}",
                    gate.first
                ),
                "remove the gate until the cluster runs that version".to_owned(),
                certain,
            ));
        }
        if minor > gate.last {
            return Some((
                format!(
                    "feature gate {name} was removed in v1.{}; it prevents a {version} component from starting",
                    gate.last + 1
                ),
                "remove the gate: its feature is now either always enabled or removed".to_owned(),
                true,
            ));
        }
        let (at, only) = gate.locked.filter(|(at, only)| minor >= *at && on != *only)?;
        Some((
            format!(
                "feature gate {name} is locked to {only} since v1.{at}; any other value prevents the component from starting"
            ),
            "remove the gate".to_owned(),
            true,
        ))
    });
    told
}

/// Checks the gates of the etcd that kubeadm of this version starts, 3.6 or later.
pub fn of_etcd(value: &str, version: KubernetesVersion) -> Vec<Told> {
    const KIND: &str = "etcd-gate";
    let minor = etcd_minor(version);
    let mut told = Vec::new();
    each(value, &mut told, |name, _| {
        let has = known(KIND, name).is_some_and(|(first, last)| (first..=last).contains(&minor));
        (!has).then(|| {
            let all: Vec<&str> = names(KIND, minor).collect();
            (
                format!(
                    "etcd 3.{minor} (deployed by kubeadm {version}) has no feature gate `{name}` and will not start"
                ),
                choose(name, all),
                version.minor <= NEWEST_MINOR,
            )
        })
    });
    told
}

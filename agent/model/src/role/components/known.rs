//! The components, and the table of what each of them knows: `flags.txt`.

use std::fmt;

use crate::role::types::KubernetesVersion;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Component {
    ApiServer,
    ControllerManager,
    Scheduler,
    /// The etcd that kubeadm starts.
    Etcd,
}

impl Component {
    /// The name of the program, of its container and of its static pod without the node's name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::ApiServer => "kube-apiserver",
            Self::ControllerManager => "kube-controller-manager",
            Self::Scheduler => "kube-scheduler",
            Self::Etcd => "etcd",
        }
    }
}

impl fmt::Display for Component {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The first minor version whose flags are all in `flags.txt`.
pub const OLDEST_KNOWN: u32 = 34;

/// The end of an error about a version for which the tables are incomplete.
pub const KNOWN_HERE: &str = "known to this version of Kindling";

/// A message, a remedy, and whether the component would not run.
pub type Told = (String, String, bool);

/// The newest patch of each minor version whose sources the tables were read from.
const READ: &[(u32, u32)] = &[(32, 9), (33, 9), (34, 4), (35, 4), (36, 3), (37, 2), (38, 0)];

/// Whether the tables include this patch version. A later patch may have taken over a gate from the next minor
/// version.
pub fn is_read(version: KubernetesVersion) -> bool {
    READ.iter().any(|(minor, patch)| *minor == version.minor && version.patch <= *patch)
}

/// Whether the tables have all flags, plugins and gates of this version: a component then exits at any other.
pub fn is_known_whole(version: KubernetesVersion) -> bool {
    version.minor >= OLDEST_KNOWN && is_read(version)
}

fn lines<'k>(kind: &'k str) -> impl Iterator<Item = (&'static str, u32, u32)> + use<'k> {
    let lines = include_str!("../flags.txt").lines();
    lines.filter_map(move |line| {
        let mut words = line.strip_prefix(kind)?.strip_prefix(' ')?.split(' ');
        Some((words.next()?, words.next()?.parse().ok()?, words.next()?.parse().ok()?))
    })
}

/// The first and the last minor version that have a `name` of this kind.
pub fn known(kind: &str, name: &str) -> Option<(u32, u32)> {
    lines(kind).find(|(known, ..)| *known == name).map(|(_, first, last)| (first, last))
}

/// All names of this kind in a minor version.
pub fn names<'k>(kind: &'k str, minor: u32) -> impl Iterator<Item = &'static str> + use<'k> {
    lines(kind).filter(move |(_, first, last)| (*first..=*last).contains(&minor)).map(|(name, ..)| name)
}

/// The minor version of the etcd 3 that kubeadm starts (its constants.DefaultEtcdVersion).
pub fn etcd_minor(kubernetes: KubernetesVersion) -> u32 {
    match kubernetes.minor {
        ..34 => 5,
        34..37 => 6,
        _ => 7,
    }
}

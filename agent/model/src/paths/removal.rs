//! Lists what removes each file on a node.

use super::*;

/// What removes the files that a node keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Removal {
    /// `kindling reset` of a machine with a kubelet.
    KubernetesReset,
    /// `kindling reset` of a member of an external etcd.
    EtcdReset,
    /// `kindling reset` of any machine.
    Reset,
    /// `kindling reset`, which lists only the files that exist.
    ResetWhereThere,
    /// `kindling reset`, if Kindling wrote the file: packages and operators have files under these names too.
    ResetWhereOurs,
    /// `kindling reset`: the folders that Kindling made for registries below these.
    ResetOfRegistries,
    /// `kindling reset`, after everything else, so that an interrupted reset can be repeated.
    ResetAtLast,
    /// The process that wrote the file, or the next boot: the file is in memory.
    Boot,
    /// Nothing: the file has no secret and does not disturb another cluster.
    Nothing,
}

impl Removal {
    pub const fn paths(self) -> &'static [&'static str] {
        match self {
            Self::KubernetesReset => &[
                KUBERNETES,
                REGISTRY_LOGINS,
                KUBELET_PKI,
                ETCD_DATA,
                ROOT_KUBE,
                KUBELET_CONFIG,
                KUBELET_INSTANCE_CONFIG,
                KUBEADM_FLAGS,
                CNI,
                DOCKER_CONFIG,
            ],
            Self::EtcdReset => &[ETCD_FOLDER, ETCD_DATA, ETCD_FILE],
            Self::Reset => &[
                CONFIG_STATE,
                ACCEPTED_ROLE_FILE,
                KUBEADM_FILE,
                DISCOVERY_FILE,
                ETCD_CONFIG,
                CERTS_CONFIG,
                CERTS_BEFORE,
                CA_FILE,
                CRI_DOCKERD_FILE,
                RUNTIME_PROXY,
                SYSLOG_CURSOR,
                WATCHER_FILE,
                WATCHER_FOLDER,
                PATCHES,
                LEARNED_SERVERS,
                NGINX_SERVERS,
                CONTROL_PLANES,
                VRRP_WAITS,
                JOINING,
                FORMATION,
                VOTES,
                ETCD_REMOVED,
                ETCD_BEGUN,
                ETCD_LEARNER,
                APPLIED_ADDONS,
                CERTS_RENEWAL,
                SNAPSHOTS,
                REPLACED,
                RESTORED,
                RESTORING,
                FENCED,
                REJOINING,
                UPLOADS,
                NODE_API_FILE,
                NODE_API_STATE,
                RESTORE_SEEN,
                ENCRYPTION_BEFORE,
                POD_CIDR_UNCHECKED,
                ETCD_BEFORE,
                ETCD_BEFORE_REJOIN,
                UPGRADING,
                MANIFESTS_KEPT,
                VERSION_SWITCH,
                ADDRESS_PROBE,
                SLOT_KEPT,
                ADDON_SETTINGS,
                UPGRADE_BOOTED,
                UPGRADE_REPORT,
                EARLIER_FAULTS,
                RESPONSIVE_SERVERS,
                BACKUP_ERROR,
                FETCHED,
                UPLOADED_UPDATE,
                UNPACKED,
                ETCD_PATCHES,
                STAGED,
                STATUS_FILE,
            ],
            Self::ResetWhereThere => &EMULATED_DROP_INS,
            Self::ResetWhereOurs => &[
                CONTAINERD_CONFIG,
                HAPROXY_CONFIG,
                NGINX_CONFIG,
                KEEPALIVED_CONFIG,
                CRIO_CONFIG,
                CRIO_MIRRORS,
                CRICTL_CONFIG,
                KUBELET_FLAGS,
                HOSTS,
                CHRONY_CONFIG,
                MODULES_CONFIG,
                SYSCTL_CONFIG,
                TRUSTED_CAS,
            ],
            Self::ResetOfRegistries => &[CONTAINERD_REGISTRIES, DOCKER_REGISTRIES, CRIO_REGISTRIES],
            Self::ResetAtLast => &[ROLE_FILE],
            Self::Boot => &[LOCK, RUN_FOLDER, IMPORT_BEGUN, HAPROXY_SOCKET, OTHER_SLOTS_ETCD],
            Self::Nothing => &[
                HOSTNAME,
                LOCALTIME,
                ISCSI_INITIATOR,
                FSTAB,
                SWAP_TARGET,
                ARCHIVES,
                IMPORTED_ARCHIVES,
                MOUNTS,
                FORMATTING,
                SPACE_RESERVE,
                AUDIT_LOGS,
                AUDIT_LOG,
                KUBEADM_LOG,
                SEED,
                SEED_IS_READ,
                SEED_ID,
                NETWORK_FILES,
                BOOT_COUNTED,
                COUNTED_IN_CONTAINER,
                ENTRIES_IN_CONTAINER,
                ROOTS_IN_CONTAINER,
            ],
        }
    }
}

/// Files with keys, tokens and passwords, and etcd's data with the cluster's Secrets. A reset removes them first.
pub const SECRETS: &[&str] = &[
    KUBERNETES,
    REGISTRY_LOGINS,
    KUBELET_PKI,
    ETCD_DATA,
    ROOT_KUBE,
    ETCD_FOLDER,
    CONFIG_STATE,
    ACCEPTED_ROLE_FILE,
    KUBEADM_FILE,
    DISCOVERY_FILE,
    ETCD_CONFIG,
    CERTS_CONFIG,
    CERTS_BEFORE,
    SNAPSHOTS,
    REPLACED,
    RESTORED,
    ETCD_BEFORE,
    UPLOADS,
    NODE_API_FILE,
    NODE_API_STATE,
    CONTAINERD_CONFIG,
    HAPROXY_CONFIG,
    RUNTIME_PROXY,
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::Path;

    use super::Removal;

    /// Folders that are Kindling's own: whatever lies in them is named here.
    const OURS: [&str; 3] = ["/etc/kindling", "/run/kindling", "/var/lib/kindling"];
    const OF_THE_IMAGE: [&str; 3] = ["/usr/share/kindling", "/usr/share/factory", "/usr/lib/kindling"];

    /// What the constants of this file name.
    fn named() -> BTreeSet<&'static str> {
        include_str!("mod.rs").split('"').skip(1).step_by(2).collect()
    }

    /// The code of a file, without comments and tests.
    fn code(file: &Path) -> String {
        let text = fs::read_to_string(file).expect("a source file");
        let code = text.split("#[cfg(test)]\nmod tests").next().expect("a first part");
        let comment = if file.extension().is_some_and(|it| it == "toml") { "#" } else { "//" };
        let lines = code.lines().filter(|line| !line.trim_start().starts_with(comment));
        lines.collect::<Vec<_>>().join("\n")
    }

    /// Whether this is one of the names, or a path below one. The first slash may be missing, as below another root,
    /// and the end of a text in a text is a backslash.
    fn is_named(literal: &str, named: &BTreeSet<&str>) -> bool {
        let path = format!("/{}", literal.trim_start_matches('/').trim_end_matches('\\'));
        let is_below = |name: &&&str| name.starts_with('/') && Path::new(&path).starts_with(name);
        named.contains(literal) || named.iter().any(|name| is_below(&name))
    }

    fn walk(folder: &Path, named: &BTreeSet<&str>, found: &mut Vec<String>) {
        for entry in fs::read_dir(folder).expect("a folder") {
            let path = entry.expect("an entry").path();
            // The fake host stands for programs that have their paths from elsewhere.
            if path.ends_with("model/src/paths") || path.ends_with("host/src/fake") {
                continue;
            }
            if path.is_dir() {
                walk(&path, named, found);
                continue;
            }
            let code = code(&path);
            let again = code.split('"').filter(|literal| is_named(literal, named));
            let ours = OURS.into_iter().filter(|folder| code.contains(folder));
            found.extend(again.chain(ours).map(|what| format!("{}: {what}", path.display())));
        }
    }

    #[test]
    fn no_other_source_names_what_this_file_names_or_what_lies_below_it() {
        let (named, mut found) = (named(), Vec::new());
        for side in [".", "model", "host", "node", "workstation"] {
            walk(
                &Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(side).join("src"),
                &named,
                &mut found,
            );
        }
        assert!(found.is_empty(), "name these by `model::paths`: {found:#?}");
    }

    #[test]
    fn nothing_that_kindling_keeps_of_a_node_outlives_a_reset() {
        use Removal::*;
        let resets = [
            KubernetesReset,
            EtcdReset,
            Reset,
            ResetWhereThere,
            ResetWhereOurs,
            ResetOfRegistries,
            ResetAtLast,
        ];
        let goes: Vec<&str> = resets.into_iter().chain([Boot]).flat_map(Removal::paths).copied().collect();
        let is_below =
            |folders: &[&str], path: &str| folders.iter().any(|kept| Path::new(path).starts_with(kept));
        let stays = named()
            .into_iter()
            .filter(|name| name.starts_with('/'))
            .filter(|path| !is_below(&goes, path) && !is_below(&OF_THE_IMAGE, path));
        let mut known = Nothing.paths().to_vec();
        known.sort();
        assert_eq!(stays.collect::<Vec<_>>(), known);
    }
    /// Packages have files of their own under some of these names.
    #[test]
    fn the_image_keeps_what_a_reset_puts_back() {
        let bake = include_str!("../../../../image/steps/tree.sh");
        let (_, function) = bake.split_once("lay_factory() {").expect("the function");
        let (_, list) = function.split_once("for file in ").expect("its list");
        let (list, _) = list.split_once("; do").expect("the list's end");
        let kept: BTreeSet<String> =
            list.split_whitespace().filter(|word| *word != "\\").map(|file| format!("/etc/{file}")).collect();
        let known = Removal::ResetWhereOurs.paths().iter().chain([&super::DOCKER_CONFIG]);
        assert_eq!(kept, known.map(|path| (*path).to_owned()).collect());
    }
}

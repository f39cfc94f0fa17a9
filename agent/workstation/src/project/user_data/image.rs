//! Knows what the node image does with a cloud-config: which keys its modules read, and which files can be written.

use std::collections::BTreeSet;
use std::path::Path;

use model::paths;
use model::role::NodeSpec;
use model::role::types::{ProxyKind, RuntimeName};
use model::text::yaml::tree::Node;

/// The module lists of the image's 95-kindling.cfg. User-data can replace each list.
pub const MODULES: [(&str, &[&str]); 3] = [
    (
        "cloud_init_modules",
        &["seed_random", "write_files", "set_hostname", "users_groups", "write_files_deferred"],
    ),
    ("cloud_config_modules", &[]),
    ("cloud_final_modules", &["final_message"]),
];
/// The keys that cloud-init reads without a module.
const CORE_KEYS: [&str; 9] = [
    "merge_how",
    "merge_type",
    "launch-index",
    "output",
    "reporting",
    "vendor_data",
    "datasource",
    "system_info",
    "redact",
];
/// The top-level directories that are writable, or are links into /var.
const WRITABLE: [&str; 9] = ["etc", "var", "run", "tmp", "opt", "root", "home", "mnt", "srv"];
const WRITABLE_IN_USR: [&str; 2] = ["/usr/libexec/kubernetes/", "/usr/local/nvidia/"];

pub struct Modules(BTreeSet<String>);

impl Modules {
    pub fn enabled_by(configs: &[&Node]) -> Self {
        let name = |entry: &Node| {
            entry.text().or_else(|| entry.items().first()?.text()).map(|it| it.replace('-', "_"))
        };
        let of_stage = |(key, defaults): &(&str, &[&str])| -> Vec<String> {
            match configs.iter().rev().find_map(|config| config.get(key)) {
                Some(list) => list.items().iter().filter_map(|it| name(it)).collect(),
                None => defaults.iter().map(ToString::to_string).collect(),
            }
        };
        Self(MODULES.iter().flat_map(of_stage).collect())
    }

    pub fn has(&self, module: &str) -> bool {
        self.0.contains(module)
    }

    pub fn reads(&self, key: &str) -> bool {
        match key {
            "random_seed" => self.has("seed_random"),
            "users" | "user" | "groups" => self.has("users_groups"),
            "runcmd" => self.has("runcmd") && self.has("scripts_user"),
            "ssh_authorized_keys" | "ssh_keys" => self.has("ssh"),
            "chpasswd" | "password" => self.has("set_passwords"),
            _ => self.has(key) || CORE_KEYS.contains(&key) || MODULES.iter().any(|(list, _)| *list == key),
        }
    }
}

pub fn is_writable(path: &str) -> bool {
    let top = path.trim_start_matches('/').split_once('/').map(|(top, _)| top);
    top.is_some_and(|top| WRITABLE.contains(&top)) || WRITABLE_IN_USR.iter().any(|it| path.starts_with(it))
}

/// If the agent writes this file on the node, returns the keys of the cluster file that determine its content.
pub fn overwritten_by(spec: &NodeSpec, path: &Path) -> Option<&'static str> {
    let runtime = spec.kubernetes().map(|it| it.runtime);
    let (containerd, docker) =
        (runtime == Some(RuntimeName::Containerd), runtime == Some(RuntimeName::Docker));
    let proxy = spec.proxy().map(|_| spec.endpoint.proxy);
    let files = [
        (paths::HOSTS, true, "`extra_hosts` in [network]"),
        (paths::HOSTNAME, true, "the node's name"),
        (paths::CHRONY_CONFIG, !spec.network.time.ntp.is_empty(), "`ntp` in [network]"),
        (paths::TRUSTED_CAS, true, "`trusted_cas` in [network]"),
        (paths::SYSCTL_CONFIG, true, "`sysctls`"),
        (paths::MODULES_CONFIG, true, "`kernel_modules`"),
        (paths::CONTAINERD_CONFIG, containerd || docker, "[[containerd]] or [[registries]]"),
        (paths::DOCKER_CONFIG, docker, "[[registries]]"),
        (paths::KUBELET_CONFIG, runtime.is_some(), "[kubelet]"),
        (paths::HAPROXY_CONFIG, proxy == Some(ProxyKind::Haproxy), "[endpoint]"),
        (paths::NGINX_CONFIG, proxy == Some(ProxyKind::Nginx), "[endpoint]"),
        (paths::KEEPALIVED_CONFIG, spec.vrrp().is_some(), "[vrrp]"),
    ];
    let mut registries = spec.kubernetes().into_iter().flat_map(|it| &it.registries);
    let hosts_file = |host: &str| Path::new(paths::CONTAINERD_REGISTRIES).join(host).join("hosts.toml");
    let found = files.into_iter().find(|(file, is_written, _)| *is_written && path == Path::new(file));
    let is_of_registry = containerd && registries.any(|it| path == hosts_file(&it.host));
    found.map(|(.., keys)| keys).or(is_of_registry.then_some("[[registries]]"))
}

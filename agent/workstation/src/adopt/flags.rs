//! Carries over the flags with which the control plane runs, including those that were added to a manifest by hand.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::files::Files;
use super::notes::Notes;
use super::observed::Observed;
use crate::client::kubernetes::json::{entries, text};
use crate::client::static_pods::{default_flags, fields};
use model::paths::{AUDIT_LOG, PKI};
use model::role::components::Component;

const TABLES: [(Component, &str); 4] = [
    (Component::ApiServer, "api_server_args"),
    (Component::ControllerManager, "controller_manager_args"),
    (Component::Scheduler, "scheduler_args"),
    (Component::Etcd, "etcd_args"),
];

/// The flags of kubeadm that name a key or a CA, with its file in the PKI directory.
const KEY_FILES: [(&str, &str); 10] = [
    ("client-ca-file", "ca.crt"),
    ("cluster-signing-cert-file", "ca.crt"),
    ("cluster-signing-key-file", "ca.key"),
    ("requestheader-client-ca-file", "front-proxy-ca.crt"),
    ("root-ca-file", "ca.crt"),
    ("service-account-key-file", "sa.pub"),
    ("service-account-private-key-file", "sa.key"),
    ("service-account-signing-key-file", "sa.key"),
    ("tls-cert-file", "apiserver.crt"),
    ("tls-private-key-file", "apiserver.key"),
];

/// Parts of the names of the flags that decide who may do what, or how data is stored and addressed.
const ESSENTIAL: [&str; 17] = [
    "admission",
    "audiences",
    "auth",
    "ca-file",
    "cert",
    "cidr",
    "egress",
    "encryption",
    "etcd-",
    "feature-gates",
    "key-file",
    "oidc-",
    "requestheader-",
    "runtime-config",
    "secure-port",
    "service-account-",
    "signing",
];

/// Whether old and new nodes must agree on the flag.
pub fn is_essential(flag: &str) -> bool {
    ESSENTIAL.iter().any(|part| flag.contains(part))
}

type Flags<'a> = BTreeMap<&'a str, Vec<&'a str>>;

/// Returns the flags of a pod that kubeadm would not set by itself. A flag may be repeated.
fn own_flags<'a>(observed: &Observed, component: Component, pod: &'a Value) -> Flags<'a> {
    let (container, mut flags) = (&pod["spec"]["containers"][0], Flags::new());
    let mut words =
        entries(&container["command"]).iter().chain(entries(&container["args"])).skip(1).map(text).peekable();
    while let Some(word) = words.next() {
        let word = word.trim_start_matches('-');
        let (name, value) = word
            .split_once('=')
            .unwrap_or_else(|| (word, words.next_if(|it| !it.starts_with('-')).unwrap_or("true")));
        flags.entry(name).or_default().push(value);
    }
    let (defaults, networking) = (default_flags(component), &observed.config["networking"]);
    let is_default = |name: &str, value: &str| match (
        defaults.get(name),
        KEY_FILES.iter().find(|(flag, _)| *flag == name),
    ) {
        (None, _) => false,
        (Some(Some(default)), _) => value == *default,
        (_, Some((_, file))) => value == format!("{PKI}/{file}"),
        _ if name == "service-account-issuer" => {
            value == format!("https://kubernetes.default.svc.{}", text(&networking["dnsDomain"]))
        }
        _ if name == "service-cluster-ip-range" => networking["serviceSubnet"] == value,
        _ if name == "cluster-cidr" => networking["podSubnet"] == value,
        _ => true,
    };
    flags.retain(|name, values| !values.iter().all(|value| is_default(name, value)));
    flags
}

pub fn carry(observed: &Observed, table: &mut Value, files: &mut Files, notes: &mut Notes) {
    for (component, key) in TABLES {
        let pods = observed.pods_of(component);
        let all = Vec::from_iter(pods.iter().map(|pod| own_flags(observed, component, pod)));
        for name in BTreeSet::from_iter(all.iter().flat_map(Flags::keys).copied()) {
            let about = format!("{key}.{name}");
            let (pod, values) = pods
                .iter()
                .zip(&all)
                .find_map(|(pod, flags)| Some((pod, flags.get(name)?)))
                .expect("a pod has the flag");
            if all.iter().any(|flags| flags.get(name) != Some(values)) {
                let remedy = "give the flag the same value in the manifests of all control plane nodes";
                notes.omit_unless(
                    is_essential(name),
                    &about,
                    "the flag differs between the control plane nodes",
                    remedy,
                );
            } else if let [value] = values[..] {
                if component == Component::Etcd {
                    check_quota(observed, name, value, notes);
                }
                let value = match name {
                    "audit-log-path" if value != "-" => AUDIT_LOG.to_owned(),
                    _ if component == Component::Etcd => value.to_owned(),
                    _ => files.carry_flag(&about, name, value, pod, notes),
                };
                table[key][if name == "node-cidr-mask-size" { "node-cidr-mask-size-ipv4" } else { name }] =
                    value.into();
            } else {
                notes.omit_unless(
                    is_essential(name),
                    &about,
                    "the flag is repeated, and the cluster file takes one value",
                    "keep only one value in the manifests",
                );
            }
        }
        for field in pods
            .iter()
            .flat_map(|pod| fields::edited(pod, component, &observed.typed_config))
            .filter(|it| !it.starts_with("volume "))
        {
            notes.omit(
                &format!("{component}: {field}"),
                "this field of the static pod has been edited",
                "check that the component works with kubeadm's default",
            );
        }
    }
    let is_component = |pod: &&Value| {
        TABLES.iter().any(|(component, _)| pod["metadata"]["labels"]["component"] == component.name())
    };
    for pod in observed.static_pods.iter().filter(|pod| !is_component(pod)) {
        let about =
            format!("static pod {}/{}", text(&pod["metadata"]["namespace"]), text(&pod["metadata"]["name"]));
        notes.omit(
            &about,
            "a new node runs no other static pods",
            "run it as a DaemonSet, unless it serves the VIP",
        );
    }
    table["files"] = files.tables();
}

/// A joining etcd member takes its flags from kubeadm-config. With a smaller quota, it would stop all writes.
fn check_quota(observed: &Observed, name: &str, value: &str, notes: &mut Notes) {
    if name == "quota-backend-bytes" && observed.typed_config.etcd_quota() != value.parse().ok() {
        notes.refuse(
            "etcd_args.quota-backend-bytes",
            "the manifests have another quota than kubeadm-config, from which a new etcd member takes its flags",
            "add the flag to etcd.local.extraArgs with `kubectl -n kube-system edit configmap kubeadm-config`",
        );
    }
}

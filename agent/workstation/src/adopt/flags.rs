//! Carries over the flags with which the control plane runs, including those that were added to a manifest by hand.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::files::Files;
use super::notes::Notes;
use super::observed::Observed;
use crate::client::kubernetes::json::{entries, text};
use crate::client::static_pods::{default_flags, fields};
use model::paths::{AUDIT_LOG, ETCD_DATA, KUBERNETES, PKI};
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

/// The components' own defaults for flags that the cluster file does not accept.
const COMPONENT_DEFAULTS: [(&str, &str); 6] = [
    ("anonymous-auth", "true"),
    ("enable-grpc-gateway", "true"),
    ("force-new-cluster", "false"),
    ("node-cidr-mask-size-ipv6", "64"),
    ("secure-port", "10257"),
    ("secure-port", "10259"),
];

/// The other flags for which kubeadm has the same value on every node. `PKI` stands for the PKI directory, and
/// `KUBECONFIG` for the component's kubeconfig.
const KUBEADM_VALUES: [(&str, &str); 20] = [
    ("authentication-kubeconfig", "KUBECONFIG"),
    ("authorization-kubeconfig", "KUBECONFIG"),
    ("cert-file", "PKI/etcd/server.crt"),
    ("data-dir", ETCD_DATA),
    ("etcd-cafile", "PKI/etcd/ca.crt"),
    ("etcd-certfile", "PKI/apiserver-etcd-client.crt"),
    ("etcd-keyfile", "PKI/apiserver-etcd-client.key"),
    ("key-file", "PKI/etcd/server.key"),
    ("kubeconfig", "KUBECONFIG"),
    ("kubelet-client-certificate", "PKI/apiserver-kubelet-client.crt"),
    ("kubelet-client-key", "PKI/apiserver-kubelet-client.key"),
    ("peer-cert-file", "PKI/etcd/peer.crt"),
    ("peer-key-file", "PKI/etcd/peer.key"),
    ("peer-trusted-ca-file", "PKI/etcd/ca.crt"),
    ("proxy-client-cert-file", "PKI/front-proxy-client.crt"),
    ("proxy-client-key-file", "PKI/front-proxy-client.key"),
    ("requestheader-extra-headers-prefix", "X-Remote-Extra-"),
    ("requestheader-group-headers", "X-Remote-Group"),
    ("requestheader-username-headers", "X-Remote-User"),
    ("trusted-ca-file", "PKI/etcd/ca.crt"),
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

pub type Flags<'a> = BTreeMap<&'a str, Vec<&'a str>>;

/// Returns the flags of a pod. A flag may be repeated.
pub fn parse(pod: &Value) -> Flags<'_> {
    let (container, mut flags) = (&pod["spec"]["containers"][0], Flags::new());
    let mut words =
        entries(&container["command"]).iter().chain(entries(&container["args"])).skip(1).map(text).peekable();
    while let Some(word) = words.next() {
        let word = word.trim_start_matches('-');
        let (name, value) = word
            .split_once('=')
            .unwrap_or_else(|| (word, words.next_if(|it| !it.starts_with('-')).unwrap_or("true")));
        // Go also accepts `True` and `TRUE`, which Ansible's templates produce.
        let boolean = ["true", "false"].into_iter().find(|it| value.eq_ignore_ascii_case(it));
        flags.entry(name).or_default().push(boolean.unwrap_or(value));
    }
    flags
}

/// Returns the flags of a pod that kubeadm would not set by itself.
fn own_flags<'a>(observed: &Observed, component: Component, pod: &'a Value) -> Flags<'a> {
    let mut flags = parse(pod);
    let (defaults, networking) = (default_flags(component), &observed.config["networking"]);
    let is_default = |name: &str, value: &str| match (
        defaults.get(name),
        KEY_FILES.iter().find(|(flag, _)| *flag == name),
    ) {
        (None, _) => COMPONENT_DEFAULTS.contains(&(name, value)),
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
            } else if values.iter().any(|it| observed.mentions_node(it)) && !is_essential(name) {
                notes.omit(
                    &about,
                    "the value has the name or the address of one node",
                    "set a value that suits every node",
                );
            } else if let [value] = values[..] {
                if component == Component::Etcd {
                    check_quota(observed, name, value, notes);
                }
                // The cluster file has the value that the component sees, after the kubelet's expansion.
                let value = &value.replace("$$", "$");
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
                    "if the cluster works with one of the values, keep only that one in the manifests",
                );
            }
        }
        pods.iter().for_each(|pod| report_replaced(component, key, pod, notes));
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
    table["files"] = files.tables();
}

/// Reports the flags that get kubeadm's value on a new node, whatever the cluster file says.
fn report_replaced(component: Component, key: &str, pod: &Value, notes: &mut Notes) {
    let (flags, kubeconfig) =
        (parse(pod), format!("{KUBERNETES}/{}.conf", component.name().trim_start_matches("kube-")));
    for (name, value) in KUBEADM_VALUES {
        let value = value.replace("KUBECONFIG", &kubeconfig).replace("PKI", PKI);
        if flags.get(name).is_some_and(|it| *it != [&value]) {
            let cause = format!("the new nodes use kubeadm's value, {value}");
            notes.omit(&format!("{key}.{name}"), &cause, "check that nothing depends on the current value");
        }
    }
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

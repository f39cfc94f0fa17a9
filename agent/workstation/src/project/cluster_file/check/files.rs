//! Checks that each file in a component flag reaches the nodes, and that the component can use it.

use serde_json::Value;

use super::flags::Flags;
use crate::project::cluster_file::features::Features;
use crate::project::cluster_file::hardening::ADMISSION_FLAG;
use model::paths::{COMPONENT_FILES, PKI, SCHEDULER_CONF};
use model::role::components::Component;
use model::role::encryption;
use model::text::yaml;

/// The flags that take a configuration file, with the file's `kind`.
const KINDS: [(&str, &str); 8] = [
    (ADMISSION_FLAG, "AdmissionConfiguration"),
    ("audit-policy-file", "Policy"),
    ("authentication-config", "AuthenticationConfiguration"),
    ("authorization-config", "AuthorizationConfiguration"),
    ("config", "KubeSchedulerConfiguration"),
    ("egress-selector-config-file", "EgressSelectorConfiguration"),
    (encryption::FLAG, "EncryptionConfiguration"),
    ("tracing-config-file", "TracingConfiguration"),
];

/// Whether kubeadm or the distribution provides the file on every control plane node.
pub fn is_standard_file(path: &str) -> bool {
    const PAIRS: [&str; 6] = [
        "ca",
        "apiserver",
        "apiserver-kubelet-client",
        "apiserver-etcd-client",
        "front-proxy-ca",
        "front-proxy-client",
    ];
    match path.strip_prefix(PKI).and_then(|rest| rest.strip_prefix('/')?.rsplit_once('.')) {
        Some(("sa", "key" | "pub") | ("etcd/ca", "crt")) => true,
        Some((pair, "crt" | "key")) => PAIRS.contains(&pair),
        _ => path == "/etc/ssl/certs/ca-certificates.crt",
    }
}

/// Returns the files that a flag makes its component read.
pub fn paths_in_flag<'v>(flag: &str, value: &'v str) -> Vec<&'v str> {
    match flag {
        "tls-sni-cert-key" => value.split(':').take(1).flat_map(|pair| pair.split(',')).collect(),
        "runtime-config" => Vec::new(),
        _ if flag.ends_with("-file")
            || flag.ends_with("config")
            || flag.ends_with("-authority")
            || flag.contains("filepath") =>
        {
            value.split(',').filter(|path| !path.is_empty()).collect()
        }
        _ => Vec::new(),
    }
}

pub fn files(flags: &Flags<'_>, features: &Features) {
    // The missing file may be the one whose table is invalid.
    if flags.findings.has_errors_in("files") {
        return;
    }
    // `None` if the content is unknown.
    let mut admission = (!flags.values.contains_key(ADMISSION_FLAG)).then_some(Value::Null);
    for (flag, path) in flags
        .values
        .iter()
        .flat_map(|(flag, value)| paths_in_flag(flag, value).into_iter().map(move |path| (flag, path)))
    {
        let is_etcd = flags.component == Component::Etcd;
        let is_in_image =
            features.image_files.iter().any(|it| it == path) && !path.starts_with(COMPONENT_FILES);
        match features.files.iter().find(|file| file.path() == path && !is_etcd) {
            Some(file) if file.secret => {}
            Some(file) => match check_content(flag, file.encoded.expose()) {
                Ok(config) if flag == ADMISSION_FLAG => admission = Some(config),
                Ok(_) => {}
                Err((what, remedy)) => flags.error(flag, format!("{} {what}", file.name), remedy),
            },
            None if is_in_image || (is_standard_file(path) && !is_etcd) => {}
            None => {
                let add = if is_etcd {
                    "remove this flag".into()
                } else {
                    format!("add the file to [[files]], and use {COMPONENT_FILES}/NAME")
                };
                flags.error(
                    flag,
                    format!(
                        "nothing delivers {path} to the nodes, and {} exits if a file is missing",
                        flags.component
                    ),
                    format!("{add}. If your image provides the file, list its path in `image_files`"),
                );
            }
        }
    }
    for plugin in ["EventRateLimit", "ImagePolicyWebhook"]
        .into_iter()
        .filter(|it| flags.lists("enable-admission-plugins", it))
    {
        if admission.as_ref().is_some_and(|config| !has_entry(&config["plugins"], "name", plugin)) {
            flags.error(
                "enable-admission-plugins",
                format!("kube-apiserver does not start without a configuration for {plugin}"),
                format!("configure the plugin in the file of {ADMISSION_FLAG}"),
            );
        }
    }
}

fn has_entry(list: &Value, field: &str, value: &str) -> bool {
    list.as_array().is_some_and(|entries| entries.iter().any(|entry| entry[field] == value))
}

/// Returns the parsed configuration, or what is wrong with the file and a remedy.
fn check_content(flag: &str, text: &str) -> Result<Value, (String, String)> {
    let fail = |what: &str, remedy: &str| Err((what.to_owned(), remedy.to_owned()));
    if flag.ends_with("ca-file") && !text.contains("-----BEGIN CERTIFICATE-----") {
        return fail("contains no certificate", "use a PEM file");
    }
    if [encryption::FLAG, "token-auth-file"].contains(&flag)
        && (flag != encryption::FLAG || text.contains("secret:"))
    {
        return fail(
            "contains secrets",
            "set secret = true, and move the text to [files] in the secrets file",
        );
    }
    let Some((_, kind)) = KINDS.into_iter().find(|(known, _)| *known == flag) else { return Ok(Value::Null) };
    let remedy = format!("use one YAML document with `apiVersion` and `kind: {kind}`");
    yaml::tree::Reader::default().document(text, 1).map_err(|error| (error.to_string(), remedy.clone()))?;
    let config: Value = yaml::read(text).map_err(|error| (error.to_string(), remedy.clone()))?;
    let anonymous = &config["anonymous"];
    match flag {
        _ if config["kind"] != kind || !config["apiVersion"].is_string() => {
            fail("is not the kind of file that this flag takes", &remedy)
        }
        _ if text.trim_start().starts_with('{') && serde_json::from_str::<Value>(text).is_err() => fail(
            "starts with `{`, so Kubernetes reads it as JSON, but it is not valid JSON",
            "use block-style YAML",
        ),
        "audit-policy-file" if config["rules"][0].is_null() => {
            fail("has no rules, so kube-apiserver would exit", "add at least one rule")
        }
        "authentication-config"
            if !anonymous.is_null()
                && (anonymous["enabled"] != true || !anonymous["conditions"][0].is_null()) =>
        {
            fail(
                "limits anonymous requests, on which health checks, load balancers and external etcd nodes depend",
                "remove `anonymous`; RBAC gives anonymous clients access to almost nothing",
            )
        }
        "authorization-config"
            if !["Node", "RBAC"].iter().all(|it| has_entry(&config["authorizers"], "type", it)) =>
        {
            fail(
                "lacks an authorizer that the cluster's components need",
                "list both the Node and the RBAC authorizer",
            )
        }
        "config" if config["clientConnection"]["kubeconfig"] != SCHEDULER_CONF => fail(
            "leaves the scheduler without credentials",
            &format!("set clientConnection.kubeconfig to {SCHEDULER_CONF}"),
        ),
        "config" if config["leaderElection"]["leaderElect"] == false => {
            fail("would make all schedulers active at the same time", "remove `leaderElect`")
        }
        _ => Ok(config),
    }
}

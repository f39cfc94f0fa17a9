//! Rejects combinations of component flags with which a component would exit, or would fail on some nodes.
//!
//! The rules follow the `Validate` functions of pkg/kubeapiserver/options and k8s.io/apiserver/pkg/server/options.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::project::cluster_file::draft::Draft;
use crate::project::cluster_file::hardening::{ADMISSION_FLAG, CIPHER_SUITES};
use crate::project::cluster_file::security::Security;
use model::config::passes::KUBELET_CA_FLAG;
use model::role::components::Component;
use model::role::encryption;
use model::text::input::Findings;

const REMOVE: &str = "remove this flag";
/// The component exits if it has the first flag without the second.
const REQUIRES: [(&str, &str); 5] = [
    ("oidc-issuer-url", "oidc-client-id"),
    ("oidc-client-id", "oidc-issuer-url"),
    ("tls-cert-file", "tls-private-key-file"),
    ("tls-private-key-file", "tls-cert-file"),
    ("encryption-provider-config-automatic-reload", encryption::FLAG),
];

/// The flags of one component, including those of `[security]`.
pub struct Flags<'a> {
    pub component: Component,
    pub table: &'a str,
    pub values: &'a BTreeMap<String, String>,
    pub findings: &'a Findings,
}

impl<'a> Flags<'a> {
    pub fn all(draft: &'a Draft, findings: &'a Findings) -> [Self; 4] {
        draft.arguments.tables().map(|(component, table, values)| Self { component, table, values, findings })
    }

    fn key(&self, flag: &str) -> String {
        format!("{}.{flag}", self.table)
    }

    /// Reports at most one error for each flag.
    pub fn error(&self, flag: &str, message: impl Into<String>, remedy: impl Into<String>) {
        if !self.findings.has_error_at(&self.key(flag)) {
            self.findings.error(&self.key(flag), message, remedy);
        }
    }

    fn get(&self, flag: &str) -> Option<&str> {
        self.values.get(flag).map(String::as_str).filter(|value| !value.is_empty())
    }

    fn has(&self, flag: &str) -> bool {
        self.get(flag).is_some_and(|value| value != "false")
    }

    pub fn lists(&self, flag: &str, name: &str) -> bool {
        self.get(flag).is_some_and(|list| list.split(',').any(|it| it == name))
    }

    pub fn check_combinations(&self, security: &Security) {
        let component = self.component;
        for (flag, needed) in
            REQUIRES.into_iter().filter(|(flag, needed)| self.has(flag) && !self.has(needed))
        {
            self.error(
                flag,
                format!("{component} does not start with this flag unless {needed} is set"),
                format!("set {needed}, or {REMOVE}"),
            );
        }
        self.check_tls();
        let is_of_one_node = |flag: &&str| {
            self.get(flag).is_some_and(|text| {
                !text.parse::<IpAddr>().is_ok_and(|it| it.is_loopback() || it.is_unspecified())
            })
        };
        for flag in ["bind-address", "peer-advertise-ip"].into_iter().filter(is_of_one_node) {
            self.error(
                flag,
                "all control plane nodes share this flag, and at most one of them has this address",
                "remove this flag, or bind to \"0.0.0.0\"",
            );
        }
        if self.get("cloud-provider").is_some_and(|name| name != "external") {
            self.error(
                "cloud-provider",
                format!("{component} has no built-in cloud providers"),
                "set cloud_provider = \"external\" at the top level instead",
            );
        }
        if component == Component::ApiServer {
            self.check_access();
            self.check_admission();
            self.check_security(security);
        }
    }

    fn check_tls(&self) {
        let minimum = self.get("tls-min-version");
        let (versions, flag): (&[&str], _) = match self.component {
            Component::Etcd => (&["TLS1.3", "TLS1.2"], "cipher-suites"),
            _ => (&["VersionTLS13", "VersionTLS12", "VersionTLS11", "VersionTLS10"], "tls-cipher-suites"),
        };
        if minimum.is_some_and(|it| !versions.contains(&it)) {
            self.error(
                "tls-min-version",
                "is not a valid TLS version",
                format!("use \"{}\" or \"{}\"", versions[1], versions[0]),
            );
        }
        if self.has(flag) && minimum == Some("TLS1.3") && self.component == Component::Etcd {
            self.error(flag, "etcd does not start with cipher suites if it accepts only TLS 1.3", REMOVE);
        } else if self.has(flag)
            && minimum != Some(versions[0])
            && self.component != Component::Etcd
            && !CIPHER_SUITES[..2].iter().any(|it| self.lists(flag, it))
        {
            self.error(
                flag,
                format!("{} does not start without a cipher suite that HTTP/2 requires", self.component),
                format!("add {}", CIPHER_SUITES[0]),
            );
        }
    }

    fn check_access(&self) {
        const MODE: &str = "authorization-mode";
        for (file, prefix) in [
            ("authentication-config", "oidc-"),
            ("authorization-config", MODE),
            ("authorization-config", "authorization-webhook-"),
        ] {
            for flag in self.values.keys().filter(|flag| self.has(file) && flag.starts_with(prefix)) {
                self.error(
                    flag,
                    format!("kube-apiserver does not start with both this flag and {file}"),
                    format!("move the setting into the file of {file}"),
                );
            }
        }
        for flag in
            self.values.keys().filter(|flag| flag.starts_with("oidc-") && !self.has("oidc-issuer-url"))
        {
            self.error(
                flag,
                "kube-apiserver does not start with this flag unless oidc-issuer-url is set",
                "set oidc-issuer-url and oidc-client-id",
            );
        }
        if self.get("oidc-issuer-url").is_some_and(|url| !url.starts_with("https://")) {
            self.error(
                "oidc-issuer-url",
                "kube-apiserver accepts only an HTTPS issuer",
                "use a URL that starts with https://",
            );
        }
        for (mode, file) in
            [("Webhook", "authorization-webhook-config-file"), ("ABAC", "authorization-policy-file")]
        {
            if self.lists(MODE, mode) != self.has(file) {
                self.error(
                    if self.has(file) { file } else { MODE },
                    format!("kube-apiserver needs both {file} and the authorization mode {mode}"),
                    "set both, or neither",
                );
            }
        }
        if self.has("service-account-signing-endpoint") {
            self.error(
                "service-account-signing-endpoint",
                "kube-apiserver does not start with both this flag and the signing key that kubeadm sets",
                REMOVE,
            );
        }
    }

    fn check_admission(&self) {
        const DISABLED: &str = "disable-admission-plugins";
        for plugin in self
            .get("enable-admission-plugins")
            .into_iter()
            .flat_map(|list| list.split(','))
            .filter(|it| self.lists(DISABLED, it))
        {
            self.error(
                DISABLED,
                format!("kube-apiserver does not start if {plugin} is both enabled and disabled"),
                "remove the plugin from one list",
            );
        }
    }

    fn check_security(&self, security: &Security) {
        for (part, flag, conflicts) in [
            ("encrypt_secrets", encryption::FLAG, security.encrypt_secrets && self.has(encryption::FLAG)),
            (
                "pod_security",
                ADMISSION_FLAG,
                security.pod_security && self.findings.has(&self.key(ADMISSION_FLAG)),
            ),
            (
                "pod_security",
                "disable-admission-plugins",
                security.pod_security && self.lists("disable-admission-plugins", "PodSecurity"),
            ),
        ] {
            if conflicts {
                self.error(
                    flag,
                    format!("would override `security.{part}`"),
                    format!("set {part} = false in [security], or {REMOVE}"),
                );
            }
        }
        if self.has(KUBELET_CA_FLAG) && !security.kubelet_certificates {
            self.error(
                KUBELET_CA_FLAG,
                "the kubelets have self-signed certificates, so `kubectl logs` and `kubectl exec` would fail",
                "set kubelet_certificates = true in [security] instead",
            );
        }
        // A warning, because the API server starts, and earlier releases suggested this setting.
        for flag in ["audit-log-path", "audit-webhook-config-file"]
            .into_iter()
            .filter(|flag| self.has(flag) && !self.has("audit-policy-file"))
        {
            self.findings.warning(
                &self.key(flag),
                "the API server records nothing without an audit policy",
                "set audit_log = true in [security], or set audit-policy-file",
            );
        }
    }
}

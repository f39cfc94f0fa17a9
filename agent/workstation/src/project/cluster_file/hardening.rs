//! Turns the parts of `[security]` into component flags, kubelet settings and files.
//!
//! Nodes receive only the result. If a later release changes a value here, `kindling apply` shows the change.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::content::RESERVED_PREFIX;
use super::security::Security;
use model::config::passes::KUBELET_CA_FLAG;
use model::paths::{AUDIT_LOG, PKI};
use model::render::document_of;
use model::role::setup::File;
use model::role::shared::{Arguments, KubeletSettings};
use model::role::types::Encoded;

pub const ADMISSION_FLAG: &str = "admission-control-config-file";
/// HTTP/2 requires one of the first two.
pub const CIPHER_SUITES: [&str; 4] = [
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
];
const MIN_TLS: &str = "VersionTLS12";
/// The list is the same with and without an add-on, so that installing one restarts no API server.
const EXEMPT_NAMESPACES: [&str; 4] = ["kube-system", "kube-flannel", "local-path-storage", "metallb-system"];

pub fn set_default(flags: &mut BTreeMap<String, String>, flag: &str, value: &str) {
    flags.entry(flag.into()).or_insert_with(|| value.into());
}

impl Security {
    pub(super) fn expand(
        &self,
        arguments: &mut Arguments,
        kubelet: &mut KubeletSettings,
        files: &mut Vec<File>,
    ) {
        let Arguments { api_server_args, controller_manager_args, scheduler_args, etcd_args } = arguments;
        self.expand_api_server(api_server_args, files);
        let suites = CIPHER_SUITES.join(",");
        for flags in [api_server_args, controller_manager_args, scheduler_args] {
            if self.disable_profiling {
                set_default(flags, "profiling", "false");
            }
            if self.modern_tls {
                set_default(flags, "tls-min-version", MIN_TLS);
                set_default(flags, "tls-cipher-suites", &suites);
            }
        }
        if self.modern_tls {
            kubelet.set_default("tlsMinVersion", MIN_TLS);
            kubelet.set_default("tlsCipherSuites", CIPHER_SUITES.to_vec());
            // etcd exits if it has cipher suites and accepts only TLS 1.3.
            if etcd_args.get("tls-min-version").is_none_or(|version| version != "TLS1.3") {
                set_default(etcd_args, "cipher-suites", &suites);
            }
        }
        if self.disable_profiling {
            kubelet.set_default("enableProfilingHandler", false);
        }
        if self.seccomp {
            kubelet.set_default("seccompDefault", true);
        }
        if self.pid_limit {
            kubelet.set_default("podPidsLimit", 4096);
        }
    }

    fn expand_api_server(&self, flags: &mut BTreeMap<String, String>, files: &mut Vec<File>) {
        let ca = format!("{PKI}/ca.crt");
        // Without these limits, the audit log would fill the disk.
        let has_file = self.audit_log || flags.get("audit-log-path").is_some_and(|path| path != "-");
        let values = [
            (self.audit_log, "audit-log-path", AUDIT_LOG),
            (has_file, "audit-log-maxage", "30"),
            (has_file, "audit-log-maxbackup", "10"),
            (has_file, "audit-log-maxsize", "100"),
            (self.short_lived_tokens, "service-account-extend-token-expiration", "false"),
            (self.kubelet_certificates, KUBELET_CA_FLAG, &ca),
        ];
        values.into_iter().filter(|it| it.0).for_each(|(_, flag, value)| set_default(flags, flag, value));
        for (is_on, flag, name, text) in [
            (
                self.audit_log,
                "audit-policy-file",
                "audit-policy.yaml",
                include_str!("audit-policy.yaml").to_owned(),
            ),
            (self.pod_security, ADMISSION_FLAG, "admission.yaml", self.admission_configuration()),
        ] {
            if is_on && !flags.contains_key(flag) {
                let name = format!("{RESERVED_PREFIX}{name}").parse().expect("the name is valid");
                let file = File { name, secret: false, encoded: Encoded::new(text) };
                flags.insert(flag.into(), file.path());
                files.push(file);
            }
        }
    }

    pub(super) fn exempt_namespaces(&self) -> BTreeSet<String> {
        self.pod_security_exempt.iter().cloned().chain(EXEMPT_NAMESPACES.map(str::to_owned)).collect()
    }

    fn admission_configuration(&self) -> String {
        let configuration = json!({
            "apiVersion": "pod-security.admission.config.k8s.io/v1",
            "kind": "PodSecurityConfiguration",
            "defaults": { "enforce": "baseline", "warn": "restricted", "audit": "restricted" },
            "exemptions": { "namespaces": self.exempt_namespaces() },
        });
        document_of(json!({ "apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration",
            "plugins": [{ "name": "PodSecurity", "configuration": configuration }] }))
    }
}

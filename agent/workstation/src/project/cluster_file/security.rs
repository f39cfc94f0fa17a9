//! The `[security]` table.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use model::role::types::ClusterName;
use model::text::input::Section;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Profile {
    /// The defaults of kubeadm: each part is off unless you turn it on.
    #[default]
    Kubeadm,
    /// Each part is on unless you turn it off. Passes the scored checks of the CIS Kubernetes Benchmark 1.12.
    Hardened,
}

/// Defines [`Security`] with a boolean key for each part of the profile.
macro_rules! security {
    ($($(#[doc = $doc:literal])+ $part:ident,)+) => {
        /// Security settings. Your own component flags and kubelet settings override the values of the profile.
        #[derive(Debug, Clone, Default, JsonSchema)]
        #[schemars(deny_unknown_fields, extend("x-source" = "CIS Kubernetes Benchmark 1.12"))]
        pub struct Security {
            /// The default for all other keys of this table.
            #[schemars(default, example = &"hardened")]
            pub profile: Profile,
            /// Additional namespaces that Pod Security does not check. kube-system and the namespaces of the image's
            /// add-ons are always exempt. A change restarts the API servers; a namespace label needs no restart.
            #[schemars(with = "Option<Vec<String>>", example = ["longhorn-system"], extend("default" = []))]
            pub pod_security_exempt: Vec<String>,
            /// Accepts NetworkPolicy objects although flannel is the only known part of the pod network. Set it if another
            /// program enforces the policies, or if you do not need them. Without it, `kindling check` and
            /// `kindling status` report each policy.
            #[schemars(default, example = true)]
            pub ignore_network_policies: bool,
            $(
                $(#[doc = $doc])+
                #[schemars(with = "Option<bool>", example = false, extend("x-default" = "true with the hardened profile"))]
                pub $part: bool,
            )+
        }

        impl Security {
            pub fn read(mut s: Section<'_, '_>) -> Self {
                let profile = s.optional("profile", "use \"hardened\" or \"kubeadm\"").unwrap_or_default();
                let mut security = Self { profile, pod_security_exempt: namespaces(&mut s), ..Self::default() };
                security.ignore_network_policies = s.optional("ignore_network_policies", "use true or false").unwrap_or_default();
                let default = security.profile == Profile::Hardened;
                $(security.$part = s.optional(stringify!($part), "use true or false").unwrap_or(default);)+
                s.finish();
                security
            }
        }
    };
}

security! {
    /// Records API requests on each control plane node. The log keeps 30 days in at most 11 files of 100 MB; read it
    /// with `kindling node logs --audit`. Without it, you cannot find out who changed an object or read a Secret
    /// (CIS 1.2.16 to 1.2.19).
    audit_log,
    /// Encrypts Secrets in etcd with a key from the secrets file. Without it, anyone with an etcd snapshot can read
    /// all Secrets (CIS 1.2.27).
    encrypt_secrets,
    /// Enforces the Pod Security level `baseline`, and warns of pods that violate `restricted`. Without it, anyone
    /// who may create a pod can become root on its node (CIS 5.2).
    pod_security,
    /// Applies the runtime's default seccomp profile to pods that specify none. Without it, containers can use every
    /// system call, which exposes more of the kernel (CIS 4.2.14).
    seccomp,
    /// Limits each pod to 4096 processes and threads. Without it, one pod can use up the process IDs of its node
    /// (CIS 4.2.13).
    pid_limit,
    /// Turns off the profiling endpoints of the control plane and the kubelets. Without it, authorized clients can
    /// read runtime details and slow the components down (CIS 1.2.15, 1.3.2, 1.4.1).
    disable_profiling,
    /// Accepts only TLS 1.3, or TLS 1.2 with ECDHE and AES-GCM. Without it, the control plane, etcd and the kubelets
    /// also accept CBC cipher suites (CIS 1.2.29, 4.2.12).
    modern_tls,
    /// Lets only root read the kubelet's configuration. Without it, any process with access to the node's files can
    /// read that configuration (CIS 4.1.9).
    file_modes,
    /// Makes the service account tokens of pods expire after an hour. Clients must reread their token file, as
    /// current libraries do. Without it, a stolen token works while its pod exists, for up to a year (CIS 1.2.30).
    short_lived_tokens,
    /// Deletes a bootstrap token once its nodes have joined. A node with a new disk then always needs a seed from
    /// `kindling render --node NODE`. Without it, anyone with a seed can join the cluster until the token expires.
    delete_bootstrap_tokens,
    /// Signs the kubelets' serving certificates with the cluster's CA, and makes the API servers verify them. Without
    /// it, a host in the network can impersonate a kubelet, and the metrics-server add-on does not work (CIS 1.2.5).
    kubelet_certificates,
}

fn namespaces(s: &mut Section<'_, '_>) -> Vec<String> {
    const KEY: &str = "pod_security_exempt";
    const REMEDY: &str = "use a list of namespace names, without wildcards";
    let names: Vec<String> = s.optional(KEY, REMEDY).unwrap_or_default();
    // Both kinds of name are DNS labels.
    for name in names.iter().filter(|name| name.parse::<ClusterName>().is_err()) {
        s.error(KEY, format!("`{name}` is not a valid namespace name"), REMEDY);
    }
    names
}

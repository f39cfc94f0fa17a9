//! A sample of each key behind the role file's `[host]` and `[setup]` tables. The bootstrap tests and the apply tests
//! share them.

use model::config::change::Class::{self, Drain, Reboot, Reload, Restart};
use model::paths::*;

const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/features");
const ADMISSION: &str = "/etc/kubernetes/files/kindling-admission.yaml";
const FILE: &str = "/etc/kubernetes/files/audit.yaml";

/// The keys in the schema, the edit for cp1, the key and the class that a comparison shows, and a file with a text
/// that the file must then contain. The role file is the destination of what a service reads from it.
#[rustfmt::skip]
const SAMPLES: &[(&str, &str, &str, Class, &str, &str)] = &[
    ("cloud_provider", "cloud_provider = 'external'", "cloud_provider", Restart, KUBEADM_FLAGS, "cloud-provider"),
    ("containerd[].content containerd[].name", "containerd = [{ name = 'a', content = 'oom_score = 7' }]", "containerd", Restart, CONTAINERD_CONFIG, "oom_score = 7"),
    ("containerd[].source", "containerd = [{ source = '@/logging.toml' }]", "containerd", Restart, CONTAINERD_CONFIG, "level = \"warn\""),
    ("files[].content files[].name", "files = [{ name = 'audit.yaml', content = 'marked' }]", "files.audit.yaml", Reload, FILE, "marked"),
    ("files[].secret", "files = [{ name = 'audit.yaml', secret = true }]", "files.audit.yaml", Reload, FILE, SECRET_FILE.1),
    ("files[].source", "files = [{ source = '@/audit.yaml' }]\napi_server_args.audit-policy-file = '/etc/kubernetes/files/audit.yaml'", "files.audit.yaml", Restart, API_SERVER_MANIFEST, "kindling-files"),
    ("image_files", "image_files = ['/etc/ssl/certs/marked']\napi_server_args.peer-ca-file = '/etc/ssl/certs/marked'", "api_server_args.peer-ca-file", Restart, API_SERVER_MANIFEST, "marked"),
    ("kernel_modules", "kernel_modules = ['dm-crypt']", "kernel_modules", Reboot, MODULES_CONFIG, "dm_crypt"),
    ("kube_proxy.enabled", "addons = []\nkube_proxy.enabled = false", "kube_proxy.enabled", Reload, ROLE_FILE, "enabled = false"),
    ("kube_proxy.mode", "kube_proxy.mode = 'nftables'", "kube_proxy.mode", Reload, ROLE_FILE, "nftables"),
    ("kube_proxy.strict_arp", "kube_proxy.strict_arp = true", "kube_proxy.strict_arp", Reload, ROLE_FILE, "strict_arp = true"),
    ("manifests[].content manifests[].name", "manifests = [{ name = 'marked', content = '{apiVersion: v1, kind: Namespace, metadata: {name: a}}' }]", "manifests.marked.sha256", Reload, ROLE_FILE, "marked"),
    ("manifests[].mode manifests[].source", "manifests = [{ source = '@/team.yaml', mode = 'sync' }]", "manifests.team.yaml.mode", Reload, ROLE_FILE, "mode = \"sync\""),
    ("manifests[].namespace", "manifests = [{ name = 'a', namespace = 'marked', content = '{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}' }]", "manifests.a.sha256", Reload, ROLE_FILE, "name = \"a\""),
    ("metallb.addresses", "addons = ['flannel', 'metallb']\nmetallb.addresses = ['10.0.0.77']", "manifests.kindling-metallb.sha256", Reload, ROLE_FILE, "kindling-metallb"),
    ("metrics.etcd", "metrics.etcd = '0.0.0.0'", "etcd_args.listen-metrics-urls", Restart, ETCD_MANIFEST, "http://0.0.0.0:2381"),
    ("metrics.kube_proxy", "metrics.kube_proxy = '0.0.0.0'", "metrics.kube_proxy", Reload, ROLE_FILE, "kube_proxy_metrics = true"),
    ("nodes.*.containerd[].content nodes.*.containerd[].name nodes.*.containerd[].source", "nodes.cp1.containerd = [{ source = '@/logging.toml' }, { name = 'b', content = 'debug.uid = 7' }]", "containerd", Restart, CONTAINERD_CONFIG, "level = \"warn\"\nuid = 7"),
    ("nodes.*.disks[].device nodes.*.disks[].mount", "nodes.cp1.disks = [{ device = '/dev/disk/by-id/marked', mount = '/var/mnt/a' }]", "disks", Reboot, ROLE_FILE, "by-id/marked"),
    ("nodes.*.disks[].filesystem nodes.*.disks[].serial", "nodes.cp1.disks = [{ serial = 'marked', mount = '/var/mnt/a', filesystem = 'xfs' }]", "disks", Reboot, ROLE_FILE, "\"xfs\""),
    ("nodes.*.kernel_modules", "nodes.cp1.kernel_modules = ['marked']", "kernel_modules", Reboot, MODULES_CONFIG, "marked"),
    ("nodes.*.sysctls", "sysctls.vm.swappiness = 1\nnodes.cp1.sysctls = { 'vm.swappiness' = 7 }", "sysctls.vm.swappiness", Reboot, SYSCTL_CONFIG, "vm.swappiness = 7"),
    ("security.audit_log", "security.audit_log = true", "api_server_args.audit-log-path", Restart, API_SERVER_MANIFEST, "kindling-audit"),
    ("security.delete_bootstrap_tokens", "security.delete_bootstrap_tokens = true", "security.delete_bootstrap_tokens", Reload, ROLE_FILE, "delete_bootstrap_tokens = true"),
    ("security.disable_profiling", "security.disable_profiling = true", "scheduler_args.profiling", Restart, KUBELET_CONFIG, "enableProfilingHandler: false"),
    ("security.encrypt_secrets", "security.encrypt_secrets = true", "encryption.write_key", Restart, ENCRYPTION_CONFIG, "providers:\n      - secretbox:"),
    ("security.file_modes", "security.file_modes = true", "security.file_modes", Reload, ROLE_FILE, "file_modes = true"),
    ("security.kubelet_certificates", "security.kubelet_certificates = true", "security.kubelet_certificates", Restart, KUBELET_CONFIG, "serverTLSBootstrap: true"),
    ("security.modern_tls", "security.modern_tls = true", "kubelet.tlsCipherSuites", Restart, ETCD_MANIFEST, "AES_128_GCM"),
    ("security.pid_limit", "security.pid_limit = true", "kubelet.podPidsLimit", Drain, KUBELET_CONFIG, "podPidsLimit: 4096"),
    ("security.pod_security security.pod_security_exempt", "security = { pod_security = true, pod_security_exempt = ['marked'] }", "files.kindling-admission.yaml", Restart, ADMISSION, "marked"),
    ("security.profile", "security.profile = 'hardened'", "kubelet.seccompDefault", Drain, ADMISSION, "enforce: \"baseline\""),
    ("security.seccomp", "security.seccomp = true", "kubelet.seccompDefault", Drain, KUBELET_CONFIG, "seccompDefault: true"),
    ("security.short_lived_tokens", "security.short_lived_tokens = true", "api_server_args.service-account-extend-token-expiration", Restart, API_SERVER_MANIFEST, "extend-token-expiration"),
    ("sysctls", "sysctls.vm.swappiness = 7", "sysctls.vm.swappiness", Reboot, SYSCTL_CONFIG, "vm.swappiness = 7"),
];

/// The name and the content of the secret file in the samples.
pub const SECRET_FILE: (&str, &str) = ("audit.yaml", "canary-file");

pub fn keys() -> impl Iterator<Item = String> {
    SAMPLES.iter().flat_map(|sample| sample.0.split(' ')).map(String::from)
}

pub fn samples() -> impl Iterator<Item = (String, &'static str, Class, &'static str, &'static str)> {
    SAMPLES
        .iter()
        .map(|&(_, edit, shown, class, path, text)| (edit.replace('@', DATA), shown, class, path, text))
}

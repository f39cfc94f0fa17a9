//! kubeadm as 1.32 to 1.38 are, with the traces that it leaves (cmd/kubeadm/app/cmd/phases).

use std::path::Path;

use super::Fake;
use super::files::pem;
use super::kubelet::{BOOTSTRAP_CONF, CA, CERTIFICATE, KUBELET_CONF, KUBELET_CONFIG, kubeconfig, kubelets};
use crate::Host;
use model::role::NEWEST_MINOR;
use model::role::types::KubernetesVersion;

const ETCD: &str = "control-plane-join/etcd";
const MARK: &str = "control-plane-join/mark-control-plane";
const API_SERVER: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";
const INSTANCE_CONFIG: &str = "/var/lib/kubelet/instance-config.yaml";
const KUBELET_FLAGS: &str = "/var/lib/kubelet/kubeadm-flags.env";

const BLANK_LOG: &str = "/var/lib/etcd/member/wal/0000000000000000-0000000000000000.wal";

/// What etcd leaves where the power goes before it records anything: the three records of the log's head.
fn blank_log() -> String {
    let record = |kind| format!("\u{8}\0\0\0\0\0\0\0\u{8}{kind}\0\0\0\0\0\0");
    ['\u{4}', '\u{1}', '\u{5}'].map(record).concat() + &"\0".repeat(64)
}

/// The phases of `kubeadm init`.
const INIT: [&str; 14] = [
    "preflight",
    "certs",
    "kubeconfig",
    "etcd",
    "control-plane",
    "kubelet-start",
    "wait-control-plane",
    "upload-config",
    "upload-certs",
    "mark-control-plane",
    "bootstrap-token",
    "kubelet-finalize",
    "addon",
    "show-join-command",
];

/// Each phase of `kubeadm join` that does something, in order.
fn phases(kubeadm: KubernetesVersion) -> Vec<&'static str> {
    let mut phases = vec![
        "preflight",
        "control-plane-prepare",
        "check-etcd",
        "kubelet-start",
        "etcd-join",
        "kubelet-wait-bootstrap",
    ];
    if kubeadm.minor < 36 {
        phases.push(ETCD);
    }
    phases.extend([MARK, "wait-control-plane"]);
    phases
}

impl Fake {
    /// Whether kubeadm's configuration has an external etcd.
    pub(super) fn is_external(&self) -> bool {
        let has = |path: &str, word: &str| self.text(path).is_some_and(|text| text.contains(word));
        has("/etc/kindling/kubeadm.yaml", "ExternalEtcdVersion")
            || has("/run/kindling/kubeadm-certs.yaml", "external:")
            || has(API_SERVER, "external")
            // As the real kubeadm writes it.
            || (has(API_SERVER, "--etcd-servers=") && !has(API_SERVER, "--etcd-servers=https://127.0.0.1:"))
    }

    pub(super) fn kubeadm_version(&self) -> KubernetesVersion {
        self.kubeadm.get().unwrap_or(KubernetesVersion { major: 1, minor: NEWEST_MINOR, patch: 0 })
    }

    /// Whether the kubelet of a control plane asks the API server beside it (ControlPlaneKubeletLocalMode).
    fn local_mode(&self) -> bool {
        self.kubeadm_version().minor >= 33
    }

    pub(super) fn kubeadm_command(&self, args: &[String], half: bool) -> Result<String, String> {
        let words: Vec<&str> = args.iter().map(String::as_str).take_while(|a| !a.starts_with('-')).collect();
        if let Some(stderr) = self.kubeadm_fails.borrow().get(&words.join(" ")) {
            return Err(stderr.clone());
        }
        match words[..] {
            ["version"] => Ok(format!("{}\n", self.kubeadm_version())),
            ["reset"] => {
                let ours =
                    |path: &Path| ["/etc/kubernetes", "/var/lib/etcd"].iter().any(|f| path.starts_with(f));
                let found: Vec<_> =
                    self.disk.borrow().files.keys().filter(|path| !half && ours(path)).cloned().collect();
                found.iter().for_each(|path| self.change(path, None));
                self.stop_kubelet();
                Ok(String::new())
            }
            ["certs", "renew", "all"] => {
                let has_config = args.iter().any(|a| a.starts_with("--config="));
                // It does not know of an external etcd, whose CA has no key here.
                if !has_config && self.is_external() && !self.has_api_server() {
                    return Err("error: failure loading key for etcd/server".into());
                }
                self.renew(half)
            }
            ["init", "phase", "etcd", "local"] => {
                let config = args
                    .iter()
                    .find_map(|arg| arg.strip_prefix("--config="))
                    .and_then(|path| self.text(path));
                let existing = config.is_some_and(|text| text.contains("value: \"existing\""));
                self.put_manifest(&[(self.hostname(), self.own_peer_url())], existing);
                Ok(String::new())
            }
            ["init", "phase", "certs", "all"] => self.issue_leaves(half).map(|()| String::new()),
            ["init", "phase", "kubeconfig", name] => self.write_conf(name).map(|()| String::new()),
            ["init", "phase", "control-plane", "all"] => {
                ["kube-apiserver", "kube-controller-manager", "kube-scheduler"]
                    .iter()
                    .for_each(|it| self.write_component(it));
                Ok(String::new())
            }
            ["init", "phase", "control-plane", name] => {
                self.write_component(&format!("kube-{name}"));
                Ok(String::new())
            }
            ["init", "phase", "addon", "coredns", ..] => {
                self.cluster.borrow_mut().dns = None;
                self.make_dns();
                Ok(String::new())
            }
            ["init", "phase", "kubelet-start"] => {
                self.write_kubelet_settings();
                self.start_kubelet();
                Ok(String::new())
            }
            ["upgrade", "apply", "phase", "upload-config", "kubeadm"] => {
                self.cluster.borrow_mut().kubernetes = Some(self.kubeadm_version());
                Ok(String::new())
            }
            ["upgrade", "apply", "phase", ..] => Ok(String::new()),
            ["upgrade", verb] => self.upgrade_kubeadm(verb == "apply", half),
            ["init"] => self.init(args, half),
            ["join"] => self.join(args, half),
            _ => Err(format!("unknown command {words:?} for \"kubeadm\"")),
        }
    }

    /// Renews the certificates. Cut short, it has written some, and half of another.
    fn renew(&self, half: bool) -> Result<String, String> {
        let mut all = self.renewed.borrow().clone();
        if let Some(path) = all.keys().find(|path| self.has(path) && !self.is_whole(path)) {
            return Err(format!("error: failed to load existing certificate: error reading {path}"));
        }
        // What is missing stays so.
        all.retain(|path, _| self.has(path));
        let count = if half { all.len() / 2 } else { all.len() };
        for (path, text) in all.iter().take(count) {
            self.leave(path, text);
        }
        if let Some((path, text)) = all.iter().nth(count) {
            self.leave(path, &text[..text.len() / 2]);
        }
        Ok(String::new())
    }

    /// The phases that are skipped.
    fn skipped(args: &[String]) -> Vec<&str> {
        let list = args.iter().find_map(|arg| arg.strip_prefix("--skip-phases="));
        list.into_iter().flat_map(|list| list.split(',')).collect()
    }

    /// The phases of `kubeadm init` that need the API and make what a cluster has once.
    fn make_cluster(&self, half: bool) -> Result<String, String> {
        if !(self.kubelet_runs() && self.has_api_server() && self.has_quorum()) {
            return Err("error execution phase upload-config: the API server does not answer".into());
        }
        if half {
            return Ok(String::new());
        }
        if self.kubeadm_version().minor >= 36 {
            self.cluster.borrow_mut().bindings.insert("kubeadm:apiserver-kubelet-client".into());
        }
        self.make_dns();
        Ok(String::new())
    }

    fn init(&self, args: &[String], half: bool) -> Result<String, String> {
        let skipped = Self::skipped(args);
        if let Some(unknown) = skipped.iter().find(|phase| !INIT.contains(phase)) {
            return Err(format!("invalid phase name: {unknown}"));
        }
        if skipped.contains(&"control-plane") {
            return self.make_cluster(half);
        }
        self.preflight(args)?;
        self.control_plane(half)?;
        // On a full disk it ends with the first file that it cannot write.
        if half && !self.dead.get() {
            return Ok(String::new());
        }
        if half {
            self.leave_private(KUBELET_CONF, "apiVersion: v1\ncl");
            if !self.is_external() {
                self.put("/var/lib/etcd/member", "");
                self.put(BLANK_LOG, &blank_log());
            }
            return Ok(String::new());
        }
        if self.text(BLANK_LOG) == Some(blank_log()) {
            return Err(
                "error execution phase wait-control-plane: failed while waiting for the control plane to \
                        start: kube-apiserver check failed at https://10.0.0.11:6443/livez"
                    .into(),
            );
        }
        if !self.is_external() {
            // Each of the others starts its member with the same list at this moment.
            let members = self.first_members();
            self.put_manifest(&members, false);
            // A cluster that runs knows its members already.
            if !self.cluster_is_up.get() {
                self.cluster.borrow_mut().members = members;
            }
            self.put("/var/lib/etcd/member", "");
        }
        self.write_kubelet_settings();
        if !self.has(KUBELET_CONF) || !self.has(CERTIFICATE) {
            self.leave_private(KUBELET_CONF, &kubelets());
            self.leave_private(CERTIFICATE, &(pem("CERTIFICATE") + &pem("PRIVATE KEY")));
        }
        self.start_kubelet();
        if !self.kubelet_runs() {
            return Err("error execution phase wait-control-plane: the kubelet is not healthy".into());
        }
        if !((self.is_external() || self.etcd_runs()) && self.has_quorum()) {
            return Err("error execution phase wait-control-plane: the API server is not healthy".into());
        }
        self.cluster.borrow_mut().is_marked = true;
        Ok(String::new())
    }

    fn preflight(&self, args: &[String]) -> Result<(), String> {
        let again = args.iter().any(|a| a.starts_with("--ignore-preflight-errors"));
        let there = [KUBELET_CONF, BOOTSTRAP_CONF].into_iter().find(|path| self.has(path));
        match there {
            Some(path) if !again => Err(format!(
                "[preflight] Some fatal errors occurred:\n\t[ERROR FileAvailable-{}]: {path} already exists\n\
                 [preflight] If you know what you are doing, you can make a check non-fatal with `--ignore-preflight-errors=...`\n\
                 error: error execution phase preflight: preflight checks failed\n\
                 To see the stack trace of this error execute with --v=5 or higher",
                path.replace('/', "-")
            )),
            _ => Ok(()),
        }
    }

    /// Certificates, kubeconfigs and manifests but etcd's.
    fn control_plane(&self, half: bool) -> Result<(), String> {
        let etcd = if self.is_external() { "apiserver-etcd-client.key" } else { "etcd/ca.key" };
        for name in ["ca.crt", "ca.key", "sa.key", "sa.pub", etcd, "front-proxy-ca.key"] {
            if !self.has(&format!("/etc/kubernetes/pki/{name}")) {
                return Err(format!("/etc/kubernetes/pki/{name} is missing"));
            }
        }
        self.issue_leaves(half)?;
        if half {
            return Ok(());
        }
        ["admin", "controller-manager", "scheduler"].iter().try_for_each(|name| self.write_conf(name))?;
        let components = ["kube-apiserver", "kube-controller-manager", "kube-scheduler"];
        components.iter().for_each(|component| self.write_component(component));
        Ok(())
    }

    fn issue_leaves(&self, half: bool) -> Result<(), String> {
        if half {
            self.leave("/etc/kubernetes/pki/apiserver.crt", "-----BEGIN CERT");
            return Ok(());
        }
        for name in self.leaves() {
            let path = format!("/etc/kubernetes/pki/{name}");
            if !self.has_of_pair(&path) {
                self.leave_pair(&path);
            } else if !self.has_pair(&path) {
                return Err(format!("failure loading {name} certificate"));
            } else if self.has_ended(&format!("{path}.crt")) {
                return Err(format!(
                    "certificate {name} not signed by CA certificate ca: x509: certificate has expired"
                ));
            }
        }
        Ok(())
    }

    fn write_conf(&self, name: &str) -> Result<(), String> {
        let path = format!("/etc/kubernetes/{name}.conf");
        match self.text(&path).as_deref() {
            None => self.leave_private(&path, &kubeconfig("client-key-data: k")),
            Some("") => return Err(format!("failed to find CurrentContext in Contexts of {path}")),
            // kubeadm does not check its credentials.
            Some(_) => {}
        }
        Ok(())
    }

    fn write_component(&self, component: &str) {
        let text = self.component(component, &self.kubeadm_version().to_string());
        self.leave_private(&format!("/etc/kubernetes/manifests/{component}.yaml"), &text);
    }

    pub(super) fn component(&self, component: &str, tag: &str) -> String {
        let etcd = if self.is_external() { "external" } else { "local" };
        let command = format!("    - {component}\n    - --etcd={etcd}\n");
        format!(
            "spec:\n  containers:\n  - command:\n{command}    image: registry.k8s.io/{component}:{tag}\nstatus: {{}}\n"
        )
    }

    /// The pairs that kubeadm issues. With an external etcd that for its clients is given.
    fn leaves(&self) -> &'static [&'static str] {
        const ALL: [&str; 7] = [
            "apiserver",
            "apiserver-kubelet-client",
            "front-proxy-client",
            "apiserver-etcd-client",
            "etcd/server",
            "etcd/peer",
            "etcd/healthcheck-client",
        ];
        if self.is_external() { &ALL[..3] } else { &ALL }
    }

    /// Whether all that the API server of this machine needs is there and whole, and has not ended.
    pub(super) fn has_api_server(&self) -> bool {
        let is_good = |name: &&str| {
            let pair = format!("/etc/kubernetes/pki/{name}");
            self.has_pair(&pair) && !self.has_ended(&format!("{pair}.crt"))
        };
        self.is_whole("/etc/kubernetes/manifests/kube-apiserver.yaml") && self.leaves().iter().all(is_good)
    }

    fn write_kubelet_settings(&self) {
        let resolved = "/run/systemd/resolve/resolv.conf";
        let resolv_conf = if self.has(resolved) { resolved } else { "/etc/resolv.conf" };
        self.leave(KUBELET_CONFIG, &format!("kind: KubeletConfiguration\nresolvConf: {resolv_conf}\n"));
        self.leave(KUBELET_FLAGS, "KUBELET_KUBEADM_ARGS=\"\"\n");
        if self.kubeadm_version().minor >= 34 {
            self.leave(
                INSTANCE_CONFIG,
                "containerRuntimeEndpoint: \"unix:///run/containerd/containerd.sock\"\n",
            );
        }
    }

    fn join(&self, args: &[String], half: bool) -> Result<String, String> {
        let all = phases(self.kubeadm_version());
        let skipped = Self::skipped(args);
        if let Some(unknown) = skipped.iter().find(|s| **s != "control-plane-join" && !all.contains(s)) {
            return Err(format!("invalid phase name: {unknown}"));
        }
        let is_skipped = |phase: &str| {
            skipped.contains(&phase)
                || (phase.starts_with("control-plane-join/") && skipped.contains(&"control-plane-join"))
        };
        let config = self.text("/etc/kindling/kubeadm.yaml").ok_or("no configuration")?;
        let control_plane = config.contains("controlPlane:");
        if !self.has_quorum() {
            return Err("error execution phase: the API does not answer".into());
        }
        for phase in all.into_iter().filter(|phase| !is_skipped(phase)) {
            match phase {
                "preflight" => {
                    self.preflight(args)?;
                    continue;
                }
                "control-plane-prepare" if control_plane => self.control_plane(half)?,
                "kubelet-start" => self.kubelet_start(control_plane, half)?,
                "etcd-join" if self.local_mode() && control_plane && !self.is_external() => {
                    self.add_member(half)?
                }
                ETCD if !self.local_mode() && control_plane && !self.is_external() => {
                    self.add_member(half)?
                }
                "kubelet-wait-bootstrap" if self.local_mode() => {
                    self.wait_bootstrap(phase, control_plane, half)?
                }
                MARK if control_plane && !half => {
                    if !self.is_registered() {
                        return Err(format!(
                            "error execution phase {MARK}: nodes \"{}\" not found",
                            self.hostname()
                        ));
                    }
                    self.cluster.borrow_mut().is_marked = true;
                }
                _ => continue,
            }
            // The power is cut in the first phase that leaves something behind.
            if half {
                break;
            }
        }
        Ok(String::new())
    }

    fn kubelet_start(&self, control_plane: bool, half: bool) -> Result<(), String> {
        if self.is_called_ready() {
            return Err(format!(
                "error execution phase kubelet-start: a Node with name {:?} and status \"Ready\" already exists in the cluster",
                self.hostname()
            ));
        }
        if half {
            self.leave_private(BOOTSTRAP_CONF, "apiVersion: v1\nto");
            return Ok(());
        }
        self.leave_private(BOOTSTRAP_CONF, &kubeconfig("token: t"));
        if !self.has(CA) {
            self.leave(CA, &pem("CERTIFICATE"));
        }
        self.write_kubelet_settings();
        self.start_kubelet();
        if self.local_mode() { Ok(()) } else { self.wait_bootstrap("kubelet-start", control_plane, false) }
    }

    /// Waits for the kubelet's certificate. The file with the token is removed in any case.
    fn wait_bootstrap(&self, phase: &str, control_plane: bool, half: bool) -> Result<(), String> {
        self.drop_file(BOOTSTRAP_CONF);
        let failed = |why: &str| {
            Err(format!(
                "error execution phase {phase}: failed while waiting for TLS bootstrap: {why}\n\
                 To see the stack trace of this error execute with --v=5 or higher"
            ))
        };
        if half {
            return Ok(());
        }
        if !self.kubelet_runs() {
            return failed("the kubelet does not run");
        }
        if control_plane && self.local_mode() && !self.is_external() && !self.etcd_runs() {
            return failed("the API server beside it does not answer");
        }
        if self.unsigned.get() > 0 {
            self.unsigned.set(self.unsigned.get() - 1);
            return failed("timed out waiting for the condition");
        }
        self.leave_private(CERTIFICATE, &(pem("CERTIFICATE") + &pem("PRIVATE KEY")));
        Ok(())
    }

    /// Announces a learner, or takes up the announcement of an earlier run; writes the manifest, and gives it its vote
    /// once it runs.
    fn add_member(&self, half: bool) -> Result<(), String> {
        let own = (self.hostname(), self.own_peer_url());
        let mut members = self.cluster.borrow().members.clone();
        if !members.iter().any(|(_, url)| *url == own.1) {
            members.push((String::new(), own.1.clone()));
            let mut cluster = self.cluster.borrow_mut();
            cluster.members = members.clone();
            cluster.learner = Some(own.1.clone());
        }
        if half {
            return Ok(());
        }
        members.iter_mut().filter(|(_, url)| *url == own.1).for_each(|member| member.0 = own.0.clone());
        self.put_manifest(&members, true);
        if self.dies_before_promotion.take() || !self.etcd_runs() {
            return Err("error execution phase etcd-join: etcd cluster: member was not promoted".into());
        }
        self.cluster.borrow_mut().learner = None;
        Ok(())
    }
}

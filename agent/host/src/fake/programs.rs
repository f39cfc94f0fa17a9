//! The programs that the agent runs beside kubeadm: systemctl, ctr and smaller ones; and etcd as it runs in a pod.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::json;

use super::{Command, Container, Fake, Running};
use crate::Host;
use model::role::components::etcd_minor;

/// The drop-ins of one unit.
fn of_unit(unit: &str, drop_ins: &[PathBuf]) -> Vec<PathBuf> {
    let folder = PathBuf::from(format!("/etc/systemd/system/{unit}.d"));
    drop_ins.iter().filter(|path| path.starts_with(&folder)).cloned().collect()
}

impl Fake {
    pub(super) fn own_address(&self) -> Option<String> {
        let hosts = self.text("/etc/hosts")?;
        let name = self.hostname();
        let line =
            hosts.lines().find(|l| l.split_whitespace().any(|w| w == name) && !l.starts_with("127."))?;
        Some(line.split_whitespace().next()?.to_owned())
    }

    pub(super) fn own_peer_url(&self) -> String {
        format!("https://{}:2380", self.own_address().unwrap_or_default())
    }

    /// Whether more than half of the members that vote run: this machine's own, and all others in any case.
    pub(super) fn has_quorum(&self) -> bool {
        let own_runs = self.etcd_runs();
        let (url, cluster) = (self.own_peer_url(), self.cluster.borrow());
        let voters = cluster.members.iter().filter(|(_, peer)| cluster.learner.as_ref() != Some(peer));
        let (running, all) = voters.fold((0, 0), |(running, all), (_, peer)| {
            (running + usize::from(*peer != url || own_runs), all + 1)
        });
        all == 0 || running * 2 > all
    }

    /// Whether this machine's etcd member runs; one that starts tells the others its name.
    pub(super) fn etcd_runs(&self) -> bool {
        let manifest = self.text("/etc/kubernetes/manifests/etcd.yaml").unwrap_or_default();
        let certificates = ["server", "peer"].map(|name| format!("/etc/kubernetes/pki/etcd/{name}"));
        let runs = !self.etcd_never_starts.get()
            && manifest.ends_with("status: {}\n")
            && self.kubelet_runs()
            && certificates.iter().all(|name| self.has_pair(name));
        let url = self.own_peer_url();
        let mut cluster = self.cluster.borrow_mut();
        let Some(own) = cluster.members.iter_mut().find(|(_, peer)| *peer == url) else { return false };
        if runs && manifest.contains(&url) {
            own.0 = self.hostname();
            if !self.has("/var/lib/etcd/member") {
                self.put("/var/lib/etcd/member", "");
            }
        }
        runs
    }

    pub(super) fn put_manifest(&self, members: &[(String, String)], existing: bool) {
        let list: Vec<String> = members.iter().map(|(name, url)| format!("{name}={url}")).collect();
        let state = if existing { "    - --initial-cluster-state=existing\n" } else { "" };
        let tag = format!("3.{}.0-0", etcd_minor(self.kubeadm_version()));
        let text = format!(
            "spec:\n  containers:\n  - command:\n    - etcd\n    - --initial-cluster={}\n{state}    image: registry.k8s.io/etcd:{tag}\n    name: etcd\nstatus: {{}}\n",
            list.join(",")
        );
        self.leave_private("/etc/kubernetes/manifests/etcd.yaml", &text);
    }

    /// The drop-ins on the disk.
    fn drop_ins_there(&self) -> Vec<PathBuf> {
        let disk = self.disk.borrow();
        let is_drop_in = |path: &&PathBuf| {
            path.starts_with("/etc/systemd/system")
                && path.parent().is_some_and(|folder| folder.extension().is_some_and(|end| end == "d"))
        };
        disk.files.keys().filter(is_drop_in).cloned().collect()
    }

    /// systemd reads its units' files.
    pub(super) fn reload(&self) {
        *self.drop_ins.borrow_mut() = self.drop_ins_there();
    }

    /// The text of the file that this unit reads when it is started or reloaded.
    fn configuration(&self, unit: &str) -> String {
        let file = match unit {
            "haproxy.service" => "/etc/haproxy/haproxy.cfg",
            "nginx.service" => "/etc/nginx/nginx.conf",
            "keepalived.service" => "/etc/keepalived/keepalived.conf",
            _ => return String::new(),
        };
        self.text(file).unwrap_or_default()
    }

    /// Starts a unit with the drop-ins that systemd has read. A unit that runs already stays as it is.
    pub(super) fn start_unit(&self, unit: &str) {
        let drop_ins = of_unit(unit, &self.drop_ins.borrow());
        let configuration = self.configuration(unit);
        self.active.borrow_mut().entry(unit.to_owned()).or_insert(Running {
            drop_ins,
            started_with: configuration.clone(),
            runs_with: configuration,
            reloads_until: Duration::ZERO,
            ends_until: Duration::ZERO,
        });
    }

    /// Has a unit read its configuration again. It keeps the drop-ins of its start, and is done a moment later.
    fn reload_unit(&self, unit: &str) -> Result<(), String> {
        let configuration = self.configuration(unit);
        let mut active = self.active.borrow_mut();
        let running = active.get_mut(unit).ok_or(format!("{unit} is not active, cannot reload."))?;
        running.runs_with = configuration;
        running.reloads_until = self.clock.get() + Duration::from_secs(1);
        Ok(())
    }

    /// The drop-ins that a unit runs with; `None` where it does not run.
    pub fn runs_with(&self, unit: &str) -> Option<Vec<PathBuf>> {
        self.active.borrow().get(unit).map(|running| running.drop_ins.clone())
    }

    /// The configuration that a unit was started with, and the one that it has now; `None` where it does not run.
    pub fn configurations(&self, unit: &str) -> Option<[String; 2]> {
        let active = self.active.borrow();
        active.get(unit).map(|running| [running.started_with.clone(), running.runs_with.clone()])
    }

    pub(super) fn systemctl(&self, args: &[String]) -> Result<String, String> {
        let verb = args[0].as_str();
        let unit = args.last().cloned().unwrap_or_default();
        match verb {
            // systemd starts what is enabled beside the agent, and takes some seconds for it.
            "is-active"
                if self.clock.get() < self.started_at.get() && self.active.borrow().contains_key(&unit) =>
            {
                return Err("activating\n".into());
            }
            "is-active" if self.active.borrow().contains_key(&unit) => {
                if self.clock.get() < self.active.borrow()[&unit].ends_until {
                    return Err("deactivating\n".into());
                }
                let reloads = self.clock.get() < self.active.borrow()[&unit].reloads_until;
                return Ok(if reloads { "reloading\n" } else { "active\n" }.into());
            }
            "show" if args[1] == "--property=NeedDaemonReload" => {
                let is_unread =
                    of_unit(&unit, &self.drop_ins_there()) != of_unit(&unit, &self.drop_ins.borrow());
                return Ok(if is_unread { "yes\n" } else { "no\n" }.into());
            }
            "is-enabled" if self.disk.borrow().enabled.contains(&unit) => {}
            "is-active" | "is-enabled" => return Err("no".into()),
            "enable" => {
                if args.iter().any(|a| a == "--now") && unit == "kubelet.service" {
                    self.start_kubelet();
                } else if args.iter().any(|a| a == "--now") {
                    self.start_unit(&unit);
                }
                self.reload();
                self.enable(&unit, true);
            }
            "stop" if unit == "kubelet.service" => self.stop_kubelet(),
            "stop" => {
                self.active.borrow_mut().remove(&unit);
            }
            "start" | "restart" if unit == "kubelet.service" => self.start_kubelet(),
            "restart" if unit == "containerd.service" && self.cri_restarts.get() > 0 => {
                self.cri_restarts.set(self.cri_restarts.get() - 1);
            }
            "start" | "restart" => {
                let ran = verb == "restart" && self.active.borrow_mut().remove(&unit).is_some();
                if unit == "etcd.service" {
                    self.start_etcd();
                }
                self.start_unit(&unit);
                if ran
                    && args[1] == "--no-block"
                    && let Some(running) = self.active.borrow_mut().get_mut(&unit)
                {
                    running.ends_until = self.clock.get() + Duration::from_secs(1);
                }
            }
            "try-restart" => {
                if self.active.borrow_mut().remove(&unit).is_some() {
                    self.start_unit(&unit);
                }
            }
            "reload" => self.reload_unit(&unit)?,
            "reset-failed" => {}
            "daemon-reload" => self.reload(),
            // It takes a moment, and the test boots the machine.
            "reboot" => {}
            "disable" => {
                self.active.borrow_mut().remove(&unit);
                self.enable(&unit, false);
            }
            "mask" => self.link(&format!("/etc/systemd/system/{unit}"), "/dev/null"),
            _ => return Err(format!("the fake knows no systemctl {verb}")),
        }
        Ok(String::new())
    }

    pub(super) fn ctr(&self, args: &[String]) -> Result<String, String> {
        if args[0] == "plugins" {
            let state = if self.cri_restarts.get() == 0 { "ok" } else { "error" };
            return Ok(format!("TYPE ID PLATFORMS STATUS\nio.containerd.grpc.v1 cri linux/amd64 {state}\n"));
        }
        match args.get(2).map(String::as_str) {
            Some("ls") => {
                let mut text = String::from("REF TYPE DIGEST SIZE PLATFORMS LABELS\n");
                for (name, labels) in &self.disk.borrow().images {
                    text += &format!(
                        "{name} t {name} s p {}\n",
                        labels.iter().cloned().collect::<Vec<_>>().join(",")
                    );
                }
                Ok(text)
            }
            Some("list") => Ok(self.text("/fake/leases").unwrap_or_default()),
            Some("label") => {
                let mut disk = self.disk.borrow_mut();
                let labels = disk.images.get_mut(&args[3]).ok_or("no such image")?;
                if args[4].ends_with('=') {
                    labels.retain(|label| !label.starts_with(&args[4]));
                } else {
                    labels.insert(args[4].clone());
                }
                Ok(String::new())
            }
            // containerd syncs its database, and not the layers.
            Some("import") => {
                let archive = Path::new(args.last().expect("an archive")).file_stem();
                let name = archive.expect("a name").to_string_lossy().into_owned();
                self.disk.borrow_mut().images.entry(name.clone()).or_default();
                self.leave(&format!("/var/lib/containerd/{name}"), "a layer\n");
                Ok(format!("unpacking {name} (sha256:1)...done\n"))
            }
            _ => Ok(String::new()),
        }
    }

    pub(super) fn start_container(&self, name: &str) {
        let certificate = self.text("/etc/kubernetes/pki/apiserver.crt");
        let mut containers = self.containers.borrow_mut();
        let starts = containers.get(name).map_or(1, |container| container.starts + 1);
        containers.insert(name.to_owned(), Container { starts, started: self.clock.get(), certificate });
    }

    /// Starts the container of a static pod whose pause is over. Returns whether it still rests.
    pub(super) fn rests(&self, name: &str) -> bool {
        let until = self.resting.borrow().get(name).copied();
        let rests = until.is_some_and(|until| self.clock.get() < until);
        if until.is_some() && !rests {
            self.resting.borrow_mut().remove(name);
            self.start_container(name);
        }
        rests
    }

    /// Whether a static pod's startup probe has passed: kubeadm has it begin after ten seconds, and come every ten.
    pub(super) fn has_started(&self, name: &str) -> bool {
        let containers = self.containers.borrow();
        containers.get(name).is_none_or(|container| {
            self.clock.get().saturating_sub(container.started) >= Duration::from_secs(15)
        })
    }

    pub(super) fn container_id(&self, name: &str) -> String {
        format!("{name}-{}", self.containers.borrow().get(name).map_or(0, |container| container.starts))
    }

    /// Whether a static pod's container was started with the API server's certificate that lies there now.
    pub fn uses_new_certificates(&self, name: &str) -> bool {
        let containers = self.containers.borrow();
        let started_with = containers.get(name).and_then(|container| container.certificate.clone());
        started_with.is_some() && started_with == self.text("/etc/kubernetes/pki/apiserver.crt")
    }

    /// A container that was stopped is started again by the kubelet.
    fn crictl(&self, args: &[String]) -> Result<String, String> {
        match args[0].as_str() {
            "ps" => {
                let name = args.iter().find_map(|a| a.strip_prefix("--label=io.kubernetes.container.name="));
                let name = name.ok_or("the fake lists one container")?;
                let has = |flag: &str| args.iter().any(|a| a == flag);
                let is_listed = has("--all") || self.rests(name) == has("--state=exited");
                Ok(if is_listed { self.container_id(name) + "\n" } else { String::new() })
            }
            "stop" => {
                let ids = args[1..].iter().filter(|arg| !arg.starts_with("--"));
                for (name, _) in ids.filter_map(|id| id.rsplit_once('-')) {
                    self.start_container(name);
                    if name == "kube-apiserver" && self.leads.get() {
                        self.start_container("kube-controller-manager");
                    }
                }
                Ok(String::new())
            }
            "pull" if self.has("/fake/registry") => Ok(String::new()),
            "info" => {
                let network = !self.cluster.borrow().lacks_network;
                let condition = |kind: &str, status: bool| json!({ "type": kind, "status": status });
                let conditions = [condition("RuntimeReady", true), condition("NetworkReady", network)];
                Ok(json!({ "status": { "conditions": conditions } }).to_string())
            }
            verb => Err(format!("the fake knows no crictl {verb}")),
        }
    }

    /// One argument holds the whole request: `info-set KEY VALUE` or `info-get KEY`.
    fn rpctool(&self, args: &[String]) -> Result<String, String> {
        let words: Vec<&str> = args[0].splitn(3, ' ').collect();
        match words[..] {
            ["info-get", key] => {
                self.guestinfo.borrow().get(key).cloned().ok_or_else(|| "No value found".into())
            }
            ["info-set", key, value] => {
                self.guestinfo.borrow_mut().insert(key.into(), value.into());
                Ok(String::new())
            }
            _ => Err("Unknown command".into()),
        }
    }

    pub(super) fn program(&self, command: &Command, half: bool) -> Result<String, String> {
        if let Some(answer) = self.real.get().and_then(|run| run(self, command)) {
            return answer;
        }
        match command.program.as_str() {
            "kubeadm" => self.kubeadm_command(&command.args, half),
            "env" => self.dry_run(&command.args),
            "systemctl" => self.systemctl(&command.args),
            "ctr" => self.ctr(&command.args),
            // The program runs in the background, and has not ended when this returns.
            "systemd-run" => {
                let unit = command.args.iter().find_map(|word| word.strip_prefix("--unit="));
                self.start_unit(unit.expect("a name by which it is found again"));
                Ok(String::new())
            }
            "crictl" => self.crictl(&command.args),
            "dmsetup" => self
                .text(&format!("/fake/dmsetup/{}", command.args[1]))
                .ok_or_else(|| "no such device".into()),
            "vmware-rpctool" => self.rpctool(&command.args),
            "install" => {
                let mode = u32::from_str_radix(&command.args[2], 8).map_err(|e| e.to_string())?;
                self.change(command.args.last().expect("a folder"), Some((Vec::new(), mode)));
                Ok(String::new())
            }
            "chronyc" if self.no_time_server.get() => {
                Ok("00000000,,0,0.000000000,0.000000000,0.0,0.0,0.0,0.0,0.0,0.0,0.0,0.0,Not synchronised\n"
                    .into())
            }
            "chronyc" => {
                Ok("0A000001,10.0.0.1,3,1900000000.1,0.0,0.0,0.0,0.0,0.0,0.0,0.0,0.0,64.2,Normal\n".into())
            }
            "kindling-slot" => self.slot(&command.args, half),
            "etcdctl" if self.lacks_etcdutl.get() && command.args[0] == "snapshot" => {
                self.etcdutl(&command.args)
            }
            "etcdctl" => self.etcdctl(&command.args),
            "etcdutl" => self.etcdutl(&command.args),
            "df" => Ok(format!("1B-blocks Avail\n100000000000 {}\n", self.free.get())),
            "du" => Ok(format!("1000000000\t{}\n", command.args[2])),
            "mv" => {
                self.rename(&command.args[1], &command.args[2]);
                Ok(String::new())
            }
            "readlink" => self
                .disk
                .borrow()
                .links
                .get(Path::new(&command.args[0]))
                .cloned()
                .ok_or_else(|| "not a link".into()),
            "ln" => {
                let (target, path) = (&command.args[1], &command.args[2]);
                self.link(path, target);
                // What is read through the link; a link has no content of its own that a power cut could take.
                let mut disk = self.disk.borrow_mut();
                if let Some(file) = disk.files.get(Path::new(target)).cloned() {
                    disk.files.insert(path.into(), file);
                } else if path == model::paths::LOCALTIME {
                    disk.files.remove(Path::new(path));
                }
                Ok(String::new())
            }
            "modprobe" => {
                let loaded = self.text("/proc/modules").unwrap_or_default();
                self.put("/proc/modules", &format!("{loaded}{} 1 0\n", command.args[0]));
                Ok(String::new())
            }
            "swapoff" => {
                self.put("/proc/swaps", "Filename Type Size Used Priority\n");
                Ok(String::new())
            }
            _ => Ok(String::new()),
        }
    }
}

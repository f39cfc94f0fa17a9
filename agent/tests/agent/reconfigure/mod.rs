//! `kindling apply` on the fake host. kubeadm's dry runs use the real kubeadm.

mod direct;
mod encryption;
mod faults;
#[path = "../../files/keys/features.rs"]
mod features;
mod formats;
mod keys;
#[path = "../../files/keys/networks.rs"]
mod networks;
mod previews;
mod reconcile;
mod rewrite;
mod rotation;
mod seeds;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::{fs, process};

use serde_json::json;

use crate::scratch::{Scratch, cluster_file, here};
use crate::support::{facts, machine, run, secrets};
use host::Command;
use host::error::StepError;
use host::fake::{Disk, Fake};
use model::config::change::Comparison;
use model::config::trial::{Phase, Trial};
use model::config::{FirstVersion, NodeConfig, Scope, Staged};
use model::paths::{CONFIG_STAGED, CONFIG_TRIAL, CONFIG_VERDICT, LEDGER, ROLE_FILE};
use model::role::types::{KubernetesVersion, Secret};
use model::role::{NodeSpec, RoleFile};
use model::status::State;
use model::text::input::Source;
use node::reconfigure::compare::compare;
use node::reconfigure::trial::{TrialRunner, recover_at_boot};
use node::system::config::{current_role, spec_of, trial};
use node::system::facts::{Facts, Interface};
use workstation::project::cluster_file::Cluster;
use workstation::project::secrets::Secrets;
use workstation::project::seeds::{node_config, role_file};

const BASE: &str = r#"
version = 1
name = "test"
endpoint = { host = "kubeapi.test", vip = "10.0.0.10", by = "stacked", proxy = "haproxy" }
network = { gateway = "10.0.0.2" }
[nodes]
cp1 = { role = "control-plane", address = "10.0.0.11/24" }
cp2 = { role = "control-plane", address = "10.0.0.12/24" }
cp3 = { role = "control-plane", address = "10.0.0.13/24" }
w1 = { role = "worker", address = "10.0.0.21/24" }
"#;
const EXTERNAL_ETCD: &str = r#"
nodes.etcd1 = { role = "etcd", address = "10.0.0.41/24" }
nodes.etcd2 = { role = "etcd", address = "10.0.0.42/24" }
nodes.etcd3 = { role = "etcd", address = "10.0.0.43/24" }
"#;
const PASSWORD: &str = "canary-password";
const SPARE_MAC: &str = "52:54:00:77:77:77";
const DNS_SERVERS: [[u8; 4]; 2] = [[10, 0, 0, 53], [10, 0, 0, 77]];
const ISSUED: u64 = 1_900_000_000;

/// Runs a dry run of the real kubeadm on a copy of its input. Equal inputs share one run.
fn real_dry_run(host: &Fake, command: &Command) -> Option<Result<String, String>> {
    type Files = BTreeMap<String, String>;
    static RUNS: Mutex<BTreeMap<(String, Files), Files>> = Mutex::new(BTreeMap::new());
    const ANYWHERE: &str = "@DIRECTORY@";
    let directory =
        command.args.first()?.strip_prefix("KUBEADM_INIT_DRYRUN_DIR=")?.strip_suffix("/output")?;
    let neutral = |text: &str| text.replace(directory, ANYWHERE);
    let disk = host.disk.borrow().files.keys().map(|path| path.display().to_string()).collect::<Vec<_>>();
    let inputs =
        disk.iter().filter(|path| path.starts_with(&format!("{directory}/")) && !path.contains("/output/"));
    let inputs: Files = inputs.map(|path| (neutral(path), neutral(&host.text(path).unwrap()))).collect();
    let mut runs = RUNS.lock().unwrap_or_else(|error| error.into_inner());
    let outputs =
        runs.entry((neutral(&command.args[2..].join(" ")), inputs)).or_insert_with_key(|(args, inputs)| {
            let scratch = Scratch::new();
            let root = scratch.0.to_str().unwrap();
            ["output", "patches"].iter().for_each(|name| fs::create_dir(scratch.path(name)).unwrap());
            inputs.iter().for_each(|(path, text)| {
                fs::write(path.replace(ANYWHERE, root), text.replace(ANYWHERE, root)).unwrap()
            });
            let mut kubeadm = process::Command::new(here::kubeadms().pop().unwrap());
            let output = kubeadm
                .args(args.replace(ANYWHERE, root).split(' '))
                .env("KUBEADM_INIT_DRYRUN_DIR", scratch.path("output"))
                .output()
                .unwrap();
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            let texts = files_below(&scratch.path("output"))
                .into_iter()
                .map(|path| [path.display().to_string(), fs::read_to_string(path).unwrap()]);
            texts.map(|pair| pair.map(|text| text.replace(root, ANYWHERE)).into()).collect()
        });
    outputs.iter().for_each(|(path, text)| {
        host.put(&path.replace(ANYWHERE, directory), &text.replace(ANYWHERE, directory))
    });
    Some(Ok(String::new()))
}

fn files_below(path: &Path) -> Vec<PathBuf> {
    fs::read_dir(path).map_or(vec![path.into()], |entries| {
        entries.flat_map(|it| files_below(&it.unwrap().path())).collect()
    })
}

/// A node that has joined its cluster, and the cluster file that it was bootstrapped from.
#[derive(Clone)]
struct Running {
    host: Fake,
    name: &'static str,
    file: String,
}

impl Running {
    /// Returns `None` if no kubeadm is available.
    fn new(name: &'static str, settings: &str) -> Option<Self> {
        let printed =
            process::Command::new(here::kubeadms().pop()?).args(["version", "-o", "short"]).output().unwrap();
        let version = KubernetesVersion::of_program(&String::from_utf8_lossy(&printed.stdout)).unwrap();
        let file = cluster_file(&[BASE, &format!("kubernetes = \"{version}\""), settings]);
        let node = Self { host: machine(&format!("{name}@{version}")), name, file };
        let (host, (role, config)) = (&node.host, node.render(""));
        host.put(ROLE_FILE, &role.to_toml());
        for (name, text) in config.network.render(role.network.address, role.network.address6) {
            host.put(&format!("/etc/systemd/network/10-cloud-init-{name}"), &text);
        }
        host.disk.borrow_mut().links.insert("/etc/localtime".into(), "../usr/share/zoneinfo/UTC".into());
        assert_eq!(run(&node.spec(), host).state, State::Done);
        host.real.set(Some(|host, command| {
            real_dry_run(host, command).or_else(|| crate::data_disks::programs(host, command))
        }));
        host.put(model::paths::KUBELET_SERVING_CERTIFICATE, "issued");
        let listening = DNS_SERVERS.into_iter().chain([role.network.address.ip().octets()]);
        host.cluster.borrow_mut().powered_on.extend(listening.map(std::net::IpAddr::from));
        let flannel = json!({ "data": { "net-conf.json": r#"{"Backend": {"Type": "vxlan"}}"# } });
        host.cluster
            .borrow_mut()
            .answers
            .insert("/api/v1/namespaces/kube-flannel/configmaps/kube-flannel-cfg".into(), flannel);
        // Replace the fake kubeadm's abbreviated files by real ones.
        host.put("/etc/kubernetes/pki/apiserver.key", secrets().admin.key.expose());
        compare(host, &node.facts(), &config, Scope::default())
            .unwrap()
            .transition
            .write_files(host)
            .unwrap();
        // The image enables the agent. After a clean reboot, a power cut loses nothing of the bootstrap.
        host.disk.borrow_mut().enabled.insert(model::paths::unit::AGENT.into());
        host.boot();
        assert_eq!(node.compare("").changes, []);
        Some(node)
    }

    fn cluster(&self, edit: &str) -> Cluster {
        Cluster::parse(Source::new("cluster.toml", cluster_file(&[&self.file, edit])))
            .unwrap_or_else(|error| panic!("{error}"))
            .0
    }

    fn render(&self, edit: &str) -> (RoleFile, NodeConfig) {
        let (cluster, password) = (self.cluster(edit), Secret::new(PASSWORD));
        let registries = cluster.registries.iter().map(|it| (it.host.clone(), password.clone())).collect();
        let node = cluster.node(self.name).unwrap();
        let mut secrets = Secrets {
            registries,
            proxy_password: Some(password.clone()),
            s3_key: Some(password),
            ..secrets().clone()
        };
        secrets.components.files.insert(features::SECRET_FILE.0.into(), Secret::new(features::SECRET_FILE.1));
        let role = role_file(&cluster, &secrets, node);
        (role.clone(), node_config(&cluster, node, role))
    }

    fn spec(&self) -> NodeSpec {
        spec_of(&self.host, &current_role(&self.host).unwrap(), false).unwrap()
    }

    fn facts(&self) -> Facts {
        let mut facts = facts(&self.spec(), &self.host);
        let own = self.cluster("").node(self.name).unwrap().mac;
        facts.interfaces[0].mac = Some(own);
        facts.interfaces.push(Interface {
            name: "spare".into(),
            mac: SPARE_MAC.parse().ok(),
            up: false,
            addresses: Vec::new(),
        });
        facts.addons.extend(["marked".into(), "metallb".into()]);
        facts
    }

    fn compare_in(&self, edit: &str, scope: Scope) -> Result<Comparison, StepError> {
        compare(&self.host, &self.facts(), &self.render(edit).1, scope).map(|it| it.comparison)
    }

    fn compare(&self, edit: &str) -> Comparison {
        self.compare_in(edit, Scope::default()).unwrap()
    }

    fn staged(&self, edit: &str) -> Staged {
        let (config, approved) = (self.render(edit).1, self.compare(edit).changes);
        Staged {
            version: FirstVersion,
            revision: "a".into(),
            issued: ISSUED,
            config,
            direct: false,
            approved,
        }
    }

    fn request(&self, staged: &Staged) -> Result<(), StepError> {
        trial::stage(&self.host, staged)?;
        trial::request(&self.host, &Trial::new(&staged.revision, 1, 30))
    }

    fn trial(&self) -> Option<Trial> {
        trial::read(&self.host).unwrap()
    }

    /// Runs kindling-trial.service once. With `confirms`, the confirmation is there when the node asks for it.
    fn run_service(&self, confirms: bool) -> Result<(), StepError> {
        if confirms {
            self.host.put(CONFIG_VERDICT, "\"confirmed\"");
        }
        TrialRunner { host: &self.host, gather_facts: &|_| Ok(self.facts()), lock: &|_| Ok(Box::new(())) }
            .run()
    }

    /// Boots the node. The services start only after kindling-revert.service has run.
    fn boot(&self) {
        self.host.boot();
        recover_at_boot(&self.host).unwrap();
        self.host.boot();
    }

    /// Runs the service, and reboots when the service asks for it, until the trial has ended.
    fn finish(&self, confirms: bool) -> Option<Trial> {
        for _ in 0..4 {
            self.run_service(confirms).unwrap();
            if self.trial().is_none_or(|trial| !trial.is_open()) {
                return self.trial();
            }
            assert_eq!(self.host.log.borrow().last().unwrap(), "run systemctl reboot");
            self.boot();
        }
        panic!("the trial does not end: {:?}", self.trial())
    }

    fn apply(&self, edit: &str) {
        self.request(&self.staged(edit)).unwrap();
        let trial = self.finish(true).unwrap();
        assert_eq!(trial.phase, Phase::Committed, "{edit}: {}", trial.message);
        assert_eq!(self.compare(edit).changes, [], "{edit}");
    }

    /// The node's lasting state, apart from the records of the trial.
    fn state(&self) -> Disk {
        let mut disk = self.host.outcome();
        disk.files.retain(|path, _| {
            ![CONFIG_TRIAL, CONFIG_STAGED, LEDGER].iter().any(|record| path.starts_with(record))
        });
        // Each signature is different.
        if let Some((certificate, _)) = disk.files.get_mut(Path::new("/etc/kubernetes/pki/apiserver.crt")) {
            *certificate =
                format!("{:?}", model::pki::alternative_names(&String::from_utf8_lossy(certificate))).into();
        }
        disk
    }

    #[track_caller]
    fn assert_state(&self, expected: &Disk, context: &str) {
        let actual = self.state();
        let paths = Vec::from_iter(
            model::config::change::differing(&actual.files, &expected.files).map(|(path, ..)| path),
        );
        assert!(paths.is_empty(), "{context}: {paths:?}");
        assert_eq!((&actual.enabled, &actual.links), (&expected.enabled, &expected.links), "{context}");
    }
}

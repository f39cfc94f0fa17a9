//! What is made of a cluster file.

use std::collections::BTreeMap;

use ipnet::Ipv4Net;
use model::role::NodeSpec;
use model::role::etcd_version::EtcdVersion;
use model::role::types::Secret;
use model::text::input::Source;
use node::bootstrap::plan::plan;
use node::bootstrap::steps::Action;
use node::bootstrap::steps::preflight::Severity;
use node::system::facts::{Facts, Interface};
use workstation::project::cluster_file::Cluster;
use workstation::project::secrets::Secrets;
use workstation::project::seeds;
use workstation::project::seeds::seed::Seed;

use super::features::SECRET_FILE;
use super::registries::PASSWORD;
use super::samples::Place;
pub use crate::support::cluster_file;
use crate::support::{REAL, dummies};

/// A machine that lacks nothing, of this version.
pub fn facts(spec: &NodeSpec, containerd: (u32, u32)) -> Facts {
    Facts {
        interfaces: vec![Interface {
            name: "eth0".into(),
            mac: None,
            up: true,
            addresses: vec![Ipv4Net::new(spec.address(), 24).expect("24 is a prefix")],
        }],
        cpus: 2,
        memory_mb: 4096,
        machine_id: Some("0123456789abcdef0123456789abcdef".into()),
        kubeadm: spec.kubernetes().map(|kubernetes| kubernetes.version),
        containerd: Some(containerd),
        docker: true,
        cri_dockerd: true,
        crio: true,
        etcd: EtcdVersion::read("3.7.0"),
        addons: vec!["flannel".into(), "marked".into(), "metallb".into()],
        ..Facts::default()
    }
}

/// All that is made of a cluster file for one machine, by place.
pub struct Made {
    pub files: BTreeMap<String, String>,
    steps: BTreeMap<&'static str, String>,
    seed: BTreeMap<&'static str, String>,
    cluster: Cluster,
    secrets: Secrets,
}

impl Made {
    pub fn new(text: &str, node: &str, containerd: (u32, u32)) -> Result<Option<Self>, String> {
        let (cluster, _) =
            Cluster::parse(Source::new("cluster.toml", text)).map_err(|report| report.to_string())?;
        let with_login = cluster.registries.iter().filter(|registry| registry.username.is_some());
        let passwords = with_login.map(|registry| (registry.host.clone(), Secret::new(PASSWORD))).collect();
        let mut secrets = Secrets {
            registries: passwords,
            components: REAL.components.clone(),
            proxy_password: Some(Secret::new("p:w$")),
            ..dummies()
        };
        secrets.components.files.insert(SECRET_FILE.0.into(), Secret::new(SECRET_FILE.1));
        let Ok(node) = cluster.node(node).ok_or(()) else { return Ok(None) };
        let role = seeds::role_file(&cluster, &secrets, node);
        let seed = Seed::new(&cluster, node, &role, None);
        let (spec, _) =
            NodeSpec::parse(Source::new("role.toml", role.to_toml())).map_err(|report| report.to_string())?;
        let mut made = Self {
            files: [(model::paths::ROLE_FILE.into(), role.to_toml())].into(),
            steps: BTreeMap::new(),
            seed: BTreeMap::from([("network-config", seed.network_config)]),
            cluster: cluster.clone(),
            secrets,
        };
        for step in plan(&spec, &facts(&spec, containerd)) {
            if let Action::Preflight(findings) = &step.action
                && let Some(finding) = findings.0.iter().find(|finding| finding.weight != Severity::Warning)
            {
                return Err(finding.message.clone());
            }
            for file in step.files() {
                made.files.insert(file.path.display().to_string(), file.content.clone());
            }
            made.steps.insert(step.id, format!("{} {:?} {:?}", step.title, step.action, step.commands()));
        }
        Ok(Some(made))
    }

    pub fn text(&self, place: Place) -> String {
        match place {
            Place::File(path) => self.files.get(path).cloned().unwrap_or_default(),
            Place::Step(id) => self.steps.get(id).cloned().unwrap_or_default(),
            Place::Seed(name) => self.seed[name].clone(),
            Place::Render(target, path) => {
                let outputs = crate::support::rendered(&self.cluster, &self.secrets, None, Some(target))
                    .expect("renders");
                let inventory = seeds::hypervisor::inventory(&self.cluster, Some(target));
                let output =
                    outputs.into_iter().chain([inventory]).find(|output| output.path.as_os_str() == path);
                String::from_utf8(output.expect("it is rendered").bytes).expect("text")
            }
        }
    }
}

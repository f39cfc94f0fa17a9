//! Reads a role file and checks it as a whole: the result is a [`NodeSpec`].

use super::types::*;
use super::*;
use crate::paths::{CA_WITH_CHAIN, SIGNING_CA};
use crate::text::input::{Findings, Report, Source};

const RENDER: &str = "render the seed again with `kindling render`";

impl NodeSpec {
    pub fn parse(source: Source) -> Result<(Self, Report), Report> {
        crate::text::input::read(source, |root| {
            let file = file::read(root)?;
            let findings = root.findings();
            // Keys are compared with each other only if each of them is right.
            if findings.has_errors() { None } else { validate(file, findings) }
        })
    }
}

/// Checks keys that depend on each other.
fn validate(file: RoleFile, findings: &Findings) -> Option<NodeSpec> {
    // Preflight decides whether the image supports an older cluster.
    findings.lenient_if(file.shape != Shape::Current, || check_version(&file, findings));
    if !file.network.address.is_dhcp() {
        check_own_name("hosts", &file.hosts, &file, findings);
    } else if file.role != RoleName::Worker {
        findings.error("network.address", "only a worker can use DHCP", RENDER);
    }
    if let Some(vip) = file.endpoint.vip {
        let holder = file.hosts.iter().find(|(_, address)| **address == vip).map(|(name, _)| name);
        let is_on_link = file.vrrp.is_some() || file.version < 3;
        shared::check_vip(vip, is_on_link.then(|| file.network.address.subnet()), holder, findings);
    }
    let role = match file.role {
        RoleName::ControlPlane => Role::ControlPlane(Box::new(control_plane(&file, findings)?)),
        RoleName::Worker => Role::Worker(Box::new(kubernetes(&file, findings)?)),
        RoleName::LoadBalancer => Role::LoadBalancer(Box::new(load_balancer(&file, findings)?)),
        RoleName::Etcd => Role::Etcd(Box::new(etcd(&file, findings)?)),
    };
    Some(NodeSpec {
        cluster: file.cluster,
        name: file.name,
        network: file.network,
        lease: None,
        endpoint: file.endpoint,
        hosts: file.hosts,
        deadlines: file.deadlines,
        snapshots: file.snapshots.clone(),
        ca: file.pki.ca.with(file.pki.trusted.ca.as_ref()),
        ca_chain: file.pki.ca_chain,
        role,
        adopted: file.adopted,
        scrubbed: file.scrubbed,
    })
}

fn check_version(file: &RoleFile, findings: &Findings) {
    if file.kubernetes < OLDEST_KUBERNETES {
        findings.error(
            "kubernetes",
            format!("{} is older than {OLDEST_KUBERNETES}, the oldest supported version", file.kubernetes),
            "set a newer version in cluster.toml and bake an image for that version",
        );
    }
}

/// Checks that a list of machines contains this one.
fn check_own_name(key: &str, list: &BTreeMap<DnsName, Ipv4Addr>, file: &RoleFile, findings: &Findings) {
    let address = file.network.address.ip();
    if list.get(&file.name) != Some(&address) {
        findings.error(key, format!("has no entry for this node ({address} {})", file.name), RENDER);
    }
}

/// Takes the values that a role needs, and reports an error at the key of a missing one.
struct Needs<'f> {
    role: RoleName,
    findings: &'f Findings,
}

impl Needs<'_> {
    fn need<T: Clone>(&self, key: &str, value: Option<&T>) -> Option<T> {
        if value.is_none() {
            let message = match self.role {
                RoleName::Etcd => "missing: required on an etcd node".to_owned(),
                role => format!("missing: required on a {role} node"),
            };
            self.findings.error(key, message, RENDER);
        }
        value.cloned()
    }
}

fn etcd(file: &RoleFile, findings: &Findings) -> Option<EtcdRole> {
    let needs = Needs { role: file.role, findings };
    let etcd = needs.need("etcd", file.etcd.as_ref());
    let ca = needs.need("pki.etcd_ca", file.pki.etcd_ca.as_ref());
    let ca_key = needs.need("pki.etcd_ca_key", file.pki.etcd_ca_key.as_ref());
    let etcd = etcd?;
    check_own_name("etcd.members", &etcd.members, file, findings);
    Some(EtcdRole {
        kubernetes: file.kubernetes,
        members: etcd.members,
        args: etcd.args,
        ca: ca?.with(file.pki.trusted.etcd_ca.as_ref()),
        ca_key: ca_key?,
    })
}

fn load_balancer(file: &RoleFile, findings: &Findings) -> Option<LoadBalancerRole> {
    let needs = Needs { role: file.role, findings };
    let vrrp = needs.need("vrrp", file.vrrp.as_ref());
    let proxy = needs.need("proxy", file.proxy.as_ref());
    Some(LoadBalancerRole { vrrp: vrrp?, proxy: proxy? })
}

/// Takes the settings that workers and control planes share.
fn kubernetes(file: &RoleFile, findings: &Findings) -> Option<Kubernetes> {
    let placeholder = file.scrubbed.then(BootstrapToken::placeholder);
    let token =
        Needs { role: file.role, findings }.need("token", file.token.as_ref().or(placeholder.as_ref()));
    Some(Kubernetes {
        version: file.kubernetes,
        runtime: file.runtime,
        networking: file.networking.clone(),
        images: file.images.clone(),
        flannel: file.flannel,
        registries: match file.shape {
            Shape::Current => file.registries.clone(),
            Shape::First { .. } => first_shape::with_mirror_trust(&file.registries, file.runtime),
        },
        kubelet: file.kubelet.clone(),
        node: file.node.clone(),
        host: file.host.clone(),
        token: token?,
        token_expires: file.token_expires,
    })
}

fn control_plane(file: &RoleFile, findings: &Findings) -> Option<ControlPlaneRole> {
    let kubernetes = kubernetes(file, findings);
    let pki = control_plane_pki(file, findings);
    let own = Needs { role: file.role, findings }.need("control_plane", file.control_plane.as_ref());
    let mut own = own?;
    if let Some(config) = file.setup.encryption.file() {
        own.arguments.api_server_args.extend([
            (encryption::FLAG.into(), config.path.display().to_string()),
            (format!("{}-automatic-reload", encryption::FLAG), "true".into()),
        ]);
    }
    let flags = &mut own.arguments.controller_manager_args;
    // The signer accepts only a file with exactly one certificate (pkg/controller/certificates/signer/ca_provider.go).
    if file.pki.trusted.ca.is_some() {
        flags.insert("cluster-signing-cert-file".into(), SIGNING_CA.into());
    }
    if file.pki.ca_chain.is_some() {
        flags.insert("root-ca-file".into(), CA_WITH_CHAIN.into());
    }
    Some(ControlPlaneRole {
        kubernetes: kubernetes?,
        joins: own.joins,
        peers: own.peers,
        settings: own.settings,
        arguments: own.arguments,
        setup: file.setup.clone(),
        pki: pki?,
        vrrp: file.vrrp.clone(),
        proxy: file.proxy.clone(),
        etcd: file.etcd.as_ref().map(|etcd| etcd.members.clone()),
    })
}

fn control_plane_pki(file: &RoleFile, findings: &Findings) -> Option<ControlPlanePki> {
    let needs = Needs { role: file.role, findings };
    let elsewhere = file.scrubbed.then(PrivateKey::elsewhere);
    let key = |key: &str, value: &Option<PrivateKey>| {
        needs.need(&format!("pki.{key}"), value.as_ref().or(elsewhere.as_ref()))
    };
    let pki = &file.pki;
    let ca_key = key("ca_key", &pki.ca_key);
    let front_proxy_ca = needs.need("pki.front_proxy_ca", pki.front_proxy_ca.as_ref());
    let front_proxy_ca_key = key("front_proxy_ca_key", &pki.front_proxy_ca_key);
    let etcd_ca = needs.need("pki.etcd_ca", pki.etcd_ca.as_ref());
    let etcd_ca_key = key("etcd_ca_key", &pki.etcd_ca_key);
    let sa_public = needs.need("pki.sa_public", pki.sa_public.as_ref());
    let sa_key = key("sa_key", &pki.sa_key);
    Some(ControlPlanePki {
        ca_key: ca_key?,
        front_proxy_ca: front_proxy_ca?.with(pki.trusted.front_proxy_ca.as_ref()),
        front_proxy_ca_key: front_proxy_ca_key?,
        etcd_ca: etcd_ca?.with(pki.trusted.etcd_ca.as_ref()),
        etcd_ca_key: etcd_ca_key?,
        sa_public: sa_public?.with(pki.trusted.sa_public.as_ref()),
        sa_key: sa_key?,
    })
}

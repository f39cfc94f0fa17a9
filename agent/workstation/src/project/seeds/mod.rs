//! Renders a role file and a seed for every node, and the administrator's kubeconfig, from the cluster and its secrets.

pub mod existing;
pub mod hypervisor;
pub mod node_api;
pub mod seed;
mod write;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use crate::project::cluster_file::{Card, Cluster, NoSuchNode, Node, Route};
use crate::project::directory::{CREDENTIAL, KUBECONFIG};
use crate::project::files::FileError;
use crate::project::secrets::Secrets;
use crate::project::secrets::kubeconfig::kubeconfig;
use model::config::network::CardSettings;
use model::config::network::{DHCP, NodeNetwork};
use model::config::{NodeConfig, UNKNOWN_PASSWORD};
use model::error::{Diagnostic, Exit};
use model::pki::PkiError;
use model::ports;
use model::role::file;
use model::role::host::HostSettings;
use model::role::keys::Trusted;
use model::role::setup::Setup;
use model::role::shared::{Arguments, Flannel, KubeletSettings, Registry, Snapshots, WebProxies};
use model::role::types::*;
use seed::Seed;

pub use write::{write, write_from};

#[derive(Debug, thiserror::Error)]
pub enum RenderError {
    #[error(transparent)]
    NoSuchNode(#[from] NoSuchNode),
    #[error("cannot create the seed disk for {node}: {source}")]
    Disk { node: DnsName, source: std::io::Error },
    #[error(
        "guestinfo.{key} for {node} is {length} bytes after compression, which exceeds the VMware Tools limit of 64 KiB"
    )]
    TooLong { node: DnsName, key: &'static str, length: usize },
    #[error("cannot connect the VMs to {network}: {cause}")]
    Link { network: String, cause: &'static str },
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Pki(#[from] PkiError),
}

impl Diagnostic for RenderError {
    fn remedy(&self) -> Option<String> {
        match self {
            Self::NoSuchNode(error) => error.remedy(),
            Self::TooLong { .. } => Some(
                "a seed lists all nodes with a static address, and contains the files, registries and CA certificates. Remove some of these, or boot this node with its seed.img as a second disk".into(),
            ),
            Self::Link { .. } => Some("set `link` to the name of that network in the hypervisor".into()),
            Self::File(error) => error.remedy(),
            Self::Disk { .. } | Self::Pki(_) => None,
        }
    }

    fn exit(&self) -> Exit {
        Exit::Config
    }
}

/// One file to be written below the output directory.
pub struct Output {
    pub path: PathBuf,
    pub bytes: Vec<u8>,
}

impl Output {
    /// Only the owner has access, because most files hold secrets.
    pub fn mode(&self) -> u32 {
        if self.path.extension().is_some_and(|extension| extension == "sh") { 0o700 } else { 0o600 }
    }
}

/// Renders the files of one node, or those of all nodes and `admin.conf`, and passes each to `consume`. Each seed lists all
/// nodes, so all seeds of a large cluster would need gigabytes of memory.
pub fn for_each_output(
    cluster: &Cluster,
    secrets: &Secrets,
    only: Option<&str>,
    mut consume: impl FnMut(Output) -> Result<(), RenderError>,
) -> Result<(), RenderError> {
    match only {
        Some(name) => _ = cluster.named(name)?,
        None => access_files(cluster, secrets)?.into_iter().try_for_each(&mut consume)?,
    }
    for node in cluster.nodes.iter().filter(|node| gets_seed(cluster, node, only)) {
        let seed = seed_of(cluster, secrets, node)?;
        let directory = PathBuf::from(node.name.as_str());
        let disk = seed.disk().map_err(|source| RenderError::Disk { node: node.name.clone(), source })?;
        for (name, bytes) in [
            ("role.toml", seed.role.expose().as_bytes().to_vec()),
            ("user-data", seed.user_data.expose().as_bytes().to_vec()),
            ("meta-data", seed.meta_data.into_bytes()),
            ("network-config", seed.network_config.into_bytes()),
            ("seed.img", disk),
        ] {
            consume(Output { path: directory.join(name), bytes })?;
        }
    }
    Ok(())
}

pub fn seed_of(cluster: &Cluster, secrets: &Secrets, node: &Node) -> Result<Seed, PkiError> {
    Ok(Seed::new(
        cluster,
        node,
        &role_file(cluster, secrets, node),
        node_api::config(cluster, secrets, node)?.as_ref(),
    ))
}

/// Returns the role file of one node, with only the secrets that this node needs.
pub fn role_file(cluster: &Cluster, secrets: &Secrets, node: &Node) -> file::RoleFile {
    let runs_kubelet = node.role.runs_kubelet();
    let mut file = file::RoleFile {
        scrubbed: false,
        token: runs_kubelet.then(|| secrets.token.clone()),
        token_expires: secrets.token_expires(cluster).filter(|_| runs_kubelet).map(Timestamp),
        pki: pki(secrets, node.role),
        ..role_file_without_secrets(cluster, &secrets.ca.certificate, node)
    };
    for registry in file.registries.iter_mut().filter(|it| it.username.is_some()) {
        registry.password = secrets.registries.get(&registry.host).cloned();
    }
    if let Some(bucket) = &mut file.snapshots.s3 {
        bucket.secret_key = secrets.s3_key.clone();
    }
    file.network.proxies.proxy_password =
        file.network.proxies.proxy_password.and(secrets.proxy_password.clone());
    secrets.components.fill(&mut file.setup);
    if let Some(vrrp) = &mut file.vrrp {
        vrrp.password = secrets.vrrp_password.clone();
    }
    if let Some(password) = file.proxy.as_mut().and_then(|proxy| proxy.stats_password.as_mut()) {
        *password = secrets.stats_password.clone();
    }
    if let Some(control_plane) = &mut file.control_plane {
        control_plane.joins = cluster.is_running || secrets.is_token_of_cluster() || cluster.adopted;
    }
    file.with_lowest_version()
}

/// Returns what `kindling apply` sends to a node.
pub fn node_config(cluster: &Cluster, node: &Node, role: file::RoleFile) -> NodeConfig {
    let (settings, subnet) = (&cluster.network.settings, cluster.network.subnet_of(node));
    let address = |card: &Card| card.address.map_or(DHCP.into(), |address| address.to_string());
    let routes = |routes: &[Route]| routes.iter().map(|it| (it.to.to_string(), it.via.to_string())).collect();
    let card_settings = |card: &Card| {
        (card.mac.to_string(), CardSettings { mtu: card.keys.mtu, routes: routes(&card.keys.routes) })
    };
    let network = NodeNetwork {
        interface: settings.interface.clone(),
        mac: settings.interface.is_none().then(|| node.mac.to_string()),
        gateway: node.address.static_ip().map(|_| subnet.gateway.to_string()),
        gateway6: node.address6.and(subnet.gateway6).map(|it| it.to_string()),
        dns: settings.dns.iter().map(ToString::to_string).collect(),
        search: settings.search.iter().map(ToString::to_string).collect(),
        mtu: settings.mtu,
        cards: node.cards.iter().map(|card| (card.mac.to_string(), address(card))).collect(),
        routes: routes(&subnet.routes),
        card_settings: node
            .cards
            .iter()
            .map(card_settings)
            .filter(|(_, it)| *it != CardSettings::default())
            .collect(),
    };
    NodeConfig::new(role, network)
}

fn placeholder() -> Secret {
    Secret::new(UNKNOWN_PASSWORD)
}

/// Returns a node's role file without the token and the keys, and with a placeholder for each password.
pub fn role_file_without_secrets(cluster: &Cluster, ca: &Certificate, node: &Node) -> file::RoleFile {
    let runs_kubelet = node.role.runs_kubelet();
    let etcd = etcd(cluster, node.role);
    file::RoleFile {
        version: file::VERSION,
        shape: model::role::Shape::Current,
        cluster: cluster.name.clone(),
        name: node.name.clone(),
        role: node.role,
        adopted: cluster.adopted && matches!(node.role, RoleName::ControlPlane | RoleName::LoadBalancer),
        scrubbed: true,
        kubernetes: cluster.kubernetes,
        runtime: cluster.runtime,
        networking: cluster.networking.clone(),
        images: cluster.images.clone(),
        // Only control plane nodes apply it.
        flannel: if node.role == RoleName::ControlPlane { cluster.flannel } else { Flannel::default() },
        network: file::Network {
            address: node.address,
            address6: node.address6,
            time: cluster.network.settings.time.clone(),
            site: cluster.network.settings.site.clone(),
            proxies: if runs_kubelet { proxies(cluster) } else { WebProxies::default() },
        },
        endpoint: cluster.endpoint.clone(),
        hosts: hosts(cluster, node),
        deadlines: cluster.deadlines,
        snapshots: if node.role == cluster.etcd_role() { snapshots(cluster) } else { Snapshots::default() },
        kubelet: if runs_kubelet { cluster.kubelet.clone() } else { KubeletSettings::default() },
        node: node.settings.clone(),
        host: if runs_kubelet {
            node.host.add_to(HostSettings {
                disks: node.disks.iter().map(|it| it.disk.clone()).collect(),
                ..cluster.host.clone()
            })
        } else {
            HostSettings::default()
        },
        setup: if node.role == RoleName::ControlPlane { cluster.setup.clone() } else { Setup::default() },
        registries: if runs_kubelet { registries(cluster) } else { Vec::new() },
        vrrp: vrrp(cluster, node),
        proxy: proxy(cluster, node),
        control_plane: (node.role == RoleName::ControlPlane).then(|| file::ControlPlane {
            joins: false,
            peers: addresses(cluster.with_role(RoleName::ControlPlane), node),
            settings: cluster.control_plane.clone(),
            arguments: Arguments {
                // With an external etcd, its members have these flags.
                etcd_args: if etcd.is_none() { cluster.arguments.etcd_args.clone() } else { BTreeMap::new() },
                ..cluster.arguments.clone()
            },
        }),
        etcd,
        token: None,
        token_expires: None,
        pki: file::Pki::of_ca(ca.clone()),
    }
    .with_lowest_version()
}

/// The entries of `node`'s /etc/hosts.
fn hosts(cluster: &Cluster, node: &Node) -> BTreeMap<DnsName, Ipv4Addr> {
    let entry = |node: &Node| Some((node.name.clone(), node.address.static_ip()?));
    match cluster.applied_hosts.clone() {
        Some(applied) => applied.into_iter().chain(entry(node)).collect(),
        None => cluster.nodes.iter().filter_map(entry).collect(),
    }
}

/// The addresses of all `nodes` but `node` itself.
fn addresses<'n>(nodes: impl Iterator<Item = &'n Node>, node: &Node) -> Vec<Ipv4Addr> {
    nodes.filter(|n| n.name != node.name).map(|n| n.address.ip()).collect()
}

fn snapshots(cluster: &Cluster) -> Snapshots {
    let mut snapshots = cluster.snapshots.clone();
    if let Some(bucket) = &mut snapshots.s3 {
        bucket.secret_key = Some(placeholder());
    }
    snapshots
}

fn proxies(cluster: &Cluster) -> WebProxies {
    let proxies = cluster.network.settings.proxies.clone();
    WebProxies { proxy_password: proxies.proxy_username.as_ref().map(|_| placeholder()), ..proxies }
}

fn registries(cluster: &Cluster) -> Vec<Registry> {
    let with_password = |registry: &Registry| {
        let password = registry.username.as_ref().map(|_| placeholder());
        Registry { password, ..registry.clone() }
    };
    cluster.registries.iter().map(with_password).collect()
}

/// Returns the VRRP settings of a node that may own the VIP. Priorities fall from 100 in the order of the file, so that
/// no two healthy nodes have the same one.
fn vrrp(cluster: &Cluster, node: &Node) -> Option<file::Vrrp> {
    let place = cluster.vip_holders().position(|holder| holder.name == node.name)?;
    Some(file::Vrrp {
        settings: cluster.vrrp,
        priority: 100_u8.saturating_sub(u8::try_from(place).unwrap_or(u8::MAX)).max(1),
        peers: addresses(cluster.vip_holders(), node),
        password: placeholder(),
    })
}

/// Returns the proxy settings of a node that may own the VIP.
fn proxy(cluster: &Cluster, node: &Node) -> Option<file::Proxy> {
    if cluster.endpoint.proxy == ProxyKind::None || !cluster.vip_holders().any(|h| h.name == node.name) {
        return None;
    }
    let servers: BTreeMap<_, _> =
        cluster.with_role(RoleName::ControlPlane).map(|n| (n.name.clone(), n.address.ip())).collect();
    Some(file::Proxy {
        servers,
        stats_port: ports::PROXY_STATS,
        stats_password: (cluster.endpoint.proxy == ProxyKind::Haproxy).then(placeholder),
    })
}

/// Returns the settings of an external etcd, for its members and for control plane nodes.
fn etcd(cluster: &Cluster, role: RoleName) -> Option<file::Etcd> {
    let members: BTreeMap<_, _> =
        cluster.with_role(RoleName::Etcd).map(|n| (n.name.clone(), n.address.ip())).collect();
    let concerned = matches!(role, RoleName::Etcd | RoleName::ControlPlane);
    (concerned && !members.is_empty()).then(|| file::Etcd {
        members,
        args: if role == RoleName::Etcd { cluster.arguments.etcd_args.clone() } else { BTreeMap::new() },
    })
}

/// Returns the certificates and keys for a role: all keys for a control plane node, and only etcd's for an etcd node.
fn pki(secrets: &Secrets, role: RoleName) -> file::Pki {
    let control_plane = role == RoleName::ControlPlane;
    let etcd = control_plane || role == RoleName::Etcd;
    let Trusted { ca, front_proxy_ca, etcd_ca, sa_public } = secrets.trusted();
    let key = |key: &PrivateKey| control_plane.then(|| key.clone());
    file::Pki {
        ca: secrets.ca.certificate.clone(),
        ca_key: key(&secrets.ca.key),
        front_proxy_ca: control_plane.then(|| secrets.front_proxy_ca.certificate.clone()),
        front_proxy_ca_key: key(&secrets.front_proxy_ca.key),
        etcd_ca: etcd.then(|| secrets.etcd_ca.certificate.clone()),
        etcd_ca_key: etcd.then(|| secrets.etcd_ca.key.clone()),
        sa_public: control_plane.then(|| secrets.service_account.public.clone()),
        sa_key: key(&secrets.service_account.key),
        ca_chain: secrets.ca_chain(),
        trusted: Trusted {
            ca,
            front_proxy_ca: front_proxy_ca.filter(|_| control_plane),
            etcd_ca: etcd_ca.filter(|_| etcd),
            sa_public: sa_public.filter(|_| control_plane),
        },
    }
}

/// Renders the administrator's kubeconfig and the credential for the node API.
pub fn access_files(cluster: &Cluster, secrets: &Secrets) -> Result<Vec<Output>, RenderError> {
    let texts = [
        (KUBECONFIG, Some(kubeconfig(cluster, secrets))),
        (CREDENTIAL, node_api::admin_credential(secrets)?),
    ];
    Ok(texts
        .into_iter()
        .filter_map(|(path, text)| {
            Some(Output { path: path.into(), bytes: text?.expose().as_bytes().to_vec() })
        })
        .collect())
}

/// Whether a render for all nodes, or for the node `only`, includes this one. An adopted cluster gets one seed at a time,
/// because a new VM must not boot while its old machine has the same address.
pub fn gets_seed(cluster: &Cluster, node: &Node, only: Option<&str>) -> bool {
    only.map_or(!cluster.adopted, |name| node.name.as_str() == name)
}

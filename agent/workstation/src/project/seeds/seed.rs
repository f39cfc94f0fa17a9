//! What cloud-init reads at first boot (NoCloud): pure text, and the disk that carries it.
//!
//! The instance id contains a digest of the whole seed, because cloud-init runs `write_files` only for a new id. A
//! node with an unchanged seed therefore does nothing, and a node with a new seed takes the new role file at its next
//! boot. After `kindling apply` has changed a node, only a rescue seed changes its settings.

use std::io::{self, Cursor, Write as _};

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fatfs::{Date, DateTime, FileSystem, FormatVolumeOptions, FsOptions, Time, TimeProvider};

use crate::project::cluster_file::{Card, Cluster, Node, Route};
use model::config::RESCUE_MARKER;
use model::node_api::config::Config;
use model::paths::{NODE_API_FILE, ROLE_FILE};
use model::render::{Map, document_of};
use model::role::file::RoleFile;
use model::role::types::Secret;
use model::user_data::MERGE_BEFORE;

/// The texts of one node's seed. The role file and the user-data hold secrets.
#[derive(Debug, Clone)]
pub struct Seed {
    pub role: Secret,
    pub user_data: Secret,
    /// The ID in `meta_data`. cloud-init treats a node with a changed ID as a new instance.
    pub instance_id: String,
    pub meta_data: String,
    pub network_config: String,
}

impl Seed {
    pub fn new(cluster: &Cluster, node: &Node, role: &RoleFile, node_api: Option<&Config>) -> Self {
        let role = Secret::new(role.to_toml());
        let user_data = user_data(node, &role, node_api);
        let network_config = network_config(cluster, node);
        // The merge rule changes nothing on a running node, so a seed from a release without it keeps its ID.
        let settings =
            user_data.expose().strip_suffix(&merge_rule()).expect("the user-data ends with this rule");
        let instance_id = instance_id(cluster, node, &[settings, &network_config]);
        let meta_data = document_of(
            Map::new().with("instance-id", instance_id.as_str()).with("local-hostname", node.name.as_str()),
        );
        Self { role, user_data, instance_id, meta_data, network_config }
    }

    /// The bytes of a raw disk with the label CIDATA and the three files of NoCloud in its root.
    pub fn disk(&self) -> io::Result<Vec<u8>> {
        let files = [
            ("meta-data", self.meta_data.as_str()),
            ("network-config", &self.network_config),
            ("user-data", self.user_data.expose()),
        ];
        let texts: Vec<&str> = files.iter().map(|(_, text)| *text).collect();
        let id = digest_of(&texts);
        disk(&files, u32::from_be_bytes([id[0], id[1], id[2], id[3]]))
    }
}

/// The cloud-config that writes the role file and the node API's file.
/// It creates no users and disables SSH: a node is not administered by hand.
pub fn user_data(node: &Node, role: &Secret, node_api: Option<&Config>) -> Secret {
    // In base64 no text of the cluster file can end the value that it is in.
    let file = |path: &str, content: &Secret| {
        Map::new()
            .with("path", path)
            .with("owner", "root:root")
            .with("permissions", "0600")
            .with("encoding", "b64")
            .with("content", STANDARD.encode(content.expose()))
    };
    let mut files = vec![file(ROLE_FILE, role)];
    files.extend(node_api.map(|config| file(NODE_API_FILE, &config.to_toml())));
    let mut names = Map::new().with("hostname", node.name.short());
    if node.name.short() != node.name.as_str() {
        // Otherwise cloud-init would set the short name at each boot, and the agent the Node's name again.
        names = names.with("fqdn", node.name.as_str()).with("prefer_fqdn_over_hostname", true);
    }
    let text = document_of(
        names
            .with("preserve_hostname", false)
            .with("manage_etc_hosts", false)
            // Only root without a login, and no default user; old schemas refuse an empty list.
            .with("users", vec![Map::new().with("name", "root").with("lock_passwd", true)])
            .with("disable_root", true)
            .with("ssh_pwauth", false)
            .with("allow_public_ssh_keys", false)
            .with("write_files", files),
    );
    Secret::new(format!(
        "#cloud-config\n# Written by `kindling render`. It holds secrets: keep it 0600.\n{text}{}",
        merge_rule()
    ))
}

/// Keeps the files and users of a site's earlier parts. The seed's files come first, because cloud-init stops at the
/// first file that it cannot write.
fn merge_rule() -> String {
    document_of(Map::new().with("merge_how", MERGE_BEFORE))
}

/// The id of a seed whose other texts are `texts`.
fn instance_id(cluster: &Cluster, node: &Node, texts: &[&str]) -> String {
    let mut id = model::digest::hex(&digest_of(texts)[..8]);
    id.extend(cluster.rescue.map(|time| format!("{RESCUE_MARKER}{time}")));
    format!("{}-{}-{id}", cluster.name, node.name)
}

fn digest_of(texts: &[&str]) -> Vec<u8> {
    let mut all = Vec::new();
    for text in texts {
        // Each text with its length, so that different lists never have the same bytes.
        all.extend_from_slice(&(text.len() as u64).to_be_bytes());
        all.extend_from_slice(text.as_bytes());
    }
    digest(&SHA256, &all).as_ref().to_vec()
}

/// The network configuration, version 2, without the key `network:`, which old versions of cloud-init refuse here. The
/// default route is 0.0.0.0/0, because cloud-init's networkd renderer refuses the word `default`.
pub fn network_config(cluster: &Cluster, node: &Node) -> String {
    let (settings, subnet) = (&cluster.network.settings, cluster.network.subnet_of(node));
    let (name, card) = match &settings.interface {
        Some(name) => (name.as_str(), Map::new()),
        None => ("node", Map::new().with("match", Map::new().with("macaddress", node.mac.to_string()))),
    };
    let ipv4 =
        node.address.static_ip().map(|_| (node.address.to_string(), "0.0.0.0/0", subnet.gateway.to_string()));
    let ipv6 = node
        .address6
        .zip(subnet.gateway6)
        .map(|(address, via)| (address.to_string(), "::/0", via.to_string()));
    let (addresses, mut routes): (Vec<_>, Vec<_>) = ipv4
        .into_iter()
        .chain(ipv6)
        .map(|(address, to, via)| (address, Map::new().with("to", to).with("via", via)))
        .unzip();
    routes.extend(subnet.routes.iter().map(route));
    let card = card
        .with("dhcp4", node.address.is_dhcp())
        .with("dhcp6", false)
        // flannel could choose an address from SLAAC for its tunnel.
        .with_some("accept-ra", node.address6.map(|_| false))
        .with_some("addresses", texts(&addresses))
        .with_some("routes", (!routes.is_empty()).then_some(routes));
    let servers = texts(&settings.dns).map(|servers| ("addresses", servers));
    let domains = texts(&settings.search).map(|domains| ("search", domains));
    let names = servers
        .into_iter()
        .chain(domains)
        .fold(None, |names: Option<Map>, (key, list)| Some(names.unwrap_or_default().with(key, list)));
    let card = card.with_some("nameservers", names).with_some("mtu", settings.mtu.map(u64::from));
    let cards = node.cards.iter().fold(Map::new().with_any(name, card), |cards, card| {
        let (name, card) = further(card);
        cards.with(&name, card)
    });
    document_of(Map::new().with("version", 2).with("ethernets", cards))
}

/// Configures an additional NIC, which has no default route and never delays a boot. cloud-init applies
/// `dhcp4-overrides` only under the NIC's actual name, which the image's 70-kindling.link sets.
fn further(card: &Card) -> (String, Map) {
    let name = format!("enx{}", card.mac.to_string().replace(':', ""));
    let same = Map::new()
        .with("match", Map::new().with("macaddress", card.mac.to_string()))
        .with("optional", true)
        .with("dhcp6", false)
        .with("dhcp4", card.address.is_none())
        .with_some("mtu", card.keys.mtu.map(u64::from))
        .with_some(
            "routes",
            Some(Vec::from_iter(card.keys.routes.iter().map(route))).filter(|it| !it.is_empty()),
        );
    let card = match card.address {
        Some(address) => same.with("addresses", vec![address.to_string()]),
        None => same.with("dhcp4-overrides", Map::new().with("use-routes", false).with("use-dns", false)),
    };
    (name, card)
}

fn route(route: &Route) -> Map {
    Map::new().with("to", route.to.to_string()).with("via", route.via.to_string())
}

/// The texts of a list that is not empty.
fn texts(list: &[impl ToString]) -> Option<Vec<String>> {
    (!list.is_empty()).then(|| list.iter().map(ToString::to_string).collect())
}

/// FAT's earliest time, for every file: a seed must not depend on the clock.
#[derive(Debug)]
struct Epoch;

impl TimeProvider for Epoch {
    fn get_current_date(&self) -> Date {
        Date { year: 1980, month: 1, day: 1 }
    }
    fn get_current_date_time(&self) -> DateTime {
        DateTime { date: self.get_current_date(), time: Time { hour: 0, min: 0, sec: 0, millis: 0 } }
    }
}

static EPOCH: Epoch = Epoch;

const LABEL: [u8; 11] = *b"CIDATA     ";
const MIB: usize = 1 << 20;

/// Builds a FAT volume with these files. Unlike ISO 9660, FAT needs no external tool, and every kernel that mounts an
/// EFI system partition supports it.
fn disk(files: &[(&str, &str)], volume_id: u32) -> io::Result<Vec<u8>> {
    let content: usize = files.iter().map(|(_, text)| text.len()).sum();
    // Whole MiB, with space for the FATs, the root directory and partly filled clusters.
    let mut image = vec![0; (content + MIB / 8).div_ceil(MIB) * MIB];
    let options = FormatVolumeOptions::new().volume_label(LABEL).volume_id(volume_id);
    fatfs::format_volume(Cursor::new(&mut image[..]), options)?;
    let volume = FileSystem::new(Cursor::new(&mut image[..]), FsOptions::new().time_provider(&EPOCH))?;
    for (name, text) in files {
        let mut file = volume.root_dir().create_file(name)?;
        file.write_all(text.as_bytes())?;
        file.flush()?;
    }
    volume.unmount()?;
    Ok(image)
}

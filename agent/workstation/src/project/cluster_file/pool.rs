//! `[pools]`: groups of equal workers, which expand into ordinary nodes.
//!
//! A node's name and addresses depend only on its number, so a change of `count` affects no other node.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::cards::{CardDraft, CardKeys};
use super::content::Reading;
use super::disks::DataDisk;
use super::host_keys::HostKeys;
use super::node::{NodeDraft, with_kubelet_types};
use super::place::Place;
use super::placement::OwnSize;
use model::role::shared::NodeSettings;
use model::role::types::{ClusterName, KubernetesVersion, RoleName, Subnet};
use model::text::input::Section;

/// The limit that Kubernetes supports for a whole cluster.
const MAX_COUNT: u32 = 5000;
/// Leaves room for the largest number in a node name of 63 characters.
const MAX_NAME_BYTES: usize = 58;
const RANGE: &str = r"^[0-9.]+-[0-9.]+/[0-9]+$";

/// A pool of workers that share all settings.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields, transform = with_kubelet_types, example = json!({ "count": 3, "addresses": "10.0.0.50-10.0.0.69/24" }))]
pub struct Pool {
    /// The number of workers. They are named NAME-1, NAME-2 and so on. Before you lower it, run `kindling node remove` for
    /// the workers with the highest numbers.
    #[schemars(required, range(max = MAX_COUNT), example = 3)]
    count: Option<u32>,

    /// The range of IPv4 addresses with the subnet prefix length, or `"dhcp"`. Worker 1 gets the first address.
    #[schemars(required, with = "String", regex(pattern = r"^dhcp$|^[0-9.]+-[0-9.]+/[0-9]+$"), example = &"10.0.0.50-10.0.0.69/24")]
    addresses: Option<Addresses>,

    /// The range of IPv6 addresses with the subnet prefix length. It is required in a dual-stack cluster.
    #[schemars(with = "Option<String>", regex(pattern = r"^[0-9A-Fa-f:]+-[0-9A-Fa-f:]+/[0-9]+$"), example = &"fd00::50-fd00::69/64", extend("x-default" = "none"))]
    addresses6: Option<Addresses>,

    /// The subnet of a pool with `addresses = "dhcp"`: the `cidr` of a table in `[[network.subnets]]`.
    #[schemars(example = &"10.0.1.0/24", extend("x-default" = "the main subnet", "x-whole-example" = format!("[pools]\nlarge = {{ count = 1, addresses = \"dhcp\", subnet = \"10.0.1.0/24\" }}\n\n{}", super::subnets::DHCP_EXAMPLE)))]
    subnet: Option<Subnet>,

    /// The numbers up to `count` that have no worker. Use it to retire one worker, or to describe it in `[nodes]` with
    /// other settings.
    #[schemars(with = "Option<Vec<u32>>", example = [2], extend("default" = []))]
    omit: BTreeSet<u32>,

    #[schemars(flatten)]
    size: OwnSize,

    #[schemars(flatten)]
    place: Place,

    /// Additional network interfaces of each worker.
    #[schemars(default, example = json!([{ "link": "storage", "addresses": "10.1.0.50-10.1.0.69/24" }]))]
    cards: Vec<PoolCard>,

    /// Data disks of each worker.
    #[schemars(default, example = json!([{ "serial": "data1", "mount": format!("{}/data", model::paths::MOUNTS), "size_gb": 100 }]))]
    disks: Vec<DataDisk>,

    #[schemars(flatten)]
    host: HostKeys,

    #[schemars(flatten)]
    settings: NodeSettings,
}

/// An additional network interface of each worker in a pool.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields, extend("required" = ["link"]))]
struct PoolCard {
    /// The range of IPv4 addresses with the subnet prefix length. Worker 1 gets the first address.
    #[schemars(with = "Option<String>", regex(pattern = RANGE), example = &"10.1.0.50-10.1.0.69/24", extend(
        "x-default" = "assigned by DHCP, ignoring DHCP routes and DNS servers"
    ))]
    addresses: Option<Addresses>,

    #[schemars(flatten)]
    keys: CardKeys,
}

#[derive(Debug, Clone, Copy, PartialEq, Deserialize)]
#[serde(try_from = "String")]
enum Addresses {
    Dhcp,
    Range { first: IpAddr, last: IpAddr, prefix: u8 },
}

impl TryFrom<String> for Addresses {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let range =
            || {
                let (range, prefix) = text.split_once('/')?;
                let (first, last) = range.split_once('-')?;
                let (first, last) = (first.parse().ok()?, last.parse().ok()?);
                let prefix = prefix.parse().ok()?;
                (first <= last && ipnet::IpNet::new(first, prefix).ok()?.contains(&last))
                    .then_some(Self::Range { first, last, prefix })
            };
        let parsed = if text == "dhcp" { Some(Self::Dhcp) } else { range() };
        parsed.ok_or_else(|| {
            format!("`{text}` is not an ascending range within one subnet, with its prefix length")
        })
    }
}

impl Addresses {
    /// Returns the address of the worker with this number, or `None` if the range has none.
    fn of<T: FromStr>(self, number: u32) -> Option<T> {
        let Self::Range { first, last, prefix } = self else { return None };
        let address = match first {
            IpAddr::V4(it) => IpAddr::from(Ipv4Addr::from(u32::from(it).checked_add(number - 1)?)),
            IpAddr::V6(it) => Ipv6Addr::from(u128::from(it).checked_add(u128::from(number) - 1)?).into(),
        };
        format!("{address}/{prefix}").parse().ok().filter(|_| address <= last)
    }

    /// Reports a range that lacks an address of type `T` for one of `count` workers.
    fn check<T: FromStr>(self, s: &Section<'_, '_>, key: &str, count: u32, example: &str) -> Option<Self> {
        let Some(number) = (1..=count).find(|number| self.of::<T>(*number).is_none()) else {
            return Some(self);
        };
        let remedy = match number {
            1 => format!("specify a range of host addresses, such as {example}"),
            _ => format!("raise the last address of the range, or set `count` to {}", number - 1),
        };
        s.error(key, format!("the range has no usable address for worker {number}"), remedy);
        None
    }
}

impl Pool {
    fn read(mut s: Section<'_, '_>, version: Option<KubernetesVersion>, reading: Reading<'_>) -> Self {
        use model::role::types::{HostAddress, HostAddress6};
        const COUNT: &str = "specify the number of workers, from 0 to 5000";
        const IPV4: &str = "10.0.0.50-10.0.0.69/24";
        const IPV6: &str = "fd00::50-fd00::69/64";
        let remedy = |example: &str| {
            format!("specify the first and the last address with the prefix length, such as {example}")
        };
        let mut count: Option<u32> = s.required("count", COUNT);
        if count.take_if(|it| *it > MAX_COUNT).is_some() {
            s.error("count", format!("a pool can have at most {MAX_COUNT} workers"), COUNT);
        }
        let workers = count.unwrap_or(0);
        let ipv4 = |s: &Section<'_, '_>, addresses: Option<Addresses>| match addresses? {
            Addresses::Dhcp => addresses,
            range => range.check::<HostAddress>(s, "addresses", workers, IPV4),
        };
        let (addresses, addresses6) =
            (s.required("addresses", &remedy(IPV4)), s.optional::<Addresses>("addresses6", &remedy(IPV6)));
        let card = |mut s: Section<'_, '_>| {
            if !s.has("link") {
                s.required::<String>("link", "specify a port group, a bridge or a libvirt network");
            }
            let (addresses, keys) = (s.optional("addresses", &remedy(IPV4)), CardKeys::read(&mut s));
            s.finish();
            PoolCard { addresses: ipv4(&s, addresses), keys }
        };
        let pool = Self {
            count,
            addresses: ipv4(&s, addresses),
            addresses6: addresses6.and_then(|it| it.check::<HostAddress6>(&s, "addresses6", workers, IPV6)),
            subnet: s.optional("subnet", "specify the `cidr` of a table in [[network.subnets]]"),
            omit: s.optional("omit", "specify a list of numbers, such as [2]").unwrap_or_default(),
            size: OwnSize::read(&mut s),
            place: Place::read(&mut s),
            cards: s.sections("cards").into_iter().map(card).collect(),
            disks: DataDisk::read_all(&mut s),
            host: HostKeys::read(&mut s, reading),
            settings: NodeSettings::read(&mut s, None, Some(RoleName::Worker), version),
        };
        if pool.settings.labels.contains_key("kubernetes.io/hostname") {
            s.error(
                "labels",
                "kubernetes.io/hostname differs between the workers",
                "remove this label; the kubelet sets it automatically",
            );
        }
        s.finish();
        pool
    }

    fn worker(&self, pool: &ClusterName, number: u32) -> Option<NodeDraft> {
        let card = |it: &PoolCard| CardDraft {
            mac: None,
            address: it.addresses.and_then(|range| range.of(number)),
            keys: it.keys.clone(),
        };
        Some(NodeDraft {
            name: format!("{pool}-{number}").parse().ok()?,
            pool: Some(pool.to_string()),
            role: Some(RoleName::Worker),
            address: self.addresses.and_then(|range| range.of(number)),
            dhcp: self.addresses == Some(Addresses::Dhcp),
            subnet: self.subnet,
            address6: self.addresses6.and_then(|range| range.of(number)),
            mac: None,
            size: self.size,
            place: self.place.clone(),
            cards: self.cards.iter().map(card).collect(),
            disks: self.disks.clone(),
            host: self.host.clone(),
            settings: self.settings.clone(),
        })
    }
}

/// Reads `[pools]`, and returns the workers of all pools.
pub fn read(
    mut s: Section<'_, '_>,
    version: Option<KubernetesVersion>,
    reading: Reading<'_>,
) -> Vec<NodeDraft> {
    let mut workers = Vec::new();
    for key in s.keys() {
        // Both kinds of name are DNS labels.
        let name = key.parse::<ClusterName>().ok().filter(|_| key.len() <= MAX_NAME_BYTES);
        if name.is_none() {
            s.error(
                &key,
                "is not a valid pool name",
                format!("use at most {MAX_NAME_BYTES} lower-case letters, digits and `-`"),
            );
        }
        let pool = s.section(&key).map(|section| Pool::read(section, version, reading));
        let Some((name, pool)) = name.zip(pool) else { continue };
        let numbers = (1..=pool.count.unwrap_or(0)).filter(|number| !pool.omit.contains(number));
        workers.extend(numbers.filter_map(|number| pool.worker(&name, number)));
    }
    workers
}

//! The `[metallb]` table, and the manifest of its address pool.

use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde_json::json;

use super::content::RESERVED_PREFIX;
use model::render::document_of;
use model::role::manifest::{Manifest, Mode};
use model::role::types::AddressRange;
use model::text::input::Section;

/// Settings for the "metallb" add-on, which assigns addresses to LoadBalancer Services and announces them with ARP.
#[derive(Debug, JsonSchema)]
#[schemars(deny_unknown_fields, extend("x-source" = "https://metallb.io/concepts/layer2/"))]
pub struct Metallb {
    /// The unused addresses for Services. Each entry is a range, a CIDR or one address, in the subnet of a node's
    /// network interface.
    #[schemars(with = "Vec<String>", length(min = 1), example = ["10.0.0.200-10.0.0.220"])]
    pub addresses: Vec<RangeInclusive<Ipv4Addr>>,
}

impl Metallb {
    pub fn read(mut s: Section<'_, '_>) -> Self {
        const REMEDY: &str =
            "use a list of ascending ranges or CIDRs, such as [\"10.0.0.200-10.0.0.220\", \"10.0.0.224/28\"]";
        let texts: Option<Vec<String>> = s.required("addresses", REMEDY);
        s.finish();
        if texts.as_ref().is_some_and(Vec::is_empty) {
            s.error("addresses", "the list is empty", REMEDY);
        }
        let mut addresses = Vec::new();
        for text in texts.iter().flatten() {
            match parse_range(text) {
                Some(range) => addresses.push(range),
                None => {
                    s.error("addresses", format!("`{text}` is not a valid range of IPv4 addresses"), REMEDY)
                }
            }
        }
        Self { addresses }
    }

    pub fn manifest(&self) -> Manifest {
        let object = |kind: &str, spec| {
            document_of(json!({ "apiVersion": "metallb.io/v1beta1", "kind": kind, "spec": spec,
                "metadata": { "name": "kindling", "namespace": "metallb-system" } }))
        };
        let pool =
            object("IPAddressPool", json!({ "addresses": Vec::from_iter(self.addresses.iter().map(show)) }));
        let advertisement = object("L2Advertisement", json!({ "ipAddressPools": ["kindling"] }));
        let name = format!("{RESERVED_PREFIX}metallb").parse().expect("the name is valid");
        Manifest::new(name, Mode::Sync, &format!("{pool}---\n{advertisement}"))
    }
}

pub fn show(range: &RangeInclusive<Ipv4Addr>) -> String {
    format!("{}-{}", range.start(), range.end())
}

fn parse_range(text: &str) -> Option<RangeInclusive<Ipv4Addr>> {
    if let Ok(net) = text.parse::<Ipv4Net>() {
        return (net.addr() == net.network()).then(|| net.network()..=net.broadcast());
    }
    text.trim().parse().ok().map(|AddressRange { first, last }| first..=last)
}

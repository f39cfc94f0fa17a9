//! The IPv6 values of a dual-stack cluster.

use std::fmt;
use std::net::Ipv6Addr;
use std::str::FromStr;

use ipnet::Ipv6Net;

use super::{InvalidValue, string_type};

/// Whether the address is global unicast (2000::/3) or unique local (fc00::/7).
fn is_routable(address: Ipv6Addr) -> bool {
    address.segments()[0] >> 13 == 1 || address.is_unique_local()
}

fn parse_routable(text: &str, expected: &str) -> Result<Ipv6Net, InvalidValue> {
    let net: Ipv6Net = text.parse().map_err(|_| InvalidValue::new(format!("`{text}` is not {expected}")))?;
    if is_routable(net.addr()) {
        return Ok(net);
    }
    Err(InvalidValue::new(format!(
        "`{text}` is not supported: only global (2000::/3) and unique local (fc00::/7) IPv6 addresses are"
    )))
}

/// A node's IPv6 address with its prefix length, such as `fd00::11/64`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HostAddress6(Ipv6Net);

impl HostAddress6 {
    pub fn ip(&self) -> Ipv6Addr {
        self.0.addr()
    }

    pub fn subnet(&self) -> Ipv6Net {
        self.0.trunc()
    }
}

impl FromStr for HostAddress6 {
    type Err = InvalidValue;
    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        if ["auto", "slaac", "dhcp", "dhcp6", "dhcpv6"].contains(&text.to_ascii_lowercase().as_str()) {
            return Err(InvalidValue::new("IPv6 addresses from SLAAC or DHCPv6 are not supported"));
        }
        let net = parse_routable(text, "an IPv6 address with a prefix length, such as fd00::11/64")?;
        if net.prefix_len() < 127 && net.addr() == net.network() {
            return Err(InvalidValue::new(format!(
                "`{text}` is the anycast address of the subnet's routers"
            )));
        }
        Ok(Self(net))
    }
}

impl fmt::Display for HostAddress6 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
string_type!(HostAddress6, "IPv6 address with a prefix length", r"^[0-9A-Fa-f]+:[0-9A-Fa-f:.]+/\d{1,3}$");

/// An IPv6 network without host bits, such as `fd00:10:244::/56`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Subnet6(Ipv6Net);

impl Subnet6 {
    pub fn net(&self) -> Ipv6Net {
        self.0
    }

    pub fn overlaps(&self, other: Ipv6Net) -> bool {
        self.0.contains(&other) || other.contains(&self.0)
    }
}

impl FromStr for Subnet6 {
    type Err = InvalidValue;
    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let net = parse_routable(text, "an IPv6 network in CIDR notation")?;
        if net != net.trunc() {
            return Err(InvalidValue::new(format!(
                "`{text}` has host bits set: the network is {}",
                net.trunc()
            )));
        }
        Ok(Self(net))
    }
}

impl fmt::Display for Subnet6 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
string_type!(Subnet6, "IPv6 network", r"^[0-9A-Fa-f]+:[0-9A-Fa-f:.]+/\d{1,3}$");

//! The addresses of nodes that may use DHCP.

use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use ipnet::{Ipv4AddrRange, Ipv4Net};

#[cfg(feature = "schema")]
use super::addresses::{ADDRESS, PREFIX};
use super::{HostAddress, InvalidValue, Subnet, string_type};

/// How a node gets its IPv4 address: `10.0.0.11/24`, or `dhcp:10.0.0.0/24` for a lease in that subnet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeAddress {
    Static(HostAddress),
    /// Only for a worker.
    Dhcp(Subnet),
}

impl NodeAddress {
    pub fn static_ip(&self) -> Option<Ipv4Addr> {
        match self {
            Self::Static(address) => Some(address.ip()),
            Self::Dhcp(_) => None,
        }
    }

    /// Returns 0.0.0.0 for DHCP. Use [`Self::static_ip`] if the node may be a worker.
    pub fn ip(&self) -> Ipv4Addr {
        self.static_ip().unwrap_or(Ipv4Addr::UNSPECIFIED)
    }

    pub fn is_dhcp(&self) -> bool {
        matches!(self, Self::Dhcp(_))
    }

    pub fn subnet(&self) -> Ipv4Net {
        match self {
            Self::Static(address) => address.subnet(),
            Self::Dhcp(subnet) => subnet.net(),
        }
    }

    /// Returns the address without its prefix length, or `dhcp`.
    pub fn label(&self) -> String {
        self.static_ip().map_or("dhcp".into(), |address| address.to_string())
    }
}

impl FromStr for NodeAddress {
    type Err = InvalidValue;
    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        match text.strip_prefix("dhcp:") {
            Some(subnet) => subnet.parse().map(Self::Dhcp),
            None => text.parse().map(Self::Static),
        }
    }
}

impl fmt::Display for NodeAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Static(address) => address.fmt(f),
            Self::Dhcp(subnet) => write!(f, "dhcp:{subnet}"),
        }
    }
}
string_type!(
    NodeAddress,
    "IPv4 address with a prefix length, or dhcp:SUBNET",
    format!("^(dhcp:)?{ADDRESS}{PREFIX}$")
);

/// One IPv4 address, or an ascending range such as `10.0.0.100-10.0.0.199`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AddressRange {
    pub first: Ipv4Addr,
    pub last: Ipv4Addr,
}

impl AddressRange {
    pub fn contains(&self, address: Ipv4Addr) -> bool {
        (self.first..=self.last).contains(&address)
    }

    pub fn addresses(&self) -> Ipv4AddrRange {
        Ipv4AddrRange::new(self.first, self.last)
    }
}

impl From<Ipv4Addr> for AddressRange {
    fn from(address: Ipv4Addr) -> Self {
        Self { first: address, last: address }
    }
}

impl FromStr for AddressRange {
    type Err = InvalidValue;
    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        match (first.trim_end().parse(), last.trim_start().parse()) {
            (Ok(first), Ok(last)) if first <= last => Ok(Self { first, last }),
            _ => Err(InvalidValue::new(format!("`{text}` is not an ascending range of IPv4 addresses"))),
        }
    }
}

impl fmt::Display for AddressRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { first, last } = self;
        if first == last { first.fmt(f) } else { write!(f, "{first}-{last}") }
    }
}
string_type!(AddressRange, "range of IPv4 addresses", format!("^{ADDRESS}( *- *{ADDRESS})?$"));

/// The addresses that a kubelet's serving certificate must have, such as `10.0.0.100-10.0.0.199,fd00::21`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KubeletAddresses {
    /// The certificate has exactly one address from this range.
    pub ipv4: AddressRange,
    pub ipv6: Option<Ipv6Addr>,
}

impl KubeletAddresses {
    pub fn is_single(&self) -> bool {
        self.ipv4.first == self.ipv4.last && self.ipv6.is_none()
    }
}

impl FromStr for KubeletAddresses {
    type Err = InvalidValue;
    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let Some((ipv4, ipv6)) = text.split_once(',') else {
            return Ok(Self { ipv4: text.parse()?, ipv6: None });
        };
        let ipv6 = ipv6.parse().map_err(|_| InvalidValue::new(format!("`{ipv6}` is not an IPv6 address")))?;
        Ok(Self { ipv4: ipv4.parse()?, ipv6: Some(ipv6) })
    }
}

impl fmt::Display for KubeletAddresses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.ipv4.fmt(f)?;
        self.ipv6.map_or(Ok(()), |address| write!(f, ",{address}"))
    }
}
string_type!(
    KubeletAddresses,
    "IPv4 address or range, with an optional IPv6 address",
    "^[0-9.-]+(,[0-9a-f:]+)?$"
);

//! Addresses of hosts, networks and network cards, and the identifier of a virtual router.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;
use std::str::FromStr;

use ipnet::Ipv4Net;
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::names::DnsName;
#[cfg(feature = "schema")]
use super::names::LABEL;
#[cfg(feature = "schema")]
use super::schema_type;
use super::{InvalidValue, string_type};

#[cfg(feature = "schema")]
pub(super) const ADDRESS: &str = r"((25[0-5]|2[0-4]\d|1?\d?\d)\.){3}(25[0-5]|2[0-4]\d|1?\d?\d)";
#[cfg(feature = "schema")]
pub(super) const PREFIX: &str = r"/(3[0-2]|[12]?\d)";

/// An IPv4 address while a file is read: the error quotes the wrong text, which the standard library's does not.
#[derive(Debug, Clone, Copy)]
pub struct Ipv4(pub Ipv4Addr);

impl Ipv4 {
    pub fn list(read: Vec<Self>) -> Vec<Ipv4Addr> {
        read.into_iter().map(|Self(address)| address).collect()
    }

    pub fn by_name(read: BTreeMap<DnsName, Self>) -> BTreeMap<DnsName, Ipv4Addr> {
        read.into_iter().map(|(name, Self(address))| (name, address)).collect()
    }
}

impl<'de> Deserialize<'de> for Ipv4 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // Parsed inside the visitor, so that an error in a list has the place of its element.
        deserializer.deserialize_str(Ipv4Text)
    }
}

struct Ipv4Text;

impl Visitor<'_> for Ipv4Text {
    type Value = Ipv4;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("IPv4 address")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Ipv4, E> {
        text.parse().map(Ipv4).map_err(|_| E::custom(format!("`{text}` is not an IPv4 address")))
    }
}

/// A DNS name or an IPv4 address, as the host part of an endpoint, an NTP server or a registry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HostOrAddress {
    Name(DnsName),
    Address(Ipv4Addr),
}

impl FromStr for HostOrAddress {
    type Err = InvalidValue;
    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        if let Ok(address) = text.parse() {
            return Ok(Self::Address(address));
        }
        text.parse()
            .map(Self::Name)
            .map_err(|_| InvalidValue::new(format!("`{text}` is neither a host name nor an IPv4 address")))
    }
}

impl fmt::Display for HostOrAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(name) => name.fmt(f),
            Self::Address(address) => address.fmt(f),
        }
    }
}
string_type!(HostOrAddress, "DNS name or IPv4 address", most 253, format!(r"^{LABEL}(\.{LABEL})*$"));

/// A machine's address with its prefix, `10.0.0.101/24`: neither the subnet's own nor its broadcast address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HostAddress(Ipv4Net);

impl HostAddress {
    pub fn ip(&self) -> Ipv4Addr {
        self.0.addr()
    }
    pub fn prefix(&self) -> u8 {
        self.0.prefix_len()
    }
    pub fn subnet(&self) -> Ipv4Net {
        self.0.trunc()
    }
}

impl FromStr for HostAddress {
    type Err = InvalidValue;
    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let net: Ipv4Net = text.parse().map_err(|_| {
            InvalidValue::new(format!(
                "`{text}` is not an IPv4 address with a prefix length, such as 10.0.0.101/24"
            ))
        })?;
        if net.prefix_len() < 31 && (net.addr() == net.network() || net.addr() == net.broadcast()) {
            return Err(InvalidValue::new(format!("`{text}` is the subnet's network or broadcast address")));
        }
        if !is_unicast(net.addr()) {
            return Err(InvalidValue::new(format!("`{text}` is not a usable unicast address")));
        }
        Ok(Self(net))
    }
}

impl fmt::Display for HostAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
string_type!(HostAddress, "IPv4 address with a prefix length", format!("^{ADDRESS}{PREFIX}$"));

pub fn is_unicast(ip: Ipv4Addr) -> bool {
    !(ip.is_unspecified() || ip.is_loopback() || ip.is_link_local() || ip.is_multicast() || ip.is_broadcast())
}

/// A network, `10.244.0.0/16`, without host bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Subnet(Ipv4Net);

impl Subnet {
    pub fn net(&self) -> Ipv4Net {
        self.0
    }
    pub fn overlaps(&self, other: Ipv4Net) -> bool {
        self.0.contains(&other.network()) || other.contains(&self.0.network())
    }
}

impl From<Ipv4Net> for Subnet {
    fn from(net: Ipv4Net) -> Self {
        Self(net.trunc())
    }
}

impl FromStr for Subnet {
    type Err = InvalidValue;
    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let net: Ipv4Net = text.parse().map_err(|_| {
            InvalidValue::new(format!(
                "`{text}` is not an IPv4 network in CIDR notation, such as 10.244.0.0/16"
            ))
        })?;
        if net != net.trunc() {
            return Err(InvalidValue::new(format!(
                "`{text}` has host bits set: the network is {}",
                net.trunc()
            )));
        }
        Ok(Self(net))
    }
}

impl fmt::Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
string_type!(Subnet, "IPv4 network", format!("^{ADDRESS}{PREFIX}$"));

/// A unicast MAC address, written in lower case with colons.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MacAddress(pub [u8; 6]);

impl FromStr for MacAddress {
    type Err = InvalidValue;
    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let bad = || InvalidValue::new(format!("`{text}` is not a MAC address, such as 52:54:00:12:34:56"));
        let parts: Vec<&str> = text.split([':', '-']).collect();
        let mut bytes = [0; 6];
        if parts.len() != 6 {
            return Err(bad());
        }
        for (byte, part) in bytes.iter_mut().zip(parts) {
            if part.len() != 2 {
                return Err(bad());
            }
            *byte = u8::from_str_radix(part, 16).map_err(|_| bad())?;
        }
        if bytes[0] & 1 == 1 || bytes == [0; 6] {
            return Err(InvalidValue::new(format!(
                "`{text}` is a multicast or all-zero MAC address, which a network interface cannot use"
            )));
        }
        Ok(Self(bytes))
    }
}

impl fmt::Display for MacAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b, c, d, e, g] = self.0;
        write!(f, "{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}:{g:02x}")
    }
}
// The second digit is even: no multicast.
string_type!(MacAddress, "MAC address", "^[0-9A-Fa-f][02468ACEace]([:-][0-9A-Fa-f]{2}){5}$");

/// A VRRP virtual router identifier, 1-255 (RFC 5798, section 5.2.3).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Vrid(pub u8);

impl<'de> Deserialize<'de> for Vrid {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match i64::deserialize(deserializer)? {
            n @ 1..=255 => Ok(Self(n as u8)),
            n => Err(serde::de::Error::custom(format!("{n} is not a valid VRID: must be between 1 and 255"))),
        }
    }
}

impl fmt::Display for Vrid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(feature = "schema")]
schema_type!(Vrid, schemars::json_schema!({ "type": "integer", "minimum": 1, "maximum": 255 }));

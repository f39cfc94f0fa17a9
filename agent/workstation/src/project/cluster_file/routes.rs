//! The static routes of a subnet or of an additional network interface.

use std::net::Ipv4Addr;

use schemars::JsonSchema;

use model::role::types::{Ipv4, Subnet};
use model::text::input::Section;

/// A static route.
#[derive(Debug, Clone, PartialEq, JsonSchema)]
#[schemars(deny_unknown_fields, extend("x-inline" = true))]
pub struct Route {
    /// The destination network.
    #[schemars(example = &"192.168.0.0/16")]
    pub to: Subnet,

    /// The router, which must be in the interface's subnet.
    #[schemars(example = &"10.0.0.3")]
    pub via: Ipv4Addr,
}

impl Route {
    /// Reads the key `routes`.
    pub fn read_all(parent: &mut Section<'_, '_>) -> Vec<Self> {
        let read = |mut s: Section<'_, '_>| {
            let to = s.required("to", "specify an IPv4 network, such as 192.168.0.0/16");
            let via: Option<Ipv4> =
                s.required("via", "specify the router's address in the interface's subnet");
            s.finish();
            Some(Self { to: to?, via: via?.0 })
        };
        // The checks refer to a route by its position, so an invalid one drops the whole list.
        Vec::from_iter(parent.sections("routes").into_iter().map(read))
            .into_iter()
            .collect::<Option<_>>()
            .unwrap_or_default()
    }
}

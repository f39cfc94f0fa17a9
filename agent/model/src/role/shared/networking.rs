//! The networks of a cluster's pods and Services, as kubeadm's `networking` has them.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::Serialize;

use crate::role::types::{DnsName, Subnet};
use crate::text::input::Section;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(default))]
pub struct Networking {
    /// The pod CIDR. Each Kubernetes node is allocated a /24 from it, so a /16 supports 256 nodes. It must not
    /// overlap `services` or the node subnet.
    #[cfg_attr(feature = "schema", schemars(example = &"10.244.0.0/16", extend(
        "x-source" = "https://kubernetes.io/docs/reference/config-api/kubeadm-config.v1beta4/ (networking.podSubnet)"
    )))]
    pub pods: Subnet,

    /// The service CIDR, with a prefix length from /12 to /28. It must not overlap `pods` or the node subnet.
    #[cfg_attr(feature = "schema", schemars(example = &"10.96.0.0/12", extend(
        "x-source" = "https://kubernetes.io/docs/reference/config-api/kubeadm-config.v1beta4/ (networking.serviceSubnet)"
    )))]
    pub services: Subnet,

    /// The DNS domain of the cluster's Services.
    #[cfg_attr(feature = "schema", schemars(example = &"cluster.local", extend(
        "x-source" = "https://kubernetes.io/docs/reference/config-api/kubeadm-config.v1beta4/ (networking.dnsDomain)"
    )))]
    pub dns_domain: DnsName,
}

impl Default for Networking {
    fn default() -> Self {
        Self {
            pods: "10.244.0.0/16".parse().expect("the default is a valid CIDR"),
            services: "10.96.0.0/12".parse().expect("the default is a valid CIDR"),
            dns_domain: "cluster.local".parse().expect("the default is a valid domain"),
        }
    }
}

const fn net(first: u8, second: u8, prefix: u8) -> Ipv4Net {
    Ipv4Net::new_assert(Ipv4Addr::new(first, second, 0, 0), prefix)
}

/// Networks in which no pod and no Service can have an address (RFC 6890).
const RESERVED: [(Ipv4Net, &str); 5] = [
    (net(0, 0, 8), "which is reserved for \"this network\""),
    (net(127, 0, 8), "the loopback range, which is local to each host"),
    (net(169, 254, 16), "the link-local range, which routers do not forward"),
    (net(224, 0, 4), "the multicast range"),
    (net(240, 0, 4), "a reserved range"),
];

impl Networking {
    /// Reads the keys of a file's root. A missing or wrong one gets its default.
    pub fn read(root: &mut Section<'_, '_>) -> Self {
        let default = Self::default();
        let pods = root.optional("pods", "use a CIDR that is not in use elsewhere, such as 10.244.0.0/16");
        let services =
            root.optional("services", "use a CIDR that is not in use elsewhere, such as 10.96.0.0/12");
        let dns_domain = root.optional("dns_domain", "use a DNS domain, such as cluster.local");
        let networking = Self {
            pods: pods.unwrap_or(default.pods),
            services: services.unwrap_or(default.services),
            dns_domain: dns_domain.unwrap_or(default.dns_domain),
        };
        networking.check(root);
        networking
    }

    fn check(&self, root: &Section<'_, '_>) {
        let Self { pods, services, .. } = self;
        for (key, network) in [("pods", pods), ("services", services)] {
            if let Some((range, what)) = RESERVED.into_iter().find(|(range, _)| network.overlaps(*range)) {
                root.error(
                    key,
                    format!("{network} overlaps {range}, {what}"),
                    "use a private CIDR that is not in use elsewhere, such as 10.244.0.0/16",
                );
            }
        }
        if pods.overlaps(services.net()) {
            // At least one of the two is in the file, because the defaults do not overlap.
            root.error(
                if root.has("services") { "services" } else { "pods" },
                format!("pods ({pods}) and services ({services}) overlap"),
                "use separate CIDRs, such as pods = \"10.244.0.0/16\" and services = \"10.96.0.0/12\"",
            );
        }
        if !(12..=28).contains(&services.net().prefix_len()) {
            root.error(
                "services",
                format!(
                    "{services} has an unsupported size: Kubernetes requires a service CIDR from /12 to /28"
                ),
                "use a CIDR such as 10.96.0.0/12",
            );
        }
    }
}

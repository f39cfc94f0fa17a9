//! The networks of a cluster's pods and Services, as kubeadm's `networking` has them.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::Serialize;

use crate::role::types::{DnsName, Subnet, Subnet6};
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

    /// The IPv6 pod CIDR, with a prefix length from /48 to /64. Together with `services6`, it makes the cluster dual
    /// stack. Each Kubernetes node is allocated a /64 from it. It cannot be added to a running cluster.
    #[cfg_attr(feature = "schema", schemars(example = &"fd00:10:244::/56", extend(
        "x-default" = "none (IPv4 only)",
        "x-source" = "https://kubernetes.io/docs/setup/production-environment/tools/kubeadm/dual-stack-support/"
    )))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pods6: Option<Subnet6>,

    /// The IPv6 service CIDR of a dual-stack cluster, with a prefix length from /108 to /124. IPv4 remains the default
    /// family of a Service.
    #[cfg_attr(feature = "schema", schemars(example = &"fd00:10:96::/112", extend(
        "x-default" = "none (IPv4 only)",
        "x-source" = "https://kubernetes.io/docs/concepts/services-networking/dual-stack/"
    )))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub services6: Option<Subnet6>,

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
            pods6: None,
            services6: None,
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
            pods6: root.optional("pods6", "use an unused IPv6 CIDR, such as fd00:10:244::/56"),
            services6: root.optional("services6", "use an unused IPv6 CIDR, such as fd00:10:96::/112"),
            dns_domain: dns_domain.unwrap_or(default.dns_domain),
        };
        networking.check(root);
        networking.check_ipv6(root);
        networking
    }

    /// Returns the pod CIDRs as Kubernetes expects them: separated by a comma, with the primary family first.
    pub fn pod_cidrs(&self) -> String {
        join(self.pods, self.pods6)
    }

    pub fn service_cidrs(&self) -> String {
        join(self.services, self.services6)
    }

    /// The sizes are those that kubeadm accepts (`ValidateNetworking`).
    fn check_ipv6(&self, root: &Section<'_, '_>) {
        const REMEDY: &str =
            "set both keys, such as pods6 = \"fd00:10:244::/56\" and services6 = \"fd00:10:96::/112\"";
        for (key, other, cidr, sizes) in
            [("pods6", "services6", self.pods6, 48..=64), ("services6", "pods6", self.services6, 108..=124)]
        {
            let Some(cidr) = cidr else { continue };
            if !root.has(other) {
                root.error(key, format!("a dual-stack cluster also needs `{other}`"), REMEDY);
            }
            if !sizes.contains(&cidr.net().prefix_len()) {
                let remedy = format!("use a prefix length from /{} to /{}", sizes.start(), sizes.end());
                root.error(key, format!("the size of the IPv6 CIDR {cidr} is not supported"), remedy);
            }
        }
        if let Some((pods, services)) = self.pods6.zip(self.services6)
            && pods.overlaps(services.net())
        {
            root.error(
                "services6",
                format!("pods6 ({pods}) and services6 ({services}) overlap"),
                "use separate CIDRs",
            );
        }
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

fn join(ipv4: Subnet, ipv6: Option<Subnet6>) -> String {
    ipv6.map_or_else(|| ipv4.to_string(), |ipv6| format!("{ipv4},{ipv6}"))
}

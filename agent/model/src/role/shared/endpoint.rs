//! `[endpoint]`: the address of the Kubernetes API, and what serves it.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::Serialize;

use crate::ports::{self, API_SERVER, PROXY_STATS, STACKED_PROXY};
use crate::role::types::{DnsName, EndpointBy, HostOrAddress, Ipv4, ProxyKind};
use crate::text::input::{Findings, Section};

#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Endpoint {
    pub host: HostOrAddress,
    pub port: u16,
    /// The virtual address; `None` if `by` is `external`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vip: Option<Ipv4Addr>,
    pub by: EndpointBy,
    /// The proxy on the machines that may hold the VIP.
    pub proxy: ProxyKind,
}

/// The address of the Kubernetes API, used by kubelets, administrators and all other clients.
#[derive(Debug)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(deny_unknown_fields, extend(
    "if" = { "properties": { "by": { "const": "external" } }, "required": ["by"] },
    "then" = { "required": ["host"] },
    "else" = { "required": ["vip"] },
    "x-source" = "https://kubernetes.io/docs/setup/production-environment/tools/kubeadm/high-availability/"
)))]
pub struct EndpointKeys {
    /// The DNS name or IP address of the API. It is included in the API server certificate. With a VIP, the name
    /// needs no DNS record, because it is added to /etc/hosts on every node. Required with `by = "external"`.
    #[cfg_attr(feature = "schema", schemars(example = &"kubeapi.example.org", extend(
        "x-default" = "the VIP",
        "x-source" = "https://kubernetes.io/docs/reference/config-api/kubeadm-config.v1beta4/ (controlPlaneEndpoint)"
    )))]
    pub host: Option<HostOrAddress>,

    /// The TCP port of the API. If the proxy runs on the control plane nodes, 6443 is not allowed, because the API
    /// server listens on that port.
    #[cfg_attr(feature = "schema", schemars(range(min = 1), example = API_SERVER, extend(
        "x-default" = format!("{API_SERVER}; {STACKED_PROXY} with by = \"stacked\" and a proxy")
    )))]
    pub port: Option<u16>,

    /// What serves the endpoint.
    #[cfg_attr(feature = "schema", schemars(required, example = &"stacked", extend(
        "x-source" = "https://github.com/kubernetes/kubeadm/blob/main/docs/ha-considerations.md"
    )))]
    pub by: Option<EndpointBy>,

    /// The virtual IP address (VIP), which one node owns at a time. It must be an unused IPv4 address in the node
    /// subnet, without a prefix length. Required unless `by = "external"`.
    #[cfg_attr(feature = "schema", schemars(example = &"10.0.0.10", extend("x-source" = "RFC 5798, section 1.1")))]
    pub vip: Option<Ipv4Addr>,

    /// The proxy between the VIP and the API servers.
    #[cfg_attr(feature = "schema", schemars(example = &"haproxy", extend(
        "x-default" = "\"haproxy\" with by = \"load-balancer\", otherwise \"none\"",
        "x-source" = "https://docs.haproxy.org/ and https://nginx.org/en/docs/stream/ngx_stream_core_module.html"
    )))]
    pub proxy: Option<ProxyKind>,
}

const HOST: &str = "endpoint.host";
const PORT: &str = "endpoint.port";
const VIP: &str = "endpoint.vip";
const PROXY: &str = "endpoint.proxy";

impl EndpointKeys {
    /// Reads `[endpoint]`, and checks the keys against each other, not against the machines.
    pub fn read(mut s: Section<'_, '_>) -> Self {
        Self::read_keys(&mut s).checked(&s)
    }

    /// Reads `[endpoint]` of a role file in the first shape. `kind` is `proxy.kind`, if the node runs the proxy.
    pub fn read_first_shape(mut s: Section<'_, '_>, kind: Option<ProxyKind>) -> Self {
        let keys = Self::read_keys(&mut s);
        // The port shows that the control plane nodes run a proxy. Other nodes do not depend on its kind.
        let is_proxied =
            keys.by == Some(EndpointBy::Stacked) && keys.port.is_some_and(|port| port != API_SERVER);
        Self { proxy: kind.or(is_proxied.then_some(ProxyKind::Haproxy)), ..keys }.checked(&s)
    }

    fn read_keys(s: &mut Section<'_, '_>) -> Self {
        let keys = Self {
            host: s.optional("host", "use a DNS name or an IP address"),
            port: s.optional("port", "use a TCP port from 1 to 65535"),
            by: s.required("by", "set `by` to \"load-balancer\", \"stacked\" or \"external\""),
            vip: s
                .optional("vip", "use an unused IPv4 address in the node subnet, without a prefix length")
                .map(|Ipv4(address)| address),
            proxy: s.optional("proxy", "use \"haproxy\", \"nginx\" or \"none\""),
        };
        if keys.port == Some(0) {
            s.error("port", "0 is not a valid port", "use a TCP port from 1 to 65535");
        }
        s.finish();
        keys
    }

    fn checked(self, s: &Section<'_, '_>) -> Self {
        match self.by {
            Some(EndpointBy::External) => self.check_external(s.findings()),
            Some(by) => self.check_own(by, s.findings()),
            None => {}
        }
        self
    }

    /// The endpoint with its defaults. `None` only where a problem is reported already.
    pub fn whole(&self) -> Option<Endpoint> {
        let by = self.by?;
        let proxy = self.proxy(by);
        let port = match (by, proxy) {
            (EndpointBy::Stacked, ProxyKind::Haproxy | ProxyKind::Nginx) => STACKED_PROXY,
            _ => API_SERVER,
        };
        Some(Endpoint {
            host: self.host.clone().or(self.vip.map(HostOrAddress::Address))?,
            port: self.port.unwrap_or(port),
            by,
            vip: self.vip,
            proxy,
        })
    }

    fn proxy(&self, by: EndpointBy) -> ProxyKind {
        self.proxy.unwrap_or(match by {
            EndpointBy::LoadBalancer => ProxyKind::Haproxy,
            EndpointBy::Stacked | EndpointBy::External => ProxyKind::None,
        })
    }

    fn check_external(&self, findings: &Findings) {
        if !findings.has(HOST) {
            findings.error(
                HOST,
                "missing: required with by = \"external\"",
                "set `host` to the DNS name or IP address of the API; with a single control plane node, use that node's address",
            );
        }
        if self.vip.is_some() {
            findings.error(
                VIP,
                "not allowed with by = \"external\": no node in this cluster owns a VIP",
                "move the address to `host`, or set by = \"stacked\" or \"load-balancer\"",
            );
        }
        if let Some(proxy) = self.proxy
            && proxy != ProxyKind::None
        {
            findings.error(
                PROXY,
                format!("not allowed with by = \"external\": no node in this cluster runs {proxy}"),
                "remove this key",
            );
        }
        if findings.has("vrrp") {
            findings.error(
                "vrrp",
                "not allowed with by = \"external\": no node in this cluster runs VRRP",
                "remove the [vrrp] table",
            );
        }
    }

    /// Checks an endpoint whose VIP the cluster's own machines hold.
    fn check_own(&self, by: EndpointBy, findings: &Findings) {
        if !findings.has(VIP) {
            findings.error(
                VIP,
                "missing",
                "set `vip` to an unused address in the node subnet, or set by = \"external\"",
            );
        }
        if let (Some(HostOrAddress::Address(address)), Some(vip)) = (&self.host, self.vip)
            && *address != vip
        {
            findings.error(
                HOST,
                format!("{address} does not match the VIP {vip}"),
                "use a DNS name, or remove `host` to default to the VIP",
            );
        }
        if by == EndpointBy::LoadBalancer && self.proxy == Some(ProxyKind::None) {
            findings.error(
                PROXY,
                "load balancers need a proxy: they run no API server, so nothing would serve the VIP",
                "use \"haproxy\", or remove this key",
            );
        }
        if let Some((message, remedy)) = self.port.and_then(|port| refused(port, by, self.proxy(by))) {
            findings.error(PORT, message, remedy);
        }
    }
}

/// The reason why a port cannot be the endpoint's on the machines that may hold the VIP, and the remedy.
fn refused(port: u16, by: EndpointBy, proxy: ProxyKind) -> Option<(String, String)> {
    if port == PROXY_STATS {
        let remedy = "use a different port, such as 6443";
        return Some((
            format!("port {PROXY_STATS} is reserved for the proxy's health check"),
            remedy.to_owned(),
        ));
    }
    if by != EndpointBy::Stacked {
        return None;
    }
    let leave_out = format!("use {STACKED_PROXY}, or remove this key");
    match (proxy, port) {
        (ProxyKind::None, API_SERVER) => None,
        (ProxyKind::None, _) => Some((
            format!(
                "without a proxy, clients of the VIP connect directly to the API server, which listens on port {API_SERVER}"
            ),
            format!("remove this key, or set proxy = \"haproxy\" to use port {port}"),
        )),
        (_, ports::WAITING_ROOM) => Some((
            format!("port {port} is reserved: control plane nodes use it to coordinate cluster bootstrap"),
            leave_out,
        )),
        (_, API_SERVER) => Some((
            format!("{proxy} and the API server cannot both listen on port 6443 on the same node"),
            format!(
                "{leave_out}; alternatively, set proxy = \"none\" so that clients connect directly to the API server"
            ),
        )),
        (_, taken) if is_of_kubernetes(taken) => {
            Some((format!("port {taken} is used by Kubernetes on control plane nodes"), leave_out))
        }
        _ => None,
    }
}

/// Whether Kubernetes listens on this port of a control plane. The ports of Services can be changed: the cluster file's own
/// check knows them.
fn is_of_kubernetes(port: u16) -> bool {
    let fixed = ports::NODE.into_iter().filter(|(_, ports)| *ports != ports::NODE_PORTS);
    let mut listeners = fixed.chain(ports::CONTROL_PLANE).chain([ports::ETCD]);
    listeners.any(|(_, ports)| ports.contains(&port))
}

/// Checks a VIP against the machines: the VIP must be in their subnet, and no machine's own address.
pub fn check_vip(vip: Ipv4Addr, subnet: Option<Ipv4Net>, holder: Option<&DnsName>, findings: &Findings) {
    if let Some(subnet) = subnet
        && !is_host_of(subnet, vip)
    {
        findings.error(
            VIP,
            format!("{vip} is not a host address in the node subnet {subnet}"),
            "use an unused address in that subnet, because the VIP is announced with ARP",
        );
    }
    if let Some(node) = holder {
        findings.error(
            VIP,
            format!("{vip} is already the address of {node}"),
            "use an address that is not assigned to any host",
        );
    }
}

/// Whether `ip` is in `subnet` and neither the subnet's own nor its broadcast address.
pub fn is_host_of(subnet: Ipv4Net, ip: Ipv4Addr) -> bool {
    subnet.contains(&ip)
        && (subnet.prefix_len() >= 31 || (ip != subnet.network() && ip != subnet.broadcast()))
}

//! Checks the add-ons, the runtime, the disks and other optional settings against the rest of the cluster file.

use crate::project::cluster_file::disks::MAX_SERIAL_BYTES;
use crate::project::cluster_file::draft::Draft;
use crate::project::cluster_file::metallb::{Metallb, show};
use model::role::types::{NEWEST_MINOR_WITH_DOCKER, RuntimeName};
use model::text::input::Findings;

pub fn features(draft: &Draft, findings: &Findings) {
    let features = &draft.features;
    // A warning, because an image from an earlier release may have the operator's own add-on under either name.
    if draft.images.has_addon("metrics-server") && !features.security.kubelet_certificates {
        findings.warning(
            "addons",
            "metrics-server will reject the kubelets' self-signed certificates",
            "set kubelet_certificates = true in [security]",
        );
    }
    match (&features.metallb, draft.images.has_addon("metallb")) {
        (None, false) => {}
        (None, true) => findings.warning(
            "addons",
            "MetalLB has no addresses to assign",
            "add a [metallb] table with `addresses`",
        ),
        (Some(_), false) => findings.error(
            "metallb",
            "MetalLB is configured but is not listed in `addons`",
            "add \"metallb\" to `addons`, or remove the [metallb] table",
        ),
        (Some(metallb), true) => check_pool(draft, metallb, findings),
    }
    check_docker_version(draft, findings);
    check_serial_numbers(draft, findings);
    check_libvirt_hosts(draft, findings);
    check_extra_hosts(draft, findings);
    if let Some(region) = draft.snapshots.s3.as_ref().and_then(|s3| s3.other_region()) {
        findings.error(
            "snapshots.s3.region",
            format!("the endpoint is in the region {region}, so Amazon S3 would reject every request"),
            "remove `region`, or use the endpoint of the bucket's region",
        );
    }
    let nodes = draft.nodes.as_deref().unwrap_or_default();
    if draft.runtime.is_some_and(|it| it != RuntimeName::Containerd) {
        for key in nodes
            .iter()
            .map(|node| node.key("containerd"))
            .chain(["containerd".into()])
            .filter(|key| findings.has(key))
        {
            findings.error(&key, "has no effect with this `runtime`", "remove this key");
        }
    }
    for node in nodes {
        if node.role.is_some_and(|role| !role.runs_kubelet()) {
            for key in ["containerd", "disks", "kernel_modules", "sysctls"]
                .map(|key| node.key(key))
                .iter()
                .filter(|key| findings.has(key))
            {
                findings.error(key, "applies only to control plane nodes and workers", "remove this key");
            }
        } else if features.security.kubelet_certificates
            && (node.name.as_str() == "kubernetes" || node.name.as_str().starts_with("kubernetes.default"))
        {
            findings.error(
                &node.path(),
                "a kubelet with a certificate for this name could impersonate the API server",
                "rename the node",
            );
        }
    }
}

fn check_docker_version(draft: &Draft, findings: &Findings) {
    let version = draft.kubernetes.filter(|it| it.minor > NEWEST_MINOR_WITH_DOCKER);
    if let (Some(version), Some(RuntimeName::Docker)) = (version, draft.runtime) {
        findings.error(
            "runtime",
            format!("Docker works only up to Kubernetes v1.{NEWEST_MINOR_WITH_DOCKER}: cri-dockerd does not support the kubelet of {version}"),
            "set runtime = \"containerd\". In a running cluster, do that before the upgrade, and replace one node at a time with `kindling node remove NODE` and `kindling render --node NODE`",
        );
    }
}

fn check_libvirt_hosts(draft: &Draft, findings: &Findings) {
    for node in draft.nodes.iter().flatten() {
        let is_listed = |host: &&String| draft.libvirt.iter().any(|it| it.hosts.contains_key(*host));
        if let Some(host) = node.place.host.as_ref().filter(|host| !is_listed(host)) {
            findings.error(
                &node.key("host"),
                format!("`hosts` of [libvirt] has no host {host}"),
                format!(
                    "add {host:?} = \"qemu+ssh://USER@HOST/system\" to [libvirt.hosts], or remove this key"
                ),
            );
        }
    }
}

/// vSphere derives a longer serial number from the disk's UUID.
fn check_serial_numbers(draft: &Draft, findings: &Findings) {
    for node in draft.nodes.iter().flatten().filter(|_| draft.vsphere.is_none()) {
        for serial in node
            .disks
            .iter()
            .filter(|it| it.size_gb.is_none())
            .filter_map(|it| it.disk.serial.as_ref())
            .filter(|it| it.len() > MAX_SERIAL_BYTES)
        {
            findings.warning(
                &node.key("disks"),
                format!("the serial number {serial} is longer than {MAX_SERIAL_BYTES} bytes, the limit of Proxmox and of virtio disks"),
                "use a shorter serial number, or set `device` instead",
            );
        }
    }
}

fn check_pool(draft: &Draft, metallb: &Metallb, findings: &Findings) {
    let (mut subnets, mut taken, mut has_dhcp) = (Vec::new(), Vec::new(), false);
    for node in draft.nodes.iter().flatten() {
        has_dhcp |= node.cards.iter().any(|card| card.address.is_none());
        for address in node.address.into_iter().chain(node.cards.iter().filter_map(|card| card.address)) {
            subnets.push(address.subnet());
            taken.push((address.ip(), node.name.as_str()));
        }
    }
    if let Some(endpoint) = &draft.endpoint {
        let host = endpoint.host.as_ref().and_then(|host| host.to_string().parse().ok());
        taken.extend(endpoint.vip.or(host).map(|address| (address, "the API endpoint")));
    }
    if let Some(network) = &draft.network {
        taken.extend(network.settings.dns.iter().map(|address| (*address, "a DNS server")));
    }
    let node_subnets = draft.subnets(draft.main_subnet());
    for (_, subnet) in &node_subnets {
        subnets.push(subnet.cidr.net());
        taken.push((subnet.gateway, "the gateway"));
    }
    for (at, range) in metallb.addresses.iter().enumerate() {
        let error = |what: &str| {
            findings.error(
                "metallb.addresses",
                format!("{} {what}", show(range)),
                "choose unused addresses in the nodes' subnet",
            )
        };
        match subnets.iter().find(|net| net.contains(range.start()) && net.contains(range.end())) {
            Some(net) if range.contains(&net.network()) || range.contains(&net.broadcast()) => {
                error(&format!("includes the network or broadcast address of {net}"))
            }
            // The subnet of an interface with DHCP is unknown.
            None if !subnets.is_empty() => findings.lenient_if(has_dhcp || findings.is_lenient(), || {
                error("is not within the subnet of a node, so no ARP request for it would arrive")
            }),
            _ => {}
        }
        for dhcp in node_subnets.iter().filter_map(|(_, subnet)| subnet.dhcp_range) {
            if dhcp.first <= *range.end() && *range.start() <= dhcp.last {
                error(&format!("overlaps the DHCP range {dhcp}"));
            }
        }
        if let Some((address, owner)) = taken.iter().find(|(address, _)| range.contains(address)) {
            error(&format!("includes {address}, the address of {owner}"));
        }
        if let Some(other) =
            metallb.addresses[..at].iter().find(|it| it.start() <= range.end() && range.start() <= it.end())
        {
            error(&format!("overlaps {}", show(other)));
        }
    }
}

/// A second entry for a name that Kindling writes into /etc/hosts would redirect some of its clients.
fn check_extra_hosts(draft: &Draft, findings: &Findings) {
    let endpoint = draft.endpoint.as_ref().filter(|it| it.vip.is_some()).and_then(|it| it.host.as_ref());
    for name in draft.network.iter().flat_map(|network| network.settings.site.extra_hosts.keys()) {
        let is_endpoint = endpoint.is_some_and(|host| host.to_string() == name.as_str());
        if is_endpoint || name.as_str() == "localhost" || draft.node_named(name).is_some() {
            findings.error(
                "network.extra_hosts",
                format!("Kindling already writes an entry for {name}"),
                "remove this name",
            );
        }
    }
}

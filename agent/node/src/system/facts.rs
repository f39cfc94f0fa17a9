//! Gathers facts about the host, such as its hardware, network and installed software, without changing it. The
//! bootstrap steps are planned from these facts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

use futures_util::TryStreamExt;
use ipnet::Ipv4Net;
use netlink_packet_route::AddressFamily;
use netlink_packet_route::address::AddressAttribute;
use netlink_packet_route::link::{LinkAttribute, LinkFlags};
use netlink_packet_route::route::{RouteAddress, RouteAttribute};
use serde::Serialize;

use super::images;
use super::systemd;
use crate::system::image;
use host::error::StepError;
use host::{Command, Host, may_exist, readable_text};
use model::image::Image;
use model::paths::{
    ADDONS, ADMIN_CONF, ARCHIVES, BOOTSTRAP_CONF, ETCD_MEMBER, KUBELET_CONF, MANIFESTS, STATUS_FILE,
};
use model::role::NodeSpec;
use model::role::etcd_version::EtcdVersion;
use model::role::types::{KubernetesVersion, MacAddress, RuntimeName};
use model::status::{Status, step_id};

/// systemd creates this file in a system container.
pub const IN_CONTAINER: &str = "/run/systemd/container";

#[derive(Debug, Clone, PartialEq, Serialize, Default)]
pub struct Facts {
    pub interfaces: Vec<Interface>,
    pub default_gateway: Option<Ipv4Addr>,
    pub image: Option<Image>,
    pub cpus: usize,
    pub memory_mb: u64,
    pub machine_id: Option<String>,
    /// The ID that the hypervisor assigned to the VM. Containers and some hypervisors provide none.
    pub product_uuid: Option<String>,
    /// The active swap devices and swap files.
    pub swap: Vec<String>,
    /// The TCP ports on which a process listens, on any address.
    pub listening: BTreeSet<u16>,
    /// The size and free space of /var, which the kubelet monitors for disk pressure.
    pub disk: Option<Disk>,
    /// Whether the node lacks CAP_SYS_RESOURCE, which is needed to lower an OOM score (capabilities(7)).
    pub no_sys_resource: bool,
    /// Kernel modules that are loaded or built in.
    pub modules: BTreeSet<String>,
    pub cgroup_v1: bool,
    /// The type of container that this node runs in, as systemd reports it (such as `systemd-nspawn`). `None` on a VM
    /// or bare metal.
    pub container: Option<String>,
    /// Whether the CPU is emulated (QEMU without KVM).
    pub emulated: bool,
    pub kubeadm: Option<KubernetesVersion>,
    pub containerd: Option<(u32, u32)>,
    /// The control plane container images, from `kubeadm config images list`.
    pub kubeadm_images: Vec<String>,
    /// The pause (pod sandbox) image, as listed by `kubeadm config images list`.
    pub pause_image: Option<String>,
    /// The container images that are baked into the node image.
    pub baked_images: Vec<String>,
    /// Whether an operator has put container image archives on this node. The images in an archive are not known until
    /// the archive is imported.
    pub has_archives: bool,
    /// Whether dockerd is installed in the node image.
    pub docker: bool,
    /// dockerd's version, gathered only if the node uses Docker.
    pub docker_version: Option<(u32, u32, u32)>,
    /// Whether cri-dockerd is installed in the node image.
    pub cri_dockerd: bool,
    /// Whether CRI-O is installed in the node image.
    pub crio: bool,
    /// The etcd version in the node image, gathered only on external etcd nodes. `None` if etcd is missing or
    /// prints no version.
    pub etcd: Option<EtcdVersion>,
    /// The names of the add-ons whose manifests are in the node image.
    pub addons: Vec<String>,
    /// The names of the active firewalls that deny traffic by default, such as firewalld or ufw.
    pub firewalls: Vec<String>,
    /// Whether kubeadm has already run on this node, even partly. If so, the Kubernetes ports are expected to be in
    /// use.
    pub kubeadm_began: bool,
    /// Whether `kubeadm init` or `kubeadm join` has completed on this node.
    pub joined: bool,
    /// The role file settings that must not change after this node joins the cluster, with their values at the time of
    /// the join. They are read from [`Status::joined`].
    pub joined_with: BTreeMap<String, String>,
    /// Whether Kindling has started any bootstrap step after preflight. If so, the API server proxy (HAProxy or nginx)
    /// may already be running on this node, and the proxy's ports are expected to be in use.
    pub kindling_began: bool,
}

/// The bit of CAP_SYS_RESOURCE in a set of capabilities (linux/capability.h).
const CAP_SYS_RESOURCE: u64 = 1 << 24;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Disk {
    pub bytes: u64,
    /// The free space, in percent.
    pub free: u8,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Interface {
    pub name: String,
    pub mac: Option<MacAddress>,
    pub up: bool,
    pub addresses: Vec<Ipv4Net>,
}

impl Facts {
    /// Whether the node is itself a container (such as systemd-nspawn) that lacks CAP_SYS_RESOURCE. If so, the node's
    /// container runtime must not change OOM scores, and must not grant CAP_SYS_RESOURCE to a pod.
    pub fn keeps_oom_scores(&self) -> bool {
        self.container.is_some() && self.no_sys_resource
    }

    /// Returns the name of the interface that has `address`.
    pub fn interface_of(&self, address: Ipv4Addr) -> Option<&str> {
        self.interfaces
            .iter()
            .find(|i| i.addresses.iter().any(|a| a.addr() == address))
            .map(|i| i.name.as_str())
    }

    /// Gathers only the facts that come from reading files and from querying installed binaries for their versions.
    /// Omits network interfaces, CPUs, memory, disk space and firewalls.
    pub fn of_system(spec: &NodeSpec, host: &dyn Host) -> Self {
        let mut facts = Self::gather_files(host);
        facts.gather_versions(spec, host);
        facts
    }

    pub fn gather(spec: &NodeSpec, host: &dyn Host) -> std::io::Result<Self> {
        let (interfaces, default_gateway) = network()?;
        let mut facts = Self { interfaces, default_gateway, ..Self::of_system(spec, host) };
        facts.memory_mb = host::memory::memory_mb()?;
        facts.emulated = host::emulated::here();
        let mut system = sysinfo::System::new().map_err(std::io::Error::other)?;
        system.refresh_cpu_list(sysinfo::CpuRefreshKind::nothing());
        facts.cpus = system.cpus().len();
        facts.disk = nix::sys::statvfs::statvfs("/var").ok().map(|disk| {
            let percent = disk.blocks_available() * 100 / disk.blocks().max(1);
            Disk { bytes: disk.blocks() * disk.fragment_size(), free: u8::try_from(percent).unwrap_or(100) }
        });
        facts.firewalls = firewalls(host);
        Ok(facts)
    }

    /// Gathers only the facts that can be read from files. Tests call this with a fake host.
    fn gather_files(host: &dyn Host) -> Self {
        let lines = |path: &str| -> Vec<String> {
            readable_text(host, path).unwrap_or_default().lines().map(str::to_owned).collect()
        };
        let release = readable_text(host, "/proc/sys/kernel/osrelease").unwrap_or_default();
        let mut modules: BTreeSet<String> =
            lines("/proc/modules").iter().filter_map(|l| l.split(' ').next()).map(str::to_owned).collect();
        modules.extend(
            lines(&format!("/lib/modules/{}/modules.builtin", release.trim()))
                .iter()
                .filter_map(|l| l.rsplit('/').next()?.strip_suffix(".ko"))
                .map(|m| m.replace('-', "_")),
        );
        // A kernel without module support has no modules.builtin, so detect these two modules in /proc.
        if lines("/proc/filesystems").iter().any(|l| l.ends_with("\toverlay")) {
            modules.insert("overlay".into());
        }
        if may_exist(host, "/proc/sys/net/bridge/bridge-nf-call-iptables") {
            modules.insert("br_netfilter".into());
        }
        // Errors can be ignored here: an unreadable status record fails the run before its first step.
        let record = host.read(Path::new(STATUS_FILE)).ok().flatten();
        let record = record.and_then(|record| Status::read(&record).ok());
        Self {
            machine_id: readable_text(host, "/etc/machine-id")
                .map(|t| t.trim().to_owned())
                .filter(|t| !t.is_empty()),
            image: image::running(host),
            product_uuid: readable_text(host, "/sys/class/dmi/id/product_uuid")
                .map(|t| t.trim().to_lowercase()),
            no_sys_resource: lines("/proc/1/status")
                .iter()
                .find_map(|line| u64::from_str_radix(line.strip_prefix("CapEff:")?.trim(), 16).ok())
                .is_some_and(|capabilities| capabilities & CAP_SYS_RESOURCE == 0),
            swap: lines("/proc/swaps")
                .iter()
                .skip(1)
                .filter_map(|l| l.split(' ').next())
                .map(str::to_owned)
                .collect(),
            listening: listening(host),
            modules,
            cgroup_v1: !may_exist(host, "/sys/fs/cgroup/cgroup.controllers"),
            // The paths in the Debian and Ubuntu packages, and in Docker's own package.
            docker: ["/usr/sbin/dockerd", "/usr/bin/dockerd"].iter().any(|path| may_exist(host, path)),
            cri_dockerd: may_exist(host, "/usr/bin/cri-dockerd"),
            crio: may_exist(host, "/usr/bin/crio"),
            addons: host
                .list(Path::new(ADDONS))
                .unwrap_or_default()
                .iter()
                .filter_map(|name| name.strip_suffix(".yaml").map(str::to_owned))
                .collect(),
            baked_images: images::preloaded(host),
            has_archives: host.list(Path::new(ARCHIVES)).is_ok_and(|names| !names.is_empty()),
            container: readable_text(host, IN_CONTAINER).map(|t| t.trim().to_owned()),
            kubeadm_began: [ADMIN_CONF, KUBELET_CONF, BOOTSTRAP_CONF, ETCD_MEMBER]
                .iter()
                .any(|p| may_exist(host, p))
                || host
                    .list(Path::new(MANIFESTS))
                    // Ignore hidden files, as the kubelet does. Its package installs .kubelet-keep there.
                    .map_or(true, |names| names.iter().any(|name| !name.starts_with('.'))),
            joined: record.as_ref().is_some_and(Status::has_joined),
            joined_with: record.as_ref().map(|status| status.joined.clone()).unwrap_or_default(),
            // A run that stopped in preflight has not changed the node.
            kindling_began: record
                .is_some_and(|status| status.steps.iter().any(|s| s.id != step_id::PREFLIGHT && s.begun > 0)),
            ..Self::default()
        }
    }

    fn gather_versions(&mut self, spec: &NodeSpec, host: &dyn Host) {
        if spec.etcd().is_some() {
            self.etcd = host
                .run(&Command::query("etcd", ["--version"]))
                .ok()
                .and_then(|o| EtcdVersion::of_program(&o.stdout));
        }
        let Some(kubernetes) = spec.kubernetes() else { return };
        self.kubeadm = host
            .run(&Command::query("kubeadm", ["version", "-o", "short"]))
            .ok()
            .and_then(|o| KubernetesVersion::of_program(&o.stdout));
        let version =
            |program| runtime_version(&host.run(&Command::query(program, ["--version"])).ok()?.stdout);
        match kubernetes.runtime {
            RuntimeName::Containerd => {
                self.containerd = version("containerd").map(|(major, minor, _)| (major, minor))
            }
            RuntimeName::Docker => self.docker_version = version("dockerd"),
            RuntimeName::Crio => {}
        }
        // Pass the version, so that kubeadm does not look it up on the network.
        let mut args = vec![
            "config".to_owned(),
            "images".into(),
            "list".into(),
            format!("--kubernetes-version={}", kubernetes.version),
        ];
        if let Some(repository) = &kubernetes.images.image_repository {
            args.push(format!("--image-repository={repository}"));
        }
        let list = host.run(&Command::query("kubeadm", args)).map(|output| output.stdout).unwrap_or_default();
        self.kubeadm_images = list.split_whitespace().map(str::to_owned).collect();
        self.pause_image = self.kubeadm_images.iter().find(|image| image.contains("/pause:")).cloned();
    }
}

/// Returns the TCP ports on which a process listens, on any address.
pub fn listening(host: &dyn Host) -> BTreeSet<u16> {
    ["/proc/net/tcp", "/proc/net/tcp6"]
        .iter()
        .filter_map(|path| readable_text(host, path))
        .flat_map(|text| text.lines().filter_map(listening_port).collect::<Vec<_>>())
        .collect()
}

/// Returns the local port from a line of /proc/net/tcp if the socket is in state LISTEN (0A).
fn listening_port(line: &str) -> Option<u16> {
    let mut words = line.split_whitespace();
    let local = words.nth(1)?;
    if words.nth(1)? != "0A" {
        return None;
    }
    u16::from_str_radix(local.rsplit(':').next()?, 16).ok()
}

/// Parses the output of a runtime's `--version`, such as `Docker version 26.1.5+dfsg1, build 411e817`.
fn runtime_version(text: &str) -> Option<(u32, u32, u32)> {
    let word = text
        .split_whitespace()
        .find(|w| w.trim_start_matches('v').starts_with(|c: char| c.is_ascii_digit()))?;
    let mut parts =
        word.trim_start_matches('v').split(|c: char| !c.is_ascii_digit()).map(|it| it.parse().ok());
    Some((parts.next()??, parts.next()??, parts.next().flatten().unwrap_or(0)))
}

/// Returns the active firewalls that deny traffic by default: firewalld, ufw, and nftables input chains with
/// a drop policy.
fn firewalls(host: &dyn Host) -> Vec<String> {
    let mut found = Vec::new();
    if systemd::is_active(host, "firewalld.service") {
        found.push("firewalld".to_owned());
    }
    if readable_text(host, "/etc/ufw/ufw.conf")
        .is_some_and(|t| t.lines().any(|l| l.trim().eq_ignore_ascii_case("ENABLED=yes")))
    {
        found.push("ufw".to_owned());
    }
    let chains =
        host.run(&Command::query("nft", ["--json", "list", "chains"])).map(|o| o.stdout).unwrap_or_default();
    if let Ok(list) = serde_json::from_str::<Chains>(&chains) {
        let chains = list.nftables.into_iter().filter_map(|item| item.chain);
        let drops =
            |chain: &Chain| chain.hook.as_deref() == Some("input") && chain.policy.as_deref() == Some("drop");
        let dropping = chains.filter(drops);
        found.extend(dropping.map(|chain| format!("nftables chain {} {}", chain.table, chain.name)));
    }
    found
}

/// The output of `nft --json list chains` (libnftables-json(5)).
#[derive(serde::Deserialize)]
struct Chains {
    nftables: Vec<Item>,
}

/// An entry in nft's output. `chain` is `None` for other kinds of entry.
#[derive(serde::Deserialize)]
struct Item {
    chain: Option<Chain>,
}

#[derive(serde::Deserialize)]
struct Chain {
    table: String,
    name: String,
    /// The netfilter hook that the chain is attached to, such as `input`. `None` for a regular chain, which has no
    /// hook.
    hook: Option<String>,
    policy: Option<String>,
}

const DUMP_ATTEMPTS: usize = 20;

/// Reads the network interfaces, their IPv4 addresses and the default gateway through rtnetlink.
fn network() -> std::io::Result<(Vec<Interface>, Option<Ipv4Addr>)> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    runtime.block_on(async {
        let (connection, handle, _) = rtnetlink::new_connection()?;
        tokio::spawn(connection);
        // The kernel interrupts a dump if an interface changes, as it does whenever a pod starts.
        for _ in 1..DUMP_ATTEMPTS {
            match read_network(&handle).await {
                Err(rtnetlink::Error::IncompleteDump) => {}
                result => return result.map_err(std::io::Error::other),
            }
        }
        read_network(&handle).await.map_err(std::io::Error::other)
    })
}

async fn read_network(
    handle: &rtnetlink::Handle,
) -> Result<(Vec<Interface>, Option<Ipv4Addr>), rtnetlink::Error> {
    let mut found: Vec<(u32, Interface)> = Vec::new();
    let mut links = std::pin::pin!(handle.link().dump().execute());
    while let Some(link) = links.try_next().await? {
        let mut interface = Interface {
            name: String::new(),
            mac: None,
            up: link.header.flags.contains(LinkFlags::Up),
            addresses: Vec::new(),
        };
        for attribute in link.attributes {
            match attribute {
                LinkAttribute::IfName(name) => interface.name = name,
                LinkAttribute::Address(bytes) => interface.mac = bytes.try_into().ok().map(MacAddress),
                _ => {}
            }
        }
        found.push((link.header.index, interface));
    }
    let mut addresses = std::pin::pin!(handle.address().dump().execute());
    while let Some(message) = addresses.try_next().await? {
        let prefix = message.header.prefix_len;
        // Use IFA_LOCAL: on a point-to-point link, IFA_ADDRESS is the peer's address.
        let local = message.attributes.iter().find_map(|a| match a {
            AddressAttribute::Local(IpAddr::V4(ip)) => Some(*ip),
            _ => None,
        });
        let net = local.and_then(|ip| Ipv4Net::new(ip, prefix).ok());
        if let (Some(net), Some((_, interface))) =
            (net, found.iter_mut().find(|(index, _)| *index == message.header.index))
        {
            interface.addresses.push(net);
        }
    }
    let mut gateway = None;
    let mut routes = std::pin::pin!(handle.route().dump().match_family(AddressFamily::Inet).execute());
    while let Some(route) = routes.try_next().await? {
        if route.header.destination_prefix_length == 0 && gateway.is_none() {
            gateway = route.attributes.iter().find_map(|a| match a {
                RouteAttribute::Gateway(RouteAddress::Inet(ip)) => Some(*ip),
                _ => None,
            });
        }
    }
    Ok((found.into_iter().map(|(_, interface)| interface).collect(), gateway))
}

/// Converts an I/O error from `Facts::gather`, which inspects this node, into a retryable error with a remedy.
pub fn facts_error(error: std::io::Error) -> StepError {
    StepError::transient(
        format!("cannot gather facts about this node: {error}"),
        "check the node's console for kernel errors, then reboot the node",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listening_ports_are_read_from_proc() {
        let listen = "   0: 00000000:192B 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0";
        let open = "   1: 0100007F:192B 0100007F:A0B2 01 00000000:00000000 00:00000000 00000000     0";
        assert_eq!(listening_port(listen), Some(6443));
        assert_eq!(listening_port(open), None);
        assert_eq!(listening_port("  sl  local_address rem_address   st tx_queue"), None);
    }

    /// The kubelet package installs .kubelet-keep in the manifests directory.
    #[test]
    fn hidden_file_in_manifests_does_not_count_as_kubeadm_run() {
        let host = host::fake::Fake::new();
        host.put("/etc/kubernetes/manifests/.kubelet-keep", "");
        assert!(!Facts::gather_files(&host).kubeadm_began);
        host.put("/etc/kubernetes/manifests/etcd.yaml", "kind: Pod\n");
        assert!(Facts::gather_files(&host).kubeadm_began);
    }

    #[test]
    fn runtime_versions_of_debian_and_upstream_are_read() {
        for (text, version) in [
            ("containerd github.com/containerd/containerd 1.7.24~ds1 1.7.24~ds1-6", Some((1, 7, 24))),
            ("containerd github.com/containerd/containerd/v2 v2.1.0 abc", Some((2, 1, 0))),
            ("Docker version 26.1.5+dfsg1, build 411e817", Some((26, 1, 5))),
            ("Docker version 29.1.1, build 9a84135", Some((29, 1, 1))),
            ("nothing", None),
        ] {
            assert_eq!(runtime_version(text), version, "{text}");
        }
    }

    #[test]
    fn the_loopback_interface_is_found_by_netlink() {
        let (interfaces, _) = network().expect("netlink should work without privileges");
        let lo = interfaces.iter().find(|i| i.name == "lo").expect("lo should exist in every namespace");
        assert!(lo.mac.is_some());
    }
}

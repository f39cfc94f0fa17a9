//! Builds the command lines of the nspawn driver. The functions are pure, so that tests can compare them exactly.

use std::path::{Path, PathBuf};

use crate::local::machine::{DATA_DISK_PREFIX, Disk, Machine};
use crate::local::plan::Network;
use crate::local::tools::{self, text};

/// The names of network namespaces and control groups of one cluster: `kindling-ID` and `kindling-ID-NODE`.
#[derive(Debug, Clone)]
pub struct Names {
    prefix: String,
}

impl Names {
    pub fn new(id: &str) -> Self {
        Self { prefix: crate::client::connector::local::namespace_of(id) }
    }

    /// The namespace of the bridge.
    pub fn bridge(&self) -> &str {
        &self.prefix
    }

    /// The name of a node's namespace and control group.
    pub fn machine(&self, name: &str) -> String {
        format!("{}-{name}", self.prefix)
    }

    pub fn is_ours(&self, name: &str) -> bool {
        name.strip_prefix(&self.prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
    }

    /// nspawn's machine name, which must be a host name of at most 64 characters.
    fn nspawn(&self, machine: &Machine) -> String {
        let name = self.machine(&machine.name);
        if name.len() <= 60 { name } else { format!("{}-{}", self.prefix, machine.index) }
    }
}

type Line = Vec<String>;

fn line(args: &[&str]) -> Line {
    args.iter().map(|a| (*a).to_owned()).collect()
}

/// Creates the bridges that are not among `existing`: one for each subnet, and one without an address for each of the
/// `additional` networks. Their namespace routes between the subnets, and has no route to the host. The commands do not
/// disturb the nodes that are connected.
pub fn bridges<'n>(
    names: &Names,
    networks: impl Iterator<Item = &'n Network>,
    additional: usize,
    existing: &[&str],
) -> Vec<Line> {
    let ns = names.bridge();
    let ip = |args: &[&str]| line(&[&["ip", "-n", ns], args].concat());
    let enable =
        |path: &str| line(&["ip", "netns", "exec", ns, "sh", "-c", &format!("echo 1 >/proc/sys/net/{path}")]);
    let create =
        |name: &str| (!existing.contains(&name)).then(|| ip(&["link", "add", name, "up", "type", "bridge"]));
    // With forwarding, the gateway rejects packets for the internet instead of dropping them, so clients fail at once.
    let mut lines = vec![ip(&["link", "set", "lo", "up"]), enable("ipv4/ip_forward")];
    for (n, network) in networks.enumerate() {
        let (bridge, address) =
            (&format!("br{n}"), &format!("{}/{}", network.gateway, network.subnet.prefix_len()));
        lines.extend(create(bridge));
        lines.push(ip(&["address", "replace", address, "dev", bridge]));
        if let Some(gateway) = network.gateway6 {
            lines.extend([
                enable("ipv6/conf/all/forwarding"),
                ip(&["address", "replace", &gateway.to_string(), "dev", bridge, "nodad"]),
            ]);
            lines.extend(
                network
                    .subnets6
                    .iter()
                    .map(|subnet| ip(&["route", "replace", &subnet.to_string(), "dev", bridge])),
            );
        }
    }
    lines.extend((0..additional).filter_map(|n| create(&format!("link{n}"))));
    lines
}

/// Returns `None` if no node uses DHCP. The server writes its leases to `directory`.
pub fn dhcp_server<'n>(
    names: &Names,
    networks: impl Iterator<Item = &'n Network>,
    directory: &Path,
) -> Option<Line> {
    let ranges = Vec::from_iter(
        networks.filter_map(|it| it.dhcp_range).map(|it| format!("--dhcp-range={},{},1h", it.first, it.last)),
    );
    let mut args =
        line(&["nsenter", &format!("--net=/run/netns/{}", names.bridge()), "--", &tools::path("dnsmasq")]);
    args.extend(line(&[
        "--no-daemon",
        "--conf-file=/dev/null",
        "--port=0",
        "--no-ping",
        "--dhcp-authoritative",
    ]));
    args.push(format!("--dhcp-leasefile={}", directory.join("dhcp.leases").display()));
    (!ranges.is_empty()).then(|| [args, ranges].concat())
}

/// Creates a node's namespace, with a veth pair for each interface. The node's end stays down and has no address,
/// because the seed's network-config sets it up.
pub fn plug_in(names: &Names, machine: &Machine) -> Vec<Line> {
    let (bridge, ns) = (names.bridge(), names.machine(&machine.name));
    let ip = |args: &[&str]| line(&[&["ip", "-n", bridge, "link"], args].concat());
    let primary = (machine.interface.clone(), machine.mac, format!("br{}", machine.network), None);
    // A container has no udev, which would name an interface after its MAC address.
    let others = machine
        .nics
        .iter()
        .map(|it| (format!("enx{}", it.mac).replace(':', ""), it.mac, format!("link{}", it.network), it.mtu));
    let mut lines = vec![line(&["ip", "netns", "add", &ns])];
    for (port, (name, mac, master, mtu)) in ports(machine).zip([primary].into_iter().chain(others)) {
        lines.push(ip(&[
            "add",
            &port,
            "type",
            "veth",
            "peer",
            "name",
            &name,
            "address",
            &mac.to_string(),
            "netns",
            &ns,
        ]));
        lines.extend(mtu.map(|mtu: u16| ip(&["set", &port, "mtu", &mtu.to_string()])));
        lines.push(ip(&["set", &port, "master", &master, "up"]));
    }
    lines
}

/// The bridges' ends of a node's veth pairs.
pub fn ports(machine: &Machine) -> impl Iterator<Item = String> {
    let others = machine.nics.iter().map(|nic| format!("n{}-{}", machine.index, nic.network));
    [format!("n{}", machine.index)].into_iter().chain(others)
}

/// The directory that stands in for a data disk.
pub fn data_directory(node: &Path, disk: &Disk) -> PathBuf {
    node.join(format!("{DATA_DISK_PREFIX}{}", disk.serial))
}

/// The paths of a node's files, and its requirements on this host.
#[derive(Debug)]
pub struct Boot<'a> {
    /// The root file system: a directory, or a file that an update has written.
    pub slot: &'a Path,
    pub directory: &'a Path,
    /// The state directory, and the binary that power-cycles a node when it reboots.
    pub state: &'a Path,
    pub program: &'a Path,
    /// The control groups that the node enters before it starts, so that nodes do not share one `system.slice`.
    pub cgroups: &'a [String],
    /// Whether this host has cgroup v1, alone or in addition to v2.
    pub legacy_cgroups: bool,
    pub has_kmsg: bool,
}

/// Returns a script that runs the node, and power-cycles it when it reboots. The script stays outside the node's mount
/// namespace, in which new network namespaces would be invisible to other processes.
const RESTART: &str = include_str!("restart.sh");

/// Returns a script that enters the control groups, mounts the overlay on the slot and executes nspawn, in a private
/// mount namespace. /etc is mounted a second time outside the root, because nspawn covers the root with a read-only
/// mount, through which no writable mount is possible.
const LAUNCH: &str = include_str!("launch.sh");

pub fn launch(names: &Names, machine: &Machine, boot: &Boot<'_>) -> Line {
    let directory = boot.directory;
    let root = text(&directory.join("root"));
    let upper = format!(
        "upperdir={},workdir={}",
        directory.join("upper").display(),
        directory.join("work").display()
    );
    // nspawn starts inside the network namespace. With its own option for that, it mounts /sys before it enters, and
    // cloud-init then sees the host's links.
    let mut args = line(&["sh", "-c", RESTART, "restart"]);
    args.extend([text(boot.program), text(boot.state), machine.name.clone()]);
    args.extend(line(&["nsenter", &format!("--net=/run/netns/{}", names.machine(&machine.name)), "--"]));
    args.extend(line(&["unshare", "--mount", "--propagation", "slave", "--", "sh", "-c", LAUNCH, "launch"]));
    args.extend([boot.cgroups.join(" "), text(boot.slot), upper, root.clone()]);
    args.extend(line(&["systemd-nspawn", "--register=no", "--keep-unit", "--boot", "--capability=all"]));
    args.push(format!("--directory={root}"));
    args.push(format!("--machine={}", names.nspawn(machine)));
    args.push(format!("--hostname={}", machine.name));
    // As the sealed disk is: nothing but /etc, /var and what is in memory can be written to.
    args.push("--read-only".into());
    args.push(format!("--bind={}:/etc", directory.join("root-etc").display()));
    args.push(format!("--bind={}:/var", directory.join("var").display()));
    args.push(format!("--bind={}:/boot", directory.join("boot").display()));
    args.extend(
        machine
            .disks
            .iter()
            .map(|it| format!("--bind={}:{}", data_directory(directory, it).display(), it.mount)),
    );
    if boot.has_kmsg {
        // The kubelet reads the kernel's log.
        args.push("--bind=/dev/kmsg".into());
    }
    // runc needs a session keyring, and Cilium needs a perf ring buffer.
    args.push("--system-call-filter=@keyring @privileged @raw-io bpf perf_event_open".into());
    args.extend(line(&["--resolv-conf=off", "--timezone=off", "--link-journal=no", "--console=read-only"]));
    if boot.legacy_cgroups {
        args.push("SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE=1".into());
    }
    args
}

/// An early unit that remounts the paths that nspawn mounts read-only and a node must write. /sys itself stays
/// read-only, or systemd would start udev in the container.
///
/// At shutdown, the unit thaws the node's control groups. With cgroup v1, runc freezes a container while it configures
/// it. If runc is killed at that moment, the frozen process cannot be killed, and the node would never stop or reboot.
pub const UNIT: &str = r#"[Unit]
Description=Kernel settings of a machine in namespaces, writable
DefaultDependencies=no
Before=sysinit.target systemd-sysctl.service systemd-modules-load.service shutdown.target
Conflicts=shutdown.target

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/mount --make-rshared /
ExecStart=/bin/mount -o remount,bind,rw /proc/sys
ExecStart=/bin/sh -c 'while read -r _ path _; do case $path in /sys/fs/cgroup*) mount -o remount,bind,rw "$path" || exit 1;; esac; done </proc/self/mounts'
ExecStop=-/bin/sh -c 'find /sys/fs/cgroup -name freezer.state | while read -r state; do echo THAWED >"$state"; done'
"#;
pub const UNIT_NAME: &str = "kindling-machine.service";

#[cfg(test)]
mod tests {
    use super::*;
    use model::role::types::RoleName;

    fn machine() -> Machine {
        Machine {
            index: 1,
            name: "w1".into(),
            role: RoleName::Worker,
            address: Some([10, 0, 0, 21].into()),
            network: 0,
            mac: "52:54:00:8a:4d:57".parse().expect("a MAC"),
            interface: "host0".into(),
            cpus: 2,
            memory_mb: 2048,
            disk_gb: None,
            nics: Vec::new(),
            disks: Vec::new(),
        }
    }

    #[test]
    fn the_cable_is_made_in_the_bridges_namespace() {
        let names = Names::new("ab12cd");
        let lines: Vec<String> = plug_in(&names, &machine()).iter().map(|l| l.join(" ")).collect();
        assert_eq!(
            lines,
            [
                "ip netns add kindling-ab12cd-w1",
                "ip -n kindling-ab12cd link add n1 type veth peer name host0 address 52:54:00:8a:4d:57 netns kindling-ab12cd-w1",
                "ip -n kindling-ab12cd link set n1 master br0 up",
            ]
        );
    }

    #[test]
    fn the_launch_line_is_exactly_this() {
        let cgroups = [
            "/sys/fs/cgroup/cpu/kindling-ab12cd-w1".to_owned(),
            "/sys/fs/cgroup/pids/kindling-ab12cd-w1".to_owned(),
        ];
        let boot = Boot {
            slot: Path::new("/image/tree"),
            directory: Path::new("/s/nodes/w1"),
            state: Path::new("/s"),
            program: Path::new("/bin/kindling"),
            cgroups: &cgroups,
            legacy_cgroups: true,
            has_kmsg: true,
        };
        assert_eq!(
            launch(&Names::new("ab12cd"), &machine(), &boot),
            [
                "sh",
                "-c",
                RESTART,
                "restart",
                "/bin/kindling",
                "/s",
                "w1",
                "nsenter",
                "--net=/run/netns/kindling-ab12cd-w1",
                "--",
                "unshare",
                "--mount",
                "--propagation",
                "slave",
                "--",
                "sh",
                "-c",
                LAUNCH,
                "launch",
                "/sys/fs/cgroup/cpu/kindling-ab12cd-w1 /sys/fs/cgroup/pids/kindling-ab12cd-w1",
                "/image/tree",
                "upperdir=/s/nodes/w1/upper,workdir=/s/nodes/w1/work",
                "/s/nodes/w1/root",
                "systemd-nspawn",
                "--register=no",
                "--keep-unit",
                "--boot",
                "--capability=all",
                "--directory=/s/nodes/w1/root",
                "--machine=kindling-ab12cd-w1",
                "--hostname=w1",
                "--read-only",
                "--bind=/s/nodes/w1/root-etc:/etc",
                "--bind=/s/nodes/w1/var:/var",
                "--bind=/s/nodes/w1/boot:/boot",
                "--bind=/dev/kmsg",
                "--system-call-filter=@keyring @privileged @raw-io bpf perf_event_open",
                "--resolv-conf=off",
                "--timezone=off",
                "--link-journal=no",
                "--console=read-only",
                "SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE=1",
            ]
        );
    }

    #[test]
    fn another_clusters_names_are_not_ours() {
        let names = Names::new("ab12cd");
        assert!(names.is_ours("kindling-ab12cd") && names.is_ours("kindling-ab12cd-w1"));
        assert!(
            !names.is_ours("kindling-ab12ce-w1")
                && !names.is_ours("kindling-ab12cdx")
                && !names.is_ours("cni-1")
        );
    }
}

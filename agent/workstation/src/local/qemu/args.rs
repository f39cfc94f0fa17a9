//! Builds QEMU's command lines. The functions are pure, so that tests can compare them exactly. All paths are relative
//! to the state directory, because the path of a Unix socket is limited to 108 bytes.

use std::net::Ipv4Addr;
use std::path::Path;

use crate::client::connector::local::{GATEWAY_NETWORK, GATEWAY_SOCKET};
use crate::local::UpError;
use crate::local::machine::{DATA_DISK_PREFIX, Disk, Machine, Nic};
use crate::local::memory::{HOST_MB, TRANSLATED_MB};
use crate::local::plan::UpPlan;
use crate::local::tools::text;

/// How QEMU executes guest code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Accelerator {
    Kvm,
    Tcg(Translation),
}

/// QEMU's largest buffer for translated code on an x86 host (tcg/region.c). Its default is [`TRANSLATED_MB`].
const MAX_BUFFER_MB: u64 = 2047;

/// The settings for translating guest code without KVM.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Translation {
    pub buffer_mb: u64,
    pub threads: Threads,
}

/// The host threads that run a VM's vCPUs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Threads {
    /// A thread for each.
    Multi,
    /// One thread runs all vCPUs.
    Single,
}

impl Translation {
    /// Chooses the settings for a host with `host_mb` MiB of memory and `host_cpus` CPUs.
    pub fn on(host_mb: u64, host_cpus: usize, machines: &[Machine]) -> Self {
        // A control plane node has about 1.1 GiB of translated code. With QEMU's default of 1 GiB, the buffer is
        // flushed every few minutes, which stalls the API server for seconds. Use more only if the guests and the host
        // leave enough memory.
        let guests: u64 = machines.iter().map(|machine| u64::from(machine.memory_mb)).sum();
        let count = u64::try_from(machines.len()).unwrap_or(u64::MAX).max(1);
        let buffer_mb =
            (host_mb.saturating_sub(guests + HOST_MB) / count).clamp(TRANSLATED_MB, MAX_BUFFER_MB);
        // If the VMs outnumber the CPUs, a vCPU would spin on a lock held by another vCPU that is not scheduled.
        let threads = if machines.len() > host_cpus { Threads::Single } else { Threads::Multi };
        Self { buffer_mb, threads }
    }
}

/// All CPU features that QEMU emulates, except those that are fast only in hardware.
///
/// - With `erms` and `fsrm`, guests copy with `rep movsb`, which QEMU runs byte by byte. File copies take twice as
///   long.
/// - `la57` adds a fifth page table level, which QEMU walks at each TLB miss.
const EMULATED_CPU: &str = "max,erms=off,fsrm=off,la57=off";

/// The kernel parameters of an emulated VM, which systemd-stub(7) reads from the firmware.
///
/// - `highres=off` rounds timers to the kernel's tick. A control plane's short sleeps otherwise expire thousands of
///   times a second, and each expiry flushes the emulated TLB. This saves a fifth of an idle node's CPU time.
/// - `tsc=reliable`: QEMU derives the TSC from the host's clock. A guest that is descheduled while it checks the TSC
///   marks it unstable, and then reads the time from a slow device.
const EMULATED_KERNEL_ARGS: &str =
    "type=11,value=io.systemd.stub.kernel-cmdline-extra=highres=off tsc=reliable";

/// The UEFI firmware: the code that all VMs share, and the template for each VM's variables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Firmware {
    pub code: String,
    pub vars: String,
}

fn directory(machine: &Machine) -> String {
    format!("nodes/{}", machine.name)
}

pub fn machine(machine: &Machine, uuid: &str, accelerator: Accelerator, firmware: &Firmware) -> Vec<String> {
    let directory = directory(machine);
    let (accel, cpu, smbios) = match accelerator {
        Accelerator::Kvm => ("kvm".to_owned(), "host", None),
        Accelerator::Tcg(Translation { buffer_mb, threads }) => {
            let threads = match threads {
                Threads::Multi => "multi",
                Threads::Single => "single",
            };
            (format!("tcg,thread={threads},tb-size={buffer_mb}"), EMULATED_CPU, Some(EMULATED_KERNEL_ARGS))
        }
    };
    let mut args = Args::new("qemu-system-x86_64");
    args.add("-name", &machine.name);
    args.flags(&["-no-user-config", "-nodefaults"]);
    args.add("-machine", "q35").add("-accel", accel).add("-cpu", cpu);
    args.add("-smp", machine.cpus).add("-m", machine.memory_mb).add("-uuid", uuid);
    if let Some(smbios) = smbios {
        args.add("-smbios", smbios);
    }
    args.add("-display", "none");
    args.add("-drive", format!("if=pflash,unit=0,format=raw,readonly=on,file={}", firmware.code));
    args.add("-drive", format!("if=pflash,unit=1,format=raw,file={directory}/vars.fd"));
    // No cache=unsafe: a power cut must leave what the guest had flushed.
    args.add("-drive", format!("if=none,id=disk,format=qcow2,discard=unmap,file={directory}/disk.qcow2"));
    args.add("-device", "virtio-blk-pci,drive=disk,bootindex=0");
    args.add("-drive", format!("if=none,id=seed,format=raw,readonly=on,file={directory}/seed.img"));
    args.add("-device", "virtio-blk-pci,drive=seed");
    args.add(
        "-netdev",
        format!("stream,id=net,server=off,addr.type=unix,addr.path={}", socket(machine, None)),
    );
    args.add("-device", format!("virtio-net-pci,netdev=net,mac={}", machine.mac));
    for Nic { mac, network, .. } in &machine.nics {
        let socket = socket(machine, Some(*network));
        args.add("-netdev", format!("stream,id=link{network},server=off,addr.type=unix,addr.path={socket}"));
        args.add("-device", format!("virtio-net-pci,netdev=link{network},mac={mac}"));
    }
    for (n, disk) in machine.disks.iter().enumerate() {
        args.add(
            "-drive",
            format!("if=none,id=data{n},format=qcow2,discard=unmap,file={}", data_file(machine, disk)),
        );
        args.add("-device", format!("virtio-blk-pci,drive=data{n},serial={}", disk.serial));
    }
    args.add("-device", "virtio-rng-pci");
    args.add("-chardev", format!("file,id=console,append=on,path={directory}/console.log"));
    args.add("-serial", "chardev:console");
    args.add("-qmp", format!("unix:{directory}/qmp.sock,server=on,wait=off"));
    args.0
}

/// The gateway is a QEMU process without a guest. It forwards a port of the host through slirp to the switch.
/// `restrict=on` keeps every packet on this host. The connector forwards more ports through the monitor.
pub fn gateway(plan: &UpPlan, port: u16) -> Result<Vec<String>, UpError> {
    let mut args = Args::new("qemu-system-x86_64");
    args.add("-name", format!("{}-gateway", plan.cluster));
    args.flags(&["-no-user-config", "-nodefaults"]);
    args.add("-machine", "none").add("-display", "none");
    let (dns, dhcp) = unused(plan)?;
    let (api, network) = (&plan.api, &plan.network);
    args.add(
        "-netdev",
        format!(
            "user,id={GATEWAY_NETWORK},restrict=on,ipv6=off,net={},host={},dns={dns},dhcpstart={dhcp},hostfwd=tcp:127.0.0.1:{port}-{}:{}",
            network.subnet, network.gateway, api.address, api.port
        ),
    );
    args.add("-netdev", "stream,id=switch,server=off,addr.type=unix,addr.path=switch/host.sock");
    args.add("-netdev", format!("hubport,id=hub0,hubid=0,netdev={GATEWAY_NETWORK}"));
    args.add("-netdev", "hubport,id=hub1,hubid=0,netdev=switch");
    args.add("-qmp", format!("unix:{GATEWAY_SOCKET},server=on,wait=off"));
    Ok(args.0)
}

/// slirp's DNS and DHCP servers get the two highest free addresses of the subnet. With a node's address, slirp would
/// answer that node's ARP requests.
fn unused(plan: &UpPlan) -> Result<(Ipv4Addr, Ipv4Addr), UpError> {
    let subnet = plan.network.subnet;
    let taken = |address: &Ipv4Addr| {
        *address == plan.network.gateway
            || *address == plan.api.address
            || plan.machines.iter().any(|m| m.address == Some(*address))
    };
    let (first, last) = (u32::from(subnet.network()) + 1, u32::from(subnet.broadcast()).saturating_sub(1));
    let mut free = (first..=last).rev().map(Ipv4Addr::from).filter(|a| !taken(a));
    match (free.next(), free.next()) {
        (Some(dns), Some(dhcp)) => Ok((dns, dhcp)),
        _ => Err(UpError::new(
            format!(
                "{subnet} has fewer than two free addresses; QEMU's user-mode network needs two for DNS and DHCP"
            ),
            "use a larger subnet",
        )),
    }
}

/// Makes an empty disk over the baked one.
pub fn disk(backing: &Path, disk: &Path, size_gb: u32) -> Vec<String> {
    let mut args = Args::new("qemu-img");
    args.flags(&["create", "-q", "-f", "qcow2", "-F", "qcow2"]);
    args.add("-b", backing.display());
    args.flags(&[&text(disk), &format!("{size_gb}G")]);
    args.0
}

/// Creates a blank data disk.
pub fn data_disk(file: &Path, disk: &Disk) -> Vec<String> {
    let mut args = Args::new("qemu-img");
    args.flags(&["create", "-q", "-f", "qcow2", &text(file), &format!("{}G", disk.size_gb)]);
    args.0
}

/// The path of a data disk in the state directory.
pub fn data_file(machine: &Machine, disk: &Disk) -> String {
    format!("{}/{DATA_DISK_PREFIX}{}.qcow2", directory(machine), disk.serial)
}

/// The path through which a VM connects to the switch of a network.
pub fn socket(machine: &Machine, network: Option<usize>) -> String {
    format!("{}/{}.sock", switch_directory(network), machine.index)
}

/// The directory with the sockets of an additional network or, with `None`, of the main network.
pub fn switch_directory(network: Option<usize>) -> String {
    network.map_or("switch".into(), |n| format!("switch-link{n}"))
}

struct Args(Vec<String>);

impl Args {
    fn new(program: &str) -> Self {
        Self(vec![program.to_owned()])
    }

    fn add(&mut self, key: &str, value: impl ToString) -> &mut Self {
        self.0.extend([key.to_owned(), value.to_string()]);
        self
    }

    fn flags(&mut self, flags: &[&str]) {
        self.0.extend(flags.iter().map(|f| (*f).to_owned()));
    }
}

#[cfg(test)]
mod tests {
    use model::error::Diagnostic;

    use super::*;
    use crate::local::DriverName;
    use crate::local::plan::{Api, Network};
    use model::role::types::RoleName;

    fn node(index: usize, name: &str, last: u8) -> Machine {
        Machine {
            index,
            name: name.into(),
            role: RoleName::ControlPlane,
            address: Some([10, 0, 0, last].into()),
            network: 0,
            mac: format!("52:54:00:00:00:{last:02x}").parse().expect("a MAC"),
            interface: "host0".into(),
            cpus: 2,
            memory_mb: 2048,
            disk_gb: None,
            nics: Vec::new(),
            disks: Vec::new(),
        }
    }

    fn plan(subnet: &str) -> UpPlan {
        UpPlan {
            version: 1,
            cluster: "demo".into(),
            driver: DriverName::Qemu,
            image: "/image/kindling.qcow2".into(),
            image_id: String::new(),
            seeds: "/seeds".into(),
            seeds_id: String::new(),
            api: Api { address: [10, 0, 0, 1].into(), port: 6443, name: "kubeapi.kindling.test".into() },
            other_networks: Vec::new(),
            network: Network {
                gateway6: None,
                subnets6: [].into(),
                dhcp_range: None,
                gateway: [10, 0, 0, 2].into(),
                subnet: subnet.parse().expect("a subnet"),
            },
            disk_gb: 20,
            machines: vec![node(0, "cp1", 3), node(1, "w1", 254)],
        }
    }

    #[test]
    fn a_machine_is_started_by_exactly_this() {
        let firmware = Firmware { code: "/usr/share/OVMF/OVMF_CODE_4M.fd".into(), vars: String::new() };
        let translation = Translation { buffer_mb: 1930, threads: Threads::Multi };
        let line = machine(&node(0, "cp1", 3), "0-0", Accelerator::Tcg(translation), &firmware).join(" ");
        assert_eq!(
            line,
            "qemu-system-x86_64 -name cp1 -no-user-config -nodefaults -machine q35 -accel tcg,thread=multi,tb-size=1930 \
             -cpu max,erms=off,fsrm=off,la57=off -smp 2 -m 2048 -uuid 0-0 \
             -smbios type=11,value=io.systemd.stub.kernel-cmdline-extra=highres=off tsc=reliable -display none \
             -drive if=pflash,unit=0,format=raw,readonly=on,file=/usr/share/OVMF/OVMF_CODE_4M.fd \
             -drive if=pflash,unit=1,format=raw,file=nodes/cp1/vars.fd \
             -drive if=none,id=disk,format=qcow2,discard=unmap,file=nodes/cp1/disk.qcow2 \
             -device virtio-blk-pci,drive=disk,bootindex=0 \
             -drive if=none,id=seed,format=raw,readonly=on,file=nodes/cp1/seed.img -device virtio-blk-pci,drive=seed \
             -netdev stream,id=net,server=off,addr.type=unix,addr.path=switch/0.sock \
             -device virtio-net-pci,netdev=net,mac=52:54:00:00:00:03 -device virtio-rng-pci \
             -chardev file,id=console,append=on,path=nodes/cp1/console.log -serial chardev:console \
             -qmp unix:nodes/cp1/qmp.sock,server=on,wait=off"
        );
    }

    #[test]
    fn translated_code_gets_what_the_host_can_spare() {
        let machines = plan("10.0.0.0/24").machines;
        let buffer = |host_mb| Translation::on(host_mb, 2, &machines).buffer_mb;
        assert_eq!(buffer(4096), 1024, "QEMU's own is the least");
        assert_eq!(buffer(9144), 1500);
        assert_eq!(buffer(65_536), 2047, "and QEMU takes no more");
    }

    #[test]
    fn machines_that_share_a_processor_have_one_thread_each() {
        let machines = plan("10.0.0.0/24").machines;
        let threads = |host_cpus| Translation::on(4096, host_cpus, &machines).threads;
        assert_eq!(threads(machines.len()), Threads::Multi);
        assert_eq!(threads(machines.len() - 1), Threads::Single);
    }

    #[test]
    fn the_gateway_keeps_off_the_addresses_of_the_cluster() {
        let line = gateway(&plan("10.0.0.0/24"), 40001).expect("arguments").join(" ");
        assert_eq!(
            line,
            "qemu-system-x86_64 -name demo-gateway -no-user-config -nodefaults -machine none -display none \
             -netdev user,id=host,restrict=on,ipv6=off,net=10.0.0.0/24,host=10.0.0.2,dns=10.0.0.253,dhcpstart=10.0.0.252,\
             hostfwd=tcp:127.0.0.1:40001-10.0.0.1:6443 \
             -netdev stream,id=switch,server=off,addr.type=unix,addr.path=switch/host.sock \
             -netdev hubport,id=hub0,hubid=0,netdev=host -netdev hubport,id=hub1,hubid=0,netdev=switch \
             -qmp unix:gateway.sock,server=on,wait=off"
        );
    }

    #[test]
    fn a_subnet_without_room_for_slirp_is_refused() {
        let error = gateway(&plan("10.0.0.0/30"), 40001).expect_err("no room").with_remedy();
        assert_eq!(
            error,
            "10.0.0.0/30 has fewer than two free addresses; QEMU's user-mode network needs two for DNS and DHCP\n  remedy: use a larger subnet"
        );
    }
}

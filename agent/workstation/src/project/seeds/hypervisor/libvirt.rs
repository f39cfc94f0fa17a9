//! Domain XML (<https://libvirt.org/formatdomain.html>) for each node, to be used with the image's qcow2.

use super::shared::text;
use super::vm::{Nic, Target, Vm, VmDisk};
use crate::project::cluster_file::placement::Link;
use crate::project::cluster_file::{Cluster, Node};
use crate::project::seeds::{Output, gets_seed};

const HOST_CPU: &str = "  <cpu mode='host-passthrough'/>\n";
/// The CPU and the kernel parameters of `kindling up`, whose QEMU driver gives the reasons.
const EMULATED_CPU: &str = "  <cpu mode='maximum'>
    <feature policy='disable' name='erms'/>
    <feature policy='disable' name='fsrm'/>
    <feature policy='disable' name='la57'/>
  </cpu>
  <sysinfo type='smbios'>
    <oemStrings>
      <entry>io.systemd.stub.kernel-cmdline-extra=highres=off tsc=reliable</entry>
    </oemStrings>
  </sysinfo>
";
const EMULATED_SMBIOS: &str = "    <smbios mode='sysinfo'/>\n";

pub fn outputs(cluster: &Cluster, only: Option<&str>) -> Vec<Output> {
    let definition = |node: &Node| {
        let vm = Vm::of(cluster, node, Some(Target::Libvirt));
        text(format!("libvirt/{}.xml", node.name), domain(cluster, node, &vm, &unmarked(cluster, &vm)))
    };
    let nodes = cluster.nodes.iter().filter(|node| gets_seed(cluster, node, only));
    [text("libvirt/define.sh", include_str!("define.sh"))].into_iter().chain(nodes.map(definition)).collect()
}

/// `kind` is `network` or `bridge`.
fn interface(kind: &str, nic: &Nic) -> String {
    let mtu = nic.mtu.map(|mtu| format!("      <mtu size='{mtu}'/>\n")).unwrap_or_default();
    format!(
        "    <interface type='{kind}'>
      <mac address='{}'/>
      <source {kind}='{}'/>
      <model type='virtio'/>
{mtu}    </interface>
",
        nic.mac,
        escaped(nic.link.as_deref().unwrap_or_default())
    )
}

/// The parts of a domain that the cluster file does not determine.
pub struct Storage {
    /// XML elements that identify the domain.
    pub identity: String,
    pub system_disk: String,
    pub seed: String,
    /// The path of each disk in [`Vm::disks`].
    pub data_disks: Vec<String>,
}

/// The paths for a domain that the operator defines. No node name has an underscore.
fn unmarked(cluster: &Cluster, vm: &Vm) -> Storage {
    let stem = format!("{}/{}", cluster.libvirt.clone().unwrap_or_default().folder, vm.name);
    Storage {
        identity: String::new(),
        system_disk: format!("{stem}.qcow2"),
        seed: format!("{stem}-seed.img"),
        data_disks: vm.disks.iter().map(|it| format!("{stem}_{}.qcow2", it.serial)).collect(),
    }
}

/// A disk has `type='file'`, because AppArmor denies QEMU the files behind `type='volume'` (Launchpad 1677398).
fn data_disk(path: &str, letter: char, VmDisk { serial, .. }: &VmDisk) -> String {
    let path = escaped(path);
    format!(
        "    <disk type='file' device='disk'>
      <driver name='qemu' type='qcow2' discard='unmap'/>
      <source file='{path}'/>
      <target dev='vd{letter}' bus='virtio'/>
      <serial>{serial}</serial>
    </disk>
"
    )
}

/// The XML of one node's VM: UEFI without Secure Boot, because the image's kernel is not signed, and virtio devices.
pub fn domain(cluster: &Cluster, node: &Node, vm: &Vm, storage: &Storage) -> String {
    let (placement, name) = (cluster.libvirt.clone().unwrap_or_default(), &vm.name);
    let (accelerator, cpu, smbios) =
        if placement.emulate { ("qemu", EMULATED_CPU, EMULATED_SMBIOS) } else { ("kvm", HOST_CPU, "") };
    let kind = if matches!(placement.link, Link::Bridge(_)) { "bridge" } else { "network" };
    let data_disks = ('c'..='z')
        .zip(&vm.disks)
        .zip(&storage.data_disks)
        .map(|((letter, it), path)| data_disk(path, letter, it));
    let devices = String::from_iter(data_disks.chain(vm.nics.iter().map(|nic| interface(kind, nic))));
    format!(
        "<!-- Written by `kindling render`. -->
<domain type='{accelerator}'>
  <name>{name}</name>
{identity}  <title>{role} {node} of cluster {cluster}</title>
  <memory unit='MiB'>{memory}</memory>
  <vcpu>{cpus}</vcpu>
  <os firmware='efi'>
    <type arch='x86_64' machine='q35'>hvm</type>
    <firmware>
      <feature enabled='no' name='secure-boot'/>
    </firmware>
    <boot dev='hd'/>
{smbios}  </os>
  <features>
    <acpi/>
  </features>
{cpu}  <clock offset='utc'/>
  <on_reboot>restart</on_reboot>
  <on_crash>restart</on_crash>
  <devices>
    <disk type='file' device='disk'>
      <driver name='qemu' type='qcow2' discard='unmap'/>
      <source file='{system_disk}'/>
      <target dev='vda' bus='virtio'/>
    </disk>
    <disk type='file' device='disk'>
      <driver name='qemu' type='raw'/>
      <source file='{seed}'/>
      <target dev='vdb' bus='virtio'/>
      <readonly/>
    </disk>
{devices}    <serial type='pty'>
      <target port='0'/>
    </serial>
    <console type='pty'>
      <target type='serial' port='0'/>
    </console>
    <channel type='unix'>
      <target type='virtio' name='org.qemu.guest_agent.0'/>
    </channel>
    <rng model='virtio'>
      <backend model='random'>/dev/urandom</backend>
    </rng>
    <memballoon model='virtio'/>
  </devices>
</domain>
",
        identity = storage.identity,
        system_disk = escaped(&storage.system_disk),
        seed = escaped(&storage.seed),
        role = node.role,
        node = node.name,
        cluster = cluster.name,
        memory = vm.size.memory_mb,
        cpus = vm.size.cpus,
    )
}

/// Text for an attribute in single quotes.
pub fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('\'', "&apos;")
}

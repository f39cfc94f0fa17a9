//! `[vsphere]`, `[libvirt]` and `[proxmox]`: the placement and size of a cluster's VMs. All tables and keys are optional.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use model::text::input::Section;

/// The size of each VM.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(default)]
pub struct Size {
    /// The number of vCPUs per VM. kubeadm requires at least two.
    #[schemars(range(min = 2, max = MOST_CPUS), example = 4)]
    pub cpus: u32,
    /// The memory per VM, in MiB.
    #[schemars(range(min = LEAST_MEMORY_MB), example = 8192, extend("multipleOf" = 4))]
    pub memory_mb: u32,
    /// The disk size per VM, in GiB. It must be at least the size of the image.
    #[schemars(range(min = SMALLEST_DISK_GB, max = LARGEST_DISK_GB), example = 40)]
    pub disk_gb: u32,
}

impl Default for Size {
    fn default() -> Self {
        Self { cpus: 2, memory_mb: 4096, disk_gb: SMALLEST_DISK_GB }
    }
}

/// The size of one node's VM, if it differs from that in the hypervisor's table.
#[derive(Debug, Clone, Copy, Default, PartialEq, JsonSchema)]
pub struct OwnSize {
    /// The number of vCPUs.
    #[schemars(range(min = 2, max = MOST_CPUS), example = 8, extend("x-default" = "the value in the hypervisor's table"))]
    pub cpus: Option<u32>,
    /// The memory, in MiB.
    #[schemars(range(min = LEAST_MEMORY_MB), example = 32768, extend("multipleOf" = 4, "x-default" = "the value in the hypervisor's table"))]
    pub memory_mb: Option<u32>,
    /// The size of the system disk, in GiB.
    #[schemars(range(min = SMALLEST_DISK_GB, max = LARGEST_DISK_GB), example = 100, extend("x-default" = "the value in the hypervisor's table"))]
    pub disk_gb: Option<u32>,
}

/// The image's virtual size: a disk can be grown, and never shrunk.
pub const SMALLEST_DISK_GB: u32 = 20;
pub(super) const LARGEST_DISK_GB: u32 = 63_488;
const MOST_CPUS: u32 = 768;
/// The minimum memory of a VM: the kernel reserves a part, and kubeadm requires 1700 MB of the rest.
const LEAST_MEMORY_MB: u32 = 2048;
/// The pattern of a [`name`]: no space at either end. Only [`name`] refuses characters that cannot be printed.
pub(super) const NAME: &str = r"^\S(.*\S)?$";

/// VM placement and size for `kindling render --target vsphere`. Each placement value is a name or an inventory path
/// that govc accepts. The table and all its keys are optional.
#[derive(Debug, Clone, Default, JsonSchema)]
#[schemars(deny_unknown_fields, extend(
    "x-source" = "https://github.com/vmware/govmomi/blob/main/govc/README.md"
))]
pub struct Vsphere {
    /// The datacenter.
    #[schemars(regex(pattern = NAME), example = &"dc1", extend("x-default" = "GOVC_DATACENTER"))]
    pub datacenter: Option<String>,
    /// The datastore for the VM disks.
    #[schemars(regex(pattern = NAME), example = &"vsanDatastore", extend("x-default" = "GOVC_DATASTORE"))]
    pub datastore: Option<String>,
    /// The vSphere VM folder, which must already exist.
    #[schemars(regex(pattern = NAME), example = &"/dc1/vm/kubernetes", extend("x-default" = "GOVC_FOLDER"))]
    pub folder: Option<String>,
    /// The resource pool.
    #[schemars(regex(pattern = NAME), example = &"/dc1/host/cluster1/Resources", extend(
        "x-default" = "GOVC_RESOURCE_POOL"
    ))]
    pub resource_pool: Option<String>,
    /// The port group that the VM network adapters connect to.
    #[schemars(regex(pattern = NAME), example = &"VM Network", extend("x-default" = "GOVC_NETWORK"))]
    pub network: Option<String>,
    #[schemars(flatten)]
    pub size: Size,
}

/// VM placement and size for `kindling render --target libvirt`. The table and all its keys are optional.
#[derive(Debug, Clone, JsonSchema)]
#[schemars(deny_unknown_fields, extend(
    "not" = { "required": ["network", "bridge"] },
    "x-source" = "https://libvirt.org/formatdomain.html"
))]
pub struct Libvirt {
    #[schemars(flatten, with = "LinkKeys")]
    pub link: Link,
    /// The host directory for the VM disks.
    #[schemars(with = "Option<String>", regex(pattern = "^/"), example = &"/srv/kubernetes", extend(
        "default" = Libvirt::default().folder
    ))]
    pub folder: String,
    /// The connection URI of each libvirt host, by a name that a node's or pool's `host` refers to. Kindling looks for
    /// the cluster's VMs on all of them, so keep a host here until it has none.
    #[schemars(default, example = json!({ "kvm1": "qemu+ssh://root@kvm1.example.org/system" }))]
    pub hosts: BTreeMap<String, String>,
    /// Whether QEMU emulates the CPU instead of using KVM. Emulated nodes are too slow for anything but tests.
    #[schemars(default, example = true)]
    pub emulate: bool,
    #[schemars(flatten)]
    pub size: Size,
}

/// The network or bridge that the VM network interfaces connect to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Link {
    /// A libvirt network.
    Network(String),
    /// A bridge of the host.
    Bridge(String),
}

/// The two keys of the file that give a [`Link`].
#[derive(JsonSchema)]
#[allow(dead_code)] // only its schema is used
struct LinkKeys {
    /// The libvirt network that the VM network interfaces connect to.
    #[schemars(regex(pattern = NAME), example = &"nodes", extend("default" = DEFAULT_NETWORK))]
    network: Option<String>,
    /// A host bridge to use instead of a libvirt network.
    #[schemars(regex(pattern = NAME), example = &"br0", extend("x-default" = "none (`network` is used)"))]
    bridge: Option<String>,
}

const DEFAULT_NETWORK: &str = "default";

impl Default for Libvirt {
    fn default() -> Self {
        Self {
            link: Link::Network(DEFAULT_NETWORK.into()),
            folder: "/var/lib/libvirt/images".into(),
            hosts: BTreeMap::new(),
            emulate: false,
            size: Size::default(),
        }
    }
}

/// VM placement and size for `kindling render --target proxmox`. The table and all its keys are optional.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[schemars(deny_unknown_fields, default, extend("x-source" = "https://pve.proxmox.com/pve-docs/qm.1.html"))]
pub struct Proxmox {
    /// The storage for the VM disks. Its content types must include disk images.
    #[schemars(regex(pattern = PROXMOX_ID), example = &"local-zfs")]
    pub storage: String,
    /// The bridge or SDN VNet of the VM network interfaces.
    #[schemars(regex(pattern = PROXMOX_ID), example = &"vmbr1")]
    pub bridge: String,
    /// The VLAN tag of the VMs in the main subnet.
    #[schemars(range(min = 1, max = 4094), example = 10, extend("x-default" = "untagged"))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vlan: Option<u16>,
    /// The CPU type. For live migration between different CPUs, choose a type that all hosts support.
    #[schemars(regex(pattern = PROXMOX_ID), example = &"x86-64-v3")]
    pub cpu_type: String,
    #[serde(flatten)]
    pub size: Size,
}

impl Default for Proxmox {
    fn default() -> Self {
        Self {
            storage: "local-lvm".into(),
            bridge: "vmbr0".into(),
            vlan: None,
            cpu_type: "host".into(),
            size: Size::default(),
        }
    }
}

/// The pattern of [`is_proxmox_id`].
const PROXMOX_ID: &str = "^[A-Za-z0-9][A-Za-z0-9._-]*$";

/// Other characters could add options to the comma-separated values of `qm`.
pub fn is_proxmox_id(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
}

pub fn read_proxmox(mut s: Section<'_, '_>) -> Proxmox {
    let default = Proxmox::default();
    let mut id = |key: &str, default: String| {
        let remedy = format!("specify a name of letters, digits, `.`, `_` and `-`, such as {default}");
        let value = s.optional(key, &remedy).unwrap_or(default);
        if !is_proxmox_id(&value) {
            s.error(key, format!("`{value}` is not a valid name in Proxmox"), remedy);
        }
        value
    };
    let placement = Proxmox {
        storage: id("storage", default.storage),
        bridge: id("bridge", default.bridge),
        cpu_type: id("cpu_type", default.cpu_type),
        vlan: read_vlan(&mut s),
        size: read_size(&mut s),
    };
    s.finish();
    placement
}

pub(super) fn read_vlan(s: &mut Section<'_, '_>) -> Option<u16> {
    const REMEDY: &str = "specify a VLAN ID from 1 to 4094, or remove this key for untagged traffic";
    let id = s.optional("vlan", REMEDY)?;
    if !(1..=4094).contains(&id) {
        s.error("vlan", format!("{id} is not a valid VLAN ID"), REMEDY);
    }
    Some(id)
}

pub fn read_vsphere(mut s: Section<'_, '_>) -> Vsphere {
    let placement = Vsphere {
        datacenter: name(&mut s, "datacenter", "specify the datacenter name, such as dc1"),
        datastore: name(&mut s, "datastore", "specify the datastore name, such as vsanDatastore"),
        folder: name(
            &mut s,
            "folder",
            "specify the name or path of the vSphere VM folder, such as /dc1/vm/kubernetes",
        ),
        resource_pool: name(
            &mut s,
            "resource_pool",
            "specify the name or path of the resource pool, such as /dc1/host/cluster1/Resources",
        ),
        network: name(&mut s, "network", "specify the port group name, such as \"VM Network\""),
        size: read_size(&mut s),
    };
    s.finish();
    placement
}

pub fn read_libvirt(mut s: Section<'_, '_>) -> Libvirt {
    let default = Libvirt::default();
    let network =
        name(&mut s, "network", "specify a network listed by `virsh net-list --all`, such as \"default\"");
    let bridge = name(&mut s, "bridge", "specify a host bridge, such as br0");
    if network.is_some() && bridge.is_some() {
        s.error(
            "bridge",
            "`network` and `bridge` are mutually exclusive",
            "remove either `network` or `bridge`",
        );
    }
    let folder = name(&mut s, "folder", "specify a host directory, such as /var/lib/libvirt/images");
    if folder.as_ref().is_some_and(|folder| !folder.starts_with('/')) {
        s.error(
            "folder",
            "libvirt requires an absolute path",
            "specify a host directory, such as /var/lib/libvirt/images",
        );
    }
    let hosts = s.section("hosts").map(read_hosts).unwrap_or_default();
    let emulate = s.optional("emulate", "specify true or false").unwrap_or_default();
    let size = read_size(&mut s);
    s.finish();
    Libvirt {
        hosts,
        emulate,
        link: bridge.map(Link::Bridge).or(network.map(Link::Network)).unwrap_or(default.link),
        folder: folder.map_or(default.folder, |folder| folder.trim_end_matches('/').to_owned()),
        size,
    }
}

/// Reads `[libvirt.hosts]`.
fn read_hosts(mut s: Section<'_, '_>) -> BTreeMap<String, String> {
    const REMEDY: &str = "specify a connection URI without a password, such as qemu+ssh://root@kvm1/system";
    let mut hosts = BTreeMap::new();
    for host in s.keys() {
        let Some(uri) = name(&mut s, &host, REMEDY) else { continue };
        let parsed = model::text::url::Url::parse(&uri).ok().filter(|it| it.has_authority());
        if !uri.starts_with("qemu") || parsed.is_none() {
            s.error(&host, "the value is not a URI of libvirt's QEMU driver", REMEDY);
        } else if parsed.is_some_and(|it| it.password().is_some()) {
            s.error(&host, "the URI contains a password, which the process list would show", REMEDY);
        }
        hosts.insert(host, uri);
    }
    hosts
}

/// Reads a name, which must not be empty or have leading or trailing whitespace.
pub(super) fn name(s: &mut Section<'_, '_>, key: &str, remedy: &str) -> Option<String> {
    let name: String = s.optional(key, remedy)?;
    if name.trim().is_empty() || name.trim() != name {
        s.error(key, "the value is empty or has leading or trailing whitespace", remedy);
        return None;
    }
    Some(name)
}

fn read_size(s: &mut Section<'_, '_>) -> Size {
    OwnSize::read(s).or(Size::default())
}

impl OwnSize {
    pub fn read(s: &mut Section<'_, '_>) -> Self {
        let size = Self {
            cpus: s.optional("cpus", "specify the number of vCPUs as an integer"),
            memory_mb: s.optional("memory_mb", "specify the memory in MiB, such as 4096"),
            disk_gb: s.optional("disk_gb", "specify the disk size in GiB, such as 40"),
        };
        check_size(s, size.or(Size::default()));
        size
    }

    pub fn or(self, default: Size) -> Size {
        Size {
            cpus: self.cpus.unwrap_or(default.cpus),
            memory_mb: self.memory_mb.unwrap_or(default.memory_mb),
            disk_gb: self.disk_gb.unwrap_or(default.disk_gb),
        }
    }
}

fn check_size(s: &Section<'_, '_>, Size { cpus, memory_mb, disk_gb }: Size) {
    if !(2..=MOST_CPUS).contains(&cpus) {
        s.error(
            "cpus",
            format!("{cpus} is out of range: the vCPU count must be between 2 (the kubeadm minimum) and {MOST_CPUS}"),
            format!("specify 2 to {MOST_CPUS} vCPUs"),
        );
    }
    if memory_mb < LEAST_MEMORY_MB || !memory_mb.is_multiple_of(4) {
        s.error(
            "memory_mb",
            format!("{memory_mb} is invalid: the memory must be a multiple of 4 and at least {LEAST_MEMORY_MB} MiB, the minimum for a control plane node"),
            "specify the memory in MiB, such as 4096",
        );
    }
    if !(SMALLEST_DISK_GB..=LARGEST_DISK_GB).contains(&disk_gb) {
        s.error(
            "disk_gb",
            format!("{disk_gb} is out of range: the disk size must be between {SMALLEST_DISK_GB} (the image size) and {LARGEST_DISK_GB} GiB"),
            format!("specify the disk size in GiB, at least {SMALLEST_DISK_GB}"),
        );
    }
}

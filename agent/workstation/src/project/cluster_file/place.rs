//! A node's failure domain: its own datastore and resource pool on vSphere, or its own host on libvirt.
//!
//! Only the hypervisor's driver reads these keys. They reach no role file.

use schemars::JsonSchema;

use super::placement::{NAME, name};
use model::text::input::Section;

const HOST_EXAMPLE: &str = r#"[nodes]
w1 = { role = "worker", address = "10.0.0.21/24", host = "kvm1" }

[pools]
large = { count = 3, addresses = "10.0.0.50-10.0.0.69/24", host = "kvm1" }

[libvirt]
hosts = { kvm1 = "qemu+ssh://root@kvm1.example.org/system" }"#;

/// The placement of one node's VM, if it differs from that in the hypervisor's table.
#[derive(Debug, Clone, Default, PartialEq, Eq, JsonSchema)]
pub struct Place {
    /// The vSphere datastore for the VM and its data disks. Give each etcd member a different one.
    #[schemars(regex(pattern = NAME), example = &"ssd2", extend("x-default" = "the value in [vsphere]"))]
    pub datastore: Option<String>,
    /// The vSphere resource pool of the VM.
    #[schemars(regex(pattern = NAME), example = &"/dc1/host/cluster2/Resources", extend("x-default" = "the value in [vsphere]"))]
    pub resource_pool: Option<String>,
    /// The libvirt host of the VM: a name in `hosts` of `[libvirt]`.
    #[schemars(regex(pattern = NAME), example = &"kvm1", extend("x-default" = "virsh's default connection (LIBVIRT_DEFAULT_URI)", "x-whole-example" = HOST_EXAMPLE))]
    pub host: Option<String>,
}

impl Place {
    pub fn read(s: &mut Section<'_, '_>) -> Self {
        Self {
            datastore: name(s, "datastore", "specify the datastore name, such as ssd2"),
            resource_pool: name(
                s,
                "resource_pool",
                "specify the name or path of the resource pool, such as /dc1/host/cluster2/Resources",
            ),
            host: name(s, "host", "specify a name in `hosts` of [libvirt], such as kvm1"),
        }
    }
}

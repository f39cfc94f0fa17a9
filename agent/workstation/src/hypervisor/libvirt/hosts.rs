//! The state that the driver's parts share.

use std::sync::OnceLock;

use super::domain::Domain;
use super::virsh::{self, Result, Virsh};
use crate::hypervisor::error::HypervisorError;
use crate::hypervisor::vm::{Power, Vm};
use crate::project::cluster_file::{Cluster, Node, placement};

pub struct Libvirt<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) settings: placement::Libvirt,
    pub(super) hosts: Vec<Virsh>,
    /// The name of the base image's volume, which takes seconds to compute.
    pub(super) image_volume: OnceLock<String>,
}

impl<'a> Libvirt<'a> {
    pub fn connect(cluster: &'a Cluster) -> Result<Self> {
        virsh::check_installed()?;
        let settings = cluster.libvirt.clone().unwrap_or_default();
        let named =
            settings.hosts.iter().map(|(name, uri)| Virsh::new(Some(name.clone()), Some(uri.clone())));
        let default = cluster.nodes.iter().any(|it| it.place.host.is_none()).then(|| Virsh::new(None, None));
        let hosts = named.chain(default).collect();
        Ok(Self { cluster, settings, hosts, image_volume: OnceLock::new() })
    }

    pub(super) fn host(&self, name: Option<&String>) -> &Virsh {
        self.hosts.iter().find(|it| it.name.as_ref() == name).expect("the cluster file lists every host")
    }

    pub(super) fn host_of(&self, vm: &Vm) -> &Virsh {
        self.host(vm.host.as_ref())
    }

    pub(super) fn host_for(&self, node: &Node) -> &Virsh {
        self.host(node.place.host.as_ref())
    }

    /// Fails unless the domain is off.
    pub(super) fn read_stopped(&self, vm: &Vm) -> Result<Domain> {
        let (domain, _) = self.host_of(vm).domain(&vm.uuid)?;
        if domain.vm.power == Power::Off {
            return Ok(domain);
        }
        Err(HypervisorError::failed(format!("{} is running", vm.name), "stop it, and run the command again"))
    }
}

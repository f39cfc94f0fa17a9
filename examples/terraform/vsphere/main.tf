# Clones a VM for each node from an imported kindling.ova. This example has not been run; see docs/terraform.md.

terraform {
  required_providers {
    vsphere = { source = "vmware/vsphere" }
  }
}

variable "seeds" { type = string }
variable "template_uuid" { type = string }
variable "datastore_id" { type = string }
variable "compute_cluster_id" { type = string }
variable "resource_pool_id" { type = string }

variable "datastore" {
  description = "The name of the datastore `datastore_id`, for the data disks"
  type        = string
  default     = null
}

variable "network_ids" {
  description = "The ID of each port group that the cluster file names"
  type        = map(string)
}

module "cluster" {
  source = "../inventory"
  seeds  = var.seeds
}

module "disks" {
  source    = "./disks"
  nodes     = module.cluster.nodes
  datastore = var.datastore
}

resource "vsphere_virtual_machine" "node" {
  for_each = module.cluster.nodes

  name             = each.value.vm
  num_cpus         = each.value.cpus
  memory           = each.value.memory_mb
  resource_pool_id = var.resource_pool_id
  datastore_id     = var.datastore_id
  guest_id         = "ubuntu64Guest"
  firmware         = "efi"
  enable_disk_uuid = true
  extra_config     = module.cluster.guestinfo[each.key]

  clone {
    template_uuid = var.template_uuid
  }

  disk {
    label = "system"
    size  = each.value.disk_gb
  }

  dynamic "disk" {
    for_each = module.disks.paths[each.key]
    content {
      label        = "data${disk.key}"
      unit_number  = disk.key + 1
      attach       = true
      datastore_id = var.datastore_id
      path         = disk.value
    }
  }

  dynamic "network_interface" {
    for_each = each.value.nics
    content {
      network_id     = var.network_ids[network_interface.value.link]
      use_static_mac = true
      mac_address    = network_interface.value.mac
    }
  }

  # A new image or seed must not replace a running node. The provider would also detach every disk that it has not
  # attached itself, such as the volumes of vSphere CSI.
  lifecycle {
    ignore_changes = [clone, disk, extra_config]
  }
}

resource "vsphere_compute_cluster_vm_anti_affinity_rule" "group" {
  for_each = { for group, nodes in module.cluster.anti_affinity_groups : group => nodes if length(nodes) > 1 }

  name                = each.key
  compute_cluster_id  = var.compute_cluster_id
  virtual_machine_ids = [for node in each.value : vsphere_virtual_machine.node[node].id]
}

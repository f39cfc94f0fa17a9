# Creates the inventory's data disks with govc. A node finds a disk by its UUID, which the vSphere provider cannot set.
# Destroying this module deletes no disk.

variable "nodes" {
  description = "The output `nodes` of the inventory module"
  type        = any
}

variable "datastore" {
  description = "The name of the datastore"
  type        = string
}

locals {
  disks = {
    for name, node in var.nodes : name => [
      for disk in node.disks : merge(disk, { path = "${node.vm}_data/${disk.serial}.vmdk" })
    ]
  }
}

resource "terraform_data" "disk" {
  for_each = { for disk in flatten(values(local.disks)) : disk.path => disk }

  lifecycle {
    precondition {
      condition     = var.datastore != null
      error_message = "The cluster has data disks. Set the variable `datastore` to the name of the datastore."
    }
  }

  # An existing disk is kept. A new one gets its final name only after its UUID has been set.
  provisioner "local-exec" {
    command = <<-END
      set -e
      ! govc datastore.ls "$DISK" >/dev/null 2>&1 || exit 0
      govc datastore.mkdir -p "$(dirname "$DISK")"
      ! govc datastore.ls "$NEW" >/dev/null 2>&1 || govc datastore.rm "$NEW"
      govc datastore.disk.create -size "$SIZE" -uuid "$UUID" "$NEW"
      govc datastore.mv "$NEW" "$DISK"
    END

    environment = {
      GOVC_DATASTORE = var.datastore
      DISK           = each.key
      NEW            = "${trimsuffix(each.key, ".vmdk")}.unfinished.vmdk"
      SIZE           = "${each.value.size_gb}G"
      UUID = replace(
        join("-", [for half in chunklist(regexall("..", each.value.vsphere_uuid), 8) : join(" ", half)]),
        "/^60 00 c2/", "60 00 C2"
      )
    }
  }
}

output "paths" {
  description = "The paths of each node's data disks in the datastore"
  value       = { for name, disks in local.disks : name => disks[*].path }
  depends_on  = [terraform_data.disk]
}

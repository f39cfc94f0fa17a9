# Reads the inventory of `kindling render`. This module needs no provider.

variable "seeds" {
  description = "The directory that `kindling render` has written"
  type        = string
}

locals {
  inventory = jsondecode(file("${var.seeds}/inventory.json"))
}

output "nodes" {
  description = "The nodes by name, with complete paths in `seed`"
  value = {
    for name, node in local.inventory.nodes :
    name => merge(node, { seed = { for key, path in node.seed : key => "${var.seeds}/${path}" } })
  }

  precondition {
    condition     = local.inventory.version == 1
    error_message = "This module reads version 1 of the inventory. Take the module from the Kindling release that rendered it."
  }
}

output "anti_affinity_groups" {
  description = "The names of the nodes that should run on different hosts, by group"
  value       = { for name, node in local.inventory.nodes : node.anti_affinity_group => name... if node.anti_affinity_group != null }
}

output "guestinfo" {
  description = "The seed of each node, as vSphere's extra configuration"
  sensitive   = true
  value = {
    for name, node in local.inventory.nodes : name => {
      "guestinfo.metadata" = base64encode(join("", [
        file("${var.seeds}/${node.seed.meta_data}"),
        "network:\n  ${indent(2, chomp(file("${var.seeds}/${node.seed.network_config}")))}\n",
      ]))
      "guestinfo.metadata.encoding" = "base64"
      "guestinfo.userdata"          = base64gzip(file("${var.seeds}/${node.seed.user_data}"))
      "guestinfo.userdata.encoding" = "gzip+base64"
    }
  }
}

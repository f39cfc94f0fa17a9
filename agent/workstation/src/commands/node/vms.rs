//! Deletes the VMs of the nodes that `kindling node remove` has taken out of the cluster.
//!
//! A removal needs no hypervisor. If a VM cannot be deleted safely, the node is still removed, and the VM is reported.

use std::collections::BTreeMap;

use crate::client::connector;
use crate::client::node_api::{NodeError, Runner};
use crate::commands::flags::hypervisor::TargetFlag;
use crate::commands::flags::{ClusterFile, Context, SecretsFlags};
use crate::console::{self, Console};
use crate::hypervisor::{self, Deletion, Event, Found, HypervisorError, Inventory, Power, Site};
use crate::local;
use crate::project::cluster_file::{Cluster, Node};
use crate::project::secrets::{Expired, Secrets};
use model::error::{CliError, CliResult, Diagnostic};
use model::role::types::RoleName;
use model::text::hidden::shown;

const NOT_OWNED: &str = "delete the VM and its seed disk yourself: the seed still has the node's keys";
const LOCAL: &str = "then run `kindling up` to delete the VM or container; its data disks stay";

#[derive(clap::Args)]
pub struct VmFlags {
    #[command(flatten)]
    secrets: SecretsFlags,
    #[command(flatten)]
    target: TargetFlag,
    /// Also delete the data disks that Kindling has created for the nodes
    #[arg(long)]
    delete_data: bool,
}

#[derive(Default)]
pub struct Vms<'a> {
    site: Option<&'a Site<'a>>,
    /// By node name.
    deletions: BTreeMap<String, Deletion>,
}

impl VmFlags {
    /// Runs `remove` with the VMs of the `selected` nodes.
    pub fn with_vms(
        &self,
        cx: &Context,
        file: &ClusterFile,
        cluster: &Cluster,
        selected: &[&Node],
        console: Console,
        remove: impl FnOnce(&Vms<'_>) -> CliResult,
    ) -> CliResult {
        if !self.target.is_available(cluster) && !self.delete_data {
            return remove(&Vms::default());
        }
        let connect = || {
            let secrets_file = self.secrets.unambiguous_file(cx, &file.directory())?;
            let (secrets, _) =
                Secrets::load_with(&secrets_file, None, time::OffsetDateTime::now_utc(), Expired::All)?;
            let target = self.target.get(cluster)?;
            Ok((hypervisor::connect(cluster, target)?, secrets, target))
        };
        let Some((driver, secrets, target)) = self.tolerate("the VMs", connect())? else {
            return remove(&Vms::default());
        };
        let progress = |it: &Event<'_>| {
            console.print(shown(&format!("{}: {}", it.node.unwrap_or("hypervisor"), it.message)))
        };
        let site = Site::new(&*driver, cluster, &secrets, target, &progress);
        let mut vms = Vms { site: Some(&site), ..Vms::default() };
        if let Some(inventory) = self.tolerate("the VMs", site.inventory().map_err(CliError::from))? {
            for node in selected {
                let planned = self.plan(&site, &inventory, node).map_err(CliError::from);
                let deletion = self.tolerate(&format!("the VM of {}", node.name), planned)?;
                vms.deletions.extend(deletion.map(|it| (node.name.to_string(), it)));
            }
        }
        remove(&vms)
    }

    fn plan(
        &self,
        site: &Site<'_>,
        inventory: &Inventory<'_>,
        node: &Node,
    ) -> Result<Deletion, HypervisorError> {
        if let Found::Claimable(vm) = inventory.find(node).map_err(HypervisorError::Failed)? {
            return Err(HypervisorError::Failed(hypervisor::not_taken_over(vm)));
        }
        let deletion = site.plan_deletion(inventory, |it| it == node.name.as_str(), self.delete_data)?;
        deletion.refusals.first().cloned().map_or(Ok(deletion), |it| Err(HypervisorError::Failed(it)))
    }

    /// Turns an error into a warning, unless the command line asks for a deletion.
    fn tolerate<T>(&self, what: &str, result: Result<T, CliError>) -> Result<Option<T>, CliError> {
        match result {
            Err(error) if !self.delete_data => {
                console::warn(format!("{what} will not be deleted: {}", error.cause().trim_end()));
                Ok(None)
            }
            result => result.map(Some),
        }
    }
}

impl Vms<'_> {
    /// Whether an unreachable node that has left the cluster counts as removed. A running VM is never deleted for that
    /// reason. Only the hypervisor can confirm a load balancer's removal, because the cluster does not list it.
    pub fn may_be_removed(&self, node: &Node) -> bool {
        match self.deletions.get(node.name.as_str()) {
            Some(deletion) => deletion.vms.iter().all(|vm| vm.power == Power::Off),
            None => node.role != RoleName::LoadBalancer,
        }
    }

    /// Prints what a dry run would delete, or deletes it.
    pub fn delete(&self, runner: &Runner<'_>, node: &Node, is_shutting_down: bool) -> Result<(), NodeError> {
        let found = self.site.zip(self.deletions.get(node.name.as_str()).filter(|it| !it.is_empty()));
        let Some((site, deletion)) = found else {
            if !runner.dry_run && !runner.fleet.cluster.adopted {
                let state = connector::local_state();
                if let Some(Err(error)) = state.as_ref().map(|it| local::note_removal(it, node.name.as_str()))
                {
                    console::warn(format!("the system disk of {} will not be deleted: {error}", node.name));
                }
                runner.report(node, if state.is_some() { LOCAL } else { NOT_OWNED });
            }
            return Ok(());
        };
        runner.attach("deletion", deletion);
        deletion.describe().iter().for_each(|(_, text)| runner.report(node, text));
        if runner.dry_run {
            return Ok(());
        }
        site.delete(deletion, is_shutting_down).map_err(|error| {
            let remedy = error.remedy().unwrap_or_else(|| "repeat the command".into());
            NodeError::failed(
                node,
                format!("the node has left the cluster, but its VM or its disks remain: {error}"),
                remedy,
            )
        })
    }
}

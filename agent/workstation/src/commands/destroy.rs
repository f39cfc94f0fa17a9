//! Implements `kindling destroy`.

use serde_json::json;

use super::flags::hypervisor::{TargetFlag, print_event};
use super::flags::{Context, Inputs, load_inputs_by};
use super::prompt;
use crate::console::{self, Console};
use crate::hypervisor::{self, Event, HypervisorError, Site};
use crate::project::cluster_file;
use crate::project::secrets::Expired;
use model::error::{CliError, CliResult, Exit};
use model::text::hidden::shown;
use model::text::output::DRY_RUN;

#[derive(clap::Args)]
#[group(id = "destroy-options")]
pub struct Options {
    #[command(flatten)]
    inputs: Inputs,
    #[command(flatten)]
    target: TargetFlag,
    /// Also delete the data disks that Kindling has created for this cluster
    #[arg(long)]
    delete_data: bool,
    /// Confirm with the cluster's name instead of typing it at the prompt
    #[arg(long, value_name = "NAME")]
    confirm: Option<String>,
    /// Print what would be deleted; change nothing
    #[arg(long)]
    dry_run: bool,
    /// Print the plan, each step and the result as JSON, one object per line; all other text goes to standard error
    #[arg(long)]
    json: bool,
}

impl Options {
    pub fn run(self, cx: &Context) -> CliResult {
        let (console, path) = (Console { json: self.json }, self.inputs.cluster_file.path());
        let (cluster, secrets) =
            &load_inputs_by(cluster_file::load_for_access, path, &self.inputs.secrets(cx)?, Expired::All)?;
        let (name, target) = (cluster.name.as_str(), self.target.get(cluster)?);
        if let Some(other) = self.confirm.as_ref().filter(|it| *it != name) {
            return Err(CliError::new(
                Exit::Usage,
                format!(
                    "{} describes the cluster {name}, not {}; nothing was changed",
                    path.display(),
                    shown(other)
                ),
                "check that this is the directory of the cluster to destroy",
            ));
        }
        let (driver, progress) =
            (hypervisor::connect(cluster, target)?, |it: &Event<'_>| print_event(console, it));
        let site = Site::new(&*driver, cluster, secrets, target, &progress);
        let inventory = site.inventory()?;
        let mut deletion = site.plan_deletion(&inventory, |_| true, self.delete_data)?;
        deletion.refusals.extend_from_slice(inventory.gaps());
        deletion.describe().iter().for_each(|(node, text)| console.print(format!("{}: {text}", shown(node))));
        for vm in inventory.unmarked().chain(inventory.copies()) {
            console::warn(hypervisor::not_taken_over(vm).cause + ", and does not delete it");
        }
        let mut event = json!(deletion);
        (event["version"], event["state"]) =
            (json!(1), json!(if deletion.refusals.is_empty() { "ready" } else { "refused" }));
        console.event(&event);
        if !deletion.refusals.is_empty() {
            return Err(HypervisorError::Refused(deletion.refusals).into());
        }
        if deletion.is_empty() {
            console.print(format!("Kindling owns no VM of the cluster {name}"));
            console.event(&json!({ "version": 1, "state": "unchanged" }));
            return Ok(Exit::Done);
        }
        if !deletion.vms.is_empty() {
            console.print("the system disks hold etcd's data, the nodes' snapshots, and all local volumes outside the data disks");
        }
        if self.dry_run {
            console.print(DRY_RUN);
            return Ok(Exit::Done);
        }
        if self.confirm.is_none() && !prompt::confirm_name(name) {
            console.print("nothing was changed");
            return Ok(Exit::Usage);
        }
        site.delete(&deletion, false)?;
        console.print(format!("destroyed the cluster {name}"));
        if !self.delete_data && !deletion.data_disks.is_empty() {
            console.print("`kindling deploy` attaches the data disks again, and `kindling destroy --delete-data` deletes them");
        }
        console.event(&json!({ "version": 1, "state": "done" }));
        Ok(Exit::Done)
    }
}

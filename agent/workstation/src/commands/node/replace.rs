//! Implements `kindling node replace`.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::json;

use super::flags::DrainFlags;
use crate::client::node_api::{Fleet, Runner};
use crate::commands::deploy::ending;
use crate::commands::deploy::seeds::{Life, SeedSource};
use crate::commands::flags::hypervisor::{ImageFlag, TargetFlag, check_image, print_event};
use crate::commands::flags::{ClusterAccess, ClusterFile, Context, NodeNames, SecretsFlags, load_inputs};
use crate::commands::prompt::confirm_rollout;
use crate::console::Console;
use crate::hypervisor::{self, Event, HypervisorError, Power, Problem, Replacement, Site};
use crate::lifecycle::replace::Departure;
use crate::project::cluster_file::placement::Size;
use crate::project::secrets::Expired;
use model::error::{CliError, CliResult, Exit};
use model::text::duration;
use model::text::output::DRY_RUN;

/// The time for the VIP and etcd's leadership to move away from the old VM.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(clap::Args)]
pub struct ReplaceFlags {
    #[command(flatten)]
    name: NodeNames,
    #[command(flatten)]
    secrets: SecretsFlags,
    #[command(flatten)]
    target: TargetFlag,
    #[command(flatten)]
    image: ImageFlag,
    #[command(flatten)]
    drain: DrainFlags,
    /// Continue although the system disk has the only copy of a volume, or the volumes cannot be listed
    #[arg(long)]
    abandon_volumes: bool,
    /// Continue although this is the only load balancer or API server that works
    #[arg(long)]
    force: bool,
    /// Leave the new VM off, to attach the disks that Kindling does not create
    #[arg(long)]
    no_start: bool,
    /// The admin kubeconfig [default: seeds/admin.conf]
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// How long to wait for the new node to be ready
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = duration::parse)]
    timeout: Duration,
    /// Run the checks and print the steps; change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
}

impl ReplaceFlags {
    pub fn run(&self, cx: &Context, file: ClusterFile, fleet: &Fleet, json: bool) -> CliResult {
        let (console, secrets_file) =
            (Console { json }, self.secrets.unambiguous_file(cx, &file.directory())?);
        let (cluster, secrets) = &load_inputs(file.path(), &secrets_file, Expired::All)?;
        let (node, target) = (cluster.named(&self.name.one()?)?, self.target.get(cluster)?);
        let (access, image) =
            (&ClusterAccess { file, kubeconfig: self.kubeconfig.clone() }, self.image.get(target));
        let (driver, progress) =
            (hypervisor::connect(cluster, target)?, |it: &Event<'_>| print_event(console, it));
        let site = Site::new(&*driver, cluster, secrets, target, &progress);
        let source = SeedSource::new(access, cluster, secrets, &secrets_file, target, console)?;

        let mut replacement = site.plan_replacement(&site.inventory()?, node, &image)?;
        let (kept_mounts, power) = (replacement.kept_mounts(), replacement.power());
        let refusals = &mut replacement.old.refusals;
        refusals.extend(check_image(cluster, &image, [node].into_iter()));
        refusals.extend(source.check(Life::Running, &[node])?);
        if let Some(disk) = node.disks.iter().find(|it| it.to_create().is_none() && !self.no_start) {
            refusals.push(Problem::new(
                format!(
                    "Kindling does not attach the disk for {}, so {} would start no kubelet",
                    disk.disk.mount, node.name
                ),
                "add --no-start, attach that disk to the new VM, and run `kindling deploy`",
            ));
        }
        let connect = || access.connect();
        let departure = Departure {
            drain: self.drain.get(),
            force: self.force,
            abandons_volumes: self.abandon_volumes,
            kept_mounts,
            is_on: power.map(|it| it != Power::Off),
            connect: &connect,
        };
        let preview = Runner::new(fleet, true, json);
        // An old VM that cannot be inspected must not pass for one that is absent.
        if power.is_some() || refusals.is_empty() {
            let error = departure.run(&preview, node).err();
            refusals.extend(error.map(|it| Problem::new(it.to_string(), it.remedy)));
        }
        print(console, &replacement, &preview);
        if !replacement.old.refusals.is_empty() {
            return Err(HypervisorError::Refused(replacement.old.refusals).into());
        }
        if self.dry_run {
            console.print(DRY_RUN);
            return Ok(Exit::Done);
        }
        if !confirm_rollout(self.yes, console) {
            return Ok(Exit::Usage);
        }
        let leave = || Ok::<_, CliError>(departure.run(&Runner::new(fleet, false, json), node)?);
        let seed = || Ok(source.prepare(Life::Running, &[node], FAILOVER_TIMEOUT)?.render(node)?);
        site.replace(&replacement, &image, leave, seed, !self.no_start)?;
        if self.no_start {
            return Ok(ending::leave(console, true));
        }
        ending::finish(&site, &source, &[node], false, self.timeout)
    }
}

fn print(console: Console, Replacement { old, new }: &Replacement<'_>, preview: &Runner<'_>) {
    let (node, Size { cpus, memory_mb, disk_gb }) = (&new.node.name, new.spec.size);
    old.describe().iter().for_each(|(_, text)| console.print(format!("{node}: {text}")));
    console.print(format!(
        "{node}: create the VM {} with {cpus} vCPUs, {memory_mb} MiB and {disk_gb} GiB",
        new.spec.name
    ));
    let (mut event, checks) = (json!(old), preview.take_result());
    event["state"] = json!(if old.refusals.is_empty() { "ready" } else { "refused" });
    (event["version"], event["size"]) = (json!(1), json!(new.spec.size));
    (event["messages"], event["disruptions"]) = (checks["messages"].clone(), checks["disruptions"].clone());
    console.event(&event);
}

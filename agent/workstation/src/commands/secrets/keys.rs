//! Implements `kindling secrets fetch` and `kindling secrets destroy-encryption-key`.

use serde_json::json;
use time::OffsetDateTime;

use crate::client::ledger::{self, Fetched, Owner};
use crate::client::node_api::results::successes;
use crate::commands::flags::{Context, Inputs};
use crate::commands::prompt::confirm;
use crate::console;
use crate::project::cluster_file::Cluster;
use crate::project::directory::seen::Seen;
use crate::project::secrets::sealed::SecretsFile;
use crate::project::secrets::{Expired, Secrets, change};
use crate::project::seeds::existing;
use model::error::{CliError, CliResult, Exit};
use model::ledger::Ledger;
use model::node_api::call::View;
use model::node_api::views::StoredSnapshot;
use model::role::encryption::{Key, PROVIDER};
use model::text::hidden::shown;
use model::text::output::DRY_RUN;

#[derive(clap::Args)]
pub struct FetchOptions {
    #[command(flatten)]
    inputs: Inputs,
    /// Take only the encryption keys in the seeds directory; contact no node
    #[arg(long)]
    offline: bool,
    /// Print what the file lacks; change nothing
    #[arg(long)]
    dry_run: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(clap::Args)]
pub struct DestroyOptions {
    /// The key's name, such as key-1a2b3c4d
    name: String,
    #[command(flatten)]
    inputs: Inputs,
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
    /// List the snapshots that need the key; change nothing
    #[arg(long)]
    dry_run: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Does not check the two files against each other, because the secrets file may lack what the cluster file declares.
fn load(cx: &Context, inputs: &Inputs) -> Result<(Cluster, SecretsFile, Secrets), CliError> {
    let (cluster, file) = (inputs.cluster_file.load_for_access()?, inputs.secrets(cx)?);
    let (secrets, _) = Secrets::load_with(&file, None, OffsetDateTime::now_utc(), Expired::All)?;
    Ok((cluster, file, secrets))
}

impl FetchOptions {
    pub fn run(&self, cx: &Context) -> CliResult {
        let ((cluster, file, secrets), directory) =
            (load(cx, &self.inputs)?, self.inputs.cluster_file.directory());
        let mut fetched = if self.offline { Fetched::default() } else { Fetched::from(&cluster, &secrets)? };
        fetched.check(&secrets).map_err(|conflict| ledger::outdated(file.path(), conflict, Exit::Config))?;
        let (seen, identity) = (Seen::read(&directory, &cluster.name), secrets.identity());
        let seeds = existing::read_all(&directory.seeds())?.flatten().filter(|it| {
            identity.mismatch(&it.identity.clone().without(&secrets.other_fingerprints())).is_none()
        });
        let in_seeds = Vec::from_iter(seeds.map(|it| it.encryption()));
        fetched.add_seeds(&in_seeds, &seen.retired, &secrets.components.encryption_keys);
        let differing = fetched.differing(&secrets, &cluster);
        let mut changes = fetched.add_to(&mut secrets.clone(), &cluster, false)?;
        if !changes.is_empty() {
            change::change(&file, OffsetDateTime::now_utc(), self.dry_run, |mut secrets| {
                changes = fetched.add_to(&mut secrets, &cluster, false)?;
                Ok(secrets)
            })?;
        }
        if !self.dry_run {
            seen.record_retired(fetched.ledger.retired.union(&fetched.ledger.destroyed));
        }
        let path = file.path().display();
        if !differing.is_empty() {
            console::warn(format!(
                "the next apply would replace the cluster's values by those in {path}: {}\n  remedy: unless you have changed them, get the current secrets file, or move this one elsewhere and run `kindling secrets recover`",
                differing.join(", ")
            ));
        }
        if self.json {
            println!(
                "{:#}",
                json!({ "version": 1, "dry_run": self.dry_run, "changes": changes, "differing": differing })
            );
        } else if changes.is_empty() {
            println!("{path} lacks nothing");
        } else if self.dry_run {
            println!("would change {path}:\n  {}\n{DRY_RUN}", changes.join("\n  "));
        } else {
            println!("changed {path}:\n  {}\nnext: back up the file", changes.join("\n  "));
        }
        Ok(Exit::Done)
    }
}

impl DestroyOptions {
    pub fn run(&self, cx: &Context) -> CliResult {
        let ((cluster, file, secrets), name) = (load(cx, &self.inputs)?, &self.name);
        file.check_recipients(&secrets.recipients)?;
        let owner = Owner::new(&cluster, &secrets)?;
        self.check_unused(&owner, &secrets)?;
        let (fleet, needed) = (&owner.fleet, format!("{PROVIDER}/{name}"));
        let lists =
            fleet.each(&fleet.etcd_nodes(), |node| fleet.get::<Vec<StoredSnapshot>>(node, View::Snapshots));
        let (mut needing, mut unchecked) = (Vec::new(), Vec::new());
        for (node, snapshot) in
            successes(&lists).flat_map(|(node, list)| list.iter().map(move |it| (node, it)))
        {
            let label = shown(&format!("{}:{}", node.name, snapshot.name));
            match &snapshot.needs_keys {
                Some(keys) => needing.extend(keys.contains(&needed).then_some(label)),
                None => unchecked.push(label),
            }
        }
        let mut lines = Vec::from_iter(
            needing.iter().map(|it| format!("{it} needs {name}, and could no longer be restored")),
        );
        lines.extend(
            unchecked
                .iter()
                .map(|it| format!("{it} may need {name}; `kindling snapshot verify {it}` shows its keys")),
        );
        lines.extend(
            lists
                .iter()
                .filter_map(|(_, it)| it.as_ref().err())
                .map(|it| format!("warning: cannot list the snapshots of {it}")),
        );
        lines.extend(needing.is_empty().then(|| format!("no checked snapshot on the nodes needs {name}")));
        lines.push("note: snapshots in a bucket or on a workstation were not checked".into());
        let print = |text: &str| if self.json { eprintln!("{text}") } else { println!("{text}") };
        print(&lines.join("\n"));
        if self.dry_run {
            print(&format!("would destroy {name}\n{DRY_RUN}"));
        } else if self.yes || confirm() {
            // Another operator may have applied the key during the prompt.
            self.check_unused(&owner, &secrets)?;
            owner.exchange(&Ledger { destroyed: [name.clone()].into(), ..Ledger::default() })?;
            change::change(&file, OffsetDateTime::now_utc(), false, |mut secrets| {
                secrets.components.encryption_keys.retain(|key| key.name() != *name);
                Ok(secrets)
            })?;
            Seen::read(&self.inputs.cluster_file.directory(), &cluster.name).record_retired([name]);
            print(&format!(
                "destroyed {name} on the control plane nodes and in {}\nnote: earlier seeds and backups of the file still contain the key",
                file.path().display()
            ));
        } else {
            return Ok(Exit::Usage);
        }
        if self.json {
            println!(
                "{:#}",
                json!({ "version": 1, "dry_run": self.dry_run, "key": name, "snapshots": needing, "unchecked_snapshots": unchecked })
            );
        }
        Ok(Exit::Done)
    }

    /// Every control plane node must respond, because any of them may still read with the key.
    fn check_unused(&self, owner: &Owner, secrets: &Secrets) -> Result<(), CliError> {
        let (ledger, name) = (owner.read()?, &self.name);
        let mut known = Vec::from_iter(secrets.components.encryption_keys.iter().map(Key::name));
        known.extend(ledger.keys.keys().filter(|it| !known.contains(it)).cloned().collect::<Vec<_>>());
        if !known.contains(name) && !ledger.destroyed.contains(name) {
            // The argument may be the key itself.
            return Err(CliError::new(
                Exit::Config,
                "neither the cluster nor the secrets file has a key with this name",
                format!("pass one of these names: {}", known.join(", ")),
            ));
        }
        let mut is_used = ledger.applied.is_some_and(|it| it.keys.contains(name));
        for (_, summary) in ledger::summaries(&owner.fleet) {
            is_used |= summary?.api_server.keys.contains(name);
        }
        if !is_used {
            return Ok(());
        }
        Err(CliError::new(
            Exit::Config,
            format!("the API servers still use {name}; nothing was changed"),
            "retire the key first: delete its line in the secrets file, and run `kindling apply`. If it is the first key, run `kindling secrets rotate-encryption-key` before that",
        ))
    }
}

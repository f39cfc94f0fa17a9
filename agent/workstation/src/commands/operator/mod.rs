//! Implements `kindling operator`, which issues and revokes named credentials.

mod common;
mod issue;

use serde_json::{Value, json};
use time::OffsetDateTime;

use super::flags::Context;
use super::output::print_results;
use crate::client::node_api::results::{row, successes};
use crate::operators::Registry;
use crate::project::secrets::node_api::Issued;
use common::Common;
use model::error::{CliError, CliResult, Exit};
use model::node_api::Id;
use model::node_api::call::Call;
use model::node_api::operator::Operator;
use model::role::types::Timestamp;
use model::text::output::DRY_RUN;
use model::text::table;

#[derive(clap::Subcommand)]
pub enum Command {
    /// Write a credential for the node API and a kubeconfig; for an existing name, renew the kubeconfig
    Add(issue::Add),
    /// Write your own named credential and kubeconfig, and make them the defaults in this directory
    Login(issue::Login),
    /// List the credentials that this directory or the cluster has
    List(Common),
    /// Revoke a credential on all nodes, and remove its permissions in Kubernetes
    Revoke(Revoke),
    /// Send this directory's operators and revocations to all nodes now, and restore missing bindings
    Sync {
        #[command(flatten)]
        common: Common,
        /// Count the revocations; change nothing
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(clap::Args)]
pub struct Revoke {
    /// The operator's name
    #[arg(required_unless_present = "id")]
    name: Option<String>,
    /// Revoke the credential with this ID, even if it is not listed
    #[arg(long, conflicts_with = "name")]
    id: Option<Id>,
    #[command(flatten)]
    common: Common,
    /// Check the name; change nothing
    #[arg(long)]
    dry_run: bool,
}

impl Command {
    pub fn run(self, cx: &Context) -> CliResult {
        match self {
            Self::Add(options) => options.run(cx),
            Self::Login(options) => options.run(cx),
            Self::List(common) => Ok(list(&common.registry(cx)?, &common)),
            Self::Revoke(options) => revoke(options.common.registry(cx)?, options),
            Self::Sync { common, dry_run } => sync(&common.registry(cx)?, &common, dry_run),
        }
    }
}

fn list(registry: &Registry, common: &Common) -> Exit {
    let mut rows = vec![row(["NAME", "ROLE", "ID", "STATE", "EXPIRES"])];
    for Issued { operator: operator @ Operator { name, role, id, expires }, revoked } in
        &registry.api.credentials
    {
        let state = match revoked {
            true => "revoked",
            false if operator.is_expired(OffsetDateTime::now_utc()) => "expired",
            false => "active",
        };
        let expires = expires.map_or("never".into(), |end| Timestamp(end).to_string());
        rows.push(row([name.as_str(), role.name(), &id.to_string(), state, &expires]));
    }
    common.print(json!({ "credentials": registry.api.credentials }), table(rows, usize::MAX).trim_end())
}

fn revoke(mut registry: Registry, Revoke { name, id, common, dry_run }: Revoke) -> CliResult {
    registry.file.check_recipients(&registry.secrets.recipients)?;
    // Two copies of the secrets file may each have issued a credential with this name.
    let named =
        registry.api.credentials.iter().filter(|it| Some(it.operator.name.as_str()) == name.as_deref());
    let ids = Vec::from_iter(named.map(|it| it.operator.id.clone()).chain(id));
    if ids.is_empty() {
        let cause =
            format!("neither this directory nor the cluster lists an operator {}", name.unwrap_or_default());
        return Err(CliError::new(Exit::Config, cause, "choose a name from `kindling operator list`"));
    }
    let mut has_new_admin = false;
    for id in ids {
        has_new_admin |= registry.api.revoke(id)?;
    }
    if !dry_run {
        registry.save_revocations()?;
        if has_new_admin {
            eprintln!(
                "kindling: run `kindling render` to write a new seeds/admin.pem. Only `kindling secrets rotate-identity` revokes the kubeconfig seeds/admin.conf"
            );
        }
    }
    sync(&registry, &common, dry_run)
}

fn sync(registry: &Registry, common: &Common, dry_run: bool) -> CliResult {
    const REMEDY: &str = "the revoked credentials work there until it is back in contact with the cluster. To confirm that, run `kindling operator sync` when it responds";
    let revoked = registry.api.revoked();
    if dry_run {
        let text = format!(
            "would revoke {} credential(s) on {} nodes and in Kubernetes\n{DRY_RUN}",
            revoked.len(),
            registry.cluster.nodes.len()
        );
        return Ok(common.print(json!({ "dry_run": true, "revoked": revoked }), &text));
    }
    // Each node that is unreachable here has an error in `results`.
    let _ = registry.share(None);
    let fleet = &registry.owner.fleet;
    let mut results =
        fleet.each(&fleet.all(), |node| fleet.call::<Value>(node, &Call::Revoke(revoked.clone())));
    results
        .iter_mut()
        .filter_map(|(_, it)| it.as_mut().err())
        .filter(|it| it.is_unreachable())
        .for_each(|it| it.remedy = REMEDY.into());
    let unbound = registry.kubernetes().and_then(|kube| registry.update_bindings(&kube));
    let exit = print_results(&results, common.json, || {
        let bindings: String = unbound.iter().flatten().map(|line| format!("{line}\n")).collect();
        format!(
            "{} of {} nodes refuse the {} revoked credential(s)\n{bindings}",
            successes(&results).count(),
            results.len(),
            revoked.len()
        )
    });
    unbound.map(|_| exit).map_err(|error| {
        CliError::new(Exit::Failed, format!("cannot remove the permissions in Kubernetes: {error}"), REMEDY)
    })
}

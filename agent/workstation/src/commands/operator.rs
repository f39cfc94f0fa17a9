//! Implements `kindling operator`, which issues and revokes named credentials.

use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use serde_json::{Value, json};

use super::flags::{Context, Inputs, load_inputs};
use super::output::print_results;
use crate::client::node_api::results::{row, successes};
use crate::console::Console;
use crate::operators::Registry;
use crate::project::files;
use crate::project::secrets::Expired;
use crate::project::secrets::credentials;
use crate::project::secrets::node_api::Issued;
use host::api::operators as rbac;
use model::error::{CliError, CliResult, Exit};
use model::node_api::Id;
use model::node_api::call::Call;
use model::node_api::operator::{Access, Operator};
use model::role::types::DnsName;
use model::text::output::DRY_RUN;
use model::text::table;

#[derive(clap::Subcommand)]
pub enum Command {
    /// Write a credential for the node API and a kubeconfig; for an existing name, renew the kubeconfig
    Add(Add),
    /// List the credentials that the secrets file or the cluster has
    List(Common),
    /// Revoke a credential on all nodes, and remove its permissions in Kubernetes
    Revoke(Revoke),
    /// Send the file's operators and revocations to all nodes now, and restore missing bindings
    Sync {
        #[command(flatten)]
        common: Common,
        /// Count the revocations; change nothing
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(clap::Args)]
pub struct Common {
    #[command(flatten)]
    inputs: Inputs,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(clap::Args)]
pub struct Add {
    /// The operator's name, in lower case
    name: DnsName,
    /// A viewer reads status and metrics; an admin also reads logs and changes nodes
    #[arg(long, value_parser = PossibleValuesParser::new(["viewer", "admin"]).map(|it| if it == "admin" { Access::Admin } else { Access::Viewer }))]
    role: Access,
    /// The ClusterRole for the kubeconfig, or none [default for a new name: view for a viewer, cluster-admin for an admin]
    #[arg(long, value_name = "NAME")]
    cluster_role: Option<String>,
    /// The directory for NAME.pem and NAME.conf [default: operators in the cluster directory]
    #[arg(long, value_name = "DIRECTORY")]
    out: Option<PathBuf>,
    #[command(flatten)]
    common: Common,
    /// Print the files that would be written; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(clap::Args)]
pub struct Revoke {
    /// The operator's name
    #[arg(required_unless_present = "id")]
    name: Option<String>,
    /// Revoke the credential with this ID, even if the secrets file does not list it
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
            Self::Add(options) => add(options.common.registry(cx)?, &options),
            Self::List(common) => Ok(list(&common.registry(cx)?, &common)),
            Self::Revoke(options) => revoke(options.common.registry(cx)?, options),
            Self::Sync { common, dry_run } => sync(&common.registry(cx)?, &common, dry_run),
        }
    }
}

impl Common {
    fn registry(&self, cx: &Context) -> Result<Registry, CliError> {
        let file = self.inputs.secrets(cx)?;
        let (cluster, secrets) = load_inputs(self.inputs.cluster_file.path(), &file, Expired::All)?;
        Registry::load(cluster, secrets, file)
    }

    fn print(&self, mut value: Value, text: &str) -> Exit {
        value["version"] = 1.into();
        Console { json: self.json }.result(&value, text);
        Exit::Done
    }
}

fn list(registry: &Registry, common: &Common) -> Exit {
    let mut rows = vec![row(["NAME", "ROLE", "ID", "STATE"])];
    for Issued { operator: Operator { name, role, id }, revoked } in &registry.api.credentials {
        rows.push(row([
            name.as_str(),
            role.name(),
            &id.to_string(),
            if *revoked { "revoked" } else { "active" },
        ]));
    }
    common.print(json!({ "credentials": registry.api.credentials }), table(rows, usize::MAX).trim_end())
}

fn add(mut registry: Registry, options: &Add) -> CliResult {
    registry.file.check_recipients(&registry.secrets.recipients)?;
    let Add { name, role, common, .. } = options;
    let out =
        &options.out.clone().unwrap_or_else(|| options.common.inputs.cluster_file.directory().operators());
    let existing = registry.api.active(name.as_str()).cloned();
    if let Some(existing) = existing.as_ref().filter(|it| it.role != *role) {
        let cause = format!("{name} already has a credential with the role {}", existing.role.name());
        return Err(CliError::new(
            Exit::Config,
            cause,
            format!("run `kindling operator revoke {name}` first, or choose another name"),
        ));
    }
    let [credential, kubeconfig] = credentials::paths(out, name);
    let paths = format!("{} and {}", credential.display(), kubeconfig.display());
    let mut result = json!({ "dry_run": options.dry_run, "credential": credential.to_string_lossy(), "kubeconfig": kubeconfig.to_string_lossy() });
    if options.dry_run {
        return Ok(common.print(result, &format!("would write {paths}\n{DRY_RUN}")));
    }
    // A renewal must not widen permissions that were restricted.
    let default = existing.is_none().then_some(if *role == Access::Admin { "cluster-admin" } else { "view" });
    let binding =
        options.cluster_role.as_deref().or(default).filter(|it| *it != "none" || existing.is_some());
    files::create_private_directory(out)?;
    let operator = existing.map_or_else(|| registry.issue(name.clone(), *role), Ok)?;
    // Record the credential before it exists, so that it can always be revoked.
    registry.save()?;
    let cluster_role = binding.map(|it| Some(it).filter(|it| *it != "none"));
    let shared = registry.share(cluster_role.map(|it| (&operator, it)));
    let user = rbac::user_name(&operator.name, &operator.id);
    credentials::write(&registry.cluster, &registry.secrets, &operator, out)?;
    let mut text = format!("wrote {paths}\nthe Kubernetes user is {user}");
    if let Some(cluster_role) = binding {
        let wanted = Some(cluster_role).filter(|it| *it != "none");
        // The control plane nodes would restore a binding that their ledger still lists.
        let shared = shared.or_else(|error| if wanted.is_some() { Ok(()) } else { Err(error) });
        let bind = |kube| {
            rbac::bind(&kube, &user, wanted, false).and_then(|()| host::api::status_access::reconcile(&kube))
        };
        shared.and_then(|()| registry.kubernetes().and_then(bind).map_err(|it| it.to_string())).map_err(|error| {
            let remedy = format!("the node credential already works. When the Kubernetes API responds, repeat the command with --cluster-role {cluster_role}");
            CliError::new(Exit::Failed, format!("wrote {paths}, but cannot bind the ClusterRole: {error}"), remedy)
        })?;
        text += &format!(", with the ClusterRole {cluster_role}");
    }
    (result["id"], result["user"]) = (json!(operator.id), json!(user));
    Ok(common.print(result, &text))
}

fn revoke(mut registry: Registry, Revoke { name, id, common, dry_run }: Revoke) -> CliResult {
    registry.file.check_recipients(&registry.secrets.recipients)?;
    // Two copies of the secrets file may each have issued a credential with this name.
    let named =
        registry.api.credentials.iter().filter(|it| Some(it.operator.name.as_str()) == name.as_deref());
    let ids = Vec::from_iter(named.map(|it| it.operator.id.clone()).chain(id));
    if ids.is_empty() {
        let cause = format!("the secrets file lists no operator {}", name.unwrap_or_default());
        return Err(CliError::new(Exit::Config, cause, "choose a name from `kindling operator list`"));
    }
    let mut has_new_admin = false;
    for id in ids {
        has_new_admin |= registry.api.revoke(id)?;
    }
    if !dry_run {
        registry.save()?;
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

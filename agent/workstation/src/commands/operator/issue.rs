//! Implements `kindling operator add` and `login`. Neither changes the secrets file.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use serde_json::json;
use time::OffsetDateTime;

use super::common::Common;
use crate::commands::flags::Context;
use crate::operators::Registry;
use crate::project::files;
use crate::project::secrets::credentials;
use host::api::operators as rbac;
use model::error::{CliError, CliResult, Exit};
use model::node_api::Id;
use model::node_api::operator::{Access, Operator};
use model::role::types::{DnsName, Timestamp};
use model::text::duration;
use model::text::output::DRY_RUN;

const ROLES: [Access; 3] = [Access::Viewer, Access::Admin, Access::Backup];
const VALIDITY: std::ops::Range<Duration> = Duration::from_secs(1)..Duration::from_secs(3650 * 24 * 3600);

#[derive(clap::Args)]
pub struct Login {
    /// The operator's name, in lower case
    name: DnsName,
    /// Let the credential expire after this time, such as 90d [default for a new name: never]
    #[arg(long, value_name = "DURATION", value_parser = |text: &str| duration::parse_within(text, VALIDITY))]
    expires_in: Option<Duration>,
    #[command(flatten)]
    common: Common,
    /// Print the files that would be written; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(clap::Args)]
pub struct Add {
    /// A viewer reads the status and the settings; an admin also reads logs and changes nodes; backup only fetches snapshots
    #[arg(long, value_parser = PossibleValuesParser::new(ROLES.map(Access::name)).map(role_named))]
    role: Access,
    /// The ClusterRole for the kubeconfig, or none [default for a new name: view for a viewer, cluster-admin for an admin]
    #[arg(long, value_name = "NAME")]
    cluster_role: Option<String>,
    /// The directory for NAME.pem and NAME.conf [default: operators in the cluster directory]
    #[arg(long, value_name = "DIRECTORY")]
    out: Option<PathBuf>,
    #[command(flatten)]
    operator: Login,
}

fn role_named(name: String) -> Access {
    ROLES.into_iter().find(|it| it.name() == name).expect("clap has checked the name")
}

impl Login {
    pub fn run(self, cx: &Context) -> CliResult {
        let registry = self.common.registry(cx)?;
        // A viewer's name keeps its role.
        let role = registry.api.active(self.name.as_str()).map_or(Access::Admin, |it| it.role.listed());
        Add { role, cluster_role: None, out: None, operator: self }.issue(registry, true)
    }
}

impl Add {
    pub fn run(self, cx: &Context) -> CliResult {
        if self.role == Access::Backup && self.cluster_role.as_ref().is_some_and(|it| it != "none") {
            return Err(CliError::new(
                Exit::Usage,
                "the role backup has no kubeconfig",
                "remove --cluster-role",
            ));
        }
        self.issue(self.operator.common.registry(cx)?, false)
    }

    /// Returns the new or the renewed credential. The files of an earlier run stay valid, so a renewal cannot restrict it.
    fn credential(&self, existing: Option<&Operator>) -> Result<Operator, CliError> {
        let (Login { name, expires_in, .. }, now) =
            (&self.operator, OffsetDateTime::now_utc().truncate_to_second());
        let expires = expires_in.map(|validity| now + validity);
        let Some(existing) = existing else {
            return Ok(Operator { name: name.clone(), role: self.role, id: Id::random()?, expires });
        };
        let refuse = |what: String| {
            let remedy = format!("run `kindling operator revoke {name}` first, or choose another name");
            Err(CliError::new(Exit::Config, format!("{name} already has a credential {what}"), remedy))
        };
        match (existing.expires, expires) {
            _ if existing.role != self.role => refuse(format!("with the role {}", existing.role.name())),
            (None, Some(_)) => refuse("that never expires".into()),
            (Some(old), Some(new)) if new < old => refuse(format!("that is valid until {}", Timestamp(old))),
            (Some(old), None) if old <= now => Err(CliError::new(
                Exit::Config,
                format!("the credential of {name} expired at {}", Timestamp(old)),
                "to renew it, add --expires-in DURATION",
            )),
            (old, new) => Ok(Operator { expires: new.or(old), ..existing.clone() }),
        }
    }

    fn issue(&self, mut registry: Registry, is_login: bool) -> CliResult {
        let Login { name, common, dry_run, .. } = &self.operator;
        let directory = common.inputs.cluster_file.directory();
        let out = &self.out.clone().unwrap_or_else(|| directory.operators());
        let existing = registry.api.active(name.as_str()).cloned();
        let operator = self.credential(existing.as_ref())?;
        let [credential, kubeconfig] = credentials::paths(out, name).map(|it| it.display().to_string());
        let kubeconfig = (self.role != Access::Backup).then_some(kubeconfig);
        let paths = kubeconfig.as_ref().map_or(credential.clone(), |it| format!("{credential} and {it}"));
        let expires = operator.expires.map(|end| Timestamp(end).to_string());
        let mut result = json!({ "dry_run": dry_run, "credential": credential, "kubeconfig": kubeconfig, "expires": expires });
        if *dry_run {
            return Ok(common.print(result, &format!("would write {paths}\n{DRY_RUN}")));
        }
        // A renewal must not widen permissions that were restricted.
        let is_new = existing.is_none();
        let default = is_new.then_some(if self.role == Access::Admin { "cluster-admin" } else { "view" });
        let binding = self.cluster_role.as_deref().or(default);
        let binding = binding.filter(|it| kubeconfig.is_some() && (*it != "none" || !is_new));
        files::create_private_directory(out)?;
        // Record the credential before it exists, so that it can always be revoked.
        directory.issued().write(&operator)?;
        registry.api.insert(operator.clone());
        let cluster_role = binding.map(|it| Some(it).filter(|it| *it != "none"));
        let shared = registry.share(cluster_role.map(|it| (&operator, it)));
        credentials::write(&registry.cluster, &registry.secrets, &operator, out)?;
        let mut lines = vec![format!("wrote {paths}")];
        lines.extend(expires.map(|end| format!("the credential expires at {end}")));
        if is_login {
            directory.log_in(name)?;
            lines.push(format!("the commands in this directory now run as {name}"));
        }
        let user = kubeconfig.map(|_| rbac::user_name(&operator.name, &operator.id));
        if let Some((user, wanted)) = user.as_ref().zip(cluster_role) {
            // The control plane nodes would restore a binding that their ledger still lists.
            let shared = shared.or_else(|error| if wanted.is_some() { Ok(()) } else { Err(error) });
            let bind = |kube| {
                rbac::bind(&kube, user, wanted, false)
                    .and_then(|()| host::api::status_access::reconcile(&kube))
            };
            shared.and_then(|()| registry.kubernetes().and_then(bind).map_err(|it| it.to_string())).map_err(|error| {
                let (role, cluster_role) = (self.role.name(), wanted.unwrap_or("none"));
                let remedy = format!("the node credential already works. When the Kubernetes API responds, run `kindling operator add {name} --role {role} --cluster-role {cluster_role}`");
                CliError::new(Exit::Failed, format!("wrote {paths}, but cannot bind the ClusterRole: {error}"), remedy)
            })?;
        }
        let granted = binding.map(|it| format!(", with the ClusterRole {it}")).unwrap_or_default();
        lines.extend(user.as_ref().map(|user| format!("the Kubernetes user is {user}{granted}")));
        let record = directory.issued().path(&operator).display().to_string();
        lines.push(format!("next: commit {record}, which contains no secret"));
        (result["id"], result["user"], result["record"]) = (json!(operator.id), json!(user), json!(record));
        Ok(common.print(result, &lines.join("\n")))
    }
}

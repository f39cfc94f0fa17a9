//! The flags that select a credential and nodes.

use std::path::PathBuf;

use clap_complete::ArgValueCompleter;
use time::OffsetDateTime;

use super::{ClusterFile, SecretsFlags};
use crate::client::node_api::Fleet;
use crate::commands::completion;
use crate::project::cluster_file::{Cluster, Node};
use crate::project::files;
use crate::project::secrets::sealed::SecretsFile;
use model::error::{CliError, Exit};
use model::node_api::operator::Operator;
use model::role::types::{Secret, Timestamp};
use model::text::suggest;
use std::collections::BTreeSet;

const CREDENTIAL_REMEDY: &str = "pass a credential from `kindling operator add` with --credential, or run `kindling operator login NAME`. If the secrets file predates the node API, first run `kindling secrets add-node-api`";

#[derive(Debug, clap::Args)]
pub struct CredentialFlag {
    /// The credential for the node API [default: that of `kindling operator login`, or seeds/admin.pem]
    #[arg(long, value_name = "FILE", global = true)]
    credential: Option<PathBuf>,
}

impl CredentialFlag {
    pub fn is_given(&self) -> bool {
        self.credential.is_some()
    }

    fn path(&self, file: &ClusterFile) -> PathBuf {
        self.credential.clone().unwrap_or_else(|| file.directory().credential())
    }

    /// Whether a command that also works without the node API should use it.
    pub fn is_available(&self, file: &ClusterFile) -> bool {
        self.is_given() || (self.path(file).exists() && file.path().exists())
    }

    /// Whether a command that can also use the secrets must use this credential instead, as a CI job does.
    pub fn replaces(&self, flags: &SecretsFlags, secrets: &SecretsFile) -> bool {
        self.is_given() && !flags.is_given() && !secrets.is_available()
    }

    pub fn connect(&self, file: &ClusterFile) -> Result<Fleet, CliError> {
        let path = self.path(file);
        match (file.load_for_access(), files::read_private(&path, CREDENTIAL_REMEDY)) {
            (Ok(cluster), Ok(source)) => {
                let fleet = Fleet::new(cluster, &Secret::new(source.text)).ok_or_else(|| {
                    let cause = "this is not a credential: expected a certificate, its key and the CA certificate in PEM format";
                    files::problem(&path, cause, CREDENTIAL_REMEDY)
                })?;
                let Operator { name, role, expires, .. } = &fleet.operator;
                if let Some(end) = expires.filter(|_| fleet.operator.is_expired(OffsetDateTime::now_utc())) {
                    let remedy = format!(
                        "with the secrets file, run `kindling operator add {name} --role {} --expires-in DURATION`",
                        role.name()
                    );
                    return Err(files::problem(
                        &path,
                        format!("the credential expired at {}", Timestamp(end)),
                        &remedy,
                    )
                    .into());
                }
                Ok(fleet)
            }
            (cluster, source) => {
                Err(CliError::InvalidFiles(cluster.err().into_iter().chain(source.err()).collect()))
            }
        }
    }
}

#[derive(Debug, clap::Args)]
pub struct FleetAccess {
    #[command(flatten)]
    pub file: ClusterFile,
    #[command(flatten)]
    credential: CredentialFlag,
}

impl FleetAccess {
    pub fn is_given(&self) -> bool {
        self.file.is_given() || self.credential.is_given()
    }

    pub fn is_available(&self) -> bool {
        self.credential.is_available(&self.file)
    }

    pub fn connect(&self) -> Result<Fleet, CliError> {
        self.credential.connect(&self.file)
    }
}

/// `--node` selects nodes in every command. A command whose arguments are nodes also accepts them without the flag.
#[derive(Debug, clap::Args)]
pub struct NodeNames {
    /// The nodes, by name
    #[arg(value_name = "NODE", value_delimiter = ',', add = ArgValueCompleter::new(completion::nodes))]
    nodes: Vec<String>,
    /// The same as NODE; may be repeated
    #[arg(long, value_name = "NAME", value_delimiter = ',', add = ArgValueCompleter::new(completion::nodes))]
    node: Vec<String>,
}

impl NodeNames {
    pub fn get(&self) -> Vec<String> {
        [&self.nodes[..], &self.node].concat()
    }

    pub fn one(&self) -> Result<String, CliError> {
        let [name] = self.get().try_into().map_err(|_| {
            CliError::new(Exit::Usage, "this command acts on exactly one node", "pass one node's name")
        })?;
        Ok(name)
    }
}

#[derive(Debug, clap::Args)]
pub struct Selector {
    #[command(flatten)]
    names: NodeNames,
    /// Select all nodes with this role; may be repeated
    #[arg(long, value_parser = ["control-plane", "worker", "load-balancer", "etcd"])]
    role: Vec<String>,
    /// Select all workers of this pool; may be repeated
    #[arg(long, value_name = "NAME")]
    pool: Vec<String>,
    /// Select all nodes, which is the default for a command that changes nothing
    #[arg(long, conflicts_with_all = ["nodes", "node", "role", "pool"])]
    pub all: bool,
}

impl Selector {
    pub fn is_given(&self) -> bool {
        self.all || !self.names.get().is_empty() || !self.role.is_empty() || !self.pool.is_empty()
    }

    /// Returns the selected nodes in the order of the cluster file.
    pub fn select<'c>(&self, cluster: &'c Cluster) -> Result<Vec<&'c Node>, CliError> {
        let (names, is_all) = (self.names.get(), self.all || !self.is_given());
        names.iter().try_for_each(|name| cluster.named(name).map(drop))?;
        let pools = BTreeSet::from_iter(cluster.nodes.iter().filter_map(|node| node.pool.as_deref()));
        if let Some(name) = self.pool.iter().find(|name| !pools.contains(name.as_str())) {
            let cause = format!("no node belongs to the pool `{name}`");
            return Err(CliError::new(Exit::Usage, cause, suggest::choose(name, pools)));
        }
        let is_selected = |node: &&Node| {
            is_all
                || names.contains(&node.name.to_string())
                || self.role.contains(&node.role.to_string())
                || node.pool.as_ref().is_some_and(|pool| self.pool.contains(pool))
        };
        let nodes: Vec<&Node> = cluster.nodes.iter().filter(is_selected).collect();
        if nodes.is_empty() {
            return Err(CliError::new(
                Exit::Usage,
                format!("no node has the role {}", self.role.join(" or ")),
                "select another role",
            ));
        }
        Ok(nodes)
    }
}

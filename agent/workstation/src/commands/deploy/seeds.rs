//! Renders fresh seeds for new VMs. They stay in memory, and those of a cluster that has run can only join it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use time::OffsetDateTime;

use crate::client::connector;
use crate::client::kubernetes::owner_kubeconfig;
use crate::client::kubernetes::token::{self, ApiAccess, Created, TokenError};
use crate::client::node_api::{Fleet, etcd};
use crate::commands::flags::ClusterAccess;
use crate::commands::render::{Follower, running};
use crate::console::{self, Console};
use crate::hypervisor::{HypervisorError, Problem};
use crate::project::batch::Batch;
use crate::project::cluster_file::{Cluster, Node};
use crate::project::directory::Lock;
use crate::project::directory::seen::Seen;
use crate::project::secrets::sealed::SecretsFile;
use crate::project::secrets::{Expired, Secrets};
use crate::project::seeds::hypervisor::{self, Target};
use crate::project::seeds::seed::Seed;
use crate::project::seeds::{self, existing, node_api};
use host::api::kubeconfig::Kubeconfig;
use host::poll::Poller;
use model::error::{CliError, Diagnostic};
use model::role::types::RoleName;

const API_REMEDY: &str = "run `kindling status`, and bring the API back first. If all etcd members have lost their disks, run `kindling deploy --new-cluster`, and then `kindling restore`";

/// What is known of the cluster before its seeds are rendered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Life {
    /// Nothing shows that the cluster has been bootstrapped.
    New,
    /// The cluster has been bootstrapped, and is contacted for tokens and settings.
    Running,
    /// The cluster has been bootstrapped, and the operator has ruled out any contact.
    Unchecked,
}

pub struct SeedSource<'a> {
    pub access: &'a ClusterAccess,
    pub cluster: &'a Cluster,
    pub console: Console,
    /// `None` if the secrets predate the node API.
    pub fleet: Option<Fleet>,
    pub secrets: &'a Secrets,
    secrets_file: &'a SecretsFile,
    target: Target,
    api: ApiAccess,
}

/// The inputs of the seeds, as the running cluster has completed them.
pub struct Prepared {
    /// By whether the node is a worker.
    inputs: BTreeMap<bool, (Cluster, Secrets)>,
    tokens: BTreeMap<String, Created>,
    target: Target,
}

impl<'a> SeedSource<'a> {
    pub fn new(
        access: &'a ClusterAccess,
        cluster: &'a Cluster,
        secrets: &'a Secrets,
        secrets_file: &'a SecretsFile,
        target: Target,
        console: Console,
    ) -> Result<Self, CliError> {
        if let Some(path) = &access.kubeconfig {
            let text = host::input_file::read_text(path).unwrap_or_default();
            connector::use_kubeconfig(path, host::api::kubeconfig::proxy(&text).as_ref())?;
        }
        let api = access.kubeconfig.clone().map(ApiAccess::Kubeconfig).unwrap_or_default();
        let fleet = node_api::admin_credential(secrets)?.and_then(|it| Fleet::new(cluster.clone(), &it));
        Ok(Self { access, cluster, console, fleet, secrets, secrets_file, target, api })
    }

    /// Returns the kubeconfig on the command line, or the cluster directory's, or a new one.
    pub fn kubeconfig(&self) -> Result<Kubeconfig, CliError> {
        let path = self.access.file.directory().kubeconfig();
        if self.access.kubeconfig.is_some() || path.exists() {
            return Ok(self.access.load()?.0);
        }
        Ok(owner_kubeconfig(self.cluster, self.secrets)?)
    }

    /// Fails if another cluster responds at the endpoint.
    pub fn life(&self, has_run: bool, may_contact: bool) -> Result<Life, CliError> {
        Ok(match (has_run, may_contact) {
            (true, false) => Life::Unchecked,
            (_, true) if running::responds(self.cluster, self.secrets, &self.api)? || has_run => {
                Life::Running
            }
            _ => Life::New,
        })
    }

    /// Returns the reasons why `nodes` cannot get usable seeds. Creates no token.
    pub fn check(&self, life: Life, nodes: &[&Node]) -> Result<Vec<Problem>, CliError> {
        if nodes.is_empty() {
            return Ok(Vec::new());
        }
        let needs_token = nodes.iter().any(|it| it.role.runs_kubelet());
        let expired = if life != Life::Running && needs_token { Expired::Refused } else { Expired::Token };
        Secrets::load_with(self.secrets_file, Some(self.cluster), OffsetDateTime::now_utc(), expired)?;
        existing::check_some(&self.access.file.directory().seeds(), self.secrets, [])?;
        let mut problems = Vec::new();
        for node in nodes {
            let problem =
                hypervisor::seed(self.cluster, self.secrets, node, self.target).err().map(|it| problem(&it));
            problems.extend(problem.filter(|it| !problems.contains(it)));
        }
        if life == Life::Running && needs_token {
            match token::check_keys(self.cluster, self.secrets, &self.api) {
                Err(error @ TokenError::Silent { .. }) => problems.push(Problem::new(
                    format!(
                        "the cluster has been bootstrapped, so a new node needs a token from its API: {error}"
                    ),
                    API_REMEDY,
                )),
                result => problems.extend(result.err().map(|it| problem(&it))),
            }
        }
        // The seed of an external etcd node can always bootstrap.
        let members = nodes.iter().filter(|it| it.role == RoleName::Etcd).count();
        let has_quorum = || self.fleet.as_ref().is_some_and(|it| etcd::with_quorum(it, None).is_ok());
        let could_bootstrap = members > self.cluster.with_role(RoleName::Etcd).count() / 2;
        if could_bootstrap && (life == Life::Unchecked || (life == Life::Running && !has_quorum())) {
            problems.push(Problem::new(
                "the new etcd nodes could bootstrap an empty etcd for a cluster that has run",
                API_REMEDY,
            ));
        }
        Ok(problems)
    }

    /// Writes the admin kubeconfig and the admin credential. Unless `is_new`, existing files stay.
    pub fn write_access_files(&self, is_new: bool) -> Result<(), CliError> {
        let (_lock, directory) =
            (Lock::acquire(self.secrets_file.path())?, self.access.file.directory().seeds());
        let mut outputs = seeds::access_files(self.cluster, self.secrets)?;
        outputs.retain(|it| is_new || !directory.join(&it.path).exists());
        if outputs.is_empty() {
            return Ok(());
        }
        let mut batch = Batch::new(&directory, false)?;
        outputs.iter().try_for_each(|it| batch.add(&it.path, &it.bytes, it.mode()))?;
        for file in batch.commit()?.iter().filter(|it| it.changed) {
            self.console.print(format!("wrote {}", file.path.display()));
        }
        Ok(())
    }

    /// Creates a token for each of `nodes` in a running cluster. `failover` is the time that the API may need to return.
    pub fn prepare(&self, life: Life, nodes: &[&Node], failover: Duration) -> Result<Prepared, CliError> {
        let mut prepared = Prepared { inputs: BTreeMap::new(), tokens: BTreeMap::new(), target: self.target };
        for node in nodes.iter().filter(|it| life == Life::Running && it.role.runs_kubelet()) {
            let poller = Poller::new(failover, Duration::from_secs(2));
            let created = loop {
                match token::create(self.cluster, self.secrets, node, &self.api, OffsetDateTime::now_utc()) {
                    Err(TokenError::Silent { .. } | TokenError::Refused { .. }) if poller.again() => {}
                    result => break result?,
                }
            };
            prepared.tokens.insert(node.name.to_string(), created);
        }
        let (cluster_file, version) =
            (self.access.file.path(), prepared.tokens.values().find_map(|it| it.kubernetes));
        let seen = &Seen::read(&self.access.file.directory(), &self.cluster.name);
        let follower =
            Follower { cluster_file, seen, access: &self.api, console: self.console, is_rescue: false };
        for node in nodes {
            if let Entry::Vacant(entry) = prepared.inputs.entry(node.role == RoleName::Worker) {
                let (mut cluster, mut secrets) = (self.cluster.clone(), self.secrets.clone());
                cluster.is_running = life != Life::New;
                if life == Life::Running {
                    follower.follow(&mut cluster, &mut secrets, node, version)?;
                }
                entry.insert((cluster, secrets));
            }
        }
        Ok(prepared)
    }
}

impl Prepared {
    /// `node` is one of those that were prepared.
    pub fn render(&self, node: &Node) -> Result<Seed, HypervisorError> {
        let (cluster, secrets) = &self.inputs[&(node.role == RoleName::Worker)];
        let secrets = match self.tokens.get(node.name.as_str()) {
            Some(created) => &secrets.clone().with_token(created.token.clone(), created.expires),
            None => secrets,
        };
        let node = cluster.node(node.name.as_str()).unwrap_or(node);
        let (seed, lacks_manifests) = hypervisor::seed(cluster, secrets, node, self.target)
            .map_err(|it| HypervisorError::Failed(problem(&it)))?;
        if lacks_manifests {
            console::warn(format!(
                "the manifests do not fit into the guestinfo of {0}; after that node has booted, run `kindling apply --direct {0}`",
                node.name
            ));
        }
        Ok(seed)
    }
}

fn problem(error: &impl Diagnostic) -> Problem {
    Problem::new(
        error.to_string(),
        error.remedy().unwrap_or_else(|| "run `kindling check --secrets secrets.toml`".into()),
    )
}

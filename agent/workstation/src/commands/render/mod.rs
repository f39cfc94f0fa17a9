//! Implements `kindling render`.

mod follow;
pub(super) mod running;
mod summary;

use std::path::{Path, PathBuf};

use clap_complete::ArgValueCompleter;
use time::OffsetDateTime;

use crate::client::connector;
use crate::client::kubernetes::token::{self, ApiAccess, REACH_THE_API, TokenError};
use crate::commands::completion;
use crate::commands::flags::{Context, Inputs, load_inputs_by};
use crate::console::{self, Console};
use crate::project::cluster_file::{self, Cluster};
use crate::project::directory::Lock;
use crate::project::directory::seen::Seen;
use crate::project::secrets::sealed::SecretsFile;
use crate::project::secrets::{Expired, Secrets};
use crate::project::seeds::hypervisor::Target;
use crate::project::seeds::{self, existing};
pub(super) use follow::Follower;
use host::kube::KubeError;
use model::error::{CliError, CliResult, Exit};
use model::role::types::{RoleName, Timestamp};
use summary::Summary;

/// If set to 1, `render` behaves as with `--no-endpoint-check`.
const NO_ENDPOINT_CHECK_VARIABLE: &str = "KINDLING_NO_ENDPOINT_CHECK";

pub(super) fn skips_endpoint_check() -> bool {
    std::env::var_os(NO_ENDPOINT_CHECK_VARIABLE).is_some_and(|it| it == "1")
}

#[derive(clap::Args)]
pub struct RenderOptions {
    #[command(flatten)]
    inputs: Inputs,
    /// The directory for the seeds, which contain secrets [default: seeds in the cluster directory]
    #[arg(long, value_name = "DIRECTORY")]
    out: Option<PathBuf>,
    /// Render only this node's seed, with a new bootstrap token if the cluster is running
    #[arg(long, value_name = "NAME", add = ArgValueCompleter::new(completion::nodes))]
    node: Option<String>,
    /// Also write a script that creates the VMs on this hypervisor
    #[arg(long, value_enum)]
    target: Option<Target>,
    /// The running cluster's API server, as https://HOST:PORT [default: the cluster's endpoint]
    #[arg(long, value_name = "URL", conflicts_with_all = ["kubeconfig", "new_cluster"])]
    server: Option<String>,
    /// Like --server, with the server of this kubeconfig
    #[arg(long, value_name = "FILE", conflicts_with = "new_cluster")]
    kubeconfig: Option<PathBuf>,
    /// Render seeds that bootstrap a cluster, even if one is running; seeds of another cluster in --out move to a backup
    #[arg(long, conflicts_with = "node")]
    new_cluster: bool,
    /// Do not check whether a cluster is running, so the seeds can bootstrap one; also set by KINDLING_NO_ENDPOINT_CHECK=1
    #[arg(long)]
    no_endpoint_check: bool,
    /// Let the seeds override the settings that `kindling apply` has made until now
    #[arg(long)]
    rescue: bool,
    /// Print which files would change; write nothing and create no token
    #[arg(long)]
    dry_run: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// The checks that keep `render` from mixing up two cluster identities.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum IdentityCheck {
    SeedsAndEndpoint,
    /// `--no-endpoint-check`.
    Seeds,
    /// `--new-cluster`: nothing is refused, and seeds of another identity move to a backup.
    NewCluster,
}

impl RenderOptions {
    pub fn run(self, cx: &Context) -> CliResult {
        let (check, access) = (self.identity_check(), self.access());
        let (file, directory) = (self.inputs.secrets(cx)?, self.inputs.cluster_file.directory());
        let default = || directory.seeds_to_write(self.inputs.secrets_file.is_given());
        let out = &self.out.clone().unwrap_or_else(default);
        let _lock = Lock::acquire(file.path())?;
        let load = if self.node.is_some() { cluster_file::load_for_maintenance } else { cluster_file::load };
        let (mut cluster, mut secrets) =
            load_inputs_by(load, self.inputs.cluster_file.path(), &file, Expired::All)?;
        if let ApiAccess::Kubeconfig(path) = self.access() {
            let text = host::input_file::read_text(&path).unwrap_or_default();
            connector::use_kubeconfig(&path, host::api::kubeconfig::proxy(&text).as_ref())?;
        }
        cluster.rescue = self.rescue.then(|| OffsetDateTime::now_utc().unix_timestamp().unsigned_abs());
        let node = self.node.as_deref().map(|name| cluster.named(name).cloned()).transpose()?;
        if cluster.adopted && self.target.is_some() && node.is_none() {
            let cause = "an adopted cluster gets one VM at a time, because its old machines still have the nodes' addresses";
            return Err(CliError::new(
                Exit::Usage,
                cause,
                "add --node with the node that `kindling status` suggests",
            ));
        }
        // Report an unusable --server or --kubeconfig even if no request needs it.
        token::address(&cluster, &access)?;
        self.check_expiry(&file, &cluster, &secrets)?;
        // Check the seeds first, so that a refused render creates no token.
        let seen = Seen::read(&directory, &cluster.name);
        if self.check_seeds(&secrets, out, check)? {
            warn_about_mac_addresses(&cluster, out, self.node.as_deref());
            let rendered = cluster.with_role(RoleName::ControlPlane).map(|it| &it.name);
            let rendered = rendered.filter(|name| node.as_ref().is_none_or(|it| it.name == **name));
            existing::check_keys(out, rendered, |key| {
                secrets.components.encryption_keys.contains(key) || seen.retired.contains(&key.name())
            })?;
        }
        let needs_token = node.as_ref().filter(|node| node.role.runs_kubelet());
        let probe = |cluster: &Cluster| {
            Ok::<_, CliError>(
                check == IdentityCheck::SeedsAndEndpoint && running::responds(cluster, &secrets, &access)?,
            )
        };
        match needs_token.filter(|_| !self.dry_run) {
            Some(node) => match token_for(&cluster, &secrets, node, &access, check, &self)? {
                Some(created) => {
                    cluster.is_running = true;
                    secrets = secrets.with_token(created.token, created.expires);
                    let (cluster_file, console) = (self.inputs.cluster_file.path(), self.console());
                    let follower = Follower {
                        cluster_file,
                        seen: &seen,
                        access: &access,
                        console,
                        is_rescue: self.rescue,
                    };
                    follower.follow(&mut cluster, &mut secrets, node, created.kubernetes)?;
                }
                // A cluster without quorum creates no token, but it exists. So may one whose server stalls.
                None => {
                    cluster.is_running =
                        node.role == RoleName::ControlPlane && probe(&cluster).unwrap_or(true)
                }
            },
            None => cluster.is_running = probe(&cluster)?,
        }
        let mut origin =
            self.inputs.secrets_file.origin(&self.inputs.cluster_file, self.kubeconfig.as_deref());
        (origin.skips_endpoint_check, origin.is_new_cluster) = (self.no_endpoint_check, self.new_cluster);
        let files = seeds::write_from(
            &origin,
            &cluster,
            &secrets,
            out,
            self.node.as_deref(),
            self.target,
            self.dry_run,
        )?;
        let summary = Summary {
            version: 1,
            dry_run: self.dry_run,
            directory: out,
            files: &files,
            token_expires: secrets
                .token_expires(&cluster)
                .filter(|_| {
                    (node.is_none() && !cluster.adopted && !cluster.is_running) || needs_token.is_some()
                })
                .map(Timestamp),
            nodes: cluster
                .nodes
                .iter()
                .filter(|it| seeds::gets_seed(&cluster, it, self.node.as_deref()))
                .count(),
            joins: cluster.is_running,
            is_for_all_nodes: node.is_none(),
            target: self.target,
            may_create_token: self.dry_run && needs_token.is_some(),
        };
        self.console().result(&summary, &summary);
        if secrets.node_api.is_none() {
            console::note(
                "these seeds do not enable the node API; to enable it, run `kindling secrets add-node-api`",
            );
        }
        Ok(Exit::Done)
    }

    /// Fails if the output would contain an expired credential that the nodes or the operator need.
    fn check_expiry(&self, file: &SecretsFile, cluster: &Cluster, secrets: &Secrets) -> Result<(), CliError> {
        let now = OffsetDateTime::now_utc();
        let load = |expired| Secrets::load_with(file, Some(cluster), now, expired).map(drop);
        // The running cluster supplies a single node's token, and a rescue seed is for a node that has joined.
        if self.node.is_some() || self.rescue || cluster.adopted {
            return Ok(());
        }
        load(Expired::Refused).or_else(|report| {
            let is_running = self.identity_check() == IdentityCheck::SeedsAndEndpoint
                && running::responds(cluster, secrets, &self.access())?;
            Ok(if is_running { load(Expired::Token) } else { Err(report) }?)
        })
    }

    fn identity_check(&self) -> IdentityCheck {
        if self.new_cluster {
            IdentityCheck::NewCluster
        } else if self.no_endpoint_check || skips_endpoint_check() {
            IdentityCheck::Seeds
        } else {
            IdentityCheck::SeedsAndEndpoint
        }
    }

    fn access(&self) -> ApiAccess {
        let server = self.server.clone().map(ApiAccess::Server);
        server.or(self.kubeconfig.clone().map(ApiAccess::Kubeconfig)).unwrap_or_default()
    }

    fn console(&self) -> Console {
        Console { json: self.json }
    }

    /// Returns whether the seeds in `out`, if there are any, belong to this cluster.
    fn check_seeds(&self, secrets: &Secrets, out: &Path, check: IdentityCheck) -> Result<bool, CliError> {
        let result = match self.node.as_deref() {
            Some(node) => existing::check_some(out, secrets, [node]),
            None => existing::check(out, secrets),
        };
        let Err(error) = result else { return Ok(true) };
        if check != IdentityCheck::NewCluster {
            return Err(error.into());
        }
        self.console().print(if self.dry_run {
            format!("would move the previous seeds in {} to a backup", out.display())
        } else {
            let backup = existing::move_to_backup(out, OffsetDateTime::now_utc())?;
            format!(
                "moved     the previous seeds to {}; they may be the last copy of that cluster's keys",
                backup.display()
            )
        });
        Ok(false)
    }
}

/// A seed finds its interface by the MAC address, so an existing VM would lose its network with the new seed.
fn warn_about_mac_addresses(cluster: &Cluster, out: &Path, only: Option<&str>) {
    let nodes = cluster.nodes.iter().filter(|node| only.is_none_or(|name| node.name.as_str() == name));
    let changes = Vec::from_iter(nodes.filter_map(|node| {
        let old = existing::mac_address(&out.join(node.name.as_str()))
            .filter(|old| *old != node.mac.to_string())?;
        Some(format!("\n  {}: {old} -> {}", node.name, node.mac))
    }));
    if !changes.is_empty() && cluster.network.settings.interface.is_none() {
        console::warn(format!(
            "these MAC addresses differ from the previous seeds; generated addresses depend on the cluster's name and on [vsphere]:{}\n  remedy: if the VMs exist, set each node's `mac` to its previous address, and render again",
            changes.concat()
        ));
    }
}

/// Creates a token in the running cluster. `None` if the cluster is unreachable and the token in the secrets file is still valid.
fn token_for(
    cluster: &Cluster,
    secrets: &Secrets,
    node: &cluster_file::Node,
    access: &ApiAccess,
    check: IdentityCheck,
    options: &RenderOptions,
) -> Result<Option<token::Created>, CliError> {
    let (now, console) = (OffsetDateTime::now_utc(), options.console());
    let error = match token::create(cluster, secrets, node, access, now) {
        Ok(made) => {
            console.print(format!(
                "token     {} created in the cluster, expires at {}",
                made.token.id(),
                Timestamp(made.expires)
            ));
            if cluster.vip_holders().any(|holder| holder.name == node.name)
                && cluster.vip_holders().count() > 1
            {
                console.print(format!(
                    "note      if {} is a new VRRP peer, run `kindling apply` before it boots; otherwise it joins the cluster but cannot own the VIP",
                    node.name
                ));
            }
            return Ok(Some(made));
        }
        Err(error) => error,
    };
    match &error {
        TokenError::Untrusted { at, .. } if check == IdentityCheck::SeedsAndEndpoint => {
            return Err(running::foreign_server_at(at, cluster, secrets, access));
        }
        // TLS rejects a certificate's dates before it checks the issuer.
        TokenError::Silent { source: KubeError::Ended { .. } | KubeError::Clock { .. }, .. }
            if check == IdentityCheck::SeedsAndEndpoint =>
        {
            running::check_endpoint(cluster, secrets, access)?;
        }
        _ => {}
    }
    if options.rescue {
        console::warn(format!(
            "{error}; the seed has no new bootstrap token, which a node that has joined does not need"
        ));
        return Ok(None);
    }
    if *access != ApiAccess::Endpoint
        || cluster.adopted
        || matches!(error, TokenError::NoRoute(_) | TokenError::Outdated(_))
    {
        return Err(error.into());
    }
    match secrets.token_expires(cluster) {
        Some(end) if end <= now => Err(CliError::new(
            Exit::Config,
            format!("{error}; the bootstrap token in the secrets file expired at {}", Timestamp(end)),
            format!(
                "{REACH_THE_API}; if the cluster has never been bootstrapped, run `kindling secrets renew`"
            ),
        )),
        end => {
            let mut life = end
                .map_or_else(|| "never expires".to_owned(), |end| format!("expires at {}", Timestamp(end)));
            if cluster.setup.delete_bootstrap_tokens {
                life += " but is deleted once all nodes have joined";
            }
            eprintln!(
                "kindling: {error}\n  the seed of {} uses the bootstrap token from the secrets file, which {life}; if the cluster is already bootstrapped, {REACH_THE_API}",
                node.name
            );
            Ok(None)
        }
    }
}

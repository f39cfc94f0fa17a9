//! Creates a bootstrap token in a running cluster, like `kubeadm token create`, for a node that is being added.

use std::path::{Path, PathBuf};
use std::time::Duration;

use time::OffsetDateTime;

use crate::client::connector;
use crate::project::cluster_file::{Cluster, Node};
use crate::project::secrets::{Secrets, new_token};
use host::api::cluster_configuration::{self, ClusterConfiguration};
use host::api::kubeconfig::{self, API_SERVER_NAME, host_and_port, server_host_and_port};
use host::api::write::Writer;
use host::api::{bootstrap_token, setup_record};
use host::kube::{Credentials, Kube, KubeError};
use host::route::{NoRoute, Target};
use model::config::key_change::Conflict;
use model::error::{Diagnostic, Exit};
use model::pki;
use model::pki::PkiError;
use model::role::types::{BootstrapToken, KubernetesVersion};

const TIMEOUT: Duration = Duration::from_secs(6);
/// A seed is expected to boot on the day on which it is rendered.
const MAX_TTL_HOURS: u32 = 24;

/// Selects the API server.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum ApiAccess {
    /// At the cluster's endpoint.
    #[default]
    Endpoint,
    /// `https://HOST:PORT`, a forwarded port for instance.
    Server(String),
    /// At the server of a kubeconfig, that of `kindling up` for instance.
    Kubeconfig(PathBuf),
}

/// A bootstrap token that exists in the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Created {
    pub token: BootstrapToken,
    pub expires: OffsetDateTime,
    /// The Kubernetes version that the cluster runs, if it could be read.
    pub kubernetes: Option<KubernetesVersion>,
}

#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    #[error("the server URL {0}")]
    NoAddress(&'static str),
    #[error("cannot read a `server: https://...` entry from {0}")]
    NoServer(String),
    #[error("cannot reach the API server at {at}: {source}")]
    Silent { at: String, source: KubeError },
    #[error("{source}")]
    Untrusted { at: String, source: KubeError },
    #[error("cannot create a bootstrap token in the cluster at {at}: {source}")]
    Refused { at: String, source: KubeError },
    #[error("{0}; nothing was written")]
    Outdated(Conflict),
    #[error(transparent)]
    NoRoute(NoRoute),
    #[error(transparent)]
    Pki(#[from] PkiError),
}

/// The remedy if the API server is unreachable from this workstation.
pub const REACH_THE_API: &str = "run `kindling render` on a host that can reach the API server, or pass a reachable address with --server or --kubeconfig";

impl Diagnostic for TokenError {
    fn remedy(&self) -> Option<String> {
        let remedy = match self {
            Self::NoAddress(_) => "specify the server as https://HOST:PORT",
            Self::NoServer(_) => "specify the kubeconfig that `kindling up` or `kindling render` wrote",
            Self::Silent { .. } | Self::Untrusted { .. } | Self::Refused { .. } => REACH_THE_API,
            Self::Outdated(conflict) => conflict.remedy(),
            Self::NoRoute(error) => error.remedy,
            Self::Pki(_) => return None,
        };
        Some(remedy.into())
    }

    fn exit(&self) -> Exit {
        Exit::Config
    }
}

/// Creates a token. Waits a few seconds at most for each address of the endpoint.
pub fn create(
    cluster: &Cluster,
    secrets: &Secrets,
    node: &Node,
    access: &ApiAccess,
    now: OffsetDateTime,
) -> Result<Created, TokenError> {
    let attempt = || create_once(cluster, secrets, node, access, now);
    // If a replaced node has just been powered off, the first request can be lost in the failover. An adopted cluster,
    // or one that deletes its tokens, has no other token to fall back on.
    attempt().or_else(|error| match error {
        TokenError::Silent { .. } if cluster.setup.delete_bootstrap_tokens || cluster.adopted => attempt(),
        _ => Err(error),
    })
}

fn create_once(
    cluster: &Cluster,
    secrets: &Secrets,
    node: &Node,
    access: &ApiAccess,
    now: OffsetDateTime,
) -> Result<Created, TokenError> {
    let hours = if cluster.control_plane.token_ttl_hours == 0 {
        MAX_TTL_HOURS
    } else {
        cluster.control_plane.token_ttl_hours.min(MAX_TTL_HOURS)
    };
    let now =
        now.to_offset(time::UtcOffset::UTC).replace_nanosecond(0).expect("0 is a valid nanosecond value");
    let made = Created {
        token: new_token()?,
        expires: now + time::Duration::hours(i64::from(hours)),
        kubernetes: None,
    };
    let mut secret = bootstrap_token::secret(
        &made.token,
        made.expires,
        "Created by `kindling render` to add a node to the running cluster.",
    );
    if cluster.setup.delete_bootstrap_tokens {
        secret.metadata.annotations.insert(bootstrap_token::NODE_ANNOTATION.into(), node.name.to_string());
    }
    // The control plane nodes approve only the kubelet certificates of nodes that an administrator has listed.
    let register = |kube: &Kube| match cluster.host.kubelet_certificates {
        true => setup_record::set(
            kube,
            &format!("{}{}", setup_record::NODE, node.name),
            cluster.setup.kubelets.get(&node.name).map(ToString::to_string),
        ),
        false => Ok(()),
    };
    with_current_keys(cluster, secrets, access, now, |kube| {
        register(kube).and_then(|()| kube.create(&secret))?;
        let config = cluster_configuration::find(kube).ok().flatten();
        let kubernetes = config.as_ref().and_then(ClusterConfiguration::of).and_then(|it| it.version());
        Ok(Created { kubernetes, ..made.clone() })
    })
}

/// Checks that the running cluster has not rotated the keys in `secrets`, which a seed would bring back.
pub fn check_keys(cluster: &Cluster, secrets: &Secrets, access: &ApiAccess) -> Result<(), TokenError> {
    with_current_keys(cluster, secrets, access, OffsetDateTime::now_utc(), |_| Ok(()))
}

/// Calls `work` with the first address of the endpoint that responds, unless the keys in `secrets` are outdated.
fn with_current_keys<T>(
    cluster: &Cluster,
    secrets: &Secrets,
    access: &ApiAccess,
    now: OffsetDateTime,
    work: impl Fn(&Kube) -> Result<T, KubeError>,
) -> Result<T, TokenError> {
    let target = address(cluster, access)?;
    let (at, identity) = (target.to_string(), pki::admin(secrets.client_ca(), now)?.in_one());
    let mut last = None;
    let targets = connector::resolve(&target).map_err(|error| TokenError::Silent {
        at: at.clone(),
        source: KubeError::Client(format!("cannot resolve the host name: {error}")),
    })?;
    for target in targets {
        let credentials = Credentials::Certificate(identity.clone());
        let kube = Kube::at(target, Some(API_SERVER_NAME), &secrets.server_trust(), credentials, TIMEOUT);
        let attempt = |kube: Kube| match setup_record::identity(&setup_record::read(&kube)?)?
            .check(&secrets.key_set())
        {
            Ok(()) => work(&kube).map(Ok),
            Err(conflict) => Ok(Err(TokenError::Outdated(conflict))),
        };
        match kube.and_then(attempt) {
            Ok(result) => return result,
            Err(source @ KubeError::Status { .. }) => return Err(TokenError::Refused { at, source }),
            Err(source @ KubeError::Untrusted { .. }) => return Err(TokenError::Untrusted { at, source }),
            Err(KubeError::NoRoute(error)) if !error.may_be_off => return Err(TokenError::NoRoute(error)),
            Err(source) => last = Some(source),
        }
    }
    let source = last.unwrap_or_else(|| KubeError::Client("the host name resolves to no address".into()));
    Err(TokenError::Silent { at, source })
}

/// Returns the server that `access` selects.
pub fn address(cluster: &Cluster, access: &ApiAccess) -> Result<Target, TokenError> {
    let (host, port) = match access {
        ApiAccess::Endpoint => {
            let endpoint = &cluster.endpoint;
            (endpoint.vip.map_or_else(|| endpoint.host.to_string(), |vip| vip.to_string()), endpoint.port)
        }
        ApiAccess::Server(server) => server_host_and_port(server).map_err(TokenError::NoAddress)?,
        ApiAccess::Kubeconfig(path) => server_of(path)
            .and_then(|url| host_and_port(&url).ok())
            .ok_or_else(|| TokenError::NoServer(path.display().to_string()))?,
    };
    Ok(Target::new(&host, port))
}

fn server_of(kubeconfig: &Path) -> Option<String> {
    let text = host::input_file::read_text(kubeconfig).ok()?;
    kubeconfig::server(&text)
}

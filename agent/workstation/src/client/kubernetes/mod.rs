//! Connects to the Kubernetes API of a cluster as an administrator.

mod admin_key;
pub mod endpoint;
pub mod local_data;
pub mod token;

use std::net::SocketAddr;
use std::time::Duration;

use crate::client::connector;
use crate::project::cluster_file::Cluster;
use crate::project::secrets::Secrets;
use crate::project::secrets::kubeconfig::kubeconfig_for;
use crate::project::secrets::node_api::ADMIN;
use host::api::kubeconfig::Kubeconfig;
use host::api::paths;
use host::error::StepError;
use host::kube::{Credentials, Kube, KubeError};
use host::route::Target;
use model::pki::renew::CA_REMEDY;
use model::pki::{self, PkiError};
use model::ports;
use model::role::types::{RoleName, Secret};
use time::OffsetDateTime;

pub use admin_key::AdminKey;
pub use host::api::json;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for requests that a command depends on. It equals the API server's `--request-timeout`, so that a busy
/// server is not mistaken for an unreachable one.
const API_TIMEOUT: Duration = Duration::from_secs(60);

/// Like [`reach`], for a command that waits for a busy server.
pub fn connect(config: &Kubeconfig, cluster: Option<&Cluster>) -> Result<Kube, StepError> {
    check_not_expired(config)?;
    reach(config, cluster).map(|(kube, ..)| kube.within(API_TIMEOUT)).map_err(refused)
}

pub fn check_not_expired(config: &Kubeconfig) -> Result<(), StepError> {
    let check = |what: &str, pem: &str, remedy: String| match pki::end_of(pem) {
        Some(end) if end <= OffsetDateTime::now_utc() => {
            Err(StepError::permanent(format!("the kubeconfig's {what} expired on {}", end.date()), remedy))
        }
        _ => Ok(()),
    };
    check(
        "CA certificate",
        &config.ca,
        format!("{CA_REMEDY}. If a colleague has done so, get the new files"),
    )?;
    let remedy = "run `kindling secrets renew`, which updates seeds/admin.conf. For a colleague's kubeconfig, repeat `kindling operator add`";
    check("client certificate", &config.certificate, remedy.into())
}

/// Returns a kubeconfig with a new admin certificate, so that an expired or outdated one is no obstacle.
pub fn owner_kubeconfig(cluster: &Cluster, secrets: &Secrets) -> Result<Kubeconfig, PkiError> {
    let admin = pki::admin(secrets.client_ca(), OffsetDateTime::now_utc())?;
    let text = kubeconfig_for(cluster, secrets, ADMIN, &admin);
    Ok(Kubeconfig::parse(text.expose()).expect("a rendered kubeconfig is valid"))
}

/// Adds a remedy for the administrator to a failed API request.
pub fn refused(error: KubeError) -> StepError {
    let remedy = error.remedy().unwrap_or(match error {
        KubeError::Unreachable { .. } => {
            "check the route from this workstation to that address, and that the control plane nodes and load balancers are powered on; their consoles show what they are waiting for"
        }
        KubeError::Status { status: 401 | 403, .. } => {
            "pass this cluster's admin kubeconfig with --kubeconfig; `kindling render` writes it to seeds/admin.conf"
        }
        _ => "try again; if the error persists, run `kindling node status`",
    });
    StepError::transient(error.to_string(), remedy)
}

/// Returns a client of the endpoint or, if that fails, of any control plane node. Also returns the address of that server,
/// and the error of the endpoint.
pub fn reach(
    config: &Kubeconfig,
    cluster: Option<&Cluster>,
) -> Result<(Kube, String, Option<String>), KubeError> {
    let credentials =
        || Credentials::Certificate(Secret::new(config.certificate.clone() + config.key.expose()));
    let (targets, mut failure) = match endpoint(config, cluster) {
        Ok(targets) => (targets, None),
        Err(error) => (Vec::new(), Some(error)),
    };
    let of_endpoint = targets.len();
    let host_name = matches!(config.server(), Target::Name(..)).then_some(config.host.as_str());
    let endpoint = targets.into_iter().map(|target| (target, config.name.as_deref().or(host_name)));
    let cluster = cluster.filter(|_| !connector::is_forwarded_port(&config.server()));
    let planes = cluster.into_iter().flat_map(|c| c.with_role(RoleName::ControlPlane));
    let planes = planes.map(|node| (SocketAddr::from((node.address.ip(), ports::API_SERVER)).into(), None));
    for (n, (target, name)) in endpoint.chain(planes).enumerate() {
        let address = target.to_string();
        let kube = Kube::at(target, name, &config.ca, credentials(), CONNECT_TIMEOUT)?;
        match kube.get(paths::VERSION) {
            Ok(_) => {
                let error = failure.filter(|_| n >= of_endpoint).map(|error| error.to_string());
                return Ok((kube, address, error));
            }
            // Every other server would deny the request too.
            Err(error) if error.is_denied() => return Err(error),
            Err(error @ KubeError::NoRoute(_)) => return Err(error),
            Err(error) => {
                failure.get_or_insert(error);
            }
        }
    }
    Err(failure
        .unwrap_or_else(|| KubeError::Client(format!("{} does not resolve to any address", config.host))))
}

fn endpoint(config: &Kubeconfig, cluster: Option<&Cluster>) -> Result<Vec<Target>, KubeError> {
    // The endpoint's host name may have no DNS record.
    let vip = cluster.filter(|c| c.endpoint.host.to_string() == config.host).and_then(|c| c.endpoint.vip);
    let server = vip.map_or_else(|| config.server(), |vip| SocketAddr::from((vip, config.port)).into());
    connector::resolve(&server).map_err(|error| {
        KubeError::Client(format!("cannot resolve the endpoint host name {}: {error}", config.host))
    })
}

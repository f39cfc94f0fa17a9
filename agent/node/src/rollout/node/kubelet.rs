//! Connects a control plane node's kubelet to the other API servers while its own API server is upgraded.
//!
//! The kubelet normally uses only the local API server. While that server restarts, the Node turns NotReady, and the
//! kubelet cannot replace its mirror pods. kubeadm waits for each mirror pod, and the kubelet retries only after 60 to
//! 90 seconds.

use std::time::Duration;

use crate::system::api::log_wait;
use crate::system::files;
use crate::system::systemd::{self, Action};
use host::api::kubeconfig;
use host::error::StepError;
use host::retry::{Attempt, RetryPolicy, wait};
use host::{Host, read_text};
use model::file_spec::FileSpec;
use model::paths::{KUBELET_CONF, KUBELET_REDIRECT_CONF, KUBELET_REDIRECT_DROP_IN, unit};
use model::ports::{API_SERVER, KUBELET};
use model::role::NodeSpec;

const START_TIMEOUT_SECS: u64 = 120;
const REMEDY: &str = "no action is needed: the upgrade continues, but may take longer";

/// Restarts the kubelet with the control plane endpoint as its API server. At its next start, the kubelet uses the local
/// API server again.
///
/// Does nothing if the local API server is already down; the rollback restarts such a node's kubelet itself.
pub fn redirect(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    let is_open = |port: u16| host.accepts((spec.address(), port).into(), Duration::from_secs(1));
    if !is_open(API_SERVER) {
        return Ok(());
    }
    let (local, server) = (
        read_text(host, KUBELET_CONF)?.unwrap_or_default(),
        format!("https://{}", spec.control_plane_endpoint()),
    );
    let redirected = kubeconfig::towards(&local, &server, &spec.endpoint.host.to_string())
        .map_err(|error| StepError::permanent(format!("{KUBELET_CONF}: {error}"), REMEDY))?;
    files::write(host, &FileSpec::secret(KUBELET_REDIRECT_CONF, redirected.expose()))?;
    let drop_in =
        format!("[Service]\nEnvironment=KUBELET_KUBECONFIG_ARGS=--kubeconfig={KUBELET_REDIRECT_CONF}\n");
    files::write(host, &FileSpec::public(KUBELET_REDIRECT_DROP_IN, drop_in))?;
    log::info!("connecting the kubelet to {server} until its next restart");
    let restarted = host
        .run(&systemd::daemon_reload())
        .and_then(|_| host.run(&systemd::command(Action::Restart, unit::KUBELET)));
    files::remove(host, KUBELET_REDIRECT_DROP_IN)?;
    host.run(&systemd::daemon_reload()).and(restarted)?;
    // The kubelet must read the current manifests before they change. Otherwise it would start a new etcd pod while the
    // previous pod still runs.
    let attempt = || {
        if is_open(KUBELET) {
            Attempt::Ready(())
        } else {
            Attempt::not_yet("the kubelet has not started yet")
        }
    };
    wait(host, RetryPolicy::quick(START_TIMEOUT_SECS), &mut log_wait, attempt, REMEDY)
}

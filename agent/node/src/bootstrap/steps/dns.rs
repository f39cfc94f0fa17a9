//! Checks that cluster DNS works and can survive a node failure. kubeadm itself deploys CoreDNS.

use std::path::Path;

use super::init;
use super::ready::{renewed_since_boot, runs_since};
use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::bootstrap::requests::retry_under_lease;
use crate::system::api::API_SERVER_DOWN_REMEDY;
use crate::system::clock::boot_time;
use crate::system::cluster_dns::{MAX_POLL_INTERVAL, evaluate_spread, spread_pods};
use host::api::admin_client::AdminClient;
use host::api::dns;
use host::api::dns::{Answers, Spread, has_upstream, without_upstream};
use host::api::lease::Lock;
use host::api::objects::{ConfigMap, MetadataPatch, Patch, Pod};
use host::api::paths::KUBE_SYSTEM;
use host::api::read::Reader;
use host::api::write::Writer;
use host::error::StepError;
use host::kube::KubeError;
use host::retry::{Attempt, Reason, RetryPolicy, wait};
use host::{Host, read_text};
use model::paths::KUBELET_CONFIG;
use model::text::yaml;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dns {
    /// Ensures that the CoreDNS pods do not all run on one node.
    Spread,
    /// Waits until cluster DNS is available. `network_addon` is true if Kindling installs a pod network add-on.
    Available { network_addon: bool },
}

impl Reconcile for Dns {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        let client = own_api_first(cx)?;
        match *self {
            Self::Spread => Ok(match evaluate_spread(&client) {
                Ok((_, Spread::Settled(where_))) => CheckResult::Matches(Some(where_)),
                Ok((_, Spread::Settling(why))) => CheckResult::Differs(why),
                Ok((_, Spread::Together { node, .. })) => CheckResult::Differs(format!(
                    "all CoreDNS pods are on one node ({node}) and should be spread across nodes"
                )),
                Err(error) => CheckResult::Differs(error.to_string()),
            }),
            // A node that joined an existing cluster is not responsible for cluster DNS.
            Self::Available { .. } if init::recorded_bootstrap(cx.host)?.is_none() => {
                Ok(CheckResult::matches())
            }
            Self::Available { network_addon } => Ok(match available(cx, &client, network_addon) {
                Attempt::Ready(remark) => CheckResult::Matches(remark),
                Attempt::NotYet(reason) | Attempt::Silent(reason) => CheckResult::Differs(reason.text),
                Attempt::Never(error) => return Err(error),
            }),
        }
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let client = own_api_first(cx)?;
        match *self {
            Self::Spread => Ok(Some(spread_pods(&client, cx.spec, cx.waiting))),
            Self::Available { network_addon } => wait_available(cx, &client, network_addon),
        }
    }

    /// Returns `true`, so that the step is not checked again after `act`. The state of cluster DNS depends on other
    /// nodes and can change at any time.
    fn only_waits(&self) -> bool {
        true
    }
}

/// Returns an admin client that tries this node's API server first.
pub fn own_api_first<'a>(cx: &Context<'a>) -> Result<AdminClient<'a>, StepError> {
    let role =
        cx.spec.control_plane().expect("the cluster DNS steps should run only on a control plane node");
    AdminClient::own_first(cx.host, cx.spec, role)
}

/// Returns the path of the resolv.conf that the kubelet passes to the CoreDNS pods (`dnsPolicy: Default`). The path is
/// not always /etc/resolv.conf: if systemd-resolved is running, kubeadm configures the kubelet to use
/// systemd-resolved's own resolv.conf.
fn resolv_conf(host: &dyn Host) -> Result<String, StepError> {
    #[derive(serde::Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct KubeletConfiguration {
        resolv_conf: Option<String>,
    }
    let config = read_text(host, KUBELET_CONFIG)?.unwrap_or_default();
    let config = yaml::read::<KubeletConfiguration>(&config).ok();
    let configured = config.and_then(|config| config.resolv_conf).filter(|path| !path.is_empty());
    Ok(configured.unwrap_or_else(|| "/etc/resolv.conf".into()))
}

/// Removes the `forward` plugin from the Corefile if this node has no upstream DNS server. Returns a message for
/// the operator if it changed the Corefile.
///
/// kubeadm's Corefile forwards queries to the servers in the node's resolv.conf. CoreDNS exits if that file lists no
/// server ("plugin/forward: no valid upstream addresses found").
///
/// This function reads resolv.conf, not the `dns` setting in cluster.toml, because a DNS server can also come from a
/// router advertisement or a manual edit. The function reads only this node's resolv.conf. It assumes that the other
/// nodes have the same file, because all nodes are configured from the same cluster.toml.
///
/// The function runs once, after `kubeadm init` and before the pod network is installed, so no CoreDNS pod has started
/// yet. After that, the Corefile is the operator's to edit, and `kubeadm upgrade` preserves the edits.
pub fn disable_forwarding_if_no_upstream(
    cx: &mut Context<'_>,
    client: &AdminClient<'_>,
    lock: &Lock<'_>,
) -> Result<Option<String>, StepError> {
    let path = resolv_conf(cx.host)?;
    let text =
        cx.host.read(Path::new(&path)).map_err(|error| StepError::file("read", Path::new(&path), &error))?;
    // If the file is missing, the kubelet does not start the CoreDNS pods and reports the error itself.
    if text.is_none_or(|text| has_upstream(&String::from_utf8_lossy(&text))) {
        return Ok(None);
    }
    let changed = retry_under_lease(cx, client, lock, |client| {
        let Some(config_map) = client.find_config_map(KUBE_SYSTEM, dns::NAME)? else { return Ok(false) };
        let Some(text) = corefile(&config_map).and_then(without_upstream) else { return Ok(false) };
        // Send the resourceVersion, so that a concurrent change causes a 409 instead of being overwritten.
        let resource_version = config_map.metadata.resource_version.clone();
        let patch = Patch {
            metadata: MetadataPatch { resource_version, ..MetadataPatch::default() },
            data: [("Corefile".to_owned(), Some(text))].into(),
            ..Patch::default()
        };
        client.patch_config_map(KUBE_SYSTEM, dns::NAME, &patch)?;
        Ok(true)
    })?;
    Ok(changed.then(|| {
        format!(
            "{path} lists no DNS server, so CoreDNS resolves only cluster names; to add an upstream server, add a `forward` line with `kubectl -n kube-system edit configmap coredns`"
        )
    }))
}

fn corefile(config_map: &ConfigMap) -> Option<&str> {
    config_map.data.get("Corefile").map(String::as_str)
}

fn available(cx: &Context<'_>, client: &AdminClient<'_>, network_addon: bool) -> Attempt<Option<String>> {
    let boot = boot_time(cx.host);
    let name = cx.spec.name.as_str();
    // After a power loss, which may have hit every node, the API still shows stale pod status. Count a pod on
    // another node only if that node has renewed its Lease since this node booted.
    let has_heartbeat =
        |node: &str| client.node_lease(node).is_ok_and(|lease| renewed_since_boot(cx.host, &lease));
    let counts = |pod: &Pod| match pod.node() {
        Some(node) if node == name => runs_since(pod, boot),
        Some(node) => has_heartbeat(node),
        None => false,
    };
    let api_unreachable =
        |error: KubeError| Attempt::NotYet(Reason::from(error).or_remedy(API_SERVER_DOWN_REMEDY));
    let why = match Answers::ask(client) {
        Ok(answers) => match answers.judge(counts) {
            dns::Dns::Available => return Attempt::Ready(None),
            dns::Dns::Disabled => {
                return Attempt::Ready(Some("cluster DNS is disabled in the kubeadm configuration".into()));
            }
            dns::Dns::Unavailable(why) => why,
        },
        Err(error) => return api_unreachable(error),
    };
    // A rollout uncordons this node only after the agent has finished, and no other node may be able to run CoreDNS.
    if cx.completed && client.find_node(name).is_ok_and(|node| node.is_some_and(|it| it.spec.unschedulable)) {
        return Attempt::Ready(Some(format!(
            "this node is cordoned, and cluster DNS is not available: {why}"
        )));
    }
    let has_provider = cx.spec.kubernetes().is_some_and(|it| it.host.external_cloud_provider);
    if !network_addon || has_provider {
        match client.find_node(name) {
            Ok(Some(node))
                if node
                    .spec
                    .taints
                    .iter()
                    .any(|it| it.key == "node.cloudprovider.kubernetes.io/uninitialized") =>
            {
                return Attempt::Ready(Some(
                    "cluster DNS is unavailable until the cloud provider has initialized the Nodes".into(),
                ));
            }
            Ok(_) if network_addon => {}
            Ok(Some(node)) if node.is_ready() => {}
            Ok(_) => {
                let remark = "cluster DNS is unavailable until you install a pod network add-on (cluster.toml sets `addons = []`)";
                return Attempt::Ready(Some(remark.into()));
            }
            Err(error) => return api_unreachable(error),
        }
    }
    Attempt::not_yet(format!("cluster DNS is not available: {why}"))
}

/// Waits until cluster DNS is available. On the first boot, the step fails if DNS does not become available in time.
///
/// On later boots, unavailable DNS is only a warning, because a failed step can roll this node back to the previous
/// image. A cause outside this node, such as an operator's mistake, must not trigger that rollback.
fn wait_available(
    cx: &mut Context<'_>,
    client: &AdminClient<'_>,
    network_addon: bool,
) -> Result<Option<String>, StepError> {
    let (host, spec, completed) = (cx.host, cx.spec, cx.completed);
    let (mut waiting, mut working) = (|_: &str| {}, |_: &str| {});
    let waited = wait(
        host,
        RetryPolicy { longest: MAX_POLL_INTERVAL, ..RetryPolicy::seconds(spec.deadlines.ready) },
        cx.waiting,
        || {
            let (waiting, working) = (&mut waiting, &mut working);
            let cx = Context { host, spec, completed, interrupted: false, waiting, working };
            available(&cx, client, network_addon)
        },
        dns::REMEDY,
    );
    match waited {
        Err(error) if completed => Ok(Some(format!("warning: {}", error.cause))),
        other => other,
    }
}

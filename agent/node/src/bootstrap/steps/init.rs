//! Runs `kubeadm init` in parallel on the control plane nodes of a new cluster.
//!
//! The nodes must not create two separate clusters by accident. Two such clusters would trust each other, because all
//! nodes receive the same CAs in advance. Before `kubeadm init` runs, the control plane nodes therefore agree on which
//! of them bootstrap the cluster (see [`crate::bootstrap::quorum`]).
//!
//! The etcd members on those nodes all start with the same member list and the same etcd cluster token, which is unique
//! to this bootstrap. The members serve requests as soon as they have quorum.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use super::join;
use super::join::Join;
use crate::bootstrap::etcd::wal::{self, Log};
use crate::bootstrap::kubeadm_phases;
use crate::bootstrap::quorum::{Voters, refused};
use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::systemd::{self, Action};
use crate::system::{control_planes, files, fsck, kubeadm, kubeadm_files, static_pods};
use host::api::admin_client::{AdminClient, client_certificate};
use host::api::endpoint::{endpoint_servers, is_own_address};
use host::api::etcd::{Etcd, Member, member_at};
use host::api::formation::made;
use host::api::paths::READYZ;
use host::error::StepError;
use host::kube::{Credentials, KubeError, Server};
use host::retry::{Attempt, wait};
use host::{Host, exists};
use model::file_spec::FileSpec;
use model::formation::Formation;
use model::paths::{
    ADMIN_CONF, API_SERVER_MANIFEST, ETCD_MANIFEST, ETCD_MEMBER, FORMATION, JOINING, KUBEADM_FILE,
    KUBELET_CONF, VOTES, unit,
};
use model::ports::{API_SERVER, ETCD_PEER};
use model::render;
use model::render::Environment;
use model::role::NodeSpec;
use model::role::components::Component;

/// An etcd member dials a missing peer every 100 ms.
const ETCD_DIAL_WAIT: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, PartialEq)]
pub struct Init {
    /// The kubeadm configuration as stored in the cluster. It omits the settings that this node's etcd member needs
    /// only for its first start.
    pub config: FileSpec,
    pub environment: Environment,
    /// The join step that replaces `kubeadm init` if the cluster already exists, for example because this node was
    /// rebuilt or booted late.
    pub join: Join,
    pub pki: Vec<FileSpec>,
}

/// Reads the list of control plane nodes that agreed to bootstrap the cluster together. Each node in the list saves the
/// list at [`FORMATION`] before it runs `kubeadm init`.
///
/// Returns `None` if the file does not exist, for example on a node that joined an existing cluster.
pub fn recorded_bootstrap(host: &dyn Host) -> Result<Option<Formation>, StepError> {
    let path = Path::new(FORMATION);
    let text = host.read(path).map_err(|error| StepError::file("read", path, &error))?;
    text.map(|text| serde_json::from_slice(&text)).transpose().map_err(|error| {
        StepError::permanent(
            format!("cannot parse {FORMATION}: {error}"),
            "replace the node's disk with a fresh copy of the node image, and boot the node with a seed from `kindling render --node NODE`. The node then joins the cluster",
        )
    })
}

impl Init {
    /// Decides whether this node bootstraps a new cluster or joins an existing cluster.
    ///
    /// If this node bootstraps, the function saves and returns the list of control plane nodes that agreed to bootstrap
    /// the cluster together. If this node must join, the function returns `None`.
    fn enter(&self, cx: &mut Context<'_>) -> Result<Option<Formation>, StepError> {
        if let Some(formation) = recorded_bootstrap(cx.host)? {
            return Ok(Some(formation));
        }
        if let Some(trace) = kubeadm::trace(cx.host)? {
            return Err(StepError::permanent(
                format!(
                    "{trace} exists but was not created by Kindling: this disk belonged to another cluster or was set up manually"
                ),
                "if the disk holds the only copy of a cluster's data, back it up first. Then replace the node's disk with a fresh copy of the node image, and boot the node with a seed from `kindling render --node NODE`",
            ));
        }
        if cx.spec.control_plane().is_some_and(|role| role.joins) {
            (cx.working)("joining the cluster, which was already running when this node's seed was rendered");
            return Ok(None);
        }
        match agree(cx)? {
            EntryMode::Join(server) => {
                (cx.working)(&format!("joining the existing cluster (found an API server at {server})"));
                Ok(None)
            }
            EntryMode::Bootstrap(formation) => {
                fsck::check_nothing_is_lost(cx.host)?;
                let text = serde_json::to_vec(&formation)
                    .expect("the list of bootstrapping nodes should serialize to JSON");
                let path = Path::new(FORMATION);
                cx.host.write(path, &text, 0o644).map_err(|e| StepError::file("write", path, &e))?;
                Ok(Some(formation))
            }
        }
    }

    /// Removes the incomplete files of an interrupted `kubeadm init` and rewrites the PKI files, so that kubeadm
    /// can run again.
    fn prepare_rerun(&self, cx: &mut Context<'_>) -> Result<(), StepError> {
        let mut removed = kubeadm_files::remove_unusable(cx.host)?;
        removed.extend(remove_blank_log(cx.host)?);
        files::write_all(cx.host, &self.pki)?;
        let what = if removed.is_empty() {
            String::new()
        } else {
            format!("; removed incomplete files: {}", removed.join(", "))
        };
        (cx.working)(&format!("rerunning an interrupted kubeadm init{what}"));
        Ok(())
    }
}

impl Reconcile for Init {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        if !cx.completed {
            return Ok(CheckResult::Differs(
                kubeadm::trace(cx.host)?.map_or("kubeadm has not run yet".into(), |t| format!("{t} exists")),
            ));
        }
        for path in [ADMIN_CONF, KUBELET_CONF, API_SERVER_MANIFEST] {
            if !kubeadm_files::is_written(cx.host, path)? {
                return Err(StepError::permanent(
                    format!(
                        "this control plane node is already initialized, but {path} is missing or truncated"
                    ),
                    "replace the node's disk with a fresh copy of the node image, and boot the node with a seed from `kindling render --node NODE`. The node then rejoins the cluster. If this is the only control plane node, first run `kindling snapshot fetch`, and restore that snapshot afterwards",
                ));
            }
        }
        Ok(CheckResult::matches())
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        if exists(cx.host, JOINING)? {
            return self.join.act(cx);
        }
        // Detect an interrupted run by the file that the agent saves before `kubeadm init`. kubeadm itself may have
        // left only a partial certificate.
        let is_resumed = exists(cx.host, FORMATION)?;
        let Some(formation) = self.enter(cx)? else { return self.join.act(cx) };
        if is_resumed {
            // If kubeadm left no trace, this node's etcd member never ran.
            let trace = kubeadm::trace(cx.host)?;
            self.prepare_rerun(cx)?;
            if trace.is_some() && has_lost_etcd(cx)? {
                (cx.working)(
                    "rejoining the cluster: this node is listed as an etcd member, but its etcd data is missing",
                );
                // Without its saved bootstrap votes, this node appears to the other nodes as having a new disk.
                files::remove(cx.host, VOTES)?;
                join::begin(cx.host)?;
                // This kubeconfig points the kubelet at the local API server, which has no etcd until the join
                // completes.
                files::remove(cx.host, KUBELET_CONF)?;
                files::remove(cx.host, FORMATION)?;
                return self.join.act(cx);
            }
        }
        let role = cx
            .spec
            .control_plane()
            .expect("a node that runs kubeadm init should have the control plane role");
        let text = render::kubeadm_form(cx.spec, role, &self.environment, &formation);
        files::write(cx.host, &FileSpec::secret(KUBEADM_FILE, text))?;
        kubeadm_phases::run(cx, "init", Some(&kubeadm_phases::per_node_init_phases()), is_resumed)
            .map_err(|error| abandoned_error(cx, &formation).unwrap_or(error))?;
        // kubeadm does not sync its files, and later runs assume that they are complete.
        cx.host.sync();
        files::write(cx.host, &self.config)?;
        Ok(is_resumed.then(|| "completed an interrupted kubeadm init".to_owned()))
    }

    fn files(&self) -> Vec<&FileSpec> {
        vec![&self.config]
    }

    fn commands(&self) -> Vec<String> {
        let skipped = kubeadm_phases::per_node_init_phases().skipped;
        vec![format!("kubeadm init --config {KUBEADM_FILE} --skip-phases={skipped}")]
    }
}

/// How a control plane node that has no cluster data yet becomes part of a cluster: the node either joins an existing
/// cluster or bootstraps a new cluster.
enum EntryMode {
    /// Join the existing cluster. Holds the address of the API server that responded.
    Join(String),
    Bootstrap(Formation),
}

fn control_planes<'a>(host: &'a dyn Host, spec: &'a NodeSpec) -> Result<Voters<'a>, StepError> {
    let role =
        spec.control_plane().expect("a node that runs kubeadm init should have the control plane role");
    let credentials = client_certificate(host, &role.pki.etcd_authority(), spec.name.as_str(), None)?;
    Ok(Voters::new(host, spec, role.peers.iter().copied(), &spec.ca, credentials))
}

/// Decides whether this node joins or bootstraps. Waits until either an existing cluster responds, or the control
/// plane nodes agree on which of them bootstrap a new cluster.
fn agree(cx: &mut Context<'_>) -> Result<EntryMode, StepError> {
    let (host, spec) = (cx.host, cx.spec);
    check_no_unlisted_peer(host, spec)?;
    let mut voters = control_planes(host, spec)?;
    let retry_policy = voters.retry_policy();
    let attempt = || {
        let round = voters.query();
        match find_api_server(host, spec) {
            Ok(Some(server)) => {
                // A responding API server does not prove that the bootstrap is complete. The other nodes may still
                // be waiting for this one.
                let has_seat = round.as_ref().is_ok_and(|round| voters.is_participant(round));
                if !has_seat || is_set_up(host, spec) {
                    return Attempt::Ready(EntryMode::Join(server));
                }
            }
            Ok(None) => {}
            Err(error) => return Attempt::Never(error),
        }
        match round {
            Ok(round) => voters.advance(&round).map(EntryMode::Bootstrap),
            Err(error) => Attempt::Never(error),
        }
    };
    let mode = wait(
        host,
        retry_policy,
        cx.waiting,
        attempt,
        "if the other control plane nodes have permanently lost their data, replace their disks with fresh copies of the node image. Otherwise, bring the other control plane nodes back online and check their consoles",
    )?;
    if let EntryMode::Bootstrap(formation) = &mode
        && let Some(remark) = voters.absent_nodes_message(formation)
    {
        (cx.working)(&remark);
    }
    Ok(mode)
}

/// Fails if this node's address is the endpoint, and the cluster has gained control plane nodes since the seed was rendered.
///
/// Such a seed has no address at which [`find_api_server`] could find the cluster. The other etcd members reveal
/// themselves, because they keep dialing this node.
fn check_no_unlisted_peer(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    if !spec.control_plane().is_some_and(|role| role.peers.is_empty()) || !is_own_address(host, spec) {
        return Ok(());
    }
    let callers = host.callers((spec.address(), ETCD_PEER).into(), ETCD_DIAL_WAIT).map_err(|error| {
        StepError::transient(
            format!("cannot listen for other etcd members on port {ETCD_PEER}: {error}"),
            "run `kindling node network NODE` to find the service that uses this port",
        )
    })?;
    // An API server without etcd quorum may be down, but the member still presents a certificate of this cluster.
    let etcd = Etcd::of_control_plane(host, spec.control_plane().expect("the role has been checked"))?;
    let is_member =
        |caller: &IpAddr| matches!(caller, IpAddr::V4(at) if etcd.version_without_quorum(*at).is_ok());
    callers.into_iter().find(is_member).map_or(Ok(()), |member| {
        Err(StepError::permanent(
            format!(
                "refusing to bootstrap a second cluster: {member} runs an etcd member of this cluster. This node cannot join either, because its own address is the endpoint"
            ),
            "run `kindling snapshot fetch FILE`. Then give all control plane nodes new disks, and run `kindling restore FILE`",
        ))
    })
}

/// Returns the address of the first API server that responds with a certificate from the cluster CA. Probes the
/// control plane endpoint, then the other control plane nodes.
fn find_api_server(host: &dyn Host, spec: &NodeSpec) -> Result<Option<String>, StepError> {
    let role =
        spec.control_plane().expect("a node that runs kubeadm init should have the control plane role");
    // If the endpoint's name does not resolve yet, treat the endpoint as unreachable.
    let mut servers = endpoint_servers(host, spec).unwrap_or_default();
    servers.extend(role.peers.iter().map(|peer| Server::at(&spec.ca, *peer, API_SERVER)));
    for server in servers {
        match host.get(&server, &Credentials::Anonymous, READYZ, Duration::from_secs(2)) {
            // A server that is not ready also counts, because it presented a certificate from the cluster CA.
            Ok(_) | Err(KubeError::Status { .. } | KubeError::Answer { .. }) => {
                return Ok(Some(server.address.to_string()));
            }
            Err(KubeError::Unreachable { .. }) => {}
            Err(error) => return Err(refused(error)),
        }
    }
    Ok(None)
}

/// Whether the Kubernetes API reports that the one-time cluster setup (see [`super::cluster`]) is complete. Returns
/// `false` if the API is unavailable, for example because etcd has no quorum yet.
fn is_set_up(host: &dyn Host, spec: &NodeSpec) -> bool {
    let role =
        spec.control_plane().expect("a node that runs kubeadm init should have the control plane role");
    AdminClient::new(host, spec, role).is_ok_and(|client| matches!(made(&client), Ok(Some(_))))
}

/// Returns an error if the cluster bootstrap that this node started can never complete. There are two possible causes:
/// - The other control plane nodes bootstrapped the cluster without this node.
/// - The nodes that started the bootstrap can no longer reach etcd quorum, because too many of their disks were
///   replaced.
fn abandoned_error(cx: &Context<'_>, formation: &Formation) -> Option<StepError> {
    // External etcd holds a single cluster, regardless of which nodes bootstrap it.
    let role = cx.spec.control_plane().filter(|role| role.etcd.is_none())?;
    let client = AdminClient::new(cx.host, cx.spec, role).ok()?;
    let cause = match made(&client) {
        Ok(Some(made)) if made.token == formation.token => return None,
        Ok(Some(made)) => format!(
            "{} bootstrapped the cluster without this node. This node's disk still holds data from its own unfinished bootstrap, so the node cannot join",
            made.by
        ),
        _ => {
            let voters = control_planes(cx.host, cx.spec).ok()?;
            let replaced = voters.replaced(formation, &voters.query().ok()?)?;
            format!(
                "the cluster bootstrap that this node started cannot complete: the disk was replaced on {replaced}"
            )
        }
    };
    Some(StepError::permanent(
        cause,
        "give this node a new disk with a fresh copy of the node image, and boot the node with a seed from `kindling render --node NODE`",
    ))
}

/// Whether this node has lost its etcd data: the data is missing, but another control plane node lists this node's etcd
/// member as started.
///
/// A member that lost its data must not restart with the same member ID, because it could help elect a leader that
/// lacks acknowledged writes. etcd itself rejects such a member.
fn has_lost_etcd(cx: &Context<'_>) -> Result<bool, StepError> {
    let role =
        cx.spec.control_plane().expect("a node that runs kubeadm init should have the control plane role");
    if role.etcd.is_some() || wal::inspect(cx.host)? != Log::Missing {
        return Ok(false);
    }
    let etcd = Etcd::of_control_plane(cx.host, role)?;
    let ran = |list: Vec<Member>| member_at(&list, cx.spec.address()).is_some_and(|own| own.started);
    Ok(control_planes::known(cx.host, cx.spec).iter().any(|peer| etcd.members(*peer).is_ok_and(ran)))
}

/// Removes the etcd member directory if its write-ahead log (WAL) has no entries, because etcd would hang on such a
/// WAL. Returns a description of what was removed.
fn remove_blank_log(host: &dyn Host) -> Result<Option<String>, StepError> {
    let is_blank = || wal::inspect(host).map(|log| log == Log::Blank);
    if !is_blank()? {
        return Ok(None);
    }
    // kubeadm later restarts the kubelet and rewrites the manifest.
    host.run(&systemd::command(Action::Stop, unit::KUBELET))?;
    files::remove(host, ETCD_MANIFEST)?;
    let running = static_pods::containers(host, Component::Etcd.name())?;
    if !running.is_empty() {
        host.run(&static_pods::stop_containers(&running, Duration::from_secs(10)))?;
    }
    // Check again: if etcd was starting for the first time, it may have written entries before it stopped.
    if !is_blank()? {
        return Ok(None);
    }
    files::remove(host, ETCD_MEMBER)?;
    Ok(Some(format!("{ETCD_MEMBER} (the etcd write-ahead log was empty)")))
}

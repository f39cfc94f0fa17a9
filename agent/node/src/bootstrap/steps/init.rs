//! `kubeadm init` on each control plane of a new cluster, all at the same moment.
//!
//! With pre-shared CAs two clusters formed by accident would trust each other, so it runs only where the control planes have
//! agreed on who forms the cluster ([`super::quorum`]). Their etcd members start from one list and a token of their own, and serve as
//! soon as a majority of them runs.

use std::path::Path;
use std::time::Duration;

use super::join;
use super::join::Join;
use crate::bootstrap::etcd::wal::{self, Log};
use crate::bootstrap::kubeadm_phases;
use crate::bootstrap::quorum::{Voters, refused};
use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::systemd::{self, Action};
use crate::system::{files, kubeadm, kubeadm_files, static_pods};
use host::api::admin_client::{AdminClient, client_certificate};
use host::api::endpoint::endpoint_servers;
use host::api::etcd::{Etcd, Member, member_at};
use host::api::formation::made;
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
use model::ports::API_SERVER;
use model::render;
use model::render::Environment;
use model::role::NodeSpec;
use model::role::components::Component;

#[derive(Debug, Clone, PartialEq)]
pub struct Init {
    /// As the cluster keeps it: without what only this machine's etcd needs for its first start.
    pub config: FileSpec,
    pub environment: Environment,
    /// The join instead, where the cluster exists already: this machine was rebuilt, or came late.
    pub join: Join,
    pub pki: Vec<FileSpec>,
}

/// The formation in which this machine's disk takes part, if it began with it.
pub fn begun(host: &dyn Host) -> Result<Option<Formation>, StepError> {
    let path = Path::new(FORMATION);
    let text = host.read(path).map_err(|error| StepError::file("read", path, &error))?;
    text.map(|text| serde_json::from_slice(&text)).transpose().map_err(|error| {
        StepError::permanent(
            format!("{FORMATION} cannot be read: {error}"),
            "give the machine a fresh disk and boot it with its seed: it then joins",
        )
    })
}

impl Init {
    /// The formation in which this machine takes part; `None` where it joins instead.
    fn enter(&self, cx: &mut Context<'_>) -> Result<Option<Formation>, StepError> {
        if let Some(formation) = begun(cx.host)? {
            return Ok(Some(formation));
        }
        if let Some(trace) = kubeadm::trace(cx.host)? {
            return Err(StepError::permanent(
                format!(
                    "{trace} is there, and Kindling did not write it: this disk belonged to another cluster or was set up by hand"
                ),
                "boot the VM from a fresh disk; if it is this cluster's data, keep it and do not init",
            ));
        }
        if cx.spec.control_plane().is_some_and(|role| role.joins) {
            (cx.working)("the cluster was up when this machine's seed was rendered: joining it");
            return Ok(None);
        }
        match agree(cx)? {
            Course::Join(who) => {
                (cx.working)(&format!("the cluster exists already ({who} answers): joining it"));
                Ok(None)
            }
            Course::Form(formation) => {
                let text = serde_json::to_vec(&formation).expect("it has only types that JSON knows");
                let path = Path::new(FORMATION);
                cx.host.write(path, &text, 0o644).map_err(|e| StepError::file("write", path, &e))?;
                Ok(Some(formation))
            }
        }
    }

    /// Prepares what an interrupted run left for the next one.
    fn go_on(&self, cx: &mut Context<'_>) -> Result<(), StepError> {
        let mut mended = kubeadm_files::mend(cx.host)?;
        mended.extend(remove_blank_log(cx.host)?);
        files::write_all(cx.host, &self.pki)?;
        let what = if mended.is_empty() {
            String::new()
        } else {
            format!("; removed what was cut short: {}", mended.join(", "))
        };
        (cx.working)(&format!("an earlier kubeadm init was interrupted: going over it again{what}"));
        Ok(())
    }
}

impl Reconcile for Init {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        if !cx.completed {
            return Ok(CheckResult::Differs(
                kubeadm::trace(cx.host)?.map_or("nothing was begun".into(), |t| format!("{t} is there")),
            ));
        }
        for path in [ADMIN_CONF, KUBELET_CONF, API_SERVER_MANIFEST] {
            if !kubeadm_files::is_there(cx.host, path)? {
                return Err(StepError::permanent(
                    format!("this node was a control plane, but {path} is gone or was cut short"),
                    "restore it from a backup, or give the machine a fresh disk and boot it with its seed: it then joins",
                ));
            }
        }
        Ok(CheckResult::matches())
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        if exists(cx.host, JOINING)? {
            return self.join.act(cx);
        }
        // kubeadm may have left half a certificate and nothing else.
        let is_begun = exists(cx.host, FORMATION)?;
        let Some(formation) = self.enter(cx)? else { return self.join.act(cx) };
        if is_begun {
            // Without any its etcd never ran.
            let trace = kubeadm::trace(cx.host)?;
            self.go_on(cx)?;
            if trace.is_some() && has_lost_etcd(cx)? {
                (cx.working)(
                    "the other control planes' etcd knows this machine's, whose data is gone: joining",
                );
                // Another disk from now on, to those that vote.
                files::remove(cx.host, VOTES)?;
                join::begin(cx.host)?;
                // It leads the kubelet to this machine's own API server, which has no etcd before the join.
                files::remove(cx.host, KUBELET_CONF)?;
                files::remove(cx.host, FORMATION)?;
                return self.join.act(cx);
            }
        }
        let role = cx.spec.control_plane().expect("only control planes init");
        let text = render::kubeadm_form(cx.spec, role, &self.environment, &formation);
        files::write(cx.host, &FileSpec::secret(KUBEADM_FILE, text))?;
        kubeadm_phases::run(cx, "init", Some(&kubeadm_phases::init_of_each()), is_begun)
            .map_err(|error| given_up(cx, &formation).unwrap_or(error))?;
        // kubeadm syncs nothing, and from here on its files are taken for whole.
        cx.host.sync();
        files::write(cx.host, &self.config)?;
        Ok(is_begun.then(|| "completed what an interrupted run had begun".to_owned()))
    }

    fn files(&self) -> Vec<&FileSpec> {
        vec![&self.config]
    }

    fn commands(&self) -> Vec<String> {
        let skipped = kubeadm_phases::init_of_each().skipped;
        vec![format!("kubeadm init --config {KUBEADM_FILE} --skip-phases={skipped}")]
    }
}

/// What a control plane with a new disk does.
enum Course {
    /// Joins: this server has the cluster.
    Join(String),
    Form(Formation),
}

fn control_planes<'a>(host: &'a dyn Host, spec: &'a NodeSpec) -> Result<Voters<'a>, StepError> {
    let role = spec.control_plane().expect("only control planes init");
    let credentials = client_certificate(host, &role.pki.etcd_authority(), spec.name.as_str(), None)?;
    Ok(Voters::new(host, spec, role.peers.iter().copied(), &spec.ca, credentials))
}

/// Waits until it is known whether the cluster exists, or who forms it.
fn agree(cx: &mut Context<'_>) -> Result<Course, StepError> {
    let (host, spec) = (cx.host, cx.spec);
    let mut voters = control_planes(host, spec)?;
    let retry_policy = voters.retry_policy();
    let attempt = || {
        let round = voters.ask();
        match answering(host, spec) {
            Ok(Some(server)) => {
                // A server that answers while the cluster is being formed may wait for this very machine.
                let has_seat = round.as_ref().is_ok_and(|round| voters.has_seat(round));
                if !has_seat || is_made(host, spec) {
                    return Attempt::Ready(Course::Join(server));
                }
            }
            Ok(None) => {}
            Err(error) => return Attempt::Never(error),
        }
        match round {
            Ok(round) => voters.go_on(&round).map(Course::Form),
            Err(error) => Attempt::Never(error),
        }
    };
    let course = wait(
        host,
        retry_policy,
        cx.waiting,
        attempt,
        "bring the other control planes back: their consoles say what they wait for. If their data is lost for good, give them empty disks",
    )?;
    if let Course::Form(formation) = &course
        && let Some(remark) = voters.without(formation)
    {
        (cx.working)(&remark);
    }
    Ok(course)
}

/// The server that answers under the cluster's CA, at the endpoint or at another control plane.
fn answering(host: &dyn Host, spec: &NodeSpec) -> Result<Option<String>, StepError> {
    let role = spec.control_plane().expect("only control planes init");
    // A name that cannot be resolved yet answers nothing.
    let mut servers = endpoint_servers(host, spec).unwrap_or_default();
    servers.extend(role.peers.iter().map(|peer| Server::at(&spec.ca, *peer, API_SERVER)));
    for server in servers {
        match host.get(&server, &Credentials::Anonymous, "/readyz", Duration::from_secs(2)) {
            // Not ready is an answer, too: it has this cluster's certificate.
            Ok(_) | Err(KubeError::Status { .. } | KubeError::Answer { .. }) => {
                return Ok(Some(server.address.to_string()));
            }
            Err(KubeError::Unreachable { .. }) => {}
            Err(error) => return Err(refused(error)),
        }
    }
    Ok(None)
}

/// Whether the cluster has all that it gets once, as far as its API says so. It does not before a majority of its etcd runs.
fn is_made(host: &dyn Host, spec: &NodeSpec) -> bool {
    let role = spec.control_plane().expect("only control planes init");
    AdminClient::new(host, spec, role).is_ok_and(|client| matches!(made(&client), Ok(Some(_))))
}

/// The error of a machine that began a cluster with others whose disks are gone since.
fn given_up(cx: &Context<'_>, formation: &Formation) -> Option<StepError> {
    // An external etcd has one cluster, whoever forms it.
    let role = cx.spec.control_plane().filter(|role| role.etcd.is_none())?;
    let client = AdminClient::new(cx.host, cx.spec, role).ok()?;
    let cause = match made(&client) {
        Ok(Some(made)) if made.token == formation.token => return None,
        Ok(Some(made)) => format!(
            "{} formed the cluster without this machine, whose disk has the beginning of another one",
            made.by
        ),
        _ => {
            let voters = control_planes(cx.host, cx.spec).ok()?;
            let replaced = voters.replaced(formation, &voters.ask().ok()?)?;
            format!("the cluster that this machine began can never come up: {replaced} has another disk now")
        }
    };
    Some(StepError::permanent(cause, "give this machine an empty disk, and boot it with its seed"))
}

/// Whether this machine's etcd ran, by what the others know, and has no data any more. It must not start as the same member:
/// it could vote away what it had acknowledged, and etcd refuses it.
fn has_lost_etcd(cx: &Context<'_>) -> Result<bool, StepError> {
    let role = cx.spec.control_plane().expect("only control planes init");
    if role.etcd.is_some() || wal::inspect(cx.host)? != Log::Missing {
        return Ok(false);
    }
    let etcd = Etcd::of_control_plane(cx.host, role)?;
    let ran = |list: Vec<Member>| member_at(&list, cx.spec.address()).is_some_and(|own| own.started);
    Ok(role.peers.iter().any(|peer| etcd.members(*peer).is_ok_and(ran)))
}

/// Removes a log without entries, on which etcd would wait for ever. Returns what was removed.
fn remove_blank_log(host: &dyn Host) -> Result<Option<String>, StepError> {
    let is_blank = || wal::inspect(host).map(|log| log == Log::Blank);
    if !is_blank()? {
        return Ok(None);
    }
    // kubeadm starts the kubelet again, and writes the manifest.
    host.run(&systemd::command(Action::Stop, unit::KUBELET))?;
    files::remove(host, ETCD_MANIFEST)?;
    let running = static_pods::containers(host, Component::Etcd.name())?;
    if !running.is_empty() {
        host.run(&static_pods::stop_containers(&running, Duration::from_secs(10)))?;
    }
    // This may have been etcd's first start, in which it wrote entries before it was stopped.
    if !is_blank()? {
        return Ok(None);
    }
    files::remove(host, ETCD_MEMBER)?;
    Ok(Some(format!("{ETCD_MEMBER} (etcd had recorded nothing yet)")))
}

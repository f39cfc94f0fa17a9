//! `kubeadm join`: waits until the token can read the cluster's configuration, then joins with the pinned CA, which needs
//! no approval. All machines join at once; only the etcd members of control planes are added one after the other
//! ([`super::member`]).

use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use crate::bootstrap::etcd::stacked_member;
use crate::bootstrap::etcd::stacked_member::JoinEtcd;
use crate::bootstrap::kubeadm_phases::{JoinPhases, Part};
use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::bootstrap::{cluster_version, kubeadm_phases, previous_node};
use crate::system::systemd::{self, Action};
use crate::system::{files, kubeadm, kubeadm_files};
use host::api::endpoint::endpoint_servers;
use host::api::objects::ConfigMap;
use host::api::read::{OneServer, Reader};
use host::api::{cluster_configuration, upgrade};
use host::error::StepError;
use host::kube::{Credentials, KubeError, Server};
use host::retry::{Attempt, Reason, RetryPolicy, wait};
use host::{Command, Host, date, exists, read_text};
use model::file_spec::FileSpec;
use model::paths::{BOOTSTRAP_CONF, JOINING, KUBEADM_FILE, KUBELET_CONF, unit};
use model::role::types::{BootstrapToken, KubernetesVersion, Secret};
use model::role::{Kubernetes, NodeSpec};
use model::upgrade::Phase;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// kubeadm may have begun.
    Begun,
    /// Certificates, manifests and the kubelet are there, on stable storage.
    Prepared,
    /// The etcd member runs.
    Member,
}

const STAGES: [(Stage, &str); 3] =
    [(Stage::Begun, "begun\n"), (Stage::Prepared, "prepared\n"), (Stage::Member, "member\n")];

fn stage(host: &dyn Host) -> Result<Option<Stage>, StepError> {
    let text = read_text(host, JOINING)?;
    let named = |text: String| STAGES.iter().find(|(_, word)| *word == text).map(|(stage, _)| *stage);
    Ok(text.map(|text| named(text).unwrap_or(Stage::Begun)))
}

fn set_stage(host: &dyn Host, stage: Stage) -> Result<(), StepError> {
    let (_, word) =
        STAGES.iter().find(|(upgrade_state, _)| *upgrade_state == stage).expect("every stage has a word");
    let path = Path::new(JOINING);
    host.write(path, word.as_bytes(), 0o644).map_err(|e| StepError::file("write", path, &e))
}

/// Marks a join as begun, on a disk that has files of Kubernetes already.
pub fn begin(host: &dyn Host) -> Result<(), StepError> {
    set_stage(host, Stage::Begun)
}

#[derive(Debug, Clone, PartialEq)]
pub struct Join {
    pub config: FileSpec,
    pub discovery: FileSpec,
    pub cri_socket: String,
    /// The version of the image's kubeadm.
    pub kubeadm: KubernetesVersion,
    /// What only a control plane has.
    pub control_plane: Option<JoinControlPlane>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct JoinControlPlane {
    pub pki: Vec<FileSpec>,
    pub phases: JoinPhases,
    /// The machine's own etcd member; `None` with an external etcd, where all machines may join at once.
    pub etcd: Option<JoinEtcd>,
}

impl Join {
    /// The join from the etcd member on. With an external etcd kubeadm did it all at once, unless it was interrupted.
    fn finish_control_plane(
        &self,
        cx: &mut Context<'_>,
        control_plane: &JoinControlPlane,
        before: Option<Stage>,
    ) -> Result<(), StepError> {
        let phases = &control_plane.phases;
        if let Some(etcd) = &control_plane.etcd {
            if before < Some(Stage::Member) {
                stacked_member::join(cx, etcd, &phases.etcd, self.kubeadm)?;
                cx.host.sync();
                set_stage(cx.host, Stage::Member)?;
            }
            if let Some(wait) = &phases.kubelet {
                rest(cx, &mut |cx| bootstrap(cx, &etcd.bootstrap, wait))?;
            }
        } else if before.is_none() {
            return Ok(());
        }
        rest(cx, &mut |cx| run_part(cx, &phases.mark))
    }

    /// The part of kubeadm's join that comes first; all of it where there is no etcd member to wait for.
    fn first(&self) -> Option<&Part> {
        self.control_plane.as_ref().filter(|cp| cp.etcd.is_some()).map(|cp| &cp.phases.first)
    }

    /// Everything that all machines may do at once: the whole join of a worker, that of a control plane up to its
    /// etcd member.
    fn prepare(&self, cx: &mut Context<'_>, began: bool) -> Result<(), StepError> {
        if began {
            kubeadm_files::mend(cx.host)?;
            if let Some(control_plane) = &self.control_plane {
                files::write_all(cx.host, &control_plane.pki)?;
            }
            if kubeadm_files::missing(cx.host, cx.spec.control_plane(), self.kubeadm)?.is_empty() {
                return self.finish_kubelet(cx);
            }
            // The kubelet may run with a part of its files, and kubeadm refuses to join a name whose Node is Ready.
            cx.host.run(&systemd::command(Action::Stop, unit::KUBELET))?;
        }
        wait_for_cluster(cx, self.kubeadm)?;
        previous_node::wait_until_gone(cx, began)?;
        set_stage(cx.host, Stage::Begun)?;
        self.write_configuration(cx)?;
        kubeadm_phases::run(cx, "join", self.first(), began)
    }

    /// Writes what each of kubeadm's phases reads.
    fn write_configuration(&self, cx: &mut Context<'_>) -> Result<(), StepError> {
        files::write(cx.host, &self.discovery)?;
        files::write(cx.host, &self.config)?;
        Ok(())
    }

    /// Completes the join of a kubelet that has its certificate: removes the bootstrap token, and notes on the Node the
    /// CRI socket, which kubeadm's upgrade reads. kubeadm itself refuses to join a name whose Node is Ready.
    fn finish_kubelet(&self, cx: &mut Context<'_>) -> Result<(), StepError> {
        if exists(cx.host, BOOTSTRAP_CONF)? {
            files::remove(cx.host, BOOTSTRAP_CONF)?;
        }
        cx.host.run(
            &systemd::command(Action::EnableAndStart, unit::KUBELET).timeout(Duration::from_secs(120)),
        )?;
        let name = cx.spec.name.as_str();
        let annotation = format!("{}={}", model::cri_socket::ANNOTATION, self.cri_socket);
        let command = Command::new(
            "kubectl",
            ["--kubeconfig", KUBELET_CONF, "annotate", "--overwrite", "node", name, &annotation],
        )
        .timeout(Duration::from_secs(30));
        let host = cx.host;
        wait(
            host,
            RetryPolicy::seconds(cx.spec.deadlines.ready),
            cx.waiting,
            || match host.run(&command) {
                Ok(_) => Attempt::Ready(()),
                Err(error) => Attempt::not_yet(format!(
                    "the kubelet has its certificate, but the Node is not there yet: {error}"
                )),
            },
            "`journalctl -b -u kubelet` says why the kubelet does not register",
        )
    }
}

impl Reconcile for Join {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        if !cx.completed {
            return Ok(CheckResult::Differs(
                kubeadm::trace(cx.host)?.map_or("nothing was begun".into(), |t| format!("{t} is there")),
            ));
        }
        // A control plane makes its own files again, in an earlier step.
        if self.control_plane.is_some() {
            return match kubeadm_files::is_there(cx.host, KUBELET_CONF)? {
                true => Ok(CheckResult::matches()),
                false => Err(StepError::permanent(
                    format!("this node had joined, but {KUBELET_CONF} is gone"),
                    "give the machine a fresh disk and boot it with its seed: it joins again",
                )),
            };
        }
        if cx.interrupted {
            return Ok(CheckResult::Differs("an earlier run was interrupted here".into()));
        }
        let Some(why) = needs_another_join(cx.host)? else { return Ok(CheckResult::matches()) };
        if cx.spec.scrubbed {
            return Err(StepError::permanent(
                format!("{why}, and this machine has no bootstrap token any more to join again"),
                fresh_seed(cx.spec),
            ));
        }
        Ok(CheckResult::Differs(why))
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        if cx.completed {
            // At this stage what cannot be used is removed, with what refers to it.
            (cx.working)("joining again with this seed's bootstrap token");
            set_stage(cx.host, Stage::Begun)?;
        }
        let before = stage(cx.host)?;
        if let (Some(trace), None) = (kubeadm::trace(cx.host)?, before) {
            return Err(StepError::permanent(
                format!(
                    "{trace} is there, and Kindling did not write it: this disk belonged to another cluster or was set up by hand"
                ),
                "boot the VM from a fresh disk",
            ));
        }
        if before.is_some() {
            // This boot's seed may be a fresh one, as the token of the earlier seed may have ended meanwhile.
            self.write_configuration(cx)?;
        }
        if before < Some(Stage::Prepared) {
            self.prepare(cx, before.is_some())?;
            // kubeadm syncs nothing, and from here on its files are taken for whole.
            cx.host.sync();
            set_stage(cx.host, Stage::Prepared)?;
        }
        if let Some(control_plane) = &self.control_plane {
            self.finish_control_plane(cx, control_plane, before)
                .map_err(|error| blame_the_token(cx, error))?;
            // The kubelet wrote its certificate and its kubeconfig meanwhile, and syncs neither.
            cx.host.sync();
        }
        Ok(before.map(|_| "completed what an interrupted run had begun".to_owned()))
    }

    fn files(&self) -> Vec<&FileSpec> {
        vec![&self.discovery, &self.config]
    }

    fn commands(&self) -> Vec<String> {
        vec![format!("kubeadm join --config {KUBEADM_FILE}")]
    }
}

/// Why the kubelet of a worker that had joined cannot start: it was off for a year for instance.
fn needs_another_join(host: &dyn Host) -> Result<Option<String>, StepError> {
    if let Some(end) = kubeadm_files::end_of_kubelet(host)? {
        return Ok(Some(format!("the kubelet's certificate ended on {}", end.date())));
    }
    if !exists(host, KUBELET_CONF)? {
        return Ok(Some(format!("{KUBELET_CONF} is gone")));
    }
    let torn = kubeadm_files::torn(host)?;
    Ok(torn.first().map(|path| format!("{path} is gone or was cut short")))
}

fn run_part(cx: &mut Context<'_>, part: &Part) -> Result<(), StepError> {
    kubeadm_phases::run_part(cx, "join", part, &mut || ControlFlow::Continue(()))
}

/// Repeats what comes after the etcd member; the API is silent for a moment after a member was added.
fn rest(
    cx: &mut Context<'_>,
    run: &mut dyn FnMut(&mut Context<'_>) -> Result<(), StepError>,
) -> Result<(), StepError> {
    let start = cx.host.now();
    loop {
        let Err(error) = run(cx) else { return Ok(()) };
        let retry_policy = Duration::from_secs(cx.spec.deadlines.kubeadm);
        if cx.host.now().saturating_sub(start) >= retry_policy {
            return Err(error);
        }
        (cx.working)(&format!("tried again: {error}"));
        cx.host.sleep(Duration::from_secs(2).mul_f64(0.5 + cx.host.random()));
    }
}

/// Waits for the kubelet's certificate. kubeadm removes the file with the bootstrap token also when it waited in vain, and
/// a kubelet that is started after that ends at once. So the file is written again first, without kubeadm, which would
/// ask an API that may lack the quorum of this machine's own etcd member.
fn bootstrap(cx: &mut Context<'_>, file: &FileSpec, wait: &Part) -> Result<(), StepError> {
    if !kubeadm_files::kubelet_can_start(cx.host)? {
        (cx.working)("the kubelet lost its bootstrap token before it had its certificate: giving it again");
        kubeadm_files::mend(cx.host)?;
        files::write(cx.host, file)?;
        cx.host.run(&systemd::command(Action::Restart, unit::KUBELET).timeout(Duration::from_secs(120)))?;
    }
    run_part(cx, wait)
}

/// Waits until the bootstrap token can read `kubeadm-config`: then the API answers, the token is known
/// and the cluster's configuration is there. `/readyz` alone passes too early.
fn wait_for_cluster(cx: &mut Context<'_>, version: KubernetesVersion) -> Result<(), StepError> {
    let (host, spec) = (cx.host, cx.spec);
    let kubernetes = spec.kubernetes().expect("only Kubernetes nodes join");
    if spec.scrubbed {
        return Err(StepError::permanent(
            "this machine had joined, so its role file has no bootstrap token any more; but the record of it is gone",
            format!(
                "`kindling render --node {}` on the workstation, and boot this machine with that seed",
                spec.name
            ),
        ));
    }
    let endpoint = spec.control_plane_endpoint();
    let mut unknown_since: Option<Duration> = None;
    wait(
        host,
        RetryPolicy::shared(spec.deadlines.cluster, spec.hosts.len()),
        cx.waiting,
        || {
            let servers = match endpoint_servers(host, spec) {
                Ok(servers) => servers,
                Err(reason) => return Attempt::NotYet(reason),
            };
            let mut reason = Reason::from(format!("no server answers at {endpoint}"));
            let mut silent = true;
            for server in servers {
                match ask_by_token(host, &server, &kubernetes.token) {
                    Ok(config) => {
                        let control_plane = spec.control_plane().is_some();
                        if !control_plane
                            && let Some(reason) = is_too_new(host, &server, &kubernetes.token, version)
                        {
                            return Attempt::NotYet(reason);
                        }
                        return cluster_version::verdict(&config, version, control_plane);
                    }
                    Err(error) if error.status() == Some(401) => {
                        silent = false;
                        let lost = UnknownToken::of(host, spec, kubernetes);
                        reason = match lost.judge(host, &server, &endpoint, &mut unknown_since) {
                            Ok(reason) => reason,
                            Err(error) => return Attempt::Never(error),
                        };
                    }
                    Err(error) => {
                        silent &= error.reached_nobody();
                        reason = explain(error, &endpoint);
                    }
                }
            }
            if silent { Attempt::Silent(reason) } else { Attempt::NotYet(reason) }
        },
        "the control planes' consoles show what they wait for; check that this machine reaches the endpoint",
    )
}

const NO_TOKENS_YET: &str =
    "the control planes' consoles show what they wait for; the tokens are not made yet";

/// The time after which an API server with `cluster-info` knows all tokens: kubeadm makes them before it makes
/// `cluster-info`. A token that is still unknown then is not one of the cluster's.
const KNOWN_AFTER: Duration = Duration::from_secs(20);

/// Names the token as the cause where the cluster does not know it: kubeadm reports only that something may not be read.
/// The API is asked after a phase and not before, as it may answer only once this very member runs.
fn blame_the_token(cx: &Context<'_>, error: StepError) -> StepError {
    let (host, spec) = (cx.host, cx.spec);
    let Some(kubernetes) = spec.kubernetes() else { return error };
    let unknown = |server: &Server| {
        let answer = ask_by_token(host, server, &kubernetes.token);
        answer.is_err_and(|e| e.status() == Some(401)) && has_tokens(host, server) == Some(true)
    };
    match endpoint_servers(host, spec) {
        Ok(servers) if servers.iter().any(unknown) => UnknownToken::of(host, spec, kubernetes).into(),
        _ => error,
    }
}

fn by_token<'a>(host: &'a dyn Host, server: &Server, token: &BootstrapToken) -> OneServer<'a> {
    let (server, credentials) = (server.clone(), Credentials::Bearer(Secret::new(token.expose())));
    OneServer { host, server, credentials, timeout: Duration::from_secs(10) }
}

/// Reads the cluster's configuration with the token, as kubeadm will.
fn ask_by_token(host: &dyn Host, server: &Server, token: &BootstrapToken) -> Result<ConfigMap, KubeError> {
    by_token(host, server, token).read(cluster_configuration::PATH)
}

/// Why a worker with this kubelet does not join yet: the cluster is on its way to this version, and some API servers are older still.
fn is_too_new(
    host: &dyn Host,
    server: &Server,
    token: &BootstrapToken,
    own: KubernetesVersion,
) -> Option<Reason> {
    let upgrade_state = match upgrade::read_as_node(&by_token(host, server, token)) {
        Ok(upgrade_state) => upgrade_state?,
        Err(error) => return Some(error.into()),
    };
    let plan = &upgrade_state.upgrade_spec.plan;
    let is_on_its_way = upgrade_state.phase != Phase::Done && own.minor <= plan.kubernetes.minor;
    (is_on_its_way && own.minor > upgrade_state.kubelets.minor).then(|| {
        Reason::new(
            format!("the cluster goes to {}, and this node joins when all control planes have it", plan.image),
            "`kindling upgrade status` on the workstation says how it stands; or boot this machine with the image of before",
        )
    })
}

/// Whether kubeadm has made `cluster-info`, and so its tokens; `None` without an answer. Until the rule that lets everyone
/// read it is there, reading it is forbidden.
fn has_tokens(host: &dyn Host, server: &Server) -> Option<bool> {
    let path = "/api/v1/namespaces/kube-public/configmaps/cluster-info";
    match host.get(server, &Credentials::Anonymous, path, Duration::from_secs(10)) {
        Ok(_) => Some(true),
        Err(error) if matches!(error.status(), Some(403 | 404)) => Some(false),
        Err(_) => None,
    }
}

/// The remedy for a machine without a token that lives.
fn fresh_seed(spec: &NodeSpec) -> String {
    format!(
        "`kindling render --node {}` on the workstation has the cluster make a fresh token: boot this machine with that seed, its disk may stay",
        spec.name
    )
}

/// The seed's token is not one of the cluster's.
struct UnknownToken {
    cause: String,
    remedy: String,
    expired: bool,
}

impl UnknownToken {
    fn of(host: &dyn Host, spec: &NodeSpec, kubernetes: &Kubernetes) -> Self {
        let (endpoint, id) = (spec.control_plane_endpoint(), kubernetes.token.id());
        let expires = kubernetes.token_expires;
        let expired = expires.is_some_and(|end| end.0 <= date(host));
        let cause = match expires {
            Some(end) if expired => format!(
                "the bootstrap token {id} of this seed expired at {end}: the API at {endpoint} does not know it any more"
            ),
            Some(end) => format!(
                "the API at {endpoint} does not know the bootstrap token {id}, which would live until {end}: `kubeadm init` has not made it yet, it was removed, or this machine's clock is wrong"
            ),
            None => format!(
                "the API at {endpoint} does not know the bootstrap token {id}: `kubeadm init` has not made it yet, or it was removed"
            ),
        };
        Self { cause, remedy: fresh_seed(spec), expired }
    }

    /// The reason to wait until the server knows the token, or the error where it has had its tokens for long enough.
    /// `since` is when the server first had tokens and not this one.
    fn judge(
        self,
        host: &dyn Host,
        server: &Server,
        endpoint: &str,
        since: &mut Option<Duration>,
    ) -> Result<Reason, StepError> {
        let has_tokens = has_tokens(host, server);
        if has_tokens == Some(true) {
            let first = *since.get_or_insert(host.now());
            if host.now().saturating_sub(first) >= KNOWN_AFTER {
                return Err(self.into());
            }
        } else {
            *since = None;
        }
        let text = match has_tokens {
            // Each formation comes by here.
            Some(false) => {
                format!("the API at {endpoint} answers; `kubeadm init` has not made its bootstrap tokens yet")
            }
            Some(true) | None => self.cause,
        };
        Ok(Reason::new(text, NO_TOKENS_YET))
    }
}

impl From<UnknownToken> for StepError {
    /// Waiting cannot help where the token expired.
    fn from(lost: UnknownToken) -> Self {
        Self { cause: lost.cause, remedy: lost.remedy, retry: !lost.expired }
    }
}

/// The reason to wait, in the same words for each kind of answer, so that a wait of minutes does not print a line a
/// second.
fn explain(error: KubeError, endpoint: &str) -> Reason {
    let text = match &error {
        KubeError::Unreachable { .. } => format!("the API at {endpoint} does not answer yet"),
        KubeError::Untrusted { .. } => {
            format!("the server at {endpoint} is not of this cluster: its certificate is of another CA")
        }
        KubeError::Ended { on, .. } => format!("the certificate of the API at {endpoint} ended on {on}"),
        KubeError::Clock { .. } => format!(
            "the certificate of the API at {endpoint} is not valid at this machine's time: one of the two clocks is wrong"
        ),
        KubeError::Status { status: 403 | 404, .. } => {
            format!("the API at {endpoint} answers, but kubeadm-config is not there yet")
        }
        KubeError::Status { status, .. } => format!("the API at {endpoint} answers {status}"),
        error @ (KubeError::Answer { .. } | KubeError::Client(_)) => error.to_string(),
    };
    Reason::from(error).reworded(|_| text)
}

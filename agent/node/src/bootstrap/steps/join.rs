//! Joins a node to an existing cluster with `kubeadm join`.
//!
//! The step waits until the node can read the cluster configuration from the API server with its bootstrap token, then
//! runs `kubeadm join`. kubeadm verifies the API server's certificate against the cluster CA in the node's seed. An
//! operator does not need to approve the join.
//!
//! All nodes join in parallel, except that control plane nodes add their etcd members one at a time (see
//! [`stacked_member`]).

use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use crate::bootstrap::adopted;
use crate::bootstrap::etcd::stacked_member;
use crate::bootstrap::etcd::stacked_member::JoinEtcd;
use crate::bootstrap::kubeadm_phases::{JoinPhases, Part};
use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::bootstrap::requests::admin_client;
use crate::bootstrap::token_access::{diagnose_token_error, fresh_seed, wait_for_cluster};
use crate::bootstrap::{kubeadm_phases, previous_node};
use crate::system::ledger::{identity, peers};
use crate::system::systemd::{self, Action};
use crate::system::{encryption, files, kubeadm, kubeadm_files};
use host::error::StepError;
use host::retry::{Attempt, RetryPolicy, wait};
use host::{Command, Host, exists, read_text};
use model::file_spec::FileSpec;
use model::paths::{BOOTSTRAP_CONF, JOINING, KUBEADM_FILE, KUBELET_CONF, unit};
use model::role::types::KubernetesVersion;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// The join has begun. kubeadm may already have written files, and those files may be incomplete.
    Begun,
    /// The certificates, manifests and kubelet files are written and synced to disk.
    Prepared,
    /// This node's etcd member is running.
    Member,
}

const STAGES: [(Stage, &str); 3] =
    [(Stage::Begun, "begun\n"), (Stage::Prepared, "prepared\n"), (Stage::Member, "member\n")];

fn stage(host: &dyn Host) -> Result<Option<Stage>, StepError> {
    let text = read_text(host, JOINING)?;
    let parse = |text: String| STAGES.iter().find(|(_, word)| *word == text).map(|(stage, _)| *stage);
    Ok(text.map(|text| parse(text).unwrap_or(Stage::Begun)))
}

fn set_stage(host: &dyn Host, stage: Stage) -> Result<(), StepError> {
    let (_, word) = STAGES
        .iter()
        .find(|(known, _)| *known == stage)
        .expect("every stage of a join should appear in the list of join stages");
    let path = Path::new(JOINING);
    host.write(path, word.as_bytes(), 0o644).map_err(|e| StepError::file("write", path, &e))
}

/// Writes the marker file that records that a join has started. Without the marker, the join step would assume that the
/// existing Kubernetes files belong to another cluster, and would refuse to run.
pub fn begin(host: &dyn Host) -> Result<(), StepError> {
    set_stage(host, Stage::Begun)
}

#[derive(Debug, Clone, PartialEq)]
pub struct Join {
    pub config: FileSpec,
    pub discovery: FileSpec,
    pub cri_socket: String,
    /// The version of kubeadm in the node image.
    pub kubeadm: KubernetesVersion,
    /// The control plane settings; `None` on a worker.
    pub control_plane: Option<JoinControlPlane>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct JoinControlPlane {
    pub pki: Vec<FileSpec>,
    pub phases: JoinPhases,
    /// The settings for adding this node's stacked etcd member. `None` if the cluster uses external etcd, in which case
    /// all nodes can join in parallel.
    pub etcd: Option<JoinEtcd>,
}

impl Join {
    /// Runs the rest of a control plane join after [`Self::prepare`], starting with the phase that adds the etcd
    /// member.
    ///
    /// With external etcd, `prepare` runs the whole join. In that case, this function only marks the Node as a control
    /// plane node, and only if an earlier join attempt was interrupted.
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
                retry_phase(cx, &mut |cx| bootstrap(cx, &etcd.bootstrap, wait))?;
            }
        } else if before.is_none() {
            return Ok(());
        }
        retry_phase(cx, &mut |cx| run_part(cx, &phases.mark))
    }

    /// Returns the `kubeadm join` phases to run before the etcd member is added. Returns `None` if this node has no
    /// stacked etcd member, in which case the whole join runs as one command.
    fn first(&self) -> Option<&Part> {
        self.control_plane.as_ref().filter(|cp| cp.etcd.is_some()).map(|cp| &cp.phases.first)
    }

    /// Runs the part of the join that all nodes can run in parallel. On a worker, this is the whole join. On a
    /// control plane node, it is everything before the etcd member is added.
    fn prepare(&self, cx: &mut Context<'_>, began: bool) -> Result<(), StepError> {
        if began {
            kubeadm_files::remove_unusable(cx.host)?;
            if let Some(control_plane) = &self.control_plane {
                files::write_all(cx.host, &control_plane.pki)?;
            }
            if kubeadm_files::missing(cx.host, cx.spec.control_plane(), self.kubeadm)?.is_empty() {
                return self.finish_kubelet(cx);
            }
            // The kubelet may be running with only some of its files. Stop it, because kubeadm refuses to join if a
            // Ready Node has the same name.
            cx.host.run(&systemd::command(Action::Stop, unit::KUBELET))?;
        }
        wait_for_cluster(cx, self.kubeadm)?;
        if let Some(role) = cx.spec.control_plane() {
            let (client, ledger) = (&admin_client(cx)?, peers::sync(cx.host, cx.spec)?.ledger);
            identity::check_join(client, &ledger.identity)?;
            encryption::adopt_cluster_key(client, &role.setup.encryption.also_reading(&ledger.all_keys()))?;
        }
        previous_node::wait_until_gone(cx, began)?;
        set_stage(cx.host, Stage::Begun)?;
        self.write_configuration(cx)?;
        kubeadm_phases::run(cx, "join", self.first(), began)
    }

    /// Writes the discovery kubeconfig and the kubeadm configuration, which every kubeadm phase reads.
    fn write_configuration(&self, cx: &mut Context<'_>) -> Result<(), StepError> {
        files::write(cx.host, &self.discovery)?;
        files::write(cx.host, &self.config)?;
        Ok(())
    }

    /// Completes a join that was interrupted after the kubelet obtained its client certificate.
    ///
    /// Removes the bootstrap kubeconfig and adds the CRI socket annotation, which `kubeadm upgrade` reads, to the Node.
    /// The agent does this itself, because `kubeadm join` refuses to run again if a Ready Node with this node's name
    /// exists.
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
                    "the kubelet has a client certificate but has not registered the Node yet: {error}"
                )),
            },
            "check that this node can reach the control plane endpoint. To read the kubelet log, run `kindling node logs NODE --unit kubelet`",
        )
    }
}

impl Reconcile for Join {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        if !cx.completed {
            return Ok(CheckResult::Differs(
                kubeadm::trace(cx.host)?.map_or("kubeadm has not run yet".into(), |t| format!("{t} exists")),
            ));
        }
        // On a control plane node, the earlier `Repair` step regenerates damaged files.
        if self.control_plane.is_some() {
            return match kubeadm_files::is_written(cx.host, KUBELET_CONF)? {
                true => Ok(CheckResult::matches()),
                false => Err(StepError::permanent(
                    format!("this node has already joined, but {KUBELET_CONF} is missing"),
                    "replace the node's disk with a fresh copy of the node image, and boot the node with a seed from `kindling render --node NODE`. The node then rejoins the cluster",
                )),
            };
        }
        if cx.interrupted {
            return Ok(CheckResult::Differs("a previous run was interrupted during this step".into()));
        }
        let Some(why) = needs_another_join(cx.host)? else { return Ok(CheckResult::matches()) };
        if cx.spec.scrubbed && kubeadm_files::kubelet_certificate_fault(cx.host)?.is_some() {
            return Err(StepError::permanent(
                why,
                format!("run `kindling node renew-certs {}`", cx.spec.name),
            ));
        }
        if cx.spec.scrubbed {
            return Err(StepError::permanent(
                format!("{why}, and this node cannot rejoin because it no longer has a bootstrap token"),
                fresh_seed(cx.spec),
            ));
        }
        Ok(CheckResult::Differs(why))
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        if cx.completed {
            // Resetting the stage makes `prepare` remove unusable files and the files that refer to them.
            (cx.working)("rejoining the cluster with the seed's bootstrap token");
            set_stage(cx.host, Stage::Begun)?;
        }
        let before = stage(cx.host)?;
        if let (Some(trace), None) = (kubeadm::trace(cx.host)?, before) {
            return Err(StepError::permanent(
                format!(
                    "{trace} exists but was not created by Kindling: this disk belonged to another cluster or was set up manually"
                ),
                "replace the node's disk with a fresh copy of the node image, and boot the node with a seed from `kindling render --node NODE`",
            ));
        }
        if before.is_some() {
            // Rewrite the configuration: the node may have booted with a new seed because the previous seed's token
            // expired.
            self.write_configuration(cx)?;
        }
        if before < Some(Stage::Prepared) {
            self.prepare(cx, before.is_some())?;
            if let Some(etcd) =
                self.control_plane.as_ref().and_then(|it| it.etcd.as_ref()).filter(|_| cx.spec.adopted)
            {
                adopted::write_static_pods(cx, &etcd.config)?;
            }
            // kubeadm does not sync its files, and the later stages assume that they are complete.
            cx.host.sync();
            set_stage(cx.host, Stage::Prepared)?;
        }
        if let Some(control_plane) = &self.control_plane {
            self.finish_control_plane(cx, control_plane, before)
                .map_err(|error| diagnose_token_error(cx, error))?;
            // The kubelet has written its certificate and kubeconfig by this point, but it does not sync them.
            cx.host.sync();
        }
        Ok(before.map(|_| "completed an interrupted kubeadm join".to_owned()))
    }

    fn files(&self) -> Vec<&FileSpec> {
        vec![&self.discovery, &self.config]
    }

    fn commands(&self) -> Vec<String> {
        vec![format!("kubeadm join --config {KUBEADM_FILE}")]
    }
}

/// Returns the reason why a worker that has already joined must join again, or `None` if the kubelet's certificate and
/// files are still usable. For example, the kubelet certificate expires if the node is powered off for a year.
fn needs_another_join(host: &dyn Host) -> Result<Option<String>, StepError> {
    if let Some(fault) = kubeadm_files::kubelet_certificate_fault(host)? {
        return Ok(Some(format!("the kubelet's certificate {fault}")));
    }
    if !exists(host, KUBELET_CONF)? {
        return Ok(Some(format!("{KUBELET_CONF} is missing")));
    }
    let damaged = kubeadm_files::unusable(host)?;
    Ok(damaged.first().map(|path| format!("{path} is missing or truncated")))
}

fn run_part(cx: &mut Context<'_>, part: &Part) -> Result<(), StepError> {
    kubeadm_phases::run_part(cx, "join", part, &mut || ControlFlow::Continue(()))
}

/// Retries `run` until it succeeds or the timeout from `[deadlines] kubeadm` in cluster.toml expires.
///
/// The `kubeadm join` phases that run after an etcd member is added need retries, because adding the member makes the
/// API briefly unavailable.
fn retry_phase(
    cx: &mut Context<'_>,
    run: &mut dyn FnMut(&mut Context<'_>) -> Result<(), StepError>,
) -> Result<(), StepError> {
    let start = cx.host.now();
    loop {
        let Err(error) = run(cx) else { return Ok(()) };
        let timeout = Duration::from_secs(cx.spec.deadlines.kubeadm);
        if cx.host.now().saturating_sub(start) >= timeout {
            return Err(error);
        }
        (cx.working)(&format!("retrying a `kubeadm join` phase that failed: {error}"));
        cx.host.sleep(Duration::from_secs(2).mul_f64(0.5 + cx.host.random()));
    }
}

/// Waits for the kubelet to obtain its client certificate.
///
/// If the kubelet cannot start without the bootstrap kubeconfig, this function first restores that file. The file can
/// be missing because kubeadm always removes it, even after a timeout while waiting for the kubelet.
///
/// The agent writes the file itself, because kubeadm would need the Kubernetes API to recreate it. The API may be down
/// at this point: etcd may need this node's member for quorum, and that member runs only if the kubelet does.
fn bootstrap(cx: &mut Context<'_>, file: &FileSpec, wait: &Part) -> Result<(), StepError> {
    if !kubeadm_files::kubelet_can_start(cx.host)? {
        (cx.working)(
            "restoring the kubelet's bootstrap kubeconfig, which was lost before the kubelet obtained its certificate",
        );
        kubeadm_files::remove_unusable(cx.host)?;
        files::write(cx.host, file)?;
        cx.host.run(&systemd::command(Action::Restart, unit::KUBELET).timeout(Duration::from_secs(120)))?;
    }
    run_part(cx, wait)
}

//! Formats the status of an upgrade as text and as JSON.

use std::collections::BTreeMap;

use serde::Serialize;

use host::api::upgrade::UpgradeState;
use model::error::Exit;
use model::text::output::plain;
use model::upgrade::{Kind, NodeState, NodeStatus, Phase, State, Task, UpgradeSpec};

/// Why a node failed, or why the upgrade stopped.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Reason {
    StageFailed,
    EtcdFailed,
    KubeadmFailed,
    DrainFailed,
    BootFailed,
    /// The node did not keep the new configuration.
    ApplyFailed,
    /// The node was unhealthy with the new image, and was returned to its previous image.
    HealthCheckFailed,
    /// No node reported an error, but a task, a drain, the health checks or the coordinator's retries timed out.
    TimedOut,
}

#[derive(Debug, PartialEq, Serialize)]
struct NodeDetail {
    state: NodeState,
    reason: Option<Reason>,
}

#[derive(Debug, PartialEq, Serialize)]
pub struct Status {
    version: u32,
    pub work: Kind,
    #[serde(skip)]
    title: String,
    /// Empty unless `work` has an image.
    image: String,
    pub state: State,
    /// Why the upgrade stopped. `None` unless `state` is `Stopped`.
    reason: Option<Reason>,
    pub(super) message: String,
    /// A human-readable description of each node's upgrade progress, keyed by node name.
    pub nodes: BTreeMap<String, String>,
    node_states: BTreeMap<String, NodeDetail>,
    /// The nodes that the rollout changes, and that must be ready at its end.
    #[serde(skip)]
    pub changed: Vec<String>,
    /// The workers that the operator has passed to `--skip`, or that a rollback has left behind.
    #[serde(skip)]
    pub left_out: Vec<String>,
}

impl Status {
    pub fn new(upgrade_state: &UpgradeState, members: &[NodeStatus]) -> Self {
        Self::in_phase(&upgrade_state.upgrade_spec, upgrade_state.phase, &upgrade_state.message, members)
    }

    /// Returns the status of a rollout that is not stored, because it would change no node.
    pub fn unneeded(upgrade_spec: &UpgradeSpec, members: &[NodeStatus]) -> Self {
        Self::in_phase(upgrade_spec, Phase::Done, "", members)
    }

    fn in_phase(upgrade_spec: &UpgradeSpec, phase: Phase, message: &str, members: &[NodeStatus]) -> Self {
        let state = State::of(phase, upgrade_spec.desired_state);
        let failure = |member: &NodeStatus| {
            let task = member.assignment(&upgrade_spec.plan).map(|assignment| assignment.task);
            let has_failed = member.failed(upgrade_spec).is_some() || task == Some(Task::Revert);
            (has_failed && !member.is_skipped(&upgrade_spec.plan)).then_some(match task {
                _ if upgrade_spec.plan.kind() == Kind::Apply => Reason::ApplyFailed,
                // Workers stage the image without an assignment.
                None | Some(Task::Stage) => Reason::StageFailed,
                Some(Task::Etcd) => Reason::EtcdFailed,
                Some(Task::Kubeadm) => Reason::KubeadmFailed,
                Some(Task::Drain) => Reason::DrainFailed,
                Some(Task::Boot | Task::Apply | Task::Confirm) => Reason::BootFailed,
                Some(Task::Revert) => Reason::HealthCheckFailed,
            })
        };
        let detail = |member: &NodeStatus| NodeDetail {
            state: member.node_state(upgrade_spec),
            reason: failure(member),
        };
        let plan = &upgrade_spec.plan;
        // A rollback finishes without the workers that it cannot change, and names them in `message`.
        let is_left_out = |member: &NodeStatus| {
            member.is_skipped(plan)
                || (plan.is_rollback() && phase == Phase::Done && !member.runs_target_image(plan))
        };
        // A rollback does not repair a node that has never left the previous image.
        let is_changed = |member: &NodeStatus| {
            plan.kind() != Kind::Stage
                && plan.includes(&member.name)
                && !is_left_out(member)
                && (member.ready || !plan.is_rollback())
        };
        let names = |is_selected: &dyn Fn(&NodeStatus) -> bool| {
            members.iter().filter(|it| is_selected(it)).map(|it| it.name.clone()).collect()
        };
        Self {
            version: 1,
            changed: names(&is_changed),
            left_out: names(&is_left_out),
            work: plan.kind(),
            title: upgrade_spec.plan.title(),
            image: plan.image().unwrap_or_default().to_owned(),
            state,
            reason: (state == State::Stopped)
                .then(|| members.iter().find_map(failure).unwrap_or(Reason::TimedOut)),
            message: message.to_owned(),
            nodes: members.iter().map(|member| (member.name.clone(), member.state(upgrade_spec))).collect(),
            node_states: members.iter().map(|member| (member.name.clone(), detail(member))).collect(),
        }
    }

    /// Turns the last status that a command has read into that of the finished rollout.
    pub fn finished(self) -> Self {
        Self { state: State::Done, reason: None, message: String::new(), ..self }
    }

    pub fn summary(&self) -> String {
        // The message of a finished upgrade lists what the coordinator had to leave undone.
        let remark =
            if self.message.is_empty() { String::new() } else { format!("; {}", plain(&self.message)) };
        match self.state {
            State::Running => "in progress".into(),
            State::Paused => "paused".into(),
            State::Aborting => "aborting".into(),
            State::Aborted => format!("aborted{remark}"),
            State::Stopped if explains_how_to_resume(&self.message) => {
                format!("stopped: {}", plain(&self.message))
            }
            State::Stopped => {
                format!("stopped: {}; run `kindling rollout resume` to retry", plain(&self.message))
            }
            State::Done => format!("done{remark}"),
        }
    }

    pub fn text(&self) -> String {
        let nodes = self.nodes.iter().map(|(name, state)| format!("\n  {name}: {}", plain(state)));
        // The summary of a stopped upgrade already contains the message.
        let is_waiting = self.exit() == Exit::Running && !self.message.is_empty();
        let detail =
            if is_waiting { format!("\ncoordinator: {}", plain(&self.message)) } else { String::new() };
        format!("{}: {}{}{detail}", self.title, self.summary(), nodes.collect::<String>())
    }

    pub fn exit(&self) -> Exit {
        match self.state {
            State::Running | State::Paused | State::Aborting => Exit::Running,
            State::Stopped => Exit::Failed,
            State::Aborted | State::Done => Exit::Done,
        }
    }
}

/// Whether the remedy in `message` already includes the retry. `resume --skip` does not count, because it retries nothing.
fn explains_how_to_resume(message: &str) -> bool {
    ["`kindling rollout resume`", "`kindling rollout resume SOURCE`"]
        .iter()
        .any(|command| message.contains(command))
}

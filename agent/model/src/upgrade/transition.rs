//! Defines which operator commands are legal in each state of an upgrade.

use serde::{Deserialize, Serialize};

use super::{DesiredState, Phase};

/// The state of an upgrade, as `kindling rollout status` reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    Running,
    Paused,
    /// The operator has aborted the upgrade, and the nodes are finishing their tasks.
    Aborting,
    Aborted,
    /// The upgrade has failed, and waits for the operator.
    Stopped,
    Done,
}

/// An operator command that changes the state of an upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Command {
    /// `kindling upgrade SOURCE`, which replaces the stored upgrade with a new upgrade.
    Start,
    Pause,
    Resume,
    Abort,
    Rollback,
}

/// The effect of an operator command on an upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transition {
    /// The command is legal, and is written to the cluster.
    Apply,
    /// The upgrade is already in the requested state. The command succeeds and writes nothing.
    Unchanged,
    Refuse,
}

impl State {
    pub fn of(phase: Phase, desired_state: DesiredState) -> Self {
        match (phase, desired_state) {
            (Phase::Running, DesiredState::Run) => Self::Running,
            (Phase::Running, DesiredState::Pause) => Self::Paused,
            (Phase::Running, DesiredState::Abort) => Self::Aborting,
            (Phase::Stopped, _) => Self::Stopped,
            (Phase::Done, DesiredState::Abort) => Self::Aborted,
            (Phase::Done, _) => Self::Done,
        }
    }

    /// Returns the effect of `command` on an upgrade that is in this state.
    #[rustfmt::skip]
    pub fn transition(self, command: Command) -> Transition {
        use Transition::{Apply, Refuse, Unchanged};
        // Resuming a running upgrade is legal, because it gives the nodes a new image source.
        let [start, pause, resume, abort, rollback] = match self {
            Self::Running  => [Refuse, Apply,     Apply,  Apply,     Apply],
            Self::Paused   => [Refuse, Unchanged, Apply,  Apply,     Apply],
            Self::Stopped  => [Apply,  Unchanged, Apply,  Apply,     Apply],
            Self::Aborting => [Refuse, Refuse,    Refuse, Unchanged, Apply],
            Self::Aborted  => [Apply,  Refuse,    Refuse, Unchanged, Apply],
            Self::Done     => [Apply,  Refuse,    Refuse, Refuse,    Apply],
        };
        match command {
            Command::Start => start,
            Command::Pause => pause,
            Command::Resume => resume,
            Command::Abort => abort,
            Command::Rollback => rollback,
        }
    }
}

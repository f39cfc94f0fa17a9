//! Retries an operation with a timeout, backoff and jitter, and reports the reason for the wait.

use std::time::Duration;

use crate::Host;
use crate::error::StepError;
use crate::kube::KubeError;

/// The timeout and backoff intervals of a retry loop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetryPolicy {
    pub deadline: Duration,
    /// The first retry interval. Each later interval is 1.5 times the previous one, up to `longest`.
    pub first: Duration,
    pub longest: Duration,
}

impl RetryPolicy {
    pub fn seconds(deadline: u64) -> Self {
        Self {
            deadline: Duration::from_secs(deadline),
            first: Duration::from_millis(300),
            longest: Duration::from_secs(5),
        }
    }

    /// The policy for a wait that delays a rollout, and that only a few nodes are in at the same time.
    pub fn quick(deadline: u64) -> Self {
        Self { longest: Duration::from_millis(500), ..Self::seconds(deadline) }
    }

    /// The policy for a server that all nodes of a cluster poll at the same time.
    ///
    /// Each node starts at two requests per second. In a large cluster the interval is longer, to limit the total to
    /// about 200 requests per second.
    pub fn shared(deadline: u64, nodes: usize) -> Self {
        let first = Duration::from_secs_f64((nodes as f64 / 200.0).max(0.5));
        Self { deadline: Duration::from_secs(deadline), first, longest: first * 3 }
    }
}

pub enum Attempt<T> {
    Ready(T),
    NotYet(Reason),
    /// Like `NotYet`, but no server was reachable, so the retry interval is reset instead of increased.
    Silent(Reason),
    /// A failure that retrying cannot fix.
    Never(StepError),
}

impl<T> Attempt<T> {
    pub fn map<U>(self, change: impl FnOnce(T) -> U) -> Attempt<U> {
        match self {
            Self::Ready(value) => Attempt::Ready(change(value)),
            Self::NotYet(reason) => Attempt::NotYet(reason),
            Self::Silent(reason) => Attempt::Silent(reason),
            Self::Never(error) => Attempt::Never(error),
        }
    }

    pub fn not_yet(reason: impl Into<Reason>) -> Self {
        Self::NotYet(reason.into())
    }
}

impl<T, E: Into<Reason>> From<Result<T, E>> for Attempt<T> {
    fn from(result: Result<T, E>) -> Self {
        result.map_or_else(Self::not_yet, Self::Ready)
    }
}

/// Why an attempt must be retried, and what an operator can do about it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reason {
    pub text: String,
    /// `None` if the default remedy passed to [`wait`] applies.
    pub remedy: Option<String>,
}

impl Reason {
    pub fn new(text: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { text: text.into(), remedy: Some(remedy.into()) }
    }

    /// Combines several reasons into one, keeping the first remedy.
    pub fn all(reasons: &[Self]) -> Self {
        let texts: Vec<&str> = reasons.iter().map(|reason| reason.text.as_str()).collect();
        Self { text: texts.join(", "), remedy: reasons.iter().find_map(|reason| reason.remedy.clone()) }
    }

    /// Sets the remedy if the reason has none.
    pub fn or_remedy(mut self, remedy: &str) -> Self {
        self.remedy.get_or_insert_with(|| remedy.to_owned());
        self
    }

    /// Rewrites the text and keeps the remedy.
    pub fn reworded(self, words: impl FnOnce(&str) -> String) -> Self {
        Self { text: words(&self.text), ..self }
    }
}

impl From<String> for Reason {
    fn from(text: String) -> Self {
        Self { text, remedy: None }
    }
}

impl From<&str> for Reason {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<KubeError> for Reason {
    fn from(error: KubeError) -> Self {
        Self { text: error.to_string(), remedy: error.remedy().map(str::to_owned) }
    }
}

impl From<Reason> for StepError {
    fn from(Reason { text, remedy }: Reason) -> Self {
        Self::transient(text, remedy.unwrap_or_default())
    }
}

/// Retries `attempt` until it succeeds, fails permanently or times out.
///
/// On a timeout the last reason becomes the error. `remedy` is used if that reason has no remedy.
pub fn wait<T>(
    host: &dyn Host,
    retry_policy: RetryPolicy,
    waiting: &mut dyn FnMut(&str),
    mut attempt: impl FnMut() -> Attempt<T>,
    remedy: &str,
) -> Result<T, StepError> {
    let start = host.now();
    let mut pause = retry_policy.first;
    let mut told = String::new();
    loop {
        let reason = match attempt() {
            Attempt::Ready(value) => return Ok(value),
            Attempt::Never(error) => return Err(error),
            Attempt::NotYet(reason) => reason,
            Attempt::Silent(reason) => {
                pause = retry_policy.first;
                reason
            }
        };
        check_clock_not_set_back(host)?;
        if host.now().saturating_sub(start) >= retry_policy.deadline {
            let late = |text: &str| format!("{text} (waited {} s)", retry_policy.deadline.as_secs());
            return Err(reason.reworded(late).or_remedy(remedy).into());
        }
        // Report a reason only when it changes.
        if reason.text != told {
            waiting(&reason.text);
            told = reason.text;
        }
        // Add ±50% jitter so that nodes that boot together do not send their requests together.
        host.sleep(pause.mul_f64(0.5 + host.random()));
        pause = (pause * 3 / 2).min(retry_policy.longest);
    }
}

/// Fails if the clock was set back so far that the certificates issued in this run may not be valid yet.
///
/// Certificates are backdated by only one hour. A peer closes the connection if a certificate is not valid yet, which
/// would otherwise look like any other transient failure.
fn check_clock_not_set_back(host: &dyn Host) -> Result<(), StepError> {
    let Some(before) = host.relied_on() else { return Ok(()) };
    let now = host.clock();
    let minutes = ((before.at - before.up) - (now.at - now.up)) / 60.0;
    if minutes < 30.0 {
        return Ok(());
    }
    Err(StepError::transient(
        format!(
            "this node's clock was set back by {minutes:.0} minutes: certificates issued before the change may not be valid yet"
        ),
        "wait for the automatic retry, which issues new certificates; set [network] ntp in cluster.toml to synchronize the clock before certificates are issued",
    ))
}

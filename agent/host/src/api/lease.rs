//! A lock for the whole cluster: a Lease that its holder renews, and that another machine takes over after 30 s of
//! silence. A holder that was frozen for longer finds that out before its next effect.

use std::cell::Cell;
use std::ops::ControlFlow;
use std::time::Duration;

use crate::api::admin_client::AdminClient;
use crate::api::objects::{Lease, LeaseSpec, Metadata, Time};
use crate::api::paths::KUBE_SYSTEM;
use crate::api::read::Reader;
use crate::api::write::Writer;
use crate::error::StepError;
use crate::kube::KubeError;
use crate::retry::{Attempt, Reason, RetryPolicy, wait};
use crate::{Command, CommandError, Output, date};

/// The lock of a control plane whose components are restarted, so that never two of them are away at once.
pub const CONTROL_PLANE: &str = "kindling-control-plane";
/// The lock of a machine that adds or removes an etcd member.
pub const ETCD_JOIN: &str = "kindling-etcd-join";

/// Held by the control plane that gives a new cluster what it gets once.
pub const FORMATION: &str = "kindling-formation";

/// Held by the control plane node that applies the manifests of the cluster file.
pub const MANIFESTS: &str = "kindling-manifests";

/// Held by the control plane node that coordinates an upgrade.
pub const UPGRADE: &str = "kindling-upgrade";

/// The life of a lease that is not renewed: longer than a migration or a snapshot freezes a machine.
const LIFE: Duration = Duration::from_secs(30);
const RENEW: Duration = Duration::from_secs(5);
/// The most that one effect takes: with less of the lease left, none begins.
const EFFECT: Duration = Duration::from_secs(10);
/// Seconds for which a holder whose lease may have ended asks for its state. An API server that lost its etcd is
/// started again within that time.
const ANSWER: u64 = 120;

const AGAIN: &str = "wait for the automatic retry; another node may proceed in the meantime";

/// A lease that is held. Dropped without [`Lock::release`] it ends by itself.
pub struct Lock<'a> {
    api: &'a AdminClient<'a>,
    name: String,
    holder: String,
    /// The time of the last renewal in seconds since the kernel's start, with those in which the machine was frozen.
    renewed: Cell<f64>,
}

/// Why a lease was not renewed.
enum Gap {
    /// Another machine holds the lease; the name is empty where none does.
    Lost(String),
    Silent(KubeError),
}

impl From<KubeError> for Gap {
    fn from(error: KubeError) -> Self {
        Self::Silent(error)
    }
}

/// Waits until no other machine holds the lease `name`, and takes it.
pub fn acquire<'a>(
    api: &'a AdminClient<'a>,
    name: &str,
    holder: &str,
    deadline: u64,
    waiting: &mut dyn FnMut(&str),
) -> Result<Lock<'a>, StepError> {
    let host = api.host();
    let mut seen = Seen::default();
    let retry_policy = RetryPolicy { longest: Duration::from_secs(2), ..RetryPolicy::seconds(deadline) };
    wait(
        host,
        retry_policy,
        waiting,
        || {
            let asked = host.clock().up;
            match attempt(api, name, holder, &mut seen) {
                Ok(None) => Attempt::Ready(Lock {
                    api,
                    name: name.to_owned(),
                    holder: holder.to_owned(),
                    renewed: Cell::new(asked),
                }),
                Ok(Some(other)) => Attempt::NotYet(Reason::new(
                    work(name, &other),
                    format!(
                        "find the Lease holder with `kubectl -n kube-system get lease {name}`, then check that node's console to see what it is waiting for"
                    ),
                )),
                Err(error) => {
                    // While the API is unreachable the holder cannot renew, so that time does not count.
                    seen = Seen::default();
                    Attempt::NotYet(
                        Reason::from(error)
                            .reworded(|error| format!("the API server is not responding: {error}")),
                    )
                }
            }
        },
        "check the consoles of the control plane nodes: the API server responds once etcd has quorum",
    )
}

/// What the holder of the lease `name` does, in words.
fn work(name: &str, holder: &str) -> String {
    let what = match name {
        ETCD_JOIN => "adding its etcd member",
        FORMATION => "creating the bootstrap tokens, cluster DNS and kube-proxy",
        MANIFESTS => "applying the manifests",
        UPGRADE => "coordinating the upgrade",
        _ => "renewing its certificates",
    };
    format!("{holder} is {what}")
}

/// What a machine does under the lease `name` now, for one that cannot wait to [`acquire`] it. A single look has to
/// believe the holder's clock, which may be behind by a lease's life.
pub fn work_under(api: &AdminClient<'_>, name: &str) -> Result<Option<String>, KubeError> {
    let lease = find(api, name)?;
    Ok(lease.and_then(|lease| Some(work(name, holder_within(api, &lease, 2 * LIFE)?))))
}

/// Whether none of the instances of this component of Kubernetes leads, by one look at its Lease and the holder's clock. Without a
/// Lease it elects nobody, and works.
pub fn is_leaderless(api: &AdminClient<'_>, component: &str) -> Result<bool, KubeError> {
    Ok(find(api, component)?.is_some_and(|lease| holder_within(api, &lease, LIFE).is_none()))
}

/// The holder, if it renewed the lease no longer ago than `time`.
fn holder_within<'l>(api: &AdminClient<'_>, lease: &'l Lease, time: Duration) -> Option<&'l str> {
    let oldest = (date(api.host()) - time).unix_timestamp();
    lease.holder().filter(|_| lease.spec.renew_time.is_some_and(|renewed| renewed.is_since(oldest)))
}

fn find(api: &AdminClient<'_>, name: &str) -> Result<Option<Lease>, KubeError> {
    api.find_object(Some(KUBE_SYSTEM), name)
}

/// The last change of the lease, by this machine's own clock: no two machines' clocks are compared.
#[derive(Default)]
struct Seen {
    version: String,
    since: Duration,
}

/// Takes the Lease; returns its holder where another machine has it.
fn attempt(
    api: &AdminClient<'_>,
    name: &str,
    holder: &str,
    seen: &mut Seen,
) -> Result<Option<String>, KubeError> {
    let now = api.host().now();
    let Some(mut lease) = find(api, name)? else {
        let metadata = Metadata::new(Some(KUBE_SYSTEM), name);
        let lease = Lease { metadata, spec: held(api, holder, None) };
        return contended(api.create(&lease));
    };
    // A machine whose power was cut comes back for its own lease.
    if let Some(other) = lease.holder().filter(|other| *other != holder) {
        let version = lease.metadata.resource_version.clone().unwrap_or_default();
        if version != seen.version {
            *seen = Seen { version, since: now };
        }
        if now.saturating_sub(seen.since) < LIFE {
            return Ok(Some(other.to_owned()));
        }
    }
    lease.spec = held(api, holder, Some(&lease.spec));
    contended(api.replace(&lease))
}

fn contended(result: Result<(), KubeError>) -> Result<Option<String>, KubeError> {
    match result {
        Ok(()) => Ok(None),
        // Another node was faster.
        Err(error) if error.is_conflict() => Ok(Some("another control plane node".into())),
        Err(error) => Err(error),
    }
}

fn held(api: &AdminClient<'_>, holder: &str, before: Option<&LeaseSpec>) -> LeaseSpec {
    let now = Some(now(api));
    LeaseSpec {
        holder_identity: Some(holder.to_owned()),
        lease_duration_seconds: Some(LIFE.as_secs()),
        acquire_time: now,
        renew_time: now,
        lease_transitions: Some(before.and_then(|spec| spec.lease_transitions).map_or(0, |n| n + 1)),
    }
}

fn now(api: &AdminClient<'_>) -> Time {
    Time(date(api.host()))
}

impl Lock<'_> {
    /// Renews the lease when a renewal is due, and fails where another machine holds it. A silent API is no error here,
    /// as [`Lock::check`] comes before the next effect.
    pub fn keep(&self) -> Result<(), StepError> {
        if self.age() < RENEW {
            return Ok(());
        }
        match self.renew() {
            Err(Gap::Lost(other)) => Err(self.lost(&other)),
            Ok(()) | Err(Gap::Silent(_)) => Ok(()),
        }
    }

    /// Fails unless this machine still holds the lease; called right before each effect. The API is asked even when the
    /// lease is fresh, as the clocks of a machine that its hypervisor pauses may stand still.
    pub fn check(&self) -> Result<(), StepError> {
        wait(
            self.api.host(),
            RetryPolicy { longest: Duration::from_secs(1), ..RetryPolicy::seconds(ANSWER) },
            &mut |_| {},
            || match self.renew() {
                Ok(()) => Attempt::Ready(()),
                Err(Gap::Lost(other)) => Attempt::Never(self.lost(&other)),
                Err(Gap::Silent(_)) if self.age() + EFFECT < LIFE => Attempt::Ready(()),
                Err(Gap::Silent(error)) => Attempt::not_yet(self.silent(&error.to_string())),
            },
            AGAIN,
        )
    }

    /// Runs a program that may be ended anywhere, and ends it when the lease is lost or too old. It does not begin
    /// without the lease. `run` calls its argument while the program runs.
    pub fn fence<T>(
        &self,
        run: impl FnOnce(&mut dyn FnMut() -> ControlFlow<()>) -> T,
    ) -> Result<T, StepError> {
        let too_old = || StepError::transient(self.silent("the last successful renewal is too old"), AGAIN);
        self.check()?;
        let mut lost = None;
        let result = run(&mut || {
            // After a freeze the program would go on for as long as an answer takes.
            let held = if self.age() >= LIFE { Ok(()) } else { self.keep() };
            lost = held.err().or_else(|| (self.age() >= LIFE).then(too_old));
            if lost.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        match lost {
            None => Ok(result),
            // Now there is time to ask who holds it.
            Some(error) => self.keep().and(Err(error)),
        }
    }

    /// Runs a command that must not be ended in the middle, and renews the lease meanwhile. [`Lock::check`] comes
    /// before it.
    pub fn keep_while(&self, command: &Command) -> Result<Output, CommandError> {
        self.api.host().run_watched(command, Duration::from_secs(1), &mut || {
            // A lost lease is found out before the next effect.
            let _ = self.keep();
            ControlFlow::Continue(())
        })
    }

    /// The error to report for work that failed under this lease. A freeze lets whatever was waited for run out of time,
    /// so where the lease is lost that is the cause.
    pub fn explain(&self, error: StepError) -> StepError {
        if self.age() < LIFE {
            return error;
        }
        let ask = || match self.renew() {
            Ok(()) => Attempt::Ready(None),
            Err(Gap::Lost(other)) => Attempt::Ready(Some(self.lost(&other))),
            Err(Gap::Silent(error)) => Attempt::not_yet(error.to_string()),
        };
        let lost = wait(self.api.host(), RetryPolicy::seconds(EFFECT.as_secs()), &mut |_| {}, ask, AGAIN);
        lost.ok().flatten().unwrap_or(error)
    }

    /// Releases the lease after this work, whose failure is [explained](Lock::explain).
    pub fn release_after<T>(self, work: Result<T, StepError>) -> Result<T, StepError> {
        let work = work.map_err(|error| self.explain(error));
        self.release();
        work
    }

    pub fn release(self) {
        // If that fails the lease ends by itself.
        let _ = self.change(|spec| spec.holder_identity = Some(String::new()));
    }

    /// The time since the last renewal.
    fn age(&self) -> Duration {
        Duration::from_secs_f64((self.api.host().clock().up - self.renewed.get()).max(0.0))
    }

    fn renew(&self) -> Result<(), Gap> {
        loop {
            match self.change(|spec| spec.renew_time = Some(now(self.api))) {
                // The lease was written in between: the next answer names its holder.
                Err(Gap::Silent(error)) if error.is_conflict() => {}
                other => return other,
            }
        }
    }

    fn change(&self, change: impl FnOnce(&mut LeaseSpec)) -> Result<(), Gap> {
        let lease = find(self.api, &self.name)?;
        let holder = lease.as_ref().and_then(|lease| lease.holder()).unwrap_or_default().to_owned();
        let Some(mut lease) = lease.filter(|_| holder == self.holder) else { return Err(Gap::Lost(holder)) };
        change(&mut lease.spec);
        // Others count from when they see the change, which is later.
        let asked = self.api.host().clock().up;
        self.api.replace(&lease)?;
        self.renewed.set(asked);
        Ok(())
    }

    fn lost(&self, other: &str) -> StepError {
        let other = if other.is_empty() { "no node" } else { other };
        let cause = format!(
            "this node lost the Lease {} because it was not renewed in time: {other} holds it now",
            self.name
        );
        StepError::transient(cause, AGAIN)
    }

    fn silent(&self, why: &str) -> String {
        format!("cannot confirm that this node still holds the Lease {}: {why}", self.name)
    }
}

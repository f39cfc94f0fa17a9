//! Converts a [`Plan`] from and to its stored form, which has the same keys for every kind of work.
//!
//! | version | adds |
//! |---|---|
//! | 1 | upgrades and rollbacks |
//! | 2 | signatures and health checks |
//! | 3 | configuration changes and reboots |
//! | 4 | `rotation` and `concurrent` |
//! | 5 | staging |
//!
//! A plan is written in the lowest version that can express it. Release 0.5.0 reads all of these.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::{
    Apply, FollowUp, Kind, Machine, Plan, Ramp, Rollback, Source, Stage, Target, Targets, Update, Upgrade,
    Work,
};
use crate::role::types::KubernetesVersion;
use crate::window::Window;

const NEWEST_VERSION: u32 = 5;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Stored {
    /// Version 1 has no such key.
    version: Option<u32>,
    id: String,
    /// Empty, like `source`, if the work needs none.
    image: String,
    kubernetes: KubernetesVersion,
    from: KubernetesVersion,
    source: Source,
    workers: usize,
    #[serde(default, skip_serializing_if = "is_default")]
    ramp: Option<Ramp>,
    drain: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    etcd: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    windows: Vec<Window>,
    #[serde(default, skip_serializing_if = "is_default")]
    before: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    goes_back: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    machines: BTreeMap<String, Machine>,
    #[serde(default, skip_serializing_if = "is_default")]
    skip: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    force_drain: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    health_timeout: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    unhealthy: BTreeMap<String, BTreeSet<String>>,
    #[serde(default, skip_serializing_if = "is_default")]
    unsigned_rollback: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    publisher_signature: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    work: Kind,
    #[serde(default, skip_serializing_if = "is_default")]
    targets: Targets,
    #[serde(default, skip_serializing_if = "is_default")]
    follow_up: Option<FollowUp>,
    #[serde(default, skip_serializing_if = "is_default")]
    rotation: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    concurrent: bool,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl<'de> Deserialize<'de> for Plan {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let stored = Stored::deserialize(deserializer)?;
        let version = stored.version.unwrap_or(1);
        if version > NEWEST_VERSION {
            return Err(de::Error::custom(format!(
                "the plan has format version {version}, which needs a newer Kindling"
            )));
        }
        let Stored { image, source, publisher_signature, etcd, from, before, targets, .. } = stored;
        let update = Update { image, source, publisher_signature, etcd };
        let work = match stored.work {
            Kind::Upgrade if stored.goes_back => {
                Work::Rollback(Rollback { image: update.image, faulty: before.unwrap_or_default(), from })
            }
            Kind::Upgrade => {
                let leaves_unsigned_release = version == 1 || stored.unsigned_rollback;
                Work::Upgrade(Upgrade { update, from, before, leaves_unsigned_release })
            }
            Kind::Stage => Work::Stage(Stage { update, before, nodes: targets.into_keys().collect() }),
            Kind::Apply => {
                let Stored { follow_up, rotation, concurrent, .. } = stored;
                Work::Apply(Apply { targets, follow_up, rotation, concurrent })
            }
            Kind::Reboot => Work::Reboot(targets),
        };
        Ok(Self {
            id: stored.id,
            kubernetes: stored.kubernetes,
            work,
            workers: stored.workers,
            ramp: stored.ramp,
            drain: stored.drain,
            windows: stored.windows,
            machines: stored.machines,
            skip: stored.skip,
            force_drain: stored.force_drain,
            health_timeout: stored.health_timeout,
            unhealthy: stored.unhealthy,
        })
    }
}

impl Serialize for Plan {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Stored::from(self.clone()).serialize(serializer)
    }
}

impl From<Plan> for Stored {
    fn from(plan: Plan) -> Self {
        let (update, apply) = (plan.update(), plan.apply());
        let (version, before) = match &plan.work {
            Work::Upgrade(it) => (2, it.before.clone()),
            Work::Rollback(it) => (2, Some(it.faulty.clone())),
            Work::Apply(it) if it.rotation.is_some() || it.concurrent => (4, None),
            Work::Apply(_) | Work::Reboot(_) => (3, None),
            Work::Stage(it) => (5, it.before.clone()),
        };
        Self {
            version: Some(version),
            image: plan.image().unwrap_or_default().to_owned(),
            from: plan.from(),
            source: update.map(|it| it.source.clone()).unwrap_or_default(),
            etcd: update.and_then(|it| it.etcd.clone()),
            publisher_signature: update.and_then(|it| it.publisher_signature.clone()),
            before,
            goes_back: plan.is_rollback(),
            unsigned_rollback: matches!(&plan.work, Work::Upgrade(it) if it.leaves_unsigned_release),
            work: plan.kind(),
            targets: match &plan.work {
                Work::Stage(it) => it.nodes.iter().map(|name| (name.clone(), Target::default())).collect(),
                _ => plan.targets().clone(),
            },
            follow_up: apply.and_then(|it| it.follow_up.clone()),
            rotation: plan.rotation().map(str::to_owned),
            concurrent: apply.is_some_and(|it| it.concurrent),
            id: plan.id,
            kubernetes: plan.kubernetes,
            workers: plan.workers,
            ramp: plan.ramp,
            drain: plan.drain,
            windows: plan.windows,
            machines: plan.machines,
            skip: plan.skip,
            force_drain: plan.force_drain,
            health_timeout: plan.health_timeout,
            unhealthy: plan.unhealthy,
        }
    }
}

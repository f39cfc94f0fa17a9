//! Which rollback follows from the nodes' slots and the last plan.

use std::collections::BTreeMap;

use super::*;
use crate::upgrade::rollback::{Decision, Observation, plan_rollback};
use crate::upgrade::slots::Slots;

const OLD: &str = "1.36.3-1";
const NEW: &str = "1.36.3-2";
const NEXT_MINOR: &str = "1.37.2-1";

struct Scene {
    last: Option<UpgradeState>,
    members: Vec<NodeStatus>,
    slots: BTreeMap<String, Slots>,
}

impl Scene {
    /// A stopped upgrade to `image`, in which kubeadm has upgraded the first `changed` control plane nodes.
    fn stopped(image: &str, changed: usize) -> Self {
        let (mut last, mut members) = stopped(&format!("v{}", &image[..6]), changed);
        let plan = &mut last.upgrade_spec.plan;
        plan.work = Work::Upgrade(Upgrade {
            before: Some(OLD.into()),
            ..Upgrade::new(image, Source::default(), plan.from())
        });
        plan.windows = vec!["Sat 22:00-04:00".parse().expect("a window")];
        members.iter_mut().for_each(|it| it.image = Some(OLD.into()));
        let staged = Slots { running: OLD.into(), ..Slots::default() };
        let slots = members.iter().map(|it| (it.name.clone(), staged.clone())).collect();
        Self { last: Some(last), members, slots }
    }

    fn upgraded(image: &str) -> Self {
        let mut scene = Self::stopped(image, 0).ended(DesiredState::Run);
        (0..4).for_each(|at| {
            scene.boot(
                at,
                Slots { running: image.into(), previous: Some(OLD.into()), failed: None, staged: None },
            )
        });
        scene
    }

    /// A rollback that has ended after the first `count` nodes.
    fn rolled_back(count: usize, desired_state: DesiredState) -> Self {
        let mut scene = Self::upgraded(NEW);
        *scene.recorded() = scene.plan().expect("a rollback");
        (0..count).for_each(|at| {
            scene.boot(
                at,
                Slots { running: OLD.into(), previous: None, failed: Some(NEW.into()), staged: None },
            )
        });
        scene.ended(desired_state)
    }

    fn ended(mut self, desired_state: DesiredState) -> Self {
        let last = self.last.as_mut().expect("a plan");
        (last.phase, last.upgrade_spec.desired_state) = (Phase::Done, desired_state);
        self
    }

    fn boot(&mut self, at: usize, slots: Slots) {
        self.members[at].image = Some(slots.running.clone());
        self.slots.insert(self.members[at].name.clone(), slots);
    }

    fn overwrite_slot(&mut self, name: &str) {
        self.slots.get_mut(name).expect("a node").previous = None;
    }

    fn recorded(&mut self) -> &mut Plan {
        &mut self.last.as_mut().expect("a plan").upgrade_spec.plan
    }

    fn observation(&self) -> Observation<'_> {
        static NO_MACHINES: BTreeMap<String, Machine> = BTreeMap::new();
        let Self { last, members, slots } = self;
        Observation { last: last.as_ref(), members, slots, machines: &NO_MACHINES, configured: None }
    }

    fn decision(&self) -> Result<Decision, String> {
        plan_rollback(&self.observation(), OffsetDateTime::UNIX_EPOCH).map_err(|error| error.to_string())
    }

    fn plan(&self) -> Result<Plan, String> {
        match self.decision()? {
            Decision::Start(spec) => Ok(spec.plan),
            other => Err(format!("{other:?}")),
        }
    }

    #[track_caller]
    fn assert_returns_to_old_image(&self) {
        let plan = self.plan().expect("a rollback");
        assert!(matches!(&plan.work, Work::Rollback(it) if it.image == OLD && it.faulty == NEW), "{plan:?}");
        assert!(plan.is_rollback() && !plan.changes_kubernetes() && plan.windows.is_empty(), "{plan:?}");
    }

    #[track_caller]
    fn assert_refused(&self, cause: &str) {
        let why = self.decision().expect_err("a refusal");
        assert!(why.contains(cause), "{why}");
    }
}

#[test]
fn rollback_ignores_the_window_with_and_without_the_node_api() {
    let mut scene = Scene::upgraded(NEW);
    scene.assert_returns_to_old_image();
    scene.slots.clear();
    scene.assert_returns_to_old_image();
    let warnings = scene.observation().warnings(&scene.plan().expect("a rollback"));
    assert!(warnings[0].ends_with("after the start: cp1, cp2, cp3, w1"), "{warnings:?}");
}

#[test]
fn aborted_rollback_is_repeated_in_the_same_direction() {
    for count in 0..=4 {
        let mut scene = Scene::rolled_back(count, DesiredState::Abort);
        scene.assert_returns_to_old_image();
        scene.slots.clear();
        scene.assert_returns_to_old_image();
    }
}

#[test]
fn finished_rollback_is_repeated_only_for_a_worker_that_it_has_left_behind() {
    assert!(matches!(Scene::rolled_back(4, DesiredState::Run).decision(), Ok(Decision::Nothing(_))));
    let mut scene = Scene::rolled_back(3, DesiredState::Run);
    scene.recorded().skip.insert("w1".into());
    scene.assert_returns_to_old_image();
    assert!(scene.plan().expect("a rollback").skip.is_empty());
}

#[test]
fn stored_rollback_to_the_faulty_image_is_reversed() {
    for count in [1, 3] {
        let mut scene = Scene::rolled_back(count, DesiredState::Abort);
        let Work::Rollback(rollback) = &mut scene.recorded().work else { panic!("not a rollback") };
        (rollback.image, rollback.faulty) = (NEW.into(), OLD.into());
        scene.assert_returns_to_old_image();
    }
}

#[test]
fn slots_decide_whatever_the_last_plan_is() {
    // A repeated upgrade, and an upgrade of a worker that joined with an older image.
    for before in [None, Some("1.36.3-0".to_owned())] {
        let mut scene = Scene::upgraded(NEW);
        let Work::Upgrade(upgrade) = &mut scene.recorded().work else { panic!("not an upgrade") };
        upgrade.before = before;
        scene.assert_returns_to_old_image();
    }
    // A later upgrade was aborted before its first download.
    let mut scene = Scene::upgraded(NEW).ended(DesiredState::Abort);
    *scene.recorded() = Scene::stopped(NEXT_MINOR, 0).recorded().clone();
    scene.assert_returns_to_old_image();
    // A restore has removed the plan.
    scene.last = None;
    scene.assert_returns_to_old_image();
    scene.slots.clear();
    scene.assert_refused("no control plane node has reported its slots");
}

#[test]
fn missing_image_refuses_the_rollback_on_a_control_plane_node_and_is_a_warning_on_a_worker() {
    let mut scene = Scene::upgraded(NEW);
    scene.overwrite_slot("w1");
    let warnings = scene.observation().warnings(&scene.plan().expect("a rollback"));
    assert_eq!(warnings, [format!("these nodes lack image {OLD}, and will not be rolled back: w1")]);
    scene.overwrite_slot("cp2");
    scene.assert_refused(&format!("image {OLD} is in neither slot of cp2;"));
    ["cp1", "cp3"].into_iter().for_each(|name| scene.overwrite_slot(name));
    scene.assert_refused("neither slot of cp1, cp2, cp3;");
    scene.last = None;
    scene.assert_refused("no control plane node has a previous image");
}

#[test]
fn upgrade_that_has_changed_no_node_is_only_aborted() {
    let scene = Scene::stopped(NEXT_MINOR, 0);
    assert_eq!(scene.decision(), Ok(Decision::Abort));
    let scene = scene.ended(DesiredState::Abort);
    assert!(matches!(scene.decision(), Ok(Decision::Nothing(_))));
    // An earlier attempt with another plan has run kubeadm.
    let observation = Observation { configured: "v1.37.2".parse().ok(), ..scene.observation() };
    assert!(matches!(plan_rollback(&observation, OffsetDateTime::UNIX_EPOCH), Ok(Decision::Start(_))));
}

#[test]
fn minor_rollback_is_possible_while_a_control_plane_node_runs_the_previous_version() {
    let mut scene = Scene::stopped(NEXT_MINOR, 2);
    let plan = scene.plan().expect("a rollback");
    assert!(
        plan.changes_kubernetes() && plan.kubernetes.to_string() == "v1.36.3" && plan.image() == Some(OLD)
    );
    *scene.recorded() = plan.clone();
    assert_eq!(
        scene.ended(DesiredState::Abort).plan(),
        Ok(plan),
        "the repeat also reverts kubeadm's changes"
    );

    let cause = "all control plane nodes already run v1.37.2";
    Scene::stopped(NEXT_MINOR, 3).assert_refused(cause);
    Scene { last: None, ..Scene::upgraded(NEXT_MINOR) }.assert_refused(cause);
    // Patch versions read each other's data.
    assert!(Scene::stopped("1.36.4-1", 3).plan().expect("a rollback").changes_kubernetes());
}

#[test]
fn rollback_is_accepted_during_a_task_unless_that_task_completes_the_control_plane() {
    for (changed, task, is_possible) in
        [(0, Task::Boot, true), (2, Task::Boot, false), (2, Task::Kubeadm, false)]
    {
        let mut scene = Scene::stopped(NEXT_MINOR, changed);
        scene.members[2].assignment = Some(Assignment::new("a", 1, task, 0));
        assert!(scene.plan().is_ok(), "the task has failed");
        scene.last.as_mut().expect("a plan").phase = Phase::Running;
        assert_eq!(scene.plan().is_ok(), is_possible);
    }
}

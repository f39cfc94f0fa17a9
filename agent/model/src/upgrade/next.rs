//! What the control plane that conducts an upgrade does next.

use super::{Done, Member, Order, Plan, Task, Wish};
use crate::role::types::RoleName;

/// Seconds after which a node that does not end its task is given up: three boots of 30 minutes, and some more.
const LONGEST: u64 = 2 * 3600;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Act {
    /// Gives the node this task, if the cluster can do without it now.
    Give(String, Task),
    /// Has the node's task count from now on, as the upgrade was resumed since it was given.
    Renew(String),
    /// Has pods leave the node, and when none is left has it boot.
    Empty(String),
    /// Takes the turn back: the node is done with it.
    Release(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// These, all at once; with none it is waited for the nodes.
    Acts(Vec<Act>),
    /// Nothing more until an operator resumes it: the node, and why.
    Stopped(String),
    Done,
}

/// Decides what is next. `conductor` comes last among the control planes, as another one must take over then.
/// `now`: seconds since the epoch.
pub fn next(order: &Order, members: &[Member], conductor: &str, now: u64) -> Next {
    let plan = &order.plan;
    let fault =
        members.iter().find_map(|member| Some(format!("{}: {}", member.name, member.fault(order, now)?)));
    if let Some(why) = fault.filter(|_| order.wish != Wish::Abort) {
        return Next::Stopped(why);
    }
    let mut acts: Vec<Act> = members.iter().filter_map(|member| of_turn(order, member, now)).collect();
    let at_work = members.iter().filter(|member| member.turn(plan).is_some()).count();
    if order.wish != Wish::Run {
        return if at_work == 0 && order.wish == Wish::Abort { Next::Done } else { Next::Acts(acts) };
    }
    let behind: Vec<&Member> = members.iter().filter(|member| !member.is_through(plan)).collect();
    if behind.is_empty() && at_work == 0 {
        return Next::Done;
    }
    // No node begins before all have the image: it may not fit everywhere.
    if behind.iter().any(|member| member.done(plan) < Done::Staged) {
        acts.extend(to_stage(plan, &behind, at_work));
        return Next::Acts(acts);
    }
    if !plan.is_open(now) {
        return Next::Acts(acts);
    }
    if let Some((name, task)) = alone(plan, members, conductor) {
        // One at a time, and none beside a worker.
        if at_work == 0 {
            acts.push(Act::Give(name, task));
        }
    } else {
        let free = plan.workers.saturating_sub(at_work);
        // Replicas are spread over zones so that one zone may be away, not two.
        let busy = members.iter().find(|member| member.turn(plan).is_some());
        let zone = busy.map(|member| &member.zone).or_else(|| behind.iter().map(|member| &member.zone).min());
        let waiting =
            behind.iter().filter(|member| member.turn(plan).is_none() && Some(&member.zone) == zone);
        acts.extend(waiting.take(free).map(|member| Act::Give(member.name.clone(), Task::Drain)));
    }
    Next::Acts(acts)
}

/// Who fetches the image now. It takes the disk's time, which etcd needs for each write: control planes and machines of an external etcd
/// are alone with it, and the others as many as may change at the same time.
fn to_stage(plan: &Plan, behind: &[&Member], at_work: usize) -> Vec<Act> {
    if plan.goes_back {
        // Each looks by itself whether it still has the image.
        return Vec::new();
    }
    let is_needed = |member: &Member| matches!(member.role, RoleName::ControlPlane | RoleName::Etcd);
    // One that was not heard yet could not hear of its turn either.
    let waiting = behind.iter().filter(|member| {
        member.done(plan) < Done::Staged && member.turn(plan).is_none() && member.image.is_some()
    });
    let (mut needed, others): (Vec<&Member>, Vec<&Member>) = waiting.copied().partition(|it| is_needed(it));
    // They find out whether the update has what their etcd needs.
    needed.sort_by_key(|member| member.role != RoleName::Etcd);
    let is_alone = behind.iter().any(|member| member.turn(plan).is_some() && is_needed(member));
    let free = match needed.len() {
        _ if is_alone || behind.iter().any(|it| it.role == RoleName::Etcd && it.image.is_none()) => 0,
        0 => plan.workers.saturating_sub(at_work),
        _ => usize::from(at_work == 0),
    };
    let next = needed.into_iter().chain(others).take(free);
    next.map(|member| Act::Give(member.name.clone(), Task::Stage)).collect()
}

/// The next task of those that change one after the other, all but the workers.
fn alone<'a>(plan: &Plan, members: &'a [Member], conductor: &str) -> Option<(String, Task)> {
    let with = |role: RoleName| members.iter().filter(move |member| member.role == role);
    // What the new image does to a machine shows at the one that nobody needs now.
    let mut balancers: Vec<&Member> = with(RoleName::LoadBalancer).collect();
    balancers.sort_by_key(|member| member.has_vip);
    let mut planes: Vec<&Member> = with(RoleName::ControlPlane).collect();
    planes.sort_by_key(|member| member.name == conductor);
    let plane =
        |task, is_behind: &dyn Fn(&Member) -> bool| Some((*planes.iter().find(|m| is_behind(m))?, task));
    let boot = |those: &[&'a Member]| Some((*those.iter().find(|m| !m.has(plan))?, Task::Boot));
    let external: Vec<&Member> = with(RoleName::Etcd).collect();
    let of_etcd = if external.is_empty() { &planes } else { &external };
    let unpatched = of_etcd.iter().find(|m| plan.etcd.is_some() && !m.has(plan) && m.done(plan) < Done::Etcd);
    let next = boot(&balancers).or(unpatched.map(|member| (*member, Task::Etcd))).or_else(|| boot(&external));
    // No kubelet may be newer than any API server that it asks.
    let next = next.or_else(|| plane(Task::Kubeadm, &|m| plan.changes_kubernetes() && !m.has_new_api(plan)));
    let next = next.or_else(|| plane(Task::Drain, &|m| !m.has(plan)));
    next.map(|(member, task)| (member.name.clone(), task))
}

impl Member {
    /// Why the upgrade cannot go on with this machine.
    fn fault(&self, order: &Order, now: u64) -> Option<String> {
        let lost = || format!("{}, for more than {} minutes", self.state(order), LONGEST / 60);
        self.failed(order).map(str::to_owned).or_else(|| self.is_lost(order, now).then(lost))
    }

    /// Whether the node has had its task, or the image to fetch, for too long. Pods that do not leave it have a deadline of
    /// their own.
    fn is_lost(&self, order: &Order, now: u64) -> bool {
        let plan = &order.plan;
        let since = match self.turn(plan) {
            Some(turn) => (turn.attempt == order.attempt && turn.task != Task::Drain).then_some(turn.since),
            // The others wait for each other to fetch the image.
            None => {
                let is_silent = self.done(plan) < Done::Staged && (plan.goes_back || self.image.is_none());
                (is_silent && !self.is_through(plan)).then_some(self.since.max(order.since))
            }
        };
        since.is_some_and(|since| now.saturating_sub(since) > LONGEST)
    }
}

/// What follows from the turn that a node has.
fn of_turn(order: &Order, member: &Member, now: u64) -> Option<Act> {
    let plan = &order.plan;
    let turn = member.turn.as_ref()?;
    // Of an upgrade that was given up; or it is given up now, and this one would not end.
    if turn.plan != plan.id || (order.wish == Wish::Abort && member.fault(order, now).is_some()) {
        return Some(Act::Release(member.name.clone()));
    }
    if turn.attempt != order.attempt {
        return Some(Act::Renew(member.name.clone()));
    }
    let is_done = match turn.task {
        Task::Drain => return Some(Act::Empty(member.name.clone())),
        // Whether it is Ready does not matter: nothing was taken from it.
        Task::Stage => member.done(plan) >= Done::Staged,
        Task::Etcd => member.done(plan) >= Done::Etcd && member.ready,
        Task::Kubeadm => member.has_new_api(plan) && member.ready,
        Task::Boot => member.has(plan) && member.ready,
    };
    is_done.then(|| Act::Release(member.name.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::role::etcd_version::etcd_before;
    use crate::upgrade::{Machine, Report, Source, Turn};

    const NEW: &str = "1.37.2-1";

    fn order() -> Order {
        let version = |text: &str| text.parse().expect("a version");
        let source = Source { url: "http://images.example/".into(), sums: "0".repeat(64) };
        let plan = Plan::new("a", NEW, version("v1.36.3"), version("v1.37.2"), source);
        let plan = Plan { workers: 2, ..plan };
        Order { plan, wish: Wish::Run, attempt: 1, since: 0 }
    }

    fn member(name: &str) -> Member {
        let role = match name.trim_end_matches(char::is_numeric) {
            "cp" => RoleName::ControlPlane,
            "ha" => RoleName::LoadBalancer,
            "etcd" => RoleName::Etcd,
            _ => RoleName::Worker,
        };
        let machine = Machine { role, address: [10, 0, 0, 1].into() };
        Member { ready: true, image: Some("1.36.3-1".into()), ..Member::unheard(name, &machine) }
    }

    fn cluster() -> Vec<Member> {
        ["cp1", "cp2", "cp3", "w1", "w2", "w3"].map(member).into()
    }

    fn say(member: &mut Member, done: Done) {
        member.report = Some(Report { plan: "a".into(), attempt: 1, done, failed: None });
    }

    /// Plays an upgrade in which each node does at once what it is told, and checks at each step what must always hold.
    /// Returns the tasks in their order.
    fn play(order: &Order, members: &mut Vec<Member>, conductor: &str) -> Vec<String> {
        let mut told = Vec::new();
        for _ in 0..200 {
            let acts = match next(order, members, conductor, 0) {
                Next::Done => return told,
                Next::Stopped(why) => panic!("{why}"),
                Next::Acts(acts) => acts,
            };
            assert!(!acts.is_empty(), "it would wait for ever after {told:?}");
            for act in acts {
                let find = |members: &mut Vec<Member>, name: &str| {
                    members.iter().position(|m| m.name == name).expect("a node")
                };
                let turn = |task| {
                    Some(Turn { plan: "a".into(), attempt: 1, task, since: 0, cordoned_before: false })
                };
                match act {
                    Act::Give(name, task) => {
                        told.push(format!("{name} {task:?}"));
                        let at = find(members, &name);
                        members[at].turn = turn(task);
                        match task {
                            Task::Stage => say(&mut members[at], Done::Staged),
                            Task::Etcd => say(&mut members[at], Done::Etcd),
                            Task::Kubeadm => say(&mut members[at], Done::Kubeadm),
                            Task::Boot => members[at].image = Some(order.plan.image.clone()),
                            Task::Drain => {}
                        }
                    }
                    Act::Renew(name) => panic!("{name}: nothing was resumed"),
                    Act::Empty(name) => {
                        let at = find(members, &name);
                        members[at].turn = turn(Task::Boot);
                        members[at].image = Some(order.plan.image.clone());
                        // Its kubelet is as new as the image.
                        let are_new = members.iter().all(|member| member.has_new_api(&order.plan));
                        assert!(are_new || !order.plan.changes_kubernetes());
                    }
                    Act::Release(name) => {
                        let at = find(members, &name);
                        members[at].turn = None;
                    }
                }
                let busy = |workers| {
                    let those = members.iter().filter(|m| (m.role == RoleName::Worker) == workers);
                    those.filter(|m| m.turn.is_some()).count()
                };
                assert!(busy(false) <= 1 && busy(true) <= 2 && (busy(false) == 0 || busy(true) == 0));
                let is_away = |m: &&Member| m.turn.as_ref().is_some_and(|turn| turn.task != Task::Stage);
                let zones: Vec<_> = members.iter().filter(is_away).map(|m| &m.zone).collect();
                assert!(zones.windows(2).all(|two| two[0] == two[1]), "{zones:?} after {told:?}");
            }
        }
        panic!("it does not end: {told:?}")
    }

    #[test]
    fn control_planes_change_one_by_one_in_two_passes_and_then_workers_by_twos() {
        let mut members = cluster();
        let told = play(&order(), &mut members, "cp1").join(", ");
        let (fetched, changed) = told.split_at(told.find("cp2 Kubeadm").expect("a first one"));
        assert_eq!(fetched, "cp1 Stage, cp2 Stage, cp3 Stage, w1 Stage, w2 Stage, w3 Stage, ");
        assert_eq!(
            changed,
            "cp2 Kubeadm, cp3 Kubeadm, cp1 Kubeadm, cp2 Drain, cp3 Drain, cp1 Drain, w1 Drain, w2 Drain, w3 Drain"
        );
    }

    #[test]
    fn workers_change_zone_by_zone() {
        let mut members = vec![member("cp1")];
        for (n, zone) in (1..).zip([Some("b"), Some("a"), Some("b"), None, Some("a"), Some("a")]) {
            members.push(Member { zone: zone.map(str::to_owned), ..member(&format!("w{n}")) });
        }
        let told = play(&order(), &mut members, "cp1").join(", ");
        assert!(told.ends_with("w4 Drain, w2 Drain, w5 Drain, w6 Drain, w1 Drain, w3 Drain"), "{told}");
    }

    #[test]
    fn nobody_fetches_the_image_beside_a_control_plane() {
        let (order, mut members) = (order(), cluster());
        let turn = Turn { plan: "a".into(), attempt: 1, task: Task::Stage, since: 0, cordoned_before: false };
        let told = |members: &[Member]| match next(&order, members, "cp1", 0) {
            Next::Acts(acts) => acts.len(),
            other => panic!("{other:?}"),
        };
        members[2].turn = Some(turn.clone());
        assert_eq!(told(&members), 0);
        members[..2].iter_mut().for_each(|member| say(member, Done::Staged));
        assert_eq!(told(&members), 0, "the last control plane is still at it");
        say(&mut members[2], Done::Staged);
        members[2].turn = None;
        assert_eq!(told(&members), 2);
        members[3].turn = Some(turn);
        assert_eq!(told(&members), 1);
    }

    /// The upgrade stopped while the control planes changed: those that had are told to go back, and nobody starts again.
    #[test]
    fn the_way_back_over_kubeadm_begins_with_the_control_planes() {
        let mut order = order();
        let plan = &mut order.plan;
        (plan.from, plan.kubernetes, plan.goes_back) = (plan.kubernetes, plan.from, true);
        plan.image = "1.36.3-1".into();
        let mut members = cluster();
        assert_eq!(next(&order, &members, "cp1", 0), Next::Acts(Vec::new()), "each looks by itself");
        members.iter_mut().for_each(|member| say(member, Done::Staged));
        let told = play(&order, &mut members, "cp1").join(", ");
        assert_eq!(told, "cp2 Kubeadm, cp3 Kubeadm, cp1 Kubeadm");
        // Of the same minor version all may have the new image by now.
        members.iter_mut().for_each(|member| {
            member.image = Some(NEW.into());
            say(member, Done::Staged);
        });
        let next = next(&order, &members, "cp1", 0);
        assert_eq!(next, Next::Acts(vec![Act::Give("cp2".into(), Task::Kubeadm)]));
    }

    #[test]
    fn machines_without_a_node_come_first_and_the_one_with_the_vip_after_its_peer() {
        let mut members = cluster();
        members.extend(["etcd1", "etcd2", "ha1", "ha2"].map(member));
        members[8].has_vip = true;
        members.iter_mut().for_each(|member| say(member, Done::Staged));
        members[6].image = None;
        members[6].report = None;
        assert_eq!(next(&order(), &members, "cp1", 0), Next::Acts(Vec::new()), "etcd1 was not heard yet");
        let why = "etcd1: its agent does not take part yet, for more than 120 minutes";
        assert_eq!(next(&order(), &members, "cp1", LONGEST + 1), Next::Stopped(why.into()));
        members[6].since = 10;
        assert_eq!(next(&order(), &members, "cp1", LONGEST + 1), Next::Acts(Vec::new()));
        say(&mut members[6], Done::Staged);
        let told = play(&order(), &mut members, "cp1").join(", ");
        assert!(told.starts_with("ha2 Boot, ha1 Boot, etcd1 Boot, etcd2 Boot, cp2 Kubeadm"), "{told}");
    }

    #[test]
    fn an_external_etcd_has_its_last_patch_before_the_first_member_boots() {
        let mut order = order();
        order.plan.etcd = Some("3.6.11-0".into());
        let told = play(&order, &mut ["cp1", "etcd1", "etcd2"].map(member).into(), "cp1").join(", ");
        let changed = "etcd1 Etcd, etcd2 Etcd, etcd1 Boot, etcd2 Boot, cp1 Kubeadm, cp1 Drain";
        assert_eq!(told, format!("etcd1 Stage, etcd2 Stage, cp1 Stage, {changed}"));
    }

    /// Etcd's documents want it of all members before the first one goes to the next minor version.
    #[test]
    fn every_etcd_has_its_last_patch_before_the_first_kubeadm_runs() {
        let mut order = order();
        let before = etcd_before(order.plan.from, order.plan.kubernetes).expect("3.6 to 3.7");
        assert_eq!(before.to_string(), "3.6.11");
        order.plan.etcd = Some("3.6.11-0".into());
        let mut members = cluster();
        members.iter_mut().for_each(|member| say(member, Done::Staged));
        let told = play(&order, &mut members, "cp1").join(", ");
        assert!(
            told.starts_with(
                "cp2 Etcd, cp3 Etcd, cp1 Etcd, cp2 Kubeadm, cp3 Kubeadm, cp1 Kubeadm, cp2 Drain"
            ),
            "{told}"
        );
        assert!(!told.contains("w1 Etcd"), "{told}");
    }

    #[test]
    fn outside_of_its_window_a_node_finishes_and_none_begins() {
        let (mut order, mut members) = (order(), cluster());
        members.iter_mut().for_each(|member| say(member, Done::Staged));
        order.plan.windows = vec!["22:00-04:00".parse().expect("a window")];
        let (noon, night) = (12 * 3600, 23 * 3600);
        assert_eq!(next(&order, &members, "cp1", noon), Next::Acts(Vec::new()));
        let give = Act::Give("cp2".into(), Task::Kubeadm);
        assert_eq!(next(&order, &members, "cp1", night), Next::Acts(vec![give]));
        members[1].turn =
            Some(Turn { plan: "a".into(), attempt: 1, task: Task::Drain, since: 0, cordoned_before: false });
        assert_eq!(next(&order, &members, "cp1", noon), Next::Acts(vec![Act::Empty("cp2".into())]));
    }

    #[test]
    fn an_image_of_the_same_kubernetes_needs_no_kubeadm() {
        let mut order = order();
        order.plan.from = order.plan.kubernetes;
        let mut members = cluster();
        members.iter_mut().for_each(|member| say(member, Done::Staged));
        let told = play(&order, &mut members, "cp3").join(", ");
        assert_eq!(told, "cp1 Drain, cp2 Drain, cp3 Drain, w1 Drain, w2 Drain, w3 Drain");
    }

    #[test]
    fn a_failure_stops_it_until_it_is_resumed_and_a_pause_lets_a_node_finish() {
        let (mut order, mut members) = (order(), cluster());
        members.iter_mut().for_each(|member| say(member, Done::Staged));
        members[3].report.as_mut().expect("a report").failed = Some("no space".into());
        assert_eq!(next(&order, &members, "cp1", 0), Next::Stopped("w1: no space".into()));
        order.attempt = 2;
        let kubeadm = Act::Give("cp2".into(), Task::Kubeadm);
        assert_eq!(next(&order, &members, "cp1", 0), Next::Acts(vec![kubeadm]));
        members[1].turn =
            Some(Turn { plan: "a".into(), attempt: 2, task: Task::Drain, since: 0, cordoned_before: false });
        order.wish = Wish::Pause;
        assert_eq!(next(&order, &members, "cp1", 0), Next::Acts(vec![Act::Empty("cp2".into())]));
        members[1].turn.as_mut().expect("its turn").task = Task::Boot;
        assert!(matches!(next(&order, &members, "cp1", LONGEST), Next::Acts(_)));
        let lost = next(&order, &members, "cp1", LONGEST + 1);
        let why = "cp2: it starts with the new image, for more than 120 minutes";
        assert_eq!(lost, Next::Stopped(why.into()));
        order.attempt = 3;
        assert_eq!(next(&order, &members, "cp1", LONGEST + 1), Next::Acts(vec![Act::Renew("cp2".into())]));
        order.attempt = 2;
        members[1].turn = None;
        assert_eq!(next(&order, &members, "cp1", 0), Next::Acts(Vec::new()));
    }

    #[test]
    fn a_node_that_fell_back_is_not_said_to_boot_at_once() {
        let (order, mut member) = (Order { attempt: 2, ..order() }, cluster().remove(3));
        say(&mut member, Done::Staged);
        member.turn =
            Some(Turn { plan: "a".into(), attempt: 2, task: Task::Boot, since: 0, cordoned_before: false });
        assert_eq!(member.state(&order), "it starts with the new image");
        member.report.as_mut().expect("a report").failed = Some("it was left again".into());
        assert!(member.state(&order).ends_with("may have to fetch it first"));
    }

    #[test]
    fn what_is_given_up_leaves_no_node_without_pods() {
        let (mut order, mut members) = (order(), cluster());
        members.iter_mut().for_each(|member| say(member, Done::Staged));
        members[3].turn =
            Some(Turn { plan: "a".into(), attempt: 1, task: Task::Boot, since: 0, cordoned_before: false });
        members[3].report.as_mut().expect("a report").failed = Some("it fell back".into());
        assert_eq!(next(&order, &members, "cp1", 0), Next::Stopped("w1: it fell back".into()));
        let release = Next::Acts(vec![Act::Release("w1".into())]);
        order.wish = Wish::Abort;
        assert_eq!(next(&order, &members, "cp1", 0), release);
        members[3].turn = None;
        assert_eq!(next(&order, &members, "cp1", 0), Next::Done);
        // Or another upgrade follows.
        members[3].turn =
            Some(Turn { plan: "a".into(), attempt: 1, task: Task::Boot, since: 0, cordoned_before: false });
        (order.wish, order.plan.id) = (Wish::Run, "b".into());
        let Next::Acts(acts) = next(&order, &members, "cp1", 0) else { panic!("it goes on") };
        assert_eq!(acts, [Act::Release("w1".into()), Act::Give("cp1".into(), Task::Stage)]);
    }
}

//! What an upgrade would do, and what speaks against it, before anything is changed.

use std::collections::BTreeMap;

use time::OffsetDateTime;

use super::fits;
use super::source::Image;
use crate::cluster_file::Cluster;
use host::api::cluster_configuration::ClusterConfiguration;
use host::api::objects::{ConfigMap, Node};
use host::api::upgrade::{Known, member};
use host::error::StepError;
use model::role::components::etcd_minor;
use model::role::etcd_version::etcd_before;
use model::role::types::{KubernetesVersion, RoleName, Timestamp};
use model::upgrade::{Done, Machine, Member, Order, Phase, Plan, Source, Task, Wish};
use model::window::Window;

/// The cluster before the upgrade.
pub struct Before<'a> {
    pub nodes: &'a [Node],
    pub kubeadm: Option<ClusterConfiguration>,
    /// [`fits::KUBELET_CONFIG`].
    pub kubelet: Option<&'a ConfigMap>,
    /// The upgrade before this one.
    pub last: Option<&'a Known>,
    /// The cluster file, which alone knows the machines without a Node.
    pub cluster: Option<&'a Cluster>,
}

/// How fast the operator wants it to go.
pub struct Pace {
    /// Workers that change at the same time.
    pub workers: usize,
    /// Minutes that the pods of a node have to leave it.
    pub drain: u64,
    pub windows: Vec<Window>,
}

/// Why the upgrade is refused: each with its remedy.
pub type Refusals = Vec<(String, String)>;

/// The version that kubeadm keeps in the cluster. The first control plane of an upgrade changes it.
fn newest(before: &Before<'_>) -> Option<KubernetesVersion> {
    before.kubeadm.as_ref()?.version()
}

/// The oldest version in the cluster: after an upgrade that was given up, kubeadm has still to come to some nodes.
pub fn from(before: &Before<'_>) -> Option<KubernetesVersion> {
    let of_kubelet = |node: &Node| KubernetesVersion::of_program(&node.status.node_info.kubelet_version);
    before.nodes.iter().filter_map(of_kubelet).chain([newest(before)?]).min()
}

/// All that speaks against it.
pub fn refusals(before: &Before<'_>, image: &Image) -> Refusals {
    let mut found = Refusals::new();
    if let Some(last) = before.last.filter(|last| last.phase == Phase::Running) {
        found.push((
            format!("an upgrade to {} is under way", last.order.plan.image),
            "`kindling upgrade status` shows it; `kindling upgrade abort` ends it".to_owned(),
        ));
    }
    let planes = before.nodes.iter().filter(|node| node.is_control_plane()).count();
    if planes == 2 {
        found.push((
            "the cluster has two control planes: etcd stops while one of them restarts".into(),
            "add a third one first".to_owned(),
        ));
    }
    for node in before.nodes.iter().filter(|node| !node.is_ready()) {
        found.push((
            format!("{} is not Ready", node.name()),
            "`kindling status --cluster` says why; or remove its Node".to_owned(),
        ));
    }
    match from(before).zip(newest(before)) {
        None => found.push((
            "the ConfigMap kubeadm-config names no version of Kubernetes".into(),
            "`kindling status --cluster` says how to make it again".to_owned(),
        )),
        Some((_, newest)) if image.kubernetes < newest => found.push((
            format!(
                "the cluster is of {newest}, the image of {}: Kubernetes has no way back",
                image.kubernetes
            ),
            "bake an image of this version or the next one; `kindling restore` brings an old state back"
                .to_owned(),
        )),
        Some((from, _)) if image.kubernetes.minor > from.minor + 1 => found.push((
            format!("from {from} to {} a minor version would be left out", image.kubernetes),
            "upgrade to each minor version in between".to_owned(),
        )),
        Some((from, _)) => {
            if let Some(kept) = &before.kubeadm {
                found.extend(fits::flags(kept, from, image.kubernetes));
            }
            if let Some(kept) = before.kubelet {
                found.extend(fits::kubelet_gates(kept, from, image.kubernetes));
            }
        }
    }
    found
}

/// The tag of the image to which every member of etcd goes before Kubernetes is upgraded.
fn etcd(before: &Before<'_>, image: &Image) -> Option<String> {
    let kept = before.kubeadm.as_ref()?;
    let version = etcd_before(from(before)?, image.kubernetes)?;
    let takes_part = machines(before).values().any(|machine| machine.role == RoleName::Etcd);
    (takes_part || !kept.has_external_etcd()).then(|| format!("{version}-0"))
}

/// The machines without a Node, by their names.
fn machines(before: &Before<'_>) -> BTreeMap<String, Machine> {
    let all = before.cluster.iter().flat_map(|cluster| &cluster.nodes);
    let those = all.filter(|machine| !machine.role.runs_kubelet());
    those.map(|it| (it.name.to_string(), Machine { role: it.role, address: it.address.ip() })).collect()
}

/// The order that is written into the cluster.
pub fn order(before: &Before<'_>, image: &Image, url: String, pace: Pace, now: OffsetDateTime) -> Order {
    let Pace { workers, drain, windows } = pace;
    let (id, source) = (Timestamp(now).in_a_name(), Source { url, sums: image.sums.clone() });
    let from = from(before).unwrap_or(image.kubernetes);
    let plan = Plan {
        workers,
        drain,
        etcd: etcd(before, image),
        windows,
        before: image_of(before.nodes),
        machines: machines(before),
        ..Plan::new(&id, &image.version, from, image.kubernetes, source)
    };
    Order { plan, wish: Wish::Run, attempt: 1, since: seconds(now) }
}

/// The version that all nodes run; `None` where they run several.
fn image_of(nodes: &[Node]) -> Option<String> {
    let mut images = nodes.iter().map(|node| member(node).image);
    let first = images.next()??;
    images.all(|image| image.as_ref() == Some(&first)).then_some(first)
}

/// A machine that needs the source when the upgrade is resumed: it never had the image, fell back from it, or forgot it at an abort.
pub fn must_fetch<'a>(known: &Known, members: &'a [Member]) -> Option<&'a Member> {
    let (order, plan) = (&known.order, &known.order.plan);
    members.iter().filter(|member| !plan.goes_back && !member.has(plan)).find(|member| {
        let boots = member.turn(plan).is_some_and(|turn| turn.task == Task::Boot);
        let fell_back = boots && member.failed(order).is_some();
        member.done(plan) < Done::Staged || fell_back || order.wish == Wish::Abort
    })
}

/// The way back from an upgrade: another order, or none where nothing has changed yet. It is an error where there is no way back.
pub fn back(known: &Known, members: &[Member], now: OffsetDateTime) -> Result<Option<Order>, StepError> {
    let plan = &known.order.plan;
    let is_busy = |member: &&Member| known.phase == Phase::Running && member.turn(plan).is_some();
    if let Some(busy) = members.iter().find(is_busy) {
        return Err(StepError::lasting(
            format!("{} is still at it: {}", busy.name, busy.state(&known.order)),
            "`kindling upgrade pause`, and when it is done `kindling upgrade rollback`",
        ));
    }
    // What failed in the middle may have changed half of it.
    let changed = |member: &Member| {
        let begun = member.turn(plan).is_some_and(|turn| turn.task != Task::Stage);
        member.has(plan) || member.done(plan) > Done::Staged || begun
    };
    if !members.iter().any(changed) {
        return Ok(None);
    }
    if let Some(why) = no_way_back(plan, members) {
        return Err(StepError::lasting(
            why,
            "`kindling upgrade resume` goes on; what the cluster had before is in the snapshots that its members of etcd took: `kindling restore`",
        ));
    }
    let Some(image) = plan.before.clone() else {
        return Err(StepError::lasting(
            "the nodes had several images before",
            "`kindling upgrade SOURCE` brings all to one",
        ));
    };
    let plan = Plan {
        id: Timestamp(now).in_a_name(),
        before: Some(plan.image.clone()),
        image,
        from: plan.kubernetes,
        kubernetes: plan.from,
        etcd: None,
        goes_back: true,
        ..plan.clone()
    };
    Ok(Some(Order { plan, wish: Wish::Run, attempt: 1, since: seconds(now) }))
}

/// Why the cluster cannot go back to the version before: all that keep its data have the new one, and write what the old one need not read.
fn no_way_back(plan: &Plan, members: &[Member]) -> Option<String> {
    if (plan.from.major, plan.from.minor) == (plan.kubernetes.major, plan.kubernetes.minor) {
        return None;
    }
    let all = |role: RoleName, is_new: &dyn Fn(&Member) -> bool| {
        let mut those = members.iter().filter(|member| member.role == role).peekable();
        those.peek().is_some() && those.all(is_new)
    };
    if all(RoleName::ControlPlane, &|member| member.has_new_api(plan)) {
        return Some(format!(
            "all control planes are of {} already, and Kubernetes has no way back then",
            plan.kubernetes
        ));
    }
    let changes_etcd = etcd_minor(plan.from) != etcd_minor(plan.kubernetes);
    (changes_etcd && all(RoleName::Etcd, &|member| member.has(plan)))
        .then(|| format!("all members of etcd are of {} already, and etcd has no way back then", plan.image))
}

/// Seconds since the epoch.
pub fn seconds(time: OffsetDateTime) -> u64 {
    time.unix_timestamp().try_into().unwrap_or(0)
}

/// The plan in words.
pub fn describe(before: &Before<'_>, image: &Image, workers: usize) -> String {
    let members: Vec<_> = before
        .nodes
        .iter()
        .map(member)
        .filter(|member| member.image.as_ref() != Some(&image.version))
        .collect();
    let names = |role: RoleName| {
        let names = members.iter().filter(|member| member.role == role).map(|member| member.name.as_str());
        names.collect::<Vec<_>>().join(", ")
    };
    let from = from(before);
    let mut lines = vec![format!("to image {}", image.version)];
    if from != Some(image.kubernetes) {
        let from = from.map_or_else(|| "an unknown version".to_owned(), |from| from.to_string());
        lines.push(format!("Kubernetes {from} to {}", image.kubernetes));
    }
    lines.push(
        "1. every machine fetches the image, those with etcd one after the other; nothing else changes"
            .into(),
    );
    let (planes, others) = (names(RoleName::ControlPlane), names(RoleName::Worker));
    let machines = machines(before);
    let boot = |role, what| {
        let names: Vec<&str> =
            machines.iter().filter(|(_, it)| it.role == role).map(|(name, _)| &**name).collect();
        (!names.is_empty())
            .then(|| format!("   {what} start with it, one after the other: {}", names.join(", ")))
    };
    lines.extend(boot(RoleName::LoadBalancer, "the load balancers"));
    if let Some(tag) = etcd(before, image) {
        lines.push(format!("   etcd's members go to {tag} or later, one after the other: etcd wants it before its next version"));
    }
    lines.extend(boot(RoleName::Etcd, "the machines of the external etcd"));
    if !planes.is_empty() {
        if from != Some(image.kubernetes) {
            lines.push(format!(
                "2. the new kubeadm upgrades the control planes, one after the other: {planes}"
            ));
        }
        lines.push(format!("3. they start with the new image, one after the other: {planes}"));
    }
    if !others.is_empty() {
        lines.push(format!("4. then the workers, zone by zone and {workers} at a time: {others}"));
    }
    let is_plane = |member: &&Member| member.role == RoleName::ControlPlane;
    let planes = members.iter().filter(is_plane).count();
    let rounds = (members.len() - planes).div_ceil(workers);
    let changes = usize::from(from != Some(image.kubernetes));
    let patches = usize::from(etcd(before, image).is_some());
    let minutes = planes * (3 + 4 * changes + patches) + machines.len() * 2 + rounds * (2 + changes);
    lines.push(format!(
        "it takes some {minutes} minutes where machines have two processors, and as long as pods need to leave"
    ));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::upgrade::{Report, Turn};

    /// An upgrade that has stopped, and its machines: `changed` of the control planes are of the new version.
    fn stopped(to: &str, changed: usize) -> (Known, Vec<Member>) {
        let (from, to) = ("v1.36.3".parse().expect("a version"), to.parse().expect("a version"));
        let source = Source { url: "http://images.example/".into(), sums: "0".repeat(64) };
        let plan = Plan { before: Some("old".into()), ..Plan::new("a", "new", from, to, source) };
        let order = Order { plan, wish: Wish::Run, attempt: 1, since: 0 };
        let members = ["cp1", "cp2", "cp3", "w1"].into_iter().enumerate().map(|(n, name)| {
            let role = if name == "w1" { RoleName::Worker } else { RoleName::ControlPlane };
            let done = if n < changed { Done::Kubeadm } else { Done::Staged };
            let report = Report { plan: "a".into(), attempt: 1, done, failed: None };
            let machine = Machine { role, address: [10, 0, 0, 1].into() };
            Member { image: Some("old".into()), report: Some(report), ..Member::unheard(name, &machine) }
        });
        let members = members.collect();
        let known = Known {
            order,
            phase: Phase::Stopped,
            said: String::new(),
            kubelets: from,
            machines: vec![],
            quiet: None,
            held: None,
        };
        (known, members)
    }

    fn way(known: &Known, members: &[Member]) -> Result<Option<Plan>, String> {
        let order = back(known, members, OffsetDateTime::UNIX_EPOCH).map_err(|error| error.to_string())?;
        Ok(order.map(|order| order.plan))
    }

    #[test]
    fn there_is_a_way_back_as_long_as_a_control_plane_has_the_old_version() {
        let (known, members) = stopped("v1.37.2", 0);
        assert_eq!(way(&known, &members), Ok(None), "nothing has changed");
        let (known, members) = stopped("v1.37.2", 2);
        let plan = way(&known, &members).expect("a way").expect("an order");
        assert!(plan.puts_back() && plan.kubernetes.to_string() == "v1.36.3" && plan.image == "old");
        let (known, members) = stopped("v1.37.2", 3);
        let why = way(&known, &members).expect_err("there is none");
        assert!(why.starts_with("all control planes are of v1.37.2 already"), "{why}");
        // A patch version reads what a later one wrote.
        let (known, members) = stopped("v1.36.4", 3);
        assert!(way(&known, &members).is_ok_and(|plan| plan.is_some()));
    }

    /// The first control plane's kubeadm has written the new version into the cluster, and then the upgrade was aborted.
    #[test]
    fn an_upgrade_that_is_begun_anew_does_what_the_last_one_left_undone() {
        let node = r#"{"metadata": {"name": "cp2", "uid": "1"}, "status": {"nodeInfo": {"kubeletVersion": "v1.36.3"},
            "conditions": [{"type": "Ready", "status": "True"}]}}"#;
        let kept = r#"{"metadata": {"name": "kubeadm-config", "uid": "2"}, "data": {"ClusterConfiguration": "kubernetesVersion: v1.37.2"}}"#;
        let before = Before {
            nodes: &[serde_json::from_str(node).expect("a Node")],
            kubeadm: ClusterConfiguration::of(&serde_json::from_str(kept).expect("a ConfigMap")),
            kubelet: None,
            last: None,
            cluster: None,
        };
        let image = |version: &str| Image {
            version: "new".into(),
            kubernetes: version.parse().expect("a version"),
            sums: String::new(),
            place: crate::upgrade::source::Place::Url(String::new()),
        };
        let pace = Pace { workers: 1, drain: 15, windows: vec![] };
        let plan = order(&before, &image("v1.37.2"), String::new(), pace, OffsetDateTime::UNIX_EPOCH).plan;
        assert!(plan.changes_kubernetes() && plan.etcd.is_some(), "{plan:?}");
        assert_eq!(refusals(&before, &image("v1.37.2")), []);
        assert!(refusals(&before, &image("v1.38.0"))[0].0.contains("a minor version would be left out"));
        assert!(refusals(&before, &image("v1.36.3"))[0].0.contains("no way back"));
    }

    #[test]
    fn the_source_is_needed_again_by_a_node_that_fell_back_or_never_had_the_image() {
        let (known, mut members) = stopped("v1.37.2", 3);
        assert_eq!(must_fetch(&known, &members), None);
        members[3].report = None;
        assert_eq!(must_fetch(&known, &members), Some(&members[3]));
        members[0].turn =
            Some(Turn { plan: "a".into(), attempt: 1, task: Task::Boot, since: 0, cordoned_before: false });
        members[0].report.as_mut().expect("it has one").failed = Some("it was left again".into());
        assert_eq!(must_fetch(&known, &members), Some(&members[0]));
    }

    #[test]
    fn what_failed_in_the_middle_goes_back_and_who_is_at_work_ends_first() {
        let (mut known, mut members) = stopped("v1.37.2", 0);
        members[0].turn = Some(Turn {
            plan: "a".into(),
            attempt: 1,
            task: Task::Kubeadm,
            since: 0,
            cordoned_before: false,
        });
        assert!(way(&known, &members).is_ok_and(|plan| plan.is_some()));
        known.phase = Phase::Running;
        let why = way(&known, &members).expect_err("it is at work");
        assert!(why.starts_with("cp1 is still at it: kubeadm changes its control plane"), "{why}");
    }
}

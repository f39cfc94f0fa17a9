//! Snapshots of etcd on a control plane in memory, and the cluster's way back from one: what a power cut at any instant leaves, and what
//! a full disk does.

mod replaced_data;

use std::path::Path;

use crate::support::{machine, run, spec};
use crate::upgrade::{administrator, upgrade_spec};
use host::Host;
use host::error::StepError;
use host::fake::{Cut, Fake, Unsynced};
use model::order::SnapshotRequest;
use model::paths::{ETCD_MEMBER, RESTORE_SEEN, RESTORED, RESTORING, SNAPSHOTS};
use model::role::shared::Snapshots;
use model::role::types::Secret;
use model::role::{NodeSpec, S3};
use model::status::State;
use node::backup::copy::copy;
use node::backup::post_restore::PendingRestore;
use node::backup::restore::Restore;
use node::system::snapshots::list::{Snapshot, all};
use node::system::snapshots::replaced;
use node::system::snapshots::retention::pin;
use node::system::snapshots::take::Snapshotter;
use std::time::Duration;

pub fn control_plane() -> Fake {
    let host = machine("cp1");
    assert_eq!(run(&spec("cp1"), &host).state, State::Done);
    host.put(ETCD_MEMBER, "the cluster's data");
    host.cluster_is_up.set(false);
    host.log.borrow_mut().clear();
    host
}

/// Gives the node's etcd member a database with this text.
pub fn write_data(host: &Fake, text: &str) {
    host.put(ETCD_MEMBER, text);
    host.put(&format!("{ETCD_MEMBER}/snap/db"), &format!("{text}\n"));
    host.put(&format!("{ETCD_MEMBER}/wal/0.wal"), "");
}

fn data_in(host: &Fake, database: &Path) -> String {
    host.text(&database.display().to_string()).unwrap_or_default().trim_end().to_owned()
}

/// Returns the text of each listed snapshot of replaced data.
pub fn kept(host: &Fake) -> Vec<String> {
    replaced::snapshots(host).unwrap().iter().map(|it| data_in(host, &it.directory.join("etcd.db"))).collect()
}

pub fn undo_target(host: &Fake) -> Option<String> {
    replaced::undo_target(host).unwrap().map(|it| data_in(host, &it.database(host).unwrap()))
}

fn keeping(keep: u32) -> NodeSpec {
    NodeSpec { snapshots: Snapshots { keep, ..Snapshots::default() }, ..spec("cp1") }
}

pub fn take(host: &Fake, keep: u32) -> Result<Snapshot, StepError> {
    take_after(host, keep, Duration::from_secs(12 * 3600))
}

fn take_after(host: &Fake, keep: u32, delay: Duration) -> Result<Snapshot, StepError> {
    host.sleep(delay);
    Snapshotter { host, spec: &keeping(keep) }.take()
}

fn files(host: &Fake) -> Vec<String> {
    let disk = host.disk.borrow();
    let files =
        disk.files.iter().filter(|(path, (content, _))| path.starts_with(SNAPSHOTS) && !content.is_empty());
    files
        .map(|(path, (_, mode))| format!("{} {mode:o}", path.file_name().unwrap_or_default().display()))
        .collect()
}

#[test]
fn as_many_are_kept_as_the_operator_wants_and_only_root_reads_them() {
    let host = control_plane();
    let taken: Vec<Snapshot> = (0..4).map(|_| take(&host, 2).expect("etcd runs")).collect();
    assert_eq!(all(&host).expect("they can be read"), taken[2..]);
    assert_eq!(files(&host), ["check.json 600", "etcd.db 600", "record.json 600"].repeat(2));
    assert_eq!((taken[0].record.revision, taken[0].record.node.as_str()), (7, "cp1"));
}

#[test]
fn two_snapshots_within_a_second_are_both_kept() {
    let host = control_plane();
    let taken = [(); 2].map(|()| take_after(&host, 3, Duration::ZERO).unwrap());
    assert_eq!(all(&host).unwrap(), taken);
}

#[test]
fn burst_of_snapshots_does_not_displace_the_periodic_ones() {
    let host = control_plane();
    let periodic: Vec<Snapshot> = (0..3).map(|_| take(&host, 3).unwrap()).collect();
    let burst: Vec<Snapshot> =
        (0..9).map(|_| take_after(&host, 3, Duration::from_secs(60)).unwrap()).collect();
    assert_eq!(all(&host).unwrap(), [&periodic, &burst[6..]].concat());
    let later: Vec<Snapshot> = (0..3).map(|_| take(&host, 3).unwrap()).collect();
    assert_eq!(all(&host).unwrap(), later);
}

#[test]
fn pre_upgrade_snapshot_is_kept_until_the_next_upgrade_even_on_a_full_disk() {
    let host = control_plane();
    let first = take(&host, 2).unwrap();
    pin(&host, &first).unwrap();
    host.free.set(15_500_000_000);
    let later: Vec<Snapshot> = (0..5).map(|_| take(&host, 2).unwrap()).collect();
    assert_eq!(all(&host).unwrap()[0], Snapshot { pre_upgrade: true, ..first });
    pin(&host, &later[4]).unwrap();
    take(&host, 2).unwrap();
    assert_eq!(all(&host).unwrap()[0].directory, later[4].directory);
}

#[test]
fn snapshot_records_the_cluster_version_if_this_node_is_behind() {
    let (host, spec) = (crate::upgrade::node("cp1"), spec("cp1@v1.36.3"));
    host.cluster.borrow_mut().kubernetes = Some(upgrade_spec().plan.kubernetes);
    assert_eq!(Snapshotter { host: &host, spec: &spec }.take().unwrap().record.kubernetes, "v1.37.2");
}

#[test]
fn a_busy_member_is_waited_for() {
    let host = control_plane();
    host.etcd_answers_after.set(20);
    let taken = take(&host, 2).expect("etcd runs");
    assert_eq!(all(&host).expect("they can be read"), [taken]);
}

#[test]
fn one_is_due_when_the_newest_is_as_old_as_the_operator_lets_it_become() {
    let host = control_plane();
    let spec = spec("cp1");
    let taking = Snapshotter { host: &host, spec: &spec };
    assert!(taking.is_due().expect("there is none"));
    taking.take().expect("etcd runs");
    assert!(!taking.is_due().expect("it is new"));
    host.sleep(Duration::from_secs(11 * 3600));
    assert!(!taking.is_due().expect("it is eleven hours old"));
    host.sleep(Duration::from_secs(3600));
    assert!(taking.is_due().expect("it is twelve hours old"));
}

#[test]
fn an_administrator_gets_one_more_and_it_is_not_taken_twice() {
    let host = control_plane();
    let spec = spec("cp1");
    let taking = Snapshotter { host: &host, spec: &spec };
    assert!(!taking.is_requested());
    host.cluster.borrow_mut().node_says.insert("annotations kindling/snapshot-wanted".into(), "yes".into());
    assert!(!taking.is_requested(), "the request is not signed");
    let request = SnapshotRequest::annotation(administrator(), "cp1", host.wall_clock()).unwrap();
    host.cluster.borrow_mut().node_says.insert("annotations kindling/snapshot-wanted".into(), request.into());
    assert!(taking.is_requested());
    let taken = taking.take().expect("etcd runs").record.taken.to_string();
    taking.annotate_node().expect("the API answers");
    assert!(!taking.is_requested());
    let said = host.cluster.borrow().node_says["annotations kindling/snapshot"].clone();
    assert_eq!(said.as_str(), Some(taken.as_str()));
}

#[test]
fn a_full_disk_costs_old_snapshots_and_never_the_newest() {
    let host = control_plane();
    let taken: Vec<Snapshot> = (0..3).map(|_| take(&host, 5).expect("there is room")).collect();
    host.free.set(15_500_000_000);
    let newest = take(&host, 5).expect("a new one is worth it");
    assert_eq!(all(&host).expect("they can be read"), [taken[2].clone(), newest.clone()]);
    host.free.set(2_500_000_000);
    let error = take(&host, 5).expect_err("there is no room");
    assert!(
        error.retry
            && error.cause.starts_with("not enough disk space: /var has 2384 MiB free but needs 2931 MiB"),
        "{error}"
    );
    assert_eq!(all(&host).expect("they can be read"), [newest]);
}

#[test]
fn the_keys_by_which_it_is_encrypted_are_kept_with_it() {
    let host = control_plane();
    let mut spec = spec("cp1");
    let model::role::Role::ControlPlane(role) = &mut spec.role else { panic!("cp1 is a control plane") };
    let keys = "/etc/kubernetes/pki/encryption.yaml";
    role.arguments.api_server_args.insert("encryption-provider-config".into(), keys.into());
    let taking = Snapshotter { host: &host, spec: &spec };
    let error = taking.take().expect_err("the keys are not there");
    assert!(error.cause.starts_with(&format!("encryption configuration {keys} does not exist")), "{error}");
    assert!(all(&host).expect("they can be read").is_empty());
    assert_eq!(files(&host), Vec::<String>::new(), "half of a snapshot stays");
    host.put(keys, "secretbox");
    let taken = taking.take().expect("all is there");
    let kept = taken.directory.join("encryption.yaml").display().to_string();
    assert_eq!(host.text(&kept).as_deref(), Some("secretbox"));
}

/// Whatever is listed is whole, and nothing else stays.
#[test]
fn a_power_cut_leaves_whole_snapshots_alone() {
    let first = control_plane();
    take(&first, 2).expect("etcd runs");
    take(&first, 2).expect("etcd runs");
    let total = {
        let host = first.clone();
        let before = host.effects();
        take(&host, 2).expect("etcd runs");
        host.effects() - before
    };
    for (n, cut) in (1..=total).flat_map(|n| [(n, Cut::Before), (n, Cut::Half), (n, Cut::After)]) {
        let host = first.clone();
        host.unsynced.set(Unsynced::Mixed);
        host.cut_power_at(n, cut);
        let _ = take(&host, 2);
        host.boot();
        let why = format!("effect {n}, {cut:?}");
        let listed = all(&host).unwrap_or_else(|error| panic!("{why}: {error}"));
        assert!(listed.len() >= 2 || n == total, "{why}: {listed:?}");
        for snapshot in &listed {
            let data = snapshot.directory.join("etcd.db").display().to_string();
            assert!(host.text(&data).is_some_and(|text| text.ends_with('\n')), "{why}: {data}");
        }
        assert_eq!(run(&spec("cp1"), &host).state, State::Done, "{why}");
        take(&host, 2).unwrap_or_else(|error| panic!("{why}: {error}"));
        assert_eq!(files(&host).len(), 6, "{why}: {:?}", files(&host));
    }
}

#[test]
fn what_the_bucket_did_not_get_it_gets_later_and_once() {
    let (host, mut spec) = (control_plane(), keeping(3));
    let secret_key = Some(Secret::new("key"));
    let word = |text: &str| text.to_owned();
    let (endpoint, access_key) = (word("https://s3.test"), word("who"));
    spec.snapshots.s3 =
        Some(S3 { endpoint, bucket: word("a"), region: word("b"), ca: None, access_key, secret_key });
    take(&host, 3).expect("etcd runs");
    host.s3_is_away.set(true);
    assert!(copy(&host, &spec).is_err());
    take(&host, 3).expect("etcd runs");
    host.s3_is_away.set(false);
    assert_eq!([copy(&host, &spec), copy(&host, &spec)].map(|count| count.expect("it answers")), [2, 0]);
    let disk = host.disk.borrow();
    let there: Vec<_> = disk.files.keys().filter_map(|path| path.strip_prefix("/fake/s3").ok()).collect();
    assert!(there.len() == 4 && there.iter().all(|path| path.starts_with("test/cp1")), "{there:?}");
}

pub fn restore(host: &Fake, snapshot: &Path) -> Result<(), StepError> {
    Restore { host, spec: &spec("cp1"), snapshot, keys: None, fenced: &[] }.run(&mut |_| {})
}

fn assert_restored(host: &Fake, why: &str) {
    let data = host.text(ETCD_MEMBER).unwrap_or_default();
    assert_eq!(data, "restored from snapshot of \"the cluster's data\"\n", "{why}");
    assert_eq!(undo_target(host).as_deref(), Some("what came later"), "{why}");
    assert_eq!(kept(host)[0], "what came later", "{why}");
    assert!([RESTORED, RESTORING].iter().all(|path| host.text(path).is_none()), "{why}");
    assert!(host.disk.borrow().enabled.contains("kubelet.service"), "{why}");
    let cluster = host.cluster.borrow();
    assert_eq!(cluster.members.len(), 1, "{why}");
    assert_eq!(cluster.kubernetes, spec("cp1").kubernetes().map(|own| own.version), "{why}");
    assert_eq!(cluster.upgrade.as_ref().expect("it stays")["phase"], "\"done\"", "{why}");
    assert!(cluster.restored.is_some(), "{why}");
}

/// The snapshot is the one that an upgrade took before it began.
fn after_a_snapshot() -> (Fake, Snapshot) {
    let host = control_plane();
    let snapshot = take(&host, 2).expect("etcd runs");
    write_data(&host, "what came later");
    host.cluster.borrow_mut().kubernetes = Some(upgrade_spec().plan.from());
    host.cluster.borrow_mut().upgrade = Some(crate::upgrade::stored(&upgrade_spec()));
    (host, snapshot)
}

#[test]
fn the_cluster_comes_back_as_it_was() {
    let (host, snapshot) = after_a_snapshot();
    restore(&host, &snapshot.directory).unwrap_or_else(|error| panic!("{error}"));
    assert_restored(&host, "undisturbed");
    assert_eq!(run(&spec("cp1"), &host).state, State::Done);
}

#[test]
fn nothing_is_changed_while_another_control_plane_is_on_or_the_snapshot_is_not_whole() {
    let (host, snapshot) = after_a_snapshot();
    let before = host.disk.borrow().clone();
    host.cluster_is_up.set(true);
    let error = restore(&host, &snapshot.directory).expect_err("others are on");
    assert!(error.cause.ends_with("is still running on 10.0.0.12, 10.0.0.13") && !error.retry, "{error}");
    host.cluster_is_up.set(false);
    host.put("/root/cut.db", "half of a snapsh");
    let error = restore(&host, Path::new("/root/cut.db")).expect_err("it is half of one");
    assert!(error.cause.starts_with("/root/cut.db is not a valid etcd snapshot"), "{error}");
    let error = restore(&host, Path::new("/root/none.db")).expect_err("it is not there");
    assert_eq!(error.cause, "snapshot /root/none.db does not exist");
    host.disk.borrow_mut().files.remove(Path::new("/root/cut.db"));
    assert!(*host.disk.borrow() == before, "it changed the disk");
}

#[test]
fn damaged_snapshot_or_full_disk_is_refused_before_anything_is_removed() {
    let (host, snapshot) = after_a_snapshot();
    host.put("/root/flipped.db", "a damaged value in a valid database\n");
    let before = host.disk.borrow().clone();
    let damaged = Restore {
        host: &host,
        spec: &spec("cp1"),
        snapshot: Path::new("/root/flipped.db"),
        keys: None,
        fenced: &[],
    };
    for error in [damaged.plan().unwrap_err(), damaged.run(&mut |_| {}).unwrap_err()] {
        assert!(error.cause.ends_with("its checksum is missing or wrong"), "{error}");
    }
    host.free.set(1 << 29);
    let error = restore(&host, &snapshot.directory).unwrap_err();
    assert!(error.cause.starts_with("not enough disk space"), "{error}");
    assert!(*host.disk.borrow() == before, "a refused restore changed the disk");
}

#[test]
fn retry_of_an_unfinished_restore_keeps_the_original_data() {
    let (host, snapshot) = after_a_snapshot();
    restore(&host, &snapshot.directory).unwrap();
    write_data(&host, "restored data on which the API server did not start");
    host.put(RESTORING, "another snapshot is restored\n");
    restore(&host, &snapshot.directory).unwrap_or_else(|error| panic!("{error}"));
    assert_restored(&host, "the second attempt");
    assert_eq!(kept(&host)[1], "restored data on which the API server did not start");
}

#[test]
fn a_snapshot_of_a_newer_kubernetes_is_refused() {
    let (host, snapshot) = after_a_snapshot();
    let restore = Restore {
        host: &host,
        spec: &spec("cp1@v1.36.3"),
        snapshot: &snapshot.directory,
        keys: None,
        fenced: &[],
    };
    let error = restore.check_origin(false).expect_err("it is newer");
    assert!(error.cause.contains("was taken with Kubernetes v1.37"), "{error}");
    assert_eq!(host.text(ETCD_MEMBER).as_deref(), Some("what came later"));
}

#[test]
fn a_kubelet_starts_anew_once_for_each_restore_after_its_node_joined() {
    let (host, spec) = (machine("w1"), spec("w1"));
    assert_eq!(run(&spec, &host).state, State::Done);
    let restarts = |id: &str| {
        host.cluster.borrow_mut().restored = Some(serde_json::json!({ "etcdCluster": id }));
        host.log.take();
        if let Some(restore) = PendingRestore::detect(&host, &spec).expect("the disk is well") {
            restore.restart_components().expect("the kubelet starts");
        }
        host.log.take().iter().any(|line| line.contains("restart kubelet"))
    };
    assert_eq!(["1", "1", "2", "2", "3"].map(restarts), [false, false, true, false, true]);
}

#[test]
fn a_control_plane_starts_anew_once_however_often_the_rest_of_a_restore_fails() {
    let (host, spec) = (machine("xcp1"), spec("xcp1"));
    assert_eq!(run(&spec, &host).state, State::Done);
    host.cluster_is_up.set(true);
    host.put(RESTORE_SEEN, "an earlier one");
    host.cluster.borrow_mut().upgrade = Some([("plan".into(), "unreadable".into())].into());
    let restarts = |()| {
        host.log.take();
        let restore =
            PendingRestore::detect(&host, &spec).expect("the disk is well").expect("it is not settled");
        restore.restart_components().expect_err("the snapshot's upgrade cannot be read");
        host.log.take().iter().any(|line| line.contains("restart kubelet"))
    };
    assert_eq!([(); 3].map(restarts), [true, false, false]);
}

#[test]
fn the_agent_ends_a_restore_that_a_power_cut_interrupted() {
    let (first, snapshot) = after_a_snapshot();
    let total = {
        let host = first.clone();
        let before = host.effects();
        restore(&host, &snapshot.directory).expect("it is whole");
        host.effects() - before
    };
    let points = crate::sweep::points("restore").take_while(|n| *n <= total);
    for (n, cut) in points.flat_map(|n| [(n, Cut::Before), (n, Cut::Half), (n, Cut::After)]) {
        let host = first.clone();
        host.unsynced.set(Unsynced::Mixed);
        host.cut_power_at(n, cut);
        let _ = restore(&host, &snapshot.directory);
        host.boot();
        let why = format!("effect {n}, {cut:?}");
        let began = host.text(RESTORING).is_some() || undo_target(&host).is_some();
        crate::boot::reboot_and_recover(&host).unwrap_or_else(|error| panic!("{why}: {}", error.cause()));
        if began {
            assert_restored(&host, &why);
        } else {
            assert_eq!(host.text(ETCD_MEMBER).as_deref(), Some("what came later"), "{why}");
        }
        assert_eq!(run(&spec("cp1"), &host).state, State::Done, "{why}");
    }
}

#[test]
fn a_machine_that_its_cluster_left_behind_says_so() {
    let host = control_plane();
    let check = |host: &Fake| node::system::split_brain::check(host, &spec("cp1"));
    check(&host).expect("all others are off");
    host.cluster_is_up.set(true);
    check(&host).expect("the others know it");
    host.cluster.borrow_mut().members = vec![("cp2".into(), "https://10.0.0.12:2380".into())];
    let error = check(&host).expect_err("cp2 does not know it");
    assert!(!error.retry && error.cause.starts_with("this node has stale etcd data"), "{error}");
}

#[test]
fn image_without_etcdutl_takes_and_restores_snapshots_with_etcdctl() {
    let (host, _) = after_a_snapshot();
    host.lacks_etcdutl.set(true);
    host.put(ETCD_MEMBER, "the cluster's data");
    let snapshot = take(&host, 2).unwrap();
    write_data(&host, "what came later");
    restore(&host, &snapshot.directory).unwrap();
    assert_restored(&host, "without etcdutl");
}

//! The etcd data that restores and rejoins replace, and what `node prune` keeps.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::json;

use super::{control_plane, kept, restore, take, undo_target, write_data};
use crate::support::{machine, run, spec};
use host::Host;
use host::fake::{Cut, Fake, Unsynced};
use model::node_api::Id;
use model::node_api::operation::{Operation, OperationRequest, SnapshotSource};
use model::paths::{
    AUDIT_LOGS, ETCD_BEFORE, ETCD_BEFORE_REJOIN, ETCD_MEMBER, OPERATIONS, REPLACED, RESTORING, ROLE_FILE,
    UPLOADS,
};
use model::status::State;
use node::api::operations::{self, store};
use node::backup::restore::{Restore, finish};
use node::backup::{fence, previous_data, rejoin};
use node::system::snapshots::take::Snapshotter;
use node::system::snapshots::{list, replaced};

const DONE: &str = r#"{"state":"done"}"#;
const PEER: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 11);

/// Returns a node whose etcd has the data `original`, and an earlier snapshot.
fn with_original_data() -> (Fake, PathBuf) {
    let host = control_plane();
    let snapshot = take(&host, 2).unwrap().directory;
    write_data(&host, "original");
    (host, snapshot)
}

fn restored_twice() -> (Fake, PathBuf) {
    let (host, snapshot) = with_original_data();
    restore(&host, &snapshot).unwrap();
    write_data(&host, "between");
    restore(&host, &snapshot).unwrap();
    (host, snapshot)
}

fn messages_of_restore(host: &Fake, spec: &str, snapshot: &Path) -> String {
    let (spec, mut messages) = (crate::support::spec(spec), String::new());
    let restore = Restore { host, spec: &spec, snapshot, keys: None, fenced: &[] };
    restore.run(&mut |line| messages += &format!("{line}\n")).unwrap();
    messages
}

#[test]
fn each_restore_keeps_the_replaced_data_as_a_restorable_snapshot() {
    let (host, _) = restored_twice();
    assert_eq!(kept(&host), ["original", "between"]);
    assert_eq!(undo_target(&host).as_deref(), Some("between"));
    let original = replaced::snapshots(&host).unwrap().remove(0);
    assert!(original.replaced && original.record.revision == 7);
    assert_eq!(host.list(&original.directory).unwrap(), ["check.json", "etcd.db", "record.json"]);
    write_data(&host, "last");
    restore(&host, &original.directory).unwrap();
    assert_eq!(host.text(ETCD_MEMBER).as_deref(), Some("restored from original\n"));
    assert_eq!(kept(&host), ["original", "between", "last"]);
}

#[test]
fn plans_name_the_data_that_an_earlier_restore_has_replaced() {
    let ((host, snapshot), spec) = (restored_twice(), spec("cp1"));
    let [first, second] = [0, 1].map(|index| format!("cp1:{}", replaced::all(&host).unwrap()[index].name()));
    let restore = Restore { host: &host, spec: &spec, snapshot: &snapshot, keys: None, fenced: &[] };
    assert!(restore.plan().unwrap().contains(&format!("{second}, {first}")));
    let undo = previous_data::verify(&host, &spec).unwrap();
    assert!(undo.contains(&first) && !undo.contains(&second), "{undo}");
}

#[test]
fn replaced_data_outlives_retention_and_a_full_disk_and_delays_no_snapshot() {
    let (host, snapshot) = with_original_data();
    host.sleep(Duration::from_secs(12 * 3600));
    restore(&host, &snapshot).unwrap();
    assert!(Snapshotter { host: &host, spec: &spec("cp1") }.is_due().unwrap());
    host.free.set(15_500_000_000);
    (0..5).for_each(|_| drop(take(&host, 1).unwrap()));
    assert_eq!(kept(&host), ["original"]);
}

#[test]
fn keeping_the_data_needs_no_disk_space() {
    let (host, snapshot) = with_original_data();
    // The restored database of 1 GiB, and the reserve of 2%.
    host.free.set((1 << 30) + 2_000_000_000);
    restore(&host, &snapshot).unwrap();
    assert_eq!((kept(&host), list::all(&host).unwrap().len()), (vec!["original".to_owned()], 1));
}

#[test]
fn damaged_database_is_kept_with_its_log_and_does_not_block_the_restore() {
    let (host, snapshot) = with_original_data();
    write_data(&host, "damaged");
    let messages = messages_of_restore(&host, "cp1", &snapshot);
    assert!(messages.contains("warning: kept the replaced etcd data as cp1:"), "{messages}");
    assert!(previous_data::describe(&host).unwrap_err().cause.contains("is damaged"));
    write_data(&host, "between");
    restore(&host, &snapshot).unwrap();
    let damaged = replaced::snapshots(&host).unwrap().remove(0).directory;
    assert!(host.read(&damaged.join("etcd.db")).unwrap().unwrap().starts_with(b"damaged\n"));
    assert!(host.read(&damaged.join("wal/0.wal")).unwrap().is_some());
}

/// A failed write stands for a full or failing disk.
#[test]
fn failure_to_list_the_data_is_reported_and_the_next_snapshot_repairs_it() {
    let (first, snapshot) = with_original_data();
    let (spec, mut warned) = (spec("cp1"), 0);
    // The conversion precedes the start of etcd, and all later effects.
    for n in 1..=30 {
        let (host, mut messages) = (first.clone(), String::new());
        host.fail_at(n, Cut::Before);
        let restore = Restore { host: &host, spec: &spec, snapshot: &snapshot, keys: None, fenced: &[] };
        let result = restore.run(&mut |line| messages += line);
        if !messages.contains("run `kindling snapshot now --node cp1`") {
            continue;
        }
        warned += 1;
        assert!(result.is_ok() && kept(&host).is_empty(), "{n}: {result:?}");
        assert_eq!(undo_target(&host).as_deref(), Some("original"), "{n}");
        take(&host, 2).unwrap();
        assert_eq!(kept(&host), ["original"], "{n}");
    }
    assert!(warned >= 4, "{warned}");
}

#[test]
fn restore_that_is_interrupted_at_any_effect_and_repeated_keeps_the_original_data() {
    let (first, snapshot) = with_original_data();
    for (n, cut, finishes) in (1..).flat_map(|n| [(n, Cut::Before, false), (n, Cut::After, true)]) {
        let (host, why) = (first.clone(), format!("effect {n}, {cut:?}"));
        host.unsynced.set(Unsynced::Mixed);
        host.cut_power_at(n, cut);
        if restore(&host, &snapshot).is_ok() && !host.was_cut() {
            return assert!(n > 10);
        }
        host.boot();
        if finishes {
            finish(&host, &spec("cp1"), &mut |_| {}).unwrap_or_else(|error| panic!("{why}: {error}"));
        }
        let is_unfinished = host.text(RESTORING).is_some();
        restore(&host, &snapshot).unwrap_or_else(|error| panic!("{why}: {error}"));
        assert_eq!(kept(&host)[0], "original", "{why}");
        assert!(!is_unfinished || undo_target(&host).as_deref() == Some("original"), "{why}");
    }
}

#[test]
fn data_that_an_earlier_release_has_set_aside_becomes_a_snapshot() {
    for is_retry in [false, true] {
        let (host, snapshot) = with_original_data();
        host.put(ETCD_BEFORE, "");
        host.put(&format!("{ETCD_BEFORE}/snap/db"), "from 0.5.0\n");
        host.put(if is_retry { RESTORING } else { ETCD_BEFORE_REJOIN }, "");
        restore(&host, &snapshot).unwrap();
        assert_eq!(kept(&host), ["from 0.5.0", "original"]);
        assert_eq!(undo_target(&host).unwrap(), if is_retry { "from 0.5.0" } else { "original" });
        assert_eq!([ETCD_BEFORE, ETCD_BEFORE_REJOIN].map(|path| host.text(path)), [None, None]);
    }
}

#[test]
fn each_rejoin_keeps_the_data_but_only_that_of_a_restore_can_be_undone() {
    let (host, spec) = (machine("cp2"), spec("cp2"));
    assert_eq!(run(&spec, &host).state, State::Done);
    for (data, is_restore) in [("first", true), ("second", true), ("stale", false)] {
        write_data(&host, data);
        if is_restore {
            fence::set(&host, &spec).unwrap();
        }
        host.cluster.borrow_mut().members.truncate(1);
        rejoin::run(&host, &spec, PEER, &mut |_| {}).unwrap();
        assert_eq!(undo_target(&host).as_deref(), is_restore.then_some(data));
    }
    assert_eq!(kept(&host), ["first", "second", "stale"]);
}

#[test]
fn external_etcd_node_keeps_the_data_for_root() {
    let host = machine("etcd1");
    assert_eq!(run(&spec("etcd1"), &host).state, State::Done);
    host.cluster_is_up.set(false);
    host.put("/root/a.db", "a snapshot\n");
    for data in ["original", "between"] {
        write_data(&host, data);
        messages_of_restore(&host, "etcd1", Path::new("/root/a.db"));
    }
    assert_eq!(kept(&host), ["original", "between"]);
    assert!(
        host.log.take().iter().any(|line| line.starts_with(&format!("run chown -R root:root {REPLACED}/")))
    );
}

#[test]
fn operations_refuse_the_snapshot_of_another_cluster_unless_forced() {
    let (host, snapshot) = with_original_data();
    let record = format!("{}/record.json", snapshot.display());
    host.put(&record, &host.text(&record).unwrap().replace("\"test\"", "\"other\""));
    let source = |force| {
        let stored = snapshot.file_name().map(|name| name.display().to_string());
        SnapshotSource { stored, upload: Id::random().unwrap(), force }
    };
    let restore = |force| Operation::Restore { snapshot: source(force), fenced: Vec::new() };
    for operation in [restore(false), Operation::VerifySnapshot { snapshot: source(false) }] {
        assert!(outcome(&host, operation, false).contains("belongs to cluster other"));
    }
    assert_eq!(host.text(ETCD_MEMBER).as_deref(), Some("original"));
    assert_eq!(outcome(&host, restore(true), true), DONE);
}

fn outcome(host: &Fake, operation: Operation, dry_run: bool) -> String {
    host.put(ROLE_FILE, &crate::support::role_text("cp1"));
    let id = put_job(host, operation, dry_run);
    operations::run(host, &id).unwrap();
    host.text(&format!("{OPERATIONS}/{id}/outcome.json")).unwrap()
}

fn put_job(host: &Fake, operation: Operation, dry_run: bool) -> Id {
    let id = Id::random().unwrap();
    let job = store::Job { operator: "admin".into(), request: OperationRequest { operation, dry_run } };
    host.put(&format!("{OPERATIONS}/{id}/job.json"), &json!(job).to_string());
    id
}

fn prune(host: &Fake, flag: &str, dry_run: bool) {
    let [logs, snapshots, replaced] = ["--logs", "--snapshots", "--replaced"].map(|it| it == flag);
    assert_eq!(outcome(host, Operation::Prune { images: false, logs, snapshots, replaced }, dry_run), DONE);
}

#[test]
fn prune_removes_backups_and_audit_trails_only_with_their_flag() {
    let (host, _) = restored_twice();
    take(&host, 5).unwrap();
    let logs = ["/var/log/journal", AUDIT_LOGS, "/var/log/pods"];
    logs.iter().for_each(|directory| host.put(directory, ""));
    let after = |flag: &str| {
        let before = (list::all(&host).unwrap(), kept(&host));
        prune(&host, flag, true);
        assert_eq!((list::all(&host).unwrap(), kept(&host)), before, "a dry run of {flag}");
        host.log.take();
        prune(&host, flag, false);
        let log = host.log.take();
        let searched = logs.map(|it| log.iter().any(|line| line.starts_with(&format!("query find {it} "))));
        (searched, list::all(&host).unwrap().len(), kept(&host).len())
    };
    assert_eq!(after(""), ([false, false, true], 2, 2));
    assert_eq!(after("--logs"), ([true; 3], 2, 2));
    assert_eq!(after("--snapshots"), ([false; 3], 1, 2));
    host.put(RESTORING, "");
    assert_eq!(after("--replaced"), ([false; 3], 1, 1));
    assert_eq!(undo_target(&host).as_deref(), Some("between"));
    host.remove(RESTORING.as_ref()).unwrap();
    assert_eq!(after("--replaced"), ([false; 3], 1, 0));
    assert_eq!(undo_target(&host), None);
}

#[test]
fn prune_removes_an_abandoned_upload_but_not_one_that_is_being_verified() {
    let (host, [abandoned, verified]) = (control_plane(), [(); 2].map(|()| Id::random().unwrap()));
    [&abandoned, &verified].iter().for_each(|id| host.put(&format!("{UPLOADS}/{id}/etcd.db"), "a part"));
    let snapshot = SnapshotSource { stored: None, upload: verified.clone(), force: false };
    let running = put_job(&host, Operation::VerifySnapshot { snapshot }, false);
    host.run(&host::Command::new("systemctl", ["start", &store::unit_name(&running)])).unwrap();
    prune(&host, "--logs", false);
    assert_eq!(host.list(UPLOADS.as_ref()).unwrap(), [verified.to_string()]);
}

//! The findings about etcd snapshots that are old, missing or not copied.

use model::role::{S3, Snapshots};

use super::*;

#[test]
fn a_cluster_without_a_fresh_snapshot_is_told() {
    let taken = |answers: &mut Case, hours: i64| {
        let taken = Time(answers.now - Duration::hours(hours)).to_string();
        node(answers, "cp1").metadata.annotations.insert("kindling/snapshot".into(), taken);
    };
    assert_eq!(after(|a| taken(a, 26)), ["etcd: the latest snapshot is 26 h old (taken on cp1)"]);
    let mut fresh = answers();
    taken(&mut fresh, 3);
    assert!(
        evaluate(&fresh).notes.contains(&"the latest etcd snapshot is 3 h old (taken on cp1)".to_owned())
    );
    let old = after(|a| node(a, "cp1").metadata.creation_timestamp = Some(Time(a.now - Duration::days(2))));
    assert_eq!(old, ["etcd: no etcd member has taken a snapshot"]);
}

#[test]
fn old_control_plane_nodes_of_an_adopted_cluster_owe_no_snapshot() {
    let mut adopted = answers();
    adopted.cluster.adopted = true;
    let created = Time(adopted.now - Duration::days(2));
    let metadata = &mut node(&mut adopted, "cp1").metadata;
    metadata.creation_timestamp = Some(created);
    metadata.labels.retain(|key, _| !key.starts_with("kindling"));
    let status = evaluate(&adopted);
    assert!(status.findings.iter().all(|it| it.about != "etcd"));
    assert!(status.notes.iter().any(|it| it.ends_with("keep your own backups running")));
}

#[test]
fn a_bucket_that_gets_no_snapshots_is_told() {
    let word = |text: &str| text.to_owned();
    let (endpoint, access_key) = (word("https://s3.test"), word("who"));
    let s3 = S3 { endpoint, bucket: word("a"), region: word("b"), ca: None, access_key, secret_key: None };
    let settings = Snapshots { s3: Some(s3), ..Snapshots::default() };
    let with = |copied: Option<i64>| {
        after(|a| {
            a.cluster.snapshots = settings.clone();
            let now = a.now;
            let time = |hours| Time(now - Duration::hours(hours)).to_string();
            let annotations = &mut node(a, "cp1").metadata.annotations;
            annotations.insert("kindling/snapshot".into(), time(1));
            annotations.extend(copied.map(|hours| ("kindling/snapshot-copied".into(), time(hours))));
        })
    };
    assert!(with(Some(13)).is_empty());
    assert_eq!(with(Some(40)), ["etcd: no snapshot from the last 40 h has been copied to the S3 bucket"]);
    assert_eq!(with(None), ["etcd: no snapshot has been copied to the S3 bucket"]);
}

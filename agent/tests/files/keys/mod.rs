//! Whatever a cluster file accepts reaches the machines: each key leaves a trace in the plan of every supported version
//! of Kubernetes with every runtime, or is refused for it with the reason. A key without a row here fails.

mod features;
mod kubelet;
mod made;
pub mod networks;
mod registries;
mod samples;

use std::collections::BTreeSet;

use self::made::{Made, cluster_file, facts};
use self::samples::{BASE, EXTERNAL_ETCD, OF_SNAPSHOTS, WAITS, WITHOUT_TRACE, head, rows};
use crate::support::{dummies, forms};
use host::fake::Fake;
use model::role::types::NEWEST_MINOR_WITH_DOCKER;
use model::role::types::{RuntimeName, Secret};
use model::role::{NEWEST_MINOR, NodeSpec, OLDEST_KUBERNETES};
use model::status::ConsoleLine;
use model::text::input::Source;
use node::bootstrap::apply::apply;
use node::bootstrap::plan::plan;
use node::system::console::Observer;
use workstation::project::cluster_file::Cluster;
use workstation::project::secrets::Secrets;
use workstation::project::seeds;

const MINORS: std::ops::RangeInclusive<u32> = OLDEST_KUBERNETES.minor..=NEWEST_MINOR;

/// A runtime, and containerd's version.
pub type Runtime = (RuntimeName, (u32, u32));

const RUNTIMES: [Runtime; 7] = [
    (RuntimeName::Containerd, (1, 7)),
    (RuntimeName::Containerd, (2, 0)),
    (RuntimeName::Containerd, (2, 1)),
    (RuntimeName::Containerd, (2, 3)),
    (RuntimeName::Containerd, (2, 4)),
    (RuntimeName::Docker, (1, 7)),
    (RuntimeName::Crio, (1, 7)),
];

fn runtimes_of(minor: u32) -> impl Iterator<Item = Runtime> {
    RUNTIMES.into_iter().filter(move |it| it.0 != RuntimeName::Docker || minor <= NEWEST_MINOR_WITH_DOCKER)
}

#[test]
fn every_key_has_a_sample() {
    let known: BTreeSet<String> =
        workstation::reference::keys().into_iter().filter(|key| !key.table).map(|key| key.key).collect();
    let mut shown: BTreeSet<String> = WITHOUT_TRACE.iter().map(|(key, _)| (*key).to_owned()).collect();
    shown.extend(WAITS.into_iter().chain(OF_SNAPSHOTS).map(str::to_owned));
    shown.extend(rows(32, RUNTIMES[0]).iter().map(|row| row.key.to_owned()));
    shown.extend(features::keys().chain(networks::keys()));
    assert_eq!(shown, known);
}

#[test]
fn every_feature_reaches_a_new_node_of_every_version_and_runtime_or_is_refused() {
    for (minor, (runtime, containerd)) in
        MINORS.flat_map(|minor| runtimes_of(minor).map(move |it| (minor, it)))
    {
        let made = |edit: &str| {
            Made::new(&cluster_file(&[BASE, &head(minor, 1, runtime), edit]), "cp1", containerd)
                .map(Option::unwrap)
        };
        let base = made("").unwrap();
        for (edit, shown, _, path, text) in features::samples() {
            // kubeadm writes the files that the plan lacks.
            let has_text = |made: &Made| {
                made.files.get(path).unwrap_or(&made.files[model::paths::KUBEADM_FILE]).contains(text)
            };
            match made(&edit) {
                Ok(made) => assert!(has_text(&made) && !has_text(&base), "1.{minor}, {runtime:?}: {edit}"),
                Err(report) => assert!(
                    shown == "containerd" && runtime != RuntimeName::Containerd,
                    "1.{minor}: {report}"
                ),
            }
        }
    }
}

#[test]
fn every_key_reaches_the_machines_of_every_version_and_runtime_or_is_refused() {
    let mut wrong = Vec::new();
    let mut seen = 0;
    for minor in MINORS {
        for runtime in runtimes_of(minor) {
            let head = head(minor, 1, runtime.0);
            for row in rows(minor, runtime) {
                let what = format!("1.{minor}, {runtime:?}: {} on {}", row.key, row.node);
                let made = Made::new(&cluster_file(&[BASE, &head, &row.sample]), row.node, runtime.1);
                seen += 1;
                match (made, row.refused) {
                    (Err(said), Some(because)) if said.contains(because) => {}
                    (Err(said), _) => wrong.push(format!("{what}: refused: {said}")),
                    (Ok(_), Some(because)) => wrong.push(format!("{what}: not refused ({because})")),
                    (Ok(None), None) => wrong.push(format!("{what}: no such machine")),
                    (Ok(Some(made)), None) => {
                        let base =
                            Made::new(&cluster_file(&[BASE, &head, &row.without]), row.node, runtime.1);
                        let base = base.unwrap_or_else(|said| panic!("{what}: {said}"));
                        for (place, trace) in &row.traces {
                            if !made.text(*place).contains(trace.as_str()) {
                                wrong.push(format!(
                                    "{what}: {trace:?} is not in {place:?}:\n{}",
                                    made.text(*place)
                                ));
                            }
                            if base.as_ref().is_some_and(|base| base.text(*place).contains(trace.as_str())) {
                                wrong.push(format!("{what}: {trace:?} is in {place:?} without it, too"));
                            }
                        }
                    }
                }
            }
        }
    }
    assert!(seen > 2000, "only {seen} samples");
    assert!(wrong.is_empty(), "{} of {seen}:\n{}", wrong.len(), wrong[..wrong.len().min(12)].join("\n"));
}

/// A worker whose cluster never answers, and one whose Node never becomes Ready.
#[test]
fn a_machine_waits_as_long_as_its_deadlines_say() {
    struct Silent;
    impl Observer for Silent {
        fn on_line(&mut self, _: &ConsoleLine) {}
    }
    for (key, cluster_is_up, step) in [("cluster", false, "join"), ("ready", true, "ready")] {
        for seconds in [77, 777] {
            let deadline = format!("[deadlines]\n{key} = {seconds}");
            let text = cluster_file(&[BASE, &head(37, 1, RuntimeName::Containerd), &deadline]);
            let (cluster, _) = Cluster::parse(Source::new("cluster.toml", text)).expect("it is right");
            let role = seeds::role_file(&cluster, &dummies(), cluster.node("w1").expect("it is there"));
            let spec = NodeSpec::parse(Source::new("role.toml", role.to_toml())).expect("it is right").0;
            let host = Fake::new();
            host.put("/etc/kindling/role.toml", &role.to_toml());
            host.cluster_is_up.set(cluster_is_up);
            host.cluster.borrow_mut().lacks_network = true;
            let facts = facts(&spec, (1, 7));
            let status = apply(&spec, &facts, &plan(&spec, &facts), &host, &mut Silent);
            let failure = status.failure.expect("it waits in vain");
            assert_eq!(failure.step, step, "{key}: {failure:?}");
            assert!(failure.cause.contains(&format!("(waited {seconds} s)")), "{key}: {failure:?}");
        }
    }
}

#[test]
fn who_has_a_member_of_etcd_knows_what_to_keep_of_it() {
    let sample = "[snapshots]\nevery_hours = 6\nkeep = 9";
    let of = |etcd: &str, node: &str| {
        let text = cluster_file(&[BASE, &head(37, 1, RuntimeName::Containerd), etcd, sample]);
        let (cluster, _) = Cluster::parse(Source::new("cluster.toml", text)).expect("it is right");
        let role = seeds::role_file(&cluster, &dummies(), cluster.node(node).expect("it is there"));
        let spec = NodeSpec::parse(Source::new("role.toml", role.to_toml())).expect("it is right").0;
        (spec.snapshots.every_hours, spec.snapshots.keep)
    };
    assert_eq!([of("", "cp2"), of("", "w1")], [(6, 9), (12, 5)]);
    assert_eq!([of(EXTERNAL_ETCD, "etcd2"), of(EXTERNAL_ETCD, "cp2")], [(6, 9), (12, 5)]);
}

#[test]
fn who_has_a_member_of_etcd_knows_the_bucket_and_its_key_and_nobody_else_does() {
    let bucket = "[snapshots.s3]\nendpoint = \"https://s3.test:9000\"\nbucket = \"backups\"\nregion = \"there\"\naccess_key = \"who\"";
    let text = cluster_file(&[BASE, &head(37, 1, RuntimeName::Containerd), bucket]);
    let (cluster, _) = Cluster::parse(Source::new("cluster.toml", text.clone())).expect("it is right");
    let secrets = Secrets { s3_key: Some(Secret::new("marked-key")), ..dummies() };
    let role =
        |node| seeds::role_file(&cluster, &secrets, cluster.node(node).expect("it is there")).to_toml();
    let spec = NodeSpec::parse(Source::new("role.toml", role("cp2"))).expect("it is right").0;
    let known = spec.snapshots.s3.expect("it is told");
    let words = [&known.endpoint, &known.bucket, &known.region, &known.access_key].map(String::as_str);
    assert_eq!(words, ["https://s3.test:9000", "backups", "there", "who"]);
    assert_eq!(known.secret_key.expect("it is told").expose(), "marked-key");
    assert!(!role("w1").contains("marked-key") && !role("w1").contains("s3.test"));
    for (wrong, said) in [
        ("https://s3.test:9000", "http://s3.test"),
        ("https://s3.test:9000", "https://s3.test/backups"),
        ("\"backups\"", "\"Backups\""),
        ("access_key = \"who\"", "access_key = \"who\"\nsecret_key = \"marked-key\""),
    ] {
        let report = Cluster::parse(Source::new("cluster.toml", text.replace(wrong, said)));
        let report = report.expect_err(said).to_string();
        assert!(report.contains("snapshots.s3.") && !report.contains("marked-key"), "{report}");
    }
}

#[test]
fn the_folder_for_snapshots_is_one_that_their_service_may_write() {
    let parse = |folder: &str| {
        let key = format!("[snapshots]\nfolder = {folder:?}");
        let text = cluster_file(&[BASE, &head(37, 1, RuntimeName::Containerd), &key]);
        Cluster::parse(Source::new("cluster.toml", text))
    };
    assert!(parse("/var/mnt/share/etcd/").is_ok());
    for wrong in ["", "backup", "/var/mnt/", "/var/mnt2/a", "/var/mnt/../lib", "/var/mnt/a\nb"] {
        assert!(parse(wrong).expect_err(wrong).to_string().contains("snapshots.folder"), "{wrong}");
    }
}

/// A containerd that has no place for logins any more gets none in silence.
#[test]
fn a_login_that_containerd_would_not_read_is_refused() {
    let login = "[[registries]]\nhost = \"marked.test\"\nusername = \"marked-user\"";
    let file = |sample: &str| cluster_file(&[BASE, &head(37, 1, RuntimeName::Containerd), sample]);
    let said = Made::new(&file(login), "w1", (2, 7)).err().expect("it is refused");
    assert!(said.contains("does not support registry credentials in its configuration file"), "{said}");
    assert!(Made::new(&file(""), "w1", (2, 7)).is_ok());
    assert!(Made::new(&file(login), "lb1", (2, 7)).is_ok_and(|made| made.is_none()));
}

/// containerd shows what the kubelet brings to each host that it asks, mirrors too.
#[test]
fn with_containerd_the_kubelet_has_no_logins_to_give_away() {
    let login = "[[registries]]\nhost = \"docker.io\"\nmirrors = [\"https://mirror.test\"]\nusername = \"marked-user\"";
    for runtime in RUNTIMES.into_iter().filter(|(name, _)| *name == RuntimeName::Containerd) {
        let text = cluster_file(&[BASE, &head(37, 1, runtime.0), login]);
        let made = Made::new(&text, "w1", runtime.1).expect("it is right").expect("it is there");
        assert!(!made.files.contains_key("/var/lib/kubelet/config.json"), "{runtime:?}");
    }
}

/// What is printed of a plan leaves secret files out: each that has the password is one, however it writes it.
#[test]
fn a_file_with_a_password_is_secret() {
    let login = "[[registries]]\nhost = \"marked.test\"\nusername = \"marked-user\"";
    for runtime in RUNTIMES {
        let text = cluster_file(&[BASE, &head(37, 1, runtime.0), login]);
        let (cluster, _) = Cluster::parse(Source::new("cluster.toml", text)).expect("it is right");
        for password in ["pass\"word", "a'\"b\\c", "plain-word"] {
            let registries = [("marked.test".to_owned(), Secret::new(password))].into();
            let secrets = Secrets { registries, ..dummies() };
            let role = seeds::role_file(&cluster, &secrets, cluster.node("w1").expect("it is there"));
            let spec = NodeSpec::parse(Source::new("role.toml", role.to_toml())).expect("it is right").0;
            let plan = plan(&spec, &facts(&spec, runtime.1));
            let has = |content: &str| {
                forms(password)
                    .iter()
                    .chain(&forms(&format!("marked-user:{password}")))
                    .any(|form| content.contains(form))
            };
            let files: Vec<_> =
                plan.iter().flat_map(|step| step.files()).filter(|file| has(&file.content)).collect();
            assert!(!files.is_empty(), "{runtime:?}: no file has the login");
            assert!(files.iter().all(|file| file.secret), "{runtime:?}: {files:?}");
        }
    }
}

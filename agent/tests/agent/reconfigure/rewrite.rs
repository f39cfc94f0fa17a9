//! A rewrite of the Secrets needs the space of each Secret twice, and must not fill etcd.

use super::*;
use host::api::admin_client::AdminClient;
use host::api::etcd::Etcd;
use host::api::etcd::space::Databases;
use host::api::read::Reader;
use host::fake::FakeDatabase;
use node::api::inspect::health;
use node::system::encryption::rewrite;

const MIB: u64 = 1 << 20;
const MEMBERS: usize = 3;

/// A database with a quota of 500 MiB, in whose file Secrets use `data_mib`.
fn database(data_mib: u64, file_mib: u64) -> FakeDatabase {
    let secrets = vec![false; data_mib as usize];
    FakeDatabase { quota: 500 * MIB, bytes: file_mib * MIB, secret_bytes: MIB, secrets, ..Default::default() }
}

/// Returns a control plane node whose other etcd members respond too.
fn running() -> (Fake, NodeSpec) {
    let (host, spec) = (machine("cp1"), crate::support::spec("cp1"));
    run(&spec, &host);
    host.cluster_is_up.set(true);
    (host, spec)
}

/// Returns the result or the progress messages, and the database afterwards.
fn rewritten(database: FakeDatabase) -> (Result<String, StepError>, FakeDatabase) {
    let (host, spec) = running();
    host.database.replace(Some(database));
    let (client, mut messages) =
        (AdminClient::new(&host, &spec, spec.control_plane().unwrap()).unwrap(), String::new());
    let result = rewrite(&client, &spec, "secrets", &mut |text| {
        messages.extend(text.map(|it| format!("{it}\n")));
        Ok(())
    });
    (result.map(|()| messages), host.database.take().unwrap())
}

#[test]
fn rewrite_frees_only_as_much_space_as_it_needs() {
    for (data_mib, file_mib, compacts, max_defragmentations) in [
        (50, 50, false, 0),
        (250, 250, true, 1),
        (333, 333, true, 1),
        (470, 470, true, 1),
        (200, 499, true, 2),
    ] {
        let (result, after) = rewritten(database(data_mib, file_mib));
        let messages = result.unwrap();
        assert!(after.secrets.iter().all(|it| *it) && after.alarms == 0, "{data_mib}: {messages}");
        assert!(after.defragmentations <= max_defragmentations * MEMBERS, "{data_mib}: {messages}");
        assert!(messages.contains(&format!("rewriting Secret 1 of {data_mib}")), "{messages}");
        assert_eq!((after.compactions > 0, messages.contains("compacting etcd")), (compacts, compacts));
        // `kindling status` reports a database from 400 MiB on.
        assert!(after.bytes < 400 * MIB || after.bytes == data_mib * MIB, "{data_mib}: {messages}");
    }
}

#[test]
fn rewrite_clears_an_alarm_that_another_client_has_caused() {
    for before in [
        FakeDatabase { has_alarm: true, ..database(333, 500) },
        FakeDatabase { overflows_at: Some(7), ..database(333, 333) },
    ] {
        let (result, after) = rewritten(before);
        result.unwrap();
        assert!(after.secrets.iter().all(|it| *it) && !after.has_alarm);
    }
}

#[test]
fn rewrite_stops_before_it_fills_the_last_free_space() {
    let (result, after) = rewritten(database(495, 495));
    let error = result.unwrap_err();
    assert!(error.cause.contains("495 MiB of its 500 MiB quota"), "{error}");
    assert!(error.remedy.contains("kindling apply --direct NODE"));
    assert_eq!(after.alarms, 0);
}

#[test]
fn cleared_alarm_is_no_success_while_the_data_exceeds_the_quota() {
    let (host, spec) = running();
    host.database.replace(Some(FakeDatabase { has_alarm: true, ..database(510, 520) }));
    let etcd = Etcd::of_member(&host, &spec).unwrap();
    let databases = Databases::of(&etcd, spec.address()).unwrap();
    assert!(databases.reclaim(&mut |_| {}).unwrap_err().remedy.contains("raise `quota-backend-bytes`"));
    host.database.borrow_mut().as_mut().unwrap().quota = 600 * MIB;
    databases.reclaim(&mut |_| {}).unwrap();
    assert!(!host.database.take().unwrap().has_alarm);
}

#[test]
fn node_status_reports_an_alarm_until_its_remedy_has_run() {
    let (host, spec) = running();
    host.database.replace(Some(FakeDatabase { has_alarm: true, ..database(333, 500) }));
    let faults = || health::check(&host, &Ok(spec.clone())).faults;
    let alarm = || faults().into_iter().find(|it| it.cause.contains("NOSPACE"));
    assert!(alarm().unwrap().remedy.contains("kindling etcd defrag"));
    let etcd = Etcd::of_member(&host, &spec).unwrap();
    Databases::of(&etcd, spec.address()).unwrap().reclaim(&mut |_| {}).unwrap();
    assert!(alarm().is_none());
}

#[test]
fn custom_resource_is_found_in_a_version_that_its_group_does_not_prefer() {
    let (host, spec) = running();
    let answers = [
        ("/apis/a.org", serde_json::json!({ "versions": [{ "version": "v1" }, { "version": "v1beta1" }] })),
        ("/apis/a.org/v1", serde_json::json!({ "resources": [{ "name": "gadgets" }] })),
        ("/apis/a.org/v1beta1", serde_json::json!({ "resources": [{ "name": "widgets" }] })),
    ];
    host.cluster.borrow_mut().answers.extend(answers.map(|(path, answer)| (path.into(), answer)));
    let client = AdminClient::new(&host, &spec, spec.control_plane().unwrap()).unwrap();
    assert_eq!(client.group_path("a.org", "widgets").unwrap(), "/apis/a.org/v1beta1");
    assert!(client.group_path("a.org", "others").is_err());
}

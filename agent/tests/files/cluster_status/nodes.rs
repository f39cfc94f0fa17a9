//! The findings that follow from the nodes' reports, and from queries that have failed.

use model::health::{Backups, Etcd, Facts, FileSystem, Server, Space};
use model::node_api::views::{Fault, FaultKind};
use workstation::health::{ApiFailure, Gap, Part};

use super::*;

const HOUR: u64 = 3600;

pub fn report<'a>(case: &'a mut Case, node: &str) -> &'a mut NodeStatus {
    case.observed.reports.get_mut(node).and_then(|it| it.as_mut().ok()).expect("a report")
}

pub fn facts<'a>(case: &'a mut Case, node: &str) -> &'a mut Facts {
    report(case, node).facts.get_or_insert_default()
}

pub fn fault(kind: FaultKind, name: &str) -> Fault {
    Fault { kind, name: name.into(), cause: "it fails".into(), remedy: "repair it".into() }
}

fn add_nodes(case: &mut Case, more: &[(&str, &str)]) {
    case.cluster = cluster(more);
    case.observed.reports.extend(more.iter().map(|(name, _)| (name.to_string(), Ok(healthy_report()))));
}

fn with_balancers(case: &mut Case) {
    add_nodes(case, &[("ha1", "load-balancer"), ("ha2", "load-balancer")]);
}

fn with_external_etcd(case: &mut Case) {
    add_nodes(case, &[("e1", "etcd"), ("e2", "etcd"), ("e3", "etcd")]);
    let text = "etcd:\n  external: {}\nkubernetesVersion: v1.37.2\n";
    case.kubeadm.as_mut().expect("it was recorded").data.insert("ClusterConfiguration".into(), text.into());
}

fn silence_all(case: &mut Case, reason: Cause) {
    ["cp1", "w1", "w2"].into_iter().for_each(|node| silence(case, node, reason));
}

#[test]
fn silent_node_is_a_finding_if_another_one_responds() {
    check(&[
        ("two load balancers", with_balancers, &[], &[]),
        (
            "one is off",
            |it| {
                with_balancers(it);
                silence(it, "ha2", Cause::Unreachable)
            },
            &["node-unreachable@ha2"],
            &["power the node on"],
        ),
        (
            "one is starting",
            |it| {
                with_balancers(it);
                report(it, "ha2").agent = Some(State::Running)
            },
            &["node-starting@ha2"],
            &[],
        ),
        (
            "a worker has just lost power",
            |it| {
                silence(it, "w1", Cause::Unreachable);
                it.reached[1].error = Some("timed out".into())
            },
            &["node-unreachable@w1"],
            &[],
        ),
        ("and later is not Ready", power_off, &["node-not-ready@w2"], &[]),
        (
            "a worker was never booted",
            |it| {
                add_nodes(it, &[("w3", "worker")]);
                silence(it, "w3", Cause::Unreachable)
            },
            &["node-not-registered@w3"],
            &[],
        ),
        (
            "an external etcd member is off",
            |it| {
                with_external_etcd(it);
                silence(it, "e2", Cause::Unreachable);
                it.external_etcd = ["e1", "e2"]
                    .map(|name| Probe { name: name.into(), error: (name == "e2").then(|| "refused".into()) })
                    .into();
            },
            &["etcd-unreachable@e2"],
            &[],
        ),
        (
            "a node refuses the credential",
            |it| silence(it, "w1", Cause::Denied),
            &["not-observed@w1"],
            &["check w1"],
        ),
        (
            "no route to any node",
            |it| silence_all(it, Cause::Unreachable),
            &[],
            &["reaches the node API of no node"],
        ),
        ("all refuse the credential", |it| silence_all(it, Cause::Denied), &["not-observed"], &[]),
        ("no credential", |it| it.observed.reports.clear(), &[], &["the nodes were not queried"]),
        ("a node was not selected", |it| drop(it.observed.reports.remove("w1")), &[], &[]),
        (
            "the old machines of an adopted cluster",
            |it| {
                with_balancers(it);
                it.cluster.adopted = true;
                node(it, "w1").metadata.labels.clear();
                ["w1", "ha1", "w2"].into_iter().for_each(|name| silence(it, name, Cause::Unreachable));
            },
            &["node-unreachable@w2"],
            &[],
        ),
        ("two VIP owners", |it| report(it, "w1").owns_vip = true, &["vip-conflict"], &["cp1, w1"]),
    ]);
}

fn without_dns_server(case: &mut Case, has_responded: bool) {
    for node in ["cp1", "w1"] {
        facts(case, node).dns_servers =
            vec![Server { address: "10.0.0.2".into(), responds: false, has_responded }];
        let NodeStatus { faults, warnings, .. } = report(case, node);
        (if has_responded { faults } else { warnings }).push(fault(FaultKind::DnsServer, "10.0.0.2"));
    }
}

fn with_disk_pressure(case: &mut Case, free_bytes: u64) {
    let conditions = node(case, "w1").status.conditions.iter_mut();
    conditions.filter(|it| it.kind == "DiskPressure").for_each(|it| it.status = of(json!("True")));
    let space = Some(Space { bytes: 100, free_bytes, ..Space::default() });
    facts(case, "w1").file_systems =
        vec![FileSystem { mount: "/var".into(), mounted: true, space, ..FileSystem::default() }];
}

#[test]
fn each_fault_of_a_node_has_its_reason() {
    const DEAD: &[&str] = &["dns-server-unreachable@cp1", "dns-server-unreachable@w1"];
    check(&[
        (
            "one fault of each kind",
            |it| {
                use FaultKind::*;
                report(it, "w1").faults = [DiskFull, DiskUnavailable, RestartLoop, TimeServer, Backup, Disk]
                    .map(|kind| fault(kind, "x"))
                    .into();
            },
            &[
                "disk-full@w1",
                "disk-unavailable@w1",
                "restart-loop@w1",
                "time-server-unreachable@w1",
                "backup-failing@w1",
                "node-fault@w1",
            ],
            &[],
        ),
        (
            "a warning",
            |it| report(it, "w1").warnings = vec![fault(FaultKind::Step, "x")],
            &[],
            &["note: w1: step x: it fails; repair it"],
        ),
        (
            "the DNS server has died",
            |it| without_dns_server(it, true),
            DEAD,
            &["cluster DNS: external names fail"],
        ),
        (
            "it has never responded",
            |it| without_dns_server(it, false),
            DEAD,
            &["cluster DNS: external names fail"],
        ),
        (
            "a local cluster has none",
            |it| {
                without_dns_server(it, false);
                it.observed.route.is_local = true
            },
            &[],
            &["this local cluster has no DNS server 10.0.0.2\n"],
        ),
        (
            "a local cluster had one",
            |it| {
                without_dns_server(it, true);
                it.observed.route.is_local = true
            },
            DEAD,
            &[],
        ),
        (
            "the second server responds",
            |it| {
                without_dns_server(it, true);
                ["cp1", "w1"].into_iter().for_each(|node| {
                    facts(it, node).dns_servers.push(Server { responds: true, ..Server::default() })
                });
            },
            DEAD,
            &["cluster DNS: ok"],
        ),
        (
            "/var is nearly full",
            |it| with_disk_pressure(it, 5),
            &["node-pressure@w1"],
            &["kindling node disk w1 --usage"],
        ),
        (
            "an eviction has freed it",
            |it| with_disk_pressure(it, 65),
            &["node-pressure@w1"],
            &["65% of /var is free again"],
        ),
        (
            "a kubelet's certificate",
            |it| {
                facts(it, "w2").kubelet_certificate_expiry =
                    Some((it.now + Duration::days(3)).unix_timestamp().unsigned_abs())
            },
            &["certificate-expires-soon@w2"],
            &[],
        ),
    ]);
}

fn with_database(case: &mut Case, gib: u64, quota_gib: u64) {
    facts(case, "cp1").etcd =
        Some(Etcd { bytes: gib << 30, quota_bytes: Some(quota_gib << 30), ..Etcd::default() });
}

/// The ages are in hours.
fn with_snapshot<'a>(case: &'a mut Case, node: &str, taken: u64, copied: Option<u64>) -> &'a mut Backups {
    let (now, time) = (1000 * HOUR, |age: u64| (1000 - age) * HOUR);
    report(case, node).clock = now;
    let (taken, has_destination, copied) = (Some(time(taken)), copied.is_some(), copied.map(time));
    facts(case, node).backups.insert(Backups {
        interval_secs: 12 * HOUR,
        taken,
        has_destination,
        copied,
        ..Backups::default()
    })
}

#[test]
fn quota_and_snapshots_are_judged_by_what_the_members_report() {
    check(&[
        ("a raised quota", |it| with_database(it, 7, 16), &[], &["7168 MiB of its 16384 MiB"]),
        ("a lowered quota", |it| with_database(it, 1, 1), &["etcd-near-quota"], &[]),
        (
            "a restore has reverted the annotation",
            |it| {
                let old = Time(it.now - Duration::days(9)).to_string();
                node(it, "cp1").metadata.annotations.insert("kindling/snapshot".into(), old);
                with_snapshot(it, "cp1", 2, None);
            },
            &[],
            &["2 h old"],
        ),
        (
            "external and overdue",
            |it| {
                with_external_etcd(it);
                with_snapshot(it, "e2", 900, None);
            },
            &["snapshot-overdue"],
            &["logs e2"],
        ),
        (
            "one member suffices",
            |it| {
                with_external_etcd(it);
                with_snapshot(it, "e1", 900, None);
                with_snapshot(it, "e2", 1, None);
            },
            &[],
            &[],
        ),
        (
            "external and not copied",
            |it| {
                with_external_etcd(it);
                with_snapshot(it, "e1", 1, Some(40));
            },
            &["snapshot-not-copied"],
            &[],
        ),
        ("a new destination", |it| with_snapshot(it, "cp1", 1, None).has_destination = true, &[], &[]),
        (
            "external members of release 0.5.0 without a snapshot",
            |it| {
                with_external_etcd(it);
                it.observed.snapshots.insert("e1".into(), Ok(Vec::new()));
                node(it, "cp1").metadata.creation_timestamp = Some(Time(it.now - Duration::days(100)));
            },
            &["no-snapshot"],
            &[],
        ),
        ("external and out of reach", with_external_etcd, &[], &["the etcd snapshots were not checked"]),
    ]);
}

fn with_gap(case: &mut Case, part: Part, is_forbidden: bool) {
    case.gaps.insert(part, Gap { cause: "HTTP 500".into(), is_forbidden });
}

#[test]
fn failed_query_is_a_finding_and_a_forbidden_one_is_a_note() {
    check(&[
        (
            "the Leases",
            |it| with_gap(it, Part::Leases, false),
            &["not-observed"],
            &["cannot check the Nodes' Leases: HTTP 500"],
        ),
        (
            "a viewer",
            |it| [Part::PodNetwork, Part::Tokens].into_iter().for_each(|part| with_gap(it, part, true)),
            &[],
            &["lacks the permission: the pod network, the bootstrap tokens"],
        ),
        (
            "a ledger",
            |it| {
                let error = NodeError::failed(&it.cluster.nodes[0], "damaged", "repair it");
                it.observed.ledgers.insert("cp1".into(), Err(error));
            },
            &["not-observed@cp1"],
            &[],
        ),
        (
            "the API is down",
            |it| {
                it.observed.api = Some(Err(ApiFailure::default()));
                report(it, "cp1").faults = vec![fault(FaultKind::Etcd, "etcd")];
                silence(it, "w2", Cause::Unreachable);
            },
            &["api-unavailable", "node-fault@cp1", "node-unreachable@w2"],
            &[],
        ),
        ("no kubeconfig", |it| it.observed.api = None, &[], &[]),
    ]);
    let mut forbidden = answers();
    forbidden.observed.api = Some(Err(ApiFailure { status: Some(403), ..ApiFailure::default() }));
    let remedy = &evaluate(&forbidden).findings[0].remedy;
    assert!(remedy.contains("lacks this permission") && !remedy.contains("revoked"), "{remedy}");
}

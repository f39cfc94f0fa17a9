//! Each operation fails for a finding that it has caused, lists earlier findings, and accepts no outdated evidence.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use serde_json::{Value, from_value, json};

use super::{Site, kubernetes};
use host::server::Response;
use model::config::change::{Change, Class};
use model::health::{Etcd, Facts, FileSystem, Server, Space, Unit, diagnose};
use model::node_api::views::NodeStatus;
use workstation::rotation::tokens::outdated_pods;

const ALL: [&str; 8] = ["master1", "master2", "master3", "node1", "node2", "node3", "ha1", "ha2"];

/// Sets the nodes' state. The second argument of `state` counts the node's reports since its first operation, from 1.
fn stage(site: &Site, state: impl Fn(&str, usize, &mut NodeStatus, &mut Facts) + Send + 'static) {
    site.take_performed();
    let mut reports = std::collections::BTreeMap::<String, usize>::new();
    site.script.lock().unwrap().adjust = Some(Box::new(move |node, performed, status| {
        let count = reports.entry(node.to_owned()).or_default();
        *count += usize::from(performed.iter().any(|it| it.starts_with(&format!("{node} "))));
        let mut facts = Facts { joined: true, ..Facts::default() };
        (status.boot_id, status.uptime_secs) = ("first".into(), 9000);
        state(node, *count, status, &mut facts);
        status.faults = diagnose(&facts, &|_| String::new()).faults;
        status.facts = Some(facts);
    }));
}

fn unit(name: &str, invocation: &str) -> Unit {
    let (name, invocation_id, state, detail) =
        (name.into(), invocation.into(), "active".into(), "running".into());
    Unit {
        name,
        invocation_id,
        state,
        detail,
        enabled: true,
        required: true,
        age_secs: 60,
        ..Unit::default()
    }
}

fn fill_disk(facts: &mut Facts) {
    let space = Some(Space { bytes: 1 << 30, ..Space::default() });
    facts.file_systems.push(FileSystem {
        mount: "/var/mnt/data".into(),
        mounted: true,
        read_only: false,
        space,
    });
}

fn raise_alarm(facts: &mut Facts) {
    facts.etcd = Some(Etcd { has_quorum: true, alarms: vec!["NOSPACE".into()], ..Etcd::default() });
}

/// Returns the JSON values that a command prints.
#[track_caller]
fn run(site: &Site, line: &str, code: i32) -> Vec<Value> {
    let output = site.expect(&format!("{line} --json"), code, "");
    serde_json::Deserializer::from_str(&output).into_iter().map(Result::unwrap).collect()
}

fn lists(output: &Value, list: &str, reason: &str) -> bool {
    output["verdict"][list].as_array().unwrap().iter().any(|it| it["reason"] == reason)
}

/// A cluster whose commands use only the node API.
fn without_kubeconfig() -> Option<Site> {
    let site = Site::with_nodes(&ALL)?;
    std::fs::remove_file(site.directory.path("seeds/admin.conf")).unwrap();
    Some(site)
}

#[test]
fn restart_waits_for_each_new_invocation_and_lists_an_earlier_finding() {
    let Some(site) = without_kubeconfig() else { return };
    for command in ["node restart kubelet", "node update-kubelet"] {
        let restarted = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&restarted);
        stage(&site, move |node, reports, _, facts| {
            fill_disk(facts);
            facts.units.push(unit("kubelet.service", if reports < 2 { "old" } else { "new" }));
            seen.lock().unwrap().extend((1..=2).contains(&reports).then(|| node.to_owned()));
        });
        let [output] = &run(&site, &format!("{command} node1 node2"), 0)[..] else {
            panic!("several documents")
        };
        assert_eq!(*restarted.lock().unwrap(), ["node1", "node1", "node2", "node2"]);
        assert!(output["verdict"]["done"] == true && lists(output, "earlier", "disk-full"), "{output}");
        assert_eq!(output["nodes"][1]["result"]["dry_run"], false);
    }
}

#[test]
fn restart_fails_if_the_kubelet_crashes_again_and_a_dry_run_does_not_wait() {
    let Some(site) = without_kubeconfig() else { return };
    stage(&site, |_, reports, _, facts| {
        let kubelet = unit("kubelet.service", &format!("run {reports}"));
        facts.units.push(Unit { age_secs: 1, restarts: 9, recent_restarts: vec![1, 11, 21], ..kubelet });
    });
    assert!(run(&site, "node restart kubelet node1 --dry-run", 0)[0]["verdict"].is_null());
    let output = &run(&site, "node restart kubelet node1 node2", 1)[0];
    assert!(output["nodes"][0]["error"]["cause"].as_str().unwrap().contains("kubelet"), "{output}");
    assert!(output["verdict"]["done"] == false && output["nodes"][1]["error"]["reason"] == "skipped");
    assert_eq!(site.take_performed(), ["node1 restart"]);
}

#[test]
fn direct_reboot_needs_a_new_boot_and_fails_only_for_what_it_has_caused() {
    let Some(site) = without_kubeconfig() else { return };
    let reboot = "reboot --direct master1 master2 --no-drain --yes --health-timeout 1s";
    stage(&site, |_, _, _, _| {});
    site.expect(reboot, 1, "master1: the node has not rebooted");
    stage(&site, |_, reports, status, facts| {
        if reports > 0 {
            status.boot_id = "second".into();
            fill_disk(facts);
        }
    });
    assert!(lists(&run(&site, reboot, 1)[0], "caused", "disk-full"));
    assert_eq!(site.take_performed(), ["master1 reboot"]);
    stage(&site, |_, reports, status, facts| {
        raise_alarm(facts);
        status.boot_id = (reports > 1).to_string();
    });
    site.expect("reboot master1 --direct --no-drain --yes", 0, "NOSPACE");
}

#[test]
fn only_a_fault_of_its_proxy_keeps_a_load_balancer_from_replacing_another() {
    let Some(site) = Site::with_nodes(&["ha1", "ha2"]) else { return };
    for (proxy, code, text) in [("active", 0, "nothing was changed"), ("failed", 1, "the only load-balancer")]
    {
        stage(&site, move |node, _, _, facts| {
            if node == "ha2" {
                fill_disk(facts);
                facts.dns_servers.push(Server {
                    address: "10.0.0.53".into(),
                    responds: false,
                    has_responded: true,
                });
                facts.units.push(Unit { state: proxy.into(), ..unit("haproxy.service", "1") });
            }
        });
        site.expect("reboot ha1 --direct --dry-run", code, text);
    }
}

#[test]
fn repairs_wait_until_the_fault_that_they_repair_has_cleared() {
    let Some(site) = without_kubeconfig() else { return };
    for command in ["etcd defrag", "node rejoin master2 --yes"] {
        let polls = Arc::new(AtomicUsize::new(0));
        let seen = Arc::clone(&polls);
        stage(&site, move |_, reports, _, facts| {
            if seen.fetch_max(reports, Relaxed).max(reports) < 3 {
                raise_alarm(facts);
            }
        });
        assert_eq!(run(&site, command, 0)[0]["verdict"]["done"], true);
        assert!(polls.load(Relaxed) >= 3, "{command}");
    }
}

#[test]
fn repeated_restore_waits_for_what_the_interrupted_attempt_has_disrupted() {
    let Some(site) = without_kubeconfig() else { return };
    site.directory.write("a.db", "a snapshot");
    for is_fenced in [false, true] {
        stage(&site, move |node, reports, status, facts| {
            status.fenced = is_fenced && node == "master3" && reports == 0;
            if node == "master1" && reports < 8 {
                facts.units.push(Unit { state: "failed".into(), ..unit("chrony.service", "old") });
            }
        });
        let output = &run(&site, "restore a.db --yes", 0)[0];
        assert_eq!(lists(output, "earlier", "node-fault"), !is_fenced, "{output}");
    }
}

#[test]
fn direct_change_fails_only_for_what_it_has_caused() {
    let Some(site) = without_kubeconfig() else { return };
    site.script.lock().unwrap().changes = vec![Change::drift("/etc/hosts", Class::Reload, Vec::new())];
    site.script.lock().unwrap().reboots_at_once = true;
    for (full_from, code, state, list) in [(0, 0, "done", "earlier"), (1, 1, "stopped", "caused")] {
        stage(&site, move |_, reports, _, facts| {
            if reports >= full_from {
                fill_disk(facts);
            }
        });
        let last = run(&site, "apply --direct node1 --yes --health-timeout 1s", code).pop().unwrap();
        assert!(last["state"] == state && lists(&last, list, "disk-full"), "{last}");
    }
}

/// Serves a cluster whose coordinator finishes each rollout at once, and changes flannel. Returns the number of requests for
/// the DaemonSets after which the controller has seen that change.
fn serve_rollouts(site: &Site) -> Arc<AtomicUsize> {
    let (stored, delay) = (Mutex::new((None::<Value>, 1)), Arc::new(AtomicUsize::new(0)));
    let left = Arc::clone(&delay);
    kubernetes::serve_with(
        &site.cluster,
        &site.secrets.ca,
        |_| true,
        move |request| {
            let (path, (rollout, generation)) =
                (request.path.split('?').next()?, &mut *stored.lock().unwrap());
            let body = match request.method.as_str() {
                "POST" | "PUT" if path.contains("/configmaps") => {
                    let mut body: Value = serde_json::from_slice(&request.body).unwrap();
                    (body["data"]["phase"], body["metadata"]["uid"]) = ("\"done\"".into(), "1".into());
                    body["metadata"]["resourceVersion"] = "1".into();
                    (*rollout, *generation) = (Some(body), *generation + 1);
                    json!({})
                }
                _ if path.ends_with("/configmaps/kindling-upgrade") => rollout.clone()?,
                _ if path.contains("/configmaps/") => return None,
                _ if path.ends_with("/daemonsets") => {
                    let is_behind = rollout.is_some()
                        && left.try_update(Relaxed, Relaxed, |it| it.checked_sub(1)).is_ok();
                    let metadata = json!({ "name": "kube-flannel-ds", "namespace": "kube-flannel", "uid": "1", "generation": generation });
                    let status = json!({ "observedGeneration": *generation - usize::from(is_behind) });
                    json!({ "items": [{ "metadata": metadata, "status": status }] })
                }
                _ => json!({ "items": [] }),
            };
            Some(Response::ok(body.to_string()))
        },
    );
    delay
}

#[test]
fn apply_is_done_only_when_the_addons_have_rolled_out() {
    let Some(site) = Site::with_nodes(&ALL) else { return };
    let delay = serve_rollouts(&site);
    site.script.lock().unwrap().changes = vec![Change::drift("/etc/hosts", Class::Reload, Vec::new())];
    stage(&site, |_, _, _, facts| fill_disk(facts));
    delay.store(2, Relaxed);
    let lines = run(&site, "apply --yes", 0);
    let [done] = &Vec::from_iter(lines.iter().filter(|it| it["state"] == "done"))[..] else {
        panic!("{lines:?}")
    };
    assert!(lists(done, "earlier", "disk-full") && done["work"] == "apply" && Some(*done) == lines.last());
    assert_eq!(delay.load(Relaxed), 0);

    delay.store(usize::MAX, Relaxed);
    let [.., status, last] = &run(&site, "apply --yes --health-timeout 1s", 1)[..] else {
        panic!("no result")
    };
    assert_eq!(status["verdict"]["unmet"][0]["about"], "DaemonSet kube-flannel/kube-flannel-ds");
    assert_eq!(last["state"], "failed");
}

#[test]
fn rolling_reboot_ends_in_a_verdict_and_a_later_watch_lists_its_findings_as_earlier() {
    let Some(site) = Site::with_nodes(&ALL) else { return };
    serve_rollouts(&site);
    let reboot = "reboot node1 --yes --health-timeout 1s";
    stage(&site, |_, _, _, _| {});
    site.expect(reboot, 1, "node1: the node has not rebooted");
    // The first report is the one from before the rollout.
    let reports = AtomicUsize::new(0);
    stage(&site, move |node, _, status, facts| {
        if node == "node1" && reports.fetch_add(1, Relaxed) > 0 {
            status.boot_id = "second".into();
            fill_disk(facts);
        }
    });
    let output = site.expect(reboot, 1, "new findings:");
    assert!(output.contains("/var/mnt/data") && !output.lines().any(|it| it == "done"), "{output}");
    assert!(lists(&run(&site, "rollout watch", 0)[0], "earlier", "disk-full"));
}

#[test]
fn rotation_names_the_running_pods_whose_token_is_outdated_or_unknown() {
    let Some(site) = Site::with_nodes(&["node1"]) else { return };
    let pod = |name: &str, node: &str, state: &str| {
        let status = json!({ "containerStatuses": [{ "name": "a", "ready": true, "state": { state: {} } }] });
        let metadata = json!({ "name": name, "namespace": "shop", "uid": name });
        from_value(json!({ "metadata": metadata, "spec": { "nodeName": node }, "status": status })).unwrap()
    };
    let mut pods =
        vec![pod("old", "node1", "running"), pod("new", "node1", "running"), pod("over", "node1", "waiting")];
    site.script.lock().unwrap().pod_tokens =
        from_value(json!({ "a": ["old", "over"], "b": ["new"] })).unwrap();
    let (fleet, keys) = (site.fleet("seeds/admin.pem"), ["b".to_owned()].into());
    assert_eq!(outdated_pods(&fleet, &fleet.all(), &pods, &keys), ["shop/old on node1"]);
    pods[0] = pod("old", "node2", "running");
    assert!(outdated_pods(&fleet, &fleet.all(), &pods, &keys)[0].starts_with("perhaps those of node2"));
}

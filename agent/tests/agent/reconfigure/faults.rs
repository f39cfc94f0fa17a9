//! A node ends with either the whole change or none of it, whichever effect of the change is interrupted.

use super::*;
use host::fake::{Cut, Unsynced};
use model::paths::{HOSTS, KUBEADM_PREVIEW_CACHE, unit};
use node::system::config::trial::Verdict;

/// Together, the three changes have every kind of effect.
const RESTARTS: &str = r#"
cert_sans = ["new.test"]
etcd_args.log-level = "warn"
scheduler_args.v = "2"
endpoint.proxy = "nginx"
vrrp.advert_ms = 500
registries = [{ host = "r.test", username = "robot" }]
network = { dns = ["10.0.0.53"], ntp = ["ntp.test"], timezone = "Asia/Shanghai" }
nodes.cp1.kubelet.maxPods = 77
"#;
const REBOOT: &str = "network.mtu = 1400\nregistries = []\nkubelet.maxPods = 77";
const ETCD_SERVICE: &str = "etcd_args.log-level = 'warn'";

/// Interrupts `work` at each of its effects in each way, lets the node recover, and calls `check`. Returns the number
/// of effects.
fn interrupt_each_effect(
    start: &Running,
    work: &dyn Fn(&Running) -> Result<(), StepError>,
    check: &dyn Fn(&Running, &str),
) -> usize {
    let undisturbed = start.clone();
    work(&undisturbed).unwrap();
    let effects = undisturbed.host.effects() - start.host.effects();
    for at in crate::sweep::points(effects).take_while(|at| *at <= effects) {
        for (cut, by_power) in
            [(Cut::Before, true), (Cut::Half, true), (Cut::After, true), (Cut::Before, false)]
        {
            let node = start.clone();
            node.host.unsynced.set(Unsynced::Lost);
            if by_power {
                node.host.cut_power_at(at, cut)
            } else {
                node.host.fail_at(at, cut)
            }
            let result = work(&node);
            assert_eq!(node.host.was_cut(), by_power);
            // Unless the node reboots, systemd restarts the failed service.
            if by_power || (result.is_ok() && node.trial().is_some_and(|trial| trial.is_open())) {
                node.boot();
            }
            node.finish(false);
            check(&node, &format!("effect {at} of {effects}, {cut:?}, power cut: {by_power}"));
        }
    }
    effects
}

/// Covers the trial up to its commit or its revert, including the part after each reboot.
fn assert_all_or_nothing(start: &Running, edit: &str, confirms: bool, min_effects: usize) {
    let (staged, changed) = (start.staged(edit), start.clone());
    changed.apply(edit);
    let (before, after) = (start.state(), changed.state());
    let check = |node: &Running, context: &str| {
        let is_committed = node.trial().is_some_and(|trial| trial.phase == Phase::Committed);
        assert!(confirms || !is_committed, "{context}");
        node.assert_state(if is_committed { &after } else { &before }, context);
    };
    let first = |node: &Running| node.request(&staged).and_then(|()| node.run_service(confirms));
    let after_boot = |node: &Running| recover_at_boot(&node.host).and_then(|()| node.run_service(confirms));
    let node = start.clone();
    // Without the cached result, the faults also hit the dry run of kubeadm and the write to its cache.
    node::system::files::remove(&node.host, KUBEADM_PREVIEW_CACHE).unwrap();
    let mut effects = interrupt_each_effect(&node, &first, &check);
    first(&node).unwrap();
    while node.trial().unwrap().is_open() {
        node.host.boot();
        effects += interrupt_each_effect(&node, &after_boot, &check);
        after_boot(&node).unwrap();
    }
    node.assert_state(if confirms { &after } else { &before }, "without a fault");
    assert!(effects >= min_effects, "only {effects} effects");
}

#[test]
fn power_cut_at_every_effect_of_restarts() {
    Running::new("cp1", "").inspect(|node| assert_all_or_nothing(node, RESTARTS, true, 50));
}

#[test]
fn power_cut_at_every_effect_of_a_revert() {
    Running::new("cp1", "").inspect(|node| assert_all_or_nothing(node, RESTARTS, false, 80));
}

#[test]
fn power_cut_at_every_effect_of_a_reboot_and_its_revert() {
    let Some(node) = Running::new("w1", "registries = [{ host = 'old.test', insecure = true }]") else {
        return;
    };
    [true, false].into_iter().for_each(|confirms| assert_all_or_nothing(&node, REBOOT, confirms, 30));
}

#[test]
fn power_cut_at_every_effect_on_an_external_etcd_node() {
    let Some(node) = Running::new("etcd1", EXTERNAL_ETCD) else { return };
    [true, false].into_iter().for_each(|confirms| assert_all_or_nothing(&node, ETCD_SERVICE, confirms, 15));
}

#[test]
fn unconfirmed_change_is_reverted_in_the_running_services() {
    let Some(node) = Running::new("cp1", "") else { return };
    let running = || {
        [unit::KEEPALIVED, unit::HAPROXY, unit::NGINX]
            .map(|unit| node.host.configurations(unit).map(|[_, now]| now))
    };
    let before = running();
    node.request(&node.staged(RESTARTS)).unwrap();
    assert!(
        trial::decide(&node.host, "a", Verdict::Confirmed).is_err(),
        "a confirmation must follow the health checks"
    );
    assert!(trial::stage(&node.host, &node.staged("")).is_err(), "a trial excludes another one");
    assert_eq!(node.finish(false).unwrap().message, "no confirmation arrived within 120 s");
    assert!(running() == before);
    assert!(trial::decide(&node.host, "a", Verdict::Confirmed).is_err(), "a late confirmation must fail");
}

#[test]
fn confirmation_does_not_keep_a_change_on_an_unhealthy_node() {
    let Some(node) = Running::new("w1", "") else { return };
    let (before, staged) = (node.state(), node.staged("kubelet.maxPods = 77"));
    node.request(&staged).unwrap();
    node.host.cluster.borrow_mut().lacks_network = true;
    assert!(node.finish(true).unwrap().message.starts_with("the Node is not Ready"));
    node.assert_state(&before, "after the revert");
    // A repair need not fix every fault.
    node.request(&Staged { direct: true, ..staged }).unwrap();
    assert_eq!(node.finish(true).unwrap().phase, Phase::Committed);
}

/// Acts as crictl for an API server that crashes every 4 s, at the moments that a real cluster hits only by chance.
fn crash_loop(host: &Fake, command: &Command) -> Option<Result<String, String>> {
    host.text("/etc/kubernetes/manifests/kube-apiserver.yaml")
        .filter(|it| it.contains("--event-ttl=soon"))?;
    let restarts = host::Host::now(host).as_secs() / 4;
    let args = Vec::from_iter(command.args.iter().map(String::as_str));
    let is_api_server = args.iter().any(|it| it.ends_with("container.name=kube-apiserver"));
    Some(match args[..] {
        ["ps", _, "--all", ..] if is_api_server => Ok(format!("created-{restarts}\nexited-{restarts}\n")),
        ["ps", _, "--state=exited", ..] if is_api_server => Ok(format!("exited-{restarts}\n")),
        ["ps", ..] if is_api_server => Ok(String::new()),
        ["logs", _, id] if id.starts_with("created") => Err("the log file does not exist".into()),
        ["logs", _, id] if host.text(&format!("/fake/{id}")).is_none() => {
            host.put(&format!("/fake/{id}"), "requested");
            Err("the container was just removed".into())
        }
        ["logs", ..] => Ok("Error: invalid duration\n".into()),
        _ => return None,
    })
}

#[test]
fn crash_is_explained_while_the_kubelet_replaces_the_container() {
    let Some(node) = Running::new("cp1", "") else { return };
    node.host
        .real
        .set(Some(|host, command| real_dry_run(host, command).or_else(|| crash_loop(host, command))));
    node.request(&node.staged("api_server_args.event-ttl = 'soon'")).unwrap();
    assert_eq!(
        node.finish(true).unwrap().message,
        "kube-apiserver is not running; last error: Error: invalid duration"
    );
}

#[test]
fn unreachable_dns_server_does_not_replace_a_working_one() {
    let Some(node) = Running::new("cp1", "network.dns = ['10.0.0.53']") else { return };
    node.request(&node.staged("network.dns = ['10.0.0.54']")).unwrap();
    assert!(
        node.finish(true).unwrap().message.starts_with("no DNS server accepts TCP connections: 10.0.0.54")
    );
    assert!(node.host.log.borrow().contains(&"run resolvectl dns eth0 10.0.0.53".to_owned()));
    assert!(node.host.log.borrow().contains(&"run resolvectl domain eth0 ~local".to_owned()));
}

#[test]
fn node_refuses_a_change_that_the_operator_has_not_seen() {
    let Some(node) = Running::new("w1", "") else { return };
    node.request(&node.staged("kubelet.maxPods = 77")).unwrap();
    node.host.put(HOSTS, "10.0.0.21 w1\n");
    let before = node.state();
    assert_eq!(
        node.finish(true).unwrap().message,
        "the node has changed since it was compared: /etc/hosts: differs"
    );
    node.assert_state(&before, "after the refusal");
}

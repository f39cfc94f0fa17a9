//! Services whose configuration changes while they run: what a reload takes costs no connection and moves no VIP.

use std::net::Ipv4Addr;

use crate::support::{Told, facts, machine, run, spec, spec_with};
use host::fake::{Cut, Fake};
use host::{Command, Host};
use model::role::{LoadBalancerRole, NodeSpec, Role};
use model::status::State;
use node::bootstrap::apply::apply;
use node::bootstrap::plan::plan;
use node::system::facts::Facts;

const HAPROXY: &str = "haproxy.service";

fn load_balancer(spec: &mut NodeSpec) -> &mut LoadBalancerRole {
    let Role::LoadBalancer(role) = &mut spec.role else { panic!("{} is no load balancer", spec.name) };
    role
}

fn add_server(spec: &mut NodeSpec) {
    load_balancer(spec).proxy.servers.insert("cp4".parse().unwrap(), Ipv4Addr::new(10, 0, 0, 14));
}

/// What a run has systemctl do with units that run.
fn verbs(spec: &NodeSpec, host: &Fake) -> Vec<String> {
    let begun = host.log.borrow().len();
    let status = run(spec, host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    let log = host.log.borrow();
    let verbs = log[begun..].iter().filter_map(|line| line.strip_prefix("run systemctl "));
    verbs.filter(|verb| verb.starts_with("re") || verb.starts_with("daemon")).map(str::to_owned).collect()
}

/// The daemon has the file that is on the disk.
fn is_up_to_date(host: &Fake, unit: &str, file: &str) -> bool {
    host.configurations(unit).is_some_and(|[_, now]| Some(now) == host.text(file))
}

#[test]
fn proxies_and_keepalived_are_reloaded_with_a_new_configuration() {
    for (proxy, unit, file) in [
        ("haproxy", HAPROXY, "/etc/haproxy/haproxy.cfg"),
        ("nginx", "nginx.service", "/etc/nginx/nginx.conf"),
    ] {
        let (mut spec, host) = (spec_with("ha1", proxy), machine("ha1"));
        assert_eq!(run(&spec, &host).state, State::Done);
        add_server(&mut spec);
        load_balancer(&mut spec).vrrp.priority -= 1;
        let reload = format!("reload {unit}");
        assert_eq!(
            verbs(&spec, &host),
            [reload.as_str(), "restart kindling-watcher.service", "reload keepalived.service"]
        );
        assert!(is_up_to_date(&host, unit, file));
        assert!(is_up_to_date(&host, "keepalived.service", "/etc/keepalived/keepalived.conf"));
    }
}

#[test]
fn what_a_reload_does_not_take_is_a_restart() {
    // A new port to listen on, which the watcher does not ask.
    let (mut spec, host) = (spec("ha1"), machine("ha1"));
    run(&spec, &host);
    spec.endpoint.port = 7443;
    assert_eq!(verbs(&spec, &host), ["restart haproxy.service"]);

    // keepalived's FIFO stands in its global_defs.
    load_balancer(&mut spec).vrrp.peers.clear();
    assert_eq!(verbs(&spec, &host), ["restart kindling-watcher.service", "restart keepalived.service"]);

    // A daemon that has ended.
    host.run(&Command::new("systemctl", ["stop", HAPROXY])).expect("it ends");
    add_server(&mut spec);
    assert_eq!(verbs(&spec, &host)[0], "restart haproxy.service");

    // A drop-in that systemd has not read.
    let drop_in = "/etc/systemd/system/haproxy.service.d/own.conf";
    host.put(drop_in, "[Service]\nLimitNOFILE=20000\n");
    load_balancer(&mut spec).proxy.servers.pop_last();
    assert_eq!(verbs(&spec, &host)[..2], ["daemon-reload", "restart haproxy.service"]);
    assert_eq!(host.runs_with(HAPROXY), Some(vec![drop_in.into()]));
}

/// Such a keepalived would be killed seconds after its reload.
#[test]
fn keepalived_is_restarted_where_it_may_not_raise_its_limits() {
    let (mut spec, host) = (spec("ha1"), machine("ha1"));
    run(&spec, &host);
    load_balancer(&mut spec).vrrp.priority -= 1;
    let facts = Facts { no_sys_resource: true, ..facts(&spec, &host) };
    let status = apply(&spec, &facts, &plan(&spec, &facts), &host, &mut Told::default());
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    let log = host.log.borrow().join("\n");
    assert!(
        log.contains("run systemctl restart keepalived.service") && !log.contains("systemctl reload"),
        "{log}"
    );
}

/// Whatever failed in between, in the end the daemon was started with what only a start takes.
#[test]
fn a_change_that_was_interrupted_ends_with_a_restart_where_one_is_needed() {
    for cut in [Cut::Before, Cut::Half, Cut::After] {
        for n in 1.. {
            let (mut spec, host) = (spec("ha1"), machine("ha1"));
            run(&spec, &host);
            spec.endpoint.port = 7443;
            host.fail_at(n, cut);
            run(&spec, &host);
            if host.effects() < n {
                assert!(n > 3, "only {n} effects");
                break;
            }
            assert_eq!(run(&spec, &host).state, State::Done, "{cut:?} effect {n}");
            let [started_with, _] = host.configurations(HAPROXY).expect("it runs");
            assert!(started_with.contains(":7443"), "{cut:?} effect {n}: {}", host.log.borrow().join("\n"));
        }
    }
}

//! The node API's settings across seeds, and a rejoin that a power cut interrupts.

use std::net::Ipv4Addr;

use crate::boot::reboot_and_recover;
use crate::snapshots::{kept, undo_target, write_data};
use crate::support::{cluster, machine, run, secrets, spec};
use host::fake::{Cut, Fake};
use model::node_api::Id;
use model::node_api::config::Config;
use model::paths::{ETCD_MANIFEST, FENCED, NODE_API_FILE, NODE_API_STATE, REJOINING, RESTORING};
use model::status::State;
use node::api::settings;
use node::backup::{fence, rejoin, restore};
use workstation::project::seeds::node_api::config;

const PEER: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 11);

fn joined(node: &str) -> Fake {
    let host = machine(node);
    assert_eq!(run(&spec(node), &host).state, State::Done);
    host
}

#[test]
fn no_seed_reverts_a_revocation_or_replaces_the_cluster() {
    let (host, cluster) = (joined("w1"), cluster("w1", "haproxy"));
    let original = config(&cluster, secrets(), cluster.node("w1").unwrap()).unwrap().unwrap();
    let revoked = Config { revoked: [Id::random().unwrap()].into(), ..original.clone() };
    let foreign = Config { cluster: "sha256:00".into(), port: 1, ..original.clone() };
    for seed in [
        revoked.to_toml().expose(),
        original.to_toml().expose(),
        foreign.to_toml().expose(),
        "version = 1\nkey =",
    ] {
        host.put(NODE_API_FILE, seed);
        assert_eq!(settings::load(&host).unwrap(), revoked);
    }
    host.put(NODE_API_FILE, original.to_toml().expose());
    host.put(NODE_API_STATE, "damaged");
    assert!(settings::load(&host).is_err());
}

#[test]
fn node_api_starts_on_a_full_disk() {
    let (host, cluster) = (machine("w1"), cluster("w1", "haproxy"));
    let config = config(&cluster, secrets(), cluster.node("w1").unwrap()).unwrap().unwrap();
    host.put(NODE_API_FILE, config.to_toml().expose());
    host.fail_at(1, Cut::Before);
    assert_eq!(settings::load(&host).unwrap(), config);
    assert_eq!(host.text(NODE_API_STATE), None);
}

/// Returns a fenced node with stale data, whose cluster has been restored on its peer.
fn left_behind() -> Fake {
    let host = joined("cp2");
    write_data(&host, "the old data");
    fence::set(&host, &spec("cp2")).unwrap();
    host.cluster.borrow_mut().members.truncate(1);
    host
}

#[test]
fn fence_survives_a_reboot_and_is_not_lifted_after_the_restore() {
    let host = left_behind();
    assert!(reboot_and_recover(&host).unwrap_err().cause().starts_with("this node is fenced"));
    assert!(fence::check_can_lift(&host, &spec("cp2")).unwrap_err().cause.contains("stale etcd data"));
}

#[test]
fn fence_cancels_an_unfinished_restore_on_the_same_node() {
    let (host, spec) = (joined("cp2"), spec("cp2"));
    fence::set(&host, &spec).unwrap();
    assert_eq!(fence::check_can_lift(&host, &spec), Ok(()));
    host.put(RESTORING, "");
    for _ in 0..2 {
        fence::set(&host, &spec).unwrap();
        assert_eq!(restore::finish(&host, &spec, &mut |_| {}), Ok(false));
        assert!(fence::check(&host).is_err() && fence::check_can_lift(&host, &spec).is_err());
    }
}

#[test]
fn rejoin_keeps_the_data_if_the_peer_has_no_quorum() {
    let host = left_behind();
    host.cluster_is_up.set(false);
    assert!(rejoin::run(&host, &spec("cp2"), PEER, &mut |_| {}).is_err());
    assert_eq!(host.text("/var/lib/etcd/member/snap/db").as_deref(), Some("the old data\n"));
}

#[test]
fn rejoin_survives_a_power_cut_at_each_effect() {
    let spec = spec("cp2");
    for (effect, cut) in (1..).flat_map(|effect| [Cut::Before, Cut::After].map(|cut| (effect, cut))) {
        let (host, why) = (left_behind(), format!("effect {effect}, {cut:?}"));
        host.cut_power_at(effect, cut);
        let result = rejoin::run(&host, &spec, PEER, &mut |_| {});
        if !host.was_cut() {
            return assert!(result.is_ok() && effect > 8, "{why}: {result:?}");
        }
        // The operator repeats the command for a fenced node. Any other node finishes at its boot.
        let resumed = match reboot_and_recover(&host).map_err(|error| error.cause()) {
            Err(cause) if cause.starts_with("this node is fenced") => {
                rejoin::run(&host, &spec, PEER, &mut |_| {}).map_err(|error| error.cause)
            }
            result => result,
        };
        assert_eq!(resumed, Ok(()), "{why}");
        assert_eq!(kept(&host), ["the old data"], "{why}");
        assert_eq!(undo_target(&host).as_deref(), Some("the old data"), "{why}");
        assert!(host.text(ETCD_MANIFEST).unwrap().contains("--initial-cluster-state=existing"), "{why}");
        assert_eq!([FENCED, REJOINING].map(|path| host.text(path)), [None, None], "{why}");
        assert!(host.disk.borrow().enabled.contains("kubelet.service"), "{why}");
        let cluster = host.cluster.borrow();
        assert!(cluster.members.len() == 2 && cluster.learner.is_none(), "{why}");
    }
}

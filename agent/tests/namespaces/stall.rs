//! API servers that stall together, as on a shared datastore, behind the real keepalived and proxies.

use std::io::ErrorKind;
use std::net::TcpStream;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use crate::tries::alone;
use crate::vip::{STACKED, Scene};
use crate::world::{BALANCED, World};
use nix::sys::signal::Signal;

const STALL: Duration = Duration::from_secs(15);
/// The first server stalls this much earlier than the others, and recovers this much later.
const LEAD: Duration = Duration::from_millis(1200);
const LAG: Duration = Duration::from_secs(4);

/// Opens connections through the VIP that stay idle, like watches. Both proxies spread them evenly.
fn watches(world: &World) -> Vec<TcpStream> {
    let address = (world.cluster.endpoint.vip.unwrap(), world.cluster.endpoint.port);
    let open = |_| {
        sleep(Duration::from_millis(20));
        let stream = TcpStream::connect(address).unwrap();
        stream.set_nonblocking(true).unwrap();
        stream
    };
    world.inside("client", || (0..6).map(open).collect())
}

fn count_closed(watches: &[TcpStream]) -> usize {
    watches
        .iter()
        .filter(|it| !it.peek(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock))
        .count()
}

fn survives_a_common_stall(mut scene: Scene, what: &str, stalls: fn(&mut World, &str, bool)) {
    let (owner, backup) = scene.settled();
    let world = &mut scene.world;
    let servers = if owner.starts_with("lb") { vec!["api1", "api2", "api3"] } else { vec![owner, backup] };
    let (watches, claims) = (watches(world), [owner, backup].map(|it| world.claims(it)));
    stalls(world, servers[0], true);
    sleep(LEAD);
    servers[1..].iter().for_each(|server| stalls(world, server, true));
    sleep(STALL);
    servers[1..].iter().for_each(|server| stalls(world, server, false));
    sleep(LAG);
    stalls(world, servers[0], false);
    world.wait_for("the API responds", || world.ask("client").is_ok());
    // The longest delay of a decision in the watcher.
    sleep(Duration::from_secs(10));
    let after = [owner, backup].map(|it| world.claims(it));
    if (count_closed(&watches), after) != (0, claims) {
        world.fail(&format!(
            "{what}: {} connections were closed; VIP claims: {claims:?}, then {after:?}",
            count_closed(&watches)
        ));
    }
}

fn pause(world: &mut World, server: &str, stalls: bool) {
    world.signal(&format!("{server}-api"), if stalls { Signal::SIGSTOP } else { Signal::SIGCONT });
}

/// A paused VM does not even accept TCP connections.
fn unplug(world: &mut World, server: &str, stalls: bool) {
    world.cable(server, if stalls { "down" } else { "up" });
}

fn lose_etcd(world: &mut World, server: &str, stalls: bool) {
    world.tell(&format!("{server}-api"), if stalls { "stall" } else { "resume" });
}

fn only_a_hung_server_loses_its_connections() {
    let mut scene = Scene::balanced(BALANCED);
    scene.settled();
    let world = &mut scene.world;
    let watches = watches(world);
    pause(world, "api2", true);
    world.wait_for("connections are closed", || count_closed(&watches) > 0);
    sleep(Duration::from_secs(1));
    assert_eq!(count_closed(&watches), watches.len() / 3);
}

/// The other servers cannot read from etcd until its members have elected a new leader.
fn dead_leader_loses_its_connections_when_the_election_ends() {
    let mut scene = Scene::balanced(BALANCED);
    scene.settled();
    let world = &mut scene.world;
    let watches = watches(world);
    ["api2", "api3"].iter().for_each(|server| lose_etcd(world, server, true));
    world.cable("api1", "down");
    sleep(Duration::from_secs(6));
    assert_eq!(count_closed(&watches), 0);
    ["api2", "api3"].iter().for_each(|server| lose_etcd(world, server, false));
    let elected = Instant::now();
    world.wait_for("connections are closed", || count_closed(&watches) == watches.len() / 3);
    // After a common stall, the watcher waits for 10 s.
    assert!(elected.elapsed() < Duration::from_secs(9), "{:?}", elected.elapsed());
}

/// The cases run side by side, because they mostly sleep.
#[test]
fn connections_and_the_vip_stay_unless_another_server_is_healthier() {
    alone(crate::world::possible, || {
        let stacked =
            |proxy: &str| STACKED.replace("by = ", &format!("port = 8443\nproxy = \"{proxy}\"\nby = "));
        scope(|scope| {
            scope.spawn(only_a_hung_server_loses_its_connections);
            scope.spawn(dead_leader_loses_its_connections_when_the_election_ends);
            scope
                .spawn(|| survives_a_common_stall(Scene::balanced(BALANCED), "HAProxy, unreachable", unplug));
            scope.spawn(|| survives_a_common_stall(Scene::balanced(BALANCED), "HAProxy, paused", pause));
            scope.spawn(|| {
                survives_a_common_stall(Scene::stacked(&stacked("haproxy")), "HAProxy, no etcd", lose_etcd)
            });
            scope
                .spawn(|| survives_a_common_stall(Scene::stacked(&stacked("nginx")), "nginx, paused", pause));
            scope.spawn(|| survives_a_common_stall(Scene::stacked(STACKED), "no proxy, paused", pause));
            scope.spawn(|| survives_a_common_stall(Scene::stacked(STACKED), "no proxy, no etcd", lose_etcd));
        });
    });
}

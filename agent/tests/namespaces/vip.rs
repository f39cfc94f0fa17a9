//! What breaks in real life, with the real keepalived, proxies and watcher, in network namespaces: how many
//! requests a client loses that opens a connection every 20 ms, and who holds the VIP afterwards.
//! Outcomes are asserted, never times.

use crate::tries::alone;
use std::time::Duration;

use crate::traffic::Traffic;
use crate::world::{BALANCED, Certificate, World};
use nix::sys::signal::Signal;

pub const STACKED: &str = r#"
version = 1
name = "stacked"
kubernetes = "v1.37.2"

[endpoint]
vip = "10.77.0.10"
by = "stacked"

[network]
gateway = "10.77.0.1"

[nodes]
cp1 = { role = "control-plane", address = "10.77.0.11/24" }
cp2 = { role = "control-plane", address = "10.77.0.12/24" }
"#;

/// What may be lost while the VIP moves: what is asked in three seconds. How soon it moves on a machine that is idle is
/// the bench's to say; here other tests' remains may keep the processors busy, and what is asserted is that it does.
const MOVE: usize = 150;

/// What an API server that hangs may cost. One or two where the machine is idle (the bench says how many);
/// where it is not, the others have connections as well.
const HANG: usize = 15;

/// A network with a client, two machines that may hold the VIP, and API servers.
pub struct Scene {
    pub world: World,
    machines: [&'static str; 2],
}

impl Scene {
    pub fn balanced(cluster: &str) -> Self {
        let mut world = World::with_servers(cluster, &["api1", "api2", "api3"]);
        let machines = ["lb1", "lb2"];
        for name in machines {
            let spec = world.plug_node(name);
            world.start(&spec);
        }
        Self { world, machines }
    }

    pub fn stacked(cluster: &str) -> Self {
        let mut world = World::new(cluster);
        world.plug("client", "10.77.0.99/24");
        let machines = ["cp1", "cp2"];
        for name in machines {
            let spec = world.plug_node(name);
            world.serve(&spec, Certificate::Own);
            world.start(&spec);
        }
        Self { world, machines }
    }

    /// The machine that holds the VIP, and the other, when both are healthy and have been for a while.
    pub fn settled(&self) -> (&'static str, &'static str) {
        self.world.wait_for("one holds the VIP and answers", || {
            self.world.holders().len() == 1 && self.world.ask("client").is_ok()
        });
        // Who was unhealthy proves itself, and a fresh holder stops being one.
        std::thread::sleep(Duration::from_secs(3));
        let [one, two] = self.machines;
        if self.world.holders() == [one] { (one, two) } else { (two, one) }
    }

    /// Traffic around `fault` and for some seconds after it, until `holder` alone holds the VIP: how many
    /// requests failed.
    fn lost(&mut self, what: &str, holder: &str, fault: impl FnOnce(&mut World)) -> usize {
        let traffic = Traffic::start(&self.world, "client");
        std::thread::sleep(Duration::from_millis(300));
        fault(&mut self.world);
        std::thread::sleep(Duration::from_secs(2));
        let world = &self.world;
        world.wait_for(&format!("{what}: {holder} holds the VIP"), || world.holders() == [holder]);
        world.wait_for(&format!("{what}: {holder} answers"), || world.ask("client").is_ok());
        let seen = traffic.end();
        eprintln!("{what}: {} of {} lost, silence {:?}", seen.failed, seen.asked, seen.silence);
        seen.failed
    }

    /// The holder has a fault, the other takes the VIP, once, and keeps it when the fault is mended.
    fn moves(
        &mut self,
        what: &str,
        fault: impl FnOnce(&mut World, &str),
        mend: impl FnOnce(&mut World, &str),
    ) {
        let (holder, other) = self.settled();
        let claims = (self.world.claims(holder), self.world.claims(other));
        let mut lost = self.lost(what, other, |world| {
            fault(world, holder);
            // A machine that is cut off or cannot act still has the VIP for itself.
            world.wait_for(&format!("{what}: {other} takes the VIP"), || {
                world.holders().contains(&other.into())
            });
            mend(world, holder);
        });
        assert!(lost <= MOVE, "{what}: {lost} requests were lost");
        lost = self.lost(&format!("{what}, mended"), other, |_| ());
        assert_eq!(lost, 0, "{what}: requests were lost after it was mended");
        let after = (self.world.claims(holder), self.world.claims(other));
        assert_eq!(after, (claims.0, claims.1 + 1), "{what}: claims of {holder} and {other}");
    }
}

#[test]
fn the_vip_leaves_a_machine_that_is_gone_and_does_not_come_back() {
    alone(crate::world::possible, || {
        let mut scene = Scene::balanced(BALANCED);
        scene.moves("node death", |w, m| w.cable(m, "down"), |w, m| w.cable(m, "up"));
        scene.moves(
            "a pause of a second",
            |w, m| {
                w.tell(m, "freeze all");
                std::thread::sleep(Duration::from_secs(1));
            },
            |w, m| w.tell(m, "thaw all"),
        );
        // Starved by its hypervisor, it gets a slice of time now and then. Not in the instant in which the other has just
        // claimed the VIP and has no bonus yet (vip/weight.rs): that is chance, and may be one move more.
        scene.moves(
            "starvation",
            |w, m| {
                for (stands, runs) in [(200, 150), (600, 200), (900, 100), (400, 50), (1500, 300), (250, 250)]
                {
                    w.tell(m, "freeze all");
                    std::thread::sleep(Duration::from_millis(stands));
                    w.tell(m, "thaw all");
                    std::thread::sleep(Duration::from_millis(runs));
                }
            },
            |_, _| (),
        );
        let start = |name: &'static str| move |w: &mut World, m: &str| w.tell(m, &format!("start {name}"));
        scene.moves("keepalived dies", |w, m| w.tell(m, "kill keepalived"), start("keepalived"));
    });
}

#[test]
fn nothing_is_lost_when_the_vip_leaves_a_machine_that_is_to_stop() {
    alone(crate::world::possible, || {
        let mut scene = Scene::balanced(BALANCED);
        // Some twenty clients wait for an answer at any moment: they still get it, from the machine that no longer has the VIP.
        for name in ["api1", "api2", "api3"] {
            scene.world.tell(&format!("{name}-api"), "slow 0.4");
        }
        let (holder, other) = scene.settled();
        let lost = scene.lost("it is to stop", other, |world| world.tell(holder, "leave vip"));
        assert!(lost <= 3, "{lost} requests were lost though nothing had stopped");
    });
}

#[test]
fn the_vip_leaves_a_machine_whose_haproxy_does_not_answer() {
    alone(crate::world::possible, || {
        let mut scene = Scene::balanced(BALANCED);
        let start = |name: &'static str| move |w: &mut World, m: &str| w.tell(m, &format!("start {name}"));
        scene.moves("haproxy dies", |w, m| w.tell(m, "kill haproxy"), start("haproxy"));
        scene.moves("haproxy freezes", |w, m| w.tell(m, "freeze haproxy"), |w, m| w.tell(m, "thaw haproxy"));

        // The watcher itself is no reason to move.
        let (holder, _) = scene.settled();
        let lost = scene.lost("the watcher dies", holder, |w| w.tell(holder, "kill watcher"));
        assert_eq!(lost, 0, "requests were lost as the watcher died");
        let lost = scene.lost("the watcher is back", holder, |w| w.tell(holder, "start watcher"));
        assert_eq!(lost, 0, "requests were lost as the watcher came back");
        scene.moves("haproxy dies again", |w, m| w.tell(m, "kill haproxy"), start("haproxy"));
    });
}

/// keepalived 2.2.8 (Ubuntu 24.04) resets the track file at every start. A healthy backup that kept that penalty
/// would never outrank a VRRP master whose proxy is dead.
#[test]
fn vip_fails_over_after_keepalived_overwrote_the_track_file() {
    alone(crate::world::possible, || {
        let mut scene = Scene::balanced(BALANCED);
        let (master, backup) = scene.settled();
        let stopped = scene.world.pids(backup, "keepalived");
        // A backup that became healthy only after the restart would write a new weight anyway.
        let track_file = format!("/proc/{}/root{}", stopped[0], model::paths::WEIGHT_FILE);
        scene.world.wait_for("the backup is healthy", || {
            std::fs::read_to_string(&track_file).is_ok_and(|weight| weight.trim() == "0")
        });
        for command in ["emulate 2.2.8", "kill keepalived", "start keepalived"] {
            scene.world.tell(backup, command);
        }
        let world = &scene.world;
        world.wait_for("keepalived restarts", || {
            world.pids(backup, "keepalived").iter().filter(|pid| !stopped.contains(pid)).count() == 2
        });
        assert_eq!(scene.settled(), (master, backup));

        scene.world.tell(master, "kill haproxy");
        let world = &scene.world;
        world.wait_for("the backup takes the VIP", || world.holders() == [backup]);
        world.wait_for("the API is reachable", || world.ask("client").is_ok());
    });
}

#[test]
fn one_machine_is_left_with_the_vip_after_a_partition_and_a_cold_start() {
    alone(crate::world::possible, || {
        let mut scene = Scene::balanced(BALANCED);
        let (holder, other) = scene.settled();
        let lost = scene.lost("partition", other, |world| {
            world.part(holder, other, true);
            world.wait_for("both hold the VIP", || world.holders().len() == 2);
            world.part(holder, other, false);
        });
        assert!(lost <= MOVE, "{lost} requests were lost by a partition");

        for name in scene.machines {
            scene.world.kill(name);
        }
        for name in scene.machines {
            let spec = scene.world.spec(name);
            scene.world.start(&spec);
        }
        let (holder, _) = scene.settled();
        let lost = scene.lost("both were restarted", holder, |_| ());
        assert_eq!(lost, 0, "requests are lost after a cold start");
    });
}

#[test]
fn haproxy_hides_what_happens_to_an_api_server() {
    alone(crate::world::possible, || {
        let mut scene = Scene::balanced(BALANCED);
        let (holder, _) = scene.settled();
        let lost = scene.lost("an API server dies", holder, |w| w.kill("api1-api"));
        assert!(lost <= 3, "{lost} requests were lost as an API server died");

        let spec = scene.world.spec("api1");
        let lost = scene.lost("it is back", holder, |w| w.serve(&spec, Certificate::Own));
        assert_eq!(lost, 0, "requests were lost as an API server came back");

        let lost = scene.lost("an API server hangs", holder, |w| w.signal("api2-api", Signal::SIGSTOP));
        assert!(lost <= HANG, "{lost} requests were lost as an API server hung");
        let lost = scene.lost("it goes on", holder, |w| w.signal("api2-api", Signal::SIGCONT));
        assert_eq!(lost, 0, "requests were lost as an API server went on");

        let lost = scene.lost("an API server's machine is gone", holder, |w| w.cable("api1", "down"));
        assert!(lost <= 6, "{lost} requests were lost as an API server's machine died");
        scene.world.cable("api1", "up");
        scene.settled();

        // Late is not dead.
        let lost = scene.lost("an API server is slow", holder, |w| w.tell("api3-api", "slow 0.4"));
        assert_eq!(lost, 0, "requests were lost as an API server was slow");
    });
}

#[test]
fn the_vip_leaves_a_control_plane_whose_api_server_does_not_answer() {
    alone(crate::world::possible, || {
        let mut scene = Scene::stacked(STACKED);
        let (holder, _) = scene.settled();
        let lost = scene.lost("the API server is slow", holder, |w| {
            w.tell(&format!("{holder}-api"), "slow 0.8");
            std::thread::sleep(Duration::from_secs(3));
            w.tell(&format!("{holder}-api"), "slow 0");
        });
        assert_eq!(lost, 0, "requests were lost as the API server was slow");

        let (holder, other) = scene.settled();
        let lost = scene.lost("the API server dies", other, |w| {
            w.kill(&format!("{holder}-api"));
            w.wait_for("the other takes the VIP", || w.holders() == [other]);
        });
        assert!(lost <= MOVE, "{lost} requests were lost as the API server died");
        let spec = scene.world.spec(holder);
        scene.world.serve(&spec, Certificate::Own);

        // Nothing but a deadline tells a hanging API server, and it is long, because a busy one is late.
        let (holder, other) = scene.settled();
        scene.lost("the API server hangs", other, |w| {
            w.signal(&format!("{holder}-api"), Signal::SIGSTOP);
            w.wait_for("the other takes the VIP", || w.holders() == [other]);
            w.signal(&format!("{holder}-api"), Signal::SIGCONT);
        });
        let lost = scene.lost("it goes on", other, |_| ());
        assert_eq!(lost, 0, "requests were lost after the API server went on");
    });
}

#[test]
fn nginx_takes_haproxys_place() {
    alone(crate::world::possible, || {
        let cluster = BALANCED.replace("by = ", "proxy = \"nginx\"\nby = ");
        let mut scene = Scene::balanced(&cluster);
        let start = |w: &mut World, m: &str| w.tell(m, "start nginx");
        scene.moves("nginx dies", |w, m| w.tell(m, "kill nginx"), start);
        scene.moves("nginx freezes", |w, m| w.tell(m, "freeze nginx"), |w, m| w.tell(m, "thaw nginx"));

        let (holder, _) = scene.settled();
        let lost = scene.lost("an API server dies", holder, |w| w.kill("api1-api"));
        assert!(lost <= 3, "{lost} requests were lost as an API server died");
        let spec = scene.world.spec("api1");
        let lost = scene.lost("it is back", holder, |w| w.serve(&spec, Certificate::Own));
        assert_eq!(lost, 0, "requests were lost as an API server came back");

        // It is never found out, but it holds the connections that it has, and gets few others.
        let lost = scene.lost("an API server hangs", holder, |w| w.signal("api2-api", Signal::SIGSTOP));
        scene.world.signal("api2-api", Signal::SIGCONT);
        assert!(lost <= HANG, "{lost} requests were lost as an API server hung");
    });
}

/// On control planes the proxy is what the VIP needs: it leads to the other API server where the local one is dead.
#[test]
fn a_proxy_on_control_planes_outlives_their_own_api_server() {
    alone(crate::world::possible, || {
        for proxy in ["haproxy", "nginx"] {
            let with_proxy = format!("port = 8443\nproxy = \"{proxy}\"\nby = ");
            let mut scene = Scene::stacked(&STACKED.replace("by = ", &with_proxy));
            let what = |fault: &str| format!("{proxy} on control planes, {fault}");
            let (holder, _) = scene.settled();
            let lost = scene.lost(&what("the API server dies"), holder, |w| w.kill(&format!("{holder}-api")));
            assert!(lost <= 3, "{lost} requests were lost as the API server behind {proxy} died");
            let spec = scene.world.spec(holder);
            let lost = scene.lost(&what("it is back"), holder, |w| w.serve(&spec, Certificate::Own));
            assert_eq!(lost, 0, "requests were lost as the API server behind {proxy} came back");

            scene.moves(
                &what("it dies"),
                |w, m| w.tell(m, &format!("kill {proxy}")),
                |w, m| w.tell(m, &format!("start {proxy}")),
            );
            scene.moves(
                &what("it freezes"),
                |w, m| w.tell(m, &format!("freeze {proxy}")),
                |w, m| w.tell(m, &format!("thaw {proxy}")),
            );
        }
    });
}

#[test]
fn only_control_plane_node_reports_that_it_owns_the_vip() {
    crate::tries::twice_at_most(crate::world::possible, || {
        let mut world = World::new(STACKED.split("cp2 = ").next().unwrap());
        let spec = world.plug_node("cp1");
        let owns_vip = |world: &World| world.inside("cp1", || node::system::vip_state::owns_vip(&spec));
        assert!(!owns_vip(&world));
        world.start(&spec);
        world.wait_for("keepalived adds the VIP", || world.holders() == ["cp1"]);
        assert!(owns_vip(&world));
    });
}

//! A host finds a second host with its own address, also if both have the same MAC address.

use host::Host;
use host::linux::Linux;

use crate::tries::alone;
use crate::world::{BALANCED, World};

#[test]
fn probe_finds_a_clone_with_any_mac_address() {
    alone(crate::world::possible, || {
        let world = World::new(BALANCED);
        let is_held = || {
            world.inside("original", || Linux::default().is_held_elsewhere([10, 77, 0, 99].into()).unwrap())
        };
        world.plug("original", "10.77.0.99/24");
        assert!(!is_held());
        world.plug("copy", "10.77.0.99/24");
        world.wait_for("the clone answers", is_held);
        let (namespace, mac) = (world.namespace("copy"), world.mac("original"));
        let changed = std::process::Command::new("ip")
            .args(["-n", &namespace, "link", "set", "eth0", "address", &mac])
            .status();
        assert!(changed.unwrap().success());
        world.wait_for("the clone with the same MAC address answers", is_held);
        world.cable("copy", "down");
        assert!(!is_held());
    });
}

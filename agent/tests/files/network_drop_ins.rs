//! The settings that the image adds to each network file. `tests/system/test_site.py` shows their effect.

use std::fs;

use crate::support::{Scratch, run};

#[test]
fn every_seed_gets_local_names_from_dns_and_ignores_router_advertisements() {
    let script =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../image/mkosi.extra/usr/lib/kindling/network-drop-ins");
    let cases = [
        ("10-cloud-init-static", "DHCP=no\nDNS=10.0.0.2", true, true),
        ("10-cloud-init-dhcp", "DHCP=ipv4", true, true),
        ("05-kindling-primary", "DNS=10.0.0.2\nDomains=example.org", true, true),
        ("10-cloud-init-slaac", "IPv6AcceptRA=True", true, false),
        ("10-cloud-init-dhcp6", "DHCP=yes", true, false),
        ("20-site", "DNS=10.9.0.2\nDomains=~lab", false, false),
    ];
    let root = Scratch::new();
    fs::create_dir_all(root.path("etc/systemd/network")).unwrap();
    for (name, settings, ..) in cases {
        root.write(&format!("etc/systemd/network/{name}.network"), &format!("[Network]\n{settings}\n"));
    }
    let (passed, output) = run(script, &[root.path("").to_str().unwrap()]).unwrap();
    assert!(passed, "{output}");
    for (name, _, routes_local, ignores_routers) in cases {
        let path = root.path(&format!("run/systemd/network/{name}.network.d/10-kindling.conf"));
        let text = fs::read_to_string(path).unwrap();
        let network = text.split("\n\n").next().unwrap();
        assert_eq!(network.contains("Domains=~local\nDNSDefaultRoute=yes"), routes_local, "{name}: {text}");
        assert_eq!(network.contains("IPv6AcceptRA=no"), ignores_routers, "{name}: {text}");
    }
}

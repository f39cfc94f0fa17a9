//! How the commands reach the nodes through a proxy or in a local cluster, and what they conclude from a failure.
//!
//! The proxy is a mock that behaves like `ssh -D`. The scenario `bastion` tests the real one, and an HTTP proxy.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};

use serde_json::Value;

use super::*;

#[derive(Clone, Copy, PartialEq)]
pub enum Tunnel {
    Working,
    /// The client still greets, but its connection to the bastion is lost.
    Stalled,
    /// The bastion forwards nothing.
    Prohibited,
    /// The proxy reports success for every target, and then closes the connection.
    Closing,
    /// Like Tailscale's proxy, this one works, and sends reply 1 for a target that it cannot reach.
    GeneralFailure,
}

const SUCCEEDED: [u8; 10] = [5, 0, 0, 1, 0, 0, 0, 0, 0, 0];

/// Returns the proxy's URL, and the targets that it has been asked for.
pub fn ssh_d(tunnel: Tunnel) -> (String, Arc<Mutex<Vec<Ipv4Addr>>>) {
    let (listener, targets) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(Mutex::new(Vec::new())));
    let result = (format!("socks5://{}", listener.local_addr().unwrap()), targets.clone());
    let serve = move |mut client: &TcpStream| -> io::Result<()> {
        client.read_exact(&mut [0; 3])?;
        client.write_all(&[5, 0])?;
        let mut request = [0; 10];
        client.read_exact(&mut request)?;
        let [.., a, b, c, d, high, low] = request;
        targets.lock().unwrap().push([a, b, c, d].into());
        match tunnel {
            Tunnel::Working | Tunnel::GeneralFailure => {}
            Tunnel::Closing => return client.write_all(&SUCCEEDED),
            Tunnel::Stalled => return client.read_exact(&mut [0]),
            Tunnel::Prohibited => return Ok(()),
        }
        let server = TcpStream::connect((Ipv4Addr::new(a, b, c, d), u16::from_be_bytes([high, low])));
        if server.is_err() && tunnel == Tunnel::GeneralFailure {
            return client.write_all(&[5, 1, 0, 1, 0, 0, 0, 0, 0, 0]);
        }
        let server = &server?;
        client.write_all(&SUCCEEDED)?;
        std::thread::scope(|scope| {
            for (mut from, mut to) in [(client, server), (server, client)] {
                scope.spawn(move || io::copy(&mut from, &mut to).and(to.shutdown(std::net::Shutdown::Both)));
            }
        });
        Ok(())
    };
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let serve = serve.clone();
            std::thread::spawn(move || serve(&client));
        }
    });
    result
}

fn reasons(site: &Site, line: &str) -> Vec<String> {
    let output: Value = serde_json::from_str(&site.expect(line, 1, "")).unwrap();
    let nodes = output["nodes"].as_array().unwrap().iter();
    nodes.map(|it| it["error"]["reason"].as_str().unwrap_or("ok").to_owned()).collect()
}

#[test]
fn node_is_unreachable_only_while_the_proxy_works() {
    let Some(site) = Site::with_nodes(&["master1"]) else { return };
    let (working, targets) = ssh_d(Tunnel::Working);
    assert_eq!(
        reasons(&site, &format!("node status master1 node1 --json --proxy {working}")),
        ["ok", "unreachable"]
    );
    assert!(targets.lock().unwrap().contains(&site.address("master1").0));
    // No call succeeds here, so another node must prove the proxy.
    assert_eq!(reasons(&site, &format!("node status node1 --json --proxy {working}")), ["unreachable"]);
    let general = ssh_d(Tunnel::GeneralFailure).0;
    assert_eq!(reasons(&site, &format!("node status node1 --json --proxy {general}")), ["unreachable"]);
    let dead = "socks5://127.0.0.1:9".to_owned();
    for proxy in [dead, ssh_d(Tunnel::Stalled).0, ssh_d(Tunnel::Prohibited).0, ssh_d(Tunnel::Closing).0] {
        assert_eq!(
            reasons(&site, &format!("node status master1 node1 --json --proxy {proxy}")),
            ["no-route"; 2]
        );
    }
}

#[test]
fn dead_proxy_stops_a_restore_and_a_render() {
    let Some(site) = Site::with_nodes(&["master1"]) else { return };
    fs::write(site.directory.path("a.db"), "a snapshot").unwrap();
    let dead = "the proxy socks5://127.0.0.1:9 is not responding";
    site.expect("restore a.db --yes --proxy socks5://127.0.0.1:9", 1, dead);
    site.expect("render --node node1 --proxy socks5://127.0.0.1:9", 78, dead);
    assert!(site.take_performed().is_empty());
    let render = |proxy: &str| {
        site.command("render").env_remove("KINDLING_NO_ENDPOINT_CHECK").env("KINDLING_PROXY", proxy).output()
    };
    assert!(String::from_utf8_lossy(&render("socks5://127.0.0.1:9").unwrap().stderr).contains(dead));
    // A cluster that does not exist yet looks like this.
    assert!(render(&ssh_d(Tunnel::Prohibited).0).unwrap().status.success());
}

#[test]
fn proxy_comes_from_the_flag_the_kubeconfig_or_the_variable() {
    let Some(site) = Site::with_nodes(&[]) else { return };
    let proxy_of = |line: &str, variable: &str| {
        String::from_utf8(site.command(line).env("KINDLING_PROXY", variable).output().unwrap().stderr)
            .unwrap()
    };
    let variable = "http://me:canary@127.0.0.1:7";
    let output = proxy_of("status -v", variable);
    assert!(output.contains("the proxy http://127.0.0.1:7 is not") && !output.contains("canary"), "{output}");
    let path = site.directory.path("seeds/admin.conf");
    let kubeconfig = fs::read_to_string(&path)
        .unwrap()
        .replace("    server:", "    proxy-url: socks5://127.0.0.1:8\n    server:");
    fs::write(path, kubeconfig).unwrap();
    assert!(proxy_of("status", variable).contains("socks5://127.0.0.1:8 is not"));
    assert!(
        proxy_of("status --proxy socks5://127.0.0.1:9", variable).contains("socks5://127.0.0.1:9 is not")
    );
    assert!(proxy_of("node status", "localhost:1080").contains("$KINDLING_PROXY is not a URL"));
    site.expect("status --proxy socks5://me:secret@127.0.0.1:9", 2, "KINDLING_PROXY");
}

#[test]
fn stopped_local_cluster_is_never_dialled_on_the_hosts_network() {
    let Some(site) = Site::with_nodes(&["master1"]) else { return };
    site.expect("node status master1", 0, "master1");
    let (state, link) = (site.directory.path("state"), site.directory.path(".kindling/kang.local"));
    fs::create_dir_all(&state).and(fs::create_dir_all(link.parent().unwrap())).unwrap();
    std::os::unix::fs::symlink(&state, &link).unwrap();
    for driver in ["machines", "qemu"] {
        let plan = json!({ "driver": driver, "api": { "address": "10.0.0.10", "port": 6443 }, "network": { "subnet": "10.0.0.0/24" } });
        fs::write(state.join("state.json"), json!({ "plan": plan }).to_string()).unwrap();
        assert_eq!(reasons(&site, "node status master1 --json"), ["no-route"]);
        site.expect("status", 1, "is not running");
    }
    fs::remove_dir_all(state).unwrap();
    site.expect("node status master1", 1, "remove the local cluster with `kindling down`");
    site.expect("down", 0, "nothing to stop");
    site.expect("node status master1", 0, "master1");
}

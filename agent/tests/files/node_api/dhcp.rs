//! Finding a worker that uses DHCP, without Kubernetes.

use super::*;

#[test]
fn dhcp_worker_is_found_by_its_certificate() {
    let Some(mut site) = Site::with_nodes(&[]) else { return };
    let edit = "network.dhcp_range = '10.0.0.150-10.0.0.199'\nnodes.node1.address = 'dhcp'\nnodes.node2.address = 'dhcp'";
    let text = crate::support::cluster_file(&[
        &fs::read_to_string(site.directory.path("cluster.toml")).unwrap(),
        edit,
    ]);
    site.cluster = cluster_file::load(&site.directory.write("cluster.toml", &text)).unwrap().0;
    let boot = |name: &str, address: &str, config: Config| {
        gate::start(
            TcpListener::bind((address, config.port)).unwrap(),
            config,
            SimulatedNode(name.into(), site.script.clone()),
        )
        .unwrap();
    };
    let foreign =
        seeds::node_api::config(&site.cluster, &crate::support::REAL, site.cluster.node("node1").unwrap());
    boot("foreign", "10.0.0.150", foreign.unwrap().unwrap());
    boot("node2", "10.0.0.151", site.config("node2"));
    site.expect("node status node1", 1, "not responding at any address in 10.0.0.150-10.0.0.199");
    boot("node1", "10.0.0.199", site.config("node1"));
    site.expect("node status node1 node2 --json", 0, "\"address\": null");
    let (proxy, _) = connector::ssh_d(connector::Tunnel::Working);
    site.expect(&format!("node status node1 node2 --json --proxy {proxy}"), 0, "\"address\": null");
}

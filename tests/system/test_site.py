"""A node in a corporate network: an Active Directory domain in .local, and a router that advertises IPv6."""

import subprocess

import pytest
from commands import eventually, run

SERVER = "10.0.0.2"
ROUTER = ["fd00:99::2/64", "dev", "br0"]
NAMES = ["harbor.corp.local", "harbor.example.org"]


@pytest.fixture
def site(cluster):
    """Runs the site's DNS server and router on the gateway."""
    run(*cluster.gateway, "ip", "address", "add", *ROUTER, "nodad")
    options = ["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--bind-dynamic", "--interface=br0"]
    options += ["--enable-ra", "--dhcp-range=fd00:99::,ra-only", "--ra-param=br0,4", "--leasefile-ro"]
    with subprocess.Popen([*cluster.gateway, "dnsmasq", *options, *(f"--host-record={name},{SERVER}" for name in NAMES)]) as server:
        try:
            yield
        finally:
            server.kill()
            run(*cluster.gateway, "ip", "address", "delete", *ROUTER)


def resolves_all_names(node):
    node.run("resolvectl", "flush-caches")
    return all(node.run("getent", "ahostsv4", name).stdout.startswith(SERVER) for name in NAMES)


def test_names_in_local_resolve_through_dns(cluster, site):
    worker = cluster.workers[0]
    # A server from a DHCP lease is set on the link in the same way, whatever the seed says.
    worker.run("resolvectl", "dns", "host0", SERVER)
    eventually(lambda: resolves_all_names(worker), 30)
    worker.run("resolvectl", "dns", "host0", "")

    setting = f'dns = ["{SERVER}"]\n'
    cluster.kindling.edit("[network]\n", f"[network]\n{setting}")
    cluster.kindling("apply", "--yes")
    assert all(resolves_all_names(node) for node in cluster.nodes)

    worker.power("off")
    worker.power("on")
    cluster.kindling("status", "--watch")
    assert resolves_all_names(worker)
    pull = worker.run("crictl", "pull", f"{NAMES[0]}:5000/app:1", exit=1)
    assert f"dial tcp {SERVER}:5000" in pull.output

    for node in cluster.nodes:
        assert "fd00:99:" not in node.run("sh", "-c", "ip -6 address; ip -6 route; resolvectl dns").stdout

    cluster.kindling.edit(setting, "")
    cluster.kindling("apply", "--yes")

"""The pool of docs/pools.md, whose workers have a second NIC and a data disk."""

import sys
import tomllib

import manual
import pytest
from changes import apply, assert_no_difference, boot_ids
from checks import assert_nodes_ready, assert_working, in_web_pod
from commands import assert_matches, eventually, retry, run

SERVER = "192.168.50.1"
# It responds with the address of its client.
SERVER_PROGRAM = f"""
import socket
server = socket.create_server(("{SERVER}", 8080))
while True:
    connection, (client, _) = server.accept()
    with connection:
        connection.recv(4096)
        connection.sendall(b"HTTP/1.0 200 OK\\r\\n\\r\\n" + client.encode())
"""


def boot_with_pool(cluster):
    cluster.kindling.set(tomllib.loads(manual.blocks("pools", "Define a pool", "toml")[0]))
    routes = [{"to": "172.16.9.0/24", "via": "10.0.0.2"}]
    cluster.kindling.set({"pools.storage.count": 1, "pools.storage.taints": None, "network.routes": routes})
    cluster.kindling("render")
    cluster.up()
    # The server is behind the storage network's router.
    run(*cluster.gateway, "ip", "address", "add", "10.1.0.1/24", "dev", "link0")
    run(*cluster.gateway, "ip", "address", "add", f"{SERVER}/32", "dev", "lo")
    cluster.serve("server", sys.executable, "-c", SERVER_PROGRAM)


pytestmark = pytest.mark.topology("single", boot=boot_with_pool)


def assert_uses_the_storage_network(node, address):
    assert_working(node.cluster)
    assert eventually(lambda: in_web_pod(node, f"timeout 3 wget -qO- http://{SERVER}:8080/"), 60) == address
    assert_matches(node.run("ip", "-oneline", "link").stdout, "enx.* mtu 9000")
    node.run("mountpoint", "/var/mnt/data")
    assert node.name in node.cluster.kubectl.names("nodes", "--selector=pool=storage")


def test_worker_of_a_pool_has_its_nic_disk_and_label(cluster):
    assert_uses_the_storage_network(cluster.node("storage-1"), "10.1.0.50")
    assert "172.16.9.0/24 via 10.0.0.2" in cluster.kindling("node", "network", cluster.workers[0].name).stdout


def test_pool_grows_and_shrinks_without_a_reboot_of_its_first_worker(cluster):
    first = cluster.node("storage-1")
    before = boot_ids(cluster, [first])
    # On a local cluster, these two commands stand for `kindling deploy`.
    cluster.kindling.set({"pools.storage.count": 2})
    cluster.kindling("apply", "--yes")
    cluster.up()
    assert_uses_the_storage_network(cluster.node("storage-2"), "10.1.0.51")

    manual.follow(cluster, "pools", "Remove workers", 0)
    cluster.kindling.set({"pools.storage.count": 1})
    manual.follow(cluster, "pools", "Remove workers", 1)
    retry(lambda: assert_nodes_ready(cluster), 30)
    assert boot_ids(cluster, [first]) == before
    assert_no_difference(cluster)


def test_route_is_replaced(cluster):
    cards = cluster.file["pools"]["storage"]["cards"]
    cards[0]["routes"][0]["to"] = "192.168.50.0/24"
    apply(cluster, {"pools.storage.cards": cards}, "cards.*routes")
    network = cluster.kindling("node", "network", "storage-1").stdout
    assert "192.168.50.0/24 via 10.1.0.1" in network and "192.168.0.0/16" not in network
    assert_uses_the_storage_network(cluster.node("storage-1"), "10.1.0.50")

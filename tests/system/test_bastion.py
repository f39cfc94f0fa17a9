"""A workstation without a route to the nodes operates the cluster through `ssh -D` and through an HTTP proxy."""

import re
import shutil
from contextlib import ExitStack, contextmanager
from dataclasses import replace

import pytest
import scenarios
import upgrades
from cluster import NETWORKS
from commands import assert_matches, eventually, need_packages, run, started

pytestmark = [pytest.mark.topology("single"), pytest.mark.timeout(2 * upgrades.TIMEOUT_SECONDS)]

BASTION = "192.0.2.1"
SOCKS = "socks5://127.0.0.1:1080"


@pytest.fixture
def home(cluster, tmp_path):
    """`kindling` in a copy of the directory without the link to the local cluster, and in a network that has only the bastion."""
    need_packages("/usr/sbin/sshd:openssh-server", "ssh:openssh-client")
    name = f"kindling-{cluster.id}-home"
    home = replace(cluster.kindling.copied_to(tmp_path / "home"), network=NETWORKS / name)
    shutil.rmtree(home.directory / ".kindling")
    run("ip", "netns", "add", name)
    links = f"link add to-home type veth peer name to-bastion netns {name}\naddress add {BASTION}/30 dev to-home\nlink set to-home up\n"
    run(*cluster.gateway, "ip", "-batch", "-", input=links)
    run("ip", "-netns", name, "-batch", "-", input="address add 192.0.2.2/30 dev to-bastion\nlink set to-bastion up\nlink set lo up\n")
    for key in ("host", "operator"):
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", home.directory / key)
    (home.directory / "known_hosts").write_text(f"{BASTION} {(home.directory / 'host.pub').read_text()}")
    options = [f"ListenAddress {BASTION}", "PidFile none", "StrictModes no", "PasswordAuthentication no", "UsePAM yes"]
    options += [f"HostKey {home.directory}/host", f"AuthorizedKeysFile {home.directory}/operator.pub"]
    run("install", "--directory", "/run/sshd")
    server = cluster.serve("sshd", "/usr/sbin/sshd", "-D", "-e", "-f", "/dev/null", *(f"-o{option}" for option in options))
    wait_for_port(home, BASTION, 22)
    yield home
    server.kill()
    run(*cluster.gateway, "ip", "link", "delete", "to-home")
    run("ip", "netns", "delete", name)


def wait_for_port(home, address, port):
    eventually(lambda: run("nsenter", f"--net={home.network}", "bash", "-c", f"</dev/tcp/{address}/{port}"), 30)


@contextmanager
def tunnel(home):
    ssh = ["ssh", "-F", "/dev/null", "-N", "-D", "127.0.0.1:1080", "-i", "operator", "-oUserKnownHostsFile known_hosts", "-oBatchMode yes"]
    with started("nsenter", f"--net={home.network}", *ssh, f"root@{BASTION}", cwd=home.directory):
        wait_for_port(home, "127.0.0.1", 1080)
        yield


def failure_reasons(home, *nodes):
    return {node["error"]["reason"] for node in home.json("node", "status", *nodes, "--proxy", SOCKS, exit=1)["nodes"]}


def test_commands_work_through_ssh_and_a_dead_tunnel_is_no_dead_node(cluster, home):
    worker = cluster.workers[0]
    assert "Network is unreachable" in home("status", exit=1).output
    with tunnel(home):
        status = eventually(lambda: home("status", "--proxy", SOCKS)).output
        assert f"connected through the proxy {SOCKS}" in status and not re.search("not directly reachable|cannot query", status)
        home.set({f"nodes.{worker.name}.labels": {"through": "bastion"}})
        assert_matches(home.with_environment(KINDLING_PROXY=SOCKS)("apply", "--yes").output, "^done")
        assert eventually(lambda: cluster.kubectl.names("nodes", "--selector=through=bastion"), 10) == {worker.name}
        shutil.copy(home.cluster_file, cluster.directory)

        run("ip", "-netns", worker.network, "address", "delete", f"{worker.address}/24", "dev", "host0")
        assert failure_reasons(home, worker.name) == {"unreachable"}
        worker.run("networkctl", "reconfigure", "host0")
        run(*cluster.gateway, "ip", "link", "set", "to-home", "down")
        assert failure_reasons(home) == {"no-route"}
        run(*cluster.gateway, "ip", "link", "set", "to-home", "up")
    assert failure_reasons(home) == {"no-route"}
    assert f"the proxy {SOCKS} is not responding" in home("status", "--proxy", SOCKS, exit=1).output


def test_status_works_through_an_http_proxy_with_a_password(cluster, home):
    password, configuration = "canary-password", home.directory / "tinyproxy.conf"
    need_packages("tinyproxy:tinyproxy-bin")
    configuration.write_text(f"Listen {BASTION}\nPort 3128\nBasicAuth operator {password}\n")
    with started(*cluster.gateway, "tinyproxy", "-d", "-c", configuration):
        status = eventually(lambda: home.with_environment(KINDLING_PROXY=f"http://operator:{password}@{BASTION}:3128")("status")).output
        assert "is healthy" in status and password not in status
        assert "requires credentials" in home("status", "--proxy", f"http://{BASTION}:3128", exit=1).output


@pytest.mark.consumes_cluster
def test_staged_update_survives_a_reboot_and_the_upgrade_an_interrupted_tunnel(cluster, home):
    image, worker, remote = cluster.image.successor(), cluster.workers[0], home.with_environment(KINDLING_PROXY=SOCKS)
    with tunnel(home):
        staging = remote("upgrade", image.update, "--stage-only", "--yes").output
        assert_matches(staging, "^done", "overwrites the rollback slot", f"{worker.name}: received the image")
        upgrades.assert_has_no_control_plane_image(worker)
        assert home.cluster_file.read_text() == cluster.kindling.cluster_file.read_text()
        remote("reboot", worker.name, "--yes")
    upgrades.assert_all_run(cluster, cluster.image)

    with upgrades.upgraded_to(cluster, image), ExitStack() as first_tunnel:
        first_tunnel.enter_context(tunnel(home))
        with remote.started("upgrade", image.update, "--yes") as command:
            command.read_until(r"^\[ *\d+ s\]")
            first_tunnel.close()
            command.read_until(f"warning: the proxy {SOCKS}")
            with tunnel(home):
                assert_matches(command.finish(), "^done", f"{worker.name}: has already staged the image")
    assert [*cluster.state.glob("nodes/*/var/lib/kindling/uploaded-update")] == []
    scenarios.check_cis(cluster)

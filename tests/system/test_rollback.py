"""Rollbacks of an image upgrade, and the agent's pause of the API server."""

from contextlib import contextmanager
from datetime import UTC, datetime, timedelta

from commands import eventually

AGENT = "kindling-upgrade.service"
# The worker must start its upgrade within this time.
MIN_WINDOW = timedelta(seconds=45)
REBOOT_TIMEOUT_SECONDS = 900


def images(cluster):
    return {node["metadata"]["name"]: node["metadata"]["labels"]["kindling/image"] for node in cluster.kubectl.items("nodes")}


def stored_plan(cluster):
    return cluster.kubectl.json("get", "configmap", "kindling-upgrade", "--namespace=kube-system")["data"]["plan"]


def rollout(cluster):
    return cluster.kindling.json("rollout", "status", exit=None)


@contextmanager
def without_upgrade_agent(node):
    node.run("systemctl", "mask", "--runtime", "--now", AGENT)
    yield
    node.run("systemctl", "unmask", "--runtime", AGENT)
    node.run("systemctl", "restart", "kindling-upgrade.timer")


@contextmanager
def without_boot_entry(node, image):
    entry, hidden = f"/boot/EFI/Linux/kindling_{image}.efi", "/run/hidden.efi"
    node.run("mv", entry, hidden)
    yield
    node.run("mv", hidden, entry)


def upgrade_in_a_window(cluster, image):
    """Returns when the window has closed. Only the worker's reboot needs the window, so that it can be short."""
    cluster.kindling("upgrade", image.update, "--yes", "--skip", cluster.workers[0].name)
    cluster.kindling("upgrade", image.update, "--yes", "--stage-only")
    end = (datetime.now(UTC) + MIN_WINDOW + timedelta(minutes=1)).replace(second=0)
    cluster.kindling("upgrade", image.update, "--yes", "--window", f"{end - timedelta(hours=1):%H:%M}-{end:%H:%M}")
    eventually(lambda: datetime.now(UTC) > end)


def test_rollback_starts_at_once_and_can_be_repeated(cluster):
    control_plane, worker = cluster.control_planes[0], cluster.workers[0]
    old, new = cluster.image.version, cluster.image.successor()
    upgrade_in_a_window(cluster, new)
    assert set(images(cluster).values()) == {new.version}

    # A pipeline repeats the upgrade.
    plan = stored_plan(cluster)
    for options in ([], ["--stage-only"]):
        assert cluster.kindling.json_lines("upgrade", new.update, "--yes", *options)[-1]["state"] == "done"
    assert stored_plan(cluster) == plan

    with without_boot_entry(control_plane, old):
        for option in ("--dry-run", "--yes"):
            assert f"neither slot of {control_plane.name}" in cluster.kindling("upgrade", "rollback", option, exit=78).output
    assert stored_plan(cluster) == plan

    with without_upgrade_agent(worker), cluster.kindling.started("upgrade", "rollback", "--yes"):
        eventually(lambda: stored_plan(cluster) != plan)
        eventually(lambda: rollout(cluster).get("nodes", {}).get(control_plane.name) == "rolled back", REBOOT_TIMEOUT_SECONDS)
        cluster.kindling("rollout", "abort")
        eventually(lambda: rollout(cluster).get("state") == "aborted")
    assert images(cluster) == {control_plane.name: old, worker.name: new.version}

    cluster.kindling("upgrade", "rollback", "--yes")
    assert set(images(cluster).values()) == {old}

    plan = stored_plan(cluster)
    assert "nothing to roll back" in cluster.kindling("upgrade", "rollback", "--yes").output
    assert stored_plan(cluster) == plan


def test_killed_upgrade_agent_leaves_no_api_server_paused(cluster):
    node = cluster.control_planes[0]
    container = node.run("crictl", "ps", "--quiet", "--name=kube-apiserver").stdout.strip()
    pid = node.run("crictl", "inspect", "--output=go-template", "--template={{.info.pid}}", container).stdout.strip()
    node.run("systemctl", "restart", AGENT)

    node.run("sh", "-c", f"kill -STOP {pid} && systemctl kill --signal=KILL {AGENT}")

    eventually(lambda: "State:\tT" not in node.run("cat", f"/proc/{pid}/status").stdout, 30)

"""Saves what a released agent has stored and printed as fixtures in agent/tests/data/released."""

import json

from commands import ROOT
from scenarios import empty_update


def save(release, name, content):
    path = ROOT / "agent/tests/data/released" / release / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(content if isinstance(content, str) else json.dumps(content, indent=2) + "\n")


def key_paths(value, names, prefix=""):
    """Yields each key path of a JSON value. Keys that are node names become `*`."""
    if isinstance(value, list):
        for item in value:
            yield from key_paths(item, names, f"{prefix}[]")
    elif isinstance(value, dict):
        for key, item in value.items():
            path = f"{prefix}.{'*' if key in names else key}"
            yield path
            yield from key_paths(item, names, path)


def record_nodes(cluster, released, release):
    member, documents = cluster.etcd_members[0], []
    for node in cluster.nodes:
        status = node.run("kindling", "status", "--json").stdout
        (cluster.directory / f"{node.name}.json").write_text(status)
        documents += [("status", json.loads(status)), ("certs", json.loads(node.run("kindling", "certs", "--json").stdout))]
    member.run("kindling", "snapshot", "now")
    documents += [
        ("report", released.json("report", "master1.json", "node1.json", "--out", "report")),
        ("status-cluster", released.json("status")),
        ("snapshot-list", json.loads(member.run("kindling", "snapshot", "list", "--json").stdout)),
        ("upgrade-plan", released.json("upgrade", empty_update(cluster, cluster.image.kubernetes), "--dry-run")),
    ]
    names = {node.name for node in cluster.nodes}
    save(release, "live-keys.txt", "".join(sorted({f"{name} {path}\n" for name, value in documents for path in key_paths(value, names)})))
    for node in map(cluster.node, ["master1", "master2", "node1", "ha1", "etcd1"]):
        save(release, f"nodes/{node.name}.role.toml", node.path("/etc/kindling/role.toml").read_text())
        save(release, f"nodes/{node.name}.status.json", node.path("/var/lib/kindling/status.json").read_text())
    save(release, "snapshot.json", min(member.path("/var/lib/kindling/snapshots").glob("*/record.json")).read_text())


def record_changes(cluster, released, release, image):
    system = cluster.kubectl.in_namespace("kube-system")
    for name in ("applied.json", "ledger.json"):
        save(release, f"applied/{name}", cluster.control_planes[0].path(f"/var/lib/kindling/config/{name}").read_text())
    for name in ("kindling-setup", "kindling-upgrade"):
        save(release, f"applied/{name}.json", system.json("get", "configmap", name))
    bindings = [item for item in system.items("clusterrolebindings") if item["metadata"]["name"].startswith("kindling:operator:")]
    save(release, "applied/bindings.json", {"items": bindings})
    save(release, "upgrade/archives.json", next(image.update.glob("*.archives.json")).read_text())
    released("upgrade", image.update, "--stage-only", "--yes")
    save(release, "upgrade/stage-plan.json", system.json("get", "configmap", "kindling-upgrade")["data"]["plan"])


def record_upgrade(cluster, released, release):
    """Succeeds once a Node has both a task and a report. No node runs the new image yet."""
    keys = ("name", "labels", "annotations", "creationTimestamp")
    nodes = [{"metadata": {key: item["metadata"][key] for key in keys}} for item in cluster.kubectl.items("nodes")]
    assert any(node["metadata"]["annotations"].keys() >= {"kindling/turn", "kindling/upgrade"} for node in nodes)
    save(release, "upgrade/nodes.json", {"items": nodes})
    for namespace in ("kube-system", "kube-public"):
        save(release, f"upgrade/{namespace}.json", cluster.kubectl.json("get", "configmap", "kindling-upgrade", f"--namespace={namespace}"))
    save(release, "upgrade/status.json", released.json("rollout", "status", exit=3))
    return True


def record_durations(cluster, release):
    save(release, "upgrade/durations.json", next(cluster.directory.glob(".kindling/*.durations.json")).read_text())

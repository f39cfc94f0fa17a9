"""Drains and key rotations beside a user's workloads, on a cluster whose only worker has nowhere to move its pods."""

from commands import eventually
from workloads import is_ready, pod, pod_spec, workload

SERVER = "mkdir /tmp/www && echo ok >/tmp/www/index.html && exec httpd -f -p 8080 -h /tmp/www"
ROTATE = ("secrets", "rotate-identity", "ca", "--same-key")


def ready_pods(kubectl, app):
    """Returns the UID of each available pod, by its name."""
    pods = [it for it in kubectl.items("pods", f"--selector=app={app}") if is_ready(it) and "deletionTimestamp" not in it["metadata"]]
    return {it["metadata"]["name"]: it["metadata"]["uid"] for it in pods}


def wait_for(kubectl, **counts):
    eventually(lambda: {app: len(ready_pods(kubectl, app)) for app in counts} == counts, 300)


def probe(script):
    return {"readinessProbe": {"exec": {"command": ["sh", "-c", script]}, "periodSeconds": 2, "timeoutSeconds": 10, "failureThreshold": 1}}


def objects(disruptions, reason):
    return [name for effect in disruptions if effect["reason"] == reason for name in effect["objects"]]


def test_dry_runs_name_the_budget_and_the_outage(cluster, kubectl):
    worker, namespace = cluster.workers[0].name, kubectl.namespace
    spec = {"minAvailable": 1, "selector": {"matchLabels": {"app": "web"}}}
    budget = {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "keep"}, "spec": spec}
    kubectl.apply(workload("Deployment", "web", replicas=2), budget, pod("bare"))
    wait_for(kubectl, web=2, bare=1)
    kubectl("wait", "pdb/keep", "--for=jsonpath={.status.disruptionsAllowed}=1", "--timeout=60s")
    before = ready_pods(kubectl, "web")

    plan = cluster.kindling.json("reboot", "--dry-run", exit=78)
    assert objects(plan["disruptions"], "blocking-disruption-budget") == [f"PodDisruptionBudget {namespace}/keep"]
    assert f"Deployment {namespace}/web" in objects(plan["disruptions"], "workload-down")
    assert f"--force-drain {worker}" in plan["refusals"][0]["remedy"]
    cluster.kindling("reboot", "--yes", exit=78)
    cluster.kindling("reboot", "--dry-run", "--force-drain", worker)
    for command in (["reboot", "--direct"], ["node", "shutdown"], ["node", "reset"], ["node", "remove"]):
        cause = cluster.kindling.json(*command, worker, "--dry-run", exit=1)["nodes"][0]["error"]["cause"]
        assert f"PodDisruptionBudget {namespace}/keep" in cause
        assert f"Deployment {namespace}/web is down" in cause
    assert ready_pods(kubectl, "web") == before

    kubectl("delete", "pdb/keep")
    removal = cluster.kindling.json("node", "remove", worker, "--dry-run")["nodes"][0]["result"]
    assert objects(removal["disruptions"], "pod-deleted") == [f"Pod {namespace}/bare"]


def test_reboot_keeps_a_bare_pod_and_uncordons_the_only_worker(cluster, kubectl):
    worker = cluster.workers[0].name
    spec = {"selector": {"app": "server"}, "ports": [{"port": 8080}]}
    kubectl.apply({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "server"}, "spec": spec})
    address = kubectl.json("get", "service/server")["spec"]["clusterIP"]
    agent = pod_spec(container=probe(f"timeout 5 wget -qO- http://{address}:8080/"))
    kubectl.apply(workload("Deployment", "server", pod_spec(SERVER)), workload("DaemonSet", "agent", agent), pod("bare"))
    wait_for(kubectl, server=1, agent=1, bare=1)
    bare, server = ready_pods(kubectl, "bare"), ready_pods(kubectl, "server")

    output = cluster.kindling("reboot", worker, "--yes", "--health-timeout", "5m").output
    assert f"pod {kubectl.namespace}/bare has no controller: it stays on {worker}" in output
    assert not kubectl.json("get", "node", worker)["spec"].get("unschedulable")
    wait_for(kubectl, server=1, agent=1, bare=1)
    assert ready_pods(kubectl, "bare") == bare
    assert ready_pods(kubectl, "server") != server


def test_rotation_spares_a_degraded_workload_and_evicts_a_pod_without_room_for_a_second(cluster, kubectl):
    worker, marker = cluster.workers[0], "/var/tmp/failed-replicas"
    worker.run("mkdir", "-p", marker)
    mount = {"volumeMounts": [{"name": "failed", "mountPath": "/failed"}]}
    volumes = [{"name": "failed", "hostPath": {"path": marker}}]
    database = pod_spec(container=probe('test ! -e "/failed/$HOSTNAME"') | mount, volumes=volumes)
    with_port = pod_spec(container={"ports": [{"containerPort": 8080, "hostPort": 18080}]})
    # The dry run does not evaluate a quota that has a scope, so the rotation must undo its rolling update.
    scope = {"matchExpressions": [{"scopeName": "PriorityClass", "operator": "In", "values": ["system-cluster-critical"]}]}
    spec = {"hard": {"pods": "1"}, "scopeSelector": scope}
    kubectl.apply({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "one"}, "spec": spec})
    kubectl.apply(
        workload("StatefulSet", "db", database, replicas=3),
        workload("Deployment", "proxy", with_port),
        workload("Deployment", "limited", pod_spec(priorityClassName="system-cluster-critical")),
    )
    wait_for(kubectl, db=3, proxy=1, limited=1)
    worker.run("touch", f"{marker}/db-0")
    wait_for(kubectl, db=2)
    before = {app: ready_pods(kubectl, app) for app in ("db", "proxy", "limited")}

    plan = cluster.kindling.json(*ROTATE, "--dry-run")
    assert objects(plan["disruptions"], "degraded-workload") == [f"StatefulSet {kubectl.namespace}/db"]
    rotate = (*ROTATE, "--yes", "--health-timeout", "1m")
    cause = f"StatefulSet {kubectl.namespace}/db (only 2 of 3 replicas are available)"
    with cluster.kindling.started(*rotate) as interrupted:
        assert any(f"waiting for {cause}" in line for line in interrupted.stdout)
    assert cause in cluster.kindling(*rotate, exit=1).stderr
    assert {app: ready_pods(kubectl, app) for app in before} == before

    worker.run("rm", f"{marker}/db-0")
    cluster.kindling(*ROTATE, "--yes")
    wait_for(kubectl, db=3, proxy=1, limited=1)
    for app, pods in before.items():
        assert not set(pods.values()) & set(ready_pods(kubectl, app).values())
        assert len(kubectl.items("pods", f"--selector=app={app}")) == len(ready_pods(kubectl, app))

"""Follows docs/team.md and docs/first-application.md as they are written, from two clones and a CI directory."""

import json
import os
import re
import subprocess
import textwrap
from collections import Counter
from contextlib import contextmanager
from dataclasses import replace

import pytest
from commands import eventually, run
from manual import blocks
from workloads import pod_spec, workload
from workstation import API_PORT, BINARY

ADDRESS = "10.0.0.200"
NAMES = ["shop.example.org", "www.example.org"]
REQUESTS_PER_SECOND = 10


class Shell:
    """A person's or a job's shell in a cluster directory. Only curl runs in the nodes' network."""

    def __init__(self, cluster, home, name, remote=None):
        self.name, programs = name, home / name / "bin"
        programs.mkdir(parents=True)
        self.directory = home / name / "clone" if remote else cluster.directory
        if remote:
            run("git", "clone", remote, self.directory)
            # On real VMs, a clone needs no such link.
            (self.directory / ".kindling").mkdir()
            (self.directory / ".kindling/team.local").symlink_to(cluster.state)
        access = f"--server=https://127.0.0.1:{API_PORT} --tls-server-name=kubernetes"
        for program, command in [("kubectl", f"{cluster.image.kubectl} {access}"), ("curl", f"{' '.join(cluster.gateway)} /usr/bin/curl")]:
            (programs / program).write_text(f'#!/bin/sh\nexec {command} "$@"\n')
            (programs / program).chmod(0o755)
        (programs / "kindling").symlink_to(BINARY)
        self.environment = {"PATH": f"{programs}:{os.environ['PATH']}", "HOME": str(home / name), "USER": name}
        self.environment |= {"KUBECONFIG": str(self.directory / f"operators/{name}.conf")}
        self.environment |= {f"GIT_{who}_{key}": f"{name}@example.org" for who in ("AUTHOR", "COMMITTER") for key in ("NAME", "EMAIL")}
        self.kindling = replace(cluster.kindling, directory=self.directory)

    def use_key(self, identity):
        self.environment["KINDLING_AGE_IDENTITY"] = str(identity)
        self.kindling = self.kindling.with_environment(KINDLING_AGE_IDENTITY=identity)

    def __call__(self, script, exit=0, **variables):
        shell = ["nsenter", f"--net={self.kindling.network}", "bash", "-eo", "pipefail", "-c", script]
        return run(*shell, cwd=self.directory, env=self.environment | {key: str(value) for key, value in variables.items()}, exit=exit)


def share_the_cluster(cluster, home):
    """Returns the shells of two administrators, who have each logged in before they pull."""
    share, login, add_viewer, *_ = blocks("team")
    remote, keys = home / "remote.git", {}
    for name in ("alice", "bob"):
        run("age-keygen", "--output", home / f"{name}.key")
        keys[name] = run("age-keygen", "-y", home / f"{name}.key").stdout.strip()
    founder = Shell(cluster, home, "founder")
    founder.use_key(home / "alice.key")
    founder(f"git init --bare -b main {remote} && git clone --no-checkout {remote} {home}/empty && mv {home}/empty/.git .")
    founder(f"git symbolic-ref HEAD refs/heads/main && git config push.autoSetupRemote true\n{share}", COLLEAGUES_KEY=keys["bob"])
    alice, bob = shells = [Shell(cluster, home, name, remote) for name in keys]
    for shell in shells:
        shell.use_key(home / f"{shell.name}.key")
        shell(login)
        assert not (shell.directory / "seeds").exists() and not (shell.directory / "secrets.toml").exists()
    alice(add_viewer)
    return alice, bob, keys["bob"]


def run_the_application(cluster, shell):
    *steps, fetch, back_up, restore = blocks("first-application")
    addons, table = blocks("first-application", language="toml")[0].split("\n\n")
    shell.kindling.edit('addons = ["flannel"]', addons)
    shell.kindling.append(table)
    for step in steps:
        shell(step)
    [expected] = blocks("first-application", language="text")
    assert shell(fetch).stdout == expected
    shell(back_up)
    volume = shell("kubectl -n shop get persistentvolumeclaim shop -o jsonpath={.spec.volumeName}").stdout
    shell(restore)
    assert shell("kubectl -n shop get persistentvolumeclaim shop -o jsonpath={.spec.volumeName}").stdout != volume
    assert shell(fetch).stdout == expected
    shell('git commit -am "Add the add-ons" && git pull --rebase && git push')
    eventually(lambda: len(traefik_nodes(cluster)) == 2, 180)


def traefik_nodes(cluster):
    pods = cluster.kubectl.items("pods", "--namespace=traefik")
    return {pod["spec"].get("nodeName") for pod in pods if "deletionTimestamp" not in pod["metadata"]}


@contextmanager
def clients(cluster, certificate, counts):
    """Requests each name on a new connection each time, and counts the HTTP statuses. A lost request has the status 000."""
    processes = {}
    for name in NAMES:
        options = ["--silent", "--max-time", "2", "--rate", f"{REQUESTS_PER_SECOND}/s", "--header", "Connection: close", "--http1.1"]
        options += ["--cacert", certificate, "--resolve", f"{name}:443:{ADDRESS}", "--write-out", "%{stderr}%{http_code}\n"]
        command = [*cluster.gateway, "curl", *options, f"https://{name}/news/today?[1-10000]"]
        processes[name] = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    try:
        yield
    finally:
        for name, process in processes.items():
            process.terminate()
            counts[name] = Counter(process.communicate(timeout=30)[1].split())


def reboot_the_announcing_worker(cluster, shell):
    """The page's application has one replica, so two stateless replicas stand in for it."""
    kubectl = replace(cluster.kubectl, namespace="shop")
    container = {"readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 1}, "lifecycle": {"preStop": {"sleep": {"seconds": 5}}}}
    spread = {"maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "DoNotSchedule", "nodeTaintsPolicy": "Honor"}
    spec = pod_spec("mkdir /tmp/news; echo open >/tmp/news/today; httpd -f -p 8080 -h /tmp", container, terminationGracePeriodSeconds=6)
    spec["topologySpreadConstraints"] = [spread | {"labelSelector": {"matchLabels": {"app": "front"}}}]
    kubectl.apply(workload("Deployment", "front", spec, replicas=2))
    kubectl("rollout", "status", "deployment/front", "--timeout=120s")
    kubectl("set", "selector", "service/shop", "app=front")
    [plane] = cluster.control_planes
    if plane.name in traefik_nodes(cluster):
        kubectl("cordon", plane.name)
        cluster.kubectl("delete", "pods", "--namespace=traefik", f"--field-selector=spec.nodeName={plane.name}")
        kubectl("uncordon", plane.name)
    cluster.kubectl("rollout", "status", "deployment/traefik", "--namespace=traefik", "--timeout=120s")

    def announcer():
        run(*cluster.gateway, "curl", "--silent", "--max-time", "2", f"http://{ADDRESS}/")
        mac = json.loads(run(*cluster.gateway, "ip", "-json", "neighbour", "show", ADDRESS).stdout)[0].get("lladdr", "none")
        return next((node for node in cluster.workers if mac in node.run("ip", "link").stdout), None)

    worker, counts = eventually(announcer), {}
    with clients(cluster, shell.directory / "shop.crt", counts):
        shell.kindling("reboot", "--node", worker.name, "--yes")
    print(f"HTTP statuses during the reboot of {worker.name}: {counts}")
    for statuses in counts.values():
        assert statuses["200"] > 100 and statuses.total() - statuses["200"] <= 3, counts


def run_the_pipeline(cluster, shell, home):
    shell(blocks("team")[3])
    [pipeline] = blocks("team", language="yaml")
    review, backup = (textwrap.dedent(text) for text in re.findall(r"run: \|\n((?: {10}.*\n)+)", pipeline))
    job = Shell(cluster, home, "job", home / "remote.git")
    (job.directory / "secrets.toml.age").unlink()
    runner = {"RUNNER_TEMP": home / "job", "GITHUB_WORKSPACE": job.directory}

    def secret(name):
        return (shell.directory / "operators" / name).read_text()

    def reviewed(exit=0):
        job(review, exit=exit, PEM=secret("ci-review.pem"), CONF=secret("ci-review.conf"), **runner)
        return json.loads((job.directory / "plan.json").read_text())

    assert reviewed()["state"] == "unchanged"
    job.kindling("status", "--credential", home / "job/pem", "--kubeconfig", home / "job/conf")
    job.kindling.append('[api_server_args]\nmax-requests-inflight = "500"')
    plan = reviewed()
    assert [change["key"] for node in plan["diff"]["nodes"] for change in node["changes"]] == ["api_server_args.max-requests-inflight"]
    job.kindling.edit("\nversion = 1\n", '\nversion = 1\nservices = "10.112.0.0/16"\n')
    assert "change-not-possible" in [refusal["reason"] for refusal in reviewed(exit=1)["refusals"]]
    job("git checkout cluster.toml")

    job(backup, PEM=secret("ci-backup.pem"), **runner)
    [snapshot] = (home / "job/etcd-backups").iterdir()
    shell.kindling("snapshot", "verify", snapshot)
    nodes = job.kindling.json("node", "status", "--credential", home / "job/pem", exit=1)["nodes"]
    assert {node["error"]["reason"] for node in nodes} == {"denied"}


def diagnose(cluster, shell):
    worker = cluster.workers[0].name

    def probe(target, exit):
        return shell.kindling.json("node", "probe", target, "--node", worker, exit=exit)["nodes"][0]["result"]

    assert probe("kubeapi.kindling.test", 0)["addresses"] == ["10.0.0.10"]
    assert probe(f"http://{ADDRESS}/", 0)["http_status"] == 404
    for target, stage in [("absent.kindling.test", "dns"), ("10.0.0.2:81", "tcp"), (f"https://{ADDRESS}/", "tls")]:
        assert probe(target, 1)["failure"]["stage"] == stage
    network = shell.kindling.json("node", "network", worker)["nodes"][0]["result"]
    assert network["resolvers"] == ["10.0.0.2"] and network["clock"]["in_container"]
    debug = blocks("troubleshooting")
    [debug] = [text.strip().replace("-it", "--attach") for text in debug if "kubectl -n kube-system debug" in text]
    assert "curl" in shell(f"{debug} sh -c 'sleep 3; curl --version'").stdout
    assert "PodSecurity" in shell(debug.replace("kube-system", "default"), exit=1).stderr


def remove_a_colleague(shell, colleague, key):
    colleague("git pull --rebase && kubectl get nodes && kindling node status")
    shell(blocks("team")[-1], COLLEAGUE=colleague.name, COLLEAGUES_KEY=key)
    colleague("git pull --rebase")
    colleague('age --decrypt --identity "$KINDLING_AGE_IDENTITY" --output /dev/null secrets.toml.age', exit=1)
    colleague.kindling("operator", "login", colleague.name, exit=78)
    assert {node["error"]["reason"] for node in colleague.kindling.json("node", "status", exit=1)["nodes"]} == {"denied"}
    assert "Forbidden" in colleague("kubectl get nodes", exit=1).stderr
    shell.kindling("status")


@pytest.mark.topology("team", addons="local-path metallb traefik")
@pytest.mark.consumes_cluster
@pytest.mark.timeout(1800)
def test_first_week_of_a_team(cluster, tmp_path):
    alice, bob, bobs_key = share_the_cluster(cluster, tmp_path)
    cluster.dns_server.start()
    bob.kindling.edit('gateway = "10.0.0.2"', 'gateway = "10.0.0.2"\ndns = ["10.0.0.2"]')
    run_the_application(cluster, bob)
    alice("git pull --rebase")
    diagnose(cluster, alice)
    run_the_pipeline(cluster, alice, tmp_path)
    reboot_the_announcing_worker(cluster, bob)
    remove_a_colleague(alice, bob, bobs_key)

"""A real cluster that `kindling up` runs on this host."""

import hashlib
import re
import shutil
import subprocess
import tomllib
from dataclasses import dataclass
from pathlib import Path

from commands import ROOT, eventually, run
from dns_server import DnsServer
from workstation import API_PORT, Kindling, Kubectl

NETWORKS = Path("/run/netns")
HEALTH_TIMEOUT_SECONDS = 300
# Emulated VMs need most of this.
BOOT_TIMEOUT_SECONDS = 3600


@dataclass(frozen=True)
class Node:
    cluster: "Cluster"
    name: str
    role: str
    address: str

    @property
    def directory(self):
        """Has the node's console log, and its disk or its directories `upper` and `var`."""
        return self.cluster.state / "nodes" / self.name

    def power(self, action):
        self.cluster.kindling("power", action, self.name, "--state", self.cluster.state)

    def run(self, *command, **options):
        """Runs a command in an nspawn container, to inject a fault or to observe."""
        # nsenter stops itself if its child is stopped, as all processes briefly are during a shutdown. Hence --no-fork, after
        # which only the child of `timeout` is in the node's PID namespace.
        enter = ["nsenter", "--target", self._init_pid(), "--mount", "--uts", "--ipc", "--net", "--pid", "--no-fork"]
        return run(*enter, "timeout", "--foreground", "30m", *command, **options)

    def is_on(self):
        """Whether an nspawn container is starting or running."""
        pattern = f"--machine=kindling-{self.cluster.id}-{self.name} "
        return subprocess.run(["pgrep", "--full", "--", pattern], capture_output=True, timeout=60).returncode == 0

    def _init_pid(self):
        groups = [*Path("/sys/fs/cgroup").glob(f"kindling-{self.cluster.id}-{self.name}")]
        groups += Path("/sys/fs/cgroup").glob(f"systemd/**/kindling-{self.cluster.id}-{self.name}")
        for pid in (pid for group in groups for file in group.glob("**/init.scope/cgroup.procs") for pid in file.read_text().split()):
            if re.search(r"^NSpid:\s+\d+\s+1$", Path(f"/proc/{pid}/status").read_text(), re.MULTILINE):
                return pid
        raise AssertionError(f"{self.name} is not running")


class Cluster:
    def __init__(self, topology, image, driver):
        self.topology, self.image, self.driver = topology, image, driver
        self.work = ROOT / "build/system" / f"{topology}-{driver}-{image.kubernetes}"
        self.state = self.work / "state"
        # `kindling up` derives the names of namespaces and control groups in the same way.
        self.id = hashlib.sha256(bytes(self.state)).hexdigest()[:6]
        self._network = NETWORKS / f"workstation-{self.id}"
        self.gateway_network = NETWORKS / f"kindling-{self.id}"
        self.directory = self.work / "cluster"
        self.kindling = Kindling(self._network, self.directory)
        self.kubectl = Kubectl(self._network, image.kubectl, self.directory / "seeds/admin.conf")
        self.dns_server = DnsServer(self.gateway, self.work / "dnsmasq.pid")

    @property
    def nodes(self):
        declared = tomllib.loads(self.kindling.cluster_file.read_text())["nodes"]
        return [Node(self, name, node["role"], node["address"].partition("/")[0]) for name, node in declared.items()]

    @property
    def control_planes(self):
        return [node for node in self.nodes if node.role == "control-plane"]

    @property
    def workers(self):
        return [node for node in self.nodes if node.role == "worker"]

    @property
    def gateway(self):
        """The prefix of a command that runs on the gateway of nspawn containers, such as a site's DNS server."""
        return ["nsenter", f"--net={self.gateway_network}"]

    def exists(self):
        return self._network.exists() and self.state.exists()

    def render(self):
        """Creates the cluster directory, and removes what an earlier run has left."""
        self.remove()
        self.directory.mkdir(parents=True)
        run("ip", "netns", "add", self._network.name)
        run("ip", "-netns", self._network.name, "link", "set", "lo", "up")
        self.kindling("new", ".", "--example", "demo")
        text = (ROOT / "tests/cluster/topologies" / f"{self.topology}.toml").read_text()
        self.kindling.cluster_file.write_text(re.sub(r"(?m)^kubernetes = .*", f'kubernetes = "{self.image.kubernetes}"', text))
        self.kindling("render")

    def up(self, *arguments):
        options = ["--driver", self.driver, "--image", self.image.directory, "--state", self.state, "--port", API_PORT]
        self.kindling("up", *options, *arguments, timeout=BOOT_TIMEOUT_SECONDS)

    def wait_until_healthy(self, seconds=HEALTH_TIMEOUT_SECONDS):
        eventually(lambda: self.kindling("status"), seconds)

    def save_logs(self, directory):
        """Copies what explains a failure: the nodes' consoles, journals and pod logs, and the cluster's pods and events."""
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True)
        for path in [*self.state.glob("nodes/*/console.log"), *self.state.glob("nodes/*/var/log")]:
            run("cp", "--archive", path, directory / "-".join(path.relative_to(self.state / "nodes").parts), exit=None)
        objects = self.kubectl("get", "nodes,pods,events", "--all-namespaces", "--output=wide", "--request-timeout=20s", exit=None)
        (directory / "objects.txt").write_text(objects.output)

    def remove(self):
        self.dns_server.stop()
        if self.state.exists():
            self.kindling("down", "--state", self.state)
        if self._network.exists():
            run("ip", "netns", "delete", self._network.name)
        if self.work.exists():
            shutil.rmtree(self.work)

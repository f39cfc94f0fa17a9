"""A real cluster that `kindling up` runs on this host."""

import hashlib
import json
import os
import re
import shutil
import subprocess
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from ipaddress import ip_address
from pathlib import Path

from commands import ROOT, eventually, run, started
from dns_server import DnsServer
from workstation import API_PORT, Kindling, Kubectl, read_toml

NETWORKS = Path("/run/netns")
# tests/suite sets it for suites that may run beside each other.
SUITE = os.environ.get("SUITE", "")
RUNTIME = os.environ.get("RUNTIME", "containerd")
HEALTH_TIMEOUT_SECONDS = 300
# Emulated VMs need most of this.
BOOT_TIMEOUT_SECONDS = 3600


@dataclass(frozen=True)
class Node:
    cluster: Cluster
    name: str
    role: str
    address: str
    address6: str = ""

    @property
    def addresses(self):
        return [address for address in (self.address, self.address6) if address]

    @property
    def directory(self):
        """Has the node's console log, and its disk or its directories `upper` and `var`."""
        return self.cluster.state / "nodes" / self.name

    @property
    def network(self):
        """The name of an nspawn container's network namespace."""
        return f"kindling-{self.cluster.id}-{self.name}"

    @property
    def kubectl(self):
        """Connects to this node's API server."""
        return self.cluster.kubectl_at(f"{self.address}:6443")

    @property
    def console(self):
        file = self.directory / "console.log"
        return file.read_text(errors="replace") if file.exists() else ""

    def path(self, path):
        """Returns where an nspawn container's disk has a file in /var, or a changed one in /etc."""
        return self.directory / ("upper" if path.startswith("/etc/") else "") / path.lstrip("/")

    def power(self, action):
        self.cluster.power(action, [self])

    def attach_seed(self, seeds=None):
        """An nspawn container has no seed drive: its seed is a directory on its disk."""
        files = [(seeds or self.cluster.seeds) / self.name / file for file in ("meta-data", "network-config", "user-data")]
        run("install", "-D", "--mode=600", "--target-directory", self.path("/var/lib/cloud/seed/nocloud"), *files)

    def at_first_boot(self, script):
        """Runs a script in the background of a VM's first boot, from early on. The seed becomes a CD."""
        seed = self.cluster.seeds / self.name
        once = '[ ! -e /var/lib/staged ] || exit 0; touch /var/lib/staged; sync; printf %s "$0" >/run/staged.sh'
        command = ["sh", "-c", f"{once}; systemd-run --no-block --unit=staged sh /run/staged.sh", script]
        with (seed / "user-data").open("a") as file:
            # The image's cloud-init runs no commands, unless a seed names the module too.
            file.write(f"cloud_init_modules: [bootcmd, write-files, set_hostname, users-groups]\nbootcmd: {json.dumps([command])}\n")
        (seed / "seed.img").unlink()
        run("xorriso", "-as", "mkisofs", "-V", "CIDATA", "-J", "-r", "-o", "seed.img", "meta-data", "network-config", "user-data", cwd=seed)

    def wait_for_console(self, pattern, seconds=180):
        eventually(lambda: re.search(pattern, self.console), seconds)

    def run(self, *command, **options):
        """Runs a command in an nspawn container, to inject a fault or to observe."""
        return run(*self._enter(), *command, **options)

    def started(self, *command):
        return started(*self._enter(), *command)

    def _enter(self):
        # nsenter stops itself if its child is stopped, as all processes briefly are during a shutdown. Hence --no-fork, after
        # which only the child of `timeout` is in the node's PID namespace.
        enter = ["nsenter", "--target", self._init_pid(), "--mount", "--uts", "--ipc", "--net", "--pid", "--no-fork"]
        return [*enter, "timeout", "--foreground", "30m"]

    def is_on(self):
        """Whether an nspawn container is starting or running."""
        pattern = f"--machine=kindling-{self.cluster.id}-{self.name} "
        return subprocess.run(["pgrep", "--full", "--", pattern], capture_output=True, timeout=60).returncode == 0

    def _init_pid(self):
        groups = [*Path("/sys/fs/cgroup").glob(f"kindling-{self.cluster.id}-{self.name}")]
        groups += Path("/sys/fs/cgroup").glob(f"systemd/**/kindling-{self.cluster.id}-{self.name}")
        for pid in (pid for group in groups for file in group.glob("**/init.scope/cgroup.procs") for pid in file.read_text().split()):
            with suppress(FileNotFoundError, ProcessLookupError):
                if re.search(r"^NSpid:\s+\d+\s+1$", Path(f"/proc/{pid}/status").read_text(), re.MULTILINE):
                    return pid
        raise AssertionError(f"{self.name} is not running")


class Cluster:
    def __init__(self, topology, image, driver, name=""):
        self.topology, self.image, self.driver = topology, image, driver
        self.work = ROOT / "build/system" / (SUITE or f"{topology}-{driver}-{image.kubernetes}")
        self.directory = self.work / (name or "cluster")
        self.state = self.directory / ".kindling" / name if name else self.work / "state"
        # `kindling up` derives the names of namespaces and control groups in the same way.
        self.id = hashlib.sha256(bytes(self.state)).hexdigest()[:6]
        self._network = NETWORKS / f"workstation-{self.id}"
        self.gateway_network = NETWORKS / f"kindling-{self.id}"
        self.seeds = self.directory / "seeds"
        self.kindling = Kindling(self._network, self.directory)
        self.kubectl = Kubectl(self._network, image.kubectl, self.seeds / "admin.conf")
        self.dns_server = DnsServer(self.gateway, self.work / "dnsmasq.pid")
        # Runs before the cluster is removed.
        self.cleanups = ExitStack()

    @property
    def file(self):
        return read_toml(self.kindling.cluster_file)

    @property
    def nodes(self):
        """The nodes that the cluster file has now."""
        file, nodes = self.file, []
        for name, node in file["nodes"].items():
            address = self._lease(name) if node["address"] == "dhcp" else node["address"].partition("/")[0]
            nodes.append(Node(self, name, node["role"], address, node.get("address6", "").partition("/")[0]))
        for name, pool in file.get("pools", {}).items():
            first = ip_address(pool["addresses"].partition("-")[0])
            nodes += [Node(self, f"{name}-{index + 1}", "worker", str(first + index)) for index in range(pool["count"])]
        return nodes

    def _lease(self, name):
        leases = self.state / "dhcp.leases"
        rows = map(str.split, leases.read_text().splitlines() if leases.exists() else [])
        return next((row[2] for row in rows if name in row), "")

    def node(self, name):
        (node,) = (node for node in self.nodes if node.name == name)
        return node

    def with_role(self, *roles):
        return [node for node in self.nodes if node.role in roles]

    @property
    def control_planes(self):
        return self.with_role("control-plane")

    @property
    def workers(self):
        return self.with_role("worker")

    @property
    def kubernetes_nodes(self):
        return self.with_role("control-plane", "worker")

    @property
    def etcd_members(self):
        return self.with_role("etcd") or self.control_planes

    @property
    def vip_candidates(self):
        return self.with_role("load-balancer") or self.control_planes

    @property
    def vip(self):
        return self.file["endpoint"]["vip"]

    @property
    def endpoint(self):
        has_stacked_proxy = "proxy" in self.file["endpoint"] and not self.with_role("load-balancer")
        return f"{self.vip}:{8443 if has_stacked_proxy else 6443}"

    def kubectl_at(self, server):
        """Connects from the gateway, since the workstation has no route to the nodes."""
        return replace(self.kubectl, network=self.gateway_network, server=server, flags=("--request-timeout=10s",))

    @property
    def gateway(self):
        """The prefix of a command that runs on the gateway of nspawn containers, such as a site's DNS server."""
        return ["nsenter", f"--net={self.gateway_network}"]

    def curl(self, *arguments, network=None, **options):
        """Sends a request, by default from the gateway."""
        client = ["nsenter", f"--net={network or self.gateway_network}", "curl"]
        return run(*client, "--silent", "--show-error", "--noproxy", "*", "--max-time", 5, *arguments, **options)

    def serve(self, name, *command):
        """Runs a server on the gateway until the cluster is removed. Its output is appended to NAME.log in `work`."""
        with (self.work / f"{name}.log").open("a") as output:
            return self.cleanups.enter_context(started(*self.gateway, *command, stdout=output))

    def power(self, action, nodes):
        self.kindling("power", action, *(node.name for node in nodes), "--state", self.state)

    def exists(self):
        return self._network.exists() and self.state.exists()

    def render(self, settings=None):
        """Creates the cluster directory, and removes what an earlier run has left."""
        self.remove()
        self.directory.mkdir(parents=True)
        run("ip", "netns", "add", self._network.name)
        run("ip", "-netns", self._network.name, "link", "set", "lo", "up")
        self.kindling("new", ".", "--example", "demo")
        text = (ROOT / "tests/cluster/topologies" / f"{self.topology}.toml").read_text()
        for key, value in {"kubernetes": self.image.kubernetes, "runtime": RUNTIME}.items():
            text = re.sub(rf"(?m)^{key} = .*", f'{key} = "{value}"', text)
        self.kindling.cluster_file.write_text(text)
        if settings:
            self.kindling.set(settings)
        self.kindling("render")

    @property
    def up_command(self):
        return ["up", "--driver", self.driver, "--image", self.image.directory, "--state", self.state, "--port", API_PORT]

    def up(self, *arguments):
        self.kindling(*self.up_command, *arguments, timeout=BOOT_TIMEOUT_SECONDS)

    def wait_until_healthy(self, seconds=HEALTH_TIMEOUT_SECONDS, **options):
        eventually(lambda: self.kindling("status"), seconds, **options)

    def save_logs(self, directory):
        """Copies what explains a failure: the nodes' consoles, journals and pod logs, and the cluster's pods and events."""
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True)
        for path in [*self.state.glob("nodes/*/console.log"), *self.state.glob("nodes/*/var/log")]:
            run("cp", "--archive", path, directory / "-".join(path.relative_to(self.state / "nodes").parts), exit=None)
        for path in self.work.glob("*.log"):
            shutil.copy(path, directory)
        objects = self.kubectl("get", "nodes,pods,events", "--all-namespaces", "--output=wide", "--request-timeout=20s", exit=None)
        (directory / "objects.txt").write_text(objects.output)

    def remove(self):
        self.cleanups.close()
        self.dns_server.stop()
        if self.state.exists():
            self.kindling("down", "--state", self.state)
        if self._network.exists():
            run("ip", "netns", "delete", self._network.name)
        if self.work.exists():
            shutil.rmtree(self.work)

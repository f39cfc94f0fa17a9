"""Backs the VMs of vcsim, VMware's simulator, with nspawn containers that boot from the VMs' guestinfo."""

import base64
import gzip
import json
import os
import subprocess
import textwrap
import threading
from contextlib import contextmanager
from pathlib import Path

from commands import POLL_SECONDS, ROOT, run

TEMPLATE = "template"


class Vcenter:
    def __init__(self, cluster, tools, url):
        self.cluster, self.nodes = cluster, {f"prod-{node.name}": node for node in cluster.nodes}
        self.environment = {
            "PATH": f"{tools}:{os.environ['PATH']}",
            "GOVC_URL": url,
            "GOVC_USERNAME": "user",
            "GOVC_PASSWORD": "vcsim-password",
            "GOVC_INSECURE": "1",
            "GOVMOMI_HOME": str(cluster.work / "govmomi"),
            "KINDLING_TEMPLATE": TEMPLATE,
        }
        self.kindling = cluster.kindling.with_environment(**self.environment)
        # The UUID of the VM for which each container runs.
        self._running = {}

    def govc(self, *arguments, **options):
        command = ["nsenter", f"--net={self.kindling.network}", "govc", *arguments]
        return subprocess.run(command, env=self.environment, capture_output=True, text=True, timeout=60, **{"check": True} | options).stdout

    def vms(self):
        """Returns the nodes' VMs by name."""
        # A VM may be deleted during the call.
        listed = json.loads(self.govc("vm.info", "-e", "-json", "prod-*", check=False) or "null")
        return listed and {vm["name"]: vm for vm in listed["virtualMachines"] or []}

    def follow(self):
        """Makes each container's power that of its VM, and powers off the VM of a container that has stopped."""
        if (vms := self.vms()) is None:
            return
        wanted = {name: vm["config"]["instanceUuid"] for name, vm in vms.items() if vm["runtime"]["powerState"] == "poweredOn"}
        for name, node in self.nodes.items():
            if name in self._running and self._running[name] != wanted.get(name):
                node.power("off")
                del self._running[name]
            elif name in self._running and not is_on(node):
                self.govc("vm.power", "-off", name, check=False)
            elif name in wanted and name not in self._running:
                self._write_seed(node, vms[name])
                node.power("new-disk")
                self._running[name] = wanted[name]

    def _write_seed(self, node, vm):
        metadata, _, network = guestinfo(vm, "metadata").partition("network:\n")
        files = {"user-data": guestinfo(vm, "userdata"), "meta-data": metadata, "network-config": textwrap.dedent(network)}
        for name, text in files.items():
            (self.cluster.directory / "seeds" / node.name / name).write_text(text)


def is_on(node):
    try:
        return bool(node._init_pid())
    except (AssertionError, OSError):
        return False


def guestinfo(vm, key):
    settings = {entry["key"]: entry["value"] for entry in vm["config"]["extraConfig"]}
    value, encoding = settings[f"guestinfo.{key}"], settings.get(f"guestinfo.{key}.encoding")
    if not encoding:
        return value
    data = base64.b64decode(value)
    return (gzip.decompress(data) if encoding.startswith("gzip") else data).decode()


@contextmanager
def simulated(cluster):
    """Powers the cluster's containers off, and yields a vCenter without VMs in the workstation's network namespace."""
    tools = Path(run("tests/hypervisor/build-vcsim", cwd=ROOT).stdout.strip())
    command = ["nsenter", f"--net={cluster.kindling.network}", tools / "vcsim"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as simulator:
        stop = threading.Event()

        def follow():
            while not stop.wait(POLL_SECONDS):
                vcenter.follow()

        follower = threading.Thread(target=follow)
        try:
            vcenter = Vcenter(cluster, tools, simulator.stdout.readline().strip())
            placement = ["-ds", "LocalDS_0", "-pool", "/DC0/host/DC0_C0/Resources", "-net", "VM Network"]
            vcenter.govc("vm.create", "-on=false", "-disk", "1G", "-disk.controller", "pvscsi", *placement, TEMPLATE)
            for node in cluster.nodes:
                node.power("off")
            follower.start()
            yield vcenter
        finally:
            stop.set()
            if follower.is_alive():
                follower.join()
            simulator.terminate()

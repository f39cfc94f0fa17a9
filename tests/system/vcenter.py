"""Backs the VMs of vcsim, VMware's simulator, with nspawn containers whose cloud-init reads the VMs' guestinfo."""

import json
import os
import shutil
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from cluster import Node
from commands import POLL_SECONDS, ROOT, run
from workstation import Kindling

TEMPLATE = "template"
SEED_KEYS = ["metadata", "metadata.encoding", "userdata", "userdata.encoding"]
# The parts of a container's directory that stand for its system disk.
SYSTEM_DISK = ["boot", "upper", "var", "work"]


class Vcenter:
    """`hardware` provides the containers. The operator has another directory and other secrets, and works on the nodes' network."""

    def __init__(self, hardware, tools, url):
        self._hardware = hardware
        declared = json.loads((hardware.directory / "seeds/inventory.json").read_text())["nodes"]
        self._nodes = {f"prod-{name}": Node(hardware, name, node["role"], "") for name, node in declared.items()}
        # For each container: the VM for which it runs, and the data disks whose content it has.
        self._running, self._data_disks = {}, {}
        self._environment = {
            "PATH": f"{tools}:{os.environ['PATH']}",
            "GOVC_URL": url,
            "GOVC_USERNAME": "user",
            "GOVC_PASSWORD": "vcsim-password",
            "GOVC_INSECURE": "1",
            "GOVMOMI_HOME": str(hardware.work / "govmomi"),
            "KINDLING_TEMPLATE": TEMPLATE,
        }
        directory = hardware.work / "prod"
        directory.mkdir()
        self.kindling_without_login = Kindling(hardware.gateway_network, directory)
        self.kindling = self.kindling_without_login.with_environment(**self._environment)
        self.kindling("new", ".", "--example", "vsphere")
        shutil.copy(hardware.kindling.cluster_file, self.kindling.cluster_file)
        self.kubectl = replace(hardware.kubectl, kubeconfig=directory / "seeds/admin.conf")

    def run(self, *command):
        return run(*self._hardware.gateway, *command, env=self._environment)

    def govc(self, *arguments, check=True):
        command = [*self._hardware.gateway, "govc", *arguments]
        return subprocess.run(command, env=self._environment, capture_output=True, text=True, timeout=60, check=check).stdout

    def vms(self):
        """Returns the nodes' VMs by name, or None if one was deleted during the call."""
        listed = json.loads(self.govc("vm.info", "-e", "-json", "prod-*", check=False) or "null")
        return listed and {vm["name"]: vm for vm in listed["virtualMachines"] or []}

    def follow(self):
        """Makes each container's power that of its VM, and powers off the VM of a container that has stopped."""
        if (vms := self.vms()) is None:
            return
        # vcsim derives a VM's UUID from its path, so only the reference tells it from its predecessor.
        wanted = {name: vm["self"] for name, vm in vms.items() if vm["runtime"]["powerState"] == "poweredOn"}
        for name, node in self._nodes.items():
            if name in self._running and self._running[name] != wanted.get(name):
                node.power("off")
                del self._running[name]
            elif name in self._running and not node.is_on():
                self.govc("vm.power", "-off", name, check=False)
            elif name in wanted and name not in self._running:
                self._boot_new(node, vms[name])
                self._running[name] = wanted[name]

    def _boot_new(self, node, vm):
        if node.name in self._data_disks:
            lost = [] if self._data_disks[node.name] == data_disks(vm) else node.directory.glob("data-*")
            for path in [*lost, *(node.directory / name for name in SYSTEM_DISK)]:
                shutil.rmtree(path)
            (node.directory / "prepared").unlink()
            self._hardware.up("--prepare")
        self._data_disks[node.name] = data_disks(vm)
        shutil.rmtree(node.directory / "var/lib/cloud/seed/nocloud")
        # A container has no vmware-rpctool. cloud-init's data source for VMware then takes guestinfo from its environment.
        values = {f"VMX_GUESTINFO_{key.replace('.', '_').upper()}": guestinfo(vm, key) for key in SEED_KEYS} | {"VMX_GUESTINFO": "1"}
        files = {
            "cloud/ds-identify.cfg": "datasource: VMware\n",
            "guestinfo": "".join(f"{name}={value}\n" for name, value in values.items()),
            "systemd/system/cloud-.service.d/guestinfo.conf": "[Service]\nEnvironmentFile=/etc/guestinfo\n",
        }
        for name, text in files.items():
            path = node.directory / "upper/etc" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        node.power("on")


def guestinfo(vm, key):
    return {entry["key"]: entry["value"] for entry in vm["config"]["extraConfig"]}[f"guestinfo.{key}"]


def data_disks(vm):
    files = [(device.get("backing") or {}).get("fileName", "") for device in vm["config"]["hardware"]["device"]]
    return [file for file in files if file.endswith(".data.vmdk")]


@contextmanager
def simulated(hardware):
    """Yields a vCenter without VMs, for a cluster whose containers are prepared and off."""
    tools, stop = Path(run("tests/hypervisor/build-vcsim", cwd=ROOT).stdout.strip()), threading.Event()

    def follow(vcenter):
        while not stop.wait(2 * POLL_SECONDS):
            vcenter.follow()

    with subprocess.Popen([*hardware.gateway, tools / "vcsim"], stdout=subprocess.PIPE, text=True) as simulator:
        try:
            vcenter = Vcenter(hardware, tools, simulator.stdout.readline().strip())
            placement = ["-ds", "LocalDS_0", "-pool", "/DC0/host/DC0_C0/Resources", "-net", "VM Network"]
            vcenter.govc("vm.create", "-on=false", "-disk", "1G", "-disk.controller", "pvscsi", *placement, TEMPLATE)
            with ThreadPoolExecutor() as threads:
                follower = threads.submit(follow, vcenter)
                try:
                    yield vcenter
                finally:
                    stop.set()
                    follower.result()
        finally:
            simulator.terminate()

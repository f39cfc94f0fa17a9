"""`kindling deploy` and `destroy` on vcsim, beside the script of release 0.5.0. No node boots."""

import os
import pathlib
import re
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from statistics import median
from typing import Any

import node_api

RELEASE = "a24548a8"
CLONE_SECONDS = 3
SIZES = (4, 40)
LISTED_VMS = 200
DRY_RUN_AIM_SECONDS = 3
RATIO_AIM = 0.25
TIMEOUT_SECONDS = 1800
DEPLOY = ["deploy", "--yes", "--no-wait"]
CLUSTER_FILE = """version = 1
name = "bench"
kubernetes = "v1.37.4"
endpoint = {{ vip = "10.0.0.10", by = "stacked" }}
network = {{ gateway = "10.0.0.1", dns = ["10.0.0.1"] }}
vsphere = {{ datastore = "LocalDS_0", network = "VM Network", resource_pool = "/DC0/host/DC0_C0/Resources", folder = "/DC0/vm" }}
nodes.cp1 = {{ role = "control-plane", address = "10.0.0.11/24" }}
nodes.cp2 = {{ role = "control-plane", address = "10.0.0.12/24" }}
nodes.cp3 = {{ role = "control-plane", address = "10.0.0.13/24" }}
pools.worker = {{ count = {workers}, addresses = "10.0.0.20-10.0.0.250/24" }}
"""


class Site:
    """A cluster directory, and a simulator in whose network namespace all commands run."""

    def __init__(self, directory: str, pid: int, environment: dict[str, str]) -> None:
        self.directory, self.pid, self.environment = directory, pid, environment

    def run(self, *command: str) -> str:
        words = ["nsenter", f"--target={self.pid}", "--net", *command]
        done = subprocess.run(words, cwd=self.directory, env=self.environment, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
        if done.returncode:
            raise SystemExit(f"bench: {' '.join(command)} failed:\n{done.stdout}{done.stderr}")
        return done.stdout

    def seconds(self, *command: str, running: int) -> float:
        """`running` is the number of VMs that must be on afterwards."""
        start = time.monotonic()
        self.run(*command)
        seconds = time.monotonic() - start
        if len(self.run("govc", "find", "/", "-type", "m", "-runtime.powerState", "poweredOn").splitlines()) != running:
            raise SystemExit(f"bench: {' '.join(command)} has not left {running} running VMs")
        return seconds


def import_template(site: Site) -> None:
    """Imports the OVA's descriptor with an empty disk."""
    site.run("qemu-img", "create", "-f", "vmdk", "-o", "subformat=streamOptimized", "kindling.vmdk", "20G")
    values = {"VMDK_BYTES": os.path.getsize(f"{site.directory}/kindling.vmdk"), "CAPACITY": 20 << 30, "OS_ID": 96}
    descriptor = pathlib.Path("image/ovf/kindling.ovf").read_text().replace("@OS_TYPE@", "debian10_64Guest")
    pathlib.Path(site.directory, "kindling.ovf").write_text(re.sub(r"@(\w+)@", lambda it: str(values.get(it[1], 0)), descriptor))
    site.run("govc", "import.ovf", "-name", "template", "-ds", "LocalDS_0", "-pool", "/DC0/host/DC0_C0/Resources", "kindling.ovf")


@contextmanager
def site(kindling: str, vms: int, clone_seconds: int) -> Iterator[Site]:
    tools = output("tests/hypervisor/build-vcsim")
    start = ["unshare", "--net", "sh", "-ec", 'ip link set lo up; exec "$@"', "-", f"{tools}/vcsim", f"-clone-delay={clone_seconds}s"]
    with tempfile.TemporaryDirectory() as directory, subprocess.Popen(start, stdout=subprocess.PIPE, text=True) as simulator:
        try:
            assert simulator.stdout
            environment = {
                "PATH": f"{tools}:{os.environ['PATH']}",
                "HOME": directory,
                "GOVC_URL": simulator.stdout.readline().strip(),
                "GOVC_USERNAME": "user",
                "GOVC_PASSWORD": "vcsim-password",
                "GOVC_INSECURE": "1",
                "KINDLING_TEMPLATE": "/DC0/vm/template",
            }
            result = Site(directory, simulator.pid, environment)
            result.run(kindling, "new", ".")
            pathlib.Path(directory, "cluster.toml").write_text(CLUSTER_FILE.format(workers=vms - 3))
            import_template(result)
            yield result
        finally:
            simulator.terminate()


def output(*command: str) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def measure(count: int) -> dict[str, Any]:
    kindling, released = node_api.KINDLING, output("tests/released/build", RELEASE) + "/kindling"
    sizes: dict[int, dict[str, list[float]]] = {vms: {"script": [], "deploy": [], "destroy": []} for vms in SIZES}
    for vms, runs in sizes.items():
        for _ in range(count):
            with site(released, vms, CLONE_SECONDS) as old:
                old.run(released, "render", "--target", "vsphere")
                runs["script"].append(old.seconds("seeds/vsphere/deploy.sh", running=vms))
            with site(kindling, vms, CLONE_SECONDS) as new:
                runs["deploy"].append(new.seconds(kindling, *DEPLOY, running=vms))
                runs["destroy"].append(new.seconds(kindling, "destroy", "--confirm", "bench", running=0))
    with site(kindling, LISTED_VMS, 0) as large:
        large.run(kindling, *DEPLOY)
        dry_runs = [large.seconds(kindling, "deploy", "--dry-run", running=LISTED_VMS) for _ in range(count)]
    return {"sizes": sizes, "dry_run": dry_runs}


def text(result: dict[str, Any]) -> str:
    lines = [f"kindling deploy on vcsim, with {CLONE_SECONDS} s added to each clone"]
    for vms, runs in result["sizes"].items():
        script, deploy, destroy = (median(runs[name]) for name in ("script", "deploy", "destroy"))
        verdict = f" (aim <= {RATIO_AIM}: {'met' if deploy / script <= RATIO_AIM else 'MISSED'})" if vms == max(SIZES) else ""
        lines.append(f"  {vms} VMs, median: {deploy:.1f} s; 0.5.0's script {script:.1f} s; ratio {deploy / script:.2f}{verdict}")
        lines.append(f"  {vms} VMs, median of destroy: {destroy:.1f} s")
    title = f"a dry run for {LISTED_VMS} existing VMs, worst of {len(result['dry_run'])}"
    return "\n".join([*lines, node_api.line(title, max(result["dry_run"]), "s", DRY_RUN_AIM_SECONDS)])

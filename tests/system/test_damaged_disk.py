"""A VM whose storage has lost a write. Only the load balancer boots, because it is the cheapest node to emulate."""

import json
import os

import pytest
from commands import eventually, run

BOOT_SECONDS = 1200


@pytest.fixture
def vm(unstarted):
    unstarted.up("--prepare")
    return next(node for node in unstarted.nodes if node.role == "load-balancer")


def boot(vm):
    """Powers on the VM, and returns its warnings about disks once it is healthy."""
    vm.power("on")
    report = eventually(lambda: vm.cluster.kindling.json("node", "status", vm.name), BOOT_SECONDS)
    return [warning for warning in report["nodes"][0]["result"]["warnings"] if warning["kind"] == "disk"]


def damage_directory(vm, directory):
    """Zeroes the first block of a directory in /var, and marks the file system as the kernel does when it finds that."""
    disk, raw = vm.directory / "disk.qcow2", vm.directory / "disk.raw"
    run("qemu-img", "convert", "-O", "raw", disk, raw)
    partitions = json.loads(run("sfdisk", "--json", raw).stdout)["partitiontable"]["partitions"]
    start = next(partition["start"] for partition in partitions if partition["name"] == "kindling-var")
    var = f"{raw}?offset={start * 512}"
    # A later replay of the journal would undo the damage.
    run("e2fsck", "-y", "-E", "journal_only", var, exit=None)
    run("debugfs", "-w", "-f", "-", var, input=f"zap_block -f {directory} 0\nset_super_value state 2\n")
    run("e2fsck", "-n", var, exit=12)
    os.remove(disk)
    run("qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", raw, disk)


@pytest.mark.topology("demo-load-balancer", driver="qemu")
@pytest.mark.timeout(3 * BOOT_SECONDS)
def test_damaged_var_is_repaired_and_reported(vm):
    assert boot(vm) == []
    vm.power("off")
    damage_directory(vm, "/log")

    [repair] = boot(vm)
    assert repair["name"] == "/var" and "was repaired" in repair["cause"]
    assert f"{vm.name}: warning: /var: {repair['cause']}" in vm.cluster.kindling("node", "status", vm.name).stdout

    # The report outlives the boot, and a power failure does not count as damage.
    vm.power("off")
    assert boot(vm) == [repair]

"""Bootstraps clusters with a random power-on order and one to three random faults. N= is their number, and SEED= the first seed."""

import itertools
import os
import shutil
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import chaos_plan
import disturbances
import pytest
from checks import assert_members, assert_nodes_ready, assert_second_run_changes_nothing, assert_working
from commands import ROOT, eventually, retry, run
from disturbances import agent_state, freeze, set_port

WORKER = {"nodes.w1": {"role": "worker", "address": "10.0.0.21/24"}}
BALANCERS = {f"nodes.ha{number}": {"role": "load-balancer", "address": f"10.0.0.3{number}/24"} for number in (1, 2)}
LAYOUTS = {
    "stacked": WORKER | {"endpoint.proxy": "haproxy"},
    "direct": WORKER,
    "load-balancer": WORKER | BALANCERS | {"endpoint.by": "load-balancer"},
}
# This seed has a partition, and then a power cut of a control plane node.
FIRST_SEED = int(os.environ.get("SEED", "201"))
# A node writes 500 MB in its first minutes.
FREE_KILOBYTES = 1500 << 10
# A kubelet that has seen a full disk takes no pods for five minutes, and the DaemonSet controller may then wait as long again.
DISK_PRESSURE_SECONDS = 600


def give_own_disk(node):
    """Such a disk can be full."""
    disk, content, console = node.directory, node.directory.with_suffix(".content"), node.directory.with_suffix(".console")
    disk.rename(content)
    disk.mkdir(mode=0o700)
    run("mount", "-t", "tmpfs", "-o", f"mode=700,size={int(run('du', '-sk', content).stdout.split()[0]) + FREE_KILOBYTES}k", "disk", disk)
    node.cluster.cleanups.callback(run, "umount", "--lazy", disk)
    node.cluster.cleanups.callback(node.power, "off")
    run("cp", "--archive", f"{content}/.", disk)
    shutil.rmtree(content)
    # A real console takes what it is sent, however full the disk is.
    console.touch(mode=0o600)
    run("ln", "--symbolic", "--force", console, disk / "console.log")


def fill(node):
    run("dd", "if=/dev/zero", f"of={node.directory}/ballast", "bs=1M", "oflag=append", "conv=notrunc", exit=1)


def run_if_on(node, *command):
    with suppress(AssertionError):
        node.run(*command)


class Events:
    """Each method is an event of chaos_plan.py. On a node that is off, only the power has an effect."""

    def __init__(self, cluster, pool):
        self.cluster, self.pool, self.finished, self.flooders, self.waiting = cluster, pool, threading.Event(), [], []

    def play(self, what, arguments):
        names = {node.name for node in self.cluster.nodes}
        getattr(self, what.replace("-", "_"))(*(self.cluster.node(word) if word in names else word for word in arguments))

    def power_on(self, *nodes):
        # The driver's own files lie on the node's disk, and a full disk does not keep a real node off.
        full = [node for node in nodes if not node.is_on() and (node.directory / "ballast").exists()]
        for node in full:
            run("truncate", "--size=-1M", node.directory / "ballast")
        self.cluster.power("on", nodes)
        for node in full:
            fill(node)

    def power_off(self, *nodes):
        # A frozen container cannot be killed.
        for node in nodes:
            freeze(node, False)
        self.cluster.power("off", nodes)

    def freeze(self, node):
        freeze(node, True)

    def thaw(self, node):
        freeze(node, False)

    def link_down(self, node):
        set_port(node, "down")

    def link_up(self, node):
        set_port(node, "up")

    def partition(self, *nodes):
        disturbances.partition(nodes)

    def heal(self):
        disturbances.heal(self.cluster)

    def clock(self, node, offset):
        disturbances.set_clock_offset(node, offset)
        unit = node.path("/etc/systemd/system/kindling.service.d")
        if not (unit / "clock.conf").exists():
            unit.mkdir(parents=True, exist_ok=True)
            (unit / "clock.conf").write_text(f"[Service]\nEnvironment={disturbances.FAKE_CLOCK}\n")

    def flood(self):
        addresses = [member.address for member in self.cluster.etcd_members]
        self.flooders.append(self.cluster.serve("flood", sys.executable, ROOT / "tests/lib/flood.py", *addresses))

    def no_flood(self):
        self.flooders.pop().kill()

    def full(self, node):
        # cloud-init, which writes the role file, runs once in a boot: without space, nothing else would begin.
        with suppress(AssertionError):
            eventually(lambda: agent_state(node), 30 if node.is_on() else 0)
        if agent_state(node):
            fill(node)

    def not_full(self, node):
        (node.directory / "ballast").unlink(missing_ok=True)

    def loss(self, node, action="-A"):
        run_if_on(node, "iptables", action, "INPUT", "-m", "statistic", "--mode", "random", "--probability", "0.1", "-j", "DROP")

    def no_loss(self, node):
        self.loss(node, "-D")

    def service(self, node, service, signal):
        run_if_on(node, "systemctl", "kill", f"--signal={signal}", f"{service}.service")

    def freeze_holder(self, seconds):
        """Freezes the holder of one of the agents' Leases, once there is one. A Lease may need a node that a later event powers on."""

        def lie_in_wait():
            for node in itertools.cycle(self.cluster.control_planes):
                if self.finished.wait(0.7):
                    return
                with suppress(AssertionError):
                    for holder in disturbances.lease_holders(node):
                        with disturbances.frozen(self.cluster.node(holder)):
                            return self.finished.wait(int(seconds))

        self.waiting.append(self.pool.submit(lie_in_wait))


def with_layout(seed):
    layout = list(LAYOUTS)[seed % len(LAYOUTS)]
    return pytest.param(seed, layout, marks=pytest.mark.topology("three", settings=LAYOUTS[layout]))


@pytest.mark.parametrize(("seed", "layout"), [with_layout(FIRST_SEED + index) for index in range(int(os.environ.get("N", "1")))])
@pytest.mark.timeout(3600)
def test_bootstrap_with_random_faults_gives_one_working_cluster(unstarted, seed, layout):
    cluster, plan = unstarted, chaos_plan.plan(seed, [node.name for node in unstarted.nodes], layout)
    print(*plan, sep="\n")
    cluster.up("--prepare")
    full = {arguments[0] for _, what, arguments in plan if what == "full"}
    for name in full:
        give_own_disk(cluster.node(name))

    with disturbances.exactly_one_cluster(cluster, 5), ThreadPoolExecutor() as pool:
        events, start = Events(cluster, pool), time.monotonic()
        try:
            for second, what, arguments in plan:
                time.sleep(max(0, start + second - time.monotonic()))
                events.play(what, arguments)
            eventually(lambda: {agent_state(node) for node in cluster.nodes} == {"done"}, 900)
            retry(lambda: assert_members(cluster), 900)
            retry(lambda: assert_nodes_ready(cluster), 900)
        finally:
            events.finished.set()
        for waiting in events.waiting:
            waiting.result()
        retry(lambda: assert_working(cluster), DISK_PRESSURE_SECONDS if full else 0)
        assert_second_run_changes_nothing(cluster.nodes)

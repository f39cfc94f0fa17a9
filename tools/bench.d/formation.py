"""Three control planes and a worker in machines, from power-on to all Ready, three ways: Kindling's; plain kubeadm
joined one after the other, as the lecture does it; plain kubeadm joins all started at once. All have one endpoint, a
VIP on the control planes, and the CAs are everywhere beforehand, so nobody's copying is in the time. Beside them
Kindling's with one control plane and a worker: what two more of them cost.

One control plane alone has all processors of this host, which three have to share. So those two are measured once more with the
same part of the processors for each machine, as virtual machines have their own."""

import contextlib
import hashlib
import json
import math
import os
import pathlib
import re
import shutil
import subprocess
import sys
import threading

import lecture
from report import cell, spread, table, trust
from run import KINDLING, Cluster, busy_seconds, need_tools, rendered, sandbox

# One that has not ended by then will not: even on a busy machine it takes two minutes.
PATIENCE = 600
TITLES = {"kindling": "Kindling", "in-turn": "kubeadm, one after the other", "at-once": "kubeadm, all at once",
          "single": "Kindling, one control plane", "shares": "equal shares, three", "single-shares": "equal shares, one"}
# The processors of each of four machines.
SHARE = os.cpu_count() / 4
# The most that three control planes may take, as a multiple of the time of one.
MOST = 1.25
# The most that Kindling may take, as a multiple of the time of a kubeadm script.
MAX_SCRIPT_RATIO = 0.40
SUMS = {"cluster_ready": "all Ready", "all_done": "and every agent or script done", "cpu_seconds": "CPU time until then"}
# Patterns of what a way omits from the cluster file of `kindling new`.
MORE_CONTROL_PLANES = r"cp[23] = .*\n"
HARDENING = r'\[security]\nprofile = "hardened"\n'
NOT_IN_THE_SCRIPTS = [HARDENING, r"proxy = .*\n", r', "network-policies"']


def measure(count):
    need_tools("machines")
    named = os.environ.get("WAYS", "").split() or TITLES
    if unknown := set(named) - set(TITLES):
        raise SystemExit(f"bench: WAYS has {' '.join(unknown)}; there are: {' '.join(TITLES)}")
    ways, runs = [way for way in clusters() if way.name in {"kindling", *named}], []
    for n in range(count):
        # Who comes later finds warmer caches, so they take turns in that, too.
        for way in ways[n % len(ways):] + ways[:n % len(ways)]:
            run = way.form(n + 1)
            ended = f"FAILED: {run['failed']}" if run["failed"] else f"Ready after {run['cluster_ready']:.1f} s"
            print(f"run {n + 1} of {count}, {way.name}: {ended}", file=sys.stderr, flush=True)
            runs.append(run)
    return {"runs_each": count, "patience": PATIENCE, "ways": {way.name: summary(way.name, runs) for way in ways},
            "runs": runs}


def clusters():
    """All ways, with the same names and addresses."""
    file, seeds = render("build/bench-formation")
    alone = render("build/bench-formation-alone", MORE_CONTROL_PLANES)
    plain_file, plain_seeds = render("build/bench-formation-plain", *NOT_IN_THE_SCRIPTS)
    ways = [Formation("kindling", file, seeds), Formation("single", *alone),
            WithShares("shares", file, seeds), WithShares("single-shares", *alone)]
    for name in ("in-turn", "at-once"):
        way = Formation(name, plain_file, pathlib.Path(f"build/bench-formation-{name}/seeds"))
        lecture.make(plain_seeds, way.seeds, sandbox(), in_turn=name == "in-turn")
        ways.append(way)
    return ways


def render(folder, *omitted):
    inputs = pathlib.Path(folder)
    shutil.rmtree(inputs, ignore_errors=True)
    subprocess.run([KINDLING, "new", inputs], check=True, stdout=subprocess.DEVNULL)
    text = (inputs / "cluster.toml").read_text()
    for pattern in omitted:
        text, found = re.subn(pattern, "", text)
        if not found:
            raise SystemExit(f"bench: {inputs}/cluster.toml does not match {pattern}; update the pattern in formation.py")
    (inputs / "cluster.toml").write_text(text)
    return rendered(inputs)


class Formation(Cluster):
    def __init__(self, name, file, seeds):
        super().__init__(name, file, seeds, "machines", folder=f"build/bench-formation-{name}")

    def form(self, number):
        """Answers the run's figures; a cluster that does not form is one, too. The machines are gone afterwards."""
        # What each machine did when stays, of every run.
        self.log = self.folder / f"up-{number}.log"
        figures = {"way": self.name, "run": number, "failed": None} | self.begin()
        try:
            begun = busy_seconds()
            done = self.start("--timeout", str(PATIENCE))
            figures["cpu_seconds"] = round(busy_seconds() - begun, 1)
            if not done.stdout:
                # The machines could not be started: that says nothing about any way.
                raise SystemExit(f"bench: {self.name} cannot be started; see {self.log}\n"
                                 f"{self.log.read_text()[-2000:]}")
            outcome = json.loads(done.stdout)
            figures["nodes"] = {node["name"]: node["ready_after"] for node in outcome["nodes"]}
            if done.returncode:
                kept = self.keep(f"failed-{number}")
                waiting = [node["name"] for node in outcome["nodes"] if not node["ready"]]
                figures["failed"] = f"{outcome['verdict']}, not ready: {' '.join(waiting)}; consoles in {kept}"
            else:
                figures["cluster_ready"] = max(figures["nodes"].values())
                # A control plane's Node may be Ready before its etcd member is there.
                figures["all_done"] = outcome["seconds"]
                # `kindling report` draws a run from these logs.
                self.keep(f"consoles-{number}")
        finally:
            self.down()
        return figures


class WithShares(Formation):
    """No machine has more than SHARE processors."""

    def start(self, *options):
        ended, limited = threading.Event(), set()
        limiting = threading.Thread(target=self.limit, args=(ended, limited))
        limiting.start()
        try:
            done = super().start(*options)
        finally:
            ended.set()
            limiting.join()
        if done.stdout and len(limited) != len(json.loads(done.stdout)["nodes"]):
            raise SystemExit(f"bench: {self.name}: the machines' control groups take no limit of processors")
        return done

    def limit(self, ended, limited):
        """Limits each control group as soon as it is there, in cgroup v1 or v2; their period is 100 ms."""
        groups = f"kindling-{hashlib.sha256(str(self.state.resolve()).encode()).hexdigest()[:6]}-*"
        root = pathlib.Path("/sys/fs/cgroup")
        while not ended.wait(0.1):
            for file in {*root.glob(f"cpu/{groups}/cpu.cfs_quota_us"), *root.glob(f"{groups}/cpu.max")} - limited:
                with contextlib.suppress(OSError):
                    file.write_text(str(round(SHARE * 100_000)))
                    limited.add(file)


def summary(way, runs):
    mine = [run for run in runs if run["way"] == way]
    ended = [run for run in mine if not run["failed"]]
    figures = {"failures": len(mine) - len(ended)}
    figures |= {key: spread([run[key] for run in ended]) for key in SUMS}
    for name in mine[0]["nodes"]:
        figures[name] = spread([run["nodes"][name] for run in ended])
    return figures


def text(result):
    ways, count = result["ways"], result["runs_each"]
    nodes = [key for key in ways["kindling"] if key not in ("failures", *SUMS)]
    rows = [["", *map(TITLES.get, ways)], ["never ended", *(f"{ways[way]['failures']} of {count}" for way in ways)]]
    for key in [*nodes, *SUMS]:
        rows.append([SUMS.get(key, f"{key} Ready"), *(cell(ways[way].get(key), 1) for way in ways)])
    lines = [f"Three control planes and a worker, seconds from power-on, median (worst) of {count} runs each, in turn",
             *table(rows), f"Never ended: not within {result['patience']} s. Its times are not in the medians."]
    for script in (way for way in ("in-turn", "at-once") if ways.get(way, {}).get("cluster_ready")):
        ours = ways["kindling"]
        ratio = ours["cluster_ready"]["median"] / ways[script]["cluster_ready"]["median"] if ours["cluster_ready"] else math.inf
        met = not ours["failures"] and ratio <= MAX_SCRIPT_RATIO
        lines.append(f"Aim, no failure and within {MAX_SCRIPT_RATIO:.2f} times the time of {TITLES[script]}: "
                     f"{'met' if met else 'MISSED'}, {ratio:.2f}")
    for how, pair in [("all processors shared", ("kindling", "single")), (f"{SHARE:g} processors each", ("shares", "single-shares"))]:
        three, one = (ways.get(way, {}).get("cluster_ready") for way in pair)
        if three and one:
            ratio = three["median"] / one["median"]
            lines.append(f"Aim, three control planes within {MOST} times the time of one, {how}: "
                         f"{'met' if ratio <= MOST else 'MISSED'}, {ratio:.2f}")
    return "\n".join(lines + trust(result["runs"], f"machines, {result['cpus']} CPUs"))

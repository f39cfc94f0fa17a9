"""What clients of the API notice while a cluster goes from one Kubernetes to the next: three control planes, two workers, and the VIP on two
load balancers, in machines. One client reads and one writes every 20 ms through the VIP, and one asks a Service of two pods
(tests/lib/client)."""

import json
import os
import pathlib
import re
import subprocess
import sys
from statistics import median

from report import table

WORK = pathlib.Path("build/ha-lecture")
# What is aimed at, in the whole upgrade.
SILENCE_S = 1.0
LOST = 3
API = ("reads", "writes")


def measure(count):
    runs = []
    for n in range(count):
        log = pathlib.Path(f"build/bench/upgrade-{n + 1}.log")
        with log.open("w") as file:
            done = subprocess.run(["tests/cluster/upgrade", "lecture", "form", "serving_upgrade"], stdout=file, stderr=file,
                                  env=os.environ | {"WORKERS": "2"})
        if done.returncode:
            raise SystemExit(f"bench: the upgrade did not end well; see {log}")
        figures = json.loads((WORK / "requests.json").read_text())
        seconds = max(int(at) for at in re.findall(r"^\[ *(\d+) s\]", (WORK / "upgrade").read_text(), re.MULTILINE))
        runs.append({"seconds": seconds, **figures})
        print(f"run {n + 1} of {count}: {seconds} s", file=sys.stderr, flush=True)
    return {"runs": runs}


def text(result):
    runs = result["runs"]
    figures = [("API: longest time without an answer, s", SILENCE_S, lambda run: max(run[kind]["longest_silence_s"] for kind in API)),
               ("API: requests that were lost", LOST, lambda run: sum(run[kind]["lost"] for kind in API)),
               ("Service: requests that were lost", 0, lambda run: run["service"]["lost"])]
    rows = [["", "", "aim"]]
    for title, most, of in figures:
        values = list(map(of, runs))
        rows.append([title, f"{median(values):g} ({max(values):g})", f"<= {most:g} {'met' if max(values) <= most else 'MISSED'}"])
    sent = sum(run[kind]["requests"] for run in runs for kind in (*API, "service"))
    slowest = max(run[kind]["slowest_request_s"] for run in runs for kind in API)
    forgotten = sum(len(run["forgotten"]) for run in runs)
    return "\n".join([f"An upgrade of {median(run['seconds'] for run in runs)} s, median (worst) of {len(runs)}", *table(rows),
                      f"{sent} requests, the slowest to the API {slowest:g} s; {forgotten} acknowledged writes were not there afterwards"])

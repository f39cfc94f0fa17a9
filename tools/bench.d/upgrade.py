"""What clients of the API notice while a cluster goes from one Kubernetes to the next: three control planes, two workers, and the VIP on two
load balancers, in machines. One client reads and one writes every 100 ms through the VIP, and one asks a Service of two pods
(tests/lib/client). The same upgrade then runs as a plain script of kubeadm and kubectl drain, which replaces no operating system."""

from statistics import median

import system
from report import table

# What is aimed at, in the whole upgrade.
SILENCE_S = 1.0
LOST = 3
TIMES_PLAIN = 0.7
STAGED_TIMES_PLAIN = 0.5
API = ("reads", "writes")


def fsync_limit(counts, share):
    return min(float(limit) for limit, count in counts.items() if count >= share * counts["+Inf"])


def measure(count):
    pairs = [(system.measure("test_upgrade_by_kindling"), system.measure("test_upgrade_by_kubeadm")) for _ in range(count)]
    return {"runs": [ours for ours, _ in pairs], "plain": [theirs for _, theirs in pairs]}


def text(result):
    runs = result["runs"]
    figures = [("API: longest time without an answer, s", SILENCE_S, lambda run: max(run[kind]["longest_silence_s"] for kind in API)),
               ("API: requests that were lost", LOST, lambda run: sum(run[kind]["lost"] for kind in API)),
               ("Service: requests that were lost", 0, lambda run: run["service"]["lost"])]
    plain = result["plain"]
    longest = TIMES_PLAIN * median(run["seconds"] for run in plain)
    rows = [["", "Kindling", "plain kubeadm", "aim"]]
    durations = [("duration, s", longest, lambda run: run["seconds"]),
                 ("duration if staged beforehand, s", longest * STAGED_TIMES_PLAIN / TIMES_PLAIN, lambda run: run["staged_seconds"])]
    for title, most, of in [*durations, *figures]:
        values, theirs = list(map(of, runs)), list(map(of, plain))
        rows.append([title, f"{median(values):g} ({max(values):g})", f"{median(theirs):g} ({max(theirs):g})",
                     f"<= {most:g} {'met' if max(values) <= most else 'MISSED'}"])
    sent = sum(run[kind]["requests"] for run in runs for kind in (*API, "service"))
    slowest = max(run[kind]["slowest_request_s"] for run in runs for kind in API)
    forgotten = sum(len(run["forgotten"]) for run in runs)
    typical, worst = (max(fsync_limit(run["staging_fsyncs"], share) for run in runs) for share in (0.99, 1))
    return "\n".join([f"An upgrade, median (worst) of {len(runs)}", *table(rows),
                      f"etcd's fsyncs during staging: 99% within {typical:g} s, all within {worst:g} s",
                      f"{sent} requests, the slowest to the API {slowest:g} s; {forgotten} acknowledged writes were not there afterwards"])

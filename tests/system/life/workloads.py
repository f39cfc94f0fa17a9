"""Observes the workloads of workloads.yaml."""

import json
from contextlib import contextmanager
from pathlib import Path

from commands import log, sampled
from life.workstation import eventually, require
from workloads import is_ready

MONITORS = 3
REFUSED_EXIT_CODE = 41
POLL_SECS = 2


def is_available(pod):
    return is_ready(pod) and "deletionTimestamp" not in pod["metadata"]


def available(pods, kind):
    return [it["metadata"] for it in pods if it["metadata"]["labels"]["user-workload"] == kind and is_available(it)]


def refusals(pods):
    """Returns the pod and the time of each client's last exit after a refused token."""
    return {
        (pod["metadata"]["name"], ended["finishedAt"])
        for pod in pods
        for container in pod["status"].get("containerStatuses", [])
        for ended in (container[state].get("terminated", {}) for state in ("state", "lastState"))
        if ended.get("exitCode") == REFUSED_EXIT_CODE
    }


class Workloads:
    def __init__(self, directory):
        self.directory = directory
        # The objects are in two namespaces.
        directory.kubectl("apply", "--namespace=", "-f", str(Path(__file__).resolve().with_suffix(".yaml"))).succeeds()
        eventually(self.check, 120)

    def pods(self):
        command = self.directory.kubectl("get", "pods", "--all-namespaces", "-l", "user-workload", "-o", "json", "--request-timeout=3s")
        return json.loads(command.succeeds().stdout)["items"]

    def check(self):
        pods = self.pods()
        require(len(available(pods, "monitor")) == MONITORS, "a monitor is unavailable")
        clients = available(pods, "client")
        expected = len(self.directory.addresses()) + len(self.directory.addresses("worker"))
        require(len(clients) == expected, f"{len(clients)} of {expected} clients are available")
        for client in clients:
            self.directory.kubectl("logs", "-n", client["namespace"], client["name"], "--tail=1").succeeds("^accepted")

    @contextmanager
    def unharmed(self):
        """Fails if the enclosed operation exceeds the monitors' budget, or if an API server refuses a client's token."""
        earlier = refusals(eventually(self.pods, 60))
        with sampled(self.pods, POLL_SECS) as observations:
            yield
        samples = [(len(available(pods, "monitor")), refusals(pods)) for pods in observations if pods is not None]
        require(observations.count(None) <= 1 + len(samples) // 3, f"the pods could not be observed {observations.count(None)} times")
        fewest = min((count for count, _ in samples), default=MONITORS)
        refused = refusals(eventually(self.pods, 60)).union(*(found for _, found in samples)) - earlier
        log.info("in %d samples, at least %d monitors were available, and %d clients were refused", len(samples), fewest, len(refused))
        require(fewest >= MONITORS - 1, "the monitors' budget was exceeded")
        require(not refused, f"the tokens of these pods were refused: {sorted(refused)}")

"""Watches for a second cluster while one is formed: at the end of a test the loser of two may be gone."""

import subprocess
import threading
import time


class Clusters(threading.Thread):
    """The clusters whose etcd answers, asked on each machine itself, so that no cut hides one."""

    def __init__(self, machines, pause=1):
        super().__init__(daemon=True)
        self.machines, self.pause, self.seen, self.ends = machines, pause, {}, threading.Event()

    def run(self):
        while not self.ends.wait(self.pause):
            self.ask()

    def ask(self):
        for name in self.machines.etcd:
            try:
                # A member serves clients only once it has had a leader.
                cluster = self.machines.ask_etcd(name)["header"]["cluster_id"]
            except (RuntimeError, ValueError, KeyError, subprocess.TimeoutExpired):
                continue
            self.seen.setdefault(cluster, f"{name} at {time.strftime('%T')}")

    def end(self):
        self.ends.set()
        self.join()
        self.ask()

    def verdict(self, wrong):
        """`wrong`, and before it the clusters that were seen, unless that is exactly one."""
        return wrong if len(self.seen) == 1 else f"{len(self.seen)} clusters had a leader: {self.seen}; {wrong}"

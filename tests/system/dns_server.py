"""A site's DNS server on the gateway. It is a daemon, because it must live as long as its cluster, which can outlive a run."""

import os
import signal
from dataclasses import dataclass
from pathlib import Path

from commands import eventually, run


@dataclass(frozen=True)
class DnsServer:
    gateway: list
    pid_file: Path

    def start(self):
        """The server reports that no name exists, and forwards nothing."""
        if not self._pid():
            options = ["--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--bind-dynamic", "--interface=br0", "--address=/#/"]
            run(*self.gateway, "dnsmasq", *options, f"--pid-file={self.pid_file}")

    def stop(self):
        if pid := self._pid():
            os.kill(pid, signal.SIGTERM)
            eventually(lambda: not self._pid(), 30)

    def _pid(self):
        try:
            pid = int(self.pid_file.read_text())
            # The ID may belong to another process by now.
            return pid if bytes(self.pid_file) in Path(f"/proc/{pid}/cmdline").read_bytes() else None
        except (FileNotFoundError, ProcessLookupError):
            return None

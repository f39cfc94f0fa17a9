"""Runs one suite, and enforces its time limit."""

import contextlib
import os
import shlex
import shutil
import signal
import subprocess
import sys
import time

from results import Outcome

# How long a stopped test may take to remove its cluster.
CLEANUP_SECONDS = 180
POLL_SECONDS = 0.2
LAST_LINE_BYTES = 1000
CLEAR_LINE = "\r\x1b[K"
# The tests' addresses may exist outside their network namespaces, so `kindling render` must not probe them by default.
ENVIRONMENT = {"KINDLING_NO_ENDPOINT_CHECK": "1"}


class Execution:
    def __init__(self, suite, directory):
        self.suite = suite
        self.stop_reason = ""
        self.log = directory / f"{suite.name}.log"
        self.printed = 0

    def run(self, cancelled, show_progress):
        """`cancelled` is an event that stops the suite."""
        started, environment = time.monotonic(), os.environ | ENVIRONMENT
        environment["PYTEST_ADDOPTS"] = shlex.quote(f"--junitxml={self.log.with_suffix('.xml').resolve()}")
        # tests/system names a cluster's directory after it, so that two suites can use the same topology at once.
        environment["SUITE"] = self.suite.name if self.suite.parallel else ""
        command = ["bash", "-eo", "pipefail", "-c", self.suite.command_line()]
        with self.log.open("wb") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment, start_new_session=True)
        while process.poll() is None:
            show_progress()
            if cancelled.is_set():
                self.stop(process, "interrupted")
            elif time.monotonic() - started > self.suite.minutes * 60:
                self.stop(process, f"exceeded its limit of {self.suite.minutes} minutes")
            time.sleep(POLL_SECONDS)
        show_progress()
        return Outcome(*self.verdict(process.returncode), round(time.monotonic() - started, 1))

    def print_new_output(self):
        with self.log.open("rb") as log:
            log.seek(self.printed)
            self.printed += sys.stdout.buffer.write(log.read())
        sys.stdout.flush()

    def print_last_line(self, title: str) -> None:
        """Replaces the terminal's current line."""
        with self.log.open("rb") as log:
            log.seek(max(0, self.log.stat().st_size - LAST_LINE_BYTES))
            line = log.read().decode(errors="replace").strip().rpartition("\n")[2]
        text = title + "".join(filter(str.isprintable, line))
        print(f"{CLEAR_LINE}{text[: shutil.get_terminal_size().columns - 1]}", end="", flush=True)

    def stop(self, process, reason):
        self.stop_reason = reason
        for number in (signal.SIGTERM, signal.SIGKILL):
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, number)
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(CLEANUP_SECONDS)

    def verdict(self, code):
        """Returns the status and its reason."""
        last_line = self.log.read_text(errors="replace").strip().rpartition("\n")[2]
        if self.stop_reason or code:
            return "interrupted" if self.stop_reason == "interrupted" else "failed", self.stop_reason or f"exited with {code}"
        if last_line.startswith("skipped: "):
            return "skipped", last_line.removeprefix("skipped: ")
        return "passed", ""

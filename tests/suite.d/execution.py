"""Runs one suite, and enforces the time limit of each scenario."""

import contextlib
import os
import shlex
import shutil
import signal
import subprocess
import sys
import time

from results import Case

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
        self.cases = []
        self.stop_reason = ""
        self.log = directory / f"{suite.name}.log"
        # tests/lib/scenarios.sh appends a line for each step that has passed.
        self.progress = directory / f"{suite.name}.progress"
        self.progress.write_text("")
        self.printed = 0
        self.step_started = time.monotonic()

    def run(self, cancelled, show_progress):
        """Returns a result for each step. `cancelled` is an event that stops the suite."""
        steps = self.suite.steps()
        environment = os.environ | ENVIRONMENT | ({"RESULTS": str(self.progress.resolve())} if self.suite.scenarios else {})
        environment["PYTEST_ADDOPTS"] = shlex.quote(f"--junitxml={self.log.with_suffix('.xml').resolve()}")
        # tests/system names a cluster's directory after it, so that two suites can use the same topology at once.
        environment["SUITE"] = self.suite.name if self.suite.parallel else ""
        command = ["bash", "-eo", "pipefail", "-c", self.suite.command_line()]
        with self.log.open("wb") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment, start_new_session=True)
        while process.poll() is None:
            self.follow(steps)
            show_progress()
            minutes = steps[min(len(self.cases), len(steps) - 1)][1]
            if cancelled.is_set():
                self.stop(process, "interrupted")
            elif time.monotonic() - self.step_started > minutes * 60:
                self.stop(process, f"exceeded its limit of {minutes} minutes")
            time.sleep(POLL_SECONDS)
        if not self.stop_reason:
            self.follow(steps)
        show_progress()
        self.progress.unlink()
        return self.finish(steps, process.returncode)

    def follow(self, steps):
        for name, _ in steps[len(self.cases) : self.progress.read_text().count("\n")]:
            self.record(name, "passed")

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

    def record(self, name, status, message=""):
        now = time.monotonic()
        self.cases.append(Case(name, status, round(now - self.step_started, 1), message))
        self.step_started = now

    def stop(self, process, reason):
        self.stop_reason = reason
        for number in (signal.SIGTERM, signal.SIGKILL):
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, number)
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(CLEANUP_SECONDS)

    def finish(self, steps, code):
        remaining = [name for name, _ in steps[len(self.cases) :]]
        last_line = self.log.read_text(errors="replace").strip().rpartition("\n")[2]
        if self.stop_reason or code:
            status = "interrupted" if self.stop_reason == "interrupted" else "failed"
            self.record(remaining.pop(0) if remaining else "cleanup", status, self.stop_reason or f"exited with {code}")
        elif last_line.startswith("skipped: "):
            self.record(remaining.pop(0) if remaining else "cleanup", "skipped", last_line.removeprefix("skipped: "))
        elif not self.suite.scenarios:
            self.record(remaining.pop(), "passed")
        elif remaining:
            self.record(remaining.pop(0), "failed", "the command ended without running this step")
        return self.cases + [Case(name, "not run", 0, "an earlier step did not pass") for name in remaining]

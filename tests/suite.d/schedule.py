"""Runs the suites that need the whole host in order, then the others beside each other. Prints one line for each."""

import signal
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from queue import Empty, SimpleQueue

import results
from execution import CLEAR_LINE, Execution
from table import Suite

FAILED_LOG_LINES = 40


def duration(seconds: float) -> str:
    minutes, seconds = divmod(round(seconds), 60)
    return f"{minutes} min {seconds:02} s" if minutes else f"{seconds} s"


class Schedule:
    def __init__(self, suites: list[Suite], directory: Path, keep_going: bool, resume: bool, verbose: bool) -> None:
        self.suites = suites
        self.directory = directory
        self.keep_going = keep_going
        self.verbose = verbose
        self.source = results.source_digest()
        self.resumed = {suite.name for suite in suites if resume and results.has_passed(directory, suite, self.source)}
        self.cancelled = threading.Event()
        # The titles of the running suites. A terminal shows the progress of the first.
        self.running: list[str] = []
        self.statuses: dict[str, str] = {}

    def run(self, jobs: int, elapsed: int) -> int:
        """Returns the exit code. `elapsed` is the number of seconds that the total includes for earlier steps."""
        started = time.monotonic() - elapsed
        self.directory.mkdir(parents=True, exist_ok=True)
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, lambda *_: self.cancelled.set())
        due = [suite for suite in self.suites if suite.name not in self.resumed]
        for suite in due:
            results.remove(self.directory, suite)
        if self.resumed:
            print(f"Resuming: {len(self.resumed)} of {len(self.suites)} suites have passed with the same source files.")
        alone = [suite for suite in due if not suite.parallel]
        # The longest start first, so that the last ones end together.
        shared = sorted((suite for suite in due if suite.parallel), key=lambda suite: -suite.expected_seconds)
        width = len(str(len(due)))
        titles = {suite.name: f"[{number:{width}}/{len(due)}] {suite.name:26}" for number, suite in enumerate(alone + shared, 1)}
        for suite in alone:
            self.run_suite(suite, titles[suite.name])
        ha, others = (SimpleQueue[Suite]() for _ in range(2))
        for suite in shared:
            (ha if suite.ha else others).put(suite)

        def work_through(queues: list[SimpleQueue[Suite]]) -> None:
            for queue in queues:
                with suppress(Empty):
                    while suite := queue.get_nowait():
                        self.run_suite(suite, titles[suite.name])

        with ThreadPoolExecutor(jobs) as pool:
            list(pool.map(work_through, [[ha, others]] + [[others]] * (jobs - 1)))
        return self.summarize(time.monotonic() - started)

    def run_suite(self, suite: Suite, title: str) -> None:
        if self.cancelled.is_set():
            return
        execution = Execution(suite, self.directory)
        has_progress_line = sys.stdout.isatty() and not self.verbose

        def show_progress() -> None:
            if self.verbose:
                execution.print_new_output()
            elif has_progress_line and self.running[0] == title:
                execution.print_last_line(title)

        if self.verbose:
            print(f"{title}{suite.command_line()}", flush=True)
        self.running.append(title)
        outcome = execution.run(self.cancelled, show_progress)
        self.running.remove(title)
        # A file that is edited during the run may have been used by the suite.
        source = self.source if results.source_digest() == self.source else None
        results.store(self.directory, suite, source, outcome)
        status = self.statuses[suite.name] = outcome.status
        reason = outcome.reason or "; ".join(results.notes(self.directory, suite))
        line = f"{title}{status:8}{duration(outcome.seconds):>12}  {reason}".rstrip()
        print(f"{CLEAR_LINE if has_progress_line else ''}{line}\n", end="", flush=True)
        if status == "failed" and not self.keep_going:
            self.cancelled.set()

    def summarize(self, seconds: float) -> int:
        # The logs follow all suites, because a CI system may keep only the last lines of a run.
        for name in (name for name, status in self.statuses.items() if status == "failed"):
            log = self.directory / f"{name}.log"
            print(f"\n== the end of {log}", *log.read_text(errors="replace").splitlines()[-FAILED_LOG_LINES:], sep="\n")
        counts = Counter([*self.statuses.values(), *("passed" for _ in self.resumed)])
        unfinished = len(self.suites) - counts["passed"] - counts["failed"] - counts["skipped"]
        print(f"\nTotal: {duration(seconds)}{f'; {unfinished} suites did not finish' if unfinished else ''}. Logs: {self.directory}")
        print(f"{counts['passed']} passed, {counts['failed']} failed, {counts['skipped']} skipped")
        return 1 if counts["failed"] or unfinished else 0

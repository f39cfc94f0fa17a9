"""Runs the lanes in parallel, and the suites of each lane in order."""

import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import results
from execution import Execution

REPEATED_LINES = 15


class Schedule:
    def __init__(self, suites, directory, keep_going, resume):
        self.suites = suites
        self.directory = directory
        self.keep_going = keep_going
        self.source = results.source_digest()
        self.commit = results.clean_commit()
        self.resumed = {suite.name for suite in suites if resume and results.has_passed(directory, suite, self.source)}
        self.finished = {suite.name: threading.Event() for suite in suites}
        self.cancelled = threading.Event()
        self.cases = {}
        self.started = time.monotonic()
        self.lanes = {suite.lane for suite in suites}

    def run(self):
        """Returns the exit code."""
        self.directory.mkdir(parents=True, exist_ok=True)
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, lambda *_: self.cancelled.set())
        for suite in self.suites:
            if suite.name not in self.resumed:
                results.remove(self.directory, suite)
        with ThreadPoolExecutor(len(self.lanes) or 1) as pool:
            list(pool.map(self.run_lane, self.lanes))
        return self.summarize()

    def run_lane(self, lane):
        for suite in (suite for suite in self.suites if suite.lane == lane):
            try:
                for name in self.finished.keys() & suite.after:
                    self.finished[name].wait()
                if suite.name not in self.resumed and not self.cancelled.is_set():
                    self.run_suite(suite)
            except OSError as error:
                self.say(f"{suite.name}: cannot run: {error}")
                self.cancelled.set()
            finally:
                self.finished[suite.name].set()

    def run_suite(self, suite):
        streamed = suite.lane == "main" or len(self.lanes) == 1
        self.say(f"{suite.name}{'' if streamed else ', in the background'}: {suite.command_line()}")
        execution = Execution(suite, self.directory, streamed)
        cases = self.cases[suite.name] = execution.run(self.cancelled)
        # A file that is edited during the run may have been used by the suite.
        commit = self.commit if results.clean_commit() == self.commit else None
        results.store(self.directory, suite, self.source, commit, cases)
        status = results.status_of(cases)
        if status == "failed" and not streamed:
            print(execution.log.read_text(errors="replace"), flush=True)
        self.say(f"{suite.name}: {status} after {sum(case.seconds for case in cases):.0f} s")
        if status == "failed" and not self.keep_going:
            self.cancelled.set()

    def say(self, text):
        print(f"\n[{time.monotonic() - self.started:4.0f}s] == {text}", flush=True)

    def summarize(self):
        self.say(f"results, with logs and JUnit files in {self.directory}")
        complete = True
        for suite in self.suites:
            if suite.name not in self.cases:
                print(f"{'passed earlier' if suite.name in self.resumed else 'not run':22}{suite.name}")
                complete &= suite.name in self.resumed
                continue
            for case in self.cases[suite.name]:
                name = f"{suite.name}/{case.name}" if suite.scenarios else suite.name
                print(f"{case.status:12}{case.seconds:6.0f} s  {name}{': ' * bool(case.message)}{case.message}")
            complete &= results.status_of(self.cases[suite.name]) in ("passed", "skipped")
        self.repeat_failures()
        return 0 if complete else 1

    def repeat_failures(self) -> None:
        """Prints the end of each failed suite's log, because a CI system may keep only the last lines of a run."""
        for name, cases in self.cases.items():
            if results.status_of(cases) == "failed":
                log = self.directory / f"{name}.log"
                self.say(f"the end of {log}")
                print(*log.read_text(errors="replace").splitlines()[-REPEATED_LINES:], sep="\n")

"""Runs commands and waits for conditions, each with a deadline."""

import logging
import os
import re
import shlex
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
COMMAND_TIMEOUT_SECONDS = 900
# A first bake compiles Kubernetes.
BUILD_TIMEOUT_SECONDS = 2 * 3600
POLL_SECONDS = 1
# A failure shows the end of each command's output.
LOGGED_CHARACTERS = 3000
FAILURE = "a failure"

log = logging.getLogger("system")


class CommandFailed(AssertionError):
    pass


class Result(subprocess.CompletedProcess):
    @property
    def output(self):
        return self.stdout + self.stderr


def _is_expected(code, exit):
    return code != 0 if exit == FAILURE else exit in (None, code)


def run(*command, exit=0, input="", timeout=COMMAND_TIMEOUT_SECONDS, **options):
    """Raises unless the command exits with `exit`. `exit=None` accepts any code, and `exit=FAILURE` any but 0."""
    command = [str(word) for word in command]
    log.info("$ %s", shlex.join(command))
    try:
        finished = subprocess.run(command, input=input, capture_output=True, text=True, errors="replace", timeout=timeout, **options)
    except subprocess.TimeoutExpired as error:
        raise CommandFailed(f"{shlex.join(command)} did not end within {timeout} s:\n{error.stdout}\n{error.stderr}") from None
    result = Result(command, finished.returncode, finished.stdout, finished.stderr)
    if result.output:
        log.info("%s", result.output[-LOGGED_CHARACTERS:].rstrip())
    if not _is_expected(result.returncode, exit):
        raise CommandFailed(f"{shlex.join(command)} exited with {result.returncode}, not {exit}:\n{result.output}")
    return result


class Process(subprocess.Popen):
    """A running command, whose `stdout` has both streams. The test's timeout is the deadline of its methods."""

    output = ""

    def read_until(self, pattern):
        """Returns the match in the next line that has `pattern`."""
        for line in self.stdout:
            log.info("& %s", line.rstrip())
            self.output += line
            if match := re.search(pattern, line):
                return match
        raise CommandFailed(f"{shlex.join(self.args)} has ended without printing {pattern!r}:\n{self.output}")

    def finish(self, exit=0):
        """Returns the whole output. Raises unless the command exits with `exit`."""
        self.output += self.stdout.read()
        log.info("%s", self.output[-LOGGED_CHARACTERS:].rstrip())
        if not _is_expected(self.wait(), exit):
            raise CommandFailed(f"{shlex.join(self.args)} exited with {self.returncode}, not {exit}:\n{self.output}")
        return self.output


@contextmanager
def started(*command, **options):
    """Yields the running process, and kills it at the end."""
    command = [str(word) for word in command]
    log.info("$ %s &", shlex.join(command))
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with Process(command, text=True, **streams | options) as process:
        try:
            yield process
        finally:
            process.kill()


@contextmanager
def sampled(observe, interval=POLL_SECONDS):
    """Calls `observe` repeatedly meanwhile, and yields the growing list of its results. A failed command or assertion gives None."""
    samples, finished = [], threading.Event()

    def collect():
        while not finished.wait(interval):
            try:
                samples.append(observe())
            except AssertionError:
                samples.append(None)

    with ThreadPoolExecutor() as pool:
        collector = pool.submit(collect)
        try:
            yield samples
        finally:
            finished.set()
        collector.result()


def script_output(*command, **variables):
    """Runs a script of this repository that builds something, and returns what it prints."""
    return run(*command, cwd=ROOT, env=os.environ | variables, timeout=BUILD_TIMEOUT_SECONDS).stdout.strip()


def conda_program(name, package, version):
    return ROOT / script_output("bash", "-c", '. tests/lib/conda.sh && conda_program "$@"', "-", name, package, version)


def need_packages(*pairs):
    """Installs the missing ones of these pairs, each COMMAND:PACKAGE or FILE:PACKAGE."""
    run("bash", "-c", '. tests/lib/packages.sh && need_packages "$@"', "-", *pairs, cwd=ROOT)


def assert_matches(text, *patterns):
    missing = [pattern for pattern in patterns if not re.search(pattern, text, re.MULTILINE)]
    assert not missing, f"nothing matches {missing} in:\n{text}"


def retry(check, seconds=120):
    """Repeats `check` until it raises no assertion error, and returns its result."""
    return eventually(lambda: [check()], seconds)[0]


def eventually(condition, seconds=120, interval=POLL_SECONDS):
    """Returns the first true result of `condition`. A failed command or assertion counts as false until the deadline."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            result = condition()
            assert result, f"still {result!r} after {seconds} s"
            return result
        except AssertionError:
            if time.monotonic() > deadline:
                raise
        time.sleep(interval)

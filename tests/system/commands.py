"""Runs commands and waits for conditions, each with a deadline."""

import logging
import shlex
import subprocess
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
COMMAND_TIMEOUT_SECONDS = 900
POLL_SECONDS = 1
# A failure shows the end of each command's output.
LOGGED_CHARACTERS = 3000

log = logging.getLogger("system")


class CommandFailed(AssertionError):
    pass


class Result(subprocess.CompletedProcess):
    @property
    def output(self):
        return self.stdout + self.stderr


def run(*command, exit=0, input="", timeout=COMMAND_TIMEOUT_SECONDS, **options):
    """Raises unless the command exits with `exit`. `exit=None` accepts any code."""
    command = [str(word) for word in command]
    log.info("$ %s", shlex.join(command))
    finished = subprocess.run(command, input=input, capture_output=True, text=True, errors="replace", timeout=timeout, **options)
    result = Result(command, finished.returncode, finished.stdout, finished.stderr)
    if result.output:
        log.info("%s", result.output[-LOGGED_CHARACTERS:].rstrip())
    if exit is not None and result.returncode != exit:
        raise CommandFailed(f"{shlex.join(command)} exited with {result.returncode}, not {exit}:\n{result.output}")
    return result


def eventually(condition, seconds=120):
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
        time.sleep(POLL_SECONDS)

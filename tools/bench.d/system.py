"""Runs a measurement of tests/system/test_timing.py on a real cluster."""

import json
import os
import pathlib
import subprocess
from typing import Any


def measure(test: str, count: int = 1) -> Any:
    log = pathlib.Path(f"build/bench/{test}.log")
    with log.open("w") as file:
        command = ["tests/system/run", f"tests/system/test_timing.py::{test}"]
        if subprocess.run(command, stdout=file, stderr=file, env=os.environ | {"RUNS": str(count)}, check=False).returncode:
            raise SystemExit(f"bench: the measurement failed; see {log}")
    return json.loads(log.with_suffix(".json").read_text())

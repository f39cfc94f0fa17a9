"""A cluster directory, and a recorder of the calls to a hypervisor's tool."""

import json
import os
import shutil
from pathlib import Path

from commands import ROOT, run

KINDLING = Path(os.environ.get("KINDLING", ROOT / "target/debug/kindling")).resolve()
HEADER = """version = 1
name = "{name}"
kubernetes = "v1.37.4"
endpoint = {{ vip = "10.0.0.10", by = "stacked" }}
network = {{ gateway = "10.0.0.1", dns = ["10.0.0.1"] }}
"""
DISK = 'disks = [{ serial = "data1", mount = "/var/mnt/data", size_gb = 5 }]'


def node(name, number, *keys, role="control-plane"):
    keys = ", ".join([f"role = '{role}'", f"address = '10.0.0.{number}/24'", *keys])
    return f"nodes.{name} = {{ {keys} }}\n"


class Project:
    def __init__(self, directory, name, text, image):
        self.directory, self.name, self.image = directory, name, image
        run(KINDLING, "new", directory)
        self.write(text)

    def write(self, text):
        (self.directory / "cluster.toml").write_text(HEADER.format(name=self.name) + text)

    def __call__(self, *words, **options):
        return run(KINDLING, *words, cwd=self.directory, **options)

    def deploy(self, *words, **options):
        return self("deploy", "--yes", "--no-wait", "--image", self.image, *words, **options)

    def destroy(self, *words, **options):
        return self("destroy", "--confirm", self.name, *words, **options)

    def plan(self, *words, **options):
        return json.loads(self.deploy("--dry-run", "--json", *words, **options).stdout.splitlines()[0])

    def macs(self, node):
        self("render", "--out", "rendered")
        return [nic["mac"] for nic in json.loads((self.directory / "rendered/inventory.json").read_text())["nodes"][node]["nics"]]


RECORDER = """#!/bin/bash
printf '%s\\n' "$*" >>{directory}/calls
. {directory}/before
{tool} "$@"
status=$?
if [[ $* =~ {changes} ]]; then
    echo >>{directory}/changes
    [[ $(wc -l <{directory}/changes) != "${{KILL_AFTER-}}" ]] || kill -KILL $PPID
fi
exit $status
"""


class Recorder:
    """Stands in for the tool in PATH. `changes` is a regular expression for the calls that change something."""

    def __init__(self, monkeypatch, directory, tool, changes):
        self.directory = directory
        directory.mkdir()
        (directory / tool).write_text(RECORDER.format(directory=directory, tool=shutil.which(tool), changes=changes))
        (directory / tool).chmod(0o755)
        monkeypatch.setenv("PATH", str(directory), prepend=":")
        self.before("")
        self.reset()

    def before(self, script):
        """Sets shell code that runs before each call, and may change its arguments."""
        (self.directory / "before").write_text(script)

    def reset(self):
        for name in ("calls", "changes"):
            (self.directory / name).write_text("")

    def calls(self):
        return (self.directory / "calls").read_text().splitlines()

    def changes(self):
        return (self.directory / "changes").read_text().count("\n")

    def is_killed(self, command, after):
        """Runs a command of a project, and kills it after this many changes."""
        self.reset()
        result = command(exit=None, env={**os.environ, "KILL_AFTER": str(after)})
        assert result.returncode in (0, -9), result.output
        return result.returncode != 0

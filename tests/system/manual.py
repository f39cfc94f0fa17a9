"""Runs the manual's commands as they are written."""

import os
import re
import shlex
import textwrap

from commands import ROOT, run
from workstation import BINARY


def blocks(page, heading=None, language="sh"):
    """Returns the code blocks of a page, or only those between a heading and the next one."""
    text = (ROOT / "docs" / f"{page}.md").read_text()
    if heading:
        text = text.partition(f"# {heading}\n")[2].partition("\n##")[0]
    found = [textwrap.dedent(block) for block in re.findall(rf"```{language}\n(.*?) *```", text, re.DOTALL)]
    assert found, f"docs/{page}.md has no {language} block under {heading or 'any heading'}"
    return found


def follow(cluster, page, heading, block=None):
    """Runs a section's commands, or only those of the block with this index, and returns their output."""
    found = blocks(page, heading)
    return run_commands(cluster, "".join(found) if block is None else found[block])


def run_commands(cluster, script, directory=None):
    programs = cluster.work / "bin"
    programs.mkdir(exist_ok=True)
    for name, command in {"kindling": [BINARY], "kubectl": cluster.kubectl.command}.items():
        (programs / name).write_text(f'#!/bin/sh\nexec {shlex.join(map(str, command))} "$@"\n')
        (programs / name).chmod(0o755)
    shell = ["nsenter", f"--net={cluster.kindling.network}", "bash", "-eo", "pipefail", "-c"]
    environment = {"PATH": f"{programs}:{os.environ['PATH']}", "HOME": str(cluster.work)}
    return run(*shell, script, cwd=directory or cluster.directory, env=environment, timeout=2400).output

"""Follows docs/qemu.md as it is written, in a network namespace that has only loopback, until the agent has read its seed."""

import os
import re
import subprocess
import textwrap

import pytest
from commands import ROOT, eventually, run
from workstation import BINARY

BOOT_SECONDS = 900
PAGE = (ROOT / "docs/qemu.md").read_text()
# The agent installs the CAs after its preflight checks, which include the address.
PROGRESS = re.compile(r"kindling\[\d+/\d+\] ca: done")


@pytest.mark.topology("demo-single", driver="qemu")
@pytest.mark.timeout(2 * BOOT_SECONDS)
def test_commands_of_the_page_boot_a_node_from_its_seed(unstarted, tmp_path):
    blocks = [textwrap.dedent(text) for text in re.findall(r"```\w+\n(.*?) *```", PAGE, re.DOTALL)]
    cluster_file, preparation, boot, _, _ = blocks
    if run("bash", "-c", ". tests/lib/kvm.sh && kvm_works", cwd=ROOT, exit=None).returncode:
        boot = boot.replace(*re.search(r"Replace `(-accel .*)` with\s+`(.*)`", PAGE).groups())

    directory, programs = tmp_path / "solo", tmp_path / "bin"
    unstarted.kindling("new", directory)
    (directory / "cluster.toml").write_text(cluster_file)
    for link, target in [(directory / "build/image/ubuntu", unstarted.image.directory), (programs / "kindling", BINARY)]:
        link.parent.mkdir(parents=True, exist_ok=True)
        link.symlink_to(target)
    shell = ["nsenter", f"--net={unstarted.kindling.network}", "bash", "-ec"]
    options = {"cwd": directory, "env": {"PATH": f"{programs}:{os.environ['PATH']}", "HOME": str(tmp_path)}}
    run(*shell, preparation, **options)

    log = tmp_path / "console.log"
    with log.open("w") as file, subprocess.Popen([*shell, f"exec {boot}"], stdin=subprocess.DEVNULL, stdout=file, **options) as qemu:
        try:
            eventually(lambda: qemu.poll() is not None or PROGRESS.search(log.read_text(errors="replace")), BOOT_SECONDS)
            assert qemu.poll() is None
        finally:
            qemu.kill()

"""The tests and the manual name the same sections. This needs no cluster, so it finds a renamed heading at once."""

import re

import pytest
from commands import ROOT
from manual import blocks

FOLLOWED = {
    section
    for path in ROOT.glob("tests/system/test_*.py")
    for section in re.findall(r'follow\(cluster, "([\w./-]+)", "([^"]+)"', path.read_text())
}
# test_deploy.py runs these commands, which need a hypervisor.
ELSEWHERE = {"2. Deploy it", "Replace a node"}


@pytest.mark.parametrize(("page", "heading"), sorted(FOLLOWED))
def test_followed_section_has_commands(page, heading):
    assert blocks(page, heading)


@pytest.mark.parametrize("page", ["nodes", "backup-and-restore", "certificates-and-secrets"])
def test_every_section_with_commands_is_followed(page):
    sections = re.split(r"\n##+ ", (ROOT / "docs" / f"{page}.md").read_text())
    headings = {section.partition("\n")[0] for section in sections if "```sh\n" in section}
    assert headings and headings - ELSEWHERE == {heading for followed, heading in FOLLOWED if followed == page}

"""Checks that the table lists every test, and that the Makefile and the docs match it. BLESS=1 regenerates the docs."""

import os
import re
from collections.abc import Iterator
from pathlib import Path

from table import BUDGET_MINUTES, Invalid, Suite, expected_minutes, included_tiers, select

# Executables in tests/ that other tests call.
HELPERS = re.compile(
    r"tests/(run|suite|ubuntu/archive|lib/.*|.*\.d/.*|kubernetes/(?!check-).*|.*/(build|build-vcsim|pin|proxmox-mock|boot-release))"
)


def file_problems(suites):
    words = {word for suite in suites for word in re.split(r"[\s;():]+", suite.command_line())}
    for path in sorted(Path("tests").rglob("*")):
        is_test = path.is_file() and os.access(path, os.X_OK) and "target" not in path.parts and not HELPERS.fullmatch(str(path))
        if is_test and str(path) not in words:
            yield f"{path}: no suite runs this test; add one"
    # One suite selects all tests of the default topology.
    for path in sorted(Path("tests/system").glob("test_*.py")):
        if "mark.topology" in path.read_text() and str(path) not in words:
            yield f"{path}: no suite runs the tests with the marker `topology`; add one"
    for word in sorted(words):
        if re.fullmatch(r"(tests|tools)/[\w./-]+", word) and not Path(word).exists():
            yield f"{word} does not exist"


def reference_problems(suites):
    users = Path("Makefile").read_text() + "".join(path.read_text() for path in Path(".github/workflows").glob("*.yml"))
    for group in sorted({group for suite in suites for group in suite.groups}):
        if f"\n{group}:" not in users and f"--group {group}" not in users:
            yield f"the group {group} is not a make target, and no workflow selects it"


def budget_problems(suites: list[Suite]) -> Iterator[str]:
    for tier, budget in BUDGET_MINUTES.items():
        minutes = expected_minutes(select(suites, tiers=included_tiers(tier)))
        if minutes > budget:
            yield f"the tier {tier} is expected to take {minutes} minutes, but its budget is {budget}; move a suite to a later tier"


def check(suites, status):
    if os.environ.get("BLESS"):
        status.write()
    errors = [error for problems in (file_problems, reference_problems, budget_problems) for error in problems(suites)]
    if not status.page.exists() or status.page.read_text() != status.generated():
        errors.append(f"{status.page} is outdated; run BLESS=1 tests/suite --check")
    if errors:
        raise Invalid("\n".join(errors))
    print(f"{len(suites)} suites list every test")

"""Checks that the table lists every test, and that the Makefile and the docs match it. BLESS=1 regenerates the docs."""

import os
import re
from collections.abc import Iterator
from pathlib import Path

from table import BENCH, BUDGET_MINUTES, TIERS, Invalid, Suite, expected_minutes, included_tiers, select

PAGE = Path("tests/SUITES.md")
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


def page(suites):
    lines = [
        "# Suites",
        "",
        "`BLESS=1 tests/suite --check` generates this page from [suites.toml](suites.toml). `make suite SUITES=NAME` runs one suite,",
        "and `tests/suite --list` prints each suite's command. [Tests](README.md) explains the tiers,",
        "and where the expected durations come from.",
    ]
    for tier in (*TIERS, BENCH):
        total = f"Expected: {expected_minutes(select(suites, tiers=included_tiers(tier)))} minutes"
        if tier in BUDGET_MINUTES:
            total += f" of a budget of {BUDGET_MINUTES[tier]}{', including the tiers above' if tier != TIERS[0] else ''}"
        lines += ["", f"## Tier `{tier}`", "", f"{total}.", ""]
        lines += ["| suite | seconds | proves | groups |", "|---|---|---|---|"]
        for suite in (suite for suite in suites if suite.tier == tier):
            lines.append(f"| `{suite.name}` | {suite.expected_seconds} | {suite.proves} | {', '.join(suite.groups)} |")
    return "\n".join(lines) + "\n"


def check(suites, status):
    if os.environ.get("BLESS"):
        PAGE.write_text(page(suites))
        status.page.write_text(status.generated())
    checks = (file_problems, reference_problems, budget_problems)
    errors = [*(error for problems in checks for error in problems(suites)), *status.problems()]
    if not PAGE.exists() or PAGE.read_text() != page(suites):
        errors.append(f"{PAGE} is outdated; run BLESS=1 tests/suite --check")
    if errors:
        raise Invalid("\n".join(errors))
    print(f"{len(suites)} suites list every test")

"""Reads tests/suites.toml, whose header describes the format."""

import math
import shlex
import tomllib
from dataclasses import dataclass, field

# Each of these tiers includes the ones before it. The values limit the sum of `expected_seconds`.
BUDGET_MINUTES = {"test": 10, "ci": 20, "release": 150}
SOAK = "soak"
TIERS = (*BUDGET_MINUTES, SOAK)
# Only `make bench` runs these.
BENCH = "bench"
# This many suites with `parallel` run at once.
JOBS = 2


class Invalid(Exception):
    pass


@dataclass
class Suite:
    name: str
    tier: str
    proves: str
    expected_seconds: int
    command: str
    minutes: float = 120
    env: dict = field(default_factory=dict)
    groups: list = field(default_factory=list)
    parallel: bool = False
    ha: bool = False

    def command_line(self):
        # Double quotes, so that a value may use the shell's substitutions.
        variables = [f"{name}={value}" if shlex.quote(value) == value else f'{name}="{value}"' for name, value in self.env.items()]
        return " ".join([*variables, self.command])

    def summary(self):
        fields = {key: getattr(self, key) for key in ("name", "tier", "groups", "proves", "expected_seconds", "minutes")}
        return fields | {"command": self.command_line()}


def load(path):
    try:
        entries = tomllib.loads(path.read_text())
    except (OSError, tomllib.TOMLDecodeError) as error:
        raise Invalid(f"{path}: {error}") from error
    suites, errors = [], []
    for name, entry in entries.items():
        try:
            suite = Suite(name, **entry)
        except TypeError as error:
            errors.append(f"{path}: [{name}]: {str(error).removeprefix('Suite.__init__() ')}")
            continue
        errors += [f"{path}: [{name}]: {problem}" for problem in problems(suite)]
        suites.append(suite)
    if errors:
        raise Invalid("\n".join(errors))
    return suites


def problems(suite):
    if suite.tier not in (*TIERS, BENCH):
        yield f"unknown tier; use {', '.join(TIERS)} or {BENCH}"
    if type(suite.expected_seconds) is not int or suite.expected_seconds < 1:
        yield "expected_seconds must be a positive integer"


def included_tiers(tier: str) -> tuple[str, ...]:
    return TIERS[: TIERS.index(tier) + 1] if tier in BUDGET_MINUTES else (tier,)


def expected_minutes(suites: list[Suite]) -> int:
    alone, shared = ([suite.expected_seconds for suite in suites if suite.parallel == parallel] for parallel in (False, True))
    ha = sum(suite.expected_seconds for suite in suites if suite.parallel and suite.ha)
    return math.ceil((sum(alone) + max([sum(shared) / JOBS, ha, *shared])) / 60)


def select(suites, names=(), tiers=(), group=None):
    """Returns the suites that match any of the arguments, or all if there is none, in the order of the table."""
    if unknown := set(names) - {suite.name for suite in suites}:
        raise Invalid(f"unknown suite {', '.join(sorted(unknown))}; tests/suite --list prints the names")
    if group and not any(group in suite.groups for suite in suites):
        raise Invalid(f"no suite is in the group {group}")

    def matches(suite):
        return suite.name in names or group in suite.groups or suite.tier in tiers

    return [suite for suite in suites if matches(suite) or not (names or tiers or group)]

"""Reads tests/suites.toml, whose header describes the format."""

import shlex
import subprocess
import tomllib
from dataclasses import dataclass, field

TIERS = ("quick", "test", "release")
# Only `make bench` runs these.
BENCH = "bench"
CLUSTER_COMMAND = "tests/cluster/ha"


class Invalid(Exception):
    pass


@dataclass
class Suite:
    name: str
    tier: str
    proves: str
    minutes: float = 120
    command: str = CLUSTER_COMMAND
    topology: str = ""
    scenarios: dict = field(default_factory=dict)
    env: dict = field(default_factory=dict)
    groups: list = field(default_factory=list)
    tier_with_kvm: str = ""
    lane: str = "main"
    nice: int = 0
    after: list = field(default_factory=list)

    def command_line(self):
        # Double quotes, so that a value may use the shell's substitutions.
        variables = [f"{name}={value}" if shlex.quote(value) == value else f'{name}="{value}"' for name, value in self.env.items()]
        return " ".join(filter(None, [*variables, self.command, self.topology, *self.scenarios]))

    def steps(self):
        """Returns the name and the time limit in minutes of each test case."""
        return [("setup", self.minutes), *self.scenarios.items()] if self.scenarios else [(self.name, self.minutes)]

    def summary(self):
        fields = {key: getattr(self, key) for key in ("name", "tier", "groups", "topology", "proves")}
        return fields | {"command": self.command_line(), "minutes": dict(self.steps())}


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
        errors += [f"{path}: [{name}]: {problem}" for problem in problems(suite, suites)]
        suites.append(suite)
    if errors:
        raise Invalid("\n".join(errors))
    return suites


def problems(suite, earlier):
    if suite.tier not in (*TIERS, BENCH) or suite.tier_with_kvm not in (*TIERS, ""):
        yield f"unknown tier; use {', '.join(TIERS)} or {BENCH}"
    if suite.command == CLUSTER_COMMAND and not (suite.topology and suite.scenarios):
        yield "add a command, or a topology and scenarios"
    # This order rules out lanes that wait for each other.
    for name in set(suite.after) - {other.name for other in earlier}:
        yield f"`after` names {name}, which is not above this suite"


def kvm_works():
    return subprocess.run(["bash", "-c", ". tests/lib/kvm.sh && kvm_works"], check=False).returncode == 0


def select(suites, names, tier, group):
    """Returns the suites that match any of the arguments, or all if there is none, in the order of the table."""
    if unknown := set(names) - {suite.name for suite in suites}:
        raise Invalid(f"unknown suite {', '.join(sorted(unknown))}; tests/suite --list prints the names")
    if group and not any(group in suite.groups for suite in suites):
        raise Invalid(f"no suite is in the group {group}")
    tiers = TIERS[: TIERS.index(tier) + 1] if tier else ()

    def matches(suite):
        return suite.name in names or group in suite.groups or suite.tier in tiers or (suite.tier_with_kvm in tiers and kvm_works())

    return [suite for suite in suites if matches(suite) or not (names or tier or group)]

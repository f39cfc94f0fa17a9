"""Keeps the recorded result of each suite, and generates the page that lists the suites with their results."""

import json
import tomllib
from collections import Counter
from pathlib import Path
from typing import Any

import results
from table import BENCH, BUDGET_MINUTES, TIERS, Invalid, Suite, expected_minutes, included_tiers, select

INTRODUCTION = """# Suites

`BLESS=1 tests/suite --check` generates this page from [suites.toml](suites.toml) and [the recorded runs](results.json).
`make suite SUITES=NAME` runs one suite, and `tests/suite --list` prints each suite's command. [Tests](README.md) explains the tiers,
and where the expected durations come from. A *pending* suite has no recorded run of its current command.
"""


class Status:
    def __init__(self, suites: list[Suite], record: Path, page: Path) -> None:
        self.suites = {suite.name: suite for suite in suites}
        self.record, self.page = record, page
        try:
            stored = json.loads(record.read_text()) if record.exists() else {}
        except ValueError as error:
            raise Invalid(f"{record}: {error}") from error
        # The result of another command says nothing about the suite.
        self.entries = {name: entry for name, entry in stored.items() if self.describes_suite(name, entry)}

    def describes_suite(self, name: str, result: dict[str, Any]) -> bool:
        return name in self.suites and result["command"] == self.suites[name].command_line()

    def has_passed(self, name: str) -> bool:
        return name in self.entries and self.entries[name]["status"] == "passed"

    def add_results(self, directory: Path) -> None:
        """Records the results in `directory` and rewrites the page, but only if each suite of the release tier has a result."""
        source, commit = results.source_digest(), results.clean_commit()
        missing = []
        version = tomllib.loads(Path("Cargo.toml").read_text())["workspace"]["package"]["version"]
        for name, suite in self.suites.items():
            result = results.read(directory, name)
            # The files may have been committed after the run.
            if result and result["source"] == source:
                result["commit"] = result["commit"] or commit
            if not (reason := self.refusal(name, result)):
                self.entries[name] = entry_of(result) | {"version": version}
            elif suite.tier in BUDGET_MINUTES:
                missing.append(f"{name}: {reason}")
        if missing:
            remedy = f"Nothing was recorded, because the release check in {directory} is incomplete. Run `make test-release` to resume it."
            raise Invalid("\n".join([*missing, remedy]))
        self.write()

    def add_untested(self, names: list[str], reason: str, directory: Path) -> None:
        """Stores why the suites cannot run as their result. This never replaces a pass or a failure, and any run replaces it."""
        reason = " ".join(reason.split())
        if not (reason and names and self.suites.keys() >= set(names)):
            raise Invalid("--untested needs a reason and the names of suites")
        if ran := [name for name in names if (results.read(directory, name) or {}).get("status") in ("passed", "failed")]:
            raise Invalid(f"{directory} has a result for {', '.join(ran)}; to replace it, run the suite again")
        directory.mkdir(parents=True, exist_ok=True)
        for name in names:
            results.remove(directory, self.suites[name])
            (directory / f"{name}.log").write_text(f"skipped: {reason}\n")
            results.store(directory, self.suites[name], results.source_digest(), results.Outcome("skipped", reason, 0))

    def write(self) -> None:
        lines = [f"  {json.dumps(name)}: {json.dumps(self.entries[name])}" for name in self.suites if name in self.entries]
        self.record.write_text("{\n" + ",\n".join(lines) + "\n}\n")
        self.page.write_text(self.generated())

    def refusal(self, name: str, result: dict[str, Any] | None) -> str:
        if not result:
            return "it has not run"
        if not self.describes_suite(name, result):
            return "its command has changed"
        if result["status"] == "interrupted":
            return "it was interrupted"
        if not result.get("commit"):
            return "it ran with uncommitted changes, or a file changed during the run"
        if result["finished"] < self.entries.get(name, {}).get("finished", ""):
            return "the record has a later result"
        return ""

    def generated(self) -> str:
        suites, lines = list(self.suites.values()), [INTRODUCTION, f"**Tested version:** {self.tested_version()}"]
        for tier in (*TIERS, BENCH):
            total = f"Expected: {expected_minutes(select(suites, tiers=included_tiers(tier)))} minutes"
            if tier in BUDGET_MINUTES:
                total += f" of a budget of {BUDGET_MINUTES[tier]}{', including the tiers above' if tier != TIERS[0] else ''}"
            lines += ["", f"## Tier `{tier}`", "", f"{total}.", ""]
            lines += ["| suite | seconds | proves | groups | result |", "|---|---|---|---|---|"]
            for suite in (suite for suite in suites if suite.tier == tier):
                cells = [f"`{suite.name}`", str(suite.expected_seconds), suite.proves, ", ".join(suite.groups), self.result_of(suite.name)]
                lines.append(f"| {' | '.join(cells)} |")
        return "\n".join(lines) + "\n"

    def tested_version(self) -> str:
        checked = [entry for name, entry in self.entries.items() if self.suites[name].tier in BUDGET_MINUTES]
        runs = Counter((entry["version"], entry["commit"]) for entry in checked if "version" in entry)
        if not runs:
            return "none. No complete release check is recorded."
        (version, commit), _ = runs.most_common(1)[0]
        return f"{version}, commit `{commit}`. A result of another commit says nothing about that version."

    def result_of(self, name: str) -> str:
        if not (entry := self.entries.get(name)):
            return "pending"
        if entry["status"] == "passed":
            return f"passed on `{entry['commit']}`"
        return f"**{'untested' if entry['status'] == 'skipped' else 'failed'}**: {entry['reason'].replace('|', '&#124;')}"


def entry_of(result: dict[str, Any]) -> dict[str, Any]:
    entry = {key: result[key] for key in ("status", "commit", "finished", "command")}
    entry["binaries"] = {name: digest[:12] for name, digest in result["binaries"].items()}
    entry["seconds"] = round(result["seconds"])
    if result["reason"]:
        entry["reason"] = result["reason"]
    return entry

"""Keeps the recorded result of each suite, and generates the result column of the test status from it."""

import json
import re
import tomllib
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import results
from table import BENCH, BUDGET_MINUTES, Invalid, Suite

HEADER = "| area | suites | result | limits |\n|---|---|---|---|\n"
TESTED_VERSION = re.compile(r"^\*\*Tested version:\*\*.*", re.MULTILINE)


@dataclass
class Row:
    area: str
    suites: str
    result: str
    limits: str

    def names(self) -> list[str]:
        return re.findall(r"`([^`]+)`", self.suites)

    def is_heading(self) -> bool:
        return self.area.startswith("**")

    def line(self) -> str:
        return "|" + "".join(f" {cell} |" if cell else " |" for cell in (self.area, self.suites, self.result, self.limits))


class Status:
    def __init__(self, suites: list[Suite], record: Path, page: Path) -> None:
        self.suites = {suite.name: suite for suite in suites if suite.tier != BENCH}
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
            raise Invalid("--untested needs a reason and the names of suites in the test status")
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

    def split_page(self) -> tuple[str, list[Row], str]:
        before, _, rest = self.page.read_text().partition(HEADER)
        table = re.match(r"(\|.*\n)*", rest)
        cells = [[cell.strip() for cell in line.split("|")[1:-1]] for line in (table[0] if table else "").splitlines()]
        if not table or not cells or any(len(row) != len(Row.__annotations__) for row in cells):
            raise Invalid(f"{self.page} needs a table whose rows all have these columns: {HEADER.splitlines()[0]}")
        return before, [Row(*row) for row in cells], rest[table.end() :]

    def generated(self) -> str:
        before, rows, after = self.split_page()
        for row in rows:
            row.result = "" if row.is_heading() else self.result_of(row.names())
        before = TESTED_VERSION.sub(lambda _: f"**Tested version:** {self.tested_version()}", before)
        return before + HEADER + "".join(f"{row.line()}\n" for row in rows) + after

    def in_release_check(self, name: str) -> bool:
        return name not in self.suites or self.suites[name].tier in BUDGET_MINUTES

    def tested_version(self) -> str:
        entries = [self.entries.get(name, {}) for name in self.suites if self.in_release_check(name)]
        runs = Counter((entry["version"], entry["commit"]) for entry in entries if "version" in entry)
        if not runs:
            return "none. The results below come from many commits, and no complete release check is recorded."
        (version, commit), _ = runs.most_common(1)[0]
        others = [name for name, entry in self.entries.items() if self.in_release_check(name) and entry["commit"] != commit]
        text = f"{version}, commit `{commit}`."
        return text + (f" These suites ran on another commit: {', '.join(f'`{name}`' for name in others)}." if others else "")

    def result_of(self, names: list[str]) -> str:
        if not names:
            return "**untested**"
        checked = [name for name in names if self.in_release_check(name)]
        soak = [name for name in names if name not in checked]
        parts = [self.grouped(checked, names)] if checked else []
        if soak:
            parts.append(f"*soak:* {self.grouped(soak, names)}")
        return "<br>".join(parts)

    def grouped(self, names: list[str], row: list[str]) -> str:
        groups: dict[str, list[str]] = {"**failed**": [], "**untested**": [], "pending": [], "passed": []}
        for name in names:
            entry = self.entries.get(name)
            if not entry:
                groups["pending"].append(f"`{name}`")
            elif entry["status"] == "passed":
                groups["passed"].append(f"`{name}`")
            else:
                reason = entry["reason"].replace("|", "&#124;")
                groups["**untested**" if entry["status"] == "skipped" else "**failed**"].append(f"`{name}` ({reason})")
        for title in ("pending", "passed"):
            if len(groups[title]) == len(row):
                return title
        return "; ".join(f"{title}: {', '.join(items)}" for title, items in groups.items() if items)

    def problems(self) -> Iterator[str]:
        rows = self.split_page()[1]
        named = {name for row in rows for name in row.names()}
        for name in sorted(named - self.suites.keys()):
            yield f"{self.page} names the unknown suite {name}"
        for name in sorted(self.suites.keys() - named):
            yield f"{self.page} has no row for the suite {name}; add it to one"
        for row in rows:
            if not (row.is_heading() or row.names() or row.limits):
                yield f'{self.page}: the row "{row.area}" has no suite; give the reason in its limits'
        if self.page.read_text() != self.generated():
            yield f"{self.page} does not match {self.record}; run BLESS=1 tests/suite --check"


def entry_of(result: dict[str, Any]) -> dict[str, Any]:
    entry = {key: result[key] for key in ("status", "commit", "finished", "command")}
    entry["binaries"] = {name: digest[:12] for name, digest in result["binaries"].items()}
    entry["seconds"] = round(result["seconds"])
    if result["reason"]:
        entry["reason"] = result["reason"]
    return entry

"""Reads the JUnit report of the conformance suite, and decides whether the run passed."""

import argparse
import json
import sys
from dataclasses import asdict, dataclass
from pathlib import Path
from xml.etree import ElementTree

# Ginkgo's prefix for a test. Other entries of the report are the suite's setup and teardown.
TEST_PREFIX = "[It] "
NOT_RUN = ("skipped", "pending")


@dataclass(frozen=True)
class Summary:
    """The content of summary.json."""

    version: int
    success: bool
    selected: int
    passed: int
    failed: list[str]
    not_run: list[str]
    suite_exit_code: int
    seconds: int
    junit: str


def read_statuses(report: Path) -> list[tuple[str, str]]:
    """Returns the name and the status of each entry in a report."""
    return [(case.attrib["name"], case.attrib["status"]) for case in ElementTree.parse(report).iter("testcase")]


def list_tests(report: Path) -> list[str]:
    """Returns the tests that a dry run selected."""
    return [
        name.removeprefix(TEST_PREFIX)
        for name, status in read_statuses(report)
        if name.startswith(TEST_PREFIX) and status not in NOT_RUN
    ]


def summarize(report: Path, selected: list[str], suite_exit_code: int) -> Summary:
    """Compares a report with the selected tests. A test that skipped itself, or is missing, fails the run."""
    statuses = [(name.removeprefix(TEST_PREFIX), status) for name, status in read_statuses(report)]
    passed = {name for name, status in statuses if status == "passed"}
    failed = sorted({name for name, status in statuses if status not in ("passed", *NOT_RUN)})
    not_run = [name for name in selected if name not in passed and name not in failed]
    return Summary(
        version=1,
        success=bool(selected) and not failed and not not_run and suite_exit_code == 0,
        selected=len(selected),
        passed=sum(name in passed for name in selected),
        failed=failed,
        not_run=not_run,
        suite_exit_code=suite_exit_code,
        seconds=round(float(ElementTree.parse(report).getroot().attrib["time"])),
        junit=str(report),
    )


def describe(summary: Summary, log: Path) -> str:
    """Formats a summary for a person."""
    lines = [f"failed: {name}" for name in summary.failed] + [f"not run: {name}" for name in summary.not_run]
    minutes, seconds = divmod(summary.seconds, 60)
    lines.append(
        f"conformance {'passed' if summary.success else 'FAILED'}: {summary.passed} of {summary.selected} tests passed, "
        f"{len(summary.failed)} failed, {len(summary.not_run)} did not run ({minutes}m{seconds:02}s)"
    )
    lines.append(f"JUnit report: {summary.junit}")
    if not summary.success:
        lines.append(f"The suite exited with {summary.suite_exit_code}. Read {log}, then rerun a test with FOCUS='part of its name'.")
    return "\n".join(lines)


def main() -> int:
    """Runs a subcommand and returns the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("list", help="print the tests that a dry run selected").add_argument("report", type=Path)
    command = commands.add_parser("summarize", help="print the summary of a run and write summary.json")
    command.add_argument("directory", type=Path, help="contains junit_01.xml and selected.txt")
    command.add_argument("--suite-status", type=int, required=True, help="Ginkgo's exit code")
    command.add_argument("--json", action="store_true")
    args = parser.parse_args()

    if args.command == "list":
        sys.stdout.writelines(f"{name}\n" for name in list_tests(args.report))
        return 0
    selected = (args.directory / "selected.txt").read_text().splitlines()
    summary = summarize(args.directory / "junit_01.xml", selected, args.suite_status)
    as_json = json.dumps(asdict(summary), indent=2)
    (args.directory / "summary.json").write_text(as_json + "\n")
    print(as_json if args.json else describe(summary, args.directory / "e2e.log"))
    return 0 if summary.success else 1


if __name__ == "__main__":
    sys.exit(main())

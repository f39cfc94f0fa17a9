"""Stores the result of a suite as JSON and as JUnit XML."""

import functools
import hashlib
import json
import os
import re
import subprocess
import time
from dataclasses import asdict, dataclass
from pathlib import Path
from xml.etree import ElementTree

# The lines of the log that a JUnit failure includes.
LOG_LINES = 100
# Recording a release check changes these files, which must not make its results outdated.
RECORDS = {b"tests/results.json", b"tests/SUITES.md"}
NOT_XML = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]")


@dataclass
class Outcome:
    status: str
    reason: str
    seconds: float


def source_digest():
    """Identifies the content of the checkout. A commit does not change it."""
    listed = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"])
    digest = hashlib.sha256()
    for name in sorted(set(listed.split(b"\0")) - RECORDS):
        path = Path(os.fsdecode(name))
        if path.is_file():
            digest.update(name + hashlib.sha256(path.read_bytes()).digest())
    return digest.hexdigest()


def clean_commit():
    """Returns the commit that is checked out, or None if a file differs from it."""
    if subprocess.check_output([b"git", b"status", b"--porcelain", b"--", *(b":!" + name for name in RECORDS)]):
        return None
    return subprocess.check_output(["git", "rev-parse", "--short=12", "HEAD"], text=True).strip()


def binaries():
    """Returns the SHA-256 of the binaries that KINDLING= and AGENT= select, as tests/run sets them."""
    paths = {variable: Path(os.environ[variable]) for variable in ("KINDLING", "AGENT") if os.environ.get(variable)}
    return {variable: file_digest(path, path.stat().st_mtime_ns) for variable, path in paths.items()}


@functools.cache
def file_digest(path, _modified):
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def read(directory, name):
    try:
        return json.loads((directory / f"{name}.json").read_text())
    except (OSError, ValueError):
        return None


def has_passed(directory, suite, source):
    stored = read(directory, suite.name)
    return bool(stored) and (stored["status"], stored["source"], stored["command"]) == ("passed", source, suite.command_line())


def remove(directory, suite):
    for extension in ("json", "xml"):
        (directory / f"{suite.name}.{extension}").unlink(missing_ok=True)


def notes(directory, suite):
    """Returns the text for the line of a suite that has passed: its log's `summary: ` lines, and how many tests were skipped."""
    log = (directory / f"{suite.name}.log").read_text(errors="replace")
    skipped = len(set(re.findall(r"^skipped: .*", log, re.MULTILINE)))
    return re.findall(r"^summary: (.*)", log, re.MULTILINE) + [f"{skipped} skipped; the log has the reasons"] * bool(skipped)


def store(directory, suite, source, outcome):
    """`source` is None if a file changed during the run."""
    result = asdict(outcome) | {
        "source": source,
        "commit": clean_commit() if source else None,
        "binaries": binaries(),
        "finished": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()),
        "command": suite.command_line(),
    }
    (directory / f"{suite.name}.json").write_text(json.dumps(result, indent=2) + "\n")
    log = (directory / f"{suite.name}.log").read_text(errors="replace")
    # pytest writes its own file, with a case for each test.
    if not (report := directory / f"{suite.name}.xml").exists():
        junit(suite, outcome, log).write(report, encoding="utf-8", xml_declaration=True)


def junit(suite, outcome, log):
    root = ElementTree.Element("testsuite", name=suite.name, tests="1", time=str(outcome.seconds))
    case = ElementTree.SubElement(root, "testcase", classname=suite.name, name=suite.name, time=str(outcome.seconds))
    message = NOT_XML.sub("", outcome.reason)
    if outcome.status == "skipped":
        ElementTree.SubElement(case, "skipped", message=message)
    elif outcome.status != "passed":
        ElementTree.SubElement(case, "failure", message=message).text = NOT_XML.sub("", "\n".join(log.splitlines()[-LOG_LINES:]))
    root.set("failures", str(len(root.findall("*/failure"))))
    root.set("skipped", str(len(root.findall("*/skipped"))))
    return ElementTree.ElementTree(root)

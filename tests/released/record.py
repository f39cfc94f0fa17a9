"""Records what a released commit writes and accepts, as fixtures for agent/tests/files/released.rs.

    unshare --net python3 tests/released/record.py COMMIT

It needs a network namespace, because the examples' addresses may exist outside. Record a release once.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
HERE = Path(__file__).resolve().parent
# The manual documents these for a shell on a node. The workstation's help omits them.
NODE_COMMANDS = ["certs", "reset"]
# An option without a list of values gets the first of these that the release accepts.
SAMPLE_VALUES = ["1", "x", "auto", "02:00-04:00", "https://api.example:6443", "0" * 64, "1m", "127.0.0.1:1", "0" * 10]
SAMPLE_VALUES += ["10.0.0.2", "10.0.0.2/24", "x=10.0.0.2"]
REGISTRY_SECRET = '\n[registries."harbor.example.org"]\npassword = "fixture"\n'
PROXY_SECRET = '\n[proxy]\npassword = "fixture"\n'
S3_SECRET = '\n[s3]\nsecret_key = "fixture"\n'


class Release:
    def __init__(self, commit: str) -> None:
        built = subprocess.run([HERE / "build", commit], check=True, stdout=subprocess.PIPE, text=True)
        self.directory = Path(built.stdout.strip())

    def run(self, *arguments: str, cwd: Path | None = None) -> subprocess.CompletedProcess[str]:
        command = [str(self.directory / "kindling"), *arguments]
        return subprocess.run(command, cwd=cwd, capture_output=True, text=True, timeout=120, check=False)

    def must_run(self, *arguments: str, cwd: Path) -> None:
        result = self.run(*arguments, cwd=cwd)
        if result.returncode:
            sys.exit(f"kindling {shlex.join(arguments)} exited with {result.returncode}:\n{result.stderr}")

    def accepts(self, *arguments: str) -> bool:
        """The parser checks the arguments before `--help`, and the command does not run."""
        return self.run(*arguments, "--help").returncode == 0


def possible_values(description: str) -> list[str]:
    if listed := re.search(r"\[possible values: ([^]]+)]", description):
        return listed[1].split(", ")
    return re.findall(r"^ +- ([\w-]+)", description.partition("Possible values:")[2], re.MULTILINE)


def command_lines(release: Release, path: list[str]) -> Iterator[list[str]]:
    """Yields the command, then the command with each of its arguments and listed values, then its subcommands."""
    text = release.run(*path, "--help").stdout
    yield path
    positionals: list[str] = []
    for entry in re.split(r"\n(?= {2,6}[-<[])", text)[1:]:
        head = re.match(r" +(?:(-\w), )?(--[\w-]+)?( ?[<[]\S*)?", entry)
        if not head or not (head[2] or head[3]) or head[2] in ("--help", "--version"):
            continue
        flags = [[flag] for flag in head.group(1, 2) if flag]
        for prefix in ([*path, *flag] for flag in flags or [positionals]):
            if not head[3]:
                yield prefix
                continue
            values = possible_values(entry) or [value for value in SAMPLE_VALUES if release.accepts(*prefix, value)][:1]
            if not values:
                sys.exit(f"kindling {shlex.join(prefix)} accepts none of SAMPLE_VALUES: add one")
            yield from ([*prefix, value] for value in values)
            if not flags:
                positionals.append(values[0])
    # The top level of later releases groups its commands under several headings.
    sections = re.findall(r"^([A-Z][\w ]*):\n(.*?)(?:\n\n|\Z)", text, re.DOTALL | re.MULTILINE)
    commands = "\n".join(body for heading, body in sections if heading not in ("Arguments", "Options", "Examples", "Exit codes"))
    for command in re.findall(r"^  ([a-z][\w-]*)", commands, re.MULTILINE):
        if command != "help":
            yield from command_lines(release, [*path, command])


def key_paths(value: object, prefix: str = "") -> set[str]:
    if isinstance(value, dict):
        return {path for key, item in value.items() for path in {f"{prefix}.{key}", *key_paths(item, f"{prefix}.{key}")}}
    if isinstance(value, list):
        return {path for item in value for path in key_paths(item, f"{prefix}[]")}
    return set()


def record_interface(release: Release, out: Path) -> None:
    lines = [line for path in [[], *([name] for name in NODE_COMMANDS)] for line in command_lines(release, path)]
    if refused := [line for line in lines if not release.accepts(*line)]:
        sys.exit(f"the release refuses command lines that were taken from its help: {refused}")
    (out / "command-lines.txt").write_text("".join(" ".join(line) + "\n" for line in lines if line))

    source = release.directory / "src"
    targets = re.findall(r"^([a-z][\w-]*):.* ## ", (source / "Makefile").read_text(), re.MULTILINE)
    (out / "make-targets.txt").write_text("".join(f"{target}\n" for target in sorted(set(targets))))
    options = re.findall(r"^  ([A-Z_0-9]+)=", subprocess.check_output([source / "image/bake", "--help"], text=True), re.MULTILINE)
    (out / "bake-options.txt").write_text("".join(f"{option}\n" for option in options))


def record_results(release: Release, out: Path, scratch: Path) -> None:
    """Runs session.txt in one directory, and records each exit code and the keys of JSON output."""
    (scratch / "broken.toml").write_text("version = 1\nname = 5\n[nodes]\n")
    results = []
    for line in (HERE / "session.txt").read_text().splitlines():
        if not line or line.startswith("#"):
            continue
        result = release.run(*line.split(), cwd=scratch)
        # A command that is newer than this release.
        if result.returncode == 2 and not release.accepts(*line.split()[:1]) and line != "no-such-command":
            continue
        keys = key_paths(json.loads(result.stdout)) if "--json" in line.split() and result.stdout else set()
        results.append({"command": line, "exit_code": result.returncode, "keys": sorted(keys)})
    (out / "results.json").write_text(json.dumps(results, indent=1) + "\n")


def record_files(release: Release, commit: str, out: Path, scratch: Path) -> None:
    """Renders every example, and a cluster file with the release's optional keys, from one secrets file."""
    release.must_run("new", "plain", cwd=scratch)
    shutil.copyfile(scratch / "plain/secrets.toml", out / "secrets.toml")

    subprocess.run(["age-keygen", "-o", scratch / "identity"], check=True, capture_output=True)
    identity = (scratch / "identity").read_text()
    recipient = identity.partition("public key: ")[2].split()[0]
    release.must_run("new", "encrypted", "--age-recipient", recipient, cwd=scratch)
    shutil.copyfile(scratch / "encrypted/secrets.toml.age", out / "secrets.toml.age")
    (out / "age-identity.txt").write_text(identity)

    files = {path.stem: path for path in sorted((release.directory / "src/examples").glob("*.toml"))}
    files |= {"template": scratch / "plain/cluster.toml", "optional-keys": HERE / f"optional-keys-{commit}.toml"}
    shutil.rmtree(out / "clusters", ignore_errors=True)
    for name, path in files.items():
        directory = out / "clusters" / name
        directory.mkdir(parents=True)
        shutil.copyfile(path, directory / "cluster.toml")
        secrets = out / "secrets.toml"
        if name == "optional-keys":
            extended = secrets.read_text() + REGISTRY_SECRET + (S3_SECRET if "[snapshots.s3]" in path.read_text() else "")
            if "proxy_username" in path.read_text():
                extended = re.sub(r"^version = \d+", "version = 4", extended, count=1, flags=re.MULTILINE) + PROXY_SECRET
            secrets = directory / "secrets.toml"
            secrets.write_text(extended)
        secrets.chmod(0o600)
        release.must_run("render", "--cluster", str(path), "--secrets", str(secrets), "--out", name, cwd=scratch)
        for role in sorted((scratch / name).glob("*/role.toml")):
            shutil.copyfile(role, directory / f"{role.parent.name}.role.toml")
            shutil.copyfile(role.with_name("network-config"), directory / f"{role.parent.name}.network-config")


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    if any(not line.strip().startswith("lo:") for line in Path("/proc/net/dev").read_text().splitlines()[2:]):
        sys.exit("tests/released/record.py: this network namespace has interfaces; run it under `unshare --net`")
    commit = sys.argv[1]
    release = Release(commit)
    out = ROOT / "agent/tests/data/released" / commit
    out.mkdir(parents=True, exist_ok=True)
    os.environ.pop("KINDLING_AGE_IDENTITY", None)
    record_interface(release, out)
    with tempfile.TemporaryDirectory() as first, tempfile.TemporaryDirectory() as second:
        record_results(release, out, Path(first))
        record_files(release, commit, out, Path(second))
    print(f"recorded {out.relative_to(ROOT)}")


main()

"""The operator's programs. They run in a network namespace with only loopback, because the nodes' addresses may exist outside."""

import json
import os
import shutil
import subprocess
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path

from commands import ROOT, log, run

BINARY = ROOT / os.environ.get("KINDLING", "target/debug/kindling")
# `kindling up` forwards this port of the workstation's loopback to the cluster's endpoint.
API_PORT = 6443


@dataclass(frozen=True)
class Kindling:
    """Runs `kindling` in a cluster directory."""

    network: Path
    directory: Path
    environment: dict = field(default_factory=dict)

    def __call__(self, *arguments, **options):
        return run(*self._command(arguments), **self._options(), **options)

    def json(self, *arguments, **options):
        """Returns the only JSON document that the command prints."""
        return json.loads(self(*arguments, "--json", **options).stdout)

    def json_lines(self, *arguments, **options):
        return [json.loads(line) for line in self(*arguments, "--json", **options).stdout.splitlines()]

    @contextmanager
    def started(self, *arguments):
        """Yields the running process, whose `stdout` has both streams. The process is killed at the end."""
        command = self._command(arguments)
        log.info("$ %s &", " ".join(command))
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        with subprocess.Popen(command, text=True, **streams, **self._options()) as process:
            try:
                yield process
            finally:
                process.kill()

    def copied_to(self, directory):
        """Returns a colleague's copy of the cluster directory."""
        shutil.copytree(self.directory, directory, symlinks=True)
        return replace(self, directory=directory)

    def with_environment(self, **variables):
        return replace(self, environment=self.environment | {name: str(value) for name, value in variables.items()})

    @property
    def cluster_file(self):
        return self.directory / "cluster.toml"

    def edit(self, old, new):
        """Replaces the only occurrence of `old` in the cluster file."""
        text = self.cluster_file.read_text()
        assert text.count(old) == 1, f"{self.cluster_file} has {old!r} {text.count(old)} times"
        self.cluster_file.write_text(text.replace(old, new))

    def append(self, text):
        self.cluster_file.write_text(f"{self.cluster_file.read_text()}\n{text}\n")

    def _command(self, arguments):
        return ["nsenter", f"--net={self.network}", str(BINARY), *map(str, arguments)]

    def _options(self):
        return {"cwd": self.directory, "env": _environment() | self.environment}


@dataclass(frozen=True)
class Kubectl:
    """Runs `kubectl` with the cluster directory's administrator kubeconfig."""

    network: Path
    program: Path
    kubeconfig: Path
    namespace: str = "default"

    def __call__(self, *arguments, **options):
        access = [f"--kubeconfig={self.kubeconfig}", f"--server=https://127.0.0.1:{API_PORT}", "--tls-server-name=kubernetes"]
        command = ["nsenter", f"--net={self.network}", self.program, *access, f"--namespace={self.namespace}"]
        return run(*command, *arguments, env=_environment(), **options)

    def json(self, *arguments):
        return json.loads(self(*arguments, "--output=json").stdout)

    def items(self, *arguments):
        """Returns the objects that `kubectl get` lists."""
        return self.json("get", *arguments)["items"]

    def apply(self, *objects):
        """Applies objects that are given as dictionaries or as YAML."""
        documents = [text if isinstance(text, str) else json.dumps(text) for text in objects]
        self("apply", "--filename=-", input="".join(f"---\n{text}\n" for text in documents))


def _environment():
    """Omits the caller's settings for Kindling, kubectl and proxies."""
    return {name: os.environ[name] for name in ("PATH", "HOME") if name in os.environ}

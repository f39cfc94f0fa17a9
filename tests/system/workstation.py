"""The operator's programs. They run in a network namespace with only loopback, because the nodes' addresses may exist outside."""

import json
import os
import shutil
import tomllib
from dataclasses import dataclass, field, replace
from pathlib import Path

import tomli_w
from commands import ROOT, run, started

BINARY = ROOT / os.environ.get("KINDLING", "target/debug/kindling")
# `kindling up` forwards this port of the workstation's loopback to the cluster's endpoint.
API_PORT = 6443
# A connection may lead to a node that has just lost its power.
REQUEST_TIMEOUT_SECONDS = 75


@dataclass(frozen=True)
class Kindling:
    """Runs `kindling` in a cluster directory."""

    network: Path
    directory: Path
    environment: dict = field(default_factory=dict)
    program: Path = BINARY

    def __call__(self, *arguments, **options):
        return run(*self.command(arguments), **self._options(), **options)

    def json(self, *arguments, **options):
        """Returns the only JSON document that the command prints."""
        return json.loads(self(*arguments, "--json", **options).stdout)

    def json_lines(self, *arguments, **options):
        return [json.loads(line) for line in self(*arguments, "--json", **options).stdout.splitlines()]

    def started(self, *arguments, **options):
        return started(*self.command(arguments), **self._options(), **options)

    def copied_to(self, directory):
        """Returns a colleague's copy of the cluster directory."""
        shutil.copytree(self.directory, directory, symlinks=True)
        return replace(self, directory=directory)

    def with_environment(self, **variables):
        return replace(self, environment=self.environment | {name: str(value) for name, value in variables.items()})

    @property
    def cluster_file(self):
        return self.directory / "cluster.toml"

    @property
    def secrets_file(self):
        return self.directory / "secrets.toml"

    def set(self, settings):
        set_keys(self.cluster_file, settings)

    def edit(self, old, new):
        """Replaces the only occurrence of `old` in the cluster file."""
        text = self.cluster_file.read_text()
        assert text.count(old) == 1, f"{self.cluster_file} has {old!r} {text.count(old)} times"
        self.cluster_file.write_text(text.replace(old, new))

    def append(self, text):
        self.cluster_file.write_text(f"{self.cluster_file.read_text()}\n{text}\n")

    def command(self, arguments):
        return ["nsenter", f"--net={self.network}", str(self.program), *map(str, arguments)]

    def _options(self):
        return {"cwd": self.directory, "env": _environment() | self.environment}


@dataclass(frozen=True)
class Kubectl:
    """Runs `kubectl`, by default with the cluster directory's administrator kubeconfig."""

    network: Path
    program: Path
    kubeconfig: Path
    namespace: str = "default"
    server: str = f"127.0.0.1:{API_PORT}"
    flags: tuple = ()

    @property
    def command(self):
        access = [f"--kubeconfig={self.kubeconfig}", f"--server=https://{self.server}", "--tls-server-name=kubernetes"]
        return ["nsenter", f"--net={self.network}", self.program, *access, f"--namespace={self.namespace}", *self.flags]

    def __call__(self, *arguments, **options):
        return run(*self.command, *arguments, env=_environment(), **options)

    def started(self, *arguments):
        return started(*self.command, *arguments, env=_environment())

    def in_namespace(self, namespace):
        return replace(self, namespace=namespace)

    def json(self, *arguments):
        return json.loads(self(*arguments, "--output=json", timeout=REQUEST_TIMEOUT_SECONDS).stdout)

    def names(self, *arguments):
        return {item["metadata"]["name"] for item in self.items(*arguments)}

    def exec(self, pod, script, **options):
        return self("exec", pod, "--", "sh", "-c", script, timeout=REQUEST_TIMEOUT_SECONDS, **options)

    def items(self, *arguments):
        """Returns the objects that `kubectl get` lists."""
        return self.json("get", *arguments)["items"]

    def apply(self, *objects):
        """Applies objects that are given as dictionaries or as YAML."""
        documents = [text if isinstance(text, str) else json.dumps(text) for text in objects]
        self("apply", "--filename=-", input="".join(f"---\n{text}\n" for text in documents))


def read_toml(path):
    return tomllib.loads(path.read_text())


def set_keys(path, settings):
    """Sets dotted keys in a TOML file, which loses its comments. `None` removes a key."""
    document = read_toml(path)
    for name, value in settings.items():
        *parents, key = name.split(".")
        table = document
        for parent in parents:
            table = table.setdefault(parent, {})
        if value is None:
            del table[key]
        else:
            table[key] = value
    path.write_text(tomli_w.dumps(document, multiline_strings=True))


def _environment():
    """Omits the caller's settings for Kindling, kubectl and proxies."""
    return {name: os.environ[name] for name in ("PATH", "HOME") if name in os.environ}

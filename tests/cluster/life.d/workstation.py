"""Runs what an operator has: kindling, kubectl and the power switch."""

import os
import re
import shutil
import subprocess
import time
from pathlib import Path

WORK = Path(os.environ["work"]).resolve()  # noqa: SIM112  # the shell harness names it
COMMAND_TIMEOUT_SECS = 1800
STARTED = time.monotonic()


class Failure(Exception):
    pass


def say(text):
    print(f"  [{time.monotonic() - STARTED:4.0f}s] {text}")


def require(condition, text):
    if not condition:
        raise Failure(text)


def eventually(check, seconds=300):
    """Repeats `check` until it raises no Failure."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            return check()
        except Failure:
            if time.monotonic() > deadline:
                raise
            time.sleep(2)


def power(action, *nodes):
    say(f"power {action} {' '.join(nodes)}")
    subprocess.run([WORK / "path/kindling", "power", "--state", WORK / "state", action, *nodes], check=True, stdout=subprocess.DEVNULL)


def inject(node, *command):
    """Enters a node, to inject or to remove a fault."""
    subprocess.run(["bash", "-c", 'inside "$@"', "-", node, *command], check=True)


def is_running(node):
    return subprocess.run(["bash", "-c", 'inside "$@"', "-", node, "true"], check=False, stderr=subprocess.DEVNULL).returncode == 0


class Command:
    """A process on the workstation. It runs in the background until one of the methods waits for it."""

    def __init__(self, directory, *words):
        self.line = " ".join(words)
        self.process = subprocess.Popen(
            ["ip", "netns", "exec", os.environ["NAMESPACE"], WORK / "path" / words[0], *words[1:]],
            cwd=directory,
            env=os.environ | {"USER": directory.name},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        self.stdout = self.output = None
        self.is_transcribed = True

    def wait(self):
        if self.output is None:
            try:
                self.stdout, stderr = self.process.communicate(timeout=COMMAND_TIMEOUT_SECS)
            except subprocess.TimeoutExpired:
                self.process.kill()
                raise Failure(f"`{self.line}` has not finished:\n{''.join(self.process.communicate())}") from None
            self.output = self.stdout + stderr
            if self.is_transcribed:
                with open(WORK / "transcript", "a") as transcript:
                    transcript.write(f"$ {self.line}\n{self.output}exit {self.process.returncode}\n")
        return self.process.returncode

    def wait_for_stdout(self):
        self.wait()
        return self.stdout

    def has(self, pattern):
        self.wait()
        return re.search(pattern, self.output, re.MULTILINE)

    def exits(self, code, *patterns):
        """`code` is None for any failure."""
        actual = self.wait()
        require(actual != 0 if code is None else actual == code, f"`{self.line}` exited with {actual}:\n{self.output}")
        for pattern in patterns:
            require(self.has(pattern), f"`{self.line}` did not print /{pattern}/:\n{self.output}")
        return self

    def succeeds(self, *patterns):
        return self.exits(0, *patterns)

    def fails(self, *patterns):
        return self.exits(None, *patterns)


class Directory:
    """One operator's cluster directory. Its name is that operator's user name."""

    def __init__(self, path):
        self.path = path
        self.cluster, self.secrets = path / "cluster.toml", path / "secrets.toml"

    def quietly(self, *arguments):
        return Command(self.path, "kindling", *arguments)

    def kindling(self, *arguments):
        say(f"{self.path.name}$ kindling {' '.join(arguments)}")
        return self.quietly(*arguments)

    def kubectl(self, *arguments, kubeconfig="seeds/admin.conf"):
        return Command(self.path, "kubectl", "--kubeconfig", str(kubeconfig), "--request-timeout=15s", *arguments)

    def copy(self, name):
        """Returns the directory of a colleague who has copied these files."""
        copy = Directory(WORK / "colleagues" / name)
        shutil.rmtree(copy.path, ignore_errors=True)
        (copy.path / "seeds").mkdir(parents=True, mode=0o700)
        shutil.copy2(self.cluster, copy.cluster)
        copy.take_keys_from(self)
        (copy.path / ".kindling").mkdir()
        for link in (self.path / ".kindling").glob("*.local"):
            (copy.path / ".kindling" / link.name).symlink_to(link.readlink())
        return copy

    def take_keys_from(self, other):
        for file in ["secrets.toml", "seeds/admin.conf", "seeds/admin.pem"]:
            shutil.copy2(other.path / file, self.path / file)

    def edit(self, change):
        self.cluster.write_text(change(self.cluster.read_text()))

    def addresses(self, role=""):
        found = re.findall(rf'^(\w+) *= {{ role = "{role}[^"]*", address = "([\d.]+)', self.cluster.read_text(), re.MULTILINE)
        return dict(found)

    def definition(self, node):
        return re.findall(rf"^{node} *= .*", self.cluster.read_text(), re.MULTILINE)

    def manifests(self):
        return set(re.findall(r'^name = "(made-\d+)"', self.cluster.read_text(), re.MULTILINE))

    def keys(self):
        return re.findall(r"# (key-[0-9a-f]{8})$", self.secrets.read_text(), re.MULTILINE)

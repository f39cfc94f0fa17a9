"""An operator's directory, whose commands can run beside each other."""

import os
import re
import shutil
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from commands import retry, run

COMMAND_TIMEOUT_SECONDS = 1800
POOL = ThreadPoolExecutor()


def eventually(check, seconds=300):
    return retry(check, seconds)


def require(condition, text):
    assert condition, text


class Command:
    """A process on the workstation. It runs in the background until one of the methods waits for it."""

    def __init__(self, directory, words):
        self.line = " ".join(map(str, words))
        environment = {"PATH": os.environ["PATH"], "HOME": os.environ["HOME"], "USER": directory.name}
        self._result = POOL.submit(run, *words, exit=None, cwd=directory, env=environment, timeout=COMMAND_TIMEOUT_SECONDS)

    def wait(self):
        result = self._result.result()
        self.stdout, self.output = result.stdout, result.output
        return result.returncode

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

    def __init__(self, site, path):
        self.site, self.path = site, path
        self.cluster, self.secrets = path / "cluster.toml", path / "secrets.toml"

    def kindling(self, *arguments):
        return Command(self.path, self.site.kindling.command(arguments))

    def kubectl(self, *arguments, kubeconfig="seeds/admin.conf"):
        return Command(self.path, [*replace(self.site.kubectl, kubeconfig=kubeconfig).command, "--request-timeout=15s", *arguments])

    def copy(self, name):
        """Returns the directory of a colleague who has copied these files."""
        copy = Directory(self.site, self.site.work / "colleagues" / name)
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

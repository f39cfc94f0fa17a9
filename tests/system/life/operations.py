"""The operations of a step. Each one either succeeds, or is refused and then follows the printed remedy."""

import json
import random
import re
import shutil
import time

from commands import log
from life.model import Snapshot
from life.rotations import Rotations
from life.workstation import eventually, require

APPLY = ("apply", "--yes")
API_SERVER_MANIFEST = "/etc/kubernetes/manifests/kube-apiserver.yaml"
NEW_NODE = 'w2 = { role = "worker", address = "10.0.0.114/24", labels = { zone = "b" } }\n'
MANIFEST = """
[[manifests]]
name = "made-{0}"
mode = "sync"
content = "{{apiVersion: v1, kind: ConfigMap, metadata: {{name: made-{0}, namespace: default}}}}"
"""


class Step(Rotations):
    """`stale` is a colleague's outdated directory, `off` is a node that is powered off, and `race` adds a second command."""

    def __init__(self, model, argument, stale=None, off=None, race=False):
        self.model, self.main, self.argument = model, model.main, argument
        self.stale, self.off, self.race = stale, off, race
        self.directory = stale or model.main

    def power_on(self):
        """Ends the circumstance `off`."""
        if self.off:
            self.model.power("on", self.off)
            self.off = None

    def wait_until_ready(self):
        self.main.kindling("status", "--watch", "10m").succeeds()
        eventually(lambda: self.main.kindling("status").succeeds())

    def apply_in(self, directory, *patterns, options=()):
        """Applies a directory's files. If the secrets file is refused as stale, follows the remedy."""
        before = self.model.generation()
        command = directory.kindling(*APPLY, *options)
        if command.wait() == 78 and command.has("Run `kindling secrets fetch`"):
            require(self.model.generation() == before, "a refused apply has changed the generation")
            directory.kindling("secrets", "fetch").succeeds("add the encryption key")
            command = directory.kindling(*APPLY, *options)
        return command.succeeds(*patterns)

    def edit(self, kind):
        number = self.model.step
        if kind == "manifest":
            # The oldest manifest makes way for the third one.
            for name in sorted(self.main.manifests())[:-1]:
                self.main.edit(lambda text, name=name: text.replace(MANIFEST.format(name.removeprefix("made-")), ""))
            self.main.edit(lambda text: text.replace("\n[security]", MANIFEST.format(number) + "\n[security]", 1))
        elif kind == "label":
            self.main.edit(lambda text: re.sub(r'(?m)^(w1 .*/24").*', rf'\1, labels = {{ step-{number} = "yes" }} }}', text))
        elif "\naudit_log = false" in self.main.cluster.read_text():
            self.main.edit(lambda text: text.replace("\naudit_log = false", ""))
        else:
            self.main.edit(lambda text: text.replace("\n[security]", "\n[security]\naudit_log = false", 1))

    def apply(self):
        if self.argument:
            self.edit(self.argument)
        if self.off:
            before = self.model.generation()
            self.main.kindling(*APPLY).fails(self.off)
            require(self.model.generation() == before, "a refused apply has changed the generation")
            self.power_on()
            self.wait_until_ready()
        if self.race:
            before = self.model.generation()
            commands = [directory.kindling(*APPLY) for directory in (self.main, self.main.copy("rival"))]
            # The slower command is refused or, if it compares only after the other one has finished, finds nothing to do.
            started = [it for it in commands if it.has("^started the")]
            require(len(started) == 1, "\n".join(["not exactly one rollout has started:", *(it.output for it in commands)]))
            started[0].succeeds()
            require(self.model.generation() == before + 1, "the two commands have not made exactly one generation")
        self.apply_in(self.main)
        if self.stale:
            self.apply_stale_file()

    def apply_stale_file(self):
        """A colleague's outdated cluster file is refused. When it is applied deliberately, the preview must say what that undoes."""
        before = self.model.made_objects()
        command = self.replace_from(self.stale)
        announced = set(re.findall(r"^remove: ConfigMap default/(\S+),", command.output, re.MULTILINE))
        require(announced == before - self.model.made_objects(), f"the preview has announced {announced}:\n{command.output}")
        if command.has("^started the"):
            command.succeeds(rf"the cluster has generation \d+, applied by {self.main.path.name}@")
            self.replace_from(self.main).succeeds(rf"applied by {self.stale.path.name}@")

    def replace_from(self, directory):
        """Applies files that lack the current generation. Without the flag, that must change nothing."""
        before = self.model.generation()
        directory.kindling(*APPLY).wait()
        require(self.model.generation() == before, "outdated files have been applied")
        return self.apply_in(directory, options=("--replace-generation", str(before)))

    def rotate(self):
        directory = self.directory
        if self.stale:
            shutil.copyfile(self.main.cluster, directory.cluster)
        before = directory.keys()
        rotation = directory.kindling("secrets", "rotate-encryption-key")
        if self.race:
            self.add_operator()
        rotation.succeeds()
        require(directory.keys()[1:] == before, "the secrets file has lost a key")
        if self.argument == "retire":
            text = directory.secrets.read_text()
            directory.secrets.write_text("".join(line for line in text.splitlines(True) if line.split("# ")[-1].strip() not in before))
        self.apply_in(directory)
        if self.stale:
            self.apply_in(self.main)
            require(self.main.keys()[0] == directory.keys()[0], "the remedy has not made the cluster's key the first one")

    def replace_previous_keys(self, copied_at):
        """The colleague's files predate a rotation of the identity. They change nothing, and the colleague gets the new keys."""
        before = self.model.generation()
        if copied_at <= self.model.ca_rotated_at:
            self.stale.kindling(*APPLY).fails("rotat")
        else:
            # `apply` uses none of the other keys, so it still works.
            self.stale.kindling("secrets", "fetch").fails("a key that the cluster has dropped", "get the current secrets file")
        require(self.model.generation() == before, "a refused apply has changed the generation")
        self.stale.take_keys_from(self.main)

    def recover_secrets(self):
        write_key = self.main.keys()[0]
        self.main.secrets.unlink()
        self.main.kindling("secrets", "recover").succeeds()
        keys = self.main.keys()
        require(keys[0] == write_key, f"the first of the recovered keys {keys} is not {write_key}")
        require(all(it.key in keys for it in self.model.snapshots if it.is_kept), "the recovered file lacks the key of a snapshot")
        require(all(f'"{name}"' in self.main.secrets.read_text() for name in self.model.active), "the recovered file lacks an operator")

    def destroy_key(self):
        """Destroys the key of a snapshot, which must then be refused without harm to the cluster."""
        snapshot = self.model.snapshots[int(self.argument)]
        self.main.kindling("secrets", "destroy-encryption-key", self.main.keys()[0], "--yes").exits(78, "still use")
        self.main.kindling("secrets", "destroy-encryption-key", snapshot.key, "--yes").succeeds(rf"^cp1:\S+ needs {snapshot.key}")
        for other in self.model.snapshots:
            other.is_kept &= other.key != snapshot.key
        self.main.kindling("restore", snapshot.path, "--yes").fails(f"cannot restore: .*{snapshot.key}")
        self.main.kindling("status").succeeds()

    def add_operator(self):
        name = f"operator-{self.model.step}"
        add = ("operator", "add", name, "--role", "admin", "--out", str(self.model.work / "operators"))
        if self.directory.kindling(*add).wait():
            # The request may have been lost in the failover of the VIP.
            require(self.off, "`kindling operator add` has failed on a healthy cluster")
            eventually(lambda: self.directory.kindling(*add, "--cluster-role", "cluster-admin").succeeds(), 60)
        self.model.active[name] = self.model.work / "operators" / name

    def revoke_operator(self):
        name = next(iter(self.model.active))
        command = self.directory.kindling("operator", "revoke", name)
        # An outdated cluster file may list a removed node, which could still be running.
        silent = (self.directory.addresses().keys() - self.main.addresses().keys()) | ({self.off} - {None})
        command.fails(*(f"{node}: .* not responding" for node in silent)) if silent else command.succeeds()
        self.model.revoked[name] = self.model.active.pop(name)

    def snapshot(self):
        path = f"step-{self.model.step}.db"
        self.main.kindling("snapshot", "fetch", path).succeeds()
        self.main.kindling("snapshot", "now", "--node", "cp1").succeeds()
        self.model.snapshots.append(Snapshot(path, set(self.model.secrets), self.main.keys()[0]))

    def restore(self):
        snapshot = self.model.snapshots[int(self.argument)]
        command = self.main.kindling("restore", snapshot.path, "--yes").succeeds()
        require(not command.has("warning: (cannot|the Secrets)"), f"the restore has left work undone:\n{command.output}")
        self.model.secrets_before_restore, self.model.secrets = self.model.secrets, set(snapshot.secrets)
        node = self.off
        self.power_on()
        if command.has(f"kindling node rejoin {node}"):
            eventually(lambda: self.main.kindling("node", "status", node).fails(f"kindling node rejoin {node}"))
            self.main.kindling("node", "rejoin", node, "--yes").succeeds()
        elif node:
            eventually(lambda: self.main.kindling("apply", "--dry-run").succeeds())

    def undo(self):
        self.main.kindling("restore", "--undo", "--yes").succeeds()
        self.model.secrets_before_restore, self.model.secrets = self.model.secrets, self.model.secrets_before_restore

    def stuck_restore(self):
        """Two restores hang, because the API server cannot start. Neither blocks its repair."""

        def waiting_restore(other_than=None):
            (node,) = json.loads(self.main.kindling("node", "operations", "cp1", "--json").succeeds().stdout)["nodes"]
            found = [it for it in node["result"] if it["operation"] == "restore" and not it["dry_run"] and it["id"] != other_than]
            require(found and "6443" in (found[0]["message"] or ""), f"no restore is waiting for the API server: {node}")
            return found[0]["id"]

        restore = ("restore", self.model.snapshots[int(self.argument)].path, "--yes", "--node", "cp1")
        self.main.site.node("cp1").run("mv", API_SERVER_MANIFEST, "/run/hidden.yaml")
        first = self.main.kindling(*restore)
        first_id = eventually(waiting_restore)
        second = self.main.kindling(*restore)
        second_id = eventually(lambda: waiting_restore(first_id), 120)
        first.fails("the operation was cancelled")
        self.main.kindling("node", "cancel", "cp1", second_id).succeeds()
        second.fails("the operation was cancelled by admin", "kindling restore --undo")
        self.main.site.node("cp1").run("mv", "/run/hidden.yaml", API_SERVER_MANIFEST)
        self.main.kindling("restore", "--undo", "--yes").succeeds()

    def upgrade(self):
        self.main.kindling("upgrade", self.main.site.image.successor().update, "--yes").succeeds("^done")

    def rollback(self):
        before = self.model.history()["rollouts"]
        command = self.main.kindling("upgrade", "rollback", "--yes")
        # A restore may have removed the record of the upgrade.
        if command.wait() and not command.has(r"^\[ *\d+ s]"):
            log.info("refused: %s", command.output.strip())
            require(self.model.secrets_before_restore, f"the rollback was refused:\n{command.output}")
            require(len(self.model.history()["rollouts"]) == len(before), "a refused rollback has started a rollout")
        else:
            command.succeeds()

    def add_node(self):
        self.main.edit(lambda text: text + NEW_NODE)
        self.apply_in(self.main, "w2: wrote its seed")
        self.main.site.up("--prepare")
        self.model.power("new-disk", "w2")
        self.wait_until_ready()

    def remove_node(self):
        self.main.kindling("node", "remove", "w2", "--yes").succeeds()
        self.model.power("off", "w2")
        self.main.edit(lambda text: text.replace(NEW_NODE, ""))
        self.apply_in(self.main)

    def replace(self):
        node = self.argument
        self.model.power("off", node)
        self.directory.kindling("render", "--node", node).succeeds("created in the cluster")
        if self.stale:
            shutil.copytree(self.stale.path / "seeds" / node, self.model.work / "seeds" / node, dirs_exist_ok=True)
        self.model.power("new-disk", node)
        self.wait_until_ready()
        if self.directory.definition(node) != self.main.definition(node):
            # The cluster cannot know a worker's own settings, such as its labels.
            self.apply_in(self.main)

    def delete_node(self):
        self.main.kubectl("delete", "node", self.argument).succeeds()
        self.main.kindling("status").fails(self.argument)
        self.model.power("off", self.argument)
        self.model.power("on", self.argument)
        self.wait_until_ready()
        self.main.kindling("reboot", "--dry-run").succeeds()

    def power_cut(self):
        nodes = list(self.main.addresses()) if self.argument == "all" else [self.argument]
        if self.race:
            self.edit("manifest")
            command = self.main.kindling(*APPLY)
            eventually(lambda: self.main.kindling("rollout", "status").exits(3), 120)
        self.model.power("off", *nodes)
        time.sleep(5)
        self.model.power("on", *nodes)
        self.wait_until_ready()
        # The node that lost power in its trial has reverted the change.
        if self.race and command.wait():
            command.fails("rollout resume|kindling apply")
            self.apply_in(self.main)

    def shutdown(self):
        nodes = list(self.main.addresses())
        self.main.kindling("node", "shutdown", "--all", "--yes").succeeds()
        eventually(lambda: require(not any(node.is_on() for node in self.main.site.nodes), "a node is still running"), 120)
        self.model.power("off", *nodes)
        for node in random.Random(self.model.step).sample(nodes, len(nodes)):
            self.model.power("on", node)
            time.sleep(3)
        self.wait_until_ready()

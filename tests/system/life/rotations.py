"""The operations that rotate the cluster's identity. The argument names one key; without it, all keys are rotated."""

import shutil
from contextlib import nullcontext

from life.workstation import eventually, require

ROTATE = ("secrets", "rotate-identity", "--yes")


class Rotations:
    """A part of `operations.Step`."""

    def rotate_keys(self, *options):
        return self.main.kindling(*ROTATE, *filter(None, [self.argument]), *options)

    def keys_are_dropped(self):
        self.model.rotated_at = self.model.step
        if self.argument in ("", "ca"):
            self.model.ca_rotated_at, self.model.locked_out = self.model.step, set(self.model.revoked)

    def rotate_identity(self):
        if self.off in self.main.addresses("control-plane"):
            self.rotate_without_control_plane_node()
        node = self.off
        # The pods of a skipped node keep their tokens.
        with nullcontext() if node else self.model.workloads_unharmed():
            self.rotate_keys(*(["--skip", node] if node else [])).succeeds("refuses the previous keys")
        self.keys_are_dropped()
        if node:
            self.power_on()
            eventually(lambda: self.main.kindling("node", "status", node).fails(f"kindling node renew-certs {node}"))
            self.main.kindling("node", "renew-certs", node).succeeds()

    def rotate_without_control_plane_node(self):
        before = self.main.secrets.read_text()
        refusal = eventually(lambda: self.rotate_keys().fails(f"power the node on, or replace it: .*--node {self.off}"), 60)
        require(not refusal.has("--skip"), f"the remedy cannot be followed:\n{refusal.output}")
        require(self.main.secrets.read_text() == before, "a refused rotation has changed the secrets file")
        self.power_on()
        self.wait_until_ready()
        self.model.check()

    def pause_rotation(self):
        """Pauses for a snapshot and for a colleague's copy, which is outdated when the rotation has ended."""
        self.rotate_keys("--until", "trust").succeeds("the rotation is paused")
        colleague = self.main.copy(f"paused-{self.model.step}")
        self.snapshot()
        self.main.kindling(*ROTATE).succeeds("refuses the previous keys")
        self.keys_are_dropped()
        colleague.kindling(*ROTATE, "--revert").fails("can no longer be reverted")
        colleague.kindling(*ROTATE).succeeds("has already finished the rotation")
        colleague.kindling("apply", "--dry-run").succeeds("^no difference")

    def revert_rotation(self):
        """A copy from before the reversal does not bring the new key back."""
        self.rotate_keys("--until", "sign").succeeds("the rotation is paused")
        colleague = self.main.copy(f"reverted-{self.model.step}")
        self.main.kindling(*ROTATE, "--revert").succeeds("has its previous keys again")
        colleague.kindling("render", "--node", "cp1").fails("has dropped|secrets fetch")
        colleague.kindling(*ROTATE).succeeds("has already finished the rotation")
        colleague.kindling("apply", "--dry-run").succeeds("^no difference")

    def replace_after_rotation(self):
        """The service account key is rotated. Neither an earlier file nor an earlier seed brings it back on a new disk."""
        node = self.argument
        token = self.main.kubectl("create", "token", "default", "--duration=4h").succeeds().stdout.strip()
        colleague = self.main.copy(f"earlier-{self.model.step}")
        colleague.kindling("render", "--node", node).succeeds()
        with self.model.workloads_unharmed():
            self.main.kindling(*ROTATE, "service-account").succeeds("refuses the previous keys")
        self.model.rotated_at = self.model.step
        self.model.power("off", node)
        for command in [("secrets", "fetch"), ("render", "--node", node)]:
            colleague.kindling(*command).fails("a key that the cluster has dropped", "get the current secrets file")
        shutil.copytree(colleague.path / "seeds" / node, self.model.work / "seeds" / node, dirs_exist_ok=True)
        self.model.power("new-disk", node)
        eventually(lambda: self.main.kindling("node", "status", node).fails("rendered from an outdated secrets file"), 180)
        self.replace()
        for name, address in self.main.addresses("control-plane").items():
            require(not self.model.accepts_token(address, token), f"{name} accepts a token of the dropped key")
            current = self.model.through(address, "create", "token", "default").succeeds().stdout.strip()
            require(self.model.accepts_token(self.main.addresses()[node], current), f"{node} refuses a token from {name}")

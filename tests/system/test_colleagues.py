"""Outdated copies, changed age recipients and new seeds do no harm to a running cluster."""

import re
import signal
import tomllib

from commands import eventually, run


def applied_ttl(kindling):
    """Returns `token_ttl_hours` of the nodes, as a directory whose file lacks that key sees it. `None` is the default."""
    nodes = kindling.json("apply", "--dry-run", exit=None)["diff"]["nodes"]
    return next((change["from"] for node in nodes for change in node["changes"] if change["key"] == "token_ttl_hours"), None)


def test_outdated_copy_does_not_undo_a_change(cluster, tmp_path):
    own, outdated = cluster.kindling, cluster.kindling.copied_to(tmp_path / "outdated")
    before = own.json("rollout", "history")["generation"]
    own.edit("\nversion = 1\n", "\nversion = 1\ntoken_ttl_hours = 30\n")
    with own.started("apply", "--yes") as command:
        assert any(line.startswith("started the") for line in command.stdout)
        command.send_signal(signal.SIGINT)
    eventually(lambda: own.json("rollout", "status", exit=None)["state"] == "done", 600)

    for options in ([], ["--direct", cluster.control_planes[0].name]):
        refusals = outdated.json("apply", "--yes", *options, exit=78)["refusals"]
        assert [refusal["reason"] for refusal in refusals] == ["outdated-files"]
    assert applied_ttl(outdated) == 30

    # The interrupted command's directory has seen its own change, and may revert it.
    own.edit("token_ttl_hours = 30\n", "")
    assert own.json("apply", "--dry-run", exit=5)["refusals"] == []

    checkout = own.copied_to(tmp_path / "checkout")
    for record in checkout.directory.glob(".kindling/*.seen.json"):
        record.unlink()
    checkout("apply", "--yes", exit=78)
    checkout.edit("\nversion = 1\n", "\nversion = 1\ntoken_ttl_hours = 36\n")
    checkout("apply", "--yes")
    assert applied_ttl(outdated) == 36

    own("apply", "--yes", exit=78)
    own("apply", "--yes", "--replace-generation", before + 2)
    assert applied_ttl(outdated) is None


def test_secrets_are_not_written_for_a_removed_recipient(cluster, tmp_path):
    team = cluster.kindling.copied_to(tmp_path / "team")
    plain, sealed = team.directory / "secrets.toml", team.directory / "secrets.toml.age"
    keys = {}
    for name in ("leaves", "stays", "joins"):
        run("age-keygen", "--output", tmp_path / name)
        keys[name] = run("age-keygen", "-y", tmp_path / name).stdout.strip()

    def encrypt(text, *names):
        run("age", "--armor", "--output", sealed, *(f"--recipient={keys[name]}" for name in names), input=text)

    def decrypt(name, **options):
        # The plaintext goes to a file, because the test's log has each command's output.
        run("age", "--decrypt", "--identity", tmp_path / name, "--output", tmp_path / "plaintext", sealed, **options)
        return (tmp_path / "plaintext").read_text()

    def listing(text, *names):
        text = re.sub(r"(?m)^(# Kindling encrypts this file|age_recipients).*\n", "", text)
        return re.sub(r"(?m)^version = \d+$", rf"\g<0>\nage_recipients = {[keys[name] for name in names]}", text)

    encrypt(listing(plain.read_text(), "leaves", "stays"), "leaves", "stays")
    plain.unlink()
    team = team.with_environment(KINDLING_AGE_IDENTITY=tmp_path / "stays")
    team("secrets", "renew")

    encrypt(decrypt("stays"), "stays", "joins")
    unchanged = sealed.read_bytes()
    for command in ("secrets rotate", f"secrets recipients add {keys['joins']}", "operator revoke admin", "secrets rotate-identity --yes"):
        assert "cannot confirm the file's recipients" in team(*command.split(), exit=78).output
    assert sealed.read_bytes() == unchanged

    encrypt(listing(decrypt("stays"), "stays", "joins"), "stays", "joins")
    token = tomllib.loads(decrypt("stays"))["token"]
    team("secrets", "rotate")
    assert tomllib.loads(decrypt("joins"))["token"] != token
    decrypt("leaves", exit=1)
    team("apply", "--dry-run", exit=5)


def test_seeds_of_a_running_cluster_only_join(cluster, tmp_path):
    name = cluster.control_planes[0].name
    for target in ([], ["--target", "vsphere"], ["--target", "libvirt"], ["--target", "proxmox"]):
        assert cluster.kindling.json("render", "--out", tmp_path, *target)["joins"]
        assert tomllib.loads((tmp_path / name / "role.toml").read_text())["control_plane"]["joins"]

    options = ["--driver", cluster.driver, "--image", cluster.image.directory, "--state", cluster.state, "--seeds", tmp_path]
    assert "kindling render --new-cluster" in cluster.kindling("up", "--recreate", "--dry-run", *options, exit=None).output

"""The snapshot commands on a node, as an operator with a console or SSH runs them."""

from commands import FAILURE


def snapshots_of(node, version=""):
    """Returns the directories of the node's snapshots, oldest first."""
    lines = node.run("kindling", "snapshot", "list").stdout.splitlines()
    return [line.split()[0] for line in lines if line.startswith("/") and version in line]


def take_snapshot(node):
    node.run("kindling", "snapshot", "now")
    return snapshots_of(node)[-1]


def refusal(node, *arguments):
    """Returns the output of a command on the node that must fail."""
    return node.run("kindling", *arguments, exit=FAILURE).output

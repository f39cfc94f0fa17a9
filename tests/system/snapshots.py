"""The snapshot commands on a node, as an operator with a console or SSH runs them."""


def snapshots_of(node):
    """Returns the directories of the node's snapshots, oldest first."""
    return [line.split()[0] for line in node.run("kindling", "snapshot", "list").stdout.splitlines() if line.startswith("/")]


def take_snapshot(node):
    node.run("kindling", "snapshot", "now")
    return snapshots_of(node)[-1]


def refusal(node, *arguments):
    """Returns the output of a command on the node that must fail."""
    result = node.run("kindling", *arguments, exit=None)
    assert result.returncode, f"kindling {arguments} has succeeded"
    return result.output

"""Reads the findings of `kindling status` and the nodes' metrics, and follows remedies as an operator would."""

import re
import shlex
from dataclasses import replace

from commands import eventually

DETECTION_SECONDS = 180
# These commands prompt for confirmation.
CONFIRMED = {"apply", "reboot", "restore"}


def causes(findings):
    return sorted((finding["reason"], finding["node"] or "") for finding in findings)


def reported(kindling, *expected, arguments=()):
    """Waits until `status` fails with exactly the expected pairs of reason and node, and returns the first one's finding."""

    def check():
        findings = kindling.json("status", *arguments, exit=1)["findings"]
        assert causes(findings) == sorted(expected), findings
        return next(finding for finding in findings if causes([finding]) == [expected[0]])

    return eventually(check, DETECTION_SECONDS)


def follow(cluster, finding, start):
    """Runs the remedy's first command that begins with `start`, as it is printed."""
    commands = [command for command in re.findall(r"`([^`]+)`", finding["remedy"]) if command.startswith(start)]
    assert commands, f"the remedy has no command {start!r}: {finding['remedy']}"
    program, *arguments = shlex.split(commands[0])
    if program == "kubectl":
        # Only the gateway has a route to a node's own address.
        return (replace(cluster.kubectl, network=cluster.gateway_network) if "--server" in arguments else cluster.kubectl)(*arguments)
    return cluster.kindling(*arguments, *(["--yes"] if arguments[0] in CONFIRMED else []))


def metric(node, name, **labels):
    """Returns the value of the only sample that has these labels."""
    samples = re.findall(rf"(?m)^{name}(\{{.*\}})? (\S+)$", node.cluster.kindling("node", "metrics", node.name).stdout)
    [value] = [value for text, value in samples if all(f'{key}="{label}"' in text for key, label in labels.items())]
    return float(value)

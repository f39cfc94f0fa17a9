"""Plans a random sequence of steps.

A step is OPERATION[=ARGUMENT][+CIRCUMSTANCE[=ARGUMENT]]. The circumstances are:

    stale=N     with a colleague's copy of the files, which was made before step N
    off=NODE    while that node is powered off
    race        while another command runs
"""

import random

CONTROL_PLANES = ["cp1", "cp2", "cp3"]
# Without an argument, `rotate-identity` replaces all keys.
ROTATIONS = {"rotate-identity", "pause-rotation", "revert-rotation", "replace-after-rotation"}
# The slow operations are less likely.
WEIGHTS = {
    "apply": 6,
    "rotate": 3,
    "add-operator": 5,
    "revoke-operator": 6,
    "snapshot": 5,
    "restore": 4,
    "undo": 2,
    "recover-secrets": 2,
    "upgrade": 1,
    "rollback": 6,
    "add-node": 2,
    "remove-node": 3,
    "replace": 2,
    "delete-node": 2,
    "power-cut": 2,
    "shutdown": 1,
    "rotate-identity": 2,
    "pause-rotation": 1,
    "revert-rotation": 1,
    "replace-after-rotation": 1,
}


def is_possible(operation, done):
    count = done.count
    return {
        "revoke-operator": count("add-operator") > count("revoke-operator"),
        "restore": "snapshot" in done,
        "undo": "restore" in done,
        **dict.fromkeys(ROTATIONS, operation not in done and len(ROTATIONS.intersection(done)) < 2),
        "upgrade": count("upgrade") == count("rollback"),
        "rollback": count("upgrade") > count("rollback"),
        "add-node": count("add-node") == count("remove-node"),
        "remove-node": count("add-node") > count("remove-node"),
    }.get(operation, True)


def step(rng, operation, done):
    nodes = [*CONTROL_PLANES, "w1"]
    arguments = {
        "apply": ["manifest", "manifest", "label", "audit"],
        "rotate": ["keep", "retire"],
        "restore": range(done.count("snapshot")),
        "replace": nodes,
        "pause-rotation": ["ca", "etcd-ca", "front-proxy-ca"],
        "revert-rotation": ["service-account", "front-proxy-ca"],
        "replace-after-rotation": CONTROL_PLANES,
        "delete-node": nodes,
        "power-cut": [*nodes, "all"],
    }.get(operation)
    stale, off = f"stale={rng.randint(1, len(done) + 1)}", f"off={rng.choice(nodes)}"
    circumstances = {
        "apply": [stale, off, "race"],
        "rotate": [stale, "race"],
        "add-operator": [stale, off],
        "revoke-operator": [stale, off],
        "restore": [off],
        "replace": [stale],
        "power-cut": ["race"],
        "rotate-identity": ["off=w1", "off=cp3"],
    }.get(operation, [])
    text = f"{operation}={rng.choice(arguments)}" if arguments else operation
    return f"{text}+{rng.choice(circumstances)}" if circumstances and rng.random() < 0.6 else text


def sequence(seed, length):
    rng, done, steps = random.Random(seed), [], []
    while len(steps) < length:
        possible = [operation for operation in WEIGHTS if is_possible(operation, done)]
        # An operation that the sequence already has becomes less likely.
        (operation,) = rng.choices(possible, [WEIGHTS[it] / (1 + done.count(it)) ** 2 for it in possible])
        steps.append(step(rng, operation, done))
        done.append(operation)
    return steps

"""Plans the faults of one bootstrap. The same seed gives the same events."""

import random

# Seconds from the first power-on in which a fault may begin: a bootstrap takes about 50 s on two cores.
WINDOW = 50
SERVICES = ["kindling", "kubelet", "containerd", "keepalived", "haproxy"]
FAULTS = [
    "kill",
    "kill-all",
    "freeze",
    "link",
    "partition",
    "service-kill",
    "service-freeze",
    "loss",
    "late",
    "clock",
    "flood",
    "full",
    "holder",
    "scatter",
]


def plan(seed, names, topology):
    """The power-on of each node and the faults, as events (second, what, arguments) in order."""
    dice = random.Random(seed)
    order = list(names)
    dice.shuffle(order)
    spread = dice.choice([0, 0, 5, 20, 60])
    events = [(round(dice.uniform(0, spread), 1) if spread else 0.0, "power-on", [name]) for name in order]
    for _ in range(dice.randint(1, 3)):
        events += fault(dice, names, topology)
    # A node that comes minutes late is powered on by nothing else before that.
    late = {name: at for at, what, arguments in events if what == "late" for name in arguments}
    events = [
        (at, "power-on" if what == "late" else what, [name for name in arguments if what != "power-on" or at >= late.get(name, 0)])
        for at, what, arguments in events
    ]
    events = [event for event in events if event[1] != "power-on" or event[2]]
    return sorted(events, key=lambda event: event[0])


def fault(dice, names, topology):
    at = round(dice.uniform(2, WINDOW), 1)
    what = dice.choice(FAULTS)
    name = dice.choice(names)

    def later(seconds):
        return round(at + seconds, 1)

    if what == "kill":
        return [(at, "power-off", [name]), (later(dice.uniform(0.5, 20)), "power-on", [name])]
    if what == "kill-all":
        # All are on from then on: their spread is past.
        return [(at, "power-off", list(names)), (later(dice.uniform(0.5, 10)), "power-on", list(names))]
    if what == "freeze":
        return [(at, "freeze", [name]), (later(dice.uniform(1, 30)), "thaw", [name])]
    if what == "link":
        return [(at, "link-down", [name]), (later(dice.uniform(1, 60)), "link-up", [name])]
    if what == "partition":
        group = dice.sample(names, dice.randint(1, len(names) - 1))
        return [(at, "partition", group), (later(dice.uniform(1, 60)), "heal", [])]
    if what == "late":
        return [(round(dice.uniform(90, 240), 1), "late", [name])]
    if what == "clock":
        # Its agent's clock is hours off from power-on, until a time server sets it right. haproxy, which the agent starts to
        # check its configuration, hangs with the library that makes that so.
        name = dice.choice([name for name in names if not has_haproxy(name, topology)])
        return [(-0.1, "clock", [name, dice.choice(["-3h", "+3h"])]), (at, "clock", [name, "+0"])]
    if what == "flood":
        return [(at, "flood", []), (later(dice.uniform(10, 60)), "no-flood", [])]
    if what == "full":
        return [(at, "full", [name]), (later(dice.uniform(5, 60)), "not-full", [name])]
    if what == "holder":
        # For longer than a Lease lives without its holder.
        return [(at, "freeze-holder", [str(dice.randint(35, 60))])]
    if what == "scatter":
        # Nobody reaches anybody.
        end = later(dice.uniform(5, 90))
        return [(at, "link-down", [name]) for name in names] + [(end, "link-up", [name]) for name in names]
    if what == "loss":
        return [(at, "loss", [name]), (later(dice.uniform(5, 60)), "no-loss", [name])]
    service = dice.choice([s for s in SERVICES if s != "haproxy" or topology != "direct"])
    if what == "service-kill":
        return [(at, "service", [name, service, "KILL"])]
    return [(at, "service", [name, service, "STOP"]), (later(dice.uniform(1, 30)), "service", [name, service, "CONT"])]


def has_haproxy(name, topology):
    return name.startswith({"load-balancer": "ha", "stacked": "cp"}.get(topology, "-"))

"""What goes wrong with one formation: chosen by a seed, so that it can be played again."""

import random

# Seconds from the first power-on in which a fault may begin: a formation takes about 50 s on two cores.
WINDOW = 50
# Three machines of an external etcd need about 10 s.
WINDOW_OF_ETCD = 12
SERVICES = ["kindling", "kubelet", "containerd", "keepalived", "haproxy"]
# What machines without Kubernetes have.
SERVICES_OF_ETCD = ["kindling", "etcd"]
FAULTS = ["kill", "kill-all", "freeze", "link", "partition", "service-kill", "service-freeze", "loss", "late", "clock",
          "flood", "full", "holder", "scatter"]


def plan(seed, names, topology):
    """The power-on of each machine and the faults, as events (second, what, arguments) in order."""
    dice = random.Random(seed)
    order = list(names)
    dice.shuffle(order)
    spread = dice.choice([0, 0, 5, 20, 60] if topology != "etcd" else [0, 0, 2, 5, 15])
    events = [(round(dice.uniform(0, spread), 1) if spread else 0.0, "power-on", [name]) for name in order]
    for _ in range(dice.randint(1, 3)):
        events += fault(dice, names, topology)
    # A machine that comes minutes late is powered on by nothing else before that.
    late = {name: at for at, what, arguments in events if what == "late" for name in arguments}
    events = [(at, "power-on" if what == "late" else what,
               [name for name in arguments if what != "power-on" or at >= late.get(name, 0)])
              for at, what, arguments in events]
    events = [event for event in events if event[1] != "power-on" or event[2]]
    return sorted(events, key=lambda event: event[0])


def fault(dice, names, topology):
    is_etcd = topology == "etcd"
    at = round(dice.uniform(2, WINDOW_OF_ETCD if is_etcd else WINDOW), 1)
    # Only control planes hold Leases.
    what = dice.choice([fault for fault in FAULTS if not is_etcd or fault != "holder"])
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
        return [(round(dice.uniform(*((20, 60) if is_etcd else (90, 240))), 1), "late", [name])]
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
    services = SERVICES_OF_ETCD if is_etcd else SERVICES
    service = dice.choice([s for s in services if s != "haproxy" or topology != "direct"])
    if what == "service-kill":
        return [(at, "service", [name, service, "KILL"])]
    return [(at, "service", [name, service, "STOP"]), (later(dice.uniform(1, 30)), "service", [name, service, "CONT"])]


def has_haproxy(name, topology):
    return name.startswith({"load-balancer": "ha", "stacked": "cp"}.get(topology, "-"))


def act(machines, what, arguments):
    """Makes one event happen. On a machine that is off only the power has an effect."""
    if what == "power-on":
        machines.power("on", *arguments)
    elif what == "power-off":
        # A frozen machine cannot be killed; its power can be cut.
        for name in arguments:
            machines.freeze(name, False)
        machines.power("off", *arguments)
    elif what in ("freeze", "thaw"):
        machines.freeze(arguments[0], what == "freeze")
    elif what in ("link-down", "link-up"):
        machines.link(arguments[0], what == "link-up")
    elif what == "partition":
        machines.partition(arguments)
    elif what == "heal":
        machines.heal()
    elif what == "clock":
        machines.set_clock(*arguments)
    elif what in ("flood", "no-flood"):
        machines.flood(what == "flood")
    elif what in ("full", "not-full"):
        machines.fill_disk(arguments[0], what == "full")
    elif what == "freeze-holder":
        machines.freeze_holder(int(arguments[0]))
    elif what in ("loss", "no-loss"):
        machines.lose_packets(arguments[0], what == "loss")
    elif what == "service":
        name, service, signal = arguments
        machines.inside(name, "systemctl", "kill", f"--signal={signal}", f"{service}.service", check=False)
    else:
        raise ValueError(what)

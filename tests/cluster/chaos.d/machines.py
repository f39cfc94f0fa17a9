"""The machines of one cluster under test, from outside: power, cables, control groups, and commands in them."""

import concurrent.futures
import hashlib
import itertools
import json
import os
import pathlib
import re
import shutil
import subprocess
import threading
import time

from lanes import pause

KINDLING = os.environ.get("KINDLING", "target/debug/kindling")
IMAGE = os.environ.get("TEST_IMAGE", "build/image/test")
CGROUP = pathlib.Path("/sys/fs/cgroup")
# Kilobytes that are free on a disk of its own at first: a node writes 500 MB in its first minutes.
SPACE = 1500 << 10


def run(*command, check=True, timeout=120):
    done = subprocess.run([str(word) for word in command], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          timeout=timeout)
    if check and done.returncode:
        raise RuntimeError(f"{' '.join(map(str, command))}: {done.returncode}: {done.stdout.strip()[-2000:]}")
    return done.stdout


def at_once(work, names):
    """The result of work(name) for each name."""
    with concurrent.futures.ThreadPoolExecutor(len(names)) as threads:
        return dict(zip(names, threads.map(work, names)))


def fill(file):
    # It ends with an error once nothing is left.
    run("dd", "if=/dev/zero", f"of={file}", "bs=1M", "oflag=append", "conv=notrunc", check=False)


class Machines:
    def __init__(self, folder, nodes, endpoint, kubectl):
        self.folder, self.nodes, self.endpoint, self.kubectl_path = folder, nodes, endpoint, kubectl
        self.state = folder / "state"
        self.names = list(nodes)
        # When each was powered on last, in seconds since the epoch.
        self.begun = {}
        self.control_planes = [name for name, node in nodes.items() if node["role"] == "control-plane"]
        self.kubernetes = [name for name, node in nodes.items() if node["role"] in ("control-plane", "worker")]
        # Those that have a member of etcd.
        self.etcd = [name for name, node in nodes.items() if node["role"] == "etcd"] or self.control_planes
        self.flooding = None
        self.freezers, self.frozen_holders, self.is_over = [], [], threading.Event()

    def prepare(self, own_disks=()):
        """Machines that are off. Those with a disk of their own can be without space on it."""
        self.down()
        run(KINDLING, "render", "--cluster", self.folder / "cluster.toml", "--secrets", self.folder / "secrets.toml",
            "--no-endpoint-check", "--out", self.folder / "seeds")
        run(KINDLING, "up", "--prepare", "--driver", "machines", "--cluster", self.folder / "cluster.toml", "--seeds",
            self.folder / "seeds", "--image", IMAGE, "--state", self.state, timeout=600)
        digest = hashlib.sha256(str(self.state.resolve()).encode()).hexdigest()[:6]
        self.bridge = f"kindling-{digest}"
        for name in own_disks:
            disk = self.state / "nodes" / name
            content = disk.with_name(f"{name}.content")
            disk.rename(content)
            disk.mkdir(mode=0o700)
            kilobytes = int(run("du", "-sk", content).split()[0]) + SPACE
            run("mount", "-t", "tmpfs", "-o", f"mode=700,size={kilobytes}k", "kindling-disk", disk)
            run("cp", "-a", f"{content}/.", disk)
            shutil.rmtree(content)
            # A real console takes what it is sent, however full the disk is.
            console = disk.with_name(f"{name}.console")
            console.touch(mode=0o600)
            (disk / "console.log").unlink(missing_ok=True)
            (disk / "console.log").symlink_to(console.resolve())
        if os.environ.get("LEAN"):
            self.make_lean()

    def make_lean(self):
        """Go's programs get one thread and collect garbage less often: dozens of them share this host's processors."""
        for name in self.names:
            units = self.state / "nodes" / name / "upper/etc/systemd"
            settings = {"system.conf.d": "[Manager]\nDefaultEnvironment=GOGC=300 GOMAXPROCS=1\n",
                        "system/containerd.service.d": "[Service]\nEnvironment=PATH=/etc/lean:/usr/local/bin:/usr/sbin:/usr/bin\n"}
            for folder, text in settings.items():
                (units / folder).mkdir(parents=True, exist_ok=True)
                (units / folder / "lean.conf").write_text(text)
            units.with_name("lean").mkdir()
            shutil.copy("tests/cluster/chaos.d/lean-runc", units.with_name("lean") / "runc")

    def down(self):
        self.flood(False)
        self.is_over.set()
        while self.freezers:
            self.freezers.pop().join()
        self.is_over.clear()
        for disk in (self.state / "nodes").glob("*"):
            if disk.is_mount():
                run(KINDLING, "power", "--state", self.state, "off", disk.name, check=False)
                run("umount", "--lazy", disk)
        run(KINDLING, "down", "--cluster", self.folder / "cluster.toml", "--state", self.state)

    def group(self, name):
        return f"{self.bridge}-{name}"

    def power(self, what, *names):
        off = [name for name in names if what == "on" and not self.is_on(name)]
        self.begun |= dict.fromkeys(off, int(time.time()))
        # The driver's own files lie on the machine's disk, and a full disk does not keep a real machine off.
        full = [file for file in map(self.ballast, off) if file.exists()]
        for file in full:
            os.truncate(file, file.stat().st_size - (1 << 20))
        run(KINDLING, "power", "--state", self.state, what, *names)
        for file in full:
            fill(file)

    def ballast(self, name):
        """The file that fills the machine's disk."""
        return self.state / "nodes" / name / "ballast"

    def is_on(self, name):
        return self.first_process(name) is not None

    def first_process(self, name):
        """The process that is number 1 in the machine: its namespace lies just below this one."""
        # With cgroup v1 systemd has a hierarchy of its own; with v2 there is one.
        group = self.group(name)
        for folder, _, _ in itertools.chain(os.walk(CGROUP / "systemd" / group), os.walk(CGROUP / group)):
            try:
                pids = pathlib.Path(folder, "cgroup.procs").read_text().split()
            except OSError:
                # The group of a unit that has just ended.
                continue
            for pid in pids:
                try:
                    status = pathlib.Path(f"/proc/{pid}/status").read_text()
                except OSError:
                    continue
                if re.search(r"^NSpid:\s+\d+\s+1$", status, re.M):
                    return int(pid)
        return None

    def inside(self, name, *command, check=True, timeout=120):
        pid = self.first_process(name)
        if pid is None:
            if check:
                raise RuntimeError(f"{name} is off")
            return ""
        return run("nsenter", "-t", pid, "-m", "-u", "-i", "-n", "-p", "--", *command, check=check, timeout=timeout)

    def on_the_bridge(self, *command, **options):
        return run("ip", "netns", "exec", self.bridge, *command, **options)

    def freeze(self, name, frozen):
        v1 = CGROUP / "freezer" / self.group(name) / "freezer.state"
        v2 = CGROUP / self.group(name) / "cgroup.freeze"
        if v1.exists():
            v1.write_text("FROZEN" if frozen else "THAWED")
        elif v2.exists():
            v2.write_text("1" if frozen else "0")
        elif self.is_on(name):
            raise RuntimeError(f"{name} cannot be frozen: neither {v1} nor {v2} is there")

    def port(self, name):
        return f"n{self.names.index(name)}"

    def link(self, name, up):
        run("ip", "-n", self.bridge, "link", "set", self.port(name), "up" if up else "down",
            check=not up and self.is_on(name))

    def partition(self, names):
        """Cuts the network, so that these machines reach only each other."""
        run("ip", "-n", self.bridge, "link", "add", "br1", "type", "bridge", check=False)
        run("ip", "-n", self.bridge, "link", "set", "br1", "up", check=False)
        for name in names:
            run("ip", "-n", self.bridge, "link", "set", self.port(name), "master", "br1", check=self.is_on(name))

    def isolate(self, name):
        """Its cable stays in, and leads nowhere."""
        run("ip", "-n", self.bridge, "link", "set", self.port(name), "nomaster")

    def heal(self):
        for name in self.names:
            run("ip", "-n", self.bridge, "link", "set", self.port(name), "master", "br0", "up", check=False)

    def lose_packets(self, name, losing):
        self.inside(name, "iptables", "-A" if losing else "-D", "INPUT", "-m", "statistic", "--mode", "random",
                    "--probability", "0.1", "-j", "DROP", check=losing and self.is_on(name))

    def set_clock(self, name, offset):
        """The clock of the agent and of what it starts is off by so much, wherever libc is asked for the time."""
        library = self.state / "nodes" / name / "var/lib/clock"
        unit = self.state / "nodes" / name / "upper/etc/systemd/system/kindling.service.d"
        if not library.exists():
            library.mkdir()
            shutil.copy(next(pathlib.Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")), library / "libfaketime.so")
            unit.mkdir(parents=True)
            settings = {"LD_PRELOAD": "/var/lib/clock/libfaketime.so", "FAKETIME_TIMESTAMP_FILE": "/var/lib/clock/offset",
                        "FAKETIME_NO_CACHE": 1, "DONT_FAKE_MONOTONIC": 1, "NO_FAKE_STAT": 1}
            (unit / "clock.conf").write_text("[Service]\n" + "".join(f"Environment={k}={v}\n" for k, v in settings.items()))
        (library / "offset").write_text(f"{offset}\n")

    def flood(self, flooding):
        """Clients that say nothing, or a byte now and then, at the port where the agents ask each other."""
        if self.flooding:
            self.flooding.kill()
            self.flooding.wait()
            self.flooding = None
        if flooding:
            addresses = [self.nodes[name]["address"] for name in self.etcd]
            self.flooding = subprocess.Popen(["ip", "netns", "exec", self.bridge, "python3", "tests/cluster/chaos.d/flood.py", *addresses])

    def fill_disk(self, name, full):
        file = self.ballast(name)
        if full:
            # cloud-init, which writes the role file, runs once a boot: without space nothing else would begin.
            end = time.monotonic() + 30
            while self.is_on(name) and not self.status(name) and time.monotonic() < end:
                time.sleep(0.2)
            if not self.status(name):
                return
            fill(file)
        else:
            file.unlink(missing_ok=True)

    def freeze_holder(self, seconds):
        """Freezes the machine that holds one of the agents' Leases, once there is one. Other events go on meanwhile: a Lease may
        need the machine that one of them powers on."""
        def lie_in_wait():
            for name in itertools.cycle(self.control_planes):
                if not self.wrong_agents() or self.is_over.wait(0.7):
                    return
                for holder in self.holders(name):
                    self.freeze(holder, True)
                    self.frozen_holders.append(holder)
                    self.is_over.wait(seconds)
                    self.freeze(holder, False)
                    return

        self.freezers.append(threading.Thread(target=lie_in_wait, daemon=True))
        self.freezers[-1].start()

    def holders(self, name):
        """Who holds one of the agents' Leases, as this machine's API server knows it."""
        leases = run("timeout", "3", "ip", "netns", "exec", self.bridge, *self.client(f"{self.nodes[name]['address']}:6443"),
                     "get", "leases", "-n", "kube-system", "-o",
                     'jsonpath={range .items[*]}{.metadata.name}{" "}{.spec.holderIdentity}{"\\n"}{end}', check=False)
        return re.findall(r"^kindling-\S+ (\S+)$", leases, re.M)

    # What the cluster shows.

    def client(self, server=None):
        # There is no name server on the bridge for the endpoint's name.
        return [self.kubectl_path, "--kubeconfig", self.folder / "seeds/admin.conf", "--server",
                f"https://{server or self.endpoint}", "--tls-server-name", "kubernetes"]

    def kubectl(self, *arguments, server=None):
        return self.on_the_bridge(*self.client(server), "--request-timeout=10s", *arguments, timeout=30)

    def wrong(self):
        """What is wrong with the cluster, in one line; None if all is well."""
        # What costs the machines nothing is asked first.
        return self.wrong_agents() or self.wrong_members() or (self.wrong_nodes() if self.kubernetes else None)

    def wrong_nodes(self):
        ready = dict(line.split() for line in self.kubectl(
            "get", "nodes", "-o", 'jsonpath={range .items[*]}{.metadata.name}{" "}'
            '{.status.conditions[?(@.type=="Ready")].status}{"\\n"}{end}').splitlines())
        if ready != dict.fromkeys(self.kubernetes, "True"):
            return f"nodes: {ready}"
        uids = {self.kubectl("get", "namespace", "kube-system", "-o", "jsonpath={.metadata.uid}",
                             server=f"{self.nodes[name]['address']}:6443") for name in self.control_planes}
        if len(uids) != 1:
            return f"kube-system has {len(uids)} UIDs"
        return None

    def wrong_members(self):
        for name in self.etcd:
            members = self.members(name)
            if members != sorted(self.etcd):
                return f"etcd members, asked at {name}: {members}"
        return None

    def wrong_agents(self):
        for name in self.names:
            status = self.status(name)
            # What it was before its power was cut says nothing. The kernel's time, as the agent's own may be wrong.
            if self.written(name) < self.begun.get(name, 0):
                return f"{name}: its agent did not begin yet"
            if status.get("state") != "done":
                return f"{name}: its agent is {status.get('state')}: {status.get('failure')}"
        return None

    def in_network_of(self, name, *command, **options):
        """A command that reaches what the machine itself reaches."""
        return run("ip", "netns", "exec", self.group(name), *command, **options)

    def ask_etcd(self, name, by_majority=False):
        """The members, as this one remembers them or read with the help of a majority."""
        upper = self.state / "nodes" / name / "upper/etc"
        is_external = self.nodes[name]["role"] == "etcd"
        pki, client = (upper / "etcd/pki", "client") if is_external else (upper / "kubernetes/pki/etcd", "healthcheck-client")
        return json.loads(self.in_network_of(
            name, "curl", "-sS", "--fail", "--max-time", "5", "--cacert", pki / "ca.crt", "--cert",
            pki / f"{client}.crt", "--key", pki / f"{client}.key", "-d", json.dumps({"linearizable": by_majority}),
            f"https://{self.nodes[name]['address']}:2379/v3/cluster/member/list"))

    def members(self, name):
        return sorted(member.get("name", "unstarted") for member in self.ask_etcd(name, by_majority=True)["members"])

    def status(self, name):
        try:
            return json.loads((self.state / "nodes" / name / "var/lib/kindling/status.json").read_text())
        except (OSError, ValueError):
            return {}

    def written(self, name):
        try:
            return (self.state / "nodes" / name / "var/lib/kindling/status.json").stat().st_mtime
        except OSError:
            return 0

    def second_run(self, name):
        """The steps that a second run of the agent changed; none, if all is well."""
        self.inside(name, "systemctl", "restart", "kindling.service", timeout=300)
        status = self.status(name)
        changed = [step["id"] for step in status["steps"] if step["state"] != "unchanged"]
        return [status["state"]] * (status["state"] != "done") + changed

    def no_way(self):
        """Where the Service of workload.yaml does not lead to another node's pod, or its kubelet streams nothing; None if all
        is well everywhere."""
        self.kubectl("apply", "-f", "tests/lib/workload.yaml")
        pods = dict(line.split() for line in self.kubectl(
            "get", "pods", "-l", "app=web", "--field-selector", "status.phase=Running", "-o",
            'jsonpath={range .items[*]}{.spec.nodeName}{" "}{.metadata.name}{"\\n"}{end}').splitlines())
        if sorted(pods) != sorted(self.kubernetes):
            return f"test pods run on {sorted(pods)}"
        wrong = at_once(lambda name: self.no_way_from(name, pods[name]), pods)
        return next(filter(None, wrong.values()), None)

    def no_way_from(self, name, pod):
        answers = self.kubectl("exec", pod, "--", "sh", "-c",
                               "for n in 1 2 3 4 5; do timeout 5 wget -qO- http://web/; done").split()
        if not set(answers) & (set(self.kubernetes) - {name}):
            return f"from {name} the name web leads to: {answers}"
        self.on_the_bridge("tests/lib/streams", 1, name, pod, *self.client(), timeout=60)
        return None

    def wait(self, seconds, look=None):
        """Waits until all is well, at most so many seconds; returns what is still wrong."""
        look = look or self.wrong
        deadline = time.monotonic() + seconds
        wrong = "nothing was seen yet"
        while time.monotonic() < deadline:
            try:
                wrong = look()
            except (RuntimeError, ValueError, subprocess.TimeoutExpired) as error:
                wrong = str(error)
            if wrong is None:
                return None
            pause(2)
        return wrong

    def save_logs(self, folder):
        folder.mkdir(parents=True, exist_ok=True)
        for name in self.names:
            node = self.state / "nodes" / name
            if (node / "console.log").exists():
                shutil.copy(node / "console.log", folder / f"{name}.console.log")
            for source, suffix in [("var/lib/kindling/status.json", "status.json"),
                                   ("var/log/kindling/kubeadm.log", "kubeadm.log")]:
                if (node / source).exists():
                    shutil.copy(node / source, folder / f"{name}.{suffix}")
            journal = self.inside(name, "journalctl", "-b", "--no-pager", "-o", "short-precise", check=False)
            (folder / f"{name}.journal").write_text(journal)
            pods = self.inside(name, "sh", "-c", "tail -n 40 /var/log/pods/*/*/*.log", check=False)
            (folder / f"{name}.pods").write_text(pods)

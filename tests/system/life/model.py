"""What the cluster must contain after the steps so far, and the checks that compare it with the cluster."""

import base64
import json
from contextlib import nullcontext
from dataclasses import dataclass, field

from life.workloads import Workloads
from life.workstation import Command, Directory, eventually, require


@dataclass
class Snapshot:
    path: str
    secrets: set
    key: str
    is_kept: bool = True


@dataclass
class Model:
    main: Directory
    step: int = 0
    workloads: Workloads | None = None
    # The names of the acknowledged Secrets. Each has its name as its value.
    secrets: set = field(default_factory=set)
    secrets_before_restore: set = field(default_factory=set)
    snapshots: list = field(default_factory=list)
    # The path of each operator's files, without the extension, by name.
    active: dict = field(default_factory=dict)
    revoked: dict = field(default_factory=dict)
    # The step of the last `rotate-identity`.
    rotated_at: int = 0
    # The step of the last one that included the CA, and the operators who were revoked before it and have no files with the new keys.
    ca_rotated_at: int = 0
    locked_out: set = field(default_factory=set)

    @property
    def work(self):
        return self.main.path

    def power(self, action, *nodes):
        self.main.site.power(action, [self.main.site.node(name) for name in nodes])

    def through(self, address, *arguments):
        return Command(self.work, [*self.main.site.kubectl_at(f"{address}:6443").command, *arguments])

    def accepts_token(self, address, token):
        review = self.work / "token-review.json"
        review.write_text(json.dumps({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": token}}))
        status = json.loads(self.through(address, "create", "-f", str(review), "-o", "json").succeeds().stdout)["status"]
        return status.get("authenticated", False)

    def workloads_unharmed(self):
        return self.workloads.unharmed() if self.workloads else nullcontext()

    def write_secret(self):
        name, servers = f"step-{self.step}", list(self.main.addresses("control-plane").values())
        self.through(servers[self.step % len(servers)], "create", "secret", "generic", name, f"--from-literal=name={name}").succeeds()
        self.secrets.add(name)

    def history(self):
        return json.loads(self.main.kindling("rollout", "history", "--json").succeeds().stdout)

    def generation(self):
        return self.history()["generation"]

    def made_objects(self):
        listed = self.main.kubectl("get", "configmaps", "-o", "name").succeeds().stdout.split()
        return {name.removeprefix("configmap/") for name in listed if "/made-" in name}

    def check(self):
        eventually(lambda: self.main.kindling("status").succeeds())
        # A Secret or a difference gets no time to repair itself once the cluster is healthy.
        self.check_secrets()
        self.main.kindling("apply", "--dry-run").succeeds("^no difference")
        require(self.made_objects() == self.main.manifests(), f"the manifests' objects are {self.made_objects()}")
        self.check_nodes()
        # A joining or upgraded node takes its flags from this ConfigMap. The file exists only during a rotation.
        kubeadm = self.main.kubectl("get", "configmap", "-n", "kube-system", "kubeadm-config", "-o", "yaml").succeeds()
        require(not kubeadm.has("ca-signer"), f"kubeadm-config refers to a deleted file:\n{kubeadm.output}")
        if self.workloads:
            eventually(self.workloads.check)
        # `kindling status` probes the pod network only on the nodes that run CoreDNS.
        eventually(self.check_pod_network, 120)
        for snapshot in self.snapshots:
            verify = self.main.kindling("snapshot", "verify", snapshot.path)
            verify.succeeds("can be restored") if snapshot.is_kept else verify.fails(snapshot.key)
        # A node that was off learns of a revocation at its next check.
        eventually(self.check_operators, 100)

    def check_secrets(self):
        for name, address in self.main.addresses("control-plane").items():
            items = json.loads(self.through(address, "get", "secrets", "-o", "json").succeeds().stdout)["items"]
            found = {it["metadata"]["name"]: it["data"] for it in items if it["metadata"]["name"].startswith("step-")}
            wanted = {secret: {"name": base64.b64encode(secret.encode()).decode()} for secret in self.secrets}
            require(found == wanted, f"{name} has the Secrets {sorted(found)}, not {sorted(wanted)}")

    def check_nodes(self):
        nodes = json.loads(self.main.kubectl("get", "nodes", "-o", "json").succeeds().stdout)["items"]
        require({it["metadata"]["name"] for it in nodes} == set(self.main.addresses()), "the Nodes are not those of the cluster file")
        role = "node-role.kubernetes.io/control-plane"
        for node in nodes:
            name, taints = node["metadata"]["name"], [it["key"] for it in node["spec"].get("taints", [])]
            is_control_plane = name in self.main.addresses("control-plane")
            require((role in node["metadata"]["labels"], role in taints) == (is_control_plane,) * 2, f"{name} has the wrong role or taint")
            require(not node["spec"].get("unschedulable"), f"{name} is cordoned")

    def check_pod_network(self):
        """Each node's test pod reaches the test pods of all nodes, which respond with their node's name."""
        pods = json.loads(self.main.kubectl("get", "pods", "-l", "app=web", "-o", "json").succeeds().stdout)["items"]
        requests = "; ".join(f"timeout 5 wget -qO- http://{it['status'].get('podIP')}/" for it in pods)
        for pod in pods:
            command = self.main.kubectl("exec", pod["metadata"]["name"], "--", "sh", "-c", requests)
            reached = set(command.wait_for_stdout().split())
            require(reached == set(self.main.addresses()), f"the pod on {pod['spec'].get('nodeName')} reaches only {sorted(reached)}")

    def check_operators(self):
        listed = json.loads(self.main.kindling("operator", "list", "--json").succeeds().stdout)["credentials"]
        states = {it["name"]: it["revoked"] for it in listed if it["name"] != "admin"}
        require(states == dict.fromkeys(self.active, False) | dict.fromkeys(self.revoked, True), f"the operators are {states}")
        for name, files in (self.active | self.revoked).items():
            kubectl = self.main.kubectl("get", "secrets", kubeconfig=f"{files}.conf")
            nodes = json.loads(self.main.kindling("node", "disk", "--json", "--credential", f"{files}.pem").wait_for_stdout())["nodes"]
            reasons = {it.get("error", {}).get("reason") for it in nodes}
            reason, refusal = ("untrusted", "unknown authority") if name in self.locked_out else ("denied", "Forbidden")
            require(reasons == {None if name in self.active else reason}, f"the nodes respond to {name} with {reasons}")
            kubectl.succeeds() if name in self.active else kubectl.fails(refusal)

"""The cluster that is formed again and again: its cluster file, its secrets and its machines."""

import functools
import pathlib
import subprocess

from machines import KINDLING, Machines, run

HEAD = """version = 1
name = "chaos"
kubernetes = "{version}"
addons = ["flannel"]
[endpoint]
host = "kubeapi.kindling.test"
vip = "10.0.0.10"
by = "{by}"
{proxy}
[network]
gateway = "10.0.0.2"
[nodes]
"""


def cluster_file(topology, version, workers=1):
    if topology == "etcd":
        nodes = {f"etcd{n}": {"role": "etcd", "address": f"10.0.0.4{n}"} for n in (1, 2, 3)}
        # A cluster has a control plane; this one is never powered on.
        unused = {"cp1": {"role": "control-plane", "address": "10.0.0.11"}}
        return text_of(topology, version, nodes | unused), nodes
    nodes = {f"cp{n}": {"role": "control-plane", "address": f"10.0.0.1{n}"} for n in (1, 2, 3)}
    nodes |= {f"w{n}": {"role": "worker", "address": f"10.0.0.2{n}"} for n in range(1, workers + 1)}
    if topology == "load-balancer":
        nodes |= {f"ha{n}": {"role": "load-balancer", "address": f"10.0.0.3{n}"} for n in (1, 2)}
    return text_of(topology, version, nodes), nodes


def text_of(topology, version, nodes):
    text = HEAD.format(version=version, by="load-balancer" if topology == "load-balancer" else "stacked",
                       proxy='proxy = "haproxy"' if topology == "stacked" else "")
    for name, node in nodes.items():
        text += f'{name} = {{ role = "{node["role"]}", address = "{node["address"]}/24" }}\n'
    return text


@functools.cache
def set_up():
    """Installs what is missing; returns the folder of Kubernetes."""
    packages = ". tests/lib/packages.sh && need_driver machines && need_packages curl:curl faketime:faketime"
    subprocess.run(["bash", "-c", packages], check=True)
    built = subprocess.run(["tests/kubernetes/build"], check=True, stdout=subprocess.PIPE, text=True)
    return pathlib.Path(built.stdout.strip())


def new_cluster(folder, topology, workers=1):
    """Machines of a new cluster below this folder, which are not prepared yet."""
    kubernetes = set_up()
    folder.mkdir(parents=True, exist_ok=True)
    text, nodes = cluster_file(topology, (kubernetes / "VERSION").read_text().strip(), workers)
    new_secrets(folder)
    (folder / "cluster.toml").write_text(text)
    endpoint = f"10.0.0.10:{8443 if topology == 'stacked' else 6443}"
    return Machines(folder, nodes, endpoint, kubernetes / "bin/kubectl")


def new_secrets(folder):
    # The token of an earlier day has ended.
    if (folder / "secrets.toml").exists():
        run(KINDLING, "secrets", "renew", "--secrets", folder / "secrets.toml")
    else:
        run(KINDLING, "new", folder)

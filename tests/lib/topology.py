"""Prints the nodes of a topology as assignments for bash: topology.py FILE.

A topology is a cluster file whose first line describes it. It may have these comments:

    # with: SERVICE...        servers that the test runs for the cluster: registry, bucket
    # powered off: NODE...    nodes that have seeds, and that a scenario powers on
"""

import re
import sys
import tomllib
from pathlib import Path

text = Path(sys.argv[1]).read_text()
cluster = tomllib.loads(text)


def words_after(key):
    return " ".join(re.findall(rf"^# {key}: (.*)", text, re.MULTILINE)).split()


def with_role(names, *roles):
    return [name for name in names if cluster["nodes"][name]["role"] in roles]


machines = [name for name in cluster["nodes"] if name not in words_after("powered off")]
arrays = {
    "machines": machines,
    "nodes": with_role(machines, "control-plane", "worker"),
    "control_planes": with_role(machines, "control-plane"),
    "members": with_role(machines, "etcd") or with_role(machines, "control-plane"),
    "vip_holders": with_role(cluster["nodes"], "load-balancer") or with_role(cluster["nodes"], "control-plane"),
}
for name, words in arrays.items():
    print(f"{name}=({' '.join(words)})")
print(f"spare='{' '.join(words_after('powered off'))}' services='{' '.join(words_after('with'))}'")
print(f"vip={cluster['endpoint']['vip']} port={8443 if 'proxy' in cluster['endpoint'] else 6443}")
for name, node in cluster["nodes"].items():
    print(f"address[{name}]={'' if node['address'] == 'dhcp' else node['address'].split('/')[0]}")
    if "address6" in node:
        print(f"address6[{name}]={node['address6'].split('/')[0]}")

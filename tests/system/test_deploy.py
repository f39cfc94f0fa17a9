"""`deploy`, `node replace`, `node remove` and `destroy` take a cluster through its life on a simulated vCenter."""

import pytest
from commands import eventually
from vcenter import data_disks, guestinfo, simulated
from workloads import is_ready, local_volume, writer

WAIT = ["--yes", "--timeout", "10m"]
SMALL = ["cp1", "cp2", "cp3", "worker-1"]


def assert_deployed(vcenter, nodes):
    vms = vcenter.vms()
    assert sorted(vms) == [f"prod-{node}" for node in nodes]
    assert {guestinfo(vm, "userdata") for vm in vms.values()} == {"---"}
    assert [node["metadata"]["name"] for node in vcenter.kubectl.items("nodes") if is_ready(node)] == nodes
    vcenter.kindling("status")
    return vms


def replace(vcenter, node):
    """Returns the steps that the plan has listed."""
    before = vcenter.vms()[f"prod-{node}"]
    plan, *_, result = vcenter.kindling.json_lines("node", "replace", node, *WAIT)
    after = assert_deployed(vcenter, SMALL)[f"prod-{node}"]
    assert result["state"] == "done"
    assert after["self"] != before["self"]
    assert data_disks(after) == data_disks(before)
    return "\n".join(plan["messages"])


def deploy(vcenter):
    vcenter.kindling.edit("count = 2", "count = 1")
    vcenter.kindling("deploy", exit=2)
    assert vcenter.vms() == {}
    vcenter.kindling("deploy", *WAIT)
    assert_deployed(vcenter, SMALL)
    assert vcenter.kindling.json_lines("deploy")[-1]["state"] == "unchanged"


def grow_and_shrink_the_pool(vcenter):
    kindling = vcenter.kindling
    kindling.edit("count = 1", "count = 2")
    assert [vm["node"] for vm in kindling.json_lines("deploy", "--dry-run")[0]["vms"] if vm["action"] == "create"] == ["worker-2"]
    kindling("deploy", *WAIT)
    assert_deployed(vcenter, [*SMALL, "worker-2"])
    kindling("apply", "--dry-run")

    # The rendered script creates a VM again, straight after its deletion, while its Node is still Ready.
    kindling("render", "--target", "vsphere", "--node", "worker-2")
    vcenter.govc("vm.destroy", "prod-worker-2")
    eventually(lambda: kindling("node", "status", "worker-2", exit=1))
    vcenter.run(kindling.directory / "seeds/vsphere/deploy.sh")
    kindling("deploy", *WAIT)
    assert_deployed(vcenter, [*SMALL, "worker-2"])

    # Without a login, the node only leaves the cluster. A repeat with a login deletes its VM.
    assert "will not be deleted" in vcenter.kindling_without_login("node", "remove", "worker-2", "--yes").stderr
    eventually(lambda: vcenter.vms()["prod-worker-2"]["runtime"]["powerState"] == "poweredOff")
    kindling("node", "remove", "worker-2", "--yes")
    kindling.edit("count = 2", "count = 1")
    kindling("apply", "--yes")
    assert_deployed(vcenter, SMALL)


def replace_a_worker_with_volumes(vcenter):
    def written(pod, claim):
        kubectl.apply(writer(pod, claim))
        eventually(lambda: is_ready(kubectl.json("get", "pod", pod)))
        return kubectl("exec", pod, "--", "cat", "/data/file").stdout

    kubectl = vcenter.kubectl
    kubectl("label", "namespace", "default", "pod-security.kubernetes.io/enforce=privileged")
    kubectl.apply(*local_volume("on-data-disk", "worker-1", "/var/mnt/data"), *local_volume("on-system-disk", "worker-1", "/var/tmp"))
    assert written("before", "on-data-disk") == "precious\n"
    refusal = vcenter.kindling("node", "replace", "worker-1", *WAIT, exit=78).stderr
    assert "on-system-disk" in refusal and "on-data-disk" not in refusal
    kubectl("delete", "persistentvolumeclaim,persistentvolume", "on-system-disk")
    assert "drain worker-1" in replace(vcenter, "worker-1")
    assert written("after", "on-data-disk") == "precious\n" * 2


def replace_a_dead_and_a_live_control_plane_node(vcenter):
    vcenter.govc("vm.power", "-off", "prod-cp3")
    eventually(lambda: vcenter.kindling("node", "status", "cp3", exit=1))
    assert "would lose quorum" in eventually(lambda: vcenter.kindling("node", "replace", "cp2", "--dry-run", exit=78)).stderr
    assert "drain" not in replace(vcenter, "cp3")
    assert "drain cp1" in replace(vcenter, "cp1")


def destroy(vcenter):
    kindling = vcenter.kindling
    kindling("destroy", exit=2)
    kindling("destroy", "--confirm", "other", exit=2)
    kindling("destroy", "--confirm", "prod")
    assert vcenter.vms() == {}
    kept = kindling.json_lines("destroy", "--confirm", "prod", "--delete-data")[0]["data_disks"]
    assert sorted(disk["node"] for disk in kept) == ["worker-1", "worker-2"]
    assert kindling.json_lines("destroy", "--dry-run")[0]["data_disks"] == []


@pytest.mark.topology("vsphere", disk=True)
@pytest.mark.timeout(2400)
def test_cluster_is_deployed_resized_replaced_and_destroyed(unstarted):
    unstarted.up("--prepare")
    with simulated(unstarted) as vcenter:
        deploy(vcenter)
        grow_and_shrink_the_pool(vcenter)
        replace_a_worker_with_volumes(vcenter)
        replace_a_dead_and_a_live_control_plane_node(vcenter)
        destroy(vcenter)

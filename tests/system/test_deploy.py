"""`deploy`, `node replace`, `node remove` and `destroy` take a cluster through its life on a simulated vCenter."""

import pytest
from commands import eventually
from vcenter import guestinfo, simulated
from workloads import is_ready, pod, pod_spec

WAIT = ["--yes", "--timeout", "10m"]


def writer(name, directory):
    mount = {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    volumes = [{"name": "data", "hostPath": {"path": directory, "type": "DirectoryOrCreate"}}]
    return pod(name, pod_spec("touch /data/file; sleep 86400", mount, volumes=volumes))


def data_disks(vm):
    files = [device.get("backing", {}).get("fileName", "") for device in vm["config"]["hardware"]["device"]]
    return [file for file in files if "data1" in file]


def assert_deployed(vcenter, *nodes):
    vms = vcenter.vms()
    assert sorted(vms) == [f"prod-{node}" for node in nodes]
    assert {guestinfo(vm, "userdata") for vm in vms.values()} == {"---"}
    vcenter.kindling("status")
    return vms


def replace(vcenter, node, *nodes):
    before = vcenter.vms()[f"prod-{node}"]
    plan, *_, result = vcenter.kindling.json_lines("node", "replace", node, *WAIT)
    after = assert_deployed(vcenter, *nodes)[f"prod-{node}"]
    assert result["state"] == "done"
    assert after["config"]["instanceUuid"] != before["config"]["instanceUuid"]
    assert data_disks(after) == data_disks(before)
    return "\n".join(plan["messages"])


@pytest.mark.topology("vsphere")
@pytest.mark.consumes_cluster
@pytest.mark.timeout(2400)
def test_cluster_is_deployed_grown_replaced_shrunk_and_destroyed(cluster):
    control_planes, everything = ["cp1", "cp2", "cp3"], ["cp1", "cp2", "cp3", "w1"]
    with simulated(cluster) as vcenter:
        kindling, kubectl = vcenter.kindling, cluster.kubectl
        kindling.edit("\nw1 = ", "\n# w1 = ")
        for name in ("admin.conf", "admin.pem"):
            (cluster.directory / "seeds" / name).unlink()
        kindling("deploy", exit=2)
        assert vcenter.vms() == {}
        kindling("deploy", *WAIT)
        assert_deployed(vcenter, *control_planes)
        assert kindling.json_lines("deploy")[-1]["state"] == "unchanged"

        kindling.edit("\n# w1 = ", "\nw1 = ")
        assert kindling.json_lines("deploy", "--dry-run")[0]["applies"]
        kindling("deploy", *WAIT)
        assert data_disks(assert_deployed(vcenter, *everything)["prod-w1"])
        kindling("apply", "--dry-run")

        kubectl("label", "namespace", "default", "pod-security.kubernetes.io/enforce=privileged")
        kubectl.apply(writer("kept", "/var/mnt/data/db"), writer("lost", "/var/mnt/other"))
        eventually(lambda: all(is_ready(item) for item in kubectl.items("pods")))
        refusal = kindling("node", "replace", "w1", *WAIT, exit=78).stderr
        assert "/var/mnt/other" in refusal and "/var/mnt/data/db" not in refusal
        kubectl("delete", "pod", "lost")
        assert "drain w1" in replace(vcenter, "w1", *everything)

        vcenter.govc("vm.power", "-off", "prod-cp3")
        eventually(lambda: kindling("node", "status", "cp3", exit=1))
        assert "would lose quorum" in kindling("node", "replace", "cp2", *WAIT, exit=78).stderr
        assert "drain" not in replace(vcenter, "cp3", *everything)
        assert "drain cp1" in replace(vcenter, "cp1", *everything)

        # Without a login, the node only leaves the cluster. A repeat with a login deletes its VM.
        assert "will not be deleted" in cluster.kindling("node", "remove", "w1", "--yes").stderr
        eventually(lambda: vcenter.vms()["prod-w1"]["runtime"]["powerState"] == "poweredOff")
        kindling("node", "remove", "w1", "--yes")
        kindling.edit("\nw1 = ", "\n# w1 = ")
        assert_deployed(vcenter, *control_planes)

        kindling("destroy", exit=2)
        kindling("destroy", "--confirm", "other", exit=2)
        assert len(kindling.json_lines("destroy", "--confirm", "prod")[0]["data_disks"]) == 1
        assert vcenter.vms() == {}
        kindling("destroy", "--confirm", "prod", "--delete-data")
        assert kindling.json_lines("destroy", "--dry-run")[0]["data_disks"] == []

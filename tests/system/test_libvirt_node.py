"""`deploy` and `node replace` boot a real worker on libvirt, over qemu+ssh. The control plane node is an nspawn container."""

import pytest
from commands import ROOT, eventually, run
from libvirtd import FOLDER, running
from vm_worker import copy_root_hash
from workloads import pod, pod_spec

BOOT_SECONDS = 1800
DOMAIN = "prod-w1"
WORKER = f"""w1 = {{ role = "worker", address = "10.0.0.21/24", disks = [{{ serial = "data1", mount = "/var/mnt/data", size_gb = 1 }}] }}

[libvirt]
bridge = "br0"
folder = "{FOLDER}"
emulate = true
"""


@pytest.fixture
def host(unstarted, tmp_path):
    """A libvirt host on the bridge of the running control plane node."""
    run("bash", "-c", ". tests/lib/packages.sh && need_driver libvirt", cwd=ROOT)
    unstarted.up()
    with running(tmp_path, 1, unstarted.gateway_network) as [host]:
        yield host


def on_data_disk(kubectl, script):
    """Runs a script in a pod on the worker, in a directory of its data disk, and returns the output."""
    mount = {"volumeMounts": [{"name": "data", "mountPath": "/data"}], "workingDir": "/data"}
    volumes = [{"name": "data", "hostPath": {"path": "/var/mnt/data/db", "type": "DirectoryOrCreate"}}]
    kubectl.apply(pod("script", pod_spec(script, mount, volumes=volumes, restartPolicy="Never")))
    eventually(lambda: kubectl.json("get", "pod", "script")["status"]["phase"] in ("Succeeded", "Failed"), BOOT_SECONDS)
    output = eventually(lambda: kubectl("logs", "script")).stdout
    kubectl("delete", "pod", "script")
    return output


def boot_id(kubectl):
    """Returns the worker's boot ID. Fails unless the worker is Ready."""
    status = kubectl.json("get", "node", "w1")["status"]
    assert ("Ready", "True") in [(condition["type"], condition["status"]) for condition in status["conditions"]]
    return status["nodeInfo"]["bootID"]


def assert_has_no_seed(host):
    system_disk, data_disk = host.disks(DOMAIN)
    assert host.disks(DOMAIN, "--inactive") == [system_disk, data_disk]
    assert host.files() == [system_disk, data_disk]


@pytest.mark.topology("libvirt", disk=True)
@pytest.mark.timeout(3 * BOOT_SECONDS)
def test_worker_is_deployed_survives_a_power_cut_and_keeps_its_data_through_a_replacement(unstarted, host):
    kindling, kubectl = unstarted.kindling.with_environment(LIBVIRT_DEFAULT_URI=host.uri), unstarted.kubectl
    options = ["--yes", "--image", unstarted.image.directory, "--timeout", f"{BOOT_SECONDS}s"]
    copy_root_hash(unstarted.control_planes[0])
    kindling.append(WORKER)
    kindling("deploy", "w1", *options, timeout=2 * BOOT_SECONDS)
    first_boot, first_uuid = boot_id(kubectl), host("domuuid", DOMAIN)
    assert_has_no_seed(host)
    assert kindling.json_lines("deploy", "w1", *options)[-1]["state"] == "unchanged"
    kubectl("label", "namespace", "default", "pod-security.kubernetes.io/enforce=privileged")
    assert on_data_disk(kubectl, "echo kept >file && sync && cat file") == "kept\n"

    host("destroy", DOMAIN)
    host("start", DOMAIN)
    eventually(lambda: boot_id(kubectl) != first_boot, BOOT_SECONDS)
    unstarted.wait_until_healthy(BOOT_SECONDS)

    kindling("node", "replace", "w1", *options, timeout=2 * BOOT_SECONDS)
    assert host("domuuid", DOMAIN) != first_uuid
    assert_has_no_seed(host)
    assert on_data_disk(kubectl, "cat file") == "kept\n"

    kindling("destroy", "--confirm", "prod", "--delete-data")
    assert (host.names(), host.files()) == ([], [])

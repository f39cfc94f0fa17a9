"""The vSphere driver against govc and vcsim."""

import base64
import itertools
import json
import os
import re
import shutil
import ssl
import subprocess
import tarfile
import urllib.request
from pathlib import Path

import pytest
from commands import ROOT, run
from project import DISK, Recorder, node

GOVC = shutil.which("govc")
PASSWORD = "vcsim-password"
CLUSTER = "/DC0/host/DC0_C0"
TABLE = 'vsphere = { datastore = "LocalDS_0", network = "VM Network" }\n'
ONE = TABLE + node("cp1", 11, DISK)
THREE = TABLE + "".join(node(f"cp{n}", 10 + n) for n in (1, 2, 3))
CHANGES = r"^(vm\.|import|object\.rename|device\.remove|cluster\.rule|datastore\.(mk|mv|rm|disk))"


@pytest.fixture(scope="session")
def ova(tmp_path_factory):
    """The OVA that tests/hypervisor/vsphere has packed, or one with the same descriptor and an empty disk."""
    if "KINDLING_OVA" in os.environ:
        return Path(os.environ["KINDLING_OVA"])
    directory = tmp_path_factory.mktemp("ova")
    run("qemu-img", "create", "-f", "vmdk", "-o", "subformat=streamOptimized", directory / "kindling.vmdk", "20G")
    values = {"VMDK_BYTES": (directory / "kindling.vmdk").stat().st_size, "CAPACITY": 20 << 30, "OS_ID": 96, "OS_TYPE": "debian10_64Guest"}
    values |= {"VERSION": "v1.37.2-0123456789abcdef", "DISTRO": "debian", "KUBERNETES": "v1.37.2"}
    template = (ROOT / "image/ovf/kindling.ovf").read_text()
    (directory / "kindling.ovf").write_text(re.sub("@(\\w+)@", lambda it: str(values[it[1]]), template))
    with tarfile.open(directory / "kindling.ova", "w", format=tarfile.USTAR_FORMAT) as archive:
        for name in ("kindling.ovf", "kindling.vmdk"):
            archive.add(directory / name, name)
    return directory / "kindling.ova"


class Simulator:
    def __init__(self, url, recorder):
        self.url, self.recorder = url, recorder

    def __call__(self, *words):
        return run(GOVC, *words, env={**os.environ, "GOVC_PERSIST_SESSION": "false", "GOVC_DEBUG": "false"}).stdout

    def vms(self):
        """All VMs and templates, by name."""
        paths = self("find", "/", "-type", "m").splitlines()
        listed = json.loads(self("vm.info", "-json", *paths))["virtualMachines"] if paths else []
        return {vm["name"]: vm for vm in listed}

    def nodes(self):
        return {name: vm for name, vm in self.vms().items() if not vm["config"]["template"]}

    def files(self, datastore="LocalDS_0"):
        """The datastore's directory on this host."""
        return Path(json.loads(self("datastore.info", "-json", datastore))["datastores"][0]["summary"]["url"])

    def data_disks(self, datastore="LocalDS_0"):
        return sorted(self.files(datastore).glob("kindling-data/*.data.vmdk"))

    def rule(self, name):
        [change] = json.loads(self("object.collect", "-json", CLUSTER, "configurationEx"))
        [rule] = [it for it in change["val"]["rule"] if it["name"] == name]
        assert rule["enabled"]
        return sorted(it["value"] for it in rule["vm"])

    def control(self, query):
        urllib.request.urlopen(self.url.replace("/sdk", query), context=ssl._create_unverified_context(), timeout=30).close()


@pytest.fixture
def simulate(environment, monkeypatch, tmp_path):
    processes = []

    def start(*flags):
        processes.append(subprocess.Popen(["vcsim", *flags], stdout=subprocess.PIPE, text=True))
        url = processes[-1].stdout.readline().strip()
        for name, value in {"URL": url, "USERNAME": "user", "PASSWORD": PASSWORD, "INSECURE": "1"}.items():
            monkeypatch.setenv(f"GOVC_{name}", value)
        return Simulator(url, Recorder(monkeypatch, tmp_path / "govc", "govc", CHANGES))

    yield start
    for process in processes:
        process.terminate()
        process.wait(30)


@pytest.fixture
def vcenter(simulate):
    return simulate()


@pytest.fixture
def prod(new_project, ova):
    return new_project("prod", ONE, ova)


def settings(vm):
    return {it["key"]: it["value"] for it in vm["config"]["extraConfig"]}


def devices(vm, key):
    return sorted((it for it in vm["config"]["hardware"]["device"] if key in it), key=lambda it: it["unitNumber"])


def disks(vm):
    return [it["backing"]["fileName"] for it in devices(vm, "capacityInKB")]


@pytest.mark.parametrize("kind", ["vcenter", "folder", "esxi"])
def test_deploy_creates_complete_vms_once_and_destroy_keeps_the_data(kind, simulate, prod, monkeypatch, tmp_path):
    vsphere = simulate(*["-esx"] * (kind == "esxi"))
    table = TABLE.replace("{", '{ folder = "kube\'s vms",') if kind == "folder" else TABLE
    if kind == "folder":
        vsphere("folder.create", "/DC0/vm/kube's vms")
    if kind == "esxi":
        vsphere("host.portgroup.add", "-vswitch", "vSwitch0", "DC0_DVPG0")
    keys = [DISK, "cpus = 4, memory_mb = 8192, disk_gb = 40", 'cards = [{ link = "DC0_DVPG0" }]']
    prod.write(table + node("cp1", 11) + node("w1", 21, *keys, role="worker"))
    monkeypatch.setenv("GOVC_DEBUG", "true")
    monkeypatch.setenv("GOVC_DEBUG_PATH", str(tmp_path / "debug"))

    assert [it["action"] for it in prod.plan()["vms"]] == ["create", "create"]
    assert vsphere.recorder.changes() == 0
    prod.deploy()
    vms = vsphere.nodes()
    assert {name: vm["runtime"]["powerState"] for name, vm in vms.items()} == {"prod-cp1": "poweredOn", "prod-w1": "poweredOn"}
    worker, hardware = vms["prod-w1"], vms["prod-w1"]["config"]["hardware"]
    assert (hardware["numCPU"], hardware["memoryMB"], devices(worker, "capacityInKB")[0]["capacityInBytes"]) == (4, 8192, 40 << 30)
    assert [it["macAddress"] for it in devices(worker, "macAddress")] == prod.macs("w1")
    [disk] = vsphere.data_disks()
    assert disks(worker)[1:] == [f"[LocalDS_0] kindling-data/{disk.name}"]
    if kind == "folder":
        assert len(vsphere("find", "/DC0/vm/kube's vms", "-type", "m").splitlines()) == 3

    seed = settings(worker)["guestinfo.userdata"]
    assert base64.b64decode(seed) == (prod.directory / "rendered/w1/user-data").read_bytes()
    assert not [it for it in vsphere.recorder.calls() if seed[-200:] in it or PASSWORD in it]
    assert not (tmp_path / "debug").exists()
    assert len(json.loads(vsphere("session.ls", "-json"))["sessionList"]) == 1

    vsphere.recorder.reset()
    assert "nothing to do" in prod.deploy().output
    assert vsphere.recorder.changes() == 0
    prod.write(table + node("cp1", 11, "disk_gb = 30") + node("w1", 21, *keys, role="worker"))
    assert [it["differences"] for it in prod.plan()["vms"]] == [[{"key": "disk_gb", "actual": 20, "declared": 30}], []]

    disk.write_text("data")
    prod.destroy()
    assert vsphere.nodes() == {}
    prod.deploy()
    assert disks(vsphere.nodes()["prod-w1"])[1:] == disks(worker)[1:] and disk.read_text() == "data"
    prod.destroy("--delete-data")
    assert (vsphere.nodes(), vsphere.data_disks()) == ({}, [])


def test_nodes_have_their_own_datastore_and_pool_and_stay_apart(vcenter, prod, monkeypatch):
    monkeypatch.setenv("GOVC_HOST", "DC0_C0_H0")
    places = [f'datastore = "LocalDS_{n}", resource_pool = "{pool}"' for n, pool in enumerate(["Resources", "DC0_C0_RP1", "DC0_C0_RP2"])]
    prod.write(TABLE + "".join(node(f"cp{n}", 11 + n, place, DISK) for n, place in enumerate(places)))
    prod.deploy()
    vms = vcenter.nodes()
    for n in range(3):
        assert [it.split()[0] for it in disks(vms[f"prod-cp{n}"])] == [f"[LocalDS_{n}]"] * 2
    assert len({vm["resourcePool"]["value"] for vm in vms.values()}) == 3
    assert vcenter.rule("prod-control-plane") == sorted(vm["self"]["value"] for vm in vms.values())

    # The data disks stay where they are, and the rule gets the new VMs.
    prod.destroy()
    prod.write(TABLE + "".join(node(f"cp{n}", 11 + n, DISK) for n in range(3)))
    prod.deploy()
    after = vcenter.nodes()
    assert [disks(after[name])[1] for name in vms] == [disks(vm)[1] for vm in vms.values()]
    assert vcenter.rule("prod-control-plane") == sorted(vm["self"]["value"] for vm in after.values())


def test_too_few_hosts_are_a_warning(simulate, prod):
    simulate("-hosts", "2")
    prod.write(THREE)
    assert "3 VMs need as many hosts, and the vSphere cluster has 2" in prod.deploy().output


def test_cluster_without_drs_gets_a_host_for_each_vm(vcenter, prod):
    vcenter("cluster.change", "-drs-enabled=false", CLUSTER)
    prod.write(THREE)
    prod.deploy()
    assert len({vm["runtime"]["host"]["value"] for vm in vcenter.nodes().values()}) == 3


def test_all_errors_are_reported_before_the_first_change(vcenter, prod):
    vcenter("vm.create", "-on=false", "-ds", "LocalDS_0", "-pool", f"{CLUSTER}/Resources", "-net", "VM Network", "prod-cp1")
    keys = ['datastore = "lost"', 'resource_pool = "gone", cards = [{ link = "none" }]', "memory_mb = 4000000"]
    prod.write(TABLE + node("cp1", 11) + "".join(node(f"w{n}", 21 + n, it, role="worker") for n, it in enumerate(keys)))
    prod.image = prod.directory / "cluster.toml"
    output = prod.deploy(exit=78).output
    for cause in ["prod-cp1 exists", "datastore lost", "pool gone", "network none", "GiB free", "not a Kindling OVA"]:
        assert cause in output
    assert vcenter.recorder.changes() == 0


def test_missing_privileges_are_reported_before_the_first_change(vcenter, prod):
    vcenter.control("/role?id=-2")
    output = prod.deploy(exit=78).output
    assert "Network.Assign" in output and "Datastore.AllocateSpace" in output and "VApp.Import" in output
    assert vcenter.recorder.changes() == 0
    vcenter.control("/role?id=-1")
    prod.deploy()
    vcenter.control("/role?id=-2")
    assert "VirtualMachine.Inventory.Delete" in prod.destroy(exit=78).output
    assert vcenter.nodes()["prod-cp1"]["runtime"]["powerState"] == "poweredOn"


def test_denied_call_fails_and_can_be_repeated(vcenter, prod):
    vcenter.control("/deny?method=CloneVM_Task")
    assert "docs/vsphere.md" in prod.deploy(exit=1).output
    vcenter.control("/deny")
    prod.deploy()


@pytest.mark.parametrize("kind", ["vcenter", "esxi"])
def test_commands_can_be_killed_after_every_change(kind, simulate, prod):
    vsphere = simulate(*["-esx"] * (kind == "esxi"))
    prod.write(TABLE + node("cp1", 11, DISK, "disk_gb = 30"))
    for after in itertools.count(1):
        is_killed = vsphere.recorder.is_killed(prod.deploy, after)
        prod.deploy()
        [(name, vm)] = vsphere.nodes().items()
        assert (name, vm["runtime"]["powerState"], len(disks(vm))) == ("prod-cp1", "poweredOn", 2)
        assert "guestinfo.userdata" in settings(vm)
        vsphere.recorder.is_killed(prod.destroy, after % 3 + 1)
        assert len(vsphere.data_disks()) == 1
        prod.destroy("--delete-data")
        assert (vsphere.nodes(), vsphere.data_disks()) == ({}, [])
        for template in vsphere.vms().values():
            vsphere("vm.destroy", f"VirtualMachine:{template['self']['value']}")
        if not is_killed:
            break
    assert after > 7


def test_foreign_disk_and_copy_survive_a_destroy(vcenter, prod):
    prod.deploy("--no-start")
    assert vcenter.nodes()["prod-cp1"]["runtime"]["powerState"] == "poweredOff"
    place = ["-ds", "LocalDS_0", "-pool", f"{CLUSTER}/Resources", "-net", "VM Network"]
    vcenter("vm.create", "-on=false", *place, "copy")
    vcenter("vm.change", "-vm", "copy", "-e", "kindling.mark=" + settings(vcenter.nodes()["prod-cp1"])["kindling.mark"])
    vcenter("datastore.mkdir", "-ds", "LocalDS_0", "fcd")
    vcenter("datastore.disk.create", "-ds", "LocalDS_0", "fcd/volume.vmdk")
    vcenter("vm.disk.attach", "-vm", "/DC0/vm/prod-cp1", "-link=false", "-ds", "LocalDS_0", "-disk", "fcd/volume.vmdk")
    vcenter("vm.change", "-vm", "/DC0/vm/prod-cp1", "-name", "renamed")
    prod.destroy("--delete-data")
    assert list(vcenter.nodes()) == ["copy"]
    assert (vcenter.files() / "fcd/volume.vmdk").exists()


def test_vm_with_a_snapshot_is_not_destroyed(vcenter, prod):
    prod.deploy()
    vcenter("snapshot.create", "-vm", "/DC0/vm/prod-cp1", "before")
    assert "snapshot" in prod.destroy(exit=78).output
    vcenter("snapshot.remove", "-vm", "/DC0/vm/prod-cp1", "before")
    prod.destroy()


def test_two_clusters_with_one_name_do_not_touch_each_other(vcenter, prod, new_project, ova):
    prod.deploy()
    before = vcenter.nodes()
    other = new_project("prod", ONE, ova)
    assert "belongs to another cluster" in other.deploy(exit=78).output
    other.destroy("--delete-data")
    assert vcenter.nodes() == before and len(vcenter.data_disks()) == 1


def test_vm_on_a_disconnected_host_is_neither_off_nor_absent(vcenter, prod):
    prod.deploy("--no-start")
    host = "HostSystem:" + vcenter.nodes()["prod-cp1"]["runtime"]["host"]["value"]
    vcenter("host.disconnect", host)
    vcenter.recorder.reset()
    assert "may be running" in prod.destroy(exit=78).output
    assert "may be running" in prod.deploy(exit=78).output
    assert vcenter.recorder.changes() == 0


def test_ignored_mac_address_is_set_again_or_stops_the_vm(vcenter, prod):
    ignore = 'set -- "${@/#00:50:56:*/00:50:56:80:00:01}"'
    vcenter.recorder.before(ignore)
    assert "has not assigned the MAC address" in prod.deploy(exit=1).output
    assert [vm["runtime"]["powerState"] for vm in vcenter.nodes().values()] == ["poweredOff"]
    vcenter.recorder.before(f"[[ $1 != vm.clone ]] || {ignore}")
    prod.deploy()
    assert [it["macAddress"] for it in devices(vcenter.nodes()["prod-cp1"], "macAddress")] == prod.macs("cp1")


def test_listing_needs_no_call_for_each_vm(vcenter, prod):
    counts = []
    for text in (TABLE + node("cp1", 11), THREE):
        prod.write(text)
        prod.deploy()
        vcenter.recorder.reset()
        prod.plan()
        counts.append(len(vcenter.recorder.calls()))
    assert counts[0] == counts[1]


@pytest.mark.parametrize(
    "name, value, remedy",
    [
        ("GOVC_URL", "", "set GOVC_URL"),
        ("GOVC_URL", "https://127.0.0.1:1/sdk", "check GOVC_URL"),
        ("GOVC_URL", "https://user:can ary%@127.0.0.1:1/sdk", "check GOVC_URL"),
        ("GOVC_URL", "https://127.0.0.1:1/canary@127.0.0.1", "check GOVC_URL"),
        ("GOVC_PASSWORD", "canary", "check GOVC_USERNAME"),
        ("GOVC_INSECURE", "0", "GOVC_TLS_CA_CERTS"),
    ],
)
def test_doctor_and_destroy_report_a_failed_login(name, value, remedy, vcenter, prod, monkeypatch):
    assert json.loads(prod("doctor", "deploy", "--json").stdout)["checks"][0]["state"] == "ok"
    monkeypatch.setenv(name, value)
    result = prod("doctor", "deploy", "--json", exit=78)
    assert remedy in json.loads(result.stdout)["checks"][0]["remedy"] and not re.search("can.*ary", result.output)
    assert prod.destroy(exit=None).returncode != 0


def test_old_govc_is_refused(vcenter, prod):
    vcenter.recorder.before("[[ $1 != version ]] || exec echo govc 0.37.3")
    assert "govc 0.37.3 is too old" in prod.deploy(exit=78).output


def test_script_keeps_its_forms(vcenter, prod, ova, monkeypatch):
    prod.write(node("cp1", 11) + node("w1", 21, role="worker"))
    monkeypatch.setenv("GOVC_DATASTORE", "LocalDS_1")
    monkeypatch.setenv("GOVC_NETWORK", "VM Network")
    prod("render", "--target", "vsphere")
    script = prod.directory / "seeds/vsphere/deploy.sh"
    run(script, ova, "--no-start")
    assert {vm["runtime"]["powerState"] for vm in vcenter.nodes().values()} == {"poweredOff"}
    [template] = set(vcenter.vms()) - set(vcenter.nodes())
    vcenter("object.rename", f"/DC0/vm/{template}", "golden")
    vcenter("vm.destroy", "/DC0/vm/prod-w1")
    run(script, env={**os.environ, "KINDLING_TEMPLATE": "golden"})
    assert [vm["runtime"]["powerState"] for vm in vcenter.nodes().values()] == ["poweredOn"] * 2
    assert settings(vcenter.nodes()["prod-cp1"])["ethernet0.checkMACAddress"] == "FALSE"

    vcenter("vm.change", "-vm", "/DC0/vm/prod-cp1", "-e", "guestinfo.kindling.status=done in 64 s")
    assert re.search("prod-cp1 .*done in 64 s", run(script, "status").stdout)
    run(script, "scrub", exit=1)
    assert [name for name, vm in vcenter.nodes().items() if settings(vm)["guestinfo.userdata"] == "---"] == ["prod-cp1"]
    vcenter("vm.change", "-vm", "/DC0/vm/prod-w1", "-e", "guestinfo.kindling.status=done in 70 s")
    run(script, "scrub")
    assert [it["action"] for it in prod.plan("--target", "vsphere")["vms"]] == ["none", "none"]


def test_vm_of_the_former_script_is_taken_over_with_its_data_disk(vcenter, prod):
    place = ["-ds", "LocalDS_0", "-pool", f"{CLUSTER}/Resources", "-net", "VM Network", "-net.address", prod.macs("cp1")[0]]
    vcenter("vm.create", *place, "-disk", "20G", "-annotation", "Kindling: cp1 of cluster prod, seed prod-cp1-0123", "prod-cp1")
    vcenter("datastore.disk.create", "-ds", "LocalDS_0", "prod-cp1/data_data1.vmdk")
    vcenter("vm.disk.attach", "-vm", "/DC0/vm/prod-cp1", "-link=false", "-ds", "LocalDS_0", "-disk", "prod-cp1/data_data1.vmdk")
    (vcenter.files() / "prod-cp1/data_data1.vmdk").write_text("data")
    assert "--take-over" in prod.deploy(exit=78).output
    prod.deploy("--take-over")
    assert not [it for it in vcenter.recorder.calls() if it.startswith("vm.power")]
    # The third change moves the disk, which is still attached.
    assert vcenter.recorder.is_killed(prod.destroy, 3)
    prod.destroy()
    prod.deploy()
    [disk] = vcenter.data_disks()
    assert disk.read_text() == "data" and disks(vcenter.nodes()["prod-cp1"])[1].endswith(disk.name)

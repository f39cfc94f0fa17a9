"""The libvirt driver against two real libvirtd processes, also over qemu+ssh. The domains start with an empty disk."""

import itertools
import json
import os
import shutil

import pytest
from commands import run
from libvirtd import FOLDER, running
from project import DISK, Recorder, node

TABLE = f'libvirt.folder = "{FOLDER}"\nlibvirt.bridge = "br0"\nlibvirt.emulate = true\nlibvirt.memory_mb = 2048\n'
HOSTS = 'libvirt.hosts = { kvm1 = "qemu+ssh://kvm1/system", kvm2 = "qemu+ssh://kvm2/system" }\n'
ONE = TABLE + node("cp1", 11, DISK)
CHANGES = r"(define|create|upload|delete|autostart|metadata|detach|start|destroy)"


@pytest.fixture(scope="session")
def running_hosts(tmp_path_factory):
    run("ip", "link", "add", "br0", "up", "type", "bridge")
    with running(tmp_path_factory.mktemp("hosts"), 2) as hosts:
        yield hosts


@pytest.fixture
def hosts(running_hosts, environment, monkeypatch):
    monkeypatch.setenv("LIBVIRT_DEFAULT_URI", running_hosts[0].uri)
    yield running_hosts
    for host in running_hosts:
        host.clear()


@pytest.fixture
def host(hosts):
    return hosts[0]


@pytest.fixture
def recorder(hosts, monkeypatch, tmp_path):
    return Recorder(monkeypatch, tmp_path / "virsh", "virsh", CHANGES)


@pytest.fixture
def prod(new_project, tmp_path):
    run("qemu-img", "create", "-f", "qcow2", tmp_path / "kindling.qcow2", "20G")
    return new_project("prod", ONE, tmp_path / "kindling.qcow2")


def test_deploy_creates_a_complete_domain_once_and_destroy_keeps_the_data(host, prod, recorder, monkeypatch):
    monkeypatch.setenv("LIBVIRT_DEFAULT_URI", "qemu+ssh://kvm1/system")
    prod.write(TABLE + node("cp1", 11, DISK, 'cpus = 3, disk_gb = 30, cards = [{ link = "br0", mtu = 1400 }]'))
    assert [it["action"] for it in prod.plan()["vms"]] == ["create"]
    assert recorder.changes() == 0
    prod.deploy("--no-start")
    assert host.names("--inactive", "--autostart") == ["prod-cp1"]
    xml, (system, seed, data) = host.xml("prod-cp1"), host.disks("prod-cp1")
    assert [it.get("address") for it in xml.findall("devices/interface/mac")] == prod.macs("cp1")
    assert (xml.findtext("vcpu"), xml.findtext("devices/disk/serial")) == ("3", "data1")
    assert seed.read_bytes() == (prod.directory / "rendered/cp1/seed.img").read_bytes()
    assert {it.stat().st_mode & 0o777 for it in host.folder.iterdir()} == {0o600}
    sizes = [json.loads(run("qemu-img", "info", "-U", "--output=json", it).stdout)["virtual-size"] >> 30 for it in (system, data)]
    assert sizes == [30, 5]
    assert max(map(len, recorder.calls())) < 2000

    recorder.reset()
    assert "nothing to do" in prod.deploy("--no-start").output
    assert recorder.changes() == 0
    prod.write(ONE)
    assert [it["key"] for it in prod.plan()["vms"][0]["differences"]] == ["cpus", "disk_gb"]

    inode = data.stat().st_ino
    prod.destroy()
    assert (host.names(), host.files()) == ([], [data])
    recorder.reset()
    prod.deploy("--no-start")
    assert host.disks("prod-cp1")[2].stat().st_ino == inode
    assert not [it for it in recorder.calls() if str(prod.image) in it]
    prod.destroy("--delete-data")
    assert (host.names(), host.files()) == ([], [])


def test_domain_is_started_with_a_fresh_seed_and_stopped(host, prod):
    prod.deploy("--no-start")
    prod.deploy()
    assert host.names("--state-running") == ["prod-cp1"]
    prod.destroy("--delete-data")
    assert (host.names(), host.files()) == ([], [])


def test_nodes_run_on_their_hosts_and_a_lost_host_is_not_empty(hosts, prod, recorder):
    nodes = node("cp1", 11, 'host = "kvm1"') + node("w1", 21, 'host = "kvm2"', DISK, role="worker")
    nodes += 'pools.p = { count = 3, addresses = "10.0.0.50-10.0.0.59/24", host = "kvm1" }\n'
    prod.write(TABLE + HOSTS + nodes)
    prod.deploy("--no-start")
    assert [host.names() for host in hosts] == [["prod-cp1", "prod-p-1", "prod-p-2", "prod-p-3"], ["prod-w1"]]

    prod.write(TABLE + HOSTS.replace("//kvm2", "//kvm2:1") + nodes.replace('"kvm2"', '"kvm1"'))
    recorder.reset()
    assert "cannot tell whether w1 has a VM" in prod.deploy("--no-start", exit=78).output
    assert "kvm2" in prod.destroy(exit=78).output
    assert "--connect" in prod("doctor", "deploy", exit=78).output
    assert recorder.changes() == 0

    prod.write(TABLE + HOSTS + nodes.replace('"kvm2"', '"kvm1"'))
    prod("doctor", "deploy")
    prod.destroy()
    assert "is not on kvm1" in prod.deploy(exit=78).output
    prod.destroy("--delete-data")
    assert [host.files() for host in hosts] == [[], []]


def test_all_errors_are_reported_before_the_first_change(host, prod, recorder):
    prod.write('libvirt = { network = "none", emulate = true }\n' + node("cp1", 11, "memory_mb = 400000000"))
    prod.image = prod.directory / "cluster.toml"
    output = prod.deploy(exit=78).output
    for cause in ["no active network none", "MiB of memory", "not a qcow2 file"]:
        assert cause in output
    assert recorder.changes() == 0


def test_commands_can_be_killed_after_every_change(host, prod, recorder):
    def deploy(**options):
        return prod.deploy("--no-start", **options)

    for after in itertools.count(1):
        is_killed = recorder.is_killed(deploy, after)
        deploy()
        assert host.names("--all", "--autostart") == ["prod-cp1"]
        disks = host.disks("prod-cp1")
        assert sorted(disks) == host.files()
        [image] = host.folder.glob("*-image-*.qcow2")
        assert image.read_bytes() == prod.image.read_bytes()
        recorder.is_killed(prod.destroy, after)
        prod.destroy()
        assert (host.names(), host.files()) == ([], disks[2:])
        host.clear()
        if not is_killed:
            break
    assert after > 8


def test_foreign_disk_and_other_cluster_survive_a_destroy(host, prod, new_project):
    prod.deploy("--no-start")
    run("qemu-img", "create", "-f", "raw", host.folder / "volume.img", "1M")
    host("attach-disk", "prod-cp1", f"{FOLDER}/volume.img", "vdx", "--config")
    other = new_project("prod", ONE, prod.image)
    assert "belongs to another cluster" in other.deploy(exit=78).output
    other.destroy("--delete-data")
    assert host.names() == ["prod-cp1"] and len(host.files()) == 4
    prod.destroy("--delete-data")
    assert host.files() == [host.folder / "volume.img"]


def test_system_disk_without_its_domain_is_not_overwritten(host, prod):
    prod.deploy("--no-start")
    host("undefine", "--nvram", "prod-cp1")
    remedy = prod.deploy(exit=78).output.split("`virsh ")[1].split("`")[0]
    host(remedy)
    prod.deploy("--no-start")


def test_script_takes_over_the_domain_of_the_former_script_with_its_data_disk(host, prod):
    prod("render", "--target", "libvirt")
    host.folder.mkdir()
    for name in ("prod-cp1.qcow2", "prod-cp1_data1.qcow2"):
        shutil.copy(prod.image, host.folder / name)
    shutil.copy(prod.directory / "seeds/cp1/seed.img", host.folder / "prod-cp1-seed.img")
    host("define", prod.directory / "seeds/libvirt/cp1.xml")
    assert "--take-over" in prod.deploy(exit=78).output

    prod.write(ONE + node("w1", 21, role="worker"))
    run(prod.directory / "seeds/libvirt/define.sh", prod.image, "--no-start")
    assert host.names("--inactive", "--autostart") == ["prod-cp1", "prod-w1"]
    prod.destroy()
    prod.deploy("--no-start", "cp1")
    assert host.disks("prod-cp1")[2] == host.folder / "prod-cp1_data1.qcow2"
    prod.destroy("--delete-data")
    assert host.files() == []


def test_host_without_kvm_is_refused_unless_it_may_emulate(host, prod):
    prod.write(ONE.replace("emulate = true", "emulate = false"))
    has_kvm = os.path.exists("/dev/kvm")
    assert has_kvm or "emulate = true" in prod.deploy("--dry-run", exit=78).output
    assert not has_kvm or prod.plan()["state"] == "ready"

"""A load balancer boots from the OVA's own disk and from guestinfo, in a QEMU VM with the devices and the name of a VMware VM."""

import json
import os
import re
import subprocess
from contextlib import contextmanager

import pytest
from commands import ROOT, eventually, run

BOOT_SECONDS = 900
NODE = "ha1"
STATUS = "guestinfo.kindling.status"

# QEMU lacks VMware's RPC channel. This stand-in keeps each key in a file, on the disk that it comes with.
RPCTOOL = """#!/bin/sh
verb=${1%% *} rest=${1#* }
file=/usr/src/${rest%% *}
case $verb in
    info-get) [ -e "$file" ] && cat "$file" && echo || { echo "No value found" >&2; exit 1; } ;;
    info-set) printf %s "${rest#* }" >"$file" && sync -f "$file" ;;
    *) exit 1 ;;
esac
"""
# QEMU reads two commas as one.
KERNEL_PARAMETERS = [
    # The initrd mounts the stand-in, because cloud-init looks for guestinfo before any unit starts.
    "systemd.mount-extra=LABEL=guestinfo:/usr/src:ext4:x-initrd.mount",
    "systemd.mount-extra=/usr/src/rpctool:/usr/bin/vmware-rpctool:none:bind,,x-initrd.mount",
    "module_blacklist=usb_storage",
    # As for the emulated VMs of `kindling up`.
    "highres=off tsc=reliable",
]
# vCenter passes the OVF's properties too. The empty ones must not displace guestinfo.
OVF_ENVIRONMENT = """<?xml version="1.0" encoding="UTF-8"?>
<Environment xmlns="http://schemas.dmtf.org/ovf/environment/1" xmlns:oe="http://schemas.dmtf.org/ovf/environment/1" oe:id="">
<PropertySection>{}</PropertySection>
</Environment>
"""


class Vm:
    def __init__(self, cluster, directory):
        self.cluster, self.directory = cluster, directory
        run(ROOT / "image/ova", env=os.environ | {"OUT": str(cluster.image.directory), "DISTRO": "debian"})
        run("tar", "--extract", "--file", cluster.image.directory / "kindling.ova", "--directory", directory)
        run("qemu-img", "create", "-f", "qcow2", "-F", "vmdk", "-b", "kindling.vmdk", directory / "disk.qcow2")
        run("cp", "/usr/share/OVMF/OVMF_VARS_4M.fd", directory / "vars.fd")
        cluster.kindling.append('[vsphere]\ndatastore = "ds"\nnetwork = "VM Network"')
        cluster.kindling("render", "--target", "vsphere")
        seeds = cluster.directory / "seeds"
        self.mac = json.loads((seeds / "inventory.json").read_text())["nodes"][NODE]["nics"][0]["mac"]
        self.seed = {file.name: file.read_text() for file in (seeds / "vsphere" / NODE).iterdir()}
        properties = re.findall(r'<Property ovf:key="(.*?)".* ovf:value="(.*?)"', (directory / "kindling.ovf").read_text())
        self.ovf_environment = OVF_ENVIRONMENT.format("".join(f'<Property oe:key="{key}" oe:value="{it}"/>' for key, it in properties))
        network = ["tuntap add vm mode tap", "address add 10.0.0.2/24 dev vm", "link set vm up"]
        run("ip", "-netns", cluster.kindling.network.name, "-batch", "-", input="\n".join(network) + "\n")

    def guestinfo(self, key):
        # -c skips the bitmaps, which the guest may be writing.
        return run("debugfs", "-c", "-R", f"cat {key}", self.directory / "guestinfo.img").stdout

    @contextmanager
    def booted(self, name, guestinfo):
        """Runs the VM until its agent has reported a result, and cuts the power at the end."""
        files = self.directory / name
        files.mkdir()
        for key, value in (guestinfo | {"guestinfo.ovfEnv": self.ovf_environment, "rpctool": RPCTOOL}).items():
            (files / key).write_text(value)
        (files / "rpctool").chmod(0o755)
        run("mkfs.ext4", "-F", "-L", "guestinfo", "-O", "^has_journal", "-d", files, self.directory / "guestinfo.img", "4M")
        with subprocess.Popen(self._command(f"{name}.console"), cwd=self.directory, stdin=subprocess.DEVNULL) as qemu:
            try:
                eventually(lambda: qemu.poll() is not None or self.guestinfo(STATUS).startswith(("done", "failed:")), BOOT_SECONDS)
                assert re.match(r"done in \d+ s", self.guestinfo(STATUS))
                yield
            finally:
                qemu.kill()

    def _command(self, console):
        options = [
            ("-machine", "q35"),
            ("-smp", "2"),
            ("-m", "1536"),
            ("-display", "none"),
            ("-serial", f"file:{console}"),
            # systemd-detect-virt believes the firmware only if the CPU names no hypervisor.
            ("-cpu", "max,erms=off,fsrm=off,la57=off,tcg-cpuid=off"),
            ("-smbios", "type=1,manufacturer=VMware,, Inc.,product=VMware7,,1"),
            ("-smbios", f"type=11,value=io.systemd.stub.kernel-cmdline-extra={' '.join(KERNEL_PARAMETERS)}"),
            ("-drive", "if=pflash,format=raw,readonly=on,file=/usr/share/OVMF/OVMF_CODE_4M.fd"),
            ("-drive", "if=pflash,format=raw,file=vars.fd"),
            ("-drive", "if=none,id=disk,format=qcow2,file=disk.qcow2"),
            ("-device", "pvscsi"),
            ("-device", "scsi-hd,drive=disk"),
            # OVMF has no pvscsi driver, so the firmware reads the same VMDK over USB, for which the kernel gets no driver.
            ("-drive", "if=none,id=firmware,format=vmdk,readonly=on,file=kindling.vmdk"),
            ("-device", "qemu-xhci"),
            ("-device", "usb-storage,drive=firmware,bootindex=0"),
            ("-drive", "if=virtio,format=raw,file=guestinfo.img"),
            ("-netdev", "tap,id=net,ifname=vm,script=no,downscript=no"),
            ("-device", f"vmxnet3,netdev=net,mac={self.mac}"),
        ]
        qemu = ["nsenter", f"--net={self.cluster.kindling.network}", "qemu-system-x86_64", "-no-user-config", "-nodefaults"]
        return qemu + [word for option in options for word in option]


def wait_for_vip(cluster):
    """The exit code is ignored: the agent cannot tell that this CPU is emulated, so some of its checks may time out."""

    def owns_vip():
        [node] = cluster.kindling.json("node", "status", NODE, exit=None)["nodes"]
        return (node.get("result") or {}).get("owns_vip")

    eventually(owns_vip, BOOT_SECONDS)


@pytest.mark.topology("demo-load-balancer", driver="qemu")
@pytest.mark.timeout(3 * BOOT_SECONDS)
def test_node_boots_from_guestinfo_and_again_without_the_user_data(unstarted, tmp_path):
    vm = Vm(unstarted, tmp_path)
    with vm.booted("first", vm.seed):
        eventually(lambda: vm.guestinfo("guestinfo.userdata") == "---")
        wait_for_vip(unstarted)

    # As `kindling deploy` leaves the VM.
    metadata = {key: value for key, value in vm.seed.items() if key.startswith("guestinfo.metadata")}
    with vm.booted("second", metadata | {"guestinfo.userdata": "---"}):
        wait_for_vip(unstarted)

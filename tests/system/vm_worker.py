"""Boots the last worker of an nspawn cluster as a QEMU VM on the same bridge, for tests that need the image's own kernel."""

import re
import shutil
from pathlib import Path

from commands import eventually, need_packages, run, script_output

OVMF = Path("/usr/share/OVMF")
# Emulation takes minutes for what takes seconds elsewhere.
BOOT_SECONDS = 2000


def copy_root_hash(container):
    """A container has no dm-verity root. Beside a VM of the same image, `kindling status` would report that."""
    container.run("kindling", "status", "--wait=120")
    cluster = container.cluster
    return cluster.kubectl("annotate", "--overwrite", "node", container.name, f"kindling/root-hash={cluster.image.root_hash}")


class Vm:
    def __init__(self, cluster, options=()):
        """Powers the containers on, and boots the VM."""
        self.cluster, self.node, self.options = cluster, cluster.workers[-1], list(options)
        self.directory = cluster.work / "vm"
        self.directory.mkdir()
        cluster.up("--prepare")
        run("qemu-img", "create", "-f", "qcow2", "-F", "qcow2", "-b", cluster.image.directory / "kindling.qcow2", self.directory / "disk")
        shutil.copy(OVMF / "OVMF_VARS_4M.fd", self.directory / "variables")
        run(*cluster.gateway, "ip", "-batch", "-", input="tuntap add vm mode tap\nlink set vm master br0 up\n")
        cluster.power("on", [node for node in cluster.nodes if node != self.node])
        self._boot()

    def _boot(self):
        seed = self.cluster.seeds / self.node.name
        mac = re.search("([0-9a-f]{2}:){5}[0-9a-f]{2}", (seed / "network-config").read_text())[0]
        processor = script_output("bash", "-c", '. tests/lib/kvm.sh; echo "${qemu_processor[@]}"').split()
        drives = [f"if=pflash,unit=0,format=raw,readonly=on,file={OVMF}/OVMF_CODE_4M.fd"]
        drives += [f"if=pflash,unit=1,format=raw,file={self.directory}/variables", f"if=virtio,format=qcow2,file={self.directory}/disk"]
        drives += [f"if=virtio,format=raw,readonly=on,file={seed}/seed.img"]
        self._process = self.cluster.serve(
            "qemu",
            *("qemu-system-x86_64", "-no-user-config", "-nodefaults", "-machine", "q35", *processor, "-smp", 2, "-m", 2048),
            *(word for drive in drives for word in ("-drive", drive)),
            *("-netdev", "tap,id=net,ifname=vm,script=no,downscript=no", "-device", f"virtio-net-pci,netdev=net,mac={mac}"),
            *("-device", "virtio-rng-pci", "-display", "none", "-serial", f"file:{self.node.directory}/console.log"),
            *("-monitor", f"unix:{self.directory}/monitor,server=on,wait=off", *self.options),
        )

    def monitor(self, *commands):
        need_packages("socat:socat")
        run("socat", "-t", 5, "-", "unix:monitor", input="\n".join([*commands, ""]), cwd=self.directory)

    def power_cycle(self, *more_options):
        self.monitor("quit")
        self._process.wait(60)
        self.options += more_options
        self._boot()

    def wait_until_healthy(self):
        for node in self.cluster.control_planes:
            eventually(lambda node=node: copy_root_hash(node), BOOT_SECONDS)
        # Each query takes CPU time from the emulated VM.
        self.cluster.wait_until_healthy(BOOT_SECONDS, interval=10)

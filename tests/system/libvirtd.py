"""Real libvirt hosts, each a libvirtd and an sshd in private namespaces. tests/hypervisor uses them too."""

import os
import shutil
import subprocess
from contextlib import ExitStack, contextmanager
from pathlib import Path
from xml.etree import ElementTree

import pytest
from commands import eventually, run

FOLDER = "/var/lib/libvirt/it's a&b"

# Each host has its own mount namespace, so the workstation sees none of its files. A new sysfs shows the host's own
# network interfaces, and no control group.
HOST = """
umount --lazy /sys && mount -t sysfs sysfs /sys
for directory in /run /etc/libvirt /var/lib/libvirt /var/log/libvirt /var/cache/libvirt; do
    mkdir -p $directory && mount -t tmpfs tmpfs $directory
done
mkdir /run/sshd
cat >/etc/libvirt/qemu.conf <<END
# Another user may not open /dev/kvm, and libvirtd would then probe QEMU again for each call.
user = "root"
group = "root"
security_driver = "none"
cgroup_controllers = []
namespaces = []
stdio_handler = "file"
END
echo 'auth_unix_rw = "none"' >/etc/libvirt/libvirtd.conf
libvirtd &
exec /usr/sbin/sshd -D -e -f /dev/null -h $1/key -o ListenAddress=127.0.0.1:$2 -o AuthorizedKeysFile=$1/key.pub -o StrictModes=no \
    -o MaxStartups=100
"""
CLIENT = """Host kvm1
Port 2201
Host kvm2
Port 2202
Host *
HostName 127.0.0.1
IdentityFile {directory}/key
IdentitiesOnly yes
UserKnownHostsFile {directory}/known_hosts
StrictHostKeyChecking accept-new
KexAlgorithms curve25519-sha256
LogLevel ERROR
"""


class Host:
    def __init__(self, pid, uri):
        self.uri, self.folder = uri, Path(f"/proc/{pid}/root{FOLDER}")
        # A test may put a recorder into PATH later.
        self.virsh = shutil.which("virsh")

    def __call__(self, *words, **options):
        return run(self.virsh, "--quiet", "--connect", self.uri, *words, **options).stdout.strip()

    def names(self, *flags):
        return sorted(self("list", "--name", *(flags or ["--all"])).split())

    def xml(self, name, *flags):
        return ElementTree.fromstring(self("dumpxml", name, *flags))

    def disks(self, name, *flags):
        return [self.folder / Path(it.get("file")).name for it in self.xml(name, *flags).findall("devices/disk/source")]

    def files(self):
        """The files of the nodes, without the image."""
        return sorted(it for it in self.folder.glob("*") if "-image-" not in it.name)

    def clear(self):
        commands = [f"{verb} {name}" for name in self.names() for verb in ("destroy", "undefine --nvram")]
        pools = self("pool-list", "--all", "--name").split()
        commands += [f"{verb} {name}" for name in pools for verb in ("pool-destroy", "pool-undefine")]
        if commands:
            self("; ".join(commands), exit=None)
        shutil.rmtree(self.folder, ignore_errors=True)


@contextmanager
def running(directory, count, network=None):
    """Yields the hosts kvm1 and up, which `ssh` in PATH then reaches. Their logs are in `directory`.

    With `network`, the hosts run in that network namespace, and their domains end with them. Without it, the caller
    must be in private network and PID namespaces.
    """
    enter = ["nsenter", f"--net={network}"] if network else []
    unshare = ["unshare", "--mount", *(["--pid", "--fork", "--mount-proc", "--kill-child"] if network else [])]
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / "key")
    (directory / "config").write_text(CLIENT.format(directory=directory))
    (directory / "ssh").write_text(f'#!/bin/sh\nexec {" ".join(enter)} {shutil.which("ssh")} -F {directory}/config "$@"\n')
    (directory / "ssh").chmod(0o755)
    with ExitStack() as stack:
        stack.enter_context(pytest.MonkeyPatch.context()).setenv("PATH", str(directory), prepend=os.pathsep)
        hosts = []
        for n in range(1, count + 1):
            with open(directory / f"kvm{n}.log", "w") as log:
                command = [*enter, *unshare, "bash", "-ec", HOST, "-", directory, str(2200 + n)]
                process = stack.enter_context(subprocess.Popen(command, stderr=log))
            stack.callback(process.kill)
            # A login over SSH takes a second, but libvirtd refuses a client from outside its PID namespace.
            socket = f"qemu+unix:///system?socket=/proc/{process.pid}/root/run/libvirt/libvirt-sock"
            hosts.append(Host(process.pid, f"qemu+ssh://kvm{n}/system" if network else socket))
        for host in hosts:
            eventually(lambda host=host: host("capabilities"))
        yield hosts

"""Injects faults into nspawn nodes. No fault goes away without a remedy."""

from contextlib import contextmanager


def break_flannel(node):
    """The kubelet cannot mount flannel's state directory, which is in memory, into the next pod."""
    node.run("sh", "-c", "rm -r /run/flannel && touch /run/flannel")
    node.cluster.kubectl("delete", "pods", "--namespace=kube-flannel", f"--field-selector=spec.nodeName={node.name}")


def crash_kubelet(node):
    """The kubelet runs for a moment after each start, and then exits."""
    node.run("sh", "-c", "echo garbage >/var/lib/kubelet/cpu_manager_state && systemctl restart kubelet")


def stop_boot_at_the_fence(node):
    """Leaves the marker of a restore that was interrupted before it stopped etcd."""
    node.run("touch", "/var/lib/kindling/fenced")
    node.run("systemctl", "restart", "kindling.service", exit=None)


@contextmanager
def small_disk(node, mount):
    """A container's data disk is a directory of the host, which a test must not fill."""
    node.run("mount", "-t", "tmpfs", "-o", "size=64M", "small", mount)
    try:
        yield
    finally:
        node.run("umount", "--lazy", mount)

"""The worker is a VM, because these tests need the image's own kernel, disks or clock."""

import re
import tomllib

import pytest
from changes import apply
from checks import assert_pod_network, assert_streams
from commands import FAILURE, ROOT, assert_matches, eventually, retry, run, sampled
from manual import follow
from registry import another_image
from vm_worker import BOOT_SECONDS, Vm
from workloads import pod, pod_spec

pytestmark = pytest.mark.timeout(2 * 3600)

MIB = 1 << 20
# Fills /var for 90 seconds, as soon as the role file exists. Sets the clock to the past and, once the agent has noticed, to the future.
FIRST_BOOT_FAULTS = """
(
    date -s 2020-01-01
    until grep -q 'clock is wrong' /var/lib/kindling/status.json; do sleep 0.2; done
    sleep 20
    date -s "$(date -d +9years)"
) &
until [ -s /etc/kindling/role.toml ]; do sleep 0.1; done
fallocate -l "$(df --output=avail -B1 /var | tail -n 1)" /var/fill
cat /dev/zero >/var/fill-rest
sleep 90
rm -f /var/fill /var/fill-rest
wait
"""


@pytest.mark.topology("small", disk=True)
def test_first_boot_reports_a_full_disk_and_a_wrong_clock_and_joins_once_they_are_fixed(unstarted):
    cluster, worker = unstarted, unstarted.workers[0]
    worker.at_first_boot(FIRST_BOOT_FAULTS)
    vm = Vm(cluster)
    worker.wait_for_console("FAILED.*No space left on device", 600)
    worker.wait_for_console("clock: waiting: this node.s clock is wrong: 2020-01-01 is before", 900)
    worker.wait_for_console("is not valid (at this node.s current time|according to this host.s clock)", 600)
    # The next boot uses the hypervisor's clock.
    vm.power_cycle()
    vm.wait_until_healthy()
    assert_pod_network(cluster)
    retry(lambda: assert_streams(worker), 150)


def start_pod(cluster, name, node, namespace="default", **spec):
    kubectl, script = cluster.kubectl.in_namespace(namespace), f"echo {name} >/tmp/index.html && exec httpd -f -p 8080 -h /tmp"
    kubectl.apply(pod(name, pod_spec(script, nodeName=node.name, tolerations=[{"operator": "Exists"}], **spec)))
    eventually(lambda: kubectl("wait", f"pod/{name}", "--for=condition=Ready", "--timeout=10s"), 1500)


def policy(app, rules):
    return f"""{{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {{name: {app}}},
        spec: {{podSelector: {{matchLabels: {{app: {app}}}}}, {rules}}}}}"""


@pytest.mark.topology("small", disk=True)
def test_network_policies_block_exactly_what_they_should_also_while_the_add_on_fails(unstarted):
    cluster, kubectl, system = unstarted, unstarted.kubectl, unstarted.kubectl.in_namespace("kube-system")
    Vm(cluster).wait_until_healthy()
    apply(cluster, {"addons": ["flannel", "network-policies"]}, "addons")
    worker = cluster.workers[0]
    for name in ("server", "allowed-local", "denied-local"):
        start_pod(cluster, name, worker)
    for name in ("allowed-remote", "denied-remote"):
        start_pod(cluster, name, cluster.control_planes[0])
    server = kubectl.json("get", "pod", "server")["status"]["podIP"]

    def expect(state, *clients, seconds=450):
        # The pod prints the result, so that a failure of `kubectl exec` is not mistaken for a blocked connection.
        script = f"timeout 10 wget -qO- http://{server}:8080/; case $? in 0) echo open ;; 143) echo blocked ;; esac"
        for client in clients:
            eventually(lambda client=client: state in kubectl.exec(client, script).stdout.split(), seconds)

    expect("open", "denied-local", "denied-remote")
    allowed = "{matchExpressions: [{key: app, operator: In, values: [allowed-local, allowed-remote]}]}"
    kubectl.apply(policy("server", f"ingress: [{{from: [{{podSelector: {allowed}}}]}}]"))
    expect("blocked", "denied-local", "denied-remote")
    expect("open", "allowed-local", "allowed-remote")
    kubectl.apply(policy("allowed-local", "policyTypes: [Egress]"))
    expect("blocked", "allowed-local")
    kubectl("delete", "networkpolicies", "--all")
    expect("open", "allowed-local", "denied-local", "denied-remote")

    # The add-on must never cut off a node, even with a policy for a pod in the node's network, and must leave nothing behind.
    start_pod(cluster, "host", worker, "kube-system", hostNetwork=True, hostPID=True, container={"securityContext": {"privileged": True}})
    system.apply(policy("host", "policyTypes: [Ingress, Egress]"))
    kubectl.apply(policy("denied-local", "policyTypes: [Egress]"))
    expect("blocked", "denied-local")
    system.exec("host", "killall -STOP netpol")
    expect("open", "allowed-remote", seconds=30)
    expect("blocked", "denied-local", seconds=0)
    system.exec("host", "killall -CONT netpol")
    system("delete", "pods", "--selector=app=kube-network-policies", f"--field-selector=spec.nodeName={worker.name}", "--timeout=600s")
    expect("open", "allowed-remote", seconds=30)
    expect("blocked", "denied-local", seconds=900)
    system("delete", "daemonset", "kube-network-policies", "--wait=false")
    expect("open", "denied-local", seconds=600)


def on_vm(cluster, script):
    """Injects a fault or observes, through a privileged pod in the node's namespaces."""
    return cluster.kubectl.in_namespace("kube-system")("exec", "on-vm", "--", "nsenter", "-t", 1, "-m", "sh", "-ec", script).stdout


def report(cluster, view):
    return cluster.kindling.json("node", view, "w1")["nodes"][0]["result"]


def assert_no_service_has_restarted(cluster):
    restarts = {service["unit"]: service["restarts"] for service in report(cluster, "services")}
    assert [restarts[f"{unit}.service"] for unit in ("kubelet", "containerd", "kindling-api")] == [0, 0, 0]


def boot_with_thin_disks(cluster):
    disks = [{"serial": "xfs", "mount": "/var/mnt/xfs", "filesystem": "xfs"}, {"serial": "ext4", "mount": "/var/mnt/ext4"}]
    cluster.kindling("new", cluster.work / "new")
    reservations = tomllib.loads((cluster.work / "new/cluster.toml").read_text())["kubelet"]
    own = {"cpuManagerPolicy": "static", "reservedSystemCPUs": "0"}
    cluster.kindling.set({"kubelet": reservations, "nodes.w1.kubelet": own, "nodes.w1.disks": disks})
    cluster.kindling("render")
    options = ["-device", "virtio-scsi-pci"]
    for name, device in {"xfs": "virtio-blk-pci", "ext4": "scsi-hd"}.items():
        run("truncate", "--size=512M", cluster.work / name)
        options += ["-drive", f"if=none,id={name},format=raw,discard=unmap,file={cluster.work / name}"]
        options += ["-device", f"{device},drive={name},serial={name}"]
    vm = Vm(cluster, options)
    vm.wait_until_healthy()
    cluster.kubectl.in_namespace("kube-system").apply((ROOT / "tests/lib/on-vm.yaml").read_text())
    retry(lambda: on_vm(cluster, "true"), 600)
    return vm


def change_hardware(cluster, vm):
    def used():
        return [(cluster.work / name).stat().st_blocks * 512 for name in ("xfs", "ext4")]

    for name in ("xfs", "ext4"):
        on_vm(cluster, f"cd /var/mnt/{name}; echo kept >kept; dd if=/dev/zero of=freed bs=1M count=200 conv=fsync; rm freed; sync")
    assert min(used()) >= 200 * MIB
    on_vm(cluster, "systemctl is-active fstrim.timer; systemctl start fstrim.service")
    eventually(lambda: max(used()) < 100 * MIB, 100)

    vm.monitor("block_resize xfs 1G", "block_resize ext4 1G")
    eventually(
        lambda: {disk["mount"] for disk in report(cluster, "disk") if disk["bytes"] > 900 * MIB} >= {"/var/mnt/xfs", "/var/mnt/ext4"}, 600
    )
    assert on_vm(cluster, "cat /var/mnt/xfs/kept /var/mnt/ext4/kept").split() == ["kept", "kept"]

    assert "0-1" in on_vm(cluster, "cat /var/lib/kubelet/cpu_manager_state")
    # A slow check of the ext4 disk makes the agent and the kubelet's start check mount it at the same time.
    unit = "/etc/systemd/system/systemd-fsck@dev-sda.service.d"
    on_vm(cluster, f"mkdir -p {unit}; printf '[Service]\\nExecStartPre=sleep 15\\n' >{unit}/slow.conf; sync")
    vm.power_cycle("-smp", 3, "-m", 2304)
    eventually(lambda: cluster.kubectl.json("get", "node", "w1")["status"]["capacity"]["cpu"] == "3", BOOT_SECONDS)
    retry(lambda: on_vm(cluster, "true"), 1000)
    assert_no_service_has_restarted(cluster)


def starve(cluster):
    def was_killed():
        status = cluster.kubectl.json("get", "pod", "hog")["status"]
        return status.get("reason") == "Evicted" or "OOMKilled" in str(status.get("containerStatuses"))

    cluster.kubectl.apply(pod("hog", pod_spec("exec dd if=/dev/zero of=/dev/null bs=1900M", nodeName="w1", restartPolicy="Never")))
    with sampled(lambda: cluster.kindling("node", "slots", "w1", timeout=50), 2) as responses:
        eventually(was_killed, 1000)
    assert None not in responses
    assert_no_service_has_restarted(cluster)

    import_image = ["exec", "-i", "on-vm", "--", "nsenter", "-t", 1, "-m", "ctr", "--namespace=k8s.io", "images", "import", "-"]
    run("sh", "-c", 'exec "$@" <"$0"', another_image(cluster), *cluster.kubectl.in_namespace("kube-system").command, *import_image)
    # The kubelet is stopped, because it would evict the pod and remove the image itself.
    fill = r"sleep 5; systemctl stop kubelet; fallocate -l \$(df --output=avail -B1 /var | tail -n 1) $log; cat /dev/zero >>$log"
    on_vm(cluster, f'log=$(echo /var/log/pods/kube-system_on-vm_*/*)/0.log.20200101-000000; systemd-run sh -c "{fill}"')
    eventually(lambda: "/var: the file system is full: 0 MiB" in cluster.kindling("node", "status", "w1", exit=FAILURE).output, 600)
    output = follow(cluster, "maintenance", "Free disk space")
    assert_matches(output, "logs of the pod kube-system/on-vm", "would remove /var/log/pods/", r"/var has \d{3,} MiB free")
    assert re.findall(r"removed the image (\S+)", output) == ["kindling.test/private:1"]
    cluster.kindling("node", "restart", "kubelet", "w1")
    eventually(lambda: cluster.kindling("node", "status", "w1"), 1000)
    retry(lambda: on_vm(cluster, "true"), 1000)


@pytest.mark.topology("small", disk=True)
def test_disks_grow_and_are_trimmed_cpus_are_added_and_a_starved_node_is_repaired(unstarted):
    change_hardware(unstarted, boot_with_thin_disks(unstarted))
    starve(unstarted)

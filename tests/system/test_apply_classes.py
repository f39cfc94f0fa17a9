"""On the reference topology, each class of change is rolled out separately."""

import pytest
import scenarios
from changes import api_clients, apply, assert_api_servers_serve, assert_flag, boot_ids, kubelet_configuration
from checks import in_web_pod
from commands import eventually

pytestmark = [pytest.mark.topology("lecture"), pytest.mark.timeout(3600)]


def test_each_class_is_rolled_out_while_clients_write_and_only_the_last_reboots(cluster):
    worker, boots = cluster.workers[0], boot_ids(cluster)
    with api_clients(cluster, max_lost=3):
        settings = {"cert_sans": ["reload.example.org"], "network.dns": ["10.0.0.53"], "network.timezone": "Asia/Shanghai"}
        settings |= {"nodes.master2.labels": {"topology.kubernetes.io/zone": "b"}, "nodes.master2.taints": ["dedicated=api:NoSchedule"]}
        apply(cluster, settings, "^master2: reload$", "reload +network.dns", "reload +taints")
        assert_api_servers_serve(cluster, "reload.example.org")
        assert "nameserver 10.0.0.53" in worker.run("cat", "/run/systemd/resolve/resolv.conf").stdout.splitlines()
        assert worker.run("date", "+%z").stdout.strip() == "+0800"
        assert [taint["key"] for taint in cluster.kubectl.json("get", "node", "master2")["spec"]["taints"]] == ["dedicated"]

        apply(cluster, {"api_server_args.max-requests-inflight": "600"}, "restart +api_server_args.max-requests-inflight")
        assert_flag(cluster, "kube-apiserver", "--max-requests-inflight=600")

        kubelet = {"maxPods": 66, "cpuManagerPolicy": "static", "kubeReserved": {"cpu": "500m"}}
        apply(cluster, {f"nodes.{worker.name}.kubelet": kubelet}, f"^{worker.name}: drain")
        assert kubelet_configuration(worker).items() >= kubelet.items()
        assert boot_ids(cluster) == boots

        apply(cluster, {"network.mtu": 1400}, "master1, master2, master3.*: reboot$", r"network.mtu: \(not set\) -> 1400")
        scenarios.check_bootstrap(cluster)
        eventually(lambda: in_web_pod(worker, "cat /sys/class/net/eth0/mtu").strip() == "1350", 30)


def test_services_are_reconfigured_and_nginx_replaces_haproxy(cluster):
    scenarios.change_services(cluster, {"endpoint.proxy": "nginx"})
    cluster.vip_candidates[0].run("sh", "-c", "pidof nginx && ! pidof haproxy")

"""A hardened cluster with three control plane nodes, whose seeds are combined with a site's user-data."""

import gzip

import pytest
import scenarios
from changes import apply, assert_flag
from commands import ROOT, eventually, need_packages, run

NODE_API_FILE = "/etc/kindling/node-api.toml"


def boot_with_user_data(cluster):
    """Three seeds become gzipped MIME parts: alone, after the site's part, and before it."""
    need_packages("cloud-init:cloud-init")
    site = cluster.work / "site"
    site.write_text("#cloud-config\nwrite_files:\n- {path: /etc/site.conf, content: site}\n")
    seeds = [cluster.seeds / node.name / "user-data" for node in cluster.control_planes]
    for seed, parts in zip(seeds, [[seeds[0]], [site, seeds[1]], [seeds[2], site]], strict=True):
        mime = run("cloud-init", "devel", "make-mime", *(f"--attach={part}:cloud-config" for part in parts)).stdout
        seed.write_bytes(gzip.compress(mime.encode()))
        cluster.kindling("check", seed)
    cluster.up()


pytestmark = pytest.mark.topology("stacked", boot=boot_with_user_data)


def test_bootstrap_keeps_the_sites_files_and_leaves_no_secret_with_cloud_init(cluster):
    scenarios.check_bootstrap(cluster)
    for node in cluster.control_planes[1:]:
        assert node.run("cat", "/etc/site.conf").stdout == "site"
    for node in cluster.nodes:
        eventually(lambda node=node: node.run("systemctl", "is-active", "kindling-api.service"), 20)
        # The node API's key stays on the node. It shows that the search works.
        paths = [NODE_API_FILE, "/var/lib/cloud", "/run/cloud-init", "/var/log/cloud-init.log"]
        assert node.run("python3", "-", *paths, input=(ROOT / "tests/lib/find-secrets").read_text()).stdout.split() == [NODE_API_FILE]


def test_vip_fails_over(cluster):
    scenarios.fail_over(cluster)


def test_flag_reaches_each_api_server(cluster):
    apply(cluster, {"api_server_args.max-requests-inflight": "600"}, "restart +api_server_args.max-requests-inflight")
    assert_flag(cluster, "kube-apiserver", "--max-requests-inflight=600")


def test_interrupted_restore_is_repeated(cluster):
    scenarios.restore_with_interruptions(cluster)

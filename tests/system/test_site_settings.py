"""A site's identity provider, CA, proxy, host names, syslog server and DNS cache, each added with `kindling apply`."""

import json
import platform
import re
import sys
import time
import tomllib
from dataclasses import replace

import certificates
import manual
import pytest
from changes import apply, assert_no_difference, kubelet_configuration
from checks import assert_pod_network, in_web_pod
from commands import ROOT, assert_matches, eventually, need_packages, retry, run
from registry import GATEWAY, OUTSIDE, OUTSIDE_HOST, PROXY, another_image, push, serve_proxy, serve_registry
from secret_checks import PLAINTEXT, assert_stored_with, create_secret
from workstation import set_keys

ISSUER = f"https://{GATEWAY}:5556"
ISSUER_PROGRAM = [sys.executable, ROOT / "tests/lib/oidc_issuer.py"]
HOSTS = {"registry.site.test": GATEWAY, "logs.site.test": GATEWAY}
RSYSLOG = """
global(DefaultNetstreamDriverCAFile="{ca.crt}" DefaultNetstreamDriverCertFile="{server.crt}" DefaultNetstreamDriverKeyFile="{server.key}")
module(load="imudp")
module(load="imptcp")
module(load="imtcp" StreamDriver.Name="ossl" StreamDriver.Mode="1" StreamDriver.AuthMode="anon")
input(type="imudp" port="514")
input(type="imptcp" port="514")
input(type="imtcp" port="6514")
template(name="line" type="string" string="%inputname% %hostname% %app-name% %syslogseverity-text% %msg%\\n")
action(type="omfile" file="{received}" template="line")
"""

pytestmark = pytest.mark.topology("single")


def test_oidc_recipe_maps_a_signed_token_and_rejects_invalid_ones(cluster, tmp_path):
    server, signing, other = (certificates.create(tmp_path / name, f"IP:{GATEWAY}") for name in ("server", "signing", "other"))
    cluster.serve("issuer", *ISSUER_PROGRAM, "serve", ISSUER, tmp_path)
    eventually(lambda: cluster.curl("--fail", "--cacert", server.crt, f"{ISSUER}/keys"), 60)

    def with_token(key=signing.key, **claims):
        claims = {"iss": ISSUER, "aud": "kubernetes", "sub": "alice", "groups": ["developers"], "exp": int(time.time()) + 7200} | claims
        token = run(*ISSUER_PROGRAM, "sign", key, json.dumps(claims)).stdout.strip()
        # Without a kubeconfig, kubectl sends no client certificate.
        flags = (f"--token={token}", f"--certificate-authority={cluster.control_planes[0].path('/etc/kubernetes/pki/ca.crt')}")
        return replace(cluster.kubectl, kubeconfig="/dev/null", flags=flags)

    def is_rejected(kubectl):
        return "You must be logged in" in kubectl("get", "--raw=/api", exit=1).stderr

    assert is_rejected(alice := with_token())
    (recipe,) = manual.blocks("recipes", "OIDC", "toml")
    issuer = f"url: {ISSUER}", f"certificateAuthority: {json.dumps(server.crt.read_text())}"
    recipe = re.sub(r"( +)url: .*", lambda match: "\n".join(match[1] + line for line in issuer), recipe)
    cluster.kindling.set(tomllib.loads(recipe))
    manual.follow(cluster, "recipes", "OIDC")
    assert_no_difference(cluster)

    # An API server fetches the issuer's keys in the background.
    user = eventually(lambda: alice.json("auth", "whoami"), 60)["status"]["userInfo"]
    assert (user["username"], user["groups"]) == ("oidc:alice", ["oidc:developers", "system:authenticated"])
    eventually(lambda: alice("get", "pods", "--all-namespaces"), 10)
    assert alice("auth", "can-i", "list", "secrets", exit=1).stdout == "no\n"
    assert all(map(is_rejected, [with_token(other.key), with_token(aud="other"), with_token(exp=1)]))


class Site:
    """rsyslog, and a registry behind a proxy with a password. Both have a certificate of the site's CA."""

    def __init__(self, cluster):
        need_packages("rsyslogd:rsyslog", f"/usr/lib/{platform.machine()}-linux-gnu/rsyslog/lmnsd_ossl.so:rsyslog-openssl")
        self.cluster, self.received = cluster, cluster.work / "received.log"
        self.ca = certificates.create(cluster.work / "site")
        server = certificates.create(cluster.work / "server", f"DNS:*.site.test,IP:{OUTSIDE_HOST}", self.ca)
        self.received.touch()
        (cluster.work / "rsyslog.conf").write_text(RSYSLOG.format(ca=self.ca, server=server, received=self.received))
        self.start_rsyslog()
        serve_registry(cluster, ":5001", server)
        serve_proxy(cluster, "BasicAuth nodes proxy-canary")
        push(cluster, another_image(cluster), "tools:1")

    def start_rsyslog(self):
        self.rsyslog = self.cluster.serve("rsyslog", "rsyslogd", "-n", "-iNONE", "-f", self.cluster.work / "rsyslog.conf")

    def log(self, message):
        for node in self.cluster.nodes:
            node.run("logger", "-t", "canary", "-p", "user.err", message)

    def wait_for(self, module, message):
        lines = {f"{module} {node.name} canary err {message}" for node in self.cluster.nodes}
        eventually(lambda: lines <= set(self.received.read_text(errors="replace").splitlines()), 60)


def check_syslog_outage(cluster, site):
    """The entries from an outage of the server arrive afterwards, also those from before a reboot."""
    worker = cluster.workers[0]
    site.rsyslog.terminate()
    site.rsyslog.wait(60)
    site.log("during the outage")
    time.sleep(12)
    cluster.kindling("node", "status")
    worker.run("journalctl", "--sync")
    worker.power("off")
    worker.power("on")
    eventually(lambda: cluster.kindling("node", "status"), 240)
    site.start_rsyslog()
    site.wait_for("imptcp", "during the outage")


def test_ca_proxy_host_names_and_syslog_take_effect_and_are_removed(cluster):
    site, worker, kindling = Site(cluster), cluster.workers[0], cluster.kindling
    original = kindling.cluster_file.read_text()

    settings = {"network.extra_hosts": HOSTS, "network.syslog": "tcp://logs.site.test"}
    apply(cluster, settings, "network.extra_hosts.registry.site.test", "network.syslog")
    assert "unknown authority" in worker.run("crictl", "pull", "registry.site.test:5001/tools:1", exit=1).output
    site.log("first")
    site.wait_for("imptcp", "first")
    check_syslog_outage(cluster, site)
    # journalctl prints the fields in any order, so the truncation may remove the source and the priority.
    worker.run("logger", "--size", 100000, "-t", "canary", "-p", "user.err", input="long\x1b[0m" + "0" * 90000)
    retry(lambda: assert_matches(site.received.read_text(errors="replace"), f"^imptcp {worker.name} .* long#033"), 30)

    network = {"syslog": "tls://logs.site.test", "trusted_cas": site.ca.crt.read_text()}
    network |= {"https_proxy": f"http://{PROXY}", "no_proxy": [".site.test"], "proxy_username": "nodes"}
    kindling.set({f"network.{key}": value for key, value in network.items()})
    assert "the [proxy] table is missing" in kindling("apply", "--dry-run", exit=78).output
    set_keys(kindling.secrets_file, {"version": 4, "proxy.password": "proxy-canary"})
    apply(cluster, {}, "network.trusted_cas: changed", "network.proxy_password: changed", "restart containerd")
    for host in ("registry.site.test:5001", OUTSIDE):
        worker.run("crictl", "pull", f"{host}/tools:1")
    assert f'Established connection to host "{OUTSIDE_HOST}"' in (cluster.work / "proxy.log").read_text()
    site.log("has proxy-canary")
    site.wait_for("imtcp", "has ***")
    assert worker.run("stat", "--format=%a", "/etc/kindling/runtime-proxy.env").stdout == "600\n"

    kindling.cluster_file.write_text(original)
    set_keys(kindling.secrets_file, {"proxy": None})
    apply(cluster, {"network.syslog": f"udp://{GATEWAY}"}, "network.trusted_cas: changed")
    site.log("last")
    site.wait_for("imudp", "last")
    assert "site.test" not in worker.run("cat", "/etc/hosts").stdout
    assert "kindling.crt" not in worker.run("ls", "/etc/ssl/certs").stdout.split()
    apply(cluster, {"network.syslog": None}, "disable kindling-syslog")


def test_pods_use_the_address_in_cluster_dns(cluster):
    address, worker = "10.96.0.53", cluster.workers[0]
    expose = ["expose", "deployment", "coredns", "--name=dns-cache", f"--cluster-ip={address}", "--port=53", "--protocol=UDP"]
    cluster.kubectl("--namespace=kube-system", *expose)
    apply(cluster, {"kubelet.clusterDNS": [address]}, f"{worker.name}.*: drain", "kubelet.clusterDNS")
    cluster.kubectl("delete", "pods", "--selector=app=web")
    assert_pod_network(cluster)
    assert f"nameserver {address}" in in_web_pod(worker, "cat /etc/resolv.conf").splitlines()


@pytest.mark.consumes_cluster
def test_removal_of_the_hardened_profile_decrypts_the_secrets(cluster):
    create_secret(cluster.kubectl, "before", "canary-at-rest")
    apply(cluster, {"security": None}, "encryption.keys", "security.kubelet_certificates: true -> false")
    assert_stored_with(cluster, PLAINTEXT)
    assert not kubelet_configuration(cluster.workers[0]).get("serverTLSBootstrap")

"""A site's container registries and HTTP proxy, on the gateway."""

import hashlib
import io
import json
import os
import re
import secrets
import tarfile

import certificates
from cluster import RUNTIME
from commands import eventually, need_packages, run
from workloads import pod, pod_spec
from workstation import set_keys

GATEWAY = "10.0.0.2"
# It has a CA of its own, and needs a login.
PRIVATE = f"{GATEWAY}:5000"
# It has the same images without a login, under a certificate that nobody can verify.
INSECURE = f"{GATEWAY}:5001"
# The same server, as if on the internet. The nodes reach it only through the proxy.
OUTSIDE_HOST = "192.0.2.7"
OUTSIDE = f"{OUTSIDE_HOST}:5001"
PROXY = f"{GATEWAY}:3128"
# Docker has mirrors only for docker.io. The image has no container images for CRI-O.
MIRRORED = {"containerd": ["private.test"], "docker": [], "crio": ["private.test", "registry.k8s.io", "ghcr.io", "kindling.test"]}[RUNTIME]


def serve_registry(cluster, address, certificate, **configuration):
    need_packages("docker-registry:docker-registry", "skopeo:skopeo")
    name = f"registry-{address.rpartition(':')[2]}"
    configuration |= {
        "version": "0.1",
        "storage": {"filesystem": {"rootdirectory": cluster.work / "registry-data"}},
        "http": {"addr": address, "tls": {"certificate": certificate.crt, "key": certificate.key}},
    }
    (cluster.work / f"{name}.yml").write_text(json.dumps(configuration, default=str))
    cluster.serve(name, "docker-registry", "serve", cluster.work / f"{name}.yml")


def serve_proxy(cluster, *lines):
    need_packages("tinyproxy:tinyproxy-bin")
    run(*cluster.gateway, "ip", "address", "replace", f"{OUTSIDE_HOST}/32", "dev", "lo")
    (cluster.work / "proxy.conf").write_text("\n".join([f"Listen {GATEWAY}", "Port 3128", "LogLevel Connect", *lines, ""]))
    cluster.serve("proxy", "tinyproxy", "-d", "-c", cluster.work / "proxy.conf")


def push(cluster, archive, name):
    # Without the caller's proxy settings.
    command = ["skopeo", "copy", "--quiet", "--dest-tls-verify=false", f"docker-archive:{archive}", f"docker://{INSECURE}/{name}"]
    eventually(lambda: run(*cluster.gateway, *command, env={"PATH": os.environ["PATH"]}), 30)


def another_image(cluster):
    """Returns the archive of an image with the same program as the tests' image.

    From 1.35, a kubelet that has pulled an image wants a login also from pods that use it under another name. The tests' other pods,
    which pull nothing, would then not start again.
    """
    path = cluster.work / "another-image.tar"
    with tarfile.open(cluster.image.archives / "tools-1.tar") as old, tarfile.open(path, "w") as new:
        (image,) = json.load(old.extractfile("manifest.json"))
        config = json.load(old.extractfile(image["Config"]))
        config.setdefault("config", {}).setdefault("Labels", {})["kindling.test"] = "private"
        text = json.dumps(config).encode()
        image |= {"Config": f"{hashlib.sha256(text).hexdigest()}.json", "RepoTags": ["kindling.test/private:1"]}
        files = {image["Config"]: text, "manifest.json": json.dumps([image]).encode()}
        for name, content in (files | {layer: old.extractfile(layer).read() for layer in image["Layers"]}).items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            new.addfile(entry, io.BytesIO(content))
    return path


def boot_with_registry(cluster):
    """Boots a cluster that uses the private registry, also as a mirror, and a proxy that refuses all but one host."""
    certificate = certificates.create(cluster.work / "registry", f"IP:{GATEWAY}")
    # These characters have a meaning in a shell, in TOML and in URLs.
    password = f"$p'a\"s:s@{secrets.token_hex(4)}"
    registries = [{"host": host, "mirrors": [f"https://{PRIVATE}"]} for host in MIRRORED]
    registries += [{"host": host, "insecure": True} for host in (INSECURE, OUTSIDE)]
    registries += [{"host": PRIVATE, "username": "puller", "ca": certificate.crt.read_text()}]
    cluster.kindling.set({"registries": cluster.file.get("registries", []) + registries, "network.https_proxy": f"http://{PROXY}"})
    set_keys(cluster.kindling.secrets_file, {"registries": {PRIVATE: {"password": password}}})
    cluster.kindling("render")
    cluster.up("--prepare")

    # The registry reads only bcrypt.
    digest = run("perl", "-e", r'print crypt(<STDIN>, "\$2b\$05\$kindlingkindlingkindlin")', input=password).stdout
    (cluster.work / "users").write_text(f"puller:{digest}\n")
    serve_registry(cluster, PRIVATE, certificate, auth={"htpasswd": {"realm": "kindling", "path": cluster.work / "users"}})
    serve_registry(cluster, ":5001", certificates.create(cluster.work / "elsewhere"))
    (cluster.work / "allowed").write_text(f"^{re.escape(OUTSIDE_HOST)}$\n")
    serve_proxy(cluster, "ConnectPort 5001", f'Filter "{cluster.work}/allowed"', "FilterDefaultDeny Yes")
    push(cluster, another_image(cluster), "private/tools:1")
    for archive in cluster.image.archives.glob("*.tar") if RUNTIME == "crio" else []:
        with tarfile.open(archive) as files:
            push(cluster, archive, json.load(files.extractfile("manifest.json"))[0]["RepoTags"][0].partition("/")[2])
    cluster.up()


def assert_images_are_pulled(cluster):
    anonymous = cluster.curl("--cacert", cluster.work / "registry.crt", "--include", f"https://{PRIVATE}/v2/").stdout
    assert anonymous.split()[1] == "401"
    for number, host in enumerate([PRIVATE, INSECURE, OUTSIDE, *MIRRORED[:1]]):
        container = {"image": f"{host}/private/tools:1", "imagePullPolicy": "Always"}
        cluster.kubectl.apply(pod(f"pull-{number}", pod_spec("true", container, restartPolicy="Never")))
        cluster.kubectl("wait", f"pod/pull-{number}", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=120s")
        cluster.kubectl("delete", f"pod/pull-{number}")
    assert set(re.findall(r"Request.*: [A-Z]+ (\S+) HTTP", (cluster.work / "proxy.log").read_text())) == {OUTSIDE}

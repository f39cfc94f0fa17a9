"""An S3 server on the gateway, behind TLS with a CA of its own."""

import secrets

import certificates
from commands import ROOT, need_packages, script_output
from workstation import set_keys

ADDRESS = "10.0.0.2"
NAME = "etcd-snapshots"
# The server itself has no TLS.
HAPROXY = """
defaults
    mode tcp
    timeout connect 5s
    timeout client 60s
    timeout server 60s
listen bucket
    bind {address}:9000 ssl crt {pem}
    server inside 127.0.0.1:9001
"""


def contents(cluster):
    return cluster.work / "s3" / NAME


def prepare_with_bucket(cluster):
    need_packages("haproxy:haproxy")
    program = ROOT / script_output("tests/lib/s3-server")
    ca, secret = certificates.create(cluster.work / "bucket-ca"), secrets.token_hex(20)
    server = certificates.create(cluster.work / "bucket", f"IP:{ADDRESS}", ca)
    s3 = {"endpoint": f"https://{ADDRESS}:9000", "bucket": NAME, "access_key": "writer", "ca": ca.crt.read_text()}
    cluster.kindling.set({"snapshots.s3": s3})
    set_keys(cluster.kindling.secrets_file, {"s3.secret_key": secret})
    cluster.kindling("render")
    cluster.up("--prepare")

    pem, configuration = cluster.work / "bucket.pem", cluster.work / "haproxy.cfg"
    pem.write_text(server.crt.read_text() + server.key.read_text())
    configuration.write_text(HAPROXY.format(address=ADDRESS, pem=pem))
    contents(cluster).mkdir(parents=True)
    keys = ["--access-key", "writer", "--secret-key", secret]
    cluster.serve("s3", program, "--host", "127.0.0.1", "--port", 9001, *keys, contents(cluster).parent)
    cluster.serve("haproxy", "haproxy", "-f", configuration)


def boot_with_bucket(cluster):
    prepare_with_bucket(cluster)
    cluster.up()

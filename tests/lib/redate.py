"""Moves the dates in a cluster's files, as if they had been written at another time.

    redate.py leaves|cas SECONDS SECRETS PATH...

Each certificate of that kind that a CA in the secrets file SECRETS has signed is signed again, with both dates moved by SECONDS.
`leaves` also moves the creation time of the bootstrap token. PATH is a file or a directory.
"""

import base64
import re
import sys
import tomllib
from datetime import datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----\n", re.DOTALL)
IN_KUBECONFIG = re.compile(rb"(?<=-data: )[A-Za-z0-9+/=]+")
TOKEN_TIME = re.compile(rb"(?m)(?<=^made = )\S+")


def read_keys(secrets):
    pki = tomllib.loads(Path(secrets).read_text())["pki"]
    return {
        x509.load_pem_x509_certificate(pki[name].encode()).subject: serialization.load_pem_private_key(pki[f"{name}_key"].encode(), None)
        for name in ["ca", "front_proxy_ca", "etcd_ca"]
    }


def moved(pem, keys, of_cas, shift):
    old = x509.load_pem_x509_certificate(pem)
    if old.issuer not in keys or (old.subject == old.issuer) != of_cas:
        return pem
    dates = (old.not_valid_before + shift, old.not_valid_after + shift)
    builder = x509.CertificateBuilder(old.issuer, old.subject, old.public_key(), old.serial_number, *dates, list(old.extensions))
    return builder.sign(keys[old.issuer], hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


def main(kind, seconds, secrets, *paths):
    keys, shift = read_keys(secrets), timedelta(seconds=int(seconds))

    def in_pem(text):
        return CERTIFICATE.sub(lambda found: moved(found[0], keys, kind == "cas", shift), text)

    def token_time(found):
        return f"{datetime.fromisoformat(found[0].decode()) + shift:%Y-%m-%dT%H:%M:%SZ}".encode()

    for path in map(Path, paths):
        for file in [it for it in [path, *path.rglob("*")] if it.is_file() and not it.is_symlink()]:
            old = file.read_bytes()
            new = IN_KUBECONFIG.sub(lambda found: base64.b64encode(in_pem(base64.b64decode(found[0]))), in_pem(old))
            new = TOKEN_TIME.sub(token_time, new) if kind == "leaves" else new
            if new != old:
                file.write_bytes(new)


main(*sys.argv[1:])

"""Creates the certificates of a site's servers and CAs with openssl."""

from dataclasses import dataclass
from pathlib import Path

from commands import run


@dataclass(frozen=True)
class Certificate:
    crt: Path
    key: Path


def create(path, names="", issuer=None, subject=None, extensions=(), key=("rsa:2048",), days=2):
    """Writes PATH.crt and PATH.key. Without an issuer, the certificate signs itself. `names` are its subjectAltName."""
    path.parent.mkdir(parents=True, exist_ok=True)
    certificate = Certificate(path.with_suffix(".crt"), path.with_suffix(".key"))
    options = ["-subj", subject or f"/CN={path.name}", "-days", days, "-keyout", certificate.key, "-out", certificate.crt]
    options += ["-CA", issuer.crt, "-CAkey", issuer.key] if issuer else []
    extensions = list(extensions or (["basicConstraints=critical,CA:false"] if issuer else []))
    extensions += [f"subjectAltName={names}"] if names else []
    run("openssl", "req", "-x509", "-nodes", "-newkey", *key, *options, *(word for it in extensions for word in ("-addext", it)))
    return certificate

"""A minimal OpenID Connect issuer: discovery, a key set, and RS256 tokens. It has no login flow.

    oidc_issuer.py serve URL DIRECTORY   serves HTTPS with DIRECTORY/server.{crt,key}, and publishes DIRECTORY/signing.key's public key
    oidc_issuer.py sign KEY CLAIMS       prints a token with the JSON CLAIMS
"""

import base64
import json
import ssl
import subprocess
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import urlsplit

KEY_HEADER = {"alg": "RS256", "kid": "test"}
# OpenSSL's default.
RSA_EXPONENT = 65537


def encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def openssl(*arguments: str | Path, stdin: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *arguments], input=stdin, check=True, stdout=subprocess.PIPE, timeout=30).stdout


def sign(key: Path, claims: str) -> str:
    payload = f"{encode(json.dumps(KEY_HEADER).encode())}.{encode(claims.encode())}"
    return f"{payload}.{encode(openssl('dgst', '-sha256', '-sign', key, stdin=payload.encode()))}"


def public_key(key: Path) -> dict[str, str]:
    modulus = bytes.fromhex(openssl("rsa", "-in", key, "-noout", "-modulus").decode().partition("=")[2])
    return {**KEY_HEADER, "kty": "RSA", "use": "sig", "n": encode(modulus), "e": encode(RSA_EXPONENT.to_bytes(3))}


def serve(url: str, directory: Path) -> None:
    documents = {
        "/.well-known/openid-configuration": {"issuer": url, "jwks_uri": f"{url}/keys"},
        "/keys": {"keys": [public_key(directory / "signing.key")]},
    }

    class Handler(BaseHTTPRequestHandler):
        timeout = 30

        def do_GET(self) -> None:
            if self.path not in documents:
                self.send_error(404)
                return
            body = json.dumps(documents[self.path]).encode()
            self.send_response(200)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    host, port = urlsplit(url).netloc.split(":")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(directory / "server.crt", directory / "server.key")
    server = ThreadingHTTPServer((host, int(port)), Handler)
    # With the handshake in the connection's thread, a client that stalls does not block the others.
    server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    server.serve_forever()


def main() -> None:
    match sys.argv[1:]:
        case ["serve", url, directory]:
            serve(url, Path(directory))
        case ["sign", key, claims]:
            print(sign(Path(key), claims))
        case _:
            raise SystemExit(__doc__)


if __name__ == "__main__":
    main()

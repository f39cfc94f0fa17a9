"""Checks one running node against the CIS Kubernetes Benchmark 1.12. Runs on the node, and changes nothing.

    cis.py control-plane|worker KUBELET_CONFIGURATION

KUBELET_CONFIGURATION is the JSON of the kubelet's /configz. Prints `PASS NUMBER` or `FAIL NUMBER REASON` for each item, and exits
with 1 if an item failed. The numbers are those of kube-bench's cis-1.12. Unlike in kube-bench, a missing process is an error, and
both kubelet.service and kubeadm's drop-in count as the kubelet's service file.
"""

import json
import stat
import subprocess
import sys
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped]

# An item passes if it has no problems.
Problems = list[str]
Items = dict[str, Problems]

KUBERNETES = Path("/etc/kubernetes")
KUBELET_CIPHERS = {
    f"TLS_ECDHE_{key}_WITH_{cipher}"
    for key in ("ECDSA", "RSA")
    for cipher in ("AES_128_GCM_SHA256", "AES_256_GCM_SHA384", "CHACHA20_POLY1305")
}
API_SERVER_CIPHERS = {
    *KUBELET_CIPHERS,
    *(f"TLS_ECDHE_{key}_WITH_CHACHA20_POLY1305_SHA256" for key in ("ECDSA", "RSA")),
    *("TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"),
}


def output_words(*command: str) -> list[str]:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=30).stdout.split()


def expect(subject: str, value: Any, accept: Callable[[Any], object]) -> Problems:
    return [] if accept(value) else [f"{subject} is {'not set' if value is None else value}"]


class Process:
    """The flags of a running component, which kubeadm writes as --NAME=VALUE."""

    def __init__(self, name: str) -> None:
        # A child that has not called exec yet has the same name and flags.
        pid = min(output_words("pidof", name), key=int)
        arguments = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
        parts = (argument[2:].partition("=") for argument in arguments if argument.startswith("--"))
        self.name, self.root = name, Path(f"/proc/{pid}/root")
        self.flags = {flag: value if separator else "true" for flag, separator, value in parts}

    def check(self, flag: str, accept: Callable[[Any], object]) -> Problems:
        return expect(f"{self.name} --{flag}", self.flags.get(flag), accept)

    def sets(self, *flags: str) -> Problems:
        return [problem for flag in flags for problem in self.check(flag, bool)]

    def one_of(self, flag: str, *values: str | None) -> Problems:
        """The value None accepts a flag that is not set."""
        return self.check(flag, lambda value: value in values)

    def at_least(self, flag: str, minimum: int) -> Problems:
        return self.check(flag, lambda value: value and int(value) >= minimum)

    def includes(self, flag: str, element: str) -> Problems:
        return self.check(flag, lambda value: element in (value or "").split(","))

    def excludes(self, flag: str, element: str) -> Problems:
        return self.check(flag, lambda value: element not in (value or "").split(","))

    def read_yaml(self, flag: str) -> Any:
        """Reads the file that a flag specifies, inside the component's container."""
        return yaml.safe_load((self.root / self.flags[flag].lstrip("/")).read_text())


def check_files(paths: Iterable[Path], check: Callable[[Path], Problems]) -> Problems:
    results = [check(path) if path.exists() else [f"{path} is missing"] for path in paths]
    return [problem for problems in results for problem in problems] if results else ["no file was found"]


def mode_within(allowed: int, *paths: Path) -> Problems:
    def check(path: Path) -> Problems:
        mode = stat.S_IMODE(path.stat().st_mode)
        return [f"{path} has mode {mode:04o}"] if mode & ~allowed else []

    return check_files(paths, check)


def owned_by(name: str, *paths: Path) -> Problems:
    def check(path: Path) -> Problems:
        [owner] = output_words("stat", "--dereference", "--format=%U:%G", str(path))
        return [] if owner == f"{name}:{name}" else [f"{path} belongs to {owner}"]

    return check_files(paths, check)


def root_only(mode_item: str, owner_item: str, *paths: Path) -> Items:
    return {mode_item: mode_within(0o600, *paths), owner_item: owned_by("root", *paths)}


def control_plane_files() -> Items:
    manifests, pki = KUBERNETES / "manifests", KUBERNETES / "pki"
    data = Path(Process("etcd").flags["data-dir"])
    return {
        **root_only("1.1.1", "1.1.2", manifests / "kube-apiserver.yaml"),
        **root_only("1.1.3", "1.1.4", manifests / "kube-controller-manager.yaml"),
        **root_only("1.1.5", "1.1.6", manifests / "kube-scheduler.yaml"),
        **root_only("1.1.7", "1.1.8", manifests / "etcd.yaml"),
        "1.1.11": mode_within(0o700, data),
        "1.1.12": owned_by("etcd", data),
        # Only the node that ran `kubeadm init` has super-admin.conf.
        **root_only("1.1.13", "1.1.14", KUBERNETES / "admin.conf", *KUBERNETES.glob("super-admin.conf")),
        **root_only("1.1.15", "1.1.16", KUBERNETES / "scheduler.conf"),
        **root_only("1.1.17", "1.1.18", KUBERNETES / "controller-manager.conf"),
        "1.1.19": owned_by("root", pki, *pki.rglob("*")),
        "1.1.20": mode_within(0o644, *pki.rglob("*.crt")),
        "1.1.21": mode_within(0o600, *pki.rglob("*.key")),
    }


def encrypts_secrets(server: Process) -> Problems:
    """The first provider of the first matching entry encrypts new Secrets."""
    entries = server.read_yaml("encryption-provider-config")["resources"]
    providers = (name for entry in entries if {"secrets", "*.", "*.*"} & set(entry["resources"]) for name in entry["providers"][0])
    return expect("the first provider for Secrets", next(providers, None), lambda name: name in ("aescbc", "kms", "secretbox"))


def api_server() -> Items:
    server = Process("kube-apiserver")
    return {
        "1.2.2": server.one_of("token-auth-file", None),
        "1.2.4": server.sets("kubelet-client-certificate", "kubelet-client-key"),
        "1.2.5": server.sets("kubelet-certificate-authority"),
        "1.2.6": server.sets("authorization-mode") + server.excludes("authorization-mode", "AlwaysAllow"),
        "1.2.7": server.includes("authorization-mode", "Node"),
        "1.2.8": server.includes("authorization-mode", "RBAC"),
        "1.2.10": server.excludes("enable-admission-plugins", "AlwaysAdmit"),
        "1.2.12": server.excludes("disable-admission-plugins", "ServiceAccount"),
        "1.2.13": server.excludes("disable-admission-plugins", "NamespaceLifecycle"),
        "1.2.14": server.includes("enable-admission-plugins", "NodeRestriction"),
        "1.2.15": server.one_of("profiling", "false"),
        "1.2.16": server.sets("audit-log-path"),
        "1.2.17": server.at_least("audit-log-maxage", 30),
        "1.2.18": server.at_least("audit-log-maxbackup", 10),
        "1.2.19": server.at_least("audit-log-maxsize", 100),
        "1.2.21": server.one_of("service-account-lookup", "true", None),
        "1.2.22": server.sets("service-account-key-file"),
        "1.2.23": server.sets("etcd-certfile", "etcd-keyfile"),
        "1.2.24": server.sets("tls-cert-file", "tls-private-key-file"),
        "1.2.25": server.sets("client-ca-file"),
        "1.2.26": server.sets("etcd-cafile"),
        "1.2.27": server.sets("encryption-provider-config"),
        "1.2.28": server.sets("encryption-provider-config") or encrypts_secrets(server),
        "1.2.29": server.check("tls-cipher-suites", lambda names: names and set(names.split(",")) <= API_SERVER_CIPHERS),
        "1.2.30": server.one_of("service-account-extend-token-expiration", "false"),
        "3.2.1": server.sets("audit-policy-file"),
    }


def controller_manager() -> Items:
    manager = Process("kube-controller-manager")
    return {
        "1.3.2": manager.one_of("profiling", "false"),
        "1.3.3": manager.one_of("use-service-account-credentials", "true"),
        "1.3.4": manager.sets("service-account-private-key-file"),
        "1.3.5": manager.sets("root-ca-file"),
        "1.3.6": manager.excludes("feature-gates", "RotateKubeletServerCertificate=false"),
        "1.3.7": manager.one_of("bind-address", "127.0.0.1"),
    }


def scheduler() -> Items:
    process = Process("kube-scheduler")
    return {"1.4.1": process.one_of("profiling", "false"), "1.4.2": process.one_of("bind-address", "127.0.0.1")}


def etcd() -> Items:
    member = Process("etcd")
    cluster_ca = (KUBERNETES / "pki/ca.crt").read_text().strip()
    return {
        "2.1": member.sets("cert-file", "key-file"),
        "2.2": member.one_of("client-cert-auth", "true"),
        "2.3": member.one_of("auto-tls", "false", None),
        "2.4": member.sets("peer-cert-file", "peer-key-file"),
        "2.5": member.one_of("peer-client-cert-auth", "true"),
        "2.6": member.one_of("peer-auto-tls", "false", None),
        "2.7": member.check("trusted-ca-file", lambda path: path and cluster_ca not in Path(path).read_text()),
    }


def kubelet_files() -> Items:
    flags = Process("kubelet").flags
    units = output_words("systemctl", "show", "--value", "--property=FragmentPath,DropInPaths", "kubelet.service")
    return {
        **root_only("4.1.1", "4.1.2", *(Path(unit) for unit in units if unit.endswith(("/kubelet.service", "/10-kubeadm.conf")))),
        **root_only("4.1.5", "4.1.6", Path(flags["kubeconfig"])),
        "4.1.7": mode_within(0o644, KUBERNETES / "pki/ca.crt"),
        "4.1.8": owned_by("root", KUBERNETES / "pki/ca.crt"),
        **root_only("4.1.9", "4.1.10", Path(flags["config"])),
    }


def kubelet(configuration: dict[str, Any]) -> Items:
    def check(path: str, accept: Callable[[Any], object]) -> Problems:
        value: Any = configuration
        for key in path.split("."):
            value = (value or {}).get(key)
        return expect(f"the kubelet's {path}", value, accept)

    return {
        "4.2.1": check("authentication.anonymous.enabled", lambda enabled: enabled is False),
        "4.2.2": check("authorization.mode", lambda mode: mode == "Webhook"),
        "4.2.3": check("authentication.x509.clientCAFile", bool),
        "4.2.4": check("readOnlyPort", lambda port: not port),
        "4.2.6": check("makeIPTablesUtilChains", bool),
        "4.2.10": check("rotateCertificates", bool),
        # The feature gate has no effect unless the kubelet requests its certificate.
        "4.2.11": check("featureGates.RotateKubeletServerCertificate", lambda on: on is not False) + check("serverTLSBootstrap", bool),
        "4.2.12": check("tlsCipherSuites", lambda names: names and set(names) <= KUBELET_CIPHERS),
        "4.2.13": check("podPidsLimit", lambda limit: limit and limit > 0),
        "4.2.14": check("seccompDefault", bool),
    }


def kube_proxy() -> Items:
    address = Process("kube-proxy").read_yaml("config").get("metricsBindAddress") or "127.0.0.1"
    return {"4.3.1": expect("kube-proxy's metricsBindAddress", address, lambda value: value.partition(":")[0] == "127.0.0.1")}


def main() -> int:
    if len(sys.argv) != 3 or sys.argv[1] not in ("control-plane", "worker"):
        raise SystemExit(__doc__)
    items: Items = {}
    if sys.argv[1] == "control-plane":
        items = control_plane_files() | api_server() | controller_manager() | scheduler() | etcd()
    items |= kubelet_files() | kubelet(json.loads(sys.argv[2])["kubeletconfig"]) | kube_proxy()
    for number, problems in items.items():
        print(f"FAIL {number} {'; '.join(problems)}" if problems else f"PASS {number}")
    return int(any(items.values()))


if __name__ == "__main__":
    sys.exit(main())

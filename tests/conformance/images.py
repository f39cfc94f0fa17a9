"""Builds substitutes for upstream's e2e-test-images. README.md lists the differences.

    images.py ROOTS BINARIES SOURCES OUT <NAMES

ROOTS has the unpacked packages, in shell/ and tools/. BINARIES has the compiled programs. SOURCES is test/images in the
Kubernetes source. OUT becomes an OCI image layout with one image for each full image name on stdin.
"""

import subprocess
import sys
from pathlib import Path

from oci import Directory, File, Files, Layer, Layout, Symlink

PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
MERGED_INTO_USR = ("bin", "sbin", "lib", "lib64")
UNUSED = ("usr/share/doc/", "usr/share/info/", "usr/share/locale/", "usr/share/man/")
PASSWD = b"root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/false\n"
GROUP = b"root:x:0:\nnogroup:x:65534:\n"
NGINX_CONF = b"""daemon off;
user nobody nogroup;
pid /run/nginx.pid;
error_log stderr;
events {}
http {
    access_log /dev/stdout;
    server {
        listen 80;
        root /usr/share/nginx/html;
    }
}
"""
# /bin/sh of the busybox image. One test compares an error message of busybox's shell. Four others need environment variables
# with a dash in their name, which upstream's build of that shell passes on and Debian's drops.
BUSYBOX_SH = b"""#!/bin/bash
shell=/bin/busybox
while IFS= read -r -d '' variable; do
    [[ ${variable%%=*} != *[^A-Za-z0-9_]* ]] || shell=/bin/bash
done </proc/self/environ
exec -a "$0" "$shell" "$@"
"""
# The image volume test mounts the kitten image and expects the name of upstream's base image in this file.
KITTEN_OS_RELEASE = b'NAME="Substitute for an image based on Alpine Linux"\n'


def root_file_system(unpacked: Path) -> Files:
    """Turns unpacked packages into a root file system, with busybox for every command that they lack."""
    files: Files = {}
    for source in sorted(unpacked.rglob("*")):
        path = str(source.relative_to(unpacked))
        if path in MERGED_INTO_USR or path.startswith(UNUSED):
            continue
        if path.split("/")[0] in MERGED_INTO_USR:
            path = f"usr/{path}"
        if source.is_symlink():
            # A link between /bin and /usr/bin must not replace its own target.
            files.setdefault(path, Symlink(str(source.readlink())))
        elif source.is_dir():
            files[path] = Directory()
        else:
            files[path] = File(source.read_bytes(), source.stat().st_mode & 0o755)
    files |= {name: Symlink(f"usr/{name}") for name in MERGED_INTO_USR}
    # Debian's busybox shell prefers its own applets to the commands on PATH, and the Service tests need OpenBSD's nc.
    files["usr/bin/sh"] = Symlink("bash")
    if "usr/bin/nc.openbsd" in files:
        files["usr/bin/nc"] = Symlink("nc.openbsd")
    busybox = next(path for path in (unpacked / "usr/bin/busybox", unpacked / "bin/busybox") if path.exists())
    for applet in subprocess.run([busybox, "--list"], check=True, stdout=subprocess.PIPE, text=True).stdout.split():
        if f"usr/sbin/{applet}" not in files:
            files.setdefault(f"usr/bin/{applet}", Symlink("busybox"))
    files |= {
        "tmp": Directory(0o1777),
        "var/run": Symlink("../run"),
        "run": Directory(),
        "etc/passwd": File(PASSWD),
        "etc/group": File(GROUP),
        "etc/nsswitch.conf": File(b"hosts: files dns\n"),
    }
    return files


def recipes(layout: Layout, roots: Path, binaries: Path, sources: Path) -> dict[str, tuple[list[Layer], dict[str, object]]]:
    """Returns the layers and the configuration of each image, by the last component of its name."""

    def binary(name: str, mode: int = 0o755) -> File:
        return File((binaries / name).read_bytes(), mode)

    def web_page(name: str) -> Files:
        return {file: File((sources / name / "html" / file).read_bytes()) for file in ("data.json", f"{name}.jpg")}

    shell = layout.add_layer(root_file_system(roots / "shell") | {"usr/bin/sh": File(BUSYBOX_SH, 0o755)})
    tools = layout.add_layer(root_file_system(roots / "tools"))
    agnhost = layout.add_layer(
        {
            "agnhost": binary("agnhost"),
            "agnhost-2": Symlink("agnhost"),
            "uploads": Directory(),
            "localhost.crt": File((sources / "agnhost/porter/localhost.crt").read_bytes()),
            "localhost.key": File((sources / "agnhost/porter/localhost.key").read_bytes()),
            "etc/passwd": File(PASSWD + b"user-defined-in-image:x:1000:1000::/:/bin/sh\n"),
            "etc/group": File(GROUP + b"user-defined-in-image:x:1000:\ngroup-defined-in-image:x:50000:user-defined-in-image\n"),
        }
    )
    kitten = layout.add_layer(web_page("kitten") | {"etc/os-release": File(KITTEN_OS_RELEASE)})
    nautilus = layout.add_layer(web_page("nautilus"))
    nginx = layout.add_layer({"etc/nginx/nginx.conf": File(NGINX_CONF)})
    nonewprivs = layout.add_layer({"usr/local/bin/nnp": binary("nonewprivs", 0o6755)})
    apiserver = layout.add_layer({"sample-apiserver": binary("sample-apiserver")})
    web_server: dict[str, object] = {"Entrypoint": ["/agnhost"], "Cmd": ["test-webserver"]}
    return {
        "agnhost": ([tools, agnhost], {"Entrypoint": ["/agnhost"], "Cmd": ["pause"]}),
        "busybox": ([shell], {"Cmd": ["sh"]}),
        "glibc-dns-testing": ([tools], {"Cmd": ["bash"]}),
        "kitten": ([tools, agnhost, kitten], web_server),
        "nautilus": ([tools, agnhost, nautilus], web_server),
        "nginx": ([tools, nginx], {"Cmd": ["nginx"], "StopSignal": "SIGQUIT"}),
        "nonewprivs": ([shell, nonewprivs], {"Cmd": ["nnp"]}),
        "nonroot": ([shell], {"Cmd": ["sh"], "User": "1234"}),
        "sample-apiserver": ([shell, apiserver], {"Entrypoint": ["/sample-apiserver"]}),
    }


def main() -> None:
    """Builds the images that stdin lists."""
    roots, binaries, sources, out = map(Path, sys.argv[1:])
    layout = Layout(out)
    known = recipes(layout, roots, binaries, sources)
    for name in sys.stdin.read().split():
        layers, config = known[name.rsplit("/", 1)[1].split(":")[0]]
        # The label gives each tag its own image ID, which the tests that update an image compare.
        layout.add_image(name, layers, {"Env": [f"PATH={PATH}"], "Labels": {"kindling.test/substitute-for": name}, **config})


if __name__ == "__main__":
    main()

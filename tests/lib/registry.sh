# shellcheck shell=bash
# shellcheck disable=SC2034,SC2154  # set and read by the reader and by cluster.sh
# A registry of an operator's own on the machines' network: TLS by a CA of its own, and nothing without a login. A script that
# sources this has sourced cluster.sh, and has `on_the_bridge`.

registry=10.0.0.2:5000
# Another one, as if on the internet: the machines may reach it through an HTTP proxy alone, which refuses everything else.
outside=192.0.2.7:5001
proxy=10.0.0.2:3128

# Writes the registry, and another one that it mirrors, into the cluster file and its secrets, before they are rendered.
name_registry() {
    local password
    mkdir -p "$work/registry/tls"
    openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj '/CN=registry' -addext "subjectAltName=IP:${registry%:*}" \
        -keyout "$work/registry/key.pem" -out "$work/registry/tls/ca.crt" 2>/dev/null
    # The password has characters that mean something in a shell, in TOML and in URLs.
    password="\$p'a\"s:s@$(openssl rand -hex 4)"
    (
        umask 077
        P=$password python3 - "$registry" "$work" "$outside" "$proxy" <<'END'
import base64, json, os
import pathlib, sys
sys.dont_write_bytecode = True
sys.path.insert(0, "tests/lib")
from insert import insert
registry, work, outside, proxy = sys.argv[1], pathlib.Path(sys.argv[2]), sys.argv[3], sys.argv[4]
password = os.environ["P"]
login = base64.b64encode(f"puller:{password}".encode()).decode()
(work / "registry/login.json").write_text(json.dumps({"auths": {registry: {"auth": login}}}))
# Docker has mirrors of docker.io alone.
cluster = (work / 'cluster.toml').read_text()
mirrored = [] if 'runtime = "docker"' in cluster else ["private.test"]
# The image has no container images for CRI-O.
if 'runtime = "crio"' in cluster:
    mirrored += ["registry.k8s.io", "ghcr.io", "kindling.test"]
mirror = "".join(f'[[registries]]\nhost = "{host}"\nmirrors = ["https://{registry}"]\n\n' for host in mirrored)
# Others, whose certificate nobody can verify.
for host in [f'{registry.split(":")[0]}:5001', outside]:
    mirror += f'[[registries]]\nhost = "{host}"\ninsecure = true\n\n'
entries = mirror + f"""[[registries]]
host = "{registry}"
username = "puller"
ca = '''
{(work / 'registry/tls/ca.crt').read_text()}'''

"""
insert(work, [("cluster.toml", "[nodes]\n", entries),
              ("cluster.toml", "gateway = ", f'https_proxy = "http://{proxy}"\n'),
              ("secrets.toml", "[pki]\n", f'[registries."{registry}"]\npassword = {json.dumps(password)}\n\n')])
END
        # bcrypt, which is all that the registry reads.
        P=$password perl -e 'print "puller:", crypt($ENV{P}, "\$2b\$05\$" . "kindlingkindlingkindlin"), "\n"' >"$work/registry/users"
    )
    cat >"$work/registry/config.yml" <<END
version: 0.1
storage: {filesystem: {rootdirectory: $(realpath "$work")/registry/data}}
http: {addr: "$registry", tls: {certificate: $(realpath "$work")/registry/tls/ca.crt, key: $(realpath "$work")/registry/key.pem}}
auth: {htpasswd: {realm: kindling, path: $(realpath "$work")/registry/users}}
END
    # A second server has the same images without a login, under a certificate of an unknown CA.
    openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj '/CN=elsewhere' -keyout "$work/registry/open.pem" -out "$work/registry/open.crt" 2>/dev/null
    cat >"$work/registry/open.yml" <<END
version: 0.1
storage: {filesystem: {rootdirectory: $(realpath "$work")/registry/data}}
http: {addr: ":${outside#*:}", tls: {certificate: $(realpath "$work")/registry/open.crt, key: $(realpath "$work")/registry/open.pem}}
END
    cat >"$work/registry/proxy.conf" <<END
Listen ${proxy%:*}
Port ${proxy#*:}
ConnectPort ${outside#*:}
Filter "$(realpath "$work")/registry/allowed"
FilterDefaultDeny Yes
LogLevel Connect
END
    echo "^${outside%:*}\$" | sed 's/\./\\./g' >"$work/registry/allowed"
}

# Starts the registry, for which the machines' network must be there. It ends with the test.
serve_registry() {
    beside=yes on_the_bridge docker-registry serve "$work/registry/config.yml" >"$work/registry/log" 2>&1 &
    helpers+=($!)
    beside=yes on_the_bridge docker-registry serve "$work/registry/open.yml" >"$work/registry/open.log" 2>&1 &
    helpers+=($!)
    on_the_bridge ip address replace "${outside%:*}/32" dev lo
    beside=yes on_the_bridge tinyproxy -d -c "$work/registry/proxy.conf" >"$work/registry/proxy.log" 2>&1 &
    helpers+=($!)
    eventually "the operator's registry refuses strangers" 10 strangers_are_refused
    another_image "$folder/images/tools-1.tar" "$work/registry/private.tar"
    push "$work/registry/private.tar" private/tools:1
}
# Makes another image with the same program. From 1.35 on, a kubelet that has pulled an image wants a login also from pods that use it
# under another name, even if the machine had it before: the pods of the tests, which pull nothing, would not start again.
another_image() { # ARCHIVE OUT
    python3 - "$1" "$2" <<'END'
import hashlib, io, json, sys, tarfile
with tarfile.open(sys.argv[1]) as old, tarfile.open(sys.argv[2], "w") as new:
    manifest = json.load(old.extractfile("manifest.json"))
    [image] = manifest
    config = json.load(old.extractfile(image["Config"]))
    config.setdefault("config", {}).setdefault("Labels", {})["kindling.test"] = "private"
    text = json.dumps(config).encode()
    image |= {"Config": hashlib.sha256(text).hexdigest() + ".json", "RepoTags": ["kindling.test/private:1"]}
    files = {image["Config"]: text, "manifest.json": json.dumps(manifest).encode()}
    files |= {layer: old.extractfile(layer).read() for layer in image["Layers"]}
    for name, content in files.items():
        entry = tarfile.TarInfo(name)
        entry.size = len(content)
        new.addfile(entry, io.BytesIO(content))
END
}
push() { # ARCHIVE PATH
    on_the_bridge skopeo copy --quiet --dest-authfile "$work/registry/login.json" --dest-cert-dir "$work/registry/tls" \
        "docker-archive:$1" "docker://$registry/$2" >/dev/null
}
# Pushes each image under the path that it has on its own registry.
push_all_images() {
    local archive name
    for archive in "$folder"/images/*.tar; do
        name=$(tar -xOf "$archive" manifest.json | python3 -c 'import json, sys; print(json.load(sys.stdin)[0]["RepoTags"][0])')
        push "$archive" "${name#*/}"
    done
    say "ok: the images of $version are in the operator's registry"
}
strangers_are_refused() {
    [[ $(on_the_bridge curl -sS --cacert "$work/registry/tls/ca.crt" -o /dev/null -w '%{http_code}' "https://$registry/v2/") == 401 ]]
}

# The kubelet pulls from the registry under its own name, and from it as the mirror of another one.
private_images_are_pulled() {
    local host hosts=("$registry" "${registry%:*}:5001" private.test "$outside") number=0
    [[ ${RUNTIME-} != docker ]] || unset "hosts[2]"
    for host in "${hosts[@]}"; do
        number=$((number + 1))
        kubectl get pod "private-$number" >/dev/null 2>&1 ||
            kubectl run "private-$number" --image="$host/private/tools:1" --image-pull-policy=Always --restart=Never --command -- true
    done
    for ((; number > 0; number--)); do
        kubectl get pod "private-$number" -o 'jsonpath={.spec.containers[0].image} {.status.phase} {.status.containerStatuses[0].state}{"\n"}'
        [[ $(kubectl get pod "private-$number" -o 'jsonpath={.status.phase}') == Succeeded ]] || return 1
    done
}

# The proxy was asked for what is outside, and for nothing of the cluster.
proxy_is_asked_right() {
    local asked
    asked=$(grep -o 'Request.*: [A-Z]* .* HTTP' "$work/registry/proxy.log" | cut -d ' ' -f 6 | sort | uniq -c)
    echo "$asked"
    [[ $asked =~ ^\ *[0-9]+\ ${outside}$ ]]
}

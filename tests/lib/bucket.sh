# shellcheck shell=bash
# shellcheck disable=SC2154  # set by the reader and by cluster.sh
# A server of S3 on the machines' network, with TLS by a CA of its own. A script that sources this has sourced cluster.sh, and has
# `on_the_bridge`.

bucket=10.0.0.2:9000
# The server itself has no TLS.
bucket_inside=127.0.0.1:9001

# Writes the bucket into the cluster file and its secrets, before they are rendered.
name_bucket() {
    local folder=$work/bucket
    mkdir -p "$folder/data/etcd-snapshots"
    openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj '/CN=bucket CA' -keyout "$folder/ca.key" -out "$folder/ca.crt" 2>/dev/null
    openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj '/CN=bucket' -CA "$folder/ca.crt" -CAkey "$folder/ca.key" \
        -addext "subjectAltName=IP:${bucket%:*}" -addext 'basicConstraints=critical,CA:FALSE' \
        -keyout "$folder/key.pem" -out "$folder/server.crt" 2>/dev/null
    cat "$folder/server.crt" "$folder/key.pem" >"$folder/both.pem"
    (umask 077 && openssl rand -hex 20 >"$folder/secret")
    python3 - "$work" "$bucket" <<'END'
import pathlib, sys
sys.dont_write_bytecode = True
sys.path.insert(0, "tests/lib")
from insert import insert
work, bucket = pathlib.Path(sys.argv[1]), sys.argv[2]
ca, secret = ((work / "bucket" / name).read_text() for name in ("ca.crt", "secret"))
to = f"""[snapshots.s3]
endpoint = "https://{bucket}"
bucket = "etcd-snapshots"
access_key = "writer"
ca = '''
{ca}'''

"""
insert(work, [("cluster.toml", "[nodes]\n", to), ("secrets.toml", "[pki]\n", f'[s3]\nsecret_key = "{secret.strip()}"\n\n')])
END
}

# Starts the server, for which the machines' network must be there. It ends with the test.
serve_bucket() {
    local program
    program=$(tests/lib/s3-server)
    cat >"$work/bucket/haproxy.cfg" <<END
defaults
    mode tcp
    timeout connect 5s
    timeout client 60s
    timeout server 60s
listen bucket
    bind $bucket ssl crt $(realpath "$work")/bucket/both.pem
    server inside $bucket_inside
END
    # The key of a test is no secret.
    beside=yes on_the_bridge "$program" --host "${bucket_inside%:*}" --port "${bucket_inside#*:}" --access-key writer \
        --secret-key "$(<"$work/bucket/secret")" "$work/bucket/data" >"$work/bucket/log" 2>&1 &
    helpers+=($!)
    beside=yes on_the_bridge haproxy -f "$work/bucket/haproxy.cfg" >"$work/bucket/haproxy.log" 2>&1 &
    helpers+=($!)
}

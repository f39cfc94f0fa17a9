# shellcheck shell=bash
# shellcheck disable=SC2034,SC2154  # shared with the scripts that source this one, or that it sources
# KUBERNETES_SOURCE=module: compiles the suite from Go modules and builds substitutes for upstream's images. Sourced by `build`.

# shellcheck source=tests/kubernetes/programs.sh
. "$here/programs.sh"

pinned=$conformance/modules/$version
[[ -d $pinned ]] ||
    die "the suite is not pinned for Kubernetes $version; run \`tests/conformance/pin $version\`, or use KUBERNETES_SOURCE=release"

suite_inputs() { cat "$conformance"/{from-module.sh,images.py,oci.py} "$pinned"/go.{mod,sum}; }

# Compiles with the flags of `go_build`. Other flags would compile all of Kubernetes a second time.
compile_binaries() { # OUT
    local flags
    # `kubernetes_version` reads the build date from `epoch`.
    epoch=$(stat -c %Y "$kubernetes/VERSION")
    flags="-s -w -buildid=$(kubernetes_version)"
    cd "$pinned" || return
    go_here mod download -modcacherw &&
        CGO_ENABLED=0 go_here test -c -vet=off -trimpath -buildvcs=false -modcacherw -gcflags=all=-dwarf=false \
            -ldflags "$flags" -o "$1/e2e.test" k8s.io/kubernetes/test/e2e &&
        go_build -ldflags "$flags" -o "$1/" tool
}

build_suite() { # WORK OUT
    local binaries=$1/binaries images image name ticker status=0
    say "compiling the suite of Kubernetes $version"
    (while sleep 60; do say 'still compiling'; done) 3>&- 9>&- &
    ticker=$!
    (compile_binaries "$binaries") || status=$?
    kill "$ticker"
    ((status == 0)) || die "cannot compile the suite (the cause is above); KUBERNETES_SOURCE=release downloads it instead"
    mv "$binaries"/{e2e.test,ginkgo} "$2/bin/"

    say 'downloading packages for the images'
    debian_open "$1/apt"
    # Each call also unpacks the packages of the previous calls. The DNS tests run getent, from libc-bin.
    debian_unpack_with_dependencies "$1/roots/shell" bash busybox-static
    debian_unpack_with_dependencies "$1/roots/tools" bind9-dnsutils curl iproute2 libc-bin netbase netcat-openbsd nginx socat wget

    say 'building the images'
    images=$(required_images "$2/bin/e2e.test")
    grep /e2e-test-images/ <<<"$images" |
        python3 -B "$conformance/images.py" "$1/roots" "$binaries" "$(module_folder k8s.io/kubernetes "$version")/test/images" "$2/images"
    # The suite uses the same etcd and pause images as the cluster.
    for image in $images; do
        [[ $image != */e2e-test-images/* ]] || continue
        name=${image##*/}
        skopeo copy --quiet "docker-archive:$(echo "$kubernetes/images/${name%:*}"-*.tar)" "oci:$2/images:$image"
    done
}

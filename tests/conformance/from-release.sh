# shellcheck shell=bash
# shellcheck disable=SC2154  # set by `build` and by tests/kubernetes/release.sh
# KUBERNETES_SOURCE=release: downloads upstream's suite and images. Sourced by `build`.
# KUBERNETES_RELEASES=, PROXY= and CONTAINERS_REGISTRIES_CONF= mean the same as in tests/kubernetes/release.sh.

# shellcheck source=tests/kubernetes/release.sh
. "$here/release.sh"

# The proxy URL may contain a password, so it is not passed as an argument.
curl_here() { https_proxy=${PROXY:-${https_proxy-}} http_proxy=${PROXY:-${http_proxy-}} curl -fsSL "$@"; }

suite_inputs() { cat "$conformance/from-release.sh"; }

build_suite() { # WORK OUT
    local architecture images image
    need_packages curl:curl
    architecture=$(dpkg --print-architecture)
    say "downloading the suite of Kubernetes $version from $releases"
    fetched "$releases/release/$version/kubernetes-test-linux-$architecture.tar.gz" "$1/suite.tar.gz"
    tar -xzf "$1/suite.tar.gz" -C "$2/bin" --no-same-owner --strip-components=3 kubernetes/test/bin/{e2e.test,ginkgo}
    images=$(required_images "$2/bin/e2e.test")
    for image in $images; do
        say "downloading $image"
        HTTPS_PROXY=${PROXY:-${HTTPS_PROXY-}} skopeo --command-timeout 30m \
            ${CONTAINERS_REGISTRIES_CONF:+--registries-conf "$CONTAINERS_REGISTRIES_CONF"} \
            copy --quiet --retry-times 3 --override-os linux --override-arch "$architecture" "docker://$image" "oci:$2/images:$image" ||
            die "cannot download the image $image (KUBERNETES_SOURCE=module builds a substitute instead)"
    done
}

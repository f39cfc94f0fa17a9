# shellcheck shell=bash
# Checks this host and the download sources of a bake with the given options. Sourced by `image/bake`.

PROBE=(--retry 0 --connect-timeout 5 --max-time 15)

# Prints one line with tab-separated fields, for `kindling doctor`.
finding() { # ID ok|warning|error MESSAGE [REMEDY]
    printf '%s\t%s\t%s\t%s\n' "$1" "$2" "${3//[[:space:]]/ }" "${4-}" | masked
}

# COMMAND prints the source that it has reached, or why it failed.
probe_source() { # ID OPTION COMMAND...
    local text
    say "checking the download source: $1"
    if text=$(trap - ERR && "${@:3}"); then
        finding "$1" ok "$text is reachable"
    else
        finding "$1" error "$text" "set $2 to another source, ${OPTION[PROXY]} to a proxy, or ${OPTION[EXTRA_CA]} to a private CA"
    fi
}

probe_repository() { # FUNCTION SUITE ORIGIN
    local uri why
    uri=$(set -e && "$1" 2>/dev/null) || true
    [[ -n $uri ]] || { echo "no package repository is known for $3 $2" && return 1; }
    why=$(ask_archive "$uri" "$2" "$3") || { echo "$uri: $why" && return 1; }
    echo "$uri"
}

probe_url() { # URL
    local why
    why=$(fetch_url "$1" /dev/null "${PROBE[@]}" --range 0-0 2>&1) || { echo "$1: $why" && return 1; }
    echo "$1"
}

probe_kubernetes() {
    local layout text first=''
    for layout in "${KUBERNETES_LAYOUTS[@]}"; do
        if text=$(probe_url "$KUBERNETES_MIRROR/${layout/@MINOR@/v$(kubernetes_minor)}/Release.key"); then echo "$text" && return 0; fi
        first=${first:-$text}
    done
    echo "$first" && return 1
}

# A registry responds to an anonymous request with 200 or 401.
probe_registry() { # HOST
    local text
    text=$(probe_url "https://${1/#docker./registry-1.docker.}/v2/") || [[ $text == *'error: 401'* ]] || { echo "$text" && return 1; }
    echo "$1"
}

needed_registries() {
    local image manifests held repository=${IMAGE_REPOSITORY:-registry.k8s.io}
    mapfile -t manifests < <(preloaded_manifests)
    held=$("$IMAGE/steps/image-names" - "${IMAGE_ARCHIVES[@]}")
    for image in ${IMAGES_OF_KUBEADM:+"$repository/pause"} $("$IMAGE/steps/image-names" "$repository" "${manifests[@]}"); do
        grep -qxF -- "$image" <<<"$held" || image_source "$image"
    done | cut -d / -f 1 | sort -u
}

doctor_host() {
    local missing
    missing=$(missing_host_packages | xargs)
    if ! command -v apt-get >/dev/null; then
        finding packages error 'this host has no apt' 'bake on Debian 12, Ubuntu 24.04 or later, or use the image of a release'
    elif [[ -n $missing ]]; then
        finding packages warning "the bake will install these packages: $missing" "to install them now, run: apt-get install $missing"
    else
        finding packages ok 'the required packages are installed'
    fi
    if ((EUID != 0)); then
        finding root warning 'the bake needs root' 'run the bake with sudo'
    elif unshare --mount true 2>/dev/null; then
        finding root ok 'this user can create mount namespaces'
    else
        finding root error 'root cannot create a mount namespace here' 'bake in a VM or a privileged container'
    fi
}

doctor() {
    local registry registries
    doctor_host
    if ! command -v curl >/dev/null || ! python3 -c 'import tomllib' 2>/dev/null; then
        finding tools error 'curl or Python 3.11 is missing, so the download sources were not checked' 'install curl and python3, version 3.11 or later'
        return 0
    fi
    # Reading mkosi's default repositories writes to the cache, which a running bake may be using.
    CACHE=$(mktemp -d)
    trap 'rm -rf "$CACHE"' EXIT
    probe_source debian "$(debian_mirror_option)" probe_repository debian_mirror "$DEBIAN_RELEASE" Debian
    if [[ -n $(given_debian_mirror) && -z $(debian_security_mirror) ]]; then
        finding security warning "the repository of Debian's security updates is unknown" "set ${OPTION[SECURITY_MIRROR]} to its URL"
    else
        probe_source security "${OPTION[SECURITY_MIRROR]}" probe_repository debian_security_mirror "$DEBIAN_RELEASE-security" Debian
    fi
    [[ $DISTRO != ubuntu ]] || probe_source ubuntu "${OPTION[MIRROR]}" probe_repository ubuntu_mirror "$UBUNTU_RELEASE" Ubuntu
    [[ $KUBERNETES != apt ]] || probe_source kubernetes "${OPTION[KUBERNETES_MIRROR]}" probe_kubernetes
    ! is_url "$CONTAINERD_FROM" || probe_source containerd "${OPTION[CONTAINERD]}" probe_url "$CONTAINERD_FROM"
    ! is_url "$CRI_DOCKERD_FROM" || probe_source cri-dockerd "${OPTION[CRI_DOCKERD]}" probe_url "$CRI_DOCKERD_FROM"
    registries=$(needed_registries)
    for registry in $registries; do probe_source registry "${OPTION[IMAGE_MIRRORS]}" probe_registry "$registry"; done
}

# shellcheck shell=bash
# Selects the image's containerd: the distribution's package, or an upstream release that is repackaged so that apt installs it in
# the base tree. Sourced by `image/bake`.

# A long-term support release. Upstream supports a direct upgrade to it from 1.7 (Debian 13) and from 2.2 (Ubuntu 24.04).
CONTAINERD_VERSION=2.3.6
CONTAINERD_RELEASES=https://github.com/containerd/containerd/releases/download
declare -A CONTAINERD_SHA256_OF=(
    [amd64]=df806bb9b86653ebc94822a7076642ff3c3614324dbc1b511bdf75ac1669b762
    [arm64]=6b3d383cc051f0bd7b2303f9034fdc9029f04c237cadb23b5e890a5b68534e05
)
CONTAINERD_PROGRAMS=(containerd containerd-shim-runc-v2 ctr)
UBUNTU_CONTAINERD_VERSION=2.2.1

# For each Kubernetes minor version, the oldest supported patch of each containerd branch, newest branch first.
# Source: "Kubernetes Support" in RELEASES.md of containerd 2.4.2.
declare -A CONTAINERD_SUPPORT=(
    [1.32]='2.1.0 2.0.1 1.7.24 1.6.36'
    [1.33]='2.1.0 2.0.4 1.7.24 1.6.36'
    [1.34]='2.1.3 2.0.6 1.7.28 1.6.39'
    [1.35]='2.2.0 2.1.5 1.7.28'
    [1.36]='2.3.0 2.2.0'
    [1.37]='2.4.0 2.3.0'
)

kubernetes_minor() {
    local version=${KUBERNETES_VERSION#v}
    printf '%s\n' "${version%.*}"
}

# A branch that is newer than every listed branch counts as supported. Fails for a Kubernetes version that the table lacks.
containerd_is_supported() { # VERSION
    local oldest listed
    read -ra listed <<<"${CONTAINERD_SUPPORT[$(kubernetes_minor)]-}"
    for oldest in "${listed[@]}"; do
        [[ $oldest == "${listed[0]}" || ${oldest%.*} == "${1%.*}" ]] || continue
        ! printf '%s\n' "$oldest" "$1" | sort -VC || return 0
    done
    return 1
}

# Succeeds if the Kubernetes directory or PACKAGES= already provides containerd.
containerd_is_provided() {
    local word
    ! { [[ $KUBERNETES == dir ]] && is_program "$KUBERNETES_DIR/bin/containerd"; } || return 0
    for word in "${EXTRA_PACKAGES[@]}"; do
        [[ ! $word =~ ^containerd(\.io)?([:=]|$) ]] || return 0
    done
    for word in "${DEBS[@]}"; do
        [[ ! $(dpkg-deb --field "$word" Package) =~ ^containerd(\.io)?$ ]] || return 0
    done
    return 1
}

default_containerd() {
    # A site that avoids the cri-dockerd download may have no route to GitHub, and its bake must not start to need one.
    if containerd_is_provided || [[ $CRI_DOCKERD_FROM != "$CRI_DOCKERD_RELEASES"/* ]]; then
        echo distribution
    elif [[ $DISTRO == ubuntu ]] && containerd_is_supported "$UBUNTU_CONTAINERD_VERSION"; then
        echo distribution
    else
        echo release
    fi
}

# Sets CONTAINERD_FROM (a file, a URL, or empty for the distribution's package) and CONTAINERD_SUM. Downloads nothing.
# Call after check_cri_dockerd.
check_containerd() {
    local choice=${CONTAINERD:-$(default_containerd)}
    CONTAINERD_FROM=$choice CONTAINERD_SUM=${CONTAINERD_SHA256-}
    CONTAINERD_SUM=${CONTAINERD_SUM,,}
    [[ -z $CONTAINERD_SUM || $CONTAINERD_SUM =~ ^[0-9a-f]{64}$ ]] ||
        die "${OPTION_WITH[CONTAINERD_SHA256]}$CONTAINERD_SHA256 is not a SHA-256 checksum (64 hexadecimal digits)"
    if [[ $choice == distribution ]]; then
        [[ -z $CONTAINERD_SUM ]] || die "${OPTION[CONTAINERD_SHA256]} needs ${OPTION[CONTAINERD]} with the file or URL of a release archive"
        CONTAINERD_FROM=''
        return 0
    fi
    ! containerd_is_provided ||
        die "${OPTION_WITH[CONTAINERD]}$choice conflicts with the containerd that ${OPTION[PACKAGES]} or ${OPTION[KUBERNETES_DIR]} provides: remove one of them"
    if [[ $choice == release ]]; then
        CONTAINERD_FROM=$CONTAINERD_RELEASES/v$CONTAINERD_VERSION/containerd-$CONTAINERD_VERSION-linux-$ARCHITECTURE.tar.gz
        CONTAINERD_SUM=${CONTAINERD_SUM:-${CONTAINERD_SHA256_OF[$ARCHITECTURE]}}
    elif is_url "$choice"; then
        [[ -n $CONTAINERD_SUM ]] || die "${OPTION_WITH[CONTAINERD]}$choice needs ${OPTION[CONTAINERD_SHA256]} to verify the download"
    else
        [[ -f $choice && -s $choice ]] ||
            die "${OPTION_WITH[CONTAINERD]}$choice: no such file. Pass release, distribution, or the file or URL of a release archive (.tar.gz)"
        CONTAINERD_FROM=$(realpath "$choice")
        [[ -z $CONTAINERD_SUM ]] || verify_sha256 containerd "$CONTAINERD_FROM" "$CONTAINERD_FROM" "$CONTAINERD_SUM"
    fi
}

# Identifies the package before anything is downloaded.
containerd_key() {
    local archive=$CONTAINERD_SUM
    [[ -n $CONTAINERD_FROM ]] || { echo distribution && return 0; }
    is_url "$CONTAINERD_FROM" || archive=$(digest "$CONTAINERD_FROM")
    combine "$archive" "$ARCHITECTURE" "$(digest "$IMAGE"/steps/containerd.{sh,service})"
}

# Adds the repackaged release, if any, to DEBS. Call after `keys`, which covers the package through containerd_key.
fetch_containerd() {
    [[ -n $CONTAINERD_FROM ]] || return 0
    local directory archive=$CONTAINERD_FROM
    directory=$CACHE/containerd/package-$(containerd_key)
    if [[ ! -d $directory ]]; then
        if is_url "$CONTAINERD_FROM"; then
            archive=$CACHE/containerd/$CONTAINERD_SUM
            download_verified containerd "$CONTAINERD_FROM" "$CONTAINERD_SUM" "$archive" \
                "- download it elsewhere and pass the file: ${OPTION_WITH[CONTAINERD]}FILE (sha256 $CONTAINERD_SUM)
- set ${OPTION[PROXY]} if a proxy is needed, and ${OPTION[EXTRA_CA]} for its CA
- ${OPTION_WITH[CONTAINERD]}distribution uses the distribution's package, which may not support this Kubernetes version"
        fi
        clear_folder "$directory.new"
        package_containerd "$archive" "$directory.new"
        mv "$directory.new" "$directory"
    fi
    DEBS+=("$directory"/containerd_*.deb)
}

# The package takes the name and paths of the distribution's, so it satisfies docker.io's dependency and appears in the SBOM.
package_containerd() { # ARCHIVE DIRECTORY
    local program version unpacked=$2/unpacked root=$2/root unit=$IMAGE/steps/containerd.service
    mkdir -p "$unpacked" "$root"/{DEBIAN,usr/bin,usr/lib/systemd/system}
    tar -xf "$1" -C "$unpacked" --no-same-owner ||
        die "cannot unpack $CONTAINERD_FROM: ${OPTION[CONTAINERD]} accepts a release archive (.tar.gz); pass a .deb in ${OPTION[PACKAGES]}"
    for program in "${CONTAINERD_PROGRAMS[@]}"; do
        [[ -f $unpacked/bin/$program ]] || die "$CONTAINERD_FROM has no bin/$program, so it is not a containerd release archive"
        of_architecture "$unpacked/bin/$program" || die "bin/$program in $CONTAINERD_FROM is not built for ${OPTION_WITH[ARCHITECTURE]}$ARCHITECTURE"
        install -m 0755 "$unpacked/bin/$program" "$root/usr/bin/"
    done
    version=$(containerd_version "$root/usr/bin/containerd")
    # Upstream's unit expects the binary in /usr/local/bin.
    [[ ! -f $unpacked/containerd.service ]] || unit=$unpacked/containerd.service
    sed 's|/usr/local/bin/|/usr/bin/|' "$unit" >"$root/usr/lib/systemd/system/containerd.service"
    # The revision identifies the content, because apt's cache identifies a package by its version.
    version+=-0upstream.$(containerd_key)
    printf '%s\n' 'Package: containerd' "Version: $version" "Architecture: $ARCHITECTURE" 'Maintainer: Kindling <kindling@kindling.invalid>' \
        'Section: admin' 'Priority: optional' 'Depends: runc' 'Description: containerd from an upstream release archive' >"$root/DEBIAN/control"
    find "$root" -exec touch -d @1 {} +
    SOURCE_DATE_EPOCH=1 dpkg-deb --root-owner-group -Zgzip -z1 --build "$root" "$2/containerd_${version}_$ARCHITECTURE.deb" >/dev/null
    rm -rf "$unpacked" "$root"
}

containerd_version() { # COMMAND...
    local text
    # Such as: containerd github.com/containerd/containerd/v2 v2.3.4 1c4457e
    text=$("$@" --version 2>&1) || die "cannot run containerd --version: $text"
    [[ $text =~ \ v?([0-9]+\.[0-9]+\.[0-9]+) ]] || die "cannot parse the output of containerd --version: $text"
    printf '%s\n' "${BASH_REMATCH[1]}"
}

warn_if_containerd_is_unsupported() { # VERSION
    local minor listed
    minor=$(kubernetes_minor)
    listed=${CONTAINERD_SUPPORT[$minor]-}
    if [[ -z $listed ]]; then
        say "warning: cannot tell whether containerd $1 supports Kubernetes $minor. Check \"Kubernetes Support\" in containerd's RELEASES.md"
    elif ! containerd_is_supported "$1"; then
        say "warning: containerd $1 does not support Kubernetes $minor, which needs ${listed// /+ or }+.
        Bake with ${OPTION_WITH[CONTAINERD]}release to download containerd $CONTAINERD_VERSION, or with ${OPTION_WITH[CONTAINERD]}FILE to use a release archive."
    fi
}

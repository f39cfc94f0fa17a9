# shellcheck shell=bash
# The build host's prerequisites: packages, mkosi and the build tools. Sourced by `image/bake`.

# The only packages that are installed on the host, and only those that are missing. Everything else comes from
# the tools tree.
missing_host_packages() {
    local package
    # An installed mkosi that is new enough brings its own dependencies.
    for package in apt ca-certificates curl debian-archive-keyring dpkg fdisk python3 tar util-linux xz-utils zstd; do
        dpkg-query -W -f '${Status}' "$package" 2>/dev/null | grep -q 'install ok installed' || echo "$package"
    done
}

host_packages() {
    local missing
    mapfile -t missing < <(missing_host_packages)
    ((${#missing[@]})) || return 0
    say "installing packages on this host: ${missing[*]}"
    [[ $EUID == 0 ]] || die "install these packages first: ${missing[*]}"
    # On a new host, unattended-upgrades may hold the lock for minutes.
    apt-get -q -o DPkg::Lock::Timeout=600 update >&2
    DEBIAN_FRONTEND=noninteractive apt-get -q -o DPkg::Lock::Timeout=600 install -y --no-install-recommends "${missing[@]}" >&2
}

# mkosi >= 25: the installed one, or the package of Debian 13, fetched through a private apt configuration and
# unpacked into the cache: nothing is installed.
find_mkosi() {
    local have
    have=$(command -v mkosi >/dev/null && mkosi --version 2>/dev/null | sed 's/^mkosi //') || true
    if [[ ${have%%.*} =~ ^[0-9]+$ ]] && ((${have%%.*} >= 25)); then
        MKOSI=(mkosi)
        return 0
    fi
    local home=$CACHE/mkosi
    if [[ ! -x $home/usr/bin/mkosi ]]; then
        say "downloading mkosi from Debian 13"
        find_mirrors debian
        download_mkosi "$home" "$(debian_sources)" ||
            die "cannot download mkosi from the Debian repository $(debian_mirror): set $(debian_mirror_option) to another mirror,
${OPTION[PROXY]} to a proxy, or ${OPTION[EXTRA_CA]} to a private CA"
    fi
    MKOSI=(env "PYTHONPATH=$home/usr/lib/python3/dist-packages" /usr/bin/python3 -m mkosi)
}

# The tools tree has the binaries that mkosi runs instead of the host's, so that every host builds with the same tools.
tools_tree() {
    local key
    key=$({ cat "$IMAGE/tools/mkosi.conf"; "${MKOSI[@]}" --version; } | sha256sum | cut -c1-16)
    TOOLS=$CACHE/tools-$key
    [[ ! -d $TOOLS ]] || return 0
    say "installing the build tools (mkosi's tools tree)"
    sandbox_tree debian "$CACHE/sandbox-tools"
    local work=$CACHE/tools.work
    clear_folder "$work"
    run_mkosi "$IMAGE/tools" --sandbox-tree "$CACHE/sandbox-tools" --output-directory "$work"
    mv "$work/tools" "$TOOLS"
    rm -rf "$work"
}

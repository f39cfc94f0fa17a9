# shellcheck shell=bash
# Validates the bake's inputs, and computes the digests that detect changes. Sourced by `image/bake`.

check_options() {
    case $DISTRO in
        debian | ubuntu) ;;
        *) die "${OPTION_WITH[DISTRO]}$DISTRO is not supported: use ubuntu or debian" ;;
    esac
    ARCHITECTURE=${ARCHITECTURE:-$(dpkg --print-architecture 2>/dev/null || uname -m)}
    case $ARCHITECTURE in
        amd64 | x86_64) ARCHITECTURE=amd64 MKOSI_ARCHITECTURE=x86-64 ELF_MACHINE=62 KIND=$DISTRO ;;
        arm64 | aarch64) ARCHITECTURE=arm64 MKOSI_ARCHITECTURE=arm64 ELF_MACHINE=183 KIND=$DISTRO-arm64 ;;
        *) die "${OPTION_WITH[ARCHITECTURE]}$ARCHITECTURE is not supported: use amd64 or arm64" ;;
    esac
    PLATFORM=(--distribution "$DISTRO" --architecture "$MKOSI_ARCHITECTURE")
    case $KUBERNETES in
        dir)
            [[ -n ${KUBERNETES_DIR-} ]] || die "${OPTION_WITH[KUBERNETES]}dir needs ${OPTION[KUBERNETES_DIR]}, a directory that contains VERSION and bin/"
            [[ -s $KUBERNETES_DIR/VERSION && -d $KUBERNETES_DIR/bin ]] || die "$KUBERNETES_DIR must contain a VERSION file and a bin/ directory"
            KUBERNETES_DIR=$(realpath "$KUBERNETES_DIR")
            local asked=${KUBERNETES_VERSION-}
            KUBERNETES_VERSION=$(<"$KUBERNETES_DIR/VERSION")
            [[ -z $asked || v${asked#v} == "$KUBERNETES_VERSION" ]] ||
                die "${OPTION_WITH[KUBERNETES_VERSION]}$asked does not match $KUBERNETES_VERSION in $KUBERNETES_DIR: remove ${OPTION[KUBERNETES_VERSION]}, or pass another directory"
            [[ $KUBERNETES_VERSION =~ ^v1\.([0-9]+)\.[0-9]+$ ]] ||
                die "$KUBERNETES_DIR/VERSION contains \"$KUBERNETES_VERSION\": expected a version such as v1.36.3"
            ((BASH_REMATCH[1] >= 32)) || die "$KUBERNETES_DIR contains Kubernetes $KUBERNETES_VERSION, which is not supported: use 1.32 or newer"
            ;;
        apt)
            [[ -z ${KUBERNETES_DIR-} ]] || die "${OPTION_WITH[KUBERNETES_DIR]}$KUBERNETES_DIR conflicts with ${OPTION_WITH[KUBERNETES]}apt: set ${OPTION_WITH[KUBERNETES]}dir, or remove ${OPTION[KUBERNETES_DIR]}"
            [[ ${KUBERNETES_VERSION-} =~ ^v?1\.([0-9]+)\.[0-9]+$ ]] ||
                die "${OPTION_WITH[KUBERNETES]}apt needs ${OPTION[KUBERNETES_VERSION]}, such as 1.36.3"
            ((BASH_REMATCH[1] >= 32)) || die "${OPTION_WITH[KUBERNETES_VERSION]}$KUBERNETES_VERSION is not supported: use 1.32 or newer"
            KUBERNETES_VERSION=${KUBERNETES_VERSION#v}
            ;;
        *) die "${OPTION_WITH[KUBERNETES]}$KUBERNETES is not supported: use apt or dir" ;;
    esac
    check_mirrors
    SECURE_BOOT=()
    if [[ -n ${SECURE_BOOT_KEY-}${SECURE_BOOT_CERTIFICATE-} ]]; then
        [[ -r ${SECURE_BOOT_KEY-} && -r ${SECURE_BOOT_CERTIFICATE-} ]] ||
            die "${OPTION[SECURE_BOOT_KEY]} and ${OPTION[SECURE_BOOT_CERTIFICATE]} must both be readable PEM files: a private key and its certificate"
        SECURE_BOOT=(--secure-boot yes --secure-boot-auto-enroll no --secure-boot-key "$(realpath "$SECURE_BOOT_KEY")"
            --secure-boot-certificate "$(realpath "$SECURE_BOOT_CERTIFICATE")")
    fi
}

check_baking() {
    [[ -x $AGENT ]] || die "no agent binary at $AGENT: run make build, or set ${OPTION[AGENT]}"
    local program
    for program in "$AGENT" ${KUBERNETES_DIR:+"$KUBERNETES_DIR/bin/kubelet"}; do
        of_architecture "$program" || die "$program is not built for ${OPTION_WITH[ARCHITECTURE]}$ARCHITECTURE: set ${OPTION[AGENT]} and ${OPTION[KUBERNETES_DIR]} to binaries for that architecture.
To cross-compile the agent, install a linker for the target and run: cargo build --release --package kindling --no-default-features --target TARGET"
    done
}

# Files in the root file system belong to the node's user IDs, and containerd's snapshots need real mounts.
check_root() {
    [[ $EUID == 0 ]] || die "must run as root, because the bake creates files for several users and mounts overlays
to preload container images. Run:
  $(again)"
}

# By which files are told apart, as four bytes in hexadecimal.
first_bytes() { od -An -tx1 -N4 "$1" | tr -d ' \n'; }

# By its first bytes, as an unpacked release has LICENSE and README.md beside its programs, and a copy may have lost their modes.
is_program() { # FILE
    [[ -f $1 && $(first_bytes "$1") =~ ^(7f454c46|2321) ]]
}

# Whether a program is of the image's architecture: e_machine of its header, elf(5).
of_architecture() { # PROGRAM
    [[ $(first_bytes "$1") == 7f454c46 && $(od -An -tu2 -j18 -N2 "$1" | tr -d ' ') == "$ELF_MACHINE" ]]
}

# Digest of files and folders: names, contents, and whether they run; the other bits of their modes are the umask of whoever made
# them. Contents are read again only if a name, size or time changed, because archives of images are large. Links are what they are, or, with -L, what they lead to: an operator's folder
# may be made of links, and what is installed follows them.
digest() { # [-L] PATH...
    local list=() path seen known sum links=-P
    if [[ ${1-} == -L ]]; then links=$1 && shift; fi
    for path in "$@"; do [[ ! -e $path ]] || list+=("$path"); done
    ((${#list[@]})) || { echo none; return; }
    seen=$({ echo "2 $links" && find "$links" "${list[@]}" -printf '%p %m %s %T@ %l\n' | LC_ALL=C sort; } | sha256sum | cut -c1-32)
    known=$CACHE/digests/$seen
    [[ ! -s $known ]] || { cat "$known"; return; }
    sum=$(for path in "${list[@]}"; do
        (cd "${path%/*}" && find "$links" "${path##*/}" \( -type f -o -type l \) \( -perm /100 -printf '%p x %l\n' -o -printf '%p - %l\n' \) | LC_ALL=C sort &&
            find "$links" "${path##*/}" -type f -print0 | LC_ALL=C sort -z | xargs -0r sha256sum)
    done | sha256sum | cut -c1-16)
    # Whoever only asks whether there is anything to do need not be root, whose cache it is.
    if mkdir -p "${known%/*}" 2>/dev/null && [[ -w ${known%/*} ]]; then
        printf '%s\n' "$sum" >"$known.new"
        mv "$known.new" "$known"
    fi
    printf '%s\n' "$sum"
}

# Prints "TIME COMMIT", or nothing outside a clone. In the copy that `kindling image build` unpacks, agent/build.rs has listed both.
last_commit() { # PATH...
    if [[ -f $ROOT/commits ]]; then
        awk -v paths=" $* " 'index(paths, " " $1 " ") { print $2, $3 }' "$ROOT/commits" | sort -n | tail -n 1
    else
        git -c safe.directory="$ROOT" -C "$ROOT" log -1 --format='%ct %H' -- "$@" 2>/dev/null || true
    fi
}

# When the newest of some inputs was committed: the time that files of the image bear, and the part of its version that
# grows.
epoch() { # PATH...
    last_commit "$@" | cut -d ' ' -f 1 | grep . || echo "${SOURCE_DATE_EPOCH-}" | grep . ||
        # Not a clone.
        (cd "$ROOT" && find "$@" -type f -printf '%Ts\n' | sort -n | tail -n 1)
}

combine() { printf '%s\n' "$@" | sha256sum | cut -c1-16; }

# One key a step: its own files, its options and the keys of the steps before it. Mirrors are in none of them.
keys() {
    local debs kubernetes=none images manifests=()
    debs=$(digest -L "${DEBS[@]}")
    [[ $KUBERNETES != dir ]] || kubernetes=$(digest -L "$KUBERNETES_DIR"/{VERSION,bin,addons,cni})
    mapfile -t manifests < <(preloaded_manifests)
    images=$(combine "$(digest -L "${IMAGE_ARCHIVES[@]}")" "${IMAGES_OF_KUBEADM:+$KUBERNETES_VERSION}" "${manifests[0]:+$IMAGE_REPOSITORY}" \
        "$(digest -L "${manifests[@]}")" "$ARCHITECTURE")
    local common
    common=$(digest "$IMAGE/release" "$IMAGE/tools" "$IMAGE/steps/base.sh")
    EPOCH=${SOURCE_DATE_EPOCH:-$(epoch image docs/image.md agent Cargo.toml Cargo.lock)}
    # Of the last bake with REFRESH=1: all that follows goes by it, too.
    local refreshed mirror
    refreshed=$(cat "$CACHE/$KIND/refreshed" 2>/dev/null || true)
    [[ -n ${SOURCE_DATE_EPOCH-} || -z $refreshed ]] || ((EPOCH > refreshed)) || EPOCH=$refreshed
    # The one thing about mirrors that changes what is in the image.
    mirror=$(given_debian_mirror) WITHOUT_SECURITY=
    [[ $DISTRO != debian || -z $mirror || $mirror == */debian || -n ${SECURITY_MIRROR-} ]] || WITHOUT_SECURITY=yes
    KEY_BASE=$(combine "$KIND" "${EXTRA_PACKAGES[*]}" "$KUBERNETES" "$KUBERNETES_VERSION" "$debs" "$common" "$refreshed" "$WITHOUT_SECURITY" \
        "$(containerd_key)" "$(digest "$IMAGE"/mkosi.{conf,conf.d,extra,profiles,postinst.chroot,finalize})")
    KEY_INITRD=$(combine "$KIND" "$common" "$refreshed" "$WITHOUT_SECURITY" "$(digest "$IMAGE/initrd")")
    KEY_IMAGES=$(combine "$images" "$(digest "$IMAGE"/steps/{store.sh,images.sh,image-names,image-file,fill-store,settle-store})")
    KEY_TREE=$(combine "$EPOCH" "$KEY_BASE" "$KEY_IMAGES" "$kubernetes" "$(digest "$AGENT")" "$(cri_dockerd_key)" \
        "$(digest -L ${EXTRA_CA:+"$EXTRA_CA"} ${SSH_KEY:+"$SSH_KEY"} ${PUBLISHER_KEY:+"$PUBLISHER_KEY"})" \
        "$(digest -L "${USER_ADDONS[@]}")" "$(! needs_gateway_api || echo gateway-api)" "${EXTRA_UNITS[*]}" \
        "$(digest "$IMAGE"/steps/{tree.sh,etcd.sh,verify.sh,node-needs,extras.sh,addons.sh,gateway-api.sh,units.sh,cri-dockerd.sh,settle-times} "$ROOT/docs/image.md")")
    KEY_DISK=$(combine "$KEY_TREE" "$KEY_INITRD" "$(digest ${SECURE_BOOT_CERTIFICATE:+"$(realpath "$SECURE_BOOT_CERTIFICATE")"})" "$(digest "$IMAGE/disk" "$IMAGE/steps/disk.sh")")
    # Versions are compared by the boot loader and by systemd-sysupdate: Kubernetes first, then time. With `kindling_` it is a
    # partition's label, which has at most 36 characters.
    VERSION=${KUBERNETES_VERSION#v}-$(date -u -d "@$EPOCH" +%y%m%d.%H%M)-${KEY_TREE:0:7}
    ((${#VERSION} <= 27)) || die "the image version $VERSION is too long for a partition label: the limit is 27 characters"
}

# REFRESH=1: discards mkosi's cache of installed packages, so that every step that depends on them runs again.
refresh() {
    [[ -n ${REFRESH-} ]] || return 0
    say "refreshing the distribution's packages"
    rm -rf "$CACHE/$KIND"/incremental-*
    date +%s >"$CACHE/$KIND/refreshed"
    keys
}

up_to_date() {
    [[ -d $OUT/tree && $(cat "$OUT/.tree" 2>/dev/null) == "$KEY_TREE" ]] || return 1
    [[ -z ${UPDATE-} || -d $OUT/update ]] || return 1
    [[ -n ${TREE_ONLY-} ]] || disk_up_to_date
}

disk_up_to_date() { [[ -s $OUT/kindling.raw && $(cat "$OUT/.disk" 2>/dev/null) == "$KEY_DISK" ]]; }

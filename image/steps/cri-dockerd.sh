# shellcheck shell=bash
# The kubelet needs cri-dockerd to use Docker. No distribution packages it, so it is downloaded or supplied. Sourced by `image/bake`.

# The default for CRI_DOCKERD=.
CRI_DOCKERD_RELEASES=https://github.com/Mirantis/cri-dockerd/releases/download
CRI_DOCKERD_VERSION=0.3.24
declare -A CRI_DOCKERD_SHA256_OF=(
    [amd64]=dd4b7f514c248a3aaca398f467430a4c58aae9a77ea8b96a2f5b5d6fba0948d1
    [arm64]=c783a03735887c4a8fc894bd4cf7a1c0defef3ecf50a4d79ff31eed45c26b17e
)
WITHOUT_CRI_DOCKERD='nodes will reject runtime = "docker"; containerd and CRI-O are not affected'

pinned_cri_dockerd() { echo "$CRI_DOCKERD_RELEASES/v$CRI_DOCKERD_VERSION/cri-dockerd-$CRI_DOCKERD_VERSION.$ARCHITECTURE.tgz"; }

# Sets CRI_DOCKERD_FROM, a file, a URL or nothing, CRI_DOCKERD_SUM, which may be empty for a file, and CRI_DOCKERD_LEFT_OUT.
# Fetches nothing.
check_cri_dockerd() {
    local given default
    default=$(pinned_cri_dockerd)
    CRI_DOCKERD_FROM=${CRI_DOCKERD-} CRI_DOCKERD_SUM=${CRI_DOCKERD_SHA256-} CRI_DOCKERD_LEFT_OUT=''
    CRI_DOCKERD_SUM=${CRI_DOCKERD_SUM,,}
    [[ -z $CRI_DOCKERD_SUM || $CRI_DOCKERD_SUM =~ ^[0-9a-f]{64}$ ]] ||
        die "${OPTION_WITH[CRI_DOCKERD_SHA256]}$CRI_DOCKERD_SHA256 is not a SHA-256 checksum (64 hexadecimal digits)"
    case $CRI_DOCKERD_FROM in
        none)
            [[ -z $CRI_DOCKERD_SUM ]] || die "${OPTION_WITH[CRI_DOCKERD]}none conflicts with ${OPTION[CRI_DOCKERD_SHA256]}: there is no file to verify"
            CRI_DOCKERD_FROM='' CRI_DOCKERD_LEFT_OUT=yes
            return 0
            ;;
        '')
            given=$(given_cri_dockerd)
            if [[ $given == /* ]]; then
                cri_dockerd_sum "$given" "$given"
                return 0
            elif [[ -n $given ]]; then
                [[ -z $CRI_DOCKERD_SUM ]] || die "${OPTION[CRI_DOCKERD_SHA256]} does not apply to \"$given\" in ${OPTION[PACKAGES]}, which apt downloads and verifies:
remove ${OPTION[CRI_DOCKERD_SHA256]}, or pass the package as a .deb file"
                return 0
            fi
            CRI_DOCKERD_FROM=$default
            ;;
    esac
    if is_url "$CRI_DOCKERD_FROM"; then
        [[ $CRI_DOCKERD_FROM != "$default" || -n $CRI_DOCKERD_SUM ]] || CRI_DOCKERD_SUM=${CRI_DOCKERD_SHA256_OF[$ARCHITECTURE]}
        [[ -n $CRI_DOCKERD_SUM ]] ||
            die "${OPTION_WITH[CRI_DOCKERD]}$CRI_DOCKERD_FROM needs ${OPTION[CRI_DOCKERD_SHA256]} to verify the download"
    else
        [[ ! -d $CRI_DOCKERD_FROM ]] || die "${OPTION_WITH[CRI_DOCKERD]}$CRI_DOCKERD_FROM is a directory: pass the path of the binary, .deb or .tgz file"
        [[ -s $CRI_DOCKERD_FROM ]] || die "${OPTION_WITH[CRI_DOCKERD]}$CRI_DOCKERD_FROM: no such file. Pass none, or the file or URL
of a binary, a .deb or a release archive (.tgz)"
        CRI_DOCKERD_FROM=$(realpath "$CRI_DOCKERD_FROM")
        # Verify it now, because an up-to-date bake skips the installation.
        cri_dockerd_sum "$CRI_DOCKERD_FROM" "$CRI_DOCKERD_FROM"
    fi
}

# What its bytes are known by before it is fetched; what the folder or a package brings is in their own keys.
cri_dockerd_key() {
    if [[ -n $CRI_DOCKERD_LEFT_OUT ]]; then
        echo left-out
    elif is_url "$CRI_DOCKERD_FROM"; then
        printf '%s\n' "$CRI_DOCKERD_SUM"
    else
        digest ${CRI_DOCKERD_FROM:+"$CRI_DOCKERD_FROM"}
    fi
}

# What comes with the Kubernetes folder or by PACKAGES=: a file, or a package's name. Files of packages are named freely.
given_cri_dockerd() {
    local word
    if [[ $KUBERNETES == dir ]] && is_program "$KUBERNETES_DIR/bin/cri-dockerd"; then
        printf '%s\n' "$KUBERNETES_DIR/bin/cri-dockerd"
        return 0
    fi
    for word in "${DEBS[@]}"; do
        [[ $(dpkg-deb --field "$word" Package) != cri-dockerd ]] || { printf '%s\n' "$word" && return 0; }
    done
    for word in "${EXTRA_PACKAGES[@]}"; do
        case $word in cri-dockerd | cri-dockerd[:=]*) printf '%s\n' "$word" && return 0 ;; esac
    done
}

# The program itself, in CRI_DOCKERD_PROGRAM; empty where there is none to lay. Called before anything that takes minutes.
fetch_cri_dockerd() {
    CRI_DOCKERD_PROGRAM=
    [[ -n $CRI_DOCKERD_FROM ]] || return 0
    local folder=$CACHE/cri-dockerd file=$CRI_DOCKERD_FROM sum
    mkdir -p "$folder"
    if is_url "$CRI_DOCKERD_FROM"; then
        file=$folder/$CRI_DOCKERD_SUM
        download_verified cri-dockerd "$CRI_DOCKERD_FROM" "$CRI_DOCKERD_SUM" "$file" \
            "- download it elsewhere and pass the file: ${OPTION_WITH[CRI_DOCKERD]}FILE (sha256 $CRI_DOCKERD_SUM)
- set ${OPTION[PROXY]} if a proxy is needed, and ${OPTION[EXTRA_CA]} for its CA
- ${OPTION_WITH[CRI_DOCKERD]}none omits cri-dockerd: $WITHOUT_CRI_DOCKERD"
    fi
    sum=$(sha256sum "$file")
    CRI_DOCKERD_PROGRAM=$folder/${sum%% *}.program
    unpack_cri_dockerd "$file" "$CRI_DOCKERD_PROGRAM.new"
    mv "$CRI_DOCKERD_PROGRAM.new" "$CRI_DOCKERD_PROGRAM"
}

cri_dockerd_sum() { # FILE WHERE-IT-IS-FROM
    [[ -z $CRI_DOCKERD_SUM ]] || verify_sha256 cri-dockerd "$1" "$2" "$CRI_DOCKERD_SUM"
}

# Extracts the binary from a package or an archive, or copies it. The first bytes identify the file type.
unpack_cri_dockerd() { # FILE PROGRAM
    local archive=$2.tar
    case $(first_bytes "$1") in
        213c6172)
            dpkg-deb --fsys-tarfile "$1" >"$archive" || die "cannot read the package $CRI_DOCKERD_FROM"
            unpack_member "$archive" '(^|/)usr/bin/cri-dockerd$' "$2"
            ;;
        1f8b*)
            gzip -dc "$1" >"$archive" || die "cannot read the archive $CRI_DOCKERD_FROM"
            unpack_member "$archive" '(^|/)cri-dockerd$' "$2"
            ;;
        7f454c46) install -m 0755 "$1" "$2" ;;
        *) die "$CRI_DOCKERD_FROM is not an ELF binary, a .deb or a .tgz" ;;
    esac
    [[ -s $2 ]] || die "$CRI_DOCKERD_FROM does not contain a cri-dockerd binary"
    of_architecture "$2" || die "cri-dockerd from $CRI_DOCKERD_FROM is not built for ${OPTION_WITH[ARCHITECTURE]}$ARCHITECTURE"
    chmod 0755 "$2"
}

# The first plain file of an archive whose name is of PATTERN; links and folders may be named so too. Removes the archive.
unpack_member() { # ARCHIVE PATTERN FILE
    local members member
    members=$(tar -tvf "$1") || die "cannot read the archive $CRI_DOCKERD_FROM"
    # Mode, owner, size, day, hour, name.
    member=$(awk -v pattern="$2" '/^-/ { sub(/^[^ ]+ +[^ ]+ +[^ ]+ +[^ ]+ +[^ ]+ /, ""); if ($0 ~ pattern) { print; exit } }' <<<"$members")
    : >"$3"
    # The name as it stands, so that a program is never taken for a pattern.
    [[ -z $member ]] || tar -xOf "$1" --no-wildcards -- "$member" >"$3"
    rm -f "$1"
}

# Installs cri-dockerd over any copy from the Kubernetes directory, and runs it once so that a missing library fails the bake.
lay_cri_dockerd() {
    [[ -z $CRI_DOCKERD_LEFT_OUT ]] || rm -f "$TREE/usr/bin/cri-dockerd"
    [[ -z $CRI_DOCKERD_PROGRAM ]] || install -m 0755 "$CRI_DOCKERD_PROGRAM" "$TREE/usr/bin/cri-dockerd"
    if [[ ! -e $TREE/usr/bin/cri-dockerd ]]; then
        say "the image has no cri-dockerd: $WITHOUT_CRI_DOCKERD (set ${OPTION[CRI_DOCKERD]} to include it)"
        return 0
    fi
    cri_dockerd_version "$TREE" >/dev/null
    warn_if_docker_misreads_images "$(chroot "$TREE" dockerd --version 2>&1 || true)"
}

# The agent refuses the same versions: see agent/node/src/bootstrap/runtime/docker.rs.
warn_if_docker_misreads_images() { # OUTPUT-OF-DOCKERD
    [[ $1 =~ \ (28\.[0-9]+\.[0-9]+|29\.0\.[0-9]+|29\.1\.[01])[^0-9] ]] || return 0
    say "warning: Docker ${BASH_REMATCH[1]} misreads preloaded container images, so nodes will reject runtime = \"docker\".
        Bake with a package repository that has Docker 29.1.2 or later. containerd and CRI-O are not affected."
}

cri_dockerd_version() { # TREE
    local text
    text=$(chroot "$1" cri-dockerd --version 2>&1) || die "cannot run cri-dockerd in the image: $text"
    # Such as: cri-dockerd 0.3.24 (eb5a5a5)
    grep -oEm 1 '[0-9]+(\.[0-9]+)+' <<<"$text" || echo unknown
}

# shellcheck shell=bash
# Selects the package repositories of the distribution and of Kubernetes. Sourced by `image/bake`.
# A distribution's repository is chosen in this order: an option such as MIRROR=, the host's apt sources, mkosi's default.

# Validates the mirror options, and normalises each to an HTTP or HTTPS URL without trailing slashes.
check_mirrors() {
    local option uri scheme
    for option in MIRROR SECURITY_MIRROR DEBIAN_MIRROR KUBERNETES_MIRROR; do
        uri=${!option-}
        [[ -n $uri ]] || continue
        [[ ${uri,,} =~ ^https?://[^/[:space:]]+(/[^[:space:]]*)?$ ]] ||
            die "${OPTION_WITH[$option]}$uri is not an HTTP or HTTPS URL, such as http://mirror.example/debian; other schemes are not supported"
        while [[ $uri == */ ]]; do uri=${uri%/}; done
        # apt knows schemes in small letters only.
        scheme=${uri%%:*}
        printf -v "$option" %s "${scheme,,}:${uri#*:}"
    done
    # The folder of a minor is found by `kubernetes_sandbox_tree`; mirrors' pages print the whole of it.
    [[ ! ${KUBERNETES_MIRROR-} =~ ^(.+)/core:?/stable:?(/v1\.[0-9]+(/deb)?)?$ ]] || KUBERNETES_MIRROR=${BASH_REMATCH[1]}
}

# What is baked, as `image/release` and `image/tools` have it.
DEBIAN_RELEASE=trixie UBUNTU_RELEASE=noble
UBUNTU_KEYRING=/usr/share/keyrings/ubuntu-archive-keyring.gpg

# Repositories that look like a distribution's but belong to a vendor or hold only retired releases. If no repository is reachable,
# so that none can be checked, these are never chosen.
OTHERS='docker|yarnpkg|virtualbox|launchpad|microsoft|//old-releases\.|//archive\.debian\.'

# The repository chosen for each NAME by `find_archive`.
declare -A HOST_ARCHIVES=()

host_sources() { "$IMAGE/steps/apt-sources" "$1" || true; } # NAME

# Chooses the repository NAME: the first of the host's apt sources that belongs to the distribution, otherwise mkosi's default.
# Probes each source once and logs why it is skipped. OPTION is the remedy if there is no repository at all.
find_archive() { # NAME SUITE ORIGIN OPTION
    local uri why code default unreachable=''
    [[ -z ${HOST_ARCHIVES[$1]-} ]] || return 0
    while read -r uri; do
        code=0
        why=$(ask_archive "$uri" "$2" "$3") || code=$?
        ((code != 0)) || { HOST_ARCHIVES[$1]=$uri && return 0; }
        say "skipping this host's apt source $uri: $why"
        ((code != 2)) || [[ -n $unreachable || $uri =~ $OTHERS ]] || unreachable=$uri
    done < <(host_sources "$1")
    default=$(default_archive "$1")
    [[ -n $default$unreachable ]] ||
        die "no package repository for $3 $2: this host's apt sources have none, and mkosi's default is unknown because mkosi
is neither installed nor available from those sources. Pass ${4}URL, or install mkosi (any version)."
    HOST_ARCHIVES[$1]=${default:-$unreachable}
    [[ -n $default && -n $unreachable ]] || return 0
    # If neither is reachable, for example without a network, the host's own source is the better guess.
    why=$(ask_archive "$default" "$2" "$3") || {
        say "using the unreachable apt source $unreachable anyway, because the default $default also failed: $why"
        HOST_ARCHIVES[$1]=$unreachable
    }
}

# Prints mkosi's default for the repository NAME, or nothing. The bake still writes the sources itself: mkosi's own list is all or
# nothing, adds source and debug packages, and is of no use for downloading mkosi.
default_archive() { # NAME
    local name=${1%-security} uri
    uri=$(read_mkosi_default "$name")
    if [[ -z $uri ]] && download_host_mkosi; then uri=$(read_mkosi_default "$name"); fi
    # Security updates come from the same host, as with MIRROR=, so a firewall has to allow only one.
    [[ -z $uri ]] || printf '%s\n' "$uri${1#"$name"}"
}

# Reads the default from the first mkosi that has one: downloaded for the bake, installed (package, venv or git checkout), or
# downloaded by `download_host_mkosi`.
read_mkosi_default() { # NAME
    local packages=("$CACHE/mkosi/usr/lib/python3/dist-packages/mkosi") package prefix
    if prefix=$(type -P mkosi); then
        prefix=$(realpath -m "$(realpath "$prefix")/../..")
        packages+=("$prefix"/lib/python3*/*-packages/mkosi "$prefix/mkosi")
    fi
    for package in "${packages[@]}" "$CACHE/mkosi-of-host/usr/lib/python3/dist-packages/mkosi"; do
        [[ ! -d $package ]] || ! "$IMAGE/steps/mkosi-mirror" "$1" "$package" || return 0
    done
}

# The host distribution's mkosi may be too old to bake with (20.2 in Ubuntu 24.04), but it has the URL of Debian's repository, which
# has a newer one.
download_host_mkosi() {
    local uri
    say "downloading this host's mkosi package to read its default package repositories"
    ! download_mkosi "$CACHE/mkosi-of-host" || return 0
    # Ubuntu has mkosi in universe, which the host may have disabled.
    for uri in $(host_sources ubuntu) $(host_sources ubuntu-ports); do
        ! download_mkosi "$CACHE/mkosi-of-host" "$(source_entry "$uri" "$UBUNTU_RELEASE" universe "$UBUNTU_KEYRING")" || return 0
    done
    return 1
}

# Unpacks the mkosi package from SOURCES (deb822; default: the host's) into DIRECTORY. Installs nothing, needs no root, and leaves
# the host's package lists unchanged.
download_mkosi() { # DIRECTORY [SOURCES]
    local apt=$CACHE/apt code=0
    local options=(-q -o "Dir::State::lists=$apt/lists" -o "Dir::State::status=$apt/status" -o "Dir::Cache=$apt/cache"
        -o APT::Sandbox::User=root -o Acquire::Languages=none -o Acquire::IndexTargets::deb::DEP-11::DefaultEnabled=false)
    rm -rf "$apt" "$1" "$1.new"
    mkdir -p "$CACHE"
    # The URL of a mirror may contain a password.
    mkdir -m 0700 "$apt"
    mkdir -p "$apt"/{sources,lists/partial,cache/archives/partial}
    : >"$apt/status"
    if (($# > 1)); then
        printf '%s\n' "$2" >"$apt/sources/mkosi.sources"
        options+=(-o Dir::Etc::sourcelist=/dev/null -o "Dir::Etc::sourceparts=$apt/sources")
    fi
    [[ -z ${EXTRA_CA-} ]] || { ca_bundle && options+=(-o "Acquire::https::CaInfo=$CACHE/ca-bundle.pem"); }
    # One broken source fails the update, but mkosi may be in another. apt downloads only from sources that it verified.
    apt-get "${options[@]}" update >&2 || true
    (cd "$apt" && apt-get "${options[@]}" download mkosi >&2) && dpkg-deb -x "$apt"/mkosi_*.deb "$1.new" && mv "$1.new" "$1" || code=1
    rm -rf "$apt"
    return "$code"
}

# Checks that a repository belongs to the distribution and provides the release. Otherwise prints the reason, and returns 2 if the
# repository is unreachable and 1 if it is unsuitable.
ask_archive() { # URI SUITE ORIGIN
    local file said origin label codename
    [[ ${1,,} == http?(s)://* ]] || { echo "the bake supports only http and https, not ${1%%:*}" && return 1; }
    file=$(mktemp)
    if ! said=$(fetch_url "$1/dists/$2/InRelease" "$file" --retry 0 --connect-timeout 4 --max-time 10 2>&1); then
        rm -f "$file"
        case $said in
            *'error: 404'* | *'error: 410'*) echo "the repository does not provide $2" && return 1 ;;
            *) echo "the repository is unreachable ($said)" && return 2 ;;
        esac
    fi
    origin=$(release_field Origin "$file") label=$(release_field Label "$file") codename=$(release_field Codename "$file")
    rm -f "$file"
    if [[ $origin != "$3" || $label != "$3"* ]]; then
        echo "the repository does not belong to $3: its Origin is \"$origin\" and its Label is \"$label\"" && return 1
    elif [[ $codename != "$2" ]]; then
        echo "the repository's suite $2 has the wrong codename \"$codename\"" && return 1
    fi
}

release_field() { # FIELD FILE
    # The tail of a line in a page of the web may be anything.
    sed -n "/^$1: /{s///;s/[^[:alnum:] ._-]//g;p;q}" "$2"
}

# Debian's archive: that of Debian's image, and for every image that of the programs that bake.
debian_mirror() {
    local given
    given=$(given_debian_mirror)
    if [[ -n $given ]]; then
        printf '%s\n' "$given"
    else
        find_archive debian "$DEBIAN_RELEASE" Debian "$(debian_mirror_option)"
        printf '%s\n' "${HOST_ARCHIVES[debian]}"
    fi
}

# What an option says of it; empty where none does.
given_debian_mirror() {
    if [[ $DISTRO == debian && -n ${MIRROR-} ]]; then printf '%s\n' "$MIRROR"; else printf '%s\n' "${DEBIAN_MIRROR-}"; fi
}

# The option that names another.
debian_mirror_option() {
    if [[ $DISTRO == debian ]]; then echo "${OPTION[MIRROR]}"; else echo "${OPTION[DEBIAN_MIRROR]}"; fi
}

# Empty where MIRROR= does not say.
debian_security_mirror() {
    local mirror
    mirror=$(given_debian_mirror)
    if [[ -n ${SECURITY_MIRROR-} ]]; then
        printf '%s\n' "$SECURITY_MIRROR"
    elif [[ -z $mirror ]]; then
        find_archive debian-security "$DEBIAN_RELEASE-security" Debian "${OPTION[SECURITY_MIRROR]}"
        printf '%s\n' "${HOST_ARCHIVES[debian-security]}"
    elif [[ $mirror == */debian ]]; then
        # Mirrors keep both archives side by side.
        printf '%s\n' "$mirror-security"
    fi
}

# Ubuntu keeps amd64 in one archive and all other architectures in another.
ubuntu_mirror() {
    local name=ubuntu
    [[ $ARCHITECTURE == amd64 ]] || name=ubuntu-ports
    if [[ -n ${MIRROR-} ]]; then
        printf '%s\n' "$MIRROR"
    else
        find_archive "$name" "$UBUNTU_RELEASE" Ubuntu "${OPTION[MIRROR]}"
        printf '%s\n' "${HOST_ARCHIVES[$name]}"
    fi
}

# Asks for the archives of a distribution here and not in a subshell, which would forget what it found.
find_mirrors() { # DISTRIBUTION
    case $1 in
        debian) debian_mirror && debian_security_mirror ;;
        ubuntu) ubuntu_mirror ;;
    esac >/dev/null
}

distribution_mirror() {
    if [[ $DISTRO == debian ]]; then debian_mirror; else ubuntu_mirror; fi
}

# Warns about mirror settings that are probably wrong.
mirror_warnings() {
    if [[ $DISTRO == debian && -z $(debian_security_mirror) ]]; then
        say "warning: the image will have no security updates: $(debian_mirror) does not end in /debian, so the URL of its
        security repository is unknown. Set ${OPTION[SECURITY_MIRROR]} to that URL."
    fi
    if [[ $DISTRO == ubuntu && $ARCHITECTURE != amd64 && -n ${MIRROR-} && $MIRROR != *-ports ]]; then
        say "warning: ${OPTION_WITH[MIRROR]}$MIRROR may have no $ARCHITECTURE packages: most mirrors keep them in a separate repository, ubuntu-ports"
    fi
}

source_entry() { # URI SUITES COMPONENTS KEYRING
    printf 'Types: deb\nURIs: %s\nSuites: %s\nComponents: %s\nSigned-By: %s\n\n' "$1" "$2" "$3" "$4"
}

debian_sources() {
    local keyring=/usr/share/keyrings/debian-archive-keyring.gpg security release=$DEBIAN_RELEASE
    find_mirrors debian
    source_entry "$(debian_mirror)" "$release $release-updates" main "$keyring"
    security=$(debian_security_mirror)
    [[ -z $security ]] || source_entry "$security" "$release-security" main "$keyring"
}

ubuntu_sources() {
    local release=$UBUNTU_RELEASE
    find_mirrors ubuntu
    source_entry "$(ubuntu_mirror)" "$release $release-updates $release-security" 'main universe' "$UBUNTU_KEYRING"
}

# A sandbox tree: what mkosi's apt finds in /etc. Its sources replace those that mkosi would make up.
sandbox_tree() { # DISTRIBUTION FOLDER
    local list=$2/etc/apt/sources.list.d/mkosi.sources
    rm -rf "$2"
    mkdir -p "${2%/*}"
    # The URLs of mirrors and proxies may have passwords in them.
    mkdir -m 0700 "$2"
    mkdir -p "${list%/*}" "$2/etc/apt/apt.conf.d"
    case $1 in
        debian) debian_sources >"$list" ;;
        ubuntu) ubuntu_sources >"$list" ;;
    esac
    [[ -z ${EXTRA_CA-} ]] || sandbox_ca "$2"
    sandbox_proxy "$2"
}

# The way out, as curl takes it from the environment.
sandbox_proxy() { # FOLDER
    local http=${http_proxy:-${HTTP_PROXY-}} https=${https_proxy:-${HTTPS_PROXY-}} direct=${no_proxy:-${NO_PROXY-}} host
    [[ -n $http$https ]] || return 0
    {
        printf 'Acquire::http::Proxy "%s";\nAcquire::https::Proxy "%s";\n' "${http:-$https}" "${https:-$http}"
        for host in ${direct//,/ }; do
            printf 'Acquire::http::Proxy::%s "DIRECT";\nAcquire::https::Proxy::%s "DIRECT";\n' "$host" "$host"
        done
    } >"$1/etc/apt/apt.conf.d/91-kindling-proxy"
}

# What the bake trusts: this machine's certificate authorities and the operator's. For curl and apt, which take one file.
ca_bundle() {
    local file found=''
    for file in /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt; do
        [[ ! -s $file ]] || { found=$file && break; }
    done
    mkdir -p "$CACHE"
    cat ${found:+"$found"} "$EXTRA_CA" >"$CACHE/ca-bundle.pem"
}

sandbox_ca() { # FOLDER
    ca_bundle
    install -D -m 0644 "$CACHE/ca-bundle.pem" "$1/etc/apt/kindling-ca.pem"
    echo 'Acquire::https::CaInfo "/etc/apt/kindling-ca.pem";' >"$1/etc/apt/apt.conf.d/90-kindling-ca"
}

# curl as the bake uses it everywhere: with the operator's CA, and never without an end.
fetch_url() { # URL FILE [OPTION...]
    local options=(-fsSL --retry 3 --connect-timeout 30 --speed-limit 1000 --speed-time 60 --max-time 1800)
    [[ -z ${EXTRA_CA-} ]] || { ca_bundle && options+=(--cacert "$CACHE/ca-bundle.pem"); }
    # By a pipe: a URL may have a password in it, and arguments are everybody's to read.
    local url=${1//\\/\\\\}
    printf 'url = "%s"\n' "${url//\"/\\\"}" | curl "${options[@]}" "${@:3}" -o "$2" --config -
}

# Of pkgs.k8s.io and most mirrors; and without colons, as some object stores want names.
KUBERNETES_LAYOUTS=(core:/stable:/@MINOR@/deb core/stable/@MINOR@/deb)

kubernetes_sandbox_tree() { # FOLDER
    local minor=v${KUBERNETES_VERSION%.*} key=$1/etc/apt/keyrings/kubernetes.asc layout uri='' why='' failures=()
    mkdir -p "${key%/*}" "$1/etc/apt/sources.list.d"
    for layout in "${KUBERNETES_LAYOUTS[@]}"; do
        uri=$KUBERNETES_MIRROR/${layout/@MINOR@/$minor}
        if why=$(fetch_url "$uri/Release.key" "$key" 2>&1); then
            # Some mirrors respond with a web page instead of a 404 error.
            ! head -c 64 "$key" | grep -aq '^-----BEGIN PGP PUBLIC KEY BLOCK-----' || break
            why='the response is not a public key (expected -----BEGIN PGP PUBLIC KEY BLOCK-----)'
        fi
        failures+=("  $uri/Release.key: $why")
        uri=
    done
    [[ -n $uri ]] || die "cannot download the signing key of the Kubernetes $minor packages: set ${OPTION[KUBERNETES_MIRROR]} to another mirror,
${OPTION[PROXY]} to a proxy, or ${OPTION[EXTRA_CA]} to a private CA. Tried:
$(printf '%s\n' "${failures[@]}")"
    printf 'Types: deb\nURIs: %s/\nSuites: /\nSigned-By: /etc/apt/keyrings/kubernetes.asc\n' "$uri" \
        >"$1/etc/apt/sources.list.d/kubernetes.sources"
    allow_old_signature "$uri" "$1"
}

# The repositories of older minor versions still have OpenPGP version 3 signatures, which the apt in the tools tree has rejected
# since February 2026. This bake accepts them if they were made with the right key.
allow_old_signature() { # URI FOLDER
    local file=$CACHE/kubernetes-signature policy=$2/etc/crypto-policies/back-ends/apt-sequoia.config version
    fetch_url "$1/InRelease" "$file" 2>/dev/null || fetch_url "$1/Release.gpg" "$file" 2>/dev/null ||
        die "$1 is not a signed package repository: cannot download InRelease or Release.gpg"
    version=$("$IMAGE/steps/signature-version" "$file") || die "cannot parse the signature of the repository $1"
    ((version == 3)) || return 0
    say "$1 has an OpenPGP version 3 signature, which apt rejects by default: accepting it for this bake"
    mkdir -p "${policy%/*}"
    sed -E 's/^signature\.v3[ =].*/signature.v3 = "always"/' "$TOOLS/usr/share/apt/default-sequoia.config" >"$policy"
    grep -q '^signature.v3 = "always"' "$policy" || printf '\n[packets]\nsignature.v3 = "always"\n' >>"$policy"
}

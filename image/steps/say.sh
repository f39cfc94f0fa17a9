# shellcheck shell=bash
# Logging and error reporting for `image/bake` and `image/ova`. PROGRAM is the script's name.

# `kindling image build` sets KINDLING_COMMAND to its command line.
SHOWN_PROGRAM=${KINDLING_COMMAND:+kindling} SHOWN_PROGRAM=${SHOWN_PROGRAM:-${PROGRAM-}}

say() { printf '[%4ds] %s\n' "$SECONDS" "$*" | masked | as_flags >&2; }
die() { printf '%s: %s\n' "$SHOWN_PROGRAM" "$*" | masked | as_flags >&2; exit 1; }
# The URL of a proxy or mirror may contain a password.
masked() { sed -E 's|(://)[^/[:space:]]+@|\1...@|g'; }

# Print the location of a command that fails under `set -e`, also in functions and subshells. A failed subshell fails its parent,
# so the innermost location is printed first. `die` prints its own reason instead.
set -o errtrace
shopt -s inherit_errexit
ended() { # CODE FILE LINE COMMAND
    printf '%s: command failed with exit code %s at %s:%s: %s\n' "$PROGRAM" "$1" "${2#"$ROOT/"}" "$3" "$4" >&2
}
trap 'ended "$?" "${BASH_SOURCE[0]-$0}" "$LINENO" "$BASH_COMMAND"' ERR

# The options of `image/bake`, of which `make image` passes on those that are set.
OPTIONS=(DISTRO KUBERNETES KUBERNETES_DIR KUBERNETES_VERSION KUBERNETES_MIRROR ARCHITECTURE MIRROR SECURITY_MIRROR DEBIAN_MIRROR
    CONTAINERD CONTAINERD_SHA256 UPDATE_IMAGES CRI_DOCKERD CRI_DOCKERD_SHA256 IMAGES IMAGE_REPOSITORY IMAGE_MIRRORS PACKAGES EXTRA_CA SSH_KEY PUBLISHER_KEY PROXY AGENT OUT KINDLING_CACHE
    ADDONS UNITS TREE_ONLY UPDATE UPDATE_XZ REFRESH SECURE_BOOT_KEY SECURE_BOOT_CERTIFICATE SOURCE_DATE_EPOCH)

# By which whatever fetches goes where PROXY= is not given.
PROXIES=(http_proxy https_proxy no_proxy HTTP_PROXY HTTPS_PROXY NO_PROXY)

# Under `kindling image build`, replaces the options in a message by their flags.
as_flags() {
    [[ -n ${KINDLING_COMMAND-} ]] || { cat && return; }
    local name flag script='s/\b(TREE_ONLY|UPDATE|UPDATE_XZ|REFRESH)=1/\1=/g;'
    for name in "${OPTIONS[@]}"; do
        flag=${name#KINDLING_} flag=${flag//_/-} flag=--${flag,,}
        script+="s/\b$name=([[:space:],:;.]( |$)|[[:space:]]|$)/$flag\1/g; s/\b$name=/$flag /g;"
    done
    sed -E "$script"
}

# Prints the command that repeats this call as root. sudo does not pass on the caller's variables.
again() {
    local name words=() kept=KINDLING_CACHE
    if [[ -n ${KINDLING_COMMAND-} ]]; then
        # By name, because the values may contain passwords.
        for name in "${OPTIONS[@]/#/KINDLING_}" SOURCE_DATE_EPOCH "${PROXIES[@]}"; do kept+=${!name:+,$name}; done
        echo "sudo --preserve-env=$kept $KINDLING_COMMAND"
        return
    fi
    for name in "${OPTIONS[@]}" "${PROXIES[@]}"; do
        [[ -z ${!name-} ]] || words+=("$name=${!name@Q}")
    done
    printf 'sudo env %s %s\n' "${words[*]}" "${ROOT@Q}/$PROGRAM"
}

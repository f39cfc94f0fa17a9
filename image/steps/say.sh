# shellcheck shell=bash
# Logging and error reporting for `image/bake` and `image/ova`. PROGRAM is the script's name.

# `kindling image build` sets KINDLING_COMMAND to its command line.
SHOWN_PROGRAM=${KINDLING_COMMAND:+kindling} SHOWN_PROGRAM=${SHOWN_PROGRAM:-${PROGRAM-}}

say() { printf '[%4ds] %s\n' "$SECONDS" "$*" | masked >&2; }
die() { printf '%s: %s\n' "$SHOWN_PROGRAM" "$*" | masked >&2; exit 1; }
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

# For messages, OPTION[NAME] is how the caller spells an option: `NAME=`, or `--name` under `kindling image build`. A value may
# directly follow OPTION_WITH[NAME].
declare -gA OPTION OPTION_WITH
OPTIONS=()
read_options() {
    local name flag value
    while IFS='|' read -r name flag value _; do
        [[ $name != '#'* ]] || continue
        OPTIONS+=("$name")
        if [[ -n ${KINDLING_COMMAND-} ]]; then
            OPTION[$name]=--$flag OPTION_WITH[$name]="--$flag "
        else
            OPTION[$name]=$name= OPTION_WITH[$name]=$name=
            [[ -n $value ]] || OPTION[$name]+=1
        fi
    done <"${BASH_SOURCE[0]%/*}/../options"
}
read_options

# By which whatever fetches goes where PROXY= is not given.
PROXIES=(http_proxy https_proxy no_proxy HTTP_PROXY HTTPS_PROXY NO_PROXY)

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

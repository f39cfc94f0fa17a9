# shellcheck shell=bash
# shellcheck disable=SC2154  # set by tools/test-image
# Lets tools/test-image bake with DISTRO=ubuntu from tests/ubuntu/archive. The result is not Ubuntu: it only runs the bake's code for it.

# The bake gets a separate cache, because the keys of its steps do not include the mirror, and its tools must trust the imitation.
prepare_rehearsal() {
    local cache mirror port tools deadline=$((SECONDS + 300))
    cache=$(realpath -m "${KINDLING_CACHE:-.cache}")
    need_packages gpg1:gnupg1
    mirror=${DEBIAN_MIRROR:-$(image/steps/apt-sources debian | sed -n 1p)}
    [[ -n $mirror ]] || { echo "the Ubuntu rehearsal needs Debian's repository: set DEBIAN_MIRROR=" >&2 && exit 1; }
    compgen -G "$cache/image/tools-*" >/dev/null || TEST_DISTRO=debian TREE_ONLY=1 UPDATE='' tools/test-image --named >&2

    export KINDLING_CACHE=$cache/ubuntu-rehearsal
    port=$(port)
    tests/ubuntu/archive "$work/archive" "$port" "$mirror" 2>"$work/archive.log" &
    servers+=($!)
    export MIRROR=http://127.0.0.1:$port
    until curl --fail --silent --noproxy '*' --output "$work/keyring.gpg" "$MIRROR/keyring.gpg"; do
        if ! kill -0 "${servers[-1]}" || ((SECONDS > deadline)); then
            echo "the imitation of Ubuntu's repository did not start: $(<"$work/archive.log")" >&2
            exit 1
        fi
        sleep 1
    done
    mkdir -p "$KINDLING_CACHE/image"
    for tools in "$cache"/image/tools-*; do
        [[ -d $KINDLING_CACHE/image/${tools##*/} ]] || cp -al "$tools" "$KINDLING_CACHE/image/"
        cp --remove-destination "$work/keyring.gpg" "$KINDLING_CACHE/image/${tools##*/}/usr/share/keyrings/ubuntu-archive-keyring.gpg"
    done
}

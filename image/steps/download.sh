# shellcheck shell=bash
# Downloads that are pinned by their SHA-256 checksum. Sourced by `image/bake`.

is_url() { [[ ${1,,} == http?(s)://* ]]; }

verify_sha256() { # NAME FILE SOURCE CHECKSUM
    local sum
    sum=$(sha256sum "$2")
    [[ ${sum%% *} != "$4" ]] || return 0
    # The next bake downloads a cached file again.
    [[ $2 != "$CACHE"/* ]] || rm -f "$2"
    die "$1 from $3 has the wrong checksum:
  actual sha256:   ${sum%% *}
  expected sha256: $4"
}

# Downloads FILE unless it is cached. A cached file is verified too.
download_verified() { # NAME URL CHECKSUM FILE REMEDIES
    local why
    if [[ -s $4 ]]; then
        verify_sha256 "$1" "$4" "$2" "$3"
        return 0
    fi
    say "downloading $1: $2"
    mkdir -p "${4%/*}"
    rm -f "$4.new"
    why=$(fetch_url "$2" "$4.new" 2>&1) || die "cannot download $1 from $2: $why
$5"
    verify_sha256 "$1" "$4.new" "$2" "$3"
    mv "$4.new" "$4"
}

# shellcheck shell=bash
# Installs a pinned program from conda-forge into the cache.

# Prints the program's path. Without micromamba, that is the one on PATH, and the function fails if there is none.
conda_program() ( # PROGRAM PACKAGE VERSION
    prefix=$(realpath -m "${KINDLING_CACHE:-.cache}")/$1-$3
    if [[ ! -e $prefix/installed ]] && ! command -v micromamba >/dev/null; then
        command -v "$1" || { echo "$1 not found: install micromamba, or $1 $3" >&2 && exit 3; }
        exit 0
    fi
    mkdir -p "${prefix%/*}"
    exec 9>"$prefix.lock"
    flock -w 600 9 || { echo "timed out waiting for another process to install $prefix" >&2 && exit 1; }
    if [[ ! -e $prefix/installed ]]; then
        echo "installing $1 into $prefix" >&2
        rm -rf "$prefix"
        timeout 600 micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge "$2==$3" >&2 ||
            { echo "cannot install $2 $3 from conda-forge: check the network, then run this again" >&2 && exit 1; }
        touch "$prefix/installed"
    fi
    echo "$prefix/bin/$1"
)

# shellcheck shell=bash
# Installs pinned Python packages into the cache.

# Fails unless python3 is at least the version in .python-version.
check_python() {
    local wanted
    wanted=$(<.python-version)
    python3 -c "import sys; sys.exit(sys.version_info < (${wanted/./, }))" && return
    echo "the tests need Python $wanted or newer as python3: install it, and run \`sudo env \"PATH=\$PATH\" make ...\`" >&2
    return 1
}

# Prints the directory of a virtual environment with the packages in REQUIREMENTS.
python_environment() ( # NAME REQUIREMENTS
    venv=$(realpath -m "${KINDLING_CACHE:-.cache}")/$1-$({ cat "$2" && python3 --version; } | sha256sum | cut -c1-12)
    mkdir -p "${venv%/*}"
    exec 9>"$venv.lock"
    flock -w 600 9 || { echo "timed out waiting for another process to install $venv" >&2 && exit 1; }
    if [[ ! -e $venv/installed ]]; then
        check_python || exit 1
        echo "installing $2 into $venv" >&2
        rm -rf "$venv"
        python3 -m venv "$venv" || exit 1
        "$venv/bin/pip" install -q -r "$2" >&2 ||
            { echo "cannot install $2 from PyPI: check the network and pip's configuration, then run this again" >&2 && exit 1; }
        touch "$venv/installed"
    fi
    echo "$venv"
)

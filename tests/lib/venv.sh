# shellcheck shell=bash
# Installs pinned Python packages into the cache. Needs tests/lib/packages.sh.

# Prints the directory of a virtual environment with the packages in REQUIREMENTS.
python_environment() ( # NAME REQUIREMENTS
    venv=$(realpath -m "${KINDLING_CACHE:-.cache}")/$1-$({ cat "$2" && python3 --version; } | sha256sum | cut -c1-12)
    mkdir -p "${venv%/*}"
    exec 9>"$venv.lock"
    flock -w 600 9 || { echo "timed out waiting for another process to install $venv" >&2 && exit 1; }
    if [[ ! -e $venv/installed ]]; then
        need_packages /usr/share/doc/python3-venv:python3-venv || exit 1
        echo "installing $2 into $venv" >&2
        rm -rf "$venv"
        python3 -m venv "$venv" || exit 1
        "$venv/bin/pip" install -q -r "$2" >&2 ||
            { echo "cannot install $2 from PyPI: check the network and pip's configuration, then run this again" >&2 && exit 1; }
        touch "$venv/installed"
    fi
    echo "$venv"
)

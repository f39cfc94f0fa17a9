# shellcheck shell=bash
# Checks what the demo and the tests cannot install. It takes seconds, and does not change the host.

# The free disk space that a run needs once Kubernetes and the base image are cached.
WARM_DISK_GB=4

is_first_run() { ! compgen -G "${KINDLING_CACHE:-.cache}/image/*/base-*" >/dev/null; }

# Prints the requirements and the duration, then exits with every unmet requirement.
# The arguments are the disk space of the first run, the duration with warm caches, and the time that the first run adds.
check_prerequisites() { # COMMAND COLD-GB MINUTES COLD-MINUTES [FURTHER-CHECK]
    local gigabytes=$2 minutes=$3 first='' problems
    if is_first_run; then minutes=$(($3 + $4)) first=' first'; else gigabytes=$((gigabytes / 3 > WARM_DISK_GB ? gigabytes / 3 : WARM_DISK_GB)); fi
    echo "\`$1\` needs root, Rust, Go and $gigabytes GB of disk space, and installs missing Debian packages."
    echo "This$first run should take about $minutes min on two fast cores; slow hosts take up to three times as long."
    problems=$(
        ((EUID == 0)) || echo "root is required for packages, mounts and network namespaces: run \`sudo $1\`"
        command -v apt-get >/dev/null || echo "apt-get is missing: use a Debian or Ubuntu host"
        image/cargo --version 2>&1 >/dev/null || true
        tests/kubernetes/build --check 2>&1 | sed 's|^tests/kubernetes/build: ||' || true
        "${5:-true}" 2>&1 || true
        disk_problem . "$gigabytes"
        disk_problem "${KINDLING_CACHE:-.cache}" "$gigabytes"
    )
    [[ -z $problems ]] || { uniq <<<"$problems" | sed 's/^/error: /' >&2 && exit 1; }
}

# On a full disk, programs fail with errors that do not state the cause.
disk_problem() { # DIRECTORY GB
    local directory=$1 free mount
    while [[ ! -d $directory ]]; do directory=$(dirname "$directory"); done
    read -r free mount < <(df --output=avail,target --block-size=1GB "$directory" | tail -n 1)
    ((free >= $2)) || echo "the file system $mount has $free GB free, but $2 GB are needed: free up $(($2 - free)) GB"
}

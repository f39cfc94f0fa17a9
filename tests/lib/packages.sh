# shellcheck shell=bash
# Installs missing packages, each given as COMMAND:PACKAGE, or as FILE:PACKAGE where it has no command. Without root, prints which.

need_packages() {
    local pair missing=()
    for pair in "$@"; do
        PATH=$PATH:/usr/sbin:/sbin command -v "${pair%%:*}" >/dev/null || [[ $pair == /* && -e ${pair%%:*} ]] || missing+=("${pair#*:}")
    done
    ((${#missing[@]})) || return 0
    if ((EUID != 0)); then
        echo "missing packages; install them as root: apt-get install ${missing[*]}" >&2
        return 1
    fi
    echo "installing ${missing[*]}" >&2
    apt_install "${missing[@]}" >&2
}

need_image() { # DIRECTORY
    [[ ! -d $1/tree ]] || return 0
    echo "$1 contains no image; bake it with: TEST_IMAGE=$1 tools/test-image" >&2
    return 1
}

need_disk() { # DIRECTORY
    [[ ! -s $1/kindling.qcow2 ]] || return 0
    echo "$1 contains no disk; bake it without TREE_ONLY: TEST_IMAGE=$1 tools/test-image" >&2
    return 1
}

# Installs the packages that `kindling up --driver $1` needs, or those of the tests' libvirt hosts.
need_driver() {
    case $1 in
        qemu) image/qemu-packages >&2 ;;
        machines) need_packages systemd-nspawn:systemd-container ip:iproute2 && need_inotify ;;
        libvirt) need_driver qemu && need_packages libvirtd:libvirt-daemon-system virsh:libvirt-clients sshd:openssh-server ssh:openssh-client ;;
        *) echo "need_driver: unknown driver $1: use qemu, machines or libvirt" >&2 && return 1 ;;
    esac
}

# nspawn containers share root's inotify instances, and the default of 128 is too low for a cluster of six nodes.
need_inotify() {
    local limit=/proc/sys/fs/inotify/max_user_instances
    (($(<"$limit") >= 1024)) || ! [[ -w $limit ]] || {
        echo "raising fs.inotify.max_user_instances to 1024 until the next reboot: each nspawn container needs about 20 instances" >&2
        # A host that is itself a container may not write it; `kindling up` reports what is wrong then.
        echo 1024 2>/dev/null >"$limit" || true
    }
}

# One at a time: tests run beside one another. The lock ends with the parentheses: what comes after may take hours. Daemons that come
# with a package start on this machine neither now nor at its next boot: the tests start their own.
apt_install() {
    (
        local apt=(apt-get -qq -o DPkg::Lock::Timeout=600) policy=/usr/sbin/policy-rc.d own='# made by kindling for the time of an installation' enabled
        flock 9
        # A file that a killed run left may be replaced, too.
        if [[ ! -e $policy ]] || grep -qxF "$own" "$policy"; then
            trap 'rm -f "$policy"' EXIT
            trap 'exit 1' INT TERM HUP
            printf '#!/bin/sh\n%s\nexit 101\n' "$own" >"$policy"
            chmod +x "$policy"
        fi
        enabled=$(units_that_start)
        "${apt[@]}" update && DEBIAN_FRONTEND=noninteractive "${apt[@]}" install -y --no-install-recommends "$@" || exit 1
        LC_ALL=C comm -13 <(printf '%s\n' "$enabled") <(units_that_start) | while read -r unit; do
            echo "disabling the newly installed $unit; to start it at boot, run: systemctl enable $unit" >&2
            systemctl disable --quiet "$unit" 2>/dev/null || true
        done
    ) 9<"${BASH_SOURCE[0]}"
}
# The units that start at this machine's boot; none where there is no systemd.
units_that_start() { systemctl list-unit-files --no-legend --state=enabled 2>/dev/null | cut -d ' ' -f 1 | LC_ALL=C sort || true; }

# Requests to the machines of the tests and to servers on loopback go through no proxy.
no_proxy=${no_proxy:-${NO_PROXY-}}
export no_proxy=${no_proxy:+$no_proxy,}127.0.0.1,localhost,10.0.0.0/24
export NO_PROXY=$no_proxy

# Chooses where Kubernetes comes from, once for all that follows: a server that answers now may not do so in a minute.
choose_source() {
    local made
    made=$(tests/kubernetes/build) || return 1
    export KUBERNETES_SOURCE=module
    [[ ${made##*/} != *-release-* ]] || KUBERNETES_SOURCE=release
}

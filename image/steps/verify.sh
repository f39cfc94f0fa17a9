# shellcheck shell=bash
# Checks that the root file system and the disk have what a node needs. Sourced by `image/bake`.

node_needs() { # KIND
    awk -v kind="$1" -v own="$1-$ARCHITECTURE" '$1 == kind || $1 == own { for (i = 2; i <= NF; i++) print $i }' "$IMAGE/steps/node-needs"
}

check_programs() {
    local programs missing
    mapfile -t programs < <(node_needs program)
    # shellcheck disable=SC2016  # expanded in the image
    missing=$(PATH=/usr/sbin:/usr/bin:/sbin:/bin chroot "$TREE" sh -c 'for name; do [ -x "$(command -v "$name")" ] || printf " %s" "$name"; done' - "${programs[@]}")
    [[ -z $missing ]] || die "the image lacks programs that the nodes need:$missing. Add the packages that provide them to ${OPTION[PACKAGES]},
or the binaries to KUBERNETES_DIR/bin"
}

# Prints the directory of the kernel that the disk boots. mkosi writes a unified kernel image for each kernel under the same name,
# newest first, so the oldest remains.
booted_kernel() {
    find "$TREE/usr/lib/modules" -mindepth 2 -maxdepth 2 -name 'vmlinu[xz]*' -printf '%h\n' | sort -uV | sed -n 1p
}

check_kernel() {
    local name missing=() kernel
    kernel=$(booted_kernel)
    [[ -n $kernel ]] || die "the root file system has no kernel: no package from the distribution or ${OPTION[PACKAGES]} installed usr/lib/modules/*/vmlinuz"
    for name in $(node_needs module); do
        grep -qsE "/${name//[-_]/[-_]}\.ko(\.[a-z]+)?(:|$)" "$kernel"/modules.{dep,builtin} || missing+=("$name")
    done
    ((${#missing[@]} == 0)) || die "kernel ${kernel##*/} lacks required modules: ${missing[*]}. The image would not boot, or its nodes
would not work. Add a package that provides the modules to ${OPTION[PACKAGES]} (Ubuntu: linux-image-generic)"
}

# The preloaded images need their file capabilities, and overlayfs needs the marks of opaque directories.
check_extended_attributes() { # RAW
    local start requests=$1.requests wanted found
    start=$(sfdisk --json "$1" | run_tool jq '.partitiontable.partitions[] | select(.name == "kindling-var") | .start')
    # debugfs cannot quote a quotation mark, and getfattr escapes other unusual characters with a backslash.
    run_tool getfattr --recursive --physical --no-dereference --absolute-names --match '^(security\.capability|trusted\..*|user\..*)$' "$TREE/var" |
        PREFIX="# file: $TREE/var" awk 'index($0, ENVIRON["PREFIX"]) == 1 { path = substr($0, length(ENVIRON["PREFIX"]) + 1); next }
            NF && path !~ /["\\]/ { printf "ea_get -x \"%s\" %s\n", path, $0 }' >"$requests"
    wanted=$(wc -l <"$requests")
    found=$(run_tool debugfs -f "$requests" "$1?offset=$((start * 512))" 2>"$CACHE/debugfs.log" | grep -cE '^[a-z]+\.\S+ \([0-9]+\)' || true)
    ((found == wanted)) || die "the disk has only $found of the $wanted extended attributes in /var, so preloaded container images would
not work (log: $CACHE/debugfs.log). Bake as root on a file system that stores extended attributes, such as ext4 or XFS"
}

# shellcheck shell=bash
# shellcheck disable=SC2154  # set by the script that sources this
# A node for kindling-slot without a VM: a read-only root, an overlay on /etc, and a GPT disk in a file. The caller sets $work and
# $kindling, and runs in its own mount namespace. systemd-sysupdate, bootctl and gpg are the root's; only what needs a booted disk is
# replaced.

ROOT_TYPE=4f68bce3-e8cd-4db1-96e7-fbcaf984b709 VERITY_TYPE=2c7357ed-ebd2-46d9-aec1-23d437ec2bf5
[[ $(uname -m) != aarch64 ]] || ROOT_TYPE=b921b045-1df0-41c3-af44-4c6f280d3fae VERITY_TYPE=df3300ce-d69f-4c92-978c-9bfb0f38d820

# Mounts ROOT at $node, with the kindling-slot and transfer files of this repository.
mount_node() { # ROOT
    local layer=$work/layer directory source=image/mkosi.extra
    node=$work/node disk=$work/node/var/disk.raw
    mkdir -p "$node" "$layer"/usr/{bin,lib/kindling} "$work"/etc.{upper,work}
    cp -P "$source/usr/bin/kindling-slot" "$layer/usr/bin/"
    install_kindling "$layer"
    cp -r "$source/usr/lib/kindling/sysupdate" "$layer/usr/lib/kindling/"
    sed -i 's|^Path=auto$|Path=/var/disk.raw|' "$layer"/usr/lib/kindling/sysupdate/system/*.conf
    printf '#!/bin/bash\n[[ -e /run/is-container ]]\n' >"$layer/usr/bin/systemd-detect-virt"
    # Reports no labels: on a node they come from udev and can be outdated, so kindling-slot must read the GPT.
    cat >"$layer/usr/bin/lsblk" <<'END'
#!/bin/bash
case $* in
    '--json '*' /dev/mapper/root') echo '{"blockdevices": [{"path": "/dev/mapper/root", "type": "crypt"}, {"path": "/var/disk.raw", "type": "disk"}]}' ;;
    *) exit 1 ;;
esac
END
    # The node is in memory, and the real command would wait for every disk of the host.
    printf '#!/bin/bash\n' >"$layer/usr/bin/sync"
    # Not every root has ctr, and replace_program needs a file to cover.
    touch "$layer/usr/bin/ctr"
    chmod +x "$layer"/usr/bin/*
    # Hides the transfer files of ROOT, whose names may differ.
    python3 -c 'import os, sys; os.setxattr(sys.argv[1], "trusted.overlay.opaque", b"y")' "$layer/usr/lib/kindling/sysupdate"
    mount -t overlay overlay -o "ro,lowerdir=$layer:$1" "$node"
    mount -t overlay overlay -o "lowerdir=$1/etc,upperdir=$work/etc.upper,workdir=$work/etc.work" "$node/etc"
    touch "$work/os-release"
    mount --bind "$work/os-release" "$node/usr/lib/os-release"
    for directory in boot run tmp var; do mount -t tmpfs tmpfs "$node/$directory"; done
    mount --rbind /dev "$node/dev"
    mount -t proc proc "$node/proc"
}

# Installs $kindling with the host's libraries, because the node's glibc may be older than the one that it was linked against.
install_kindling() { # LAYER
    local libraries loader
    mapfile -t libraries < <(ldd "$kindling" | grep -o '/[^ ]*')
    loader=$(printf '%s\n' "${libraries[@]##*/}" | grep '^ld-')
    mkdir -p "$1/usr/lib/host"
    cp "${libraries[@]}" "$1/usr/lib/host/"
    cp "$kindling" "$1/usr/lib/host/kindling"
    # shellcheck disable=SC2016  # expanded on the node
    printf '#!/bin/bash\nexec /usr/lib/host/%s --library-path /usr/lib/host --argv0 "$0" /usr/lib/host/kindling "$@"\n' "$loader" >"$1/usr/bin/kindling"
}

# Covers a program of the node with a bash script, until restore_program.
replace_program() { # PATH SCRIPT
    local file
    file=$(mktemp -p "$work")
    printf '#!/bin/bash\n%s\n' "$2" >"$file"
    chmod +x "$file"
    mount --bind "$file" "$node$1"
}
restore_program() { umount "${@/#/$node}"; } # PATH...

# A newly installed node. With "container" it has files for slots, as `kindling up` creates them.
new_node() { # VERSION [container]
    find "$node"/{boot,run,var} -mindepth 1 -delete
    mkdir -p "$node"/boot/{EFI/Linux,roots} "$node/var/tmp"
    [[ -z ${2-} ]] || touch "$node/run/is-container"
    truncate -s 8M "$disk"
    sfdisk --quiet --no-tell-kernel "$disk" <<END
label: gpt
size=1M, type=$VERITY_TYPE, name=kindling_$1
size=1M, type=$ROOT_TYPE, name=kindling_$1
size=1M, type=$VERITY_TYPE, name=_empty
size=1M, type=$ROOT_TYPE, name=_empty
END
    echo "kernel $1" >"$node/boot/EFI/Linux/kindling_$1.efi"
    boot_into "$1"
}

# The state after a successful boot of VERSION: its entry no longer has a boot counter.
boot_into() { # VERSION
    local entry
    printf 'ID=debian\nIMAGE_ID=kindling\nIMAGE_VERSION="%s"\n' "$1" >"$work/os-release"
    for entry in "$node/boot/EFI/Linux/kindling_$1"+*.efi; do
        [[ ! -e $entry ]] || mv "$entry" "${entry%+*}.efi"
    done
}

# Creates $work/updates/VERSION with the file names of `make image UPDATE=1`.
create_update() { # VERSION
    local directory=$work/updates/$1 part
    mkdir -p "$directory"
    for part in root verity; do
        printf '%-511s\n' "$part $1" | gzip >"$directory/kindling_$1_$(</proc/sys/kernel/random/uuid).$part.raw.gz"
    done
    echo "kernel $1" >"$directory/kindling_$1.efi"
    (cd "$directory" && sha256sum -- kindling_* >SHA256SUMS)
}

# Creates a root file system for `kindling-slot run`. Its `kindling` prints VERSION, its own name, its arguments and its input, and fails with 7.
create_root() { # VERSION FILE
    local tree=$work/roots/$1
    mkdir -p "$tree/usr/bin"
    cp -P image/mkosi.extra/usr/bin/kindling-slot "$tree/usr/bin/"
    # shellcheck disable=SC2016  # expanded on the node
    printf '#!/bin/bash\necho "%s $0 $(printf "[%%s]" "$@") $(cat)"\necho stderr >&2\nexit 7\n' "$1" >"$tree/usr/bin/kindling"
    chmod +x "$tree/usr/bin/kindling"
    rm -f "$2"
    mkfs.erofs --quiet "$2" "$tree"
}

# Runs kindling-slot on the node, under the command in the array $wrapper. Sets $output and $status.
wrapper=()
# shellcheck disable=SC2034
slot() { # ARGUMENT...
    status=0
    output=$(timeout 120 "${wrapper[@]}" env -i PATH=/usr/bin:/usr/sbin SYSTEMD_ESP_PATH=/boot SYSTEMD_RELAX_ESP_CHECKS=1 \
        "$(command -v chroot)" "$node" kindling-slot "$@" 2>&1) || status=$?
}

# The same for `update` and `stage`, from a local copy of an update.
slot_from() { # COMMAND VERSION
    rm -rf "$node/var/update"
    cp -r "$work/updates/$2" "$node/var/update"
    slot "$1" /var/update
}

partition_table() { sfdisk --json "$disk" | jq .partitiontable.partitions; }
labels() { partition_table | jq -r 'map(.name | ltrimstr("kindling_")) | join(" ")'; }
versions_in() { find "$node$1" -name 'kindling_*' -printf '%f\n' 2>/dev/null | sed -E 's/^kindling_//; s/\.(efi|root\.raw)$//' | sort | xargs; }
entries() { versions_in /boot/EFI/Linux; }
staged() { versions_in /var/lib/kindling/slot; }
uuid() { partition_table | jq -r ".[$1 - 1].uuid | ascii_downcase"; } # PARTITION
first_sector() { partition_table | jq ".[$1 - 1].start"; } # PARTITION
content() { dd if="$disk" skip="$(first_sector "$1")" count=1 status=none | tr -d '\0' | xargs; } # PARTITION
# Covers both slots, the boot loader's entries and the staged kernel.
fingerprint() { echo "$(sha256sum <"$disk") entries: $(entries) staged: $(staged)"; }

# shellcheck shell=bash
# Builds the bootable disk, and replaces the previous outputs with the new ones. Sourced by `image/bake`.

# An image that is grown to this size can be booted as it is; blocks that nobody wrote take no space.
DISK_SIZE=20G

node_disk() {
    ! disk_up_to_date || return 0
    initrd
    say "building the disk image"
    local new=$OUT/new work=$CACHE/$KIND/disk.work
    mkdir -p "$new"
    clear_folder "$work"
    check_kernel
    sandbox_tree "$DISTRO" "$CACHE/sandbox-$DISTRO"
    # As an archive, because mkosi copies folders in a way that cannot copy the device nodes by which a layer of an
    # image says that a file of the layer below is gone.
    tar -C "$TREE" --xattrs --acls --numeric-owner -cf "$work/tree.tar" .
    install -D -m 0755 "$IMAGE/disk/path/tar" "$work/path/tar"
    repart_definitions "$work/repart"
    # ext4: the last is ours, as it otherwise makes up what its folders are hashed with; the first two are repart's own.
    # erofs: packed in units of 16 KiB instead of 4, which makes the qcow2 smaller.
    run_mkosi_for_node "$IMAGE/disk" --output-directory "$work" --base-tree "$work/tree.tar" --initrd "$INITRD" \
        --extra-search-path "$work/path" \
        --repart-directory "$work/repart" --seed "$(uuid "$VERSION")" --source-date-epoch "$EPOCH" \
        --environment "SYSTEMD_REPART_MKFS_OPTIONS_EXT4=-Enodiscard,lazy_itable_init=1,hash_seed=$(uuid "folders of $VERSION")" \
        --environment SYSTEMD_REPART_MKFS_OPTIONS_EROFS=-C16384 \
        --unified-kernel-image-format "kindling_$VERSION" "${SECURE_BOOT[@]}" --incremental no --cache-only always
    check_extended_attributes "$work/kindling.raw"
    say "converting the disk image to qcow2"
    run_tool qemu-img convert -O qcow2 -o compression_type=zstd -c -W -m 4 "$work/kindling.raw" "$work/kindling.qcow2"
    run_tool qemu-img resize -q "$work/kindling.qcow2" "$DISK_SIZE"
    root_hash "$work/kindling.raw" >"$new/kindling.roothash"
    mv "$work"/kindling.{raw,qcow2,efi} "$new/"
    rm -rf "$work"
    printf '%s\n' "$KEY_DISK" >"$new/.disk"
}

# The partition of /var as large as what is in it needs, the same on every machine that bakes: it grows at boot.
repart_definitions() { # FOLDER
    local megabytes
    megabytes=$(find "$TREE/var" -printf '%y %s\n' | awk '{ n += $1 == "f" ? int(($2 + 8191) / 4096) : 2 }
        END { print int(n * 4096 / 1048576 * 1.1 / 64 + 2) * 64 }')
    cp -r "$IMAGE/disk/repart" "$1"
    mkdir "$1/60-var.conf.d"
    printf '[Partition]\nSizeMinBytes=%dM\nSizeMaxBytes=%dM\n' "$megabytes"{,} >"$1/60-var.conf.d/size.conf"
}

# A UUID that follows from a text.
uuid() { sha256sum <<<"$1" | sed -E 's/^(.{8})(.{4}).(.{3}).(.{3})(.{12}).*/\1-\2-8\3-8\4-\5/'; }

# A program of the tools tree on files of the cache and of the outputs: the host needs no QEMU to bake.
run_tool() {
    # shellcheck disable=SC2016  # its own arguments
    unshare --mount --propagation private bash -euc '
        tools=$1
        mount --bind "$tools" "$tools"
        for folder in "$2" "$3"; do
            mkdir -p "$tools$folder"
            mount --rbind "$folder" "$tools$folder"
        done
        shift 3
        mount --bind /dev "$tools/dev"
        touch "$tools/etc/resolv.conf"
        [[ ! -e /etc/resolv.conf ]] || mount --bind "$(realpath /etc/resolv.conf)" "$tools/etc/resolv.conf"
        exec chroot "$tools" "$@"' run_tool "$TOOLS" "$CACHE" "$OUT" "$@"
}

# Succeeds if running nspawn containers use the root file system.
tree_is_used() { grep -qsF "lowerdir=$OUT/tree" /proc/[0-9]*/mountinfo; }

# The old outputs stay until all new ones are complete, and a tree until nothing runs of it any more.
publish() {
    local new=$OUT/new
    tree_is_used || rm -rf "$OUT"/old "$OUT"/old-*
    [[ -d $new ]] || return 0
    # Of the disk before this one: another root, or a kernel with another signature.
    rm -rf "$OUT/update"
    if [[ -d $new/tree ]]; then
        if tree_is_used; then
            say "$OUT/tree is in use by nspawn containers: keeping it as $OUT/old-$$ while they run"
        fi
        [[ ! -d $OUT/tree ]] || mv "$OUT/tree" "$OUT/old-$$"
        rm -rf "$OUT"/{kindling.raw,kindling.qcow2,kindling.efi,kindling.roothash,SHA256SUMS,sbom.spdx.json,provenance.json,.tree,.disk}
    fi
    find "$new" -mindepth 1 -maxdepth 1 ! -name .tree ! -name .disk -exec mv -f -t "$OUT" {} +
    describe
    checksums
    # By these a later run knows that all of it is there.
    find "$new" -mindepth 1 -maxdepth 1 -exec mv -f -t "$OUT" {} +
    rm -rf "$new"
    tree_is_used || rm -rf "$OUT"/old-*
}

# Of all files in OUT.
checksums() {
    (
        cd "$OUT" || exit
        find . -maxdepth 1 -type f ! -name '.*' ! -name SHA256SUMS -printf '%P\0' | LC_ALL=C sort -z | xargs -0 sha256sum
    ) >"$OUT/.sums"
    mv "$OUT/.sums" "$OUT/SHA256SUMS"
}

# The image's contents (sbom.spdx.json) and its inputs (provenance.json).
describe() {
    local folder file inputs=(image docs/image.md agent Cargo.toml Cargo.lock)
    local options=("epoch=$EPOCH" "distro=$DISTRO" "kubernetes=v${KUBERNETES_VERSION#v}" "lock=$ROOT/Cargo.lock" "crates=$AGENT.crates"
        "key=DISTRO=$DISTRO" "key=KUBERNETES=$KUBERNETES" "key=KUBERNETES_VERSION=$KUBERNETES_VERSION"
        "material=docs/image.md=$ROOT/docs/image.md"
        "material=agent=$AGENT" "material=image=$IMAGE" "material=packages=$OUT/manifest.json" "material=mkosi-tools=$TOOLS/var/lib/dpkg/status"
        "revision=$(last_commit "${inputs[@]}" | cut -d ' ' -f 2)")
    if [[ $KUBERNETES == dir ]]; then
        for folder in bin cni addons; do options+=("material=kubernetes/$folder=$KUBERNETES_DIR/$folder"); done
    fi
    [[ -z $CRI_DOCKERD_PROGRAM ]] || options+=("material=cri-dockerd=$CRI_DOCKERD_PROGRAM")
    [[ ! -e $OUT/tree/usr/bin/cri-dockerd ]] || options+=("cri-dockerd=$(cri_dockerd_version "$OUT/tree")")
    [[ -z ${SECURE_BOOT_CERTIFICATE-} ]] || options+=("material=secure-boot-certificate=$SECURE_BOOT_CERTIFICATE")
    [[ -z ${EXTRA_CA-} ]] || options+=("material=extra-ca=$EXTRA_CA")
    [[ -z ${SSH_KEY-} ]] || options+=("material=ssh-key=$SSH_KEY")
    [[ -z ${UNITS-} ]] || options+=("key=UNITS=${EXTRA_UNITS[*]}")
    for file in "${SELECTED_ADDONS[@]}"; do options+=("material=addons/${file##*/}=$file"); done
    for file in "${DEBS[@]}"; do options+=("material=package/${file##*/}=$file"); done
    for file in "${IMAGE_ARCHIVES[@]}"; do options+=("material=images/${file##*/}=$file"); done
    "$IMAGE/steps/describe" "$OUT" "${options[@]}"
}

# root or verity, label, UUID, start and size in sectors, of every slot of a disk.
# https://uapi-group.org/specifications/specs/discoverable_partitions_specification/
slots() { # RAW
    sfdisk --json "$1" | python3 -c '
import json, sys
parts = {
    "4F68BCE3-E8CD-4DB1-96E7-FBCAF984B709": "root",
    "2C7357ED-EBD2-46D9-AEC1-23D437EC2BF5": "verity",
    "B921B045-1DF0-41C3-AF44-4C6F280D3FAE": "root",
    "DF3300CE-D69F-4C92-978C-9BFB0F38D820": "verity",
}
for p in json.load(sys.stdin)["partitiontable"]["partitions"]:
    if p["type"] in parts:
        print(parts[p["type"]], p["name"], p["uuid"].lower(), p["start"], p["size"])'
}

# By which the kernel verifies the root: the UUIDs of the slot's two partitions are its halves.
root_hash() { # RAW
    slots "$1" | awk -v label="kindling_$VERSION" '$2 == label { half[$1] = $3 }
        END { gsub("-", "", half["root"]); gsub("-", "", half["verity"]); print "sha256:" half["root"] half["verity"] }'
}

# The archives of the preloaded images as one.
update_images() {
    local archive number=0 folder=$CACHE/update.work
    clear_folder "$folder"
    for archive in "${IMAGE_ARCHIVES[@]}"; do ln -s "$archive" "$folder/kindling_$VERSION-$((number += 1)).tar"; done
    tar -C "$folder" --dereference --format=ustar --owner=0 --group=0 --numeric-owner --mode=0644 --mtime=@0 --sort=name -cf - .
    rm -rf "$folder"
}

# The partitions of the slot as files, and the kernel.
slots_for_update() { # FOLDER
    local part label uuid start size table
    table=$(slots "$OUT/kindling.raw")
    [[ $table == *"kindling_$VERSION"* ]] || die "$OUT/kindling.raw has no partitions of version $VERSION"
    while read -r part label uuid start size; do
        [[ $label == "kindling_$VERSION" ]] || continue
        dd if="$OUT/kindling.raw" bs=1M iflag=skip_bytes,count_bytes skip=$((start * 512)) count=$((size * 512)) status=none |
            gzip -n >"$1/${label}_$uuid.$part.raw.gz"
    done <<<"$table"
    cp "$OUT/kindling.efi" "$1/kindling_$VERSION.efi"
}

# Writes the update: the root file system, its hash tree, the kernel and the container images, named for systemd-sysupdate.
# They use gzip because nodes decompress them while pods run: xz takes five times as long and saves 6 %, and the systemd of these
# distributions cannot read zstd.
update_folder() {
    [[ ! -d $OUT/update ]] || return 0
    say "writing the update to $OUT/update"
    local new=$OUT/new
    clear_folder "$new"
    if [[ -n ${TREE_ONLY-} ]]; then
        # For machines in namespaces, whose host has the kernel.
        run_tool mkfs.erofs --quiet -zlz4 -C16384 --exclude-regex='^var/.' "$new/kindling_${VERSION}_$(uuid "$VERSION").root.raw" "$OUT/tree" >&2
        echo "no kernel" >"$new/kindling_$VERSION.efi"
    else
        slots_for_update "$new"
    fi
    images_for_update
    etcd_for_update "$new"
    if ((${#IMAGE_ARCHIVES[@]})); then
        update_images | gzip -n >"$new/kindling_$VERSION.images.tar.gz"
        "$IMAGE/steps/update-archives" "$new" "$OUT/tree/usr/share/kindling/images.json" "${IMAGE_ARCHIVES[@]}" >"$new/kindling_$VERSION.archives.json"
    fi
    # Released agents would download each archive that SHA256SUMS lists.
    (cd "$new" && GLOBIGNORE='image_*' && sha256sum -- * >SHA256SUMS)
    mv "$new" "$OUT/update"
}

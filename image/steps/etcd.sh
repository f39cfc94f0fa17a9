# shellcheck shell=bash
# Installs etcd, which external etcd nodes run, and its tools, which snapshots, restores and upgrades need. The distributions'
# packages may be too old for kubeadm. Sourced by `image/bake`.

# The image 3.6.4-0 has no etcdutl, and etcdctl 3.6 can no longer check or restore a snapshot.
FIRST_ETCDUTL_TAG=3.6.5-0

# Takes each program from the Kubernetes directory, the preloaded image or a download, whichever has it first.
lay_etcd() {
    local program image
    for program in etcd etcdctl etcdutl; do
        [[ -e $TREE/usr/bin/$program || -z $STORE || ! -e $STORE/etcd/$program ]] ||
            install -m 0755 "$STORE/etcd/$program" "$TREE/usr/bin/$program"
    done
    image=$(wanted_images)
    image=$(grep -m 1 '/etcd:' <<<"$image") || die "kubeadm lists no etcd image: $image"
    for program in etcd etcdctl; do
        [[ -e $TREE/usr/bin/$program ]] || extract_from_image "$image" "$program"
    done
    if [[ ! -e $TREE/usr/bin/etcdutl && $(chroot "$TREE" /usr/bin/etcdctl version) != 'etcdctl version: 3.5.'* ]]; then
        [[ $image != *:3.6.[0-4]-* ]] || image=${image%:*}:$FIRST_ETCDUTL_TAG
        extract_from_image "$image" etcdutl
    fi
}

# Uses a supplied archive of the image, or downloads it. The image is not preloaded.
extract_from_image() { # IMAGE PROGRAM
    local archive to=$TREE/usr/bin/$2
    local IMAGE_ARCHIVES=("${IMAGE_ARCHIVES[@]}" ${UPDATE_IMAGES:+"$UPDATE_IMAGES"/*.tar})
    if ! "$IMAGE/steps/image-names" - "${IMAGE_ARCHIVES[@]}" | grep "/etcd:${1##*:}$" >/dev/null; then
        say "the nodes need $2 for snapshots and upgrades: taking it from $1"
        mkdir -p "$CACHE/images"
        fetch_image "$1"
    fi
    for archive in "${IMAGE_ARCHIVES[@]}"; do
        "$IMAGE/steps/image-file" "$archive" "/etcd:${1##*:}" "usr/local/bin/$2" "$to" || break
        [[ ! -e $to ]] || { chmod 0755 "$to" && return 0; }
    done
    die "$1 has no $2, so the nodes could not take snapshots or be upgraded. Put the binary into KUBERNETES_DIR/bin, or add a
package that provides it to ${OPTION[PACKAGES]}"
}

# shellcheck shell=bash
# Preloaded images: containerd's store (content, metadata, overlayfs snapshots) filled at bake time by the tree's own
# containerd, because an import at boot costs minutes on nodes that share a CPU. Sourced by `image/bake`.

containerd_store() {
    local version etcd
    STORE=
    fetch_images
    if ((${#IMAGE_ARCHIVES[@]} == 0)); then
        say "no container images are preloaded: nodes will pull them at boot (set ${OPTION_WITH[IMAGES]}kubeadm to preload them)"
        return 0
    fi
    etcd=$(wanted_images)
    etcd=$(grep -m 1 '/etcd:' <<<"$etcd") || die "kubeadm lists no etcd image: $etcd"
    version=$({ chroot "$BASE/tree" containerd --version && echo "$etcd"; } | sha256sum | cut -c1-8)
    STORE=$CACHE/$KIND/store-$KEY_IMAGES-$version
    [[ ! -d $STORE ]] || { touch "$STORE"; return 0; }
    say "preloading container images from ${#IMAGE_ARCHIVES[@]} archives"
    local work=$CACHE/$KIND/store.work
    clear_folder "$work"
    # A mount and process namespace of its own: whatever happens in it, nothing stays mounted or running.
    unshare --mount --pid --fork --kill-child --propagation private \
        bash "$IMAGE/steps/fill-store" "$BASE/tree" "$work" "$etcd" "${IMAGE_ARCHIVES[@]}" >"$CACHE/store.log" 2>&1 || {
        tail -n 40 "$CACHE/store.log" >&2
        die "cannot import the container images into containerd's store (full log: $CACHE/store.log)"
    }
    mv "$work" "$STORE"
    touch "$STORE"
    prune store
}

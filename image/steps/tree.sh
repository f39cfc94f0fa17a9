# shellcheck shell=bash
# The node's root file system: the base, plus the files that change often. Sourced by `image/bake`.

node_tree() {
    TREE=$OUT/tree
    [[ ! -d $OUT/tree || $(cat "$OUT/.tree" 2>/dev/null) != "$KEY_TREE" ]] || return 0
    say "adding the agent and Kubernetes to the base root file system"
    TREE=$OUT/new/tree
    clear_folder "$OUT/new"
    cp -a --reflink=auto "$BASE/tree" "$TREE"
    install -D -m 0755 "$AGENT" "$TREE/usr/bin/kindling"
    chroot "$TREE" /usr/bin/kindling --version >/dev/null ||
        die "the agent $AGENT does not run in the image. If it needs a newer glibc, set ${OPTION[AGENT]} to a binary from an older distribution"
    # The units' Documentation= points to this file.
    install -D -m 0644 "$ROOT/docs/image.md" "$TREE/usr/share/doc/kindling/README.md"
    mkdir -p "$TREE/usr/share/kindling/addons"
    [[ $KUBERNETES != dir ]] || lay_kubernetes
    install_addons
    lay_gateway_api
    lay_cri_dockerd
    lay_cni_plugins
    lay_store
    lay_etcd
    lay_extras
    enable_units
    lay_comforts
    lay_factory
    check_programs
    printf 'IMAGE_VERSION="%s"\n' "$VERSION" >>"$TREE/usr/lib/os-release"
    # Nothing is newer than this: systemd need not rebuild caches of /etc and /var at first boot.
    touch "$TREE/etc/.updated" "$TREE/var/.updated"
    "$IMAGE/steps/settle-times" "$TREE" "$EPOCH"
    cp "$BASE/tree.manifest" "$OUT/new/manifest.json"
    printf '%s\n' "$VERSION" >"$OUT/new/version"
    containerd_version chroot "$TREE" containerd >"$OUT/new/.containerd"
    printf '%s\n' "$KEY_TREE" >"$OUT/new/.tree"
}

lay_kubernetes() {
    local file
    for file in "$KUBERNETES_DIR"/bin/*; do
        ! is_program "$file" || install -m 0755 "$file" "$TREE/usr/bin/${file##*/}"
    done
    for file in "$KUBERNETES_DIR"/cni/*; do
        ! is_program "$file" || install -m 0755 "$file" "$TREE/usr/lib/cni/${file##*/}"
    done
    for file in "$KUBERNETES_DIR"/addons/*; do
        [[ ! -f $file ]] || install -m 0644 "$file" "$TREE/usr/share/kindling/addons/${file##*/}"
    done
}

# Lists the plugins for kindling-cni-plugins.service, and installs them now so that the first boot copies nothing.
lay_cni_plugins() {
    local plugin
    mkdir -p "$TREE/usr/share/kindling"
    for plugin in "$TREE"/usr/lib/cni/*; do
        ! is_program "$plugin" || (cd "${plugin%/*}" && sha256sum -- "${plugin##*/}")
    done | LC_ALL=C sort >"$TREE/usr/share/kindling/cni-plugins.sha256"
    "$IMAGE/mkosi.extra/usr/lib/kindling/install-cni-plugins" "$TREE"
}

lay_store() {
    if [[ -n $STORE ]]; then
        rm -rf "$TREE/var/lib/containerd"
        cp -a --reflink=auto "$STORE/containerd" "$TREE/var/lib/containerd"
        cp "$STORE/images.json" "$TREE/usr/share/kindling/images.json"
    else
        echo '[]' >"$TREE/usr/share/kindling/images.json"
    fi
}

# The image's own files where the agent writes others (file-hierarchy(7)): `kindling reset` puts them back, and a file below /etc
# cannot be seen any more where another one lies over it. The list is that of agent/model/src/paths/removal.rs.
lay_factory() {
    local file
    for file in chrony/chrony.conf containerd/config.toml containers/registries.conf.d/90-kindling.conf crictl.yaml \
        crio/crio.conf.d/90-kindling.conf default/kubelet docker/daemon.json haproxy/haproxy.cfg hosts \
        keepalived/keepalived.conf modules-load.d/90-kindling.conf nginx/nginx.conf ssl/certs/kindling.crt sysctl.d/90-kindling.conf; do
        [[ ! -f $TREE/etc/$file ]] || install -D -m 0644 "$TREE/etc/$file" "$TREE/usr/share/factory/etc/$file"
    done
}

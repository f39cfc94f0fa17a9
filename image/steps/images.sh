# shellcheck shell=bash
# Selects and downloads the container images to preload. Sourced by `image/bake`.

check_images() {
    local word name='[^=/:]+(:[0-9]+)?(/[^=/:]+)*'
    IMAGE_ARCHIVES=() IMAGES_OF_KUBEADM='' IMAGE_REPOSITORY=${IMAGE_REPOSITORY-}
    # A folder brings its own; what comes from an archive of packages is complete only with these.
    [[ $KUBERNETES == dir ]] || IMAGES=${IMAGES:-kubeadm}
    for word in ${IMAGES-}; do
        if [[ $word == none ]]; then
            [[ $IMAGES == none ]] || die "${OPTION[IMAGES]}: none cannot be combined with other values"
        elif [[ $word == kubeadm ]]; then
            IMAGES_OF_KUBEADM=yes
        elif [[ -d $word ]]; then
            add_archives "$(realpath "$word")" || die "${OPTION[IMAGES]}: the directory \"$word\" contains no image archives (uncompressed .tar)"
        elif [[ -s $word && $word == *.tar ]]; then
            IMAGE_ARCHIVES+=("$(realpath "$word")")
        else
            die "${OPTION[IMAGES]}: \"$word\" is not an image archive (.tar), a directory of archives, \"kubeadm\" or \"none\""
        fi
    done
    if [[ $KUBERNETES == dir && -d $KUBERNETES_DIR/images ]]; then
        add_archives "$(realpath "$KUBERNETES_DIR/images")" || die "$KUBERNETES_DIR/images contains no image archives (uncompressed .tar)"
    fi
    UPDATE_IMAGES=${UPDATE_IMAGES-}
    [[ -z $UPDATE_IMAGES || -n $(compgen -G "$UPDATE_IMAGES/*.tar") ]] ||
        die "${OPTION_WITH[UPDATE_IMAGES]}$UPDATE_IMAGES is not a directory with image archives (uncompressed .tar)"
    [[ -n $UPDATE_IMAGES || $KUBERNETES != dir || ! -d $KUBERNETES_DIR/update-images ]] || UPDATE_IMAGES=$KUBERNETES_DIR/update-images
    for word in ${IMAGE_MIRRORS-}; do
        [[ $word =~ ^$name=$name$ ]] ||
            die "${OPTION[IMAGE_MIRRORS]}: \"$word\" is not of the form REGISTRY=MIRROR, such as ghcr.io=harbor.example.org/ghcr"
    done
}

# Those of a folder; fails where it has none.
add_archives() { # FOLDER
    local found
    found=$(find "$1" -maxdepth 1 -name '*.tar' | LC_ALL=C sort)
    [[ -n $found ]] || return 1
    mapfile -t -O ${#IMAGE_ARCHIVES[@]} IMAGE_ARCHIVES <<<"$found"
}

# Where an image is fetched from: its own registry, or what IMAGE_MIRRORS= puts in its place.
image_source() { # NAME
    local pair
    for pair in ${IMAGE_MIRRORS-}; do
        [[ $1 != "${pair%%=*}"/* ]] || { printf '%s\n' "${pair#*=}${1#"${pair%%=*}"}" && return 0; }
    done
    printf '%s\n' "$1"
}

# Prints the names of the images that this kubeadm version requires.
wanted_images() {
    local wanted kubeadm=(chroot "$BASE/tree" kubeadm)
    if [[ $KUBERNETES == dir ]]; then
        # A copy may have lost its modes, and may lie where nothing runs.
        install -m 0755 "$KUBERNETES_DIR/bin/kubeadm" "$CACHE/kubeadm"
        kubeadm=("$CACHE/kubeadm")
    fi
    if ! wanted=$("${kubeadm[@]}" config images list --kubernetes-version "v${KUBERNETES_VERSION#v}" \
        ${IMAGE_REPOSITORY:+--image-repository "$IMAGE_REPOSITORY"} 2>"$CACHE/kubeadm.log") || [[ -z $wanted ]]; then
        die "cannot list kubeadm's images: $(tail -n 5 "$CACHE/kubeadm.log")"
    fi
    printf '%s\n' "$wanted"
}

# Downloads the images of kubeadm and the add-ons into the cache, except those in a supplied archive.
fetch_images() {
    local image wanted='' named held manifests
    mapfile -t manifests < <(preloaded_manifests)
    [[ -n $IMAGES_OF_KUBEADM${manifests[*]} ]] || return 0
    [[ -z $IMAGES_OF_KUBEADM ]] || wanted=$(wanted_images)
    named=$("$IMAGE/steps/image-names" "${IMAGE_REPOSITORY:-registry.k8s.io}" "${manifests[@]}")
    held=$("$IMAGE/steps/image-names" - "${IMAGE_ARCHIVES[@]}")
    mkdir -p "$CACHE/images"
    while read -r image; do
        [[ -n $image ]] || continue
        ! grep -qxF -- "$image" <<<"$held" || continue
        if [[ $image == *@* ]]; then
            say "$image is referenced by digest, so it is not preloaded: nodes will pull it"
            continue
        fi
        fetch_image "$image"
    done < <(printf '%s\n' "$wanted" "$named" | awk '!seen[$0]++')
    find "$CACHE/images" -maxdepth 1 -name '*.tar' -atime +30 -delete
}

# The tag of etcd's image to which all members go before one of them goes to this version; the agent's etcd_version.rs has the reason.
etcd_before() { # TAG
    case $1 in
        3.6.*) echo 3.5.26-0 ;;
        3.7.*) echo 3.6.11-0 ;;
    esac
}

# Adds the images that only an upgrade needs. The node image is already complete at this point.
images_for_update() {
    local etcd before
    if [[ -n $UPDATE_IMAGES ]]; then
        add_archives "$(realpath "$UPDATE_IMAGES")" || die "$UPDATE_IMAGES contains no image archives (uncompressed .tar)"
        return
    fi
    [[ -n $IMAGES_OF_KUBEADM ]] || return 0
    etcd=$(wanted_images | grep '/etcd:')
    before=$(etcd_before "${etcd##*:}")
    [[ -n $before ]] || return 0
    # Try in a subshell first, because a failure exits the shell.
    if (fetch_image "${etcd%:*}:$before"); then
        fetch_image "${etcd%:*}:$before"
    else
        say "the update does not include ${etcd%:*}:$before: nodes that need this image will pull it"
    fi
}

# Extracts the etcd binary from that image for external etcd nodes, which run no containers.
etcd_for_update() { # FOLDER
    local before archive
    before=$(etcd_before "$(wanted_images | sed -n 's|.*/etcd:||p')")
    [[ -n $before ]] || return 0
    for archive in "${IMAGE_ARCHIVES[@]}"; do
        "$IMAGE/steps/image-file" "$archive" "/etcd:$before" usr/local/bin/etcd "$1/etcd_${before%-*}" ||
            say "the update does not include the etcd $before binary: external etcd nodes that need this version will reject the update"
    done
}

fetch_image() { # NAME
    local from options=(--override-os linux --override-arch "$ARCHITECTURE") archive
    archive=$CACHE/images/$(combine "$1" "$ARCHITECTURE").tar
    if [[ ! -s $archive ]]; then
        from=$(image_source "$1")
        if [[ $from == "$1" ]]; then say "downloading $1"; else say "downloading $1 from $from"; fi
        rm -f "$archive.new"
        [[ -z ${EXTRA_CA-} ]] || { mkdir -p "$CACHE/images/certs" && cp "$EXTRA_CA" "$CACHE/images/certs/extra.crt"; }
        # An OCI archive keeps the layers compressed, as the registry has them.
        # skopeo comes with the tools tree; the network's resolver is the host's.
        run_tool skopeo --insecure-policy --command-timeout 30m copy --quiet --retry-times 3 "${options[@]}" ${EXTRA_CA:+--src-cert-dir "$CACHE/images/certs"} \
            "docker://$from" "oci-archive:$archive.new:$1" ||
            die "cannot download $from
- set ${OPTION[IMAGE_REPOSITORY]} to another registry for kubeadm's images
- set ${OPTION[IMAGE_MIRRORS]} for other images, such as ghcr.io=harbor.example.org/ghcr
- add an archive that contains $1 to ${OPTION[IMAGES]}
- set ${OPTION[PROXY]} if a proxy is needed, and ${OPTION[EXTRA_CA]} if the registry or proxy uses a private CA
- ${OPTION_WITH[IMAGES]}none skips all downloads but etcd's, so nodes pull the images at boot"
        mv "$archive.new" "$archive"
    fi
    # Its last use, by which those go that no bake wants any more; its own time is left, by which a digest is known.
    touch -a "$archive"
    IMAGE_ARCHIVES+=("$archive")
}

# shellcheck shell=bash
# The option ADDONS=: selects the add-ons whose images are preloaded, and installs the user's manifests. Sourced by `image/bake`.

BUILT_IN_ADDONS=$IMAGE/mkosi.extra/usr/share/kindling/addons

# Sets USER_ADDONS to the files in ADDONS=, and SELECTED_ADDONS to the manifests of all its entries.
check_addons() {
    local word name file
    local -A seen=()
    USER_ADDONS=() SELECTED_ADDONS=()
    for word in ${ADDONS-}; do
        name=${word##*/} name=${name%.yaml}
        [[ $name =~ ^[a-z0-9]([a-z0-9-]*[a-z0-9])?$ && ($word == "$name" || $word == *.yaml) ]] ||
            die "${OPTION[ADDONS]}: \"$word\" is not of the form NAME or PATH/NAME.yaml, with lowercase letters, digits and hyphens in NAME"
        [[ -z ${seen[$name]-} ]] || die "${OPTION[ADDONS]}: \"${seen[$name]}\" and \"$word\" are both the add-on $name: remove or rename one"
        seen[$name]=$word
        if [[ $word == *.yaml ]]; then
            [[ -f $word && -r $word && -s $word ]] || die "${OPTION[ADDONS]}: the manifest \"$word\" is missing, unreadable or empty"
            # A symbolic link keeps its name, which is the add-on's.
            USER_ADDONS+=("$(realpath "$(dirname "$word")")/$name.yaml")
        fi
        file=$(addon_manifest "$name")
        [[ -n $file ]] ||
            die "${OPTION[ADDONS]}: unknown add-on \"$word\": use the path of a .yaml file, or one of: $(basename -s .yaml "$BUILT_IN_ADDONS"/*.yaml | xargs)"
        SELECTED_ADDONS+=("$file")
    done
}

# Prints the manifest that the image gets under this name, if there is one.
addon_manifest() { # NAME
    local file
    for file in "${USER_ADDONS[@]}" ${KUBERNETES_DIR:+"$KUBERNETES_DIR/addons/$1.yaml"} "$BUILT_IN_ADDONS/$1.yaml"; do
        [[ $file != */"$1.yaml" || ! -f $file ]] || { printf '%s\n' "$file" && return 0; }
    done
}

# Prints the manifests whose images are downloaded, unless an archive contains them.
preloaded_manifests() {
    local file
    [[ ${IMAGES-} != none ]] || return 0
    if [[ -n $IMAGES_OF_KUBEADM ]]; then
        for file in flannel ${KUBERNETES_DIR:+"$KUBERNETES_DIR"/addons/*.yaml}; do addon_manifest "$(basename "$file" .yaml)"; done
        # `kindling new` lists this add-on. A host with another image repository may not reach the add-on's registry.
        [[ -n $IMAGE_REPOSITORY ]] || addon_manifest network-policies
    fi
    for file in "${SELECTED_ADDONS[@]}"; do printf '%s\n' "$file"; done
}

install_addons() {
    ((${#USER_ADDONS[@]} == 0)) || install -m 0644 -t "$TREE/usr/share/kindling/addons" "${USER_ADDONS[@]}"
}

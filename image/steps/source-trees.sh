# shellcheck shell=bash
# mkosi copies its source trees over one another, so one file can silently replace another. Sourced by `image/bake`.

# Fails if two of the trees that make up the base tree provide the same path. Only directories may be shared.
check_source_trees() {
    local tree kind path conflicts=()
    local -A provider=() kind_of=()
    for tree in "$IMAGE"/{.,release,mkosi.conf.d/*,"mkosi.profiles/kubernetes-$KUBERNETES"}/mkosi.{skeleton,extra}; do
        [[ -d $tree ]] || continue
        tree=$(realpath "$tree")
        while read -r -d '' kind path; do
            # These directories are links into /usr.
            [[ ! $path =~ ^(bin|sbin|lib)(/|$) ]] || path=usr/$path
            if [[ -n ${provider[$path]-} && $kind${kind_of[$path]} != dd ]]; then
                conflicts+=("  /$path: ${provider[$path]} and ${tree#"$ROOT/"}")
            fi
            provider[$path]=${tree#"$ROOT/"} kind_of[$path]=$kind
        done < <(find "$tree" -mindepth 1 -printf '%y %P\0')
    done
    ((${#conflicts[@]} == 0)) || die "two source trees provide the same path, so one file would replace the other. Rename or merge them:
$(printf '%s\n' "${conflicts[@]}")"
}

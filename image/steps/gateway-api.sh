# shellcheck shell=bash
# The Gateway API's CRDs for the add-on traefik. They are too large for a seed. Sourced by `image/bake`.

# The version that the add-on's Traefik is built with.
GATEWAY_API_VERSION=v1.5.1
GATEWAY_API_DEFAULT=https://raw.githubusercontent.com/kubernetes-sigs/gateway-api/$GATEWAY_API_VERSION/config/crd/standard
GATEWAY_API_SHA256=(
    backendtlspolicies=9b8818172153d72f9c84032db0be0a4a657277d13f5bbc22226ad9481ff57971
    gatewayclasses=234ad4b2757ee1b3596a4187bb98df071c5bbdd9e1806f692f2dbf8387e6bef4
    gateways=7416e8300eb4d8c0a71a23445609075bbacbe8bc80104584b019cfe1ebe77c31
    grpcroutes=979f4125d44d3df24659ba00d1d04ff8e76c45423193e8aae82dd5810d7827df
    httproutes=682203b109baecb18d38073a578f7bc2c17d22fe9b0c27bf030850abe014c370
    listenersets=9221468d19fdfbb0026113b1ef64abac64f27607975aff2410361b8b38f0e0bb
    referencegrants=a8902c486eed0b7339f5bb8a476ccaba0918eb038048402bdc01cbb69b0fbb51
    tlsroutes=818e4827c469a40e2527a2851591e656782c50fea8dd44812c900d219da09345
)

needs_gateway_api() { [[ " ${SELECTED_ADDONS[*]} " == *" $BUILT_IN_ADDONS/traefik.yaml "* ]]; }

# Sets GATEWAY_API_FILES to the verified files. Called before anything that takes minutes.
fetch_gateway_api() {
    local source=${GATEWAY_API:-$GATEWAY_API_DEFAULT} entry name file
    local remedy="pass the directory config/crd/standard of kubernetes-sigs/gateway-api $GATEWAY_API_VERSION: ${OPTION_WITH[GATEWAY_API]}DIRECTORY"
    GATEWAY_API_FILES=()
    needs_gateway_api || return 0
    for entry in "${GATEWAY_API_SHA256[@]}"; do
        name=gateway.networking.k8s.io_${entry%=*}.yaml
        if is_url "$source"; then
            file=$CACHE/gateway-api/${entry#*=}
            download_verified "the Gateway API" "${source%/}/$name" "${entry#*=}" "$file" "$remedy"
        else
            file=$source/$name
            [[ -f $file ]] || die "$file is missing: $remedy"
            verify_sha256 "the Gateway API $GATEWAY_API_VERSION" "$file" "$file" "${entry#*=}"
        fi
        GATEWAY_API_FILES+=("$file")
    done
}

# The add-on cannot work without the CRDs, and a bake that does not select it must not need them.
lay_gateway_api() {
    local manifest=$TREE/usr/share/kindling/addons/traefik.yaml file
    if needs_gateway_api; then
        for file in "${GATEWAY_API_FILES[@]}" "$BUILT_IN_ADDONS/traefik.yaml"; do echo --- && cat "$file"; done >"$manifest"
    elif [[ $(addon_manifest traefik) == "$BUILT_IN_ADDONS/traefik.yaml" ]]; then
        rm "$manifest"
    fi
}

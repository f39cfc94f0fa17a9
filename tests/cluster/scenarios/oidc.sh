# shellcheck shell=bash
# shellcheck disable=SC2154  # shared with tests/cluster/ha
# Follows the OIDC recipe in docs/recipes.md, with an issuer on the nodes' gateway.

. tests/lib/apply.sh

OIDC_ADDRESS=10.0.0.2
OIDC_URL=https://$OIDC_ADDRESS:5556

# Scenario: After the OIDC recipe, each API server accepts a signed token, maps its groups, and rejects invalid tokens.
oidc() {
    local node token first=${control_planes[0]}
    serve_issuer
    token=$(oidc_token signing)
    eventually "the token is rejected before the change" 1 token_is_rejected "$first" "$token"
    add_oidc_recipe
    KUBECONFIG=seeds/admin.conf follow_manual recipes OIDC
    expect_no_difference
    for node in "${control_planes[@]}"; do
        # An API server fetches the issuer's keys in the background.
        within "$node maps the token to its user and group" 60 token_is_mapped "$node" "$token"
    done
    eventually "the group may list pods" 5 with_token "$first" "$token" get pods --all-namespaces
    eventually "the group may not list Secrets" 1 test "$(with_token "$first" "$token" auth can-i list secrets)" = no
    token=$(oidc_token other)
    eventually "a token with another key's signature is rejected" 1 token_is_rejected "$first" "$token"
    token=$(oidc_token signing '.aud = "other"')
    eventually "a token for another audience is rejected" 1 token_is_rejected "$first" "$token"
    token=$(oidc_token signing '.exp = 1')
    eventually "an expired token is rejected" 1 token_is_rejected "$first" "$token"
}

serve_issuer() {
    local directory=$work/issuer key
    mkdir -p "$directory"
    for key in server signing other; do openssl genrsa -out "$directory/$key.key" 2048; done
    openssl req -x509 -days 2 -subj /CN=issuer -addext "subjectAltName=IP:$OIDC_ADDRESS" -key "$directory/server.key" -out "$directory/server.crt"
    beside=yes on_the_bridge python3 -B tests/lib/oidc_issuer.py serve "$OIDC_URL" "$directory" >"$directory/log" 2>&1 &
    helpers+=($!)
    within "the issuer responds" 60 on_the_bridge curl -fsS --max-time 5 --cacert "$directory/server.crt" "$OIDC_URL/keys"
}

# Copies the recipe's settings into the cluster file, with this issuer's URL and CA.
add_oidc_recipe() {
    local recipe path
    recipe=$(sed -n '/^## OIDC/,/^## /s/^   //p' docs/recipes.md)
    path=$(sed -n 's/^authentication-config = //p' <<<"$recipe")
    [[ -n $path ]] || fail "the OIDC recipe in docs/recipes.md does not set authentication-config"
    sed -n "/^\[\[files\]\]/,/^'''/p" <<<"$recipe" |
        URL=$OIDC_URL CA=$(jq -Rs . "$work/issuer/server.crt") perl -pe 's/^( +)url: .*/$1url: $ENV{URL}\n$1certificateAuthority: $ENV{CA}/' \
            >"$work/issuer/files.toml"
    # [nodes] stays the last table, because other scenarios append nodes.
    printf '\n[nodes]\n' >>"$work/issuer/files.toml"
    sed -i -e "/^\[nodes\]/r $work/issuer/files.toml" -e '/^\[nodes\]/d' "$work/cluster.toml"
    if grep -q '^\[api_server_args\]' "$work/cluster.toml"; then
        set_in_table api_server_args authentication-config "$path"
    else
        set_key api_server_args.authentication-config "$path"
    fi
}

oidc_token() { # KEY [JQ-FILTER]
    local claims
    claims=$(jq -nc --arg iss "$OIDC_URL" '{$iss, aud: "kubernetes", sub: "alice", groups: ["developers"], exp: (now + 7200 | floor)} | '"${2:-.}") &&
        python3 -B tests/lib/oidc_issuer.py sign "$work/issuer/$1.key" "$claims"
}

# The user `oidc` is not the administrator, so kubectl sends no client certificate.
with_token() { # NODE TOKEN ARGUMENT...
    local kubeconfig=$work/issuer/kubeconfig
    cp "$work/seeds/admin.conf" "$kubeconfig" &&
        "$bin/kubectl" --kubeconfig "$kubeconfig" config set-credentials oidc --token "$2" >/dev/null &&
        api_at "${address[$1]}:6443" --kubeconfig "$kubeconfig" --user oidc "${@:3}"
}

token_is_mapped() { # NODE TOKEN
    with_token "$1" "$2" auth whoami -o json |
        jq -e '.status.userInfo | debug | .username == "oidc:alice" and .groups == ["oidc:developers", "system:authenticated"]'
}

token_is_rejected() { # NODE TOKEN
    local output
    output=$(with_token "$1" "$2" get --raw /api 2>&1) || true
    echo "$output"
    [[ $output == *'You must be logged in'* ]]
}

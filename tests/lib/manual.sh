# shellcheck shell=bash
# shellcheck disable=SC2154  # shared with tests/cluster/ha
# Runs commands as an operator does, in the cluster's directory. `kindling` has no route to the nodes, and must find the local cluster
# itself. The other programs run in the nodes' network.

on_workstation() { # COMMAND...
    if [[ ! -d $work/path ]]; then
        mkdir "$work/path"
        printf '#!/bin/bash\nexec %q %q "$@"\n' "$PWD/tests/lib/isolated" "$(realpath "$kindling")" >"$work/path/kindling"
        chmod +x "$work/path/kindling"
        ln -s "$(realpath "$bin/kubectl")" "$work/path/kubectl"
    fi
    on_the_bridge env --chdir "$work" PATH="$(realpath "$work")/path:$PATH" "$@" </dev/null
}

# Succeeds if the command fails, and its output matches PATTERN.
fails_with() { # PATTERN COMMAND...
    local code=0
    on_workstation "${@:2}" >"$work/refused" 2>&1 || code=$?
    cat "$work/refused"
    ((code)) && grep -qE -- "$1" "$work/refused"
}

# Succeeds if the command succeeds, and its output matches PATTERN.
prints() { # PATTERN COMMAND...
    on_workstation "${@:2}" >"$work/printed" && cat "$work/printed" && grep -qE -- "$1" "$work/printed"
}

# Prints each command of a manual page as PAGE|HEADING|BLOCK|COMMAND. Blocks are numbered within their section. `manual_languages`
# selects the blocks, and is `sh` by default.
manual_commands() { # PAGE
    awk -v page="$1" -v languages="^\`\`\`(${manual_languages:-sh})\$" '
        { sub(/^ +/, "") }
        /^```/ { language = language ? "" : $0; block += language ~ languages; next }
        !language && sub(/^#+ /, "") { heading = $0; block = 0 }
        language ~ languages && (language == "```sh" || sub(/^\$ /, "")) { print page "|" heading "|" block "|" $0 }' "docs/$1.md"
}

# The manual has the node names of `kindling new`. Translates them if the cluster has those of the reference topology.
with_node_names() {
    if [[ " ${machines[*]-} " == *" master1 "* ]]; then sed -E 's/\bcp([0-9])\b/master\1/g; s/\bw1\b/node1/g; s/\bw2\b/node4/g; s/\blb([0-9])\b/ha\1/g'; else cat; fi
}

# Runs the commands of one section as they are written, and saves their output in $work/section.
follow_manual() { # PAGE HEADING [BLOCK]
    local lines line command
    mapfile -t lines < <(manual_commands "$1" | grep -F "$1|$2|${3:+$3|}")
    ((${#lines[@]})) || fail "docs/$1.md has no commands under the heading $2"
    : >"$work/section"
    for line in "${lines[@]}"; do
        command=$(with_node_names <<<"${line#*|*|*|}")
        eventually "\$ $command" 1 on_workstation bash -c "$command"
        tee -a "$work/section" <"$work/last" >>"$work/transcript"
        echo "$line" >>"$work/followed"
    done
}

section_has() { # PATTERN...
    local pattern
    for pattern; do
        grep -qE -- "$pattern" "$work/section" || { cat "$work/section" && echo "missing: $pattern" && return 1; }
    done
}

all_commands_were_run() { # PAGE...
    local page
    for page; do ! manual_commands "$page" | grep -vxFf "$work/followed" || return 1; done
}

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

# Prints each line of the `sh` blocks of a manual page as PAGE|HEADING|BLOCK|COMMAND. Blocks are numbered within their section.
manual_commands() { # PAGE
    awk -v page="$1" '
        { sub(/^ +/, "") }
        /^```/ { language = language ? "" : $0; block += language == "```sh"; next }
        !language && sub(/^#+ /, "") { heading = $0; block = 0 }
        language == "```sh" { print page "|" heading "|" block "|" $0 }' "docs/$1.md"
}

# Runs the commands of one section exactly as they are written, and saves their output in $work/section.
follow_manual() { # PAGE HEADING [BLOCK]
    local lines line
    mapfile -t lines < <(manual_commands "$1" | grep -F "$1|$2|${3:+$3|}")
    ((${#lines[@]})) || fail "docs/$1.md has no commands under the heading $2"
    : >"$work/section"
    for line in "${lines[@]}"; do
        eventually "\$ ${line#*|*|*|}" 1 on_workstation bash -c "${line#*|*|*|}"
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

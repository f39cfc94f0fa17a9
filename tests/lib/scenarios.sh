# shellcheck shell=bash
# Lists and validates scenarios. A scenario is a function whose definition follows a line `# Scenario: DESCRIPTION`.

list_scenarios() { # FILE...
    awk 'description != "" { sub(/\(.*/, ""); printf "%-20s %s\n", $0, description; description = "" }
        sub(/^# Scenario: /, "") { description = $0 }' "$@"
}

# Exits with 2 unless each NAME is the first word of a line in LIST.
require_listed() { # KIND LIST NAME...
    local name
    for name in "${@:3}"; do
        cut -d ' ' -f 1 <<<"$2" | grep -qxF -- "$name" && continue
        printf '%s: unknown %s "%s"; choose from:\n%s\n' "$0" "$1" "$name" "$2" >&2
        exit 2
    done
}

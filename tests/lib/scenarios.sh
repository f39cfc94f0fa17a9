# shellcheck shell=bash
# Lists, validates and runs scenarios. A scenario is a function whose definition follows a line `# Scenario: DESCRIPTION`.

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

# Appends a line to the file in RESULTS= for the setup, and for each scenario that has passed. tests/suite times them by these lines.
run_scenarios() { # SCENARIO...
    local current_scenario scenario_start
    echo "setup $SECONDS s" >>"${RESULTS:-/dev/null}"
    for current_scenario; do
        scenario_start=$SECONDS
        say "scenario $current_scenario"
        "$current_scenario"
        echo "$current_scenario $((SECONDS - scenario_start)) s" >>"${RESULTS:-/dev/null}"
    done
    # shellcheck disable=SC2154  # counted by tests/lib/cluster.sh
    say "$passed passed, 0 failed"
}

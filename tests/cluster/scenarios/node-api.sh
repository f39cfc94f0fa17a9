# shellcheck shell=bash
# shellcheck disable=SC2154  # shared with tests/cluster/ha
# Scenarios for the node API that the manual does not describe.

# Scenario: The node API's idle memory is recorded after a support archive and an upload. Run by tools/bench.
api_memory() {
    local machine pid
    on_workstation kindling support
    on_workstation kindling snapshot fetch memory.db
    on_workstation kindling restore memory.db --dry-run
    for machine in "${machines[@]}"; do
        pid=$(inside "$machine" systemctl show --property MainPID --value kindling-api)
        inside "$machine" sed -nE "s/^VmRSS:\s+([0-9]+) kB/$machine \1/p" "/proc/$pid/status"
    done | tee "$work/api-memory"
}

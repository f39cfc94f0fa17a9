# shellcheck shell=bash
# Runs the long steps of the demo and of the tests, with one line of output for each. The caller sets `log` and `steps`, their number.

step_number=0 compiler=

# Runs a command with its output in the log. A terminal shows the log's last line meanwhile.
step() { # WHAT COMMAND...
    # shellcheck disable=SC2154  # set by the caller
    local title="[$((++step_number))/$steps] $1" start=$SECONDS ticker=
    printf '%s...' "$title"
    if [[ -t 1 ]]; then
        # shellcheck disable=SC2154
        while sleep 1; do printf '\r\e[K%.*s' "$((${COLUMNS:-80} - 1))" "$title: $(tail -n 1 "$log" | tr -cd '[:print:]')"; done &
        ticker=$!
    fi
    exec {terminal}>&1
    trap 'step_failed "$?" "$ticker" >&"$terminal" 2>&1' EXIT
    "${@:2}" >>"$log" 2>&1
    trap - EXIT
    exec {terminal}>&-
    [[ -z $ticker ]] || { kill "$ticker" && printf '\r\e[K%s...' "$title"; }
    echo " done in $((SECONDS - start)) s"
}
step_failed() { # CODE TICKER
    [[ -z $2 ]] || kill "$2"
    [[ -z $compiler ]] || kill "$compiler" 2>/dev/null || true
    printf '\n%s\nthis step failed with exit code %s; the whole log is in %s\n' "$(tail -n 25 "$log")" "$1" "$log"
}

# Compiles while other steps run, because downloads and linkers each leave CPUs idle.
start_compiler() { # COMMAND...
    : >"$log.compiler"
    "$@" >>"$log.compiler" 2>&1 &
    compiler=$!
}
wait_for_compiler() {
    tail -n +1 --follow --sleep-interval 0.2 --pid "$compiler" "$log.compiler"
    wait "$compiler"
    compiler=
}

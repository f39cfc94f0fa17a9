# shellcheck shell=bash
# Skips a test that cannot run here, and prints the reason. If CI is set, the test fails instead: a test that never runs proves nothing.

skip() {
    printf 'skipped: %s\n' "$*"
    [[ -z ${CI-} ]] || exit 1
    exit 0
}

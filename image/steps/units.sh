# shellcheck shell=bash
# The option UNITS=: enables systemd units, which the image's preset otherwise disables. Sourced by `image/bake`.

check_units() {
    local unit
    read -rd '' -a EXTRA_UNITS <<<"${UNITS-}" || true
    for unit in "${EXTRA_UNITS[@]}"; do
        [[ $unit =~ ^[[:alnum:]][[:alnum:]:_.\\-]*(@[[:alnum:]:_.\\-]+)?\.(service|socket|timer|path|mount|automount|target)$ ]] ||
            die "${OPTION[UNITS]}: \"$unit\" is not a complete unit name, such as multipathd.service or wg-quick@wg0.service"
    done
}

tree_systemctl() { chroot "$TREE" systemctl --root=/ "$@"; }

enable_units() {
    ((${#EXTRA_UNITS[@]})) || return 0
    local unit output state
    for unit in "${EXTRA_UNITS[@]}"; do
        output=$(tree_systemctl enable "$unit" 2>&1) ||
            die "${OPTION[UNITS]}: cannot enable $unit: $(tail -n 1 <<<"$output")
Check the unit's name, and that ${OPTION[PACKAGES]} lists its package."
        # `enable` also succeeds for a unit that has no [Install] section.
        state=$(tree_systemctl is-enabled "$unit" 2>/dev/null) || true
        [[ $state == enabled ]] ||
            die "${OPTION[UNITS]}: cannot enable $unit, whose state is \"$state\": list the socket or timer that starts it, or the real name of an alias"
    done
    # Building the disk applies the presets again. This file sorts before the one that disables all other units.
    unit_presets | LC_ALL=C sort >"$TREE/usr/lib/systemd/system-preset/00-kindling-units.preset"
}

# All instances of a template must be on one line: systemd.preset(5).
unit_presets() {
    local unit
    local -A instances=()
    for unit in "${EXTRA_UNITS[@]}"; do
        if [[ $unit =~ ^(.*@)(.*)(\.[a-z]+)$ ]]; then
            instances[${BASH_REMATCH[1]}${BASH_REMATCH[3]}]+=" ${BASH_REMATCH[2]}"
        else
            instances[$unit]=
        fi
    done
    for unit in "${!instances[@]}"; do printf 'enable %s%s\n' "$unit" "${instances[$unit]}"; done
}

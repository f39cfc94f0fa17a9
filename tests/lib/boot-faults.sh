# shellcheck shell=bash
# Prints scripts for `at_first_boot` that inject a fault. They are only for VMs: a container shares the host's disk and clock.

# Fills /var for 90 seconds, as soon as the role file exists.
full_disk() {
    cat <<'END'
until [ -s /etc/kindling/role.toml ]; do sleep 0.1; done
fallocate -l "$(df --output=avail -B1 /var | tail -n 1)" /var/fill
cat /dev/zero >/var/fill-rest
sleep 90
rm -f /var/fill /var/fill-rest
END
}

# Sets the clock to the past and, once the agent has noticed, to the future. The next boot uses the hypervisor's clock.
wrong_clock() {
    cat <<'END'
date -s 2020-01-01
until grep -q 'clock is wrong' /var/lib/kindling/status.json; do sleep 0.2; done
sleep 20
date -s "$(date -d +9years)"
END
}

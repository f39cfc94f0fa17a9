# shellcheck shell=bash
# shellcheck disable=SC2154  # set by the reader
# The seed of one machine, and beside it vendor-data by which the machine reports on its console.

# A load balancer, the role that comes up without another machine.
balancer_seed() {
    "$kindling" new "$work/cluster" --example demo >/dev/null 2>&1
    sed -i 's|^by = "stacked"|by = "load-balancer"|' "$work/cluster/cluster.toml"
    echo 'ha1 = { role = "load-balancer", address = "10.0.0.31/24" }' >>"$work/cluster/cluster.toml"
    "$kindling" render --cluster "$work/cluster/cluster.toml" --secrets "$work/cluster/secrets.toml" --out "$work/seeds" >/dev/null
    # shellcheck disable=SC2034  # read by power_on
    mac=$(sed -nE 's/.*macaddress: "(.*)"/\1/p' "$work/seeds/ha1/network-config")
    mkdir -p "$work/seed"
    cp "$work/seeds/ha1"/{user-data,meta-data,network-config} "$work/seed/"
    {
        # The user-data's role needs no command, and this one must not wait for what waits for it.
        # The image's cloud-init runs no commands, unless a seed names the module.
        printf '#cloud-config\ncloud_init_modules: [bootcmd, write-files, set_hostname, users-groups]\n'
        printf 'bootcmd:\n  - [systemd-run, --quiet, --no-block, --unit=report, -p, StandardOutput=tty, bash, -c, '
        { printf 'credential=%q\n' "$(cat "$work/seeds/admin.pem" 2>/dev/null)" && cat tests/lib/report.sh; } | jq -Rs . | tr -d '\n'
        printf ']\n'
    } >"$work/seed/vendor-data"
    xorriso -as mkisofs -quiet -V cidata -J -r -o "$work/seed.iso" "$work/seed" >/dev/null 2>&1
}

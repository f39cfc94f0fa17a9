# shellcheck shell=bash
# shellcheck disable=SC2154  # shared with tests/cluster/ha
# Boots one node of an nspawn cluster as a QEMU VM on the same bridge, for tests that need the image's own kernel.

# Further arguments for QEMU.
vm_options=()

# A VM that has run before keeps its disk.
boot_as_vm() { # NODE
    local vm=$work/vm-$1 mac
    need_disk "$image"
    need_driver qemu
    mac=$(grep -oE -m 1 '([0-9a-f]{2}:){5}[0-9a-f]{2}' "$work/seeds/$1/network-config")
    if is_vm "$1"; then
        wait "$vm_pid" || true
    else
        mkdir "$vm"
        qemu-img create -q -f qcow2 -F qcow2 -b "$(realpath "$image/kindling.qcow2")" "$vm/disk.qcow2"
        cp /usr/share/OVMF/OVMF_VARS_4M.fd "$vm/vars.fd"
        on_the_bridge ip tuntap add "vm-$1" mode tap
        on_the_bridge ip link set "vm-$1" master br0 up
    fi
    beside=yes on_the_bridge qemu-system-x86_64 -no-user-config -nodefaults -machine q35 "${qemu_processor[@]}" -smp 2 -m 2048 -display none \
        -drive if=pflash,unit=0,format=raw,readonly=on,file=/usr/share/OVMF/OVMF_CODE_4M.fd \
        -drive "if=pflash,unit=1,format=raw,file=$vm/vars.fd" -drive "if=virtio,format=qcow2,file=$vm/disk.qcow2" \
        -drive "if=virtio,format=raw,readonly=on,file=$work/seeds/$1/seed.img" \
        -netdev "tap,id=net,ifname=vm-$1,script=no,downscript=no" -device "virtio-net-pci,netdev=net,mac=$mac" \
        -device virtio-rng-pci -serial "file:$vm/console.log" -monitor "unix:$vm/monitor.sock,server=on,wait=off" "${vm_options[@]}" &
    vm_pid=$!
    helpers+=("$vm_pid")
}
# shellcheck disable=SC2034  # read in cluster.sh
allow_for_emulation() { kvm_works || slow=5; }
power_on_with_vm() { # NODE
    local machine
    allow_for_emulation
    up --prepare
    for machine in "${machines[@]}"; do
        if [[ $machine == "$1" ]]; then boot_as_vm "$machine"; else power on "$machine"; fi
    done
}
vm_monitor() { # NODE COMMAND...
    need_packages socat:socat
    printf '%s\n' "${@:2}" | socat -t 5 - "unix:$work/vm-$1/monitor.sock" >>"$work/vm-$1/monitor.log"
}
is_vm() { [[ -d $work/vm-$1 ]]; }

# shellcheck shell=bash
# shellcheck disable=SC2154  # set by the reader
# One virtual machine under test, for what needs a firmware, a boot loader and a disk. A script that sources this sets `work`.
# UEFI as the qemu driver has it; SECURE=1 takes the firmware that checks signatures, with the keys of VARS;
# FORWARD=tcp:HOST:PORT-GUEST:PORT leads to a port of the guest; CARD is another network card.
# TAP=NAME connects the VM to that tap device instead of QEMU's isolated user network.
# SCREEN=FILE gives the VM a screen, whose text is collected in FILE, and no first serial port, as on vSphere. CONSOLE is then the second
# serial port, which is not a console of the kernel.

# shellcheck source=tests/lib/kvm.sh
. tests/lib/kvm.sh

# The VM's addresses exist only inside QEMU: `kindling render` must not look for them on the host's network.
export KINDLING_NO_ENDPOINT_CHECK=1

# For need_packages, in a test that sets SCREEN.
# shellcheck disable=SC2034
SCREEN_FONT_PACKAGE=/usr/share/consolefonts/Lat15-VGA16.psf.gz:console-setup-linux

passed=0
qemu_pid=
failure=

say() { printf '[%4ds] %s\n' "$SECONDS" "$*"; }
fail() { failure=$*; say "FAILED: $*"; exit 1; }
ok() { say "ok: $*"; passed=$((passed + 1)); }

# Seconds. Guests may be emulated, on a machine that does something else too.
PATIENCE=${PATIENCE:-1800}

# The kernel parameter that an emulated guest gets from the firmware. Linux calibrates its APIC timer with two readings. If QEMU
# pauses for 0.1 s during the first one, as on a busy host, all timers run hundreds of times too slowly and the boot hangs.
# The HPET needs no calibration.
emulated_parameter=nolapic_timer
if kvm_works; then emulated_parameter=; fi

power_on() { # DISK SEED CONSOLE [QEMU ARGUMENTS...]
    local disk=$1 seed=$2 console=$3 code=/usr/share/OVMF/OVMF_CODE_4M.fd machine=q35
    shift 3
    local more=() output=(-serial chardev:console)
    local network="user,restrict=on,ipv6=off${FORWARD:+,net=10.0.0.0/24,hostfwd=$FORWARD}"
    [[ -z ${TAP-} ]] || network="tap,ifname=$TAP,script=no,downscript=no"
    if [[ -n ${SECURE-} ]]; then
        code=/usr/share/OVMF/OVMF_CODE_4M.secboot.fd machine=q35,smm=on
        more=(-global 'driver=cfi.pflash01,property=secure,value=on')
    fi
    if [[ -n ${SCREEN-} ]]; then
        # A fixed slot, so that the disks keep the PCI addresses that the firmware has stored.
        output=(-device 'isa-serial,index=1,chardev=console' -device 'VGA,addr=0x10' -qmp "unix:$SCREEN.qmp,server=on,wait=off")
        : >"$SCREEN"
    fi
    kvm_works || more+=(-smbios "type=11,value=io.systemd.stub.kernel-cmdline-extra=$emulated_parameter")
    : >"$console"
    qemu-system-x86_64 -no-user-config -nodefaults -machine "$machine" "${qemu_processor[@]}" -smp 2 -m 1536 \
        -display none "${more[@]}" -drive "if=pflash,unit=0,format=raw,readonly=on,file=$code" \
        -drive "if=pflash,unit=1,format=raw,file=${VARS:-$work/vars.fd}" \
        -drive "if=virtio,format=qcow2,discard=unmap,file=$disk" -drive "if=virtio,format=raw,readonly=on,file=$seed" \
        -netdev "$network,id=net" -device "${CARD:-virtio-net-pci},netdev=net,mac=$mac" -device virtio-rng-pci \
        -chardev "file,id=console,path=$console" "${output[@]}" "$@" >"$console.qemu" 2>&1 &
    qemu_pid=$!
    # It exits when QEMU does.
    if [[ -n ${SCREEN-} ]]; then tests/lib/screen-text "$SCREEN.qmp" >>"$SCREEN" 2>"$SCREEN.qemu" & fi
}

power_cut() {
    [[ -n $qemu_pid ]] || return 0
    kill -KILL "$qemu_pid" 2>/dev/null || true
    wait "$qemu_pid" 2>/dev/null || true
    qemu_pid=
}

# Waits until the console shows the pattern; fails when the machine is off, or after PATIENCE.
console_shows() { # CONSOLE PATTERN
    local deadline=$((SECONDS + PATIENCE))
    until grep -aqE "$2" "$1"; do
        kill -0 "$qemu_pid" 2>/dev/null || { grep -aqE "$2" "$1" && return 0; cat "$1.qemu"; return 1; }
        ((SECONDS < deadline)) || return 1
        sleep 1
    done
}

# Repeats the command until it succeeds; fails after PATIENCE, or if QEMU exits.
retry_until() { # WHAT COMMAND...
    local deadline=$((SECONDS + PATIENCE)) output
    until output=$("${@:2}" 2>&1); do
        [[ -z $qemu_pid ]] || kill -0 "$qemu_pid" 2>/dev/null || fail "$1: QEMU has exited"
        ((SECONDS < deadline)) || fail "$1: timed out: $output"
        sleep 5
    done
    ok "$1"
}

reported() { # CONSOLE KEY
    local line
    # A key that was never reported is not the same as an empty value.
    line=$(tr -d '\r' <"$1" | grep -a "report: $2=" | tail -n 1) || { echo '(not reported)' && return 0; }
    printf '%s\n' "${line##*report: "$2"=}"
}

expect() { # WHAT WANTED GOT
    [[ $3 == "$2" ]] || fail "$1: wanted \`$2\`, got \`$3\`"
    ok "$1: $2"
}

# An empty disk over the baked one, of the size that a machine may have.
disk_over() { # IMAGE DISK [GIGABYTES]
    qemu-img create -q -f qcow2 -F qcow2 -b "$(realpath "$1")" "$2" "${3:-20}G"
}

# Flips a bit of a disk where the first block of a program of its root lies. RAW, the baked disk, shows where that is:
# the partition's start, and the block's in the partition's file system.
flip() { # RAW LABEL PROGRAM DISK [LABEL OF THE SLOT IN DISK'S TABLE OF RAW]
    local raw=$1 label=$2 program=$3 disk=$4 start into block
    start=$(root_start "$raw" "$label")
    into=$(root_start "$raw" "${5:-$label}")
    dd if="$raw" of="$work/root.img" bs=1M iflag=skip_bytes skip=$((start * 512)) count=1536 conv=sparse status=none
    dump.erofs --path="$program" -e "$work/root.img" >"$work/extents"
    block=$(sed -nE 's/^ *0: .*: *([0-9]+)\.\. *[0-9]+ \|.*$/\1/p' "$work/extents" | tail -n 1)
    [[ -n $block ]] || { cat "$work/extents"; fail "no extent of $program"; }
    local at=$((block + 512)) byte
    byte=$(od -An -tu1 -j "$at" -N 1 "$work/root.img" | tr -d ' ')
    rm "$work/root.img"
    qemu-io -f qcow2 -c "write -P $((byte ^ 1)) $((into * 512 + at)) 1" "$disk" >"$work/flipped"
}

# The first sector of a slot's root: the larger one of the two partitions that have the label.
root_start() { # RAW LABEL
    sfdisk --json "$1" | jq --arg name "$2" '[.partitiontable.partitions[] | select(.name == $name)] | max_by(.size) | .start'
}

ended() {
    local code=$?
    power_cut
    if ((code)); then
        for console in "$work"/*.console; do
            echo "--- $console"
            tr -d '\r' <"$console" | tail -n 40
        done
        # Again at the end, which may be all that is kept of a log.
        [[ -z $failure ]] || say "FAILED: $failure"
    fi
    exit "$code"
}

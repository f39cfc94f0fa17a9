# shellcheck shell=bash
# Whether QEMU's machines run on KVM here: the device alone may be there without a processor for it. `kindling up` decides by
# the same three things (agent/workstation/src/local/choice.rs).
kvm_works() { [[ -r /dev/kvm && -w /dev/kvm ]] && grep -qwE 'vmx|svm' /proc/cpuinfo; }

# QEMU's accelerator and CPU model, as in `kindling up`; the reasons are in agent/workstation/src/local/qemu/args.rs.
qemu_processor=(-accel 'tcg,thread=multi,tb-size=2047' -cpu 'max,erms=off,fsrm=off,la57=off')
# shellcheck disable=SC2034  # used by the scripts that source this file
if kvm_works; then qemu_processor=(-accel kvm -cpu host); fi

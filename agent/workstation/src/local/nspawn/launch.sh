# shellcheck shell=sh
set -e
for group in $1; do echo $$ >"$group/cgroup.procs"; done
slot=$2 upper=$3 root=$4
shift 4
if [ -f "$slot" ]; then
    mkdir -p "$root-slot"
    mount -o loop,ro "$slot" "$root-slot"
    slot=$root-slot
fi
mount -t overlay -o "lowerdir=$slot,$upper" overlay "$root"
mkdir -p "$root-etc"
mount --bind "$root/etc" "$root-etc"
exec "$@"

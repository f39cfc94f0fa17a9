# shellcheck shell=sh
set -e
from=$1 to=$2
layers=./lib/containerd/io.containerd.snapshotter.v1.overlayfs/snapshots
if cp -a --link "$from" "$to" 2>/dev/null; then
    # All other files are the machine's own.
    to=$(realpath "$to")
    cd "$from"
    find . -path "$layers" -prune -o ! -type d -exec cp -a --reflink=auto --remove-destination --parents -t "$to" {} +
else
    rm -rf "$to"
    cp -a --reflink=auto "$from" "$to"
fi

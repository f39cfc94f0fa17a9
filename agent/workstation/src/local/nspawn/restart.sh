# shellcheck shell=sh
program=$1 state=$2 name=$3
shift 3
"$@"
code=$?
# systemd-nspawn(1), --keep-unit: the machine wants to start again. What the host gave it must be new, as after a power cut:
# interfaces and rules of the network, and its control groups.
[ $code = 133 ] || exit $code
# Found by `kindling down` as a helper, and by nobody as the machine: by the environment with which a program began.
# shellcheck disable=SC2016  # its own arguments
exec env KINDLING_MACHINE="$state:helper" sh -c '
    try=0
    until "$1" power --state "$2" off "$3"; do
        # Another kindling starts or stops machines.
        [ $((try += 1)) -lt 60 ] || exit 1
        sleep 1
    done
    exec "$1" power --state "$2" on "$3"' restart "$program" "$state" "$name" >/dev/null

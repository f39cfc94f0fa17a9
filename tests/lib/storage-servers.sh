# shellcheck shell=bash
# shellcheck disable=SC2154  # the test sets `work`
# User-space NFS and iSCSI servers. The test must run in its own network, mount and PID namespaces; the servers exit with it.

# shellcheck disable=SC2034  # for need_packages
STORAGE_SERVER_PACKAGES=(tgtd:tgt rpcbind:rpcbind rpc.statd:nfs-common ganesha.nfsd:nfs-ganesha
    /usr/lib/x86_64-linux-gnu/ganesha/libfsalmem.so:nfs-ganesha-mem)
TARGET_PREFIX=iqn.2026-01.test.kindling

# Exports /v4 with NFSv4 only and /v3 with NFSv3 only, both from memory, and starts an iSCSI server without targets.
start_storage_servers() {
    # Hide the control sockets and the state of the host's own servers.
    mount -t tmpfs tmpfs /run
    mount -t tmpfs tmpfs /var/lib/nfs
    mkdir -p /run/{ganesha,rpcbind} /var/lib/nfs/{ganesha,sm,sm.bak}
    cat >"$work/ganesha.conf" <<'END'
NFS_CORE_PARAM { Enable_RQUOTA = false; }
# Over NFS 4.2, reads from Ganesha 4.3's memory backend return zeros.
NFSV4 { Graceless = true; Minor_Versions = 1; }
MEM { Inode_Size = 4096; }
EXPORT_DEFAULTS { Access_Type = RW; Squash = None; SecType = sys; }
EXPORT { Export_Id = 3; Path = /v3; Protocols = 3; FSAL { Name = MEM; } }
EXPORT { Export_Id = 4; Path = /v4; Pseudo = /v4; Protocols = 4; FSAL { Name = MEM; } }
END
    rpcbind
    rpc.statd --no-notify
    ganesha.nfsd -F -f "$work/ganesha.conf" -L STDERR >"$work/ganesha.log" 2>&1 &
    tgtd --foreground >"$work/tgtd.log" 2>&1 &
    PATIENCE=120 retry_until "the NFS server responds" rpcinfo -t 127.0.0.1 nfs 3
    PATIENCE=120 retry_until "the iSCSI server responds" tgtadm --mode system --op show
}

# Serves a blank $work/NAME.lun as LUN 1 of a target that accepts only this initiator.
add_iscsi_target() { # NUMBER NAME INITIATOR
    truncate -s 64M "$work/$2.lun"
    tgtadm --mode target --op new --tid "$1" --targetname "$TARGET_PREFIX:$2"
    tgtadm --mode logicalunit --op new --tid "$1" --lun 1 --backing-store "$(realpath "$work/$2.lun")"
    tgtadm --mode target --op bind --tid "$1" --initiator-name "$3"
}

//! Paths, units and marks on a node that several source files use or that outlive a run.

mod removal;

pub use removal::{Removal, SECRETS};

/// The role file, which `kindling render` makes and cloud-init writes.
pub const ROLE_FILE: &str = "/etc/kindling/role.toml";
/// The node API's certificates and key, which cloud-init writes from the seed.
pub const NODE_API_FILE: &str = "/etc/kindling/node-api.toml";
/// The cluster's CA certificate on every node, for health checks and people.
pub const CA_FILE: &str = "/etc/kindling/ca.crt";
pub const KUBEADM_FILE: &str = "/etc/kindling/kubeadm.yaml";
/// kubeadm's patches for this machine alone; `patches.directory` of its configuration.
pub const PATCHES: &str = "/etc/kindling/patches";
/// A merge patch of the KubeletConfiguration, in [`PATCHES`].
pub const KUBELET_PATCH: &str = "/etc/kindling/patches/kubeletconfiguration0+merge.yaml";
/// The kubeconfig with the bootstrap token that `kubeadm join` reads.
pub const DISCOVERY_FILE: &str = "/etc/kindling/discovery.conf";
/// The environment of cri-dockerd's unit.
pub const CRI_DOCKERD_FILE: &str = "/etc/kindling/cri-dockerd.env";
/// `network.trusted_cas`. Go and rustls read every file in this directory.
pub const TRUSTED_CAS: &str = "/etc/ssl/certs/kindling.crt";
/// The position in the journal up to which the syslog server has received the entries.
pub const SYSLOG_CURSOR: &str = "/var/lib/kindling/syslog-cursor";
/// An empty file that holds disk space, with which a full disk can be cleaned up.
pub const SPACE_RESERVE: &str = "/var/lib/kindling/reserve";
/// The size of each data disk when its file system was last grown.
pub const DISK_SIZES: &str = "/run/kindling/disk-sizes";
/// The HTTP proxy of the container runtimes with its password, which their units read.
pub const RUNTIME_PROXY: &str = "/etc/kindling/runtime-proxy.env";
/// The watcher's configuration, see [`crate::render::watched`].
pub const WATCHER_FILE: &str = "/etc/kindling/watcher.toml";

/// The lock that a process holds while it changes this machine.
pub const LOCK: &str = "/run/kindling.lock";
/// Kindling's folder in memory. A daemon's new configuration lies here while the daemon checks it.
pub const RUN_FOLDER: &str = "/run/kindling";
/// kubeadm's configuration for the manifest of an etcd member that was announced and never started; soon removed.
pub const ETCD_CONFIG: &str = "/run/kindling/kubeadm-etcd.yaml";
/// kubeadm's configuration for the renewal of certificates that have ended; soon removed.
pub const CERTS_CONFIG: &str = "/run/kindling/kubeadm-certs.yaml";
/// kubeadm's configuration for an upgrade.
pub const UPGRADE_CONFIG: &str = "/run/kindling/kubeadm-upgrade.yaml";
/// The empty home directory with which gpg verifies an update's signature.
pub const GPG_HOME: &str = "/run/kindling/gpg";
/// Names of archives whose import was begun since the machine started, a line each.
pub const IMPORT_BEGUN: &str = "/run/kindling/images.begun";
/// The watcher's folder: its number for keepalived, its state for a restart, and its FIFO.
pub const WATCHER_FOLDER: &str = "/run/kindling/watcher";
pub const WATCHER_STATE: &str = "/run/kindling/watcher/state.json";
/// The number that keepalived adds to its priority.
pub const WEIGHT_FILE: &str = "/run/kindling/watcher/weight";
/// While it is there, the VIP is better on any other healthy machine.
pub const VIP_LEAVES: &str = "/run/kindling/watcher/vip-leaves";
/// The FIFO to which keepalived writes its changes of state (`vrrp_notify_fifo`).
pub const FIFO: &str = "/run/kindling/watcher/states";

/// The requests and the progress of the node API's operations since the boot, a directory each.
pub const OPERATIONS: &str = "/run/kindling/operations";
/// The phase of the cluster's upgrade, as this node last read it.
pub const UPGRADE_PHASE: &str = "/run/kindling/upgrade-phase";
/// Exists if an operator has started a rollout, and the waiting rollout agent has not read the cluster since.
pub const ROLLOUT_WAKE: &str = "/run/kindling/rollout-wake";
/// Exists while a rollout task has stopped the kubelet.
pub const ROLLOUT_STOPS_KUBELET: &str = "/run/kindling/rollout-stops-kubelet";
/// The announced time of the API server pause that this node is waiting for.
pub const ROLLOUT_PAUSE: &str = "/run/kindling/rollout-pause";

/// The last valid [`NODE_API_FILE`] of this cluster, with all credentials that have been revoked since.
pub const NODE_API_STATE: &str = "/var/lib/kindling/node-api.toml";
/// The snapshot that an operator has uploaded for a restore.
pub const UPLOADS: &str = "/var/lib/kindling/uploads";
/// A marker file that keeps this node's etcd member from starting while the cluster is restored on another node.
pub const FENCED: &str = "/var/lib/kindling/fenced";
/// A marker file that exists from the moment that a node sets its etcd data aside until its new member votes.
pub const REJOINING: &str = "/var/lib/kindling/rejoining";
/// The state of `kindling apply` on this node. It contains passwords.
pub const CONFIG_STATE: &str = "/var/lib/kindling/config";
/// A directory with a file for each configuration that the node has received, until it commits one.
pub const CONFIG_STAGED: &str = "/var/lib/kindling/config/staged";
/// The single staged configuration of an agent without a ledger.
pub const CONFIG_STAGED_RELEASED: &str = "/var/lib/kindling/config/staged.json";
/// A control plane node's copy of the cluster's ledger, with all encryption keys.
pub const LEDGER: &str = "/var/lib/kindling/config/ledger.json";
/// The part of the ledger that records the cluster's identity.
pub const LEDGER_IDENTITY: &str = "/var/lib/kindling/config/identity.json";
pub const LEDGER_LOCK: &str = "/run/kindling/ledger.lock";
/// The revoked credentials that this node has learned from the cluster.
pub const REVOKED: &str = "/var/lib/kindling/config/revoked.json";
/// What this node knows of the cluster's previous keys. While this file exists, a seed does not change the node's keys.
pub const KEY_HISTORY: &str = "/var/lib/kindling/config/keys.json";
/// A marker file with which an operator vouches for the clock until the next boot.
pub const CLOCK_CONFIRMED: &str = "/run/kindling/clock-confirmed";
/// A marker file for a kernel that cannot run the add-on `network-policies`.
pub const NO_NFT_QUEUE: &str = "/run/kindling/no-nft-queue";
/// The URL of the current update, with its user name and password.
pub const UPDATE_SOURCE: &str = "/var/lib/kindling/config/source.json";
/// The state of the current or last trial of a configuration.
pub const CONFIG_TRIAL: &str = "/var/lib/kindling/config/trial.json";
/// What the current trial must restore in order to revert.
pub const CONFIG_UNDO: &str = "/var/lib/kindling/config/undo.json";
/// While this file exists, the settings in [`ACCEPTED_ROLE_FILE`] take precedence over those in the seed.
pub const CONFIG_APPLIED: &str = "/var/lib/kindling/config/applied.json";
/// The confirmation or rejection of the current trial.
pub const CONFIG_VERDICT: &str = "/run/kindling/config-verdict.json";
/// The requests and results of the comparisons that the node API is serving.
pub const COMPARISONS: &str = "/run/kindling/comparisons";
/// The temporary output of kubeadm's dry runs.
pub const KUBEADM_PREVIEWS: &str = "/run/kindling/previews";
/// The results of those dry runs, named by the digest of their inputs.
pub const KUBEADM_PREVIEW_CACHE: &str = "/run/kindling/preview-cache";
pub const STATUS_FILE: &str = "/var/lib/kindling/status.json";
/// A copy of the last role file that was applied, scrubbed. cloud-init replaces [`ROLE_FILE`] before the agent can
/// refuse a seed, and the CA key of an external etcd is in no other file.
pub const ACCEPTED_ROLE_FILE: &str = "/var/lib/kindling/accepted-role.toml";
/// API servers that joined after the role file was written.
pub const LEARNED_SERVERS: &str = "/var/lib/kindling/servers.json";
/// [`LEARNED_SERVERS`] in the form that nginx's configuration includes.
pub const NGINX_SERVERS: &str = "/var/lib/kindling/nginx-servers.conf";
/// The addresses of the other control plane nodes, as the API last listed them.
pub const CONTROL_PLANES: &str = "/var/lib/kindling/control-planes.json";
/// A mark that keepalived must not start: this machine joined later, and the VIP's other holders do not know it yet.
/// Only a peer's advert removes the mark, because an unanswered question does not show that the VIP is free.
pub const VRRP_WAITS: &str = "/var/lib/kindling/vrrp-waits";
/// The progress of the join on this disk. The agent writes the file before the first `kubeadm join`, so that it
/// recognizes its own unfinished work afterwards.
pub const JOINING: &str = "/var/lib/kindling/joining";
/// The mark that corresponds to [`JOINING`] for `kubeadm init`: the formation in which this disk takes part.
pub const FORMATION: &str = "/var/lib/kindling/formation.json";
/// What this machine has promised and voted when it was asked who forms the cluster.
pub const VOTES: &str = "/var/lib/kindling/votes.json";
/// A line for each time that this machine's etcd member was removed again.
pub const ETCD_REMOVED: &str = "/var/lib/kindling/etcd-removed";
/// The mark that corresponds to [`JOINING`] for a member of an external etcd.
pub const ETCD_BEGUN: &str = "/var/lib/kindling/etcd-member";
/// Marks an external etcd member that has joined as a learner and may not have been promoted yet.
pub const ETCD_LEARNER: &str = "/var/lib/kindling/etcd-learner";
/// Manifests of add-ons with this cluster's values in them.
pub const APPLIED_ADDONS: &str = "/var/lib/kindling/addons";
/// A copy of the files that `kubeadm certs renew` overwrites: keys and the administrator's kubeconfig.
pub const CERTS_BEFORE: &str = "/var/lib/kindling/certs-before";
/// The progress of a renewal of certificates.
pub const CERTS_RENEWAL: &str = "/var/lib/kindling/certs-renewal";
/// Snapshots of etcd's data, a folder each, with the cluster's Secrets.
pub const SNAPSHOTS: &str = "/var/lib/kindling/snapshots";
/// A snapshot that is being taken.
pub const SNAPSHOT_BEGUN: &str = "/var/lib/kindling/snapshots/.begun";
/// etcd's data as `etcdutl` makes it of a snapshot.
pub const RESTORED: &str = "/var/lib/kindling/restored";
/// A mark that [`RESTORED`] is whole and takes the place of etcd's data.
pub const RESTORING: &str = "/var/lib/kindling/restoring";
/// The API server's own encryption configuration, saved while a restore has added the snapshot's keys to it.
pub const ENCRYPTION_BEFORE: &str = "/var/lib/kindling/encryption-before.yaml";
/// A marker file. It exists from a restore until this node has compared its pod network with its Node's pod CIDR.
pub const POD_CIDR_UNCHECKED: &str = "/var/lib/kindling/pod-cidr-unchecked";
/// Names the last restore of the cluster after which this machine's kubelet was started.
pub const RESTORE_SEEN: &str = "/var/lib/kindling/restore-seen";
/// The etcd data that restores and rejoins have replaced, as one snapshot directory each.
pub const REPLACED: &str = "/var/lib/kindling/replaced";
/// The data that etcd had before a restore by an agent up to release 0.5.0. The next restore moves it to [`REPLACED`].
pub const ETCD_BEFORE: &str = "/var/lib/kindling/etcd-before";
/// A marker file that exists if a rejoin, and not a restore, has set the data in [`ETCD_BEFORE`] aside.
pub const ETCD_BEFORE_REJOIN: &str = "/var/lib/kindling/etcd-before-rejoin";
/// Later patch versions of etcd's program, each named as the image whose own it replaces in etcd.service.
pub const ETCD_PATCHES: &str = "/var/lib/kindling/etcd-patches";
/// The other slot's etcd, as a program of `kindling-slot run` sees it.
pub const OTHER_SLOTS_ETCD: &str = "/run/kindling/slot/usr/bin/etcd";
/// The folder below which a file system for copies of snapshots is mounted; kindling-snapshot.service may write there.
pub const MOUNTS: &str = "/var/mnt";
/// Identifies the data disk that is being formatted, so that an interrupted format is repeated.
pub const FORMATTING: &str = "/var/lib/kindling/formatting";
/// The files of an image that the machine changes to, until they are in the other slot.
pub const FETCHED: &str = "/var/lib/kindling/fetched";
/// The `update` directory that an operator has uploaded, until the node has staged it.
pub const UPLOADED_UPDATE: &str = "/var/lib/kindling/uploaded-update";
/// Its container images as one archive, until they are in [`ARCHIVES`].
pub const UNPACKED: &str = "/var/lib/kindling/update";
/// The kernel of an image that is in the other slot and is not booted yet (`kindling-slot stage`).
pub const STAGED: &str = "/var/lib/kindling/slot";
/// A marker file that exists while `kubeadm upgrade` changes this node. It contains the subcommand.
pub const UPGRADING: &str = "/var/lib/kindling/upgrading";
/// The manifests that release 0.5.0 has saved before an upgrade. A reset removes them.
pub const MANIFESTS_KEPT: &str = "/var/lib/kindling/manifests";
/// A marker file that exists once the agent has looked for missed changes in this boot.
pub const PAST_BOOT: &str = "/run/kindling/past-boot";
/// Whether anything has ever answered an ARP probe for this node's own address.
pub const ADDRESS_PROBE: &str = "/var/lib/kindling/address-probe";
/// The two images between which this control plane node changes its Kubernetes version.
pub const VERSION_SWITCH: &str = "/var/lib/kindling/version-switch.json";
/// The upgrade for which this machine was started with another image, so that it knows when it was left again.
pub const UPGRADE_BOOTED: &str = "/var/lib/kindling/upgrade-booted";
/// The pod templates of CoreDNS and kube-proxy, saved while kubeadm replaces both.
pub const ADDON_SETTINGS: &str = "/var/lib/kindling/addon-settings.json";
/// What the slot that an upgrade left worked with, for the case that it runs again.
pub const SLOT_KEPT: &str = "/var/lib/kindling/slot-before.json";
/// What a machine without a Node last reported of an upgrade.
pub const UPGRADE_REPORT: &str = "/var/lib/kindling/upgrade-report.json";
/// The faults that the node had before its step in a rollout.
pub const EARLIER_FAULTS: &str = "/var/lib/kindling/earlier-faults.json";
/// Has a marker file for each DNS or NTP server that has ever responded.
pub const RESPONSIVE_SERVERS: &str = "/var/lib/kindling/responsive-servers";
/// Why the last attempt to take or copy a snapshot has failed.
pub const BACKUP_ERROR: &str = "/var/lib/kindling/backup-error";
/// Archives of images that the operator put there.
pub const ARCHIVES: &str = "/var/lib/kindling/images";
/// Names of archives that were imported, a line each.
pub const IMPORTED_ARCHIVES: &str = "/var/lib/kindling/images.imported";
/// The output of every kubeadm command.
pub const KUBEADM_LOG: &str = "/var/log/kindling/kubeadm.log";

/// The OpenPGP keyring from the bake option `PUBLISHER_KEY=`. If the image has this file, updates must be signed.
pub const PUBLISHER_KEY: &str = "/usr/lib/kindling/publisher.gpg";
/// Add-ons of the image, a manifest each.
pub const ADDONS: &str = "/usr/share/kindling/addons";
/// The images that the bake put into containerd's store: a JSON list of `name` and `digest`.
pub const PRELOADED_IMAGES: &str = "/usr/share/kindling/images.json";
/// The image's own versions of files that the agent replaces, below their whole paths (file-hierarchy(7)); a reset
/// restores them. The bake makes the folder: `image/steps/tree.sh`.
pub const FACTORY: &str = "/usr/share/factory";
/// runc for a system container without CAP_SYS_RESOURCE, which containerd does without.
pub const RUNC_IN_CONTAINER: &str = "/usr/lib/kindling/runc-in-container";

/// Set by the loader where it counts the tries of an updated system (systemd-boot's boot counting).
pub const BOOT_COUNTED: &str =
    "/sys/firmware/efi/efivars/LoaderBootCountPath-4a67b082-0a4c-41cf-b6c7-440b29bb8c4f";
/// The same in a system container that `kindling up` starts, whose /boot its host reads: the entry whose tries are counted.
pub const COUNTED_IN_CONTAINER: &str = "/boot/counted";
/// The loader's entries there, an empty file for each version.
pub const ENTRIES_IN_CONTAINER: &str = "/boot/EFI/Linux";
/// The root file systems of updates there, a file for each version.
pub const ROOTS_IN_CONTAINER: &str = "/boot/roots";

/// cloud-init's folder of this machine's seed, a link.
pub const SEED: &str = "/var/lib/cloud/instance";
/// A mark that all that cloud-init wrote of the seed is on stable storage. Without it the next boot begins with the seed anew.
pub const SEED_IS_READ: &str = "/var/lib/cloud/instance/kindling";
/// The instance ID of the seed that the node booted with.
pub const SEED_ID: &str = "/var/lib/cloud/data/instance-id";
pub const NETWORK_FILES: &str = "/etc/systemd/network";
pub const HOSTNAME: &str = "/etc/hostname";
pub const HOSTS: &str = "/etc/hosts";
/// A link to the time zone.
pub const LOCALTIME: &str = "/etc/localtime";
pub const FSTAB: &str = "/etc/fstab";
/// A link to /dev/null, by which systemd starts no swap.
pub const SWAP_TARGET: &str = "/etc/systemd/system/swap.target";
pub const MODULES_CONFIG: &str = "/etc/modules-load.d/90-kindling.conf";
pub const SYSCTL_CONFIG: &str = "/etc/sysctl.d/90-kindling.conf";
pub const CHRONY_CONFIG: &str = "/etc/chrony/chrony.conf";
/// haproxy's configuration, with the password of its statistics page.
pub const HAPROXY_CONFIG: &str = "/etc/haproxy/haproxy.cfg";
pub const NGINX_CONFIG: &str = "/etc/nginx/nginx.conf";
pub const KEEPALIVED_CONFIG: &str = "/etc/keepalived/keepalived.conf";

/// containerd's configuration, with the registries' passwords.
pub const CONTAINERD_CONFIG: &str = "/etc/containerd/config.toml";
/// CAs and mirrors of registries for containerd, a folder for each host.
pub const CONTAINERD_REGISTRIES: &str = "/etc/containerd/certs.d";
pub const DOCKER_CONFIG: &str = "/etc/docker/daemon.json";
pub const DOCKER_REGISTRIES: &str = "/etc/docker/certs.d";
pub const CRIO_CONFIG: &str = "/etc/crio/crio.conf.d/90-kindling.conf";
/// The mirrors of registries.
pub const CRIO_MIRRORS: &str = "/etc/containers/registries.conf.d/90-kindling.conf";
/// CAs of registries and mirrors (containers-certs.d(5)).
pub const CRIO_REGISTRIES: &str = "/etc/containers/certs.d";
pub const CRICTL_CONFIG: &str = "/etc/crictl.yaml";

pub const KUBERNETES: &str = "/etc/kubernetes";
/// The files of `[[files]]` and of the hardened profile.
pub const COMPONENT_FILES: &str = "/etc/kubernetes/files";
/// Mounted only into the API server.
pub const ENCRYPTION_DIRECTORY: &str = "/etc/kubernetes/encryption";
pub const ENCRYPTION_CONFIG: &str = "/etc/kubernetes/encryption/config.yaml";
pub const AUDIT_LOGS: &str = "/var/log/kubernetes/audit";
pub const AUDIT_LOG: &str = "/var/log/kubernetes/audit/audit.log";
pub const MANIFESTS: &str = "/etc/kubernetes/manifests";
/// Where kubeadm keeps copies of what an upgrade replaces, etcd's data among them.
pub const KUBEADM_COPIES: &str = "/etc/kubernetes/tmp";
pub const ETCD_MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";
pub const API_SERVER_MANIFEST: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";
pub const ADMIN_CONF: &str = "/etc/kubernetes/admin.conf";
/// The kubelet's kubeconfig, once it has its certificate.
pub const KUBELET_CONF: &str = "/etc/kubernetes/kubelet.conf";
/// The kubelet's kubeconfig before it has its certificate, with the bootstrap token.
pub const BOOTSTRAP_CONF: &str = "/etc/kubernetes/bootstrap-kubelet.conf";
/// The scheduler's kubeconfig.
pub const SCHEDULER_CONF: &str = "/etc/kubernetes/scheduler.conf";
pub const PKI: &str = "/etc/kubernetes/pki";
/// While two cluster CAs are trusted: the one with which the controller manager signs.
pub const SIGNING_CA: &str = "/etc/kubernetes/pki/ca-signer.crt";
/// An intermediate cluster CA with its issuers, which pods receive as `kube-root-ca.crt`.
pub const CA_WITH_CHAIN: &str = "/etc/kubernetes/pki/ca-chain.crt";
/// The API server's certificate for etcd, without the extension.
pub const ETCD_CLIENT_PAIR: &str = "/etc/kubernetes/pki/apiserver-etcd-client";

pub const ETCD_DATA: &str = "/var/lib/etcd";
pub const ETCD_MEMBER: &str = "/var/lib/etcd/member";
/// The write-ahead log of the etcd member, whose first bytes show whether it was ever in a cluster.
pub const ETCD_WAL: &str = "/var/lib/etcd/member/wal";
/// The files of a member of an external etcd.
pub const ETCD_FOLDER: &str = "/etc/etcd";
/// The folder of etcd's keys, with mode 2750 and the group etcd: a new file in it with mode 0640 is at once readable
/// by etcd and root alone.
pub const ETCD_PKI: &str = "/etc/etcd/pki";
/// etcd's settings, which Debian's unit and the image's unit read.
pub const ETCD_FILE: &str = "/etc/default/etcd";

pub const KUBELET_PKI: &str = "/var/lib/kubelet/pki";
pub const KUBELET_SERVING_CERTIFICATE: &str = "/var/lib/kubelet/pki/kubelet-server-current.pem";
/// The kubelet's client certificate, which the controller manager signs and the kubelet's kubeconfig refers to.
pub const KUBELET_CERTIFICATE: &str = "/var/lib/kubelet/pki/kubelet-client-current.pem";
pub const KUBELET_CONFIG: &str = "/var/lib/kubelet/config.yaml";
pub const KUBEADM_FLAGS: &str = "/var/lib/kubelet/kubeadm-flags.env";
pub const ISCSI_INITIATOR: &str = "/etc/iscsi/initiatorname.iscsi";
/// The runtime's socket, which kubeadm lays over the cluster's KubeletConfiguration.
pub const KUBELET_INSTANCE_CONFIG: &str = "/var/lib/kubelet/instance-config.yaml";
/// The kubelet's logins to registries (its root folder, kubernetes/pkg/credentialprovider/config.go).
pub const REGISTRY_LOGINS: &str = "/var/lib/kubelet/config.json";
/// Flags for the kubelet's unit of kubeadm's package (10-kubeadm.conf).
pub const KUBELET_FLAGS: &str = "/etc/default/kubelet";
pub const CNI: &str = "/etc/cni/net.d";
pub const ROOT_KUBE: &str = "/root/.kube";
pub const ROOT_KUBECONFIG: &str = "/root/.kube/config";

/// The socket through which haproxy's servers are changed at run time.
pub const HAPROXY_SOCKET: &str = "/run/haproxy/admin.sock";

/// Drop-ins for the units that do most of the work on an emulated machine; their containers inherit the scheduling.
pub const EMULATED_DROP_INS: [&str; 6] = [
    "/etc/systemd/system/containerd.service.d/50-kindling-emulated.conf",
    "/etc/systemd/system/docker.service.d/50-kindling-emulated.conf",
    "/etc/systemd/system/cri-docker.service.d/50-kindling-emulated.conf",
    "/etc/systemd/system/crio.service.d/50-kindling-emulated.conf",
    "/etc/systemd/system/kubelet.service.d/50-kindling-emulated.conf",
    "/etc/systemd/system/etcd.service.d/50-kindling-emulated.conf",
];

/// Files and folders that show that kubeadm has begun on this machine.
pub const KUBEADM_TRACES: &[&str] =
    &[ADMIN_CONF, KUBELET_CONF, BOOTSTRAP_CONF, API_SERVER_MANIFEST, ETCD_MANIFEST, ETCD_MEMBER];

/// The units that Kindling starts, stops or restarts.
pub mod unit {
    use crate::role::types::ProxyKind;

    /// `kindling apply`.
    pub const AGENT: &str = "kindling.service";
    /// Imports archives of images in the background.
    pub const IMPORT: &str = "kindling-import.service";
    /// Runs `node::watcher`.
    pub const WATCHER: &str = "kindling-watcher.service";
    pub const KEEPALIVED: &str = "keepalived.service";
    pub const SNAPSHOT: &str = "kindling-snapshot.service";
    pub const API: &str = "kindling-api.service";
    pub const UPGRADE: &str = "kindling-upgrade.service";
    pub const TRIAL: &str = "kindling-trial.service";
    pub const CONTROLLER: &str = "kindling-controller.service";
    pub const SYSLOG: &str = "kindling-syslog.service";
    pub const TRIM: &str = "fstrim.service";
    pub const CERTS: &str = "kindling-certs.service";
    pub const HAPROXY: &str = "haproxy.service";
    pub const NGINX: &str = "nginx.service";
    pub const CHRONY: &str = "chrony.service";
    pub const ETCD: &str = "etcd.service";
    pub const KUBELET: &str = "kubelet.service";
    pub const CONTAINERD: &str = "containerd.service";
    pub const CRIO: &str = "crio.service";
    pub const DOCKER: &str = "docker.service";
    pub const CRI_DOCKERD: &str = "cri-docker.service";
    /// Docker's units, which must not run beside another runtime, the dependent one first.
    pub const ALL_OF_DOCKER: &[&str] = &[CRI_DOCKERD, DOCKER];

    /// The unit of the proxy between the VIP and the API servers.
    pub fn proxy(kind: ProxyKind) -> &'static str {
        match kind {
            ProxyKind::Nginx => NGINX,
            ProxyKind::Haproxy | ProxyKind::None => HAPROXY,
        }
    }
}

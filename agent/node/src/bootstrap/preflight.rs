//! Runs the preflight checks. Before the agent changes anything, these checks report problems that would stop the
//! bootstrap. The checks read only the node's spec and the facts gathered from the host.

use super::steps::preflight::{Finding, Severity};
use super::{joined, runtime};
use crate::system::dhcp;
use crate::system::facts::Facts;
use model::ports::{CONTROL_PLANE, ETCD, Listener, NODE};
use model::role::etcd_version::oldest_etcd;
use model::role::types::KubernetesVersion;
use model::role::{Kubernetes, NodeSpec, OLDEST_KUBERNETES, Role};

/// The first kubelet version that refuses to start on cgroup v1 by default (`failCgroupV1`).
const REFUSES_CGROUP_V1: KubernetesVersion = KubernetesVersion { major: 1, minor: 35, patch: 0 };

/// The minimum CPU count and memory that kubeadm requires for a control plane node
/// (<https://kubernetes.io/docs/setup/production-environment/tools/kubeadm/install-kubeadm/>).
const CONTROL_PLANE_CPUS: usize = 2;
const CONTROL_PLANE_MEMORY_MB: u64 = 1700;

pub fn check(spec: &NodeSpec, facts: &Facts) -> Vec<Finding> {
    let mut found = joined::changes(spec, &facts.joined_with);
    address(spec, facts, &mut found);
    machine_id(facts, &mut found);
    firewalls(facts, &mut found);
    if spec.control_plane().is_some() {
        size(facts, &mut found);
    }
    if let Some(container) = &facts.container {
        kernel_of_host(spec, facts, container, &mut found);
    }
    if let Some(kubernetes) = spec.kubernetes() {
        version(kubernetes, spec.control_plane().is_some(), facts, &mut found);
        disk(kubernetes, facts, &mut found);
        if let Some((message, remedy)) = runtime::unmet_requirement(spec, kubernetes, facts) {
            add(&mut found, Severity::Permanent, message, remedy);
        }
        cgroup(kubernetes, facts, &mut found);
        addons(kubernetes, facts, &mut found);
    }
    if let Role::Etcd(role) = &spec.role {
        etcd(role.kubernetes, facts, &mut found);
    }
    ports(spec, facts, &mut found);
    found
}

fn add(found: &mut Vec<Finding>, weight: Severity, message: impl Into<String>, remedy: impl Into<String>) {
    found.push(Finding { message: message.into(), remedy: remedy.into(), weight });
}

fn address(spec: &NodeSpec, facts: &Facts, found: &mut Vec<Finding>) {
    if facts.interface_of(spec.address()).is_some() {
        return;
    }
    let interfaces = facts.interfaces.iter().filter(|interface| interface.name != "lo");
    let have: Vec<String> = interfaces
        .map(|interface| {
            let mac = interface.mac.map(|mac| mac.to_string()).unwrap_or_default();
            let addresses: Vec<String> = interface.addresses.iter().map(ToString::to_string).collect();
            let addresses = if addresses.is_empty() { "no address".to_owned() } else { addresses.join(" ") };
            format!("{} ({mac}): {addresses}", interface.name)
        })
        .collect();
    if spec.network.address.is_dhcp() {
        let message = format!("{}; found: {}", dhcp::no_lease(spec), have.join(", "));
        return add(found, Severity::Transient, message, dhcp::NO_LEASE_REMEDY);
    }
    add(
        found,
        Severity::Transient,
        format!(
            "no network interface has this node's address {}; found: {}",
            spec.address(),
            have.join(", ")
        ),
        "check that the MAC address (or interface name) in the seed's network-config matches the VM's network interface",
    );
}

fn machine_id(facts: &Facts, found: &mut Vec<Finding>) {
    let machine_id = facts.machine_id.as_deref().unwrap_or("");
    if machine_id.len() != 32 || !machine_id.bytes().all(|b| b.is_ascii_hexdigit()) {
        add(
            found,
            Severity::Permanent,
            "/etc/machine-id is empty or not set",
            "boot an unmodified node image, so that systemd generates a machine ID at first boot (machine-id(5))",
        );
    }
}

fn firewalls(facts: &Facts, found: &mut Vec<Finding>) {
    for firewall in &facts.firewalls {
        add(
            found,
            Severity::Permanent,
            format!("{firewall} is active and would block cluster traffic"),
            "boot a node image that does not enable this firewall, because Kindling cannot check which traffic its rules allow. To filter traffic, use a network firewall instead",
        );
    }
}

/// Checks the CPU count and the memory of a control plane node.
fn size(facts: &Facts, found: &mut Vec<Finding>) {
    if facts.cpus < CONTROL_PLANE_CPUS {
        add(
            found,
            Severity::Permanent,
            format!(
                "not enough CPUs: found {}, but a control plane node requires {CONTROL_PLANE_CPUS}",
                facts.cpus
            ),
            "give the VM more CPUs",
        );
    }
    if facts.memory_mb < CONTROL_PLANE_MEMORY_MB {
        add(
            found,
            Severity::Permanent,
            format!(
                "not enough memory: found {} MiB, but a control plane node requires {CONTROL_PLANE_MEMORY_MB} MiB",
                facts.memory_mb
            ),
            "give the VM more memory",
        );
    }
}

/// Checks swap and kernel modules on a node that runs in a system container, such as systemd-nspawn. The agent cannot
/// disable swap or load modules from inside the container, so the operator must do both on the container's host.
fn kernel_of_host(spec: &NodeSpec, facts: &Facts, container: &str, found: &mut Vec<Finding>) {
    if spec.kubernetes().is_some() && !facts.swap.is_empty() {
        add(
            found,
            Severity::Warning,
            format!(
                "swap is enabled on the host ({}) and cannot be disabled from inside this {container} container",
                facts.swap.join(", ")
            ),
            "run `swapoff -a` on the container's host",
        );
    }
    for module in model::render::modules(spec).into_iter().filter(|module| !facts.modules.contains(*module)) {
        add(
            found,
            Severity::Permanent,
            format!(
                "kernel module {module} is not loaded and cannot be loaded from inside this {container} container"
            ),
            format!("run `modprobe {module}` on the host"),
        );
    }
}

/// Checks that the node image's kubeadm version is compatible with the cluster's Kubernetes version. `may_bootstrap` is
/// true on control plane nodes, because they may bootstrap a new cluster.
fn version(kubernetes: &Kubernetes, may_bootstrap: bool, facts: &Facts, found: &mut Vec<Finding>) {
    use Severity::*;
    let wanted = kubernetes.version;
    let Some(kubeadm) = facts.kubeadm else {
        let remedy = "bake the node image again with `kindling image build`";
        return add(found, Permanent, "kubeadm is missing from the node image or cannot be run", remedy);
    };
    let is_same_minor = (kubeadm.major, kubeadm.minor) == (wanted.major, wanted.minor);
    let is_next_minor = kubeadm.major == wanted.major && kubeadm.minor.abs_diff(wanted.minor) == 1;
    if kubeadm < OLDEST_KUBERNETES {
        add(
            found,
            Permanent,
            format!(
                "the node image has kubeadm {kubeadm}, but the minimum supported version is {OLDEST_KUBERNETES}"
            ),
            "bake the image with a newer Kubernetes version",
        );
    } else if is_next_minor && (facts.joined || (!may_bootstrap && kubeadm < wanted)) {
        warn_version_skew(kubeadm, wanted, found);
    } else if !is_same_minor {
        add(
            found,
            Permanent,
            format!(
                "the node image has kubeadm {kubeadm}, but the cluster file specifies Kubernetes {wanted}"
            ),
            format!(
                "boot a node image with Kubernetes {wanted}. If the cluster runs {kubeadm} or does not exist yet, instead set `kubernetes = \"{kubeadm}\"` in cluster.toml, then render again with `kindling render`"
            ),
        );
    } else if may_bootstrap && !facts.joined && kubeadm != wanted {
        // Only a new cluster is affected. In an existing cluster, the other nodes' manifests determine the patch
        // version.
        add(
            found,
            Warning,
            format!(
                "the node image has kubeadm {kubeadm}, but the cluster file specifies Kubernetes {wanted}. If this node bootstraps a new cluster, the cluster will run {wanted}, and its nodes must pull that version's container images"
            ),
            format!(
                "set `kubernetes = \"{kubeadm}\"` in cluster.toml and render the seeds again before the first boot"
            ),
        );
    }
}

/// Warns that this node has already joined, but its image is one Kubernetes minor version newer or older than the
/// cluster. This skew occurs after an image update or a rollback.
///
/// `wanted` is the cluster's version, as recorded in the role file. Only a cluster upgrade changes that version.
///
/// The skew is only a warning, for two reasons: the node does not need to join again, and the agent writes no static
/// pod manifests while the versions differ.
fn warn_version_skew(kubeadm: KubernetesVersion, wanted: KubernetesVersion, found: &mut Vec<Finding>) {
    let (remark, remedy) = if kubeadm > wanted {
        (
            "the kubelet may be newer than the API servers, and pods may fail on this node",
            "boot this node from its previous image, then upgrade the whole cluster with `kindling upgrade`",
        )
    } else {
        (
            "the kubelet still works, but this node's kubeadm is too old to write manifests for the cluster's static pods",
            "as soon as possible, boot this node from an image that has the cluster's Kubernetes version",
        )
    };
    let message = format!(
        "version skew: the node image has Kubernetes {kubeadm}, but the cluster runs {wanted}; {remark}"
    );
    add(found, Severity::Warning, message, remedy);
}

/// Warns if free disk space is below the kubelet's thresholds for removing container images or evicting pods.
///
/// The check is skipped if the node runs in a system container, such as systemd-nspawn. Such a node shares its host's
/// disk, and its kubelet has different thresholds (see render/kubeadm.rs).
fn disk(kubernetes: &Kubernetes, facts: &Facts, found: &mut Vec<Finding>) {
    let (Some(disk), None) = (facts.disk, &facts.container) else { return };
    let needs = kubernetes.kubelet.patched(&kubernetes.node.kubelet).disk_needs(disk.bytes);
    let needs = [("images", needs.images), ("pods", needs.pods)];
    if needs.iter().all(|(_, percent)| percent.is_none_or(|percent| disk.free >= percent)) {
        return;
    }
    let removes = needs
        .iter()
        .filter_map(|(what, percent)| Some(format!("{what} if less than {} % is free", (*percent)?)));
    let removes = removes.collect::<Vec<_>>().join(" and ");
    add(
        found,
        Severity::Warning,
        format!("low disk space: only {} % is free; the kubelet removes {removes}", disk.free),
        "give the node a larger disk, then reboot the node to grow /var",
    );
}

fn cgroup(kubernetes: &Kubernetes, facts: &Facts, found: &mut Vec<Finding>) {
    use Severity::*;
    if !facts.cgroup_v1 {
        return;
    }
    // Use the image's version: after an image update, the kubelet is newer than the role file specifies.
    let kubelet = facts.kubeadm.unwrap_or(kubernetes.version);
    if let Some(container) = &facts.container {
        // Only a warning: in a container, the kubelet is configured to accept cgroup v1 (`failCgroupV1`).
        add(
            found,
            Warning,
            format!(
                "the host of this {container} container uses cgroup v1, which cannot be changed from inside the container"
            ),
            "boot the container's host with the kernel argument systemd.unified_cgroup_hierarchy=1",
        );
    } else if kubelet >= REFUSES_CGROUP_V1 {
        add(
            found,
            Permanent,
            format!("this node uses cgroup v1, which kubelet {kubelet} does not support"),
            "boot with the kernel argument systemd.unified_cgroup_hierarchy=1",
        );
    } else {
        add(
            found,
            Warning,
            "this node uses cgroup v1, which kubelet v1.35 and later do not support",
            "before you upgrade Kubernetes, boot with the kernel argument systemd.unified_cgroup_hierarchy=1",
        );
    }
}

fn addons(kubernetes: &Kubernetes, facts: &Facts, found: &mut Vec<Finding>) {
    for addon in kubernetes.images.addons.iter().filter(|addon| !facts.addons.contains(addon)) {
        let have = if facts.addons.is_empty() { "none".to_owned() } else { facts.addons.join(", ") };
        add(
            found,
            Severity::Permanent,
            format!("add-on `{addon}` is missing from the node image; available add-ons: {have}"),
            "if you need the add-on, bake its manifest into the node image as /usr/share/kindling/addons/NAME.yaml. Otherwise, remove the add-on from `addons` in cluster.toml",
        );
    }
}

fn etcd(kubernetes: KubernetesVersion, facts: &Facts, found: &mut Vec<Finding>) {
    let oldest = oldest_etcd(kubernetes);
    let remedy = "run `kindling image build --images kubeadm`, or add an archive of kubeadm's etcd container image to that list. If you bake from a Kubernetes directory, you can instead put the etcd binary in its bin/";
    match facts.etcd {
        None => {
            add(found, Severity::Permanent, "etcd is missing from the node image or cannot be run", remedy)
        }
        Some(version) if version < oldest => add(
            found,
            Severity::Permanent,
            format!(
                "the node image has etcd {version}, but kubeadm {kubernetes} requires external etcd {oldest} or later"
            ),
            remedy,
        ),
        Some(_) => {}
    }
}

/// Returns the components that will listen on this node, with their ports.
fn listeners(spec: &NodeSpec) -> Vec<Listener> {
    let mut all = Vec::new();
    if spec.kubernetes().is_some() {
        all.extend(NODE);
    }
    if spec.control_plane().is_some() {
        all.extend(CONTROL_PLANE);
    }
    if spec.has_etcd() {
        all.push(ETCD);
    }
    if let Some(proxy) = spec.proxy() {
        let (port, page) = (spec.endpoint.port, proxy.stats_port);
        all.extend([
            ("the API server proxy", port..=port),
            ("the API server proxy's stats page", page..=page),
        ]);
    }
    all
}

fn ports(spec: &NodeSpec, facts: &Facts, found: &mut Vec<Finding>) {
    // Once the bootstrap has started, the node's own components use these ports.
    if facts.kubeadm_began || facts.kindling_began {
        return;
    }
    for (component, ports) in listeners(spec) {
        for port in facts.listening.range(ports) {
            add(
                found,
                Severity::Permanent,
                format!("port {port} is already in use, but is required by {component}"),
                format!(
                    "boot a node image that runs no other service on port {port}. To list the listening ports, run `kindling node network {}`",
                    spec.name
                ),
            );
        }
    }
}

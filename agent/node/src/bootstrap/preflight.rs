//! Checks the facts for problems that would stop the bootstrap, and reports them before anything is changed.

use super::steps::preflight::{Finding, Weight};
use super::{joined, runtime};
use crate::system::facts::Facts;
use model::ports::{CONTROL_PLANE, ETCD, Listener, NODE};
use model::role::etcd_version::oldest_etcd;
use model::role::types::KubernetesVersion;
use model::role::{Kubernetes, NodeSpec, OLDEST_KUBERNETES, Role};

/// The first kubelet that refuses cgroup v1 by default (`failCgroupV1`).
const REFUSES_CGROUP_V1: KubernetesVersion = KubernetesVersion { major: 1, minor: 35, patch: 0 };

/// kubeadm's minimum for a control plane node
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
        if let Some((message, remedy)) = runtime::lacking(spec, kubernetes, facts) {
            add(&mut found, Weight::Lasting, message, remedy);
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

fn add(found: &mut Vec<Finding>, weight: Weight, message: impl Into<String>, remedy: impl Into<String>) {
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
    add(
        found,
        Weight::Passing,
        format!("no interface has this node's address {}; there is {}", spec.address(), have.join(", ")),
        "the seed's network-config matches by MAC address (or by interface name): compare it with the VM's",
    );
}

fn machine_id(facts: &Facts, found: &mut Vec<Finding>) {
    let machine_id = facts.machine_id.as_deref().unwrap_or("");
    if machine_id.len() != 32 || !machine_id.bytes().all(|b| b.is_ascii_hexdigit()) {
        add(
            found,
            Weight::Lasting,
            "/etc/machine-id is empty or not set",
            "boot the image unchanged: systemd makes a fresh one at the first boot (machine-id(5))",
        );
    }
}

fn firewalls(facts: &Facts, found: &mut Vec<Finding>) {
    for firewall in &facts.firewalls {
        add(
            found,
            Weight::Lasting,
            format!("{firewall} is on and would block the cluster's traffic"),
            "turn it off, and guard the cluster's network in front of its machines: Kindling cannot see what this firewall lets through",
        );
    }
}

/// Checks the CPU count and the memory of a control plane node.
fn size(facts: &Facts, found: &mut Vec<Finding>) {
    if facts.cpus < CONTROL_PLANE_CPUS {
        add(
            found,
            Weight::Lasting,
            format!("{} CPU: a control plane needs {CONTROL_PLANE_CPUS}", facts.cpus),
            "give the VM more CPUs",
        );
    }
    if facts.memory_mb < CONTROL_PLANE_MEMORY_MB {
        add(
            found,
            Weight::Lasting,
            format!("{} MiB of memory: a control plane needs {CONTROL_PLANE_MEMORY_MB}", facts.memory_mb),
            "give the VM more memory",
        );
    }
}

/// Checks swap and kernel modules in a system container, where only the container's host can change them.
fn kernel_of_host(spec: &NodeSpec, facts: &Facts, container: &str, found: &mut Vec<Finding>) {
    if spec.kubernetes().is_some() && !facts.swap.is_empty() {
        add(
            found,
            Weight::Warning,
            format!(
                "the host swaps to {}: in a {container} container that is the host's to turn off",
                facts.swap.join(", ")
            ),
            "swapoff -a on the host",
        );
    }
    for module in model::render::modules(spec).into_iter().filter(|module| !facts.modules.contains(*module)) {
        add(
            found,
            Weight::Lasting,
            format!("the kernel module {module} is not loaded, and a {container} container cannot load it"),
            format!("modprobe {module} on the host"),
        );
    }
}

/// Checks the image's Kubernetes version against the cluster's. `may_form` is true if this node may take part in
/// bootstrapping the cluster.
fn version(kubernetes: &Kubernetes, may_form: bool, facts: &Facts, found: &mut Vec<Finding>) {
    use Weight::*;
    let wanted = kubernetes.version;
    let Some(kubeadm) = facts.kubeadm else {
        let remedy = "bake the image with KUBERNETES=apt or KUBERNETES=dir";
        return add(found, Lasting, "this image has no kubeadm that runs", remedy);
    };
    let is_same_minor = (kubeadm.major, kubeadm.minor) == (wanted.major, wanted.minor);
    let is_next_minor = kubeadm.major == wanted.major && kubeadm.minor.abs_diff(wanted.minor) == 1;
    if kubeadm < OLDEST_KUBERNETES {
        add(
            found,
            Lasting,
            format!(
                "this image's kubeadm is {kubeadm}: older than {OLDEST_KUBERNETES}, the oldest that is supported"
            ),
            "bake the image with a newer Kubernetes",
        );
    } else if facts.joined && is_next_minor {
        warn_version_skew(kubeadm, wanted, found);
    } else if !is_same_minor {
        add(
            found,
            Lasting,
            format!("this image has kubeadm {kubeadm}, the cluster file says Kubernetes {wanted}"),
            format!(
                "write `kubernetes = \"{kubeadm}\"` in cluster.toml and render again, or bake the image with {wanted}"
            ),
        );
    } else if may_form && !facts.joined && kubeadm != wanted {
        // Only a new cluster is affected. In an existing cluster, the other nodes' manifests determine the patch
        // version.
        add(
            found,
            Warning,
            format!(
                "this image has kubeadm {kubeadm}, the cluster file says Kubernetes {wanted}: a new cluster is of {wanted}, and its images are pulled where they are not baked in"
            ),
            format!(
                "write `kubernetes = \"{kubeadm}\"` in cluster.toml and render again before the first boot"
            ),
        );
    }
}

/// Warns that a joined node's image is one minor version away from the cluster, after an image update or a rollback.
///
/// The role file holds the cluster's version until an upgrade changes it. The mismatch is only a warning, because the
/// agent neither joins nor writes manifests on such a node.
fn warn_version_skew(kubeadm: KubernetesVersion, wanted: KubernetesVersion, found: &mut Vec<Finding>) {
    let (remark, remedy) = if kubeadm > wanted {
        (
            "its kubelet is newer than the API servers may be, and pods may fail on it",
            "boot the image of before, and bring the whole cluster to the new one with `kindling upgrade`",
        )
    } else {
        (
            "its kubelet goes with the newer API servers, and its kubeadm must not write manifests",
            "boot an image with the cluster's version when there is one",
        )
    };
    let message = format!("this image has Kubernetes {kubeadm}, the cluster's is {wanted}: {remark}");
    add(found, Weight::Warning, message, remedy);
}

/// Checks free disk space against the kubelet's thresholds. Skipped in a system container, which uses its host's disk
/// and different thresholds (render/kubeadm.rs).
fn disk(kubernetes: &Kubernetes, facts: &Facts, found: &mut Vec<Finding>) {
    let (Some(disk), None) = (facts.disk, &facts.container) else { return };
    let needs = kubernetes.kubelet.patched(&kubernetes.node.kubelet).disk_needs(disk.bytes);
    let needs = [("images", needs.images), ("pods", needs.pods)];
    if needs.iter().all(|(_, percent)| percent.is_none_or(|percent| disk.free >= percent)) {
        return;
    }
    let removes = needs.iter().filter_map(|(what, percent)| Some(format!("{what} below {} %", (*percent)?)));
    let removes = removes.collect::<Vec<_>>().join(" and ");
    add(
        found,
        Weight::Warning,
        format!("only {} % of the disk is free: the kubelet removes {removes}", disk.free),
        "give the machine a larger disk, or free space on it",
    );
}

fn cgroup(kubernetes: &Kubernetes, facts: &Facts, found: &mut Vec<Finding>) {
    use Weight::*;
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
            format!("the host runs cgroup v1: in a {container} container that is the host's to change"),
            "boot the host with systemd.unified_cgroup_hierarchy=1",
        );
    } else if kubelet >= REFUSES_CGROUP_V1 {
        add(
            found,
            Lasting,
            format!("the machine runs cgroup v1, which kubelet {kubelet} refuses"),
            "boot with systemd.unified_cgroup_hierarchy=1",
        );
    } else {
        add(
            found,
            Warning,
            "the machine runs cgroup v1: kubelets from v1.35 on refuse it",
            "boot with systemd.unified_cgroup_hierarchy=1 before you upgrade",
        );
    }
}

fn addons(kubernetes: &Kubernetes, facts: &Facts, found: &mut Vec<Finding>) {
    for addon in kubernetes.images.addons.iter().filter(|addon| !facts.addons.contains(addon)) {
        let have = if facts.addons.is_empty() { "none".to_owned() } else { facts.addons.join(", ") };
        add(
            found,
            Weight::Lasting,
            format!("this image has no add-on `{addon}`; it has: {have}"),
            "name one of these in `addons`, or bake NAME.yaml into /usr/share/kindling/addons",
        );
    }
}

fn etcd(kubernetes: KubernetesVersion, facts: &Facts, found: &mut Vec<Finding>) {
    let oldest = oldest_etcd(kubernetes);
    let remedy = "bake the image with the container image of etcd that kubeadm names among IMAGES=, or with etcd in bin/ of the Kubernetes folder";
    match facts.etcd {
        None => add(found, Weight::Lasting, "this image has no etcd that runs", remedy),
        Some(version) if version < oldest => add(
            found,
            Weight::Lasting,
            format!(
                "this image has etcd {version}: kubeadm {kubernetes} takes an external etcd from {oldest} on"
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
        all.extend([("the proxy", port..=port), ("the proxy's own page", page..=page)]);
    }
    all
}

fn ports(spec: &NodeSpec, facts: &Facts, found: &mut Vec<Finding>) {
    // Once the bootstrap has started, the node's own components use these ports.
    if facts.kubeadm_began || facts.kindling_began {
        return;
    }
    for (who, ports) in listeners(spec) {
        for port in facts.listening.range(ports) {
            add(
                found,
                Weight::Lasting,
                format!("port {port} is in use, {who} needs it"),
                format!("`ss -tlnp sport = :{port}` shows by whom; stop it"),
            );
        }
    }
}

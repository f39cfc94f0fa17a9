//! Builds a node's plan: the ordered list of its bootstrap steps.
//!
//! The plan depends only on the node's spec and the facts gathered from the host. Building it performs no I/O.

use super::addons::Addons;
use super::etcd::health::Healthy;
use super::etcd::stacked_member::JoinEtcd;
use super::kubeadm_phases::JoinPhases;
use super::steps::join::JoinControlPlane;
use super::steps::{
    Certificates, Clock, Cluster, ComponentFiles, ControllerResult, CriSocket, Disks, Dns, EtcdMember,
    FileModes, Files, Hostname, Init, Join, Kernel, Kubeconfig, KubeletAccess, NodeImage, Off, OneCluster,
    Preflight, Publish, Ready, Repair, Scrub, Service, Step, SwapOff, Timezone, UnitFiles, VipFree, step,
};
use super::{preflight, runtime};
use crate::system::facts::Facts;
use crate::system::kubeadm::environment;
use model::file_spec::FileSpec;
use model::paths::{
    BOOTSTRAP_CONF, CA_FILE, CERTS_CONFIG, CHRONY_CONFIG, DISCOVERY_FILE, ETCD_CLIENT_PAIR, ETCD_CONFIG,
    ETCD_PKI, HAPROXY_CONFIG, HOSTS, KEEPALIVED_CONFIG, KUBEADM_FILE, KUBELET_CONF, KUBELET_PATCH,
    MODULES_CONFIG, NGINX_CONFIG, PKI, SYSCTL_CONFIG, VRRP_WAITS, WATCHER_FILE, unit,
};
use model::paths::{CA_WITH_CHAIN, SIGNING_CA};
use model::role::etcd_version::{OLDEST_ETCD, oldest_etcd};
use model::role::types::ProxyKind;
use model::role::{ControlPlaneRole, Kubernetes, NodeSpec, Role};
use model::status::step_id;
use model::{cri_socket, render};

/// Returns the steps that bring up a node, in execution order.
pub fn plan(spec: &NodeSpec, facts: &Facts) -> Vec<Step> {
    let mut steps = vec![
        step(step_id::PREFLIGHT, "run preflight checks", Preflight(preflight::check(spec, facts))),
        step("hostname", format!("set the host name to {}", spec.name), Hostname(spec.name.clone())),
        step(
            "hosts",
            "add all nodes and the control plane endpoint to /etc/hosts",
            Files(vec![FileSpec::public(HOSTS, render::hosts(spec))]),
        ),
    ];
    steps.extend(time(spec, facts));
    if !matches!(spec.role, Role::Etcd(_)) {
        steps.push(step("kernel", "load kernel modules and set sysctls", kernel(spec, facts)));
    }
    if facts.emulated {
        // Only containerd needs a restart, because it starts at boot. Later steps start the other units.
        let unit = unit::CONTAINERD;
        // Workers get the patches too, because kubeadm fails if the patch directory does not exist.
        let files = [render::emulated::drop_ins(), render::emulated::patient_probes()].concat();
        let what = "tune for emulated CPUs: reduce context switches and relax health probes";
        steps.push(step("emulated", what, UnitFiles { files, unit }));
    }
    if spec.kubernetes().is_some() && facts.container.is_none() {
        steps.push(step("swap", "disable swap permanently", SwapOff));
    }
    steps.push(step(
        "ca",
        "install the cluster CA certificate",
        Files(vec![FileSpec::public(CA_FILE, spec.server_trust())]),
    ));
    if let Some(kubernetes) = spec.kubernetes() {
        if !kubernetes.host.disks.is_empty() {
            steps.push(step(
                "disks",
                "mount the data disks, and format those that are blank",
                Disks(kubernetes.host.disks.clone()),
            ));
        }
        steps.extend(runtime::steps(spec, kubernetes, facts));
        if let Some(text) = render::kubelet_patch(kubernetes) {
            let patch = Files(vec![FileSpec::public(KUBELET_PATCH, text)]);
            steps.push(step("kubelet-settings", "write the node-specific kubelet settings", patch));
        }
    } else {
        // The image starts containerd at boot, because most nodes need it.
        steps.push(step("runtime", "disable the container runtime", Off(vec![unit::CONTAINERD])));
        let cas = runtime::trusted_cas(spec);
        steps.extend(cas.map(|file| step("trusted-cas", "install the trusted CAs", Files(vec![file]))));
    }
    if let Some(url) = &spec.network.site.syslog {
        steps.push(step(
            "syslog",
            format!("forward the journal to {url}"),
            Service::new(unit::SYSLOG, Vec::new()),
        ));
    }
    steps.extend(endpoint(spec, facts));
    match &spec.role {
        Role::LoadBalancer(_) => {}
        Role::Etcd(role) => {
            steps.extend(certificates(
                "issue the etcd member's certificates",
                Certificates::of_etcd_member(spec),
            ));
            let title = format!("start etcd as one of {} members", role.members.len());
            // Preflight fails if the image has no etcd, so the fallback version is never used.
            steps.push(step(
                step_id::ETCD,
                title,
                EtcdMember::new(spec, role, facts.etcd.unwrap_or(OLDEST_ETCD)),
            ));
        }
        Role::Worker(kubernetes) => steps.push(join(spec, kubernetes, facts)),
        Role::ControlPlane(role) => {
            steps.push(step("pki", "install the cluster CAs and service account keys", Files(pki(spec))));
            steps.extend(component_files(role, facts));
            if facts.joined {
                // Must run after the clock is set, and before any step that needs the API server, etcd or the kubelet.
                steps.push(repair(spec, role, facts));
            }
            steps.extend(external_etcd(spec));
            steps.extend(form_or_join(spec, role, facts));
            if role.setup.needs_controller() {
                let title = "start the controller for kubelet certificates, bootstrap tokens and manifests";
                steps.push(step("controller", title, Service::new(unit::CONTROLLER, Vec::new())));
            }
            steps.push(step("kubeconfig", "write a kubeconfig for the root user", Kubeconfig));
        }
    }
    if spec.kubernetes().is_some_and(|it| it.host.file_modes) {
        steps.push(step("file-modes", "restrict access to the kubelet's configuration", FileModes));
    }
    steps.push(ready(spec));
    if let (Some(_), Some(image)) = (spec.kubernetes(), &facts.image) {
        steps.push(step("image", "label the Node with the node image version", NodeImage(image.clone())));
    }
    if let Some(role) = spec.control_plane() {
        let kubeadm = facts.kubeadm.unwrap_or(role.kubernetes.version);
        if model::cri_socket::needs_annotation(kubeadm) {
            let socket = CriSocket(cri_socket::socket(role.kubernetes.runtime));
            steps.push(step("cri-socket", "annotate the Node with its CRI socket for kubeadm", socket));
        }
        // Also runs on control plane nodes that joined an existing cluster.
        if KubeletAccess::is_needed(kubeadm) {
            steps.push(step(
                "kubelet-access",
                "authorize the API server to access the kubelets",
                KubeletAccess,
            ));
        }
        steps.push(step("publish", "register this API server with the load balancers", Publish));
        steps.push(step("one-cluster", "verify that all API servers belong to the same cluster", OneCluster));
    }
    steps.extend(controller_results(spec));
    steps.extend(dns(spec));
    steps.push(step("scrub", "remove secrets that are no longer needed", Scrub));
    steps
}

fn component_files(role: &ControlPlaneRole, facts: &Facts) -> Option<Step> {
    let (files, encryption) = (role.setup.component_files(), role.setup.encryption.file());
    (!files.is_empty() || encryption.is_some()).then(|| {
        step(
            "files",
            "write the files of the control plane components",
            ComponentFiles { files, encryption, has_joined: facts.joined },
        )
    })
}

fn controller_results(spec: &NodeSpec) -> Vec<Step> {
    let mut steps = Vec::new();
    if spec.kubernetes().is_some_and(|it| it.host.kubelet_certificates) {
        steps.push(step(
            "kubelet-cert",
            "wait for the kubelet's serving certificate",
            ControllerResult::KubeletCertificate,
        ));
    }
    let names = Vec::from_iter(
        spec.control_plane().into_iter().flat_map(|role| &role.setup.manifests).map(|it| it.name.to_string()),
    );
    if !names.is_empty() {
        steps.push(step(
            "manifests",
            format!("wait for the manifests: {}", names.join(", ")),
            ControllerResult::Manifests(names),
        ));
    }
    steps
}

fn time(spec: &NodeSpec, facts: &Facts) -> Vec<Step> {
    let mut steps = Vec::new();
    if let Some(timezone) = &spec.network.time.timezone {
        steps.push(step("timezone", format!("set the time zone to {timezone}"), Timezone(timezone.clone())));
    }
    // A system container uses its host's clock, and chrony.service does not start in a container.
    let chrony = render::chrony(spec).filter(|_| facts.container.is_none());
    let has_servers = chrony.is_some();
    if let Some(text) = chrony {
        let service = Service::new(unit::CHRONY, vec![FileSpec::public(CHRONY_CONFIG, text)]);
        steps.push(step("time", "configure chrony with the NTP servers", service));
    }
    steps.push(step(
        "clock",
        "check the system clock",
        Clock::new(spec, has_servers, facts.container.is_some()),
    ));
    steps
}

fn kernel(spec: &NodeSpec, facts: &Facts) -> Kernel {
    Kernel {
        modules: render::modules(spec).into_iter().map(str::to_owned).collect(),
        sysctls: render::sysctls(spec, facts.container.is_some()),
        files: vec![
            FileSpec::public(MODULES_CONFIG, render::modules_conf(spec)),
            FileSpec::public(SYSCTL_CONFIG, render::sysctl_conf(spec, facts.container.is_some())),
        ],
        container: facts.container.is_some(),
    }
}

/// Returns the steps that configure the API server proxy (HAProxy or nginx) and keepalived, if this node serves the
/// control plane endpoint.
///
/// After a configuration change, these services are normally reloaded. Two kinds of change cause a restart instead:
/// - The proxy restarts if its listen address changes, because a reload would not report a failure to bind.
/// - keepalived restarts if its `global_defs` section changes, because keepalived reads some of those settings only at
///   startup (keepalived.conf(5)).
fn endpoint(spec: &NodeSpec, facts: &Facts) -> Vec<Step> {
    let mut steps = Vec::new();
    match spec.proxy().map(|_| spec.endpoint.proxy) {
        Some(ProxyKind::Haproxy) => {
            let file = FileSpec::secret(HAPROXY_CONFIG, render::haproxy(spec));
            let service = Service::new(unit::HAPROXY, vec![file])
                .checked_by("haproxy", &["-c", "-q", "-f"])
                .reloaded_except_for(&["bind"])
                .instead_of(&[unit::NGINX]);
            steps.push(step("haproxy", "configure HAProxy to load balance the API servers", service));
        }
        Some(ProxyKind::Nginx) => {
            let file = FileSpec::public(NGINX_CONFIG, render::nginx(spec));
            let service = Service::new(unit::NGINX, vec![file])
                .checked_by("nginx", &["-t", "-q", "-c"])
                .reloaded_except_for(&["listen"])
                .instead_of(&[unit::HAPROXY]);
            steps.push(step("nginx", "configure nginx to load balance the API servers", service));
        }
        Some(ProxyKind::None) | None => {}
    }
    if let (Some(vrrp), Some(vip)) = (spec.vrrp(), spec.endpoint.vip) {
        // Preflight fails if no interface has the node's address, so the fallback name is never used.
        let interface = facts.interface_of(spec.address()).unwrap_or("eth0");
        let question = VipFree {
            interface: interface.into(),
            address: spec.address(),
            vip,
            vrid: vrrp.settings.vrid,
            peers: vrrp.peers.clone(),
        };
        // The VIP of an adopted cluster has an owner, for which the watcher waits.
        if !spec.adopted {
            steps.push(step("vip", format!("check for address conflicts on VIP {vip}"), question));
        }
        if let Some(text) = render::watched(spec) {
            let service = Service::new(unit::WATCHER, vec![FileSpec::public(WATCHER_FILE, text)]);
            steps.push(step(
                "watcher",
                "start the service that handles VIP failover and discovers API servers",
                service,
            ));
        }
        let files = vec![FileSpec::public(KEEPALIVED_CONFIG, render::keepalived(spec, interface))];
        let mut service = Service::new(unit::KEEPALIVED, files)
            .checked_by("keepalived", &["--config-test", "--use-file"])
            .unless(VRRP_WAITS);
        // On reload, keepalived 2.2 and 2.3 drop their own real-time CPU limit (RLIMIT_RTTIME) to zero. Without
        // CAP_SYS_RESOURCE they cannot raise it again, and the kernel kills them seconds later.
        if !facts.no_sys_resource {
            service = service.reloaded_except_for(&["global_defs"]);
        }
        steps.push(step("keepalived", format!("configure keepalived for VIP {vip}"), service));
    }
    steps
}

fn certificates(title: &str, certificates: Option<Certificates>) -> Option<Step> {
    certificates.map(|certificates| step("certificates", title, certificates))
}

/// Returns the steps that connect a control plane node to an external etcd cluster. Returns no steps if the cluster
/// uses stacked etcd.
fn external_etcd(spec: &NodeSpec) -> Vec<Step> {
    let Some(healthy) = healthy(spec) else { return Vec::new() };
    let certificates =
        certificates("issue the API server's etcd client certificate", Certificates::of_etcd_client(spec));
    let wait = step("etcd", "wait for the external etcd cluster", Ready::Etcd(healthy));
    certificates.into_iter().chain([wait]).collect()
}

fn healthy(spec: &NodeSpec) -> Option<Healthy> {
    match &spec.role {
        Role::Etcd(role) => Some(Healthy {
            members: role.members.clone(),
            own: Some(spec.address()),
            // Preflight checks this node's etcd version. The other members may still run the previous image during a
            // rolling replacement.
            oldest: OLDEST_ETCD,
            ca: role.ca.clone(),
            identity: format!("{ETCD_PKI}/client"),
        }),
        Role::ControlPlane(role) => Some(Healthy {
            members: role.etcd.clone()?,
            own: None,
            oldest: oldest_etcd(role.kubernetes.version),
            ca: role.pki.etcd_ca.clone(),
            identity: ETCD_CLIENT_PAIR.into(),
        }),
        _ => None,
    }
}

/// Returns the CAs and the service account keys in kubeadm's directory on a control plane node.
pub fn pki(spec: &NodeSpec) -> Vec<FileSpec> {
    let Some(role) = spec.control_plane() else { return Vec::new() };
    let at = |name: &str| format!("{PKI}/{name}");
    let mut files = vec![
        FileSpec::public(at("ca.crt"), &*spec.ca),
        FileSpec::secret(at("ca.key"), role.pki.ca_key.expose()),
        FileSpec::public(at("front-proxy-ca.crt"), &*role.pki.front_proxy_ca),
        FileSpec::secret(at("front-proxy-ca.key"), role.pki.front_proxy_ca_key.expose()),
        FileSpec::public(at("etcd/ca.crt"), &*role.pki.etcd_ca),
        FileSpec::public(at("sa.pub"), &*role.pki.sa_public),
        FileSpec::secret(at("sa.key"), role.pki.sa_key.expose()),
    ];
    files.extend((spec.ca != spec.ca.first()).then(|| FileSpec::public(SIGNING_CA, &*spec.ca.first())));
    files.extend(spec.ca_chain.as_ref().map(|_| FileSpec::public(CA_WITH_CHAIN, spec.server_trust())));
    // kubeadm needs the etcd CA key only for stacked etcd.
    if role.etcd.is_none() {
        files.push(FileSpec::secret(at("etcd/ca.key"), role.pki.etcd_ca_key.expose()));
    }
    files
}

fn repair(spec: &NodeSpec, role: &ControlPlaneRole, facts: &Facts) -> Step {
    let environment = environment(spec, &role.kubernetes, facts);
    let repair = Repair {
        config: FileSpec::secret(CERTS_CONFIG, render::kubeadm_repair(spec, role, &environment)),
        kubelet: FileSpec::secret(KUBELET_CONF, render::kubelet_kubeconfig(spec)),
        kubeadm: environment.kubeadm,
    };
    step("repair", "repair damaged kubeadm files and renew expired certificates", repair)
}

/// Returns the two steps that make a control plane node part of a cluster:
/// - The `init` step bootstraps a new cluster, or joins the cluster if one already exists. Any control plane node may
///   take part in bootstrapping a new cluster.
/// - The `cluster` step creates the cluster-wide resources, such as bootstrap tokens, CoreDNS and add-ons.
fn form_or_join(spec: &NodeSpec, role: &ControlPlaneRole, facts: &Facts) -> [Step; 2] {
    let environment = environment(spec, &role.kubernetes, facts);
    let config = FileSpec::secret(KUBEADM_FILE, render::kubeadm_init(spec, role, &environment));
    let join = build_join(spec, &role.kubernetes, facts);
    let init = Init { config: config.clone(), environment, join, pki: pki(spec) };
    let cluster = Cluster { config, addons: Addons::new(&role.kubernetes) };
    let once = ["tokens", "DNS"]
        .into_iter()
        .chain(role.setup.kube_proxy.enabled.then_some("kube-proxy"))
        .map(str::to_owned);
    let flannel = role.kubernetes.flannel;
    let named = |addon: &String| if addon == "flannel" { flannel.named() } else { addon.clone() };
    let once: Vec<String> = once.chain(role.kubernetes.images.addons.iter().map(named)).collect();
    [
        step(step_id::INIT, "bootstrap the cluster with kubeadm init, or join the existing cluster", init),
        step("cluster", format!("create cluster-wide resources: {}", once.join(", ")), cluster),
    ]
}

fn join(spec: &NodeSpec, kubernetes: &Kubernetes, facts: &Facts) -> Step {
    step(step_id::JOIN, "wait for the cluster, then run kubeadm join", build_join(spec, kubernetes, facts))
}

fn build_join(spec: &NodeSpec, kubernetes: &Kubernetes, facts: &Facts) -> Join {
    let environment = environment(spec, kubernetes, facts);
    let control_plane = spec.control_plane().map(|role| JoinControlPlane {
        pki: pki(spec),
        phases: JoinPhases::of(environment.kubeadm),
        etcd: role.etcd.is_none().then(|| JoinEtcd {
            config: FileSpec::secret(ETCD_CONFIG, render::kubeadm_init(spec, role, &environment)),
            bootstrap: FileSpec::secret(
                BOOTSTRAP_CONF,
                render::bootstrap_kubeconfig(spec, &kubernetes.token),
            ),
        }),
    });
    Join {
        config: FileSpec::secret(
            KUBEADM_FILE,
            render::kubeadm_join(spec, kubernetes, spec.control_plane(), &environment),
        ),
        discovery: FileSpec::secret(DISCOVERY_FILE, render::discovery_kubeconfig(spec, &kubernetes.token)),
        control_plane,
        kubeadm: environment.kubeadm,
        cri_socket: environment.cri_socket,
    }
}

fn ready(spec: &NodeSpec) -> Step {
    if let (Role::Etcd(_), Some(healthy)) = (&spec.role, healthy(spec)) {
        return step(step_id::READY, "wait for etcd quorum", Ready::Etcd(healthy));
    }
    match spec.kubernetes() {
        Some(kubernetes) => {
            let ready =
                Ready::Node { name: spec.name.clone(), network_addon: kubernetes.images.has_pod_network() };
            step(step_id::READY, format!("wait for Node {} to be Ready", spec.name), ready)
        }
        None => {
            let watcher = render::watched(spec).map(|_| unit::WATCHER);
            let proxy = spec.proxy().map(|_| unit::proxy(spec.endpoint.proxy));
            let services = proxy.into_iter().chain([unit::KEEPALIVED]).chain(watcher).collect();
            step(
                step_id::READY,
                "wait for the API server proxy and keepalived to be running",
                Ready::Services(services),
            )
        }
    }
}

/// Returns the steps that wait for cluster DNS and spread the CoreDNS pods across nodes. An adopted cluster keeps
/// its pods where they are.
fn dns(spec: &NodeSpec) -> Vec<Step> {
    let Some(role) = spec.control_plane().filter(|_| !spec.adopted) else { return Vec::new() };
    let network_addon = role.kubernetes.images.has_pod_network();
    vec![
        step("dns", "wait for cluster DNS", Dns::Available { network_addon }),
        step("dns-spread", "spread the CoreDNS pods across nodes", Dns::Spread),
    ]
}

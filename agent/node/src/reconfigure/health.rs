//! Checks this node's health during a trial.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use super::gateway;
use super::transition::Transition;
use crate::bootstrap::crash_log;
use crate::bootstrap::steps::controller::check_kubelet_certificate;
use crate::system::api::as_kubelet;
use crate::system::clock::is_synchronized;
use crate::system::config::network;
use crate::system::dhcp;
use crate::system::kubeadm_files::components_of;
use crate::system::{static_pods, systemd};
use host::api::admin_client::administrator;
use host::api::etcd::Etcd;
use host::api::paths::{METRICS, READYZ};
use host::api::read::Reader;
use host::error::StepError;
use host::kube::Server;
use host::retry::{Attempt, Reason, RetryPolicy, wait};
use host::{Command, Host};
use model::config::change::Outage;
use model::digest::sha256;
use model::paths::{ENCRYPTION_CONFIG, NETWORK_FILES, unit};
use model::ports::{API_SERVER, KUBELET};
use model::role::NodeSpec;
use model::role::components::Component;
use model::role::types::RuntimeName;

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const METRICS_TIMEOUT: Duration = Duration::from_secs(20);
const DNS_PORT: u16 = 53;
/// A restarted service fails the trial once it has crashed this often, without waiting for the timeout.
const MAX_CRASHES: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Check {
    Gateway,
    Gateway6,
    Dns,
    Clock,
    Unit(&'static str),
    Component(&'static str),
    Quorum,
    ApiServer,
    Encryption,
    KubeletCertificate,
    Kubelet,
    Node,
}

impl Check {
    /// The name under which a trial stores that the check had failed before.
    fn name(self) -> &'static str {
        match self {
            Self::Gateway => "gateway",
            Self::Gateway6 => "gateway6",
            Self::Dns => "dns",
            Self::Clock => "clock",
            Self::Unit(name) | Self::Component(name) => name,
            Self::Quorum => "quorum",
            Self::ApiServer => "readyz",
            Self::Kubelet => "kubelet",
            Self::Node => "node",
            Self::Encryption => "encryption",
            Self::KubeletCertificate => "kubelet-certificate",
        }
    }
}

pub struct Health<'a> {
    pub host: &'a dyn Host,
    pub spec: &'a NodeSpec,
    /// The change, or its inverse.
    pub transition: &'a Transition,
}

impl Health<'_> {
    /// Returns the checks in dependency order, so that the first failure is the cause of the others.
    fn checks(&self) -> Vec<Check> {
        let Self { spec, transition, .. } = self;
        let changes_network = transition.files.keys().any(|path| path.starts_with(NETWORK_FILES));
        let runtime = spec.kubernetes().map(|it| match it.runtime {
            RuntimeName::Containerd => unit::CONTAINERD,
            RuntimeName::Docker => unit::DOCKER,
            RuntimeName::Crio => unit::CRIO,
        });
        let mut checks = Vec::new();
        if changes_network && transition.reboot {
            checks.push(Check::Gateway);
            checks.extend(spec.network.address6.map(|_| Check::Gateway6));
        }
        checks.extend(changes_network.then_some(Check::Dns));
        checks.extend(transition.changes_unit(unit::CHRONY).then_some(Check::Clock));
        checks.extend(transition.changes_unit(unit::API).then_some(Check::Unit(unit::API)));
        checks.extend(spec.proxy().map(|_| Check::Unit(unit::proxy(spec.endpoint.proxy))));
        checks.extend(model::render::watched(spec).map(|_| Check::Unit(unit::WATCHER)));
        checks.extend(spec.vrrp().map(|_| Check::Unit(unit::KEEPALIVED)));
        checks.extend(spec.etcd().iter().flat_map(|_| [Check::Unit(unit::ETCD), Check::Quorum]));
        checks.extend(
            runtime.iter().flat_map(|name| [Check::Unit(name), Check::Unit(unit::KUBELET), Check::Kubelet]),
        );
        for name in components_of(spec) {
            checks.push(Check::Component(name));
            checks.extend((name == Component::Etcd.name()).then_some(Check::Quorum));
            checks.extend((name == Component::ApiServer.name()).then_some(Check::ApiServer));
        }
        let restarts_api_server = transition.outage(spec) != Outage::None;
        let reloads_keys =
            transition.files.contains_key(Path::new(ENCRYPTION_CONFIG)) && !restarts_api_server;
        checks.extend(reloads_keys.then_some(Check::Encryption));
        checks.extend(runtime.iter().flat_map(|_| [Check::Node, Check::KubeletCertificate]));
        checks.extend(transition.reboot.then_some(Check::Unit(unit::AGENT)));
        checks
    }

    /// Returns the checks that already fail before the change, and that the change therefore need not pass.
    ///
    /// In a rollout, this covers only what a healthy node can lack. With `direct`, the node may be broken in any way.
    pub fn tolerated(&self, direct: bool) -> BTreeSet<String> {
        let is_optional = |check: &Check| {
            matches!(
                check,
                Check::Gateway
                    | Check::Gateway6
                    | Check::Dns
                    | Check::Clock
                    | Check::Unit(unit::KEEPALIVED)
                    | Check::KubeletCertificate
            )
        };
        let (mut tolerated, mut lacks_dependency) = (BTreeSet::new(), false);
        for check in self.checks().into_iter().filter(|check| direct || is_optional(check)) {
            // A crashing component may happen to be running now.
            if lacks_dependency || self.run(check).is_err() {
                tolerated.insert(check.name().to_owned());
                tolerated.extend((check == Check::ApiServer).then(|| Component::ApiServer.name().to_owned()));
                lacks_dependency |= matches!(check, Check::Component(_) | Check::Quorum | Check::ApiServer);
            }
        }
        tolerated
    }

    /// Waits until all checks except `tolerated` have passed for the time `stable` without interruption.
    pub fn wait(
        &self,
        tolerated: &BTreeSet<String>,
        timeout_secs: u64,
        stable: Duration,
        report: &mut dyn FnMut(&str),
    ) -> Result<(), StepError> {
        let checks =
            Vec::from_iter(self.checks().into_iter().filter(|check| !tolerated.contains(check.name())));
        let (mut healthy_since, mut crashes) = (None, BTreeSet::new());
        let attempt = || {
            let Some((check, reason)) =
                checks.iter().find_map(|check| Some((*check, self.run(*check).err()?)))
            else {
                let now = self.host.now();
                let is_stable = now - *healthy_since.get_or_insert(now) >= stable;
                return if is_stable {
                    Attempt::Ready(())
                } else {
                    Attempt::not_yet("checking that the node stays healthy")
                };
            };
            healthy_since = None;
            crashes.extend(self.failed_instance(check).map(|instance| (check.name(), instance)));
            // The first instance may be the one that the change has stopped.
            if crashes.iter().filter(|(name, _)| *name == check.name()).count() > MAX_CRASHES {
                return Attempt::Never(reason.into());
            }
            Attempt::NotYet(reason)
        };
        let policy = RetryPolicy { longest: Duration::from_secs(1), ..RetryPolicy::seconds(timeout_secs) };
        wait(self.host, policy, report, attempt, "")
    }

    /// Identifies the container or the start of a unit that has just failed its check.
    fn failed_instance(&self, check: Check) -> Option<String> {
        match check {
            // At a boot, services may crash while they wait for each other.
            _ if self.transition.reboot => None,
            Check::Component(name) => static_pods::last_exited(self.host, name).ok()?,
            Check::Unit(name) => {
                let show = Command::query("systemctl", ["show", "--property=NRestarts", "--value", name]);
                self.host.run(&show).ok().map(|output| output.stdout)
            }
            _ => None,
        }
    }

    fn run(&self, check: Check) -> Result<(), Reason> {
        let Self { host, spec, .. } = *self;
        let require = |is_met: bool, otherwise: &dyn Fn() -> String| {
            if is_met { Ok(()) } else { Err(otherwise().into()) }
        };
        let links = || network::current(host, spec.network.address).map_err(cause);
        match check {
            Check::Gateway if spec.network.address.is_dhcp() => {
                require(host::dhcp::lease(host, spec).is_some(), &|| dhcp::no_lease(spec))
            }
            Check::Gateway => gateway::probe(host, spec, &links()?.gateway.unwrap_or_default()),
            Check::Gateway6 => gateway::probe(host, spec, &links()?.gateway6.unwrap_or_default()),
            Check::Dns => {
                let servers = links()?.dns;
                let mut addresses = servers.iter().filter_map(|server| server.parse::<Ipv4Addr>().ok());
                let responds =
                    addresses.any(|address| host.accepts((address, DNS_PORT).into(), PROBE_TIMEOUT));
                require(responds || servers.is_empty(), &|| {
                    format!("no DNS server accepts TCP connections: {}", servers.join(", "))
                })
            }
            Check::Clock => {
                require(is_synchronized(host), &|| "chrony has not synchronized with an NTP server".into())
            }
            Check::Unit(name) => require(systemd::is_active(host, name), &|| {
                format!("{name} is not running{}", crash_log::last_error_of_unit(host, name))
            }),
            Check::Component(name) => {
                require(!static_pods::containers(host, name).map_err(cause)?.is_empty(), &|| {
                    format!("{name} is not running{}", crash_log::last_error_of_component(host, name))
                })
            }
            Check::Quorum => {
                let response = Etcd::of_member(host, spec).map_err(cause)?.answers(spec.address());
                response.map_err(|error| format!("the etcd member has no quorum: {error}").into())
            }
            Check::ApiServer => self.get(READYZ, PROBE_TIMEOUT).map(drop),
            Check::Encryption => {
                let Some(file) = host::read_text(host, ENCRYPTION_CONFIG).map_err(cause)? else {
                    return Ok(());
                };
                let is_loaded = self
                    .get(METRICS, METRICS_TIMEOUT)?
                    .contains(&format!("hash=\"sha256:{}\"", sha256(&file)));
                require(is_loaded, &|| {
                    "the API server has not reloaded its encryption keys, which it does once a minute".into()
                })
                // The metrics are large, so poll them less often than the other checks.
                .inspect_err(|_| host.sleep(PROBE_TIMEOUT))
            }
            Check::KubeletCertificate => check_kubelet_certificate(host),
            Check::Kubelet => require(host.accepts((spec.address(), KUBELET).into(), PROBE_TIMEOUT), &|| {
                format!("the kubelet does not listen on {}:{KUBELET}", spec.address())
            }),
            Check::Node => require(as_kubelet(host, spec)?.node(spec.name.as_str())?.is_ready(), &|| {
                "the Node is not Ready".into()
            }),
        }
    }

    /// Sends a request to this node's API server.
    fn get(&self, path: &str, timeout: Duration) -> Result<String, Reason> {
        let Self { host, spec, .. } = *self;
        let role = spec.control_plane().expect("only a control plane node has components");
        let (server, credentials) = (
            Server::at(&spec.ca, spec.address(), API_SERVER),
            administrator(host, spec, role).map_err(cause)?,
        );
        host.get(&server, &credentials, path, timeout)
            .map_err(|error| format!("the API server is not ready: {error}").into())
    }
}

fn cause(error: StepError) -> Reason {
    error.cause.into()
}

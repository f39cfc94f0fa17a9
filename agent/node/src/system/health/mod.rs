//! Gathers the facts about this node's health, for its status, its metrics and a rollout's checks.

pub mod backups;
pub mod containers;
pub mod file_systems;
pub mod servers;
pub mod units;

use std::time::Duration;

use super::facts::IN_CONTAINER;
use super::kubeadm_files::validity_period;
use super::status_record;
use host::api::admin_client::administrator;
use host::api::etcd::Etcd;
use host::api::paths::READYZ;
use host::error::StepError;
use host::kube::Server;
use host::{Host, may_exist, readable_text};
use model::health::{self, Facts, FailedCheck, Runtime};
use model::paths::{FENCED, KUBELET_CERTIFICATE};
use model::ports::API_SERVER;
use model::role::NodeSpec;
use model::role::components::Component;

const READYZ_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Default)]
struct Failures(Vec<FailedCheck>);

impl Failures {
    fn check<T>(&mut self, name: &str, result: Result<T, StepError>) -> Option<T> {
        let add =
            |StepError { cause, remedy, .. }| self.0.push(FailedCheck { name: name.into(), cause, remedy });
        result.map_err(add).ok()
    }
}

/// Never fails: a check that cannot run is a fact too. Every check has a deadline, and nothing is cached.
pub fn gather(host: &dyn Host, spec: Option<&NodeSpec>) -> Facts {
    let mut failures = Failures::default();
    // The other checks run while a DNS server is silent.
    let dns = spec.and_then(|spec| failures.check("dns", servers::probe_dns(host, spec)));
    let record = failures.check("status record", status_record::load(host)).flatten();
    let kubelet_certificate = readable_text(host, KUBELET_CERTIFICATE).and_then(|it| validity_period(&it));
    let mut facts = Facts {
        in_container: may_exist(host, IN_CONTAINER),
        joined: record.is_some_and(|it| it.has_joined()),
        fenced: may_exist(host, FENCED),
        file_systems: failures.check("disk", file_systems::list(host, spec)).unwrap_or_default(),
        units: failures.check("services", units::list(host, spec)).unwrap_or_default(),
        kubelet_certificate_expiry: kubelet_certificate
            .and_then(|(_, end)| end.unix_timestamp().try_into().ok()),
        ..Facts::default()
    };
    if let Some(spec) = spec {
        add_containers(&mut facts, &mut failures, host, spec);
        if spec.has_etcd() {
            facts.backups = failures.check("snapshots", backups::read(host, spec));
        }
        if spec.has_etcd() && facts.joined && !facts.fenced {
            facts.etcd = failures.check("etcd", etcd(host, spec)).flatten();
        }
        facts.time_servers = failures.check("ntp", servers::time(host, spec, &facts)).unwrap_or_default();
    }
    facts.dns_servers = dns.and_then(|it| failures.check("dns", it.finish())).unwrap_or_default();
    Facts { failed_checks: failures.0, ..facts }
}

fn add_containers(facts: &mut Facts, failures: &mut Failures, host: &dyn Host, spec: &NodeSpec) {
    let Some(kubernetes) = spec.kubernetes() else { return };
    let list = containers::list(host);
    facts.runtime = Some(Runtime {
        units: units::of_runtime(kubernetes.runtime).iter().map(|it| (*it).to_owned()).collect(),
        error: list.as_ref().err().map(|error| error.cause.clone()),
    });
    let Ok(list) = list else { return };
    let running = list.iter().map(|it| &it.container).filter(|it| it.state == "running");
    facts.running_containers = Some(running.map(|it| it.id.clone()).collect());
    facts.static_pods = containers::static_pods(host, spec, &list);
    let name = Component::ApiServer.name();
    if let Some(pod) = facts.static_pods.iter_mut().find(|it| it.name == name && it.container_id.is_some())
        && let Some(role) = spec.control_plane().filter(|_| facts.joined && pod.state != "exited")
        && let Some(credentials) = failures.check(name, administrator(host, spec, role))
    {
        let server = Server::at(&spec.ca, spec.address(), API_SERVER);
        pod.not_ready =
            host.get(&server, &credentials, READYZ, READYZ_TIMEOUT).err().map(|it| it.to_string());
    }
}

fn etcd(host: &dyn Host, spec: &NodeSpec) -> Result<Option<health::Etcd>, StepError> {
    let (etcd, at) = (Etcd::of_member(host, spec)?, spec.address());
    let Ok(status) = etcd.describe(at) else {
        // After a start without quorum, a member serves only its peers.
        return Ok(etcd.members(at).ok().map(|_| health::Etcd::default()));
    };
    Ok(Some(health::Etcd {
        has_quorum: etcd.answers(at).is_ok(),
        alarms: status.alarms,
        bytes: status.bytes,
        bytes_in_use: status.bytes_in_use,
        quota_bytes: etcd.quota(at).ok(),
    }))
}

#[cfg(test)]
mod tests;

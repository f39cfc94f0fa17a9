//! Checks that the cluster accepts writes. A read-only API looks healthy for minutes: each Node stays Ready, because no
//! controller can change its status.

use std::collections::BTreeMap;

use time::OffsetDateTime;

use super::Evaluator;
use crate::health::{Part, Reason};

/// Kubelets renew their Leases every ten seconds, and their Nodes count as lost after 40 (both are defaults).
const MAX_LEASE_AGE_SECS: i64 = 60;
/// A difference between two clocks in seconds from which on it is a finding: certificates and tokens begin and end by them.
const MAX_CLOCK_SKEW_SECS: i64 = 60;
/// etcd's default quota.
const QUOTA: u64 = 2 << 30;

const CLOCK_REMEDY: &str = "run `kindling node status` to see whose clock is wrong. For a node, list reachable servers in [network] ntp, and run `kindling apply`; otherwise correct this workstation's clock";

impl Evaluator<'_> {
    pub(super) fn writes(&mut self) {
        let now = self.api_time();
        self.clock(now);
        self.leases(now);
    }

    fn clock(&mut self, server: OffsetDateTime) {
        let apart = (server - self.observed.now).whole_seconds();
        if apart.abs() > MAX_CLOCK_SKEW_SECS {
            let way = if apart > 0 { "ahead of" } else { "behind" };
            self.find(
                Reason::ClockSkew,
                "clock",
                format!("the API server's clock is {} s {way} this workstation's clock", apart.abs()),
                CLOCK_REMEDY,
            );
        }
    }

    fn leases(&mut self, now: OffsetDateTime) {
        let leases = BTreeMap::from_iter(self.api.leases.iter().map(|it| (it.metadata.name.as_str(), it)));
        let age = |name: &str| Some((now - leases.get(name)?.spec.renew_time?.0).whole_seconds());
        let ready = self.api.nodes.iter().filter(|node| node.is_ready()).map(|node| node.name());
        let ages: Vec<(String, i64)> = ready.filter_map(|name| Some((name.to_owned(), age(name)?))).collect();
        // Each kubelet writes the renewal time from its own clock.
        for (name, age) in ages.iter().filter(|(_, age)| *age < -MAX_CLOCK_SKEW_SECS) {
            self.find_on(
                Reason::ClockSkew,
                name,
                format!("the node's clock is {} s ahead of the API server's clock", -age),
                CLOCK_REMEDY,
            );
        }
        let late: Vec<&(String, i64)> = ages.iter().filter(|(_, age)| *age > MAX_LEASE_AGE_SECS).collect();
        if late.len() == ages.len()
            && let Some(least) = late.iter().map(|(_, age)| age).min()
        {
            self.find(
                Reason::WritesFailing,
                "etcd",
                format!("no node has renewed its Lease for {least} s: the cluster is not accepting writes"),
                "run `kindling etcd alarm`, which shows the remedy for an alarm; if there is no alarm, check that etcd has quorum with `kindling etcd status`",
            );
            return;
        }
        for (name, age) in
            late.into_iter().filter(|(name, _)| !self.silent.contains(name.as_str())).collect::<Vec<_>>()
        {
            self.find_on(
                Reason::NodeLeaseStale,
                name,
                format!("the kubelet has not renewed its Lease for {age} s, but the Node is still marked Ready"),
                format!("run `kindling node status {name}`. If the node's clock is behind, set NTP servers in [network] ntp. Otherwise, run `kindling node logs {name} --unit kubelet`"),
            );
        }
    }

    /// The members report the quota that they run with. kubeadm's ConfigMap has the last one that a rollout has set.
    pub(super) fn database(&mut self) {
        let configured = self.kubeadm.as_ref().and_then(|config| config.etcd_quota()).unwrap_or(QUOTA);
        let reported = self.observed.responses().filter_map(|(_, it)| it.facts.as_ref()?.etcd.as_ref());
        let fullest = reported
            .map(|it| (it.bytes, it.quota_bytes.unwrap_or(configured)))
            .min_by_key(|(size, quota)| quota.saturating_sub(*size));
        let Some((size, quota)) = fullest.or(self.api.database.map(|size| (size, configured))) else {
            if self.observed.api().is_some() && !self.api.gaps.contains_key(&Part::Database) {
                self.notes
                    .push("the etcd database size is unknown: the API server returned no metrics".into());
            }
            return;
        };
        let mib = |bytes: u64| format!("{} MiB", bytes >> 20);
        if size > quota / 5 * 4 {
            self.find(
                Reason::EtcdNearQuota,
                "etcd",
                format!("the database uses {} of its {} quota; etcd rejects writes when the quota is reached", mib(size), mib(quota)),
                "run `kindling etcd defrag`. If the database stays large, delete what fills it, such as Events and Helm release Secrets, or raise `quota-backend-bytes` in [etcd_args] and run `kindling apply`",
            );
        } else {
            self.notes.push(format!("the etcd database uses {} of its {} quota", mib(size), mib(quota)));
        }
    }
}

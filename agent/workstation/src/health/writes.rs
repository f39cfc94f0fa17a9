//! Checks that the cluster accepts writes. A read-only API looks healthy for minutes: each Node stays Ready, because no
//! controller can change its status.

use time::OffsetDateTime;

use super::evaluate::Evaluator;
use super::finding::Reason;
use host::api::cluster_configuration::ClusterConfiguration;

/// Kubelets renew their Leases every ten seconds, and their Nodes count as lost after 40 (both are defaults).
const MAX_LEASE_AGE_SECS: i64 = 60;
/// A difference between two clocks in seconds from which on it is a finding: certificates and tokens begin and end by them.
const MAX_CLOCK_SKEW_SECS: i64 = 60;
/// etcd's default quota.
const QUOTA: u64 = 2 << 30;

/// The size of etcd's database in an API server's `/metrics`.
pub(super) fn database_size(metrics: &str) -> Option<u64> {
    let sizes = metrics.lines().filter(|line| line.starts_with("apiserver_storage_size_bytes{"));
    let sizes = sizes.filter_map(|line| line.rsplit_once(' ')?.1.parse::<f64>().ok());
    sizes.map(|size| size as u64).max()
}

impl Evaluator<'_> {
    pub(super) fn writes(&mut self) {
        let now = self.observed.server_time.unwrap_or(self.observed.now);
        self.clock(now);
        self.leases(now);
        self.database();
    }

    fn clock(&mut self, server: OffsetDateTime) {
        let apart = (server - self.observed.now).whole_seconds();
        if apart.abs() > MAX_CLOCK_SKEW_SECS {
            let way = if apart > 0 { "ahead of" } else { "behind" };
            self.find(
                Reason::ClockSkew,
                "clock",
                format!("the API server's clock is {} s {way} this workstation's clock", apart.abs()),
                "set NTP servers for the nodes in [network] ntp; to check for clock skew, run `kindling node status`",
            );
        }
    }

    fn leases(&mut self, now: OffsetDateTime) {
        let age = |name: &str| {
            let lease = self.observed.leases.iter().find(|lease| lease.metadata.name == name)?;
            Some((now - lease.spec.renew_time?.0).whole_seconds())
        };
        let ready = self.observed.nodes.iter().filter(|node| node.is_ready()).map(|node| node.name());
        let ages: Vec<(String, i64)> = ready.filter_map(|name| Some((name.to_owned(), age(name)?))).collect();
        // Each kubelet writes the renewal time from its own clock.
        for (name, age) in ages.iter().filter(|(_, age)| *age < -MAX_CLOCK_SKEW_SECS) {
            self.find(
                Reason::ClockSkew,
                name,
                format!("the node's clock is {} s ahead of the API server's clock", -age),
                "set NTP servers for the nodes in [network] ntp; to check for clock skew, run `kindling node status`",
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
        for (name, age) in late {
            self.find(
                Reason::NodeLeaseStale,
                name,
                format!("the kubelet has not renewed its Lease for {age} s, but the Node is still marked Ready"),
                format!("run `kindling node status {name}`. If the node's clock is behind, set NTP servers in [network] ntp. Otherwise, run `kindling node logs {name} --unit kubelet`"),
            );
        }
    }

    fn database(&mut self) {
        let Some(size) = self.observed.database else {
            self.notes.push("the etcd database size is unknown: the API server returned no metrics".into());
            return;
        };
        let config = self.observed.kubeadm.as_ref().and_then(ClusterConfiguration::of);
        let quota = config.and_then(|config| config.etcd_quota()).unwrap_or(QUOTA);
        let mib = |bytes: u64| format!("{} MiB", bytes >> 20);
        if size > quota / 5 * 4 {
            self.find(
                Reason::EtcdNearQuota,
                "etcd",
                format!("the database uses {} of its {} quota; etcd rejects writes when the quota is reached", mib(size), mib(quota)),
                "run `kindling etcd defrag`. If the database stays large, delete what fills it, such as Events and Helm release Secrets, or raise `quota-backend-bytes` in [etcd_args]",
            );
        } else {
            self.notes.push(format!("the etcd database uses {} of its {} quota", mib(size), mib(quota)));
        }
    }
}

//! The flags of the commands that drain nodes.

use std::time::Duration;

use crate::client::node_api::Fleet;
use crate::commands::flags::ClusterAccess;
use crate::commands::rolling::Confirmed;
use crate::lifecycle::pods::PodGuard;
use crate::lifecycle::{self, Drain, Power};
use host::api::disruption::Absence;
use model::error::CliResult;
use model::text::duration;

#[derive(clap::Args)]
pub struct DrainFlags {
    /// Do not evict the pods first; needed while the Kubernetes API is down
    #[arg(long)]
    pub no_drain: bool,
    /// Give up if the pods have not been evicted after this time; also limits the grace period in `shutdown --all`
    #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = |text: &str| duration::parse_within(text, Duration::from_secs(1)..lifecycle::MAX_DRAIN_TIMEOUT))]
    drain_timeout: Duration,
}

#[derive(clap::Args)]
pub struct PowerFlags {
    #[command(flatten)]
    pub confirmed: Confirmed,
    #[command(flatten)]
    drain: DrainFlags,
    /// Continue even if etcd loses quorum or the Kubernetes API goes down, or during an upgrade
    #[arg(long)]
    force: bool,
    /// How long to wait for each node to be ready again, or to be off
    #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = duration::parse)]
    timeout: Duration,
}

impl DrainFlags {
    pub fn get(&self) -> Drain {
        Drain { is_skipped: self.no_drain, timeout: self.drain_timeout }
    }
}

impl PowerFlags {
    pub fn get(&self) -> Power {
        Power { drain: self.drain.get(), force: self.force, timeout: self.timeout }
    }

    pub fn shut_down(&self, access: &ClusterAccess, fleet: &Fleet, json: bool) -> CliResult {
        let (connect, selected) =
            (|| access.connect(), self.confirmed.change.selector.select(&fleet.cluster)?);
        let guard = PodGuard::new(&selected, Absence::Shutdown, !self.drain.no_drain, &connect);
        self.confirmed.run(fleet, json, &|runner, node| {
            guard.check(runner, node).and_then(|()| self.get().shut_down(runner, node))
        })
    }
}

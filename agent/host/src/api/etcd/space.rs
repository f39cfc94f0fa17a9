//! Keeps etcd's database below its quota (<https://etcd.io/docs/v3.6/op-guide/maintenance/#space-quota>).
//!
//! The quota limits the database file. A changed object needs its space twice, until a compaction discards the old
//! revision and lets etcd reuse that space. The compaction itself can grow the file: bbolt stores at least two values
//! in a leaf, and copies the remaining ones and the next leaf. Only a defragmentation shrinks the file.

use std::net::Ipv4Addr;
use std::time::Duration;

use super::{Etcd, Member, Storage};
use crate::Host;
use crate::error::StepError;
use crate::kube::KubeError;
use crate::retry::{Attempt, RetryPolicy, wait};

pub use model::health::alarm_remedy;

/// With less free quota, etcd counts as full. To store the largest object, it copies several neighboring ones.
pub const MIN_FREE_BYTES: u64 = 8 << 20;
const QUOTA_REMEDY: &str = "delete objects that you do not need. Or raise `quota-backend-bytes` in [etcd_args], run `kindling apply --direct NODE`, and repeat that for any other etcd members; add --force if there are fewer than three or a rollout is running. Then run `kindling etcd defrag`";
const REMEDY: &str = "run `kindling etcd status` to check the members";
/// How long a member may take to respond again after its defragmentation, or to finish a compaction.
const SETTLE_TIMEOUT_SECS: u64 = 300;
const MEASURE_TIMEOUT_SECS: u64 = 20;
/// What a write needs besides its object: a page of the database, and the renewal of a Lease.
const WRITE_OVERHEAD_BYTES: u64 = 4 << 10;

type Report<'a> = &'a mut dyn FnMut(&str);

pub fn failed(error: KubeError) -> StepError {
    StepError::transient(format!("the etcd request failed: {error}"), REMEDY)
}

/// One member's database and its quota.
#[derive(Clone, Copy)]
struct Usage {
    address: Ipv4Addr,
    storage: Storage,
    quota: u64,
}

impl Usage {
    fn free(self) -> u64 {
        self.quota.saturating_sub(self.storage.bytes)
    }

    /// How much may be written until the next measurement. The rest is for other clients, and for fragmentation.
    fn batch(self) -> u64 {
        self.free() / 8
    }

    /// The limit is below the one from which `kindling status` reports the database.
    fn is_large(self, bytes: u64) -> bool {
        bytes > self.quota / 4 * 3
    }

    /// A compaction ends the watches and the paged lists that lag behind, so it waits until space is scarce. It may
    /// need three times the `history` that it discards.
    fn needs_compaction(self, history: u64) -> bool {
        self.is_large(self.storage.bytes_in_use + self.batch()) || history + self.batch() > self.free() / 4
    }

    /// A defragmentation blocks the member, so it must at least triple a free quota that is already small.
    fn needs_defragmentation(self) -> bool {
        let unused = self.storage.bytes.saturating_sub(self.storage.bytes_in_use);
        self.free() < MIN_FREE_BYTES || (self.free() < self.quota / 10 && unused / 2 > self.free())
    }

    fn describe(self) -> String {
        format!("{} MiB of its {} MiB quota", self.storage.bytes >> 20, self.quota >> 20)
    }
}

/// The databases of all members of an etcd cluster.
pub struct Databases<'a> {
    etcd: &'a Etcd<'a>,
    /// The order of their defragmentation.
    members: Vec<Ipv4Addr>,
    /// The bytes that may be written before [`Self::prepare_write`] measures again.
    allowance: u64,
    /// The bytes that have been written since the last compaction.
    history: u64,
}

impl<'a> Databases<'a> {
    /// Lists the members through the one at `at`, which comes last: if it leads, blocking it delays all writes.
    pub fn of(etcd: &'a Etcd<'a>, at: Ipv4Addr) -> Result<Self, StepError> {
        let mut members =
            Vec::from_iter(etcd.members(at).map_err(failed)?.iter().filter_map(Member::address));
        members.sort_by_key(|address| *address == at);
        Ok(Self::at(etcd, members))
    }

    pub fn at(etcd: &'a Etcd<'a>, members: Vec<Ipv4Addr>) -> Self {
        Self { etcd, members, allowance: 0, history: 0 }
    }

    pub fn members(&self) -> &[Ipv4Addr] {
        &self.members
    }

    fn host(&self) -> &dyn Host {
        self.etcd.host
    }

    /// Measures the members that respond. Fails if none does.
    fn measure(&self) -> Result<Vec<Usage>, StepError> {
        let of = |&address: &Ipv4Addr| -> Result<Usage, KubeError> {
            Ok(Usage { address, storage: self.etcd.storage(address)?, quota: self.etcd.quota(address)? })
        };
        let attempt = || {
            let (measured, errors): (Vec<_>, Vec<_>) = self.members.iter().map(of).partition(Result::is_ok);
            match errors.into_iter().find_map(Result::err).filter(|_| measured.is_empty()) {
                Some(error) => Attempt::not_yet(format!("cannot read etcd's size and quota: {error}")),
                None => Attempt::Ready(measured.into_iter().flatten().collect()),
            }
        };
        wait(self.host(), RetryPolicy::seconds(MEASURE_TIMEOUT_SECS), &mut |_| {}, attempt, REMEDY)
    }

    /// Fails if a member's database leaves too little of its quota. Returns how much may be written.
    pub fn check_free(&self) -> Result<u64, StepError> {
        match self.measure()?.into_iter().min_by_key(|it| it.free()) {
            Some(usage) if usage.free() < MIN_FREE_BYTES => Err(StepError::transient(
                format!("etcd is full: the member at {} needs {}", usage.address, usage.describe()),
                QUOTA_REMEDY,
            )),
            usage => Ok(usage.map_or(0, Usage::batch)),
        }
    }

    /// Frees space if the next writes need it. Call this before each write of a long series,
    /// [`Self::record_write`] after it, and [`Self::finish_writes`] at the end.
    pub fn prepare_write(&mut self, report: Report<'_>) -> Result<(), StepError> {
        if self.allowance > 0 {
            return Ok(());
        }
        let history = self.history;
        if self.compact_if(|it| it.needs_compaction(history), report)? {
            self.history = 0;
        }
        // Blocking a member while another one is down could stop etcd.
        if self.measure()?.into_iter().any(Usage::needs_defragmentation) && self.check_all_respond().is_ok() {
            self.defragment_all(report)?;
        }
        self.allowance = self.check_free()?;
        Ok(())
    }

    pub fn record_write(&mut self, bytes: usize) {
        let bytes = bytes as u64 + WRITE_OVERHEAD_BYTES;
        (self.allowance, self.history) = (self.allowance.saturating_sub(bytes), self.history + bytes);
    }

    /// Shrinks the database if the writes have left it near its quota.
    pub fn finish_writes(&self, report: Report<'_>) -> Result<(), StepError> {
        if self.compact_if(|it| it.is_large(it.storage.bytes), report)? && self.check_all_respond().is_ok() {
            self.defragment_all(report)?;
        }
        Ok(())
    }

    /// Defragments all members, and clears a NOSPACE alarm. Fails if etcd is still full.
    pub fn reclaim(&self, report: Report<'_>) -> Result<(), StepError> {
        if !self.clear_nospace(report)? {
            self.compact_if(|it| it.needs_compaction(0), report)?;
            self.defragment_all(report)?;
        }
        self.check_free().map(drop)
    }

    /// Returns whether a member has needed the compaction.
    fn compact_if(&self, is_needed: impl Fn(Usage) -> bool, report: Report<'_>) -> Result<bool, StepError> {
        let usages = self.measure()?;
        let Some(usage) = usages.iter().find(|it| is_needed(**it)) else { return Ok(false) };
        report(&format!("compacting etcd, which uses {}", usage.describe()));
        self.etcd.compact(usage.address).map_err(failed)?;
        usages.iter().try_for_each(|it| self.wait_for_compaction(it.address, report)).map(|()| true)
    }

    /// If etcd has a NOSPACE alarm, frees as much space as possible and clears the alarm. Returns whether it had one.
    ///
    /// If the data itself exceeds the quota, etcd raises the alarm again at the next write.
    pub fn clear_nospace(&self, report: Report<'_>) -> Result<bool, StepError> {
        let read = |at: &Ipv4Addr| self.etcd.nospace_alarms(*at).map(|alarms| (*at, alarms));
        let none = Err(KubeError::Client("etcd has no members".into()));
        let response = self.members.iter().rev().fold(none, |found, at| found.or_else(|_| read(at)));
        let (at, alarms) = response.map_err(failed)?;
        if alarms.is_empty() {
            return Ok(false);
        }
        report("etcd has a NOSPACE alarm: compacting and defragmenting its database");
        // The API server normally compacts etcd, but it needs a write for that.
        self.etcd.compact(at).map_err(failed)?;
        self.members.iter().try_for_each(|address| self.wait_for_compaction(*address, report))?;
        self.defragment_all(report)?;
        alarms.iter().try_for_each(|member| self.etcd.clear_alarm(at, member, "NOSPACE")).map_err(failed)?;
        Ok(true)
    }

    /// Waits until the member's used space stops shrinking. Each member compacts its database in the background.
    fn wait_for_compaction(&self, address: Ipv4Addr, report: Report<'_>) -> Result<(), StepError> {
        let has_settled = || -> Result<bool, KubeError> {
            let before = self.etcd.storage(address)?.bytes_in_use;
            self.host().sleep(Duration::from_secs(1));
            Ok(self.etcd.storage(address)?.bytes_in_use >= before)
        };
        let attempt = || match has_settled() {
            Ok(true) => Attempt::Ready(()),
            Ok(false) => Attempt::not_yet(format!("the etcd member at {address} is compacting its database")),
            Err(error) => Attempt::not_yet(error),
        };
        wait(self.host(), RetryPolicy::seconds(SETTLE_TIMEOUT_SECS), report, attempt, REMEDY)
    }

    pub fn check_all_respond(&self) -> Result<(), KubeError> {
        self.members.iter().try_for_each(|member| self.etcd.answers(*member))
    }

    fn defragment_all(&self, report: Report<'_>) -> Result<(), StepError> {
        self.members.iter().try_for_each(|address| self.defragment(*address, report))
    }

    /// Waits until all members respond, then defragments the member at `address`.
    pub fn defragment(&self, address: Ipv4Addr, report: Report<'_>) -> Result<(), StepError> {
        let all_respond = || Attempt::from(self.check_all_respond());
        wait(self.host(), RetryPolicy::seconds(SETTLE_TIMEOUT_SECS), report, all_respond, REMEDY)?;
        report(&format!("defragmenting the etcd member at {address}"));
        self.etcd.defragment(address).map_err(failed)
    }
}

//! Maintains the etcd cluster through this node's member.

use super::Run;
use host::api::etcd::Etcd;
use host::api::etcd::space::{Databases, failed};
use host::error::StepError;

impl Run<'_> {
    pub(super) fn defragment(&self) -> Result<(), StepError> {
        let (etcd, own) = (Etcd::of_member(self.host, self.spec()?)?, self.spec()?.address());
        let databases = Databases::of(&etcd, own)?;
        databases.check_all_respond().map_err(failed)?;
        self.change(&format!("defragment {} member(s), one at a time", databases.members().len()), || {
            databases.reclaim(&mut self.progress())
        })
    }

    pub(super) fn disarm(&self) -> Result<(), StepError> {
        let (etcd, own) = (Etcd::of_member(self.host, self.spec()?)?, self.spec()?.address());
        let alarms = etcd.alarms(own).map_err(failed)?;
        self.change(&format!("clear {} alarm(s)", alarms.len()), || {
            alarms
                .iter()
                .try_for_each(|(member, alarm)| etcd.clear_alarm(own, member, alarm))
                .map_err(failed)?;
            (self.report)(&format!("cleared {} alarm(s)", alarms.len()));
            Ok(())
        })
    }

    /// Only a member that is not serving can be removed, which never reduces the number of healthy voters.
    pub(super) fn remove_member(&self, id: &str) -> Result<(), StepError> {
        let (etcd, own) = (Etcd::of_member(self.host, self.spec()?)?, self.spec()?.address());
        let members = etcd.answers(own).and_then(|()| etcd.members(own)).map_err(failed)?;
        let member = members.iter().find(|it| format!("{:x}", it.id) == id).ok_or_else(|| {
            StepError::permanent(
                format!("etcd has no member {id}"),
                "choose a member from `kindling etcd members`",
            )
        })?;
        let name = member.label();
        let check = || {
            if member.address().is_none_or(|address| etcd.answers(address).is_err()) {
                return Ok(());
            }
            Err(StepError::permanent(
                format!("etcd member {name} is healthy"),
                format!("to remove a running node, run `kindling node remove {name}`"),
            ))
        };
        check()?;
        self.change(&format!("remove etcd member {name} ({id})"), || {
            etcd.remove(own, member.id, &mut self.progress(), &check)?;
            (self.report)(&format!("removed etcd member {name}"));
            Ok(())
        })
    }
}

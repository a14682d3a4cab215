//! Retention. The leader replicates the new log start offset, as it does for DeleteRecords, so all
//! replicas agree on it regardless of their clocks and segment boundaries.

use headrace_log::RetentionCheck;

use super::Shard;
use crate::image::ReplicaGroupId;

impl Shard {
    /// `now_ms` is `None` while the local clock is unconfirmed, which pauses time-based retention.
    pub(super) fn apply_retention(&mut self, now_ms: Option<i64>, by_age: bool) {
        let groups: Vec<ReplicaGroupId> = self.replicas.keys().copied().collect();
        for group in groups {
            let Some(start) = self.next_log_start(group, now_ms, by_age) else { continue };
            self.guarded(group, |replica, _| {
                if let Some(leader) = &mut replica.leader {
                    leader.propose_retention(&mut replica.raft, start);
                }
                Ok(())
            });
            self.touch(group);
        }
    }

    /// Returns the log start offset that this leader should propose, if any. A local start that is
    /// ahead of the replicated one is also proposed.
    fn next_log_start(
        &self,
        group: ReplicaGroupId,
        now_ms: Option<i64>,
        by_age: bool,
    ) -> Option<i64> {
        let replica = self.replicas.get(&group).filter(|replica| replica.machine.is_none())?;
        let leader = replica.leader.as_ref()?;
        let (offsets, deleted_before) =
            (replica.shared.offsets(), replica.app.borrow().deleted_before());
        let upto_offset = offsets.high_watermark;
        let check = RetentionCheck { now_ms, by_age, deleted_before, upto_offset };
        let start = self.with_log(group, |log| log.retention_start(&check))?;
        let proposed = deleted_before.max(leader.retention_start());
        (offsets.is_leader && start > proposed).then_some(start)
    }
}

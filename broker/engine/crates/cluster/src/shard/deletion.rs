//! DeleteRecords. The new log start offset is replicated as a log entry, so all replicas and future
//! leaders agree on it. The next housekeeping pass removes the segments below it.

use super::Shard;
use crate::error::PartitionError;
use crate::image::ReplicaGroupId;
use crate::partition::leader::DeleteReply;

/// Deletes all committed records.
const TO_HIGH_WATERMARK: i64 = -1;

enum DeletePlan {
    /// The records were already deleted.
    Done { start: i64 },
    /// Records below this offset must be deleted.
    Before(i64),
}

impl Shard {
    pub(super) fn delete_records(
        &mut self,
        group: ReplicaGroupId,
        before_offset: i64,
        reply: DeleteReply,
    ) {
        let offset = match self.plan_deletion(group, before_offset) {
            Ok(DeletePlan::Done { start }) => {
                let _ = reply.send(Ok(start));
                return;
            }
            Ok(DeletePlan::Before(offset)) => offset,
            Err(error) => {
                let _ = reply.send(Err(error));
                return;
            }
        };
        self.guarded(group, |replica, _| {
            if let Some(leader) = &mut replica.leader {
                leader.replicate(&mut replica.raft, |raft| raft.propose_start(offset), reply);
            }
            Ok(())
        });
        self.touch(group);
    }

    /// Replicates an upload or an eviction like a deletion.
    pub(super) fn tier(
        &mut self,
        group: ReplicaGroupId,
        epoch: i32,
        change: bytes::Bytes,
        reply: DeleteReply,
    ) {
        self.guarded(group, |replica, _| {
            match replica.leader.as_mut().filter(|leader| leader.epoch() == epoch) {
                Some(leader) => {
                    leader.replicate(&mut replica.raft, |raft| raft.propose_tier(change), reply);
                }
                None => drop(reply.send(Err(PartitionError::NotLeader { leader: None }))),
            }
            Ok(())
        });
        self.touch(group);
    }

    /// Compares with the replicated start offset, because a future leader may still hold records
    /// that are missing locally.
    fn plan_deletion(
        &self,
        group: ReplicaGroupId,
        before_offset: i64,
    ) -> Result<DeletePlan, PartitionError> {
        let replica = self.replicas.get(&group).ok_or_else(|| self.unavailable_error(group))?;
        let offsets = replica.shared.offsets();
        if !offsets.is_leader || replica.leader.is_none() || replica.raft.transferring() {
            return Err(PartitionError::NotLeader { leader: replica.shared.view().leader });
        }
        let (start, end) = (offsets.log_start, offsets.high_watermark);
        let offset = if before_offset == TO_HIGH_WATERMARK { end } else { before_offset };
        if !(0..=end).contains(&offset) {
            return Err(PartitionError::OutOfRange { start, end });
        }
        Ok(match offset <= replica.app.borrow().deleted_before() {
            true => DeletePlan::Done { start },
            false => DeletePlan::Before(offset),
        })
    }
}

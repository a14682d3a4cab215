//! Restricts writes as the disk fills up.
//!
//! This does not affect safety. Entries that a follower drops are equivalent to lost messages, and
//! the leader resends them.

use headrace_raft::{Body, Payload};
use headrace_wire::batch::BatchHeader;

use super::input::FreeSpace;
use super::Shard;
use crate::error::PartitionError;
use crate::image::ReplicaGroupId;

impl Shard {
    /// Rejects a batch if free space is too low.
    pub(super) fn check_free_space(
        &self,
        group: ReplicaGroupId,
        batch: &[u8],
    ) -> Result<(), PartitionError> {
        if self.free_space == FreeSpace::Sufficient {
            return Ok(());
        }
        let is_exempt = |replica: &super::Replica| {
            let is_marker = BatchHeader::parse(batch).is_ok_and(|header| header.is_control());
            let essential = replica.settings.config.internal || is_marker;
            replica.machine.is_some() || (self.free_space == FreeSpace::Low && essential)
        };
        match self.replicas.get(&group) {
            Some(replica) if replica.leader.is_some() && !is_exempt(replica) => {
                Err(PartitionError::DiskFull)
            }
            _ => Ok(()),
        }
    }

    /// Returns whether there is space for a leader's message.
    pub(super) fn has_space_for(&self, group: ReplicaGroupId, body: &Body) -> bool {
        let grows = || match body {
            Body::Append { entries, .. } => {
                entries.iter().any(|entry| matches!(entry.payload, Payload::Batch(_)))
            }
            Body::Snapshot { .. } => true,
            _ => false,
        };
        let is_controller = || self.replicas.get(&group).is_some_and(|r| r.machine.is_some());
        self.free_space < FreeSpace::Critical || !grows() || is_controller()
    }
}

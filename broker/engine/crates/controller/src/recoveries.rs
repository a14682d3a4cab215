//! Forced recoveries of partitions, and of the controller itself.

use super::command::ControllerReply;
use super::error::{reject, ControllerError, ErrorCode};
use super::State;
use crate::image::{ForcedRecovery, ReplicaGroupId, RECOVERIES_SINCE_LEVEL};

/// More group IDs and producer IDs than the entries that a forced recovery gives up have used.
const SKIPPED_IDS: u32 = 10_000_000;
/// More than a controller's log ever has entries.
const VERSIONS_PER_RECOVERY: u64 = 1 << 40;

impl State {
    pub(super) fn record_recovery(
        &mut self,
        group: ReplicaGroupId,
        recovery: ForcedRecovery,
    ) -> Result<ControllerReply, ControllerError> {
        self.check_level(RECOVERIES_SINCE_LEVEL)?;
        let Some((topic, index, partition)) = self.image.group(group) else {
            return reject(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "the partition was deleted");
        };
        if partition.recoveries.last().is_some_and(|last| last.number >= recovery.number) {
            return reject(ErrorCode::INVALID_REQUEST, "another recovery has just begun");
        }
        let (topic, mut next) = (topic.clone(), partition.clone());
        next.recoveries.push(recovery);
        self.put_partition(topic, index, next);
        Ok(ControllerReply::Done)
    }

    /// Continues in the controller's history `number`. After a forced recovery, partitions and
    /// producers may still use IDs from the entries that it has given up.
    pub fn enter_history(&mut self, number: u64) {
        if number > self.image.recovery_number {
            self.image.recovery_number = number;
            self.image.next_group += u64::from(SKIPPED_IDS);
            self.image.next_producer_id += i64::from(SKIPPED_IDS);
        }
    }

    /// Returns the version of a target that the current command sets. Leaders ignore versions below
    /// one that they have reached, which may stem from an earlier history.
    pub(super) fn target_version(&self) -> u64 {
        self.image.recovery_number * VERSIONS_PER_RECOVERY + self.image.version
    }
}

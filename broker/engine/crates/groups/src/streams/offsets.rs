//! Validation of offset commits and fetches for streams groups.

use headrace_wire::messages::offset_fetch::OffsetFetchRequestGroup;
use headrace_wire::messages::{OffsetCommitRequest, TxnOffsetCommitRequest};
use headrace_wire::ErrorCode;

use super::member::CurrentAssignment;
use super::topology::subtopology_of;
use super::StreamsState;

/// The first version of OffsetCommit that carries a member's epoch.
const EPOCH_FROM: i16 = 9;

impl StreamsState {
    pub(crate) fn check_commit(
        &self,
        version: i16,
        request: &OffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        let epoch = request.generation_id_or_member_epoch;
        // Commits without a member epoch (admin tools) are allowed only if the group is empty.
        if epoch < 0 && self.members.is_empty() {
            return Ok(());
        }
        let member = self.members.get(&*request.member_id).ok_or(ErrorCode::UnknownMemberId)?;
        if version < EPOCH_FROM {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let topic_partitions = request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| (&*topic.name, partition.partition_index))
        });
        let valid = self.is_valid(&member.current, epoch, topic_partitions);
        valid.then_some(()).ok_or(ErrorCode::StaleMemberEpoch)
    }

    /// Skips validation if the producer sends no member identity. TxnOffsetCommit has no error code
    /// for a stale member epoch, so `ILLEGAL_GENERATION` is used.
    pub(crate) fn check_txn_commit(
        &self,
        request: &TxnOffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        let epoch = request.generation_id;
        let has_identity = !request.member_id.is_empty() || request.group_instance_id.is_some();
        if epoch < 0 && (!has_identity || self.members.is_empty()) {
            return Ok(());
        }
        let member = self.members.get(&*request.member_id).ok_or(ErrorCode::UnknownMemberId)?;
        let topic_partitions = request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| (&*topic.name, partition.partition_index))
        });
        let valid = self.is_valid(&member.current, epoch, topic_partitions);
        valid.then_some(()).ok_or(ErrorCode::IllegalGeneration)
    }

    pub(crate) fn check_fetch(&self, request: &OffsetFetchRequestGroup) -> Result<(), ErrorCode> {
        let epoch = request.member_epoch;
        let Some(id) = request.member_id.as_deref() else {
            return (epoch < 0).then_some(()).ok_or(ErrorCode::UnknownMemberId);
        };
        let member = self.members.get(id).ok_or(ErrorCode::UnknownMemberId)?;
        (epoch == member.current.epoch).then_some(()).ok_or(ErrorCode::StaleMemberEpoch)
    }

    /// Accepts any commit with the current epoch. Accepts an older epoch only for tasks that the
    /// member has owned continuously since then.
    fn is_valid<'n>(
        &self,
        current: &CurrentAssignment,
        epoch: i32,
        mut topic_partitions: impl Iterator<Item = (&'n str, i32)>,
    ) -> bool {
        let assignment_epoch = |topic: &str, partition: i32| {
            let id: &str = &subtopology_of(self.topology.as_ref()?, topic)?.subtopology_id;
            let held = [&current.assigned, &current.revoking];
            let mut task_epochs = held.iter().filter_map(|held| held.active.get(id));
            task_epochs.find_map(|task_epochs| task_epochs.get(&partition).copied())
        };
        epoch == current.epoch
            || (0..current.epoch).contains(&epoch)
                && topic_partitions.all(|(topic, partition)| {
                    assignment_epoch(topic, partition)
                        .is_some_and(|assigned_at| assigned_at <= epoch)
                })
    }
}

//! Validation of offset commits and fetches for consumer groups.

use headrace_wire::messages::offset_fetch::OffsetFetchRequestGroup;
use headrace_wire::messages::OffsetCommitRequest;
use headrace_wire::ErrorCode;
use uuid::Uuid;

use super::member::{CurrentAssignment, PartitionEpochs};
use super::ConsumerState;
use crate::api::TransactionalOffsets;

/// The first version of OffsetCommit that carries a member's epoch.
const EPOCH_FROM: i16 = 9;

impl ConsumerState {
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
        let current_epoch = member.current.epoch;
        if member.is_classic() {
            return (epoch == current_epoch).then_some(()).ok_or(ErrorCode::IllegalGeneration);
        }
        if version < EPOCH_FROM {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let topic_partitions = request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| (topic.topic_id, partition.partition_index))
        });
        if epoch == current_epoch
            || (epoch < current_epoch && owned_since(&member.current, epoch, topic_partitions))
        {
            return Ok(());
        }
        Err(ErrorCode::StaleMemberEpoch)
    }

    /// Skips validation if the producer sends no member identity. TxnOffsetCommit has no error code
    /// for a stale member epoch, so `ILLEGAL_GENERATION` is used.
    pub(crate) fn check_txn_commit(&self, commit: &TransactionalOffsets) -> Result<(), ErrorCode> {
        let request = &commit.request;
        let epoch = request.generation_id;
        let has_identity = !request.member_id.is_empty() || request.group_instance_id.is_some();
        if epoch < 0 && (!has_identity || self.members.is_empty()) {
            return Ok(());
        }
        let member = self.members.get(&*request.member_id).ok_or(ErrorCode::UnknownMemberId)?;
        let ids = commit.topic_ids.iter().copied().chain(std::iter::repeat(Uuid::nil()));
        let topic_partitions = request.topics.iter().zip(ids).flat_map(|(topic, id)| {
            topic.partitions.iter().map(move |partition| (id, partition.partition_index))
        });
        let current_epoch = member.current.epoch;
        let stale_but_valid = || {
            let is_stale = !member.is_classic() && epoch < current_epoch;
            is_stale && owned_since(&member.current, epoch, topic_partitions)
        };
        (epoch == current_epoch || stale_but_valid())
            .then_some(())
            .ok_or(ErrorCode::IllegalGeneration)
    }

    pub(crate) fn check_fetch(&self, request: &OffsetFetchRequestGroup) -> Result<(), ErrorCode> {
        let epoch = request.member_epoch;
        let Some(id) = request.member_id.as_deref() else {
            return (epoch < 0).then_some(()).ok_or(ErrorCode::UnknownMemberId);
        };
        let member = self.members.get(id).ok_or(ErrorCode::UnknownMemberId)?;
        match member.is_classic() {
            _ if epoch == member.current.epoch => Ok(()),
            true => Err(ErrorCode::IllegalGeneration),
            false => Err(ErrorCode::StaleMemberEpoch),
        }
    }
}

/// Returns whether the member has owned all these partitions since `epoch`, in which case a commit
/// with that stale epoch is safe (KIP-1251).
fn owned_since(
    current: &CurrentAssignment,
    epoch: i32,
    mut topic_partitions: impl Iterator<Item = (Uuid, i32)>,
) -> bool {
    let assignment_epoch = |held: &PartitionEpochs, topic, partition: i32| -> Option<i32> {
        held.get(&topic)?.get(&partition).copied()
    };
    epoch >= 0
        && topic_partitions.all(|(id, index)| {
            let held = assignment_epoch(&current.assigned, id, index);
            held.or_else(|| assignment_epoch(&current.revoking, id, index))
                .is_some_and(|assigned_at| assigned_at <= epoch)
        })
}

//! Validation of offset commits and fetches against member epochs.

use headrace_wire::messages::offset_fetch::OffsetFetchRequestGroup;
use headrace_wire::messages::OffsetCommitRequest;
use headrace_wire::ErrorCode;
use uuid::Uuid;

use super::{Member, Protocol, State};
use crate::api::TransactionalOffsets;

/// The first version of OffsetCommit that carries a member's epoch.
const EPOCH_FROM: i16 = 9;

impl<P: Protocol> State<P> {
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
        if !member.is_classic() && version < EPOCH_FROM {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let partitions = request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|p| ((&*topic.name, topic.topic_id), p.partition_index))
        });
        self.can_commit(member, epoch, partitions).then_some(()).ok_or(stale_epoch(member))
    }

    /// Skips validation if the producer sends no member identity.
    pub(crate) fn check_txn_commit(&self, commit: &TransactionalOffsets) -> Result<(), ErrorCode> {
        let request = &commit.request;
        let epoch = request.generation_id_or_member_epoch;
        let has_identity = !request.member_id.is_empty() || request.group_instance_id.is_some();
        if epoch < 0 && (!has_identity || self.members.is_empty()) {
            return Ok(());
        }
        let member = self.members.get(&*request.member_id).ok_or(ErrorCode::UnknownMemberId)?;
        let ids = commit.topic_ids.iter().copied().chain(std::iter::repeat(Uuid::nil()));
        let partitions = request.topics.iter().zip(ids).flat_map(|(topic, id)| {
            topic.partitions.iter().map(move |p| ((&*topic.name, id), p.partition_index))
        });
        self.can_commit(member, epoch, partitions).then_some(()).ok_or(stale_epoch(member))
    }

    pub(crate) fn check_fetch(&self, request: &OffsetFetchRequestGroup) -> Result<(), ErrorCode> {
        let epoch = request.member_epoch;
        let Some(id) = request.member_id.as_deref() else {
            return (epoch < 0).then_some(()).ok_or(ErrorCode::UnknownMemberId);
        };
        let member = self.members.get(id).ok_or(ErrorCode::UnknownMemberId)?;
        (epoch == member.current.epoch).then_some(()).ok_or(stale_epoch(member))
    }

    /// Accepts any commit with the current epoch. An older epoch is safe only for partitions that
    /// the member has owned continuously since then (KIP-1251).
    fn can_commit<'n>(
        &self,
        member: &Member<P>,
        epoch: i32,
        mut partitions: impl Iterator<Item = ((&'n str, Uuid), i32)>,
    ) -> bool {
        let current = &member.current;
        let is_owned_since = |(topic, index)| {
            let mut held = [&current.assigned, &current.revoking].into_iter();
            let assigned_at = held.find_map(|h| self.protocol.assignment_epoch(h, topic, index));
            assigned_at.is_some_and(|assigned_at| assigned_at <= epoch)
        };
        let is_older = !member.is_classic() && (0..current.epoch).contains(&epoch);
        epoch == current.epoch || (is_older && partitions.all(is_owned_since))
    }
}

fn stale_epoch<P: Protocol>(member: &Member<P>) -> ErrorCode {
    match member.is_classic() {
        true => ErrorCode::IllegalGeneration,
        false => ErrorCode::StaleMemberEpoch,
    }
}

//! The persistent state of a group and its members.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Protocol;
use crate::record::Record;

/// A member's reconciliation state. The values match Kafka's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// Fully reconciled at its current epoch.
    #[default]
    Stable = 0,
    /// Must revoke partitions before its epoch can advance.
    UnrevokedPartitions = 1,
    /// Waiting for other members to release partitions.
    UnreleasedPartitions = 2,
    /// Written by a newer release; the member must reconcile from scratch.
    Unknown = 127,
}

impl MemberState {
    pub(crate) fn from_number(number: i8) -> Self {
        match number {
            0 => MemberState::Stable,
            1 => MemberState::UnrevokedPartitions,
            2 => MemberState::UnreleasedPartitions,
            _ => MemberState::Unknown,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct CurrentAssignment<P: Protocol> {
    pub(crate) epoch: i32,
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    pub(crate) assigned: P::Assigned,
    /// Partitions or tasks whose revocation has not been acknowledged.
    pub(crate) revoking: P::Assigned,
}

impl<P: Protocol> CurrentAssignment<P> {
    /// Returns whether the member has completed its reconciliation to this target epoch.
    pub(crate) fn is_reconciled(&self, target_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == target_epoch
    }

    /// Advances the epoch. The previous epoch is kept because the response may be lost.
    pub(crate) fn advance_epoch(&mut self, epoch: i32) {
        if self.epoch != epoch {
            self.previous_epoch = self.epoch;
            self.epoch = epoch;
        }
    }

    /// Makes the member revoke part of its assignment before it is assigned anything new.
    pub(crate) fn revoke(&mut self, kept: P::Assigned, revoking: P::Assigned) {
        self.state = MemberState::UnrevokedPartitions;
        (self.assigned, self.revoking) = (kept, revoking);
    }

    /// Moves a member that has nothing left to revoke to the target epoch. `has_unreleased` is set
    /// if other members still hold part of its target.
    pub(crate) fn assign(&mut self, epoch: i32, assigned: P::Assigned, has_unreleased: bool) {
        self.advance_epoch(epoch);
        self.state = match has_unreleased {
            true => MemberState::UnreleasedPartitions,
            false => MemberState::Stable,
        };
        (self.assigned, self.revoking) = (assigned, P::Assigned::default());
    }

    /// Accepts a rejoin or the current epoch. Also accepts the previous epoch, in case the response
    /// that bumped it was lost, if the member reports owning nothing beyond its assignment.
    pub(crate) fn accepts_epoch(&self, epoch: i32, owns_subset: impl FnOnce() -> bool) -> bool {
        let is_previous = epoch < self.epoch && epoch == self.previous_epoch;
        epoch == 0 || epoch == self.epoch || (is_previous && owns_subset())
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Member<P: Protocol> {
    pub(crate) profile: P::Profile,
    pub(crate) current: CurrentAssignment<P>,
}

impl<P: Protocol> Member<P> {
    pub(crate) fn is_classic(&self) -> bool {
        P::is_classic(&self.profile)
    }

    /// Returns the end of a rebalance timeout that starts now.
    pub(crate) fn rebalance_deadline_ms(&self, now_ms: i64) -> i64 {
        now_ms.saturating_add(i64::from(P::rebalance_timeout_ms(&self.profile).max(0)))
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct State<P: Protocol> {
    /// Bumped by every change that requires a new target assignment.
    pub(crate) epoch: i32,
    /// A hash of the metadata of the topics in use, which detects changes.
    pub(crate) metadata_hash: i64,
    /// The group epoch at which the target assignment was computed.
    pub(crate) target_epoch: i32,
    /// When the target assignment was computed or the last member left (Unix time).
    pub(crate) target_ms: i64,
    pub(crate) members: BTreeMap<String, Arc<Member<P>>>,
    pub(crate) targets: BTreeMap<String, Arc<P::Target>>,
    pub(crate) protocol: P,
}

impl<P: Protocol> State<P> {
    /// Returns whether the log has no records for this group.
    pub(crate) fn has_no_records(&self) -> bool {
        self.epoch == 0 && self.target_epoch == 0 && self.members.is_empty()
    }

    /// Returns the records that delete the group.
    pub(crate) fn tombstones(&self, group: &str) -> Vec<Record> {
        P::changes(group, self, &State::default())
    }

    /// Returns whether the target assignment is older than the group epoch.
    pub(crate) fn needs_targets(&self) -> bool {
        self.epoch > self.target_epoch
    }

    /// Returns when the last member left, or `i64::MIN` while there are members.
    pub(crate) fn empty_since_ms(&self) -> i64 {
        if self.members.is_empty() {
            self.target_ms
        } else {
            i64::MIN
        }
    }

    pub(crate) fn target(&self, id: &str) -> Arc<P::Target> {
        self.targets.get(id).cloned().unwrap_or_default()
    }

    /// Stores the target assignment for the current group epoch.
    pub(crate) fn set_targets(&mut self, targets: BTreeMap<String, P::Target>, now_ms: i64) {
        for (id, target) in targets {
            if self.targets.get(&id).is_none_or(|previous| **previous != target) {
                self.targets.insert(id, Arc::new(target));
            }
        }
        (self.target_epoch, self.target_ms) = (self.epoch, now_ms);
    }

    /// Returns a member for modification, adding it if needed.
    pub(crate) fn member_mut(&mut self, id: String) -> &mut Member<P> {
        Arc::make_mut(self.members.entry(id).or_default())
    }

    /// Returns the profiles that were added or changed since `previous`.
    pub(crate) fn changed_profiles<'a>(
        &'a self,
        previous: &'a Self,
    ) -> impl Iterator<Item = (&'a str, &'a P::Profile)> {
        let profiles = self.members.iter().map(|(id, member)| (id.as_str(), &member.profile));
        profiles.filter(|(id, new)| previous.members.get(*id).map(|m| &m.profile) != Some(new))
    }

    /// Returns the assignments that changed since `previous`. The initial one needs no record.
    pub(crate) fn changed_assignments<'a>(
        &'a self,
        previous: &'a Self,
    ) -> impl Iterator<Item = (&'a str, &'a CurrentAssignment<P>)> {
        let initial = CurrentAssignment::default();
        let all = self.members.iter().map(|(id, member)| (id.as_str(), &member.current));
        all.filter(move |(id, new)| {
            previous.members.get(*id).map_or(&initial, |member| &member.current) != *new
        })
    }
}

/// Returns the keys of `previous` that `next` lacks.
pub(crate) fn removed<'a, V>(
    previous: &'a BTreeMap<String, V>,
    next: &'a BTreeMap<String, V>,
) -> impl Iterator<Item = &'a String> {
    previous.keys().filter(|key| !next.contains_key(*key))
}

/// Returns the entries of `next` that are new or differ from `previous`.
pub(crate) fn changed<'a, V: PartialEq>(
    previous: &'a BTreeMap<String, V>,
    next: &'a BTreeMap<String, V>,
) -> impl Iterator<Item = (&'a String, &'a V)> {
    next.iter().filter(|(key, value)| previous.get(*key) != Some(value))
}

//! Moves a member toward its target assignment: revoke, wait for other members, then assign.
//!
//! A partition has at most one owner. A member owns a revoked partition until it acknowledges the
//! revocation or is fenced.

use std::collections::BTreeSet;

use uuid::Uuid;

use super::member::{holds, Member, PartitionEpochs, Partitions};
use super::ConsumerState;
use crate::modern::MemberState;
use crate::topics::Topics;

impl ConsumerState {
    /// Returns the member after one reconciliation step, or `None` if no step is due. `owned` is
    /// what the member reports owning, and `resubscribed` whether its request changed its topics.
    pub(super) fn reconciled(
        &self,
        id: &str,
        topics: &dyn Topics,
        owned: Option<&Partitions>,
        resubscribed: bool,
    ) -> Option<Member> {
        let member = self.members.get(id)?;
        let current = &member.current;
        let is_up_to_date = current.is_reconciled(self.target_epoch);
        if is_up_to_date && !resubscribed {
            return None;
        }
        let (target, subscribed) = (&self.target(id), &self.subscribed_ids(member, topics));
        let reconciler = Reconciler { state: self, target, subscribed, owned };
        let is_revoking = current.state == MemberState::UnrevokedPartitions
            && reconciler.still_owns(&current.revoking);
        match is_up_to_date || is_revoking {
            true => resubscribed.then(|| reconciler.drop_unsubscribed(member)),
            false => Some(reconciler.next(member)),
        }
    }
}

struct Reconciler<'a> {
    state: &'a ConsumerState,
    target: &'a Partitions,
    /// The IDs of the member's subscribed topics.
    subscribed: &'a BTreeSet<Uuid>,
    /// The partitions that the member reports owning; `None` if unchanged.
    owned: Option<&'a Partitions>,
}

impl Reconciler<'_> {
    /// Returns whether the member still owns any of `revoking`. Assumes so if it reports nothing.
    fn still_owns(&self, revoking: &PartitionEpochs) -> bool {
        let Some(owned) = self.owned else { return true };
        owned.iter().any(|(id, partitions)| partitions.iter().any(|p| holds(revoking, *id, *p)))
    }

    /// Immediately revokes the partitions of unsubscribed topics.
    fn drop_unsubscribed(&self, member: &Member) -> Member {
        let mut next = member.clone();
        let (kept, unsubscribed): (PartitionEpochs, PartitionEpochs) =
            std::mem::take(&mut next.current.assigned)
                .into_iter()
                .partition(|(id, _)| self.subscribed.contains(id));
        next.current.assigned = kept;
        if unsubscribed.is_empty() {
            return next;
        }
        let mut revoking = next.current.revoking.clone();
        for (id, partitions) in unsubscribed {
            revoking.entry(id).or_default().extend(partitions);
        }
        if self.still_owns(&revoking) {
            next.current.state = MemberState::UnrevokedPartitions;
            next.current.revoking = revoking;
        }
        next
    }

    fn next(&self, member: &Member) -> Member {
        let mut kept = PartitionEpochs::new();
        let mut revoking = PartitionEpochs::new();
        for (id, partitions) in &member.current.assigned {
            let target = self.target_partitions(*id);
            for (partition, epoch) in partitions {
                let destination = match target.is_some_and(|target| target.contains(partition)) {
                    true => &mut kept,
                    false => &mut revoking,
                };
                destination.entry(*id).or_default().insert(*partition, *epoch);
            }
        }
        let mut next = member.clone();
        if !revoking.is_empty() && self.still_owns(&revoking) {
            next.current.revoke(kept, revoking);
            return next;
        }
        let mut has_unreleased = false;
        for id in self.target.keys() {
            for partition in self.target_partitions(*id).into_iter().flatten() {
                if holds(&kept, *id, *partition) {
                    continue;
                }
                // The member may take back a partition that it has just revoked.
                let is_owner = holds(&member.current.revoking, *id, *partition)
                    || holds(&member.current.assigned, *id, *partition);
                if self.state.is_held(*id, *partition) && !is_owner {
                    has_unreleased = true;
                } else {
                    kept.entry(*id).or_default().insert(*partition, self.state.target_epoch);
                }
            }
        }
        next.current.assign(self.state.target_epoch, kept, has_unreleased);
        next
    }

    /// Returns a topic's target partitions if the member subscribes to it.
    fn target_partitions(&self, id: Uuid) -> Option<&BTreeSet<i32>> {
        self.target.get(&id).filter(|_| self.subscribed.contains(&id))
    }
}

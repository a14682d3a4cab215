//! Moves a member toward its target assignment: revoke, wait for other members, then assign.
//!
//! A partition has at most one owner. A member owns a revoked partition until it acknowledges the
//! revocation or is fenced.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::member::{Member, MemberState, PartitionEpochs, Partitions};

pub(crate) struct Reconciler<'a> {
    pub(crate) target_epoch: i32,
    pub(crate) target: &'a Partitions,
    /// The IDs of the member's subscribed topics.
    pub(crate) subscribed: &'a BTreeSet<Uuid>,
    /// The partitions that the member reports owning; `None` if unchanged.
    pub(crate) owned: Option<&'a Partitions>,
    /// Whether this request changed the subscription.
    pub(crate) resubscribed: bool,
    /// Returns whether any member owns the partition.
    pub(crate) is_held: &'a dyn Fn(Uuid, i32) -> bool,
}

impl Reconciler<'_> {
    /// Returns whether the member still owns any of `revoking`. Assumes so if it reports nothing.
    fn still_owns(&self, revoking: &PartitionEpochs) -> bool {
        let Some(owned) = self.owned else { return true };
        owned.iter().any(|(id, partitions)| {
            revoking.get(id).is_some_and(|held| partitions.iter().any(|p| held.contains_key(p)))
        })
    }

    /// Returns the member after one reconciliation step, which may be a no-op.
    pub(crate) fn step(&self, member: &Member) -> Member {
        let current = &member.current;
        match current.state {
            MemberState::Stable if current.epoch == self.target_epoch => match self.resubscribed {
                true => self.drop_unsubscribed(member),
                false => member.clone(),
            },
            MemberState::UnrevokedPartitions if self.still_owns(&current.revoking) => {
                match self.resubscribed {
                    true => self.drop_unsubscribed(member),
                    false => member.clone(),
                }
            }
            _ => self.next(member),
        }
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
            next.current.state = MemberState::UnrevokedPartitions;
            next.current.assigned = kept;
            next.current.revoking = revoking;
            return next;
        }
        let mut has_unreleased = false;
        for id in self.target.keys() {
            let retained = kept.get(id).cloned().unwrap_or_default();
            let missing = self
                .target_partitions(*id)
                .into_iter()
                .flatten()
                .filter(|p| !retained.contains_key(p));
            for partition in missing {
                // The member may take back a partition that it has just revoked.
                let is_owner = holds(&member.current.revoking, *id, *partition)
                    || holds(&member.current.assigned, *id, *partition);
                if (self.is_held)(*id, *partition) && !is_owner {
                    has_unreleased = true;
                } else {
                    kept.entry(*id).or_default().insert(*partition, self.target_epoch);
                }
            }
        }
        next.current.advance_epoch(self.target_epoch);
        next.current.state = match has_unreleased {
            true => MemberState::UnreleasedPartitions,
            false => MemberState::Stable,
        };
        next.current.assigned = kept;
        next.current.revoking = BTreeMap::new();
        next
    }

    /// Returns a topic's target partitions if the member subscribes to it.
    fn target_partitions(&self, id: Uuid) -> Option<&BTreeSet<i32>> {
        self.target.get(&id).filter(|_| self.subscribed.contains(&id))
    }
}

fn holds(held: &PartitionEpochs, id: Uuid, partition: i32) -> bool {
    held.get(&id).is_some_and(|partitions| partitions.contains_key(&partition))
}

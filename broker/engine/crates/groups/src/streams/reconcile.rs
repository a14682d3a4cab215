//! Moves a member toward its target assignment: revoke, wait for other members, then assign.
//!
//! A task is active on at most one member, and a process hosts at most one instance of it. A member
//! owns a revoked task until it acknowledges the revocation or is fenced.

use super::member::Member;
use super::tasks::{add_task, contains_task, iter_tasks, AssignedTasks, Tasks};
use crate::modern::MemberState;

pub(crate) struct Reconciler<'a> {
    pub(crate) target_epoch: i32,
    pub(crate) target: &'a Tasks,
    /// The tasks that the member reports owning; `None` if unchanged.
    pub(crate) owned: Option<&'a Tasks>,
    /// All other members.
    pub(crate) others: &'a [&'a Member],
}

impl Reconciler<'_> {
    /// Returns whether the member still owns any of `revoking`. Assumes so if it reports nothing.
    fn still_owns(&self, revoking: &AssignedTasks) -> bool {
        self.owned.is_none_or(|owned| revoking.overlaps(owned))
    }

    /// Returns the member after one reconciliation step, which may be a no-op.
    pub(crate) fn step(&self, member: &Member) -> Member {
        let current = &member.current;
        match current.state {
            MemberState::Stable if current.epoch == self.target_epoch => member.clone(),
            MemberState::UnrevokedPartitions if self.still_owns(&current.revoking) => {
                member.clone()
            }
            MemberState::UnrevokedPartitions => self.next(member, current.epoch + 1),
            _ => self.next(member, current.epoch),
        }
    }

    fn next(&self, member: &Member, epoch: i32) -> Member {
        let (mut kept, revoking) = self.split(&member.current.assigned);
        let mut next = member.clone();
        if !revoking.is_empty() && self.still_owns(&revoking) {
            next.current.advance_epoch(epoch);
            next.current.revoke(kept, revoking);
            return next;
        }
        let mut has_unreleased = false;
        for (id, partition) in iter_tasks(&self.target.active) {
            if kept.has_active(id, partition) {
                continue;
            }
            if self.can_assign_active(member, id, partition) {
                kept.add_active(id, partition, self.target_epoch);
            } else {
                has_unreleased = true;
            }
        }
        for (id, partition) in iter_tasks(&self.target.standby) {
            if contains_task(&kept.standby, id, partition) {
                continue;
            }
            if self.can_assign_standby(member, id, partition) {
                add_task(&mut kept.standby, id, partition);
            } else {
                has_unreleased = true;
            }
        }
        next.current.assign(self.target_epoch, kept, has_unreleased);
        next
    }

    /// Splits an assignment into the tasks to keep and the tasks to revoke.
    fn split(&self, assigned: &AssignedTasks) -> (AssignedTasks, AssignedTasks) {
        let (mut kept, mut revoking) = (AssignedTasks::default(), AssignedTasks::default());
        for (id, epochs) in &assigned.active {
            for (&partition, &epoch) in epochs {
                let in_target = contains_task(&self.target.active, id, partition);
                let destination = if in_target { &mut kept } else { &mut revoking };
                destination.add_active(id, partition, epoch);
            }
        }
        for (id, partition) in iter_tasks(&assigned.standby) {
            let in_target = contains_task(&self.target.standby, id, partition);
            let destination = if in_target { &mut kept } else { &mut revoking };
            add_task(&mut destination.standby, id, partition);
        }
        (kept, revoking)
    }

    fn can_assign_active(&self, member: &Member, id: &str, partition: i32) -> bool {
        !self.others.iter().any(|other| {
            let same_process = other.profile.process_id == member.profile.process_id;
            other.owns_active(id, partition) || (same_process && other.owns_standby(id, partition))
        })
    }

    fn can_assign_standby(&self, member: &Member, id: &str, partition: i32) -> bool {
        !self.others.iter().any(|other| {
            let same_process = other.profile.process_id == member.profile.process_id;
            same_process && (other.owns_active(id, partition) || other.owns_standby(id, partition))
        })
    }
}

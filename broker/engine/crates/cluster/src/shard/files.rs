//! Truncations, resets, markers and file removals. They run on another thread, so that the syncs
//! for one replica do not delay the shard's other partitions.

use headrace_log::FileJob;

use super::{Input, Shard};
use crate::image::ReplicaGroupId;

/// Returns the group whose files `input` may create, rewrite or remove.
fn changed_group(input: &Input) -> Option<ReplicaGroupId> {
    match input {
        Input::Open { replica, .. } => Some(replica.group),
        Input::Remove { group, .. }
        | Input::Quarantine { group, .. }
        | Input::ForceSingleMember { group, .. } => Some(*group),
        _ => None,
    }
}

impl Shard {
    /// Returns whether `input` has to wait for its group's file tasks, and queues those it needs.
    pub(super) fn must_defer(&mut self, input: &Input) -> bool {
        let Some(group) = changed_group(input).filter(|_| self.poisoned.is_none()) else {
            return false;
        };
        if let Input::Open { replica, .. } = input {
            self.mark_if_joining(replica);
        }
        self.store.borrow().has_file_tasks(group)
    }

    /// Handles the deferred inputs again, in order.
    pub(super) fn retry_deferred(&mut self) {
        for input in std::mem::take(&mut self.deferred) {
            self.handle(input, self.now);
        }
    }

    pub(super) fn files_done(&mut self, job: FileJob) {
        let done = self.store.borrow_mut().files_done(job);
        let resumable = match done {
            Ok(resumable) => resumable,
            Err(error) => return self.poison(error.to_string()),
        };
        for (group, result) in resumable {
            if !self.replicas.contains_key(&group) && !self.fenced.contains_key(&group) {
                self.saved.remove(&group);
            }
            if let Some(replica) = self.replicas.get_mut(&group) {
                replica.waits_for_files = false;
            }
            if let Err(error) = result {
                self.refetch_after_conflict(group, &error);
            }
            // Immediately, so that housekeeping never sees a reset log with the old state.
            self.process_group(group);
        }
        self.retry_deferred();
    }
}

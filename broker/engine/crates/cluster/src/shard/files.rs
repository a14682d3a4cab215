//! Truncations and file removals. They run on another thread, so that the syncs for one replica do
//! not delay the shard's other partitions.

use headrace_log::FileJob;

use super::{Input, Shard};
use crate::image::ReplicaGroupId;

/// Returns the group whose files `input` may create, rewrite or remove.
fn changed_group(input: &Input) -> Option<ReplicaGroupId> {
    match input {
        Input::Open { replica, .. } => Some(replica.group),
        Input::Remove { group, .. } | Input::ForceSingleMember { group, .. } => Some(*group),
        _ => None,
    }
}

impl Shard {
    /// Returns whether `input` has to wait for its group's file tasks.
    pub(super) fn must_defer(&self, input: &Input) -> bool {
        changed_group(input).is_some_and(|group| {
            self.poisoned.is_none() && self.store.borrow().has_file_tasks(group)
        })
    }

    /// Handles the deferred inputs again, in order.
    pub(super) fn retry_deferred(&mut self) {
        for input in std::mem::take(&mut self.deferred) {
            self.handle(input, self.now);
        }
    }

    pub(super) fn files_done(&mut self, job: FileJob) {
        let done = self.store.borrow_mut().files_done(job);
        let truncated = match done {
            Ok(truncated) => truncated,
            Err(error) => return self.poison(error.to_string()),
        };
        for (group, result) in truncated {
            let resumed = self.guarded(group, |replica, _| {
                replica.truncating = false;
                result.map_err(|error| error.to_string())
            });
            self.dirty.extend(resumed.map(|()| group));
        }
        self.retry_deferred();
    }
}

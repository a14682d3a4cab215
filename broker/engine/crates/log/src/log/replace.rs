//! Replaces closed segments with their compacted, merged or repaired version.

use std::io::ErrorKind;
use std::sync::{Arc, Weak};

use headrace_env::Disk;

use super::Log;
use crate::segment::{Replacement, Segment, SegmentState};
use crate::StoreError;

impl Log {
    /// Returns a segment's position, unless it was truncated or removed since `generation`.
    pub(crate) fn position_of(&self, old: &Arc<Segment>, generation: u64) -> Option<usize> {
        let position =
            self.with(|s| s.segments.iter().position(|segment| Arc::ptr_eq(segment, old)));
        position.filter(|_| old.generation() == generation && self.truncating_to.is_none())
    }

    /// Replaces adjacent segments, given with their generations. Returns `None` if one was
    /// truncated or removed in the meantime. Recovery accepts either version of a single segment,
    /// provided the old index file is durably removed first.
    pub(crate) fn replace(
        &mut self,
        disk: &dyn Disk,
        old: &[(Arc<Segment>, u64)],
        new: Replacement,
    ) -> Result<Option<Renamed>, StoreError> {
        let (first, generation) = &old[0];
        let Some(position) = self.position_of(first, *generation) else { return Ok(None) };
        if old.iter().any(|(segment, generation)| segment.generation() != *generation) {
            return Ok(None);
        }
        match old {
            [_] => first.remove_index(disk)?,
            _ => old.iter().for_each(|(segment, _)| segment.invalidate()),
        }
        let new = new.install(old.len() > 1)?;
        let (body, generation, next_index) = (new.body(), new.generation(), new.next_index());
        let segment = Arc::new(new);
        // A crash may restore the old files, which no later round would sync.
        (self.dirty, self.durably_named) = (true, Weak::new());
        let mut state = self.write();
        state.segments.splice(position..position + old.len(), [segment.clone()]);
        state.ranges_end.extend(body.ranges_end);
        // The tail cache must not serve records that were compacted away.
        while state.tail.front().is_some_and(|batch| batch.index < next_index) {
            state.tail.pop_front();
        }
        Ok(Some(Renamed { segment, body, generation }))
    }
}

/// A segment that has replaced another. Until it is synced, a power loss may restore the old file.
#[must_use]
pub(crate) struct Renamed {
    segment: Arc<Segment>,
    body: SegmentState,
    generation: u64,
}

impl Renamed {
    /// Syncs the directory, and only then writes the index, which does not match the old file.
    pub(crate) fn sync(&self, disk: &dyn Disk) -> Result<(), StoreError> {
        self.segment.complete_merge()?;
        let dir = self.segment.path.parent().expect("a segment has a parent directory");
        match disk.sync_dir(dir) {
            // The log was removed.
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(StoreError::io("sync", dir)(error)),
            Ok(()) => self.segment.write_index(disk, &self.body, self.generation),
        }
    }
}

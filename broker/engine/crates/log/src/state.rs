//! The state of a log that its writer shares with readers.

use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;
use headrace_wire::batch::BatchHeader;

use crate::bounds::{Bounds, PublishedBounds};
use crate::segment::{Segment, TermStart};
use crate::types::{LogStart, RangesEnd};

/// A batch in the tail cache.
#[derive(Clone)]
pub(crate) struct TailBatch {
    pub(crate) index: u64,
    pub(crate) header: BatchHeader,
    pub(crate) batch: Bytes,
}

/// Compacted offsets that have passed the steps of freeing the journal files with their batches
/// (`store/undo.rs`).
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Undoable {
    /// The active journal file has no earlier batch.
    pub(crate) switched: i64,
    /// After the checkpoint in flight, no journal file has.
    pub(crate) checkpointing: i64,
    /// No journal file has.
    pub(crate) freed: i64,
}

impl Undoable {
    /// Batches from `offset` onward may be journaled again.
    pub(crate) fn limit(&mut self, offset: i64) {
        for step in [&mut self.switched, &mut self.checkpointing, &mut self.freed] {
            *step = offset.min(*step);
        }
    }
}

pub(crate) struct LogState {
    pub(crate) start: LogStart,
    /// Oldest first; the last one is active.
    pub(crate) segments: Vec<Arc<Segment>>,
    /// The first entry of each term that is still in a segment.
    pub(crate) terms: Vec<TermStart>,
    pub(crate) last_index: u64,
    pub(crate) end_offset: i64,
    /// See [`crate::LogReader::compacted_offset`].
    pub(crate) compacted_offset: i64,
    pub(crate) undoable: Undoable,
    pub(crate) ranges_end: RangesEnd,
    /// The newest batches, without gaps or ranges up to `last_index`; may be empty.
    pub(crate) tail: VecDeque<TailBatch>,
    /// The batches that left the tail last, in order. Only control batches keep their bytes.
    pub(crate) evicted: VecDeque<TailBatch>,
}

impl LogState {
    fn bounds(&self) -> Bounds {
        let (term, term_index) = self.terms.last().map_or((0, u64::MAX), |t| (t.term, t.index));
        Bounds {
            start_index: self.start.index,
            start_offset: self.start.offset,
            last_index: self.last_index,
            end_offset: self.end_offset,
            term,
            term_index: term_index.max(self.start.index.saturating_add(1)),
        }
    }

    pub(crate) fn last_term(&self) -> u64 {
        self.terms.last().map_or(self.start.term, |t| t.term.max(self.start.term))
    }

    pub(crate) fn term_at(&self, index: u64) -> Option<u64> {
        if index == self.start.index {
            return Some(self.start.term);
        }
        if index < self.start.index || index > self.last_index {
            return None;
        }
        let position = self.terms.partition_point(|t| t.index <= index);
        Some(position.checked_sub(1).map_or(self.start.term, |position| self.terms[position].term))
    }

    pub(crate) fn tail_at(&self, index: u64) -> Option<&TailBatch> {
        let newer = usize::try_from(self.last_index.checked_sub(index)?).ok()?;
        let position = self.tail.len().checked_sub(newer.checked_add(1)?)?;
        self.tail.get(position).filter(|batch| batch.index == index)
    }

    pub(crate) fn evicted_at(&self, index: u64) -> Option<(BatchHeader, &Bytes)> {
        let position = self.evicted.binary_search_by_key(&index, |evicted| evicted.index).ok()?;
        Some((self.evicted[position].header, &self.evicted[position].batch))
    }

    /// The segments that may hold entries at or after an index.
    pub(crate) fn segments_from_index(&self, index: u64) -> &[Arc<Segment>] {
        let position = self.segments.partition_point(|s| s.header.base_index <= index);
        &self.segments[position.saturating_sub(1)..]
    }

    /// The segments from the one that holds `offset`.
    pub(crate) fn segments_from_offset(&self, offset: i64) -> &[Arc<Segment>] {
        // Segments with only Raft-only batches share their base offset with the next segment.
        let position = self.segments.partition_point(|s| s.header.base_offset <= offset);
        &self.segments[position.saturating_sub(1)..]
    }
}

/// The bounds always equal those of the state, because only a [`StateGuard`] can change that.
pub(crate) struct SharedState {
    bounds: PublishedBounds,
    state: RwLock<LogState>,
}

pub(crate) struct StateGuard<'a> {
    bounds: &'a PublishedBounds,
    state: RwLockWriteGuard<'a, LogState>,
}

impl SharedState {
    pub(crate) fn new(state: LogState) -> SharedState {
        let bounds = PublishedBounds::default();
        bounds.store(state.bounds());
        SharedState { bounds, state: RwLock::new(state) }
    }

    #[inline]
    pub(crate) fn bounds(&self) -> Bounds {
        self.bounds.load().unwrap_or_else(|| self.locked_bounds())
    }

    #[cold]
    fn locked_bounds(&self) -> Bounds {
        self.read().bounds()
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, LogState> {
        self.state.read().expect("lock poisoned")
    }

    pub(crate) fn write(&self) -> StateGuard<'_> {
        StateGuard { bounds: &self.bounds, state: self.state.write().expect("lock poisoned") }
    }

    /// Changes only the tail cache and the evicted headers.
    pub(crate) fn update_cache<T>(
        &self,
        update: impl FnOnce(&mut VecDeque<TailBatch>, &mut VecDeque<TailBatch>) -> T,
    ) -> T {
        let state = &mut *self.state.write().expect("lock poisoned");
        update(&mut state.tail, &mut state.evicted)
    }
}

impl Deref for StateGuard<'_> {
    type Target = LogState;

    fn deref(&self) -> &LogState {
        &self.state
    }
}

impl DerefMut for StateGuard<'_> {
    fn deref_mut(&mut self) -> &mut LogState {
        &mut self.state
    }
}

impl Drop for StateGuard<'_> {
    fn drop(&mut self) {
        self.bounds.store(self.state.bounds());
    }
}

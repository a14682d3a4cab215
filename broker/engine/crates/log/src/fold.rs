//! Replaces the entries that nothing needs with ranges (docs/decisions/0026).

use std::collections::HashSet;

use bytes::Bytes;
use headrace_wire::batch::{self, BatchHeader};

use crate::segment::LocatedBatch;
use crate::types::Foldable;
use crate::StoreError;

/// Consecutive entries of one term that become one range.
#[derive(Clone, Copy)]
struct Run {
    first: BatchHeader,
    entries: u64,
    offsets: i32,
}

/// Receives all entries of a log from its start, after compaction has removed their records.
#[derive(Clone)]
pub(crate) struct Folder {
    foldable: Foldable,
    /// No range extends across the log start.
    first_index: u64,
    /// Whether the current segment's markers may be removed.
    pub(crate) drops_markers: bool,
    epoch: Option<i32>,
    /// The producers whose current transaction had batches when the pass began.
    with_batches: HashSet<i64>,
    run: Option<Run>,
    has_changed: bool,
}

impl Folder {
    pub(crate) fn new(foldable: Foldable, first_index: u64) -> Folder {
        Folder {
            foldable,
            first_index,
            drops_markers: false,
            epoch: None,
            with_batches: HashSet::new(),
            run: None,
            has_changed: false,
        }
    }

    /// Takes an entry, and the batch that replaces it if records were removed.
    pub(crate) fn push(
        &mut self,
        entry: LocatedBatch,
        cleaned: Option<Bytes>,
        put: &mut impl FnMut(Bytes) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        self.has_changed |= cleaned.is_some();
        let (header, batch) = (entry.header, cleaned.unwrap_or(entry.batch));
        let is_foldable = self.is_foldable(&header, batch.len() == batch::HEADER_BYTES);
        let offsets = header.last_offset_delta.checked_add(1).filter(|_| is_foldable);
        let Some(offsets) = offsets else {
            self.flush(put)?;
            return put(batch);
        };
        let is_full = self.run.is_some_and(|run| run.offsets.checked_add(offsets).is_none());
        if is_full || entry.index == self.first_index {
            self.flush(put)?;
        }
        self.has_changed |= self.run.is_some() || !header.is_range();
        let run = self.run.get_or_insert(Run { first: header, entries: 0, offsets: 0 });
        run.entries += header.entry_count();
        run.offsets += offsets;
        Ok(())
    }

    fn is_foldable(&mut self, header: &BatchHeader, is_empty: bool) -> bool {
        // A term's first entry confirms the epoch of those before it.
        let continues_term = self.epoch.replace(header.leader_epoch) == Some(header.leader_epoch);
        let Foldable { before_offset, includes_transactions } = self.foldable;
        let is_unneeded = if header.is_raft_only() {
            true
        } else if header.is_control() {
            let is_finished = !self.with_batches.remove(&header.producer_id);
            is_finished && includes_transactions && self.drops_markers
        } else if header.is_transactional() {
            self.with_batches.insert(header.producer_id);
            is_empty && includes_transactions
        } else {
            is_empty && !header.is_filler()
        };
        // Another replica's saved state need not cover a Raft-only entry at the horizon.
        let is_settled =
            header.base_offset < before_offset && header.next_offset() <= before_offset;
        continues_term && is_unneeded && is_settled
    }

    fn flush(
        &mut self,
        put: &mut impl FnMut(Bytes) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let Some(Run { first, entries, offsets }) = self.run.take() else { return Ok(()) };
        put(batch::range(first.base_offset, first.leader_epoch, entries, offsets).into())
    }

    /// Ends a segment, and returns whether it differs from its input.
    pub(crate) fn finish(
        &mut self,
        put: &mut impl FnMut(Bytes) -> Result<(), StoreError>,
    ) -> Result<bool, StoreError> {
        self.flush(put)?;
        Ok(std::mem::take(&mut self.has_changed))
    }
}

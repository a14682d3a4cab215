//! Decides what becomes of each uploaded batch in a restore.

use bytes::{Bytes, BytesMut};
use headrace_wire::batch::{self, BatchHeader};
use headrace_wire::marker::Marker;
use headrace_wire::{records, DecodeError};
use serde::{Deserialize, Serialize};

use crate::keys::ObjectId;

/// Set in the producer IDs of restored batches. No cluster allocates such IDs, so its producers'
/// batches cannot be mistaken for duplicates.
const RESTORED_PRODUCER_BIT: i64 = 1 << 62;

/// The part of a partition that is restored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    /// `None` if nothing was uploaded.
    pub manifest: Option<ObjectId>,
    pub start: i64,
    /// From here on, only transactions are restored, to complete those committed by `until_ms`.
    pub stop: i64,
    pub end: i64,
    /// See [`crate::Coverage`].
    pub covered_end: i64,
    pub unsettled_ms: Option<(i64, i64)>,
    pub until_ms: Option<i64>,
}

impl Cut {
    /// Returns whether a commit marker stays one. All partitions of its transaction agree.
    pub fn keeps_commit(&self, marker: &BatchHeader) -> bool {
        let time_ms = marker.max_timestamp_ms;
        marker.base_offset < self.covered_end
            && self.unsettled_ms.is_none_or(|(from, to)| !(from..=to).contains(&time_ms))
            && self.until_ms.is_none_or(|until_ms| time_ms <= until_ms)
    }

    /// Returns the batch to append at the same offsets, or `None` to leave them empty.
    ///
    /// # Errors
    /// If a marker, or a batch that the cut divides, cannot be decoded.
    pub fn apply(&self, header: &BatchHeader, batch: Bytes) -> Result<Option<Bytes>, DecodeError> {
        if header.is_emptied() || header.base_offset >= self.end {
            return Ok(None);
        }
        let batch = if header.is_control() {
            let marker = Marker::parse(header, &batch)?;
            let commit = marker.commit && self.keeps_commit(header);
            Marker { commit, ..marker }.batch(header.max_timestamp_ms)
        } else if header.is_transactional() || header.next_offset() <= self.stop {
            batch
        } else if header.base_offset < self.stop {
            records::retain(header, &batch, |record| record.offset < self.stop)?.unwrap_or(batch)
        } else {
            return Ok(None);
        };
        if header.producer_id < 0 {
            return Ok(Some(batch));
        }
        let mut batch = BytesMut::from(batch);
        let id = header.producer_id | RESTORED_PRODUCER_BIT;
        batch::set_producer(&mut batch, id, header.producer_epoch, header.base_sequence);
        Ok(Some(batch.freeze()))
    }
}

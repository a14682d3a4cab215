//! Turns fetched records into appends that reproduce the source's offsets.

use bytes::Bytes;
use headrace_wire::batch::{self, BatchError, BatchHeader, MAGIC};
use headrace_wire::marker::Marker;

use crate::error::{LinkError, Result};

/// Set by Kafka's log cleaner, which then also rewrites the base timestamp (KIP-534).
const DELETE_HORIZON_BIT: i16 = 0x40;
/// The position of the format version, in every format.
const MAGIC_POSITION: usize = 16;

/// A mirror's position in its source partition.
pub(crate) struct Cursor {
    /// The local log end offset, after the appends that were returned.
    pub end: i64,
    /// The last local batch, until the source has shown that it still has it.
    unverified: Option<BatchHeader>,
    /// Batches below this offset were written here first, so their copies can differ in encoding.
    mirrored_from: i64,
    source_start: i64,
    /// The first offset in the last response that may have held a transaction marker.
    pub hole: Option<i64>,
}

impl Cursor {
    pub fn new(end: i64, last_batch: Option<BatchHeader>, mirrored_from: i64) -> Cursor {
        let unverified = last_batch.filter(|header| header.record_count > 0);
        Cursor { end, unverified, mirrored_from, source_start: 0, hole: None }
    }

    pub fn is_verified(&self) -> bool {
        self.unverified.is_none()
    }

    pub fn fetch_offset(&self) -> i64 {
        self.unverified.map_or(self.end.max(self.source_start), |header| header.last_offset())
    }

    /// Skips the records that the source has deleted.
    pub fn skip_to(&mut self, source_start: i64) {
        (self.source_start, self.unverified) = (source_start, None);
    }

    /// Returns the batches to append for a response to [`Self::fetch_offset`].
    pub fn advance(
        &mut self,
        mut records: Bytes,
        high_watermark: i64,
    ) -> Result<Vec<(BatchHeader, Bytes)>> {
        let mut appends = Vec::new();
        self.hole = None;
        while let Some((header, batch)) = next_batch(&mut records)? {
            if let Some(local) = self.unverified.take() {
                self.verify(&local, &header)?;
            }
            if header.next_offset() <= self.end {
                continue;
            }
            // An empty batch without a producer may stand for any batches, including markers.
            let may_be_marker =
                header.record_count == 0 && (header.is_control() || header.producer_id < 0);
            if header.base_offset > self.end || may_be_marker {
                self.hole.get_or_insert(self.end);
            }
            if !is_needed(&header, &batch) {
                self.fill(header.next_offset(), &mut appends);
            } else if header.base_offset < self.end {
                return Err(diverged(header.base_offset));
            } else {
                self.fill(header.base_offset, &mut appends);
                self.end = header.next_offset();
                appends.push((header, batch));
            }
        }
        if high_watermark == self.source_start && self.end < high_watermark {
            self.hole.get_or_insert(self.end);
            self.fill(high_watermark, &mut appends);
        }
        Ok(appends)
    }

    /// Compares the last local batch with the first that the source returns for its offset.
    fn verify(&self, local: &BatchHeader, remote: &BatchHeader) -> Result<()> {
        if remote.base_offset >= self.end || remote.record_count == 0 {
            // Compaction has removed it.
            return Ok(());
        }
        let is_original = |header: &BatchHeader| {
            header.record_count - 1 == header.last_offset_delta
                && header.attributes & DELETE_HORIZON_BIT == 0
                && header.base_offset >= self.mirrored_from
        };
        let same_offsets =
            (local.base_offset, local.last_offset()) == (remote.base_offset, remote.last_offset());
        match same_offsets
            && (local.crc == remote.crc || !is_original(local) || !is_original(remote))
        {
            true => Ok(()),
            false => Err(diverged(local.base_offset)),
        }
    }

    /// Covers the offsets up to `end` with empty batches, as compaction leaves them.
    fn fill(&mut self, end: i64, appends: &mut Vec<(BatchHeader, Bytes)>) {
        while self.end < end {
            let offsets = i32::try_from(end - self.end).unwrap_or(i32::MAX);
            let batch = Bytes::from(batch::emptied(self.end, 0, offsets));
            appends.push((BatchHeader::parse(&batch).expect("a valid batch"), batch));
            self.end += i64::from(offsets);
        }
    }
}

/// Returns false for batches that no consumer sees and that do not end a transaction.
fn is_needed(header: &BatchHeader, batch: &Bytes) -> bool {
    header.record_count > 0 && (!header.is_control() || Marker::parse(header, batch).is_ok())
}

/// Returns `None` at the end of the response, which may cut a batch short.
pub(crate) fn next_batch(records: &mut Bytes) -> Result<Option<(BatchHeader, Bytes)>> {
    if let Some(magic) = records.get(MAGIC_POSITION).filter(|&&magic| magic != MAGIC as u8) {
        return Err(LinkError::Fatal(format!(
            "the source has records in format v{magic}, which predates Kafka 0.11; delete them \
             there or let them expire, and resume the link"
        )));
    }
    let corrupt = |error| LinkError::Unknown(format!("the source sent a corrupt batch: {error}"));
    let header = match BatchHeader::parse(records) {
        Err(BatchError::Truncated { .. }) => return Ok(None),
        parsed => parsed.map_err(corrupt)?,
    };
    header.verify_crc(records).map_err(corrupt)?;
    // Bounds the number of empty batches that one gap needs.
    if header.base_offset >= MAX_OFFSET {
        return Err(corrupt(BatchError::Inconsistent("implausible base offset")));
    }
    Ok(Some((header, records.split_to(header.size_bytes))))
}

/// A partition that gets a million records per second reaches this offset in nine years.
pub(crate) const MAX_OFFSET: i64 = 1 << 48;

pub(crate) fn diverged(offset: i64) -> LinkError {
    LinkError::Fatal(format!(
        "the source truncated its log and no longer has the mirrored records at offset {offset}; \
         to keep them, fail over the topic; to follow the source, use: headrace link resync"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use headrace_wire::records::BatchBuilder;

    fn batch(offset: i64, values: &[&str]) -> Bytes {
        let mut builder = BatchBuilder::new();
        for value in values {
            builder.push(5, None, Some(value.as_bytes()), &[]);
        }
        let mut batch = builder.build().unwrap().to_vec();
        batch::stamp(&mut batch, offset, 3);
        batch.into()
    }

    /// Returns the base offset, next offset and record count of each append.
    fn advance(cursor: &mut Cursor, batches: &[Bytes]) -> Result<Vec<(i64, i64, i32)>> {
        let appends = cursor.advance(batches.concat().into(), 1 << 40)?;
        Ok(appends.iter().map(|(h, _)| (h.base_offset, h.next_offset(), h.record_count)).collect())
    }

    fn after(last: &Bytes, mirrored_from: i64) -> Cursor {
        let header = BatchHeader::parse(last).unwrap();
        Cursor::new(header.next_offset(), Some(header), mirrored_from)
    }

    #[test]
    fn gaps_become_empty_batches_and_a_partial_batch_is_left() {
        let far = 6 + i64::from(i32::MAX) + 10;
        let batches =
            [batch(4, &["a", "b"]), batch(far, &["c"]), batch(far + 1, &["d"]).slice(..65)];
        let appends = advance(&mut Cursor::new(0, None, 0), &batches).unwrap();
        let expected =
            [(0, 4, 0), (4, 6, 2), (6, far - 10, 0), (far - 10, far, 0), (far, far + 1, 1)];
        assert_eq!(appends, expected);
    }

    #[test]
    fn an_empty_source_moves_the_end_to_its_log_start() {
        let mut cursor = Cursor::new(3, None, 0);
        cursor.skip_to(9);
        assert_eq!(cursor.fetch_offset(), 9);
        assert!(cursor.advance(Bytes::new(), 12).unwrap().is_empty(), "a batch may span offset 9");
        assert_eq!(cursor.advance(Bytes::new(), 9).unwrap().len(), 1);
        assert_eq!(cursor.end, 9);
    }

    #[test]
    fn mirroring_continues_only_after_the_same_last_batch() {
        let (last, next) = (batch(4, &["a", "b"]), batch(6, &["c"]));
        let mut cursor = after(&last, 0);
        assert_eq!(cursor.fetch_offset(), 5);
        assert_eq!(advance(&mut cursor, &[]), Ok(vec![]));
        assert!(!cursor.is_verified());
        assert_eq!(advance(&mut cursor, &[last.clone(), next.clone()]), Ok(vec![(6, 7, 1)]));
        assert_eq!(advance(&mut after(&last, 0), &[next]), Ok(vec![(6, 7, 1)]), "compacted");
        for other in [batch(4, &["a", "x"]), batch(5, &["b"]), batch(4, &["a", "b", "c"])] {
            assert_eq!(advance(&mut after(&last, 0), &[other]), Err(diverged(4)));
        }
        let reencoded = [batch(4, &["a", "x"])];
        assert_eq!(advance(&mut after(&last, 6), &reencoded), Ok(vec![]), "copied in reverse");
    }

    #[test]
    fn corrupt_overlapping_and_old_batches_are_never_appended() {
        let changed = |position: usize, value: u8| {
            let mut batch = batch(0, &["a"]).to_vec();
            batch[position] = value;
            advance(&mut Cursor::new(0, None, 0), &[batch.into()])
        };
        assert!(matches!(changed(63, 9), Err(LinkError::Unknown(_))));
        assert!(matches!(changed(0, 9), Err(LinkError::Unknown(_))));
        assert!(matches!(changed(MAGIC_POSITION, 1), Err(LinkError::Fatal(_))));
        let overlapping = advance(&mut Cursor::new(5, None, 0), &[batch(4, &["a", "b"])]);
        assert_eq!(overlapping, Err(diverged(4)));
    }
}

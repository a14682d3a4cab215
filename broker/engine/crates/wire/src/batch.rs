//! Kafka's record batch, format v2 (KIP-98), as the unit of the log and of Raft.
//!
//! Batches are stored as the producer sent them. The leader stamps only `base_offset` and
//! `partition_leader_epoch`, neither of which is covered by the CRC.
//!
//! | Position | Bytes | Field |
//! |---|---|---|
//! | 0 | 8 | base offset |
//! | 8 | 4 | length of the rest of the batch |
//! | 12 | 4 | partition leader epoch (our Raft term) |
//! | 16 | 1 | magic, 2 |
//! | 17 | 4 | CRC-32C of everything from byte 21 |
//! | 21 | 2 | attributes |
//! | 23 | 4 | last offset delta |
//! | 27 | 8 | base timestamp, ms |
//! | 35 | 8 | max timestamp, ms |
//! | 43 | 8 | producer ID |
//! | 51 | 2 | producer epoch |
//! | 53 | 4 | base sequence |
//! | 57 | 4 | number of records |
//!
//! Raft-only entries (a new leader's no-op, membership changes) are control batches with
//! `last_offset_delta == -1`, so they consume no offsets.

use crate::compression::Codec;

pub const HEADER_BYTES: usize = 61;
/// The size of the base offset and length fields, which the length excludes.
pub const PREFIX_BYTES: usize = 12;
/// The only supported batch format. Formats v0 and v1 are rejected (KIP-724).
pub const MAGIC: i8 = 2;

const COMPRESSION_MASK: i16 = 0x07;
const LOG_APPEND_TIME_BIT: i16 = 0x08;
pub(crate) const TRANSACTIONAL_BIT: i16 = 0x10;
pub(crate) const CONTROL_BIT: i16 = 0x20;
/// The first byte that the CRC covers.
const CRC_FROM: usize = 21;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record.
    pub base_offset: i64,
    /// The total size, including the prefix.
    pub size_bytes: usize,
    /// The leader's epoch when it appended the batch.
    pub leader_epoch: i32,
    pub crc: u32,
    /// Compression, timestamp type, transactional and control bits.
    pub attributes: i16,
    /// The last record's offset relative to the base; -1 for a Raft-only batch.
    pub last_offset_delta: i32,
    /// Timestamp of the first record, Unix ms.
    pub base_timestamp_ms: i64,
    /// Largest timestamp, Unix ms.
    pub max_timestamp_ms: i64,
    /// Producer ID, -1 without idempotence.
    pub producer_id: i64,
    /// Producer epoch, -1 without idempotence.
    pub producer_epoch: i16,
    /// Sequence of the first record, -1 without idempotence.
    pub base_sequence: i32,
    pub record_count: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    #[error("batch is truncated: {have} of {need} bytes")]
    Truncated { have: usize, need: usize },
    #[error("batch length {0} is out of bounds")]
    Length(i32),
    #[error("record format v{0} is not supported, only v2")]
    Magic(i8),
    #[error("batch checksum {computed:08x} does not match the stored {stored:08x}")]
    Crc { stored: u32, computed: u32 },
    #[error("batch header is inconsistent: {0}")]
    Inconsistent(&'static str),
}

#[inline]
fn be<const N: usize>(data: &[u8], position: usize) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&data[position..position + N]);
    out
}

impl BatchHeader {
    /// Parses the first batch header in `data`.
    ///
    /// # Errors
    /// [`BatchError`] for an invalid length, magic or field combination. The CRC is not verified.
    // Each layer parses a produced batch for a few fields. Inlining drops the reads of the others.
    #[inline]
    pub fn parse(data: &[u8]) -> Result<Self, BatchError> {
        if data.len() < HEADER_BYTES {
            return Err(BatchError::Truncated { have: data.len(), need: HEADER_BYTES });
        }
        let length = i32::from_be_bytes(be(data, 8));
        let size_bytes = usize::try_from(length).map_err(|_| BatchError::Length(length))?;
        let size_bytes = size_bytes + PREFIX_BYTES;
        if size_bytes < HEADER_BYTES {
            return Err(BatchError::Length(length));
        }
        let magic = data[16] as i8;
        if magic != MAGIC {
            return Err(BatchError::Magic(magic));
        }
        if data.len() < size_bytes {
            return Err(BatchError::Truncated { have: data.len(), need: size_bytes });
        }
        let header = BatchHeader {
            base_offset: i64::from_be_bytes(be(data, 0)),
            size_bytes,
            leader_epoch: i32::from_be_bytes(be(data, 12)),
            crc: u32::from_be_bytes(be(data, 17)),
            attributes: i16::from_be_bytes(be(data, 21)),
            last_offset_delta: i32::from_be_bytes(be(data, 23)),
            base_timestamp_ms: i64::from_be_bytes(be(data, 27)),
            max_timestamp_ms: i64::from_be_bytes(be(data, 35)),
            producer_id: i64::from_be_bytes(be(data, 43)),
            producer_epoch: i16::from_be_bytes(be(data, 51)),
            base_sequence: i32::from_be_bytes(be(data, 53)),
            record_count: i32::from_be_bytes(be(data, 57)),
        };
        header.check()?;
        Ok(header)
    }

    #[inline]
    fn check(&self) -> Result<(), BatchError> {
        if self.record_count < 0 {
            return Err(BatchError::Inconsistent("negative record count"));
        }
        if self.last_offset_delta < -1 || (self.last_offset_delta == -1 && !self.is_control()) {
            return Err(BatchError::Inconsistent("negative last offset delta"));
        }
        let last_offset = self.base_offset.checked_add(i64::from(self.last_offset_delta));
        if last_offset.is_none_or(|offset| offset == i64::MAX) {
            return Err(BatchError::Inconsistent("offset overflow"));
        }
        Ok(())
    }

    /// Checks the CRC of the batch at the start of `data`; `self` must come from the same bytes.
    ///
    /// # Errors
    /// `Truncated` or `Crc`, and `Inconsistent` for an epoch below the one that the CRC covers.
    pub fn verify_crc(&self, data: &[u8]) -> Result<(), BatchError> {
        let batch = data
            .get(..self.size_bytes)
            .ok_or(BatchError::Truncated { have: data.len(), need: self.size_bytes })?;
        let computed = crc_fast::crc32_iscsi(&batch[CRC_FROM..]);
        if computed != self.crc {
            return Err(BatchError::Crc { stored: self.crc, computed });
        }
        // A salvage stamps a higher epoch, but nothing stamps a lower one.
        match self.recorded_epochs().is_some_and(|(own, _)| self.leader_epoch < own) {
            true => Err(BatchError::Inconsistent("unexpected leader epoch")),
            false => Ok(()),
        }
    }

    /// Returns the two epochs of a batch from [`begin_epoch`].
    fn recorded_epochs(&self) -> Option<(i32, i32)> {
        let epochs = !self.base_timestamp_ms;
        (self.is_raft_only() && epochs > 0).then_some(((epochs >> 32) as i32, epochs as i32))
    }

    /// Encodes the header with a length that excludes the records. The CRC no longer matches.
    pub fn without_records(&self) -> Vec<u8> {
        let fields: [&[u8]; 13] = [
            &self.base_offset.to_be_bytes(),
            &((HEADER_BYTES - PREFIX_BYTES) as i32).to_be_bytes(),
            &self.leader_epoch.to_be_bytes(),
            &MAGIC.to_be_bytes(),
            &self.crc.to_be_bytes(),
            &self.attributes.to_be_bytes(),
            &self.last_offset_delta.to_be_bytes(),
            &self.base_timestamp_ms.to_be_bytes(),
            &self.max_timestamp_ms.to_be_bytes(),
            &self.producer_id.to_be_bytes(),
            &self.producer_epoch.to_be_bytes(),
            &self.base_sequence.to_be_bytes(),
            &self.record_count.to_be_bytes(),
        ];
        fields.concat()
    }

    /// Returns the previous batch's leader epoch, if this is a batch from [`begin_epoch`] that has
    /// not been stamped with another epoch since.
    pub fn previous_epoch(&self) -> Option<i32> {
        self.recorded_epochs().filter(|(own, _)| *own == self.leader_epoch).map(|epochs| epochs.1)
    }

    /// Returns the base offset of the next batch.
    pub fn next_offset(&self) -> i64 {
        self.base_offset + i64::from(self.last_offset_delta) + 1
    }

    /// Returns the last record's offset. Meaningless for a Raft-only batch.
    pub fn last_offset(&self) -> i64 {
        self.base_offset + i64::from(self.last_offset_delta)
    }

    /// Returns the compression ID: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.
    pub fn compression(&self) -> i16 {
        self.attributes & COMPRESSION_MASK
    }

    /// Returns whether the broker set the timestamps on append.
    pub fn is_log_append_time(&self) -> bool {
        self.attributes & LOG_APPEND_TIME_BIT != 0
    }

    /// Clears the LogAppendTime flag, so that readers see the records' own timestamps.
    pub fn with_create_time(self) -> BatchHeader {
        BatchHeader { attributes: self.attributes & !LOG_APPEND_TIME_BIT, ..self }
    }

    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL_BIT != 0
    }

    /// Returns whether this is a transaction marker or a Raft-only entry.
    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL_BIT != 0
    }

    /// Returns whether this is a Raft-only entry, which has no offsets and is hidden from clients.
    pub fn is_raft_only(&self) -> bool {
        self.last_offset_delta == -1
    }

    /// Returns whether compaction removed all records. The batch still spans its offsets.
    pub fn is_emptied(&self) -> bool {
        self.record_count == 0 && !self.is_control()
    }

    /// Returns whether the batch stands for lost records, as opposed to compacted ones.
    pub fn is_filler(&self) -> bool {
        self.is_emptied() && self.producer_id < 0 && self.base_sequence == FILLER_SEQUENCE
    }

    /// Returns whether the batch stands for several Raft entries: a [`range`] or [`padding`].
    #[inline]
    pub fn is_range(&self) -> bool {
        self.record_count == 0
            && self.producer_id < 0
            && matches!(self.base_sequence, RANGE_SEQUENCE | PADDING_SEQUENCE)
    }

    pub fn is_padding(&self) -> bool {
        self.is_range() && self.base_sequence == PADDING_SEQUENCE
    }

    /// Returns the number of Raft entries that the batch stands for.
    #[inline]
    pub fn entry_count(&self) -> u64 {
        match self.is_range() {
            true => self.base_timestamp_ms.unsigned_abs().clamp(1, RANGE_ENTRIES_MAX),
            false => 1,
        }
    }

    /// Returns the last record's sequence number, which wraps to 0 after `i32::MAX` as in Kafka.
    pub fn last_sequence(&self) -> i32 {
        advance_sequence(self.base_sequence, self.last_offset_delta)
    }
}

/// Returns `sequence + delta`, wrapping from `i32::MAX` to 0.
pub fn advance_sequence(sequence: i32, delta: i32) -> i32 {
    let sum = i64::from(sequence) + i64::from(delta);
    i32::try_from(sum % (i64::from(i32::MAX) + 1)).expect("a remainder below 2^31")
}

/// Sets a batch's base offset and leader epoch.
///
/// # Panics
/// If `batch` is shorter than a header. Callers must pass a parsed batch.
pub fn stamp(batch: &mut [u8], base_offset: i64, leader_epoch: i32) {
    assert!(batch.len() >= HEADER_BYTES, "stamp requires a complete batch");
    batch[..8].copy_from_slice(&base_offset.to_be_bytes());
    batch[12..16].copy_from_slice(&leader_epoch.to_be_bytes());
}

/// Switches the batch to LogAppendTime (KIP-32) and recomputes the CRC.
///
/// # Panics
/// See [`stamp`].
pub fn stamp_append_time(batch: &mut [u8], now_ms: i64) {
    assert!(batch.len() >= HEADER_BYTES, "stamp_append_time requires a complete batch");
    let attributes = i16::from_be_bytes(be(batch, 21)) | LOG_APPEND_TIME_BIT;
    batch[21..23].copy_from_slice(&attributes.to_be_bytes());
    batch[35..43].copy_from_slice(&now_ms.to_be_bytes());
    seal(batch);
}

/// Switches the batch to CreateTime, sets its maximum timestamp and recomputes the CRC.
///
/// # Panics
/// See [`stamp`].
pub fn set_create_time(batch: &mut [u8], max_timestamp_ms: i64) {
    assert!(batch.len() >= HEADER_BYTES, "set_create_time requires a complete batch");
    let attributes = i16::from_be_bytes(be(batch, 21)) & !LOG_APPEND_TIME_BIT;
    batch[21..23].copy_from_slice(&attributes.to_be_bytes());
    batch[35..43].copy_from_slice(&max_timestamp_ms.to_be_bytes());
    seal(batch);
}

/// Sets the producer ID, epoch and base sequence, and recomputes the CRC.
///
/// # Panics
/// See [`stamp`].
pub fn set_producer(batch: &mut [u8], id: i64, epoch: i16, base_sequence: i32) {
    assert!(batch.len() >= HEADER_BYTES, "set_producer requires a complete batch");
    batch[43..51].copy_from_slice(&id.to_be_bytes());
    batch[51..53].copy_from_slice(&epoch.to_be_bytes());
    batch[53..57].copy_from_slice(&base_sequence.to_be_bytes());
    seal(batch);
}

/// Updates the header after records were removed. The caller must recompute the CRC.
pub(crate) fn set_retained(batch: &mut [u8], record_count: i32, max_timestamp_ms: i64) {
    assert!(batch.len() >= HEADER_BYTES, "set_retained requires a complete batch");
    batch[35..43].copy_from_slice(&max_timestamp_ms.to_be_bytes());
    batch[57..61].copy_from_slice(&record_count.to_be_bytes());
}

/// Updates the length, codec and CRC after the records were rewritten.
///
/// # Panics
/// If `batch` is shorter than a header or larger than 2 GiB.
pub(crate) fn set_compression(batch: &mut [u8], codec: Codec) {
    assert!(batch.len() >= HEADER_BYTES, "set_compression requires a complete batch");
    let length = i32::try_from(batch.len() - PREFIX_BYTES).expect("bounded by the caller");
    let attributes = i16::from_be_bytes(be(batch, 21)) & !COMPRESSION_MASK | codec.id();
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    batch[21..23].copy_from_slice(&attributes.to_be_bytes());
    seal(batch);
}

/// Recomputes the CRC of a modified batch.
///
/// # Panics
/// See [`stamp`].
pub fn seal(batch: &mut [u8]) {
    assert!(batch.len() >= HEADER_BYTES, "seal requires a complete batch");
    let crc = crc_fast::crc32_iscsi(&batch[CRC_FROM..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
}

/// The payload of a Raft no-op entry.
pub const NO_CHANGE: &[u8] = &[0];

/// Marks a [`filler`]. Clients ignore the sequence number of a batch without a producer ID.
const FILLER_SEQUENCE: i32 = -2;
const RANGE_SEQUENCE: i32 = -3;
const PADDING_SEQUENCE: i32 = -4;
/// The most Raft entries in one [`range`], so that sums of them cannot overflow.
pub const RANGE_ENTRIES_MAX: u64 = 1 << 40;

/// Builds a Raft-only batch with `payload` in place of records.
pub fn raft_only(
    base_offset: i64,
    leader_epoch: i32,
    timestamp_ms: i64,
    payload: &[u8],
) -> Vec<u8> {
    without_records(base_offset, leader_epoch, timestamp_ms, (CONTROL_BIT, -1), payload)
}

/// Builds the Raft no-op that begins an epoch. No checksum covers a batch's epoch field, so its
/// base timestamp holds both epochs, complemented to differ from any real time.
pub fn begin_epoch(base_offset: i64, leader_epoch: i32, previous_epoch: i32) -> Vec<u8> {
    let mut batch = raft_only(base_offset, leader_epoch, -1, NO_CHANGE);
    let epochs = i64::from(leader_epoch) << 32 | i64::from(previous_epoch);
    batch[27..35].copy_from_slice(&(!epochs).to_be_bytes());
    seal(&mut batch);
    batch
}

/// Builds an empty batch that spans `offsets` offsets, as compaction would leave it.
///
/// # Panics
/// If `offsets` is less than 1.
pub fn emptied(base_offset: i64, leader_epoch: i32, offsets: i32) -> Vec<u8> {
    assert!(offsets > 0, "an empty batch must span at least one offset");
    without_records(base_offset, leader_epoch, -1, (0, offsets - 1), &[])
}

/// Builds an empty batch in place of records that are permanently lost.
///
/// # Panics
/// If `offsets` is less than 1.
pub fn filler(base_offset: i64, offsets: i32) -> Vec<u8> {
    let mut batch = emptied(base_offset, 0, offsets);
    batch[53..57].copy_from_slice(&FILLER_SEQUENCE.to_be_bytes());
    seal(&mut batch);
    batch
}

/// Builds the batch that replaces consecutive Raft entries of one epoch, which span `offsets`
/// offsets. Without offsets, it is Raft-only.
pub fn range(base_offset: i64, leader_epoch: i32, entries: u64, offsets: i32) -> Vec<u8> {
    let attributes = if offsets == 0 { CONTROL_BIT } else { 0 };
    let mut batch = without_records(base_offset, leader_epoch, -1, (attributes, offsets - 1), &[]);
    batch[27..35].copy_from_slice(&entries.to_be_bytes());
    batch[53..57].copy_from_slice(&RANGE_SEQUENCE.to_be_bytes());
    seal(&mut batch);
    batch
}

/// Builds a Raft-only [`range`] in place of entries that are permanently lost.
pub fn padding(base_offset: i64, entries: u64) -> Vec<u8> {
    let mut batch = range(base_offset, 0, entries, 0);
    batch[53..57].copy_from_slice(&PADDING_SEQUENCE.to_be_bytes());
    seal(&mut batch);
    batch
}

fn without_records(
    base_offset: i64,
    leader_epoch: i32,
    timestamp_ms: i64,
    (attributes, last_offset_delta): (i16, i32),
    payload: &[u8],
) -> Vec<u8> {
    let size = HEADER_BYTES + payload.len();
    let length = i32::try_from(size - PREFIX_BYTES).expect("raft payloads are far below 2 GiB");
    let mut batch = vec![0; size];
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    batch[16] = MAGIC as u8;
    batch[21..23].copy_from_slice(&attributes.to_be_bytes());
    batch[23..27].copy_from_slice(&last_offset_delta.to_be_bytes());
    batch[27..35].copy_from_slice(&timestamp_ms.to_be_bytes());
    batch[35..43].copy_from_slice(&timestamp_ms.to_be_bytes());
    batch[43..51].copy_from_slice(&(-1i64).to_be_bytes());
    batch[51..53].copy_from_slice(&(-1i16).to_be_bytes());
    batch[53..57].copy_from_slice(&(-1i32).to_be_bytes());
    batch[HEADER_BYTES..].copy_from_slice(payload);
    stamp(&mut batch, base_offset, leader_epoch);
    seal(&mut batch);
    batch
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_without_records_keeps_every_other_field() {
        let mut batch = Vec::from_iter(1..=HEADER_BYTES as u8);
        batch[8..12].copy_from_slice(&((HEADER_BYTES - PREFIX_BYTES) as i32).to_be_bytes());
        batch[16] = MAGIC as u8;
        let header = BatchHeader { size_bytes: 999, ..BatchHeader::parse(&batch).unwrap() };
        assert_eq!(header.without_records(), batch);
    }

    #[test]
    fn raft_only_batch_consumes_no_offset() {
        let batch = raft_only(41, 7, 1_000, b"members");
        let header = BatchHeader::parse(&batch).expect("valid");
        header.verify_crc(&batch).expect("valid CRC");
        assert!(header.is_raft_only() && header.is_control());
        assert_eq!((header.next_offset(), header.leader_epoch), (41, 7));
        assert_eq!(&batch[HEADER_BYTES..], b"members");
    }

    #[test]
    fn emptied_batch_spans_its_offsets() {
        let batch = emptied(41, 7, 10);
        let header = BatchHeader::parse(&batch).expect("valid");
        header.verify_crc(&batch).expect("valid CRC");
        assert!(header.is_emptied() && !header.is_raft_only());
        assert_eq!((header.next_offset(), header.leader_epoch), (51, 7));
    }

    #[test]
    fn stamping_leaves_the_crc_valid() {
        let mut batch = raft_only(0, 0, 5, b"");
        stamp(&mut batch, 99, 3);
        let header = BatchHeader::parse(&batch).expect("valid");
        assert_eq!((header.base_offset, header.leader_epoch), (99, 3));
        header.verify_crc(&batch).expect("the CRC does not cover what stamp writes");
    }

    #[test]
    fn append_time_updates_crc() {
        let mut batch = raft_only(0, 0, 5, b"x");
        stamp_append_time(&mut batch, 77);
        let header = BatchHeader::parse(&batch).expect("valid");
        header.verify_crc(&batch).expect("resealed");
        assert!(header.is_log_append_time());
        assert_eq!(header.max_timestamp_ms, 77);
    }

    #[test]
    fn crc_detects_every_flipped_byte() {
        let batch = raft_only(0, 0, 5, b"payload");
        for position in CRC_FROM..batch.len() {
            let mut corrupt = batch.clone();
            corrupt[position] ^= 0x40;
            let verified = BatchHeader::parse(&corrupt).and_then(|h| h.verify_crc(&corrupt));
            assert!(verified.is_err(), "byte {position}");
        }
    }

    #[test]
    fn lengths_are_checked_before_use() {
        for length in [i32::MIN, -1, 0, 48, i32::MAX] {
            let mut corrupt = raft_only(0, 0, 5, b"");
            corrupt[8..12].copy_from_slice(&length.to_be_bytes());
            assert!(BatchHeader::parse(&corrupt).is_err(), "length {length}");
        }
    }

    #[test]
    fn sequences_wrap_to_zero() {
        assert_eq!(advance_sequence(i32::MAX, 1), 0);
        assert_eq!(advance_sequence(i32::MAX - 1, 3), 1);
    }
}

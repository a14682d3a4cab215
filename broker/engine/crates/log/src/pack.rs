//! Compact storage for batches without records, at about one byte each.
//!
//! A batch emptied by compaction must still preserve its index, offsets and producer sequence, and
//! transaction markers must remain. Compacted segments store runs of such batches in a single
//! Raft-only batch, a *pack*, delta-encoded and compressed. [`crate::segment::Walker`] unpacks them
//! transparently.

use std::collections::HashMap;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use headrace_wire::batch::{self, advance_sequence, BatchError, BatchHeader, HEADER_BYTES};
use headrace_wire::compression::{self, Codec};

/// Smaller packs would not save space.
const BATCHES_MIN: usize = 4;
/// Maximum unpacked size, since a pack is unpacked all at once.
const BYTES_MAX: usize = 512 << 10;
/// Larger batches are never packed.
const BATCH_BYTES_MAX: usize = 1024;

/// Accumulates consecutive batches for a pack.
#[derive(Default)]
pub(crate) struct Pack {
    batches: Vec<(Bytes, BatchHeader)>,
    bytes: usize,
}

impl Pack {
    /// Adds the next batch, and moves whatever is complete to `out`.
    pub(crate) fn push(&mut self, batch: Bytes, header: BatchHeader, out: &mut Vec<StoredBatches>) {
        if let Some(batch) = self.try_push(batch, header) {
            out.extend(self.finish());
            // It may begin the next pack.
            out.extend(self.try_push(batch, header).map(|b| StoredBatches::single(b, header)));
        }
    }

    /// Adds a batch, or returns it if it cannot join this pack.
    fn try_push(&mut self, batch: Bytes, header: BatchHeader) -> Option<Bytes> {
        let packable = header.is_emptied() || header.is_control();
        let same_term =
            self.batches.first().is_none_or(|(_, first)| first.leader_epoch == header.leader_epoch);
        let fits = self.bytes + batch.len() <= BYTES_MAX;
        if !packable || !same_term || !fits || batch.len() > BATCH_BYTES_MAX {
            return Some(batch);
        }
        self.bytes += batch.len();
        self.batches.push((batch, header));
        None
    }

    /// Drains the batches, packing them if there are enough.
    pub(crate) fn finish(&mut self) -> Vec<StoredBatches> {
        self.bytes = 0;
        let batches = std::mem::take(&mut self.batches);
        match batches.len() < BATCHES_MIN {
            true => batches
                .into_iter()
                .map(|(batch, header)| StoredBatches::single(batch, header))
                .collect(),
            false => vec![pack(&batches)],
        }
    }
}

/// The on-disk form of one batch or one pack.
pub(crate) struct StoredBatches {
    pub(crate) bytes: Bytes,
    pub(crate) headers: Vec<BatchHeader>,
}

impl StoredBatches {
    pub(crate) fn single(bytes: Bytes, header: BatchHeader) -> StoredBatches {
        StoredBatches { bytes, headers: vec![header] }
    }
}

/// Replaces runs of consecutive batches without records with packs, for another replica.
///
/// # Errors
/// If a batch is invalid.
pub fn pack_batches(batches: impl Iterator<Item = Bytes>) -> Result<Vec<Bytes>, BatchError> {
    let (mut pack, mut out) = (Pack::default(), Vec::new());
    for batch in batches {
        let header = BatchHeader::parse(&batch)?;
        pack.push(batch, header, &mut out);
    }
    Ok(out.into_iter().chain(pack.finish()).map(|stored| stored.bytes).collect())
}

/// Returns the batches in a pack, or `None` unless it is a valid one.
pub fn unpack_batches(pack: &Bytes) -> Option<Vec<Bytes>> {
    let header = BatchHeader::parse(pack).ok().filter(|header| header.verify_crc(pack).is_ok())?;
    Some(unpack(&header, pack).ok()??.into_iter().map(|(batch, _)| batch).collect())
}

/// Delta-encoding state.
#[derive(Default)]
struct Context {
    /// Next expected sequence number, by producer ID.
    sequences: HashMap<i64, i32>,
    /// Timestamp of the last control batch.
    control_ms: i64,
}

impl Context {
    fn record(&mut self, header: &BatchHeader) {
        if header.is_range() {
            return;
        }
        if header.is_control() {
            self.control_ms = header.max_timestamp_ms;
        } else if header.producer_id >= 0 {
            let next = advance_sequence(header.last_sequence(), 1);
            self.sequences.insert(header.producer_id, next);
        }
    }

    fn sequence(&self, header: &BatchHeader) -> i32 {
        let expected = self.sequences.get(&header.producer_id).filter(|_| !header.is_control());
        expected.copied().unwrap_or(0)
    }
}

fn pack(batches: &[(Bytes, BatchHeader)]) -> StoredBatches {
    let (mut plain, mut context) = (Vec::new(), Context::default());
    for (batch, header) in batches {
        let start = plain.len();
        plain.extend_from_slice(batch);
        let out = &mut plain[start..];
        out[..8].fill(0);
        out[12..16].fill(0);
        out[17..21].fill(0);
        let (base_ms, max_ms) = match header.is_control() {
            _ if header.is_range() => (header.base_timestamp_ms, header.max_timestamp_ms),
            true => (
                header.base_timestamp_ms.wrapping_sub(context.control_ms),
                header.max_timestamp_ms.wrapping_sub(context.control_ms),
            ),
            // An empty batch needs no timestamps.
            false => (0, 0),
        };
        out[27..35].copy_from_slice(&base_ms.to_be_bytes());
        out[35..43].copy_from_slice(&max_ms.to_be_bytes());
        let sequence = header.base_sequence.wrapping_sub(context.sequence(header));
        out[53..57].copy_from_slice(&sequence.to_be_bytes());
        context.record(header);
    }
    let mut payload = BytesMut::new();
    payload.put_u32(u32::try_from(plain.len()).expect("bounded by BYTES_MAX"));
    let packed = compression::compress(Codec::Zstd.into(), &mut &plain[..], payload.to_vec());
    let payload = packed.expect("in-memory compression cannot fail");
    let first = &batches[0].1;
    let mut bytes = batch::raft_only(first.base_offset, first.leader_epoch, -1, &payload);
    let count = i32::try_from(batches.len()).expect("bounded by BYTES_MAX");
    bytes[57..61].copy_from_slice(&count.to_be_bytes());
    batch::seal(&mut bytes);
    StoredBatches {
        bytes: bytes.into(),
        headers: batches.iter().map(|(_, header)| *header).collect(),
    }
}

/// Returns the batches in a pack, or `None` if `batch` is not a pack. The caller has verified its
/// CRC.
pub(crate) fn unpack(
    header: &BatchHeader,
    batch: &Bytes,
) -> Result<Option<Vec<(Bytes, BatchHeader)>>, BatchError> {
    let mut payload = &batch[HEADER_BYTES..];
    if !header.is_raft_only() || header.record_count == 0 || payload.len() < 4 {
        return Ok(None);
    }
    let len = (payload.get_u32() as usize).min(BYTES_MAX);
    let plain = compression::decompress(Codec::Zstd, payload, len)
        .map_err(|_| BatchError::Inconsistent("cannot decompress a pack"))?;
    let mut remaining = BytesMut::from(&plain[..]);
    let (mut out, mut context) = (Vec::new(), Context::default());
    let mut offset = header.base_offset;
    while !remaining.is_empty() {
        let inner_header = BatchHeader::parse(&remaining)?;
        let mut inner = remaining.split_to(inner_header.size_bytes);
        if inner_header.is_range() {
            // Its base timestamp is the number of its entries.
        } else if inner_header.is_control() {
            let base_ms = inner_header.base_timestamp_ms.wrapping_add(context.control_ms);
            let max_ms = inner_header.max_timestamp_ms.wrapping_add(context.control_ms);
            inner[27..35].copy_from_slice(&base_ms.to_be_bytes());
            inner[35..43].copy_from_slice(&max_ms.to_be_bytes());
        } else {
            inner[27..43].fill(0xff);
        }
        let sequence = inner_header.base_sequence.wrapping_add(context.sequence(&inner_header));
        inner[53..57].copy_from_slice(&sequence.to_be_bytes());
        batch::stamp(&mut inner, offset, header.leader_epoch);
        batch::seal(&mut inner);
        let inner_header = BatchHeader::parse(&inner)?;
        context.record(&inner_header);
        offset = inner_header.next_offset();
        out.push((inner.freeze(), inner_header));
    }
    Ok(Some(out))
}

#[cfg(test)]
mod tests {
    use super::*;
    use headrace_wire::records::{retain, BatchBuilder};

    /// Builds a batch whose records were all removed by compaction.
    fn emptied(offset: i64, producer: i64, sequence: i32, records: i32) -> Bytes {
        let mut builder = BatchBuilder::new().producer(producer, 2, sequence);
        for n in 0..records {
            builder.push(1_000 + offset + i64::from(n), None, None, &[]);
        }
        let mut batch = builder.build().unwrap().to_vec();
        batch::stamp(&mut batch, offset, 7);
        let header = BatchHeader::parse(&batch).unwrap();
        retain(&header, &batch.into(), |_| false).unwrap().unwrap()
    }

    fn headers(batches: &[Bytes]) -> Vec<BatchHeader> {
        batches.iter().map(|batch| BatchHeader::parse(batch).unwrap()).collect()
    }

    #[test]
    fn packed_batches_round_trip() {
        let mut batches = Vec::new();
        let (mut offset, mut sequences) = (40, [0, i32::MAX - 2]);
        for n in 0..3_000 {
            let (producer, records) = (n % 2, 1 + n as i32 % 3);
            batches.push(emptied(offset, producer as i64, sequences[producer], records));
            sequences[producer] = advance_sequence(sequences[producer], records);
            offset += i64::from(records);
            if n % 10 == 0 {
                batches
                    .push(batch::raft_only(offset, 7, 1_000 + n as i64, &[1, 0, n as u8]).into());
            }
        }
        let mut pack = Pack::default();
        for (batch, header) in batches.iter().zip(headers(&batches)) {
            assert!(pack.try_push(batch.clone(), header).is_none());
        }
        let [stored] = &pack.finish()[..] else { panic!("expected one pack") };
        assert_eq!(stored.headers, headers(&batches));
        assert!(stored.bytes.len() < 2 * batches.len(), "{} bytes", stored.bytes.len());
        let header = BatchHeader::parse(&stored.bytes).unwrap();
        let unpacked = unpack(&header, &stored.bytes).unwrap().unwrap();
        for (n, (before, (after, header))) in batches.iter().zip(&unpacked).enumerate() {
            header.verify_crc(after).unwrap();
            let mut before = before.to_vec();
            if !header.is_control() {
                before[27..43].fill(0xff);
                batch::seal(&mut before);
            }
            assert_eq!(before, after[..], "batch {n}");
        }
        assert_eq!(unpacked.len(), batches.len());
    }

    #[test]
    fn data_batches_and_short_runs_are_not_packed() {
        let mut builder = BatchBuilder::new();
        builder.push(5, Some(b"k"), Some(b"v"), &[]);
        let full = builder.build().unwrap();
        let mut pack = Pack::default();
        assert!(pack.try_push(full.clone(), headers(&[full])[0]).is_some());
        let few = [emptied(0, 1, 0, 1), emptied(1, 1, 1, 1)];
        for (batch, header) in few.iter().zip(headers(&few)) {
            assert!(pack.try_push(batch.clone(), header).is_none());
        }
        let stored = pack.finish();
        assert_eq!(
            stored.iter().map(|inner| &inner.bytes).collect::<Vec<_>>(),
            few.iter().collect::<Vec<_>>()
        );
        let header = stored[0].headers[0];
        assert!(unpack(&header, &few[0]).unwrap().is_none());
        assert!(pack.finish().is_empty());
    }
}

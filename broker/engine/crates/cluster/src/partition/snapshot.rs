//! Serializes producer state and aborted transactions for snapshots and the states file.

use std::collections::{BTreeMap, VecDeque};

use bytes::{BufMut, Bytes, BytesMut};
use headrace_tier::{Change, TierState};

use super::aborted::AbortedTxn;
use super::producers::{BatchMetadata, Producer, Producers, RETAINED_BATCHES};

/// Version 2 added transactions, and version 3 `deleted_before`. Only a partition with uploads has
/// version 4, and only one with a tombstone horizon version 5, so that earlier releases can read
/// all others.
const WITH_HORIZON: u8 = 5;
const WITH_UPLOADS: u8 = 4;
const WITHOUT_TRANSACTIONS: u8 = 1;
const WITH_DELETIONS: u8 = 3;
const ENTRY_BYTES: usize = 8 + 2 + 8 + 4 + 8 + 1;
const BATCH_BYTES: usize = 4 + 4 + 8 + 8;
const ABORTED_BYTES: usize = 4 * 8;
const NO_TRANSACTION: i64 = -1;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PartitionSnapshot {
    pub producers: Producers,
    pub aborted: Vec<AbortedTxn>,
    /// Records below this offset are deleted.
    pub deleted_before: i64,
    /// Tombstones below this offset may be gone.
    pub horizon: i64,
    pub tier: TierState,
}

impl PartitionSnapshot {
    /// Returns the offset below which no replica needs its own copy of the records.
    pub fn unneeded_before(&self) -> i64 {
        self.deleted_before.max(self.tier.evicted_before)
    }

    /// Returns the lowest log end offset that this state is consistent with.
    pub fn end_offset(&self) -> i64 {
        let written = self.producers.as_map().values().flat_map(|producer| {
            producer.batches.back().map(|batch| batch.last_offset).max(producer.txn_start)
        });
        let offsets = written.chain(self.aborted.last().map(|txn| txn.last_offset));
        offsets.map(|offset| offset + 1).fold(self.deleted_before.max(self.tier.end()), i64::max)
    }
}

pub(crate) fn encode(
    producers: &Producers,
    aborted: &[AbortedTxn],
    deleted_before: i64,
    horizon: i64,
    tier: &TierState,
) -> Bytes {
    let by_id = producers.as_map();
    let capacity = 17 + by_id.len() * (ENTRY_BYTES + BATCH_BYTES) + aborted.len() * ABORTED_BYTES;
    let mut out = BytesMut::with_capacity(capacity);
    out.put_u8(match tier.uploaded {
        _ if horizon > 0 => WITH_HORIZON,
        Some(_) => WITH_UPLOADS,
        None => WITH_DELETIONS,
    });
    out.put_u32(u32::try_from(by_id.len()).expect("producers fit into memory"));
    for (&id, producer) in by_id {
        out.put_i64(id);
        out.put_i16(producer.epoch);
        out.put_i64(producer.last_ms);
        out.put_i32(producer.coordinator_epoch);
        out.put_i64(producer.txn_start.unwrap_or(NO_TRANSACTION));
        out.put_u8(producer.batches.len() as u8);
        for batch in &producer.batches {
            out.put_i32(batch.first_sequence);
            out.put_i32(batch.last_sequence);
            out.put_i64(batch.base_offset);
            out.put_i64(batch.last_offset);
        }
    }
    out.put_u32(u32::try_from(aborted.len()).expect("transactions fit into memory"));
    for txn in aborted {
        out.put_i64(txn.producer_id);
        out.put_i64(txn.first_offset);
        out.put_i64(txn.last_offset);
        out.put_i64(txn.last_stable);
    }
    out.put_i64(deleted_before);
    if horizon > 0 {
        out.put_i64(horizon);
    }
    if let Some(uploaded) = &tier.uploaded {
        out.put_i64(tier.evicted_before);
        out.put(Change::Uploaded(uploaded.clone()).encode());
    }
    out.freeze()
}

/// Decodes the current or an earlier format. Returns `None` for invalid data.
pub(crate) fn decode(data: &[u8]) -> Option<PartitionSnapshot> {
    if data.is_empty() {
        return Some(PartitionSnapshot::default());
    }
    let mut input = Input(data);
    let [format] = input.take()?;
    if !(WITHOUT_TRANSACTIONS..=WITH_HORIZON).contains(&format) {
        return None;
    }
    let count = u32::from_be_bytes(input.take()?);
    let mut by_id = BTreeMap::new();
    for _ in 0..count {
        let id = input.i64()?;
        by_id.insert(id, input.producer(format)?);
    }
    let mut aborted = Vec::new();
    if format > WITHOUT_TRANSACTIONS {
        for _ in 0..u32::from_be_bytes(input.take()?) {
            aborted.push(AbortedTxn {
                producer_id: input.i64()?,
                first_offset: input.i64()?,
                last_offset: input.i64()?,
                last_stable: input.i64()?,
            });
        }
    }
    let deleted_before = if format >= WITH_DELETIONS { input.i64()? } else { 0 };
    let horizon = if format >= WITH_HORIZON { input.i64()? } else { 0 };
    let mut tier = TierState::default();
    if format == WITH_UPLOADS || (format == WITH_HORIZON && !input.0.is_empty()) {
        let evicted_before = input.i64()?;
        let Change::Uploaded(uploaded) = Change::decode(std::mem::take(&mut input.0))? else {
            return None;
        };
        tier = TierState { uploaded: Some(uploaded), evicted_before };
    }
    let producers = Producers::from_map(by_id);
    let snapshot = PartitionSnapshot { producers, aborted, deleted_before, horizon, tier };
    input.0.is_empty().then_some(snapshot)
}

struct Input<'a>(&'a [u8]);

impl Input<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (head, rest) = self.0.split_at_checked(N)?;
        self.0 = rest;
        head.try_into().ok()
    }

    fn i64(&mut self) -> Option<i64> {
        self.take().map(i64::from_be_bytes)
    }

    fn i32(&mut self) -> Option<i32> {
        self.take().map(i32::from_be_bytes)
    }

    fn producer(&mut self, format: u8) -> Option<Producer> {
        let epoch = i16::from_be_bytes(self.take()?);
        let last_ms = self.i64()?;
        let (coordinator_epoch, txn_start) = match format {
            WITHOUT_TRANSACTIONS => (-1, NO_TRANSACTION),
            _ => (self.i32()?, self.i64()?),
        };
        let [count] = self.take()?;
        if usize::from(count) > RETAINED_BATCHES {
            return None;
        }
        let mut batches = VecDeque::with_capacity(RETAINED_BATCHES);
        for _ in 0..count {
            batches.push_back(BatchMetadata {
                first_sequence: self.i32()?,
                last_sequence: self.i32()?,
                base_offset: self.i64()?,
                last_offset: self.i64()?,
            });
        }
        let txn_start = Some(txn_start).filter(|&offset| offset != NO_TRANSACTION);
        Some(Producer { epoch, last_ms, batches, coordinator_epoch, txn_start })
    }
}

#[cfg(test)]
mod tests {
    use headrace_wire::batch::BatchHeader;
    use headrace_wire::records::BatchBuilder;

    use super::*;

    fn sample() -> (Producers, Vec<AbortedTxn>) {
        let mut producers = Producers::default();
        for n in 0..9 {
            let mut builder = BatchBuilder::new().producer(i64::from(n % 4), 1, n);
            if n % 2 == 0 {
                builder = builder.transactional();
            }
            builder.push(0, None, Some(b"v"), &[]);
            let batch = builder.build().expect("a record");
            let header = BatchHeader::parse(&batch).expect("valid");
            let header = BatchHeader { base_offset: i64::from(n), ..header };
            producers.apply(&header, &batch, 5).expect("no control batch");
        }
        let aborted =
            AbortedTxn { producer_id: 1, first_offset: 2, last_offset: 3, last_stable: 4 };
        (producers, vec![aborted; 3])
    }

    #[test]
    fn snapshot_round_trips_and_truncation_is_detected() {
        let (producers, aborted) = sample();
        assert_eq!(producers.first_unstable(), Some(0));
        for (horizon, format) in [(0, WITH_DELETIONS), (9, WITH_HORIZON)] {
            let (producers, aborted, tier) =
                (producers.clone(), aborted.clone(), TierState::default());
            let bytes = encode(&producers, &aborted, 3, horizon, &tier);
            assert_eq!(bytes[0], format);
            let snapshot =
                PartitionSnapshot { producers, aborted, deleted_before: 3, horizon, tier };
            assert_eq!(decode(&bytes), Some(snapshot));
            for len in 1..bytes.len() {
                assert_eq!(decode(&bytes[..len]), None);
            }
        }
        assert_eq!(decode(&[6, 0, 0, 0, 0]), None);
    }

    #[test]
    fn the_format_without_transactions_is_still_read() {
        let mut old = BytesMut::new();
        old.put_u8(1);
        old.put_u32(1);
        old.put_i64(77);
        old.put_i16(3);
        old.put_i64(1_000);
        old.put_u8(1);
        old.put_i32(0);
        old.put_i32(4);
        old.put_i64(20);
        old.put_i64(24);
        let PartitionSnapshot { producers, aborted, deleted_before, .. } =
            decode(&old).expect("format 1");
        assert_eq!(deleted_before, 0);
        let infos = producers.list();
        assert_eq!((infos[0].producer_id, infos[0].epoch, infos[0].last_sequence), (77, 3, 4));
        assert_eq!((infos[0].coordinator_epoch, infos[0].txn_start_offset), (-1, None));
        assert!(aborted.is_empty() && producers.first_unstable().is_none());
    }
}

//! Digests of batches and of partition state. They must not change between releases.

use headrace_wire::batch::{BatchHeader, HEADER_BYTES};
use sha2::{Digest, Sha256};

use super::messages::{RangeDigest, StateDigest};
use crate::image::NodeId;
use crate::partition::producers::Producers;
use crate::partition::snapshot::PartitionSnapshot;

/// Producers per [`StateDigest`].
const PRODUCERS_PER_PAGE: usize = 10_000;

/// Hashes a sequence of nullable fields.
pub fn hash<'a>(fields: impl IntoIterator<Item = Option<&'a [u8]>>) -> u128 {
    let mut hasher = Sha256::new();
    for field in fields {
        hasher.update(field.map_or(u32::MAX, |bytes| bytes.len() as u32).to_be_bytes());
        hasher.update(field.unwrap_or_default());
    }
    u128::from_be_bytes(hasher.finalize()[..16].try_into().expect("16 of 32 bytes"))
}

fn hash_numbers<const N: usize>(numbers: [i64; N]) -> u64 {
    hash([Some(numbers.map(i64::to_be_bytes).as_flattened())]) as u64
}

impl RangeDigest {
    pub(crate) fn new(start: i64, end: i64) -> RangeDigest {
        RangeDigest { start, end, hash: 0, is_compacted: false }
    }

    /// Adds a batch. Its header suffices, because it has the CRC that every disk read checks.
    pub(crate) fn add_batch(&mut self, header: &BatchHeader, batch: &[u8], is_compacting: bool) {
        self.start = self.start.min(header.base_offset);
        // A topic may have been compacted under an earlier policy. Compaction keeps a batch's base
        // timestamp, whereas the filler for a lost batch has none.
        let is_filler = header.is_emptied() && header.base_timestamp_ms == -1;
        let lacks_records = header.record_count <= header.last_offset_delta;
        self.is_compacted |= lacks_records && (is_compacting || !is_filler);
        // Reads skip most empty batches.
        if !header.is_emptied() {
            self.hash = self.hash.wrapping_add(hash([Some(&batch[..HEADER_BYTES])]) as u64);
        }
    }
}

/// Digests the state that does not depend on a replica's clock or on its own log start offset.
pub fn state_digest(
    state: &PartitionSnapshot,
    voters: Vec<NodeId>,
    log_start: i64,
    from_producer: i64,
) -> StateDigest {
    let open = state.producers.list().into_iter().filter_map(|producer| {
        Some(hash_numbers([producer.producer_id, producer.txn_start_offset?]))
    });
    let aborted = state.aborted.iter().filter(|txn| txn.last_offset >= log_start);
    let aborted =
        aborted.map(|txn| hash_numbers([txn.producer_id, txn.first_offset, txn.last_offset]));
    let transactions = open.chain(aborted).fold(0, u64::wrapping_add);
    let mut remaining = producer_digests(&state.producers, from_producer);
    let producers = remaining.by_ref().take(PRODUCERS_PER_PAGE).collect();
    let next_producer = remaining.next().map(|(id, _)| id);
    StateDigest { voters, transactions, producers, next_producer }
}

/// Covers only the last batch, because a producer that expired and returned has no earlier ones.
fn producer_digests(producers: &Producers, from: i64) -> impl Iterator<Item = (i64, u64)> + '_ {
    producers.last_batches(from).map(|(id, epoch, batch)| {
        (id, hash_numbers([epoch.into(), batch.last_sequence.into(), batch.last_offset]))
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use headrace_wire::batch;
    use headrace_wire::records::{retain, BatchBuilder};

    use super::*;
    use crate::partition::AbortedTxn;

    fn digest(batch: &[u8], is_compacting: bool) -> RangeDigest {
        let mut digest = RangeDigest::new(0, 2);
        digest.add_batch(&BatchHeader::parse(batch).unwrap(), batch, is_compacting);
        digest
    }

    fn two_records(mut builder: BatchBuilder) -> (BatchHeader, Bytes) {
        builder.push(5, Some(b"a"), Some(b"1"), &[]).push(5, Some(b"b"), Some(b"2"), &[]);
        let batch = builder.build().unwrap();
        (BatchHeader::parse(&batch).unwrap(), batch)
    }

    #[test]
    fn the_hash_is_the_same_in_every_release() {
        assert_eq!(hash([]), 0xe3b0_c442_98fc_1c14_9afb_f4c8_996f_b924);
        assert_ne!(hash([None]), hash([Some(&b""[..])]));
    }

    #[test]
    fn compaction_is_recognized_under_any_policy_and_a_filler_is_not() {
        let (header, whole) = two_records(BatchBuilder::new());
        assert!(!digest(&whole, true).is_compacted);
        for kept in [0, 1] {
            let compacted = retain(&header, &whole, |record| record.offset < kept).unwrap();
            assert!(digest(&compacted.unwrap(), false).is_compacted);
        }
        let filler = batch::emptied(0, 0, 2);
        assert_eq!(digest(&filler, false), RangeDigest::new(0, 2));
        assert!(digest(&filler, true).is_compacted);
    }

    #[test]
    fn state_digest_ignores_clocks_and_deleted_transactions() {
        let (header, batch) = two_records(BatchBuilder::new().producer(7, 0, 0).transactional());
        let state = |now_ms, aborted: &[AbortedTxn]| {
            let mut state = PartitionSnapshot { aborted: aborted.into(), ..Default::default() };
            state.producers.apply(&header, &batch, now_ms).unwrap();
            state
        };
        let digest = |state, log_start| state_digest(&state, vec![], log_start, 0);
        let txn = AbortedTxn { producer_id: 1, first_offset: 2, last_offset: 3, last_stable: 4 };
        assert_eq!(digest(state(1, &[txn]), 4), digest(state(2, &[]), 4));
        assert_ne!(digest(state(1, &[txn]), 3), digest(state(1, &[]), 3));
        let without_open = digest(PartitionSnapshot::default(), 0);
        assert_ne!(digest(state(1, &[]), 0).transactions, without_open.transactions);
    }
}

//! Per-partition state of idempotent and transactional producers (KIP-98).
//!
//! Each producer has an epoch, its last five batches and the start of its open transaction. A batch
//! that matches one of the five is a duplicate and gets the original response. Any other batch must
//! continue the sequence, which wraps from `i32::MAX` to 0. As in Apache Kafka, an unknown or
//! expired producer may start at any sequence.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use headrace_wire::batch::BatchHeader;
use headrace_wire::marker::Marker;
use headrace_wire::DecodeError;

use super::aborted::AbortedTxn;
use super::types::ProducerChecks;

/// Batches retained per producer, matching the client's in-flight limit.
pub(super) const RETAINED_BATCHES: usize = 5;
/// No coordinator has ended a transaction here yet.
const NO_COORDINATOR: i32 = -1;
/// The time of a producer's activity until the clock is confirmed. A wrong time would spread
/// through saved states and snapshots, and expire the producer early.
pub(crate) const UNDATED: i64 = i64::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchMetadata {
    pub first_sequence: i32,
    pub last_sequence: i32,
    pub base_offset: i64,
    pub last_offset: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Producer {
    pub epoch: i16,
    pub last_ms: i64,
    pub batches: VecDeque<BatchMetadata>,
    /// The coordinator epoch of the last marker.
    pub coordinator_epoch: i32,
    /// The first offset of the open transaction.
    pub txn_start: Option<i64>,
}

/// A producer, for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerInfo {
    pub producer_id: i64,
    pub epoch: i16,
    /// The last sequence number, -1 if none is known.
    pub last_sequence: i32,
    /// When this replica processed the producer's last batch, Unix ms.
    pub last_timestamp_ms: i64,
    /// The epoch of the coordinator that ended its last transaction here, -1 if none did.
    pub coordinator_epoch: i32,
    /// The first offset of its open transaction.
    pub txn_start_offset: Option<i64>,
}

/// The result of checking a batch against the producer state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    New,
    Duplicate(BatchMetadata),
    OutOfOrder,
    StaleEpoch,
    /// A record or marker outside of the producer's open transaction.
    NotInTransaction,
    /// The marker's transaction has already ended.
    AlreadyEnded,
    /// The marker has a stale coordinator epoch.
    CoordinatorFenced,
}

/// A transaction ended by a marker. It was aborted unless `commit` is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CompletedTxn {
    pub commit: bool,
    pub transaction: AbortedTxn,
}

/// A partition's producers as of one entry of its log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Producers {
    by_id: BTreeMap<i64, Producer>,
    /// Producer IDs of open transactions, by first offset.
    open: BTreeMap<i64, i64>,
}

fn follows(last: i32, next: i32) -> bool {
    next == headrace_wire::batch::advance_sequence(last, 1)
}

impl Producers {
    pub(super) fn from_map(by_id: BTreeMap<i64, Producer>) -> Producers {
        let open = by_id.iter().filter_map(|(&id, p)| Some((p.txn_start?, id))).collect();
        Producers { by_id, open }
    }

    pub(super) fn as_map(&self) -> &BTreeMap<i64, Producer> {
        &self.by_id
    }

    /// Classifies a batch. With `transactions_v2`, every transaction starts at sequence 0
    /// (KIP-890).
    pub fn check(&self, header: &BatchHeader, transactions_v2: bool) -> Verdict {
        let (first, last) = (header.base_sequence, header.last_sequence());
        let Some(producer) = self.by_id.get(&header.producer_id) else {
            return if transactions_v2 && first > 0 { Verdict::OutOfOrder } else { Verdict::New };
        };
        if header.producer_epoch < producer.epoch {
            return Verdict::StaleEpoch;
        }
        if first < 0 {
            // Coordinators write without sequence numbers and keep their own order.
            return Verdict::New;
        }
        if header.producer_epoch > producer.epoch {
            return if first == 0 { Verdict::New } else { Verdict::OutOfOrder };
        }
        let same = |b: &&BatchMetadata| b.first_sequence == first && b.last_sequence == last;
        if let Some(batch) = producer.batches.iter().find(same) {
            return Verdict::Duplicate(*batch);
        }
        if producer.txn_start.is_some() && !header.is_transactional() {
            return Verdict::NotInTransaction;
        }
        let expected = match producer.batches.back() {
            Some(batch) => follows(batch.last_sequence, first),
            // A marker bumped the epoch, and no batch has been written in it yet.
            None => first == 0,
        };
        if expected {
            Verdict::New
        } else {
            Verdict::OutOfOrder
        }
    }

    /// Classifies a marker. A delayed marker must never end the producer's next transaction. Its
    /// transaction is identified by epoch in protocol version 2 (KIP-890) and by offset in version
    /// 1.
    pub fn check_marker(&self, marker: &Marker, checks: ProducerChecks) -> Verdict {
        let Some(producer) = self.by_id.get(&marker.producer_id) else { return Verdict::New };
        if marker.producer_epoch < producer.epoch {
            return Verdict::StaleEpoch;
        }
        if marker.coordinator_epoch < producer.coordinator_epoch {
            return Verdict::CoordinatorFenced;
        }
        match (marker.producer_epoch == producer.epoch, producer.txn_start) {
            (true, None) if checks.transaction_v2 => Verdict::AlreadyEnded,
            (true, Some(_)) if checks.transaction_v2 => Verdict::StaleEpoch,
            (true, Some(first)) if checks.began_before.is_some_and(|bound| first >= bound) => {
                Verdict::NotInTransaction
            }
            // Written even if no transaction is open: that fences earlier coordinators and pending
            // verifications, and a deposed leader that lacks the records cannot acknowledge it.
            _ => Verdict::New,
        }
    }

    /// Applies an appended batch whose header has its final base offset. Producer expiry uses
    /// `now_ms`, because clients control the batch's timestamps.
    ///
    /// # Errors
    /// If a control batch is not a valid marker.
    pub fn apply(
        &mut self,
        header: &BatchHeader,
        batch: &Bytes,
        now_ms: i64,
    ) -> Result<Option<CompletedTxn>, DecodeError> {
        if header.producer_id < 0 || header.is_raft_only() {
            return Ok(None);
        }
        if header.is_control() {
            let marker = Marker::parse(header, batch)?;
            return Ok(self.end(&marker, header.base_offset, now_ms));
        }
        self.record(header, now_ms);
        Ok(None)
    }

    fn record(&mut self, header: &BatchHeader, now_ms: i64) {
        let producer = self.producer(header.producer_id, header.producer_epoch, now_ms);
        if header.is_transactional() && producer.txn_start.is_none() {
            producer.txn_start = Some(header.base_offset);
            self.open.insert(header.base_offset, header.producer_id);
        }
        if header.base_sequence < 0 {
            return;
        }
        let producer = self.producer(header.producer_id, header.producer_epoch, now_ms);
        if producer.batches.len() == RETAINED_BATCHES {
            producer.batches.pop_front();
        }
        producer.batches.push_back(BatchMetadata {
            first_sequence: header.base_sequence,
            last_sequence: header.last_sequence(),
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
        });
    }

    /// Returns the producer's entry, creating it or updating its epoch as needed.
    fn producer(&mut self, id: i64, epoch: i16, now_ms: i64) -> &mut Producer {
        let producer = self.by_id.entry(id).or_insert_with(|| Producer {
            epoch,
            last_ms: now_ms,
            batches: VecDeque::with_capacity(RETAINED_BATCHES),
            coordinator_epoch: NO_COORDINATOR,
            txn_start: None,
        });
        if producer.epoch != epoch {
            producer.epoch = epoch;
            producer.batches.clear();
        }
        producer.last_ms = now_ms;
        producer
    }

    /// Applies the marker at `offset` and returns the transaction that it ends.
    fn end(&mut self, marker: &Marker, offset: i64, now_ms: i64) -> Option<CompletedTxn> {
        let producer = self.producer(marker.producer_id, marker.producer_epoch, now_ms);
        producer.coordinator_epoch = marker.coordinator_epoch;
        let first_offset = producer.txn_start.take()?;
        self.open.remove(&first_offset);
        let transaction = AbortedTxn {
            producer_id: marker.producer_id,
            first_offset,
            last_offset: offset,
            last_stable: self.first_unstable().unwrap_or(offset + 1),
        };
        Some(CompletedTxn { commit: marker.commit, transaction })
    }

    /// Rebuilds the markers of `aborted`, by offset. They carry each producer's current epochs.
    pub fn abort_markers(&self, aborted: &[AbortedTxn]) -> BTreeMap<i64, Marker> {
        let marker = |&AbortedTxn { producer_id, last_offset, .. }: &AbortedTxn| {
            let epochs = self.by_id.get(&producer_id).map(|p| (p.epoch, p.coordinator_epoch));
            let (producer_epoch, coordinator_epoch) = epochs.unwrap_or_default();
            (
                last_offset,
                Marker {
                    producer_id,
                    producer_epoch,
                    commit: false,
                    coordinator_epoch,
                    decided_ms: None,
                },
            )
        };
        aborted.iter().map(marker).collect()
    }

    /// Returns the first offset of the oldest open transaction.
    pub fn first_unstable(&self) -> Option<i64> {
        self.open.first_key_value().map(|(&offset, _)| offset)
    }

    /// Returns whether the producer has a transaction open here, in this epoch.
    pub fn in_transaction(&self, id: i64, epoch: i16) -> bool {
        self.by_id.get(&id).is_some_and(|p| p.txn_start.is_some() && p.epoch == epoch)
    }

    /// Removes producers inactive since before `before_ms` that have no open transaction.
    /// [`UNDATED`] ones count as active at `activity_ms`.
    pub fn expire(&mut self, before_ms: i64, activity_ms: i64) {
        self.by_id.retain(|_, producer| {
            if producer.last_ms == UNDATED {
                producer.last_ms = activity_ms;
            }
            producer.last_ms >= before_ms || producer.txn_start.is_some()
        });
    }

    pub fn count(&self) -> usize {
        self.by_id.len()
    }

    /// Forgets the least recently active producers beyond `limit`, except for open transactions.
    pub fn truncate(&mut self, limit: usize) {
        let Some(excess @ 1..) = self.by_id.len().checked_sub(limit) else { return };
        let closed = self.by_id.iter().filter(|(_, producer)| producer.txn_start.is_none());
        let mut by_age: Vec<_> = closed
            .map(|(&id, p)| (p.last_ms, p.batches.back().map(|b| b.last_offset), id))
            .collect();
        if excess < by_age.len() {
            by_age.select_nth_unstable(excess);
        }
        by_age.iter().take(excess).for_each(|(.., id)| drop(self.by_id.remove(id)));
    }

    /// Counts every producer as active at `now_ms`.
    pub fn renew(&mut self, now_ms: i64) {
        self.by_id.values_mut().for_each(|producer| producer.last_ms = now_ms);
    }

    /// Returns the ID, epoch and last batch of the producers from ID `from` on that have a batch.
    pub fn last_batches(&self, from: i64) -> impl Iterator<Item = (i64, i16, &BatchMetadata)> {
        self.by_id.range(from..).filter_map(|(&id, p)| Some((id, p.epoch, p.batches.back()?)))
    }

    pub fn list(&self) -> Vec<ProducerInfo> {
        let info = |(&producer_id, producer): (&i64, &Producer)| ProducerInfo {
            producer_id,
            epoch: producer.epoch,
            last_sequence: producer.batches.back().map_or(-1, |b| b.last_sequence),
            last_timestamp_ms: producer.last_ms,
            coordinator_epoch: producer.coordinator_epoch,
            txn_start_offset: producer.txn_start,
        };
        self.by_id.iter().map(info).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(id: i64, epoch: i16, sequence: i32, records: i32, offset: i64) -> BatchHeader {
        BatchHeader {
            base_offset: offset,
            size_bytes: 100,
            leader_epoch: 1,
            crc: 0,
            attributes: 0,
            last_offset_delta: records - 1,
            base_timestamp_ms: offset,
            max_timestamp_ms: offset,
            producer_id: id,
            producer_epoch: epoch,
            base_sequence: sequence,
            record_count: records,
        }
    }

    #[test]
    fn last_five_batches_are_detected_as_duplicates() {
        let mut producers = Producers::default();
        for n in 0..7 {
            let header = batch(1, 0, n * 10, 10, i64::from(n) * 10);
            assert_eq!(producers.check(&header, false), Verdict::New, "batch {n}");
            producers.record(&header, 0);
        }
        for n in 0..7 {
            let verdict = producers.check(&batch(1, 0, n * 10, 10, 0), false);
            match verdict {
                Verdict::Duplicate(original) => assert_eq!(original.base_offset, i64::from(n) * 10),
                other => assert!(n < 2 && other == Verdict::OutOfOrder, "batch {n}: {other:?}"),
            }
        }
    }

    #[test]
    fn gaps_and_old_epochs_are_rejected_and_a_new_epoch_starts_at_zero() {
        let mut producers = Producers::default();
        producers.record(&batch(1, 3, 0, 5, 0), 0);
        assert_eq!(producers.check(&batch(1, 3, 6, 1, 0), false), Verdict::OutOfOrder);
        assert_eq!(producers.check(&batch(1, 2, 5, 1, 0), false), Verdict::StaleEpoch);
        assert_eq!(producers.check(&batch(1, 4, 5, 1, 0), false), Verdict::OutOfOrder);
        assert_eq!(producers.check(&batch(1, 4, 0, 1, 0), false), Verdict::New);
        producers.record(&batch(1, 4, 0, 1, 5), 0);
        assert_eq!(producers.check(&batch(1, 3, 5, 1, 0), false), Verdict::StaleEpoch);
        assert_eq!(producers.check(&batch(1, 4, 1, 1, 0), false), Verdict::New);
    }

    #[test]
    fn sequences_wrap() {
        let mut producers = Producers::default();
        producers.record(&batch(1, 0, i32::MAX - 1, 2, 0), 0);
        assert_eq!(producers.check(&batch(1, 0, 0, 3, 2), false), Verdict::New);
        producers.record(&batch(1, 0, 0, 3, 2), 0);
        assert_eq!(producers.check(&batch(1, 0, 3, 1, 5), false), Verdict::New);
        let wrapping = batch(2, 0, i32::MAX, 2, 9);
        producers.record(&wrapping, 0);
        assert_eq!(producers.check(&batch(2, 0, 1, 1, 0), false), Verdict::New);
        assert!(matches!(producers.check(&wrapping, false), Verdict::Duplicate(_)));
    }

    #[test]
    fn unknown_and_expired_producers_may_start_at_any_sequence() {
        let mut producers = Producers::default();
        assert_eq!(producers.check(&batch(9, 4, 77, 1, 0), false), Verdict::New);
        producers.record(&batch(9, 4, 77, 1, 0), 1000);
        producers.expire(1000, UNDATED);
        assert_eq!(producers.check(&batch(9, 4, 99, 1, 0), false), Verdict::OutOfOrder);
        producers.expire(1001, UNDATED);
        assert_eq!(producers.check(&batch(9, 4, 99, 1, 0), false), Verdict::New);
    }

    #[test]
    fn undated_producer_expires_from_when_the_clock_is_confirmed() {
        let mut producers = Producers::default();
        producers.record(&batch(9, 0, 0, 1, 0), UNDATED);
        for (before_ms, activity_ms, count) in [(900, UNDATED, 1), (40, 50, 1), (51, 61, 0)] {
            producers.expire(before_ms, activity_ms);
            assert_eq!(producers.list().len(), count);
        }
    }

    fn transactional(header: BatchHeader) -> BatchHeader {
        BatchHeader { attributes: 0x10, ..header }
    }

    fn marker(epoch: i16, commit: bool, coordinator_epoch: i32) -> Marker {
        Marker {
            producer_id: 1,
            producer_epoch: epoch,
            commit,
            coordinator_epoch,
            decided_ms: None,
        }
    }

    #[test]
    fn a_transaction_is_open_from_its_first_batch_to_its_marker() {
        let mut producers = Producers::default();
        assert_eq!(producers.first_unstable(), None);
        producers.record(&transactional(batch(1, 0, 0, 2, 10)), 0);
        producers.record(&transactional(batch(2, 0, 0, 1, 12)), 0);
        producers.record(&transactional(batch(1, 0, 2, 1, 13)), 0);
        assert_eq!(producers.first_unstable(), Some(10));
        assert!(producers.in_transaction(1, 0) && !producers.in_transaction(1, 1));
        let plain = batch(1, 0, 3, 1, 14);
        assert_eq!(producers.check(&plain, false), Verdict::NotInTransaction);
        producers.expire(i64::MAX, UNDATED);
        assert_eq!(producers.list().len(), 2, "open transactions do not expire");
        let ended = producers.end(&marker(0, false, 5), 14, 0).expect("was open");
        let expected =
            AbortedTxn { producer_id: 1, first_offset: 10, last_offset: 14, last_stable: 12 };
        assert_eq!(ended, CompletedTxn { commit: false, transaction: expected });
        assert_eq!(producers.first_unstable(), Some(12));
        assert_eq!(producers.end(&marker(0, true, 5), 15, 0), None, "nothing is open");
        assert_eq!(producers.check(&plain, false), Verdict::New);
    }

    #[test]
    fn truncation_keeps_open_transactions_and_the_latest_producers() {
        let mut producers = Producers::default();
        producers.record(&transactional(batch(9, 0, 0, 1, 0)), 0);
        (1..5).for_each(|offset| producers.record(&batch(5 - offset, 0, 0, 1, offset), 7));
        for (limit, expected) in [(3, &[1, 2, 9][..]), (0, &[9])] {
            producers.truncate(limit);
            assert!(producers.by_id.keys().eq(expected));
        }
    }

    const V1: ProducerChecks =
        ProducerChecks { transaction_v2: false, verified: None, began_before: None };
    const V2: ProducerChecks = ProducerChecks { transaction_v2: true, ..V1 };

    #[test]
    fn v1_marker_ends_only_its_own_transaction() {
        let mut producers = Producers::default();
        let before = |offset| ProducerChecks { began_before: Some(offset), ..V1 };
        let abort = marker(0, false, 1);
        producers.record(&transactional(batch(1, 0, 0, 1, 10)), 0);
        assert_eq!(producers.check_marker(&abort, before(11)), Verdict::New);
        producers.end(&abort, 11, 0);
        assert_eq!(producers.check_marker(&marker(0, false, 2), before(12)), Verdict::New);
        producers.record(&transactional(batch(1, 0, 1, 1, 12)), 0);
        for bound in [11, 12] {
            assert_eq!(producers.check_marker(&abort, before(bound)), Verdict::NotInTransaction);
        }
        assert_eq!(producers.check_marker(&abort, before(13)), Verdict::New);
    }

    #[test]
    fn markers_are_checked_by_epoch_and_coordinator() {
        let mut producers = Producers::default();
        assert_eq!(producers.check_marker(&marker(0, true, 1), V1), Verdict::New, "unknown");
        producers.record(&transactional(batch(1, 3, 0, 1, 0)), 0);
        assert_eq!(producers.check_marker(&marker(2, true, 1), V1), Verdict::StaleEpoch);
        assert_eq!(producers.check_marker(&marker(3, true, 1), V1), Verdict::New);
        // A delayed marker must not end the next transaction.
        assert_eq!(producers.check_marker(&marker(3, true, 1), V2), Verdict::StaleEpoch);
        assert_eq!(producers.check_marker(&marker(4, true, 1), V2), Verdict::New);
        producers.end(&marker(4, true, 7), 1, 0);
        assert_eq!(producers.check_marker(&marker(4, true, 7), V2), Verdict::AlreadyEnded);
        assert_eq!(producers.check_marker(&marker(4, true, 6), V2), Verdict::CoordinatorFenced);
        assert_eq!(producers.check_marker(&marker(5, false, 7), V2), Verdict::New, "it fences");
    }

    #[test]
    fn epoch_bump_resets_the_sequence() {
        let mut producers = Producers::default();
        producers.record(&transactional(batch(1, 0, 0, 5, 0)), 0);
        producers.end(&marker(1, true, 0), 5, 0);
        assert_eq!(producers.check(&batch(1, 0, 5, 1, 0), true), Verdict::StaleEpoch);
        assert_eq!(producers.check(&batch(1, 1, 5, 1, 0), true), Verdict::OutOfOrder);
        assert_eq!(producers.check(&batch(1, 1, 0, 1, 0), true), Verdict::New);
        assert_eq!(producers.check(&batch(9, 1, 5, 1, 0), true), Verdict::OutOfOrder, "unknown");
    }

    #[test]
    fn coordinator_batches_need_no_sequence() {
        let mut producers = Producers::default();
        for offset in 0..3 {
            let header = transactional(batch(1, 0, -1, 1, offset));
            assert_eq!(producers.check(&header, true), Verdict::New);
            producers.record(&header, 0);
        }
        assert_eq!(producers.first_unstable(), Some(0));
    }
}

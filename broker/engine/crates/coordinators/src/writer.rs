//! Batches and pipelines a coordinator's appends, preserving their order.

use std::collections::VecDeque;
use std::future::pending;

use bytes::Bytes;
use headrace_cluster::{PartitionError, ProducerChecks};
use headrace_wire::batch::HEADER_BYTES;
use headrace_wire::records::BatchBuilder;
use headrace_wire::ErrorCode;

use crate::log::{AppendFuture, TopicLog};
use crate::machine::{AppendError, Entry, KeyValue, WriteId};

/// Kept low so that writes accumulate into larger batches.
const MAX_IN_FLIGHT: usize = 4;
/// Upper bound on a record's framing (varint lengths and deltas).
const RECORD_OVERHEAD_BYTES: usize = 40;

pub(crate) enum AppendStatus {
    /// The records were definitely written or definitely rejected.
    Known(Result<(), AppendError>),
    /// The records may be in the log now or later. Only a reload can determine that.
    Unknown(PartitionError),
}

/// An encoded batch and its producer checks.
type Sealed = (Bytes, ProducerChecks);

struct Batch {
    writes: Vec<WriteId>,
    outcome: AppendFuture,
}

/// Queued and in-flight writes.
pub(crate) struct Writer {
    queue: VecDeque<(WriteId, Entry)>,
    in_flight: VecDeque<Batch>,
    max_batch_bytes: usize,
}

impl Writer {
    pub(crate) fn new(max_batch_bytes: usize) -> Self {
        Writer { queue: VecDeque::new(), in_flight: VecDeque::new(), max_batch_bytes }
    }

    pub(crate) fn push(&mut self, write: WriteId, entry: Entry) {
        self.queue.push_back((write, entry));
    }

    /// Submits queued writes, up to the in-flight limit.
    pub(crate) fn flush<L: TopicLog>(&mut self, log: &L, now_ms: i64) {
        while self.in_flight.len() < MAX_IN_FLIGHT {
            let Some((writes, batch)) = self.next_batch(now_ms) else { return };
            let outcome: AppendFuture = match batch {
                Some((batch, rules)) => log.append(batch, rules),
                None => Box::pin(async { Err(too_large()) }),
            };
            self.in_flight.push_back(Batch { writes, outcome });
        }
    }

    /// Takes the writes that fit into one batch. The batch is `None` if the first write alone is
    /// too large. Transactional entries are never combined with others.
    fn next_batch(&mut self, now_ms: i64) -> Option<(Vec<WriteId>, Option<Sealed>)> {
        let (write, first) = self.queue.pop_front()?;
        let mut writes = vec![write];
        let (records, builder, verified) = match first {
            Entry::Marker { marker, transaction_v2, began_before } => {
                let rules = ProducerChecks { transaction_v2, verified: None, began_before };
                return Some((writes, Some((marker.batch(now_ms), rules))));
            }
            Entry::Transactional { producer_id, producer_epoch, verified, records } => {
                let builder = BatchBuilder::new().producer(producer_id, producer_epoch, -1);
                (records, builder.transactional(), Some(verified))
            }
            Entry::Records(records) => (records, BatchBuilder::new(), None),
        };
        let mut builder = builder;
        let mut bytes = HEADER_BYTES + size_bytes(&records);
        if bytes > self.max_batch_bytes {
            return Some((writes, None));
        }
        push_records(&mut builder, now_ms, &records);
        while let (None, Some((write, Entry::Records(records)))) = (verified, self.queue.front()) {
            bytes += size_bytes(records);
            if bytes > self.max_batch_bytes {
                break;
            }
            push_records(&mut builder, now_ms, records);
            writes.push(*write);
            self.queue.pop_front();
        }
        let rules = ProducerChecks { verified: verified.flatten(), ..ProducerChecks::default() };
        // Sizes were checked and offsets increase, so only a bug can make this fail.
        let batch =
            builder.build().inspect_err(|error| tracing::error!(%error, "failed to build batch"));
        Some((writes, batch.ok().map(|batch| (batch, rules))))
    }

    /// Waits for the oldest in-flight batch, or forever if there is none. Cancel-safe.
    pub(crate) async fn next_outcome(&mut self) -> (Vec<WriteId>, AppendStatus) {
        let Some(front) = self.in_flight.front_mut() else { return pending().await };
        let outcome = front.outcome.as_mut().await;
        let writes = self.in_flight.pop_front().map(|batch| batch.writes).unwrap_or_default();
        (writes, append_status(outcome))
    }

    /// Waits for all in-flight appends, so that none lands after the next coordinator has loaded.
    pub(crate) async fn drain(&mut self) {
        self.queue.clear();
        for batch in std::mem::take(&mut self.in_flight) {
            // The next coordinator learns the outcome from the log.
            let _ = batch.outcome.await;
        }
    }
}

fn push_records(builder: &mut BatchBuilder, now_ms: i64, records: &[KeyValue]) {
    for (key, value) in records {
        builder.push(now_ms, Some(key), value.as_deref(), &[]);
    }
}

fn size_bytes(records: &[KeyValue]) -> usize {
    let size = |(key, value): &KeyValue| {
        RECORD_OVERHEAD_BYTES + key.len() + value.as_ref().map_or(0, Bytes::len)
    };
    records.iter().map(size).sum()
}

fn too_large() -> PartitionError {
    PartitionError::InvalidBatch("the request's records exceed the maximum batch size".to_owned())
}

fn append_status(outcome: Result<(), PartitionError>) -> AppendStatus {
    use PartitionError as E;
    match outcome {
        Ok(()) => AppendStatus::Known(Ok(())),
        Err(E::NotEnoughReplicas | E::Overloaded | E::DiskFull | E::Unverified { .. }) => {
            AppendStatus::Known(Err(AppendError::NotAvailable))
        }
        Err(E::InvalidBatch(_) | E::BatchTooLarge { .. }) => {
            AppendStatus::Known(Err(AppendError::TooLarge))
        }
        Err(E::InvalidProducerEpoch) => {
            AppendStatus::Known(Err(AppendError::Producer(ErrorCode::InvalidProducerEpoch)))
        }
        Err(E::InvalidTransaction) => {
            AppendStatus::Known(Err(AppendError::Producer(ErrorCode::InvalidTxnState)))
        }
        Err(E::CoordinatorFenced) => {
            AppendStatus::Known(Err(AppendError::Producer(ErrorCode::TransactionCoordinatorFenced)))
        }
        Err(error) => AppendStatus::Unknown(error),
    }
}

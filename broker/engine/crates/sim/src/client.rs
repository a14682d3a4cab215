//! A simulated idempotent producer for one partition.
//!
//! It keeps several batches in flight and, after any failure, resends all unacknowledged ones in
//! order. A sequence gap reported for its oldest batch means that an acknowledged batch was lost.
//!
//! Transactional producers also act as their own coordinator: they pass every verification and
//! randomly write commit or abort markers.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use headrace_cluster::shard::Input;
use headrace_cluster::{
    Acks, AppendOptions, Appended, NodeId, PartitionError, ProducerChecks, ReplicaGroupId,
};
use headrace_env::sim::SimRandom;
use headrace_wire::marker::Marker;
use headrace_wire::records::BatchBuilder;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use crate::node::SimNode;

/// Kafka's in-flight limit for idempotent producers.
const MAX_IN_FLIGHT: usize = 5;
const REQUEST_TIMEOUT_MS: i64 = 400;

type Response = oneshot::Receiver<Result<Appended, PartitionError>>;

#[derive(Debug)]
struct PendingBatch {
    sequence: i32,
    records: i32,
    created_ms: i64,
    sent: Option<(Response, i64)>,
}

#[derive(Debug)]
pub(crate) struct Client {
    /// Without idempotence, retries may create duplicates.
    pub idempotent: bool,
    transactional: bool,
    keyed: bool,
    /// The verification guard to send with a transaction's first batch.
    guard: Option<u64>,
    /// Whether a batch was acknowledged since the last marker.
    in_transaction: bool,
    /// The pending marker: whether it commits, and its request if one is in flight.
    ending: Option<(bool, Option<(Response, i64)>)>,
    /// Markers that were acknowledged.
    pub markers: i64,
    /// Markers that were sent, including retries.
    pub markers_sent: i64,
    id: i64,
    group: ReplicaGroupId,
    next_sequence: i32,
    pending: VecDeque<PendingBatch>,
    target: Option<NodeId>,
    resend: bool,
    /// No new batches are created before this time.
    pub pause_until_ms: i64,
    /// Base offset and record count of each acknowledged batch, by base sequence.
    pub acknowledged: BTreeMap<i32, (i64, i32)>,
}

/// Returns a value that uniquely identifies a record.
pub(crate) fn value(id: i64, sequence: i32) -> String {
    format!("{id}/{sequence}")
}

/// Returns a record's key. Some keys repeat constantly and others occur once.
pub(crate) fn key_of(sequence: i32) -> i32 {
    match sequence % 5 {
        0 => sequence,
        rest => rest,
    }
}

impl Client {
    pub fn new(id: i64, group: ReplicaGroupId, idempotent: bool, keyed: bool) -> Client {
        Client {
            idempotent,
            transactional: idempotent && group % 2 == 1,
            keyed,
            guard: None,
            in_transaction: false,
            ending: None,
            markers: 0,
            markers_sent: 0,
            id,
            group,
            next_sequence: 0,
            pending: VecDeque::new(),
            target: None,
            resend: false,
            pause_until_ms: 0,
            acknowledged: BTreeMap::new(),
        }
    }

    pub fn group(&self) -> ReplicaGroupId {
        self.group
    }

    pub fn is_idle(&self) -> bool {
        self.pending.is_empty() && self.ending.is_none()
    }

    pub fn record_count(&self) -> i32 {
        self.next_sequence
    }

    /// Builds a batch deterministically, so that retries are identical.
    fn batch(&self, pending: &PendingBatch) -> Bytes {
        let PendingBatch { sequence, records, created_ms, .. } = *pending;
        let padding = usize::try_from(sequence % 7).unwrap_or(0) * 100;
        let mut builder = match self.idempotent {
            true => BatchBuilder::new().producer(self.id, 0, sequence),
            false => BatchBuilder::new(),
        };
        if self.transactional {
            builder = builder.transactional();
        }
        for n in 0..records {
            let mut text = value(self.id, sequence + n);
            text.push('#');
            text.extend(std::iter::repeat_n('x', padding));
            let key = self.keyed.then(|| key_of(sequence + n).to_be_bytes());
            let key = key.as_ref().map(|key| &key[..]);
            builder.push(created_ms, key, Some(text.as_bytes()), &[]);
        }
        builder.build().expect("a small batch can be built")
    }

    /// Queues a new batch if the in-flight limit allows it.
    pub fn queue_batch(&mut self, created_ms: i64, random: &SimRandom) {
        if self.in_transaction && self.is_idle() && random.below(4) == 0 {
            self.ending = Some((random.below(2) == 0, None));
        }
        if self.pending.len() < MAX_IN_FLIGHT && self.ending.is_none() {
            let records = 1 + i32::try_from(random.below(3)).unwrap_or(0);
            let sequence = self.next_sequence;
            self.pending.push_back(PendingBatch { sequence, records, created_ms, sent: None });
            self.next_sequence += records;
        }
    }

    /// Produces the acknowledged records from `offset` onward again, and returns their number.
    pub fn replay_from(&mut self, offset: i64, created_ms: i64) -> u64 {
        let mut replayed = 0;
        self.acknowledged.retain(|&sequence, &mut (base_offset, records)| {
            if base_offset >= offset {
                self.pending.push_back(PendingBatch { sequence, records, created_ms, sent: None });
                replayed += u64::from(records.unsigned_abs());
            }
            base_offset < offset
        });
        self.pending.make_contiguous().sort_by_key(|pending| pending.sequence);
        self.pending.iter_mut().for_each(|pending| pending.sent = None);
        replayed
    }

    /// Picks a target among the nodes that claim leadership.
    pub fn choose_target(&mut self, leaders: &[NodeId], random: &SimRandom) {
        let still_leads = self.target.is_some_and(|t| leaders.contains(&t));
        if !still_leads && !leaders.is_empty() {
            let slot = random.below(leaders.len() as u64) as usize;
            self.target = leaders.get(slot).copied();
        }
    }

    pub fn target(&self) -> Option<NodeId> {
        self.target
    }

    /// Sends batches that are not yet in flight.
    pub fn send(&mut self, node: &mut SimNode, now_ms: i64, random: &SimRandom) {
        if std::mem::take(&mut self.resend) {
            self.pending.iter_mut().for_each(|pending| pending.sent = None);
        }
        self.send_marker(node, now_ms);
        for slot in 0..self.pending.len().min(MAX_IN_FLIGHT) {
            if self.pending[slot].sent.is_some() {
                continue;
            }
            let batch = self.batch(&self.pending[slot]);
            let (reply, response) = oneshot::channel();
            let producer = ProducerChecks { verified: self.guard, ..ProducerChecks::default() };
            let options = AppendOptions::new(Acks::All).with_producer_checks(producer);
            node.handle(Input::Append { group: self.group, batch, options, reply: reply.into() });
            self.pending[slot].sent = Some((response, now_ms));
            if random.below(4) == 0 {
                break;
            }
        }
    }

    fn send_marker(&mut self, node: &mut SimNode, now_ms: i64) {
        let Some((commit, sent @ None)) = &mut self.ending else { return };
        let (commit, coordinator_epoch) = (*commit, 0);
        let marker = Marker {
            producer_id: self.id,
            producer_epoch: 0,
            commit,
            coordinator_epoch,
            decided_ms: None,
        };
        let (reply, response) = oneshot::channel();
        let (batch, options) = (marker.batch(now_ms), AppendOptions::new(Acks::All));
        node.handle(Input::Append { group: self.group, batch, options, reply: reply.into() });
        *sent = Some((response, now_ms));
        self.markers_sent += 1;
    }

    fn collect_marker(&mut self, now_ms: i64) -> Result<(), String> {
        let Some((_, sent @ Some(_))) = &mut self.ending else { return Ok(()) };
        let Some((response, since_ms)) = sent else { return Ok(()) };
        match response.try_recv() {
            Err(TryRecvError::Empty) if now_ms - *since_ms < REQUEST_TIMEOUT_MS => {}
            Ok(Ok(_)) => {
                self.ending = None;
                (self.in_transaction, self.markers) = (false, self.markers + 1);
            }
            Ok(Err(PartitionError::InvalidProducerEpoch | PartitionError::CoordinatorFenced)) => {
                return Err(format!("producer {}: marker permanently rejected", self.id));
            }
            Ok(Err(PartitionError::NotLeader { leader })) => (*sent, self.target) = (None, leader),
            Ok(Err(_)) | Err(_) => (*sent, self.target) = (None, None),
        }
        Ok(())
    }

    /// Processes responses and returns the last offset and creation time of each acknowledged
    /// batch. Fails on an invariant violation.
    pub fn collect(&mut self, now_ms: i64) -> Result<Vec<(i64, i64)>, String> {
        self.collect_marker(now_ms)?;
        let mut acknowledged = Vec::new();
        for slot in 0..self.pending.len() {
            let pending = &mut self.pending[slot];
            let Some((response, since_ms)) = &mut pending.sent else { continue };
            match response.try_recv() {
                Err(TryRecvError::Empty) if now_ms - *since_ms < REQUEST_TIMEOUT_MS => {}
                Err(_) => {
                    // Timed out or disconnected, so the outcome is unknown.
                    self.resend = true;
                    self.target = None;
                }
                Ok(Ok(appended)) => {
                    let entry = (appended.base_offset, pending.records);
                    let before = self.acknowledged.insert(pending.sequence, entry);
                    if before.is_some_and(|b| b != entry) {
                        return Err(format!(
                            "producer {}, sequence {}: acknowledged at {before:?} and at {entry:?}",
                            self.id, pending.sequence
                        ));
                    }
                    let last_offset = appended.base_offset + i64::from(pending.records) - 1;
                    acknowledged.push((last_offset, pending.created_ms));
                    pending.records = 0;
                    self.in_transaction = self.transactional;
                }
                Ok(Err(error)) => self.handle_error(slot, &error)?,
            }
        }
        self.pending.retain(|pending| pending.records > 0);
        Ok(acknowledged)
    }

    fn handle_error(&mut self, slot: usize, error: &PartitionError) -> Result<(), String> {
        self.resend = true;
        match error {
            PartitionError::NotLeader { leader } => self.target = *leader,
            PartitionError::OutOfOrderSequence
                if self.pending.iter().take(slot).all(|o| o.records == 0) =>
            {
                return Err(format!(
                    "producer {}, sequence {}: the partition has lost an acknowledged batch",
                    self.id, self.pending[slot].sequence
                ));
            }
            PartitionError::Unverified { guard } => self.guard = Some(*guard),
            PartitionError::OutOfOrderSequence
            | PartitionError::NotEnoughReplicas
            | PartitionError::NotEnoughReplicasAfterAppend
            | PartitionError::Overloaded
            | PartitionError::DiskFull => {}
            PartitionError::Fenced(_)
            | PartitionError::Storage(_)
            | PartitionError::ShuttingDown => self.target = None,
            other => return Err(format!("producer {}: {other}", self.id)),
        }
        Ok(())
    }
}

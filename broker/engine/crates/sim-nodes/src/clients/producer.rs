//! Plain and idempotent producers. Both keep several requests in flight.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use headrace_history::{Action, Outcome, Record};
use headrace_sim_runtime::system::{between, now_ms, one_in, pick, sample, sleep_between};
use headrace_wire::messages::produce::{
    PartitionProduceData, PartitionProduceResponse, TopicProduceData,
};
use headrace_wire::messages::{InitProducerIdRequest, ProduceRequest};
use headrace_wire::records::BatchBuilder;
use headrace_wire::ErrorCode;
use uuid::Uuid;

use super::connection::error_code;
use super::{Client, TopicPartition, TABLE};
use crate::recorder::Pending;

/// The header that holds a record's ID, since tombstones have no value.
pub const ID_HEADER: &str = "id";
/// The wall clock of all machines at the start of a run.
pub(super) const START_MS: i64 = 1_767_225_600_000;
const KEYS: u64 = 100;
const PRODUCE_VERSION: i16 = 11;

/// A batch and the operations that record its outcome.
pub struct Batch {
    pub partition: TopicPartition,
    bytes: Bytes,
    records: Vec<Pending>,
}

/// A producer ID and epoch, and the next sequence number for each partition.
pub struct Identity {
    pub id: i64,
    pub epoch: i16,
    sequences: BTreeMap<TopicPartition, i32>,
}

impl Identity {
    pub fn new(id: i64, epoch: i16) -> Identity {
        Identity { id, epoch, sequences: BTreeMap::new() }
    }

    pub fn batch(
        &mut self,
        client: &Client,
        partition: TopicPartition,
        transaction: Option<u64>,
    ) -> Batch {
        let next = self.sequences.entry(partition).or_default();
        let builder = BatchBuilder::new().producer(self.id, self.epoch, *next);
        let builder = if transaction.is_some() { builder.transactional() } else { builder };
        let sequence = format!("{}/{}/{}", client.name, self.id, self.epoch);
        let batch = Batch::new(client, partition, builder, sequence, transaction);
        *next += batch.records.len() as i32;
        batch
    }
}

impl Batch {
    fn new(
        client: &Client,
        partition: TopicPartition,
        mut builder: BatchBuilder,
        sequence: String,
        transaction: Option<u64>,
    ) -> Batch {
        let mut records = Vec::new();
        for _ in 0..between(1, super::MAX_BATCH_RECORDS as u64) {
            let id = client.recorder.next_id();
            let key = (partition.topic == TABLE).then(random_key);
            let tombstone = key.is_some() && one_in(3);
            // Each value begins with the magic byte and a schema ID, some of which are rare.
            let mut value = vec![0, 0, 0, 0, pick(&[1, between(2, 255) as u8])];
            // A large batch exceeds the tail cache, the disk reserve or a whole segment.
            let size =
                if one_in(1_000) { between(20_000, 300_000) } else { pick(&[5, 20, 20, 600]) };
            value.resize(size as usize, id as u8);
            builder.push(
                START_MS + now_ms() as i64,
                key.as_deref().map(str::as_bytes),
                (!tombstone).then_some(&value[..]),
                &[(ID_HEADER, Some(&id.to_be_bytes()))],
            );
            let (partition, sequence) = (partition.to_string(), Some(sequence.clone()));
            let record =
                Record { id, partition, key, tombstone, sequence, transaction, offset: None };
            records.push(client.recorder.begin(client.name, Action::Produce(record)));
        }
        Batch { partition, bytes: builder.build().expect("not empty"), records }
    }

    /// Records an acknowledgment, or returns the error.
    pub fn acknowledge(
        &self,
        client: &Client,
        response: &PartitionProduceResponse,
    ) -> Result<(), ErrorCode> {
        let code = error_code(response.error_code);
        if !matches!(code, ErrorCode::None | ErrorCode::DuplicateSequenceNumber) {
            tracing::debug!(client.name, partition = %self.partition, ?code, "produce failed");
            return Err(code);
        }
        for (offset, record) in (response.base_offset..).zip(&self.records) {
            client.recorder.acknowledge(*record, (response.base_offset >= 0).then_some(offset));
        }
        Ok(())
    }
}

/// Half of the keys fall out of use, so that no later record hides one that was wrongly revived.
fn random_key() -> String {
    match one_in(2) {
        true => between(1, KEYS).to_string(),
        false => format!("recent-{}", now_ms() / 500 + between(0, 6)),
    }
}

/// Returns a request with `acks=all`. Its response has one topic entry per batch.
pub fn request<'a>(batches: impl IntoIterator<Item = &'a Batch>) -> ProduceRequest {
    let topic = |batch: &Batch| TopicProduceData {
        name: batch.partition.name(),
        partition_data: vec![PartitionProduceData {
            index: batch.partition.index,
            records: Some(batch.bytes.clone().into()),
        }],
        ..Default::default()
    };
    ProduceRequest {
        acks: -1,
        timeout_ms: 5_000,
        topic_data: batches.into_iter().map(topic).collect(),
        ..Default::default()
    }
}

/// Writes one record outside of the history, and returns its offset if it is acknowledged.
pub(super) async fn write(
    client: &mut Client,
    node: i32,
    (topic_id, index): (Uuid, i32),
    value: &[u8],
) -> Option<i64> {
    let mut builder = BatchBuilder::new();
    builder.push(START_MS + now_ms() as i64, None, Some(value), &[]);
    let records = Some(builder.build().expect("not empty").into());
    let partition_data = vec![PartitionProduceData { index, records }];
    let topic_data = vec![TopicProduceData { topic_id, partition_data, ..Default::default() }];
    let response = client.call(node, 13, &ProduceRequest { topic_data, ..request([]) }).await?;
    let response = &response.responses[0].partition_responses[0];
    (response.error_code == 0).then_some(response.base_offset)
}

/// Returns a leader and all the partitions that it leads.
pub async fn any_leader(client: &mut Client) -> (i32, Vec<TopicPartition>) {
    let first = pick(&TopicPartition::all());
    let (leader, mut partitions) = (client.leader(first).await, vec![first]);
    for other in TopicPartition::all().into_iter().filter(|other| *other != first) {
        if client.leader(other).await == leader {
            partitions.push(other);
        }
    }
    (leader, partitions)
}

/// What holds for a batch whose request has failed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Failures {
    KeepOrder,
    /// A link may have left it on a connection to its source.
    MayArriveLate,
}

/// Never retries, so the records of one connection are written at most once and in order.
pub async fn run_plain(mut client: Client, failures: Failures) {
    let mut remaining = TopicPartition::all();
    while !remaining.is_empty() {
        sleep_between(0, 400).await;
        let is_last_round = client.recorder.faults_ended();
        let (leader, partitions) = any_leader(&mut client).await;
        let batch = |partition| {
            let sequence = format!("{}/{leader}/{}", client.name, client.abandoned);
            Batch::new(&client, partition, BatchBuilder::new(), sequence, None)
        };
        let batches =
            |_| sample(partitions.clone(), between(1, 3)).into_iter().map(batch).collect();
        let sent: Vec<Vec<Batch>> = (0..between(1, 3)).map(batches).collect();
        let requests: Vec<_> = sent.iter().map(request).collect();
        let responses = client.pipeline(leader, PRODUCE_VERSION, &requests).await;
        let mut has_failed = false;
        for (batch, topic) in sent.iter().flatten().zip(responses.iter().flat_map(|r| &r.responses))
        {
            match batch.acknowledge(&client, &topic.partition_responses[0]) {
                Ok(()) => remaining.retain(|other| !is_last_round || *other != batch.partition),
                Err(ErrorCode::NotEnoughReplicas | ErrorCode::InvalidTimestamp) => {
                    batch
                        .records
                        .iter()
                        .for_each(|record| client.recorder.finish(*record, Outcome::Rejected));
                    has_failed = true;
                }
                Err(_) => has_failed = true,
            }
        }
        if failures == Failures::MayArriveLate {
            let records = sent.iter().flatten().flat_map(|batch| &batch.records);
            records.for_each(|record| client.recorder.unorder_if_unknown(*record));
        }
        if has_failed {
            client.backoff().await;
        }
    }
}

pub async fn run_idempotent(mut client: Client) {
    loop {
        let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
        let response = client.call(client.any_node(), 4, &request).await;
        let Some(response) = response.filter(|response| response.error_code == 0) else {
            client.backoff().await;
            continue;
        };
        let mut identity = Identity::new(response.producer_id, response.producer_epoch);
        loop {
            sleep_between(0, 300).await;
            let (is_last_round, partition) =
                (client.recorder.faults_ended(), pick(&TopicPartition::all()));
            let batches =
                (0..between(1, 5)).map(|_| identity.batch(&client, partition, None)).collect();
            match deliver(&mut client, batches).await {
                Ok(()) if is_last_round => return,
                // After a restart, no write restores a producer that a replica has forgotten.
                Ok(()) if one_in(20) => break,
                Ok(()) => {}
                Err(_) => break,
            }
        }
    }
}

/// Resends the batches of one partition until all are acknowledged or the oldest fails for good.
async fn deliver(client: &mut Client, mut batches: VecDeque<Batch>) -> Result<(), ErrorCode> {
    while let Some(oldest) = batches.front() {
        let leader = client.leader(oldest.partition).await;
        let requests: Vec<_> = batches.iter().map(|batch| request([batch])).collect();
        for response in client.pipeline(leader, PRODUCE_VERSION, &requests).await {
            match batches[0].acknowledge(client, &response.responses[0].partition_responses[0]) {
                Ok(()) => drop(batches.pop_front()),
                Err(code) => {
                    client.backoff().await;
                    if !code.retriable() {
                        return Err(code);
                    }
                    break;
                }
            }
        }
    }
    Ok(())
}

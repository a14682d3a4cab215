//! Batches small produce calls from many concurrent callers.
//!
//! Records that arrive while a partition has a batch in flight go into the next batch. A single
//! record is therefore sent immediately, and high rates produce large batches. A batch rejected
//! because of one record is bisected until that record is isolated, so that the others succeed.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base64::prelude::{Engine as _, BASE64_STANDARD};
use headrace_coordinators::PeerError;
use headrace_kafka::ApiError;
use headrace_wire::messages::metadata::MetadataRequestTopic;
use headrace_wire::messages::produce::{
    PartitionProduceData, PartitionProduceResponse, TopicProduceData,
};
use headrace_wire::messages::{MetadataRequest, ProduceRequest};
use headrace_wire::records::BatchBuilder;
use headrace_wire::{partitioner, ErrorCode, Str};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{api_error, InternalClient, User};

/// The last versions that identify topics by name.
const PRODUCE_VERSION: i16 = 12;
const METADATA_VERSION: i16 = 12;
/// How long a record may wait for a leader, or for enough replicas.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);
const WRITE_TIMEOUT_MS: i32 = 10_000;
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// Maximum batch size, unless a single record is larger.
const BATCH_BYTES: usize = 512 << 10;
/// Limit on buffered records across all callers.
const MAX_BUFFERED_BYTES: usize = 64 << 20;
const RECORD_OVERHEAD_BYTES: usize = 128;
/// Keyless records stick to one partition for this many bytes to improve batching.
const STICKY_BYTES: usize = 64 << 10;
const MAX_STICKY_TOPICS: usize = 10_000;

/// A record to write: partition, key, value, headers, Unix milliseconds.
#[derive(Debug, Deserialize, JsonSchema)]
pub struct ProducerRecord(
    Option<i32>,
    Base64Bytes,
    Base64Bytes,
    #[serde(default)] Vec<(String, Base64Bytes)>,
    #[serde(default)] Option<i64>,
);

/// Bytes decoded from base64.
#[derive(Debug, JsonSchema)]
#[schemars(inline)]
struct Base64Bytes(#[schemars(with = "Option<String>")] Option<Vec<u8>>);

impl<'de> Deserialize<'de> for Base64Bytes {
    fn deserialize<D: Deserializer<'de>>(next: D) -> Result<Self, D::Error> {
        let text = Option::<std::borrow::Cow<'de, str>>::deserialize(next)?;
        let bytes = text.map(|text| BASE64_STANDARD.decode(text.as_bytes())).transpose();
        bytes.map(Base64Bytes).map_err(serde::de::Error::custom)
    }
}

impl ProducerRecord {
    fn size(&self) -> usize {
        let len_of = |data: &Base64Bytes| data.0.as_ref().map_or(0, Vec::len);
        let headers = self.3.iter().map(|(name, value)| name.len() + len_of(value));
        RECORD_OVERHEAD_BYTES + len_of(&self.1) + len_of(&self.2) + headers.sum::<usize>()
    }
}

/// The result of producing one record.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum ProduceResult {
    /// Written with the durability that the topic is configured for.
    Done {
        partition: i32,
        offset: i64,
        /// Unix milliseconds.
        timestamp: i64,
    },
    /// The write was not acknowledged.
    Failed {
        /// The Kafka error code.
        error: i16,
        message: String,
        retriable: bool,
    },
}

impl From<ApiError> for ProduceResult {
    fn from(failure: ApiError) -> Self {
        let message = failure.text().map(|text| text.to_string()).unwrap_or_default();
        let (error, retriable) = (failure.code.code(), failure.code.retriable());
        ProduceResult::Failed { error, message, retriable }
    }
}

struct PendingRecord {
    record: ProducerRecord,
    timestamp: i64,
    deadline: Instant,
    reply_tx: oneshot::Sender<ProduceResult>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct QueueKey {
    user: User,
    topic: Arc<str>,
    partition: i32,
}

/// The current partition for a topic's keyless records.
#[derive(Clone, Copy, Default)]
struct StickyPartition {
    partition: i32,
    bytes: usize,
}

/// Pending records by user and partition. A queue exists exactly as long as a task drains it.
#[derive(Default)]
pub(super) struct Accumulator {
    pending: Mutex<HashMap<QueueKey, VecDeque<PendingRecord>>>,
    sticky_by_topic: Mutex<HashMap<Arc<str>, StickyPartition>>,
    bytes: AtomicUsize,
}

impl Accumulator {
    fn lock(&self) -> MutexGuard<'_, HashMap<QueueKey, VecDeque<PendingRecord>>> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the next batch. If there is none, removes the queue.
    fn next_batch(&self, queue_key: &QueueKey) -> Vec<PendingRecord> {
        let mut queues = self.lock();
        let Some(pending) = queues.get_mut(queue_key) else { return Vec::new() };
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while let Some(next) = pending.front() {
            bytes += next.record.size();
            if bytes > BATCH_BYTES && !batch.is_empty() {
                break;
            }
            batch.extend(pending.pop_front());
        }
        if batch.is_empty() {
            queues.remove(queue_key);
        }
        batch
    }

    /// Returns the partition for a record without a key.
    fn sticky(&self, topic: &Arc<str>, partitions: i32, size: usize, random: u64) -> i32 {
        let mut sticky_by_topic =
            self.sticky_by_topic.lock().unwrap_or_else(PoisonError::into_inner);
        if sticky_by_topic.len() > MAX_STICKY_TOPICS {
            sticky_by_topic.clear();
        }
        let is_new = !sticky_by_topic.contains_key(topic);
        let sticky = sticky_by_topic.entry(Arc::clone(topic)).or_default();
        if is_new || sticky.bytes > STICKY_BYTES || sticky.partition >= partitions {
            // Rotate through the partitions, starting at a random one on each node.
            let next = if is_new { (random % 1024) as i32 } else { sticky.partition + 1 };
            *sticky = StickyPartition { partition: next % partitions.max(1), bytes: 0 };
        }
        sticky.bytes += size;
        sticky.partition
    }
}

impl InternalClient {
    /// Produces records and returns their results in the same order.
    ///
    /// # Errors
    /// Fails if the buffer is full.
    pub async fn produce(
        &self,
        user: &User,
        topic: &str,
        records: Vec<ProducerRecord>,
    ) -> Result<Vec<ProduceResult>, String> {
        let size: usize = records.iter().map(ProducerRecord::size).sum();
        let accumulator = &self.accumulator;
        if accumulator.bytes.fetch_add(size, Ordering::Relaxed) + size > MAX_BUFFERED_BYTES {
            accumulator.bytes.fetch_sub(size, Ordering::Relaxed);
            return Err("too many records are waiting to be written; retry later".to_owned());
        }
        let produced = self.partition_and_send(user, topic, records).await;
        accumulator.bytes.fetch_sub(size, Ordering::Relaxed);
        Ok(produced)
    }

    async fn partition_and_send(
        &self,
        user: &User,
        topic: &str,
        records: Vec<ProducerRecord>,
    ) -> Vec<ProduceResult> {
        let partitions = match self.partitions(user, topic).await {
            Ok(partitions) => partitions,
            Err(error) => {
                let failed = ProduceResult::from(error);
                return records.iter().map(|_| failed.clone()).collect();
            }
        };
        let env = &self.deps.env;
        let (now_ms, deadline) = (env.clock.now_ms(), Instant::now() + DELIVERY_TIMEOUT);
        let topic: Arc<str> = Arc::from(topic);
        let mut receivers = Vec::with_capacity(records.len());
        for record in records {
            let partition = match (record.0, &record.1 .0) {
                (Some(partition), _) => partition,
                (None, Some(key)) => partitioner::partition(key, partitions),
                (None, None) => {
                    let random = env.random.next_u64();
                    self.accumulator.sticky(&topic, partitions, record.size(), random)
                }
            };
            let (reply_tx, reply_rx) = oneshot::channel();
            receivers.push(reply_rx);
            if !(0..partitions).contains(&partition) {
                let reason = format!("the topic has partitions 0 to {}", partitions - 1);
                let error = ApiError::new(ErrorCode::InvalidPartitions, reason);
                let _ = reply_tx.send(error.into());
                continue;
            }
            let timestamp = record.4.unwrap_or(now_ms);
            let pending = PendingRecord { record, timestamp, deadline, reply_tx };
            self.enqueue(
                QueueKey { user: user.clone(), topic: Arc::clone(&topic), partition },
                pending,
            );
        }
        let mut produced = Vec::with_capacity(receivers.len());
        for reply_tx in receivers {
            let dropped = || ApiError::from(ErrorCode::UnknownServerError).into();
            produced.push(reply_tx.await.unwrap_or_else(|_| dropped()));
        }
        produced
    }

    /// Returns the partition count, creating the topic if auto-creation is enabled.
    async fn partitions(&self, user: &User, topic: &str) -> Result<i32, ApiError> {
        let deadline = Instant::now() + DELIVERY_TIMEOUT;
        let partition_count = || {
            let image = self.deps.node.image();
            image.topic(topic).and_then(|topic| i32::try_from(topic.partitions.len()).ok())
        };
        loop {
            if let Some(partitions) = partition_count() {
                return Ok(partitions);
            }
            let requested_topic =
                MetadataRequestTopic { name: Some(Str::from(topic)), ..Default::default() };
            let request = MetadataRequest {
                topics: Some(vec![requested_topic]),
                allow_auto_topic_creation: true,
                ..Default::default()
            };
            let response =
                self.send(Some(user), self.local_node()?, METADATA_VERSION, &request).await;
            let response = response
                .map_err(|error| ApiError::new(ErrorCode::BrokerNotAvailable, error.to_string()))?;
            let code = response.topics.first().map_or(0, |topic| topic.error_code);
            match ErrorCode::try_from(code) {
                Ok(ErrorCode::None | ErrorCode::LeaderNotAvailable)
                    if Instant::now() < deadline =>
                {
                    tokio::time::sleep(RETRY_BACKOFF).await;
                }
                _ => return Err(api_error(code, None)),
            }
        }
    }

    /// Enqueues a record and spawns a sender task if the queue is new.
    fn enqueue(&self, queue_key: QueueKey, pending: PendingRecord) {
        let mut queues = self.accumulator.lock();
        if let Some(queue) = queues.get_mut(&queue_key) {
            queue.push_back(pending);
            return;
        }
        queues.insert(queue_key.clone(), VecDeque::from([pending]));
        drop(queues);
        let client = self.clone();
        headrace_env::spawn(async move {
            // Let concurrently arriving records join the first batch.
            tokio::task::yield_now().await;
            loop {
                let batch = client.accumulator.next_batch(&queue_key);
                if batch.is_empty() {
                    return;
                }
                client.write(&queue_key, batch).await;
            }
        });
    }

    async fn write(&self, queue_key: &QueueKey, batch: Vec<PendingRecord>) {
        let mut parts = vec![batch];
        while let Some(mut part) = parts.pop() {
            match self.try_write(queue_key, &part).await {
                Ok(written) => {
                    for (delta, pending) in (0..).zip(part) {
                        let stamped = written.log_append_time_ms >= 0;
                        let produced = ProduceResult::Done {
                            partition: queue_key.partition,
                            offset: written.base_offset + delta,
                            timestamp: if stamped {
                                written.log_append_time_ms
                            } else {
                                pending.timestamp
                            },
                        };
                        let _ = pending.reply_tx.send(produced);
                    }
                }
                Err(error) if part.len() > 1 && is_record_error(error.code) => {
                    let second = part.split_off(part.len() / 2);
                    // Pop the first half next to preserve record order.
                    parts.extend([second, part]);
                }
                Err(error) => {
                    let failed = ProduceResult::from(error);
                    for pending in part {
                        let _ = pending.reply_tx.send(failed.clone());
                    }
                }
            }
        }
    }

    /// Sends a batch to the leader. Retries only errors that guarantee it was not written.
    async fn try_write(
        &self,
        queue_key: &QueueKey,
        batch: &[PendingRecord],
    ) -> Result<PartitionProduceResponse, ApiError> {
        let deadline =
            batch.iter().map(|pending| pending.deadline).min().unwrap_or_else(Instant::now);
        let request = request(queue_key, batch)?;
        loop {
            let failure = match self.leader(&queue_key.topic, queue_key.partition) {
                Ok(leader) => match self
                    .send(Some(&queue_key.user), leader, PRODUCE_VERSION, &request)
                    .await
                {
                    Ok(response) => {
                        let topics = response.responses.into_iter();
                        let mut partitions = topics.flat_map(|topic| topic.partition_responses);
                        let written = partitions.next().ok_or(ErrorCode::UnknownServerError)?;
                        if written.error_code == 0 {
                            return Ok(written);
                        }
                        let reason = written.record_errors.into_iter().next();
                        let reason = reason.and_then(|error| error.batch_index_error_message);
                        api_error(written.error_code, reason.or(written.error_message).as_ref())
                    }
                    Err(PeerError::NotSent(reason)) => {
                        ApiError::new(ErrorCode::LeaderNotAvailable, reason)
                    }
                    // The batch may have been written, so a retry could duplicate it.
                    Err(error) => {
                        return Err(ApiError::new(ErrorCode::NetworkException, error.to_string()))
                    }
                },
                Err(ErrorCode::LeaderNotAvailable) => ErrorCode::LeaderNotAvailable.into(),
                Err(code) => return Err(code.into()),
            };
            if !was_not_written(failure.code) || Instant::now() + RETRY_BACKOFF >= deadline {
                return Err(failure);
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }
}

fn request(queue_key: &QueueKey, batch: &[PendingRecord]) -> Result<ProduceRequest, ApiError> {
    let mut builder = BatchBuilder::new();
    for PendingRecord { record: ProducerRecord(_, key, value, headers, _), timestamp, .. } in batch
    {
        let headers: Vec<(&str, Option<&[u8]>)> =
            headers.iter().map(|(name, value)| (name.as_str(), value.0.as_deref())).collect();
        builder.push(*timestamp, key.0.as_deref(), value.0.as_deref(), &headers);
    }
    let built = builder.build();
    let records =
        built.map_err(|error| ApiError::new(ErrorCode::MessageTooLarge, error.to_string()))?;
    let partition =
        PartitionProduceData { index: queue_key.partition, records: Some(records.into()) };
    let topic = TopicProduceData {
        name: Str::from(&*queue_key.topic),
        partition_data: vec![partition],
        ..Default::default()
    };
    Ok(ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: WRITE_TIMEOUT_MS,
        topic_data: vec![topic],
    })
}

/// Returns whether a single record in a batch can cause this error.
fn is_record_error(code: ErrorCode) -> bool {
    use ErrorCode::{InvalidRecord, InvalidTimestamp, MessageTooLarge, RecordListTooLarge};
    matches!(code, InvalidRecord | InvalidTimestamp | MessageTooLarge | RecordListTooLarge)
}

/// Returns whether a retry after this error cannot create duplicates.
fn was_not_written(code: ErrorCode) -> bool {
    use ErrorCode as E;
    // The leader may learn about a new topic later than this node.
    let may_be_new_topic = code == E::UnknownTopicOrPartition;
    may_be_new_topic
        || matches!(code, E::LeaderNotAvailable | E::NotEnoughReplicas | E::NotLeaderOrFollower)
}

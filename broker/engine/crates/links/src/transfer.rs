//! Fetches and produces records exactly as they are stored, for commands that run without a node.
//!
//! The caller finds the leaders, assigns the sequence numbers and retries.

use bytes::Bytes;
use headrace_cluster::HostPort;
use headrace_env::BoxFuture;
use headrace_wire::aborted::AbortedFilter;
use headrace_wire::batch::{BatchError, BatchHeader};
use headrace_wire::compression::Codec;
use headrace_wire::messages::fetch::{FetchPartition, FetchTopic, PartitionData};
use headrace_wire::messages::produce::{PartitionProduceData, TopicProduceData};
use headrace_wire::messages::{FetchRequest, ProduceRequest};
use headrace_wire::records::{batches, recompress, BatchBuilder, Record, RecordIter};
use headrace_wire::Str;
use serde::Deserialize;
use uuid::Uuid;

use crate::error::{check, Result};
use crate::source::Target;
use crate::SourceClient;

const RESPONSE_BYTES: i32 = 8 << 20;
/// The memory for the records of one response, which may be compressed. One batch is always read.
const DECODED_BYTES: usize = 24 << 20;
/// Upper bounds of what a batch adds to a record, and to a header.
const RECORD_OVERHEAD_BYTES: usize = 36;
const HEADER_OVERHEAD_BYTES: usize = 10;

/// What to fetch from a broker.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FetchPlan {
    /// The topic, its ID, the partition, and a half-open range of offsets.
    ranges: Vec<(String, Uuid, i32, i64, i64)>,
    /// A half-open range. Records with other timestamps are skipped.
    timestamps: Option<(i64, i64)>,
    read_committed: bool,
    partition_bytes: i32,
    wait_ms: i32,
}

/// The records of one range.
pub struct FetchedRange {
    pub topic: String,
    pub partition: i32,
    pub error_code: i16,
    /// Why the batch at `next_offset` cannot be read.
    pub damage: Option<String>,
    pub next_offset: i64,
    /// The compression of the last batch.
    pub codec: Codec,
    pub records: Vec<Record>,
}

/// The topic, the partition, the error code, its message, and the batch's base offset.
pub type Produced = (String, i32, i16, Option<String>, i64);

impl SourceClient {
    /// Fetches from the start of each range.
    ///
    /// # Errors
    /// Fails if the broker does not respond.
    pub fn fetch(
        &self,
        address: HostPort,
        plan: FetchPlan,
    ) -> BoxFuture<'_, Result<Vec<FetchedRange>>> {
        Box::pin(async move {
            let topics = plan.ranges.chunk_by(|a, b| a.0 == b.0).map(|ranges| {
                let partitions =
                    ranges.iter().map(|&(_, _, partition, offset, _)| FetchPartition {
                        partition,
                        fetch_offset: offset,
                        partition_max_bytes: plan.partition_bytes,
                        ..Default::default()
                    });
                let (topic, topic_id) = (Str::from(&ranges[0].0), ranges[0].1);
                FetchTopic { topic, topic_id, partitions: partitions.collect() }
            });
            let request = FetchRequest {
                max_wait_ms: plan.wait_ms,
                min_bytes: 1,
                max_bytes: RESPONSE_BYTES,
                isolation_level: i8::from(plan.read_committed),
                topics: topics.collect(),
                ..Default::default()
            };
            let response = self.0.send_to(Target::Address(address), &request).await?;
            check(response.error_code)?;
            // A response identifies topics either by name or by ID.
            let mut received = std::collections::BTreeMap::new();
            for topic in response.responses {
                for data in topic.partitions {
                    let key = (topic.topic.to_string(), topic.topic_id, data.partition_index);
                    received.insert(key, data);
                }
            }
            let (mut budget, timestamps) = (DECODED_BYTES, plan.timestamps);
            let fetched = plan.ranges.into_iter().filter_map(|(topic, id, partition, from, to)| {
                let by_id = received.remove(&(String::new(), id, partition));
                let data =
                    by_id.or_else(|| received.remove(&(topic.clone(), Uuid::nil(), partition)))?;
                let mut range = FetchedRange {
                    topic,
                    partition,
                    error_code: data.error_code,
                    damage: None,
                    next_offset: from,
                    codec: Codec::None,
                    records: Vec::new(),
                };
                range.damage = range.read(data, to, timestamps, &mut budget).err();
                Some(range)
            });
            Ok(fetched.collect())
        })
    }

    /// Sends at most one batch for each partition, with `acks=all`.
    ///
    /// # Errors
    /// Fails if the broker does not respond.
    pub fn produce(
        &self,
        address: HostPort,
        batches: Vec<(String, i32, Bytes)>,
        timeout_ms: i32,
    ) -> BoxFuture<'_, Result<Vec<Produced>>> {
        Box::pin(async move {
            let topics = batches.chunk_by(|a, b| a.0 == b.0).map(|batches| {
                let partitions = batches.iter().map(|(_, index, batch)| PartitionProduceData {
                    index: *index,
                    records: Some(batch.clone().into()),
                });
                let (name, partition_data) = (Str::from(&batches[0].0), partitions.collect());
                TopicProduceData { name, partition_data, ..Default::default() }
            });
            let topic_data = topics.collect();
            let request = ProduceRequest { acks: -1, timeout_ms, topic_data, ..Default::default() };
            let mut produced = Vec::new();
            for topic in self.0.send_to(Target::Address(address), &request).await?.responses {
                produced.extend(topic.partition_responses.into_iter().map(|p| {
                    let first =
                        p.record_errors.into_iter().find_map(|e| e.batch_index_error_message);
                    let message = first.or(p.error_message).map(String::from);
                    (topic.name.to_string(), p.index, p.error_code, message, p.base_offset)
                }));
            }
            Ok(produced)
        })
    }
}

impl FetchedRange {
    fn read(
        &mut self,
        data: PartitionData,
        end_offset: i64,
        timestamps: Option<(i64, i64)>,
        budget: &mut usize,
    ) -> std::result::Result<(), String> {
        let aborted = data.aborted_transactions.unwrap_or_default().into_iter();
        let mut aborted = AbortedFilter::new(aborted.map(|t| (t.first_offset, t.producer_id)));
        for parsed in batches(data.records.unwrap_or_default().into_bytes()) {
            let (header, batch) = match parsed {
                // Kafka cuts a response off at its size limit.
                Err(BatchError::Truncated { .. }) => break,
                parsed => parsed.map_err(|error| error.to_string())?,
            };
            if *budget == 0 || self.next_offset >= end_offset {
                break;
            }
            header.verify_crc(&batch).map_err(|error| error.to_string())?;
            if aborted.accepts(&header) {
                let (offsets, count) = (self.next_offset..end_offset, self.records.len());
                let kept = RecordIter::new(header, &batch).and_then(|mut records| {
                    records.try_for_each(|record| {
                        let record = record?;
                        *budget = budget.saturating_sub(size_of::<Record>() + max_size(&record));
                        let is_in_time = |(from, to)| (from..to).contains(&record.timestamp_ms);
                        if offsets.contains(&record.offset) && timestamps.is_none_or(is_in_time) {
                            self.records.push(record);
                        }
                        Ok(())
                    })
                });
                kept.inspect_err(|_| self.records.truncate(count)).map_err(|e| e.to_string())?;
                self.codec = Codec::from_id(header.compression()).unwrap_or(Codec::None);
            }
            self.next_offset = self.next_offset.max(header.next_offset()).min(end_offset);
        }
        Ok(())
    }
}

fn max_size(record: &Record) -> usize {
    let len = |data: &Option<Bytes>| data.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter();
    let headers = headers.map(|h| HEADER_OVERHEAD_BYTES + h.key.len() + len(&h.value));
    RECORD_OVERHEAD_BYTES + len(&record.key) + len(&record.value) + headers.sum::<usize>()
}

/// Returns how many of the first records fit into a batch, and at least one.
pub fn fitting(records: &[Record], max_bytes: usize) -> usize {
    let mut size = headrace_wire::batch::HEADER_BYTES;
    let fits = |record: &&Record| {
        size += max_size(record);
        size <= max_bytes
    };
    records.iter().take_while(fits).count().max(1).min(records.len())
}

/// Builds the batch of an idempotent producer, given as its ID, epoch and base sequence.
///
/// # Errors
/// Fails without records, and for a batch of more than 2 GiB.
pub fn build_batch(
    records: &[Record],
    (id, epoch, sequence): (i64, i16, i32),
    codec: Codec,
) -> std::result::Result<Bytes, String> {
    let mut builder = BatchBuilder::new().producer(id, epoch, sequence);
    for record in records {
        builder.push_record(record);
    }
    let batch = builder.build().map_err(|error| error.to_string())?;
    if codec == Codec::None {
        return Ok(batch);
    }
    let header = BatchHeader::parse(&batch).map_err(|error| error.to_string())?;
    recompress(&header, &batch, codec.into(), i32::MAX as usize).map_err(|error| error.to_string())
}

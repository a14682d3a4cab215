//! A compacted topic that every node reads and any node can write. The schema registry and data
//! transforms store their state in one.
//!
//! Appends are conditional on the log end offset. Of two concurrent writers, one fails and must
//! catch up first, so all decisions are based on the same state without electing a writer.

use bytes::{Bytes, BytesMut};
use headrace_cluster::NodeId;
use headrace_coordinators::topic::InternalTopic;
use headrace_coordinators::ServiceDeps;
use headrace_kafka::{error_code, ApiError};
use headrace_wire::messages::fetch::{FetchPartition, FetchTopic};
use headrace_wire::messages::metadata::MetadataRequestTopic;
use headrace_wire::messages::{FetchRequest, MetadataRequest};
use headrace_wire::records::{read_all, BatchBuilder, Record};
use headrace_wire::{ErrorCode, Str};
use uuid::Uuid;

/// These versions identify topics by name.
const FETCH_VERSION: i16 = 12;
const METADATA_VERSION: i16 = 9;
const PAGE_BYTES: i32 = 1 << 20;

/// A key and its value, or `None` for a tombstone.
pub type Change = (String, Option<String>);

/// A range of records from the log.
#[derive(Debug, Default)]
pub struct Page {
    /// The topic ID, or `None` if it does not exist yet. If it changes, readers must start over.
    pub topic: Option<Uuid>,
    pub records: Vec<Record>,
    /// The next offset to read.
    pub next: i64,
    /// The high watermark.
    pub end: i64,
}

pub struct SharedLog {
    topic: InternalTopic,
    deps: ServiceDeps,
}

impl SharedLog {
    pub(crate) fn new(deps: &ServiceDeps, topic: &'static str) -> Self {
        let topic = InternalTopic::new(topic, deps.node.clone(), deps.env.clone());
        SharedLog { topic, deps: deps.clone() }
    }

    /// Reads from the partition leader, starting at offset `from`.
    ///
    /// # Errors
    /// Fails if the partition is leaderless or the offset is out of range.
    pub async fn read(&self, from: i64) -> Result<Page, (ErrorCode, String)> {
        self.page(from).await.map_err(ApiError::into_parts)
    }

    async fn page(&self, from: i64) -> Result<Page, ApiError> {
        let node = &self.deps.node;
        let Some(topic) = node.image().topic(self.topic.name).map(|topic| topic.id) else {
            return match self.exists_on_controller().await? {
                true => Err(ErrorCode::LeaderNotAvailable.into()),
                false => Ok(Page::default()),
            };
        };
        let leader = self.topic.leader("").await?;
        let (mut records, end) = self.fetch(leader, from).await?;
        let mut next = records.last().map_or(from, |record| record.offset + 1);
        if records.is_empty() && end > from {
            // Fetch again to distinguish a compaction gap from records that were just committed.
            records = self.fetch(leader, from).await?.0;
            next = records.last().map_or(end, |record| record.offset + 1);
        }
        Ok(Page { topic: Some(topic), records, next, end })
    }

    async fn fetch(&self, leader: NodeId, from: i64) -> Result<(Vec<Record>, i64), ApiError> {
        let partition = FetchPartition {
            fetch_offset: from,
            partition_max_bytes: PAGE_BYTES,
            ..Default::default()
        };
        let topic = FetchTopic {
            topic: Str::from(self.topic.name),
            partitions: vec![partition],
            ..Default::default()
        };
        let request =
            FetchRequest { max_bytes: PAGE_BYTES, topics: vec![topic], ..Default::default() };
        let response = self.deps.peers.send(leader, FETCH_VERSION, &request).await;
        let response = response.map_err(|error| unreachable(&error))?;
        let mut partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
        let data = partitions.next().ok_or(ErrorCode::UnknownServerError)?;
        if data.error_code != 0 {
            return Err(error_code(data.error_code).into());
        }
        let bytes = data.records.unwrap_or_default().into_bytes();
        let records = read_all(bytes).map_err(|error| {
            let reason = format!("{} cannot be read: {error}", self.topic.name);
            ApiError::new(ErrorCode::CorruptMessage, reason)
        })?;
        // The first batch may start before the requested offset.
        let records = records.into_iter().filter(|record| record.offset >= from).collect();
        Ok((records, data.high_watermark))
    }

    /// Checks with the controller, since this node's metadata may lag.
    async fn exists_on_controller(&self) -> Result<bool, ApiError> {
        let node = &self.deps.node;
        let controller = node.controller().ok_or(ErrorCode::LeaderNotAvailable)?;
        let topic =
            MetadataRequestTopic { name: Some(Str::from(self.topic.name)), ..Default::default() };
        let request = MetadataRequest {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let response = self.deps.peers.send(controller, METADATA_VERSION, &request).await;
        let response = response.map_err(|error| unreachable(&error))?;
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        Ok(response.topics.iter().any(|topic| topic.error_code != unknown))
    }

    /// Appends `changes` if the log end offset is still `end`, and returns whether it was. Creates
    /// the topic on first use.
    ///
    /// # Errors
    /// The write failed or its outcome is unknown.
    pub async fn append(&self, end: i64, changes: &[Change]) -> Result<bool, (ErrorCode, String)> {
        self.write(end, changes).await.map_err(ApiError::into_parts)
    }

    async fn write(&self, end: i64, changes: &[Change]) -> Result<bool, ApiError> {
        let leader = self.topic.find("").await?;
        let mut batch = BatchBuilder::new();
        let now_ms = self.deps.env.clock.now_ms();
        for (key, value) in changes {
            batch.push(now_ms, Some(key.as_bytes()), value.as_deref().map(str::as_bytes), &[]);
        }
        let batch = batch.build();
        let batch =
            batch.map_err(|error| ApiError::new(ErrorCode::MessageTooLarge, error.to_string()))?;
        let outcome =
            self.deps.peers.write(leader, self.topic.name, with_base_offset(end, &batch)).await;
        let outcome = outcome.map_err(|error| unreachable(&error))?;
        match error_code(outcome.error_code) {
            ErrorCode::None => Ok(true),
            ErrorCode::OffsetOutOfRange => Ok(false),
            code => {
                let text = outcome.error_message.as_deref().unwrap_or(code.text());
                Err(ApiError::new(code, text))
            }
        }
    }
}

/// Stores the expected end offset in the batch's base offset, which the checksum does not cover.
fn with_base_offset(end: i64, batch: &[u8]) -> Bytes {
    let mut batch = BytesMut::from(batch);
    batch[..8].copy_from_slice(&end.to_be_bytes());
    batch.freeze()
}

fn unreachable(error: &impl ToString) -> ApiError {
    ApiError::new(ErrorCode::LeaderNotAvailable, error.to_string())
}

//! Fetches records from the nearest replica.
//!
//! A local replica is preferred, even a follower. If there is none or it lags, the leader is used.
//! Records of aborted transactions are optionally filtered out.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use base64::prelude::{Engine as _, BASE64_STANDARD};
use bytes::Bytes;
use headrace_cluster::NodeId;
use headrace_env::TaskSet;
use headrace_wire::aborted::AbortedFilter;
use headrace_wire::messages::fetch::{FetchPartition, FetchTopic, PartitionData};
use headrace_wire::messages::FetchRequest;
use headrace_wire::records::{batches, BatchBuilder, Record, RecordIter};
use headrace_wire::{DecodeError, ErrorCode, Records, Str};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};
use tokio::time::{timeout_at, Instant};

use super::filter::{RecordView, Selector};
use super::mask::{mask_path, Masks};
use super::{InternalClient, User};

/// The last version that identifies topics by name.
const VERSION: i16 = 12;
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// How long available records are held back for a broker that is slow to respond.
const SLOW_BROKER_WAIT: Duration = Duration::from_secs(2);
/// Tiny records cost the control plane far more than their bytes.
const MAX_RECORDS: usize = 100_000;

/// Partitions that have records or an error, by their index in the request.
type Responses = BTreeMap<usize, PartitionData>;
/// The partitions to fetch from each broker, with their index in the request.
type Routes = BTreeMap<NodeId, Vec<(usize, FetchPosition)>>;

/// Remaining capacity of a response. The first record is exempt from the byte limit.
struct Budget {
    bytes: usize,
    records: usize,
    is_untouched: bool,
}

#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FetchPosition {
    topic: String,
    partition: i32,
    offset: i64,
}

impl FetchPosition {
    pub(super) fn new(topic: &str, partition: i32, offset: i64) -> FetchPosition {
        FetchPosition { topic: topic.to_owned(), partition, offset }
    }
}

/// Size and wait limits for a fetch.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FetchOptions {
    max_bytes: i32,
    #[serde(default)]
    max_records: Option<usize>,
    min_bytes: i32,
    wait_ms: u64,
    read_committed: bool,
}

impl FetchOptions {
    /// Returns `read_committed` options that complete as soon as any record is available.
    pub(super) fn committed(max_bytes: i32, wait_ms: u64) -> FetchOptions {
        FetchOptions { max_bytes, max_records: None, min_bytes: 1, wait_ms, read_committed: true }
    }
}

/// The fetch result for one partition.
#[derive(Debug, Serialize, JsonSchema)]
pub struct FetchedPartition {
    topic: String,
    partition: i32,
    pub(super) error: i16,
    /// The decode error, if the records at the next offset are corrupt.
    pub(super) decode_error: Option<String>,
    /// The next offset to fetch.
    pub(super) next_offset: i64,
    log_start_offset: i64,
    high_watermark: i64,
    pub(super) records: Vec<FetchedRecord>,
}

/// Offset, timestamp, key, value, headers.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct FetchedRecord(i64, i64, Base64, Base64, Vec<(String, Base64)>);

#[derive(Debug, JsonSchema)]
#[schemars(inline)]
struct Base64(#[schemars(with = "Option<String>")] Option<Bytes>);

impl Serialize for Base64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.0 {
            Some(bytes) => serializer.serialize_str(&BASE64_STANDARD.encode(bytes)),
            None => serializer.serialize_none(),
        }
    }
}

impl FetchedRecord {
    pub fn offset(&self) -> i64 {
        self.0
    }

    /// Returns the combined size of the key and value in bytes.
    pub fn size(&self) -> usize {
        let size = |data: &Base64| data.0.as_ref().map_or(0, Bytes::len);
        size(&self.2) + size(&self.3)
    }

    /// Returns the view that filters evaluate.
    pub fn view(&self, partition: i32) -> RecordView<'_> {
        let headers = self.4.iter().map(|(name, value)| (name.into(), value.0.as_deref()));
        let parts = [self.2 .0.as_deref(), self.3 .0.as_deref()];
        RecordView::new((partition, self.0), parts, headers.collect())
    }

    /// Adds it to a batch that starts at most `i32::MAX` offsets earlier, at `base_offset`.
    pub fn push_to(&self, batch: &mut BatchBuilder, base_offset: i64) {
        let headers = self.4.iter().map(|(name, value)| (&**name, value.0.as_deref()));
        let (key, value) = (self.2 .0.as_deref(), self.3 .0.as_deref());
        batch.push_at((self.0 - base_offset) as i32, self.1, key, value, &Vec::from_iter(headers));
    }

    fn mask(&mut self, part: &Selector) {
        let mask = |data: &mut Base64, steps| data.0 = data.0.as_ref().map(|d| mask_path(d, steps));
        match part {
            Selector::Key(steps) => mask(&mut self.2, steps),
            Selector::Value(steps) => mask(&mut self.3, steps),
            Selector::Header(name) => {
                let named = self.4.iter_mut().filter(|(key, _)| key == name);
                named.for_each(|(_, value)| mask(value, &[]));
            }
            _ => {}
        }
    }
}

impl From<Record> for FetchedRecord {
    fn from(record: Record) -> Self {
        let name = |key: &Bytes| String::from_utf8_lossy(key).into_owned();
        let headers = record.headers.into_iter();
        let headers = headers.map(|header| (name(&header.key), Base64(header.value)));
        let (key, value) = (Base64(record.key), Base64(record.value));
        FetchedRecord(record.offset, record.timestamp_ms, key, value, headers.collect())
    }
}

impl InternalClient {
    /// Fetches until any partition has records or an error, or until the wait time expires.
    /// Partitions without new data are omitted.
    pub async fn fetch(
        &self,
        user: &User,
        positions: &[FetchPosition],
        options: FetchOptions,
    ) -> Vec<FetchedPartition> {
        let deadline = Instant::now() + Duration::from_millis(options.wait_ms);
        // The first partitions can use up `max_bytes`; a fixed order would starve the others.
        let mut order: Vec<usize> = (0..positions.len()).collect();
        order.sort_by_cached_key(|_| self.deps.env.random.next_u64());
        let mut lagging = HashSet::new();
        loop {
            let (mut routes, mut responses) = (Routes::new(), Responses::new());
            for &index in &order {
                let position = &positions[index];
                match self.nearest_replica(
                    &position.topic,
                    position.partition,
                    lagging.contains(&index),
                ) {
                    Ok(node) => routes.entry(node).or_default().push((index, position.clone())),
                    Err(ErrorCode::LeaderNotAvailable) => {}
                    Err(code) => {
                        let data = PartitionData { error_code: code.code(), ..Default::default() };
                        responses.insert(index, data);
                    }
                }
            }
            self.poll_brokers(user, &routes, options, deadline, &mut responses).await;
            let mut budget = Budget {
                bytes: usize::try_from(options.max_bytes).unwrap_or(0),
                records: options.max_records.unwrap_or(MAX_RECORDS),
                is_untouched: true,
            };
            let mut fetched = BTreeMap::new();
            for (index, data) in order.iter().filter_map(|index| responses.remove_entry(index)) {
                if data.error_code == ErrorCode::NotLeaderOrFollower.code() {
                    lagging.insert(index);
                } else {
                    fetched.insert(
                        index,
                        FetchedPartition::read(&positions[index], data, &mut budget),
                    );
                }
            }
            fetched.retain(|index, partition| partition.has_progress(&positions[*index]));
            if !fetched.is_empty() || Instant::now() >= deadline {
                return fetched.into_values().collect();
            }
            // Allow time for a leader election.
            tokio::time::sleep_until(deadline.min(Instant::now() + RETRY_BACKOFF)).await;
        }
    }

    /// Collects immediately available records from all brokers, then long-polls if they total less
    /// than `min_bytes`.
    async fn poll_brokers(
        &self,
        user: &User,
        routes: &Routes,
        options: FetchOptions,
        until: Instant,
        responses: &mut Responses,
    ) {
        // Long polls alone are a race that the nearest broker with a backlog always wins.
        if routes.len() > 1 || !responses.is_empty() {
            let mut requests = self.send_fetches(user, routes, options, Duration::ZERO);
            let deadline = Instant::now() + SLOW_BROKER_WAIT;
            while let Ok(Some(response)) = timeout_at(deadline, requests.join_next()).await {
                responses.extend(response.unwrap_or_default());
            }
            let bytes: usize = responses.values().map(record_bytes).sum();
            let has_error = responses.values().any(|data| data.error_code != 0);
            if has_error || bytes >= usize::try_from(options.min_bytes).unwrap_or(0) {
                return;
            }
        }
        let wait = until.saturating_duration_since(Instant::now());
        let mut requests = self.send_fetches(user, routes, options, wait);
        while let Some(response) = requests.join_next().await {
            let response = response.unwrap_or_default();
            if !response.is_empty() {
                responses.extend(response);
                return;
            }
        }
    }

    /// Sends one Fetch request to each broker.
    fn send_fetches(
        &self,
        user: &User,
        routes: &Routes,
        options: FetchOptions,
        wait: Duration,
    ) -> TaskSet<Responses> {
        let mut requests = TaskSet::new();
        for (&node, partitions) in routes {
            let (client, user) = (self.clone(), user.clone());
            let request = request(partitions, options, wait);
            let indexes: Vec<usize> = partitions.iter().map(|(index, _)| *index).collect();
            requests.spawn(async move {
                let Ok(response) = client.send(Some(&user), node, VERSION, &request).await else {
                    return Responses::new();
                };
                let partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
                let indexed = indexes.into_iter().zip(partitions);
                indexed.filter(|(_, data)| data.error_code != 0 || record_bytes(data) > 0).collect()
            });
        }
        requests
    }

    fn nearest_replica(
        &self,
        topic: &str,
        partition: i32,
        is_lagging: bool,
    ) -> Result<NodeId, ErrorCode> {
        let node = &self.deps.node;
        let group = node.image().partition(topic, partition).map(|metadata| metadata.group);
        let group = group.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let is_local = node.partition(group).is_some_and(|replica| replica.leader().is_some());
        match node.node_id().filter(|_| is_local && !is_lagging) {
            Some(local) => Ok(local),
            None => self.leader(topic, partition),
        }
    }
}

fn record_bytes(data: &PartitionData) -> usize {
    data.records.as_ref().map_or(0, Records::len)
}

/// Builds one topic entry per partition, so that the response preserves the order.
fn request(
    positions: &[(usize, FetchPosition)],
    options: FetchOptions,
    wait: Duration,
) -> FetchRequest {
    let topics = positions.iter().map(|(_, position)| {
        let partition = FetchPartition {
            partition: position.partition,
            fetch_offset: position.offset,
            partition_max_bytes: options.max_bytes,
            ..Default::default()
        };
        FetchTopic {
            topic: Str::from(&position.topic),
            partitions: vec![partition],
            ..Default::default()
        }
    });
    FetchRequest {
        replica_id: -1,
        max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: options.min_bytes,
        max_bytes: options.max_bytes,
        isolation_level: i8::from(options.read_committed),
        session_epoch: -1,
        topics: topics.collect(),
        ..Default::default()
    }
}

impl FetchedPartition {
    pub(super) fn is_for(&self, topic: &str, partition: i32) -> bool {
        self.topic == topic && self.partition == partition
    }

    /// Applies the topic's field masks.
    pub fn masked(mut self, masks: &Masks) -> FetchedPartition {
        for part in masks.for_topic(&self.topic) {
            self.records.iter_mut().for_each(|record| record.mask(part));
        }
        self
    }

    fn empty(position: &FetchPosition, error: i16) -> FetchedPartition {
        let FetchPosition { topic, partition, offset } = position.clone();
        let (decode_error, records) = (None, Vec::new());
        FetchedPartition {
            topic,
            partition,
            error,
            decode_error,
            next_offset: offset,
            log_start_offset: -1,
            high_watermark: -1,
            records,
        }
    }

    /// Returns whether there is an error or the position advanced. Transaction markers and
    /// compaction gaps advance it without yielding records.
    fn has_progress(&self, position: &FetchPosition) -> bool {
        self.error != 0 || self.decode_error.is_some() || self.next_offset > position.offset
    }

    /// Decodes as many records as the budget allows.
    fn read(
        position: &FetchPosition,
        data: PartitionData,
        budget: &mut Budget,
    ) -> FetchedPartition {
        let mut fetched = FetchedPartition::empty(position, data.error_code);
        (fetched.log_start_offset, fetched.high_watermark) =
            (data.log_start_offset, data.high_watermark);
        let aborted = data.aborted_transactions.unwrap_or_default().into_iter();
        let mut aborted =
            AbortedFilter::new(aborted.map(|txn| (txn.first_offset, txn.producer_id)));
        let records = data.records.unwrap_or_default().into_bytes();
        if let Err(error) = fetched.decode_records(records, &mut aborted, budget) {
            fetched.decode_error = Some(error.to_string());
        }
        fetched
    }

    fn decode_records(
        &mut self,
        records: Bytes,
        aborted: &mut AbortedFilter,
        budget: &mut Budget,
    ) -> Result<(), DecodeError> {
        for parsed in batches(records) {
            let (header, batch) =
                parsed.map_err(|_| DecodeError::Record("the batch is malformed"))?;
            let end = header.next_offset();
            if aborted.accepts(&header) {
                for record in RecordIter::new(header, &batch)? {
                    let record = record?;
                    if record.offset < self.next_offset {
                        continue;
                    }
                    let len_of = |data: &Option<Bytes>| data.as_ref().map_or(0, Bytes::len);
                    let headers = record.headers.iter().map(|h| h.key.len() + len_of(&h.value));
                    let size = len_of(&record.key) + len_of(&record.value) + headers.sum::<usize>();
                    if budget.records == 0 || (size > budget.bytes && !budget.is_untouched) {
                        return Ok(());
                    }
                    budget.bytes = budget.bytes.saturating_sub(size);
                    budget.records -= 1;
                    budget.is_untouched = false;
                    self.next_offset = record.offset + 1;
                    self.records.push(record.into());
                }
            }
            self.next_offset = self.next_offset.max(end);
        }
        Ok(())
    }
}

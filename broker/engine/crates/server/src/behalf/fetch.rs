//! Records, read wherever they are nearest.
//!
//! A replica on this node serves, also one that follows; where there is none, or it is behind, the
//! leader does. Records of transactions that were given up are left out on request.

use std::cell::OnceCell;
use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use base64::prelude::{Engine as _, BASE64_STANDARD};
use bytes::Bytes;
use headrace_cluster::NodeId;
use headrace_wire::aborted::Aborted;
use headrace_wire::messages::fetch::{FetchPartition, FetchTopic, PartitionData};
use headrace_wire::messages::FetchRequest;
use headrace_wire::records::{batches, Record, RecordIter};
use headrace_wire::{DecodeError, ErrorCode, Records, Str};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::task::JoinSet;
use tokio::time::{timeout_at, Instant};

use super::filter::{Looked, Part};
use super::mask::{hide, Masks};
use super::scan::Range;
use super::{Deputy, User};

/// The last version that names topics.
const VERSION: i16 = 12;
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// How long available records are held back for a broker that is slow to respond.
const SLOW_BROKER_WAIT: Duration = Duration::from_secs(2);
/// Tiny records cost the control plane far more than their bytes.
const RECORDS_MAX: usize = 100_000;

/// Partitions that have records or an error, by their index in the request.
type Responses = BTreeMap<usize, PartitionData>;
/// The partitions to fetch from each broker, with their index in the request.
type Routes = BTreeMap<NodeId, Vec<(usize, Wanted)>>;

/// What still fits into a response. Its first record is exempt from the byte limit.
struct Budget {
    bytes: usize,
    records: usize,
    is_untouched: bool,
}

/// Where to read on.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Wanted {
    topic: String,
    partition: i32,
    offset: i64,
}

impl Wanted {
    pub(super) fn new(topic: &str, partition: i32, offset: i64) -> Wanted {
        Wanted { topic: topic.to_owned(), partition, offset }
    }
}

/// How much, and how long to wait for it.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HowToFetch {
    max_bytes: i32,
    #[serde(default)]
    max_records: Option<usize>,
    min_bytes: i32,
    wait_ms: u64,
    read_committed: bool,
}

impl HowToFetch {
    /// Committed records, as soon as there are some.
    pub(super) fn committed(max_bytes: i32, wait_ms: u64) -> HowToFetch {
        HowToFetch { max_bytes, max_records: None, min_bytes: 1, wait_ms, read_committed: true }
    }
}

/// What a partition has from an offset on.
#[derive(Debug, Serialize)]
pub struct Fetched {
    topic: String,
    partition: i32,
    pub(super) error: i16,
    /// Why the records from `next` on cannot be read.
    pub(super) damage: Option<String>,
    /// Where to read on.
    pub(super) next: i64,
    /// The first offset, and the one behind the last committed record.
    start: i64,
    end: i64,
    pub(super) records: Vec<Shown>,
}

/// Offset, timestamp, key, value, headers.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Shown(i64, i64, Base64, Base64, Vec<(String, Base64)>);

#[derive(Debug)]
struct Base64(Option<Bytes>);

impl Serialize for Base64 {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match &self.0 {
            Some(bytes) => to.serialize_str(&BASE64_STANDARD.encode(bytes)),
            None => to.serialize_none(),
        }
    }
}

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let text = Option::<String>::deserialize(from)?;
        let data = text.map(|text| BASE64_STANDARD.decode(text).map_err(D::Error::custom));
        Ok(Base64(data.transpose()?.map(Bytes::from)))
    }
}

impl Shown {
    pub fn offset(&self) -> i64 {
        self.0
    }

    /// Bytes of the key and the value.
    pub fn size(&self) -> usize {
        let size = |data: &Base64| data.0.as_ref().map_or(0, Bytes::len);
        size(&self.2) + size(&self.3)
    }

    /// As conditions see it.
    pub fn looked(&self, partition: i32) -> Looked<'_> {
        let (key_read, value_read) = (OnceCell::new(), OnceCell::new());
        let headers = self.4.iter().map(|(name, value)| (&**name, value.0.as_deref()));
        Looked {
            partition,
            offset: self.0,
            key: self.2 .0.as_deref(),
            value: self.3 .0.as_deref(),
            headers: headers.collect(),
            key_read,
            value_read,
        }
    }

    fn hide(&mut self, part: &Part) {
        let hide = |data: &mut Base64, steps| data.0 = data.0.as_ref().map(|d| hide(d, steps));
        match part {
            Part::Key(steps) => hide(&mut self.2, steps),
            Part::Value(steps) => hide(&mut self.3, steps),
            Part::Header(name) => {
                let named = self.4.iter_mut().filter(|(known, _)| known == name);
                named.for_each(|(_, value)| hide(value, &[]));
            }
            _ => {}
        }
    }
}

impl From<Record> for Shown {
    fn from(record: Record) -> Self {
        let name = |key: &Bytes| String::from_utf8_lossy(key).into_owned();
        let headers = record.headers.into_iter();
        let headers = headers.map(|header| (name(&header.key), Base64(header.value)));
        let (key, value) = (Base64(record.key), Base64(record.value));
        Shown(record.offset, record.timestamp_ms, key, value, headers.collect())
    }
}

impl Deputy {
    /// Reads on in these partitions. Answers as soon as one of them has something to say, else when
    /// the time is up; those that have nothing are left out.
    pub async fn fetch(&self, user: &User, wanted: &[Wanted], how: HowToFetch) -> Vec<Fetched> {
        let until = Instant::now() + Duration::from_millis(how.wait_ms);
        // The first partitions can use up `max_bytes`; a fixed order would starve the others.
        let mut order: Vec<usize> = (0..wanted.len()).collect();
        order.sort_by_cached_key(|_| self.broker.env.random.next_u64());
        let mut behind = HashSet::new();
        loop {
            let (mut routes, mut responses) = (Routes::new(), Responses::new());
            for &index in &order {
                let position = &wanted[index];
                match self.nearest(&position.topic, position.partition, behind.contains(&index)) {
                    Ok(node) => routes.entry(node).or_default().push((index, position.clone())),
                    Err(ErrorCode::LeaderNotAvailable) => {}
                    Err(code) => {
                        let data = PartitionData { error_code: code.code(), ..Default::default() };
                        responses.insert(index, data);
                    }
                }
            }
            self.poll_brokers(user, &routes, how, until, &mut responses).await;
            let mut budget = Budget {
                bytes: usize::try_from(how.max_bytes).unwrap_or(0),
                records: how.max_records.unwrap_or(RECORDS_MAX),
                is_untouched: true,
            };
            let mut fetched = BTreeMap::new();
            for (index, data) in order.iter().filter_map(|index| responses.remove_entry(index)) {
                if data.error_code == ErrorCode::NotLeaderOrFollower.code() {
                    behind.insert(index);
                } else {
                    fetched.insert(index, Fetched::read(&wanted[index], data, &mut budget));
                }
            }
            fetched.retain(|index, partition| partition.goes_beyond(&wanted[*index]));
            if !fetched.is_empty() || Instant::now() >= until {
                return fetched.into_values().collect();
            }
            // an election takes a moment
            tokio::time::sleep_until(until.min(Instant::now() + RETRY_AFTER)).await;
        }
    }

    /// Collects what every broker has now; if that is too little, waits for the first with more.
    async fn poll_brokers(
        &self,
        user: &User,
        routes: &Routes,
        how: HowToFetch,
        until: Instant,
        responses: &mut Responses,
    ) {
        // Long polls alone are a race that the nearest broker with a backlog always wins.
        if routes.len() > 1 || !responses.is_empty() {
            let mut requests = self.send_fetches(user, routes, how, Duration::ZERO);
            let deadline = Instant::now() + SLOW_BROKER_WAIT;
            while let Ok(Some(response)) = timeout_at(deadline, requests.join_next()).await {
                responses.extend(response.unwrap_or_default());
            }
            let bytes: usize = responses.values().map(record_bytes).sum();
            let has_error = responses.values().any(|data| data.error_code != 0);
            if has_error || bytes >= usize::try_from(how.min_bytes).unwrap_or(0) {
                return;
            }
        }
        let wait = until.saturating_duration_since(Instant::now());
        let mut requests = self.send_fetches(user, routes, how, wait);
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
        how: HowToFetch,
        wait: Duration,
    ) -> JoinSet<Responses> {
        let mut requests = JoinSet::new();
        for (&node, partitions) in routes {
            let (deputy, user) = (self.clone(), user.clone());
            let request = request(partitions, how, wait);
            let indexes: Vec<usize> = partitions.iter().map(|(index, _)| *index).collect();
            requests.spawn(async move {
                let Ok(response) = deputy.ask(Some(&user), node, VERSION, &request).await else {
                    return Responses::new();
                };
                let partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
                let indexed = indexes.into_iter().zip(partitions);
                indexed.filter(|(_, data)| data.error_code != 0 || record_bytes(data) > 0).collect()
            });
        }
        requests
    }

    fn nearest(&self, topic: &str, partition: i32, is_behind: bool) -> Result<NodeId, ErrorCode> {
        let node = &self.broker.node;
        let group = node.image().partition(topic, partition).map(|found| found.group);
        let group = group.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let is_here = node.partition(group).is_some_and(|replica| replica.leader().is_some());
        match node.node_id().filter(|_| is_here && !is_behind) {
            Some(here) => Ok(here),
            None => self.leader(topic, partition),
        }
    }
}

fn record_bytes(data: &PartitionData) -> usize {
    data.records.as_ref().map_or(0, Records::len)
}

/// An entry for each partition, so that answers come in the same order.
fn request(wanted: &[(usize, Wanted)], how: HowToFetch, wait: Duration) -> FetchRequest {
    let topics = wanted.iter().map(|(_, one)| {
        let partition = FetchPartition {
            partition: one.partition,
            fetch_offset: one.offset,
            partition_max_bytes: how.max_bytes,
            ..Default::default()
        };
        FetchTopic {
            topic: Str::from(&one.topic),
            partitions: vec![partition],
            ..Default::default()
        }
    });
    FetchRequest {
        replica_id: -1,
        max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: how.min_bytes,
        max_bytes: how.max_bytes,
        isolation_level: i8::from(how.read_committed),
        session_epoch: -1,
        topics: topics.collect(),
        ..Default::default()
    }
}

impl Fetched {
    pub(super) fn is_of(&self, range: &Range) -> bool {
        range.is(&self.topic, self.partition)
    }

    /// Without what nobody shall see.
    pub fn masked(mut self, masks: &Masks) -> Fetched {
        for part in masks.of(&self.topic) {
            self.records.iter_mut().for_each(|record| record.hide(part));
        }
        self
    }

    fn empty(wanted: &Wanted, error: i16) -> Fetched {
        let Wanted { topic, partition, offset } = wanted.clone();
        let (damage, records) = (None, Vec::new());
        Fetched { topic, partition, error, damage, next: offset, start: -1, end: -1, records }
    }

    /// Whether there is something new. That may be no record: a transaction's end, or a gap.
    fn goes_beyond(&self, wanted: &Wanted) -> bool {
        self.error != 0 || self.damage.is_some() || self.next > wanted.offset
    }

    /// Takes the records that fit into the budget.
    fn read(wanted: &Wanted, data: PartitionData, budget: &mut Budget) -> Fetched {
        let mut fetched = Fetched::empty(wanted, data.error_code);
        (fetched.start, fetched.end) = (data.log_start_offset, data.high_watermark);
        let aborted = data.aborted_transactions.unwrap_or_default().into_iter();
        let mut aborted = Aborted::new(aborted.map(|one| (one.first_offset, one.producer_id)));
        let records = data.records.unwrap_or_default().into_bytes();
        if let Err(error) = fetched.take(records, &mut aborted, budget) {
            fetched.damage = Some(error.to_string());
        }
        fetched
    }

    fn take(
        &mut self,
        records: Bytes,
        aborted: &mut Aborted,
        budget: &mut Budget,
    ) -> Result<(), DecodeError> {
        for item in batches(records) {
            let (header, batch) =
                item.map_err(|_| DecodeError::Record("the batch is malformed"))?;
            let end = header.next_offset();
            if aborted.passes(&header) {
                for record in RecordIter::new(header, &batch)? {
                    let record = record?;
                    if record.offset < self.next {
                        continue;
                    }
                    let sized = |data: &Option<Bytes>| data.as_ref().map_or(0, Bytes::len);
                    let headers = record.headers.iter().map(|h| h.key.len() + sized(&h.value));
                    let size = sized(&record.key) + sized(&record.value) + headers.sum::<usize>();
                    if budget.records == 0 || (size > budget.bytes && !budget.is_untouched) {
                        return Ok(());
                    }
                    budget.bytes = budget.bytes.saturating_sub(size);
                    budget.records -= 1;
                    budget.is_untouched = false;
                    self.next = record.offset + 1;
                    self.records.push(record.into());
                }
            }
            self.next = self.next.max(end);
        }
        Ok(())
    }
}

//! Builds dead letters and writes them to a share group's dead-letter topic (KIP-1191).

use std::iter::Peekable;
use std::net::Ipv4Addr;

use bytes::Bytes;
use headrace_cluster::controller::command::NewTopic;
use headrace_cluster::controller::{names, ControllerReply};
use headrace_cluster::image::{Image, Topic};
use headrace_cluster::{identity, Isolation, PartitionError, PartitionHandle};
use headrace_groups::share::{DeadLetter, DeadLetterCause, StateKey};
use headrace_wire::batch::HEADER_BYTES;
use headrace_wire::records::{batches, BatchBuilder, Record, RecordIter};
use headrace_wire::ErrorCode;

use super::config::dead_letter_topic;
use super::ShareService;
use crate::topic::create_command;

/// The topic property that allows share groups to write to a topic.
const ENABLE: &str = "errors.deadletterqueue.group.enable";
/// The size at which a batch is complete. A single dead letter can be larger.
const BATCH_BYTES: usize = 1 << 20;
/// An upper bound on a dead letter's framing, header names, numbers and cause.
const OVERHEAD_BYTES: usize = 320;
/// An upper bound on the numbers and separators in a generated key.
const KEY_OVERHEAD_BYTES: usize = 40;
/// Topics accept this timestamp whatever their leader's clock shows.
const NO_TIMESTAMP: i64 = -1;

/// Why dead letters were not written.
pub(super) enum Failure {
    /// The write is worth repeating.
    Unavailable(String),
    /// The configuration does not allow the write, or the topic rejects it.
    Refused(String),
    /// The topic rejects something in this batch, but may accept other letters.
    Invalid(ErrorCode, String),
}

impl Failure {
    fn from_code(code: i16, message: String) -> Failure {
        match ErrorCode::try_from(code) {
            Ok(code) if code.retriable() => Failure::Unavailable(message),
            // Too few nodes are alive for the default replication factor.
            Ok(ErrorCode::InvalidReplicationFactor) => Failure::Unavailable(message),
            Ok(
                code @ (ErrorCode::InvalidRecord
                | ErrorCode::InvalidTimestamp
                | ErrorCode::MessageTooLarge),
            ) => Failure::Invalid(code, message),
            _ => Failure::Refused(message),
        }
    }
}

impl ShareService {
    /// Writes one batch with the first of `letters`. Returns how many the outcome applies to.
    ///
    /// If the topic rejects the timestamp, or the record of a single letter, it is left out.
    pub(super) async fn write_dead_letters(
        &self,
        key: &StateKey,
        handle: &PartitionHandle,
        mut letters: &[DeadLetter],
    ) -> (usize, Result<(), Failure>) {
        if let Err(failure) = self.create_dead_letter_topic(&key.group).await {
            return (letters.len(), Err(failure));
        }
        let image = self.node.image();
        let topic = match target(&image, &key.group) {
            Ok(topic) => topic,
            Err(failure) => return (letters.len(), Err(failure)),
        };
        let copy = image.group_property(&key.group, "errors.deadletterqueue.copy.record.enable");
        let mut copy = copy == Some("true");
        let source_topic = image.topic_by_id(key.topic);
        let mut envelope = Envelope {
            key: key.clone(),
            topic: source_topic.map_or_else(|| key.topic.to_string(), |t| t.name.to_string()),
            timestamp_ms: self.node.cluster_time().now_ms,
            needs_key: topic.config.cleanup_policy.compact,
            max_bytes: topic.config.max_message_bytes as usize,
        };
        let mut evicted = Vec::new();
        let first = letters.first().map(|letter| letter.offset);
        if let Some(offset) = first.filter(|&offset| copy && offset < handle.offsets().local_start)
        {
            match handle.read_remote(offset, BATCH_BYTES, Isolation::ReadUncommitted).await {
                Ok(read) => {
                    let count = letters.partition_point(|letter| letter.offset < read.next_offset);
                    (letters, evicted) = (&letters[..count.max(1)], read.batches);
                }
                Err(PartitionError::OutOfRange { .. }) => letters = &letters[..1],
                Err(error) => return (letters.len(), Err(Failure::Unavailable(error.to_string()))),
            }
        }
        loop {
            let evicted = evicted.clone();
            let source = copy.then(|| Source { handle: handle.clone(), evicted, batch: None });
            let (template, pending) = (envelope.clone(), letters.to_vec());
            let build = move || template.build(&pending, source);
            let builder = self.disk.run(Ipv4Addr::UNSPECIFIED.into(), build).await;
            letters = &letters[..builder.len()];
            let outcome = match builder.build() {
                Ok(batch) => self.produce(&image, topic, key.partition, batch).await,
                Err(error) => Err(Failure::Refused(error.to_string())),
            };
            match outcome {
                Err(Failure::Invalid(ErrorCode::InvalidTimestamp, _))
                    if envelope.timestamp_ms != NO_TIMESTAMP =>
                {
                    envelope.timestamp_ms = NO_TIMESTAMP;
                }
                Err(Failure::Invalid(..)) if copy && letters.len() == 1 => copy = false,
                outcome => return (letters.len(), outcome),
            }
        }
    }

    /// Creates the group's dead-letter topic if it is missing and the cluster allows that.
    async fn create_dead_letter_topic(&self, group: &str) -> Result<(), Failure> {
        let image = self.node.image();
        let name = target_name(&image, group)?;
        if image.topic(name).is_some() {
            return Ok(());
        }
        if !image.local_config().auto_create_dead_letter_topics {
            return Err(Failure::Refused(format!("topic {name} not found; create it")));
        }
        let mut topic = NewTopic::with_defaults(name, identity::random_uuid(&*self.env.random));
        let configs = [(ENABLE, "true"), ("message.timestamp.type", "CreateTime")];
        topic.configs = configs.map(|(key, value)| (key.into(), Some(value.into()))).into();
        let reply = self.node.controller_request(create_command(&self.node, &image, topic)).await;
        let reply = reply.map_err(|error| Failure::Unavailable(error.to_string()))?;
        let ControllerReply::Topics(results) = reply else { return Ok(()) };
        match results.into_iter().find_map(|result| result.error) {
            Some(error) if error.code.0 != ErrorCode::TopicAlreadyExists.code() => {
                Err(Failure::from_code(error.code.0, error.message))
            }
            _ => Ok(()),
        }
    }

    /// Writes to the partition with the source's index, modulo the partition count.
    async fn produce(
        &self,
        image: &Image,
        topic: &Topic,
        source_partition: i32,
        batch: Bytes,
    ) -> Result<(), Failure> {
        let name = &*topic.name;
        let index = source_partition % i32::try_from(topic.partitions.len()).unwrap_or(1).max(1);
        let leader = image.partition(name, index).and_then(|p| self.node.leader(p.group));
        let Some(leader) = leader else {
            return Err(Failure::Unavailable(format!("{name}-{index} has no leader")));
        };
        let response = self.peers.write_partition(leader.leader, name, index, batch).await;
        let response = response.map_err(|error| Failure::Unavailable(error.to_string()))?;
        let (code, message) = (response.error_code, response.error_message.unwrap_or_default());
        match code {
            0 => Ok(()),
            _ => Err(Failure::from_code(code, format!("{name}-{index}: error {code}: {message}"))),
        }
    }
}

/// Returns the name of the group's dead-letter topic if the cluster allows it.
fn target_name<'i>(image: &'i Image, group: &str) -> Result<&'i str, Failure> {
    let prefix = &image.local_config().dead_letter_topic_prefix;
    let reason = match dead_letter_topic(image, group) {
        None => "the group no longer has a dead-letter topic".to_owned(),
        // Nodes can write to these topics, but must not do so on behalf of a client.
        Some(name) if names::is_system_topic(name) => format!("{name} is a system topic"),
        Some(name) if !name.starts_with(prefix) => {
            format!("the name of topic {name} must start with '{prefix}'")
        }
        Some(name) => return Ok(name),
    };
    Err(Failure::Refused(reason))
}

/// Returns the group's dead-letter topic, which the controller is known to have.
fn target<'i>(image: &'i Image, group: &str) -> Result<&'i Topic, Failure> {
    let name = target_name(image, group)?;
    let Some(topic) = image.topic(name) else {
        return Err(Failure::Unavailable(format!("topic {name} is being created")));
    };
    match topic.overrides.get(ENABLE).is_some_and(|value| value == "true") {
        true => Ok(topic),
        false => Err(Failure::Refused(format!("topic {name} needs {ENABLE}=true"))),
    }
}

/// What the dead letters of one batch have in common.
#[derive(Clone)]
struct Envelope {
    key: StateKey,
    /// The name of the source topic.
    topic: String,
    timestamp_ms: i64,
    /// Whether the dead-letter topic is compacted.
    needs_key: bool,
    /// `max.message.bytes` of the dead-letter topic.
    max_bytes: usize,
}

impl Envelope {
    /// Adds as many letters as fit, and at least one. A record that cannot be read or is too large
    /// for the topic is not copied.
    fn build(&self, letters: &[DeadLetter], mut source: Option<Source>) -> BatchBuilder {
        let mut builder = BatchBuilder::new();
        let names_bytes = self.topic.len() + self.key.group.len();
        let key_bytes = if self.needs_key { KEY_OVERHEAD_BYTES + names_bytes } else { 0 };
        let bare_bytes = OVERHEAD_BYTES + names_bytes + key_bytes;
        let size = |record: &Record| {
            [&record.key, &record.value].into_iter().flatten().map(Bytes::len).sum::<usize>()
        };
        for letter in letters {
            let record = source.as_mut().and_then(|source| source.read(letter.offset));
            let record = record.filter(|r| HEADER_BYTES + bare_bytes + size(r) <= self.max_bytes);
            let total = builder.size_bytes() + bare_bytes + record.as_ref().map_or(0, size);
            if !builder.is_empty() && total > self.max_bytes.min(BATCH_BYTES) {
                break;
            }
            let (mut key, mut value) = record.map_or((None, None), |r| (r.key, r.value));
            if self.needs_key && key.is_none() {
                // Compaction keeps a record that has a unique key and is not a tombstone.
                let StateKey { group, partition, .. } = &self.key;
                key = Some(format!("{group}:{}:{partition}:{}", self.topic, letter.offset).into());
                value.get_or_insert_default();
            }
            let headers = self.headers(letter);
            let headers = headers.each_ref().map(|(name, value)| (*name, Some(value.as_bytes())));
            builder.push(self.timestamp_ms, key.as_deref(), value.as_deref(), &headers);
        }
        builder
    }

    /// Consumers of dead letters match on these names and causes, so they are Apache Kafka's.
    fn headers(&self, letter: &DeadLetter) -> [(&'static str, String); 6] {
        let cause = match letter.cause {
            DeadLetterCause::Rejected => "Offset rejected by client.",
            DeadLetterCause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
        };
        [
            ("__dlq.errors.topic", self.topic.clone()),
            ("__dlq.errors.partition", self.key.partition.to_string()),
            ("__dlq.errors.offset", letter.offset.to_string()),
            ("__dlq.errors.group", self.key.group.clone()),
            ("__dlq.errors.delivery.count", letter.deliveries.to_string()),
            ("__dlq.errors.message", cause.to_owned()),
        ]
    }
}

/// Reads a partition's records in ascending order, decoding each batch once.
struct Source {
    handle: PartitionHandle,
    /// Batches from the bucket, which take the place of the local log.
    evicted: Vec<Bytes>,
    /// The last offset and the remaining records of the current batch.
    batch: Option<(i64, Peekable<RecordIter>)>,
}

impl Source {
    fn read(&mut self, offset: i64) -> Option<Record> {
        if self.batch.as_ref().is_none_or(|(last, _)| *last < offset) {
            let read = match self.evicted.is_empty() {
                true => {
                    self.handle.read_replica(offset, 1, Isolation::ReadUncommitted).ok()?.batches
                }
                false => self.evicted.clone(),
            };
            let mut read = read.into_iter().flat_map(batches).flatten();
            let (header, batch) = read.find(|(header, _)| header.last_offset() >= offset)?;
            let records = RecordIter::new(header, &batch).ok()?;
            self.batch = Some((header.last_offset(), records.peekable()));
        }
        let (_, records) = self.batch.as_mut()?;
        let up_to_offset = || records.next_if(|r| r.as_ref().is_ok_and(|r| r.offset <= offset));
        std::iter::from_fn(up_to_offset).flatten().find(|record| record.offset == offset)
    }
}

//! Broker-side schema ID validation for produced records.
//!
//! The registry runs outside the engine and polls for pending lookups. Results are cached, so each
//! schema is looked up once per topic.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use headrace_cluster::image::SubjectNameStrategy;
use headrace_wire::messages::produce::BatchIndexAndErrorMessage;
use headrace_wire::records::{Record, RecordIter};
use headrace_wire::{ErrorCode, Str};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::{oneshot, Notify};
use tokio::time::Instant;

use crate::batch_check::{AppendTarget, BatchRejection, ValidatedBatch};
use crate::error::ApiError;

/// Unknown schemas that one pass over a batch collects before the registry is queried.
const UNKNOWN_PER_PASS: usize = 1_000;
/// Negative results expire quickly, because the schema may be registered at any time.
const NEGATIVE_CACHE_TTL: Duration = Duration::from_secs(1);
/// The cache is cleared when it exceeds this size.
const MAX_CACHED: usize = 100_000;
const HEADERS: [&str; 2] = ["__key_schema_id", "__value_schema_id"];
const GUID_BYTES: usize = 16;

/// The schema that a record refers to.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SchemaRef {
    /// The ID that follows the magic byte.
    Id(i32),
    /// A hex-encoded GUID from a record header.
    Guid(String),
}

/// A query whether a schema is registered under the subject that a topic requires.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub struct SchemaLookup {
    pub topic: String,
    pub is_key: bool,
    /// The subject name strategy.
    pub subject: SubjectNameStrategy,
    pub schema: SchemaRef,
}

/// The registry's response to a lookup.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum SchemaVerdict {
    /// Whether the schema is registered.
    All(bool),
    /// The index paths of the registered messages in a Protobuf file.
    Messages(Vec<Vec<i32>>),
}

/// Lookup results for one batch, keyed by `(is_key, schema)`. `None` means pending.
type Verdicts = HashMap<(bool, SchemaRef), Option<SchemaVerdict>>;

#[derive(Default)]
struct State {
    cached: HashMap<SchemaLookup, (SchemaVerdict, Instant)>,
    /// Only one lookup is in flight at a time.
    pending: Option<(SchemaLookup, oneshot::Sender<()>)>,
}

/// Cached lookup results and the pending lookup.
#[derive(Default)]
pub struct SchemaChecks {
    state: Mutex<State>,
    lookup_ready: Notify,
    lookup_lock: tokio::sync::Mutex<()>,
}

/// Returns the schema and the bytes that follow its ID.
fn schema_of<'r>(
    record: &'r Record,
    is_key: bool,
    data: &'r [u8],
) -> Option<(SchemaRef, &'r [u8])> {
    let name = HEADERS[usize::from(!is_key)];
    let header = record.headers.iter().find(|header| *header.key == *name.as_bytes());
    if let Some([1, rest @ ..]) = header.and_then(|header| header.value.as_deref()) {
        let (guid, message) = rest.split_at_checked(GUID_BYTES)?;
        let guid = guid.iter().map(|byte| format!("{byte:02x}")).collect();
        return Some((SchemaRef::Guid(guid), message));
    }
    let (&[magic, id @ ..], message) = data.split_first_chunk::<5>()?;
    (magic == 0).then(|| (SchemaRef::Id(i32::from_be_bytes(id)), message))
}

/// Parses Protobuf message indexes: a zigzag count, then that many indexes. Count 0 means `[0]`.
fn indexes(mut data: &[u8]) -> Vec<i32> {
    let mut number = || {
        let (mut value, mut shift) = (0_u32, 0);
        loop {
            let (&byte, rest) = data.split_first()?;
            data = rest;
            value |= u32::from(byte & 0x7f).checked_shl(shift)?;
            shift += 7;
            if byte < 0x80 {
                return Some((value >> 1) as i32 ^ -((value & 1) as i32));
            }
        }
    };
    match number() {
        Some(count @ 1..=100) => (0..count).map_while(|_| number()).collect(),
        _ => vec![0],
    }
}

fn invalid_record(record: i32, reason: &str) -> BatchRejection {
    let record_error = BatchIndexAndErrorMessage {
        batch_index: record,
        batch_index_error_message: Some(Str::from(reason)),
    };
    let error = ApiError::new(ErrorCode::InvalidRecord, format!("record {record}: {reason}"));
    BatchRejection { records: vec![record_error], ..BatchRejection::by_log(error) }
}

impl SchemaVerdict {
    /// `message`: the bytes after the schema ID.
    fn accepts(&self, message: &[u8]) -> bool {
        match self {
            SchemaVerdict::All(registered) => *registered,
            SchemaVerdict::Messages(registered) => registered.contains(&indexes(message)),
        }
    }
}

impl SchemaChecks {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks every record against the topic's rules. Waits only for schemas that are not cached.
    pub(super) async fn validate(
        &self,
        target: AppendTarget<'_>,
        batch: &ValidatedBatch,
    ) -> Result<(), BatchRejection> {
        let mut verdicts = Verdicts::new();
        loop {
            let unknown = self.scan(target, batch, &mut verdicts)?;
            if unknown.is_empty() {
                return Ok(());
            }
            for lookup in unknown {
                let verdict = self.query(&lookup).await;
                let is_unregistered = verdict == SchemaVerdict::All(false);
                verdicts.insert((lookup.is_key, lookup.schema), Some(verdict));
                if is_unregistered {
                    // The next pass reports the offending record.
                    break;
                }
            }
        }
    }

    /// Checks a batch against the available results and returns the lookups still needed.
    fn scan(
        &self,
        target: AppendTarget<'_>,
        batch: &ValidatedBatch,
        verdicts: &mut Verdicts,
    ) -> Result<Vec<SchemaLookup>, BatchRejection> {
        let rules = target.config.schemas;
        let unreadable = |reason: &dyn std::fmt::Display| {
            ApiError::new(ErrorCode::InvalidRecord, format!("the batch cannot be read: {reason}"))
        };
        let mut unknown = Vec::new();
        let records = RecordIter::new(batch.header, &batch.batch).map_err(|e| unreadable(&e))?;
        for (index, record) in (0..).zip(records) {
            let record = record.map_err(|error| unreadable(&error))?;
            for (is_key, subject) in [(true, rules.key), (false, rules.value)] {
                let (part, data) =
                    if is_key { ("key", &record.key) } else { ("value", &record.value) };
                let (Some(subject), Some(data)) = (subject, data) else { continue };
                let Some((schema, message)) = schema_of(&record, is_key, data) else {
                    return Err(invalid_record(index, &format!("its {part} has no schema ID")));
                };
                let verdict = verdicts.entry((is_key, schema)).or_insert_with_key(|(_, schema)| {
                    let (topic, schema) = (target.topic.to_owned(), schema.clone());
                    let lookup = SchemaLookup { topic, is_key, subject, schema };
                    let cached = self.cached(&lookup);
                    unknown.extend(cached.is_none().then_some(lookup));
                    cached
                });
                if verdict.as_ref().is_some_and(|verdict| !verdict.accepts(message)) {
                    let reason =
                        format!("the schema of its {part} is not registered for the topic");
                    return Err(invalid_record(index, &reason));
                }
            }
            if unknown.len() >= UNKNOWN_PER_PASS {
                break;
            }
        }
        Ok(unknown)
    }

    async fn query(&self, lookup: &SchemaLookup) -> SchemaVerdict {
        let _guard = self.lookup_lock.lock().await;
        loop {
            if let Some(verdict) = self.cached(lookup) {
                return verdict;
            }
            let (sender, reply_rx) = oneshot::channel();
            self.state().pending = Some((lookup.clone(), sender));
            self.lookup_ready.notify_one();
            let _ = reply_rx.await;
        }
    }

    /// Returns the cached result, unless it is an expired negative one.
    fn cached(&self, lookup: &SchemaLookup) -> Option<SchemaVerdict> {
        match self.state().cached.get(lookup) {
            Some((SchemaVerdict::All(false), expires_at)) if Instant::now() >= *expires_at => None,
            entry => entry.map(|(verdict, _)| verdict.clone()),
        }
    }

    /// Waits for the next lookup.
    pub async fn next_lookup(&self) -> SchemaLookup {
        loop {
            if let Some((lookup, _)) = &self.state().pending {
                return lookup.clone();
            }
            self.lookup_ready.notified().await;
        }
    }

    /// Stores the result of a lookup.
    pub fn complete_lookup(&self, lookup: SchemaLookup, verdict: SchemaVerdict) {
        let mut state = self.state();
        if state.cached.len() > MAX_CACHED {
            state.cached.clear();
        }
        if state.pending.as_ref().is_some_and(|(pending, _)| *pending == lookup) {
            // Dropping the sender wakes the waiting request.
            state.pending = None;
        }
        state.cached.insert(lookup, (verdict, Instant::now() + NEGATIVE_CACHE_TTL));
    }

    /// Invalidates the cache after schemas have been deleted.
    pub fn clear_cache(&self) {
        self.state().cached.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protobuf_message_indexes_are_parsed() {
        for (data, expected) in [
            (&[0, 8, 1][..], vec![0]),
            (&[2, 0], vec![0]),
            (&[2, 2], vec![1]),
            (&[4, 2, 0x80, 2], vec![1, 128]),
            (&[], vec![0]),
            (&[0xff; 9], vec![0]),
        ] {
            assert_eq!(indexes(data), expected, "{data:?}");
        }
    }
}

//! Topics that take only records of registered schemas: which schema each record names, and what
//! the registry says to it.
//!
//! Answers are kept, so that the registry is asked once for a schema. It lives outside of the
//! engine and polls for pending lookups.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use headrace_cluster::image::SubjectNames;
use headrace_wire::messages::produce::BatchIndexAndErrorMessage;
use headrace_wire::records::{Record, RecordIter};
use headrace_wire::{ErrorCode, Str};
use serde::{Deserialize, Serialize};
use tokio::sync::{oneshot, Notify};
use tokio::time::Instant;

use super::batch_check::{Checked, Rejected, Target};
use crate::context::Refusal;

/// Unknown schemas that one pass over a batch collects before the registry is queried.
const UNKNOWN_PER_PASS: usize = 1_000;
/// A schema that is missing may be registered at any moment.
const REFUSED_FOR: Duration = Duration::from_secs(1);
/// More answers than topics and schemas that anybody has; then it begins anew.
const KNOWN_MAX: usize = 100_000;
const HEADERS: [&str; 2] = ["__key_schema_id", "__value_schema_id"];
const GUID_BYTES: usize = 16;

/// What a record says of its schema.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Schema {
    /// Byte 0 and the id, before the data.
    Id(i32),
    /// The guid in a header, in hexadecimal digits.
    Guid(String),
}

/// Whether a schema is registered where a topic wants it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SchemaQuestion {
    /// The topic.
    pub topic: String,
    /// Keys, or values.
    pub is_key: bool,
    /// The subject.
    pub subject: SubjectNames,
    /// The schema.
    pub schema: Schema,
}

/// What the registry says.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(untagged)]
pub enum Verdict {
    /// It is, or is not.
    All(bool),
    /// Of a Protobuf file, these messages are, by their indexes.
    Messages(Vec<Vec<i32>>),
}

/// The verdicts for the schemas of one batch, by `(is_key, schema)`; `None`: not known yet.
type Verdicts = HashMap<(bool, Schema), Option<Verdict>>;

#[derive(Default)]
struct State {
    known: HashMap<SchemaQuestion, (Verdict, Instant)>,
    /// One at a time: batches wait their turn.
    asked: Option<(SchemaQuestion, oneshot::Sender<()>)>,
}

/// What is known of producers' schemas, and what the registry is asked.
#[derive(Default)]
pub(crate) struct SchemaChecks {
    state: Mutex<State>,
    news: Notify,
    turn: tokio::sync::Mutex<()>,
}

/// Returns the schema and the bytes that follow its id.
fn schema_of<'r>(record: &'r Record, is_key: bool, data: &'r [u8]) -> Option<(Schema, &'r [u8])> {
    let name = HEADERS[usize::from(!is_key)];
    let header = record.headers.iter().find(|header| *header.key == *name.as_bytes());
    if let Some([1, rest @ ..]) = header.and_then(|header| header.value.as_deref()) {
        let (guid, message) = rest.split_at_checked(GUID_BYTES)?;
        let guid = guid.iter().map(|byte| format!("{byte:02x}")).collect();
        return Some((Schema::Guid(guid), message));
    }
    let (&[magic, id @ ..], message) = data.split_first_chunk::<5>()?;
    (magic == 0).then(|| (Schema::Id(i32::from_be_bytes(id)), message))
}

/// Where a message stands in its Protobuf file: a count and as many numbers, zig-zag; 0: the first.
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

fn refused(record: i32, why: &str) -> Rejected {
    let blamed = BatchIndexAndErrorMessage {
        batch_index: record,
        batch_index_error_message: Some(Str::from(why)),
    };
    let refusal = Refusal::new(ErrorCode::InvalidRecord, format!("record {record}: {why}"));
    Rejected { records: vec![blamed], ..Rejected::by_log(refusal) }
}

impl Verdict {
    /// `message`: the bytes after the schema id.
    fn accepts(&self, message: &[u8]) -> bool {
        match self {
            Verdict::All(registered) => *registered,
            Verdict::Messages(registered) => registered.contains(&indexes(message)),
        }
    }
}

impl SchemaChecks {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks every record against the topic's rules. Waits only for schemas that are not cached.
    pub(super) async fn validate(&self, to: Target<'_>, batch: &Checked) -> Result<(), Rejected> {
        let mut verdicts = Verdicts::new();
        loop {
            let unknown = self.scan(to, batch, &mut verdicts)?;
            if unknown.is_empty() {
                return Ok(());
            }
            for question in unknown {
                let verdict = self.query(&question).await;
                let is_refusal = verdict == Verdict::All(false);
                verdicts.insert((question.is_key, question.schema), Some(verdict));
                if is_refusal {
                    // The next pass finds the record.
                    break;
                }
            }
        }
    }

    /// Applies the known verdicts to a batch and returns the questions that are still open.
    fn scan(
        &self,
        to: Target<'_>,
        batch: &Checked,
        verdicts: &mut Verdicts,
    ) -> Result<Vec<SchemaQuestion>, Rejected> {
        let rules = to.config.schemas;
        let unreadable = |why: &dyn std::fmt::Display| {
            Refusal::new(ErrorCode::InvalidRecord, format!("the batch cannot be read: {why}"))
        };
        let mut unknown = Vec::new();
        let records = RecordIter::new(batch.header, &batch.batch).map_err(|e| unreadable(&e))?;
        for (at, record) in (0..).zip(records) {
            let record = record.map_err(|error| unreadable(&error))?;
            for (is_key, subject) in [(true, rules.key), (false, rules.value)] {
                let (part, data) =
                    if is_key { ("key", &record.key) } else { ("value", &record.value) };
                let (Some(subject), Some(data)) = (subject, data) else { continue };
                let Some((schema, message)) = schema_of(&record, is_key, data) else {
                    return Err(refused(
                        at,
                        &format!("its {part} names no schema of the registry"),
                    ));
                };
                let verdict = verdicts.entry((is_key, schema)).or_insert_with_key(|(_, schema)| {
                    let (topic, schema) = (to.topic.to_owned(), schema.clone());
                    let question = SchemaQuestion { topic, is_key, subject, schema };
                    let cached = self.known(&question);
                    unknown.extend(cached.is_none().then_some(question));
                    cached
                });
                if verdict.as_ref().is_some_and(|verdict| !verdict.accepts(message)) {
                    let why = format!("the schema of its {part} is not registered for the topic");
                    return Err(refused(at, &why));
                }
            }
            if unknown.len() >= UNKNOWN_PER_PASS {
                break;
            }
        }
        Ok(unknown)
    }

    async fn query(&self, question: &SchemaQuestion) -> Verdict {
        let _turn = self.turn.lock().await;
        loop {
            if let Some(verdict) = self.known(question) {
                return verdict;
            }
            let (sender, answered) = oneshot::channel();
            self.state().asked = Some((question.clone(), sender));
            self.news.notify_one();
            let _ = answered.await;
        }
    }

    /// The answer of before, unless it was a refusal some time ago.
    fn known(&self, question: &SchemaQuestion) -> Option<Verdict> {
        match self.state().known.get(question) {
            Some((Verdict::All(false), until)) if Instant::now() >= *until => None,
            found => found.map(|(verdict, _)| verdict.clone()),
        }
    }

    /// What the registry is asked, as soon as that is something.
    pub(crate) async fn question(&self) -> SchemaQuestion {
        loop {
            if let Some((question, _)) = &self.state().asked {
                return question.clone();
            }
            self.news.notified().await;
        }
    }

    /// Takes an answer.
    pub(crate) fn answer(&self, question: SchemaQuestion, verdict: Verdict) {
        let mut state = self.state();
        if state.known.len() > KNOWN_MAX {
            state.known.clear();
        }
        if state.asked.as_ref().is_some_and(|(asked, _)| *asked == question) {
            // dropped with its sender, it wakes who waits
            state.asked = None;
        }
        state.known.insert(question, (verdict, Instant::now() + REFUSED_FOR));
    }

    /// Schemas were deleted: what was right may be wrong now.
    pub(crate) fn forget(&self) {
        self.state().known.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_found_by_its_indexes() {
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

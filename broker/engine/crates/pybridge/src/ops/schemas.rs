//! Operations for the schema registry: its log, ID allocation and schema validation lookups.

use std::time::Duration;

use headrace_cluster::controller::{ControllerCommand, ControllerReply};
use headrace_server::{Change, SchemaLookup, SchemaVerdict, SharedLog};
use headrace_wire::ErrorCode;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::client::Wait;
use super::views::NoArgs;
use super::{done, to_json, Context, Outcome};
use crate::errors::{Code, Failure};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReadFrom {
    offset: i64,
}

#[derive(Serialize, JsonSchema)]
pub struct LogPage {
    /// The topic ID; `None` until the first write creates the topic.
    topic: Option<String>,
    /// (offset, key, value); null for a missing or non-UTF-8 key or value.
    records: Vec<(i64, Option<String>, Option<String>)>,
    next: i64,
    end: i64,
}

pub async fn read(context: &Context, from: ReadFrom) -> Outcome<LogPage> {
    read_log(&context.schemas.log, from).await
}

pub(super) async fn read_log(log: &SharedLog, from: ReadFrom) -> Outcome<LogPage> {
    let page = log.read(from.offset).await.map_err(failure)?;
    let text =
        |bytes: Option<bytes::Bytes>| bytes.and_then(|bytes| String::from_utf8(bytes.into()).ok());
    let records = page.records.into_iter();
    let records = records.map(|record| (record.offset, text(record.key), text(record.value)));
    let topic = page.topic.map(|id| id.to_string());
    to_json(&LogPage { topic, records: records.collect(), next: page.next, end: page.end })
}

/// Changes to append, and the end offset that the writer has read up to.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Append {
    end: i64,
    changes: Vec<Change>,
}

pub async fn append(context: &Context, args: Append) -> Outcome<bool> {
    append_to(&context.schemas.log, args).await
}

/// Appends unless another writer has advanced the end offset.
pub(super) async fn append_to(log: &SharedLog, args: Append) -> Outcome<bool> {
    let appended = log.append(args.end, &args.changes).await.map_err(failure)?;
    to_json(&appended)
}

fn failure((code, text): (ErrorCode, String)) -> Failure {
    let kind = match code {
        ErrorCode::OffsetOutOfRange => Code::NotFound,
        ErrorCode::MessageTooLarge | ErrorCode::InvalidRecord => Code::InvalidArgument,
        ErrorCode::PolicyViolation => return Failure::new(Code::Refused, text),
        ErrorCode::RequestTimedOut => Code::TimedOut,
        _ => Code::NoLeader,
    };
    Failure::new(kind, format!("the topic is unavailable: {text}"))
}

/// The arguments of the controller's schema ID command.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AllocateId {
    context: String,
    highest_used: i32,
    allocate: bool,
}

pub async fn allocate_id(
    context: &Context,
    AllocateId { context: name, highest_used, allocate }: AllocateId,
) -> Outcome<i32> {
    let command = ControllerCommand::AdvanceSchemaId { context: name, highest_used, allocate };
    match context.node.controller_request(command).await? {
        ControllerReply::SchemaId(id) => to_json(&id),
        other => Err(super::controller::unexpected(&other)),
    }
}

/// Returns the next schema that produce validation needs looked up, or null on timeout.
pub async fn next_lookup(context: &Context, wait: Wait) -> Outcome<Option<SchemaLookup>> {
    let timeout = Duration::from_millis(wait.wait_ms);
    to_json(&tokio::time::timeout(timeout, context.schemas.next_lookup()).await.ok())
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LookupResult {
    lookup: SchemaLookup,
    verdict: SchemaVerdict,
}

pub async fn complete_lookup(
    context: &Context,
    LookupResult { lookup, verdict }: LookupResult,
) -> Outcome {
    context.schemas.complete_lookup(lookup, verdict);
    done()
}

/// Invalidates the cached lookups after schemas were deleted.
pub async fn clear_cache(context: &Context, _: NoArgs) -> Outcome {
    context.schemas.clear_lookup_cache();
    done()
}

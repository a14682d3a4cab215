//! Operations on data transforms: the definitions log and this node's processors.

use headrace_groups::TRANSFORMS_PREFIX;
use headrace_server::internal_client::{Destination, ListedOffset, OffsetQuery};
use headrace_server::{Definition, TransformStatus};
use headrace_transforms::messages::Setup;
use schemars::JsonSchema;
use serde::Deserialize;

use super::schemas::{append_to, read_log, Append, LogPage, ReadFrom};
use super::views::NoArgs;
use super::{done, to_json, Context, Outcome};
use crate::errors::{Code, Failure};

pub async fn read(context: &Context, from: ReadFrom) -> Outcome<LogPage> {
    read_log(&context.transforms.definitions, from).await
}

pub async fn append(context: &Context, args: Append) -> Outcome<bool> {
    append_to(&context.transforms.definitions, args).await
}

/// The transforms that this node should run, and the command that starts a worker.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Set {
    command: Vec<String>,
    transforms: Vec<Definition>,
}

/// Replaces the set of running transforms.
pub async fn set(context: &Context, args: Set) -> Outcome {
    context.transforms.set(&args.command, args.transforms);
    done()
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Check {
    command: Vec<String>,
    setup: Setup,
}

/// Checks that a worker can load the code.
pub async fn check(context: &Context, args: Check) -> Outcome {
    let checked = context.transforms.check(&args.command, &args.setup).await;
    checked.map_err(|reason| Failure::new(Code::InvalidArgument, reason))?;
    done()
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Offsets {
    topic: String,
    /// As in ListOffsets: -1 is the end, -2 the beginning, others are Unix milliseconds.
    timestamp: i64,
}

/// Returns an offset for each partition in order, bypassing ACLs.
pub async fn offsets(
    context: &Context,
    Offsets { topic, timestamp }: Offsets,
) -> Outcome<Vec<ListedOffset>> {
    let partitions = context.node.image().topic(&topic).map_or(0, |topic| topic.partitions.len());
    let queries = (0..partitions).filter_map(|partition| {
        Some(OffsetQuery {
            topic: topic.clone(),
            partition: i32::try_from(partition).ok()?,
            timestamp,
        })
    });
    to_json(&context.client.list_offsets(None, queries.collect(), true).await)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DeleteOffsets {
    name: String,
}

/// Deletes the committed offsets of a deleted transform.
pub async fn delete_offsets(context: &Context, DeleteOffsets { name }: DeleteOffsets) -> Outcome {
    let group = format!("{TRANSFORMS_PREFIX}{name}");
    let request = serde_json::json!({ "groups_names": [group] });
    let response = context
        .client
        .call(None, "DeleteGroups", Destination::GroupCoordinator(group), request)
        .await;
    response.map_err(|(_, reason)| Failure::new(Code::NoLeader, reason))?;
    done()
}

/// Returns the progress of the transforms on this node.
pub async fn status(context: &Context, _: NoArgs) -> Outcome<Vec<TransformStatus>> {
    to_json(&context.transforms.status())
}

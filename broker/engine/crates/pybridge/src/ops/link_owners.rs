//! Operations on the owners of a link's groups and access, and on failback.

use base64::prelude::{Engine as _, BASE64_STANDARD as BASE64};
use headrace_cluster::controller::command::{LinkCommand, OwnershipChange};
use headrace_cluster::controller::links::{Fork, OWNERS_SINCE_LEVEL};
use headrace_cluster::controller::ownership::access;
use headrace_cluster::ControllerCommand;
use headrace_links::exports::{Document, ExportedAccess, ExportedLink};
use headrace_links::failback::{check_fence, FailbackError, FailbackPlan, FailbackRequest};
use headrace_links::GroupSyncReport;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::controller::execute;
use super::views::NoArgs;
use super::{to_json, Context, Outcome};
use crate::errors::{Code, Failure};

async fn change(context: &Context, name: &str, change: OwnershipChange) -> Outcome {
    // Older nodes could not even parse the command.
    if context.node.image().feature_level() < OWNERS_SINCE_LEVEL {
        let reason = "this operation becomes available once all nodes run this release or later";
        return Err(Failure::new(Code::Refused, reason));
    }
    let command = LinkCommand::Ownership { name: name.to_owned(), change };
    execute(context, ControllerCommand::Link(command)).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Groups {
    name: String,
    sync: bool,
    returning: std::collections::BTreeSet<String>,
}

pub async fn groups(
    context: &Context,
    Groups { name, sync, returning }: Groups,
) -> Outcome<GroupSyncReport> {
    to_json(&context.links.groups.report(&name, sync, returning).await.unwrap_or_default())
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LocalAccess {
    name: String,
    /// The entries in which the clusters differ.
    keys: Vec<String>,
    /// There are no others, so everything else can return to the source after a switch back.
    is_complete: bool,
}

/// Returns those of the keys that this cluster owns.
pub async fn local_access(context: &Context, args: LocalAccess) -> Outcome<Vec<String>> {
    let (LocalAccess { name, mut keys, is_complete }, image) = (args, context.node.image());
    let not_found = || Failure::new(Code::NotFound, format!("link {name:?} not found"));
    let link = image.links().get(&name).ok_or_else(not_found)?;
    let returnable = access::returnable(&image, &name, link, &keys);
    if is_complete && !returnable.is_empty() {
        change(context, &name, OwnershipChange::ReleaseAccess(returnable)).await?;
    }
    let subjects = access::local_subjects(&image, &name, link);
    keys.retain(|key| access::is_local(&subjects, key));
    to_json(&keys)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Omissions {
    name: String,
    omissions: Vec<String>,
}

pub async fn set_omissions(context: &Context, Omissions { name, omissions }: Omissions) -> Outcome {
    change(context, &name, OwnershipChange::SetOmissions(omissions)).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Source {
    /// The link whose source is read.
    name: String,
}

async fn import<D: Document>(context: &Context, name: &str) -> Outcome<Option<D>> {
    let document = context.links.import(name).await;
    to_json(&document.map_err(|error| Failure::new(Code::Refused, error.to_string()))?)
}

/// Returns null unless the source is a Headrace cluster that reveals its access.
pub async fn source_access(context: &Context, args: Source) -> Outcome<Option<ExportedAccess>> {
    import(context, &args.name).await
}

/// Returns null unless the source is a Headrace cluster that reveals its links.
pub async fn source_links(context: &Context, args: Source) -> Outcome<Option<Vec<ExportedLink>>> {
    import(context, &args.name).await
}

/// Returns what this cluster reveals to the links of others.
pub async fn own_access(context: &Context, _: NoArgs) -> Outcome<ExportedAccess> {
    to_json(&ExportedAccess::of(&context.node.image()))
}

impl From<FailbackError> for Failure {
    fn from(error: FailbackError) -> Failure {
        match error {
            FailbackError::Invalid(message) => Failure::new(Code::InvalidArgument, message),
            FailbackError::Refused(message) => Failure::new(Code::Refused, message),
            FailbackError::Unavailable(error) => Failure::new(Code::NoLeader, error.to_string()),
            FailbackError::TimedOut(message) => Failure::new(Code::TimedOut, message),
            FailbackError::Controller(error) => error.into(),
        }
    }
}

/// Compares the logs and, unless this is a dry run, makes the topics read-only.
pub async fn fail_back(context: &Context, request: FailbackRequest) -> Outcome<FailbackPlan> {
    to_json(&context.links.fail_back(request).await?)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Unmirrored {
    topic: String,
    partition: i32,
    /// Without it, the page has the deleted keys.
    fork: Option<Fork>,
    offset: i64,
    /// From the plan of a failback. A topic with another fence is refused.
    fence: Option<String>,
}

/// Bytes are in base64.
#[derive(Serialize, JsonSchema)]
struct UnmirroredRecord {
    topic: String,
    partition: i32,
    offset: i64,
    timestamp: i64,
    key: Option<String>,
    value: Option<String>,
    headers: Vec<(String, Option<String>)>,
}

#[derive(Serialize, JsonSchema)]
pub struct UnmirroredPage {
    records: Vec<UnmirroredRecord>,
    next_offset: i64,
    last_stable_offset: i64,
    high_watermark: i64,
}

pub async fn unmirrored(context: &Context, args: Unmirrored) -> Outcome<UnmirroredPage> {
    let partition = (args.topic.as_str(), args.partition);
    let page = match &args.fork {
        Some(fork) => context.links.read_unmirrored(partition, fork, args.offset).await,
        None => context.links.read_deletions(partition, args.offset).await,
    };
    if let Some(fence) = &args.fence {
        check_fence(&context.node.image(), &args.topic, fence)?;
    }
    let page = page.map_err(|error| {
        Failure::new(
            Code::NoLeader,
            format!("cannot read {}-{}: {error}", args.topic, args.partition),
        )
    })?;
    let encode = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map(|bytes| BASE64.encode(bytes));
    let records = page.records.iter().map(|record| {
        let headers = record.headers.iter();
        let headers = headers
            .map(|header| (String::from_utf8_lossy(&header.key).into(), encode(&header.value)));
        UnmirroredRecord {
            topic: args.topic.clone(),
            partition: args.partition,
            offset: record.offset,
            timestamp: record.timestamp_ms,
            key: encode(&record.key),
            value: encode(&record.value),
            headers: headers.collect(),
        }
    });
    to_json(&UnmirroredPage {
        records: records.collect(),
        next_offset: page.next,
        last_stable_offset: page.last_stable,
        high_watermark: page.high_watermark,
    })
}

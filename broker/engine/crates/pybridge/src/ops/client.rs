//! Kafka requests that the HTTP listeners send as their users, and control plane peer requests.

use std::collections::HashMap;
use std::time::Duration;

use headrace_server::internal_client::{
    self, DecodedRecord, Destination, FetchOptions, FetchPosition, Filter, Masks, OffsetQuery,
    OffsetRange, ParseError, ProducerRecord, ScanOptions, User, UserIdentity,
};
use headrace_wire::ErrorCode;
use serde::Deserialize;
use serde_json::Value;

use super::{done, to_json, Context, Outcome};
use crate::errors::{Code, Failure};

/// A Kafka request for this broker, for `node`, or for the coordinator of `group`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Call {
    /// Null for the node's own privileges. The field is required, so that omitting it grants none.
    #[serde(deserialize_with = "Option::deserialize")]
    user: Option<UserIdentity>,
    api: String,
    request: Value,
    node: Option<i32>,
    group: Option<String>,
}

pub async fn call(context: &Context, Call { user, api, request, node, group }: Call) -> Outcome {
    let destination = match (node, group) {
        (Some(node), _) => Destination::Node(node),
        (None, Some(group)) => Destination::GroupCoordinator(group),
        (None, None) => Destination::Local,
    };
    let user = user.as_ref().map(User::from);
    let response = context.client.call(user.as_ref(), &api, destination, request).await;
    response.map_err(|(code, text)| match code {
        ErrorCode::InvalidRequest => Failure::new(Code::InvalidArgument, format!("{api}: {text}")),
        _ => Failure::new(Code::NoLeader, text),
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Produce {
    user: UserIdentity,
    topic: String,
    records: Vec<ProducerRecord>,
}

pub async fn produce(context: &Context, args: Produce) -> Outcome {
    let user = User::from(&args.user);
    let produced = context.client.produce(&user, &args.topic, args.records).await;
    to_json(&produced.map_err(|reason| Failure::new(Code::Busy, reason))?)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fetch {
    user: UserIdentity,
    partitions: Vec<FetchPosition>,
    how: FetchOptions,
    /// The fields to mask, by topic.
    #[serde(default)]
    masks: HashMap<String, Vec<String>>,
}

fn masks(by_topic: HashMap<String, Vec<String>>) -> Result<Masks, Failure> {
    Masks::parse(by_topic).map_err(|reason| Failure::new(Code::InvalidArgument, reason))
}

pub async fn fetch(context: &Context, args: Fetch) -> Outcome {
    let masks = masks(args.masks)?;
    let fetched = context.client.fetch(&User::from(&args.user), &args.partitions, args.how).await;
    to_json(&fetched.into_iter().map(|partition| partition.masked(&masks)).collect::<Vec<_>>())
}

/// Offset ranges to search, with a filter expression in `like`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scan {
    user: UserIdentity,
    ranges: Vec<OffsetRange>,
    like: String,
    how: ScanOptions,
    #[serde(default)]
    masks: HashMap<String, Vec<String>>,
}

fn filter(expression: &str) -> Result<Filter, Failure> {
    let invalid = |error: ParseError| Failure::new(Code::InvalidArgument, error.to_string());
    Filter::parse(expression).map_err(invalid)
}

pub async fn scan(context: &Context, args: Scan) -> Outcome {
    let (filter, masks, user) = (filter(&args.like)?, masks(args.masks)?, User::from(&args.user));
    to_json(&context.client.scan(&user, args.ranges, filter, masks, args.how).await)
}

/// Records that Python has decoded, with a filter expression in `like`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MatchRecords {
    like: String,
    records: Vec<DecodedRecord>,
}

/// Evaluates the filter on each record.
pub async fn match_records(_: &Context, args: MatchRecords) -> Outcome {
    to_json(&internal_client::match_decoded(&filter(&args.like)?, &args.records))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Offsets {
    /// Null for the node's own privileges. The field is required, so that omitting it grants none.
    #[serde(deserialize_with = "Option::deserialize")]
    user: Option<UserIdentity>,
    partitions: Vec<OffsetQuery>,
    #[serde(default)]
    read_committed: bool,
    /// If set, leaders are queried once with this timeout, without waiting for elections.
    timeout_ms: Option<u64>,
}

pub async fn offsets(context: &Context, args: Offsets) -> Outcome {
    let (client, user) = (&context.client, args.user.as_ref().map(User::from));
    let (user, queries, committed) = (user.as_ref(), args.partitions, args.read_committed);
    let offsets = match args.timeout_ms.map(Duration::from_millis) {
        Some(timeout) => client.list_available_offsets(user, queries, committed, timeout).await,
        None => client.list_offsets(user, queries, committed).await,
    };
    to_json(&offsets)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Group {
    group: String,
}

pub async fn group_activity(context: &Context, args: Group) -> Outcome {
    to_json(&context.client.group_activity(&args.group))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PeerRequest {
    node: i32,
    question: String,
    wait_ms: u64,
}

/// Sends a request to a peer's control plane and waits for the response.
pub async fn request_peer(context: &Context, args: PeerRequest) -> Outcome {
    let timeout = Duration::from_millis(args.wait_ms);
    let response = context.client.call_peer(args.node, &args.question, timeout).await;
    let unavailable =
        |reason| Failure::new(Code::NoLeader, format!("node {}: {reason}", args.node));
    to_json(&response.map_err(unavailable)?)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Wait {
    pub wait_ms: u64,
}

/// Returns the next peer request with its ID, or null on timeout.
pub async fn next_peer_request(context: &Context, wait: Wait) -> Outcome {
    let timeout = Duration::from_millis(wait.wait_ms);
    to_json(&tokio::time::timeout(timeout, context.client.next_peer_request()).await.ok())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PeerResponse {
    number: u64,
    answer: String,
}

pub async fn respond_to_peer(
    context: &Context,
    PeerResponse { number, answer }: PeerResponse,
) -> Outcome {
    context.client.respond_to_peer(number, answer);
    done()
}

//! Kafka requests that the HTTP listeners send as their users, and control plane peer requests.

use std::collections::HashMap;
use std::time::Duration;

use headrace_server::behalf::{
    self, At, Decoded, Filter, HowToFetch, HowToScan, Masks, Mistake, Range, Sought, ToProduce,
    User, UserParts, Wanted,
};
use headrace_wire::ErrorCode;
use serde::Deserialize;
use serde_json::Value;

use super::{to_json, Context, Outcome};
use crate::errors::{Code, Failure};

/// A Kafka request for this broker, for `node`, or for the coordinator of `group`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Call {
    user: UserParts,
    api: String,
    request: Value,
    #[serde(default)]
    node: Option<i32>,
    #[serde(default)]
    group: Option<String>,
}

pub async fn call(context: &Context, Call { user, api, request, node, group }: Call) -> Outcome {
    let destination = match (node, group) {
        (Some(node), _) => At::Node(node),
        (None, Some(group)) => At::Group(group),
        (None, None) => At::Here,
    };
    let response = context.deputy.call(Some(&User::from(&user)), &api, destination, request).await;
    response.map_err(|(code, text)| match code {
        ErrorCode::InvalidRequest => Failure::new(Code::InvalidArgument, format!("{api}: {text}")),
        _ => Failure::new(Code::NoLeader, text),
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Produce {
    user: UserParts,
    topic: String,
    records: Vec<ToProduce>,
}

pub async fn produce(context: &Context, args: Produce) -> Outcome {
    let user = User::from(&args.user);
    let produced = context.deputy.produce(&user, &args.topic, args.records).await;
    to_json(&produced.map_err(|reason| Failure::new(Code::Busy, reason))?)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fetch {
    user: UserParts,
    partitions: Vec<Wanted>,
    how: HowToFetch,
    /// The fields to mask, by topic.
    #[serde(default)]
    masks: HashMap<String, Vec<String>>,
}

fn masks(by_topic: HashMap<String, Vec<String>>) -> Result<Masks, Failure> {
    Masks::parse(by_topic).map_err(|reason| Failure::new(Code::InvalidArgument, reason))
}

pub async fn fetch(context: &Context, args: Fetch) -> Outcome {
    let masks = masks(args.masks)?;
    let fetched = context.deputy.fetch(&User::from(&args.user), &args.partitions, args.how).await;
    to_json(&fetched.into_iter().map(|partition| partition.masked(&masks)).collect::<Vec<_>>())
}

/// Offset ranges to search, with a filter expression in `like`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scan {
    user: UserParts,
    ranges: Vec<Range>,
    like: String,
    how: HowToScan,
    #[serde(default)]
    masks: HashMap<String, Vec<String>>,
}

fn filter(expression: &str) -> Result<Filter, Failure> {
    let invalid = |error: Mistake| Failure::new(Code::InvalidArgument, error.to_string());
    Filter::parse(expression).map_err(invalid)
}

pub async fn scan(context: &Context, args: Scan) -> Outcome {
    let (filter, masks, user) = (filter(&args.like)?, masks(args.masks)?, User::from(&args.user));
    to_json(&context.deputy.scan(&user, args.ranges, filter, masks, args.how).await)
}

/// Records that Python has decoded, with a filter expression in `like`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fitting {
    like: String,
    records: Vec<Decoded>,
}

/// Evaluates the filter on each record.
pub async fn fitting(_: &Context, args: Fitting) -> Outcome {
    to_json(&behalf::fitting(&filter(&args.like)?, &args.records))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Offsets {
    user: UserParts,
    partitions: Vec<Sought>,
    #[serde(default)]
    read_committed: bool,
}

pub async fn offsets(context: &Context, args: Offsets) -> Outcome {
    let user = User::from(&args.user);
    let (queries, committed) = (args.partitions, args.read_committed);
    to_json(&context.deputy.list_offsets(Some(&user), queries, committed).await)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AskNode {
    node: i32,
    question: String,
    wait_ms: u64,
}

/// Sends a request to a peer's control plane and waits for the response.
pub async fn ask_node(context: &Context, args: AskNode) -> Outcome {
    let timeout = Duration::from_millis(args.wait_ms);
    let response = context.deputy.ask_neighbour(args.node, &args.question, timeout).await;
    let unavailable =
        |reason| Failure::new(Code::NoLeader, format!("node {}: {reason}", args.node));
    to_json(&response.map_err(unavailable)?)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Wait {
    wait_ms: u64,
}

/// Returns the next peer request with its ID, or null on timeout.
pub async fn next_question(context: &Context, wait: Wait) -> Outcome {
    let timeout = Duration::from_millis(wait.wait_ms);
    to_json(&tokio::time::timeout(timeout, context.deputy.next_question()).await.ok())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Answer {
    number: u64,
    answer: String,
}

pub async fn answer(context: &Context, Answer { number, answer }: Answer) -> Outcome {
    context.deputy.answer(number, answer);
    to_json(&serde_json::json!({}))
}

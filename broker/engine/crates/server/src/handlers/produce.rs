//! Produce: checks every batch, hands all to their partitions at once, answers when they are as
//! durable as the client asked.
//!
//! Requests of one connection submit their batches in arrival order, also when one has to wait for
//! the schema registry. A transactional request may have to submit again after querying its
//! coordinator, so it runs alone: see [`overlaps`].

use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::controller::names::{AUDIT_LOG, SCHEMAS, TRANSFORMS};
use headrace_cluster::image::{Image, Topic};
use headrace_cluster::{Acks, AppendOptions, Appended, ProducerRules, RaftGroupId};
use headrace_wire::batch::BatchHeader;
use headrace_wire::messages::produce::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, TopicProduceData,
    TopicProduceResponse,
};
use headrace_wire::messages::{ProduceRequest, ProduceResponse};
use headrace_wire::{ErrorCode, Reader, Records, Str};
use tokio::time::Instant;
use uuid::Uuid;

use super::append::{self, Append};
use super::await_leaders::request_timeout;
use super::batch_check::{self, Rejected, Target};
use super::lookup;
use crate::access::{Operation, Resource};
use crate::context::{Context, Refusal};
use crate::net::{Reply, Share};
use crate::quotas::Used;

/// From this version on strings and arrays are compact.
const FLEXIBLE_FROM: i16 = 9;
/// From this version on topics are named by id.
const IDS_FROM: i16 = 13;
/// From this version on the response says who leads instead (KIP-951).
const HINTS_FROM: i16 = 10;
/// From this version on the response carries messages (KIP-467).
const MESSAGES_FROM: i16 = 8;
/// Time to become durable even if the client names less: an append that is given up is not
/// undone, so an early answer would only make the client send it again.
const LEAST_WAIT: Duration = Duration::from_millis(100);

/// From this version on a batch adds its partition to its transaction (KIP-890).
pub(super) const SECOND_PROTOCOL_FROM: i16 = 12;

/// What the request asks for all of its batches.
struct How {
    acks: Acks,
    transactional_id: Option<Str>,
}

/// One partition of the request, on its way.
struct Sent<'i> {
    index: i32,
    group: Option<RaftGroupId>,
    state: Result<Append<'i>, Rejected>,
}

/// Whether a produce request may run beside its neighbours; `body` begins with the transactional
/// id. A batch that begins a transaction waits for the coordinator: the next must not overtake it.
pub(crate) fn overlaps(version: i16, body: &Reader) -> bool {
    let null = if version >= FLEXIBLE_FROM { 0 } else { 0xff };
    body.peek() == Some(null)
}

struct SentTopic<'i> {
    name: Str,
    id: Uuid,
    partitions: Vec<Sent<'i>>,
}

pub(crate) async fn produce(cx: Context, request: ProduceRequest) -> Reply {
    let image = cx.image();
    let until = Instant::now() + request_timeout(request.timeout_ms).max(LEAST_WAIT);
    let acks = match request.acks {
        0 => Ok(Acks::None),
        1 => Ok(Acks::Leader),
        -1 => Ok(Acks::All),
        other => {
            let why = format!("acks={other} is none of -1, 0 and 1");
            Err(Refusal::new(ErrorCode::InvalidRequiredAcks, why))
        }
    };
    // As in Apache Kafka, an id alone needs no right: only batches of a transaction do.
    let allowed = match &request.transactional_id {
        Some(id) if has_transactional_batch(&request) => {
            cx.authorize(Operation::Write, Resource::TransactionalId(id))
        }
        _ => Ok(()),
    };
    let transactional_id = request.transactional_id;
    let acks = acks.and_then(|acks| allowed.map(|()| acks).map_err(Refusal::from));
    let acks = acks.map(|acks| How { acks, transactional_id });
    let silent = request.acks == 0;
    let mut sent: Vec<SentTopic<'_>> = request
        .topic_data
        .into_iter()
        .map(|topic| check_topic(&cx, &image, topic, &acks))
        .collect();
    let mut appends = Vec::new();
    for topic in &mut sent {
        appends.extend(topic.partitions.iter_mut().flat_map(|partition| &mut partition.state));
    }
    append::submit(&cx, &mut appends, until).await;
    if let Ok(How { transactional_id: Some(id), .. }) = &acks {
        append::verify(&cx, id, &mut appends, until).await;
    }
    let mut response = gather(&cx, &image, sent, until).await;
    response.throttle_time_ms = cx.spend(Used::Produced, cx.size as f64);
    if !silent {
        return cx.reply(&response, Share::default());
    }
    cx.broker.metrics.answered(cx.api, cx.arrived.elapsed());
    let failed = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    match failed.map(|partition| partition.error_code).find(|&code| code != 0) {
        // without an answer, closing is the only way to tell (as in Apache Kafka)
        Some(code) => Reply::Close(format!("a produce request with acks=0 failed: error {code}")),
        None => Reply::Nothing,
    }
}

fn has_transactional_batch(request: &ProduceRequest) -> bool {
    let partitions = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let batches = partitions.flat_map(|partition| &partition.records).flat_map(Records::chunks);
    batches.flat_map(|batch| BatchHeader::parse(batch)).any(|header| header.is_transactional())
}

fn check_topic<'i>(
    cx: &Context,
    image: &'i Image,
    data: TopicProduceData,
    how: &Result<How, Refusal>,
) -> SentTopic<'i> {
    let topic = find_topic(cx, image, &data);
    let partitions = data.partition_data.into_iter().map(|partition| {
        let refused = |refusal: Refusal| Sent {
            index: partition.index,
            group: None,
            state: Err(refusal.into()),
        };
        let (how, topic) = match (how, &topic) {
            (Ok(how), Ok(topic)) => (how, *topic),
            (Err(Refusal { code, message }), _) => {
                return refused(Refusal { code: *code, message: message.clone() });
            }
            (_, Err(code)) => return refused((*code).into()),
        };
        match lookup::raft_group(topic, partition.index) {
            Ok(group) => Sent {
                index: partition.index,
                group: Some(group),
                state: check_batch(cx, topic, (partition.index, group), partition.records, how),
            },
            Err(code) => refused(code.into()),
        }
    });
    SentTopic { partitions: partitions.collect(), name: data.name, id: data.topic_id }
}

fn find_topic<'i>(
    cx: &Context,
    image: &'i Image,
    data: &TopicProduceData,
) -> Result<&'i Topic, ErrorCode> {
    let by_id = cx.version >= IDS_FROM;
    if !by_id {
        cx.authorize(Operation::Write, Resource::Topic(&data.name))?;
    }
    let topic = lookup::topic(image, by_id, &data.name, data.topic_id)?;
    if by_id {
        cx.authorize(Operation::Write, Resource::Topic(&topic.name))?;
    }
    let is_nodes_own = matches!(&*topic.name, AUDIT_LOG | TRANSFORMS);
    if topic.internal || (is_nodes_own && !cx.session.is_node()) {
        // only coordinators write there; who could write audit events could forge them, and who
        // could write transforms would have nodes run code
        return Err(ErrorCode::InvalidTopicException);
    }
    Ok(topic)
}

fn check_batch<'i>(
    cx: &Context,
    topic: &'i Topic,
    (index, group): (i32, RaftGroupId),
    records: Option<Records>,
    how: &How,
) -> Result<Append<'i>, Rejected> {
    let handle = lookup::replica(cx, group)?;
    let batch: Bytes = records.unwrap_or_default().into_bytes();
    let to = Target { topic: &topic.name, partition: index, config: &topic.config };
    let now_ms = cx.broker.env.clock.now_ms();
    let mut header = batch_check::only_batch(&batch, cx.version)?;
    // who writes such a log does so only behind what it has read: its batch says where that ends
    let read_up_to = (cx.session.is_node() && matches!(&*topic.name, SCHEMAS | TRANSFORMS))
        .then(|| std::mem::take(&mut header.base_offset));
    let transactional = header.is_transactional();
    if transactional && how.transactional_id.is_none() {
        return Err(ErrorCode::TransactionalIdAuthorizationFailed.into());
    }
    let checked = batch_check::check(header, batch, to, now_ms)?;
    let second_protocol = transactional && cx.version >= SECOND_PROTOCOL_FROM;
    let rules = ProducerRules { second_protocol, ..ProducerRules::default() };
    let options = AppendOptions::new(how.acks).at_end(read_up_to).with_rules(rules);
    Ok(Append::new(to, handle, checked, options))
}

/// Waits for every append until the request's time is over.
///
/// One after the other: all are submitted, so they make progress without being polled.
async fn gather(
    cx: &Context,
    image: &Image,
    sent: Vec<SentTopic<'_>>,
    until: Instant,
) -> ProduceResponse {
    let mut hints = lookup::Hints::default();
    let mut responses = Vec::with_capacity(sent.len());
    for topic in sent {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for one in topic.partitions {
            let outcome = match one.state {
                Ok(append) => append.outcome(until).await,
                Err(rejected) => Err(rejected),
            };
            partitions.push(match outcome {
                Ok(appended) => answer(one.index, &appended),
                Err(rejected) => refuse(cx, image, one.index, one.group, rejected, &mut hints),
            });
        }
        responses.push(TopicProduceResponse {
            name: topic.name,
            topic_id: topic.id,
            partition_responses: partitions,
        });
    }
    let endpoints = hints.endpoints(cx).into_iter();
    let endpoints =
        endpoints.map(|(node_id, host, port, rack)| NodeEndpoint { node_id, host, port, rack });
    ProduceResponse { responses, node_endpoints: endpoints.collect(), ..Default::default() }
}

fn answer(index: i32, appended: &Appended) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        base_offset: appended.base_offset,
        log_append_time_ms: appended.log_append_time_ms,
        log_start_offset: appended.log_start_offset,
        ..Default::default()
    }
}

fn refuse(
    cx: &Context,
    image: &Image,
    index: i32,
    group: Option<RaftGroupId>,
    Rejected { refusal, records, by_log }: Rejected,
    hints: &mut lookup::Hints,
) -> PartitionProduceResponse {
    let log = group.filter(|_| by_log && tells_log_start(refusal.code));
    let log = log.and_then(|group| cx.node().partition(group));
    let leader = group
        .filter(|_| cx.version >= HINTS_FROM)
        .and_then(|group| hints.leader_after(cx, image, group, refusal.code));
    PartitionProduceResponse {
        index,
        error_code: cx.code(refusal.code),
        base_offset: -1,
        log_start_offset: log.map_or(-1, |log| log.offsets().log_start),
        record_errors: if cx.version >= MESSAGES_FROM { records } else { Vec::new() },
        error_message: refusal.text().filter(|_| cx.version >= MESSAGES_FROM),
        current_leader: leader.map_or_else(
            LeaderIdAndEpoch::default,
            |(leader_id, leader_epoch)| LeaderIdAndEpoch { leader_id, leader_epoch },
        ),
        ..Default::default()
    }
}

/// Whether a producer that is refused so is told where the log begins, as by Apache Kafka: not when
/// the log is not to be had, and not for a batch that is damaged or too large.
fn tells_log_start(code: ErrorCode) -> bool {
    !matches!(
        code,
        ErrorCode::UnknownTopicOrPartition
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::KafkaStorageError
            | ErrorCode::CorruptMessage
            | ErrorCode::MessageTooLarge
            | ErrorCode::RequestTimedOut
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_batches_outside_of_transactions_overlap() {
        for version in ProduceRequest::MIN_VERSION..=ProduceRequest::MAX_VERSION {
            for id in [None, Some("id"), Some("")] {
                let transactional_id = id.map(Str::from);
                let request = ProduceRequest { transactional_id, ..Default::default() };
                let mut out = headrace_wire::Writer::new();
                request.encode(&mut out, version).expect("an empty request");
                let body = Reader::new(out.into_bytes());
                assert_eq!(overlaps(version, &body), id.is_none(), "v{version}, {id:?}");
            }
        }
        assert!(!overlaps(12, &Reader::new(Bytes::new())), "nothing is taken for granted");
    }
}

//! ShareFetch and ShareAcknowledge (KIP-932).

use std::collections::{BTreeMap, BTreeSet};
use std::future::{poll_fn, Future};
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use headrace_access::{Operation, QuotaType, Resource};
use headrace_cluster::image::Image;
use headrace_cluster::{Isolation, PartitionHandle};
use headrace_coordinators::share::{LeaderPartition, ShareConfig};
use headrace_groups::share::{AcquireLimits, MemberKey, StateKey, TopicIdPartition, CLOSE, OPEN};
use headrace_wire::batch::BatchHeader;
use headrace_wire::messages::share_acknowledge as ack;
use headrace_wire::messages::share_fetch as fetch;
use headrace_wire::messages::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
};
use headrace_wire::records::{batches, RecordIter};
use headrace_wire::{CollectOrdered, ErrorCode, Records, Str};
use tokio::time::{timeout_at, Instant};
use uuid::Uuid;

use super::await_leaders::request_timeout;
use super::lookup;
use crate::context::RequestContext;
use crate::error::partition_error;
use crate::net::{MemoryLease, Reply};

/// The acknowledgement type that renews an acquisition lock (KIP-1222).
const RENEW: i8 = 4;
/// The acquire mode that treats `max_records` as a strict limit.
const RECORD_LIMIT: i8 = 1;
/// The most reads of one partition for a response, and the size of a read of delayed retries.
const MAX_READS: usize = 64;
const RETRY_READ_BYTES: usize = 64 << 10;

type Acks = BTreeMap<TopicIdPartition, Vec<ack::AcknowledgementBatch>>;
type Codes = BTreeMap<TopicIdPartition, ErrorCode>;

/// The validated fields common to both requests.
struct ShareMember {
    key: MemberKey,
    epoch: i32,
    config: ShareConfig,
}

/// Requires READ on the group. This precedes all other checks.
fn authorize_group(cx: &RequestContext, group: Option<&Str>) -> Result<(), ErrorCode> {
    group.map_or(Ok(()), |group| cx.authorize(Operation::Read, Resource::Group(group)))
}

/// Validates the member and advances its share session epoch.
fn advance_session(
    cx: &RequestContext,
    (group, member): (Option<&Str>, Option<&Str>),
    epoch: i32,
) -> Result<ShareMember, ErrorCode> {
    let (Some(group), Some(member)) = (group, member) else {
        return Err(ErrorCode::InvalidRequest);
    };
    if group.is_empty() || member.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    let key = MemberKey { group: group.to_string(), member: member.to_string() };
    let config = ShareConfig::for_group(&cx.image(), group);
    cx.broker.shares.sessions().advance(&key, epoch, cx.session.peer.connection)?;
    Ok(ShareMember { key, epoch, config })
}

fn has_renewal(batches: &[ack::AcknowledgementBatch]) -> bool {
    batches.iter().any(|batch| batch.acknowledge_types.contains(&RENEW))
}

pub(crate) async fn share_acknowledge(
    cx: RequestContext,
    request: ShareAcknowledgeRequest,
) -> ShareAcknowledgeResponse {
    let mut acks = Acks::new();
    for topic in request.topics {
        for partition in topic.partitions {
            let tp = (topic.topic_id, partition.partition_index);
            acks.entry(tp).or_default().extend(partition.acknowledgement_batches);
        }
    }
    let ids = (request.group_id.as_ref(), request.member_id.as_ref());
    let validated = authorize_group(&cx, ids.0).and_then(|()| match request.share_session_epoch {
        // Only ShareFetch can open a session.
        OPEN if ids.0.is_some() && ids.1.is_some_and(|id| !id.is_empty()) => {
            Err(ErrorCode::InvalidShareSessionEpoch)
        }
        epoch => advance_session(&cx, ids, epoch),
    });
    let caller = match validated {
        Ok(caller) => caller,
        Err(error) => {
            let error_message = Some(Str::from_static(error.text()));
            let error_code = cx.code(error);
            return ShareAcknowledgeResponse { error_code, error_message, ..Default::default() };
        }
    };
    let codes = acknowledge(&cx, &caller, &acks, request.is_renew_ack).await;
    close_if_final(&cx, &caller).await;
    acknowledged(&cx, &caller, codes)
}

fn acknowledged(
    cx: &RequestContext,
    caller: &ShareMember,
    codes: Codes,
) -> ShareAcknowledgeResponse {
    let image = cx.image();
    let mut hints = lookup::LeaderHints::default();
    let mut responses: Vec<ack::ShareAcknowledgeTopicResponse> = Vec::new();
    for ((topic_id, partition_index), code) in codes {
        let (leader_id, leader_epoch) =
            hint(cx, &image, &mut hints, (topic_id, partition_index), code);
        let data = ack::PartitionData {
            partition_index,
            error_code: cx.code(code),
            error_message: message(code),
            current_leader: ack::LeaderIdAndEpoch { leader_id, leader_epoch },
        };
        match responses.last_mut().filter(|topic| topic.topic_id == topic_id) {
            Some(topic) => topic.partitions.push(data),
            None => responses
                .push(ack::ShareAcknowledgeTopicResponse { topic_id, partitions: vec![data] }),
        }
    }
    let endpoints = hints.endpoints(cx).into_iter();
    ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: if cx.version >= 2 { lock_ms(caller) } else { 0 },
        responses,
        node_endpoints: endpoints
            .map(|(node_id, host, port, rack)| ack::NodeEndpoint { node_id, host, port, rack })
            .collect(),
        ..Default::default()
    }
}

fn lock_ms(caller: &ShareMember) -> i32 {
    i32::try_from(caller.config.limits.lock_ms).unwrap_or(i32::MAX)
}

fn message(code: ErrorCode) -> Option<Str> {
    (code != ErrorCode::None).then(|| Str::from_static(code.text()))
}

/// Returns the current leader and epoch, or `(-1, -1)`.
fn hint(
    cx: &RequestContext,
    image: &Image,
    hints: &mut lookup::LeaderHints,
    (topic, partition): TopicIdPartition,
    code: ErrorCode,
) -> (i32, i32) {
    let group =
        image.topic_by_id(topic).and_then(|topic| lookup::open_group(topic, partition).ok());
    group.and_then(|group| hints.leader_after(cx, image, group, code)).unwrap_or((-1, -1))
}

/// Closes the session on its final epoch and releases the member's records.
async fn close_if_final(cx: &RequestContext, caller: &ShareMember) {
    if caller.epoch == CLOSE && cx.broker.shares.sessions().close(&caller.key) {
        cx.broker.shares.release(&caller.key).await;
    }
}

/// Applies the member's acknowledgements to each partition.
async fn acknowledge(
    cx: &RequestContext,
    caller: &ShareMember,
    acks: &Acks,
    is_renew: bool,
) -> Codes {
    let mut codes = Codes::new();
    for (&tp, batches) in acks {
        let outcome = match find(cx, caller, tp).await {
            Ok(_) if has_renewal(batches) && !is_renew => Err(ErrorCode::InvalidRequest),
            Ok(_) if has_renewal(batches) && !caller.config.renew => {
                Err(ErrorCode::InvalidRecordState)
            }
            Ok((share_partition, _)) => {
                cx.broker.shares.acknowledge(&share_partition, &caller.key.member, batches).await
            }
            Err(code) => Err(code),
        };
        codes.insert(tp, outcome.err().unwrap_or(ErrorCode::None));
    }
    codes
}

/// Returns the share partition if this node leads it and the client is authorized.
async fn find(
    cx: &RequestContext,
    caller: &ShareMember,
    (topic_id, partition): TopicIdPartition,
) -> Result<(Arc<LeaderPartition>, PartitionHandle), ErrorCode> {
    let image = cx.image();
    let topic = lookup::topic(&image, true, &Str::default(), topic_id)?;
    cx.authorize(Operation::Read, Resource::Topic(&topic.name))?;
    let handle = lookup::replica(cx, lookup::open_group(topic, partition)?)?;
    let key = StateKey { group: caller.key.group.clone(), topic: topic_id, partition };
    let share_partition =
        cx.broker.shares.leader_partition(&key, handle.clone(), &caller.config).await?;
    Ok((share_partition, handle))
}

pub(crate) async fn share_fetch(cx: RequestContext, mut request: ShareFetchRequest) -> Reply {
    let deadline = Instant::now() + request_timeout(request.max_wait_ms);
    let (acks, added) = split(std::mem::take(&mut request.topics));
    let epoch = request.share_session_epoch;
    let ids = (request.group_id.as_ref(), request.member_id.as_ref());
    // A renewal request must not fetch records (KIP-1222).
    let fetch_params =
        [request.max_wait_ms, request.min_bytes, request.max_bytes, request.max_records];
    let renews_and_fetches = request.is_renew_ack && fetch_params.iter().any(|&param| param != 0);
    let validated = authorize_group(&cx, ids.0).and_then(|()| {
        if renews_and_fetches || (epoch == OPEN && !acks.is_empty()) {
            return Err(ErrorCode::InvalidRequest);
        }
        advance_session(&cx, ids, epoch)
    });
    let caller = match validated {
        Ok(caller) => caller,
        Err(error) => {
            let error_message = Some(Str::from_static(error.text()));
            let error_code = cx.code(error);
            let rejected = ShareFetchResponse { error_code, error_message, ..Default::default() };
            return cx.reply(&rejected, MemoryLease::default());
        }
    };
    let shares = &cx.broker.shares;
    shares.watch_connection(cx.session.peer.connection, &cx.session.peer.closing);
    let mut builder = ResponseBuilder {
        codes: acknowledge(&cx, &caller, &acks, request.is_renew_ack).await,
        ..Default::default()
    };
    if epoch == CLOSE {
        close_if_final(&cx, &caller).await;
        return cx.reply(&builder.response(&cx, &caller), MemoryLease::default());
    }
    let forgotten = request.forgotten_topics_data.iter();
    let forgotten = forgotten.flat_map(|t| t.partitions.iter().map(|p| (t.topic_id, *p)));
    shares.sessions().update_partitions(&caller.key, added, forgotten);
    if request.is_renew_ack {
        return cx.reply(&builder.response(&cx, &caller), MemoryLease::default());
    }
    let partitions = shares.sessions().partitions(&caller.key);
    fetch(&cx, &caller, &request, &partitions, builder, deadline).await
}

/// Extracts the acknowledgements and the partition list from a fetch.
fn split(topics: Vec<fetch::FetchTopic>) -> (Acks, Vec<TopicIdPartition>) {
    let (mut acks, mut partitions) = (Acks::new(), Vec::new());
    for topic in topics {
        for partition in topic.partitions {
            let tp = (topic.topic_id, partition.partition_index);
            partitions.push(tp);
            let batches = partition.acknowledgement_batches.into_iter();
            let batches = batches.map(|batch| ack::AcknowledgementBatch {
                first_offset: batch.first_offset,
                last_offset: batch.last_offset,
                acknowledge_types: batch.acknowledge_types,
            });
            let batches: Vec<_> = batches.collect();
            if !batches.is_empty() {
                acks.entry(tp).or_default().extend(batches);
            }
        }
    }
    (acks, partitions)
}

/// A partition's batches and the offset ranges acquired from them.
struct AcquiredBatches {
    records: Vec<Bytes>,
    acquired: Vec<fetch::AcquiredRecords>,
    /// The offset after the last batch.
    end: i64,
}

impl AcquiredBatches {
    fn bytes(&self) -> usize {
        self.records.iter().map(Bytes::len).sum()
    }

    fn record_count(&self) -> usize {
        let lengths = self.acquired.iter().map(|range| range.last_offset - range.first_offset + 1);
        usize::try_from(lengths.sum::<i64>()).unwrap_or(0)
    }
}

#[derive(Default)]
struct ResponseBuilder {
    /// Acknowledgement results.
    codes: Codes,
    failed: Codes,
    fetched: BTreeMap<TopicIdPartition, AcquiredBatches>,
}

/// Long-polls until records are acquired, an error occurs or the deadline passes.
async fn fetch(
    cx: &RequestContext,
    caller: &ShareMember,
    request: &ShareFetchRequest,
    partitions: &[TopicIdPartition],
    mut builder: ResponseBuilder,
    mut deadline: Instant,
) -> Reply {
    let bytes = usize::try_from(request.max_bytes).unwrap_or(0);
    let one_second = cx.quota(QuotaType::Fetch).map_or(usize::MAX, |q| q.rate.ceil() as usize);
    let limit = bytes.min(cx.broker.config.fetch_max_bytes).min(one_second);
    loop {
        let mut waits: Vec<Wait> = Vec::with_capacity(2 * partitions.len() + 1);
        let mut ready = Vec::new();
        builder.failed.clear();
        for &tp in partitions {
            match find(cx, caller, tp).await {
                Ok((share_partition, handle)) => {
                    let mut offsets = handle.offsets_changed();
                    let mut changes = share_partition.changes();
                    waits.push(Box::pin(async move {
                        tokio::select! {
                            changed = offsets.changed() => changed.unwrap_or(()),
                            changed = changes.changed() => changed.unwrap_or(()),
                        }
                    }));
                    ready.push((tp, share_partition, handle));
                }
                Err(code) => {
                    builder.failed.insert(tp, code);
                }
            }
        }
        let readable = ready.iter().any(|(_, share_partition, handle)| {
            share_partition
                .next_fetch()
                .is_some_and(|from| from < readable_end(handle, caller.config.isolation))
        });
        let mut lease = MemoryLease::default();
        // Locks could expire while the connection is muted, so nothing is acquired over quota.
        if readable && cx.is_over_quota(QuotaType::Fetch) {
            deadline = Instant::now();
        } else if readable {
            lease = cx.reserve_response_memory(limit).await;
            let used =
                acquire(cx, caller, request, &ready, lease.bytes(), (&mut builder, &mut waits))
                    .await;
            lease.resize(used);
        }
        if ready.is_empty() && !partitions.is_empty() {
            deadline = deadline.min(Instant::now() + lookup::UNFETCHABLE_WAIT);
        }
        let expired = Instant::now() >= deadline || *cx.session.peer.closing.borrow();
        let urgent = |error: &ErrorCode| !lookup::is_unfetchable(error.code());
        let has_data = !builder.fetched.is_empty() || builder.failed.values().any(urgent);
        if expired || has_data || !builder.codes.is_empty() {
            return cx.reply(&builder.response(cx, caller), lease);
        }
        let mut closing = cx.session.peer.closing.clone();
        waits.push(Box::pin(async move {
            let _ = closing.wait_for(|&closing| closing).await;
        }));
        // The next iteration determines why the wait ended.
        let _ = timeout_at(deadline, any(waits)).await;
    }
}

type Wait = Pin<Box<dyn Future<Output = ()> + Send>>;

async fn any(mut waits: Vec<Wait>) {
    poll_fn(|cx| match waits.iter_mut().any(|wait| wait.as_mut().poll(cx).is_ready()) {
        true => Poll::Ready(()),
        false => Poll::Pending,
    })
    .await;
}

fn readable_end(handle: &PartitionHandle, isolation: Isolation) -> i64 {
    let offsets = handle.offsets();
    match isolation {
        Isolation::ReadUncommitted => offsets.high_watermark,
        Isolation::ReadCommitted => offsets.last_stable,
    }
}

/// Acquires available records within the request's limits and returns their size in bytes.
async fn acquire(
    cx: &RequestContext,
    caller: &ShareMember,
    request: &ShareFetchRequest,
    ready: &[(TopicIdPartition, Arc<LeaderPartition>, PartitionHandle)],
    limit: usize,
    (builder, waits): (&mut ResponseBuilder, &mut Vec<Wait>),
) -> usize {
    let count = |number: i32| usize::try_from(number).unwrap_or(0).max(1);
    let mut remaining = count(request.max_records);
    let mut used = 0;
    for (tp, share_partition, handle) in ready {
        if remaining == 0 || used >= limit {
            break;
        }
        let limits = AcquireLimits {
            max_records: remaining,
            strict: request.share_acquire_mode == RECORD_LIMIT,
            range_size: request.batch_size.max(1).unsigned_abs(),
            joins: false,
        };
        match gather(cx, caller, share_partition, handle, limits, limit - used, waits).await {
            Ok(None) => {}
            Ok(Some(fetched)) => {
                used += fetched.bytes();
                remaining = remaining.saturating_sub(fetched.record_count());
                builder.fetched.insert(*tp, fetched);
            }
            Err(code) => {
                builder.failed.insert(*tp, code);
            }
        }
    }
    used
}

/// Acquires a partition's records in several reads. Otherwise, each retry that lies apart from the
/// others would cost its member a fetch and an acknowledgment.
async fn gather(
    cx: &RequestContext,
    caller: &ShareMember,
    share_partition: &LeaderPartition,
    handle: &PartitionHandle,
    limits: AcquireLimits,
    max_bytes: usize,
    waits: &mut Vec<Wait>,
) -> Result<Option<AcquiredBatches>, ErrorCode> {
    let Some(from) = share_partition.next_fetch() else { return Ok(None) };
    let read_at = |from: i64, bytes: usize| {
        let is_retry = from < share_partition.undelivered_from();
        let is_scattered = is_retry && caller.config.limits.has_backoff();
        (from, if is_scattered { bytes.min(RETRY_READ_BYTES) } else { bytes })
    };
    let read = read_at(from, max_bytes);
    let first = acquire_from(cx, caller, share_partition, handle, limits, read, waits);
    let Some(mut all) = first.await? else { return Ok(None) };
    for _ in 1..MAX_READS {
        let max_records = limits.max_records.saturating_sub(all.record_count());
        let bytes = max_bytes.saturating_sub(all.bytes());
        let can_join = |last: &fetch::AcquiredRecords| share_partition.can_join(last.last_offset);
        if max_records == 0 || bytes == 0 || !all.acquired.last().is_some_and(can_join) {
            break;
        }
        // The batches of a response must ascend.
        let Some(from) = share_partition.next_fetch().filter(|&from| from >= all.end) else {
            break;
        };
        let read = read_at(from, bytes);
        let limits = AcquireLimits { max_records, joins: true, ..limits };
        let more = acquire_from(cx, caller, share_partition, handle, limits, read, waits);
        // The acquired records must be delivered, so an error is left to the next fetch.
        let Ok(Some(more)) = more.await else { break };
        all.records.extend(more.records);
        all.acquired.extend(more.acquired);
        all.end = more.end;
    }
    Ok(Some(all))
}

async fn acquire_from(
    cx: &RequestContext,
    caller: &ShareMember,
    share_partition: &LeaderPartition,
    handle: &PartitionHandle,
    limits: AcquireLimits,
    (from, max_bytes): (i64, usize),
    waits: &mut Vec<Wait>,
) -> Result<Option<AcquiredBatches>, ErrorCode> {
    let isolation = caller.config.isolation;
    if from >= readable_end(handle, isolation) {
        return Ok(None);
    }
    let failed = |error| partition_error(error).code;
    handle.check_leader().map_err(failed)?;
    let Some(read) = cx.read(handle, from, max_bytes, isolation).await.map_err(failed)? else {
        waits.push(Box::pin(handle.clone().download(from)));
        return Ok(None);
    };
    let mut candidates = Vec::new();
    for batch in read.batches.into_iter().flat_map(batches) {
        let (header, batch) = batch.map_err(|_| ErrorCode::CorruptMessage)?;
        // `aborted` is populated only for `read_committed`.
        let aborted = header.is_transactional()
            && read.aborted.iter().any(|txn| {
                txn.producer_id == header.producer_id
                    && (txn.first_offset..=txn.last_offset).contains(&header.base_offset)
            });
        if !header.is_raft_only() && !header.is_control() && !aborted {
            candidates.push((header, batch));
        }
    }
    let (span, window) = (from..read.next_offset, caller.config.limits.window);
    let (mut ranges, mut end) = if candidates.iter().any(|(header, _)| is_sparse(header)) {
        let (client, candidates) = (cx.session.peer.address.ip(), candidates.clone());
        cx.broker.disk.run(client, move || record_ranges(&candidates, span, window)).await?
    } else {
        record_ranges(&candidates, span, window)?
    };
    // The window takes each offset before `end` that has no range for deleted.
    if let Some(stop) = first_delayed(cx, caller, share_partition, &candidates) {
        ranges.retain_mut(|(first, last)| {
            *last = (*last).min(stop - 1);
            first <= last
        });
        end = end.min(stop);
    }
    let (member, now_ms) = (&caller.key.member, cx.broker.shares.now_ms());
    let acquired = share_partition.acquire(member, (from, end), &ranges, limits, now_ms);
    if acquired.is_empty() {
        return Ok(None);
    }
    // Retries can be far apart, and the batches between them are not needed.
    candidates.retain(|(header, _)| {
        let next = acquired.partition_point(|range| range.last_offset < header.base_offset);
        acquired.get(next).is_some_and(|range| range.first_offset <= header.last_offset())
    });
    let end = candidates.last().map_or(end, |(header, _)| header.next_offset());
    let records = candidates.into_iter().map(|(_, batch)| batch).collect();
    Ok(Some(AcquiredBatches { records, acquired, end }))
}

/// Returns the first undelivered offset whose delivery delay has not passed, and holds it back.
fn first_delayed(
    cx: &RequestContext,
    caller: &ShareMember,
    share_partition: &LeaderPartition,
    batches: &[(BatchHeader, Bytes)],
) -> Option<i64> {
    let delay_ms = Some(caller.config.limits.delay_ms).filter(|&delay_ms| delay_ms > 0)?;
    let (now_ms, undelivered) =
        (cx.node().cluster_time().now_ms, share_partition.undelivered_from());
    let wait_ms = |header: &BatchHeader| header.max_timestamp_ms.saturating_sub(now_ms - delay_ms);
    let mut headers = batches.iter().map(|(header, _)| header);
    let header = headers.find(|h| h.last_offset() >= undelivered && wait_ms(h) > 0)?;
    let offset = header.base_offset.max(undelivered);
    // The cluster's time can jump, so the timestamp is checked again after at most the delay.
    share_partition.hold(offset, cx.broker.shares.now_ms() + wait_ms(header).min(delay_ms));
    Some(offset)
}

/// Returns whether compaction has removed records from the batch.
fn is_sparse(header: &BatchHeader) -> bool {
    header.record_count <= header.last_offset_delta
}

/// Returns the offset ranges that hold records, and the offset before which the list is complete.
///
/// librdkafka never acknowledges an acquired range without records, which would fill the window.
fn record_ranges(
    batches: &[(BatchHeader, Bytes)],
    read: Range<i64>,
    window: usize,
) -> Result<(Vec<(i64, i64)>, i64), ErrorCode> {
    let mut ranges: Vec<(i64, i64)> = Vec::new();
    for (header, batch) in batches {
        if !is_sparse(header) {
            ranges.push((header.base_offset, header.last_offset()));
            continue;
        }
        // Records beyond the window cannot be acquired, so they are not worth decompressing.
        let ends = ranges.first().zip(ranges.last());
        if ends.is_some_and(|(first, last)| last.1 - first.0.max(read.start) > window as i64) {
            return Ok((ranges, header.base_offset));
        }
        for record in RecordIter::new(*header, batch).map_err(|_| ErrorCode::CorruptMessage)? {
            let offset = record.map_err(|_| ErrorCode::CorruptMessage)?.offset;
            match ranges.last_mut() {
                Some((_, last)) if *last + 1 == offset => *last = offset,
                _ => ranges.extend((offset >= read.start).then_some((offset, offset))),
            }
        }
    }
    Ok((ranges, read.end))
}

impl ResponseBuilder {
    fn response(&mut self, cx: &RequestContext, caller: &ShareMember) -> ShareFetchResponse {
        let image = cx.image();
        let mut hints = lookup::LeaderHints::default();
        let partitions: BTreeSet<TopicIdPartition> = self
            .codes
            .keys()
            .chain(self.failed.keys())
            .chain(self.fetched.keys())
            .copied()
            .collect_set();
        let bytes: usize = self.fetched.values().map(AcquiredBatches::bytes).sum();
        let mut responses: Vec<fetch::ShareFetchableTopicResponse> = Vec::new();
        for tp in partitions {
            let (topic_id, data): (Uuid, _) = (tp.0, self.partition(cx, &image, &mut hints, tp));
            match responses.last_mut().filter(|topic| topic.topic_id == topic_id) {
                Some(topic) => topic.partitions.push(data),
                None => responses
                    .push(fetch::ShareFetchableTopicResponse { topic_id, partitions: vec![data] }),
            }
        }
        let endpoints = hints.endpoints(cx).into_iter();
        ShareFetchResponse {
            throttle_time_ms: cx.record_usage(QuotaType::Fetch, bytes as f64),
            acquisition_lock_timeout_ms: lock_ms(caller),
            responses,
            node_endpoints: endpoints
                .map(|(node_id, host, port, rack)| fetch::NodeEndpoint {
                    node_id,
                    host,
                    port,
                    rack,
                })
                .collect(),
            ..Default::default()
        }
    }

    fn partition(
        &mut self,
        cx: &RequestContext,
        image: &Image,
        hints: &mut lookup::LeaderHints,
        tp: TopicIdPartition,
    ) -> fetch::PartitionData {
        let code_in = |codes: &Codes| codes.get(&tp).copied().unwrap_or(ErrorCode::None);
        let (failed, acknowledged) = (code_in(&self.failed), code_in(&self.codes));
        let hint_code = if failed == ErrorCode::None { acknowledged } else { failed };
        let (leader_id, leader_epoch) = hint(cx, image, hints, tp, hint_code);
        let fetched = self.fetched.remove(&tp);
        let (records, acquired_records) =
            fetched.map(|fetched| (fetched.records, fetched.acquired)).unwrap_or_default();
        fetch::PartitionData {
            partition_index: tp.1,
            error_code: cx.code(failed),
            error_message: message(failed),
            acknowledge_error_code: cx.code(acknowledged),
            acknowledge_error_message: message(acknowledged),
            current_leader: fetch::LeaderIdAndEpoch { leader_id, leader_epoch },
            records: Records::from(records),
            acquired_records,
        }
    }
}

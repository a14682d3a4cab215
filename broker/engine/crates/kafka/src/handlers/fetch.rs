//! Fetch: returns records below the high watermark, long-polling until `min_bytes` are available.
//!
//! Fetch sessions (KIP-227) expand the request beforehand and trim the response afterward, and
//! leave out idle partitions until they change.
//!
//! A waiting fetch holds no response memory, and adds up the sizes of new batches without reading
//! them. Once there are enough it takes a lease, which bounds the read and is released when the
//! response has been written.
//!
//! A partition whose records are still being downloaded counts as having none, so a slow bucket
//! delays no other partition.

use std::future::{poll_fn, Future};
use std::pin::Pin;
use std::task::Poll;

use headrace_access::{Operation, QuotaType, Resource};
use headrace_cluster::image::Image;
use headrace_cluster::{
    AbortedTxn, Isolation, NodeId, Offsets, PartitionHandle, ReadResult, ReplicaGroupId,
};
use headrace_wire::messages::fetch::{
    AbortedTransaction, EpochEndOffset, FetchPartition, FetchTopic, FetchableTopicResponse,
    LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use headrace_wire::messages::{FetchRequest, FetchResponse};
use headrace_wire::{ErrorCode, Records};
use tokio::sync::watch;
use tokio::time::{timeout_at, Instant};

use super::await_leaders::request_timeout;
use super::{fetch_files, lookup};
use crate::context::RequestContext;
use crate::error::partition_error;
use crate::fetch_sessions::IdlePartition;
use crate::net::{FileChunk, MemoryLease, Reply};

/// The first version that identifies topics by ID.
const TOPIC_IDS_SINCE: i16 = 13;
/// The first version with current-leader hints (KIP-951).
const LEADER_HINTS_SINCE: i16 = 12;
/// The first version that supports fetching from followers (KIP-392).
const FOLLOWERS_SINCE: i16 = 11;
/// The first version whose leader hints include endpoints.
const ENDPOINTS_SINCE: i16 = 16;

/// A requested partition, resolved to its local replica.
struct ResolvedPartition {
    index: i32,
    group: Option<ReplicaGroupId>,
    params: FetchPartition,
    state: Result<PartitionHandle, ErrorCode>,
    preferred_replica: Option<NodeId>,
    allow_follower: bool,
    /// The partition is a mirror, whose source may have offsets that it lacks.
    is_mirror: bool,
    /// An offset, and the bytes from the fetch offset to it. Set by a read.
    counted: Option<(i64, usize)>,
    /// The last read found its records neither on disk nor downloaded.
    is_downloading: bool,
    /// Records for the current pass that need no copy.
    file: Option<(ReadResult, FileChunk)>,
}

impl ResolvedPartition {
    fn max_bytes(&self) -> usize {
        self.group.map_or(0, |_| bytes(self.params.partition_max_bytes))
    }

    /// Returns the bytes that a response could hold, or `None` if only a read can tell or there is
    /// something else to report.
    fn available_bytes(&mut self, isolation: Isolation) -> Option<usize> {
        let handle = match &self.state {
            Ok(handle) => handle,
            Err(error) => return lookup::is_unfetchable(error.code()).then_some(0),
        };
        let offsets = handle.offsets();
        self.check_position(&offsets).ok().filter(|()| self.preferred_replica.is_none())?;
        let (end, max_bytes) = (readable_end(&offsets, isolation), self.max_bytes());
        if self.params.fetch_offset >= end {
            return Some(0);
        }
        let (offset, size) = self.counted.as_mut()?;
        // A response can begin with a batch that exceeds the partition's limit.
        if *size == 0 {
            handle.recent_bytes(*offset..*offset + 1).filter(|&first| first <= max_bytes)?;
        }
        if *size < max_bytes {
            (*offset, *size) = (end, max_bytes.min(*size + handle.recent_bytes(*offset..end)?));
        }
        Some(*size)
    }

    /// Returns `None` if the response will have no records of this partition.
    fn source(&mut self, isolation: Isolation) -> Option<fetch_files::Source<'_>> {
        let handle = self.state.as_ref().ok().filter(|_| self.preferred_replica.is_none())?;
        let (offsets, offset) = (handle.offsets(), self.params.fetch_offset);
        let (end, max_bytes) = (readable_end(&offsets, isolation), self.max_bytes());
        self.check_position(&offsets).ok().filter(|()| offset < end)?;
        Some(fetch_files::Source { handle, offset, end, max_bytes, file: &mut self.file })
    }

    /// A follower serves fetches only while it knows its leader.
    fn follower_can_serve(&self) -> bool {
        self.allow_follower && self.state.as_ref().is_ok_and(|replica| replica.leader().is_some())
    }

    /// A fetch beyond the end of a mirror waits for it to catch up.
    fn check_position(&self, offsets: &Offsets) -> Result<(), ErrorCode> {
        let may_wait = self.is_mirror && self.params.fetch_offset > offsets.log_end;
        match check_position(offsets, &self.params, self.follower_can_serve()) {
            Err(ErrorCode::OffsetOutOfRange) if may_wait => Ok(()),
            checked => checked,
        }
    }
}

struct ResolvedTopic {
    data: FetchTopic,
    partitions: Vec<ResolvedPartition>,
}

/// The state of one pass over the partitions.
struct ReadPass {
    bytes_left: usize,
    isolation: Isolation,
    /// Nothing was read yet, so the next batch is returned whatever its size (KIP-74).
    first: bool,
    /// The external records of the response so far.
    files: Vec<FileChunk>,
}

/// Progress of a response toward `min_bytes`.
#[derive(Default)]
struct ResponseSize {
    /// Record bytes read.
    read: usize,
    /// Like `read`, but a partition whose next batch does not fit counts as full.
    credited: usize,
    /// The sum of the per-partition limits.
    max: usize,
}

pub(crate) async fn fetch(cx: RequestContext, mut request: FetchRequest) -> Reply {
    let (sessions, by_id) = (&cx.broker.fetch_sessions, cx.version >= TOPIC_IDS_SINCE);
    let image = cx.image();
    let (requested, mut session_context) =
        match sessions.begin(&mut request, by_id, &image, cx.broker.env.clock.now_ms()) {
            Ok(expanded) => expanded,
            Err(error) => {
                let response = FetchResponse { error_code: cx.code(error), ..Default::default() };
                return cx.reply(&response, MemoryLease::default());
            }
        };
    let mut deadline = Instant::now() + request_timeout(request.max_wait_ms);
    let (min_bytes, isolation) = (bytes(request.min_bytes), isolation(request.isolation_level));
    let limit = bytes(request.max_bytes).min(cx.broker.config.fetch_max_bytes);
    let limit = limit.min(cx.burst(QuotaType::Fetch));
    let allow_follower =
        cx.version >= FOLLOWERS_SINCE || request.replica_id == lookup::DEBUGGING_REPLICA_ID;
    let resolve = |topic| resolve(&cx, &image, topic, &request.rack_id, allow_follower);
    let mut topics: Vec<ResolvedTopic> = requested.into_iter().map(resolve).collect();
    let has_idle = session_context.skipped().partitions > 0;
    if !has_idle && topics.iter().all(|topic| topic.partitions.iter().all(|p| p.group.is_none())) {
        deadline = deadline.min(Instant::now() + lookup::UNFETCHABLE_WAIT);
    }
    // Created lazily, since most fetches of a busy consumer never wait.
    let mut watches: Option<Watches> = None;
    let mut enough_bytes = 1;
    loop {
        let closing = *cx.session.peer.closing.borrow();
        let timed_out = (topics.is_empty() && !has_idle) || closing || Instant::now() >= deadline;
        // Any change after this point wakes the wait below.
        watches.iter_mut().flatten().for_each(|watch| {
            watch.borrow_and_update();
        });
        if timed_out || min_bytes == 0 || is_ready(&mut topics, isolation, enough_bytes) {
            let mut lease = cx.reserve_response_memory(limit).await;
            let capacity = lease.bytes();
            let mut pass =
                ReadPass { bytes_left: capacity, isolation, first: true, files: Vec::new() };
            let (mut response, total) = read_all(&cx, &image, &mut topics, &mut pass).await;
            let max = total.max.saturating_add(session_context.skipped().max_bytes);
            enough_bytes = min_bytes.min(max.min(capacity).max(1));
            if timed_out || total.credited >= enough_bytes || needs_immediate_response(&response) {
                lease.resize(total.read);
                response.throttle_time_ms = cx.record_usage(QuotaType::Fetch, total.read as f64);
                let env = &cx.broker.env;
                let (random, now_ms) = (env.random.as_ref(), env.clock.now_ms());
                sessions.end(session_context, &mut response, idle(&topics), random, now_ms);
                return cx.reply(&response, lease).with_files(pass.files);
            }
        }
        let Some(watches) = &mut watches else {
            watches = Some(watch(&topics));
            continue;
        };
        // The next iteration detects the timeout.
        let idle = session_context.changed();
        let _ = timeout_at(deadline, changed(&cx, watches, idle, downloads(&topics))).await;
        let known = topics.len();
        topics.extend(sessions.take_changed(&mut session_context).into_iter().map(resolve));
        watches.extend(watch(&topics[known..]));
    }
}

/// Returns the partitions whose consumer has reached the leader's high watermark. A follower is
/// never idle, because it can lose its leader without any change of offsets.
fn idle(topics: &[ResolvedTopic]) -> impl Iterator<Item = IdlePartition<'_>> {
    topics.iter().flat_map(|topic| {
        topic.partitions.iter().filter_map(|partition| {
            let mut receiver = partition.state.as_ref().ok()?.offsets_changed();
            let offsets = *receiver.borrow_and_update();
            let is_idle = offsets.is_leader
                && partition.params.fetch_offset == offsets.high_watermark
                && partition.preferred_replica.is_none()
                && partition.check_position(&offsets).is_ok();
            let (topic, partition) = (&topic.data, partition.index);
            is_idle.then_some(IdlePartition { topic, partition, offsets: receiver })
        })
    })
}

/// Converts a size from the request, treating negative values as zero.
fn bytes(count: i32) -> usize {
    usize::try_from(count).unwrap_or(0)
}

fn isolation(level: i8) -> Isolation {
    match level {
        1 => Isolation::ReadCommitted,
        _ => Isolation::ReadUncommitted,
    }
}

fn resolve(
    cx: &RequestContext,
    image: &Image,
    mut data: FetchTopic,
    rack: &str,
    allow_follower: bool,
) -> ResolvedTopic {
    let by_id = cx.version >= TOPIC_IDS_SINCE;
    let metadata = lookup::topic(image, by_id, &data.topic, data.topic_id);
    let topic = match metadata {
        // An unknown ID has no name to authorize. The error triggers a metadata refresh.
        Err(ErrorCode::UnknownTopicId) => metadata,
        _ => {
            let name = metadata.map_or(&*data.topic, |topic| &topic.name);
            cx.authorize(Operation::Read, Resource::Topic(name)).and(metadata)
        }
    };
    let partitions = std::mem::take(&mut data.partitions).into_iter().map(|params| {
        let group = topic.and_then(|topic| lookup::open_group(topic, params.partition));
        let state = group.and_then(|group| lookup::replica(cx, group));
        let preferred_replica =
            state.as_ref().ok().and_then(|handle| preferred_read_replica(cx, image, handle, rack));
        ResolvedPartition {
            index: params.partition,
            group: group.ok(),
            params,
            state,
            preferred_replica,
            allow_follower,
            counted: None,
            is_downloading: false,
            file: None,
            is_mirror: topic.is_ok_and(|topic| topic.active_mirror().is_some()),
        }
    });
    ResolvedTopic { partitions: partitions.collect(), data }
}

/// Returns an in-sync follower in the client's rack, unless the leader is in it (KIP-392).
fn preferred_read_replica(
    cx: &RequestContext,
    image: &Image,
    handle: &PartitionHandle,
    rack: &str,
) -> Option<NodeId> {
    if rack.is_empty() || !image.local_config().rack_aware_reads || !handle.offsets().is_leader {
        return None;
    }
    let in_rack = |node: NodeId| {
        let info = cx.reachable(image, node);
        info.is_some_and(|info| info.rack.as_deref() == Some(rack))
    };
    let info = cx.live_leader(handle.group()).filter(|info| !in_rack(info.leader))?;
    info.in_sync.into_iter().find(|&node| node != info.leader && in_rack(node))
}

type Watches = Vec<watch::Receiver<Offsets>>;

fn watch(topics: &[ResolvedTopic]) -> Watches {
    let handles = topics.iter().flat_map(|topic| &topic.partitions).map(|p| &p.state);
    handles.flatten().map(PartitionHandle::offsets_changed).collect()
}

type Wait<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

fn downloads(topics: &[ResolvedTopic]) -> Vec<Wait<'static>> {
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let download = |partition: &ResolvedPartition| -> Option<Wait<'static>> {
        let handle = partition.state.as_ref().ok().filter(|_| partition.is_downloading)?;
        Some(Box::pin(handle.clone().download(partition.params.fetch_offset)))
    };
    partitions.filter_map(download).collect()
}

/// Waits until any partition's offsets change, `idle` or a download completes, or the connection
/// closes.
async fn changed(
    cx: &RequestContext,
    watches: &mut [watch::Receiver<Offsets>],
    idle: impl Future<Output = ()> + Send,
    downloads: Vec<Wait<'static>>,
) {
    let mut closing = cx.session.peer.closing.clone();
    let mut waits: Vec<Wait<'_>> = downloads;
    waits.reserve(watches.len() + 2);
    waits.push(Box::pin(idle));
    waits.push(Box::pin(async move {
        let _ = closing.wait_for(|&closing| closing).await;
    }));
    for watch in watches {
        waits.push(Box::pin(async move {
            if watch.changed().await.is_err() {
                // The replica was removed from this node. Wait for the timeout.
                std::future::pending::<()>().await;
            }
        }));
    }
    poll_fn(|cx| {
        let ready = waits.iter_mut().any(|wait| wait.as_mut().poll(cx).is_ready());
        if ready {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    })
    .await;
}

/// Returns whether the partitions may have `enough_bytes`, or an error to report.
fn is_ready(topics: &mut [ResolvedTopic], isolation: Isolation, enough_bytes: usize) -> bool {
    let partitions = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    let available: Option<usize> = partitions.map(|p| p.available_bytes(isolation)).sum();
    available.is_none_or(|available| available >= enough_bytes)
}

fn readable_end(offsets: &Offsets, isolation: Isolation) -> i64 {
    match isolation {
        Isolation::ReadUncommitted => offsets.high_watermark,
        Isolation::ReadCommitted => offsets.last_stable,
    }
}

/// Checks the leader epoch, the replica's role and the offset range.
fn check_position(
    offsets: &Offsets,
    params: &FetchPartition,
    from_follower: bool,
) -> Result<(), ErrorCode> {
    lookup::check_epoch(offsets, params.current_leader_epoch)?;
    // The leader may have offsets that this follower lacks, at either end: a follower that is
    // catching up may not know what the bucket has. OFFSET_OUT_OF_RANGE would make the client reset
    // its position.
    let is_in_range = (offsets.log_start..=offsets.log_end).contains(&params.fetch_offset);
    if !(offsets.is_leader || (from_follower && is_in_range)) {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    if !is_in_range {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    Ok(())
}

/// Reads every partition in the order of the request.
async fn read_all(
    cx: &RequestContext,
    image: &Image,
    topics: &mut [ResolvedTopic],
    pass: &mut ReadPass,
) -> (FetchResponse, ResponseSize) {
    let (isolation, mut sources) = (pass.isolation, Vec::new());
    for topic in topics.iter_mut() {
        sources.extend(topic.partitions.iter_mut().filter_map(|p| p.source(isolation)));
    }
    fetch_files::locate(cx, sources, pass.bytes_left, isolation).await;
    let mut total = ResponseSize::default();
    let mut hints = lookup::LeaderHints::default();
    let mut responses = Vec::with_capacity(topics.len());
    for topic in topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &mut topic.partitions {
            let max = partition.max_bytes();
            let capacity = max.min(pass.bytes_left);
            let (data, is_full) =
                read_partition(cx, partition, capacity, pass).await.unwrap_or_else(|error| {
                    (partition_failure(cx, image, partition, error, &mut hints), false)
                });
            let size = data.records.as_ref().map_or(0, Records::len);
            total.read += size;
            total.credited += if is_full { size.max(capacity) } else { size };
            total.max = total.max.saturating_add(max);
            // Once a batch does not fit in the response, reading other partitions would be wasted.
            let exhausted = is_full && capacity == pass.bytes_left && !pass.first;
            pass.bytes_left = if exhausted { 0 } else { pass.bytes_left.saturating_sub(size) };
            partitions.push(data);
        }
        responses.push(FetchableTopicResponse {
            topic: topic.data.topic.clone(),
            topic_id: topic.data.topic_id,
            partitions,
        });
    }
    let endpoints = hints.endpoints(cx).into_iter().filter(|_| cx.version >= ENDPOINTS_SINCE);
    let endpoints =
        endpoints.map(|(node_id, host, port, rack)| NodeEndpoint { node_id, host, port, rack });
    let node_endpoints = endpoints.collect();
    (FetchResponse { responses, node_endpoints, ..Default::default() }, total)
}

/// Reads one partition. Also returns whether more data is available than fits in `capacity`.
async fn read_partition(
    cx: &RequestContext,
    partition: &mut ResolvedPartition,
    capacity: usize,
    pass: &mut ReadPass,
) -> Result<(PartitionData, bool), ErrorCode> {
    partition.is_downloading = false;
    let file = partition.file.take().filter(|(_, chunk)| chunk.len() <= capacity);
    let handle = partition.state.as_ref().map_err(|&error| error)?;
    let (params, offsets) = (&partition.params, handle.offsets());
    partition.check_position(&offsets)?;
    let mut data = PartitionData {
        partition_index: partition.index,
        high_watermark: offsets.high_watermark,
        last_stable_offset: offsets.last_stable,
        log_start_offset: offsets.log_start,
        aborted_transactions: match pass.isolation {
            Isolation::ReadCommitted => Some(Vec::new()),
            Isolation::ReadUncommitted => None,
        },
        records: Some(Records::empty()),
        ..Default::default()
    };
    if let Some(diverging) = diverging(handle, params)? {
        data.diverging_epoch = diverging;
        return Ok((data, false));
    }
    if let Some(preferred_replica) = partition.preferred_replica {
        data.preferred_read_replica = preferred_replica;
        return Ok((data, false));
    }
    let end = readable_end(&offsets, pass.isolation);
    partition.counted = Some((params.fetch_offset, 0));
    let at_end = params.fetch_offset >= end;
    if at_end || (capacity == 0 && !pass.first) {
        return Ok((data, !at_end));
    }
    let read = match file {
        Some((read, chunk)) => {
            let records = Records::external(chunk.len());
            pass.files.push(chunk);
            Some((read, records))
        }
        None => read_records(cx, handle, params.fetch_offset, capacity, pass.isolation).await?,
    };
    let Some((read, records)) = read else {
        (partition.is_downloading, partition.counted) = (true, None);
        return Ok((data, false));
    };
    let mut is_full = read.next_offset < end;
    partition.counted =
        Some((read.next_offset, records.len().max(if is_full { capacity } else { 0 })));
    // A read returns at least one batch. An oversized one is kept only if the response is empty.
    if !records.is_empty() && (pass.first || records.len() <= capacity) {
        pass.first = false;
        data.records = Some(records);
    } else {
        is_full |= !records.is_empty();
    }
    if pass.isolation == Isolation::ReadCommitted {
        data.aborted_transactions = Some(read.aborted.iter().map(aborted).collect());
    }
    data.high_watermark = read.high_watermark;
    data.last_stable_offset = read.last_stable_offset;
    data.log_start_offset = read.log_start_offset;
    Ok((data, is_full))
}

/// Returns `None` while the records are being downloaded.
async fn read_records(
    cx: &RequestContext,
    handle: &PartitionHandle,
    offset: i64,
    capacity: usize,
    isolation: Isolation,
) -> Result<Option<(ReadResult, Records)>, ErrorCode> {
    let read = cx.read(handle, offset, capacity, isolation).await;
    let read = read.map_err(|error| partition_error(error).code)?;
    Ok(read.map(|mut read| {
        let records = Records::from(std::mem::take(&mut read.batches));
        (read, records)
    }))
}

fn aborted(txn: &AbortedTxn) -> AbortedTransaction {
    AbortedTransaction { producer_id: txn.producer_id, first_offset: txn.first_offset }
}

/// Returns where the client's log diverges, if it sent its last fetched epoch (KIP-595).
fn diverging(
    handle: &PartitionHandle,
    params: &FetchPartition,
) -> Result<Option<EpochEndOffset>, ErrorCode> {
    if params.last_fetched_epoch < 0 {
        return Ok(None);
    }
    let (epoch, end_offset) = handle.epoch_end_offset(params.last_fetched_epoch);
    if epoch < 0 || end_offset < 0 {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    let diverged = epoch < params.last_fetched_epoch || end_offset < params.fetch_offset;
    Ok(diverged.then_some(EpochEndOffset { epoch, end_offset }))
}

fn partition_failure(
    cx: &RequestContext,
    image: &Image,
    partition: &ResolvedPartition,
    error: ErrorCode,
    hints: &mut lookup::LeaderHints,
) -> PartitionData {
    let leader = partition
        .group
        .filter(|_| cx.version >= LEADER_HINTS_SINCE)
        .and_then(|group| hints.leader_after(cx, image, group, error));
    PartitionData {
        partition_index: partition.index,
        error_code: cx.code(error),
        high_watermark: -1,
        current_leader: leader.map_or_else(
            LeaderIdAndEpoch::default,
            |(leader_id, leader_epoch)| LeaderIdAndEpoch { leader_id, leader_epoch },
        ),
        records: Some(Records::empty()),
        ..Default::default()
    }
}

/// Errors, log divergence and read replica redirects end the long poll.
fn needs_immediate_response(response: &FetchResponse) -> bool {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.into_iter().any(|data| {
        (data.error_code != 0 && !lookup::is_unfetchable(data.error_code))
            || data.diverging_epoch.end_offset >= 0
            || data.preferred_read_replica >= 0
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offsets() -> Offsets {
        Offsets {
            log_start: 10,
            local_start: 10,
            high_watermark: 20,
            last_stable: 20,
            log_end: 25,
            epoch: 4,
            is_leader: true,
        }
    }

    #[test]
    fn epoch_is_checked_before_role_and_offset() {
        let params = |epoch, offset| FetchPartition {
            current_leader_epoch: epoch,
            fetch_offset: offset,
            ..Default::default()
        };
        let follower = Offsets { is_leader: false, ..offsets() };
        for (offsets, params, from_follower, expected) in [
            (offsets(), params(-1, 10), false, Ok(())),
            (offsets(), params(4, 25), false, Ok(())),
            (offsets(), params(3, 10), false, Err(ErrorCode::FencedLeaderEpoch)),
            (offsets(), params(5, 10), false, Err(ErrorCode::UnknownLeaderEpoch)),
            (offsets(), params(-1, 9), false, Err(ErrorCode::OffsetOutOfRange)),
            (offsets(), params(-1, 26), false, Err(ErrorCode::OffsetOutOfRange)),
            (follower, params(4, 10), false, Err(ErrorCode::NotLeaderOrFollower)),
            (follower, params(3, 10), false, Err(ErrorCode::FencedLeaderEpoch)),
            (follower, params(-1, 10), true, Ok(())),
            (follower, params(4, 25), true, Ok(())),
            (follower, params(-1, 9), true, Err(ErrorCode::NotLeaderOrFollower)),
            (follower, params(-1, 26), true, Err(ErrorCode::NotLeaderOrFollower)),
        ] {
            assert_eq!(check_position(&offsets, &params, from_follower), expected, "{params:?}");
        }
    }
}

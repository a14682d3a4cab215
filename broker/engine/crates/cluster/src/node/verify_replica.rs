//! A replica's side of a verification. Each query reads a bounded part of the log.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headrace_log::{LogSlice, ReadError};
use headrace_raft::Membership;
use headrace_wire::batch::BatchHeader;
use headrace_wire::records::{batches, Record, RecordIter};
use uuid::Uuid;

use super::inner::Inner;
use super::verifications::{lock, Session};
use crate::image::ReplicaGroupId;
use crate::partition::in_sync::node_of;
use crate::partition::snapshot;
use crate::shard::{GroupState, Input, PartitionHandle};
use crate::verify::digest::state_digest;
use crate::verify::keys::KeyMap;
use crate::verify::messages::{Body, Position, Query, RangeDigest, Reply};

const READ_BYTES: usize = 2 << 20;
/// Limits the records that one query decompresses.
const DECODED_BYTES: usize = 32 << 20;
/// Limits the entries by which a captured state is advanced.
const REPLAY_BYTES: u64 = 64 << 20;
/// About 50 MiB. A log with more live keys is read several times.
const MAX_KEYS: usize = 1_000_000;
const APPLY_POLL_INTERVAL: Duration = Duration::from_millis(50);
const APPLY_POLLS: usize = 40;
const CLOSED: &str = "the replica is not open";

/// A reply's body, and the bytes that were read for it.
type Output = Result<(Body, usize), String>;

/// Runs a query. The error tells the operator why this replica is not compared.
pub(super) async fn serve(
    inner: &Inner,
    id: Uuid,
    group: ReplicaGroupId,
    query: Query,
) -> Result<Reply, String> {
    let replica = inner.replicas.get(group).ok_or(CLOSED)?;
    if query == Query::Open {
        inner.verifications.open(id, replica.clone(), inner.monotonic_ms());
    }
    let session = inner.verifications.session(id, inner.monotonic_ms());
    let session = session.ok_or("the node restarted, or is running too many verifications")?;
    let (body, bytes_read) = run(inner, session.clone(), query).await?;
    if !inner.replicas.get(group).is_some_and(|now| now.is_same_replica(&session.replica)) {
        return Err("the replica was closed during the verification".into());
    }
    if let Some(reason) = replica.fenced() {
        return Err(format!("the replica is out of service: {reason}"));
    }
    let offsets = replica.offsets();
    let position = Position {
        log_start: offsets.local_start.max(replica.shared().reader.start_offset()),
        high_watermark: offsets.high_watermark,
        last_stable: offsets.last_stable,
        is_leader: offsets.is_leader,
        ranges_end: replica.shared().reader.ranges_end().offset,
        horizon: replica.horizon(),
    };
    Ok(Reply { position, bytes_read: bytes_read as u64, body })
}

async fn run(inner: &Inner, session: Arc<Session>, query: Query) -> Output {
    let group = session.replica.group();
    match query {
        Query::Open | Query::Position => Ok((Body::Empty, 0)),
        Query::CaptureState => {
            let state = current_state(inner, group).await?;
            let index = state.index;
            *lock(&session.state) = Some(state);
            Ok((Body::Captured(index), 0))
        }
        Query::State { index, log_start, from_producer } => {
            if !wait_until_applied(inner, &session, index).await? {
                return Ok((Body::State(None), 0));
            }
            blocking(inner, move || digest_state(&session, index, log_start, from_producer)).await
        }
        Query::Batches { from, upto, markers_only } => {
            let is_compacting = (inner.replicas.hosted().get(&group))
                .is_some_and(|replica| replica.settings.log.compaction.is_some());
            let digest = move || {
                let slice = read(&session.replica, from, upto)?;
                let mut digest = RangeDigest::new(from, slice.next_offset);
                for (header, batch) in split(&slice)? {
                    if header.is_control() || !markers_only {
                        digest.add_batch(&header, &batch, is_compacting);
                    }
                }
                Ok((Body::Range(digest), slice.size_bytes))
            };
            blocking(inner, digest).await
        }
        Query::ResetKeys { first_key } => {
            let reset = move || {
                *lock(&session.keys) = Some(KeyMap::new(first_key, MAX_KEYS));
                Ok((Body::Empty, 0))
            };
            blocking(inner, reset).await
        }
        Query::ScanKeys { upto } => blocking(inner, move || scan_keys(&session, upto)).await,
        Query::Keys { from, upto, last_key } => {
            let digest = move || {
                let keys = lock(&session.keys);
                let keys = keys.as_ref().ok_or("no keys were scanned")?;
                Ok((Body::Range(keys.digest(from, upto, last_key)), 0))
            };
            blocking(inner, digest).await
        }
    }
}

async fn blocking(inner: &Inner, work: impl FnOnce() -> Output + Send + 'static) -> Output {
    inner.env.threads.spawn_blocking(work).await.map_err(|e| e.to_string())?
}

async fn current_state(inner: &Inner, group: ReplicaGroupId) -> Result<GroupState, String> {
    let state = inner.shards.call(group, |reply| Input::ReadState { group, reply }).await;
    GroupState::decode(state.map_err(|e| e.to_string())?.ok_or(CLOSED)?).map_err(|e| e.to_string())
}

/// Returns whether the replica has applied `index` in time.
async fn wait_until_applied(inner: &Inner, session: &Session, index: u64) -> Result<bool, String> {
    if lock(&session.state).as_ref().ok_or("no state was captured")?.index == index {
        return Ok(true);
    }
    for _ in 0..APPLY_POLLS {
        if current_state(inner, session.replica.group()).await?.index >= index {
            return Ok(true);
        }
        tokio::time::sleep(APPLY_POLL_INTERVAL).await;
    }
    Ok(false)
}

/// Applies the entries up to `index` to the captured state, and digests the result.
fn digest_state(session: &Session, index: u64, log_start: i64, from_producer: i64) -> Output {
    let mut captured = lock(&session.state);
    let state = captured.as_mut().ok_or("no state was captured")?;
    let mut partition = snapshot::decode(&state.payload).ok_or("its producer state is corrupt")?;
    let mut bytes_read = 0;
    if state.index < index {
        let reader = &session.replica.shared().reader;
        let entries = reader.entries(state.index + 1, index + 1, REPLAY_BYTES).unwrap_or_default();
        let changes_members = entries.iter().any(|e| Membership::from_batch(&e.batch).is_some());
        if changes_members || entries.len() as u64 != index - state.index {
            return Ok((Body::State(None), 0));
        }
        for entry in entries {
            bytes_read += entry.batch.len();
            let header = BatchHeader::parse(&entry.batch).map_err(unreadable)?;
            let ended = partition.producers.apply(&header, &entry.batch, 0).map_err(unreadable)?;
            partition.aborted.extend(ended.filter(|txn| !txn.commit).map(|txn| txn.transaction));
        }
        state.index = index;
        state.payload = snapshot::encode(
            &partition.producers,
            &partition.aborted,
            partition.deleted_before,
            partition.horizon,
            &partition.tier,
        );
    }
    let mut voters: Vec<_> = state.members.voters.iter().copied().map(node_of).collect();
    voters.sort_unstable();
    Ok((Body::State(Some(state_digest(&partition, voters, log_start, from_producer))), bytes_read))
}

fn scan_keys(session: &Session, upto: i64) -> Output {
    let mut keys = lock(&session.keys);
    let keys = keys.as_mut().ok_or("no keys were scanned")?;
    keys.skip_to(session.replica.offsets().local_start);
    let from = keys.progress().next_offset;
    if from >= upto {
        return Ok((Body::Scanned(keys.progress()), 0));
    }
    let slice = read(&session.replica, from, upto)?;
    let (aborted, mut decoded_bytes) = (session.replica.shared().aborted(), 0);
    for (header, batch) in split(&slice)? {
        if decoded_bytes > DECODED_BYTES {
            return Ok((Body::Scanned(keys.progress()), slice.size_bytes));
        }
        let is_aborted =
            header.is_transactional() && aborted.contains(header.producer_id, header.base_offset);
        for record in RecordIter::new(header, &batch).map_err(unreadable)? {
            let record = record.map_err(unreadable)?;
            decoded_bytes += decoded_size(&record);
            keys.add(&record, !header.is_control() && !is_aborted);
        }
    }
    keys.skip_to(slice.next_offset);
    Ok((Body::Scanned(keys.progress()), slice.size_bytes))
}

fn decoded_size(record: &Record) -> usize {
    let size = |field: Option<&Bytes>| size_of::<Bytes>() + field.map_or(0, Bytes::len);
    let headers = record.headers.iter().map(|h| size(Some(&h.key)) + size(h.value.as_ref()));
    size(record.key.as_ref()) + size(record.value.as_ref()) + headers.sum::<usize>()
}

/// Reads the batches that end in a prefix of `from..upto`. The prefix is never empty.
fn read(replica: &PartitionHandle, from: i64, upto: i64) -> Result<LogSlice, String> {
    let reader = &replica.shared().reader;
    let mut slice = match reader.read(from, READ_BYTES, upto, true) {
        Err(ReadError::OutOfRange { start, .. }) if from < start => {
            return Ok(LogSlice { next_offset: start.min(upto), ..LogSlice::default() });
        }
        read => read.map_err(unreadable)?,
    };
    // A reassignment empties the log of a replica that it removes.
    if reader.end_offset().min(replica.offsets().high_watermark) < upto {
        return Err("its log was truncated during the verification".into());
    }
    if slice.next_offset <= from {
        slice.next_offset = upto;
    }
    Ok(slice)
}

fn split(slice: &LogSlice) -> Result<Vec<(BatchHeader, Bytes)>, String> {
    slice.batches.iter().cloned().flat_map(batches).collect::<Result<_, _>>().map_err(unreadable)
}

fn unreadable(error: impl std::fmt::Display) -> String {
    format!("its log is unreadable: {error}")
}

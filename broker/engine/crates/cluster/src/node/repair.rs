//! Repairs unreadable log entries by fetching them from other replicas.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use headrace_log::LogEntry;

use super::inner::Inner;
use crate::image::{NodeId, ReplicaGroupId, CONTROLLER_GROUP};
use crate::rpc::hello::Purpose;
use crate::rpc::messages::Request;
use crate::shard::Input;

/// Maximum size of the entries in one response.
const MAX_BYTES: u64 = 32 << 20;
const TIMEOUT: Duration = Duration::from_secs(4);
/// Per-entry header: index, term and length.
const HEADER_BYTES: usize = 20;

/// Tries each replica in turn for all of `gaps` and passes the entries to the shard.
pub(super) async fn fetch(inner: Arc<Inner>, group: ReplicaGroupId, gaps: Vec<Range<u64>>) {
    let Some(local_id) = inner.node_id() else { return };
    let partition = inner.name_of(group);
    let mut removed_everywhere = true;
    for node in replica_nodes(&inner, group).into_iter().filter(|&node| node != local_id) {
        match fetch_from(&inner, node, group, &gaps).await {
            Ok(entries) if entries.is_empty() => {}
            Ok(entries) => return deliver(&inner, group, entries),
            Err(reason) => {
                removed_everywhere = false;
                tracing::debug!(%partition, node, why = reason, "replica cannot supply entries");
            }
        }
    }
    match removed_everywhere {
        true => deliver(&inner, group, Vec::new()),
        false => {
            tracing::warn!(%partition, ?gaps, "cannot repair log: no replica has the entries")
        }
    }
}

fn deliver(inner: &Inner, group: ReplicaGroupId, entries: Vec<LogEntry>) {
    let partition = inner.name_of(group);
    tracing::info!(%partition, count = entries.len(), "fetched entries for log repair");
    // If the queue is full, the shard requests the entries again later.
    let _ = inner.shards.send(group, Input::Entries { group, entries });
}

fn replica_nodes(inner: &Inner, group: ReplicaGroupId) -> Vec<NodeId> {
    let image = inner.view.image();
    match image.group(group) {
        Some((_, _, partition)) => partition.replicas.clone(),
        None if group == CONTROLLER_GROUP => image.nodes().map(|node| node.id).collect(),
        None => Vec::new(),
    }
}

/// Fetches all entries in `gaps`. Returns none if the peer has already deleted them.
async fn fetch_from(
    inner: &Inner,
    node: NodeId,
    group: ReplicaGroupId,
    gaps: &[Range<u64>],
) -> Result<Vec<LogEntry>, String> {
    let address = inner.node_address(node).ok_or("unknown node address")?;
    let mut entries: Vec<LogEntry> = Vec::new();
    for gap in gaps {
        let mut from = gap.start;
        while from < gap.end {
            let request = Request::Entries { group, from, upto: gap.end };
            let hello = inner.hello(Purpose::Requests);
            let response = inner.client.entries(&address, &hello, &request, TIMEOUT).await;
            let fetched =
                decode(response.map_err(|e| e.to_string())?).ok_or("malformed response")?;
            match fetched.first() {
                Some(first) if first.index == from => {}
                // The peer's log starts after the gap.
                Some(first) if first.index >= gap.end && entries.is_empty() => {
                    return Ok(Vec::new())
                }
                _ => return Err(format!("entry {from} is missing")),
            }
            from += fetched.len() as u64;
            entries.extend(fetched);
        }
    }
    Ok(entries)
}

/// Returns the committed entries in `range` that fit in one response.
pub(super) async fn serve(inner: &Inner, group: ReplicaGroupId, range: Range<u64>) -> Bytes {
    let Some(handle) = inner.replicas.get(group) else { return Bytes::new() };
    let read = inner.env.threads.spawn_blocking(move || handle.committed_entries(range, MAX_BYTES));
    encode(&read.await.unwrap_or_default())
}

fn encode(entries: &[LogEntry]) -> Bytes {
    let mut out = BytesMut::new();
    for entry in entries {
        out.put_u64(entry.index);
        out.put_u64(entry.term);
        out.put_u32(u32::try_from(entry.batch.len()).expect("a batch is below 2 GiB"));
        out.put_slice(&entry.batch);
    }
    out.freeze()
}

fn decode(mut input: Bytes) -> Option<Vec<LogEntry>> {
    let mut entries = Vec::new();
    while !input.is_empty() {
        if input.len() < HEADER_BYTES {
            return None;
        }
        let (index, term, len) = (input.get_u64(), input.get_u64(), input.get_u32() as usize);
        if input.len() < len {
            return None;
        }
        entries.push(LogEntry { index, term, batch: input.split_to(len) });
    }
    Some(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_round_trip_and_truncation_is_detected() {
        let entry = |index, text: &'static str| LogEntry { index, term: 3, batch: text.into() };
        let entries = vec![entry(7, "one"), entry(8, ""), entry(9, "three")];
        let bytes = encode(&entries);
        assert_eq!(decode(bytes.clone()), Some(entries));
        assert_eq!(decode(Bytes::new()), Some(Vec::new()));
        for len in [1, HEADER_BYTES, HEADER_BYTES + 2, bytes.len() - 1] {
            assert_eq!(decode(bytes.slice(..len)), None, "{len} bytes");
        }
    }
}

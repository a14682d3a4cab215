//! Requests for log entries between the replicas of a group.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use headrace_log::LogEntry;
use headrace_rpc::hello::Purpose;

use super::inner::Inner;
use crate::image::{NodeId, ReplicaGroupId, CONTROLLER_GROUP};
use crate::partition::superseded::without_superseded;
use crate::rpc::messages::Request;

/// Maximum size of the entries in one response.
pub(super) const MAX_BYTES: u64 = 32 << 20;
/// Per-entry header: index, term and length.
const HEADER_BYTES: usize = 20;

pub(super) type Fetched = Result<Vec<LogEntry>, String>;

/// Returns the other nodes that the metadata assigns the group to.
pub(super) fn peers(inner: &Inner, group: ReplicaGroupId) -> Vec<NodeId> {
    let image = inner.view.image();
    let is_local = |node| Some(node) == inner.node_id();
    let mut nodes: Vec<NodeId> = match image.group(group) {
        Some((_, _, partition)) => partition.replicas.clone(),
        // The metadata names no other node while the controller's first entries are unreadable.
        None if group == CONTROLLER_GROUP && image.nodes().all(|node| is_local(node.id)) => {
            inner.data_dir.initial_members().iter().map(|member| member.node_id).collect()
        }
        None if group == CONTROLLER_GROUP => image.nodes().map(|node| node.id).collect(),
        None => Vec::new(),
    };
    nodes.retain(|&node| !is_local(node));
    nodes
}

pub(super) async fn request(
    inner: &Inner,
    node: NodeId,
    request: &Request,
    timeout: Duration,
) -> Fetched {
    let address = inner.node_address(node).ok_or("unknown node address")?;
    let hello = inner.hello(Purpose::Requests);
    let response = inner.client.entries(&address, &hello, request, timeout).await;
    Ok(decode(response.map_err(|e| e.to_string())?).ok_or("malformed response")?)
}

/// Returns the local replica's tombstone horizon, for a request.
pub(super) fn horizon(inner: &Inner, group: ReplicaGroupId) -> i64 {
    inner.replicas.get(group).map_or(0, |replica| replica.horizon())
}

/// Prepares entries for a replica that may lack the tombstones below `horizon`.
pub(super) async fn compacted(
    inner: &Inner,
    group: ReplicaGroupId,
    entries: Vec<LogEntry>,
    horizon: i64,
) -> Vec<LogEntry> {
    let Some(replica) = inner.replicas.get(group).filter(|_| horizon > 0) else { return entries };
    let compact = move || {
        let shared = replica.shared();
        without_superseded(entries, &shared.reader, shared.aborted(), horizon)
    };
    inner.env.threads.spawn_blocking(compact).await.unwrap_or_default()
}

pub(super) fn encode(entries: &[LogEntry]) -> Bytes {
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

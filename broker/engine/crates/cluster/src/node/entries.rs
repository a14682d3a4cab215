//! The encoding of log entries that one replica requests from another.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use headrace_log::LogEntry;

use super::inner::Inner;
use crate::image::NodeId;
use crate::rpc::hello::Purpose;
use crate::rpc::messages::Request;

/// Maximum size of the entries in one response.
pub(super) const MAX_BYTES: u64 = 32 << 20;
/// Per-entry header: index, term and length.
const HEADER_BYTES: usize = 20;

pub(super) type Fetched = Result<Vec<LogEntry>, String>;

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

//! Share record framing: a 16-bit type or version followed by a message.

use bytes::{BufMut, Bytes, BytesMut};
use headrace_wire::Message;

use crate::records::Record;

/// Builds a record. A message that fails to encode becomes empty and is skipped on load. That takes
/// a string over 32 KiB, which request validation rules out.
pub(super) fn record(key: Bytes, value: &impl Message) -> Record {
    Record { key, value: Some(framed(0, value)) }
}

pub(super) fn framed(kind: i16, message: &impl Message) -> Bytes {
    let body = message.to_bytes(0).unwrap_or_default();
    let mut out = BytesMut::with_capacity(2 + body.len());
    out.put_i16(kind);
    out.extend_from_slice(&body);
    out.freeze()
}

/// Splits a key or value into its 16-bit prefix and message bytes.
pub(super) fn split(data: &Bytes) -> Option<(i16, Bytes)> {
    let kind = data.first_chunk().map(|kind| i16::from_be_bytes(*kind))?;
    Some((kind, data.slice(2..)))
}

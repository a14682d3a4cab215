//! Coordinator records. Keys and values are a 16-bit type or version followed by a message.

use bytes::{BufMut, Bytes, BytesMut};
use headrace_wire::Message;

/// A record of a coordinator topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// See [`crate::Key`].
    pub key: Bytes,
    /// `None` for a tombstone.
    pub value: Option<Bytes>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// A field is truncated or has a negative length.
    #[error("record field is truncated")]
    Truncated,
    #[error("record string is not valid UTF-8")]
    Utf8,
    /// The value version is newer than this release supports.
    #[error("unsupported record value version {0}")]
    Version(i16),
}

/// The version of all values that use generated messages.
pub(crate) const VALUE_VERSION: i16 = 0;

/// Encodes `prefix` followed by the message. Cannot fail, because the coordinator rejects oversized
/// names. Ignoring a failure would produce a tombstone with the wrong key.
pub(crate) fn encode_prefixed(prefix: i16, message: &impl Message) -> Bytes {
    let mut out = BytesMut::new();
    out.put_i16(prefix);
    match message.to_bytes(VALUE_VERSION) {
        Ok(body) => out.put_slice(&body),
        Err(error) => unreachable!("name lengths were validated with the request: {error}"),
    }
    out.freeze()
}

pub(crate) fn put(key: Bytes, value: &impl Message) -> Record {
    Record { key, value: Some(encode_prefixed(VALUE_VERSION, value)) }
}

pub(crate) fn tombstone(key: Bytes) -> Record {
    Record { key, value: None }
}

pub(crate) fn decode_message<M: Message>(body: &[u8], version: i16) -> Result<M, RecordError> {
    M::from_bytes(Bytes::copy_from_slice(body), version).map_err(|_| RecordError::Truncated)
}

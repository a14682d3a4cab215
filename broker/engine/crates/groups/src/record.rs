//! Coordinator records. Keys and values are a 16-bit type or version followed by a message.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};
use headrace_wire::{CollectOrdered, DecodeError, Message, Reader};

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
const VALUE_VERSION: i16 = 0;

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

/// The parsed key of a consumer or streams group record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub(crate) kind: i16,
    pub(crate) group: String,
    /// The member ID or regular expression; empty in a record about the whole group.
    pub(crate) name: String,
}

impl Entry {
    /// Parses a key body: the group ID, followed by a name if `has_name` is set.
    pub(crate) fn parse(kind: i16, body: &[u8], has_name: bool) -> Result<Self, RecordError> {
        let read = |mut input: Reader| -> Result<Self, DecodeError> {
            let group = input.string(false)?.into();
            let name = if has_name { input.string(false)?.into() } else { String::new() };
            input.finish()?;
            Ok(Entry { kind, group, name })
        };
        read(Reader::new(Bytes::copy_from_slice(body))).map_err(|_| RecordError::Truncated)
    }
}

/// Checks a value's version and returns the encoded message.
pub(crate) fn value_body(value: &[u8]) -> Result<&[u8], RecordError> {
    let (version, body) = value.split_first_chunk().ok_or(RecordError::Truncated)?;
    match i16::from_be_bytes(*version) {
        VALUE_VERSION => Ok(body),
        other => Err(RecordError::Version(other)),
    }
}

pub(crate) fn decode<M: Message>(body: &[u8]) -> Result<M, RecordError> {
    M::from_bytes(Bytes::copy_from_slice(body), VALUE_VERSION).map_err(|_| RecordError::Truncated)
}

/// Pairs partitions with their assignment epochs. Records from Kafka before 4.3 have none; the
/// member epoch is a safe default.
pub(crate) fn with_epochs(
    partitions: &[i32],
    epochs: Option<&[i32]>,
    member_epoch: i32,
) -> BTreeMap<i32, i32> {
    let epochs = epochs.unwrap_or_default().iter().copied().chain(std::iter::repeat(member_epoch));
    partitions.iter().copied().zip(epochs).collect_map()
}

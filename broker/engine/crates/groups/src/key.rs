//! `__consumer_offsets` record keys.

use crate::record::Entry;
use crate::records::{Decoder, RecordError, GROUP_KEY_VERSION};
use crate::{consumer, streams};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Key {
    /// A committed offset (key versions 0 and 1).
    Offset { group: String, topic: String, partition: i32 },
    /// A group's members and generation (key version 2).
    Group { group: String },
    /// A consumer group record (key versions 3 to 8 and 16).
    Consumers(Entry),
    /// A streams group record (key versions 17 and 19 to 23).
    Streams(Entry),
    /// Any other key version.
    Other(i16),
}

/// Parses a record key.
///
/// # Errors
/// [`RecordError`] if the key is truncated or malformed.
pub fn parse_key(data: &[u8]) -> Result<Key, RecordError> {
    let mut input = Decoder::new(data)?;
    match input.version {
        0 | 1 => {
            Ok(Key::Offset { group: input.text()?, topic: input.text()?, partition: input.i32()? })
        }
        GROUP_KEY_VERSION => Ok(Key::Group { group: input.text()? }),
        kind => match (consumer::key_has_name(kind), streams::key_has_name(kind)) {
            (Some(has_name), _) => Entry::parse(kind, input.rest, has_name).map(Key::Consumers),
            (_, Some(has_name)) => Entry::parse(kind, input.rest, has_name).map(Key::Streams),
            (None, None) => Ok(Key::Other(kind)),
        },
    }
}

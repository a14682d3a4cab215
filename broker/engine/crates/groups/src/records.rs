//! `__consumer_offsets` records, in Apache Kafka's formats so that its tools can read them.
//!
//! Keys and values start with a 16-bit version. Key versions 0 and 1 identify a committed offset
//! and version 2 a classic group. See `consumer::records` and `streams::records` for the others;
//! `key` parses them all. A record without a value is a tombstone.
//!
//! Values up to version 3 have fixed-width lengths; version 4 is flexible (KIP-482). Group values
//! are written in version 3. Offsets are written in:
//! - version 1 if the client set a retention time, which only that version stores;
//! - version 4 if the topic ID is known, to distinguish a recreated topic from the original;
//! - version 3 otherwise.

use bytes::{BufMut, Bytes, BytesMut};
use uuid::Uuid;

pub use crate::record::{Record, RecordError};

/// A committed offset (`OffsetCommitValue`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetValue {
    /// The next offset that the group will read.
    pub offset: i64,
    /// The leader epoch of the last consumed record; -1 if not provided (KIP-320).
    pub leader_epoch: i32,
    /// Opaque client metadata.
    pub metadata: String,
    /// Unix time.
    pub commit_timestamp_ms: i64,
    /// The client-requested expiry as Unix time (OffsetCommit v2 to v4).
    pub expire_timestamp_ms: Option<i64>,
    /// Nil if unknown.
    pub topic_id: Uuid,
}

/// The persistent state of a classic group (`GroupMetadataValue`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupValue {
    /// `consumer`, `connect`, …; empty for none.
    pub protocol_type: String,
    pub generation: i32,
    /// The selected protocol (assignor).
    pub protocol: Option<String>,
    /// The leader's member ID.
    pub leader: Option<String>,
    /// The Unix time of the last state change; -1 if unknown.
    pub state_timestamp_ms: i64,
    pub members: Vec<MemberValue>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberValue {
    pub member_id: String,
    /// `group.instance.id` of a static member (KIP-345).
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// The member's metadata for the selected protocol.
    pub subscription: Bytes,
    pub assignment: Bytes,
}

const OFFSET_KEY_VERSION: i16 = 1;
pub(crate) const GROUP_KEY_VERSION: i16 = 2;
const GROUP_VALUE_VERSION: i16 = 3;
/// The first value version with varint lengths and tagged fields.
const FLEXIBLE_FROM: i16 = 4;

pub fn offset_key(group: &str, topic: &str, partition: i32) -> Bytes {
    let mut out = Encoder::new(OFFSET_KEY_VERSION, false);
    out.text(group);
    out.text(topic);
    out.bytes.put_i32(partition);
    out.bytes.freeze()
}

pub fn group_key(group: &str) -> Bytes {
    key(GROUP_KEY_VERSION, &[group])
}

/// Encodes the key of a group record of any type: the group ID, then at most one other name.
pub(crate) fn key(kind: i16, names: &[&str]) -> Bytes {
    let mut out = Encoder::new(kind, false);
    names.iter().for_each(|name| out.text(name));
    out.bytes.freeze()
}

impl OffsetValue {
    /// Encodes the value. The module documentation explains the choice of version.
    pub fn encode(&self) -> Bytes {
        let version = match (self.expire_timestamp_ms, self.topic_id.is_nil()) {
            (Some(_), _) => 1,
            (None, true) => 3,
            (None, false) => 4,
        };
        let mut out = Encoder::new(version, version >= FLEXIBLE_FROM);
        out.bytes.put_i64(self.offset);
        if version >= 3 {
            out.bytes.put_i32(self.leader_epoch);
        }
        out.text(&self.metadata);
        out.bytes.put_i64(self.commit_timestamp_ms);
        if version == 1 {
            out.bytes.put_i64(self.expire_timestamp_ms.unwrap_or(-1));
        }
        if version >= FLEXIBLE_FROM {
            out.varint(1); // one tagged field: tag 0, the 16-byte topic ID
            out.varint(0);
            out.varint(16);
            out.bytes.put_slice(self.topic_id.as_bytes());
        }
        out.bytes.freeze()
    }

    /// Parses a value of version 0 to 4.
    ///
    /// # Errors
    /// [`RecordError`] if it is malformed or has another version.
    pub fn parse(data: &[u8]) -> Result<Self, RecordError> {
        let mut input = Decoder::new(data)?;
        let version = input.known_version()?;
        let offset = input.i64()?;
        let leader_epoch = if version >= 3 { input.i32()? } else { -1 };
        let metadata = input.text()?;
        let commit_timestamp_ms = input.i64()?;
        let expire = if version == 1 { input.i64()? } else { -1 };
        let mut topic_id = Uuid::nil();
        input.tagged(|tag, body| {
            if let (0, Ok(raw)) = (tag, <[u8; 16]>::try_from(body)) {
                topic_id = Uuid::from_bytes(raw);
            }
        })?;
        Ok(OffsetValue {
            offset,
            leader_epoch,
            metadata,
            commit_timestamp_ms,
            expire_timestamp_ms: (expire != -1).then_some(expire),
            topic_id,
        })
    }
}

impl GroupValue {
    /// Encodes the value in version 3.
    pub fn encode(&self) -> Bytes {
        let mut out = Encoder::new(GROUP_VALUE_VERSION, false);
        out.text(&self.protocol_type);
        out.bytes.put_i32(self.generation);
        out.nullable_text(self.protocol.as_deref());
        out.nullable_text(self.leader.as_deref());
        out.bytes.put_i64(self.state_timestamp_ms);
        out.length(self.members.len());
        for member in &self.members {
            out.text(&member.member_id);
            out.nullable_text(member.instance_id.as_deref());
            out.text(&member.client_id);
            out.text(&member.client_host);
            out.bytes.put_i32(member.rebalance_timeout_ms);
            out.bytes.put_i32(member.session_timeout_ms);
            out.blob(&member.subscription);
            out.blob(&member.assignment);
        }
        out.bytes.freeze()
    }

    /// Parses a value of version 0 to 4.
    ///
    /// # Errors
    /// [`RecordError`] if it is malformed or has another version.
    pub fn parse(data: &[u8]) -> Result<Self, RecordError> {
        let mut input = Decoder::new(data)?;
        let version = input.known_version()?;
        let mut value = GroupValue {
            protocol_type: input.text()?,
            generation: input.i32()?,
            protocol: input.nullable_text()?,
            leader: input.nullable_text()?,
            state_timestamp_ms: if version >= 2 { input.i64()? } else { -1 },
            members: Vec::new(),
        };
        // The count is untrusted, so do not preallocate.
        for _ in 0..input.length()?.unwrap_or(0) {
            value.members.push(input.member(version)?);
        }
        input.tagged(|_, _| ())?;
        Ok(value)
    }
}

/// Writes one key or value.
struct Encoder {
    bytes: BytesMut,
    flexible: bool,
}

impl Encoder {
    fn new(version: i16, flexible: bool) -> Self {
        let mut bytes = BytesMut::new();
        bytes.put_i16(version);
        Encoder { bytes, flexible }
    }

    fn varint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.bytes.put_u8(value as u8 | 0x80);
            value >>= 7;
        }
        self.bytes.put_u8(value as u8);
    }

    /// Writes a length-prefixed string. Requests are limited by [`crate::MAX_NAME_BYTES`];
    /// truncation only prevents a panic on records written by other software.
    fn text(&mut self, text: &str) {
        if self.flexible {
            self.varint(u32::try_from(text.len() + 1).expect("text is far below 4 GiB"));
            self.bytes.put_slice(text.as_bytes());
            return;
        }
        let text = &text[..floor_char(text, i16::MAX as usize)];
        self.bytes.put_i16(i16::try_from(text.len()).expect("truncated to fit an i16"));
        self.bytes.put_slice(text.as_bytes());
    }

    /// Only group values have nullable strings, and they are never written as flexible.
    fn nullable_text(&mut self, text: Option<&str>) {
        match text {
            Some(text) => self.text(text),
            None => self.bytes.put_i16(-1),
        }
    }

    fn length(&mut self, items: usize) {
        self.bytes.put_i32(i32::try_from(items).expect("request lengths fit an i32"));
    }

    fn blob(&mut self, data: &[u8]) {
        self.length(data.len());
        self.bytes.put_slice(data);
    }
}

/// Returns the last character boundary at or before `limit`.
fn floor_char(text: &str, limit: usize) -> usize {
    let mut index = limit.min(text.len());
    while !text.is_char_boundary(index) {
        index -= 1;
    }
    index
}

/// Reads one key or value, checking every length against the remaining bytes.
pub(crate) struct Decoder<'a> {
    pub rest: &'a [u8],
    pub version: i16,
}

impl<'a> Decoder<'a> {
    pub fn new(data: &'a [u8]) -> Result<Self, RecordError> {
        let mut input = Decoder { rest: data, version: 0 };
        input.version = i16::from_be_bytes(input.array()?);
        Ok(input)
    }

    fn known_version(&self) -> Result<i16, RecordError> {
        match self.version {
            0..=4 => Ok(self.version),
            other => Err(RecordError::Version(other)),
        }
    }

    fn flexible(&self) -> bool {
        self.version >= FLEXIBLE_FROM
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8], RecordError> {
        let (head, tail) = self.rest.split_at_checked(count).ok_or(RecordError::Truncated)?;
        self.rest = tail;
        Ok(head)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], RecordError> {
        self.take(N)?.try_into().map_err(|_| RecordError::Truncated)
    }

    pub fn i32(&mut self) -> Result<i32, RecordError> {
        Ok(i32::from_be_bytes(self.array()?))
    }

    fn i64(&mut self) -> Result<i64, RecordError> {
        Ok(i64::from_be_bytes(self.array()?))
    }

    fn varint(&mut self) -> Result<u32, RecordError> {
        let mut value = 0u64;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.array()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return u32::try_from(value).map_err(|_| RecordError::Truncated);
            }
        }
        Err(RecordError::Truncated)
    }

    /// Reads a byte or array length. Returns `None` for null.
    fn length(&mut self) -> Result<Option<usize>, RecordError> {
        if self.flexible() {
            return Ok((self.varint()? as usize).checked_sub(1));
        }
        match self.i32()? {
            -1 => Ok(None),
            other => usize::try_from(other).map(Some).map_err(|_| RecordError::Truncated),
        }
    }

    fn nullable_text(&mut self) -> Result<Option<String>, RecordError> {
        let length = if self.flexible() {
            self.length()?
        } else {
            match i16::from_be_bytes(self.array()?) {
                -1 => None,
                other => Some(usize::try_from(other).map_err(|_| RecordError::Truncated)?),
            }
        };
        let Some(length) = length else { return Ok(None) };
        let text = std::str::from_utf8(self.take(length)?).map_err(|_| RecordError::Utf8)?;
        Ok(Some(text.to_owned()))
    }

    pub fn text(&mut self) -> Result<String, RecordError> {
        self.nullable_text()?.ok_or(RecordError::Truncated)
    }

    fn blob(&mut self) -> Result<Bytes, RecordError> {
        let length = self.length()?.unwrap_or(0);
        Ok(Bytes::copy_from_slice(self.take(length)?))
    }

    fn member(&mut self, version: i16) -> Result<MemberValue, RecordError> {
        let member_id = self.text()?;
        let instance_id = if version >= 3 { self.nullable_text()? } else { None };
        let client_id = self.text()?;
        let client_host = self.text()?;
        let rebalance = if version >= 1 { Some(self.i32()?) } else { None };
        let session_timeout_ms = self.i32()?;
        let member = MemberValue {
            member_id,
            instance_id,
            client_id,
            client_host,
            rebalance_timeout_ms: rebalance.unwrap_or(session_timeout_ms),
            session_timeout_ms,
            subscription: self.blob()?,
            assignment: self.blob()?,
        };
        self.tagged(|_, _| ())?;
        Ok(member)
    }

    /// Calls `visit` for each tagged field. Does nothing for non-flexible versions.
    fn tagged(&mut self, mut visit: impl FnMut(u32, &[u8])) -> Result<(), RecordError> {
        if !self.flexible() {
            return Ok(());
        }
        for _ in 0..self.varint()? {
            let tag = self.varint()?;
            let size = self.varint()? as usize;
            visit(tag, self.take(size)?);
        }
        Ok(())
    }
}

/// Returns the topics of a `ConsumerProtocolSubscription` of any version, or `None` if the metadata
/// has another format.
pub fn subscribed_topics(metadata: &[u8]) -> Option<Vec<String>> {
    let mut input = Decoder::new(metadata).ok()?;
    if input.version < 0 {
        return None;
    }
    input.version = 0; // these lengths are fixed-width in every version
    let count = input.length().ok()??;
    let mut topics = Vec::new();
    for _ in 0..count {
        topics.push(input.text().ok()?);
    }
    Some(topics)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::{parse_key, Key};

    /// Decodes a hex fixture. Fixtures match the output of Apache Kafka 4.3.1's generated classes.
    fn hex(text: &str) -> Vec<u8> {
        let digits: Vec<u8> = text.bytes().filter(u8::is_ascii_hexdigit).collect();
        digits
            .chunks(2)
            .map(|pair| {
                u8::from_str_radix(std::str::from_utf8(pair).expect("ascii"), 16).expect("hex")
            })
            .collect()
    }

    fn offset(topic_id: Uuid, expire_timestamp_ms: Option<i64>) -> OffsetValue {
        OffsetValue {
            offset: 42,
            leader_epoch: if expire_timestamp_ms.is_some() { -1 } else { 7 },
            metadata: "hi".to_owned(),
            commit_timestamp_ms: 0x0102,
            expire_timestamp_ms,
            topic_id,
        }
    }

    #[test]
    fn key_encoding_matches_kafka() {
        let key = offset_key("g", "topic", 3);
        assert_eq!(key, hex("0001 0001 67 0005 746f706963 00000003"));
        let parsed = Key::Offset { group: "g".to_owned(), topic: "topic".to_owned(), partition: 3 };
        assert_eq!(parse_key(&key), Ok(parsed));
        let key = group_key("grüße");
        assert_eq!(key, hex("0002 0007 6772c3bcc39f65"));
        assert_eq!(parse_key(&key), Ok(Key::Group { group: "grüße".to_owned() }));
        assert_eq!(parse_key(&hex("0009 0001 67")), Ok(Key::Other(9)));
    }

    #[test]
    fn offset_value_encoding_matches_kafka() {
        let plain = offset(Uuid::nil(), None);
        let bytes = hex("0003 000000000000002a 00000007 0002 6869 0000000000000102");
        assert_eq!(plain.encode(), bytes);
        let custom_retention = offset(Uuid::nil(), Some(9));
        let bytes = hex("0001 000000000000002a 0002 6869 0000000000000102 0000000000000009");
        assert_eq!(custom_retention.encode(), bytes);
        let id = Uuid::from_u128(0x00112233445566778899aabbccddeeff);
        let with_id = offset(id, None);
        let bytes = hex("0004 000000000000002a 00000007 03 6869 0000000000000102
            01 00 10 00112233445566778899aabbccddeeff");
        assert_eq!(with_id.encode(), bytes);
        for value in [plain, custom_retention, with_id] {
            assert_eq!(OffsetValue::parse(&value.encode()), Ok(value));
        }
        // Versions 0 and 2, which we do not write.
        for version in ["0000", "0002"] {
            let old = hex(&format!("{version} 000000000000002a 0002 6869 0000000000000102"));
            let value = OffsetValue { leader_epoch: -1, ..offset(Uuid::nil(), None) };
            assert_eq!(OffsetValue::parse(&old), Ok(value));
        }
    }

    fn group() -> GroupValue {
        GroupValue {
            protocol_type: "consumer".to_owned(),
            generation: 2,
            protocol: Some("range".to_owned()),
            leader: Some("m".to_owned()),
            state_timestamp_ms: 1,
            members: vec![MemberValue {
                member_id: "m".to_owned(),
                instance_id: None,
                client_id: "c".to_owned(),
                client_host: "/h".to_owned(),
                rebalance_timeout_ms: 3,
                session_timeout_ms: 4,
                subscription: Bytes::from_static(b"s"),
                assignment: Bytes::from_static(b"a"),
            }],
        }
    }

    #[test]
    fn group_value_encoding_matches_kafka() {
        let bytes = hex("0003 0008 636f6e73756d6572 00000002 0005 72616e6765 0001 6d
            0000000000000001 00000001
            0001 6d ffff 0001 63 0002 2f68 00000003 00000004 00000001 73 00000001 61");
        assert_eq!(group().encode(), bytes);
        assert_eq!(GroupValue::parse(&bytes), Ok(group()));
        // Version 4: varint lengths plus one, no tagged fields.
        let flexible = hex("0004 09 636f6e73756d6572 00000002 06 72616e6765 02 6d
            0000000000000001 02
            02 6d 00 02 63 03 2f68 00000003 00000004 02 73 02 61 00 00");
        assert_eq!(GroupValue::parse(&flexible), Ok(group()));
        // Version 0: no timestamp, one timeout, no instance IDs.
        let first = hex("0000 0008 636f6e73756d6572 00000002 0005 72616e6765 0001 6d 00000001
            0001 6d 0001 63 0002 2f68 00000004 00000001 73 00000001 61");
        let mut expected = group();
        expected.state_timestamp_ms = -1;
        expected.members[0].rebalance_timeout_ms = 4;
        assert_eq!(GroupValue::parse(&first), Ok(expected));
    }

    #[test]
    fn malformed_records_are_rejected() {
        let encoded = group().encode();
        for end in 0..encoded.len() {
            assert_eq!(GroupValue::parse(&encoded[..end]), Err(RecordError::Truncated), "{end}");
        }
        assert_eq!(GroupValue::parse(&hex("0005")), Err(RecordError::Version(5)));
        assert_eq!(parse_key(&hex("0002 0002 c328")), Err(RecordError::Utf8));
        // An oversized count must not cause an allocation.
        let oversized_count = hex("0003 0000 00000000 ffff ffff 0000000000000000 7fffffff");
        assert_eq!(GroupValue::parse(&oversized_count), Err(RecordError::Truncated));
    }

    #[test]
    fn subscriptions_are_read_in_every_version() {
        let first = hex("0000 00000002 0001 74 0001 75 00000000");
        assert_eq!(subscribed_topics(&first), Some(vec!["t".to_owned(), "u".to_owned()]));
        let newest = hex("0003 00000001 0001 74 ffffffff 00000000 00000001 ffff");
        assert_eq!(subscribed_topics(&newest), Some(vec!["t".to_owned()]));
        assert_eq!(subscribed_topics(&hex("0000 00000002 0001 74")), None);
        assert_eq!(subscribed_topics(b"m"), None);
    }
}

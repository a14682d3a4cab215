//! The `records` field of messages, and reading and building record batches.
//!
//! Produced batches are stored unchanged unless the topic requires another codec ([`recompress`]).
//! Validation and lookups use [`crate::scan`], which does not materialize records.

use bytes::{Bytes, BytesMut};

use crate::batch::{self, BatchError, BatchHeader, HEADER_BYTES, MAGIC, PREFIX_BYTES};
use crate::compression::{self, Codec, Compression, BODY_MAX_BYTES};
use crate::error::DecodeError;
use crate::reader::Reader;
use crate::writer::{join, Writer};

/// The contents of a `records` field: complete batches in one or more chunks.
///
/// Chunks let a fetch response reference log data without copying it.
#[derive(Clone, Default)]
pub struct Records(Chunks);

#[derive(Clone)]
enum Chunks {
    One([Bytes; 1]),
    Many(Vec<Bytes>),
    External(usize),
}

impl Default for Chunks {
    fn default() -> Self {
        Chunks::Many(Vec::new())
    }
}

impl Records {
    /// Returns an empty record set, which is distinct from null.
    pub fn empty() -> Self {
        Self::default()
    }

    /// Stands for `len` bytes that the caller sends itself. [`Writer::into_frame`] returns an empty
    /// chunk in their place.
    pub fn external(len: usize) -> Self {
        Records(Chunks::External(len))
    }

    pub(crate) fn external_len(&self) -> usize {
        if let Chunks::External(len) = self.0 {
            len
        } else {
            0
        }
    }

    /// Returns the total size in bytes.
    pub fn len(&self) -> usize {
        self.external_len() + self.chunks().iter().map(Bytes::len).sum::<usize>()
    }

    pub fn is_empty(&self) -> bool {
        self.external_len() == 0 && self.chunks().iter().all(Bytes::is_empty)
    }

    /// Returns the chunks in order. A batch must not span chunks.
    pub fn chunks(&self) -> &[Bytes] {
        match &self.0 {
            Chunks::One(chunk) => chunk,
            Chunks::Many(chunks) => chunks,
            Chunks::External(_) => &[],
        }
    }

    /// Returns a contiguous buffer, copying only if there are multiple chunks. Decoded records are
    /// always a single chunk.
    pub fn into_bytes(self) -> Bytes {
        match self.0 {
            Chunks::One([chunk]) => chunk,
            Chunks::Many(chunks) => join(chunks),
            Chunks::External(_) => Bytes::new(),
        }
    }
}

impl From<Bytes> for Records {
    fn from(data: Bytes) -> Self {
        Records(Chunks::One([data]))
    }
}

impl From<Vec<Bytes>> for Records {
    fn from(chunks: Vec<Bytes>) -> Self {
        Records(Chunks::Many(chunks))
    }
}

impl PartialEq for Records {
    /// Compares bytes, ignoring chunk boundaries.
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.clone().into_bytes() == other.clone().into_bytes()
    }
}

impl Eq for Records {}

impl std::fmt::Debug for Records {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Records({} bytes in {} chunks)", self.len(), self.chunks().len())
    }
}

/// Splits `data` into batches, validating headers but not CRCs. Stops after the first error.
pub fn batches(data: Bytes) -> impl Iterator<Item = Result<(BatchHeader, Bytes), BatchError>> {
    let mut remaining = data;
    std::iter::from_fn(move || {
        if remaining.is_empty() {
            return None;
        }
        match BatchHeader::parse(&remaining) {
            Ok(header) => Some(Ok((header, remaining.split_to(header.size_bytes)))),
            Err(error) => {
                remaining.clear();
                Some(Err(error))
            }
        }
    })
}

/// A record header. The key is stored as bytes because it is UTF-8 by convention only.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordHeader {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

/// A record whose fields are slices of its batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Absolute offset.
    pub offset: i64,
    /// The record's Unix timestamp, or the batch's with LogAppendTime.
    pub timestamp_ms: i64,
    pub key: Option<Bytes>,
    /// `None` is a tombstone in a compacted topic.
    pub value: Option<Bytes>,
    pub headers: Vec<RecordHeader>,
}

/// The minimum record size: length, attributes, two deltas, two lengths and header count.
const RECORD_MIN_BYTES: usize = 7;
/// The minimum record header size: two lengths.
const RECORD_HEADER_MIN_BYTES: usize = 2;

/// Validates a record's header count. A decoded header takes 32 times its minimum size, so without
/// a limit a small compressed batch could need gigabytes.
pub(crate) fn header_count(count: i32) -> Result<usize, DecodeError> {
    match usize::try_from(count) {
        Ok(count @ ..=1_000_000) => Ok(count),
        Ok(_) => Err(DecodeError::Record("a record has more than 1,000,000 headers")),
        Err(_) => Err(DecodeError::Length(i64::from(count))),
    }
}

/// Iterates over the records of a batch. Decompresses the whole batch up front.
#[derive(Clone, Debug)]
pub struct RecordIter {
    header: BatchHeader,
    body: Bytes,
    reader: Reader,
    remaining: usize,
}

impl RecordIter {
    /// Creates an iterator over a batch from [`batches`]. Raft-only batches yield no records.
    ///
    /// # Errors
    /// `Record` if the record count exceeds the batch size, `Compression` if the data is corrupt,
    /// or `TooLarge` if it expands beyond [`BODY_MAX_BYTES`].
    pub fn new(header: BatchHeader, batch: &Bytes) -> Result<Self, DecodeError> {
        let codec = Codec::from_id(header.compression()).ok_or(DecodeError::Compression)?;
        if batch.len() < header.size_bytes || header.size_bytes < HEADER_BYTES {
            return Err(DecodeError::Truncated { need: header.size_bytes, have: batch.len() });
        }
        let body = batch.slice(HEADER_BYTES..header.size_bytes);
        let body = match codec {
            Codec::None => body,
            codec => compression::decompress(codec, &body, BODY_MAX_BYTES)?.into(),
        };
        let reader = Reader::new(body.clone());
        // A Raft-only batch carries its payload where the records would be.
        let remaining = if header.is_raft_only() { 0 } else { header.record_count };
        let remaining =
            usize::try_from(remaining).map_err(|_| DecodeError::Length(i64::from(remaining)))?;
        if remaining.saturating_mul(RECORD_MIN_BYTES) > reader.remaining() {
            return Err(DecodeError::Record("record count exceeds the batch size"));
        }
        Ok(RecordIter { header, body, reader, remaining })
    }

    /// Returns the position of the next record in the decompressed body.
    fn position(&self) -> usize {
        self.body.len() - self.reader.remaining()
    }

    fn read(&mut self) -> Result<Record, DecodeError> {
        let mut body =
            Reader::new(read_sized(&mut self.reader)?.ok_or(DecodeError::UnexpectedNull)?);
        let _attributes = body.i8()?;
        let timestamp_delta = body.varlong()?;
        let offset_delta = body.varint()?;
        if offset_delta < 0 || offset_delta > self.header.last_offset_delta {
            return Err(DecodeError::Record("offset is outside the batch"));
        }
        let timestamp_ms = if self.header.is_log_append_time() {
            self.header.max_timestamp_ms
        } else {
            self.header
                .base_timestamp_ms
                .checked_add(timestamp_delta)
                .ok_or(DecodeError::Record("timestamp overflows"))?
        };
        let key = read_sized(&mut body)?;
        let value = read_sized(&mut body)?;
        let count = header_count(body.varint()?)?;
        if count.saturating_mul(RECORD_HEADER_MIN_BYTES) > body.remaining() {
            return Err(DecodeError::Record("header count exceeds the record size"));
        }
        let mut headers = Vec::with_capacity(count);
        for _ in 0..count {
            let key = read_sized(&mut body)?.ok_or(DecodeError::UnexpectedNull)?;
            headers.push(RecordHeader { key, value: read_sized(&mut body)? });
        }
        body.finish()?;
        let offset = self.header.base_offset + i64::from(offset_delta);
        Ok(Record { offset, timestamp_ms, key, value, headers })
    }
}

/// Reads bytes prefixed by a zigzag length. A negative length means null.
fn read_sized(reader: &mut Reader) -> Result<Option<Bytes>, DecodeError> {
    match usize::try_from(reader.varint()?) {
        Ok(len) => reader.take(len).map(Some),
        Err(_) => Ok(None),
    }
}

impl Iterator for RecordIter {
    type Item = Result<Record, DecodeError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.remaining == 0 {
            return None;
        }
        self.remaining -= 1;
        let mut record = self.read();
        if record.is_ok() && self.remaining == 0 && self.reader.remaining() > 0 {
            record = Err(DecodeError::Trailing(self.reader.remaining()));
        }
        if record.is_err() {
            self.remaining = 0;
        }
        Some(record)
    }
}

/// Decodes all records in a sequence of complete batches, skipping Raft-only batches.
///
/// # Errors
/// Fails on the first malformed batch or record.
pub fn read_all(data: Bytes) -> Result<Vec<Record>, DecodeError> {
    let mut out = Vec::new();
    for parsed in batches(data) {
        let (header, batch) = parsed.map_err(|_| DecodeError::Record("the batch is malformed"))?;
        for record in RecordIter::new(header, &batch)? {
            out.push(record?);
        }
    }
    Ok(out)
}

/// Recompresses a batch with `target` and recomputes its CRC. The records are unchanged.
///
/// # Errors
/// `Compression` if the data is corrupt. `TooLarge` if the result exceeds `limit_bytes` or the
/// decompressed data exceeds [`BODY_MAX_BYTES`].
pub fn recompress(
    header: &BatchHeader,
    batch: &[u8],
    target: Compression,
    limit_bytes: usize,
) -> Result<Bytes, DecodeError> {
    let body = batch
        .get(HEADER_BYTES..header.size_bytes)
        .ok_or(DecodeError::Truncated { need: header.size_bytes, have: batch.len() })?;
    let codec = Codec::from_id(header.compression()).ok_or(DecodeError::Compression)?;
    // Without compression, the output limit also bounds the decompressed input.
    let read_limit = if target.codec == Codec::None { limit_bytes } else { BODY_MAX_BYTES };
    let mut source = std::io::Read::take(compression::reader(codec, body)?, read_limit as u64 + 1);
    let mut out = compression::compress(target, &mut source, batch[..HEADER_BYTES].to_vec())?;
    if source.limit() == 0 || out.len() > limit_bytes {
        return Err(DecodeError::TooLarge { budget_bytes: limit_bytes });
    }
    batch::set_compression(&mut out, target.codec);
    Ok(out.into())
}

/// Returns the batch with only the records that match `keep`, or `None` if all match.
///
/// The batch keeps its offset and sequence ranges, even if it becomes empty. The maximum timestamp
/// is recomputed, and is -1 for an empty batch.
///
/// # Errors
/// See [`RecordIter::new`].
pub fn retain(
    header: &BatchHeader,
    batch: &Bytes,
    mut keep: impl FnMut(&Record) -> bool,
) -> Result<Option<Bytes>, DecodeError> {
    let mut records = RecordIter::new(*header, batch)?;
    let mut kept = Vec::new();
    let (mut count, mut max_timestamp_ms) = (0i32, -1);
    loop {
        let from = records.position();
        let Some(record) = records.next().transpose()? else { break };
        if keep(&record) {
            kept.extend_from_slice(&records.body[from..records.position()]);
            count += 1;
            max_timestamp_ms = max_timestamp_ms.max(record.timestamp_ms);
        }
    }
    if count == header.record_count {
        return Ok(None);
    }
    let codec = Codec::from_id(header.compression()).filter(|_| count > 0).unwrap_or(Codec::None);
    let out = batch[..HEADER_BYTES].to_vec();
    let mut out = compression::compress(codec.into(), &mut &kept[..], out)?;
    batch::set_retained(&mut out, count, max_timestamp_ms);
    batch::set_compression(&mut out, codec);
    Ok(Some(out.into()))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BuildError {
    #[error("a batch needs at least one record")]
    Empty,
    /// A length or count overflows 32 bits.
    #[error("a batch of {0} bytes or records is too large")]
    TooLarge(usize),
    #[error("offset delta {0} is out of order")]
    Offset(i32),
}

/// Builds an uncompressed batch. The base offset and leader epoch are 0 until the leader calls
/// [`batch::stamp`].
#[derive(Debug)]
pub struct BatchBuilder {
    body: BytesMut,
    count: usize,
    next_delta: i32,
    base_timestamp_ms: i64,
    max_timestamp_ms: i64,
    attributes: i16,
    producer_id: i64,
    producer_epoch: i16,
    base_sequence: i32,
    failed: Option<BuildError>,
}

impl Default for BatchBuilder {
    fn default() -> Self {
        Self::new()
    }
}

impl BatchBuilder {
    /// Creates an empty builder with no producer ID.
    pub fn new() -> Self {
        BatchBuilder {
            body: BytesMut::new(),
            count: 0,
            next_delta: 0,
            base_timestamp_ms: -1,
            max_timestamp_ms: -1,
            attributes: 0,
            producer_id: -1,
            producer_epoch: -1,
            base_sequence: -1,
            failed: None,
        }
    }

    /// Sets the identity of an idempotent or transactional producer.
    #[must_use]
    pub fn producer(mut self, id: i64, epoch: i16, base_sequence: i32) -> Self {
        (self.producer_id, self.producer_epoch, self.base_sequence) = (id, epoch, base_sequence);
        self
    }

    /// Sets the transactional flag.
    #[must_use]
    pub fn transactional(mut self) -> Self {
        self.attributes |= batch::TRANSACTIONAL_BIT;
        self
    }

    /// Sets the control flag. Unlike a Raft-only batch, the result consumes offsets.
    #[must_use]
    pub fn control(mut self) -> Self {
        self.attributes |= batch::CONTROL_BIT;
        self
    }

    /// Adds a record at the next offset.
    pub fn push(
        &mut self,
        timestamp_ms: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[(&str, Option<&[u8]>)],
    ) -> &mut Self {
        self.push_at(self.next_delta, timestamp_ms, key, value, headers)
    }

    /// Adds a record at `offset_delta` from the base, leaving a gap as compaction does.
    pub fn push_at(
        &mut self,
        offset_delta: i32,
        timestamp_ms: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[(&str, Option<&[u8]>)],
    ) -> &mut Self {
        let headers = headers.iter().map(|(name, value)| (name.as_bytes(), *value));
        self.add(offset_delta, timestamp_ms, key, value, headers)
    }

    /// Adds a copy of `record` at the next offset.
    pub fn push_record(&mut self, record: &Record) -> &mut Self {
        let headers = record.headers.iter();
        let headers = headers.map(|header| (&*header.key, header.value.as_deref()));
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        self.add(self.next_delta, record.timestamp_ms, key, value, headers)
    }

    fn add<'h>(
        &mut self,
        offset_delta: i32,
        timestamp_ms: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: impl ExactSizeIterator<Item = (&'h [u8], Option<&'h [u8]>)>,
    ) -> &mut Self {
        if offset_delta < self.next_delta || offset_delta == i32::MAX {
            self.failed.get_or_insert(BuildError::Offset(offset_delta));
            return self;
        }
        if self.count == 0 {
            self.base_timestamp_ms = timestamp_ms;
        }
        self.max_timestamp_ms = self.max_timestamp_ms.max(timestamp_ms);
        let mut record = Writer::new();
        record.i8(0);
        record.varlong(timestamp_ms.wrapping_sub(self.base_timestamp_ms));
        record.varint(offset_delta);
        self.put_sized(&mut record, key);
        self.put_sized(&mut record, value);
        record.varlong(headers.len() as i64);
        for (name, value) in headers {
            self.put_sized(&mut record, Some(name));
            self.put_sized(&mut record, value);
        }
        let mut length = Writer::with_capacity(5);
        length.varlong(record.len() as i64);
        self.body.extend_from_slice(&length.into_bytes());
        self.body.extend_from_slice(&record.into_bytes());
        self.count += 1;
        self.next_delta = offset_delta + 1;
        self
    }

    fn put_sized(&mut self, record: &mut Writer, data: Option<&[u8]>) {
        match data {
            Some(data) if i32::try_from(data.len()).is_err() => {
                self.failed.get_or_insert(BuildError::TooLarge(data.len()));
            }
            Some(data) => {
                record.varlong(data.len() as i64);
                record.put(data);
            }
            None => record.varlong(-1),
        }
    }

    /// Returns the number of records.
    pub fn len(&self) -> usize {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub fn size_bytes(&self) -> usize {
        HEADER_BYTES + self.body.len()
    }

    /// Builds the batch and computes its CRC.
    ///
    /// # Errors
    /// [`BuildError`], including errors deferred from `push`.
    pub fn build(&self) -> Result<Bytes, BuildError> {
        if let Some(error) = self.failed {
            return Err(error);
        }
        if self.count == 0 {
            return Err(BuildError::Empty);
        }
        let size = self.size_bytes();
        let length = i32::try_from(size - PREFIX_BYTES).map_err(|_| BuildError::TooLarge(size))?;
        let count = i32::try_from(self.count).map_err(|_| BuildError::TooLarge(self.count))?;
        let mut out = BytesMut::with_capacity(size);
        out.extend_from_slice(&0i64.to_be_bytes());
        out.extend_from_slice(&length.to_be_bytes());
        out.extend_from_slice(&0i32.to_be_bytes());
        out.extend_from_slice(&[MAGIC as u8]);
        out.extend_from_slice(&[0; 4]);
        out.extend_from_slice(&self.attributes.to_be_bytes());
        out.extend_from_slice(&(self.next_delta - 1).to_be_bytes());
        out.extend_from_slice(&self.base_timestamp_ms.to_be_bytes());
        out.extend_from_slice(&self.max_timestamp_ms.to_be_bytes());
        out.extend_from_slice(&self.producer_id.to_be_bytes());
        out.extend_from_slice(&self.producer_epoch.to_be_bytes());
        out.extend_from_slice(&self.base_sequence.to_be_bytes());
        out.extend_from_slice(&count.to_be_bytes());
        out.extend_from_slice(&self.body);
        batch::seal(&mut out);
        Ok(out.freeze())
    }
}

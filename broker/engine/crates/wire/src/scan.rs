//! Streams record metadata from a batch in constant memory.
//!
//! [`Scan`] skips keys, values and headers. Use [`crate::records::RecordIter`] to read them.

use std::io::{self, BufRead, BufReader, Read, Take};

use crate::batch::{BatchHeader, HEADER_BYTES};
use crate::compression::{self, Codec, BODY_MAX_BYTES};
use crate::error::DecodeError;

type Result<T> = std::result::Result<T, DecodeError>;

/// A record's metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHead {
    /// Absolute offset.
    pub offset: i64,
    /// The record's Unix timestamp, or the batch's with LogAppendTime.
    pub timestamp_ms: i64,
    pub has_key: bool,
}

enum Source<'a> {
    Uncompressed(&'a [u8]),
    Compressed(BufReader<Take<Box<dyn Read + 'a>>>),
}

impl Source<'_> {
    fn buffer(&mut self) -> io::Result<&[u8]> {
        match self {
            Source::Uncompressed(data) => Ok(data),
            Source::Compressed(stream) => stream.fill_buf(),
        }
    }

    fn consume(&mut self, bytes: usize) {
        match self {
            Source::Uncompressed(data) => *data = &data[bytes..],
            Source::Compressed(stream) => stream.consume(bytes),
        }
    }

    /// Returns whether the decompressed data has exceeded the batch size limit.
    fn exceeds_limit(&self) -> bool {
        matches!(self, Source::Compressed(stream) if stream.get_ref().limit() == 0)
    }
}

/// Iterates over the metadata of a batch's records. Stops after the first error.
///
/// Validates the record count, all lengths, and that no bytes follow the last record.
pub struct Scan<'a> {
    header: BatchHeader,
    source: Source<'a>,
    remaining: i32,
    /// The unread bytes of the current record.
    record_bytes: usize,
}

impl<'a> Scan<'a> {
    /// Scans a batch from [`crate::records::batches`]. Raft-only batches yield no records.
    ///
    /// # Errors
    /// `Truncated`, or `Compression` for an unknown codec.
    pub fn new(header: BatchHeader, batch: &'a [u8]) -> Result<Self> {
        let body = batch
            .get(HEADER_BYTES..header.size_bytes)
            .ok_or(DecodeError::Truncated { need: header.size_bytes, have: batch.len() })?;
        let codec = Codec::from_id(header.compression()).ok_or(DecodeError::Compression)?;
        let source = match codec {
            Codec::None => Source::Uncompressed(body),
            codec => {
                let stream = compression::reader(codec, body)?;
                Source::Compressed(BufReader::new(stream.take(BODY_MAX_BYTES as u64 + 1)))
            }
        };
        let remaining = if header.is_raft_only() { 0 } else { header.record_count };
        Ok(Scan { header, source, remaining, record_bytes: 0 })
    }

    fn byte(&mut self) -> Result<u8> {
        let Some(&byte) = self.source.buffer()?.first() else { return Err(self.eof_error()) };
        self.source.consume(1);
        Ok(byte)
    }

    #[cold]
    fn eof_error(&self) -> DecodeError {
        match self.source.exceeds_limit() {
            true => DecodeError::TooLarge { budget_bytes: BODY_MAX_BYTES },
            false => DecodeError::Record("batch has fewer records than its header declares"),
        }
    }

    /// Reads a zigzag varint and returns it with its encoded size.
    #[inline(always)]
    fn read_zigzag(&mut self) -> Result<(i64, usize)> {
        let buffered = match &self.source {
            Source::Uncompressed(data) => *data,
            Source::Compressed(stream) => stream.buffer(),
        };
        let (value, bytes) = match *buffered {
            [low @ 0..0x80, ..] => (i64::from(low), 1),
            [low, high @ 0..0x80, ..] => (i64::from(low & 0x7f) | i64::from(high) << 7, 2),
            _ => return self.read_zigzag_bytewise(),
        };
        self.source.consume(bytes);
        Ok((value >> 1 ^ -(value & 1), bytes))
    }

    fn read_zigzag_bytewise(&mut self) -> Result<(i64, usize)> {
        let mut value = 0u64;
        for index in 0..10 {
            let byte = self.byte()?;
            if index == 9 && byte > 1 {
                break;
            }
            value |= u64::from(byte & 0x7f) << (7 * index);
            if byte & 0x80 == 0 {
                return Ok(((value >> 1) as i64 ^ -((value & 1) as i64), index + 1));
            }
        }
        Err(DecodeError::Varint)
    }

    fn spend(&mut self, bytes: usize) -> Result<()> {
        let remaining = self.record_bytes.checked_sub(bytes);
        self.record_bytes = remaining.ok_or(DecodeError::Record("field overruns the record"))?;
        Ok(())
    }

    fn varlong(&mut self) -> Result<i64> {
        let (value, bytes) = self.read_zigzag()?;
        self.spend(bytes)?;
        Ok(value)
    }

    fn varint(&mut self) -> Result<i32> {
        i32::try_from(self.varlong()?).map_err(|_| DecodeError::Varint)
    }

    /// Skips a length-prefixed field. Returns `false` if it is null.
    fn skip_sized(&mut self) -> Result<bool> {
        let Ok(mut remaining) = usize::try_from(self.varint()?) else { return Ok(false) };
        self.spend(remaining)?;
        while remaining > 0 {
            let available = self.source.buffer()?.len().min(remaining);
            if available == 0 {
                return Err(self.eof_error());
            }
            self.source.consume(available);
            remaining -= available;
        }
        Ok(true)
    }

    fn read(&mut self) -> Result<RecordHead> {
        let (size, _) = self.read_zigzag()?;
        self.record_bytes = usize::try_from(size).map_err(|_| DecodeError::Length(size))?;
        self.byte()?;
        self.spend(1)?;
        let timestamp_delta = self.varlong()?;
        let offset_delta = self.varint()?;
        if offset_delta < 0 || offset_delta > self.header.last_offset_delta {
            return Err(DecodeError::Record("offset is outside the batch"));
        }
        let timestamp_ms = match self.header.is_log_append_time() {
            true => Some(self.header.max_timestamp_ms),
            false => self.header.base_timestamp_ms.checked_add(timestamp_delta),
        };
        let timestamp_ms = timestamp_ms.ok_or(DecodeError::Record("timestamp overflows"))?;
        let has_key = self.skip_sized()?;
        self.skip_sized()?;
        for _ in 0..crate::records::header_count(self.varint()?)? {
            if !self.skip_sized()? {
                return Err(DecodeError::UnexpectedNull);
            }
            self.skip_sized()?;
        }
        if self.record_bytes > 0 {
            return Err(DecodeError::Trailing(self.record_bytes));
        }
        let offset = self.header.base_offset + i64::from(offset_delta);
        Ok(RecordHead { offset, timestamp_ms, has_key })
    }

    /// Rejects bytes after the last record.
    fn check_end(&mut self) -> Result<()> {
        match self.source.buffer()?.len() {
            0 => Ok(()),
            remaining => Err(DecodeError::Trailing(remaining)),
        }
    }
}

impl Iterator for Scan<'_> {
    type Item = Result<RecordHead>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.remaining <= 0 {
            return None;
        }
        self.remaining -= 1;
        let mut head = self.read();
        if head.is_ok() && self.remaining == 0 {
            head = self.check_end().and(head);
        }
        if head.is_err() {
            self.remaining = 0;
        }
        Some(head)
    }
}

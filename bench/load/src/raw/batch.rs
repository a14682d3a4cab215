//! The record batch that every produce request carries.

use std::time::UNIX_EPOCH;

use super::wire::Encoder;

const HEADER_BYTES: usize = 61;
/// The base offset and the length field, which the length does not include.
pub const PREFIX_BYTES: usize = 12;
const RECORD_BYTES: usize = 1024;
/// The size of a typical record without its value.
const RECORD_OVERHEAD: usize = 9;

/// An uncompressed batch of random values, without a producer ID.
pub struct Batch {
    pub bytes: Vec<u8>,
    pub records: usize,
}

impl Batch {
    /// Encodes about `size` bytes. The same `size` always gives the same length.
    pub fn new(size: usize) -> Self {
        let records = (size / RECORD_BYTES).max(1);
        let mut value = vec![0u8; (size - HEADER_BYTES) / records - RECORD_OVERHEAD];
        let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64;
        let mut body = Encoder::default();
        body.i16(0).count(records - 1); // attributes, last offset delta
        body.i64(now_ms).i64(now_ms);
        body.i64(-1).i16(-1).i32(-1); // producer ID, epoch, sequence
        body.count(records);
        for offset_delta in 0..records as i64 {
            rand::fill(&mut value[..]);
            let mut record = Encoder::default();
            record.i8(0).varint(0); // attributes, timestamp delta
            record.varint(offset_delta).varint(-1); // no key
            record.varint(value.len() as i64).bytes(&value).varint(0); // no headers
            body.varint(record.0.len() as i64).bytes(&record.0);
        }
        let mut header = Encoder::default();
        header.i32(-1).i8(2); // leader epoch, magic
        header.bytes(&crc32c::crc32c(&body.0).to_be_bytes());
        let mut batch = Encoder::default();
        batch.i64(0).count(header.0.len() + body.0.len());
        batch.bytes(&header.0).bytes(&body.0);
        Batch {
            bytes: batch.0,
            records,
        }
    }
}

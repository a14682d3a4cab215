//! The record encoding used by modules: a length-prefixed key, value and headers.
//!
//! Lengths are zigzag varints of at most ten bytes; -1 means null.

use bytes::Bytes;
use headrace_wire::records::{Record, RecordHeader};
use headrace_wire::{DecodeError, Reader, Writer};

const HEADER_MIN_BYTES: usize = 2;

fn put(out: &mut Writer, field: Option<&Bytes>) {
    match field {
        Some(bytes) => {
            out.varlong(bytes.len() as i64);
            out.put(bytes);
        }
        None => out.varlong(-1),
    }
}

pub(super) fn encode(record: &Record) -> Vec<u8> {
    let mut out = Writer::new();
    put(&mut out, record.key.as_ref());
    put(&mut out, record.value.as_ref());
    out.varlong(record.headers.len() as i64);
    for header in &record.headers {
        put(&mut out, Some(&header.key));
        put(&mut out, header.value.as_ref());
    }
    out.into_bytes().into()
}

/// Reads a nullable byte string.
pub(super) fn field(reader: &mut Reader) -> Result<Option<Bytes>, DecodeError> {
    match reader.varlong()? {
        -1 => Ok(None),
        length => {
            let length = usize::try_from(length).map_err(|_| DecodeError::Length(length))?;
            reader.take(length).map(Some)
        }
    }
}

/// Decodes a record written by a module. Rejects trailing bytes.
pub(super) fn decode(bytes: Vec<u8>, timestamp_ms: i64) -> Result<Record, DecodeError> {
    let mut reader = Reader::new(bytes.into());
    let (key, value) = (field(&mut reader)?, field(&mut reader)?);
    let count = reader.varlong()?;
    let count = usize::try_from(count).map_err(|_| DecodeError::Length(count))?;
    if count.saturating_mul(HEADER_MIN_BYTES) > reader.remaining() {
        return Err(DecodeError::Record("header count exceeds the record size"));
    }
    let mut headers = Vec::with_capacity(count);
    for _ in 0..count {
        // Java and Python consumers cannot read a null header key.
        let key = field(&mut reader)?.unwrap_or_default();
        headers.push(RecordHeader { key, value: field(&mut reader)? });
    }
    reader.finish()?;
    Ok(Record { offset: 0, timestamp_ms, key, value, headers })
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::{any, proptest};

    use super::*;

    #[test]
    fn minimal_records_are_decoded() {
        let hi = decode(vec![0x01, 0x04, 0x68, 0x69, 0x00], 5).expect("key null, value 'hi'");
        assert_eq!((hi.key, hi.value.as_deref(), hi.timestamp_ms), (None, Some(&b"hi"[..]), 5));
        let empty = decode(vec![0; 3], 0).expect("empty key and value");
        assert_eq!((empty.key, empty.value), (Some(Bytes::new()), Some(Bytes::new())));
        assert!(decode(vec![0; 4], 0).is_err(), "trailing byte");
    }

    proptest! {
        #[test]
        fn records_round_trip(
            key in option::of(vec(any::<u8>(), 0..200)),
            value in option::of(vec(any::<u8>(), 0..200)),
            headers in vec((vec(any::<u8>(), 0..9), option::of(vec(any::<u8>(), 0..9))), 0..4),
        ) {
            let header = |(key, value): (Vec<u8>, Option<Vec<u8>>)| RecordHeader {
                key: key.into(),
                value: value.map(Into::into),
            };
            let headers = headers.into_iter().map(header).collect();
            let (key, value) = (key.map(Into::into), value.map(Into::into));
            let record = Record { offset: 0, timestamp_ms: 1, key, value, headers };
            assert_eq!(decode(encode(&record), 1).unwrap(), record);
        }

        #[test]
        fn random_bytes_never_panic(bytes in vec(any::<u8>(), 0..64)) {
            let _ = decode(bytes, 0);
        }
    }
}

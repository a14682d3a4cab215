//! Binary encoding shared by headers, index files and journal frames.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use uuid::Uuid;

use crate::types::{HardState, LogEnd, LogMeta, LogStart};

/// The input is truncated or invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

pub(crate) type Decoded<T> = Result<T, Malformed>;

macro_rules! take {
    ($name:ident, $type:ty, $get:ident) => {
        pub(crate) fn $name(from: &mut Bytes) -> Decoded<$type> {
            if from.remaining() < std::mem::size_of::<$type>() {
                return Err(Malformed);
            }
            Ok(from.$get())
        }
    };
}

take!(u8, u8, get_u8);
take!(u16, u16, get_u16);
take!(u32, u32, get_u32);
take!(i32, i32, get_i32);
take!(u64, u64, get_u64);
take!(i64, i64, get_i64);

/// Reads an index, file position or sequence number. Its limit keeps arithmetic from overflowing.
pub(crate) fn counter(input: &mut Bytes) -> Decoded<u64> {
    u64::try_from(i64(input)?).map_err(|_| Malformed)
}

/// Reads a byte string with a u32 length prefix.
pub(crate) fn bytes(input: &mut Bytes) -> Decoded<Bytes> {
    let len = u32(input)? as usize;
    if input.remaining() < len {
        return Err(Malformed);
    }
    Ok(input.split_to(len))
}

pub(crate) fn put_bytes(out: &mut BytesMut, data: &[u8]) {
    out.put_u32(u32::try_from(data.len()).expect("stored strings are far below 4 GiB"));
    out.put_slice(data);
}

pub(crate) fn hard_state(input: &mut Bytes) -> Decoded<HardState> {
    Ok(HardState { term: u64(input)?, vote: u64(input)?, commit: u64(input)? })
}

pub(crate) fn put_hard_state(out: &mut BytesMut, hard: HardState) {
    out.put_u64(hard.term);
    out.put_u64(hard.vote);
    out.put_u64(hard.commit);
}

pub(crate) fn meta(input: &mut Bytes) -> Decoded<LogMeta> {
    if input.remaining() < 16 {
        return Err(Malformed);
    }
    let mut id = [0; 16];
    input.copy_to_slice(&mut id);
    Ok(LogMeta { topic_id: Uuid::from_bytes(id), partition: i32(input)? })
}

pub(crate) fn put_meta(out: &mut BytesMut, meta: LogMeta) {
    out.put_slice(meta.topic_id.as_bytes());
    out.put_i32(meta.partition);
}

/// Reads a log start without application state.
pub(crate) fn start_position(input: &mut Bytes) -> Decoded<LogStart> {
    let LogEnd { index, term, offset } = end(input)?;
    Ok(LogStart { index, term, offset, app: Bytes::new() })
}

pub(crate) fn put_start_position(out: &mut BytesMut, start: &LogStart) {
    out.put_u64(start.index);
    out.put_u64(start.term);
    out.put_i64(start.offset);
}

pub(crate) fn start(input: &mut Bytes) -> Decoded<LogStart> {
    let mut start = start_position(input)?;
    start.app = bytes(input)?;
    Ok(start)
}

pub(crate) fn put_start(out: &mut BytesMut, start: &LogStart) {
    put_start_position(out, start);
    put_bytes(out, &start.app);
}

pub(crate) fn end(input: &mut Bytes) -> Decoded<LogEnd> {
    Ok(LogEnd { index: counter(input)?, term: u64(input)?, offset: i64(input)? })
}

pub(crate) fn put_end(out: &mut BytesMut, end: LogEnd) {
    out.put_u64(end.index);
    out.put_u64(end.term);
    out.put_i64(end.offset);
}

/// Appends a CRC-32C.
pub(crate) fn with_checksum(mut out: BytesMut) -> Bytes {
    let crc = crc32c::crc32c(&out);
    // Inverted so that an all-zero file is invalid.
    out.put_u32(!crc);
    out.freeze()
}

/// Verifies and strips the trailing CRC-32C.
pub(crate) fn verify_checksum(mut data: Bytes) -> Decoded<Bytes> {
    let body = data.len().checked_sub(4).ok_or(Malformed)?;
    let stored = u32(&mut data.split_off(body))?;
    if !crc32c::crc32c(&data) != stored {
        return Err(Malformed);
    }
    Ok(data)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checksum_detects_corruption_and_truncation() {
        let mut out = BytesMut::new();
        let start = LogStart { index: 7, term: 3, offset: 90, app: Bytes::from_static(b"state") };
        put_start(&mut out, &start);
        let encoded = with_checksum(out);
        let mut body = verify_checksum(encoded.clone()).unwrap();
        assert_eq!(self::start(&mut body), Ok(start));
        for position in 0..encoded.len() {
            let mut bad = encoded.to_vec();
            bad[position] ^= 1;
            assert_eq!(verify_checksum(Bytes::from(bad)), Err(Malformed), "byte {position}");
        }
        for len in 0..encoded.len() {
            assert_eq!(verify_checksum(encoded.slice(..len)), Err(Malformed), "length {len}");
        }
    }

    #[test]
    fn an_index_that_could_overflow_is_rejected() {
        for (index, is_valid) in [(u64::MAX / 2, true), (u64::MAX / 2 + 1, false)] {
            let mut out = BytesMut::new();
            put_start_position(&mut out, &LogStart { index, ..LogStart::default() });
            assert_eq!(start_position(&mut out.freeze()).is_ok(), is_valid);
        }
    }

    #[test]
    fn oversized_length_prefix_is_rejected() {
        let mut input = Bytes::from_static(&[0xff, 0xff, 0xff, 0xff, 1]);
        assert_eq!(bytes(&mut input), Err(Malformed));
    }
}

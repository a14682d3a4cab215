//! Reading, scanning and recompressing batches, including corrupt ones and decompression bombs.

use bytes::Bytes;
use headrace_wire::batch::{self, BatchHeader, HEADER_BYTES};
use headrace_wire::compression::{compress, Codec, Compression, BODY_MAX_BYTES};
use headrace_wire::records::{read_all, recompress, BatchBuilder, Record};
use headrace_wire::scan::{RecordHead, Scan};
use headrace_wire::DecodeError;
use proptest::prelude::*;

use crate::hostile::peak_of;

const CODECS: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];
/// The allowance for codec buffers. Those of lz4 and gzip have a fixed size; zstd bypasses the
/// counting allocator.
pub const CODEC_BYTES: usize = 512 << 10;

fn level_3(codec: Codec) -> Compression {
    Compression { codec, level: 3 }
}

fn sample(records: usize) -> Bytes {
    let mut builder = BatchBuilder::new().producer(9, 1, 0);
    for index in 0..records {
        let value = vec![b'a' + (index % 20) as u8; index % 300];
        let key = format!("key {}", index % 7);
        let key = (index % 5 > 0).then_some(key.as_bytes());
        let headers: &[(&str, Option<&[u8]>)] = &[("one", Some(b"1")), ("none", None)];
        builder.push(1_000 + (index as i64 * 37) % 100, key, Some(&value), &headers[..index % 3]);
    }
    builder.build().expect("records")
}

fn recompressed(batch: &Bytes, codec: Codec) -> Bytes {
    let header = BatchHeader::parse(batch).expect("valid");
    recompress(&header, batch, level_3(codec), 64 << 20).expect("in bounds")
}

fn scan(batch: &Bytes) -> Result<Vec<RecordHead>, DecodeError> {
    Scan::new(BatchHeader::parse(batch).expect("valid"), batch)?.collect()
}

fn head(record: &Record) -> RecordHead {
    let Record { offset, timestamp_ms, ref key, .. } = *record;
    RecordHead { offset, timestamp_ms, has_key: key.is_some() }
}

/// Builds a batch with an arbitrary record count and body.
fn forged(codec: Codec, records: i32, body: &[u8]) -> Bytes {
    let mut data = sample(1)[..HEADER_BYTES].to_vec();
    data.extend_from_slice(body);
    let length = (data.len() - 12) as i32;
    data[8..12].copy_from_slice(&length.to_be_bytes());
    data[22] = codec.id() as u8;
    data[23..27].copy_from_slice(&(records - 1).to_be_bytes());
    data[57..61].copy_from_slice(&records.to_be_bytes());
    batch::seal(&mut data);
    data.into()
}

#[test]
fn recompression_works_between_all_codecs() {
    let plain = sample(500);
    let expected = read_all(plain.clone()).expect("valid");
    for from in CODECS {
        let source = recompressed(&plain, from);
        for to in CODECS {
            let converted = recompressed(&source, to);
            let header = BatchHeader::parse(&converted).expect("valid");
            header.verify_crc(&converted).expect("valid CRC");
            assert_eq!(header.compression(), to.id());
            assert_eq!(read_all(converted.clone()).as_ref(), Ok(&expected), "{from:?} to {to:?}");
            let heads: Vec<_> = expected.iter().map(head).collect();
            assert_eq!(scan(&converted).as_ref(), Ok(&heads), "{from:?} to {to:?}");
            assert!(to == Codec::None || converted.len() < plain.len() / 2);
        }
    }
    assert_eq!(recompressed(&recompressed(&plain, Codec::Zstd), Codec::None), plain);
}

#[test]
fn recompression_enforces_size_limit() {
    let plain = sample(500);
    let compressed = recompressed(&plain, Codec::Zstd);
    let header = BatchHeader::parse(&compressed).expect("valid");
    let decompress = |limit| recompress(&header, &compressed, level_3(Codec::None), limit);
    assert_eq!(decompress(plain.len()).as_ref(), Ok(&plain));
    let limit = plain.len() - 1;
    assert_eq!(decompress(limit), Err(DecodeError::TooLarge { budget_bytes: limit }));
}

#[test]
fn wrong_record_count_is_rejected() {
    let plain = sample(3);
    for codec in CODECS {
        let body = recompressed(&plain, codec)[HEADER_BYTES..].to_vec();
        assert!(scan(&forged(codec, 3, &body)).is_ok(), "{codec:?}");
        for records in [1, 2, 4, 1_000_000, i32::MAX] {
            assert!(scan(&forged(codec, records, &body)).is_err(), "{codec:?} {records}");
        }
    }
    let empty = forged(Codec::Gzip, 1, b"");
    assert!(scan(&empty).is_err() && read_all(empty).is_err());
}

/// Builds a highly compressible batch: one record whose value is all zeros.
fn bomb(codec: Codec, bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new();
    builder.push(0, Some(b"k"), Some(&vec![0; bytes]), &[]);
    recompressed(&builder.build().expect("one record"), codec)
}

#[test]
fn scan_memory_is_independent_of_expansion() {
    for codec in [Codec::Gzip, Codec::Lz4, Codec::Zstd, Codec::Snappy] {
        let bomb = bomb(codec, 8 << 20);
        let (heads, peak) = peak_of(|| scan(&bomb).expect("large, but in bounds").len());
        assert_eq!(heads, 1);
        assert!(peak < CODEC_BYTES, "{codec:?}: {peak} bytes for {}", bomb.len());
    }
}

#[test]
fn oversized_expansion_is_rejected_in_bounded_memory() {
    let zeros = std::io::Read::take(std::io::repeat(0), BODY_MAX_BYTES as u64 + 1_000);
    // A record that declares a length of 2 GiB.
    let mut record = std::io::Read::chain(&[0xfe, 0xff, 0xff, 0xff, 0x0f, 0, 0, 0][..], zeros);
    let body = compress(level_3(Codec::Zstd), &mut record, Vec::new()).expect("in memory");
    let batch = forged(Codec::Zstd, i32::MAX, &body);
    let (scanned, peak) = peak_of(|| scan(&batch));
    assert!(scanned.is_err() && peak < CODEC_BYTES, "{scanned:?} {peak}");
    // A 10-byte raw snappy block that declares 4 GiB of output.
    let claim = [0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0, 0, 0, 0];
    let batch = forged(Codec::Snappy, 1, &claim);
    let (scanned, peak) = peak_of(|| (scan(&batch), read_all(batch.clone())));
    assert_eq!(scanned, (Err(DecodeError::Compression), Err(DecodeError::Compression)));
    assert!(peak < CODEC_BYTES, "{peak}");
}

#[test]
fn truncated_and_corrupt_batches_do_not_panic() {
    let plain = sample(60);
    for codec in CODECS {
        let body = recompressed(&plain, codec)[HEADER_BYTES..].to_vec();
        for end in 0..body.len() {
            let truncated = forged(codec, 60, &body[..end]);
            // A missing codec trailer may be tolerated, but missing records must fail.
            let scanned = scan(&truncated);
            assert!(scanned.is_err() || end + 9 > body.len(), "{codec:?} cut at {end}");
        }
        for index in 0..body.len() {
            let mut corrupt = body.clone();
            corrupt[index] ^= 0x55;
            let corrupt = forged(codec, 60, &corrupt);
            let _ = (scan(&corrupt), read_all(corrupt));
        }
    }
}

proptest! {
    #[test]
    fn readers_agree_on_garbage(body in prop::collection::vec(any::<u8>(), 0..400), id in 0usize..5)
    {
        let batch = forged(CODECS[id], 3, &body);
        let (ok, peak) = peak_of(|| (scan(&batch).is_ok(), read_all(batch.clone()).is_ok()));
        prop_assert_eq!(ok.0, ok.1, "both readers agree");
        prop_assert!(peak < CODEC_BYTES + 22 * 400);
    }
}

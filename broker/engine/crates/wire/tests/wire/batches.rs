//! Building, splitting and reading record batches.

use bytes::{Bytes, BytesMut};
use headrace_wire::batch::{BatchHeader, HEADER_BYTES};
use headrace_wire::records::{batches, read_all, BatchBuilder, BuildError, RecordIter};
use headrace_wire::scan::Scan;
use headrace_wire::Records;
use proptest::prelude::*;

type Entry = (i64, Option<Vec<u8>>, Option<Vec<u8>>, Vec<(String, Option<Vec<u8>>)>);

fn data() -> impl Strategy<Value = Option<Vec<u8>>> {
    prop::option::of(prop::collection::vec(any::<u8>(), 0..40))
}

fn entries() -> impl Strategy<Value = Vec<Entry>> {
    let headers = prop::collection::vec((".{0,6}", data()), 0..3);
    prop::collection::vec((0..1i64 << 42, data(), data(), headers), 1..12)
}

fn build(entries: &[Entry]) -> Bytes {
    let mut builder = BatchBuilder::new();
    for (timestamp_ms, key, value, headers) in entries {
        let headers: Vec<_> =
            headers.iter().map(|(name, value)| (name.as_str(), value.as_deref())).collect();
        builder.push(*timestamp_ms, key.as_deref(), value.as_deref(), &headers);
    }
    let size = builder.size_bytes();
    let batch = builder.build().expect("at least one record");
    assert_eq!(batch.len(), size);
    batch
}

proptest! {
    #[test]
    fn records_round_trip(entries in entries()) {
        let batch = build(&entries);
        let header = BatchHeader::parse(&batch).expect("valid");
        header.verify_crc(&batch).expect("valid CRC");
        prop_assert_eq!(header.last_offset() + 1, entries.len() as i64);
        prop_assert_eq!(header.base_timestamp_ms, entries[0].0);
        prop_assert_eq!(Some(header.max_timestamp_ms), entries.iter().map(|entry| entry.0).max());
        let records = read_all(batch).expect("valid");
        prop_assert_eq!(records.len(), entries.len());
        for (i, (record, (time, key, value, headers))) in records.iter().zip(&entries).enumerate()
        {
            prop_assert_eq!((record.offset, record.timestamp_ms), (i as i64, *time));
            prop_assert_eq!(record.key.as_deref(), key.as_deref());
            prop_assert_eq!(record.value.as_deref(), value.as_deref());
            prop_assert_eq!(record.headers.len(), headers.len());
            for (actual, (name, value)) in record.headers.iter().zip(headers) {
                prop_assert_eq!(&actual.key[..], name.as_bytes());
                prop_assert_eq!(actual.value.as_deref(), value.as_deref());
            }
        }
    }

    #[test]
    fn truncated_batch_is_rejected(entries in entries(), cut in any::<prop::sample::Index>()) {
        let batch = build(&entries);
        let short = batch.slice(..cut.index(batch.len()));
        prop_assert!(short.is_empty() || read_all(short).is_err());
    }

    #[test]
    fn concatenated_batches_are_split(rows in prop::collection::vec(entries(), 1..4)) {
        let parts: Vec<Bytes> = rows.iter().map(|entries| build(entries)).collect();
        let joined = parts.iter().fold(BytesMut::new(), |mut joined, part| {
            joined.extend_from_slice(part);
            joined
        });
        let split: Result<Vec<_>, _> = batches(joined.freeze()).collect();
        let split: Vec<_> = split.expect("valid").into_iter().map(|(_, batch)| batch).collect();
        prop_assert_eq!(split, parts);
    }
}

#[test]
fn compaction_leaves_gaps() {
    let mut builder = BatchBuilder::new();
    builder.push_at(3, 10, None, Some(b"a"), &[]).push_at(7, 11, None, Some(b"b"), &[]);
    let records = read_all(builder.build().expect("two records")).expect("valid");
    assert_eq!(records.iter().map(|record| record.offset).collect::<Vec<_>>(), [3, 7]);
}

#[test]
fn builder_rejects_invalid_batches() {
    assert_eq!(BatchBuilder::new().build(), Err(BuildError::Empty));
    let mut builder = BatchBuilder::new();
    builder.push_at(5, 0, None, None, &[]).push_at(5, 0, None, None, &[]);
    assert_eq!(builder.build(), Err(BuildError::Offset(5)));
}

#[test]
fn log_append_time_overrides_record_timestamps() {
    let mut batch = build(&[(5, None, Some(b"v".to_vec()), vec![])]).to_vec();
    headrace_wire::batch::stamp_append_time(&mut batch, 99);
    let records = read_all(Bytes::from(batch)).expect("valid");
    assert_eq!(records[0].timestamp_ms, 99);
}

#[test]
fn out_of_range_offset_is_rejected() {
    let mut batch = build(&[(5, None, None, vec![]), (6, None, None, vec![])]).to_vec();
    batch[23..27].copy_from_slice(&0i32.to_be_bytes());
    let batch = Bytes::from(batch);
    let header = BatchHeader::parse(&batch).expect("valid header");
    let results: Vec<_> = RecordIter::new(header, &batch).expect("readable").collect();
    assert!(results[0].is_ok() && results[1].is_err());
}

#[test]
fn equality_ignores_chunk_boundaries() {
    let batch = build(&[(5, None, Some(vec![1; 99]), vec![])]);
    let joined = Records::from(batch.clone());
    let cut = Records::from(vec![batch.slice(..HEADER_BYTES), batch.slice(HEADER_BYTES..)]);
    assert_eq!(joined, cut);
    assert_eq!((cut.len(), cut.chunks().len()), (batch.len(), 2));
    assert_eq!(cut.into_bytes(), batch);
    assert!(Records::empty().is_empty() && Records::from(Bytes::new()).is_empty());
}

#[test]
fn validation_and_decoding_share_the_header_limit() {
    for (count, is_valid) in [(1_000_000, true), (1_000_001, false)] {
        let batch = build(&[(0, None, None, vec![(String::new(), None); count])]);
        let header = BatchHeader::parse(&batch).unwrap();
        assert_eq!(Scan::new(header, &batch).unwrap().all(|record| record.is_ok()), is_valid);
        assert_eq!(read_all(batch).is_ok(), is_valid);
    }
}

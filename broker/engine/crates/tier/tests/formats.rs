//! The formats against stored samples and damage, and the manifest against a plain list.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use headrace_tier::frame::{self, Document};
use headrace_tier::keys::PartitionKeys;
use headrace_tier::*;
use headrace_wire::batch::{self, BatchHeader};
use headrace_wire::marker::Marker;
use headrace_wire::records::BatchBuilder;
use proptest::prelude::*;
use uuid::Uuid;

const KEYS: PartitionKeys =
    PartitionKeys { cluster: Uuid::from_u128(1), topic: Uuid::from_u128(2), partition: 3 };

fn id(revision: u64) -> ObjectId {
    ObjectId { term: 4, revision, nonce: 0xabc }
}

/// Returns an object with a record at `offset` and a commit marker after it.
fn object(offset: i64) -> (Link, Vec<Bytes>) {
    let mut record = BatchBuilder::new().producer(7, 0, 0).transactional();
    record.push(1_000 + offset, Some(b"key"), Some(b"value"), &[]);
    let commit = Marker {
        producer_id: 7,
        producer_epoch: 0,
        commit: true,
        coordinator_epoch: 1,
        decided_ms: None,
    };
    let mut object = ObjectBuilder::new(offset, 100, 5_000);
    for (offset, batch) in (offset..).zip([record.build().unwrap(), commit.batch(2_000)]) {
        let mut batch = batch.to_vec();
        batch::stamp(&mut batch, offset, 4);
        object.push(&BatchHeader::parse(&batch).unwrap(), &batch.into());
    }
    object.finish(id(offset as u64), vec![Aborted(8, 0, 9)])
}

fn manifest() -> Manifest {
    let mut manifest = Manifest::empty(KEYS, 1, 0);
    manifest.push(object(0).0, &[(4, 0)], || unreachable!());
    manifest.late_aborts.push(Aborted(8, 0, 9));
    manifest.seal(id(1), 0, 5_000);
    manifest
}

fn uploaded(revision: u64, start: i64, end: i64) -> Change {
    let mut head = manifest().head;
    (head.all.start, head.all.end) = (start, end);
    Change::Uploaded(Arc::new(Uploaded {
        manifest: Pointer { id: id(revision), size: 5, crc: 6 },
        head,
    }))
}

fn backup() -> Backup {
    let topic = TopicBackup {
        name: "orders".into(),
        id: KEYS.topic,
        partitions: 2,
        replication_factor: 3,
        configs: [("retention.ms".into(), "-1".into())].into(),
        deleted_ms: Some(4_000),
        is_restoring: false,
        coverage: Coverage {
            ends: vec![2, 0],
            unsettled_ms: Some((3_000, 3_010)),
            ..Default::default()
        },
    };
    Backup {
        id: id(9),
        written_ms: 5_000,
        checkpoint_ms: Some(3_000),
        oldest_point: None,
        topics: vec![topic],
        ..Backup::default()
    }
}

fn sample(name: &str) -> Vec<u8> {
    // Relative to the crate, because another checkout may have compiled this test.
    std::fs::read(format!("tests/version-1/{name}")).unwrap()
}

fn check_sample<D: Document + PartialEq + std::fmt::Debug>(name: &str, expected: &D) {
    let data = sample(name);
    assert_eq!(&frame::decode::<D>(&data).unwrap().0, expected);
    let size = frame::encode(expected).0.len();
    for position in 0..size {
        let mut flipped = data.clone();
        flipped[position] ^= 0x10;
        for damaged in [&flipped, &data[..position]] {
            assert!(matches!(frame::decode::<D>(damaged), Err(FormatError::Corrupt(_))));
        }
    }
}

#[test]
fn samples_of_version_1_open_and_any_damage_is_detected() {
    let (link, parts) = object(0);
    let index: Index = frame::decode(&parts[0]).unwrap().0;
    check_sample("records", &index);
    for (number, block) in index.blocks.iter().enumerate() {
        let range = index.range(&link, number);
        let data = &sample("records")[range.start as usize..range.end as usize];
        assert_eq!(data, parts[number + 1]);
        assert!(block.verify(data).is_ok() && block.verify(&data[1..]).is_err());
    }
    assert_eq!((index.blocks.len(), link.span.commits_ms), (2, Some((2_000, 2_000))));
    check_sample("page", &Page { links: vec![link] });
    check_sample("manifest", &manifest());
    check_sample("backup", &backup());
    assert_eq!(Change::decode(&sample("entry")), Some(uploaded(1, 0, 2)));
    let directory =
        "00000000-0000-0000-0000-000000000001/topics/00000000-0000-0000-0000-000000000002";
    assert_eq!(
        KEYS.object(id(600)),
        format!("{directory}/3/objects/2/0000000004-000000000600-0000000000000abc")
    );
}

#[test]
fn a_newer_version_is_refused_by_name() {
    let mut data = sample("manifest");
    data[8] = 2;
    let crc = crc32c::crc32c_append(crc32c::crc32c(&data[..16]), &data[20..]);
    data[16..20].copy_from_slice(&crc.to_le_bytes());
    assert_eq!(frame::decode::<Manifest>(&data), Err(FormatError::Newer(2)));
}

#[test]
fn no_entry_evicts_or_drops_records_that_the_bucket_must_keep() {
    let mut state = TierState::default();
    state.apply(Change::Evict(10), 0);
    assert_eq!(state.evicted_before, 0, "nothing is uploaded");
    state.apply(uploaded(1, 0, 20), 0);
    state.apply(uploaded(1, 0, 30), 0);
    state.apply(Change::Evict(25), 0);
    assert_eq!((state.end(), state.evicted_before, state.log_start(3, 20)), (20, 20, 3));
    for (start, end) in [(4, 40), (0, 19)] {
        state.apply(uploaded(2, start, end), 3);
        assert_eq!(state.end(), 20);
    }
    state.apply(uploaded(2, 3, 40), 3);
    assert_eq!((state.end(), state.log_start(3, 41)), (40, 41), "a gap is not readable");
}

fn flatten(links: &[Link], pages: &BTreeMap<ObjectId, Page>) -> Vec<i64> {
    let starts = |link: &Link| match link.level {
        0 => vec![link.span.start],
        _ => flatten(&pages[&link.id].links, pages),
    };
    links.iter().flat_map(starts).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn manifest_stays_small_and_lists_exactly_the_live_objects(
        steps in prop::collection::vec((0..3_000i64, 0..1_500i64, 0..400i64), 1..6),
    ) {
        let (mut manifest, mut pages) = (Manifest::empty(KEYS, 1, 0), BTreeMap::new());
        let (template, mut log_start, mut ids) = (object(0).0, 0, (0..).map(id));
        for (added, deleted, dropped) in steps {
            for _ in 0..added {
                let start = manifest.head.all.end;
                let span = Span { start, end: start + 2, ..template.span };
                let link = Link { span, ..template };
                for (id, page) in manifest.push(link, &[], || ids.next().unwrap()) {
                    pages.insert(id, frame::decode::<Page>(&page).unwrap().0);
                }
            }
            let end = (manifest.head.all.end - 2 * dropped).max((log_start + 1) / 2 * 2);
            while let Some(link) = manifest.drop_newest(end) {
                manifest.unfold_newest(&pages[&link.id]);
            }
            log_start = end.min(log_start + deleted);
            while let Some(link) = manifest.drop_oldest(|span, _| span.end <= log_start) {
                manifest.unfold(&pages[&link.id]);
            }
            manifest.seal(id(0), log_start, 0);
            let live: Vec<i64> = (log_start / 2 * 2..end).step_by(2).collect();
            prop_assert_eq!(manifest.head.all.bytes, template.span.bytes * live.len() as u64);
            prop_assert_eq!(flatten(manifest.links.make_contiguous(), &pages), live);
            prop_assert!(manifest.links.len() < 10 * 64);
            // An end inside an object must not leave the size of what it drops.
            let mut shortened = manifest.clone();
            while let Some(link) = shortened.drop_newest(end - 1) {
                shortened.unfold_newest(&pages[&link.id]);
            }
            let whole_bytes = manifest.head.all.bytes.saturating_sub(template.span.bytes);
            prop_assert!(log_start >= end - 1 || shortened.head.all.bytes == whole_bytes);
            prop_assert!(manifest.links.front().is_none_or(|link| link.level == 0));
        }
    }
}

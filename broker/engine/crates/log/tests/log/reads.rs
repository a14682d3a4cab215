//! Reads by offset, index, timestamp and epoch, from the tail cache and from disk.

use std::path::Path;

use bytes::Bytes;
use headrace_env::sim::SimEnv;
use headrace_env::{Disk, OpenMode};
use headrace_log::{
    FileRange, HardState, IoBudget, LogConfig, LogEntry, LogMeta, LogStart, ReadError, Removable,
    RepairStatus, RetentionCheck, Store, StoreConfig, StoreError,
};
use headrace_wire::batch::{raft_only, stamp, BatchHeader};
use headrace_wire::records::BatchBuilder;
use proptest::prelude::*;

const LOG: u64 = 9;

fn data(offset: i64, term: u64, records: u32, timestamp_ms: i64) -> Bytes {
    let mut builder = BatchBuilder::new();
    for position in 0..records {
        builder.push(timestamp_ms + i64::from(position), None, Some(&[7; 50]), &[]);
    }
    let mut batch = builder.build().unwrap().to_vec();
    stamp(&mut batch, offset, i32::try_from(term).unwrap());
    Bytes::from(batch)
}

struct Fixture {
    sim: SimEnv,
    store: Store,
    written: Vec<LogEntry>,
}

/// `plan` gives each entry's record count (0 for Raft-only). Entries are 100 ms apart, and the term
/// increases every ten entries.
fn fixture(plan: &[u32], tail_cache_bytes: usize, segment_bytes: u64) -> Fixture {
    let plan = plan.iter().zip(1..).map(|(&records, index)| (records, 100 * index));
    written(plan, tail_cache_bytes, segment_bytes)
}

/// Writes one single-record entry per timestamp.
fn timed(times: &[i64], segment_bytes: u64) -> Fixture {
    written(times.iter().map(|&time| (1, time)), 0, segment_bytes)
}

/// `plan` gives each entry's record count and first timestamp.
fn written(
    plan: impl Iterator<Item = (u32, i64)>,
    tail_cache_bytes: usize,
    segment_bytes: u64,
) -> Fixture {
    let sim = SimEnv::new(5);
    let config = StoreConfig { tail_cache_bytes, ..StoreConfig::default() };
    let (mut store, _) = Store::open(&sim.env, Path::new("/d"), 0, config).unwrap();
    let log = LogConfig { segment_bytes, index_interval_bytes: 256, ..LogConfig::default() };
    store.create_log(LOG, LogMeta::default(), log).unwrap();
    let (mut written, mut offset) = (Vec::new(), 0);
    for (position, (records, time)) in plan.enumerate() {
        let (index, term) = (position as u64 + 1, position as u64 / 10 + 1);
        let epoch = i32::try_from(term).unwrap();
        let batch = match records {
            0 => Bytes::from(raft_only(offset, epoch, -1, b"x")),
            _ => data(offset, term, records, time),
        };
        offset += i64::from(records);
        let entry = LogEntry { index, term, batch };
        written.push(entry.clone());
        store.stage(LOG, vec![entry], None).unwrap();
    }
    let round = store.take_round().unwrap().unwrap();
    round.write_and_sync().unwrap();
    store.round_done(round.seq());
    store.run_file_tasks().unwrap();
    Fixture { sim, store, written }
}

fn header(entry: &LogEntry) -> BatchHeader {
    BatchHeader::parse(&entry.batch).unwrap()
}

/// Models Apache Kafka's leader epoch cache for a log that starts at `from_offset`. An epoch
/// without remaining records is dropped when the next one begins.
fn epochs(written: &[LogEntry], from_offset: i64) -> Vec<(i32, i64)> {
    let mut epoch_cache: Vec<(i32, i64)> = Vec::new();
    for entry in written {
        let header = header(entry);
        if epoch_cache.last().is_some_and(|&(epoch, _)| epoch == header.leader_epoch) {
            continue;
        }
        let start = header.base_offset.max(from_offset);
        epoch_cache.retain(|&(_, before)| before < start);
        epoch_cache.push((header.leader_epoch, start));
    }
    epoch_cache
}

fn end_of_epoch(epoch_cache: &[(i32, i64)], requested: i32, log_end: i64) -> (i32, i64) {
    let newest = epoch_cache.last().unwrap().0;
    if requested < 0 || requested > newest {
        return (-1, -1);
    }
    let end = epoch_cache
        .iter()
        .find(|&&(epoch, _)| epoch > requested)
        .map_or(log_end, |&(_, position)| position);
    let actual = epoch_cache.iter().rev().find(|&&(epoch, _)| epoch <= requested);
    (actual.map_or(requested, |&(epoch, _)| epoch), end)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(20))]

    #[test]
    fn a_reader_sees_every_record_once_in_order(
        plan in prop::collection::vec(0u32..5, 1..80),
        tail in prop::sample::select(vec![0usize, 1_500, 1 << 20]),
        segment in prop::sample::select(vec![700u64, 3_000, 1 << 20]),
        max_bytes in 1usize..3_000,
    ) {
        let fixture = fixture(&plan, tail, segment);
        let log = fixture.store.log(LOG).unwrap();
        let expected: Vec<u8> = fixture.written.iter().filter(|e| !header(e).is_raft_only())
            .flat_map(|e| e.batch.to_vec()).collect();
        let (mut offset, mut seen, end) = (0, Vec::new(), log.end_offset());
        prop_assert_eq!(end, plan.iter().map(|&n| i64::from(n)).sum::<i64>());
        while offset < end {
            let slice = log.read(offset, max_bytes, end, true).unwrap();
            prop_assert!(slice.next_offset > offset, "no progress at {}", offset);
            prop_assert_eq!(slice.size_bytes, slice.batches.iter().map(Bytes::len).sum::<usize>());
            seen.extend(slice.batches.iter().flat_map(|b| b.to_vec()));
            offset = slice.next_offset;
        }
        prop_assert_eq!(seen, expected);
    }

    #[test]
    fn indices_offsets_and_epochs_agree(
        plan in prop::collection::vec(0u32..4, 1..60),
        tail in prop::sample::select(vec![0usize, 1 << 20]),
    ) {
        let fixture = fixture(&plan, tail, 900);
        let log = fixture.store.log(LOG).unwrap();
        for entry in &fixture.written {
            let h = header(entry);
            prop_assert_eq!(log.term_at(entry.index), Some(entry.term));
            prop_assert_eq!(log.end_offset_at(entry.index), h.next_offset());
            if !h.is_raft_only() {
                let hit = log.offset_for_timestamp(h.max_timestamp_ms, 0, log.end_offset());
                let hit = hit.unwrap().unwrap();
                prop_assert_eq!(hit.timestamp_ms, h.max_timestamp_ms);
                prop_assert_eq!((hit.offset, hit.epoch), (h.last_offset(), h.leader_epoch));
                prop_assert_eq!(log.epoch_at(h.base_offset), h.leader_epoch);
                prop_assert_eq!(log.epoch_at(h.last_offset()), h.leader_epoch);
            }
        }
        for from_offset in [0, log.end_offset() / 2, log.end_offset()] {
            let epoch_cache = epochs(&fixture.written, from_offset);
            for epoch in -1..9 {
                let expected = end_of_epoch(&epoch_cache, epoch, log.end_offset());
                prop_assert_eq!(log.epoch_end_offset(epoch, from_offset), expected);
            }
        }
        let all = log.entries(1, u64::MAX, u64::MAX).unwrap();
        prop_assert_eq!(&all, &fixture.written);
    }
}

#[test]
fn deleted_epoch_ends_at_log_start() {
    let mut fixture = fixture(&[1; 25], 0, 700);
    let log = |fixture: &Fixture| fixture.store.log(LOG).unwrap().reader();
    assert_eq!(log(&fixture).epoch_end_offset(1, 10), (1, 10), "deleted by request");
    assert_eq!(log(&fixture).epoch_end_offset(1, 15), (1, 15));
    for (index, term) in [(10, 1), (15, 2), (25, 3)] {
        let start = LogStart { index, term, offset: index as i64, app: Bytes::new() };
        fixture.store.truncate_prefix(LOG, start).unwrap();
        assert_eq!(log(&fixture).epoch_end_offset(1, 0), (1, index as i64));
    }
    assert_eq!(log(&fixture).epoch_end_offset(2, 0), (2, 25));
    assert_eq!(log(&fixture).epoch_end_offset(3, 0), (3, 25));
    assert_eq!(log(&fixture).epoch_end_offset(4, 0), (-1, -1));
}

#[test]
fn out_of_range_reads_fail_and_log_end_is_empty() {
    let mut fixture = fixture(&[2; 30], 0, 700);
    let log = fixture.store.log(LOG).unwrap();
    assert!(log.read(60, 100, 60, true).unwrap().batches.is_empty());
    assert!(matches!(log.read(61, 100, 60, true), Err(ReadError::OutOfRange { .. })));
    let start = LogStart { index: 10, term: 1, offset: 20, app: Bytes::from_static(b"s") };
    fixture.store.truncate_prefix(LOG, start.clone()).unwrap();
    let log = fixture.store.log(LOG).unwrap();
    assert_eq!((log.first_index(), log.start_offset(), log.start()), (11, 20, start));
    let result = log.read(19, 100, 60, true);
    assert!(matches!(result, Err(ReadError::OutOfRange { start: 20, end: 60 })));
    assert!(matches!(log.entries(10, 12, 100), Err(StoreError::Compacted(LOG))));
    assert_eq!(log.read(21, 1, 60, true).unwrap().next_offset, 22);
}

#[test]
fn epoch_at_ignores_empty_epochs() {
    let mut fixture = fixture(&[&[2; 10][..], &[0; 2]].concat(), 0, 700);
    let log = fixture.store.log(LOG).unwrap();
    assert_eq!((log.end_offset(), log.epoch_at(0), log.epoch_at(20)), (20, 1, 1));
    let start = LogStart { index: 10, term: 1, offset: 20, app: Bytes::new() };
    fixture.store.truncate_prefix(LOG, start).unwrap();
    assert_eq!(fixture.store.log(LOG).unwrap().epoch_at(20), 1, "epoch of the last deleted record");
    let empty = self::fixture(&[0; 3], 0, 700);
    assert_eq!(empty.store.log(LOG).unwrap().epoch_at(0), -1);
}

#[test]
fn nothing_beyond_the_limit_is_served() {
    let fixture = fixture(&[3; 10], 1 << 20, 1 << 20);
    let log = fixture.store.log(LOG).unwrap();
    let slice = log.read(0, 1 << 20, 8, true).unwrap();
    assert_eq!(slice.next_offset, 6, "a batch that reaches beyond the limit stays hidden");
    assert_eq!(log.offset_for_timestamp(0, 0, 0).unwrap(), None);
    let newest = log.max_timestamp(0, 8).unwrap().unwrap();
    assert_eq!((newest.offset, newest.timestamp_ms), (8, 302));
}

#[test]
fn disk_reads_stay_within_max_bytes() {
    let fixture = fixture(&[1_600; 12], 0, 64 << 20);
    let log = fixture.store.log(LOG).unwrap();
    // Two batches fit, and most of a third.
    let max_bytes = 3 * fixture.written[0].batch.len() - 1;
    let mut offset = 0;
    while offset < log.end_offset() {
        let before = fixture.sim.disk.stats().read_bytes;
        let slice = log.read(offset, max_bytes, log.end_offset(), true).unwrap();
        let read = fixture.sim.disk.stats().read_bytes - before;
        assert!(read <= max_bytes as u64, "{read} bytes for {}", slice.size_bytes);
        assert_eq!(slice.next_offset, offset + 3_200);
        offset = slice.next_offset;
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(20))]

    #[test]
    fn max_timestamp_returns_earliest_match(
        times in prop::collection::vec(0i64..12, 1..60),
        segment in prop::sample::select(vec![700u64, 3_000, 1 << 20]),
        (first, second) in (0usize..60, 0usize..60),
    ) {
        let fixture = timed(&times, segment);
        let log = fixture.store.log(LOG).unwrap();
        let (first, second) = (first.min(times.len()), second.min(times.len()));
        let (from, upto) = (first.min(second), first.max(second));
        let actual = log.max_timestamp(from as i64, upto as i64).unwrap();
        let actual = actual.map(|actual| (actual.timestamp_ms, actual.offset));
        let inside = (from..upto).map(|position| (times[position], position as i64));
        prop_assert_eq!(actual, inside.max_by_key(|(time, position)| (*time, -position)));
    }
}

#[test]
fn max_timestamp_avoids_a_full_scan() {
    let times: Vec<i64> = (0..2_000).collect();
    let fixture = timed(&times, 64 << 20);
    let log = fixture.store.log(LOG).unwrap();
    for upto in [2_000, 1_001] {
        let before = fixture.sim.disk.stats().read_bytes;
        let newest = log.max_timestamp(0, upto).unwrap().unwrap();
        assert_eq!((newest.offset, newest.timestamp_ms), (upto - 1, upto - 1));
        let read = fixture.sim.disk.stats().read_bytes - before;
        assert!(read < log.size_bytes() / 100, "{read} bytes of {}", log.size_bytes());
    }
}

/// Applies retention with entries committed up to `upto_index`.
fn retain(store: &mut Store, now_ms: i64, upto_index: u64, by_age: bool) {
    let log = store.log(LOG).unwrap();
    let upto_offset = log.end_offset_at(upto_index);
    let check =
        RetentionCheck { now_ms: Some(now_ms), by_age, upto_offset, ..RetentionCheck::default() };
    let removable = Removable { upto_index, deleted_before: log.retention_start(&check), by_age };
    store.maintain(now_ms, &|_| removable).unwrap();
}

#[test]
fn deletion_removes_whole_segments() {
    let mut fixture = fixture(&[1; 60], 1 << 20, 1_000);
    let bounds = Removable { upto_index: 40, deleted_before: 30, by_age: false };
    fixture.store.maintain(0, &|_| bounds).unwrap();
    let log = fixture.store.log(LOG).unwrap();
    assert!((20..=30).contains(&log.start_offset()), "{}", log.start_offset());
    let all = Removable { upto_index: 60, deleted_before: log.end_offset(), by_age: false };
    fixture.store.maintain(0, &|_| all).unwrap();
    let log = fixture.store.log(LOG).unwrap();
    assert_eq!((log.start_offset(), log.end_offset(), log.last_index()), (60, 60, 60));
}

#[test]
fn expired_record_remains_until_next_age_check() {
    let mut fixture = fixture(&[1; 60], 1 << 20, 1_000);
    let config = LogConfig { retention_ms: 604_800_000, ..LogConfig::default() };
    fixture.store.set_config(LOG, config);
    let segments = |store: &Store| {
        let log = store.log(LOG).unwrap();
        (log.first_index(), log.last_index())
    };
    let before = segments(&fixture.store);
    let now_ms = 1_796_000_000_000;
    retain(&mut fixture.store, now_ms, 60, false);
    assert_eq!(segments(&fixture.store), before, "nothing is removed");
    retain(&mut fixture.store, now_ms, 60, true);
    assert_eq!(segments(&fixture.store), (61, 60), "even the active segment is removed");
}

#[test]
fn old_timestamps_roll_segments_only_on_age_checks() {
    let mut fixture = fixture(&[1; 60], 1 << 20, 1 << 20);
    let config = LogConfig { retention_ms: -1, ..LogConfig::default() };
    fixture.store.set_config(LOG, config);
    let dir = Path::new("/d/shard-0/groups/0000000000000009");
    let files = |fixture: &Fixture| fixture.sim.disk.list(dir).unwrap().len();
    let before = files(&fixture);
    let now_ms = 1_796_000_000_000;
    retain(&mut fixture.store, now_ms, 60, false);
    assert_eq!(files(&fixture), before);
    retain(&mut fixture.store, now_ms, 60, true);
    assert!(files(&fixture) > before, "closed by segment.ms");
}

/// Writes a record each minute for an hour. Returns the log start offset and the segment count.
fn write_for_an_hour(config: LogConfig, ahead_ms: impl Fn(u64) -> i64) -> (i64, usize) {
    let Fixture { sim, mut store, .. } = fixture(&[], 0, 1 << 20);
    store.set_config(LOG, config);
    for index in 1..=60 {
        let batch = data(index as i64 - 1, 1, 1, sim.env.clock.now_ms() + ahead_ms(index));
        store.stage(LOG, vec![LogEntry { index, term: 1, batch }], None).unwrap();
        let round = store.take_round().unwrap().unwrap();
        round.write_and_sync().unwrap();
        store.round_done(round.seq());
        sim.clock.advance_ms(60_000);
        retain(&mut store, sim.env.clock.now_ms(), u64::MAX, true);
        store.run_file_tasks().unwrap();
    }
    let files = sim.disk.list(Path::new("/d/shard-0/groups/0000000000000009")).unwrap();
    let segments = files.iter().filter(|name| name.ends_with(".log")).count();
    (store.log(LOG).unwrap().start_offset(), segments)
}

#[test]
fn distant_timestamps_change_neither_rolling_nor_retention() {
    const MONTH_MS: i64 = 30 * 86_400_000;
    let config =
        |retention_ms| LogConfig { segment_ms: 590_000, retention_ms, ..LogConfig::default() };
    for ahead_ms in [0, -MONTH_MS, MONTH_MS] {
        assert_eq!(write_for_an_hour(config(-1), |_| ahead_ms), (0, 7), "{ahead_ms}");
    }
    for outlier in [0, 1, 5] {
        let ahead_ms = |index| if index == outlier { MONTH_MS } else { 0 };
        assert_eq!(write_for_an_hour(config(1_500_000), ahead_ms).0, 30, "{outlier}");
    }
}

#[test]
fn a_file_time_from_a_slow_clock_does_not_expire_recent_records() {
    const DAY_MS: i64 = 86_400_000;
    // How far the confirmed time is behind, and how far one record's timestamp is ahead.
    for (behind_ms, outlier_ms) in [(DAY_MS / 12, 0), (6 * DAY_MS, 0), (0, 365 * DAY_MS)] {
        let Fixture { sim, mut store, .. } = fixture(&[], 0, 1 << 20);
        store.set_config(LOG, LogConfig { retention_ms: 7 * DAY_MS, ..LogConfig::default() });
        let true_ms = sim.env.clock.now_ms() + 30 * DAY_MS;
        for (index, timestamp_ms) in [(1, true_ms), (2, true_ms + outlier_ms)] {
            let batch = data(index as i64 - 1, 1, 1, timestamp_ms);
            store.stage(LOG, vec![LogEntry { index, term: 1, batch }], None).unwrap();
        }
        let round = store.take_round().unwrap().unwrap();
        round.write_and_sync().unwrap();
        store.round_done(round.seq());
        let start_at = |now_ms| {
            let check = RetentionCheck { now_ms, by_age: true, upto_offset: 2, deleted_before: 0 };
            store.log(LOG).unwrap().retention_start(&check)
        };
        assert_eq!(start_at(Some(true_ms - behind_ms)), 0, "{behind_ms} {outlier_ms}");
        assert_eq!(start_at(Some(true_ms + 8 * DAY_MS)), 2, "{behind_ms} {outlier_ms}");
    }
}

/// File times replace missing record timestamps, as in Apache Kafka.
#[test]
fn records_without_timestamps_are_as_old_as_their_file() {
    const HOUR_MS: u32 = 3_600_000;
    let config = LogConfig {
        segment_bytes: 600,
        segment_ms: i64::from(HOUR_MS),
        retention_ms: 2 * i64::from(HOUR_MS),
        ..LogConfig::default()
    };
    let Fixture { sim, mut store, .. } = fixture(&[], 0, 600);
    let mut next_index = 1;
    let mut write = |store: &mut Store, count: u64| {
        for index in next_index..next_index + count {
            let batch = data(index as i64 - 1, 1, 1, -1);
            let entry = LogEntry { index, term: 1, batch };
            store.stage(LOG, vec![entry], None).unwrap();
        }
        next_index += count;
        let round = store.take_round().unwrap().unwrap();
        round.write_and_sync().unwrap();
        store.round_done(round.seq());
        store.run_file_tasks().unwrap();
    };
    let check = |store: &mut Store| {
        retain(store, sim.env.clock.now_ms(), u64::MAX, true);
        let dir = Path::new("/d/shard-0/groups/0000000000000009");
        let files = sim.disk.list(dir).unwrap();
        let segments = files.iter().filter(|name| name.ends_with(".log")).count();
        (store.log(LOG).unwrap().start_offset(), segments)
    };
    store.set_config(LOG, config.clone());
    write(&mut store, 9);
    let (start, segments) = check(&mut store);
    assert!(start == 0 && segments > 1, "{segments}");
    sim.clock.advance_ms(HOUR_MS / 2);
    write(&mut store, 1);
    assert_eq!(check(&mut store), (0, segments));
    drop(store);
    let (mut store, _) = Store::open(&sim.env, Path::new("/d"), 0, StoreConfig::default()).unwrap();
    store.set_config(LOG, config);
    assert_eq!(check(&mut store), (0, segments), "a restart preserves segment ages");
    sim.clock.advance_ms(HOUR_MS / 2);
    assert_eq!(check(&mut store), (0, segments + 1), "segment.ms is measured from file creation");
    sim.clock.advance_ms(HOUR_MS + HOUR_MS / 4);
    let (start, _) = check(&mut store);
    assert!((1..10).contains(&start), "the later record must remain: {start}");
    sim.clock.advance_ms(HOUR_MS / 2);
    assert_eq!(check(&mut store).0, 10);
}

#[test]
fn retention_removes_only_committed_expired_segments() {
    let mut fixture = fixture(&[1; 60], 1 << 20, 1_000);
    let config = LogConfig { retention_ms: 1_000, segment_bytes: 1_000, ..LogConfig::default() };
    fixture.store.set_config(LOG, config);
    // At 4,500 ms everything before the timestamp 3,500 (index 35) is too old.
    retain(&mut fixture.store, 4_500, 20, false);
    let first = fixture.store.log(LOG).unwrap().first_index();
    assert!((2..=21).contains(&first), "only committed entries are removed: {first}");
    retain(&mut fixture.store, 4_500, 60, false);
    let log = fixture.store.log(LOG).unwrap();
    assert!((22..=36).contains(&log.first_index()), "{}", log.first_index());
    assert_eq!(log.last_index(), 60);
    let before = fixture.sim.disk.list(Path::new("/d/shard-0/groups/0000000000000009"));
    let round = fixture.store.take_round().unwrap().unwrap();
    round.write_and_sync().unwrap();
    fixture.store.round_done(round.seq());
    fixture.store.run_file_tasks().unwrap();
    let after = fixture.sim.disk.list(Path::new("/d/shard-0/groups/0000000000000009"));
    assert!(after.unwrap().len() < before.unwrap().len(), "files are deleted");
}

#[test]
fn size_retention_applies_without_a_clock() {
    let mut fixture = fixture(&[1; 60], 1 << 20, 1_000);
    let config = LogConfig { retention_bytes: 3_000, retention_ms: 1, ..LogConfig::default() };
    fixture.store.set_config(LOG, config);
    let log = fixture.store.log(LOG).unwrap();
    let check = RetentionCheck { upto_offset: 60, ..RetentionCheck::default() };
    let start = log.retention_start(&check);
    assert!((30..50).contains(&start), "{start}");
    let again = RetentionCheck { deleted_before: start, ..check };
    assert_eq!(log.retention_start(&again), start, "deleted records do not add to the size");
    let committed = RetentionCheck { upto_offset: start - 1, ..check };
    assert!(log.retention_start(&committed) < start);
}

#[test]
fn corrupt_segment_is_reported_without_affecting_other_logs() {
    for flip in [false, true] {
        let Fixture { sim, mut store, .. } = fixture(&[2; 40], 0, 1_000);
        store.create_log(10, LogMeta::default(), LogConfig::default()).unwrap();
        let hard = HardState { term: 4, vote: 2, commit: 0 };
        let entry = LogEntry { index: 1, term: 4, batch: data(0, 4, 1, 5) };
        store.stage(10, vec![entry.clone()], Some(hard)).unwrap();
        store.flush_and_close().unwrap();
        let dir = Path::new("/d/shard-0/groups/0000000000000009");
        let names = sim.disk.list(dir).unwrap();
        let name = names.iter().filter(|n| n.ends_with(".log")).nth(2).unwrap();
        let file = sim.disk.open(&dir.join(name), OpenMode::ReadWrite).unwrap();
        let len = file.len().unwrap();
        if flip {
            // Remove the index file to force a scan.
            file.write_all_at(&[0xff], len - 5).unwrap();
            let index_path = dir.join(name.replace(".log", ".idx"));
            sim.disk.remove_file(&index_path).unwrap();
        } else {
            file.set_len(len - 10).unwrap();
        }
        let (mut store, report) =
            Store::open(&sim.env, Path::new("/d"), 0, StoreConfig::default()).unwrap();
        assert_eq!(report.damaged.len(), 1, "{report:?}");
        let reason = &report.damaged[0].reason;
        assert_eq!(report.damaged[0].log_id, LOG);
        assert!(reason.contains(name.as_str()), "the reason names the file: {reason}");
        let second = store.log(10).unwrap();
        assert_eq!((second.entries(1, 2, 1).unwrap(), second.hard_state()), (vec![entry], hard));
        store.begin_reset(LOG, LogStart::default(), hard).unwrap();
        store.run_file_tasks().unwrap();
        let first = LogEntry { index: 1, term: 4, batch: data(0, 4, 1, 5) };
        store.stage(LOG, vec![first], None).unwrap();
    }
}

#[test]
fn invalid_entries_are_rejected_without_side_effects() {
    let mut fixture = fixture(&[1, 1, 1], 0, 1 << 20);
    let entry = |index, offset, term| LogEntry { index, term, batch: data(offset, 1, 1, 5) };
    let gap = vec![entry(5, 3, 1)];
    let offset = vec![entry(4, 9, 1)];
    let term = vec![entry(4, 3, 2)];
    let junk = vec![LogEntry { index: 4, term: 1, batch: Bytes::from_static(b"junk") }];
    for bad in [gap, offset, term, junk] {
        let result = fixture.store.stage(LOG, bad, None);
        assert!(matches!(result, Err(StoreError::BadEntry { .. })), "{result:?}");
    }
    assert_eq!(fixture.store.log(LOG).unwrap().last_index(), 3);
    assert!(!fixture.store.is_poisoned());
}

#[test]
fn committed_reads_survive_concurrent_truncation() {
    let Fixture { mut store, written, .. } = fixture(&[1; 5], 0, 1 << 20);
    let reader = store.log(LOG).unwrap().reader();
    let start = std::sync::Barrier::new(2);
    std::thread::scope(|scope| {
        let reading = scope.spawn(|| {
            start.wait();
            for _ in 0..5_000 {
                assert_eq!(reader.read(0, 1 << 20, 5, true).unwrap().next_offset, 5);
                assert_eq!(reader.entries(1, 6, 1 << 20).unwrap(), written);
                assert_eq!(reader.offset_for_timestamp(400, 0, 5).unwrap().unwrap().offset, 3);
                assert_eq!(reader.max_timestamp(0, 5).unwrap().unwrap().offset, 4);
            }
        });
        start.wait();
        // Each term replaces the uncommitted last entry.
        for term in (2..).take_while(|_| !reading.is_finished()) {
            let entry = LogEntry { index: 6, term, batch: data(5, term, 1 + term as u32 % 3, 600) };
            store.stage(LOG, vec![entry], None).unwrap();
            store.take_round().unwrap().into_iter().for_each(|round| {
                round.write_and_sync().unwrap();
                store.round_done(round.seq());
                store.run_file_tasks().unwrap();
            });
        }
    });
}

impl Fixture {
    fn files(&self, extension: &str) -> Vec<std::path::PathBuf> {
        let files = self.sim.disk.files(Path::new("/d")).into_iter();
        files.filter(|path| path.extension().is_some_and(|e| e == extension)).collect()
    }

    fn flip(&self, path: &Path, position: usize) {
        self.sim
            .disk
            .tamper(path, |bytes| bytes.get_mut(position).into_iter().for_each(|b| *b ^= 1));
    }

    fn reopened(self) -> Fixture {
        self.store.flush_and_close().unwrap();
        let (store, _) =
            Store::open(&self.sim.env, Path::new("/d"), 0, StoreConfig::default()).unwrap();
        Fixture { store, ..self }
    }

    fn maintain(&mut self, seconds: usize) {
        (0..seconds).for_each(|_| self.store.maintain(0, &|_| Removable::default()).unwrap());
    }

    /// Reads the batch at `offset`, and returns how many bytes that took from the disk.
    fn cost_of_read(&self, offset: i64) -> u64 {
        let before = self.sim.disk.stats().read_bytes;
        let slice = self.store.log(LOG).unwrap().read(offset, 1, i64::MAX, true).unwrap();
        assert_eq!(slice.batches, [self.written[offset as usize].batch.clone()]);
        self.sim.disk.stats().read_bytes - before
    }
}

#[test]
fn a_file_range_holds_exactly_what_a_read_returns() {
    let plan: Vec<u32> = (0..80).map(|n| n * 7 % 11).collect();
    let fixture = fixture(&plan, 0, 6_000);
    let (log, mut ranges) = (fixture.store.log(LOG).unwrap(), 0);
    for offset in 0..log.end_offset() {
        for (upto, max_bytes) in [(offset + 20, usize::MAX), (i64::MAX, 900), (i64::MAX, 9_000)] {
            let Some(range) = log.file_range(offset..upto, 1, max_bytes) else { continue };
            assert!(offset < range.next_offset && range.next_offset <= upto);
            let read = log.read(offset, max_bytes, range.next_offset, false).unwrap();
            let sent = range.file().read_vec_at(range.size_bytes(), range.positions.start).unwrap();
            assert_eq!(range.read().unwrap(), sent);
            assert_eq!(read.batches, [sent], "adjacent batches are one slice");
            ranges += 1;
        }
    }
    assert!(ranges > 2 * log.end_offset(), "{ranges}");
}

#[test]
fn a_verified_range_holds_what_a_read_returns_and_nothing_corrupt() {
    let plan: Vec<u32> = (0..80).map(|n| n * 7 % 11).collect();
    let fixture = fixture(&plan, 0, 6_000).reopened();
    let (log, mut ranges) = (fixture.store.log(LOG).unwrap(), 0);
    let sent =
        |range: &FileRange| range.file().read_vec_at(range.size_bytes(), range.positions.start);
    for offset in 0..log.end_offset() {
        for (upto, max_bytes) in [(offset + 20, usize::MAX), (i64::MAX, 900), (i64::MAX, 9_000)] {
            let Some(range) = log.verify_range(offset..upto, max_bytes) else { continue };
            assert!(offset < range.next_offset && range.next_offset <= upto && range.is_current());
            let read = log.read(offset, max_bytes, range.next_offset, false).unwrap();
            assert_eq!(read.batches.concat(), sent(&range).unwrap());
            ranges += 1;
        }
    }
    assert!(ranges > 2 * log.end_offset(), "{ranges}");
    let intact = log.verify_range(10..i64::MAX, 9_000).unwrap();
    let expected = sent(&intact).unwrap();
    // This includes the offsets and epochs, which no checksum covers.
    for position in intact.positions.clone() {
        fixture.flip(&fixture.files("log")[0], position as usize);
        if let Some(range) = log.verify_range(10..i64::MAX, 9_000) {
            assert!(range.positions.end <= position, "{range:?} includes {position}");
            assert!(expected.starts_with(&sent(&range).unwrap()));
        }
        fixture.flip(&fixture.files("log")[0], position as usize);
    }
}

#[test]
fn only_recently_verified_bytes_have_a_file_range() {
    let mut fixture = fixture(&[1; 50], 0, 1 << 20).reopened();
    let log = fixture.store.log(LOG).unwrap().reader();
    let (range, read) = (|| log.file_range(0..50, 1, 1 << 20), || log.read(0, 1 << 20, 50, true));
    for _ in 0..2 {
        assert!(range().is_none());
        read().unwrap();
        assert_eq!(range().unwrap().next_offset, 50);
        fixture.maintain(600);
    }
    read().unwrap();
    let stale = range().unwrap();
    fixture.flip(&fixture.files("log")[0], 3_000);
    assert!(!stale.is_current() && stale.read().is_err() && range().is_none());
    assert!(read().is_err() && range().is_none());
}

#[test]
fn the_index_of_a_closed_segment_is_in_memory_only_while_it_is_used() {
    let mut fixture = fixture(&[1; 6_000], 0, 300_000).reopened();
    let index = fixture.files("idx").remove(0);
    let index_bytes = fixture.sim.disk.open(&index, OpenMode::Read).unwrap().len().unwrap();
    for _ in 0..2 {
        assert_eq!(fixture.cost_of_read(1_000) - fixture.cost_of_read(1_000), index_bytes);
        fixture.maintain(60);
    }
    fixture.flip(&index, 500);
    assert!(fixture.cost_of_read(1_000) > 300_000, "the index is rebuilt");
    let fixture = fixture.reopened();
    assert_eq!(fixture.cost_of_read(1_000) - fixture.cost_of_read(1_000), index_bytes);
}

#[test]
fn scrubbing_keeps_to_its_rate_and_reaches_the_end_of_a_segment() {
    let mut fixture = fixture(&[1_000; 200], 0, 10 << 20);
    fixture.store.set_io_budget(IoBudget::new(1 << 40, 2 << 20).into());
    fixture.flip(&fixture.files("log")[0], 9 << 20);
    let found_ms = (0..10_000).step_by(100).find(|&now_ms| {
        fixture.store.take_repair(now_ms).is_some_and(|mut job| {
            job.run();
            matches!(fixture.store.repair_done(job.into()), Ok(RepairStatus::NeedsEntries(..)))
        })
    });
    assert_eq!(found_ms, Some(4_000));
}

#[test]
fn a_checkpoint_syncs_a_directory_only_if_it_has_changed() {
    let dir_syncs = [0, 1].map(|appends| {
        let Fixture { sim, mut store, .. } = fixture(&[1], 0, 1 << 20).reopened();
        let entry = LogEntry { index: 2, term: 1, batch: data(1, 1, 1, 0) };
        store.stage(LOG, vec![entry; appends], None).unwrap();
        store.flush_and_close().unwrap();
        sim.disk.stats().dir_syncs
    });
    assert_eq!(dir_syncs[0], dir_syncs[1]);
}

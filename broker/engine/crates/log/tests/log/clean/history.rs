//! Ranges and merged segments (docs/decisions/0026).

use headrace_log::{Markers, RepairStatus};
use headrace_wire::batch::range;
use headrace_wire::records::batches;

use super::*;

const EXPIRED_MS: i64 = 5_000 + RETENTION_MS;

fn config() -> LogConfig {
    let (compaction, removes_history) = (Some(COMPACTION), true);
    LogConfig { compaction, removes_history, retention_ms: -1, ..LogConfig::default() }
}

fn marker(producer_id: i64, commit: bool) -> Bytes {
    let (producer_epoch, coordinator_epoch, decided_ms) = (0, 0, None);
    Marker { producer_id, producer_epoch, commit, coordinator_epoch, decided_ms }.batch(1_000)
}

impl Log {
    /// Returns a log that removes history, with the entry that begins its first term.
    fn started() -> Log {
        let mut log = Log::new();
        log.store.set_config(LOG, config());
        log.append(1, &raft_only(0, 0, -1, &[0]));
        log
    }

    fn start_pass(&mut self, now_ms: i64, tombstones_from: i64) -> Option<CleanJob> {
        let all = cleanable_upto(self.next_index - 1, self.next_offset);
        self.store.take_clean(now_ms, &|_| Some(Cleanable { tombstones_from, ..all.clone() }))
    }

    /// Returns whether a pass was due.
    fn clean_below(&mut self, now_ms: i64, horizon: i64) -> bool {
        self.start_pass(now_ms, horizon).map(|job| self.finish_pass(job)).is_some()
    }

    fn append_range(&mut self, entries: u64, offsets: i32) {
        self.append(1, &range(0, 0, entries, offsets));
        self.next_index += entries - 1;
    }

    fn reopen(&mut self, seed: u64) {
        drop(std::mem::replace(&mut self.store, open(&SimEnv::new(2))));
        self.sim.disk.crash(&*SimEnv::new(seed).random);
        self.sim.disk.heal();
        self.store = open(&self.sim);
        self.store.set_config(LOG, config());
    }

    fn entries(&self) -> Vec<LogEntry> {
        let log = self.store.log(LOG).unwrap();
        log.entries(1, log.last_index() + 1, u64::MAX).unwrap()
    }

    /// Returns the first and last index of each stored batch.
    fn indexes(&self) -> Vec<(u64, u64)> {
        self.entries().iter().map(|entry| (entry.index, entry.last_index())).collect()
    }

    fn files(&self, extension: &str) -> Vec<std::path::PathBuf> {
        let files = self.sim.disk.files(Path::new("/data/shard-0/groups")).into_iter();
        files.filter(|path| path.extension().is_some_and(|e| e == extension)).collect()
    }

    fn marker_offsets(&self) -> Vec<i64> {
        let headers = self.entries().into_iter().map(|e| BatchHeader::parse(&e.batch).unwrap());
        headers.filter(|h| h.is_control() && !h.is_raft_only()).map(|h| h.base_offset).collect()
    }

    /// Closes one compacted segment for each record.
    fn with_segments(records: &[(&str, Option<&str>)]) -> Log {
        let mut log = Log::started();
        for record in records {
            log.put(&[*record]);
            log.close_segment();
        }
        assert!(log.clean_below(5_000, 0));
        log.put(&[("active", Some("1"))]);
        log
    }
}

#[test]
fn history_below_the_horizon_becomes_one_range_for_each_term() {
    let mut log = Log::started();
    for term in 1..=2 {
        log.append(term, &raft_only(0, 0, -1, b"members"));
        (0..2_000).for_each(|_| log.put_in_term(term, &[("k", Some("1")), ("k", Some("2"))]));
    }
    log.close_segment();
    let end = log.store.log(LOG).unwrap().end();
    assert!(log.clean_below(5_000, 0));
    assert_eq!(log.indexes().len(), 4_003, "another replica may have to apply them");
    assert!(log.clean_below(5_000, 8_000), "packs shrink without new records");
    assert!(!log.clean_below(5_000, 8_000));
    for _ in 0..2 {
        let expected = [(1, 1), (2, 2_002), (2_003, 2_003), (2_004, 4_002), (4_003, 4_003)];
        assert_eq!((log.indexes(), log.dump()), (expected.into(), "7999:k=2".into()));
        let stored = log.store.log(LOG).unwrap();
        assert_eq!((stored.end(), stored.term_at(2_002)), (end, Some(1)));
        assert_eq!((stored.ranges_end().index, stored.ranges_end().offset), (4_002, 7_998));
        assert_eq!(stored.epoch_end_offset(1, 0), (1, 4_000));
        log.reopen(1);
    }
}

#[test]
fn a_marker_outlasts_its_records_the_other_replicas_records_and_the_retention() {
    let mut log = Log::started();
    let transactional = |producer| BatchBuilder::new().producer(producer, 0, 0).transactional();
    log.append(1, &batch(transactional(5), &[("kept", Some("1"))]));
    log.append(1, &batch(transactional(6), &[("a", Some("1"))]));
    log.close_segment();
    log.append(1, &marker(5, true));
    log.append(1, &marker(6, true));
    let mut markers_after_pass = |key, now_ms, horizon| {
        log.put(&[(key, Some("2"))]);
        log.close_segment();
        assert!(log.clean_below(now_ms, horizon));
        log.marker_offsets()
    };
    assert_eq!(markers_after_pass("x", 5_000, 0), [2, 3]);
    assert_eq!(markers_after_pass("a", EXPIRED_MS, 5), [2, 3], "this pass removes the record");
    assert_eq!(markers_after_pass("x", EXPIRED_MS, 5), [2, 3], "another replica may have it");
    assert_eq!(markers_after_pass("x", EXPIRED_MS - 1, 6), [2, 3]);
    assert_eq!(markers_after_pass("x", EXPIRED_MS, 8), [2]);
}

#[test]
fn markers_are_removed_although_another_replica_is_always_behind() {
    let mut log = Log::started();
    let mut ends = vec![0; 3];
    for pass in 0..40 {
        let builder = BatchBuilder::new().producer(5, 0, pass).transactional();
        log.append(1, &batch(builder, &[("a", Some("1"))]));
        log.append(1, &marker(5, true));
        log.close_segment();
        ends.push(log.next_offset);
        log.clean_below(5_000 + i64::from(pass) * RETENTION_MS, ends[pass as usize]);
        assert!(log.marker_offsets().len() <= 10, "{:?}", log.marker_offsets());
    }
}

#[test]
fn a_read_returns_the_next_record_after_any_gap() {
    for horizon in [0, i64::MAX] {
        let mut log = Log::started();
        let update = batch(BatchBuilder::new(), &[("k", Some("1"))]);
        for _ in 0..3 {
            let entries = (0..30_000).map(|n| {
                let mut batch = update.to_vec();
                stamp(&mut batch, log.next_offset + n, 1);
                LogEntry { index: log.next_index + n as u64, term: 1, batch: batch.into() }
            });
            log.store.stage(LOG, entries.collect(), None).unwrap();
            (log.next_index, log.next_offset) = (log.next_index + 30_000, log.next_offset + 30_000);
            log.close_segment();
        }
        assert!(log.clean_below(5_000, horizon));
        let stored = log.store.log(LOG).unwrap();
        let read = |upto| {
            let slice = stored.read(7, 1 << 20, upto, true).unwrap();
            let (header, _) = slice.batches.into_iter().flat_map(batches).next().unwrap().unwrap();
            (header.last_offset(), header.record_count, header.is_range())
        };
        assert_eq!(read(90_000), (89_999, 1, false));
        assert_eq!(read(89_999), (89_998, 0, false));
    }
}

#[test]
fn segments_merge_without_postponing_tombstones_indefinitely() {
    let mut log = Log::started();
    log.put(&[("deleted", None)]);
    for step in 0..100 {
        log.put(&[("k", Some("1"))]);
        log.close_segment();
        let elapsed_ms = step * RETENTION_MS / 20;
        log.clean_below(5_000 + elapsed_ms, i64::MAX);
        assert!(log.files("log").len() <= 8, "{:?}", log.files("log"));
        let is_kept = log.dump().contains("deleted");
        assert!(is_kept || elapsed_ms >= RETENTION_MS, "{elapsed_ms}");
        assert!(!is_kept || elapsed_ms < RETENTION_MS * 5 / 4, "{elapsed_ms}");
    }
}

#[test]
fn records_of_different_ages_are_not_merged_under_a_retention_limit() {
    let mut log = Log::started();
    log.store.set_config(LOG, LogConfig { retention_ms: 8_000, ..config() });
    for timestamp_ms in [1_000, 1_200, 1_400, 1_600, 1_800, 2_000] {
        let mut builder = BatchBuilder::new();
        builder.push(timestamp_ms, Some(timestamp_ms.to_string().as_bytes()), Some(b"v"), &[]);
        log.append(1, &builder.build().unwrap());
        log.close_segment();
    }
    assert!(log.clean_below(5_000, 0) && log.clean_below(5_000, 0));
    assert_eq!(log.files("log").len(), 3, "two ages and the active segment");
}

const FIVE_KEYS: [(&str, Option<&str>); 5] =
    [("a", Some("1")), ("b", Some("1")), ("a", None), ("c", Some("1")), ("d", Some("1"))];

#[test]
fn power_loss_at_any_point_of_a_merge_changes_no_record() {
    let mut was_interrupted = false;
    for (operation, seed) in (0..45).flat_map(|n| (0..6).map(move |seed| (n, seed))) {
        let mut log = Log::with_segments(&FIVE_KEYS);
        log.reopen(seed);
        let before = (log.dump(), log.store.log(LOG).unwrap().end());
        let mut next = log.start_pass(5_001, i64::MAX);
        log.sim.disk.cut_power_after(operation);
        while let Some(mut job) = next {
            job.run();
            next = log.store.clean_done(job).unwrap_or_default();
        }
        let is_complete = !log.sim.disk.power_is_off();
        assert!(is_complete || operation < 44, "the pass has more operations");
        was_interrupted |= !log.files("merged").is_empty();
        log.reopen(seed);
        assert_eq!((log.dump(), log.store.log(LOG).unwrap().end()), before);
        let segments = log.files("log").len();
        assert!(segments == 2 || (segments == 6 && !is_complete), "{operation}: {segments}");
        assert_eq!((log.files("merged").len(), log.temporary_files()), (0, 0));
    }
    assert!(was_interrupted);
}

#[test]
fn whatever_changes_the_files_of_a_committed_merge_completes_it_first() {
    let changes: [fn(&mut Log) -> &'static str; 3] = [
        |log| {
            (log.next_index, log.next_offset) = (4, 2);
            "1:b=1 2:z=9"
        },
        |log| {
            let hard = HardState { term: 2, ..HardState::default() };
            log.store.begin_reset(LOG, Default::default(), hard).unwrap();
            log.store.run_file_tasks().unwrap();
            (log.next_index, log.next_offset) = (1, 0);
            "0:z=9"
        },
        |log| {
            log.store.quarantine_from(LOG, 5).unwrap();
            (log.next_index, log.next_offset) = (5, 3);
            "1:b=1 2:a=- 3:z=9"
        },
    ];
    for change in changes {
        let mut log = Log::with_segments(&FIVE_KEYS);
        let mut job = log.start_pass(5_001, 0).unwrap();
        job.run();
        let last_step = log.store.clean_done(job).unwrap().unwrap();
        assert_eq!(log.files("merged").len(), 1);
        let expected = change(&mut log);
        log.put_in_term(2, &[("z", Some("9"))]);
        log.finish_pass(last_step);
        log.reopen(1);
        assert_eq!(log.dump(), expected);
    }
}

/// A log as a new replica receives it, with three billion entries between two records.
fn copied_log() -> Log {
    let mut log = Log::started();
    log.put(&[("first", Some("1"))]);
    log.append_range(3_000_000_000, 2_000_000_000);
    log.put(&[("last", Some("1"))]);
    log.close_segment();
    log
}

const COPIED: &str = "0:first=1 2000000001:last=1";

#[test]
fn a_range_is_recovered_from_the_journal_and_read_from_any_index() {
    for seed in 0..8 {
        let mut log = copied_log();
        log.reopen(seed);
        assert_eq!(log.dump(), COPIED);
        let stored = log.store.log(LOG).unwrap();
        let rest = stored.entries(1_000, 1_001, 1).unwrap();
        assert_eq!((rest[0].index, rest[0].last_index()), (1_000, 3_000_000_002));
        assert_eq!(stored.end_offset_at(1_000), 1, "only a lower bound is known");
        assert_eq!(stored.end_offset_at(3_000_000_002), 2_000_000_001);
    }
}

#[test]
fn a_cut_within_a_range_removes_all_of_it() {
    let mut log = copied_log();
    log.store.quarantine_from(LOG, 1_000).unwrap();
    let end = log.store.log(LOG).unwrap().end();
    assert_eq!((end.index, end.offset), (2, 1));
    log.store.salvage(LOG, &Markers::new(), 0).unwrap();
    assert_eq!((log.dump().as_str(), log.store.missing(LOG)), (COPIED, vec![]));
}

/// Corrupts the batch at `index` of the first segment, and repairs it from `source` or gives up.
fn repair(log: &mut Log, index: u64, source: Option<&Log>) {
    let batch = log.entries().into_iter().find(|entry| entry.index == index).unwrap().batch;
    log.reopen(1);
    log.sim.disk.tamper(&log.files("log")[0], |bytes| {
        let position = bytes.windows(batch.len()).position(|window| window == batch).unwrap();
        bytes[position + 30] ^= 1;
    });
    assert!(log.store.log(LOG).unwrap().entries(1, u64::MAX, u64::MAX).is_err());
    let mut job = Box::new(log.store.take_repair(0).unwrap());
    job.run();
    let RepairStatus::NeedsEntries(mut job, unreadable) = log.store.repair_done(job).unwrap()
    else {
        panic!("no gap was found")
    };
    let indexes = &unreadable.gaps[0].indexes;
    let entries = |source: &Log| {
        source.store.log(LOG).unwrap().entries(indexes.start, indexes.end, u64::MAX).unwrap()
    };
    match source {
        Some(source) => job.fill(entries(source), 1),
        None => job.give_up(Markers::new()),
    }
    job.run();
    assert!(matches!(log.store.repair_done(job).unwrap(), RepairStatus::Done));
}

#[test]
fn replicas_with_different_ranges_repair_each_other() {
    let replica = |ranges: &[(u64, i32)]| {
        let mut log = Log::started();
        let (&(entries, offsets), others) = ranges.split_last().unwrap();
        others.iter().for_each(|&(entries, offsets)| log.append_range(entries, offsets));
        log.close_segment();
        log.append_range(entries, offsets);
        log.put(&[("last", Some("1"))]);
        log.close_segment();
        log
    };
    let layouts: [&[(u64, i32)]; 2] = [&[(10, 20), (50, 7), (40, 3)], &[(5, 9), (25, 12), (70, 9)]];
    for (own, other, second_index) in [(0, 1, 12), (1, 0, 7)] {
        let mut log = replica(layouts[own]);
        let end = log.store.log(LOG).unwrap().end();
        repair(&mut log, second_index, Some(&replica(layouts[other])));
        log.reopen(1);
        assert_eq!((log.dump().as_str(), log.store.log(LOG).unwrap().end()), ("30:last=1", end));
    }
}

#[test]
fn an_only_replica_pads_a_corrupt_range_with_one_batch() {
    let mut log = copied_log();
    let end = log.store.log(LOG).unwrap().end();
    repair(&mut log, 3, None);
    assert_eq!((log.store.log(LOG).unwrap().end(), log.indexes().len()), (end, 4));
    assert_eq!(log.store.missing(LOG), [(1, end.offset)]);
}

//! Log compaction: retained records, tombstones, transactions and concurrent truncation.

mod history;

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use headrace_env::sim::SimEnv;
use headrace_env::OpenMode;
use headrace_log::{
    CleanJob, Cleanable, Compaction, HardState, LogConfig, LogEntry, LogMeta, Removable,
    SpaceBudget, Store, StoreConfig,
};
use headrace_wire::batch::{raft_only, stamp, BatchHeader};
use headrace_wire::compression::Codec;
use headrace_wire::marker::Marker;
use headrace_wire::records::{read_all, recompress, BatchBuilder};

const LOG: u64 = 7;
const RETENTION_MS: i64 = 1_000;

struct Log {
    sim: SimEnv,
    store: Store,
    next_index: u64,
    next_offset: i64,
}

const COMPACTION: Compaction = Compaction {
    min_dirty_ppm: 1,
    min_lag_ms: 0,
    max_lag_ms: i64::MAX,
    delete_retention_ms: RETENTION_MS,
};

fn open(sim: &SimEnv) -> Store {
    let (mut store, report) =
        Store::open(&sim.env, Path::new("/data"), 0, StoreConfig::default()).unwrap();
    assert!(report.damaged.is_empty());
    let config =
        LogConfig { compaction: Some(COMPACTION), retention_ms: -1, ..LogConfig::default() };
    store.create_log(LOG, LogMeta::default(), config).unwrap();
    store
}

impl Log {
    fn new() -> Log {
        let sim = SimEnv::new(1);
        let store = open(&sim);
        Log { sim, store, next_index: 1, next_offset: 0 }
    }

    fn append(&mut self, term: u64, batch: &[u8]) {
        let mut batch = batch.to_vec();
        stamp(&mut batch, self.next_offset, i32::try_from(term).unwrap());
        let header = BatchHeader::parse(&batch).unwrap();
        self.next_offset = header.next_offset();
        let entry = LogEntry { index: self.next_index, term, batch: Bytes::from(batch) };
        self.next_index += 1;
        let hard = HardState { term, ..HardState::default() };
        self.store.stage(LOG, vec![entry], Some(hard)).unwrap();
        self.round();
    }

    fn round(&mut self) {
        while let Some(round) = self.store.take_round().unwrap() {
            round.write_and_sync().unwrap();
            self.store.round_done(round.seq());
            self.store.run_file_tasks().unwrap();
        }
    }

    /// Appends one batch of key-value pairs.
    fn put(&mut self, records: &[(&str, Option<&str>)]) {
        self.append(1, &batch(BatchBuilder::new(), records));
    }

    /// Rolls the active segment to make it cleanable.
    fn close_segment(&mut self) {
        let old = |_| Removable { by_age: true, ..Removable::default() };
        self.store.maintain(i64::MAX / 2, &old).unwrap();
        self.round();
    }

    /// Runs a full pass if one is due, and returns the number of segments that it covered.
    fn clean(&mut self, now_ms: i64, aborted: &[i64]) -> usize {
        let aborted: Vec<i64> = aborted.to_vec();
        let cleanable = Cleanable {
            upto_index: self.next_index - 1,
            upto_offset: self.next_offset,
            tombstones_from: i64::MAX,
            is_aborted: Arc::new(move |header| aborted.contains(&header.base_offset)),
        };
        let first = self.store.take_clean(now_ms, &|_| Some(cleanable.clone()));
        // The last step only syncs.
        first.map_or(0, |job| self.finish_pass(job) - 1)
    }

    /// Returns the number of steps. The store's own thread must not sync in any of them.
    fn finish_pass(&mut self, mut job: CleanJob) -> usize {
        job.run();
        let before = self.sim.disk.stats();
        let next = self.store.clean_done(job).unwrap();
        let after = self.sim.disk.stats();
        assert_eq!((before.syncs, before.dir_syncs), (after.syncs, after.dir_syncs));
        1 + next.map_or(0, |job| self.finish_pass(job))
    }

    /// Returns the offset, key and value of every record.
    fn read(&self) -> Vec<(i64, String, Option<String>)> {
        let log = self.store.log(LOG).unwrap();
        let text = |bytes: Bytes| String::from_utf8(bytes.to_vec()).unwrap();
        let (mut records, mut offset) = (Vec::new(), log.start_offset());
        while offset < log.end_offset() {
            let slice = log.read(offset, 200, log.end_offset(), true).unwrap();
            assert!(slice.next_offset > offset, "the read made no progress");
            offset = slice.next_offset;
            for batch in slice.batches {
                for r in read_all(batch).unwrap() {
                    let (key, value) = (r.key.map(text).unwrap_or_default(), r.value.map(text));
                    records.push((r.offset, key, value));
                }
            }
        }
        records
    }

    fn dump(&self) -> String {
        let show = |(offset, key, value): (i64, String, Option<String>)| {
            format!("{offset}:{key}={}", value.unwrap_or_else(|| "-".into()))
        };
        self.read().into_iter().map(show).collect::<Vec<_>>().join(" ")
    }

    /// Index, term and offsets of every entry.
    fn positions(&self) -> Vec<(u64, u64, i64, i64)> {
        let log = self.store.log(LOG).unwrap();
        let entries = log.entries(1, log.last_index() + 1, u64::MAX).unwrap();
        let position = |entry: LogEntry| {
            let header = BatchHeader::parse(&entry.batch).unwrap();
            assert_eq!(log.term_at(entry.index), Some(entry.term));
            assert_eq!(log.end_offset_at(entry.index), header.next_offset());
            (entry.index, entry.term, header.base_offset, header.next_offset())
        };
        entries.into_iter().map(position).collect()
    }
}

fn cleanable_upto(upto_index: u64, upto_offset: i64) -> Cleanable {
    let is_aborted = Arc::new(|_: &BatchHeader| false);
    Cleanable { upto_index, upto_offset, tombstones_from: i64::MAX, is_aborted }
}

fn batch(mut builder: BatchBuilder, records: &[(&str, Option<&str>)]) -> Bytes {
    for (timestamp, (key, value)) in (1_000..).zip(records) {
        let key = (!key.is_empty()).then_some(key.as_bytes());
        builder.push(timestamp, key, value.map(str::as_bytes), &[]);
    }
    builder.build().unwrap()
}

#[test]
fn latest_record_per_key_keeps_its_offset() {
    let mut log = Log::new();
    log.put(&[("a", Some("1")), ("b", Some("1"))]);
    log.append(2, &raft_only(0, 0, 0, b"members"));
    log.put_in_term(2, &[("a", Some("2"))]);
    log.put_in_term(2, &[("a", Some("3")), ("c", Some("1")), ("a", Some("4"))]);
    log.close_segment();
    log.put_in_term(3, &[("b", Some("2"))]);
    let positions = log.positions();
    assert_eq!(log.clean(5_000, &[]), 1);
    assert_eq!(log.dump(), "1:b=1 4:c=1 5:a=4 6:b=2", "the active segment is ignored");
    assert_eq!(log.positions(), positions);
    assert_eq!(log.clean(5_000, &[]), 0, "nothing is dirty");
    log.close_segment();
    assert_eq!(log.clean(5_000, &[]), 2);
    assert_eq!(log.dump(), "4:c=1 5:a=4 6:b=2");
    let random = log.sim.random.clone();
    drop(std::mem::replace(&mut log.store, open(&SimEnv::new(2))));
    log.sim.disk.crash(&*random);
    log.store = open(&log.sim);
    assert_eq!((log.dump().as_str(), log.positions()), ("4:c=1 5:a=4 6:b=2", positions));
}

#[test]
fn tombstone_is_kept_for_delete_retention() {
    let mut log = Log::new();
    log.put(&[("a", Some("1")), ("b", Some("1"))]);
    log.put(&[("a", None)]);
    log.close_segment();
    assert_eq!(log.clean(5_000, &[]), 1);
    assert_eq!(log.dump(), "1:b=1 2:a=-", "the deleted value is removed");
    log.put(&[("b", Some("2"))]);
    log.close_segment();
    log.clean(5_000 + RETENTION_MS - 1, &[]);
    assert_eq!(log.dump(), "2:a=- 3:b=2");
    log.put(&[("c", Some("1"))]);
    log.close_segment();
    log.clean(5_000 + RETENTION_MS, &[]);
    assert_eq!(log.dump(), "3:b=2 4:c=1");
}

/// File times replace missing timestamps, including after compaction.
#[test]
fn compaction_lag_applies_without_timestamps() {
    let mut log = Log::new();
    let set = |log: &mut Log, min_dirty_ppm, min_lag_ms, max_lag_ms| {
        let compaction = Compaction { min_dirty_ppm, min_lag_ms, max_lag_ms, ..COMPACTION };
        let config =
            LogConfig { compaction: Some(compaction), retention_ms: -1, ..LogConfig::default() };
        log.store.set_config(LOG, config);
    };
    let put = |log: &mut Log, value: &str| {
        let mut builder = BatchBuilder::new();
        builder.push(-1, Some(b"a"), Some(value.as_bytes()), &[]);
        log.append(1, &builder.build().unwrap());
    };
    let clean = |log: &mut Log| {
        let now_ms = log.sim.env.clock.now_ms();
        log.clean(now_ms, &[])
    };
    for value in ["1", "2"] {
        put(&mut log, value);
    }
    log.close_segment();
    set(&mut log, 1, 1_000, i64::MAX);
    assert_eq!(clean(&mut log), 0, "younger than min.compaction.lag.ms");
    let written_ms = log.sim.env.clock.now_ms();
    log.sim.clock.advance_ms(1_001);
    assert_eq!(clean(&mut log), 1);
    assert_eq!(log.dump(), "1:a=2");
    let path =
        "/data/shard-0/groups/0000000000000007/00000000000000000000-00000000000000000001.log";
    let file = log.sim.env.disk.open(Path::new(path), OpenMode::Read).unwrap();
    let compacted_ms = file.times().unwrap().modified_ms;
    assert_eq!(compacted_ms, written_ms, "compaction preserves the modification time");
    put(&mut log, "3");
    log.close_segment();
    set(&mut log, 1_000_001, 0, 2_000);
    assert_eq!(clean(&mut log), 0, "younger than max.compaction.lag.ms");
    log.sim.clock.advance_ms(2_000);
    assert_eq!(clean(&mut log), 2);
    assert_eq!(log.dump(), "2:a=3");
}

#[test]
fn aborted_records_are_removed_and_supersede_nothing() {
    let mut log = Log::new();
    log.put(&[("a", Some("1")), ("", Some("no key"))]);
    let transactional = || BatchBuilder::new().producer(5, 0, 0).transactional();
    log.append(1, &batch(transactional(), &[("a", Some("2"))]));
    let marker = |commit| Marker {
        producer_id: 5,
        producer_epoch: 0,
        commit,
        coordinator_epoch: 0,
        decided_ms: None,
    };
    log.append(1, &marker(false).batch(1_000));
    log.append(1, &batch(transactional(), &[("b", Some("1"))]));
    log.append(1, &marker(true).batch(1_000));
    log.close_segment();
    let positions = log.positions();
    assert_eq!(log.clean(5_000, &[2]), 1);
    let kept: Vec<_> = log.read().into_iter().filter(|r| r.1 == "a" || r.1 == "b").collect();
    let text = |text: &str| text.to_owned();
    assert_eq!(kept, [(0, text("a"), Some(text("1"))), (4, text("b"), Some(text("1")))]);
    assert_eq!(log.positions(), positions);
}

#[test]
fn compressed_batches_stay_compressed() {
    for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let mut log = Log::new();
        let plain = batch(BatchBuilder::new(), &[("a", Some("1")), ("b", Some("2"))]);
        let header = BatchHeader::parse(&plain).unwrap();
        log.append(1, &recompress(&header, &plain, codec.into(), 10_000).unwrap());
        log.put(&[("a", Some("3"))]);
        log.close_segment();
        log.clean(5_000, &[]);
        assert_eq!(log.dump(), "1:b=2 2:a=3");
        let stored = log.store.log(LOG).unwrap().entries(1, 2, 1).unwrap();
        let header = BatchHeader::parse(&stored[0].batch).unwrap();
        assert_eq!((header.compression(), header.record_count), (codec.id(), 1));
    }
}

/// A truncation can make a cleaned segment the last one. New records must not inherit its cleaned
/// timestamp.
#[test]
fn cleaned_segment_is_never_appended_to() {
    let mut log = Log::new();
    log.put(&[("a", Some("1"))]);
    log.close_segment();
    log.put(&[("x", Some("1"))]);
    let committed = log.next_index - 1;
    let cleanable = cleanable_upto(committed - 1, 1);
    let job = log.store.take_clean(5_000, &|_| Some(cleanable.clone())).unwrap();
    log.finish_pass(job);
    (log.next_index, log.next_offset) = (committed, 1);
    log.put_in_term(2, &[("a", None)]);
    log.close_segment();
    log.clean(5_000 + RETENTION_MS, &[]);
    assert_eq!(log.dump(), "1:a=-", "the tombstone gets its full retention time");
}

/// A header states that all earlier segments are clean, so replacements must be durable in order.
#[test]
fn power_loss_at_any_point_of_a_pass_revives_no_key() {
    for (operation, seed) in (0..40).flat_map(|n| (0..8).map(move |seed| (n, seed))) {
        let mut log = Log::new();
        for record in [("a", Some("1")), ("b", Some("1")), ("a", None)] {
            // Twice, so that every segment changes.
            log.put(&[record, record]);
            log.close_segment();
        }
        // Reopening writes the index files.
        drop(std::mem::replace(&mut log.store, open(&SimEnv::new(2))));
        log.store = open(&log.sim);
        log.sim.disk.cut_power_after(operation);
        let cleanable = cleanable_upto(3, 6);
        let mut next = log.store.take_clean(5_000, &|_| Some(cleanable.clone()));
        while let Some(mut job) = next {
            job.run();
            next = log.store.clean_done(job).unwrap_or_default();
        }
        let is_complete = !log.sim.disk.power_is_off();
        assert!(is_complete || operation < 39, "the pass has more operations");
        drop(std::mem::replace(&mut log.store, open(&SimEnv::new(2))));
        log.sim.disk.crash(&*SimEnv::new(seed).random);
        log.sim.disk.heal();
        log.store = open(&log.sim);
        assert!(!is_complete || log.dump() == "3:b=1 5:a=-", "a finished pass is durable");
        for now_ms in [6_000, 6_000 + RETENTION_MS] {
            log.put(&[("b", Some("2"))]);
            log.close_segment();
            log.clean(now_ms, &[]);
        }
        assert_eq!(log.dump(), "7:b=2", "operation {operation}, seed {seed}");
    }
}

#[test]
fn failed_directory_sync_of_a_pass_poisons_the_store() {
    let mut log = Log::new();
    log.put(&[("a", Some("1")), ("a", Some("2"))]);
    log.close_segment();
    let cleanable = cleanable_upto(1, 2);
    let mut job = log.store.take_clean(5_000, &|_| Some(cleanable.clone())).unwrap();
    job.run();
    let mut last = log.store.clean_done(job).unwrap().expect("a step that syncs");
    let dir = Path::new("/data/shard-0/groups/0000000000000007");
    log.sim.disk.fail_dir_sync(dir, std::io::ErrorKind::Other);
    last.run();
    let error = log.store.clean_done(last).unwrap_err().to_string();
    assert!(log.store.is_poisoned() && error.contains("0000000000000007"), "{error}");
}

#[test]
fn pass_is_aborted_after_log_reset() {
    let mut log = Log::new();
    log.put(&[("a", Some("1"))]);
    log.put(&[("a", Some("2"))]);
    log.close_segment();
    let cleanable = cleanable_upto(2, 2);
    let mut job = log.store.take_clean(5_000, &|_| Some(cleanable.clone())).unwrap();
    job.run();
    let hard = HardState { term: 2, ..HardState::default() };
    log.store.begin_reset(LOG, Default::default(), hard).unwrap();
    log.store.run_file_tasks().unwrap();
    (log.next_index, log.next_offset) = (1, 0);
    log.put_in_term(2, &[("z", Some("9"))]);
    assert!(log.store.clean_done(job).unwrap().is_none());
    assert_eq!(log.dump(), "0:z=9");
}

impl Log {
    fn put_in_term(&mut self, term: u64, records: &[(&str, Option<&str>)]) {
        self.append(term, &batch(BatchBuilder::new(), records));
    }
}

#[test]
fn emptied_batches_use_almost_no_space() {
    let mut log = Log::new();
    log.put(&[("kept", Some("1"))]);
    for n in 0..4_000 {
        let builder = BatchBuilder::new().producer(5, 0, n);
        log.append(1 + n as u64 / 1_000, &batch(builder, &[("k", Some("1")), ("k", Some("2"))]));
    }
    log.close_segment();
    let positions = log.positions();
    log.clean(5_000, &[]);
    assert_eq!(log.dump(), "0:kept=1 8000:k=2");
    assert_eq!(log.positions(), positions);
    let bytes = log.store.log(LOG).unwrap().size_bytes();
    assert!(bytes < 2_000, "{bytes} bytes for two records");
    // Read from, then truncate in, the middle of a pack.
    let reader = log.store.log(LOG).unwrap().reader();
    let entries = reader.entries(2_222, 2_224, u64::MAX).unwrap();
    assert_eq!(entries.iter().map(|entry| entry.index).collect::<Vec<_>>(), [2_222, 2_223]);
    let (index, term, offset, _) = positions[2_000];
    (log.next_index, log.next_offset) = (index, offset);
    log.put_in_term(term + 9, &[("z", Some("9"))]);
    assert_eq!(log.dump(), format!("0:kept=1 {offset}:z=9"));
    assert_eq!(log.positions()[..2_000], positions[..2_000]);
    let random = log.sim.random.clone();
    drop(std::mem::replace(&mut log.store, open(&SimEnv::new(2))));
    log.sim.disk.crash(&*random);
    log.store = open(&log.sim);
    assert_eq!(log.dump(), format!("0:kept=1 {offset}:z=9"));
    assert_eq!(log.positions()[..2_000], positions[..2_000]);
}

impl Log {
    /// Closes a segment of 200 records, whose keys repeat after `keys`.
    fn with_one_segment(keys: usize) -> Log {
        let mut log = Log::new();
        let value = "v".repeat(1_000);
        (0..200).for_each(|n| log.put(&[(&(n % keys).to_string(), Some(&value))]));
        log.close_segment();
        log
    }

    fn temporary_files(&self) -> usize {
        let files = self.sim.disk.files(std::path::Path::new("/data"));
        files.iter().filter(|path| path.extension().is_some_and(|e| e == "cleaned")).count()
    }
}

#[test]
fn compaction_runs_only_if_its_result_fits_above_the_reserve() {
    for (keys, remaining) in [(5, 5), (150, 200)] {
        let mut log = Log::with_one_segment(keys);
        let budget = Arc::new(SpaceBudget::default());
        budget.set_floor(500_000);
        log.store.set_space_budget(budget.clone());
        log.sim.disk.set_capacity_bytes(Some(log.sim.disk.used_bytes() + 600_000));
        log.clean(5_000, &[]);
        assert_eq!((log.read().len(), log.temporary_files()), (remaining, 0));
        assert_eq!(budget.reserved_bytes(), 0);

        log.sim.disk.set_capacity_bytes(None);
        log.clean(6_000, &[]);
        assert_eq!(log.read().len(), remaining, "a log waits after a failed pass");
        log.clean(100_000, &[]);
        assert_eq!(log.read().len(), keys);
    }
}

#[test]
fn a_failed_pass_leaves_no_file() {
    let faults: [fn(&SimEnv); 3] = [
        |sim| sim.disk.fail_write_after(0),
        |sim| sim.disk.fail_write_after(1),
        |sim| sim.disk.fail_sync_after(0),
    ];
    for fault in faults {
        let mut log = Log::with_one_segment(150);
        fault(&log.sim);
        log.clean(5_000, &[]);
        assert_eq!((log.read().len(), log.temporary_files()), (200, 0));
    }
}

#[test]
fn corrupt_epoch_of_a_pack_is_not_adopted_and_hides_no_later_records() {
    let mut log = Log::new();
    (0..9).for_each(|_| log.put(&[("a", Some("old"))]));
    log.put(&[("a", Some("new"))]);
    log.close_segment();
    assert_eq!(log.clean(1, &[]), 1);
    log.put(&[("b", Some("new"))]);
    log.store.flush_and_close().unwrap();
    let files = log.sim.disk.files(Path::new("/data"));
    let path = files.iter().find(|path| path.extension().is_some_and(|e| e == "log")).unwrap();
    log.sim.disk.tamper(&path.with_extension("idx"), |bytes| bytes.clear());
    // The pack follows the segment's header, and becomes the last readable batch.
    log.sim.disk.tamper(path, |bytes| {
        bytes[64 + 14] ^= 2;
        bytes.pop();
    });
    log.store = Store::open(&log.sim.env, Path::new("/data"), 0, StoreConfig::default()).unwrap().0;
    assert_eq!(log.store.hard_state(LOG).term, 1);
    log.store.exclude_superseded(LOG).unwrap();
    log.store.salvage(LOG, &Default::default(), 0).unwrap();
    assert_eq!(log.dump(), "10:b=new");
}

#[test]
fn every_flipped_bit_in_the_offset_of_an_entry_without_records_is_detected() {
    for bit in 0..64 {
        let mut log = Log::new();
        log.append(1, &raft_only(0, 1, -1, &[0]));
        log.put(&[("a", Some("1"))]);
        log.store.flush_and_close().unwrap();
        let files = log.sim.disk.files(Path::new("/data"));
        let path = files.iter().find(|path| path.extension().is_some_and(|e| e == "log")).unwrap();
        log.sim.disk.tamper(&path.with_extension("idx"), |bytes| bytes.clear());
        log.sim.disk.tamper(path, |bytes| bytes[64 + bit / 8] ^= 1 << (bit % 8));
        log.store =
            Store::open(&log.sim.env, Path::new("/data"), 0, StoreConfig::default()).unwrap().0;
        assert!(log.store.damage(LOG).is_some(), "bit {bit}");
        log.store.salvage(LOG, &Default::default(), 0).unwrap();
        assert_eq!(log.dump(), "0:a=1", "bit {bit}");
    }
}

#[test]
fn compaction_is_durable_only_once_the_journal_cannot_restore_its_records() {
    let mut log = Log::new();
    let durably_compacted = |log: &Log| log.store.log(LOG).unwrap().durably_compacted_offset();
    log.put(&[("a", Some("1"))]);
    log.put(&[("a", None)]);
    log.close_segment();
    log.clean(1_000, &[]);
    assert_eq!((log.store.log(LOG).unwrap().compacted_offset(), durably_compacted(&log)), (2, 0));
    // The store is idle, so it has to switch journal files for this alone.
    log.close_segment();
    let mut checkpoint = log.store.take_checkpoint().unwrap();
    checkpoint.run();
    assert_eq!(durably_compacted(&log), 0);
    log.store.checkpoint_done(checkpoint).unwrap();
    assert_eq!(durably_compacted(&log), 2);

    drop(log.store);
    log.sim.disk.kill();
    for path in log.sim.disk.files(Path::new("/data/shard-0/groups")) {
        log.sim.env.disk.remove_file(&path).unwrap();
    }
    let (store, report) =
        Store::open(&log.sim.env, Path::new("/data"), 0, Default::default()).unwrap();
    assert_eq!(store.log(LOG).unwrap().end_offset(), 0);
    assert_eq!((report.entries_replayed, report.damaged.len()), (0, 1));
}

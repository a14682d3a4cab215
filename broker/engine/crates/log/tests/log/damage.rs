//! Truncated, corrupt and missing files, as listed under "Lost or corrupt files" in README.md.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use headrace_env::sim::SimEnv;
use headrace_env::{Disk, OpenMode};
use headrace_log::{
    HardState, LogConfig, LogEnd, LogEntry, LogMeta, LogStart, LostEntries, Markers,
    RecoveryReport, RepairStatus, Store, StoreConfig,
};
use headrace_wire::batch::{stamp, BatchHeader};
use headrace_wire::records::{BatchBuilder, RecordIter};

pub const LOG: u64 = 9;
pub const ENTRIES: u64 = 60;
pub const TERM: u64 = 3;

/// Builds an entry with two records whose value is `index`.
pub fn entry(index: u64, offset: i64) -> LogEntry {
    let mut builder = BatchBuilder::new();
    let value = format!("{index:0100}");
    builder.push(1_000, None, Some(value.as_bytes()), &[]);
    builder.push(1_000, None, Some(value.as_bytes()), &[]);
    let mut batch = builder.build().unwrap().to_vec();
    stamp(&mut batch, offset, TERM as i32);
    LogEntry { index, term: TERM, batch: Bytes::from(batch) }
}

pub fn open(sim: &SimEnv) -> (Store, RecoveryReport) {
    let (mut store, report) =
        Store::open(&sim.env, Path::new("/d"), 0, StoreConfig::default()).unwrap();
    store.set_config(LOG, config());
    (store, report)
}

pub fn config() -> LogConfig {
    LogConfig { segment_bytes: 3_000, index_interval_bytes: 300, ..LogConfig::default() }
}

pub fn round(store: &mut Store) {
    if let Some(round) = store.take_round().unwrap() {
        round.write_and_sync().unwrap();
        store.round_done(round.seq());
        store.run_file_tasks().unwrap();
    }
}

/// Writes `ENTRIES` entries across several segments and closes the store cleanly.
pub fn populated_env() -> SimEnv {
    let sim = SimEnv::new(1);
    let (mut store, _) = open(&sim);
    store.create_log(LOG, LogMeta::default(), config()).unwrap();
    for index in 1..=ENTRIES {
        let hard = HardState { term: TERM, vote: 1, commit: index - 1 };
        let next = entry(index, 2 * (index as i64 - 1));
        store.stage(LOG, vec![next], Some(hard)).unwrap();
        round(&mut store);
    }
    store.flush_and_close().unwrap();
    sim
}

pub fn log_dir() -> PathBuf {
    PathBuf::from(format!("/d/shard-0/groups/{LOG:016x}"))
}

pub fn segments(sim: &SimEnv) -> Vec<PathBuf> {
    let names = sim.disk.list(&log_dir()).unwrap();
    names.iter().filter(|name| name.ends_with(".log")).map(|name| log_dir().join(name)).collect()
}

pub fn cut(sim: &SimEnv, path: &Path, bytes: u64) {
    let file = sim.disk.open(path, OpenMode::ReadWrite).unwrap();
    let len = file.len().unwrap();
    file.set_len(len - bytes).and_then(|()| file.sync_data()).unwrap();
}

pub fn flip(sim: &SimEnv, path: &Path, position: u64) {
    let file = sim.disk.open(path, OpenMode::ReadWrite).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, position).unwrap();
    file.write_all_at(&[byte[0] ^ 0x10], position).and_then(|()| file.sync_data()).unwrap();
}

/// Returns the offset and value of every readable record.
pub fn records(store: &Store) -> Vec<(i64, u64)> {
    let log = store.log(LOG).unwrap();
    let (mut offset, end, mut all) = (log.start_offset(), log.end_offset(), Vec::new());
    while offset < end {
        let slice = log.read(offset, 1, end, true).unwrap();
        assert!(slice.next_offset > offset, "no progress at {offset}");
        for batch in &slice.batches {
            let header = BatchHeader::parse(batch).unwrap();
            for record in RecordIter::new(header, batch).unwrap() {
                let record = record.unwrap();
                let value = record.value.unwrap();
                let text = std::str::from_utf8(&value).unwrap();
                all.push((record.offset, text.parse().unwrap()));
            }
        }
        offset = slice.next_offset;
    }
    all
}

/// Returns the expected records, excluding the entries that match `is_lost`.
pub fn all_but(is_lost: impl Fn(u64) -> bool) -> Vec<(i64, u64)> {
    let records_of = |index| [0, 1].map(|n| (2 * (index as i64 - 1) + n, index));
    (1..=ENTRIES).filter(|&index| !is_lost(index)).flat_map(records_of).collect()
}

pub const END: LogEnd = LogEnd { index: ENTRIES, term: TERM, offset: 2 * ENTRIES as i64 };

#[test]
fn truncated_segment_keeps_valid_prefix_until_repaired() {
    let sim = populated_env();
    cut(&sim, segments(&sim).last().unwrap(), 100);
    let (mut store, report) = open(&sim);
    assert_eq!(report.damaged.len(), 1, "{report:?}");
    assert_eq!((report.damaged[0].log_id, report.damaged[0].end), (LOG, END));
    assert_eq!(records(&store), all_but(|index| index == ENTRIES));
    // The damage marker persists across restarts until the log is repaired.
    round(&mut store);
    drop(store);
    sim.disk.kill();
    let (mut store, report) = open(&sim);
    assert_eq!((report.damaged, store.damage(LOG)), (vec![], Some(END)));
    let last = entry(ENTRIES, END.offset - 2);
    store.stage(LOG, vec![last], None).unwrap();
    store.begin_mark_recovered(LOG).unwrap();
    store.run_file_tasks().unwrap();
    assert!(sim.disk.exists(&log_dir().join("damage")), "the staged entry is not durable yet");
    round(&mut store);
    assert_eq!((records(&store), store.damage(LOG)), (all_but(|_| false), None));
    let names = sim.disk.list(&log_dir()).unwrap();
    assert!(!names.iter().any(|name| name.contains("aside")), "{names:?}");
}

#[test]
fn salvage_restores_segments_after_a_missing_one() {
    let sim = populated_env();
    let lost = segments(&sim)[2].clone();
    sim.disk.remove_file(&lost).unwrap();
    sim.disk.sync_dir(&log_dir()).unwrap();
    let (mut store, report) = open(&sim);
    assert_eq!((report.damaged.len(), store.damage(LOG)), (1, Some(END)));
    let prefix = records(&store);
    assert!(prefix.len() > 10 && all_but(|_| false).starts_with(&prefix), "{prefix:?}");
    // A sole replica salvages the remaining segments.
    store.salvage(LOG, &Markers::new(), 0).unwrap();
    let missing = store.missing(LOG);
    assert_eq!(missing.len(), 1, "{missing:?}");
    let (from, upto) = missing[0];
    assert_eq!(from, 2 * prefix.len() as i64 / 2, "the gap starts after the valid prefix");
    let is_lost = |index: u64| (from..upto).contains(&(2 * (index as i64 - 1)));
    assert_eq!(records(&store), all_but(is_lost));
    let log = store.log(LOG).unwrap();
    assert_eq!((log.last_index(), log.end_offset()), (END.index, END.offset));
    // Lost offsets are never reused, even after a power loss.
    round(&mut store);
    drop(store);
    sim.disk.crash(&*sim.random);
    let (store, report) = open(&sim);
    assert_eq!((report.damaged, store.damage(LOG)), (vec![], None));
    assert_eq!((records(&store), store.missing(LOG)), (all_but(is_lost), vec![(from, upto)]));
}

#[test]
fn salvage_loses_only_the_corrupt_batch() {
    let sim = populated_env();
    let last = segments(&sim).last().unwrap().clone();
    let index_path = last.with_extension("idx");
    sim.disk.remove_file(&index_path).unwrap();
    // Corrupt the second batch. Without an index file, the whole segment is scanned.
    flip(&sim, &last, 64 + 300 + 120);
    let (mut store, report) = open(&sim);
    assert_eq!(report.damaged.len(), 1, "{report:?}");
    store.salvage(LOG, &Markers::new(), 0).unwrap();
    let missing = store.missing(LOG);
    assert_eq!(missing.iter().map(|(from, upto)| upto - from).sum::<i64>(), 2, "{missing:?}");
    let is_lost = |index: u64| 2 * (index as i64 - 1) == missing[0].0;
    assert_eq!(records(&store), all_but(is_lost));
}

/// Parses a segment's base index from its name.
pub fn first_index(path: &Path) -> u64 {
    let name = path.file_stem().and_then(|name| name.to_str()).unwrap();
    name.split('-').nth(1).and_then(|index| index.parse().ok()).unwrap()
}

/// Returns the file position of a batch's leader epoch, which the CRC does not cover.
pub fn epoch_at(sim: &SimEnv, path: &Path, batch: usize) -> u64 {
    let file = sim.disk.open(path, OpenMode::Read).unwrap();
    let next = |position: u64| {
        let mut length = [0; 4];
        file.read_exact_at(&mut length, position + 8).unwrap();
        position + 12 + u64::from(u32::from_be_bytes(length))
    };
    (0..batch).fold(64, |position, _| next(position)) + 12
}

#[test]
fn adjacent_corrupt_batches_affect_no_other_batch() {
    let sim = populated_env();
    let path = segments(&sim).remove(1);
    let first = first_index(&path);
    (1..4).for_each(|batch| flip(&sim, &path, epoch_at(&sim, &path, batch) + 100));
    let (store, _) = open(&sim);
    assert_eq!(store.log(LOG).unwrap().entries(first, first + 1, 1).unwrap().len(), 1);
    store.flush_and_close().unwrap();
    sim.disk.remove_file(&path.with_extension("idx")).unwrap();
    let (mut store, _) = open(&sim);
    store.salvage(LOG, &Markers::new(), 0).unwrap();
    assert_eq!(records(&store), all_but(|index| (first + 1..first + 4).contains(&index)));
}

#[test]
fn journal_entries_survive_the_quarantine_of_a_segment_that_starts_with_them() {
    let sim = populated_env();
    let (mut store, _) = open(&sim);
    store.set_config(LOG, LogConfig { segment_bytes: 100, ..config() });
    store.stage(LOG, vec![entry(ENTRIES + 1, END.offset)], None).unwrap();
    round(&mut store);
    drop(store);
    sim.disk.kill();
    let all = segments(&sim);
    assert_eq!(first_index(&all[all.len() - 1]), ENTRIES + 1);
    all[all.len() - 2..].iter().for_each(|path| cut(&sim, path, 100));
    let (mut store, _) = open(&sim);
    store.salvage(LOG, &Markers::new(), 0).unwrap();
    assert_eq!(store.missing(LOG), [(END.offset - 2, END.offset)]);
}

#[test]
fn zeros_across_the_end_of_the_index_file_take_no_journaled_entry_with_them() {
    // The zeros cover up to three index intervals.
    const INDEXED: u64 = 6;
    const JOURNALED: u64 = 9;
    for first_zeroed in 1..=INDEXED + 1 {
        let sim = SimEnv::new(1);
        let (mut store, _) = open(&sim);
        store.create_log(LOG, LogMeta::default(), config()).unwrap();
        for index in 1..=JOURNALED {
            let hard = HardState { term: TERM, vote: 1, commit: index - 1 };
            store.stage(LOG, vec![entry(index, 2 * (index as i64 - 1))], Some(hard)).unwrap();
            round(&mut store);
            if index == INDEXED {
                store.flush_and_close().unwrap();
                store = open(&sim).0;
            }
        }
        drop(store);
        sim.disk.kill();
        let path = &segments(&sim)[0];
        let [from, upto] = [first_zeroed - 1, INDEXED].map(|n| epoch_at(&sim, path, n as usize));
        overwrite(&sim, path, from - 12, &vec![0; (upto - from + 100) as usize]);
        let (mut store, report) = open(&sim);
        assert_eq!(report.damaged.len(), usize::from(first_zeroed <= INDEXED), "{first_zeroed}");
        store.salvage(LOG, &Markers::new(), 0).unwrap();
        let is_lost = |index| (first_zeroed..=INDEXED).contains(&index) || index > JOURNALED;
        assert_eq!(records(&store), all_but(is_lost), "{first_zeroed}");
    }
}

#[test]
fn a_discarded_log_keeps_its_quarantined_files() {
    let sim = populated_env();
    cut(&sim, segments(&sim).last().unwrap(), 100);
    let (mut store, _) = open(&sim);
    store.begin_discard(LOG).unwrap();
    store.run_file_tasks().unwrap();
    store.flush_and_close().unwrap();
    let (store, _) = open(&sim);
    assert_eq!((store.damage(LOG), records(&store)), (None, vec![]));
    assert!(sim.disk.list(&log_dir()).unwrap().iter().any(|name| name.ends_with(".aside")));
}

#[test]
fn a_leftover_discard_marker_does_not_affect_a_recovered_log() {
    let sim = populated_env();
    let before = records(&open(&sim).0);
    let marker = log_dir().ancestors().nth(2).unwrap().join(format!("discarding-{LOG}"));
    sim.disk.open(&marker, headrace_env::OpenMode::Create).unwrap();
    assert_eq!(records(&open(&sim).0), before);
    assert!(!sim.disk.exists(&marker));
}

/// A follower must be able to truncate at a conflict even if an earlier batch is corrupt.
#[test]
fn log_can_be_truncated_after_a_corrupt_batch() {
    for (damaged, conflict) in [(0, 1), (1, 2), (1, 3), (2, 3), (3, 4)] {
        let sim = populated_env();
        let path = segments(&sim).pop().unwrap();
        let corrupt_index = first_index(&path) + damaged;
        let index = first_index(&path) + conflict;
        let (mut store, _) = open(&sim);
        flip(&sim, &path, epoch_at(&sim, &path, damaged as usize) + 60);
        let mut newer = LogEntry { term: TERM + 1, ..entry(index, 2 * (index as i64 - 1)) };
        let mut batch = newer.batch.to_vec();
        stamp(&mut batch, 2 * (index as i64 - 1), TERM as i32 + 1);
        newer.batch = batch.into();
        store.stage(LOG, vec![newer], None).unwrap();
        round(&mut store);
        // If the truncation did not flag the segment, this read does.
        let read =
            store.log(LOG).unwrap().read(2 * (corrupt_index as i64 - 1), 1, END.offset, true);
        assert!(read.is_err());

        let mut job = Box::new(store.take_repair(0).unwrap());
        job.run();
        let Ok(RepairStatus::NeedsEntries(mut job, unreadable)) = store.repair_done(job) else {
            panic!("{damaged}")
        };
        let missing: Vec<u64> = unreadable.gaps.into_iter().flat_map(|gap| gap.indexes).collect();
        assert_eq!(missing, [corrupt_index]);
        job.fill(vec![entry(corrupt_index, 2 * (corrupt_index as i64 - 1))], 1);
        job.run();
        assert!(matches!(store.repair_done(job), Ok(RepairStatus::Done)));
        assert_eq!(records(&store), all_but(|entry_index| entry_index > index));
    }
}

/// Other replicas cannot supply entries before the log start, so repair must not need them.
#[test]
fn repair_skips_entries_before_log_start() {
    let sim = populated_env();
    let path = segments(&sim).swap_remove(1);
    let first = first_index(&path);
    let (mut store, _) = open(&sim);
    let start =
        LogStart { index: first + 1, term: TERM, offset: 2 * first as i64 + 2, app: Bytes::new() };
    store.truncate_prefix(LOG, start).unwrap();
    // Adjacent corrupt batches form one gap.
    (1..4).for_each(|batch| flip(&sim, &path, epoch_at(&sim, &path, batch) + 60));
    assert!(store.log(LOG).unwrap().read(2 * first as i64 + 2, 1, END.offset, true).is_err());
    let mut job = Box::new(store.take_repair(0).unwrap());
    job.run();
    let Ok(RepairStatus::NeedsEntries(mut job, unreadable)) = store.repair_done(job) else {
        panic!("expected a gap")
    };
    let missing: Vec<u64> = unreadable.gaps.into_iter().flat_map(|gap| gap.indexes).collect();
    assert!(missing.starts_with(&[first + 1, first + 2, first + 3]), "{missing:?}");
    let available = missing.into_iter().filter(|&index| index > first + 1);
    job.fill(available.map(|index| entry(index, 2 * (index as i64 - 1))).collect(), first + 2);
    job.run();
    assert!(matches!(store.repair_done(job), Ok(RepairStatus::Done)));
    assert_eq!(records(&store), all_but(|index| index <= first + 1));
}

/// Fetching the same entries again would block all other repairs, and whatever waits for them.
#[test]
fn repair_fails_if_the_fetched_entries_do_not_fit() {
    let sim = populated_env();
    let path = segments(&sim).swap_remove(1);
    let first = first_index(&path);
    let (mut store, _) = open(&sim);
    flip(&sim, &path, epoch_at(&sim, &path, 1) + 60);
    assert!(store.log(LOG).unwrap().read(2 * first as i64, 1, END.offset, true).is_err());
    // A scrub takes its turn between the two attempts.
    for _job in 0..3 {
        assert!(store.log(LOG).unwrap().has_untried_repairs());
        let mut job = Box::new(store.take_repair(0).unwrap());
        job.fill(vec![entry(first + 1, 0)], 1);
        job.run();
        assert!(matches!(store.repair_done(job), Ok(RepairStatus::Done)));
    }
    assert!(!store.log(LOG).unwrap().has_untried_repairs());
}

#[test]
fn missing_index_file_loses_no_records() {
    let sim = populated_env();
    for segment in segments(&sim) {
        sim.disk.remove_file(&segment.with_extension("idx")).unwrap();
    }
    let (store, report) = open(&sim);
    assert_eq!((report.damaged, records(&store)), (vec![], all_but(|_| false)));
}

#[test]
fn log_start_is_recovered_from_copy_or_journal() {
    let sim = populated_env();
    let (mut store, _) = open(&sim);
    let app = Bytes::from_static(b"a snapshot");
    let start = LogStart { index: 30, term: TERM, offset: 60, app };
    store.truncate_prefix(LOG, start.clone()).unwrap();
    store.flush_and_close().unwrap();
    flip(&sim, &log_dir().join("start"), 20);
    let (store, report) = open(&sim);
    assert_eq!((report.damaged, store.start(LOG)), (vec![], start.clone()));
    assert_eq!(records(&store), all_but(|index| index <= 30));
    store.flush_and_close().unwrap();
    for name in ["start", "start-copy"] {
        sim.disk.remove_file(&log_dir().join(name)).unwrap();
    }
    let (store, _) = open(&sim);
    assert_eq!(store.start(LOG), LogStart { app: Bytes::new(), ..start });
    assert_eq!(records(&store), all_but(|index| index <= 30));
}

#[test]
fn logs_survive_a_lost_or_corrupt_journal() {
    let no_journal = populated_env();
    let names = |sim: &SimEnv| {
        let dir = Path::new("/d/shard-0/journal");
        let names = sim.disk.list(dir).unwrap();
        names.iter().map(|name| dir.join(name)).collect::<Vec<_>>()
    };
    for path in names(&no_journal) {
        no_journal.disk.remove_file(&path).unwrap();
    }
    let (store, report) = open(&no_journal);
    assert!(report.journal.is_some());
    // The replica's votes are unknown, so it must not vote.
    assert_eq!(store.damage(LOG).map(|end| end.term), Some(u64::MAX));
    assert_eq!((records(&store), store.hard_state(LOG).term), (all_but(|_| false), TERM));

    // Corrupt a round in the middle of the journal after a process crash.
    let sim = SimEnv::new(1);
    let (mut store, _) = open(&sim);
    store.create_log(LOG, LogMeta::default(), config()).unwrap();
    for index in 1..=ENTRIES {
        store.stage(LOG, vec![entry(index, 2 * (index as i64 - 1))], None).unwrap();
        round(&mut store);
    }
    drop(store);
    sim.disk.kill();
    let longest =
        |path: &PathBuf| sim.disk.open(path, OpenMode::Read).and_then(|file| file.len()).unwrap();
    let path = names(&sim).into_iter().max_by_key(longest).unwrap();
    flip(&sim, &path, 10 * 4096 + 60);
    let (mut store, report) = open(&sim);
    assert!(report.journal.is_some_and(|reason| reason.contains("damaged at byte")));
    assert_eq!(records(&store), all_but(|_| false), "the segments are intact");
    store.salvage(LOG, &Markers::new(), 0).unwrap();
    assert_eq!((records(&store), store.missing(LOG)), (all_but(|_| false), vec![]));
    round(&mut store);
    drop(store);
    sim.disk.crash(&*sim.random);
    let (store, report) = open(&sim);
    assert_eq!((report.journal, report.damaged), (None, vec![]));
    assert_eq!(records(&store), all_but(|_| false));
}

/// Stages the entries from `first` on in `term`, one per round.
pub fn write_term(store: &mut Store, first: u64, term: u64) {
    for index in first..=ENTRIES {
        let offset = 2 * (index as i64 - 1);
        let mut batch = entry(index, offset).batch.to_vec();
        stamp(&mut batch, offset, term as i32);
        let entry = LogEntry { index, term, batch: batch.into() };
        store.stage(LOG, vec![entry], None).unwrap();
        round(store);
    }
}

#[test]
fn no_journal_fault_removes_segments_after_a_leader_change() {
    fn keep(sim: &SimEnv, path: &Path, bytes: u64) {
        let file = sim.disk.open(path, OpenMode::ReadWrite).unwrap();
        file.set_len(bytes).unwrap();
    }
    type Fault = fn(&SimEnv, &Path);
    let faults: [(&str, Fault); 6] = [
        ("removed", |sim, path| sim.disk.remove_file(path).unwrap()),
        ("emptied", |sim, path| keep(sim, path, 0)),
        ("only its header left", |sim, path| keep(sim, path, 4096)),
        ("later rounds lost", |sim, path| keep(sim, path, 20 * 4096)),
        ("header corrupt", |sim, path| flip(sim, path, 3)),
        ("baseline corrupt", |sim, path| flip(sim, path, 4096 + 40)),
    ];
    for (name, fault) in faults {
        for (clean_stop, leader_change) in [(true, true), (false, true), (true, false)] {
            let sim = SimEnv::new(1);
            let (mut store, _) = open(&sim);
            store.create_log(LOG, LogMeta::default(), config()).unwrap();
            if leader_change {
                write_term(&mut store, 1, TERM - 1);
            }
            write_term(&mut store, if leader_change { 5 } else { 1 }, TERM);
            match clean_stop {
                true => store.flush_and_close().unwrap(),
                false => drop(store),
            }
            sim.disk.kill();
            let journal = Path::new("/d/shard-0/journal");
            for file in sim.disk.list(journal).unwrap() {
                fault(&sim, &journal.join(file));
            }
            for start in 1..=2 {
                let case = format!("{name}, clean stop: {clean_stop}, start {start}");
                let (store, _) = open(&sim);
                assert_eq!(store.log(LOG).map(|log| log.end()), Some(END), "{case}");
                assert_eq!(records(&store), all_but(|_| false), "{case}");
            }
        }
    }
}

fn overwrite(sim: &SimEnv, path: &Path, position: u64, data: &[u8]) {
    let file = sim.disk.open(path, OpenMode::ReadWrite).unwrap();
    file.write_all_at(data, position).and_then(|()| file.sync_data()).unwrap();
}

/// Returns the journal files that are in use. The others have a blank header.
pub fn live_journal_files(sim: &SimEnv) -> Vec<PathBuf> {
    let dir = Path::new("/d/shard-0/journal");
    let paths = sim.disk.list(dir).unwrap().into_iter().map(|name| dir.join(name));
    let first_byte = |path: &Path| sim.disk.open(path, OpenMode::Read)?.read_vec_at(1, 0);
    paths.filter(|path| first_byte(path).is_ok_and(|byte| byte != [0])).collect()
}

#[test]
fn stale_rounds_in_a_recycled_journal_file_are_never_replayed() {
    let sim = SimEnv::new(1);
    let (mut store, _) = open(&sim);
    store.create_log(LOG, LogMeta::default(), config()).unwrap();
    write_term(&mut store, 1, TERM - 1);
    // Only the last journal file has the entry that replaces the end of the log.
    store.stage(LOG, vec![entry(ENTRIES, END.offset - 2)], None).unwrap();
    store.flush_and_close().unwrap();
    live_journal_files(&sim).iter().for_each(|path| sim.disk.remove_file(path).unwrap());
    for start in 1..=2 {
        sim.disk.kill();
        let (store, _) = open(&sim);
        assert_eq!(store.log(LOG).map(|log| log.end()), Some(END), "start {start}");
    }
}

#[test]
fn a_zeroed_journal_header_is_damage_and_not_a_spare_file() {
    // The header alone, or the first round too.
    for zeroed_bytes in [4096, 8192] {
        let sim = SimEnv::new(1);
        let (mut store, _) = open(&sim);
        store.create_log(LOG, LogMeta::default(), config()).unwrap();
        write_term(&mut store, 1, TERM);
        let older = live_journal_files(&sim);
        let mut preallocation = store.take_checkpoint().unwrap();
        preallocation.run();
        store.checkpoint_done(preallocation).unwrap();
        // These rounds go to the preallocated file, while the older one is still valid.
        for term in TERM + 1..TERM + 4 {
            store.stage(LOG, Vec::new(), Some(HardState { term, vote: 2, commit: 0 })).unwrap();
            round(&mut store);
        }
        drop(store);
        sim.disk.kill();
        let newest = live_journal_files(&sim).into_iter().find(|path| !older.contains(path));
        overwrite(&sim, &newest.unwrap(), 0, &vec![0; zeroed_bytes]);
        let (store, report) = open(&sim);
        assert!(report.journal.is_some() && store.damage(LOG).is_some(), "{report:?}");
        let hard = store.hard_state(LOG);
        drop(store);
        sim.disk.kill();
        let (store, report) = open(&sim);
        assert_eq!((report.journal, store.hard_state(LOG)), (None, hard));
    }
}

/// Journals the first five entries, syncs the others in their segments, and cuts the power.
fn written_once() -> SimEnv {
    let sim = SimEnv::new(1);
    let store_config = StoreConfig { write_once_bytes: 5_000, ..StoreConfig::default() };
    let (mut store, _) = Store::open(&sim.env, Path::new("/d"), 0, store_config).unwrap();
    store.create_log(LOG, LogMeta::default(), config()).unwrap();
    let hard = HardState { term: TERM, vote: 1, commit: 0 };
    let mut write = |indexes: std::ops::RangeInclusive<u64>| {
        let entries: Vec<_> = indexes.map(|index| entry(index, 2 * (index as i64 - 1))).collect();
        let batch_bytes = entries.iter().map(|entry| entry.batch.len()).sum::<usize>();
        store.stage(LOG, entries, Some(hard)).unwrap();
        let round = store.take_round().unwrap().unwrap();
        round.write_and_sync().unwrap();
        store.round_done(round.seq());
        store.run_file_tasks().unwrap();
        round.size_bytes() > batch_bytes
    };
    assert!(write(1..=5), "a small run is journaled");
    assert!(!write(6..=ENTRIES), "a large run bypasses the journal");
    sim.disk.crash(&*sim.random);
    sim
}

#[test]
fn entries_that_bypassed_the_journal_survive_a_power_loss() {
    let (store, report) = open(&written_once());
    assert_eq!((report.damaged, report.entries_replayed), (vec![], 0));
    assert_eq!(records(&store), all_but(|_| false));
}

#[test]
fn losing_entries_that_bypassed_the_journal_is_damage() {
    let sim = written_once();
    cut(&sim, segments(&sim).last().unwrap(), 100);
    let (store, _) = open(&sim);
    assert_eq!(store.damage(LOG), Some(END));
}

#[test]
fn replay_does_not_overwrite_entries_that_bypassed_the_journal() {
    let sim = written_once();
    // The journal has a copy of the corrupt second batch, but not of the rest of its segment.
    flip(&sim, &segments(&sim)[0], 500);
    let (mut store, _) = open(&sim);
    assert_eq!(store.damage(LOG), Some(END));
    store.salvage(LOG, &Markers::new(), 0).unwrap();
    assert_eq!(records(&store), all_but(|_| false));
}

#[test]
fn a_new_journal_file_does_not_take_the_name_of_a_damaged_one() {
    let sim = SimEnv::new(1);
    let (mut store, _) = open(&sim);
    store.create_log(LOG, LogMeta::default(), config()).unwrap();
    write_term(&mut store, 1, TERM);
    drop(store);
    sim.disk.kill();
    // Neither the header nor the first round reveals the file's sequence number.
    live_journal_files(&sim).iter().for_each(|path| overwrite(&sim, path, 0, &[0xff; 8192]));
    let (mut store, report) = open(&sim);
    assert!(report.journal.is_some());
    let vote = HardState { term: TERM + 1, vote: 2, commit: 0 };
    store.stage(LOG, Vec::new(), Some(vote)).unwrap();
    round(&mut store);
    drop(store);
    sim.disk.kill();
    let (store, report) = open(&sim);
    assert_eq!((report.journal, store.hard_state(LOG)), (None, vote));
}

#[test]
fn an_interrupted_truncation_of_a_corrupt_segment_is_reported_as_damage() {
    let sim = populated_env();
    let path = segments(&sim).pop().unwrap();
    let (mut store, _) = open(&sim);
    let checkpoint = |store: &mut Store| {
        let mut job = store.take_checkpoint().unwrap();
        job.run();
        store.checkpoint_done(job).unwrap();
    };
    // Switch to a preallocated journal file, so that the next checkpoint syncs the segments.
    checkpoint(&mut store);
    store.stage(LOG, Vec::new(), Some(store.hard_state(LOG))).unwrap();
    round(&mut store);
    let index = first_index(&path) + 1;
    let offset = 2 * (index as i64 - 1);
    let mut batch = entry(index, offset).batch.to_vec();
    stamp(&mut batch, offset, TERM as i32 + 1);
    let conflict = LogEntry { index, term: TERM + 1, batch: batch.into() };
    store.stage(LOG, vec![conflict], None).unwrap();
    // The checkpoint writes the index file, but the truncation's round is lost.
    checkpoint(&mut store);
    drop(store);
    sim.disk.kill();
    overwrite(&sim, &path, 64, &[0; 20]);
    let (store, _) = open(&sim);
    assert_eq!(store.damage(LOG), Some(END));
}

/// One range of garbage covers the end of a batch and the base offset of the next.
#[test]
fn salvage_does_not_trust_the_base_offset_after_a_corrupt_batch() {
    for wrong_offset in [1_000, 1i64 << 40] {
        let sim = populated_env();
        let path = segments(&sim).swap_remove(1);
        sim.disk.remove_file(&path.with_extension("idx")).unwrap();
        let garbage = [&[0xff; 4][..], &wrong_offset.to_be_bytes()].concat();
        overwrite(&sim, &path, epoch_at(&sim, &path, 2) - 16, &garbage);
        let (mut store, _) = open(&sim);
        store.salvage(LOG, &Markers::new(), 0).unwrap();
        assert_eq!(store.log(LOG).unwrap().end_offset(), END.offset);
        let missing = store.missing(LOG);
        let is_lost = |index: u64| (missing[0].0..missing[0].1).contains(&(2 * (index as i64 - 1)));
        assert_eq!(records(&store), all_but(is_lost));
    }
}

#[test]
fn an_index_file_that_points_outside_its_segment_is_ignored() {
    const FIRST_POSITION_AT: usize = 86;
    let sim = populated_env();
    let path = segments(&sim)[1].with_extension("idx");
    let file = sim.disk.open(&path, OpenMode::Read).unwrap();
    let mut index = file.read_vec_at(file.len().unwrap() as usize - 4, 0).unwrap();
    index[FIRST_POSITION_AT..][..8].copy_from_slice(&(1u64 << 40).to_be_bytes());
    index.extend((!crc32c::crc32c(&index)).to_be_bytes());
    overwrite(&sim, &path, 0, &index);
    let (store, report) = open(&sim);
    assert_eq!((report.damaged, records(&store)), (vec![], all_but(|_| false)));
}

#[test]
fn a_lost_truncation_marker_does_not_put_an_older_term_after_a_newer_one() {
    let sim = populated_env();
    let (mut store, _) = open(&sim);
    store.stage(LOG, vec![entry(ENTRIES + 1, END.offset)], None).unwrap();
    round(&mut store);
    let mut batch = entry(ENTRIES, END.offset - 2).batch.to_vec();
    stamp(&mut batch, END.offset - 2, TERM as i32 + 1);
    let conflict = LogEntry { index: ENTRIES, term: TERM + 1, batch: batch.into() };
    store.stage(LOG, vec![conflict], None).unwrap();
    drop(store);
    sim.disk.kill();
    sim.disk.remove_file(&log_dir().join("cut")).unwrap();
    let (store, _) = open(&sim);
    // Nothing confirms the newer epoch, so that entry is quarantined too.
    assert_eq!(store.log(LOG).unwrap().last_index(), ENTRIES - 1);
    assert!(store.damage(LOG).is_some());
}

#[test]
fn a_new_log_is_damaged_if_a_power_loss_and_a_lost_journal_leave_no_entries() {
    for seed in 0..20 {
        let sim = SimEnv::new(seed);
        let (mut store, _) = open(&sim);
        store.create_log(LOG, LogMeta::default(), LogConfig::default()).unwrap();
        store.stage(LOG, vec![entry(1, 0)], None).unwrap();
        round(&mut store);
        drop(store);
        sim.disk.crash(sim.env.random.as_ref());
        sim.disk.remove_dir_all(&log_dir().parent().unwrap().with_file_name("journal")).unwrap();
        let (mut store, _) = open(&sim);
        store.create_log(LOG, LogMeta::default(), LogConfig::default()).unwrap();
        assert!(store.damage(LOG).is_some(), "seed {seed}");
    }
}

#[test]
fn salvage_keeps_entries_of_a_term_that_the_index_does_not_know() {
    let sim = populated_env();
    let (mut store, _) = open(&sim);
    store.set_config(LOG, LogConfig::default());
    let mut batch = entry(ENTRIES + 1, 0).batch.to_vec();
    stamp(&mut batch, END.offset, TERM as i32 + 1);
    let later = LogEntry { index: ENTRIES + 1, term: TERM + 1, batch: batch.into() };
    store.stage(LOG, vec![later], Some(HardState { term: TERM + 1, vote: 1, commit: 0 })).unwrap();
    round(&mut store);
    drop(store);
    sim.disk.kill();
    // Retention had deleted the first segment, and only the journal knew.
    sim.disk.remove_dir_all(Path::new("/d/shard-0/journal")).unwrap();
    sim.disk.remove_file(&segments(&sim)[0]).unwrap();
    let deleted_before = 2 * (first_index(&segments(&sim)[0]) as i64 - 1);
    let (mut store, _) = open(&sim);
    store.salvage(LOG, &Markers::new(), deleted_before).unwrap();
    assert_eq!(records(&store).last(), Some(&(END.offset + 1, ENTRIES + 1)));
    assert_eq!(store.missing(LOG), []);
}

#[test]
fn a_forced_salvage_skips_superseded_entries_even_if_it_is_interrupted() {
    for (term, last) in [(TERM, ENTRIES), (TERM + 1, 2)] {
        for operations in 0..80 {
            let sim = populated_env();
            let lost = first_index(&segments(&sim)[1]);
            sim.disk.remove_file(&segments(&sim)[0]).unwrap();
            let (mut store, _) = open(&sim);
            let backfilled = [1, 2].map(|index| {
                let mut batch = entry(index, 0).batch.to_vec();
                stamp(&mut batch, 2 * (index as i64 - 1), term as i32);
                LogEntry { index, term, batch: batch.into() }
            });
            store
                .stage(LOG, backfilled.into(), Some(HardState { term, vote: 1, commit: 2 }))
                .unwrap();
            round(&mut store);
            let salvage = |store: &mut Store| {
                store.exclude_superseded(LOG).and_then(|()| store.salvage(LOG, &Markers::new(), 0))
            };
            sim.disk.cut_power_after(operations);
            drop((salvage(&mut store), store));
            sim.disk.kill();
            let (mut store, _) = open(&sim);
            salvage(&mut store).unwrap();
            let expected = all_but(|index| (3..lost).contains(&index) || index > last);
            assert_eq!(records(&store), expected, "term {term}, {operations} operations");
        }
    }
}

#[test]
fn only_committed_entries_and_those_of_a_common_leader_are_rescued() {
    let sim = populated_env();
    let [lost, quarantined] = [1, 2].map(|n| first_index(&segments(&sim)[n]));
    sim.disk.remove_file(&segments(&sim)[1]).unwrap();
    // A corrupt epoch must not hide the entries after it.
    flip(&sim, &segments(&sim)[1], 64 + 14);
    let job = open(&sim).0.inspect(LOG).unwrap();
    let rescue = |term, max_bytes| -> Vec<u64> {
        let lost = LostEntries { indexes: 3..50, terms: [term].into() };
        job.rescue(&lost, max_bytes).unwrap().iter().map(|entry| entry.index).collect()
    };
    assert_eq!(rescue(TERM, u64::MAX), Vec::from_iter((3..lost).chain(quarantined + 1..50)));
    assert_eq!(rescue(TERM + 1, u64::MAX), Vec::from_iter(3..lost));
    assert_eq!(rescue(TERM, 1), [3]);
}

//! Files that are cut, overwritten or gone: the table "What the loss of a file costs" in README.md,
//! row by row.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use headrace_env::sim::SimEnv;
use headrace_env::{Disk, OpenMode};
use headrace_log::{
    HardState, LogConfig, LogEnd, LogEntry, LogMeta, LogStart, Mended, RecoveryReport, Store,
    StoreConfig,
};
use headrace_wire::batch::{stamp, BatchHeader};
use headrace_wire::records::{BatchBuilder, RecordIter};

const LOG: u64 = 9;
const ENTRIES: u64 = 60;
const TERM: u64 = 3;

/// Entry `index` holds two records: `index` and `index`.
fn entry(index: u64, offset: i64) -> LogEntry {
    let mut builder = BatchBuilder::new();
    let value = format!("{index:0100}");
    builder.push(1_000, None, Some(value.as_bytes()), &[]);
    builder.push(1_000, None, Some(value.as_bytes()), &[]);
    let mut batch = builder.build().expect("small").to_vec();
    stamp(&mut batch, offset, TERM as i32);
    LogEntry { index, term: TERM, batch: Bytes::from(batch) }
}

fn open(sim: &SimEnv) -> (Store, RecoveryReport) {
    let (mut store, report) =
        Store::open(&sim.env, Path::new("/d"), 0, StoreConfig::default()).expect("opens");
    store.set_config(LOG, config());
    (store, report)
}

fn config() -> LogConfig {
    LogConfig { segment_bytes: 3_000, index_interval_bytes: 300, ..LogConfig::default() }
}

fn round(store: &mut Store) {
    if let Some(round) = store.take_round().expect("usable") {
        round.write_and_sync().expect("no fault");
        store.round_done(round.seq()).expect("no fault");
    }
}

/// Sixty entries in several segments, written one by one, and the node ended in order.
fn written() -> SimEnv {
    let sim = SimEnv::new(1);
    let (mut store, _) = open(&sim);
    store.create_log(LOG, LogMeta::default(), config()).expect("creates");
    for index in 1..=ENTRIES {
        let hard = HardState { term: TERM, vote: 1, commit: index - 1 };
        let next = entry(index, 2 * (index as i64 - 1));
        store.stage(LOG, vec![next], Some(hard)).expect("stages");
        round(&mut store);
    }
    store.flush_and_close().expect("no fault");
    sim
}

fn folder() -> PathBuf {
    PathBuf::from(format!("/d/shard-0/groups/{LOG:016x}"))
}

fn segments(sim: &SimEnv) -> Vec<PathBuf> {
    let names = sim.disk.list(&folder()).expect("there");
    names.iter().filter(|name| name.ends_with(".log")).map(|name| folder().join(name)).collect()
}

fn cut(sim: &SimEnv, path: &Path, bytes: u64) {
    let file = sim.disk.open(path, OpenMode::ReadWrite).expect("there");
    let len = file.len().expect("open");
    file.set_len(len - bytes).and_then(|()| file.sync_data()).expect("open");
}

fn flip(sim: &SimEnv, path: &Path, at: u64) {
    let file = sim.disk.open(path, OpenMode::ReadWrite).expect("there");
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).expect("so long");
    file.write_all_at(&[byte[0] ^ 0x10], at).and_then(|()| file.sync_data()).expect("open");
}

/// Offset and value of every record that a reader gets.
fn records(store: &Store) -> Vec<(i64, u64)> {
    let log = store.log(LOG).expect("there");
    let (mut offset, end, mut all) = (log.start_offset(), log.end_offset(), Vec::new());
    while offset < end {
        let slice = log.read(offset, 1, end, true).expect("sound");
        assert!(slice.next_offset > offset, "no progress at {offset}");
        for batch in &slice.batches {
            let header = BatchHeader::parse(batch).expect("stored");
            for record in RecordIter::new(header, batch).expect("sound") {
                let record = record.expect("sound");
                let value = record.value.expect("all have one");
                let text = std::str::from_utf8(&value).expect("digits");
                all.push((record.offset, text.parse().expect("a number")));
            }
        }
        offset = slice.next_offset;
    }
    all
}

/// Those of all entries but some.
fn all_but(gone: impl Fn(u64) -> bool) -> Vec<(i64, u64)> {
    let two = |index| [0, 1].map(|n| (2 * (index as i64 - 1) + n, index));
    (1..=ENTRIES).filter(|&index| !gone(index)).flat_map(two).collect()
}

const END: LogEnd = LogEnd { index: ENTRIES, term: TERM, offset: 2 * ENTRIES as i64 };

#[test]
fn a_cut_segment_keeps_its_first_part_until_the_rest_is_fetched() {
    let sim = written();
    cut(&sim, segments(&sim).last().expect("several"), 100);
    let (mut store, report) = open(&sim);
    assert_eq!(report.damaged.len(), 1, "{report:?}");
    assert_eq!((report.damaged[0].log_id, report.damaged[0].end), (LOG, END));
    assert_eq!(records(&store), all_but(|index| index == ENTRIES));
    // That outlives another start, until the log has all again.
    round(&mut store);
    drop(store);
    sim.disk.kill();
    let (mut store, report) = open(&sim);
    assert_eq!((report.damaged, store.damage(LOG)), (vec![], Some(END)));
    let last = entry(ENTRIES, END.offset - 2);
    store.stage(LOG, vec![last], None).expect("follows");
    store.forget_damage(LOG).expect("no fault");
    assert_eq!((records(&store), store.damage(LOG)), (all_but(|_| false), None));
    let left = sim.disk.list(&folder()).expect("there");
    assert!(!left.iter().any(|name| name.contains("aside")), "{left:?}");
}

#[test]
fn a_segment_that_is_gone_takes_no_other_with_it() {
    let sim = written();
    let lost = segments(&sim)[2].clone();
    sim.disk.remove_file(&lost).expect("there");
    sim.disk.sync_dir(&folder()).expect("no fault");
    let (mut store, report) = open(&sim);
    assert_eq!((report.damaged.len(), store.damage(LOG)), (1, Some(END)));
    let sound = records(&store);
    assert!(sound.len() > 10 && all_but(|_| false).starts_with(&sound), "{sound:?}");
    // The only replica there is goes on with all that is left.
    store.bridge(LOG).expect("no fault");
    let missing = store.missing(LOG);
    assert_eq!(missing.len(), 1, "{missing:?}");
    let (from, upto) = missing[0];
    assert_eq!(from, 2 * sound.len() as i64 / 2, "from the end of the first part");
    let gone = |index: u64| (from..upto).contains(&(2 * (index as i64 - 1)));
    assert_eq!(records(&store), all_but(gone));
    let log = store.log(LOG).expect("there");
    assert_eq!((log.last_index(), log.end_offset()), (END.index, END.offset));
    // No later record gets the offset of a lost one, also after the power went.
    round(&mut store);
    drop(store);
    sim.disk.crash(&*sim.random);
    let (store, report) = open(&sim);
    assert_eq!((report.damaged, store.damage(LOG)), (vec![], None));
    assert_eq!((records(&store), store.missing(LOG)), (all_but(gone), vec![(from, upto)]));
}

#[test]
fn of_a_damaged_segment_only_the_damaged_batch_is_lost() {
    let sim = written();
    let last = segments(&sim).last().expect("several").clone();
    let side = last.with_extension("idx");
    sim.disk.remove_file(&side).expect("there");
    // In the second batch: without its index the segment is read as a whole.
    flip(&sim, &last, 64 + 300 + 120);
    let (mut store, report) = open(&sim);
    assert_eq!(report.damaged.len(), 1, "{report:?}");
    store.bridge(LOG).expect("no fault");
    let missing = store.missing(LOG);
    assert_eq!(missing.iter().map(|(from, upto)| upto - from).sum::<i64>(), 2, "{missing:?}");
    let gone = |index: u64| 2 * (index as i64 - 1) == missing[0].0;
    assert_eq!(records(&store), all_but(gone));
}

/// That of a segment's first entry, by its name.
fn first_index(path: &Path) -> u64 {
    let name = path.file_stem().and_then(|name| name.to_str()).expect("named");
    name.split('-').nth(1).and_then(|index| index.parse().ok()).expect("its first index")
}

/// Where the epoch of a segment's batch lies, which no CRC covers.
fn epoch_at(sim: &SimEnv, path: &Path, batch: usize) -> u64 {
    let file = sim.disk.open(path, OpenMode::Read).expect("there");
    let next = |at: u64| {
        let mut length = [0; 4];
        file.read_exact_at(&mut length, at + 8).expect("so long");
        at + 12 + u64::from(u32::from_be_bytes(length))
    };
    (0..batch).fold(64, |at, _| next(at)) + 12
}

/// Raft compares terms: a wrong one must not come back as an entry's own.
#[test]
fn a_wrong_epoch_is_found_without_the_index_file() {
    for (segment, batch) in [(2, 0), (2, 3), (0, 1), (usize::MAX, 1)] {
        let sim = written();
        let all = segments(&sim);
        let path = all.get(segment).unwrap_or(&all[all.len() - 1]);
        let wrong = first_index(path) + batch as u64;
        sim.disk.remove_file(&path.with_extension("idx")).expect("there");
        flip(&sim, path, epoch_at(&sim, path, batch) + 3);
        let (mut store, report) = open(&sim);
        assert_eq!((report.damaged.len(), store.damage(LOG)), (1, Some(END)), "{wrong}");
        let kept = store.log(LOG).expect("there").last_index();
        assert!(kept < wrong, "{kept} entries are kept, and {wrong} is wrong");
        // Its records are as they were.
        store.bridge(LOG).expect("no fault");
        assert_eq!((records(&store), store.missing(LOG)), (all_but(|_| false), vec![]));
    }
}

/// A follower cuts its log where the leader's differs, whatever it cannot read before.
#[test]
fn a_log_is_cut_behind_a_batch_that_cannot_be_read() {
    for (damaged, cut) in [(0, 1), (1, 2), (1, 3), (2, 3), (3, 4)] {
        let sim = written();
        let path = segments(&sim).pop().expect("several");
        let wrong = first_index(&path) + damaged;
        let index = first_index(&path) + cut;
        let (mut store, _) = open(&sim);
        flip(&sim, &path, epoch_at(&sim, &path, damaged as usize) + 60);
        let mut newer = LogEntry { term: TERM + 1, ..entry(index, 2 * (index as i64 - 1)) };
        let mut batch = newer.batch.to_vec();
        stamp(&mut batch, 2 * (index as i64 - 1), TERM as i32 + 1);
        newer.batch = batch.into();
        store.stage(LOG, vec![newer], None).expect("what is damaged is not in its way");
        round(&mut store);
        // where the cut did not come by, a reader does
        let read = store.log(LOG).expect("there").read(2 * (wrong as i64 - 1), 1, END.offset, true);
        assert!(read.is_err());

        let mut job = Box::new(store.take_mend(0).expect("the alarm was given"));
        job.run();
        let Ok(Mended::Needs(mut job, gaps)) = store.mend_done(job) else { panic!("{damaged}") };
        let missing: Vec<u64> = gaps.into_iter().flatten().collect();
        assert_eq!(missing, [wrong]);
        job.fill(vec![entry(wrong, 2 * (wrong as i64 - 1))], 1);
        job.run();
        assert!(matches!(store.mend_done(job), Ok(Mended::Done)));
        assert_eq!(records(&store), all_but(|one| one > index));
    }
}

/// Other replicas have nothing from before the log's start: that must not hold up the rest.
#[test]
fn what_lies_before_the_start_is_not_waited_for() {
    let sim = written();
    let path = segments(&sim).swap_remove(1);
    let first = first_index(&path);
    let (mut store, _) = open(&sim);
    let start =
        LogStart { index: first + 1, term: TERM, offset: 2 * first as i64 + 2, app: Bytes::new() };
    store.truncate_prefix(LOG, start).expect("within the log");
    // Next to each other, they make one gap.
    (1..4).for_each(|batch| flip(&sim, &path, epoch_at(&sim, &path, batch) + 60));
    assert!(store
        .log(LOG)
        .expect("there")
        .read(2 * first as i64 + 2, 1, END.offset, true)
        .is_err());
    let mut job = Box::new(store.take_mend(0).expect("the alarm was given"));
    job.run();
    let Ok(Mended::Needs(mut job, gaps)) = store.mend_done(job) else { panic!("there is a gap") };
    let missing: Vec<u64> = gaps.into_iter().flatten().collect();
    assert!(missing.starts_with(&[first + 1, first + 2, first + 3]), "{missing:?}");
    let known = missing.into_iter().filter(|&index| index > first + 1);
    job.fill(known.map(|index| entry(index, 2 * (index as i64 - 1))).collect(), first + 2);
    job.run();
    assert!(matches!(store.mend_done(job), Ok(Mended::Done)));
    assert_eq!(records(&store), all_but(|index| index <= first + 1));
}

#[test]
fn without_an_index_file_nothing_is_lost() {
    let sim = written();
    for segment in segments(&sim) {
        sim.disk.remove_file(&segment.with_extension("idx")).expect("there");
    }
    let (store, report) = open(&sim);
    assert_eq!((report.damaged, records(&store)), (vec![], all_but(|_| false)));
}

#[test]
fn a_lost_start_file_has_a_copy_and_its_place_is_in_the_journal() {
    let sim = written();
    let (mut store, _) = open(&sim);
    let app = Bytes::from_static(b"a snapshot");
    let start = LogStart { index: 30, term: TERM, offset: 60, app };
    store.truncate_prefix(LOG, start.clone()).expect("within the log");
    store.flush_and_close().expect("no fault");
    flip(&sim, &folder().join("start"), 20);
    let (store, report) = open(&sim);
    assert_eq!((report.damaged, store.start(LOG)), (vec![], start.clone()));
    assert_eq!(records(&store), all_but(|index| index <= 30));
    store.flush_and_close().expect("no fault");
    for name in ["start", "start-copy"] {
        sim.disk.remove_file(&folder().join(name)).expect("there");
    }
    let (store, _) = open(&sim);
    assert_eq!(store.start(LOG), LogStart { app: Bytes::new(), ..start });
    assert_eq!(records(&store), all_but(|index| index <= 30));
}

#[test]
fn a_lost_or_damaged_journal_takes_no_log_with_it() {
    let whole = written();
    let names = |sim: &SimEnv| {
        let dir = Path::new("/d/shard-0/journal");
        let names = sim.disk.list(dir).expect("there");
        names.iter().map(|name| dir.join(name)).collect::<Vec<_>>()
    };
    for path in names(&whole) {
        whole.disk.remove_file(&path).expect("there");
    }
    let (store, report) = open(&whole);
    assert!(report.journal.is_some());
    // Its votes are unknown, so it must not vote as before.
    assert_eq!(store.damage(LOG).map(|end| end.term), Some(u64::MAX));
    assert_eq!((records(&store), store.hard_state(LOG).term), (all_but(|_| false), TERM));

    // A round in the middle of the journal, of a node that was killed.
    let sim = SimEnv::new(1);
    let (mut store, _) = open(&sim);
    store.create_log(LOG, LogMeta::default(), config()).expect("creates");
    for index in 1..=ENTRIES {
        store.stage(LOG, vec![entry(index, 2 * (index as i64 - 1))], None).expect("stages");
        round(&mut store);
    }
    drop(store);
    sim.disk.kill();
    let longest = |path: &PathBuf| {
        sim.disk.open(path, OpenMode::Read).and_then(|file| file.len()).expect("there")
    };
    let path = names(&sim).into_iter().max_by_key(longest).expect("a journal");
    flip(&sim, &path, 10 * 4096 + 60);
    let (mut store, report) = open(&sim);
    assert!(report.journal.is_some_and(|why| why.contains("damaged at byte")));
    assert_eq!(records(&store), all_but(|_| false), "the segments have it");
    store.bridge(LOG).expect("no fault");
    assert_eq!((records(&store), store.missing(LOG)), (all_but(|_| false), vec![]));
    round(&mut store);
    drop(store);
    sim.disk.crash(&*sim.random);
    let (store, report) = open(&sim);
    assert_eq!((report.journal, report.damaged), (None, vec![]));
    assert_eq!(records(&store), all_but(|_| false));
}

/// Stages the entries from `first` on in `term`, one per round.
fn write_term(store: &mut Store, first: u64, term: u64) {
    for index in first..=ENTRIES {
        let offset = 2 * (index as i64 - 1);
        let mut batch = entry(index, offset).batch.to_vec();
        stamp(&mut batch, offset, term as i32);
        let entry = LogEntry { index, term, batch: batch.into() };
        store.stage(LOG, vec![entry], None).expect("stages");
        round(store);
    }
}

#[test]
fn no_journal_fault_removes_segments_after_a_leader_change() {
    fn keep(sim: &SimEnv, path: &Path, bytes: u64) {
        let file = sim.disk.open(path, OpenMode::ReadWrite).expect("there");
        file.set_len(bytes).expect("open");
    }
    type Fault = fn(&SimEnv, &Path);
    let faults: [(&str, Fault); 6] = [
        ("removed", |sim, path| sim.disk.remove_file(path).expect("there")),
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
            store.create_log(LOG, LogMeta::default(), config()).expect("creates");
            if leader_change {
                write_term(&mut store, 1, TERM - 1);
            }
            write_term(&mut store, if leader_change { 5 } else { 1 }, TERM);
            match clean_stop {
                true => store.flush_and_close().expect("no fault"),
                false => drop(store),
            }
            sim.disk.kill();
            let journal = Path::new("/d/shard-0/journal");
            for file in sim.disk.list(journal).expect("there") {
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

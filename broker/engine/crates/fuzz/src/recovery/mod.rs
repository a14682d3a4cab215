//! Journal and segment recovery. The input describes a history of writes (`history.rs`), followed
//! by damage to the files (`damage.rs`).

mod damage;
mod files;
mod history;

use std::fmt::Arguments;
use std::sync::LazyLock;

use bytes::Bytes;
use headrace_log::{
    HardState, LogEnd, LogEntry, LogStart, Markers, RecoveryReport, Store, StoreError,
};
use headrace_wire::batch::BatchHeader;
use headrace_wire::records::{read_all, Record};

use crate::input::Input;
use crate::memory;
use damage::{fault, Faults};
use files::{FileKind, LOG};
use history::{shutdown, step, History};

/// Covers the fixed read buffers and the simulated disk, whose files are on the heap.
const RECOVERY_BYTES: usize = 8 << 20;
/// More entries than any history writes. A forged log can claim to have 2^63.
const MAX_ENTRIES: usize = 64;

/// Everything that a replica learns from its recovered log.
struct Recovered {
    start: LogStart,
    end: LogEnd,
    hard_state: HardState,
    damage: Option<LogEnd>,
    /// Corruption that an index file covers is found by the read, so an entry can be unreadable.
    entries: Vec<Option<LogEntry>>,
}

/// Checks recovery from damage that the checksums can detect.
pub fn check(data: &[u8]) {
    let mut input = Input(data);
    let history = History::write(&mut input);
    let faults = damage::apply(&history, &mut input, false);
    let (store, report) = recover(&history).expect("damage is reported, and is not an error");
    let first = observe(&store);
    if faults.count(FileKind::Journal) == 0 {
        let log = first.as_ref().expect("the journal lists the log");
        assert!(log.damage.is_some() || log.end.index >= history.durable_index, "silent loss");
        let is_intact = log.damage.is_none() && log.entries.iter().all(Option::is_some);
        assert!(is_intact || !faults.is_empty(), "{report:?}");
    }
    // Only an index file can reveal every altered leader epoch, and a power loss may drop it.
    let has_indexes = history.closed_cleanly && faults.count(FileKind::Metadata) == 0;
    let check_term = has_indexes || !faults.altered_epoch;
    for entry in first.iter().flat_map(|log| &log.entries).flatten() {
        let is_source = |written: &LogEntry| {
            (written.term == entry.term || !check_term) && is_copy(entry, written, &history)
        };
        assert!(history.written.iter().any(is_source), "never written: {entry:?}");
    }

    drop(store);
    history.sim.disk.crash(&*history.sim.random);
    let (mut store, _) = recover(&history).expect("a recovered store can be reopened");
    if !faults.altered_epoch {
        check_agreement(first, observe(&store), &faults);
    }
    if store.damage(LOG).is_some() {
        check_salvage(&mut store, &history, &faults);
    }
}

/// Checks recovery from altered data with valid checksums, which reaches the decoders behind them.
/// Recovery may accept or reject that data, but must not panic or exceed its memory limit.
pub fn check_resealed(data: &[u8]) {
    let mut input = Input(data);
    let history = History::write(&mut input);
    damage::apply(&history, &mut input, true);
    if let Ok((store, _)) = recover(&history) {
        memory::within(RECOVERY_BYTES, || observe(&store));
    }
}

fn recover(history: &History) -> Result<(Store, RecoveryReport), StoreError> {
    let opened = memory::within(RECOVERY_BYTES, || history::open(&history.sim));
    trace(format_args!("recovery: {opened:?}"));
    opened
}

/// Explains an input when it is replayed.
fn trace(event: Arguments) {
    static ENABLED: LazyLock<bool> = LazyLock::new(|| std::env::var_os("FUZZ_INPUT").is_some());
    if *ENABLED {
        eprintln!("{event}");
    }
}

fn observe(store: &Store) -> Option<Recovered> {
    let log = store.log(LOG)?;
    let entry = |index| log.entries(index, index + 1, 1).ok()?.pop();
    Some(Recovered {
        start: log.start(),
        end: log.end(),
        hard_state: log.hard_state(),
        damage: store.damage(LOG),
        entries: (log.first_index()..=log.last_index()).take(MAX_ENTRIES).map(entry).collect(),
    })
}

/// A second recovery yields the same log. The exception is corruption in a segment that an index
/// file hid from the first recovery: the second may find it, report it and keep only a prefix.
fn check_agreement(first: Option<Recovered>, second: Option<Recovered>, faults: &Faults) {
    assert_eq!(first.is_some(), second.is_some(), "only one recovery has the log");
    let Some((first, second)) = first.zip(second) else { return };
    assert_eq!((first.start, first.hard_state), (second.start, second.hard_state));
    let is_corrupt = faults.count(FileKind::Segment) > 0;
    if !is_corrupt || second.damage.is_none() {
        assert_eq!((first.end, first.damage), (second.end, second.damage));
    }
    assert!(second.end.index <= first.end.index);
    for (first, second) in first.entries.iter().zip(&second.entries) {
        // Whether a read passes over a corrupt batch depends on the tail cache and the index.
        let is_unreadable = is_corrupt && (first.is_none() || second.is_none());
        assert!(first == second || is_unreadable, "{first:?}, then {second:?}");
    }
}

fn records(batch: &Bytes) -> Vec<Record> {
    read_all(batch.clone()).expect("the log returns valid batches")
}

/// Returns whether `entry` equals `written`, apart from its term and from compacted records.
fn is_copy(entry: &LogEntry, written: &LogEntry, history: &History) -> bool {
    let offsets = |batch| BatchHeader::parse(batch).map(|h| h.base_offset..h.next_offset());
    if entry.index != written.index || offsets(&entry.batch) != offsets(&written.batch) {
        return false;
    }
    let is_subset = || {
        let originals = records(&written.batch);
        records(&entry.batch).iter().all(|record| originals.contains(record))
    };
    entry.batch[16..] == written.batch[16..] || history.compacted && is_subset()
}

/// A salvaged log serves only records that were written, at their original offsets.
fn check_salvage(store: &mut Store, history: &History, faults: &Faults) {
    memory::within(RECOVERY_BYTES, || store.salvage(LOG, &Markers::new(), 0))
        .expect("a damaged log can be salvaged");
    history::sync(store);
    let written: Vec<Record> = history.written.iter().flat_map(|e| records(&e.batch)).collect();
    let salvaged = observe(store).expect("the log exists");
    assert_eq!(salvaged.damage, None);
    // The CRC does not cover base offsets, and several faults can alter them consistently.
    let check_offset = faults.count(FileKind::Segment) <= 1;
    for record in salvaged.entries.iter().flatten().flat_map(|entry| records(&entry.batch)) {
        let is_source = |written: &Record| {
            let offset = if check_offset { record.offset } else { written.offset };
            *written == Record { offset, ..record.clone() }
        };
        assert!(written.iter().any(is_source), "never written: {record:?}");
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    use step::{ADVANCE_START, APPEND, BACK_UP, CHECKPOINT, COMPACT, CONFLICT, ELECT, RESET, SYNC};
    let appends = [APPEND; 6];
    let histories = [
        [&[ELECT][..], &appends, &[SYNC, BACK_UP], &appends, &[SYNC, CONFLICT, APPEND]].concat(),
        [&appends[..], &appends, &[COMPACT, CHECKPOINT, ELECT, APPEND, SYNC]].concat(),
        [&[APPEND, RESET][..], &appends, &[ADVANCE_START, CHECKPOINT, APPEND, SYNC]].concat(),
    ];
    let mut seeds = Vec::new();
    for steps in histories {
        for ending in [shutdown::CLEAN, shutdown::KILL, shutdown::POWER_LOSS] {
            let mut history = vec![ending, steps.len() as u8];
            history.extend(steps.iter().flat_map(|&code| [code, 40]));
            let with_fault = |code| [&history[..], &[code, code + ending, 1, 30, 0, 2]].concat();
            seeds.extend((0..fault::COUNT).map(with_fault));
            seeds.push(history);
        }
    }
    seeds
}

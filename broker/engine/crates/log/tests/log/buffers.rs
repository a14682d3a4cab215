//! Segment writes that wait in memory while the journal keeps their batches durable.

use std::path::Path;

use bytes::Bytes;
use headrace_env::sim::SimEnv;
use headrace_log::{LogConfig, LogEntry, LogMeta, Removable, Store, StoreConfig, StoreError};
use headrace_wire::batch::stamp;
use headrace_wire::records::BatchBuilder;

const LOGS: u64 = 40;
const BUDGET_BYTES: u64 = 400_000;

fn entry(index: u64) -> LogEntry {
    let mut builder = BatchBuilder::new();
    builder.push(0, None, Some(&[index as u8; 930]), &[]);
    let mut batch = builder.build().unwrap().to_vec();
    stamp(&mut batch, index as i64 - 1, 1);
    LogEntry { index, term: 1, batch: Bytes::from(batch) }
}

fn open(sim: &SimEnv) -> Store {
    let config =
        StoreConfig { tail_cache_bytes: 0, write_buffer_bytes: BUDGET_BYTES, ..Default::default() };
    let (store, report) = Store::open(&sim.env, Path::new("/d"), 0, config).unwrap();
    assert!(report.damaged.is_empty());
    store
}

/// Appends the entry at `index` to every log in one round.
fn append(store: &mut Store, index: u64) {
    for id in 0..LOGS {
        store.create_log(id, LogMeta::default(), LogConfig::default()).unwrap();
        store.stage(id, vec![entry(index)], None).unwrap();
    }
    let round = store.take_round().unwrap().unwrap();
    round.write_and_sync().unwrap();
    store.round_done(round.seq());
    while store.write_due_buffers().unwrap() {}
}

/// Returns by how much the segment files are shorter than the logs.
fn unwritten_bytes(sim: &SimEnv, store: &Store) -> u64 {
    let files = sim.disk.files(Path::new("/d/shard-0/groups")).into_iter();
    let len = |path| sim.env.disk.open(path, headrace_env::OpenMode::Read).unwrap().len().unwrap();
    let files: Vec<_> = files.filter(|path| path.extension().is_some_and(|e| e == "log")).collect();
    let written: u64 = files.iter().map(|path| len(path)).sum();
    (0..LOGS).map(|id| store.log(id).unwrap().size_bytes()).sum::<u64>() - written
}

fn assert_entries(store: &Store, last: u64) {
    for id in 0..LOGS {
        let read = store.log(id).unwrap().entries(1, last + 1, u64::MAX).unwrap();
        assert_eq!(read, Vec::from_iter((1..=last).map(entry)));
    }
}

#[test]
fn writes_are_combined_within_the_budget_and_a_kill_loses_nothing() {
    let sim = SimEnv::new(1);
    let mut store = open(&sim);
    append(&mut store, 1);
    let writes_before = sim.disk.stats().writes;
    for index in 2..=100 {
        append(&mut store, index);
        assert!(unwritten_bytes(&sim, &store) <= BUDGET_BYTES);
    }
    let writes = sim.disk.stats().writes - writes_before;
    assert!(writes < 100 * LOGS / 6, "{writes} writes");
    assert!(unwritten_bytes(&sim, &store) > 0);
    assert_entries(&store, 100);
    drop(store);
    sim.disk.kill();
    assert_entries(&open(&sim), 100);
}

#[test]
fn maintenance_ends_the_wait_of_an_idle_log() {
    let sim = SimEnv::new(1);
    let mut store = open(&sim);
    append(&mut store, 1);
    assert!(unwritten_bytes(&sim, &store) > 0 && !store.survives_restart(0));
    store.maintain(0, &|_| Removable::default()).unwrap();
    while store.write_due_buffers().unwrap() {}
    assert!(unwritten_bytes(&sim, &store) == 0 && store.survives_restart(0));
}

#[test]
fn a_failed_write_stops_the_store_and_the_journal_keeps_the_batches() {
    let sim = SimEnv::new(1);
    let mut store = open(&sim);
    append(&mut store, 1);
    store.maintain(0, &|_| Removable::default()).unwrap();
    sim.disk.fail_write_after(1);
    assert!(matches!(store.write_due_buffers(), Err(StoreError::Io { .. })) && store.is_poisoned());
    assert_entries(&store, 1);
    drop(store);
    sim.disk.heal();
    sim.disk.kill();
    assert_entries(&open(&sim), 1);
}

#[test]
fn a_quarantine_includes_the_buffered_batches() {
    let sim = SimEnv::new(1);
    let mut store = open(&sim);
    (1..=3).for_each(|index| append(&mut store, index));
    store.quarantine_from(0, 1).unwrap();
    let preview = store.inspect(0).unwrap().run().unwrap();
    assert_eq!((preview.end_index, preview.missing), (3, Vec::new()));
}

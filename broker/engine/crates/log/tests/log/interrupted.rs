//! An interrupted startup must not change what recovery makes of damaged files.

use std::path::Path;

use headrace_env::sim::{SimDisk, SimEnv, SimRandom};
use headrace_env::{Disk, OpenMode};
use headrace_log::{HardState, LogEntry, LogMeta, Markers, Store, StoreConfig};
use headrace_wire::batch::stamp;

use crate::damage::{
    config, entry, flip, log_dir, open, populated_env, records, round, segments, LOG,
};

const JOURNAL: &str = "/d/shard-0/journal";

fn write(store: &mut Store, indexes: std::ops::RangeInclusive<u64>, term: u64) {
    for index in indexes {
        let offset = 2 * (index as i64 - 1);
        let mut batch = entry(index, offset).batch.to_vec();
        stamp(&mut batch, offset, term as i32);
        let entries = vec![LogEntry { index, term, batch: batch.into() }];
        store.stage(LOG, entries, Some(HardState { term, vote: 1, commit: 0 })).unwrap();
        round(store);
    }
}

/// Returns the damaged log's last term, and the records and losses after its salvage.
fn outcome(sim: &SimEnv) -> (Option<u64>, usize, Vec<(i64, i64)>) {
    let (mut store, _) = open(sim);
    let term = store.damage(LOG).map(|end| end.term);
    store.salvage(LOG, &Markers::new(), 0).unwrap();
    (term, records(&store).len(), store.missing(LOG))
}

/// Interrupts the startup at every step, in every way.
fn assert_same_outcome(damaged_env: impl Fn() -> SimEnv) {
    let expected = outcome(&damaged_env());
    assert!(expected.0.is_some(), "the log is not damaged");
    let fill = |disk: &SimDisk, step| disk.set_capacity_bytes(Some(disk.used_bytes() + 500 * step));
    let faults: [fn(&SimDisk, u64); 5] = [
        SimDisk::cut_power_after,
        SimDisk::fail_write_after,
        SimDisk::fail_sync_after,
        SimDisk::fail_one_sync_after,
        fill,
    ];
    for (number, fault) in faults.iter().enumerate() {
        for loses_power in [false, true] {
            for step in 0.. {
                let sim = damaged_env();
                fault(&sim.disk, step);
                let is_done =
                    Store::open(&sim.env, Path::new("/d"), 0, StoreConfig::default()).is_ok();
                match loses_power {
                    true => sim.disk.crash(&SimRandom::new(step)),
                    false => sim.disk.kill(),
                }
                sim.disk.set_capacity_bytes(None);
                assert_eq!(outcome(&sim), expected, "fault {number}, {loses_power}, step {step}");
                if is_done {
                    break;
                }
            }
        }
    }
}

/// A new journal repeats the round number in the truncation marker.
#[test]
fn lost_journal_after_a_truncation() {
    for index in [1, 2, 9] {
        assert_same_outcome(|| {
            let sim = SimEnv::new(1);
            let (mut store, _) = open(&sim);
            store.create_log(LOG, LogMeta::default(), config()).unwrap();
            write(&mut store, 1..=index, 1);
            write(&mut store, index..=30, 2);
            store.flush_and_close().unwrap();
            for path in sim.disk.files(Path::new(JOURNAL)) {
                sim.disk.remove_file(&path).unwrap();
            }
            sim.disk.sync_dir(Path::new(JOURNAL)).unwrap();
            sim
        });
    }
}

/// Only the truncation marker reveals this damage.
#[test]
fn journal_from_before_a_truncation() {
    assert_same_outcome(|| {
        let sim = populated_env();
        let (mut store, _) = open(&sim);
        write(&mut store, 61..=62, 3);
        let mut old = Vec::new();
        for path in sim.disk.files(Path::new(JOURNAL)) {
            let file = sim.disk.open(&path, OpenMode::Read).unwrap();
            old.push((path, file.read_vec_at(file.len().unwrap() as usize, 0).unwrap()));
        }
        write(&mut store, 63..=64, 3);
        write(&mut store, 62..=80, 4);
        store.flush_and_close().unwrap();
        for (path, content) in old {
            sim.disk.tamper(&path, |bytes| bytes.clone_from(&content));
        }
        sim
    });
}

#[test]
fn corrupt_or_missing_segment() {
    for (position, extension) in [(2, "idx"), (0, "log")] {
        assert_same_outcome(|| {
            let sim = populated_env();
            let segment = segments(&sim).remove(position);
            flip(&sim, &segment, 484);
            sim.disk.remove_file(&segment.with_extension(extension)).unwrap();
            sim.disk.sync_dir(&log_dir()).unwrap();
            sim
        });
    }
}

/// After a process crash and a lost journal, the page cache has the only copy of the entries.
#[test]
fn entries_that_outlive_their_journal_survive_a_later_power_loss() {
    for seed in 0..30 {
        let sim = SimEnv::new(seed);
        let (mut store, _) = open(&sim);
        store.create_log(LOG, LogMeta::default(), config()).unwrap();
        write(&mut store, 1..=60, 1);
        drop(store);
        sim.disk.kill();
        sim.disk.remove_dir_all(Path::new(JOURNAL)).unwrap();
        // The last segment stays in the log, or is quarantined behind a gap.
        if let Some(gap) = [None, Some(0), Some(1)][seed as usize % 3] {
            sim.disk.remove_file(&segments(&sim)[gap]).unwrap();
        }
        let preview = || open(&sim).0.inspect(LOG).unwrap().run().unwrap();
        let before = preview();
        assert_eq!(before.end_index, 60);
        sim.disk.crash(&*sim.random);
        let after = preview();
        assert_eq!((after.end_index, after.missing), (60, before.missing), "seed {seed}");
    }
}

/// If a failed sync went unnoticed, a checkpoint would free the journal's copy of the entries.
#[test]
fn a_failed_sync_during_a_quarantine_loses_nothing() {
    for (index, nth) in [1, 30, 60].into_iter().flat_map(|i| (0..20).map(move |nth| (i, nth))) {
        let sim = SimEnv::new(nth);
        let (mut store, _) = open(&sim);
        store.create_log(LOG, LogMeta::default(), config()).unwrap();
        write(&mut store, 1..=60, 1);
        sim.disk.fail_one_sync_after(nth);
        let is_done = store.quarantine_from(LOG, index).is_ok();
        assert!(is_done || nth < 19, "later syncs are not tested");
        sim.disk.heal();
        assert_eq!(store.flush_and_close().is_ok(), is_done);
        sim.disk.kill();
        open(&sim).0.flush_and_close().unwrap();
        sim.disk.crash(&*sim.random);
        let (_, count, missing) = outcome(&sim);
        assert_eq!((count, missing), (120, Vec::new()), "from {index}, sync {nth}");
    }
}

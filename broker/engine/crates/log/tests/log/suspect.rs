//! Suspect data is never deleted, and an I/O error is never taken for corruption.

use std::path::Path;

use headrace_env::sim::SimEnv;
use headrace_env::Disk;
use headrace_log::{LogMeta, Markers, RepairStatus, Store, StoreConfig, StoreError};

use crate::damage::{
    all_but, config, first_index, flip, live_journal_files, log_dir, open, populated_env, records,
    round, segments, write_term, END, LOG, TERM,
};

/// Kills a store whose log was created in a preallocated journal file.
fn killed_env() -> SimEnv {
    let sim = SimEnv::new(1);
    let small = StoreConfig { journal_bytes: 1 << 20, ..StoreConfig::default() };
    let (mut store, _) = Store::open(&sim.env, Path::new("/d"), 0, small).unwrap();
    for id in [LOG + 1, LOG + 2] {
        let mut checkpoint = store.take_checkpoint().unwrap();
        checkpoint.run();
        store.checkpoint_done(checkpoint).unwrap();
        store.create_log(id, LogMeta::default(), config()).unwrap();
        round(&mut store);
    }
    store.create_log(LOG, LogMeta::default(), config()).unwrap();
    write_term(&mut store, 1, TERM);
    drop(store);
    sim.disk.kill();
    sim
}

#[test]
fn a_journal_that_ends_early_deletes_no_log() {
    for blocks in 2..8 {
        for is_cut in [true, false] {
            let sim = killed_env();
            let [journal] = &live_journal_files(&sim)[..] else { panic!("expected one file") };
            sim.disk.tamper(journal, |bytes| match is_cut {
                true => bytes.truncate(blocks * 4096),
                false => bytes[blocks * 4096..].fill(0),
            });
            let (store, report) = open(&sim);
            assert_eq!(records(&store), all_but(|_| false), "{blocks} blocks, cut: {is_cut}");
            assert_eq!(report.journal.is_some(), is_cut);
            // The log's votes are unknown if its creation was lost.
            assert_eq!(store.damage(LOG).is_some(), is_cut || blocks <= 3);
        }
    }
}

#[test]
fn no_series_of_starts_deletes_quarantined_segments_or_the_damage_marker() {
    for (series, removed) in (0..64).flat_map(|series| [(series, 1), (series, usize::MAX)]) {
        let sim = populated_env();
        let all = segments(&sim);
        let first = all.get(removed).map_or(u64::MAX, |path| first_index(path));
        let expected = all_but(|index| index < first);
        all.iter().take(removed).for_each(|path| sim.disk.remove_file(path).unwrap());
        // The first start always lacks its journal. Each may end before the log is created again.
        for (loses_journal, creates) in (0..3).map(|at| ((series | 1) >> at, series >> (3 + at))) {
            if loses_journal & 1 == 1 {
                sim.disk.remove_dir_all(Path::new("/d/shard-0/journal")).unwrap();
            }
            let (mut store, _) = open(&sim);
            if creates & 1 == 1 {
                store.create_log(LOG, LogMeta::default(), config()).unwrap();
                round(&mut store);
            }
            drop(store);
            sim.disk.kill();
        }
        let (mut store, _) = open(&sim);
        store.create_log(LOG, LogMeta::default(), config()).unwrap();
        assert!(store.damage(LOG).is_some(), "series {series:06b}, {removed} removed");
        store.salvage(LOG, &Markers::new(), 0).unwrap();
        assert_eq!(records(&store), expected, "series {series:06b}, {removed} removed");
    }
}

#[test]
fn no_unreadable_file_changes_the_log() {
    let states: [fn() -> SimEnv; 2] = [populated_env, killed_env];
    for state in states {
        for path in state().disk.files(Path::new("/d")) {
            let sim = state();
            sim.disk.set_unreadable(Some(&path));
            let opened = Store::open(&sim.env, Path::new("/d"), 0, StoreConfig::default());
            assert!(matches!(opened, Ok(_) | Err(StoreError::Io { .. })), "{opened:?}");
            drop(opened);
            sim.disk.kill();
            sim.disk.set_unreadable(None);
            let (store, report) = open(&sim);
            assert_eq!((report.journal, store.damage(LOG)), (None, None), "{path:?}");
            assert_eq!(records(&store), all_but(|_| false), "{path:?}");
        }
    }
}

#[test]
fn a_corrupt_or_lost_damage_marker_still_marks_the_log() {
    for is_lost in [false, true] {
        let (sim, marker) = (populated_env(), log_dir().join("damage"));
        sim.disk.remove_file(segments(&sim).last().unwrap()).unwrap();
        open(&sim).0.flush_and_close().unwrap();
        match is_lost {
            true => sim.disk.remove_file(&marker).unwrap(),
            false => flip(&sim, &marker, 3),
        }
        assert_eq!(open(&sim).0.damage(LOG).map(|end| end.term), Some(u64::MAX));
    }
}

#[test]
fn salvage_stops_at_a_read_error() {
    let sim = populated_env();
    sim.disk.remove_file(&segments(&sim)[2]).unwrap();
    let (mut store, _) = open(&sim);
    let quarantined = sim.disk.files(&log_dir());
    let mut files = quarantined.iter().filter(|path| !path.ends_with("unrepaired.aside"));
    let last = files.rfind(|path| path.extension().is_some_and(|e| e == "aside"));
    sim.disk.set_unreadable(last.map(|path| path.as_path()));
    assert!(matches!(store.salvage(LOG, &Markers::new(), 0), Err(StoreError::Io { .. })));
    assert_eq!(store.damage(LOG), Some(END));
}

#[test]
fn fillers_replace_only_corrupt_batches_and_keep_the_original() {
    let sim = populated_env();
    let path = segments(&sim).swap_remove(0);
    let (mut store, _) = open(&sim);
    flip(&sim, &path, 500);
    let corrupt = first_index(&path) + 1;
    assert!(store.log(LOG).unwrap().entries(corrupt, corrupt + 1, 1).is_err());
    let mut job = Box::new(store.take_repair(0).unwrap());
    job.give_up(Markers::new());

    sim.disk.set_unreadable(Some(&path));
    job.run();
    let Ok(RepairStatus::NeedsEntries(mut job, unreadable)) = store.repair_done(job) else {
        panic!("an unreadable segment was replaced")
    };
    assert!(unreadable.is_io_error);

    sim.disk.set_unreadable(None);
    job.run();
    assert!(matches!(store.repair_done(job), Ok(RepairStatus::Done)));
    store.flush_and_close().unwrap();
    let (store, _) = open(&sim);
    assert_eq!(records(&store), all_but(|index| index == corrupt));
    assert_eq!(store.missing(LOG), [(2, 4)]);
    let names = sim.disk.list(&log_dir()).unwrap();
    let count = |suffix| names.iter().filter(|name| name.ends_with(suffix)).count();
    assert_eq!((count(".aside"), count(".cleaned")), (1, 0));

    // Compaction may have removed the original's records by now, so a salvage must not read it.
    drop(store);
    sim.disk.remove_file(&path).unwrap();
    let (mut store, _) = open(&sim);
    store.salvage(LOG, &Markers::new(), 0).unwrap();
    assert_eq!(store.missing(LOG)[0].0, 0);
}

#[test]
fn a_segment_is_quarantined_although_the_previous_one_ends_with_corruption() {
    let sim = populated_env();
    let (mut store, _) = open(&sim);
    let index = first_index(&segments(&sim)[2]);
    sim.disk.tamper(&segments(&sim)[1], |bytes| *bytes.last_mut().unwrap() ^= 1);
    store.quarantine_from(LOG, index).unwrap();
    assert_eq!((store.log(LOG).unwrap().last_index(), store.damage(LOG)), (index - 1, Some(END)));
}

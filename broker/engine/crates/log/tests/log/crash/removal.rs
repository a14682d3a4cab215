//! Crashes while a log is being removed or discarded.

use std::path::PathBuf;

use super::*;

/// A checkpoint must not skip a removed log before the removal is durable.
#[test]
fn log_is_intact_if_a_crash_undoes_its_removal() {
    for seed in seeds(60) {
        let mut run = Run::new(seed);
        // Without background checkpoints, a full journal eventually forces a blocking one.
        for _ in 0..=seed / 2 % 30 {
            assert!((0..12).all(|_| run.append(1, false)) && run.move_start(1, false));
            let round = run.store().take_round().unwrap().unwrap();
            round.write_and_sync().unwrap();
            run.store().round_done(round.seq());
        }
        run.durable = run.current.clone();
        assert!(run.remove(1));
        if seed % 2 == 0 {
            assert!(run.checkpoint() && run.checkpoint());
        } else {
            assert!((0..60).all(|_| run.append(2, false)));
            let _never_written = run.store().take_round().unwrap();
        }
        let expected = run.durable[&1].clone();
        run.crash();
        assert_eq!(run.current[&1], expected);
    }
}

/// Checkpoints can free the round of a removal while its file task is still waiting.
#[test]
fn removed_log_does_not_return_if_its_directory_remains() {
    for seed in seeds(10) {
        let mut run = Run::new(seed);
        assert!((0..12).all(|_| run.append(1, false)) && run.round() && run.remove(1));
        for _ in 0..60 {
            assert!((0..12).all(|_| run.append(2, false)) && run.round() && run.checkpoint());
        }
        run.kill();
        assert_eq!(run.store().log_ids(), [2]);
    }
}

/// A real directory still exists while its files are being removed.
#[test]
fn checkpoint_ignores_files_that_a_removal_has_taken() {
    let mut run = Run::new(1);
    let dir = Path::new("/data/shard-0/groups/0000000000000001");
    while run.job.as_ref().is_none_or(|job| format!("{job:?}").contains("(0 ")) {
        assert!(run.append(1, false) && run.move_start(1, false) && run.round());
    }
    assert!(run.remove(1));
    run.sim.disk.fail_dir_sync(dir, std::io::ErrorKind::NotFound);
    assert!(run.checkpoint());
}

/// A restart would repeat the discard, and so drop the new entries.
#[test]
#[should_panic(expected = "the log is being discarded")]
fn log_accepts_no_entries_until_its_discard_is_durable() {
    let mut run = Run::new(1);
    assert!(run.append(1, false) && run.round());
    run.store().begin_discard(1).unwrap();
    run.store().run_file_tasks().unwrap();
    assert!(run.round());
    (run.current, run.min_term) = (Models::new(), run.max_term);
    run.append(1, false);
}

#[test]
fn interrupted_discard_leaves_a_whole_or_an_empty_log() {
    for seed in seeds(6).take(200) {
        for operations in 0.. {
            let mut run = Run::new(seed);
            for _ in 0..8 {
                assert!((0..12).all(|_| run.append(1, false)) && run.round() && run.checkpoint());
            }
            assert!(run.move_start(1, false) && run.round());
            // Recovery may quarantine the journal's entries, but never the remaining segments.
            let has_journal_entries = seed % 4 < 2;
            if !has_journal_entries {
                run.crash();
            }
            let whole = run.current.clone();
            let hard = HardState { commit: 0, ..whole[&1].hard };
            let empty = Models::from([(1, Model { hard, ..Model::default() })]);
            run.store().begin_discard(1).unwrap();
            run.sim.disk.cut_power_after(operations);
            let is_done = run.store().run_file_tasks().is_ok()
                && run.round()
                && run.store().run_file_tasks().is_ok();
            (run.store, run.job) = (None, None);
            match seed % 2 {
                0 => run.sim.disk.crash(&*run.sim.random),
                _ => run.sim.disk.kill(),
            }
            // The first restart may be interrupted too.
            run.sim.disk.cut_power_after(below(&run.sim.random, 100));
            drop(open_store(&run.sim, &run.config, run.is_sharing));
            run.sim.disk.crash(&*run.sim.random);
            assert_eq!(run.open(), []);
            let files = run.sim.disk.files(Path::new("/data"));
            let is_quarantined = |path: &PathBuf| path.extension().is_some_and(|e| e == "aside");
            assert!(has_journal_entries || !files.iter().any(is_quarantined), "{files:?}");
            let found = run.read_all(std::slice::from_ref(&whole));
            let is_discarded = found == empty && run.store().is_marked_lost(1);
            assert!(is_discarded || (found == whole && !is_done), "{operations}: {found:?}");
            // The discard must not be repeated on the next log.
            (run.current, run.committed) = (found, BTreeMap::new());
            run.min_term = run.max_term + 1;
            assert!(run.append(1, false) && run.round());
            run.crash();
            if is_done {
                break;
            }
        }
    }
}

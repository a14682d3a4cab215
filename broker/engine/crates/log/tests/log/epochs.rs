//! Corrupt leader epochs, which no checksum covers.

use std::path::Path;

use headrace_env::sim::SimEnv;
use headrace_env::{Disk, OpenMode};
use headrace_log::{HardState, LogEntry, LogMeta, Markers, SalvagePreview};
use headrace_wire::batch::{begin_epoch, raft_only, stamp};

use crate::damage::{
    all_but, config, cut, entry, epoch_at, first_index, flip, open, populated_env, records, round,
    segments, END, ENTRIES, LOG, TERM,
};

/// Returns the term and the index of the last readable entry.
fn readable_end(preview: &SalvagePreview) -> (u64, u64) {
    let tail = preview.lost.last().filter(|lost| lost.indexes.end > preview.end_index);
    (preview.last_term, tail.map_or(preview.end_index, |lost| lost.indexes.start - 1))
}

/// Raft compares terms, so a corrupt epoch must never be accepted as an entry's term.
#[test]
fn corrupt_epoch_is_detected_without_index_file() {
    for (segment, batch) in [(2, 0), (2, 3), (0, 1), (usize::MAX, 1)] {
        let sim = populated_env();
        let all = segments(&sim);
        let path = all.get(segment).unwrap_or(&all[all.len() - 1]);
        let corrupt_index = first_index(path) + batch as u64;
        sim.disk.remove_file(&path.with_extension("idx")).unwrap();
        flip(&sim, path, epoch_at(&sim, path, batch) + 3);
        let (mut store, report) = open(&sim);
        assert_eq!((report.damaged.len(), store.damage(LOG)), (1, Some(END)), "{corrupt_index}");
        let kept = store.log(LOG).unwrap().last_index();
        assert!(kept < corrupt_index, "{kept} entries are kept, and {corrupt_index} is wrong");
        // The records themselves are intact.
        store.salvage(LOG, &Markers::new(), 0).unwrap();
        assert_eq!((records(&store), store.missing(LOG)), (all_but(|_| false), vec![]));
    }
}

#[test]
fn records_never_keep_an_epoch_between_those_of_two_terms() {
    // As in Raft, each term begins without records.
    const TERMS: [u64; 7] = [2, 2, 2, 529, 529, 529, 1_100];
    let epoch_bits = (1..6).flat_map(|batch| (0..12).map(move |bit| (batch, bit)));
    for ((corrupt, bit), has_journal) in epoch_bits.flat_map(|at| [(at, true), (at, false)]) {
        let sim = SimEnv::new(1);
        let (mut store, _) = open(&sim);
        store.create_log(LOG, LogMeta::default(), config()).unwrap();
        for (index, term) in (1..).zip(TERMS) {
            let log = store.log(LOG).unwrap();
            let mut batch = match log.last_term() == term {
                true => entry(index, 0).batch.to_vec(),
                false => begin_epoch(0, term as i32, log.last_term() as i32),
            };
            stamp(&mut batch, log.end_offset(), term as i32);
            let hard = HardState { term, vote: 0, commit: index - 1 };
            let entry = LogEntry { index, term, batch: batch.into() };
            store.stage(LOG, vec![entry], Some(hard)).unwrap();
            round(&mut store);
        }
        store.flush_and_close().unwrap();
        let path = segments(&sim).pop().unwrap();
        sim.disk.remove_file(&path.with_extension("idx")).unwrap();
        let position = epoch_at(&sim, &path, corrupt) as usize + 3 - bit / 8;
        sim.disk.tamper(&path, |bytes| bytes[position] ^= 1 << (bit % 8));
        if !has_journal {
            sim.disk.remove_dir_all(Path::new("/d/shard-0/journal")).unwrap();
        }
        let (store, _) = open(&sim);
        let kept = store.log(LOG).unwrap().last_index();
        assert!(kept <= corrupt as u64, "{kept} entries, with bit {bit} of batch {corrupt} wrong");
        assert!(store.damage(LOG).is_some());
    }
}

#[test]
fn corrupt_epoch_of_the_last_readable_entry_is_detected() {
    for lost in [0, 1] {
        let sim = populated_env();
        let (path, corrupt_index) = (segments(&sim).pop().unwrap(), ENTRIES - lost);
        sim.disk.remove_file(&path.with_extension("idx")).unwrap();
        flip(&sim, &path, epoch_at(&sim, &path, (corrupt_index - first_index(&path)) as usize) + 3);
        cut(&sim, &path, 100 * lost);
        let (mut store, _) = open(&sim);
        assert_eq!((store.damage(LOG), store.hard_state(LOG).term), (Some(END), TERM));
        assert_eq!(store.log(LOG).unwrap().last_index(), corrupt_index - 1);
        store.salvage(LOG, &Markers::new(), 0).unwrap();
        assert_eq!(records(&store), all_but(|index| index > corrupt_index));
    }
}

/// The other replicas would adopt the term, and take a high one for a forced recovery.
#[test]
fn a_corrupt_epoch_that_the_journal_cannot_confirm_does_not_become_the_term() {
    for (has_journal, has_records) in [(false, false), (false, true), (true, false), (true, true)] {
        let sim = populated_env();
        let mut last = match has_records {
            true => entry(ENTRIES + 1, 0).batch.to_vec(),
            false => raft_only(0, 0, -1, b"members"),
        };
        stamp(&mut last, END.offset, TERM as i32 | 1 << 28);
        let file = sim.disk.open(&segments(&sim).pop().unwrap(), OpenMode::ReadWrite).unwrap();
        file.write_all_at(&last, file.len().unwrap()).and_then(|()| file.sync_data()).unwrap();
        if !has_journal {
            sim.disk.remove_dir_all(Path::new("/d/shard-0/journal")).unwrap();
        }
        let (store, _) = open(&sim);
        let state = (store.log(LOG).unwrap().last_index(), store.hard_state(LOG).term);
        assert_eq!(state, (ENTRIES, TERM), "journal: {has_journal}, records: {has_records}");
        assert_eq!(store.damage(LOG).is_none(), has_journal);
    }
}

/// The last term ranks replicas for a forced recovery, so a higher one would select a stale log.
#[test]
fn a_corrupt_epoch_does_not_raise_the_last_term_of_a_log_without_a_journal() {
    for (index, has_gap) in (1..=ENTRIES).flat_map(|index| [(index, false), (index, true)]) {
        let sim = populated_env();
        let all = segments(&sim);
        let path = all.iter().rfind(|path| first_index(path) <= index).unwrap();
        sim.disk.remove_file(&path.with_extension("idx")).unwrap();
        flip(&sim, path, epoch_at(&sim, path, (index - first_index(path)) as usize) + 2);
        if has_gap {
            sim.disk.remove_file(&all[1]).unwrap();
        }
        sim.disk.remove_dir_all(Path::new("/d/shard-0/journal")).unwrap();
        let preview = open(&sim).0.inspect(LOG).unwrap().run().unwrap();
        assert_eq!(readable_end(&preview), (TERM, ENTRIES), "entry {index}, gap: {has_gap}");
    }
}

#[test]
fn a_term_that_a_salvage_began_is_not_taken_for_a_corrupt_epoch() {
    let sim = populated_env();
    cut(&sim, &segments(&sim).pop().unwrap(), 100);
    let (mut store, _) = open(&sim);
    store.salvage(LOG, &Markers::new(), 0).unwrap();
    store.flush_and_close().unwrap();
    // This rewrites the file that records the term.
    let (mut store, _) = open(&sim);
    store.acknowledge_losses(LOG).unwrap();
    store.flush_and_close().unwrap();
    sim.disk.remove_dir_all(Path::new("/d/shard-0/journal")).unwrap();
    let preview = open(&sim).0.inspect(LOG).unwrap().run().unwrap();
    assert_eq!(readable_end(&preview), (TERM + 1, ENTRIES));
}

#[test]
fn the_only_entry_of_a_salvage_survives_a_crash_before_the_next_round() {
    let sim = populated_env();
    let path = segments(&sim).pop().unwrap();
    sim.disk.remove_file(&path.with_extension("idx")).unwrap();
    flip(&sim, &path, epoch_at(&sim, &path, (ENTRIES - first_index(&path)) as usize));
    sim.disk.remove_dir_all(Path::new("/d/shard-0/journal")).unwrap();
    open(&sim).0.salvage(LOG, &Markers::new(), 0).unwrap();
    assert_eq!(records(&open(&sim).0), all_but(|_| false));
}

#[test]
fn an_earlier_salvage_does_not_explain_a_corrupt_epoch() {
    for index in [ENTRIES - 1, ENTRIES] {
        let sim = populated_env();
        let (mut store, _) = open(&sim);
        store.quarantine_from(LOG, 3).unwrap();
        store.salvage(LOG, &Markers::new(), 0).unwrap();
        store.flush_and_close().unwrap();
        let path = segments(&sim).into_iter().rfind(|path| first_index(path) <= index).unwrap();
        sim.disk.remove_file(&path.with_extension("idx")).unwrap();
        flip(&sim, &path, epoch_at(&sim, &path, (index - first_index(&path)) as usize) + 2);
        sim.disk.remove_dir_all(Path::new("/d/shard-0/journal")).unwrap();
        let preview = open(&sim).0.inspect(LOG).unwrap().run().unwrap();
        assert_eq!(readable_end(&preview), (TERM + 1, ENTRIES), "entry {index}");
    }
}

//! Truncations of a segment that has a corrupt batch.

use headrace_env::sim::SimEnv;
use headrace_log::{HardState, LogEnd, LogEntry, LogMeta};
use headrace_wire::batch::stamp;

use crate::damage::{config, entry, epoch_at, flip, open, round, segments, LOG, TERM};

#[test]
fn a_truncation_does_not_take_the_end_offset_from_a_corrupt_batch() {
    for corrupt in 1..=3 {
        let sim = SimEnv::new(1);
        let (mut store, _) = open(&sim);
        store.create_log(LOG, LogMeta::default(), config()).unwrap();
        let entries = (1..=4).map(|index| entry(index, 2 * (index as i64 - 1))).collect();
        store.stage(LOG, entries, Some(HardState { term: TERM, vote: 1, commit: 3 })).unwrap();
        round(&mut store);
        store.flush_and_close().unwrap();
        let path = &segments(&sim)[0];
        // The last byte of the base offset, which no checksum covers.
        flip(&sim, path, epoch_at(&sim, path, corrupt - 1) - 5);
        let (mut store, _) = open(&sim);
        let (term, mut batch) = (TERM + 1, entry(4, 6).batch.to_vec());
        stamp(&mut batch, 6, term as i32);
        let replacement = LogEntry { index: 4, term, batch: batch.into() };
        store.stage(LOG, vec![replacement], Some(HardState { term, vote: 0, commit: 3 })).unwrap();
        round(&mut store);
        let log = store.log(LOG).unwrap();
        assert_eq!(log.end(), LogEnd { index: 4, term, offset: 8 }, "{corrupt}");
        assert_eq!(log.read(6, 1, 8, true).unwrap().next_offset, 8, "{corrupt}");
    }
}

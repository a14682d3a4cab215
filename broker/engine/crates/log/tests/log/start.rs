//! Corruption in the deleted entries of the segment that holds the log start.

use headrace_env::Disk;
use headrace_log::{LogStart, Markers};

use crate::damage::{
    all_but, first_index, flip, open, populated_env, records, segments, LOG, TERM,
};

#[test]
fn corruption_before_the_log_start_loses_no_record() {
    for position in 0..segments(&populated_env()).len() {
        for deleted in 1..4 {
            let sim = populated_env();
            let segment = segments(&sim)[position].clone();
            let index = first_index(&segment) + deleted - 1;
            let offset = 2 * index as i64;
            let start = LogStart { index, term: TERM, offset, ..LogStart::default() };
            let (mut store, _) = open(&sim);
            store.truncate_prefix(LOG, start).unwrap();
            store.flush_and_close().unwrap();
            // Without an index file, the segment is scanned up to its corrupt first batch.
            sim.disk.remove_file(&segment.with_extension("idx")).unwrap();
            flip(&sim, &segment, 64 + 120);
            let (mut store, _) = open(&sim);
            store.salvage(LOG, &Markers::new(), 0).unwrap();
            assert_eq!(store.missing(LOG), [], "segment {position}, start {index}");
            assert_eq!(records(&store), all_but(|entry| entry <= index));
        }
    }
}

//! Replays a partition of an internal topic into a coordinator.

use std::sync::Arc;
use std::time::{Duration, Instant};

use headrace_cluster::PartitionError;
use headrace_wire::marker::Marker;
use headrace_wire::records::{batches, RecordIter};

use super::log::{Chunk, TopicLog};
use super::machine::StateMachine;
use crate::disk::DiskReads;

/// Bytes read and applied per step on a blocking thread.
const STEP_BYTES: usize = 4 << 20;
/// Poll interval while the tail of the log is uncommitted.
const COMMIT_POLL: Duration = Duration::from_millis(20);

#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    #[error(transparent)]
    Log(#[from] PartitionError),
    /// A step panicked. The panic has already been logged.
    #[error("loading was aborted")]
    Aborted,
}

#[derive(Debug, Default)]
pub(super) struct LoadStats {
    pub(super) records: u64,
    /// Unrecognized or malformed records and batches.
    pub(super) skipped: u64,
    pub(super) duration: Duration,
}

/// Replays the log up to its current end offset. There are no concurrent appends: earlier hosts
/// have drained their writes, and the epoch fences earlier leaders.
pub(super) async fn load<L: TopicLog, M: StateMachine>(
    disk: &DiskReads,
    log: &Arc<L>,
    mut coordinator: M,
) -> Result<(M, LoadStats), LoadError> {
    let started = Instant::now();
    let mut stats = LoadStats::default();
    let (mut next, end) = log.bounds();
    while next < end {
        let log = Arc::clone(log);
        let step = disk.load(move || {
            let outcome = log.read(next, STEP_BYTES).map(|chunk| apply(&mut coordinator, chunk));
            (coordinator, outcome)
        });
        let (returned, outcome) = step.await.map_err(|_| LoadError::Aborted)?;
        coordinator = returned;
        let (reached, step) = outcome?;
        stats.records += step.records;
        stats.skipped += step.skipped;
        if reached <= next {
            tokio::time::sleep(COMMIT_POLL).await;
        }
        next = next.max(reached);
    }
    stats.duration = started.elapsed();
    Ok((coordinator, stats))
}

fn apply<M: StateMachine>(coordinator: &mut M, chunk: Chunk) -> (i64, LoadStats) {
    let mut step = LoadStats::default();
    for batch in chunk.batches.into_iter().flat_map(batches) {
        let Ok((header, batch)) = batch else {
            step.skipped += 1;
            continue;
        };
        if header.is_control() {
            if !header.is_raft_only() {
                match Marker::parse(&header, &batch) {
                    Ok(marker) => coordinator.load_marker(&marker),
                    Err(_) => step.skipped += 1,
                }
            }
            continue;
        }
        let producer_id = header.is_transactional().then_some(header.producer_id);
        let Ok(records) = RecordIter::new(header, &batch) else {
            step.skipped += 1;
            continue;
        };
        for record in records {
            let applied = match record {
                Ok(record) => record.key.is_some_and(|key| {
                    coordinator.load(producer_id, &key, record.value.as_deref())
                }),
                Err(_) => false,
            };
            step.records += 1;
            step.skipped += u64::from(!applied);
        }
    }
    (chunk.next_offset, step)
}

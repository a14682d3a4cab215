//! Replays a partition of an internal topic into a coordinator.

use std::sync::Arc;
use std::time::{Duration, Instant};

use headrace_cluster::PartitionError;
use headrace_wire::marker::Marker;
use headrace_wire::records::{batches, RecordIter};

use crate::disk::DiskReads;
use crate::log::{Chunk, TopicLog};
use crate::machine::StateMachine;

/// Bytes read and applied per step on a blocking thread.
const STEP_BYTES: usize = 4 << 20;
/// Poll interval while the tail of the log is uncommitted.
const COMMIT_POLL: Duration = Duration::from_millis(20);

#[derive(Debug, thiserror::Error)]
pub(crate) enum LoadError {
    #[error(transparent)]
    Log(#[from] PartitionError),
    /// A step panicked. The panic has already been logged.
    #[error("loading was aborted")]
    Aborted,
}

#[derive(Debug, Default)]
pub(crate) struct LoadStats {
    pub(crate) records: u64,
    /// Unrecognized or malformed records and batches.
    pub(crate) skipped: u64,
    pub(crate) duration: Duration,
}

/// A state machine that has seen the log up to `next_offset`.
pub(crate) struct Replay<M> {
    coordinator: M,
    pub(crate) next_offset: i64,
    stats: LoadStats,
}

impl<M: StateMachine> Replay<M> {
    pub(crate) fn new(coordinator: M, log_start: i64) -> Self {
        Replay { coordinator, next_offset: log_start, stats: LoadStats::default() }
    }

    /// Applies the next committed records, if there are any.
    pub(crate) async fn step<L: TopicLog>(
        mut self,
        disk: &DiskReads,
        log: &Arc<L>,
    ) -> Result<Self, LoadError> {
        let log = Arc::clone(log);
        let step = disk.load(move || {
            let (reached, step) =
                apply(&mut self.coordinator, log.read(self.next_offset, STEP_BYTES)?);
            self.next_offset = self.next_offset.max(reached);
            self.stats.records += step.records;
            self.stats.skipped += step.skipped;
            Ok(self)
        });
        step.await.map_err(|_| LoadError::Aborted)?
    }
}

/// Replays the log up to its current end offset, continuing from `standby` if possible. There are
/// no concurrent appends: earlier hosts have drained their writes, and the epoch fences earlier
/// leaders.
pub(crate) async fn load<L: TopicLog, M: StateMachine>(
    disk: &DiskReads,
    log: &Arc<L>,
    standby: Option<Replay<M>>,
    config: M::Config,
    now_ms: i64,
) -> Result<(M, LoadStats), LoadError> {
    let started = Instant::now();
    let (start, end) = log.bounds();
    let mut replay = match standby.filter(|standby| (start..=end).contains(&standby.next_offset)) {
        Some(mut standby) => {
            standby.coordinator.configure(config);
            Replay::new(standby.coordinator, standby.next_offset)
        }
        None => Replay::new(M::new(config, now_ms), start),
    };
    while replay.next_offset < end {
        let next = replay.next_offset;
        replay = replay.step(disk, log).await?;
        if replay.next_offset == next {
            tokio::time::sleep(COMMIT_POLL).await;
        }
    }
    Ok((replay.coordinator, LoadStats { duration: started.elapsed(), ..replay.stats }))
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
                Ok(record) => record
                    .key
                    .is_some_and(|key| coordinator.load(producer_id, &key, record.value.as_ref())),
                Err(_) => false,
            };
            step.records += 1;
            step.skipped += u64::from(!applied);
        }
    }
    (chunk.next_offset, step)
}

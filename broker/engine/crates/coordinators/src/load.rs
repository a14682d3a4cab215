//! Replays a partition of an internal topic into a coordinator.

use std::time::{Duration, Instant};

use headrace_cluster::PartitionError;
use headrace_wire::marker::Marker;
use headrace_wire::records::{batches, RecordIter};

use crate::disk::DiskReads;
use crate::log::{Chunk, LogSource};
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
    #[error("the log was compacted during the replay")]
    Compacted,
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
    start_offset: i64,
    /// Records read since `start_offset`. The other offsets in that range were compacted away.
    records_read: i64,
    /// How many offsets had no record at the last [`Self::verify`].
    verified_gaps: i64,
    stats: LoadStats,
}

impl<M: StateMachine> Replay<M> {
    pub(crate) fn new(coordinator: M, log_start: i64) -> Self {
        Replay {
            coordinator,
            next_offset: log_start,
            start_offset: log_start,
            records_read: 0,
            verified_gaps: 0,
            stats: LoadStats::default(),
        }
    }

    /// Applies the next committed records, if there are any.
    pub(crate) async fn step(
        mut self,
        disk: &DiskReads,
        log: &impl LogSource,
    ) -> Result<Self, LoadError> {
        let log = log.clone();
        let step = disk.load(move || {
            let chunk = log.read(self.next_offset, STEP_BYTES)?;
            self.next_offset = self.next_offset.max(chunk.next_offset);
            self.records_read += count_records(&chunk, self.next_offset);
            apply(&mut self.coordinator, chunk, &mut self.stats);
            Ok(self)
        });
        step.await.map_err(|_| LoadError::Aborted)?
    }

    /// Checks that the replay has not missed a tombstone for a record that it applied.
    ///
    /// A removed tombstone leaves a gap in the offsets, and compaction has then also removed the
    /// key's earlier records. So after a new gap, all records read so far must still exist.
    pub(crate) async fn verify(
        mut self,
        disk: &DiskReads,
        log: &impl LogSource,
    ) -> Result<Self, LoadError> {
        let (mut offset, end) = (self.start_offset, self.next_offset);
        let gaps = end - offset - self.records_read;
        if gaps == self.verified_gaps {
            return Ok(self);
        }
        let log = log.clone();
        let count = disk.load(move || {
            let mut records = 0;
            while offset < end {
                let chunk = log.read(offset, STEP_BYTES)?;
                if chunk.next_offset <= offset {
                    break;
                }
                records += count_records(&chunk, end);
                offset = chunk.next_offset;
            }
            Ok::<_, PartitionError>(records)
        });
        if count.await.map_err(|_| LoadError::Aborted)?? != self.records_read {
            return Err(LoadError::Compacted);
        }
        self.verified_gaps = gaps;
        Ok(self)
    }
}

/// Replays the log up to its current end offset, continuing from `standby` if possible. There are
/// no concurrent appends: earlier hosts have drained their writes, and the epoch fences earlier
/// leaders.
pub(crate) async fn load<M: StateMachine>(
    disk: &DiskReads,
    log: &impl LogSource,
    standby: Option<Replay<M>>,
    config: M::Config,
    now_ms: i64,
) -> Result<(M, LoadStats), LoadError> {
    let started = Instant::now();
    let (start, end) = log.bounds();
    let mut replay = match standby.filter(|standby| (start..=end).contains(&standby.next_offset)) {
        Some(mut standby) => {
            standby.coordinator.configure(config);
            Replay { stats: LoadStats::default(), ..standby }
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
    let replay = replay.verify(disk, log).await?;
    Ok((replay.coordinator, LoadStats { duration: started.elapsed(), ..replay.stats }))
}

/// Counts the records and markers before offset `end`, from the batch headers alone.
fn count_records(chunk: &Chunk, end: i64) -> i64 {
    let headers =
        chunk.batches.iter().cloned().flat_map(batches).flatten().map(|(header, _)| header);
    let headers = headers.filter(|header| !header.is_raft_only() && header.base_offset < end);
    headers.map(|header| i64::from(header.record_count)).sum()
}

fn apply<M: StateMachine>(coordinator: &mut M, chunk: Chunk, stats: &mut LoadStats) {
    for batch in chunk.batches.into_iter().flat_map(batches) {
        let Ok((header, batch)) = batch else {
            stats.skipped += 1;
            continue;
        };
        if header.is_control() {
            if !header.is_raft_only() {
                match Marker::parse(&header, &batch) {
                    Ok(marker) => coordinator.load_marker(&marker),
                    Err(_) => stats.skipped += 1,
                }
            }
            continue;
        }
        let producer_id = header.is_transactional().then_some(header.producer_id);
        let Ok(records) = RecordIter::new(header, &batch) else {
            stats.skipped += 1;
            continue;
        };
        for record in records {
            let applied = match record {
                Ok(record) => record
                    .key
                    .is_some_and(|key| coordinator.load(producer_id, &key, record.value.as_ref())),
                Err(_) => false,
            };
            stats.records += 1;
            stats.skipped += u64::from(!applied);
        }
    }
}

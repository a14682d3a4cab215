//! Online repair of corrupt segments.
//!
//! Readers flag segments that they cannot read, and a throttled scrubber verifies all closed
//! segments. Unreadable entries are fetched from another replica, which is safe by Raft's log
//! matching property, and the rewritten segment replaces the corrupt one.
//!
//! Entry points: [`Store::take_repair`], [`RepairJob::run`] (any thread), [`Store::repair_done`].

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;

use bytes::Bytes;
use headrace_env::Disk;
use headrace_wire::batch::{self, BatchHeader};

use crate::damage::LenientReader;
use crate::segment::{Rewrite, Segment};
use crate::store::Task;
use crate::types::{LogEntry, LogMeta};
use crate::{LogId, Store, StoreError};

/// Average scrub rate per store.
const SCRUB_BYTES_PER_S: u64 = 4 << 20;
/// Delay before retrying when there are no closed segments.
const SCRUB_IDLE_MS: i64 = 60_000;

/// Scrubber progress.
#[derive(Debug, Default)]
pub(crate) struct Scrub {
    /// Log ID and base index of the last scrubbed segment.
    last: (LogId, u64),
    paused_until_ms: i64,
    /// Whether a job is in flight.
    busy: bool,
}

/// Verifies one segment, and repairs it once replacement entries are available.
pub struct RepairJob {
    log_id: LogId,
    disk: Arc<dyn Disk>,
    segment: Arc<Segment>,
    generation: u64,
    replacement: Replacement,
    poisoned: Arc<AtomicBool>,
    result: Option<Result<Outcome, StoreError>>,
}

enum Replacement {
    /// Only detect gaps.
    None,
    /// Entries from another replica, which has none before index `first`.
    Entries { entries: Vec<LogEntry>, first: u64 },
    /// No replica has the entries, so empty batches preserve their offsets.
    EmptyBatches,
}

enum Outcome {
    Intact,
    /// Index ranges of unreadable entries.
    Gaps(Vec<Range<u64>>),
    Repaired(Box<Segment>),
}

#[derive(Debug)]
pub enum RepairStatus {
    Done,
    /// Fetch these entries, pass them to [`RepairJob::fill`], and run the job again.
    NeedsEntries(Box<RepairJob>, Vec<Range<u64>>),
}

impl std::fmt::Debug for RepairJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "RepairJob(log {}, {})", self.log_id, self.segment.path.display())
    }
}

impl RepairJob {
    pub fn log_id(&self) -> LogId {
        self.log_id
    }

    /// Supplies replacement entries from another replica. Those before index `first` become empty
    /// batches.
    pub fn fill(&mut self, entries: Vec<LogEntry>, first: u64) {
        self.replacement = Replacement::Entries { entries, first };
    }

    /// Fills the gaps with empty batches, for use when there is no other replica.
    pub fn fill_with_empty(&mut self) {
        self.replacement = Replacement::EmptyBatches;
    }

    /// Verifies the segment and, given replacements, writes a repaired copy. Blocks, and keeps the
    /// result for [`Store::repair_done`].
    pub fn run(&mut self) {
        self.result = Some(self.step());
    }

    fn step(&mut self) -> Result<Outcome, StoreError> {
        let mut reader = LenientReader::for_segment(&self.segment);
        let header = self.segment.header;
        let mut out = match &self.replacement {
            Replacement::None => None,
            _ => Some(self.segment.rewrite(&*self.disk, header.cleaned_ms)?),
        };
        let mut position = Position {
            index: header.base_index,
            offset: header.base_offset,
            term: header.base_term,
        };
        let mut gaps = Vec::new();
        while let Some((index, batch_header, batch)) = reader.next() {
            if index > position.index {
                self.fill_gap(
                    &mut position,
                    (index, batch_header.base_offset),
                    out.as_mut(),
                    &mut gaps,
                )?;
            }
            position = Position {
                index: index + 1,
                offset: batch_header.next_offset(),
                term: batch_header.leader_epoch as u64,
            };
            if let Some(out) = &mut out {
                out.put(batch)?;
            }
        }
        let (index, offset) = self.segment.with(|body| (body.next_index, body.next_offset));
        if index > position.index {
            self.fill_gap(&mut position, (index, offset), out.as_mut(), &mut gaps)?;
        }
        match out {
            Some(out) if gaps.is_empty() => {
                let new = out.finish()?.with_mtime_of(&self.segment)?;
                // A failed directory sync must not be retried.
                let removed = self.segment.remove_index_early(&*self.disk, self.generation);
                removed.inspect_err(|_| self.poisoned.store(true, Ordering::Release))?;
                Ok(Outcome::Repaired(Box::new(new)))
            }
            Some(out) => out.abandon(&*self.disk).map(|()| Outcome::Gaps(gaps)),
            None if gaps.is_empty() => Ok(Outcome::Intact),
            None => Ok(Outcome::Gaps(gaps)),
        }
    }

    /// Fills the gap from `position` to `upto` (index, offset), or records it in `gaps`.
    fn fill_gap(
        &self,
        position: &mut Position,
        upto: (u64, i64),
        out: Option<&mut Rewrite>,
        gaps: &mut Vec<Range<u64>>,
    ) -> Result<(), StoreError> {
        let gap = position.index..upto.0;
        let replacement = match &self.replacement {
            Replacement::None => None,
            Replacement::Entries { entries, first } => {
                let fits = |entry: &&LogEntry| gap.contains(&entry.index);
                let in_gap: Vec<&LogEntry> = entries.iter().filter(fits).collect();
                position.batches_until(&in_gap, *first, upto)
            }
            Replacement::EmptyBatches => Some(position.empty_batches(upto)),
        };
        match (replacement, out) {
            (Some(batches), Some(out)) => {
                batches.into_iter().try_for_each(|batch| out.put(batch))?
            }
            _ => gaps.push(gap),
        }
        Ok(())
    }
}

/// The log position of the next entry.
#[derive(Clone, Copy)]
struct Position {
    index: u64,
    offset: i64,
    term: u64,
}

impl Position {
    /// Returns the batches from here to `upto`, if `entries` cover the range. Entries before the
    /// log start become empty batches.
    fn batches_until(
        &self,
        entries: &[&LogEntry],
        first: u64,
        upto: (u64, i64),
    ) -> Option<Vec<Bytes>> {
        let (index, offset) = match entries.first() {
            Some(entry) => (entry.index, BatchHeader::parse(&entry.batch).ok()?.base_offset),
            None => upto,
        };
        let mut filler = match index > self.index {
            true if index > first => return None,
            true => self.empty_batches((index, offset)),
            false => Vec::new(),
        };
        let batches: Vec<Bytes> = entries.iter().map(|entry| entry.batch.clone()).collect();
        let start = Position { index, offset, term: self.term };
        start.fits(&batches, upto).then(|| {
            filler.extend(batches);
            filler
        })
    }

    /// Whether `batches` are valid and exactly cover the range from here to `upto`.
    fn fits(&self, batches: &[Bytes], upto: (u64, i64)) -> bool {
        let mut offset = self.offset;
        let contiguous = batches.iter().all(|batch| {
            let Ok(header) = BatchHeader::parse(batch) else { return false };
            let fits = header.base_offset == offset && header.verify_crc(batch).is_ok();
            offset = header.next_offset();
            fits
        });
        contiguous && (self.index + batches.len() as u64, offset) == upto
    }

    fn empty_batches(&self, (index, offset): (u64, i64)) -> Vec<Bytes> {
        let epoch = i32::try_from(self.term).unwrap_or(i32::MAX);
        let count = index - self.index;
        let offset_count = offset - self.offset;
        let mut batches = Vec::new();
        if let Ok(offsets @ 1..) = i32::try_from(offset_count) {
            batches.push(Bytes::from(batch::emptied(self.offset, epoch, offsets)));
        }
        while (batches.len() as u64) < count {
            batches.push(batch::raft_only(offset, epoch, -1, batch::NO_CHANGE).into());
        }
        batches
    }
}

impl Store {
    /// Returns a job for a flagged segment or the next one due for scrubbing. Only one job runs at
    /// a time. `now_ms` is monotonic.
    pub fn take_repair(&mut self, now_ms: i64) -> Option<RepairJob> {
        if self.scrub.busy || self.cleaning || self.is_poisoned() {
            return None;
        }
        let target = match self.suspect_segment() {
            Some(target) => target,
            None if self.scrub.is_paused(now_ms) => return None,
            None => {
                let Some(target) = self.next_to_scrub() else {
                    self.scrub.paused_until_ms = now_ms + SCRUB_IDLE_MS;
                    return None;
                };
                let pause_ms = target.1.len().saturating_mul(1_000) / SCRUB_BYTES_PER_S;
                self.scrub.paused_until_ms =
                    now_ms + i64::try_from(pause_ms).unwrap_or(SCRUB_IDLE_MS);
                target
            }
        };
        let (log_id, segment) = target;
        self.scrub.busy = true;
        let (disk, generation) = (self.disk.clone(), segment.generation());
        Some(RepairJob {
            log_id,
            disk,
            segment,
            generation,
            replacement: Replacement::None,
            poisoned: self.poisoned.clone(),
            result: None,
        })
    }

    /// Returns a segment flagged by a reader, rolling it first if it is active.
    fn suspect_segment(&mut self) -> Option<(LogId, Arc<Segment>)> {
        let disk = self.disk.clone();
        let mut logs = self.logs.iter_mut().filter(|(_, log)| log.truncating_to.is_none());
        let (&log_id, log) = logs.find(|(_, log)| log.take_suspect())?;
        let find_suspect = |log: &crate::Log| {
            log.with(|state| state.segments.iter().position(|segment| segment.is_suspect()))
        };
        let ordinal = find_suspect(log)?;
        if ordinal + 1 == log.with(|state| state.segments.len()) {
            let rolled = log.roll(&*disk);
            self.poison_on_io_error(rolled).ok()?;
        }
        let segment = self.logs.get(&log_id)?.with(|state| state.segments.get(ordinal).cloned())?;
        Some((log_id, segment))
    }

    /// Returns the next closed segment, cycling through all logs.
    fn next_to_scrub(&mut self) -> Option<(LogId, Arc<Segment>)> {
        let (log_id, index) = self.scrub.last;
        let ids = self.log_ids();
        let from = ids.partition_point(|&id| id < log_id);
        let first_after = |id: LogId, index: u64| {
            self.logs[&id].with(|state| {
                let closed = state.segments.len().saturating_sub(1);
                let mut segments = state.segments[..closed].iter();
                segments.find(|segment| segment.header.base_index > index).cloned()
            })
        };
        let cycle = ids[from..].iter().chain(&ids[..from]).chain(ids.get(from));
        let target = cycle.enumerate().find_map(|(ordinal, &id)| {
            let after = if ordinal == 0 && id == log_id { index } else { 0 };
            first_after(id, after).map(|segment| (id, segment))
        })?;
        self.scrub.last = (target.0, target.1.header.base_index);
        Some(target)
    }

    /// Completes a job and installs the repaired segment, if any.
    ///
    /// # Errors
    /// `Io` if the files cannot be swapped, which poisons the store.
    pub fn repair_done(&mut self, mut job: Box<RepairJob>) -> Result<RepairStatus, StoreError> {
        self.scrub.busy = false;
        self.check_usable()?;
        let disk = self.disk.clone();
        let Some(log) = self.logs.get_mut(&job.log_id) else { return Ok(RepairStatus::Done) };
        let path = job.segment.path.display();
        let LogMeta { topic_id, partition } = job.segment.header.meta;
        match job.result.take().unwrap_or(Err(StoreError::Poisoned)) {
            Ok(Outcome::Intact) => job.segment.clear_suspect(),
            Ok(Outcome::Gaps(gaps)) => {
                tracing::error!(%topic_id, partition, %path, ?gaps, "unreadable entries found");
                self.scrub.busy = true;
                return Ok(RepairStatus::NeedsEntries(job, gaps));
            }
            Ok(Outcome::Repaired(new)) => {
                let replaced = log.replace(&*disk, &job.segment, job.generation, *new);
                if let Some(renamed) = self.poison_on_io_error(replaced)? {
                    self.files.push(job.log_id, self.done_round, Task::SyncReplacement(renamed));
                    tracing::warn!(%topic_id, partition, %path, "corrupt segment repaired");
                }
            }
            Err(error) => {
                tracing::warn!(%topic_id, partition, %error, "segment repair failed");
            }
        }
        Ok(RepairStatus::Done)
    }

    /// Abandons a job whose entries could not be fetched, and flags its segment for a retry.
    pub fn repair_failed(&mut self, job: &RepairJob) {
        self.scrub.busy = false;
        if let Some(log) = self.logs.get(&job.log_id) {
            log.flag_suspect(&job.segment);
        }
    }
}

impl Scrub {
    fn is_paused(&self, now_ms: i64) -> bool {
        now_ms < self.paused_until_ms
    }
}

//! Online repair of corrupt segments.
//!
//! Readers flag segments that they cannot read, and a throttled scrubber verifies all closed
//! segments. Unreadable entries are fetched from another replica, which is safe by Raft's log
//! matching property, and the rewritten segment replaces the corrupt one.
//!
//! Entry points: [`Store::take_repair`], [`RepairJob::run`] (any thread), [`Store::repair_done`].

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;

use bytes::Bytes;
use headrace_env::Disk;
use headrace_wire::batch::{self, BatchHeader};

use super::scrub::ScrubStep;
use super::Task;
use crate::filler::{self, Markers};
use crate::io_budget::Pacer;
use crate::segment::{LenientReader, Purpose, Replacement, Rewrite, Segment};
use crate::space::SpaceBudget;
use crate::types::{LogEntry, LogMeta};
use crate::{LogId, LogReader, Store, StoreError};

/// Delay before flagged segments are tried again after a repair could not be written.
const RETRY_MS: i64 = 10_000;
/// Failed repairs after which a segment is no longer waited for. The first may have begun before
/// the wait did.
const AWAITED_ATTEMPTS: u64 = 2;
/// The size of a transaction marker, which is the largest common batch in a pack.
const UNPACKED_BYTES: u64 = 78;

#[derive(Debug, Default)]
pub(crate) struct Repairs {
    /// Log ID and base index of the last flagged segment. Such segments take turns, since some may
    /// be beyond repair.
    last_suspect: (LogId, u64),
    suspects_paused_until_ms: i64,
    /// Whether the last job was for a flagged segment. Scrubbing is next then, if it is due.
    was_suspect: bool,
    /// Whether a job is in flight.
    busy: bool,
}

/// Verifies one segment, and repairs it once replacement entries are available.
pub struct RepairJob {
    log_id: LogId,
    disk: Arc<dyn Disk>,
    segment: Arc<Segment>,
    generation: u64,
    space: Arc<SpaceBudget>,
    pacer: Pacer,
    /// If this part of the segment is intact, the rest is not read.
    scrub: Option<ScrubStep>,
    started_ms: i64,
    source: Source,
    allows_ranges: bool,
    poisoned: Arc<AtomicBool>,
    result: Option<Result<Outcome, StoreError>>,
}

/// What fills the gaps.
enum Source {
    /// Only detect gaps.
    None,
    /// Entries from another replica. The log starts at index `first`.
    Entries { entries: Vec<LogEntry>, first: u64 },
    /// No replica has the entries, so fillers preserve their offsets.
    Fillers(Markers),
}

enum Outcome {
    Intact,
    /// Holds the index at which scrubbing continues.
    Scrubbed(u64),
    Gaps(Unreadable),
    /// Holds the gaps whose entries are lost.
    Repaired(Box<Replacement>, Vec<Gap>),
}

/// A run of unreadable entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    pub indexes: Range<u64>,
    pub offsets: Range<i64>,
}

/// The unreadable entries of one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreadable {
    /// In log order.
    pub gaps: Vec<Gap>,
    /// The disk failed a read, so the stored entries may be intact.
    pub is_io_error: bool,
}

#[derive(Debug)]
pub enum RepairStatus {
    Done,
    /// Supply the entries with [`RepairJob::fill`] or [`RepairJob::give_up`], and run the job
    /// again.
    NeedsEntries(Box<RepairJob>, Unreadable),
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

    /// Supplies replacement entries from another replica. `first` is the log's first index; nothing
    /// reads the entries before it, so they need no replacement.
    pub fn fill(&mut self, entries: Vec<LogEntry>, first: u64) {
        self.source = Source::Entries { entries, first };
    }

    /// Replaces corrupt entries with fillers. Their offsets are recorded as lost, and the original
    /// file is quarantined. The job fails if it meets an I/O error.
    pub fn give_up(&mut self, markers: Markers) {
        self.source = Source::Fillers(markers);
    }

    /// Verifies the segment and, given replacements, writes a repaired copy. Blocks, and keeps the
    /// result for [`Store::repair_done`].
    pub fn run(&mut self) {
        let scrubbed =
            self.scrub.take().and_then(|s| s.run(&*self.disk, &self.segment, &self.pacer));
        self.result =
            Some(scrubbed.map_or_else(|| self.step(), |index| Ok(Outcome::Scrubbed(index))));
    }

    fn step(&mut self) -> Result<Outcome, StoreError> {
        let mut reader = LenientReader::for_segment(&self.segment);
        let mut out = match &self.source {
            Source::None => None,
            _ => Some(self.start_rewrite()?),
        };
        let header = self.segment.header;
        let mut position = Position {
            index: header.base_index,
            offset: header.base_offset,
            term: header.base_term,
            allows_ranges: self.allows_ranges,
        };
        let (mut gaps, mut is_complete) = (Vec::new(), true);
        loop {
            let entry = reader.next();
            let upto = match &entry {
                Some((index, header, _)) => (*index, header.base_offset),
                None => self.segment.with(|body| (body.next_index, body.next_offset)),
            };
            let mut batches = Vec::new();
            if upto.0 > position.index {
                gaps.push(Gap {
                    indexes: position.index..upto.0,
                    offsets: position.offset..upto.1,
                });
                let replacement = self.source.batches(position, upto);
                is_complete &= replacement.is_some();
                batches = replacement.unwrap_or_default();
            }
            if let Some(out) = out.as_mut().filter(|_| is_complete) {
                batches.extend(entry.as_ref().map(|(.., batch)| batch.clone()));
                batches.into_iter().try_for_each(|batch| out.put(batch))?;
            }
            let Some((index, header, _)) = entry else { break };
            self.pacer.pace(header.size_bytes * (1 + usize::from(out.is_some())));
            let (offset, term) = (header.next_offset(), header.leader_epoch as u64);
            position = Position { index: index + header.entry_count(), offset, term, ..position };
        }
        let is_io_error = reader.check_io().is_err();
        let loses_entries = matches!(self.source, Source::Fillers(_));
        match out {
            _ if gaps.is_empty() => Ok(Outcome::Intact),
            Some(out) if is_complete && !(loses_entries && is_io_error) => {
                let new = out.finish(&self.segment)?;
                // A failed directory sync must not be retried.
                let removed = self.segment.remove_index_early(&*self.disk, self.generation);
                removed.inspect_err(|_| self.poisoned.store(true, Ordering::Release))?;
                Ok(Outcome::Repaired(Box::new(new), if loses_entries { gaps } else { Vec::new() }))
            }
            _ => Ok(Outcome::Gaps(Unreadable { gaps, is_io_error })),
        }
    }

    fn start_rewrite(&self) -> Result<Rewrite, StoreError> {
        // Entries from a replica that has compacted less can be larger than the lost ones.
        let fetched = match &self.source {
            Source::Entries { entries, .. } => entries.iter().map(|e| e.batch.len() as u64).sum(),
            _ => 0,
        };
        // They may also hold obsolete records, so the result is not compacted and has no packs.
        let cleaned_ms = self.segment.header.cleaned_ms;
        let (cleaned_ms, unpacked) = match fetched > 0 && cleaned_ms > 0 {
            true => (0, self.segment.stored_batches() * UNPACKED_BYTES),
            false => (cleaned_ms, 0),
        };
        let bytes = self.segment.len() + fetched + unpacked;
        let reservation = self.space.reserve(&*self.disk, &self.segment.path, bytes)?;
        Rewrite::start(&self.disk, &self.segment, Purpose::Repair, cleaned_ms, reservation)
    }
}

impl Source {
    /// Returns the batches from `position` to `upto` (index, offset), if this source has them all.
    fn batches(&self, position: Position, upto: (u64, i64)) -> Option<Vec<Bytes>> {
        match self {
            Source::None => None,
            Source::Entries { entries, first } => {
                let fits = |entry: &&LogEntry| {
                    entry.index < upto.0 && entry.last_index() >= position.index
                };
                let in_gap: Vec<&LogEntry> = entries.iter().filter(fits).collect();
                position.batches_until(&in_gap, *first, upto)
            }
            Source::Fillers(markers) => Some(position.fillers(upto, markers)),
        }
    }
}

/// The log position of the next entry.
#[derive(Clone, Copy)]
struct Position {
    index: u64,
    offset: i64,
    term: u64,
    allows_ranges: bool,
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
        let (mut index, mut offset) = match entries.first() {
            Some(entry) if entry.index <= self.index => (self.index, self.offset),
            Some(entry) => (entry.index, BatchHeader::parse(&entry.batch).ok()?.base_offset),
            None => upto,
        };
        let mut batches = match index > self.index {
            true if index > first => return None,
            true => self.fillers((index, offset), &Markers::new()),
            false => Vec::new(),
        };
        for entry in entries {
            let header = BatchHeader::parse(&entry.batch).ok()?;
            header.verify_crc(&entry.batch).ok()?;
            let next_index = entry.index + header.entry_count();
            let end = if next_index > upto.0 { upto } else { (next_index, header.next_offset()) };
            if next_index <= index {
                // Replicas have different ranges, so their entries can overlap.
                continue;
            } else if header.is_range() && entry.index <= index && header.base_offset <= offset {
                let offsets = i32::try_from(end.1 - offset).ok().filter(|&count| count >= 0)?;
                batches
                    .push(batch::range(offset, header.leader_epoch, end.0 - index, offsets).into());
            } else if (entry.index, header.base_offset) == (index, offset) {
                batches.push(entry.batch.clone());
            } else {
                return None;
            }
            (index, offset) = end;
            if index == upto.0 {
                break;
            }
        }
        ((index, offset) == upto).then_some(batches)
    }

    fn fillers(&self, (index, offset): (u64, i64), markers: &Markers) -> Vec<Bytes> {
        let epoch = i32::try_from(self.term).unwrap_or(i32::MAX);
        let mut base_offset = self.offset;
        let stamp = |(mut filler, next_offset): (Vec<u8>, i64)| {
            batch::stamp(&mut filler, std::mem::replace(&mut base_offset, next_offset), epoch);
            Bytes::from(filler)
        };
        let fillers =
            filler::batches(self.index..index, self.offset..offset, markers, self.allows_ranges);
        fillers.into_iter().map(stamp).collect()
    }
}

impl LogReader {
    /// Whether a flagged segment has not had its attempts since [`Self::reset_repair_attempts`].
    pub fn has_untried_repairs(&self) -> bool {
        let is_untried = |s: &Segment| s.failed_repairs.load(Ordering::Relaxed) < AWAITED_ATTEMPTS;
        self.with(|state| state.segments.iter().any(|s| s.is_suspect() && is_untried(s)))
    }

    /// Forgets failed repairs, because the other replicas may have been unreachable.
    pub fn reset_repair_attempts(&self) {
        self.with(|state| {
            for segment in state.segments.iter().filter(|segment| segment.is_suspect()) {
                segment.failed_repairs.store(0, Ordering::Relaxed);
                self.flag_suspect(segment);
            }
        });
    }

    fn record_failed_repair(&self, segment: &Segment) {
        segment.failed_repairs.fetch_add(1, Ordering::Relaxed);
        self.flag_suspect(segment);
    }
}

impl Store {
    /// Returns a job for a flagged segment or the next one due for scrubbing. Only one job runs at
    /// a time. `now_ms` is monotonic.
    pub fn take_repair(&mut self, now_ms: i64) -> Option<RepairJob> {
        let is_delayed = self.cleaning && self.logs.values().any(|log| log.has_suspect());
        self.pacer.is_urgent.store(is_delayed, Ordering::Relaxed);
        if self.repairs.busy || self.cleaning || self.is_poisoned() {
            return None;
        }
        let yields = std::mem::take(&mut self.repairs.was_suspect);
        let due = |store: &mut Store| {
            store.due_scrub(now_ms).map(|(id, segment, step)| (id, segment, Some(step)))
        };
        let (log_id, segment, scrub) = (yields.then(|| due(self)).flatten())
            .or_else(|| self.suspect_segment(now_ms).map(|(id, segment)| (id, segment, None)))
            .or_else(|| due(self))?;
        self.repairs.busy = true;
        let (disk, generation) = (self.disk.clone(), segment.generation());
        Some(RepairJob {
            log_id,
            disk,
            segment,
            generation,
            space: self.space.clone(),
            pacer: self.pacer.clone(),
            scrub,
            started_ms: now_ms,
            source: Source::None,
            allows_ranges: self.logs[&log_id].config.removes_history,
            poisoned: self.poisoned.clone(),
            result: None,
        })
    }

    /// Returns the next segment flagged by a reader, rolling it first if it is active.
    fn suspect_segment(&mut self, now_ms: i64) -> Option<(LogId, Arc<Segment>)> {
        if now_ms < self.repairs.suspects_paused_until_ms {
            return None;
        }
        let mut suspects = BTreeMap::new();
        let logs = self.logs.iter().filter(|(_, log)| log.truncating_to.is_none());
        for (&id, log) in logs.filter(|(_, log)| log.take_suspect()) {
            let segments = log.with(|state| state.segments.clone());
            for segment in segments.into_iter().filter(|segment| segment.is_suspect()) {
                // The log stays flagged until none of its segments is.
                log.flag_suspect(&segment);
                suspects.insert((id, segment.header.base_index), segment);
            }
        }
        let later = suspects.range((Excluded(self.repairs.last_suspect), Unbounded));
        let (&(log_id, base_index), segment) = later.chain(&suspects).next()?;
        (self.repairs.last_suspect, self.repairs.was_suspect) = ((log_id, base_index), true);
        let log = self.logs.get_mut(&log_id)?;
        if log.with(|state| state.segments.last().is_some_and(|last| Arc::ptr_eq(last, segment))) {
            let rolled = log.roll(&*self.disk);
            self.poison_on_io_error(rolled).ok()?;
        }
        Some((log_id, segment.clone()))
    }

    /// Completes a job and installs the repaired segment, if any.
    ///
    /// # Errors
    /// `Io` if the files cannot be swapped, which poisons the store.
    pub fn repair_done(&mut self, mut job: Box<RepairJob>) -> Result<RepairStatus, StoreError> {
        self.repairs.busy = false;
        self.check_usable()?;
        let disk = self.disk.clone();
        let Some(log) = self.logs.get_mut(&job.log_id) else { return Ok(RepairStatus::Done) };
        let path = job.segment.path.display();
        let LogMeta { topic_id, partition } = job.segment.header.meta;
        match job.result.take().unwrap_or(Err(StoreError::Poisoned)) {
            Ok(Outcome::Scrubbed(index)) => self.scrubber.position = (job.log_id, index),
            Ok(Outcome::Intact) => job.segment.clear_suspect(),
            Ok(Outcome::Gaps(_)) if matches!(job.source, Source::Entries { .. }) => {
                tracing::warn!(%topic_id, partition, %path, "fetched entries do not fit the gaps");
                log.record_failed_repair(&job.segment);
            }
            Ok(Outcome::Gaps(unreadable)) => {
                let Unreadable { gaps, is_io_error } = &unreadable;
                tracing::error!(
                    %topic_id, partition, %path, ?gaps, is_io_error, "unreadable entries found"
                );
                self.repairs.busy = true;
                return Ok(RepairStatus::NeedsEntries(job, unreadable));
            }
            Ok(Outcome::Repaired(..))
                if log.position_of(&job.segment, job.generation).is_none() => {}
            Ok(Outcome::Repaired(new, lost)) => {
                let offsets = lost.iter().map(|gap| (gap.offsets.start, gap.offsets.end));
                let offsets: Vec<_> = offsets.filter(|(from, upto)| from < upto).collect();
                // Another replica's entries may hold records that compaction had removed here.
                log.set_compacted(0);
                let replaced = match lost.is_empty() {
                    true => log.replace(&*disk, &[(job.segment.clone(), job.generation)], *new),
                    false => log.replace_lossily(&*disk, &job.segment, *new, offsets.clone()),
                };
                if let Some(renamed) = self.poison_on_io_error(replaced)? {
                    self.files.push(job.log_id, self.done_round, Task::SyncReplacement(renamed));
                }
                match lost.is_empty() {
                    true => tracing::warn!(%topic_id, partition, %path, "corrupt segment repaired"),
                    false => tracing::error!(
                        %topic_id, partition, %path, ?offsets,
                        "replaced corrupt batches of the only replica; offsets were lost"
                    ),
                }
            }
            Err(error) => {
                tracing::warn!(%topic_id, partition, %error, "segment repair failed; will retry");
                log.record_failed_repair(&job.segment);
                self.repairs.suspects_paused_until_ms = job.started_ms + RETRY_MS;
            }
        }
        Ok(RepairStatus::Done)
    }

    /// Abandons a job whose entries could not be fetched, and flags its segment for a retry.
    pub fn repair_failed(&mut self, job: &RepairJob) {
        self.repairs.busy = false;
        if let Some(log) = self.logs.get(&job.log_id) {
            log.record_failed_repair(&job.segment);
        }
    }
}

//! Salvages a damaged log that no other replica can repair. [`Store::salvage`] appends all readable
//! quarantined entries to the valid prefix; [`Store::inspect`] previews the result.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use headrace_env::Disk;
use headrace_wire::batch::{self, BatchHeader};

use super::last_term::{LastEntries, WINDOW};
use crate::filler::{self, Markers};
use crate::frame::Change;
use crate::log::damage;
use crate::log::Log;
use crate::segment::{term_of, MergedReader};
use crate::types::{HardState, LogEnd, LogEntry, LostEntries, SalvagePreview, UNKNOWN_TERM};
use crate::{LogId, LogReader, Store, StoreError};

/// Size of each write.
const CHUNK_BYTES: usize = 1 << 20;
/// No checksum covers a batch's leader epoch, so a corrupt one must not use up all terms.
const MAX_CREDIBLE_TERM: u64 = 1 << 30;

/// Appends recovered entries and fills the gaps between them with empty batches.
struct Salvager<'a> {
    /// A new term for all salvaged entries, so that they never match another replica's entries.
    term: u64,
    markers: &'a Markers,
    allows_ranges: bool,
    write: &'a mut dyn FnMut(&[LogEntry]) -> Result<(), StoreError>,
    entries: Vec<LogEntry>,
    bytes: usize,
    end: LogEnd,
    missing: Vec<(i64, i64)>,
    newest_ms: i64,
    /// The highest original term of a recovered entry.
    last_term: u64,
    last_entries: LastEntries,
    lost: Vec<LostEntries>,
    /// Entries of earlier terms are superseded. An only replica has none of those.
    min_term: Option<u64>,
}

impl<'a> Salvager<'a> {
    fn new(
        from: LogEnd,
        term: u64,
        markers: &'a Markers,
        allows_ranges: bool,
        write: &'a mut dyn FnMut(&[LogEntry]) -> Result<(), StoreError>,
    ) -> Salvager<'a> {
        let (entries, missing) = (Vec::new(), Vec::new());
        let (newest_ms, last_term) = (-1, from.term);
        Salvager {
            term,
            markers,
            allows_ranges,
            write,
            entries,
            bytes: 0,
            end: from,
            missing,
            newest_ms,
            last_term,
            last_entries: LastEntries::default(),
            min_term: None,
            lost: Vec::new(),
        }
    }

    /// Restores the quarantined entries in `dir` and pads the log to `end`. Returns the files that
    /// were fully readable and can be removed.
    fn build(
        &mut self,
        disk: &dyn Disk,
        dir: &Path,
        end: LogEnd,
    ) -> Result<Vec<PathBuf>, StoreError> {
        let min_term = damage::min_term(disk, dir)?.or(self.min_term);
        let mut reader = MergedReader::new(damage::quarantined(disk, dir)?, min_term);
        while let Some((index, header, batch)) = reader.next_after(self.end)? {
            self.put(index, &header, &batch)?;
        }
        self.note_lost(end.index + 1, self.last_term);
        self.fill(end.index + 1, end.offset)?;
        self.flush()?;
        Ok(reader.intact)
    }

    /// Notes that the entries before `index` are lost, and that the leader of `term` had them.
    fn note_lost(&mut self, index: u64, term: u64) {
        if self.lost.last().is_some_and(|lost| !lost.terms.contains(&term)) {
            self.lost.iter_mut().for_each(|lost| lost.terms.extend([term]));
        }
        if index > self.end.index + 1 {
            self.lost
                .push(LostEntries { indexes: self.end.index + 1..index, terms: [term].into() });
        }
    }

    fn put(&mut self, index: u64, header: &BatchHeader, bytes: &[u8]) -> Result<(), StoreError> {
        let term = term_of(header);
        self.last_entries.push(index, header);
        self.note_lost(index, term);
        self.fill(index, header.base_offset)?;
        self.newest_ms = self.newest_ms.max(header.max_timestamp_ms);
        self.last_term = self.last_term.max(term);
        self.push(bytes.to_vec(), header.next_offset())
    }

    /// Appends empty batches up to `index` and `offset`.
    fn fill(&mut self, index: u64, offset: i64) -> Result<(), StoreError> {
        if offset > self.end.offset {
            self.missing.push((self.end.offset, offset));
        }
        let (indexes, offsets) = (self.end.index + 1..index, self.end.offset..offset);
        let fillers = filler::batches(indexes, offsets, self.markers, self.allows_ranges);
        fillers.into_iter().try_for_each(|(batch, next_offset)| self.push(batch, next_offset))
    }

    fn push(&mut self, mut bytes: Vec<u8>, next_offset: i64) -> Result<(), StoreError> {
        let epoch = i32::try_from(self.term).unwrap_or(i32::MAX);
        batch::stamp(&mut bytes, self.end.offset, epoch);
        self.bytes += bytes.len();
        let entry = LogEntry { index: self.end.index + 1, term: self.term, batch: bytes.into() };
        self.end = LogEnd { index: entry.last_index(), term: self.term, offset: next_offset };
        self.entries.push(entry);
        if self.bytes >= CHUNK_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), StoreError> {
        self.bytes = 0;
        (self.write)(&std::mem::take(&mut self.entries))
    }
}

/// Reads a log together with its quarantined files, so it needs a thread that may block.
pub struct InspectJob {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    pub(super) log: LogReader,
    pub(super) commit: u64,
    pub(super) damage: Option<LogEnd>,
    is_lost: bool,
    term: u64,
    pub(super) confirmed_term: u64,
    salvage_term: Option<u64>,
    missing: Vec<(i64, i64)>,
}

impl std::fmt::Debug for InspectJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "InspectJob({})", self.dir.display())
    }
}

impl InspectJob {
    /// Returns what a salvage would keep. Fails on an I/O error.
    pub fn run(self) -> Result<SalvagePreview, StoreError> {
        let (start, end) = (self.log.start_offset(), self.log.end());
        let newest = match self.log.max_timestamp(start, end.offset) {
            Err(error @ StoreError::Io { .. }) => return Err(error),
            // A corrupt batch must not rule out a replica that may have the last copy of others.
            newest => newest.ok().flatten(),
        };
        let mut remaining = SalvagePreview {
            start_offset: start,
            end_offset: end.offset,
            end_index: end.index,
            term: self.term,
            missing: self.missing.clone(),
            newest_ms: newest.map_or(-1, |newest| newest.timestamp_ms),
            last_term: end.term,
            is_damaged: self.damage.is_some(),
            is_end_known: !self.is_lost && self.damage.is_none_or(|end| end.term != UNKNOWN_TERM),
            lost: Vec::new(),
        };
        if let Some(damage) = self.damage {
            let mut discard = |_: &[LogEntry]| Ok(());
            let markers = Markers::new();
            let mut salvager = Salvager::new(end, end.term, &markers, true, &mut discard);
            salvager.min_term = Some(self.confirmed_term);
            salvager.last_entries = self.last_entries(end.index)?;
            // A salvage begins its term with records.
            let is_expected = |term| Some(term) == self.salvage_term || term == damage.term;
            let prefix_term = salvager.last_entries.term(is_expected).unwrap_or(end.term);
            salvager.build(&*self.disk, &self.dir, damage)?;
            remaining.end_offset = salvager.end.offset;
            remaining.end_index = salvager.end.index;
            remaining.newest_ms = remaining.newest_ms.max(salvager.newest_ms);
            let last_term = salvager.last_entries.term(is_expected).unwrap_or(0);
            remaining.last_term = last_term.min(damage.term).max(prefix_term);
            remaining.missing.append(&mut salvager.missing);
            remaining.lost = salvager.lost;
        }
        Ok(remaining)
    }

    /// Returns the entries up to `last`, or none if one of them is corrupt.
    fn last_entries(&self, last: u64) -> Result<LastEntries, StoreError> {
        let mut entries = LastEntries::default();
        for index in (last + 1).saturating_sub(WINDOW as u64).max(self.log.first_index())..=last {
            let read = match self.log.entries(index, index + 1, 1) {
                Err(error @ StoreError::Io { .. }) => return Err(error),
                read => read.unwrap_or_default(),
            };
            match read.first().map(|entry| BatchHeader::parse(&entry.batch)) {
                // The entries of a range cannot confirm each other.
                Some(Ok(header)) if header.entry_count() > 1 => {}
                Some(Ok(header)) => entries.push(index, &header),
                _ => return Ok(LastEntries::default()),
            }
        }
        Ok(entries)
    }
}

impl Store {
    /// Returns a job that previews a salvage, or `None` for an unknown log.
    pub fn inspect(&self, id: LogId) -> Option<InspectJob> {
        let log = self.logs.get(&id)?;
        Some(InspectJob {
            disk: self.disk.clone(),
            dir: log.dir.clone(),
            log: log.reader(),
            confirmed_term: log.confirmed_term(),
            commit: log.hard.commit,
            term: log.hard.term,
            damage: log.damage,
            is_lost: self.is_marked_lost(id),
            salvage_term: log.salvage_term,
            missing: self.missing(id),
        })
    }

    /// Makes the next salvage skip the entries that a later leader has replaced. A log that has
    /// grown since it was damaged may have left the history of its quarantined files.
    pub fn exclude_superseded(&mut self, id: LogId) -> Result<(), StoreError> {
        self.check_usable()?;
        let log = self.logs.get(&id).ok_or(StoreError::UnknownLog(id))?;
        let recorded = log.record_min_term(&*self.disk);
        self.poison_on_io_error(recorded)
    }

    /// Restores all readable quarantined entries, blocking until they are durable. The offsets of
    /// lost records are never reused; see [`Store::missing`]. Those below `deleted_before` are not
    /// recorded as lost.
    pub fn salvage(
        &mut self,
        id: LogId,
        markers: &Markers,
        deleted_before: i64,
    ) -> Result<(), StoreError> {
        self.check_usable()?;
        let disk = self.disk.clone();
        let log = self.logs.get_mut(&id).ok_or(StoreError::UnknownLog(id))?;
        let Some(end) = log.damage else { return Ok(()) };
        let last_term = if end.term == UNKNOWN_TERM { log.last_term() } else { end.term };
        let term = log.hard.term.max(last_term) + 1;
        // A dry run meets read errors and a lack of space before anything has changed.
        let mut bytes = 0;
        let mut count = |entries: &[LogEntry]| {
            bytes += entries.iter().map(|entry| entry.batch.len() as u64).sum::<u64>();
            Ok(())
        };
        let allows_ranges = log.config.removes_history;
        let mut dry_run = Salvager::new(log.end(), term, markers, allows_ranges, &mut count);
        dry_run.build(&*disk, &log.dir, end)?;
        // The term is lost with the journal, and clients and coordinators fence an older epoch.
        let term = term.max(dry_run.last_term.min(MAX_CREDIBLE_TERM) + 1);
        let missing = dry_run.missing.into_iter().filter(|&(_, upto)| upto > deleted_before);
        let missing: Vec<_> =
            missing.map(|(from, upto)| (from.max(deleted_before), upto)).collect();
        let _reservation = self.space.reserve(&*disk, &log.dir, bytes)?;
        log.salvage_term = Some(term);
        // The losses are recorded first, because a second attempt would not find the filled gaps.
        let salvaged = (log.record_missing(&*disk, missing))
            .and_then(|()| disk.sync_dir(&log.dir).map_err(StoreError::io("sync", &log.dir)))
            .and_then(|()| log.salvage(&*disk, end, term, markers));
        self.poison_on_io_error(salvaged)?;
        let log = self.logs.get_mut(&id).expect("looked up above");
        log.hard = HardState { term, vote: 0, ..log.hard };
        let hard = log.hard;
        self.push(id, Change::Hard(hard));
        Ok(())
    }
}

impl Log {
    fn salvage(
        &mut self,
        disk: &dyn Disk,
        end: LogEnd,
        term: u64,
        markers: &Markers,
    ) -> Result<(), StoreError> {
        let (dir, from, allows_ranges) =
            (self.dir.clone(), self.end(), self.config.removes_history);
        let mut write = |entries: &[LogEntry]| {
            let headers = self.check(entries)?;
            self.append(disk, entries, &headers)?;
            // Keep salvaged entries out of the tail cache.
            self.clear_cache();
            Ok(())
        };
        let mut obsolete =
            Salvager::new(from, term, markers, allows_ranges, &mut write).build(disk, &dir, end)?;
        for segment in self.with(|state| state.segments.clone()) {
            if segment.is_dirty() {
                segment.sync()?;
            }
        }
        disk.sync_dir(&dir).map_err(StoreError::io("sync", &dir))?;
        damage::remove_witness(disk, &dir)?;
        obsolete.extend(damage::markers(disk, &dir));
        for path in obsolete {
            disk.remove_file(&path).map_err(StoreError::io("remove", &path))?;
        }
        self.damage = None;
        self.dirty = true;
        disk.sync_dir(&dir).map_err(StoreError::io("sync", &dir))?;
        damage::retire_quarantined(disk, &dir)
    }
}

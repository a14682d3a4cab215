//! Quarantine for logs that have lost durable entries.
//!
//! Recovery keeps the valid prefix, and the rest is fetched from another replica. Corrupt files,
//! later segments and journal-only entries are quarantined in the log directory, and the `damage`
//! file records the previous log end. They remain until the log is repaired
//! ([`Store::begin_mark_recovered`]) or salvaged ([`Store::salvage`]).

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use headrace_env::{Disk, DiskFile, OpenMode};
use headrace_wire::batch::{self, BatchHeader};

use crate::codec::{self, Decoded};
use crate::log::{Log, MetadataFile};
use crate::segment::{Header, IndexEntry, Segment, TermStart, HEADER_BYTES};
use crate::types::{LogEnd, LogEntry, LogMeta};
use crate::walk::{LogCursor, Walker};
use crate::{LogId, Store, StoreError};

/// Placeholder for an unknown last term. No candidate's log compares as more up to date.
pub(crate) const UNKNOWN_TERM: u64 = u64::MAX;
/// Records where the log ended before it was damaged.
pub(crate) const DAMAGE_FILE: &str = "damage";
/// Records the offset ranges that are permanently lost.
pub(crate) const MISSING_FILE: &str = "missing";
/// Extension of quarantined segments. Their names include a generation number, because a log can be
/// damaged again before it is repaired.
const QUARANTINE_SUFFIX: &str = "aside";
/// Extension of quarantined index files.
const QUARANTINE_INDEX_SUFFIX: &str = "aside-idx";
/// Size of each read and write during a salvage.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;

/// Whether a file must be kept when the log is reset.
pub(crate) fn survives_reset(name: &str) -> bool {
    [DAMAGE_FILE, MISSING_FILE].contains(&name)
        || name.ends_with(QUARANTINE_SUFFIX)
        || name.ends_with(QUARANTINE_INDEX_SUFFIX)
}

/// The parts of a damaged log beyond its valid prefix.
#[derive(Debug, Default)]
pub(crate) struct DamagedSuffix {
    /// Segments that were not loaded.
    pub(crate) files: Vec<PathBuf>,
    /// Whether the last segment has invalid trailing bytes.
    pub(crate) torn: bool,
    /// Journal entries after the valid prefix, in order.
    pub(crate) entries: Vec<LogEntry>,
}

impl Log {
    /// Loads the `damage` and `missing` files.
    pub(crate) fn read_damage(&mut self, disk: &dyn Disk) {
        let end = |mut data: Bytes| codec::end(&mut data).ok();
        self.damage = self.read_file(disk, DAMAGE_FILE).and_then(end);
        let missing = |data: Bytes| decode_ranges(data).ok();
        self.missing = self.read_file(disk, MISSING_FILE).and_then(missing).unwrap_or_default();
    }

    /// Durably quarantines `remains` and records `end` as the previous log end.
    pub(crate) fn quarantine(
        &mut self,
        disk: &dyn Disk,
        end: LogEnd,
        remains: DamagedSuffix,
    ) -> Result<LogEnd, StoreError> {
        let end = self.resolve_last_term(disk, end)?;
        // If earlier damage is still unrepaired, keep the later of the two ends.
        let end = self.damage.filter(|before| before.is_after(&end)).unwrap_or(end);
        let quarantine = Quarantine::new(disk, &self.dir)?;
        for run in remains.entries.chunk_by(|previous, next| previous.index + 1 == next.index) {
            quarantine.write(self.meta, run)?;
        }
        for path in &remains.files {
            quarantine.take(path)?;
        }
        if let Some(last) = self.with(|state| state.segments.last().cloned()) {
            // The index may cover bytes that are about to be overwritten.
            last.remove_index(disk)?;
            if remains.torn {
                quarantine.take(&last.path)?;
                let position = self.with(|state| state.segments.len() - 1);
                self.swap(position, last.copy_valid_prefix(disk)?);
            }
        }
        let mut out = BytesMut::new();
        codec::put_end(&mut out, end);
        self.metadata_file(DAMAGE_FILE, codec::with_checksum(out)).write(disk)?;
        disk.sync_dir(&self.dir).map_err(StoreError::io("sync", &self.dir))?;
        self.damage = Some(end);
        Ok(end)
    }

    /// Quarantines the unreadable entry at `index` and everything after it.
    fn quarantine_from(&mut self, disk: &dyn Disk, index: u64) -> Result<(), StoreError> {
        self.invalidate_segments();
        let end = self.end();
        let segments = self.with(|state| state.segments.clone());
        let from = segments.partition_point(|segment| segment.next_index() <= index);
        // Corruption earlier in the segment may be what makes `index` unreachable.
        let index = segments
            .get(from)
            .map_or(index, |s| LenientReader::for_segment(s).first_gap().min(index));
        if index <= self.first_index() {
            let remains = DamagedSuffix { files: self.take_segments(), ..DamagedSuffix::default() };
            return self.quarantine(disk, end, remains).map(|_| ());
        }
        let quarantine = Quarantine::new(disk, &self.dir)?;
        for segment in &segments[from..] {
            quarantine.take(&segment.path)?;
        }
        if let Some(segment) = segments.get(from) {
            self.swap(from, segment.copy_valid_prefix(disk)?);
        }
        self.truncate(disk, index)?;
        self.quarantine(disk, end, DamagedSuffix::default()).map(|_| ())
    }

    /// Looks up the last term in the index files, because old baselines do not record it.
    fn resolve_last_term(&self, disk: &dyn Disk, end: LogEnd) -> Result<LogEnd, StoreError> {
        if end.term != UNKNOWN_TERM || end.offset >= 0 {
            return Ok(end);
        }
        let names = disk.list(&self.dir).map_err(StoreError::io("list", &self.dir))?;
        for name in names.iter().rev().filter(|name| name.ends_with(".log")) {
            let index_path = Segment::index_path(&self.dir.join(name));
            let Some(body) = Segment::read_index(disk, &index_path) else { continue };
            let term = body.terms.iter().rev().find(|mark| mark.index <= end.index);
            if let Some(mark) = term.filter(|_| body.next_index > end.index) {
                let last = body.next_index == end.index + 1;
                let offset = if last { body.next_offset } else { end.offset };
                return Ok(LogEnd { term: mark.term, offset, ..end });
            }
        }
        Ok(end)
    }
}

/// Durably removes the quarantined files and the damage marker.
pub(crate) fn clear(disk: &dyn Disk, dir: &Path) -> Result<(), StoreError> {
    let names = disk.list(dir).map_err(StoreError::io("list", dir))?;
    for name in names.iter().filter(|name| survives_reset(name) && *name != MISSING_FILE) {
        let path = dir.join(name);
        disk.remove_file(&path).map_err(StoreError::io("remove", &path))?;
    }
    disk.sync_dir(dir).map_err(StoreError::io("sync", dir))
}

/// Marks a log as damaged with an unknown end.
pub(crate) fn mark_end_unknown(disk: &dyn Disk, dir: &Path) -> Result<(), StoreError> {
    let mut out = BytesMut::new();
    codec::put_end(&mut out, LogEnd { index: 0, term: UNKNOWN_TERM, offset: 0 });
    MetadataFile::new(dir, DAMAGE_FILE, codec::with_checksum(out)).write(disk)?;
    disk.sync_dir(dir).map_err(StoreError::io("sync", dir))
}

impl LogEnd {
    /// Whether this log is more up to date than `other` (Raft, section 5.4.1).
    pub fn is_after(&self, other: &LogEnd) -> bool {
        (self.term, self.index) > (other.term, other.index)
    }
}

fn decode_ranges(mut from: Bytes) -> Decoded<Vec<(i64, i64)>> {
    let count = codec::u32(&mut from)?;
    (0..count).map(|_| Ok((codec::i64(&mut from)?, codec::i64(&mut from)?))).collect()
}

pub(crate) fn encode_ranges(parts: &[(i64, i64)]) -> Bytes {
    let mut out = BytesMut::new();
    out.put_u32(u32::try_from(parts.len()).expect("the range count fits in u32"));
    for &(from, upto) in parts {
        out.put_i64(from);
        out.put_i64(upto);
    }
    codec::with_checksum(out)
}

/// Quarantines files under a new generation number.
struct Quarantine<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    generation: u32,
}

/// Parses a quarantined file's name into base offset, base index and generation.
pub(crate) fn parse_quarantine_name(name: &str) -> Option<(i64, u64, u32)> {
    let mut parts = name.strip_suffix(QUARANTINE_SUFFIX)?.strip_suffix('.')?.split('-');
    let parsed =
        (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    parts.next().is_none().then_some(parsed)
}

impl<'a> Quarantine<'a> {
    fn new(disk: &'a dyn Disk, dir: &'a Path) -> Result<Quarantine<'a>, StoreError> {
        let names = disk.list(dir).map_err(StoreError::io("list", dir))?;
        let generation =
            names.iter().filter_map(|name| parse_quarantine_name(name)).map(|parts| parts.2).max();
        Ok(Quarantine { disk, dir, generation: generation.unwrap_or(0) + 1 })
    }

    fn path(&self, stem: &str, kind: &str) -> PathBuf {
        self.dir.join(format!("{stem}-{:03}.{kind}", self.generation))
    }

    /// Quarantines a segment and its index file.
    fn take(&self, path: &Path) -> Result<(), StoreError> {
        let stem = path.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
        let index_path = Segment::index_path(path);
        for (from, kind) in [(path, QUARANTINE_SUFFIX), (&index_path, QUARANTINE_INDEX_SUFFIX)] {
            if self.disk.exists(from) {
                let renamed = self.disk.rename(from, &self.path(stem, kind));
                renamed.map_err(StoreError::io("rename", from))?;
            }
        }
        Ok(())
    }

    /// Writes journal-only entries to a quarantined segment.
    fn write(&self, meta: LogMeta, run: &[LogEntry]) -> Result<(), StoreError> {
        let Some(first) = run.first() else { return Ok(()) };
        let Ok(head) = BatchHeader::parse(&first.batch) else { return Ok(()) };
        let (base_offset, base_index, base_term) = (head.base_offset, first.index, first.term);
        let header = Header { meta, base_offset, base_index, base_term, cleaned_ms: 0 };
        let name = Segment::name(base_offset, base_index);
        let path = self.path(name.trim_end_matches(".log"), QUARANTINE_SUFFIX);
        let write = || {
            let file = self.disk.open(&path, OpenMode::Create)?;
            let mut parts = vec![header.encode()];
            parts.extend(run.iter().map(|entry| entry.batch.clone()));
            file.write_vectored_all_at(&parts, 0)?;
            file.sync_data()
        };
        write().map_err(StoreError::io("write", &path))
    }
}

/// Reads a segment's valid batches, skipping corrupt ones.
pub(crate) struct LenientReader {
    pub(crate) path: PathBuf,
    file: Arc<dyn DiskFile>,
    end: u64,
    marks: Vec<IndexEntry>,
    terms: Vec<TermStart>,
    walker: Walker,
    /// Whether nothing has been skipped so far.
    pub(crate) intact: bool,
    /// In a compacted segment, a corrupt batch may be a pack with any number of entries.
    has_packs: bool,
    /// Whether the caller tolerates underestimated indexes.
    may_guess: bool,
}

impl LenientReader {
    /// Opens a quarantined segment.
    pub(crate) fn open(
        disk: &dyn Disk,
        path: PathBuf,
        base: (i64, u64),
    ) -> Result<LenientReader, StoreError> {
        let file = disk.open(&path, OpenMode::Read).map_err(StoreError::io("open", &path))?;
        let end = file.len().map_err(StoreError::io("read", &path))?;
        let body = Segment::read_index(disk, &path.with_extension(QUARANTINE_INDEX_SUFFIX));
        let (marks, terms) = body.map_or_else(Default::default, |body| (body.marks, body.terms));
        let header = Segment::stored_header(disk, &path);
        let has_packs = header.is_none_or(|header| header.cleaned_ms > 0);
        let reader = Self::new(path, file, end, (marks, terms), base);
        Ok(LenientReader { has_packs, may_guess: true, ..reader })
    }

    /// Reads a live segment up to its current length.
    pub(crate) fn for_segment(segment: &Segment) -> LenientReader {
        let snapshot = segment.with(|body| (body.len, (body.marks.clone(), body.terms.clone())));
        let base = (segment.header.base_offset, segment.header.base_index);
        let reader =
            Self::new(segment.path.clone(), segment.file.clone(), snapshot.0, snapshot.1, base);
        LenientReader { has_packs: segment.header.cleaned_ms > 0, ..reader }
    }

    fn new(
        path: PathBuf,
        file: Arc<dyn DiskFile>,
        end: u64,
        (marks, terms): (Vec<IndexEntry>, Vec<TermStart>),
        (offset, index): (i64, u64),
    ) -> LenientReader {
        let cursor = LogCursor { index, offset: Some(offset), terms: terms.clone() };
        let walker =
            Walker::new(&path, file.clone(), HEADER_BYTES, end, CHUNK_BYTES).with_cursor(cursor);
        let (has_packs, may_guess) = (false, false);
        LenientReader { path, file, end, marks, terms, walker, intact: true, has_packs, may_guess }
    }

    pub(crate) fn next(&mut self) -> Option<(u64, BatchHeader, Bytes)> {
        loop {
            let index = self.walker.index();
            match self.walker.next() {
                Ok(entry) => return entry.map(|entry| (index, entry.header, entry.batch)),
                // Corruption and I/O errors are handled alike.
                Err(error) => {
                    tracing::warn!(%error, "skipping unreadable log data");
                    self.intact = false;
                    self.skip_corrupt()?;
                }
            }
        }
    }

    /// Returns the end offset of the batch at `index`, using the next batch if it is unreadable.
    pub(crate) fn end_offset_at(mut self, index: u64) -> Option<i64> {
        while let Some((entry_index, header, _)) = self.next() {
            if entry_index == index {
                return Some(header.next_offset());
            }
            if entry_index > index {
                return (entry_index == index + 1).then_some(header.base_offset);
            }
        }
        None
    }

    /// Returns the first unreadable index, or the end index if there is none.
    fn first_gap(mut self) -> u64 {
        let mut next = self.walker.index();
        while let Some((index, ..)) = self.next() {
            if index != next {
                break;
            }
            next += 1;
        }
        next
    }

    /// Skips a corrupt batch by its length field, if that leads to a valid batch with a known
    /// index. Otherwise resumes at the next sparse index entry.
    fn skip_corrupt(&mut self) -> Option<()> {
        let next = match self.has_packs {
            false => self.after_length().or_else(|| self.at_next_mark()),
            true => self.at_next_mark().or_else(|| self.after_length().filter(|_| self.may_guess)),
        };
        self.walker = next?;
        Some(())
    }

    fn after_length(&self) -> Option<Walker> {
        let (position, index) = (self.walker.position(), self.walker.index());
        let (next, offset) = self.batch_after(position, index, self.walker.offset()?)?;
        Some(self.walk(next, index + 1, Some(offset)))
    }

    /// Returns the position and offset of the batch after a corrupt one, if the length field leads
    /// to a valid batch. The CRC does not cover that batch's base offset, so either the corrupt
    /// batch's header or the following batch must confirm it.
    pub(crate) fn batch_after(&self, at: u64, index: u64, offset: i64) -> Option<(u64, i64)> {
        let header = self.file.read_vec_at(batch::HEADER_BYTES, at).ok()?;
        let field = |position: usize| (&header[position..]).get_i32();
        let (length, last_offset_delta, record_count) = (field(8), field(23), field(57));
        let next = at + batch::PREFIX_BYTES as u64 + u64::try_from(length).ok()?;
        let mut walker = self.walk(next, index + 1, None);
        let base_offset = walker.next_stored().ok()??.headers.first()?.base_offset;
        let span = i32::try_from(base_offset.checked_sub(offset)?).ok().filter(|&n| n >= 0)?;
        let is_confirmed = span - 1 == last_offset_delta
            || span == record_count
            || matches!(walker.next_stored(), Ok(Some(_)));
        is_confirmed.then_some((next, base_offset))
    }

    fn at_next_mark(&self) -> Option<Walker> {
        let position = self.walker.position();
        let mark =
            self.marks.iter().find(|mark| mark.position > position && mark.position < self.end)?;
        Some(self.walk(mark.position, mark.index, Some(mark.offset)))
    }

    fn walk(&self, from: u64, index: u64, offset: Option<i64>) -> Walker {
        let cursor = LogCursor { index, offset, terms: self.terms.clone() };
        Walker::new(&self.path, self.file.clone(), from, self.end, CHUNK_BYTES).with_cursor(cursor)
    }
}

impl Store {
    /// Returns the previous end of a log that is damaged and not yet repaired.
    pub fn damage(&self, id: LogId) -> Option<LogEnd> {
        self.logs.get(&id)?.damage
    }

    /// Returns the permanently lost offset ranges that end after the log start.
    pub fn missing(&self, id: LogId) -> Vec<(i64, i64)> {
        let Some(log) = self.logs.get(&id) else { return Vec::new() };
        let start = log.start_offset();
        log.missing.iter().copied().filter(|&(_, upto)| upto > start).collect()
    }

    /// Marks a log as damaged and quarantines its entries from `index` onward.
    pub fn quarantine_from(&mut self, id: LogId, index: u64) -> Result<(), StoreError> {
        self.check_usable()?;
        let disk = self.disk.clone();
        let log = self.logs.get_mut(&id).ok_or(StoreError::UnknownLog(id))?;
        let result = log.quarantine_from(&*disk, index);
        self.poison_on_io_error(result)
    }
}

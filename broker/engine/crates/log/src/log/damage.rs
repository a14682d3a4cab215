//! Quarantine for logs that have lost durable entries.
//!
//! Recovery keeps the valid prefix, and the rest is fetched from another replica. Corrupt files,
//! later segments and journal-only entries are quarantined in the log directory, and the `damage`
//! file records the previous log end. They remain until the log is repaired
//! ([`crate::Store::begin_mark_recovered`]) or salvaged ([`crate::Store::salvage`]).

use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use headrace_env::{Disk, OpenMode};
use headrace_wire::batch::BatchHeader;

use super::metadata::MetadataFile;
use super::{Log, Renamed};
use crate::codec::{self, Decoded};
use crate::segment::{Header, LenientReader, Replacement, Segment};
use crate::types::{LogEnd, LogEntry, LogMeta, UNKNOWN_TERM};
use crate::StoreError;

const UNKNOWN_END: LogEnd = LogEnd { index: 0, term: UNKNOWN_TERM, offset: 0 };
/// Records where the log ended before it was damaged.
const DAMAGE_FILE: &str = "damage";
/// An empty file that exists only beside the marker. Without it, a log that loses its marker would
/// look whole, and its replica would vote for one that lacks committed entries.
const WITNESS_FILE: &str = "unrepaired.aside";
/// Records the offset ranges that are permanently lost, then the term of the last salvage, if any.
const MISSING_FILE: &str = "missing";
/// Records the offset ranges that were given up at the end of the log, and are used again.
const OVERRULED_FILE: &str = "overruled";
/// Records the log's last term before a forced salvage, which restamps the entries that it appends.
const MIN_TERM_FILE: &str = "min-term.aside";
/// Extension of quarantined segments. Their names include a generation number, because a log can be
/// damaged again before it is repaired.
const QUARANTINE_SUFFIX: &str = "aside";
/// Precedes the extension of a quarantined segment that only an operator may read.
const RETIRED_INFIX: &str = ".corrupt";
/// Extension of quarantined index files.
const QUARANTINE_INDEX_SUFFIX: &str = "aside-idx";

/// Whether a file must be kept when the log is reset.
pub(crate) fn survives_reset(name: &str) -> bool {
    [DAMAGE_FILE, MISSING_FILE, OVERRULED_FILE].contains(&name)
        || name.ends_with(QUARANTINE_SUFFIX)
        || name.ends_with(QUARANTINE_INDEX_SUFFIX)
}

/// Whether a file is a segment that a salvage would read.
pub(crate) fn is_quarantined(name: &str) -> bool {
    parse_quarantine_name(name).is_some()
}

/// Whether a directory shows that its log is damaged, and so may hold records outside the log.
pub(crate) fn has_traces(disk: &dyn Disk, dir: &Path) -> Result<bool, StoreError> {
    let names = disk.list(dir).map_err(StoreError::io("list", dir))?;
    Ok(is_marked(disk, dir) || names.iter().any(|name| is_quarantined(name)))
}

pub(crate) fn is_marked(disk: &dyn Disk, dir: &Path) -> bool {
    [DAMAGE_FILE, WITNESS_FILE].iter().any(|name| disk.exists(&dir.join(name)))
}

/// Durably records where a damaged log ended.
fn mark(disk: &dyn Disk, dir: &Path, end: LogEnd) -> Result<(), StoreError> {
    let (mut out, witness) = (BytesMut::new(), dir.join(WITNESS_FILE));
    codec::put_end(&mut out, end);
    MetadataFile::new(dir, DAMAGE_FILE, codec::with_checksum(out)).write(disk)?;
    disk.sync_dir(dir).map_err(StoreError::io("sync", dir))?;
    disk.open(&witness, OpenMode::Create).map_err(StoreError::io("create", &witness))?;
    disk.sync_dir(dir).map_err(StoreError::io("sync", dir))
}

/// Precedes the removal of the marker, so that a crash does not look like its loss.
pub(crate) fn remove_witness(disk: &dyn Disk, dir: &Path) -> Result<(), StoreError> {
    let witness = dir.join(WITNESS_FILE);
    if !disk.exists(&witness) {
        return Ok(());
    }
    disk.remove_file(&witness).map_err(StoreError::io("remove", &witness))?;
    disk.sync_dir(dir).map_err(StoreError::io("sync", dir))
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
    /// Loads the `damage`, `missing` and `overruled` files.
    pub(crate) fn read_damage(&mut self, disk: &dyn Disk) -> Result<(), StoreError> {
        if is_marked(disk, &self.dir) {
            // Even a lost or unreadable marker shows that the log is damaged.
            let data = self.read_file(disk, DAMAGE_FILE).ok().flatten();
            let end = data.and_then(|mut data| codec::end(&mut data).ok());
            self.damage = Some(end.unwrap_or(UNKNOWN_END));
        }
        if disk.exists(&self.dir.join(MISSING_FILE)) {
            let decoded = self.read_file(disk, MISSING_FILE)?.map(decode_missing);
            let (ranges, salvage_term) = decoded.and_then(Result::ok).unwrap_or_else(|| {
                tracing::error!(dir = %self.dir.display(), "the list of lost offsets is corrupt");
                (Vec::new(), None)
            });
            (self.missing, self.salvage_term) = (Some(ranges), salvage_term);
        }
        if disk.exists(&self.dir.join(OVERRULED_FILE)) {
            let decoded = self.read_file(disk, OVERRULED_FILE)?.map(decode_missing);
            // Even a corrupt file shows that something was given up.
            self.overruled = decoded.and_then(Result::ok).map_or(vec![(0, 0)], |file| file.0);
        }
        Ok(())
    }

    /// Durably replaces the `overruled` file.
    pub(crate) fn set_overruled(
        &mut self,
        disk: &dyn Disk,
        ranges: OffsetRanges,
    ) -> Result<(), StoreError> {
        let path = self.dir.join(OVERRULED_FILE);
        match ranges.is_empty() {
            true => disk.remove_file(&path).map_err(StoreError::io("remove", &path))?,
            false => {
                self.metadata_file(OVERRULED_FILE, encode_missing(&ranges, None)).write(disk)?
            }
        }
        self.overruled = ranges;
        disk.sync_dir(&self.dir).map_err(StoreError::io("sync", &self.dir))
    }

    /// Moves the segments that have entries from `index` onward out of the log, for an operator.
    pub(crate) fn set_aside(&mut self, disk: &dyn Disk, index: u64) -> Result<(), StoreError> {
        let first = self.with(|state| {
            state.segments.iter().find(|s| s.next_index() > index).map(|s| s.header.base_index)
        });
        let Some(first) = first else { return Ok(()) };
        self.quarantine_from(disk, first, self.end())?;
        retire_quarantined(disk, &self.dir)
    }

    /// Adds permanently lost offset ranges to the `missing` file. The caller syncs the directory.
    pub(crate) fn record_missing(
        &mut self,
        disk: &dyn Disk,
        ranges: impl IntoIterator<Item = (i64, i64)>,
    ) -> Result<(), StoreError> {
        let missing = self.missing.get_or_insert_default();
        missing.extend(ranges);
        missing.sort_unstable();
        missing.dedup();
        let content = encode_missing(missing, self.salvage_term);
        self.metadata_file(MISSING_FILE, content).write(disk)
    }

    /// Replaces a current segment with one that lacks the `lost` offsets, and keeps the original. A
    /// crash in between leaves the log damaged, and a salvage then reads the original.
    pub(crate) fn replace_lossily(
        &mut self,
        disk: &dyn Disk,
        old: &Arc<Segment>,
        new: Replacement,
        lost: Vec<(i64, i64)>,
    ) -> Result<Option<Renamed>, StoreError> {
        let dir = self.dir.clone();
        let sync = || disk.sync_dir(&dir).map_err(StoreError::io("sync", &dir));
        self.record_missing(disk, lost)?;
        Quarantine::new(disk, &dir)?.take(&old.path)?;
        sync()?;
        let renamed = self.replace(disk, &[(old.clone(), old.generation())], new)?;
        sync()?;
        retire_quarantined(disk, &dir)?;
        Ok(renamed)
    }

    /// Durably quarantines `remains` and records `end` as the previous log end.
    pub(crate) fn quarantine(
        &mut self,
        disk: &dyn Disk,
        end: LogEnd,
        remains: DamagedSuffix,
    ) -> Result<LogEnd, StoreError> {
        self.write_buffer()?;
        let end = self.resolve_last_term(disk, end)?;
        // If earlier damage is still unrepaired, keep the later of the two ends.
        let end = self.damage.filter(|before| before.is_after(&end)).unwrap_or(end);
        let quarantine = Quarantine::new(disk, &self.dir)?;
        // A run can start where a segment does, so it needs a generation of its own.
        let from_journal = Quarantine { generation: quarantine.generation + 1, ..quarantine };
        from_journal.write_all(self.meta, &remains.entries)?;
        for path in &remains.files {
            quarantine.take(path)?;
        }
        if let Some(last) = self.with(|state| state.segments.last().cloned()) {
            // The index may cover bytes that are about to be overwritten.
            last.remove_index(disk)?;
            if remains.torn {
                quarantine.take(&last.path)?;
                let position = self.with(|state| state.segments.len() - 1);
                self.swap(position, last.copy_prefix(disk, last.next_index())?);
            }
        }
        mark(disk, &self.dir, end)?;
        self.damage = Some(end);
        Ok(end)
    }

    /// Returns the last term that the commit index or a second entry confirms.
    pub(crate) fn confirmed_term(&self) -> u64 {
        let last = self.last_index();
        self.term_at(if last <= self.hard.commit { last } else { last - 1 }).unwrap_or(0)
    }

    /// Durably records the confirmed term, unless an interrupted salvage has done so.
    pub(crate) fn record_min_term(&self, disk: &dyn Disk) -> Result<(), StoreError> {
        if self.damage.is_none() || disk.exists(&self.dir.join(MIN_TERM_FILE)) {
            return Ok(());
        }
        let mut out = BytesMut::new();
        out.put_u64(self.confirmed_term());
        self.metadata_file(MIN_TERM_FILE, codec::with_checksum(out)).write(disk)?;
        disk.sync_dir(&self.dir).map_err(StoreError::io("sync", &self.dir))
    }

    /// Adds entries to the quarantined files. The directory is not synced.
    pub(crate) fn quarantine_entries(
        &self,
        disk: &dyn Disk,
        entries: &[LogEntry],
    ) -> Result<(), StoreError> {
        Quarantine::new(disk, &self.dir)?.write_all(self.meta, entries)
    }

    /// Quarantines the unreadable entry at `index` and everything after it, up to `end`.
    pub(crate) fn quarantine_from(
        &mut self,
        disk: &dyn Disk,
        index: u64,
        end: LogEnd,
    ) -> Result<(), StoreError> {
        // A quarantined file is only known by its path.
        self.write_buffer()?;
        let segments = self.with(|state| state.segments.clone());
        segments.iter().try_for_each(|segment| segment.complete_merge())?;
        self.invalidate_segments();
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
            self.swap(from, segment.copy_prefix(disk, index)?);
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
            let Ok(Some(body)) = Segment::read_index(disk, &index_path) else { continue };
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

/// Returns what [`Log::record_min_term`] has recorded. A corrupt file excludes no term.
pub(crate) fn min_term(disk: &dyn Disk, dir: &Path) -> Result<Option<u64>, StoreError> {
    let path = dir.join(MIN_TERM_FILE);
    if !disk.exists(&path) {
        return Ok(None);
    }
    Ok(MetadataFile::read(disk, &path)?.and_then(|mut data| codec::u64(&mut data).ok()).or(Some(0)))
}

/// Durably removes the quarantined files and the damage marker. Retired files stay.
pub(crate) fn clear(disk: &dyn Disk, dir: &Path) -> Result<(), StoreError> {
    remove_witness(disk, dir)?;
    let names = disk.list(dir).map_err(StoreError::io("list", dir))?;
    let is_kept =
        |name: &str| [MISSING_FILE, OVERRULED_FILE].contains(&name) || name.contains(RETIRED_INFIX);
    for name in names.iter().filter(|name| survives_reset(name) && !is_kept(name)) {
        let path = dir.join(name);
        disk.remove_file(&path).map_err(StoreError::io("remove", &path))?;
    }
    disk.sync_dir(dir).map_err(StoreError::io("sync", dir))
}

/// Durably removes the damage marker of a log that is discarded before its repair. After a forced
/// recovery, its quarantined files can hold the last copy of a record, so they are kept.
pub(crate) fn abandon(disk: &dyn Disk, dir: &Path) -> Result<(), StoreError> {
    tracing::warn!(dir = %dir.display(), "keeping the quarantined files of a discarded log");
    retire_quarantined(disk, dir)?;
    remove_witness(disk, dir)?;
    for marker in markers(disk, dir) {
        disk.remove_file(&marker).map_err(StoreError::io("remove", &marker))?;
    }
    disk.sync_dir(dir).map_err(StoreError::io("sync", dir))
}

/// Returns the marker files of a damaged log, in the order of their removal.
pub(crate) fn markers(disk: &dyn Disk, dir: &Path) -> Vec<PathBuf> {
    let paths = [DAMAGE_FILE, MIN_TERM_FILE].map(|name| dir.join(name));
    paths.into_iter().filter(|path| disk.exists(path)).collect()
}

/// Marks a log as damaged with an unknown end.
pub(crate) fn mark_end_unknown(disk: &dyn Disk, dir: &Path) -> Result<(), StoreError> {
    mark(disk, dir, UNKNOWN_END)
}

impl LogEnd {
    /// Whether this log is more up to date than `other` (Raft, section 5.4.1).
    pub fn is_after(&self, other: &LogEnd) -> bool {
        (self.term, self.index) > (other.term, other.index)
    }
}

type OffsetRanges = Vec<(i64, i64)>;

fn decode_missing(mut from: Bytes) -> Decoded<(OffsetRanges, Option<u64>)> {
    let count = codec::u32(&mut from)?;
    let ranges = (0..count).map(|_| Ok((codec::i64(&mut from)?, codec::i64(&mut from)?)));
    Ok((ranges.collect::<Decoded<_>>()?, codec::u64(&mut from).ok()))
}

fn encode_missing(parts: &[(i64, i64)], salvage_term: Option<u64>) -> Bytes {
    let mut out = BytesMut::new();
    out.put_u32(u32::try_from(parts.len()).expect("the range count fits in u32"));
    for &(from, upto) in parts {
        out.put_i64(from);
        out.put_i64(upto);
    }
    if let Some(term) = salvage_term {
        out.put_u64(term);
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
fn parse_quarantine_name(name: &str) -> Option<(i64, u64, u32)> {
    let mut parts = name.strip_suffix(QUARANTINE_SUFFIX)?.strip_suffix('.')?.split('-');
    let parsed =
        (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    parts.next().is_none().then_some(parsed)
}

/// Durably hides the quarantined segments from later salvages, which would otherwise restore
/// records that compaction has removed since. What replaces them must be durable.
pub(crate) fn retire_quarantined(disk: &dyn Disk, dir: &Path) -> Result<(), StoreError> {
    let names = disk.list(dir).map_err(StoreError::io("list", dir))?;
    for name in names.iter().filter(|name| is_quarantined(name)) {
        let retired = name.replacen('.', &format!("{RETIRED_INFIX}."), 1);
        let path = dir.join(name);
        disk.rename(&path, &dir.join(retired)).map_err(StoreError::io("rename", &path))?;
    }
    disk.sync_dir(dir).map_err(StoreError::io("sync", dir))
}

/// Opens the quarantined segments in `dir` one by one, in log order.
pub(crate) fn quarantined<'a>(
    disk: &'a dyn Disk,
    dir: &'a Path,
) -> Result<impl Iterator<Item = Result<LenientReader, StoreError>> + 'a, StoreError> {
    let names = disk.list(dir).map_err(StoreError::io("list", dir))?;
    let mut files: Vec<_> =
        names.into_iter().filter_map(|name| Some((parse_quarantine_name(&name)?, name))).collect();
    // If two files start at the same entry, the newer one wins.
    files.sort_by_key(|((offset, index, generation), _)| (*offset, *index, Reverse(*generation)));
    Ok(files.into_iter().map(move |((offset, index, _), name)| {
        let path = dir.join(name);
        let index_path = path.with_extension(QUARANTINE_INDEX_SUFFIX);
        LenientReader::open(disk, path, &index_path, (offset, index))
    }))
}

impl<'a> Quarantine<'a> {
    fn new(disk: &'a dyn Disk, dir: &'a Path) -> Result<Quarantine<'a>, StoreError> {
        let names = disk.list(dir).map_err(StoreError::io("list", dir))?;
        let parse = |name: &String| parse_quarantine_name(&name.replace(RETIRED_INFIX, ""));
        let generation = names.iter().filter_map(parse).map(|parts| parts.2).max();
        Ok(Quarantine { disk, dir, generation: generation.unwrap_or(0) + 1 })
    }

    fn path(&self, stem: &str, kind: &str) -> PathBuf {
        self.dir.join(format!("{stem}-{:03}.{kind}", self.generation))
    }

    /// Quarantines a segment and its index file.
    fn take(&self, path: &Path) -> Result<(), StoreError> {
        let stem = path.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
        let index_path = Segment::index_path(path);
        if self.disk.exists(path) {
            // No checkpoint syncs it later, although one frees the journal's copy of its entries.
            match self.disk.open(path, OpenMode::Read) {
                Ok(file) => file.sync_data().map_err(StoreError::io("sync", path))?,
                // It must still make way, so that the other replicas can repair the log.
                Err(error) => {
                    tracing::error!(path = %path.display(), %error, "cannot open a damaged file");
                }
            }
        }
        for (from, kind) in [(path, QUARANTINE_SUFFIX), (&index_path, QUARANTINE_INDEX_SUFFIX)] {
            if self.disk.exists(from) {
                let renamed = self.disk.rename(from, &self.path(stem, kind));
                renamed.map_err(StoreError::io("rename", from))?;
            }
        }
        Ok(())
    }

    /// Writes each run of consecutive entries to a quarantined segment.
    fn write_all(&self, meta: LogMeta, entries: &[LogEntry]) -> Result<(), StoreError> {
        let mut runs = entries.chunk_by(|previous, next| previous.last_index() + 1 == next.index);
        runs.try_for_each(|run| self.write(meta, run))
    }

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

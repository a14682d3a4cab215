//! The write side of a log: appending, truncating and rolling segments.
//!
//! Preconditions are asserted before the state's write lock is taken, so that a panic does not
//! poison it.

pub(crate) mod damage;
mod metadata;
mod replace;

use std::io::ErrorKind;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use bytes::{Bytes, BytesMut};
use headrace_env::Disk;
use headrace_wire::batch::BatchHeader;

use crate::reader::LogReader;
use crate::segment::{base_index, complete_merges, remove_leftovers, Header, Segment, TermStart};
use crate::state::{LogState, SharedState, StateGuard, TailBatch, Undoable};
use crate::types::{
    Foldable, HardState, LogConfig, LogEnd, LogEntry, LogMeta, LogStart, RangesEnd,
};
use crate::{codec, LogId, StoreError};
pub(crate) use metadata::{MetadataFile, TruncationMarker};
pub(crate) use replace::Renamed;

/// Holds the log start and application state after a checkpoint.
const START_FILE: &str = "start";
/// A second copy, written when there is application state, which cannot be rebuilt.
const START_COPY_FILE: &str = "start-copy";

/// A segmented log. Dereferences to [`LogReader`] for reads; writes go through the store.
pub struct Log {
    reader: LogReader,
    pub(crate) dir: PathBuf,
    pub(crate) meta: LogMeta,
    pub(crate) config: LogConfig,
    pub(crate) hard: HardState,
    /// Whether the directory may have unsynced changes.
    pub(crate) dirty: bool,
    /// The start changed since it was last written to its file.
    pub(crate) start_dirty: bool,
    /// Compaction has mapped all keys below this offset. Segment headers may cover more.
    pub(crate) cleaned_before: i64,
    /// What the last pass that changed nothing could have replaced with ranges.
    pub(crate) folded: Foldable,
    /// The start of the active segment when a pass last replaced transactional batches, or else at
    /// the first pass. Only records before it can have superseded theirs.
    pub(crate) transactions_folded_at: Option<i64>,
    /// When the last compaction pass failed, if it did.
    pub(crate) clean_failed_ms: Option<i64>,
    truncation: Option<TruncationMarker>,
    /// The end that baselines record while another thread truncates or resets the log. Until it has
    /// finished, nothing may change the list of segments.
    pub(crate) truncating_to: Option<LogEnd>,
    /// The round with the latest creation, reset or truncation. Until it is durable, a restart may
    /// discard staged entries.
    pub(crate) barrier_round: u64,
    /// The log is empty, but a restart would still discard it again.
    pub(crate) is_discarding: bool,
    /// At least the size of the active segment's buffer. Both fields belong to `store/buffers.rs`.
    pub(crate) buffered_bytes: u64,
    pub(crate) is_buffer_queued: bool,
    /// The active segment when a round last synced the directory.
    durably_named: Weak<Segment>,
    /// The previous log end, while the log is damaged.
    pub(crate) damage: Option<LogEnd>,
    /// Offset ranges that are permanently lost. `None` if the log was never salvaged or filled.
    pub(crate) missing: Option<Vec<(i64, i64)>>,
    /// Offset ranges that were given up at the end of the log.
    pub(crate) overruled: Vec<(i64, i64)>,
    /// The term that the last salvage began. Releases before 0.4.0 did not record it.
    pub(crate) salvage_term: Option<u64>,
}

impl std::fmt::Debug for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Log({})", self.reader.log_id)
    }
}

impl Deref for Log {
    type Target = LogReader;

    fn deref(&self) -> &LogReader {
        &self.reader
    }
}

/// Problems detected while opening a log.
#[derive(Debug, Default)]
pub(crate) struct OpenedLog {
    pub(crate) torn_bytes: u64,
    /// Why loading stopped early.
    pub(crate) reason: Option<String>,
    /// Segments that were not loaded because loading stopped early, in order.
    pub(crate) stale: Vec<PathBuf>,
    pub(crate) truncation: Option<TruncationMarker>,
}

impl Log {
    /// Creates `dir` and an empty log in it.
    pub(crate) fn create(
        disk: &dyn Disk,
        log_id: LogId,
        dir: PathBuf,
        meta: LogMeta,
        config: LogConfig,
    ) -> Result<Log, StoreError> {
        disk.create_dir_all(&dir).map_err(StoreError::io("create", &dir))?;
        let state = LogState {
            start: LogStart::default(),
            segments: Vec::new(),
            terms: Vec::new(),
            last_index: 0,
            end_offset: 0,
            compacted_offset: 0,
            undoable: Undoable::default(),
            ranges_end: RangesEnd::default(),
            tail: Default::default(),
            evicted: Default::default(),
        };
        let reader = LogReader {
            log_id,
            state: Arc::new(SharedState::new(state)),
            suspect: Arc::default(),
            truncating: Arc::default(),
        };
        let hard = HardState::default();
        let mut log = Log {
            reader,
            dir,
            meta,
            config,
            hard,
            dirty: true,
            start_dirty: false,
            cleaned_before: 0,
            folded: Foldable::default(),
            transactions_folded_at: None,
            clean_failed_ms: None,
            truncation: None,
            truncating_to: None,
            barrier_round: 0,
            is_discarding: false,
            buffered_bytes: 0,
            is_buffer_queued: false,
            durably_named: Weak::new(),
            damage: None,
            missing: None,
            overruled: Vec::new(),
            salvage_term: None,
        };
        log.read_damage(disk)?;
        Ok(log)
    }

    /// Loads the start file and all contiguous segments, and removes segments entirely before the
    /// start. `choose_start` receives the stored start, unless that is before `min_start_index`,
    /// and returns the one to use.
    pub(crate) fn open(
        disk: &dyn Disk,
        log_id: LogId,
        dir: PathBuf,
        meta: LogMeta,
        min_start_index: u64,
        choose_start: impl FnOnce(Option<LogStart>) -> LogStart,
    ) -> Result<(Log, OpenedLog), StoreError> {
        let mut log = Log::create(disk, log_id, dir, meta, LogConfig::default())?;
        let mut opened = OpenedLog {
            truncation: TruncationMarker::read(disk, &log.dir),
            ..OpenedLog::default()
        };
        let stored = log.read_start(disk, min_start_index)?;
        let start = choose_start(stored.clone());
        let start_index = start.index;
        let start_dirty = match stored {
            Some(stored) => start != stored,
            // A later recovery may accept the file that this one has rejected.
            None => start != LogStart::default() || disk.exists(&log.dir.join(START_FILE)),
        };
        log.set_empty(start.clone());
        complete_merges(disk, &log.dir)?;
        let names = disk.list(&log.dir).map_err(StoreError::io("list", &log.dir))?;
        remove_leftovers(disk, &log.dir, &names)?;
        let names: Vec<&String> = names.iter().filter(|name| name.ends_with(".log")).collect();
        let before_start = names
            .windows(2)
            .take_while(|pair| base_index(pair[1]).is_some_and(|next| next <= start_index + 1));
        let (obsolete, names) = names.split_at(before_start.count());
        for name in obsolete {
            let path = log.dir.join(name);
            disk.remove_file(&path).map_err(StoreError::io("remove", &path))?;
        }
        let mut next_index = None;
        for (position, name) in names.iter().enumerate() {
            let path = log.dir.join(name);
            if opened.reason.is_some() {
                opened.stale.push(path);
                continue;
            }
            let interval = log.config.index_interval_bytes;
            let next = names.get(position + 1).map(|name| log.dir.join(name));
            let is_closed = next.is_some();
            let min_term = log.with(|state| state.terms.last().map_or(0, |mark| mark.term));
            let max_term = || next.and_then(|next| Segment::max_term_before(disk, &next));
            let terms = || min_term..=max_term().unwrap_or(u64::MAX);
            let loaded = match Segment::open(disk, &path, meta, interval, is_closed, terms) {
                Ok(loaded) => loaded,
                Err(error @ StoreError::Io { .. }) => return Err(error),
                Err(error) => {
                    opened.reason = Some(error.to_string());
                    opened.stale.push(path);
                    continue;
                }
            };
            let (segment, scan) = loaded;
            if next_index.is_some_and(|next| next != segment.header.base_index) {
                let reason = format!("{} does not follow the previous segment", path.display());
                opened.reason = Some(reason);
                opened.stale.push(path);
                continue;
            }
            next_index = Some(segment.next_index());
            opened.torn_bytes += scan.torn_bytes;
            opened.reason = scan.reason;
            log.push_segment(segment);
        }
        // Now that the last segment's end is known, it may turn out to precede the start too.
        for segment in log.advance_start(start) {
            match opened.reason {
                // It may have entries beyond the corruption.
                Some(_) => opened.stale.insert(0, segment.path.clone()),
                None => segment.remove(disk)?,
            }
        }
        log.start_dirty = start_dirty;
        log.dirty = log.with(|s| s.segments.iter().any(|segment| segment.is_dirty()));
        Ok((log, opened))
    }

    /// Removes index files that have no segment, so that a new segment need not wait for that. The
    /// next checkpoint makes it durable.
    pub(crate) fn remove_orphaned_indexes(&mut self, disk: &dyn Disk) -> Result<(), StoreError> {
        let names = disk.list(&self.dir).map_err(StoreError::io("list", &self.dir))?;
        for name in names.iter().filter(|name| name.ends_with(".idx")) {
            let path = self.dir.join(name);
            if names.binary_search(&name.replace(".idx", ".log")).is_err() {
                disk.remove_file(&path).map_err(StoreError::io("remove", &path))?;
                self.dirty = true;
            }
        }
        Ok(())
    }

    /// Replaces a segment with a copy.
    pub(crate) fn swap(&mut self, position: usize, copy: Segment) {
        self.write().segments[position] = Arc::new(copy);
        self.dirty = true;
    }

    /// Empties the log without deleting its segment files, and returns their paths.
    pub(crate) fn take_segments(&mut self) -> Vec<PathBuf> {
        let segments = self.with(|state| state.segments.clone());
        self.set_empty(self.start());
        segments.iter().map(|segment| segment.path.clone()).collect()
    }

    /// Reads the topic-partition from the segment headers in `dir`, including quarantined ones.
    pub(crate) fn stored_meta(disk: &dyn Disk, dir: &Path) -> Result<Option<LogMeta>, StoreError> {
        let names = disk.list(dir).map_err(StoreError::io("list", dir))?;
        let segments = names.iter().filter(|name| name.ends_with(".log"));
        let segments = segments.chain(names.iter().filter(|name| damage::is_quarantined(name)));
        let mut headers = segments.map(|name| Segment::stored_header(disk, &dir.join(name)));
        Ok(headers.find_map(Result::transpose).transpose()?.map(|header| header.meta))
    }

    fn push_segment(&mut self, segment: Segment) {
        let (next_index, next_offset, terms) =
            segment.with(|body| (body.next_index, body.next_offset, body.terms.clone()));
        let mut state = self.write();
        state.ranges_end.extend(segment.with(|body| body.ranges_end));
        for term in terms {
            if state.terms.last().is_none_or(|last| last.term != term.term) {
                state.terms.push(term);
            }
        }
        if next_index > state.last_index + 1 {
            state.last_index = next_index - 1;
            state.end_offset = next_offset;
        }
        let follows_compacted = state
            .segments
            .last()
            .is_none_or(|last| last.with(|body| body.next_offset) == state.compacted_offset);
        if follows_compacted && segment.header.cleaned_ms > 0 {
            state.compacted_offset = next_offset;
        }
        state.segments.push(Arc::new(segment));
    }

    /// Records that compaction has mapped all keys below `offset`, and removed their older records.
    pub(crate) fn set_compacted(&mut self, offset: i64) {
        self.cleaned_before = offset;
        let mut state = self.write();
        state.compacted_offset = offset;
        state.undoable.limit(offset);
    }

    /// `update` also receives the compacted offset.
    pub(crate) fn update_undoable(&mut self, update: impl FnOnce(&mut Undoable, i64)) {
        let state = &mut *self.write();
        update(&mut state.undoable, state.compacted_offset);
    }

    fn write(&mut self) -> StateGuard<'_> {
        self.reader.state.write()
    }

    fn set_empty(&mut self, start: LogStart) {
        self.set_compacted(0);
        let mut state = self.write();
        state.last_index = start.index;
        state.end_offset = start.offset;
        state.start = start;
        state.ranges_end = RangesEnd::default();
        state.segments.clear();
        state.terms.clear();
        state.tail.clear();
        state.evicted.clear();
    }

    /// Stops jobs in flight from touching the log's files, which are about to be moved or removed.
    pub(crate) fn invalidate_segments(&self) {
        let segments = self.with(|state| state.segments.clone());
        segments.iter().for_each(|segment| segment.invalidate());
    }

    /// Returns the segments, and the directory if needed, whose sync makes the whole log durable.
    pub(crate) fn take_unsynced(&mut self) -> (Vec<Arc<Segment>>, Option<PathBuf>) {
        let (segments, active) = self.with(|state| {
            let unsynced = state.segments.iter().filter(|segment| segment.needs_sync());
            (unsynced.cloned().collect(), state.segments.last().map(Arc::downgrade))
        });
        let before = std::mem::replace(&mut self.durably_named, active.unwrap_or_default());
        (segments, (!before.ptr_eq(&self.durably_named)).then(|| self.dir.clone()))
    }

    /// Returns a reader that other threads can use.
    pub fn reader(&self) -> LogReader {
        self.reader.clone()
    }

    /// Raft's hard state, staged or durable.
    pub fn hard_state(&self) -> HardState {
        self.hard
    }

    /// Checks that `entries` are valid batches that extend the log or a prefix of it.
    pub(crate) fn check(&self, entries: &[LogEntry]) -> Result<Vec<BatchHeader>, StoreError> {
        let Some(first) = entries.first() else { return Ok(Vec::new()) };
        let bad =
            |index, reason: String| StoreError::BadEntry { log_id: self.log_id, index, reason };
        let splits_range =
            first.index <= self.last_index() && first.index <= self.ranges_end().index;
        if first.index < self.first_index() || first.index > self.last_index() + 1 || splits_range {
            let range = format!("the log holds {} to {}", self.first_index(), self.last_index());
            return Err(bad(first.index, range));
        }
        // If the previous batch is unreadable, a truncation after it fails or flags it for repair.
        let mut expected = self.try_end_offset_at(first.index - 1);
        let mut headers = Vec::with_capacity(entries.len());
        let mut index = first.index;
        for entry in entries {
            let header = BatchHeader::parse(&entry.batch).map_err(|e| bad(index, e.to_string()))?;
            if entry.index != index || header.size_bytes != entry.batch.len() {
                return Err(bad(entry.index, "entry index or batch size mismatch".into()));
            }
            let offset = expected.unwrap_or(header.base_offset);
            if header.base_offset != offset || header.leader_epoch as u64 != entry.term {
                let reason = format!(
                    "batch has offset {} and epoch {}, expected {offset} and {}",
                    header.base_offset, header.leader_epoch, entry.term
                );
                return Err(bad(index, reason));
            }
            (expected, index) = (Some(header.next_offset()), index + header.entry_count());
            headers.push(header);
        }
        Ok(headers)
    }

    /// Appends entries validated by [`Log::check`].
    pub(crate) fn append(
        &mut self,
        disk: &dyn Disk,
        entries: &[LogEntry],
        headers: &[BatchHeader],
    ) -> Result<(), StoreError> {
        self.append_buffered(disk, entries, headers).and_then(|_| self.write_buffer())
    }

    /// Writes the buffered batches to their file. Only the active segment has any.
    pub(crate) fn write_buffer(&self) -> Result<(), StoreError> {
        let active = self.with(|state| state.segments.last().cloned());
        active.map_or(Ok(()), |segment| segment.write_buffer())
    }

    /// Like [`Log::append`], but leaves the batches in the segment's buffer. Returns their size.
    pub(crate) fn append_buffered(
        &mut self,
        disk: &dyn Disk,
        entries: &[LogEntry],
        headers: &[BatchHeader],
    ) -> Result<u64, StoreError> {
        assert_eq!(entries.len(), headers.len(), "each entry needs its header");
        if let Some(first) = entries.first() {
            assert_eq!(first.index, self.last_index() + 1, "entries must follow the log end");
        }
        let mut from = 0;
        while from < entries.len() {
            let segment = self.segment_for(disk, &headers[from], &entries[from])?;
            let mut len = segment.len();
            let fits = headers[from..].iter().skip(1).take_while(|header| {
                len += header.size_bytes as u64;
                len + header.size_bytes as u64 <= self.config.segment_bytes
            });
            let to = from + 1 + fits.count();
            let batches = entries[from..to].iter().map(|entry| entry.batch.clone());
            segment.append_buffered(batches, &headers[from..to])?;
            from = to;
        }
        let mut state = self.write();
        for (entry, header) in entries.iter().zip(headers) {
            if state.terms.last().is_none_or(|last| last.term != entry.term) {
                let (term, index, offset) = (entry.term, entry.index, header.base_offset);
                state.terms.push(TermStart { term, index, offset });
            }
            state.last_index = entry.index;
            state.end_offset = header.next_offset();
            if header.is_range() {
                let last_index = entry.index + header.entry_count() - 1;
                state.last_index = last_index;
                state.ranges_end.record(last_index, header);
                state.tail.clear();
                continue;
            }
            let (index, batch) = (entry.index, entry.batch.clone());
            state.tail.push_back(TailBatch { index, header: *header, batch });
        }
        Ok(headers.iter().map(|header| header.size_bytes as u64).sum())
    }

    /// Returns the segment for the next batch, creating one if needed.
    fn segment_for(
        &mut self,
        disk: &dyn Disk,
        header: &BatchHeader,
        entry: &LogEntry,
    ) -> Result<Arc<Segment>, StoreError> {
        let last = self.with(|state| state.segments.last().cloned());
        if let Some(segment) = last {
            let (len, empty, next_offset) =
                segment.with(|b| (b.len, b.next_index == segment.header.base_index, b.next_offset));
            let fits = empty || len + header.size_bytes as u64 <= self.config.segment_bytes;
            // Never append to a compacted segment: its header would mark the new batch as cleaned.
            let uncompacted = segment.header.cleaned_ms == 0;
            // Offsets can mismatch if a crash restored truncated entries before the log start.
            if fits && uncompacted && next_offset == header.base_offset {
                return Ok(segment);
            }
        }
        self.new_segment(disk, header.base_offset, entry.index, entry.term)
    }

    fn new_segment(
        &mut self,
        disk: &dyn Disk,
        base_offset: i64,
        base_index: u64,
        base_term: u64,
    ) -> Result<Arc<Segment>, StoreError> {
        self.write_buffer()?;
        self.with(|state| state.segments.last().cloned()).inspect(|last| last.share_descriptor());
        let meta = self.meta;
        let header = Header { meta, base_offset, base_index, base_term, cleaned_ms: 0 };
        let interval = self.config.index_interval_bytes;
        let segment = Arc::new(Segment::create(disk, &self.dir, header, interval)?);
        self.write().segments.push(segment.clone());
        self.dirty = true;
        Ok(segment)
    }

    /// Closes the active segment and starts a new one.
    pub(crate) fn roll(&mut self, disk: &dyn Disk) -> Result<(), StoreError> {
        let (index, offset, term) = (self.last_index() + 1, self.end_offset(), self.last_term());
        self.new_segment(disk, offset, index, term).map(|_| ())
    }

    /// Removes the entries from `index` onward.
    pub(crate) fn truncate(&mut self, disk: &dyn Disk, index: u64) -> Result<(), StoreError> {
        if index > self.last_index() {
            return Ok(());
        }
        assert!(index >= self.first_index(), "cannot truncate before the log start");
        let truncating = self.reader.truncating.clone();
        let _guard = truncating.write();
        truncate_segments(disk, &self.dir, &self.with(|state| state.segments.clone()), index)?;
        self.forget_from(index);
        Ok(())
    }

    /// Drops the entries from `index` onward from memory, after [`truncate_segments`].
    pub(crate) fn forget_from(&mut self, index: u64) {
        let mut segments = self.with(|state| state.segments.clone());
        segments.truncate(kept_segments(&segments, index));
        let last = segments.last().expect("a log with entries has a segment");
        // A job that began during the truncation may have seen the old contents.
        last.invalidate();
        if last.is_suspect() {
            self.reader.flag_suspect(last);
        }
        let (next_index, next_offset) = last.with(|body| (body.next_index, body.next_offset));
        self.dirty = true;
        self.cleaned_before = self.cleaned_before.min(next_offset);
        let mut state = self.write();
        state.compacted_offset = state.compacted_offset.min(next_offset);
        state.undoable.limit(next_offset);
        state.segments = segments;
        state.ranges_end.limit(next_index - 1, next_offset);
        state.terms.retain(|term| term.index < index.min(next_index));
        state.last_index = next_index - 1;
        state.end_offset = next_offset;
        while state.tail.back().is_some_and(|batch| batch.index >= index) {
            state.tail.pop_back();
        }
        state.evicted.retain(|evicted| evicted.index < index);
    }

    /// Replaces the log with an empty one that begins at `start`, after [`remove_log_files`].
    pub(crate) fn reset(&mut self, start: LogStart) {
        // A job that began during the removal has seen the current generations.
        self.invalidate_segments();
        self.set_empty(start);
        self.dirty = true;
        self.start_dirty = true;
        self.truncation = None;
    }

    /// Durably records an upcoming truncation, if it removes any entries.
    pub(crate) fn mark_truncation(
        &mut self,
        disk: &dyn Disk,
        mut mark: TruncationMarker,
        done_round: u64,
    ) -> Result<(), StoreError> {
        assert!(mark.round > done_round, "a truncation belongs to a future round");
        if mark.index > self.last_index() {
            return Ok(());
        }
        // One marker covers all truncations that are not yet durable.
        if let Some(before) = self.truncation.filter(|before| before.round > done_round) {
            mark.index = mark.index.min(before.index);
        }
        self.barrier_round = mark.round;
        if self.truncation != Some(mark) {
            mark.write(disk, &self.dir)?;
            self.truncation = Some(mark);
        }
        Ok(())
    }

    /// Advances the log start and returns the segments entirely before it. Their files may be
    /// removed once the new start is durable.
    pub(crate) fn advance_start(&mut self, start: LogStart) -> Vec<Arc<Segment>> {
        assert!(start.index >= self.start().index, "the log start must not move back");
        self.start_dirty = true;
        let mut state = self.write();
        if start.index >= state.last_index {
            state.last_index = start.index;
            state.end_offset = start.offset;
            state.tail.clear();
            // A crash may have restored truncated entries with stale terms.
            state.terms.clear();
            let (term, index, offset) = (start.term, start.index + 1, start.offset);
            state.terms.extend((term > 0).then_some(TermStart { term, index, offset }));
        }
        while state.tail.front().is_some_and(|batch| batch.index <= start.index) {
            state.tail.pop_front();
        }
        let before_start = |segment: &Arc<Segment>| segment.next_index() <= start.index + 1;
        let mut removed = state.segments.iter().take_while(|s| before_start(s)).count();
        let ends_at_start =
            state.segments.last().is_some_and(|s| s.next_index() == start.index + 1);
        if removed == state.segments.len() && ends_at_start {
            // Keep the last segment for the next append.
            removed = removed.saturating_sub(1);
        }
        let removed = state.segments.drain(..removed).collect();
        let first = start.index + 1;
        let before = state.terms.partition_point(|term| term.index <= first);
        state.terms.drain(..before.saturating_sub(1));
        if let Some(term) = state.terms.first_mut().filter(|term| term.index < first) {
            term.index = first;
            term.offset = start.offset;
        }
        state.start = start;
        removed
    }

    /// Evicts the oldest cached batch if it is at `index`, and returns whether it did. Its header
    /// stays in memory until [`Log::forget_header`].
    pub(crate) fn evict(&mut self, index: u64) -> bool {
        self.state.update_cache(|tail, evicted| {
            if tail.front().is_none_or(|batch| batch.index != index) {
                return false;
            }
            let TailBatch { header, batch, .. } = tail.pop_front().expect("just checked");
            // A copy, because a slice would pin the buffer of a whole request.
            let kept = if header.is_control() { &batch[..] } else { &[] };
            evicted.push_back(TailBatch { index, header, batch: Bytes::copy_from_slice(kept) });
            true
        })
    }

    /// Drops the oldest header of an evicted batch.
    pub(crate) fn forget_header(&mut self) {
        self.state.update_cache(|_, evicted| {
            evicted.pop_front();
            if evicted.len() < evicted.capacity() / 8 {
                evicted.shrink_to_fit();
            }
        });
    }

    pub(crate) fn clear_cache(&mut self) {
        self.write().tail.clear();
    }

    /// Returns the start in the start file, or in its copy if that is invalid or before `index`.
    fn read_start(&self, disk: &dyn Disk, index: u64) -> Result<Option<LogStart>, StoreError> {
        let read = |name| {
            let data = self.read_file(disk, name)?;
            let start = data.and_then(|mut data| codec::start(&mut data).ok());
            Ok(start.filter(|start| start.index >= index))
        };
        match read(START_FILE) {
            Ok(Some(start)) => Ok(Some(start)),
            first => read(START_COPY_FILE)?.map_or(first, |copy| Ok(Some(copy))),
        }
    }

    /// Reads a metadata file. Returns `None` if it is missing or corrupt.
    pub(crate) fn read_file(
        &self,
        disk: &dyn Disk,
        name: &str,
    ) -> Result<Option<Bytes>, StoreError> {
        MetadataFile::read(disk, &self.dir.join(name))
    }

    /// Encodes the start file and, if needed, its copy.
    pub(crate) fn start_files(&self) -> Vec<MetadataFile> {
        let start = self.start();
        let mut out = BytesMut::new();
        codec::put_start(&mut out, &start);
        let content = codec::with_checksum(out);
        let copy = (!start.app.is_empty()).then_some(START_COPY_FILE);
        let names = [Some(START_FILE), copy].into_iter().flatten();
        names.map(|name| self.metadata_file(name, content.clone())).collect()
    }

    pub(crate) fn metadata_file(&self, name: &'static str, content: Bytes) -> MetadataFile {
        MetadataFile::new(&self.dir, name, content)
    }
}

/// Returns how many segments remain after a truncation at `index`.
fn kept_segments(segments: &[Arc<Segment>], index: u64) -> usize {
    segments.partition_point(|segment| segment.header.base_index < index).max(1)
}

/// Durably removes the entries from `index` onward from a log's files.
pub(crate) fn truncate_segments(
    disk: &dyn Disk,
    dir: &Path,
    segments: &[Arc<Segment>],
    index: u64,
) -> Result<(), StoreError> {
    let (kept, removed) = segments.split_at(kept_segments(segments, index));
    let last = kept.last().expect("a log with entries has a segment");
    // Read first, so that corruption leaves all segments as they are.
    let prefix = last.prepare_truncation(disk, index.max(last.header.base_index))?;
    for segment in removed.iter().rev() {
        segment.remove(disk)?;
        // The file name may be reused before the next checkpoint.
        disk.sync_dir(dir).map_err(StoreError::io("sync", dir))?;
    }
    last.truncate(disk, prefix)
}

/// Durably removes the files that a reset makes obsolete. Open segments remain readable.
pub(crate) fn remove_log_files(
    disk: &dyn Disk,
    dir: &Path,
    segments: &[Arc<Segment>],
) -> Result<(), StoreError> {
    segments.iter().try_for_each(|segment| segment.complete_merge())?;
    segments.iter().for_each(|segment| segment.invalidate());
    let names = disk.list(dir).map_err(StoreError::io("list", dir))?;
    // A checkpoint may be about to rename a temporary start file.
    let is_start =
        |name: &str| name == START_FILE || (name.starts_with(START_FILE) && name.ends_with(".tmp"));
    for name in names.iter().filter(|name| !is_start(name) && !damage::survives_reset(name)) {
        let path = dir.join(name);
        match disk.remove_file(&path) {
            // An aborted compaction pass removes its own file.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            result => result.map_err(StoreError::io("remove", &path))?,
        }
    }
    disk.sync_dir(dir).map_err(StoreError::io("sync", dir))
}

pub(crate) fn log_dir(store: &Path, log_id: LogId) -> PathBuf {
    store.join("groups").join(format!("{log_id:016x}"))
}

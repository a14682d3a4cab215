//! Crash recovery: replays the journal over the segments.
//!
//! 1. The oldest journal file begins with a baseline of each log's last index. Entries up to that
//!    index were synced to the segments before the previous file was freed.
//! 2. Frames are applied in order. Entries are skipped if a later frame truncates them or a segment
//!    already has the same index and term (Raft's log matching property).
//! 3. Valid batches beyond the journal are kept and synced, because write caching may have
//!    acknowledged them. They are consistent with the prefix: a truncation is synced before new
//!    entries are written, and is repeated if its round was lost.
//! 4. A log that has a gap or ends before its last durable index is damaged. It keeps its valid
//!    prefix, and the rest is quarantined (`log/damage.rs`).
//! 5. A damaged journal may be older than the segments, so it never truncates them.
//! 6. Entries before a `Synced` frame are never replayed, because that could overwrite later
//!    entries that only the segments have. If they are missing, the log is damaged.
//! 7. A directory with records or damage that the journal neither lists nor removes is kept as a
//!    damaged log, because the journal's last rounds can be lost without a trace.
//! 8. Recovery can be interrupted too. It syncs the journal and markers before it acts on them, and
//!    the segments before its baseline describes them.

mod journal;
mod last_epoch;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;

use headrace_env::Disk;
use headrace_wire::batch::BatchHeader;

use crate::frame::{Change, Summary};
use crate::journal::JournalFile;
use crate::log::damage::{self, DamagedSuffix};
use crate::log::{log_dir, Log, OpenedLog, TruncationMarker};
use crate::segment::remove_leftovers;
use crate::types::{
    Damage, HardState, LogEnd, LogEntry, LogMeta, LogStart, MAX_ROUNDS_IN_FLIGHT, UNKNOWN_TERM,
};
use crate::{LogId, RecoveryReport, SharedJournal, StoreError};
use journal::Journal;

pub(crate) struct Recovered {
    pub(crate) logs: HashMap<LogId, Log>,
    /// The next active journal file.
    pub(crate) fresh: JournalFile,
    pub(crate) spare: Vec<JournalFile>,
    /// Replayed files; freed by the first checkpoint.
    pub(crate) old: Vec<JournalFile>,
    /// Files of a damaged journal; quarantined after the first checkpoint.
    pub(crate) broken: Vec<JournalFile>,
    pub(crate) next_journal_seq: u64,
    pub(crate) next_round: u64,
    pub(crate) report: RecoveryReport,
}

/// A log during replay.
struct ReplayedLog {
    log: Log,
    opened: OpenedLog,
    /// The last durable entry replayed so far.
    end: LogEnd,
    /// First and last index missing from the segments. Harmless if a later frame truncates the
    /// range or moves the start past it.
    missing: Option<(u64, u64)>,
    /// Whether the journal lost rounds that may have changed this log.
    journal_damaged: bool,
    /// Index of a truncation whose journal round was lost.
    truncated_from: Option<u64>,
}

struct Replay<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    replayed: HashMap<LogId, ReplayedLog>,
    plans: HashMap<LogId, ReplayPlan>,
    /// The round after the last durable one.
    next_round: u64,
    /// Empty logs that the journal does not list, whose directory marks them as damaged.
    unknown: Vec<LogId>,
    report: RecoveryReport,
}

pub(crate) fn recover(
    disk: &dyn Disk,
    dir: &Path,
    shared: Option<&SharedJournal>,
    shard: u32,
) -> Result<Recovered, StoreError> {
    let mut rescanned = Vec::new();
    loop {
        match try_recover(disk, dir, shared, shard) {
            // A truncation met corruption that an index file hid. It has removed that index file,
            // so the next attempt scans the segment and reports the log as damaged.
            Err(StoreError::Corrupt { path, .. }) if !rescanned.contains(&path) => {
                rescanned.push(path);
            }
            result => return result,
        }
    }
}

fn try_recover(
    disk: &dyn Disk,
    dir: &Path,
    shared: Option<&SharedJournal>,
    shard: u32,
) -> Result<Recovered, StoreError> {
    let journal_dir = dir.join("journal");
    let mut journal = Journal::open(disk, &journal_dir)?;
    journal.follow(shared, shard)?;
    let logs_dir = dir.join("groups");
    let names = disk.list(&logs_dir).map_err(StoreError::io("list", &logs_dir))?;
    // Anything else in the directory is not ours, and is left alone.
    let id_of = |name: &String| {
        LogId::from_str_radix(name, 16).ok().filter(|&id| log_dir(dir, id).ends_with(name))
    };
    let log_dirs: Vec<LogId> = names.iter().filter_map(id_of).collect();
    let mut plans: HashMap<LogId, ReplayPlan> = HashMap::new();
    let mut next_round = journal.scan(|id, change| plans.entry(id).or_default().record(change))?;
    if !journal.has_baseline && !log_dirs.is_empty() {
        journal.damage.get_or_insert_with(|| "there are logs but no journal".to_string());
    }
    // A crash loses only the rounds in flight and the one being staged.
    let is_shared = journal.live.last().is_some_and(|file| file.continues_in.is_some());
    let in_flight = if is_shared { MAX_ROUNDS_IN_FLIGHT } else { 1 };
    let marks = log_dirs.iter().filter_map(|&id| TruncationMarker::read(disk, &log_dir(dir, id)));
    let marked_round = marks.map(|mark| mark.round).max().unwrap_or(0);
    if marked_round > next_round + in_flight {
        journal.damage.get_or_insert_with(|| "the journal is older than the logs".to_string());
    }
    if journal.damage.is_some() {
        // If startup is interrupted, no marker may pass for a lost round of the new journal.
        next_round = next_round.max(marked_round);
    }
    let report = RecoveryReport { journal: journal.damage.clone(), ..RecoveryReport::default() };
    let (replayed, unknown) = (HashMap::new(), Vec::new());
    let mut replay = Replay { disk, dir, replayed, plans, next_round, unknown, report };
    let damaged = journal.damage.is_some();
    for (file_position, file) in journal.live.iter().enumerate() {
        file.replay(damaged, |changes| replay.round(file_position == 0 || damaged, changes))?;
    }
    if let Some(reason) = &journal.damage {
        tracing::error!(dir = %dir.display(), why = reason, "the journal is damaged");
        replay.mark_ends_unknown(&log_dirs)?;
    } else {
        replay.keep_unlisted(&log_dirs)?;
    }
    let next_journal_seq = journal.next_seq(disk, &journal_dir)?;
    let Journal { live, mut spare, broken, .. } = journal;
    let (logs, report) = replay.finish(&log_dirs, &live)?;
    let fresh = match spare.pop() {
        Some(file) => file,
        None => JournalFile::create(disk, &journal_dir, &format!("{next_journal_seq:06}.wal"))?,
    };
    // Damaged files are quarantined rather than recycled.
    let (old, broken) = match damaged {
        true => (Vec::new(), live.into_iter().chain(broken).collect()),
        false => (live, broken),
    };
    Ok(Recovered { logs, fresh, spare, old, broken, next_journal_seq, next_round, report })
}

/// The result of the first pass for one log, chiefly its final start. Earlier segments are not
/// read, since they may be leftovers of an unsynced removal. Frames before the last reset are
/// skipped.
#[derive(Default)]
struct ReplayPlan {
    start: Option<LogStart>,
    /// The log start in the oldest baseline.
    baseline_start: Option<LogStart>,
    /// Whether a frame supplied the application state. Otherwise the start file has it.
    has_app: bool,
    /// Whether a frame removes the log.
    is_removed: bool,
    frames: usize,
    skip: usize,
    /// The last `Synced` frame.
    synced: usize,
    /// Frames processed in the second pass.
    seen: usize,
    /// Index of the last appended entry.
    last_entry: Option<u64>,
    /// Frame number and entry index of each append that truncated the log.
    truncations: Vec<(usize, u64)>,
}

impl ReplayPlan {
    fn record(&mut self, change: &Change) {
        match change {
            Change::Append(entry) => {
                if self.last_entry.is_some_and(|last| entry.index <= last) {
                    self.truncations.push((self.frames, entry.index));
                }
                self.last_entry = Some(entry.index);
            }
            Change::Reset(start, _) => {
                self.skip = self.frames;
                self.last_entry = None;
                self.start = Some(start.clone());
                self.has_app = true;
            }
            Change::Start(start) => {
                self.start = Some(start.clone());
                self.has_app = true;
            }
            Change::Retain(position) => {
                let app = self.start.take().map(|start| start.app).unwrap_or_default();
                self.start = Some(LogStart { app, ..position.clone() });
            }
            Change::Baseline(summary) if self.baseline_start.is_none() => {
                self.baseline_start = Some(summary.start.clone());
            }
            Change::Synced(_) => self.synced = self.frames,
            Change::Remove => self.is_removed = true,
            _ => {}
        }
        self.frames += 1;
    }

    /// Counts a frame in the second pass and returns whether a later one supersedes it. Replaying a
    /// truncated entry would remove newer entries that only the segments have.
    fn is_superseded(&mut self, change: &Change) -> bool {
        let frame = self.seen;
        self.seen += 1;
        match change {
            Change::Append(_) | Change::Hard(_) if frame < self.skip => true,
            Change::Append(_) if frame < self.synced => true,
            Change::Append(entry) => self
                .truncations
                .iter()
                .any(|&(file_position, from)| file_position > frame && from <= entry.index),
            _ => false,
        }
    }
}

impl Replay<'_> {
    /// Marks every log's end as unknown, because lost rounds may have held entries and votes.
    /// Segment contents are kept.
    fn mark_ends_unknown(&mut self, log_dirs: &[LogId]) -> Result<(), StoreError> {
        for &id in log_dirs {
            if !self.replayed.contains_key(&id) {
                let dir = log_dir(self.dir, id);
                let Some(meta) = Log::stored_meta(self.disk, &dir)? else {
                    // The log is empty. Leave a marker that takes effect when it is recreated.
                    TruncationMarker::remove(self.disk, &dir)?;
                    damage::mark_end_unknown(self.disk, &dir)?;
                    self.unknown.push(id);
                    continue;
                };
                self.open(id, meta)?;
            }
            let state = self.replayed.get_mut(&id).expect("just opened");
            state.end = LogEnd { term: UNKNOWN_TERM, ..state.end };
        }
        Ok(())
    }

    /// Keeps the logs that have records or damage, although the journal does not know them.
    fn keep_unlisted(&mut self, log_dirs: &[LogId]) -> Result<(), StoreError> {
        for &id in log_dirs {
            if self.replayed.contains_key(&id) || self.plans.get(&id).is_some_and(|p| p.is_removed)
            {
                continue;
            }
            let dir = log_dir(self.dir, id);
            let is_damaged = damage::has_traces(self.disk, &dir)?;
            let Some(meta) = Log::stored_meta(self.disk, &dir)? else {
                self.unknown.extend(is_damaged.then_some(id));
                continue;
            };
            self.open(id, meta)?;
            let mut state = self.replayed.remove(&id).expect("just opened");
            if is_damaged || state.log.end_offset() > 0 {
                (state.journal_damaged, state.end.term) = (true, UNKNOWN_TERM);
                self.replayed.insert(id, state);
                self.report.unlisted.push(id);
            }
        }
        Ok(())
    }

    fn round(&mut self, baselines: bool, changes: Vec<(LogId, Change)>) -> Result<(), StoreError> {
        self.report.rounds_replayed += 1;
        for (id, change) in changes {
            if self.plans.entry(id).or_default().is_superseded(&change) {
                continue;
            }
            match change {
                Change::Baseline(summary) if baselines => self.baseline(id, summary)?,
                Change::Baseline(summary) => {
                    if let Some(state) = self.replayed.get_mut(&id) {
                        state.limit_end(summary.end);
                    }
                }
                Change::Create(meta) => self.open(id, meta)?,
                Change::Remove => {
                    self.replayed.remove(&id);
                }
                other => self.change(id, other)?,
            }
        }
        Ok(())
    }

    fn open(&mut self, id: LogId, meta: LogMeta) -> Result<(), StoreError> {
        if self.replayed.contains_key(&id) {
            return Ok(());
        }
        let dir = log_dir(self.dir, id);
        let plan = self.plans.entry(id).or_default();
        let (start, has_app) = (plan.start.take(), plan.has_app);
        let baseline_start = plan.baseline_start.take().unwrap_or_default();
        let (log, opened) = Log::open(self.disk, id, dir, meta, baseline_start.index, |file| {
            // Without a valid start file, the baseline supplies the position but no application
            // state.
            let file = file.unwrap_or(baseline_start);
            // Frames take precedence. The file may be stale or ahead of the last durable round, and
            // in neither case were segments removed because of it.
            match start {
                Some(start) if has_app => start,
                Some(position) => LogStart { app: file.app, ..position },
                None => file,
            }
        })?;
        let journal_damaged = self.report.journal.is_some();
        let cut = opened.truncation.filter(|cut| !journal_damaged && cut.round >= self.next_round);
        let end = end_of(&log.start());
        let truncated_from = cut.map(|cut| cut.index);
        let mut state =
            ReplayedLog { log, opened, end, missing: None, journal_damaged, truncated_from };
        if let Some(index) = truncated_from {
            // A killed process may not have synced the marker.
            self.disk.sync_dir(&state.log.dir).map_err(StoreError::io("sync", &state.log.dir))?;
            // The segments may mix truncated entries with their replacements. Truncate again and
            // let replay restore the durable entries.
            state.drop_torn()?;
            state.log.truncate(self.disk, index.max(end.index + 1))?;
        }
        self.replayed.insert(id, state);
        Ok(())
    }

    fn baseline(&mut self, id: LogId, summary: Summary) -> Result<(), StoreError> {
        let Summary { meta, hard, end, .. } = summary;
        self.open(id, meta)?;
        let state = self.replayed.get_mut(&id).expect("just opened");
        state.log.hard = hard;
        if end.index >= state.end.index {
            state.end = end;
        }
        Ok(())
    }

    fn change(&mut self, id: LogId, change: Change) -> Result<(), StoreError> {
        let disk = self.disk;
        // Skip frames for a log that was removed or is not in the baseline.
        let Some(state) = self.replayed.get_mut(&id) else { return Ok(()) };
        // The directory may be unsynced if a sync failed before the restart.
        state.log.dirty = true;
        match change {
            Change::Append(entry) => {
                self.report.entries_replayed += u64::from(state.append(disk, entry)?);
            }
            Change::Hard(hard) => state.log.hard = hard,
            // The log start was already applied in `open`.
            Change::Reset(start, hard) => {
                state.log.hard = hard;
                let start =
                    if start.index > state.log.start().index { start } else { state.log.start() };
                state.end = end_of(&start);
                state.missing = None;
            }
            Change::Start(start) | Change::Retain(start) => {
                if start.index > state.end.index {
                    state.end = end_of(&start);
                }
            }
            // Skipped appends may have truncated the log, so the end can move back.
            Change::Synced(Summary { end, .. }) => state.set_end(end),
            Change::Baseline(_) | Change::Create(_) | Change::Remove => {}
        }
        Ok(())
    }

    fn finish(
        mut self,
        log_dirs: &[LogId],
        journal: &[JournalFile],
    ) -> Result<(HashMap<LogId, Log>, RecoveryReport), StoreError> {
        let mut logs = HashMap::new();
        let mut damaged = Vec::new();
        let mut ids: Vec<LogId> = self.replayed.keys().copied().collect();
        ids.sort_unstable();
        for id in ids {
            let mut state = self.replayed.remove(&id).expect("the ID came from this map");
            self.report.torn_bytes += state.opened.torn_bytes;
            if let Some(reason) = state.finalize(self.disk)? {
                damaged.push((id, reason, state));
                continue;
            }
            state.log.remove_orphaned_indexes(self.disk)?;
            let kept = state.log.last_index().saturating_sub(state.end.index);
            self.report.entries_kept += kept;
            logs.insert(id, state.log);
        }
        let ids: Vec<LogId> = damaged.iter().map(|(id, ..)| *id).collect();
        let mut journal_entries = entries_of(journal, &ids)?;
        for (id, reason, mut state) in damaged {
            let entries = journal_entries.remove(&id).unwrap_or_default();
            let end = state.quarantine(self.disk, entries)?;
            state.log.remove_orphaned_indexes(self.disk)?;
            let LogMeta { topic_id, partition } = state.log.meta;
            if self.report.unlisted.contains(&id) {
                // A kill just after the log's creation has the same effect.
                tracing::warn!(%topic_id, partition, "keeping a log that is not in the journal");
            } else {
                tracing::error!(%topic_id, partition, reason, "log is damaged and needs repair");
                self.report.damaged.push(Damage { log_id: id, reason, end });
            }
            logs.insert(id, state.log);
        }
        // Opening a log has done this for the other directories that remain.
        for dir in self.unknown.iter().map(|&id| log_dir(self.dir, id)) {
            let names = self.disk.list(&dir).map_err(StoreError::io("list", &dir))?;
            remove_leftovers(self.disk, &dir, &names)?;
        }
        // Delete the directories of logs that were removed or never durably created. The replay
        // has created some of them again.
        for &id in log_dirs.iter().chain(self.plans.keys()).collect::<BTreeSet<_>>() {
            let dir = log_dir(self.dir, id);
            if !logs.contains_key(&id) && !self.unknown.contains(&id) && self.disk.exists(&dir) {
                self.disk.remove_dir_all(&dir).map_err(StoreError::io("remove", &dir))?;
            }
        }
        Ok((logs, self.report))
    }
}

fn end_of_entry(entry: &LogEntry) -> LogEnd {
    let header = BatchHeader::parse(&entry.batch);
    let offset = header.map_or(-1, |header| header.next_offset());
    LogEnd { index: entry.last_index(), term: entry.term, offset }
}

fn end_of(start: &LogStart) -> LogEnd {
    LogEnd { index: start.index, term: start.term, offset: start.offset }
}

/// Collects the journal's entries for the given logs.
fn entries_of(
    journal: &[JournalFile],
    replayed: &[LogId],
) -> Result<HashMap<LogId, BTreeMap<u64, LogEntry>>, StoreError> {
    let mut by_log: HashMap<LogId, BTreeMap<u64, LogEntry>> = HashMap::new();
    for file in journal.iter().filter(|_| !replayed.is_empty()) {
        file.replay(true, |changes| {
            for (id, change) in changes.into_iter().filter(|(id, _)| replayed.contains(id)) {
                let entries = by_log.entry(id).or_default();
                match change {
                    Change::Append(entry) => {
                        entries.split_off(&entry.index);
                        entries.insert(entry.index, entry);
                    }
                    Change::Start(start) | Change::Retain(start) => {
                        *entries = entries.split_off(&(start.index + 1));
                    }
                    Change::Reset(..) | Change::Remove => entries.clear(),
                    Change::Hard(_) | Change::Create(_) => {}
                    Change::Baseline(_) | Change::Synced(_) => {}
                }
            }
            Ok(())
        })?;
    }
    Ok(by_log)
}

impl ReplayedLog {
    fn first_stored(&self) -> Option<u64> {
        self.log.with(|state| state.segments.first().map(|s| s.header.base_index))
    }

    /// Applies an entry and returns whether it had to be written.
    fn append(&mut self, disk: &dyn Disk, entry: LogEntry) -> Result<bool, StoreError> {
        let index = entry.index;
        self.set_end(end_of_entry(&entry));
        // An append truncates all later entries.
        self.forget_missing_from(index);
        if index <= self.log.start().index {
            return Ok(false);
        }
        let last = self.log.last_index();
        let before_first = self.first_stored().is_some_and(|first| index < first);
        if index > last + 1 || before_first {
            // Harmless if a later frame moves the start past this entry.
            return Ok(self.record_missing(index));
        }
        if index <= last && self.log.term_at(index) == Some(entry.term) {
            return Ok(false);
        }
        if self.journal_damaged && entry.term < self.log.last_term() {
            // A later leader has replaced this entry, in a round that the journal has lost.
            return Ok(false);
        }
        if self.log.term_at(index - 1).is_some_and(|previous| previous > entry.term) {
            // A later leader has replaced the previous entry, so this one cannot follow it.
            return Ok(self.record_missing(index));
        }
        let entries = [entry];
        let headers = match self.log.check(&entries) {
            Ok(headers) => headers,
            // The segments reflect a later truncation of this entry.
            Err(StoreError::BadEntry { .. }) => return Ok(self.record_missing(index)),
            Err(error) => return Err(error),
        };
        self.drop_torn()?;
        self.log.truncate(disk, index)?;
        self.log.append(disk, &entries, &headers)?;
        Ok(true)
    }

    /// Applies a later baseline. It repeats what was replayed, unless an earlier recovery wrote it
    /// after completing a truncation whose round was lost.
    fn limit_end(&mut self, end: LogEnd) {
        if end.index < self.end.index {
            self.set_end(end);
            self.forget_missing_from(end.index + 1);
        }
    }

    /// Sets the last durable entry, which never precedes the log start.
    fn set_end(&mut self, end: LogEnd) {
        let start = self.log.start();
        self.end = if end.index > start.index { end } else { end_of(&start) };
    }

    fn forget_missing_from(&mut self, index: u64) {
        let missing = self.missing.filter(|&(first, _)| first < index);
        self.missing = missing.map(|(first, last)| (first, last.min(index - 1)));
    }

    /// Records that an entry cannot be stored. Always returns false (not written).
    fn record_missing(&mut self, index: u64) -> bool {
        let first = self.missing.map_or(index, |(first, _)| first);
        self.missing = Some((first, index));
        false
    }

    /// Removes a torn tail before the first write.
    fn drop_torn(&mut self) -> Result<(), StoreError> {
        if self.opened.torn_bytes > 0 {
            self.opened.torn_bytes = 0;
            if let Some(segment) = self.log.with(|state| state.segments.last().cloned()) {
                segment.drop_torn()?;
            }
        }
        Ok(())
    }

    /// Raises the term to that of the last entry, which may have reached a segment but not the
    /// journal. No vote was cast in that term, because votes are synced before they are sent.
    fn adopt_last_term(&mut self) {
        let newest = self.log.last_term();
        if newest > self.log.hard.term {
            self.log.hard = HardState { term: newest, vote: 0, ..self.log.hard };
        }
    }

    /// Quarantines everything after the valid prefix and returns the previous log end.
    fn quarantine(
        &mut self,
        disk: &dyn Disk,
        mut entries: BTreeMap<u64, LogEntry>,
    ) -> Result<LogEnd, StoreError> {
        let mut remains =
            DamagedSuffix { torn: self.opened.torn_bytes > 0, ..DamagedSuffix::default() };
        if self.first_stored().is_some_and(|first| first > self.log.start().index + 1) {
            (remains.files, remains.torn) = (self.log.take_segments(), false);
        }
        for path in std::mem::take(&mut self.opened.stale) {
            let used = self.log.with(|s| s.segments.iter().any(|segment| segment.path == path));
            remains.files.extend((!used).then_some(path));
        }
        remains.entries = entries.split_off(&(self.log.last_index() + 1)).into_values().collect();
        let end = self.log.quarantine(disk, self.end, remains)?;
        if let Some(index) = self.first_doubtful_epoch()? {
            self.log.quarantine_from(disk, index, end)?;
        }
        self.adopt_last_term();
        Ok(end)
    }

    /// Discards invalid data after replay. Returns a reason instead if the log is damaged.
    fn finalize(&mut self, disk: &dyn Disk) -> Result<Option<String>, StoreError> {
        let start = self.log.start();
        let last = self.log.last_index();
        let reason = self.opened.reason.take();
        if self.first_stored().is_some_and(|first| first > start.index + 1) {
            return Ok(Some("the first segments are missing".into()));
        }
        let missing_tail = (last < self.end.index).then_some((last + 1, self.end.index));
        let missing = self.missing.filter(|&(_, upto)| upto > start.index).or(missing_tail);
        let superseded =
            |from: u64| self.truncated_from.is_some_and(|cut| cut <= from.min(last + 1));
        if let Some((from, upto)) = missing.filter(|&(from, _)| !superseded(from)) {
            let reason = reason.unwrap_or_else(|| "the end of a segment is missing".into());
            return Ok(Some(format!("{reason} (entries {from} to {upto} are missing)")));
        }
        if self.journal_damaged {
            return Ok(Some("the journal may have lost entries of this log".into()));
        }
        let doubtful = self.first_doubtful_epoch()?;
        if doubtful.is_some_and(|first| first <= self.end.index) {
            return Ok(Some(format!("entry {last} has an unexpected leader epoch")));
        }
        self.drop_torn()?;
        if let Some(first) = doubtful {
            // The journal does not have it, so it counts as a torn write.
            self.log.truncate(disk, first)?;
        }
        // Newest first, or an interruption would make the first segments appear to be missing.
        for path in std::mem::take(&mut self.opened.stale).into_iter().rev() {
            let used = self.log.with(|s| s.segments.iter().any(|segment| segment.path == path));
            if !used && disk.exists(&path) {
                disk.remove_file(&path).map_err(StoreError::io("remove", &path))?;
                // The name may be reused, so the checkpoint must sync the removal.
                self.log.dirty = true;
            }
        }
        self.adopt_last_term();
        // Replayed batches would pin the buffers of entire rounds.
        self.log.clear_cache();
        Ok(None)
    }
}

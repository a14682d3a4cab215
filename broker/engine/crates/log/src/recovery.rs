//! Opening a store: the journal over the segments.
//!
//! 1. The oldest journal file begins with a baseline: every log and its last index. All entries
//!    up to there had been synced to the segments before the file before it was freed.
//! 2. Each frame is applied in order, but for entries that a later frame cuts again. An entry that
//!    a segment holds already (same index, same term: Raft's log matching) is left alone.
//! 3. Sound batches that a segment holds beyond that were written and not synced. They are kept,
//!    and synced before the store is open: with write caching they may have been acknowledged, and
//!    else they are what a replica may hold, uncommitted. They do follow what lies before them: a
//!    cut is synced before anything is written in its place, and where its round was lost, all
//!    from there on goes.
//! 4. A log that ends before its last durable index, or has a gap, is damaged: it keeps its sound
//!    first part, and the rest is set aside (`damage.rs`).
//! 5. A damaged journal may be older than the segments, so it never truncates them.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use headrace_env::Disk;
use headrace_wire::batch::BatchHeader;

use crate::damage::{self, Remains, UNKNOWN_TERM};
use crate::frame::Change;
use crate::journal::JournalFile;
use crate::log::{log_dir, CutMark, Log, OpenedLog};
use crate::types::{Damage, HardState, LogConfig, LogEnd, LogEntry, LogMeta, LogStart};
use crate::{LogId, RecoveryReport, StoreError};

/// A store's parts after recovery.
pub(crate) struct Recovered {
    pub(crate) logs: HashMap<LogId, Log>,
    /// The file that the store goes on with.
    pub(crate) fresh: JournalFile,
    pub(crate) spare: Vec<JournalFile>,
    /// Replayed files; freed by the first checkpoint.
    pub(crate) old: Vec<JournalFile>,
    /// Those of a damaged journal; to be set aside after it.
    pub(crate) broken: Vec<JournalFile>,
    pub(crate) next_journal_seq: u64,
    pub(crate) next_round: u64,
    pub(crate) report: RecoveryReport,
}

/// A log during replay.
struct Replayed {
    log: Log,
    opened: OpenedLog,
    /// The last entry that was durable, as far as the journal was read.
    end: LogEnd,
    /// The first and last index that the segments lack; moot when a later frame cuts the log
    /// before them, or moves its start behind them.
    missing: Option<(u64, u64)>,
    /// The journal lacks rounds: what they had of this log is not known.
    distrusted: bool,
    /// From here on the log was cut, and the round that makes the cut durable is lost.
    cut_from: Option<u64>,
}

struct Replay<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    replayed: HashMap<LogId, Replayed>,
    outlook: HashMap<LogId, Outlook>,
    /// The round after the last durable one.
    next_round: u64,
    /// Folders of logs that only a lost journal knew.
    unknown: Vec<LogId>,
    report: RecoveryReport,
}

/// The journal's files as they were found.
struct Journal {
    /// Those with rounds, in order.
    live: Vec<JournalFile>,
    spare: Vec<JournalFile>,
    /// Neither: damaged, and of no use.
    broken: Vec<JournalFile>,
    /// Where something is missing that was there once.
    damage: Option<String>,
    /// The oldest file has a round. Without one, the journal does not list the logs.
    has_baseline: bool,
}

impl Journal {
    fn open(disk: &dyn Disk, dir: &Path) -> Result<Journal, StoreError> {
        let names = disk.list(dir).map_err(StoreError::io("list", dir))?;
        let mut files = Vec::new();
        for name in names.iter().filter(|name| name.ends_with(".wal")) {
            files.push(JournalFile::open(disk, dir.join(name))?);
        }
        let (broken, files): (Vec<_>, Vec<_>) =
            files.into_iter().partition(|file| file.is_damaged && file.seq == 0);
        let (mut live, mut spare): (Vec<_>, Vec<_>) = files.into_iter().partition(|f| f.seq != 0);
        live.sort_by_key(|file| file.seq);
        let gap = live.windows(2).find(|pair| pair[1].seq != pair[0].seq + 1);
        let gap = gap.map(|pair| format!("no file follows {}", pair[0].path.display()));
        let header = live.iter().chain(&broken).find(|file| file.is_damaged);
        let header = header.map(|file| format!("{} has no header", file.path.display()));
        // After a failed sync their names, and their blank headers, may be in the operating
        // system's cache only.
        disk.sync_dir(dir).map_err(StoreError::io("sync", dir))?;
        spare.iter_mut().try_for_each(JournalFile::retire)?;
        Ok(Journal { live, spare, broken, damage: gap.or(header), has_baseline: false })
    }

    /// The first pass: what becomes of each log, and the number of the next round.
    fn look(&mut self, outlook: &mut HashMap<LogId, Outlook>) -> Result<u64, StoreError> {
        let mut next = None;
        for (position, file) in self.live.iter().enumerate() {
            let rounds = file.replay(true, |changes| {
                for (id, change) in &changes {
                    outlook.entry(*id).or_default().note(change);
                }
                Ok(())
            })?;
            self.has_baseline |= position == 0 && rounds.first.is_some();
            let follows = next.is_none() || rounds.first.is_none() || next == rounds.first;
            let gap = rounds.damaged_at.or((!follows).then_some(0));
            if let Some(at) = gap.filter(|_| self.damage.is_none()) {
                let why = format!("{} is damaged at byte {at}", file.path.display());
                self.damage = Some(why);
            }
            next = rounds.next.or(next);
        }
        Ok(next.unwrap_or(1))
    }
}

pub(crate) fn recover(disk: &dyn Disk, dir: &Path) -> Result<Recovered, StoreError> {
    let journal_dir = dir.join("journal");
    let mut journal = Journal::open(disk, &journal_dir)?;
    let logs_dir = dir.join("groups");
    let folders = disk.list(&logs_dir).map_err(StoreError::io("list", &logs_dir))?;
    let mut outlook: HashMap<LogId, Outlook> = HashMap::new();
    let next_round = journal.look(&mut outlook)?;
    if !journal.has_baseline && !folders.is_empty() {
        journal.damage.get_or_insert_with(|| "there are logs but no journal".to_string());
    }
    // A crash loses two rounds at most: the one in flight and the one being staged.
    let mut marks = folders.iter().filter_map(|name| CutMark::read(disk, &logs_dir.join(name)));
    if marks.any(|mark| mark.round > next_round + 1) {
        journal.damage.get_or_insert_with(|| "the journal is older than the logs".to_string());
    }
    let report = RecoveryReport { journal: journal.damage.clone(), ..RecoveryReport::default() };
    let (replayed, unknown) = (HashMap::new(), Vec::new());
    let mut replay = Replay { disk, dir, replayed, outlook, next_round, unknown, report };
    let damaged = journal.damage.is_some();
    for (at, file) in journal.live.iter().enumerate() {
        file.replay(damaged, |changes| replay.round(at == 0 || damaged, changes))?;
    }
    if let Some(why) = &journal.damage {
        tracing::error!(dir = %dir.display(), why, "the journal is damaged");
        replay.distrust(&folders)?;
    }
    let Journal { live, mut spare, broken, .. } = journal;
    let next_journal_seq = live.last().map_or(1, |file| file.seq + 1);
    let (logs, report) = replay.finish(&folders, &live)?;
    let fresh = match spare.pop() {
        Some(file) => file,
        None => JournalFile::create(disk, &journal_dir, &format!("{next_journal_seq:06}.wal"))?,
    };
    // What is damaged is no more needed than the rest, once all is synced, but it is not reused.
    let (old, broken) = match damaged {
        true => (Vec::new(), live.into_iter().chain(broken).collect()),
        false => (live, broken),
    };
    Ok(Recovered { logs, fresh, spare, old, broken, next_journal_seq, next_round, report })
}

/// What the first pass over the journal learns of a log: where its log begins after the last
/// frame. What lies before that is not read (a segment there may be a leftover that was removed
/// and never synced), and frames before the last reset are not applied.
#[derive(Default)]
struct Outlook {
    start: Option<LogStart>,
    /// Where it began when the oldest journal file did.
    least: Option<LogStart>,
    /// The owner's state came with a frame; else it is in the start file.
    has_app: bool,
    frames: usize,
    skip: usize,
    /// Frames that were applied or left out, in the second pass.
    seen: usize,
    /// The index of the last frame with an entry.
    last_entry: Option<u64>,
    /// Frames with an entry that cut the log: their number, and the index from where on.
    cuts: Vec<(usize, u64)>,
}

impl Outlook {
    fn note(&mut self, change: &Change) {
        match change {
            Change::Append(entry) => {
                if self.last_entry.is_some_and(|last| entry.index <= last) {
                    self.cuts.push((self.frames, entry.index));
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
            Change::Retain(place) => {
                let app = self.start.take().map(|start| start.app).unwrap_or_default();
                self.start = Some(LogStart { app, ..place.clone() });
            }
            Change::Baseline { start, .. } if self.least.is_none() => {
                self.least = Some(start.clone());
            }
            _ => {}
        }
        self.frames += 1;
    }

    /// Takes note of the next frame of the second pass; whether it is of no account any more. An
    /// entry that was cut later is not written again: that would cut what the segments hold of the
    /// later entries, beyond what the journal knows of them.
    fn is_past(&mut self, change: &Change) -> bool {
        let frame = self.seen;
        self.seen += 1;
        match change {
            Change::Append(_) | Change::Hard(_) if frame < self.skip => true,
            Change::Append(entry) => {
                self.cuts.iter().any(|&(at, from)| at > frame && from <= entry.index)
            }
            _ => false,
        }
    }
}

impl Replay<'_> {
    /// The journal lacks rounds: nobody knows what else these logs had, nor whom they gave their
    /// votes. What the logs hold themselves is kept.
    fn distrust(&mut self, folders: &[String]) -> Result<(), StoreError> {
        for name in folders {
            let Ok(id) = LogId::from_str_radix(name, 16) else { continue };
            if !self.replayed.contains_key(&id) {
                let dir = log_dir(self.dir, id);
                let Some(meta) = Log::stored_meta(self.disk, &dir)? else {
                    // Nothing was written to it. Whoever makes it again finds the mark.
                    CutMark::remove(self.disk, &dir)?;
                    damage::distrust(self.disk, &dir)?;
                    self.unknown.push(id);
                    continue;
                };
                self.open(id, meta)?;
            }
            let found = self.replayed.get_mut(&id).expect("just opened");
            found.end = LogEnd { term: UNKNOWN_TERM, ..found.end };
        }
        Ok(())
    }

    fn round(&mut self, baselines: bool, changes: Vec<(LogId, Change)>) -> Result<(), StoreError> {
        self.report.rounds_replayed += 1;
        for (id, change) in changes {
            if self.outlook.entry(id).or_default().is_past(&change) {
                continue;
            }
            match change {
                Change::Baseline { meta, hard, end, .. } if baselines => {
                    self.baseline(id, meta, hard, end)?;
                }
                // Later files repeat what the frames before them have said.
                Change::Baseline { .. } => {}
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
        let outlook = self.outlook.entry(id).or_default();
        let (start, has_app) = (outlook.start.take(), outlook.has_app);
        let least = outlook.least.take().unwrap_or_default();
        let config = LogConfig::default();
        let (log, opened) = Log::open(self.disk, id, dir, meta, config, |file| {
            // Where it cannot be read, its owner's state is gone, but not the place.
            let file = file.filter(|file| file.index >= least.index).unwrap_or(least);
            // The frames are the truth. The file may be older, or newer than the last round that
            // became durable; nothing was removed on the word of such a one.
            match start {
                Some(start) if has_app => start,
                Some(place) => LogStart { app: file.app, ..place },
                None => file,
            }
        })?;
        let distrusted = self.report.journal.is_some();
        let cut = opened.cut.filter(|cut| !distrusted && cut.round >= self.next_round);
        let end = end_of(&log.start());
        let cut_from = cut.map(|cut| cut.index);
        let mut found = Replayed { log, opened, end, missing: None, distrusted, cut_from };
        if let Some(index) = cut_from {
            // The segments may hold any mixture of what was cut and what took its place. The
            // frames bring back what follows without a gap.
            found.drop_torn()?;
            found.log.truncate(self.disk, index.max(end.index + 1))?;
        }
        self.replayed.insert(id, found);
        Ok(())
    }

    fn baseline(
        &mut self,
        id: LogId,
        meta: LogMeta,
        hard: HardState,
        end: LogEnd,
    ) -> Result<(), StoreError> {
        self.open(id, meta)?;
        let found = self.replayed.get_mut(&id).expect("just opened");
        found.log.hard = hard;
        if end.index >= found.end.index {
            found.end = end;
        }
        Ok(())
    }

    fn change(&mut self, id: LogId, change: Change) -> Result<(), StoreError> {
        let disk = self.disk;
        // A frame of a log that was removed later, or whose creation is in a file long freed.
        let Some(found) = self.replayed.get_mut(&id) else { return Ok(()) };
        // Names in its folder may wait for their sync, if the one before this start failed.
        found.log.dirty = true;
        match change {
            Change::Append(entry) => {
                self.report.entries_replayed += u64::from(found.append(disk, entry)?);
            }
            Change::Hard(hard) => found.log.hard = hard,
            // Where the log begins was settled when it was opened.
            Change::Reset(start, hard) => {
                found.log.hard = hard;
                let start =
                    if start.index > found.log.start().index { start } else { found.log.start() };
                found.end = end_of(&start);
                found.missing = None;
            }
            Change::Start(start) | Change::Retain(start) => {
                if start.index > found.end.index {
                    found.end = end_of(&start);
                }
            }
            Change::Baseline { .. } | Change::Create(_) | Change::Remove => {}
        }
        Ok(())
    }

    fn finish(
        mut self,
        folders: &[String],
        journal: &[JournalFile],
    ) -> Result<(HashMap<LogId, Log>, RecoveryReport), StoreError> {
        let mut logs = HashMap::new();
        let mut damaged = Vec::new();
        let mut ids: Vec<LogId> = self.replayed.keys().copied().collect();
        ids.sort_unstable();
        for id in ids {
            let mut found = self.replayed.remove(&id).expect("listed");
            self.report.torn_bytes += found.opened.torn_bytes;
            if let Some(reason) = found.settle(self.disk)? {
                damaged.push((id, reason, found));
                continue;
            }
            let kept = found.log.last_index().saturating_sub(found.end.index);
            self.report.entries_kept += kept;
            logs.insert(id, found.log);
        }
        let ids: Vec<LogId> = damaged.iter().map(|(id, ..)| *id).collect();
        let mut known = entries_of(journal, &ids)?;
        for (id, reason, mut found) in damaged {
            let entries = known.remove(&id).unwrap_or_default();
            let end = found.set_aside(self.disk, entries)?;
            let LogMeta { topic_id, partition } = found.log.meta;
            tracing::error!(%topic_id, partition, reason, "a log is damaged: its end is fetched");
            self.report.damaged.push(Damage { log_id: id, reason, end });
            logs.insert(id, found.log);
        }
        // Folders of logs that were removed, or whose creation never became durable.
        for name in folders {
            let id = LogId::from_str_radix(name, 16).ok();
            if id.is_none_or(|id| !logs.contains_key(&id) && !self.unknown.contains(&id)) {
                let dir = self.dir.join("groups").join(name);
                self.disk.remove_dir_all(&dir).map_err(StoreError::io("remove", &dir))?;
            }
        }
        Ok((logs, self.report))
    }
}

fn end_of_entry(entry: &LogEntry) -> LogEnd {
    let header = BatchHeader::parse(&entry.batch);
    let offset = header.map_or(-1, |header| header.next_offset());
    LogEnd { index: entry.index, term: entry.term, offset }
}

fn end_of(start: &LogStart) -> LogEnd {
    LogEnd { index: start.index, term: start.term, offset: start.offset }
}

/// All that the journal knows of some logs' entries.
fn entries_of(
    journal: &[JournalFile],
    replayed: &[LogId],
) -> Result<HashMap<LogId, BTreeMap<u64, LogEntry>>, StoreError> {
    let mut all: HashMap<LogId, BTreeMap<u64, LogEntry>> = HashMap::new();
    for file in journal.iter().filter(|_| !replayed.is_empty()) {
        file.replay(true, |changes| {
            for (id, change) in changes.into_iter().filter(|(id, _)| replayed.contains(id)) {
                let entries = all.entry(id).or_default();
                match change {
                    Change::Append(entry) => {
                        entries.split_off(&entry.index);
                        entries.insert(entry.index, entry);
                    }
                    Change::Start(start) | Change::Retain(start) => {
                        *entries = entries.split_off(&(start.index + 1));
                    }
                    Change::Reset(..) | Change::Remove => entries.clear(),
                    Change::Hard(_) | Change::Create(_) | Change::Baseline { .. } => {}
                }
            }
            Ok(())
        })?;
    }
    Ok(all)
}

impl Replayed {
    fn first_stored(&self) -> Option<u64> {
        self.log.with(|state| state.segments.first().map(|s| s.header.base_index))
    }

    /// Applies an entry; true when it was written anew.
    fn append(&mut self, disk: &dyn Disk, entry: LogEntry) -> Result<bool, StoreError> {
        let index = entry.index;
        let start = self.log.start();
        self.end = if index > start.index { end_of_entry(&entry) } else { end_of(&start) };
        // An entry cuts what was behind it.
        self.missing = self
            .missing
            .filter(|&(first, _)| first < index)
            .map(|(first, last)| (first, last.min(index - 1)));
        if index <= self.log.start().index {
            return Ok(false);
        }
        let last = self.log.last_index();
        let before_first = self.first_stored().is_some_and(|first| index < first);
        if index > last + 1 || before_first {
            // Fine if a later frame moves the start behind it: then its segment was removed.
            return Ok(self.lacks(index));
        }
        if index <= last && self.log.term_at(index) == Some(entry.term) {
            return Ok(false);
        }
        if self.distrusted && entry.term < self.log.last_term() {
            // A later leader has replaced this entry, in a round that the journal has lost.
            return Ok(false);
        }
        let entries = [entry];
        let headers = match self.log.check(&entries) {
            Ok(headers) => headers,
            // The segments are from a later time, when this entry had been cut.
            Err(StoreError::BadEntry { .. }) => return Ok(self.lacks(index)),
            Err(error) => return Err(error),
        };
        self.drop_torn()?;
        self.log.truncate(disk, index)?;
        self.log.append(disk, &entries, &headers)?;
        Ok(true)
    }

    /// Takes note that an entry cannot be stored; nothing was written.
    fn lacks(&mut self, index: u64) -> bool {
        let first = self.missing.map_or(index, |(first, _)| first);
        self.missing = Some((first, index));
        false
    }

    /// Before the first write behind a torn end, the torn bytes go.
    fn drop_torn(&mut self) -> Result<(), StoreError> {
        if self.opened.torn_bytes > 0 {
            self.opened.torn_bytes = 0;
            if let Some(segment) = self.log.with(|state| state.segments.last().cloned()) {
                segment.drop_torn()?;
            }
        }
        Ok(())
    }

    /// A later leader's entries may have reached the segments before the journal: its term is known
    /// all the same, and no vote was given in it, since a vote is durable before it is sent.
    fn learn_term(&mut self) {
        let newest = self.log.last_term();
        if newest > self.log.hard.term {
            self.log.hard = HardState { term: newest, vote: 0, ..self.log.hard };
        }
    }

    /// Keeps all that there is of a damaged log beside its sound first part. Returns where it
    /// ended.
    fn set_aside(
        &mut self,
        disk: &dyn Disk,
        mut entries: BTreeMap<u64, LogEntry>,
    ) -> Result<LogEnd, StoreError> {
        let mut remains = Remains { torn: self.opened.torn_bytes > 0, ..Remains::default() };
        if self.first_stored().is_some_and(|first| first > self.log.start().index + 1) {
            (remains.files, remains.torn) = (self.log.take_segments(), false);
        }
        for path in std::mem::take(&mut self.opened.stale) {
            let used = self.log.with(|s| s.segments.iter().any(|segment| segment.path == path));
            remains.files.extend((!used).then_some(path));
        }
        remains.entries = entries.split_off(&(self.log.last_index() + 1)).into_values().collect();
        self.learn_term();
        self.log.set_aside(disk, self.end, remains)
    }

    /// After the last frame: drops what is not sound, or says what is missing.
    fn settle(&mut self, disk: &dyn Disk) -> Result<Option<String>, StoreError> {
        let start = self.log.start();
        let last = self.log.last_index();
        let why = self.opened.reason.take();
        if self.opened.cut.is_some() {
            CutMark::remove(disk, &self.log.dir)?;
            self.log.dirty = true;
        }
        if self.first_stored().is_some_and(|first| first > start.index + 1) {
            return Ok(Some("the first segments are missing".into()));
        }
        let behind = (last < self.end.index).then_some((last + 1, self.end.index));
        let missing = self.missing.filter(|&(_, upto)| upto > start.index).or(behind);
        let superseded = |from: u64| self.cut_from.is_some_and(|cut| cut <= from.min(last + 1));
        if let Some((from, upto)) = missing.filter(|&(from, _)| !superseded(from)) {
            let why = why.unwrap_or_else(|| "the end of a segment is missing".into());
            return Ok(Some(format!("{why} (entries {from} to {upto} are missing)")));
        }
        if self.distrusted {
            return Ok(Some("what the journal had of it is not known".into()));
        }
        self.drop_torn()?;
        for path in std::mem::take(&mut self.opened.stale) {
            let used = self.log.with(|s| s.segments.iter().any(|segment| segment.path == path));
            if !used && disk.exists(&path) {
                disk.remove_file(&path).map_err(StoreError::io("remove", &path))?;
                // Its name may be used again: the removal is made durable with the checkpoint.
                self.log.dirty = true;
            }
        }
        self.learn_term();
        let count = self.log.with(|state| state.tail.len());
        for _ in 0..count {
            // Replayed batches share the memory of whole rounds.
            let oldest = self.log.with(|state| state.tail.front().map(|batch| batch.index));
            self.log.evict(oldest.expect("counted"));
        }
        Ok(None)
    }
}

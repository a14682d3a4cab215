//! The durable state of one shard: a journal and its logs, owned by one thread.
//!
//! After [`Store::open`], each journal round calls [`Store::stage`], [`Store::take_round`],
//! [`crate::Round`]'s write (on another thread) and [`Store::round_done`].

mod buffers;
mod checkpoint;
mod clean;
mod clean_plan;
mod damage;
mod files;
mod last_term;
mod lost;
mod maintain;
mod repair;
mod rescue;
mod rounds;
mod salvage;
mod scrub;
mod tasks;
mod undo;

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;

use headrace_env::{Disk, Env};
use rustc_hash::FxHashMap;

use crate::frame::Change;
use crate::io_budget::{IoBudget, Pacer};
use crate::journal::JournalFile;
use crate::journal_blocks::staggered;
use crate::log::{log_dir, Log, TruncationMarker};
use crate::round::Origin;
use crate::segment::Segment;
use crate::shared_journal::{SharedJournal, Upkeep};
use crate::space::SpaceBudget;
use crate::types::{HardState, LogConfig, LogEntry, LogMeta, LogStart, StoreConfig};
use crate::{recovery, LogId, RecoveryReport, StoreError};
use buffers::Buffers;
pub use checkpoint::CheckpointJob;
use checkpoint::Indexes;
pub use clean::CleanJob;
pub use files::{FileJob, Resumable};
use repair::Repairs;
pub use repair::{Gap, RepairJob, RepairStatus, Unreadable};
use rounds::RoundsInFlight;
pub use salvage::InspectJob;
use scrub::Scrubber;
use tasks::{FileTasks, QueuedTask, Reset, Task, Truncation};

/// Evicted batches whose headers stay in memory, so that applying them needs no disk read.
const EVICTED_HEADERS_MAX: usize = 8192;

/// The durable state of one shard.
pub struct Store {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    config: StoreConfig,
    pub(crate) logs: FxHashMap<LogId, Log>,
    /// Changes since the last round was taken.
    staged: Vec<(LogId, Change)>,
    staged_bytes: u64,
    in_flight: RoundsInFlight,
    origin: Arc<Origin>,
    journal: JournalFile,
    shared: Option<Arc<SharedJournal>>,
    /// Bytes that bypassed the active journal file. They count toward its size, because only a
    /// checkpoint saves recovery from scanning them.
    bypassed_bytes: u64,
    buffers: Buffers,
    pub(crate) spare: Vec<JournalFile>,
    retired: Vec<JournalFile>,
    next_journal_seq: u64,
    pub(crate) next_round: u64,
    /// The newest round that is known to be durable.
    pub(crate) done_round: u64,
    /// The first round of the active journal file.
    baseline_round: u64,
    /// Removed logs, each with the round of its removal. A crash restores them until that round is
    /// durable, so checkpoints must still sync them.
    removed: Vec<(u64, Log)>,
    pub(crate) files: FileTasks,
    checkpoint_in_flight: bool,
    /// Whether a compaction pass is running.
    pub(crate) cleaning: bool,
    repairs: Repairs,
    scrubber: Scrubber,
    pacer: Pacer,
    /// Calls of [`Store::maintain`] so far.
    maintenance_runs: u64,
    /// Whether the next round starts a new journal file, and when it may be set again (`undo.rs`).
    must_switch: bool,
    next_switch_run: u64,
    pub(crate) space: Arc<SpaceBudget>,
    pub(crate) poisoned: Arc<AtomicBool>,
    /// Log ID, index and size of every cached batch, oldest first.
    tail: VecDeque<(LogId, u64, usize)>,
    tail_bytes: usize,
    /// The log of every evicted batch whose header is in memory, oldest first.
    evicted: VecDeque<LogId>,
}

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Store({}, {} logs)", self.dir.display(), self.logs.len())
    }
}

impl Store {
    /// Opens or creates `<dir>/shard-<shard>` and replays its journal. Damage is returned in the
    /// report rather than as an error.
    pub fn open(
        env: &Env,
        dir: &Path,
        shard: usize,
        config: StoreConfig,
    ) -> Result<(Store, RecoveryReport), StoreError> {
        Store::open_sharing(env, dir, shard, config, None)
    }

    /// Like [`Store::open`], for one of the stores of a shared journal.
    pub fn open_sharing(
        env: &Env,
        dir: &Path,
        shard: usize,
        config: StoreConfig,
        shared: Option<Arc<SharedJournal>>,
    ) -> Result<(Store, RecoveryReport), StoreError> {
        let shard = u32::try_from(shard).expect("a node has few shards");
        let disk = env.disk.clone();
        let fresh = !disk.exists(dir);
        let dir = dir.join(format!("shard-{shard}"));
        for path in [dir.join("groups"), dir.join("journal")] {
            disk.create_dir_all(&path).map_err(StoreError::io("create", &path))?;
        }
        // Sync the new directory entries, including that of a new data directory.
        let created = dir.ancestors().take(if fresh { 3 } else { 2 });
        for path in created.filter(|path| !path.as_os_str().is_empty()) {
            disk.sync_dir(path).map_err(StoreError::io("sync", path))?;
        }
        let discarded = lost::resume_discards(&*disk, &dir)?;
        let mut recovered = recovery::recover(&*disk, &dir, shared.as_deref(), shard)?;
        let poisoned = Arc::new(AtomicBool::new(false));
        let model = shared.as_ref().map_or_else(Arc::default, |shared| shared.model.clone());
        let origin = Origin { shard, poisoned: poisoned.clone(), model, clock: env.clock.clone() };
        let journal_bytes = staggered(config.journal_bytes, env.random.next_u64());
        let config = StoreConfig { journal_bytes, ..config };
        let mut store = Store {
            journal: recovered.fresh,
            scrubber: Scrubber::open(&*disk, &dir),
            disk,
            dir,
            config,
            logs: recovered.logs.into_iter().collect(),
            staged: Vec::new(),
            staged_bytes: 0,
            in_flight: RoundsInFlight::default(),
            origin: Arc::new(origin),
            shared,
            bypassed_bytes: 0,
            buffers: Buffers::default(),
            spare: recovered.spare,
            retired: recovered.old,
            next_journal_seq: recovered.next_journal_seq,
            next_round: recovered.next_round,
            done_round: recovered.next_round - 1,
            baseline_round: 0,
            removed: Vec::new(),
            files: FileTasks::default(),
            checkpoint_in_flight: false,
            cleaning: false,
            repairs: Repairs::default(),
            pacer: Pacer::new(env),
            maintenance_runs: 0,
            must_switch: false,
            next_switch_run: 0,
            space: Arc::default(),
            poisoned,
            tail: VecDeque::new(),
            tail_bytes: 0,
            evicted: VecDeque::new(),
        };
        store.persist_recovery()?;
        let journal = store.dir.join("journal");
        for file in &recovered.broken {
            file.quarantine(&*store.disk)?;
            store.disk.sync_dir(&journal).map_err(StoreError::io("sync", &journal))?;
        }
        store.finish_discards(&discarded)?;
        recovered.report.damaged.retain(|damage| !discarded.contains(&damage.log_id));
        store.shared.iter().for_each(|shared| shared.store_recovered());
        Ok((store, recovered.report))
    }

    /// Syncs the recovered data and frees the old journal files.
    fn persist_recovery(&mut self) -> Result<(), StoreError> {
        let mut job = CheckpointJob::new(self, Vec::new(), Indexes::None);
        job.run();
        self.checkpoint_done(job)?;
        self.write_baseline()?;
        // Only now does the journal account for the truncated entries.
        for id in self.log_ids() {
            let log = self.logs.get_mut(&id).expect("the ID came from log_ids");
            log.dirty |= TruncationMarker::remove(&*self.disk, &log.dir)?;
        }
        self.checkpoint_now()
    }

    /// Makes compaction and repair share their disk space with the volume's other stores.
    pub fn set_space_budget(&mut self, space: Arc<SpaceBudget>) {
        self.space = space;
    }

    /// Makes background jobs share their disk bandwidth with the volume's other stores.
    pub fn set_io_budget(&mut self, budget: Arc<IoBudget>) {
        self.pacer.budget = budget;
    }

    /// Returns the log IDs in ascending order.
    pub fn log_ids(&self) -> Vec<LogId> {
        let mut ids: Vec<LogId> = self.logs.keys().copied().collect();
        ids.sort_unstable();
        ids
    }

    pub fn log(&self, id: LogId) -> Option<&Log> {
        self.logs.get(&id)
    }

    /// A log's hard state; all zero for an unknown log.
    pub fn hard_state(&self, id: LogId) -> HardState {
        self.logs.get(&id).map(Log::hard_state).unwrap_or_default()
    }

    pub fn start(&self, id: LogId) -> LogStart {
        self.logs.get(&id).map(|log| log.start()).unwrap_or_default()
    }

    /// Whether a write or fsync has failed. A poisoned store rejects all changes.
    pub fn is_poisoned(&self) -> bool {
        self.poisoned.load(Ordering::Acquire)
    }

    pub(crate) fn check_usable(&self) -> Result<(), StoreError> {
        if self.is_poisoned() {
            return Err(StoreError::Poisoned);
        }
        Ok(())
    }

    /// Poisons the store if `result` is an I/O error.
    pub(crate) fn poison_on_io_error<T>(
        &self,
        result: Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        if matches!(result, Err(StoreError::Io { .. })) {
            self.poisoned.store(true, Ordering::Release);
        }
        result
    }

    /// Creates a log, or updates its configuration if it exists. Durable with the next round. Fails
    /// with `BadEntry` if the existing log belongs to another partition.
    pub fn create_log(
        &mut self,
        id: LogId,
        meta: LogMeta,
        config: LogConfig,
    ) -> Result<(), StoreError> {
        self.check_usable()?;
        if let Some(log) = self.logs.get_mut(&id) {
            if log.meta != meta {
                let reason = "the stored log belongs to another partition".to_string();
                return Err(StoreError::BadEntry { log_id: id, index: 0, reason });
            }
            log.config = config;
            return Ok(());
        }
        let dir = log_dir(&self.dir, id);
        let mut created =
            self.poison_on_io_error(Log::create(&*self.disk, id, dir, meta, config))?;
        created.barrier_round = self.next_round;
        self.logs.insert(id, created);
        self.push(id, Change::Create(meta));
        Ok(())
    }

    /// Updates a log's configuration. Ignores unknown logs.
    pub fn set_config(&mut self, id: LogId, config: LogConfig) {
        if let Some(log) = self.logs.get_mut(&id) {
            log.config = config;
        }
    }

    /// Removes a log. Its files are deleted once the next round is durable.
    pub fn remove_log(&mut self, id: LogId) -> Result<(), StoreError> {
        self.check_usable()?;
        let log = self.logs.remove(&id).ok_or(StoreError::UnknownLog(id))?;
        log.invalidate_segments();
        self.staged.retain(|(log_id, _)| *log_id != id);
        self.push(id, Change::Remove);
        let segments = log.with(|state| state.segments.clone());
        // Checkpoints find the segments before the log start through their tasks.
        self.files.waiting.retain(|q| q.log_id != id || matches!(q.task, Task::RemoveSegment(_)));
        self.files.push(id, self.next_round, Task::RemoveDirectory(log.dir.clone(), segments));
        self.removed.push((self.next_round, log));
        Ok(())
    }

    /// Stages entries and hard state. They are readable immediately and durable with the next
    /// round. Overlapping entries first truncate the log (Raft's conflict rule), which blocks on
    /// several syncs unless [`Store::begin_truncation`] has already done it.
    ///
    /// # Errors
    /// `BadEntry` (nothing is staged), `UnknownLog`, `Poisoned`, or `Io` (poisons the store).
    ///
    /// # Panics
    /// If `hard` has a lower term than the log's hard state, or the log is being truncated, reset
    /// or discarded. Nothing is staged.
    pub fn stage(
        &mut self,
        id: LogId,
        entries: Vec<LogEntry>,
        hard: Option<HardState>,
    ) -> Result<(), StoreError> {
        self.check_usable()?;
        let disk = &*self.disk;
        let log = self.logs.get_mut(&id).ok_or(StoreError::UnknownLog(id))?;
        assert!(hard.is_none_or(|hard| hard.term >= log.hard.term), "the term must not decrease");
        let headers = log.check(&entries)?;
        assert!(log.truncating_to.is_none(), "the log is being truncated");
        assert!(!log.is_discarding, "the log is being discarded");
        // A finished truncation has already stored the first entry.
        let is_last = |e: &LogEntry| (e.index, e.term) == (log.last_index(), log.last_term());
        let stored = usize::from(entries.first().is_some_and(is_last));
        if let Some(first) = entries.get(stored) {
            let mark = TruncationMarker { index: first.index, round: self.next_round };
            let written = log
                .mark_truncation(disk, mark, self.done_round)
                .and_then(|()| log.truncate(disk, first.index))
                .and_then(|()| log.append_buffered(disk, &entries[stored..], &headers[stored..]))
                .and_then(|bytes| self.buffers.add(log, bytes, &self.config));
            if written.is_err() {
                return self.poison_on_io_error(written);
            }
        }
        if let Some(hard) = hard {
            log.hard = hard;
            self.push(id, Change::Hard(hard));
        }
        for (position, entry) in entries.into_iter().enumerate() {
            if position >= stored {
                self.add_to_tail(id, &entry);
            }
            self.push(id, Change::Append(entry));
        }
        self.evict();
        Ok(())
    }

    pub(crate) fn add_to_tail(&mut self, id: LogId, entry: &LogEntry) {
        self.tail.push_back((id, entry.index, entry.batch.len()));
        self.tail_bytes += entry.batch.len();
    }

    fn evict(&mut self) {
        while self.tail_bytes > self.config.tail_cache_bytes {
            let Some((log_id, index, bytes)) = self.tail.pop_front() else { break };
            self.tail_bytes -= bytes;
            if self.logs.get_mut(&log_id).is_some_and(|log| log.evict(index)) {
                self.evicted.push_back(log_id);
            }
        }
        while self.evicted.len() > EVICTED_HEADERS_MAX {
            if let Some(log) = self.evicted.pop_front().and_then(|id| self.logs.get_mut(&id)) {
                log.forget_header();
            }
        }
    }

    /// Advances the log start, stores the new application state, and removes earlier segments.
    /// Ignores an older start, and any start during a truncation or reset. Fails with
    /// `BadEntry` if `start` is past the last index.
    pub fn truncate_prefix(&mut self, id: LogId, start: LogStart) -> Result<(), StoreError> {
        self.check_usable()?;
        let log = self.logs.get(&id).ok_or(StoreError::UnknownLog(id))?;
        if start.index < log.start().index || log.truncating_to.is_some() {
            return Ok(());
        }
        if start.index > log.last_index() {
            let reason = format!("the log ends at {}", log.last_index());
            return Err(StoreError::BadEntry { log_id: id, index: start.index, reason });
        }
        let change = Change::Start(start.clone());
        self.move_start(id, start, change);
        Ok(())
    }

    pub(crate) fn move_start(&mut self, id: LogId, start: LogStart, change: Change) {
        let log = self.logs.get_mut(&id).expect("checked by the caller");
        let removed = log.advance_start(start);
        self.push(id, change);
        for segment in removed {
            self.files.push(id, self.next_round, Task::RemoveSegment(segment));
        }
    }

    pub(crate) fn push(&mut self, id: LogId, change: Change) {
        self.staged_bytes += match &change {
            Change::Append(entry) => 32 + entry.batch.len() as u64,
            Change::Start(start) | Change::Reset(start, _) => 96 + start.app.len() as u64,
            _ => 96,
        };
        self.staged.push((id, change));
    }

    /// Whether a log's staged entries would survive a process restart with the page cache intact.
    /// This holds after [`Store::write_buffer`], unless they depend on a creation, reset or
    /// truncation that is not yet durable, or on a truncation whose file job has not finished.
    pub fn survives_restart(&self, id: LogId) -> bool {
        let log = self.logs.get(&id).filter(|log| log.buffered_bytes == 0);
        log.is_some_and(|log| log.barrier_round <= self.done_round && log.truncating_to.is_none())
    }

    /// Bytes staged or in flight, which a power loss could discard.
    pub fn unsynced_bytes(&self) -> u64 {
        self.staged_bytes + self.in_flight.bytes.iter().sum::<u64>()
    }

    /// Returns a background job that syncs segments and frees full journal files, or preallocates
    /// the next file. Returns `None` if there is no work or a job is in flight. Files are freed
    /// only after the next baseline is durable.
    pub fn take_checkpoint(&mut self) -> Option<CheckpointJob> {
        let replaced = self.done_round >= self.baseline_round;
        if self.checkpoint_in_flight || self.is_poisoned() {
            return None;
        }
        if !self.retired.is_empty() && replaced {
            self.checkpoint_in_flight = true;
            self.record_freeing();
            let retired = std::mem::take(&mut self.retired);
            return Some(CheckpointJob::new(self, retired, Indexes::Outgrown));
        }
        if !self.retired.is_empty() {
            return None;
        }
        if let Some(shared) = self.shared.as_ref().filter(|shared| shared.is_preferred()) {
            // A switch would have to wait for the job.
            let upkeep = (!self.is_switch_due()).then(|| Upkeep::take(shared))??;
            self.checkpoint_in_flight = true;
            return Some(CheckpointJob::upkeep_only(self, upkeep));
        }
        let spare = match self.spare.pop() {
            Some(spare) if spare.is_preallocated(self.config.journal_bytes) => {
                self.spare.push(spare);
                return None;
            }
            Some(spare) => Ok(spare),
            None => self.new_journal_file("-spare"),
        };
        match spare {
            Ok(spare) => {
                self.checkpoint_in_flight = true;
                Some(CheckpointJob::preallocate_only(self, Some(spare)))
            }
            Err(error) => {
                // Not fatal: creation is retried when the file is needed.
                tracing::warn!(%error, "cannot create a spare journal file");
                None
            }
        }
    }

    pub fn checkpoint_in_flight(&self) -> bool {
        self.checkpoint_in_flight
    }

    pub(crate) fn journal_bytes(&self) -> u64 {
        self.config.journal_bytes
    }

    /// Completes a checkpoint. A failed checkpoint has poisoned the store and returns its error.
    pub fn checkpoint_done(&mut self, job: CheckpointJob) -> Result<(), StoreError> {
        self.checkpoint_in_flight = false;
        self.spare.extend(job.finish()?);
        self.record_freed();
        Ok(())
    }

    /// Runs a checkpoint inline. None may be in flight, because files must be freed in order.
    pub(crate) fn checkpoint_now(&mut self) -> Result<(), StoreError> {
        assert!(!self.checkpoint_in_flight, "one checkpoint at a time");
        self.record_freeing();
        let retired = std::mem::take(&mut self.retired);
        let mut job = CheckpointJob::new(self, retired, Indexes::All);
        job.run();
        self.checkpoint_done(job)
    }

    /// Segments that will be removed when a round is durable.
    pub(crate) fn segments_pending_removal(&self) -> Vec<Arc<Segment>> {
        let segment = |queued: &QueuedTask| match &queued.task {
            Task::RemoveSegment(segment) => Some(segment.clone()),
            _ => None,
        };
        self.files.all().filter_map(segment).collect()
    }

    /// Writes staged changes and syncs everything, so that the next start has nothing to replay.
    ///
    /// # Panics
    /// If a round, a checkpoint or a file job is in flight.
    pub fn flush_and_close(mut self) -> Result<(), StoreError> {
        self.check_usable()?;
        self.write_baseline_and_checkpoint()?;
        // A reset is staged only once its task has run.
        if !self.staged.is_empty() {
            self.write_baseline_and_checkpoint()?;
        }
        Ok(())
    }

    /// Durably starts a new journal file, then frees the old ones.
    fn write_baseline_and_checkpoint(&mut self) -> Result<(), StoreError> {
        self.write_baseline()?;
        assert!(!self.file_job_in_flight(), "one file job at a time");
        self.run_file_tasks()?;
        self.checkpoint_now()
    }
}

#[cfg(test)]
mod tests {
    use headrace_env::sim::SimEnv;

    use super::*;

    /// Returns the round numbers at which a store switches journal files.
    fn switches(seed: u64) -> Vec<u64> {
        let sim = SimEnv::new(seed);
        let config = StoreConfig { journal_bytes: 1 << 20, ..StoreConfig::default() };
        let (mut store, _) = Store::open(&sim.env, Path::new("/d"), 0, config).unwrap();
        let log_id = 1;
        let created = store.create_log(log_id, LogMeta::default(), LogConfig::default());
        created.unwrap();
        let mut rounds = Vec::new();
        for number in 1..1_000 {
            let before = store.next_journal_seq;
            let hard = HardState { term: number, vote: 0, commit: 0 };
            store.stage(log_id, Vec::new(), Some(hard)).unwrap();
            let round = store.take_round().unwrap().unwrap();
            round.write_and_sync().unwrap();
            store.round_done(round.seq());
            if let Some(mut job) = store.take_checkpoint() {
                job.run();
                store.checkpoint_done(job).unwrap();
            }
            if store.next_journal_seq > before {
                rounds.push(number);
            }
        }
        rounds
    }

    #[test]
    fn journal_stays_bounded_during_slow_checkpoint() {
        let sim = SimEnv::new(1);
        let config = StoreConfig { journal_bytes: 64 << 10, ..StoreConfig::default() };
        let (mut store, _) = Store::open(&sim.env, Path::new("/d"), 0, config).unwrap();
        store.create_log(1, LogMeta::default(), LogConfig::default()).unwrap();
        let (mut slow, mut rounds) = (None, 0);
        loop {
            let hard = HardState { term: rounds, vote: 0, commit: 0 };
            store.stage(1, Vec::new(), Some(hard)).unwrap();
            let Some(round) = store.take_round().unwrap() else { break };
            round.write_and_sync().unwrap();
            store.round_done(round.seq());
            slow = slow.or_else(|| store.take_checkpoint());
            rounds += 1;
            assert!(rounds < 1_000, "the journal grew without bound");
        }
        let files = sim.env.disk.list(Path::new("/d/shard-0/journal")).unwrap();
        assert!(files.len() <= rounds::RETIRED_MAX + 3, "{files:?}");
        let mut job = slow.unwrap();
        job.run();
        store.checkpoint_done(job).unwrap();
        assert!(store.take_round().unwrap().is_some(), "rounds must resume");
    }

    #[test]
    fn own_journal_has_one_round_in_flight() {
        let (env, config) = (SimEnv::new(1).env, StoreConfig::default());
        let (mut store, _) = Store::open(&env, Path::new("/d"), 0, config).unwrap();
        store.create_log(1, LogMeta::default(), LogConfig::default()).unwrap();
        assert!(store.take_round().unwrap().is_some());
        store.create_log(2, LogMeta::default(), LogConfig::default()).unwrap();
        assert!(store.take_round().unwrap().is_none());
    }

    #[test]
    fn checkpoints_are_staggered_across_nodes() {
        let (first, second) = (switches(1), switches(2));
        assert!(first.len() > 3 && second.len() > 3, "{first:?}, {second:?}");
        // Skip the first switch, which happens as soon as a spare is preallocated.
        let simultaneous = first[1..].iter().filter(|round| second[1..].contains(round)).count();
        assert_eq!(simultaneous, 0, "{first:?}, {second:?}");
    }
}

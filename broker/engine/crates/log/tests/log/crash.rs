//! Model-based crash tests with random writes, power losses and restarts.
//!
//! Synced rounds must survive, and a prefix of later writes may. After a process crash, all writes
//! must survive if `Store::survives_restart` was true.

mod model;
mod recovery;
mod removal;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use headrace_env::sim::{SimDisk, SimEnv, SimRandom};
use headrace_env::Random;
use headrace_log::{
    CheckpointJob, CleanJob, Cleanable, Compaction, FileJob, HardState, LogConfig, LogEntry,
    LogMeta, LogStart, RecoveryReport, Removable, SharedJournal, Store, StoreConfig, StoreError,
};
use headrace_wire::batch::{begin_epoch, raft_only, stamp, BatchHeader};
use headrace_wire::records::{BatchBuilder, Record, RecordIter};
use uuid::Uuid;

use crate::seeds::seeds;
use crate::shared_journal::write_shared;
use model::{Model, Staged};

const LOGS: u64 = 3;

type Models = BTreeMap<u64, Model>;

fn below(random: &SimRandom, bound: u64) -> u64 {
    random.below(bound)
}

fn batch(random: &SimRandom, offset: i64, term: u64) -> Bytes {
    let epoch = i32::try_from(term).unwrap();
    if below(random, 5) == 0 {
        return Bytes::from(raft_only(offset, epoch, -1, &random.next_u64().to_be_bytes()));
    }
    let mut builder = BatchBuilder::new();
    for _ in 0..=below(random, 3) {
        let value = vec![random.next_u64() as u8; below(random, 400) as usize];
        let value = (below(random, 5) > 0).then_some(&value[..]);
        builder.push(1_000, Some(&[below(random, 7) as u8]), value, &[]);
    }
    let mut batch = builder.build().unwrap().to_vec();
    stamp(&mut batch, offset, epoch);
    Bytes::from(batch)
}

fn config() -> LogConfig {
    let compaction = Compaction {
        min_dirty_ppm: 1,
        min_lag_ms: 0,
        max_lag_ms: i64::MAX,
        delete_retention_ms: 300,
    };
    LogConfig {
        segment_bytes: 2_000,
        index_interval_bytes: 300,
        compaction: Some(compaction),
        ..LogConfig::default()
    }
}

/// Depending on the seed, all, some or no appends bypass the journal.
fn store_config(seed: u64) -> StoreConfig {
    let write_once_bytes = [1, 1_500, u64::MAX][(seed % 3) as usize];
    let write_buffer_bytes = [0, 6_000, u64::MAX][(seed / 3 % 3) as usize];
    StoreConfig {
        journal_bytes: 48_000,
        tail_cache_bytes: 3_000,
        write_once_bytes,
        write_buffer_bytes,
    }
}

fn meta(id: u64) -> LogMeta {
    LogMeta { topic_id: Uuid::from_u128(u128::from(id) + 1), partition: 0 }
}

fn records(batch: &Bytes) -> Vec<Record> {
    let header = BatchHeader::parse(batch).unwrap();
    RecordIter::new(header, batch).and_then(Iterator::collect).unwrap()
}

/// Whether `cleaned` has the same position as `original` and a subset of its records.
fn is_compacted_from(cleaned: &Bytes, original: &Bytes) -> bool {
    let position = |batch: &Bytes| {
        let h = BatchHeader::parse(batch).unwrap();
        (h.base_offset, h.last_offset_delta, h.leader_epoch, h.is_control(), h.producer_id)
    };
    let original_records = records(original);
    position(cleaned) == position(original)
        && records(cleaned).iter().all(|record| original_records.contains(record))
}

/// Returns the final value of each key.
fn newest(model: &Model) -> BTreeMap<Bytes, Bytes> {
    let mut state = BTreeMap::new();
    for record in model.entries.iter().flat_map(|(_, batch)| records(batch)) {
        let key = record.key.unwrap();
        match record.value {
            Some(value) => state.insert(key, value),
            None => state.remove(&key),
        };
    }
    state
}

type Opened = (Option<Arc<SharedJournal>>, (Store, RecoveryReport));

fn open_store(sim: &SimEnv, config: &StoreConfig, is_sharing: bool) -> Result<Opened, StoreError> {
    let dir = Path::new("/data");
    let shared = is_sharing.then(|| SharedJournal::open(&sim.env, dir, 1, 100_000)).transpose()?;
    let shared = shared.map(Arc::new).inspect(|shared| shared.enable());
    Ok((shared.clone(), Store::open_sharing(&sim.env, dir, 0, config.clone(), shared)?))
}

/// A store and its model.
struct Run {
    sim: SimEnv,
    config: StoreConfig,
    store: Option<Store>,
    /// Half of the seeds use it.
    shared: Option<Arc<SharedJournal>>,
    is_sharing: bool,
    /// After the last synced round.
    durable: Models,
    /// Including staged changes.
    current: Models,
    /// Logs truncated, reset or removed since the last synced round. A power loss may leave them
    /// shorter than their durable state.
    truncated: Vec<u64>,
    /// Logs reset since the last synced round. Only these may be reported as damaged.
    reset: Vec<u64>,
    /// Logs created in a directory that recovery had marked as damaged. They must lose nothing.
    inherited_damage: Vec<u64>,
    staged: BTreeMap<u64, Staged>,
    job: Option<CheckpointJob>,
    /// A compaction step, and whether it has run.
    clean: Option<(CleanJob, bool)>,
    /// A file job, and whether it has run.
    files: Option<(FileJob, bool)>,
    /// The clock passed to compaction.
    now_ms: i64,
    /// Commit index per log. Committed entries are never truncated and may be compacted.
    committed: BTreeMap<u64, u64>,
    /// Commit indexes as of the last synced round, since a crash can undo a reset.
    durably_committed: BTreeMap<u64, u64>,
    /// Total number of emptied batches observed.
    emptied: usize,
    /// Log IDs are never reused.
    removed: Vec<u64>,
    /// The highest term used and the minimum for new entries. Terms are not reused after a crash,
    /// so an index and term identify one entry (Raft's log matching property).
    max_term: u64,
    min_term: u64,
}

impl Run {
    fn new(seed: u64) -> Run {
        let sim = SimEnv::new(seed);
        let (durable, current) = (Models::new(), Models::new());
        let mut run = Run {
            sim,
            config: store_config(seed),
            store: None,
            shared: None,
            is_sharing: matches!(seed % 4, 1 | 2),
            durable,
            current,
            truncated: Vec::new(),
            reset: Vec::new(),
            inherited_damage: Vec::new(),
            staged: BTreeMap::new(),
            job: None,
            clean: None,
            files: None,
            now_ms: 1_000,
            committed: BTreeMap::new(),
            durably_committed: BTreeMap::new(),
            emptied: 0,
            removed: Vec::new(),
            max_term: 0,
            min_term: 1,
        };
        let opened = run.open();
        assert!(opened.is_empty());
        run
    }

    fn open(&mut self) -> Vec<u64> {
        let (shared, opened) = open_store(&self.sim, &self.config, self.is_sharing).unwrap();
        let (mut store, report) = opened;
        self.shared = shared;
        for id in store.log_ids() {
            store.set_config(id, config());
        }
        self.store = Some(store);
        for damage in &report.damaged {
            let expected = self.reset.contains(&damage.log_id);
            assert!(expected, "unexpected damage: {damage:?} {:?}", report.journal);
        }
        // An interrupted recovery may have recorded damage that this one no longer reports.
        let store = self.store.as_ref().unwrap();
        let mut damaged = store.log_ids();
        damaged.retain(|id| {
            let may_be_damaged = !self.durable.contains_key(id) || self.reset.contains(id);
            let is_damaged = store.damage(*id).is_some();
            let is_inherited = self.inherited_damage.contains(id) && !report.unlisted.contains(id);
            assert!(!is_damaged || may_be_damaged || is_inherited, "{id} is damaged");
            is_damaged && may_be_damaged
        });
        damaged
    }

    fn store(&mut self) -> &mut Store {
        self.store.as_mut().unwrap()
    }

    fn append(&mut self, id: u64, conflict: bool) -> bool {
        let random = self.sim.random.clone();
        if self.removed.contains(&id) {
            return true;
        }
        if !self.current.contains_key(&id) {
            if self.store().create_log(id, meta(id), config()).is_err() {
                return false;
            }
            if self.store().damage(id).is_some() {
                self.inherited_damage.push(id);
            }
            self.current.insert(id, Model::default());
        }
        let model = &self.current[&id];
        let keep = match conflict && !model.entries.is_empty() {
            true => {
                let committed = self.committed.get(&id).copied().unwrap_or_default();
                let lower = committed.saturating_sub(model.start.index) as usize;
                let keep = below(&random, model.entries.len() as u64) as usize;
                keep.max(lower.min(model.entries.len()))
            }
            false => model.entries.len(),
        };
        let last_term = model.entries.last().map_or(model.start.term, |e| e.0);
        let term = last_term + u64::from(conflict || below(&random, 6) == 0);
        let term = term.max(self.min_term);
        self.max_term = self.max_term.max(term);
        let mut after = model.clone();
        after.entries.truncate(keep);
        let mut entries = Vec::new();
        for _ in 0..=below(&random, 4) {
            let offset = after.end_offset(after.entries.len());
            let batch = match after.entries.last().map_or(after.start.term, |e| e.0) {
                previous if previous == term => batch(&random, offset, term),
                previous => begin_epoch(offset, term as i32, previous as i32).into(),
            };
            after.entries.push((term, batch.clone()));
            let staged = self.staged.entry(id).or_default();
            staged.entries.push((after.last_index(), term, batch.clone()));
            entries.push(LogEntry { index: after.last_index(), term, batch });
        }
        let hard = HardState { term, vote: below(&random, 3), commit: after.start.index };
        after.hard = hard;
        if conflict {
            self.truncated.push(id);
            let staged = self.staged.entry(id).or_default();
            let index = after.start.index + keep as u64 + 1;
            staged.min_truncation =
                Some(staged.min_truncation.map_or(index, |lower| lower.min(index)));
        }
        // Released versions truncated within `stage`, so recovery must handle both ways.
        let overlaps = keep < self.current[&id].entries.len();
        if overlaps && below(&random, 3) > 0 && !self.truncate(id, entries[0].clone()) {
            return false;
        }
        self.current.insert(id, after);
        self.store().stage(id, entries, Some(hard)).is_ok()
    }

    /// Truncates a log with a file job, while the rest of the store keeps working.
    fn truncate(&mut self, id: u64, entry: LogEntry) -> bool {
        let (index, term, batch) = (entry.index, entry.term, entry.batch.clone());
        let model = self.current.get_mut(&id).unwrap();
        let replaced = model.entries.split_off((index - model.start.index - 1) as usize);
        let replaced = (index..).zip(replaced).map(|(index, (term, batch))| (index, term, batch));
        model.entries.push((term, batch));
        let mut staged = self.staged[&id].entries.clone();
        staged.extend(replaced);
        let committed = self.committed.get(&id).copied().unwrap_or_default();
        let mut works = self.store().begin_truncation(id, entry).is_ok();
        while works && self.store().has_file_tasks(id) {
            works = self.step_during_file_task(id);
            // The replacement is not acknowledged yet, so a crash may leave the log either way.
            self.committed.insert(id, committed);
            self.durably_committed.entry(id).and_modify(|index| *index = committed.min(*index));
            self.truncated.push(id);
            let pending = self.staged.entry(id).or_default();
            pending.entries.clone_from(&staged);
            pending.min_truncation = Some(pending.min_truncation.map_or(index, |i| i.min(index)));
        }
        works
    }

    /// Resets a log with a file job, while the rest of the store keeps working.
    fn reset(&mut self, id: u64, after: Model) -> bool {
        let mut works = self.store().begin_reset(id, after.start.clone(), after.hard).is_ok();
        while works && self.store().is_resetting(id) {
            assert!(!self.store().survives_restart(id));
            works = self.step_during_file_task(id);
            self.truncated.push(id);
            self.reset.push(id);
        }
        if works {
            self.committed.insert(id, after.start.index);
            self.staged.entry(id).or_default().starts.push(after.start.clone());
            self.current.insert(id, after);
        }
        works
    }

    fn step_during_file_task(&mut self, id: u64) -> bool {
        match below(&self.sim.random, 8) {
            0 => self.checkpoint(),
            1 => self.clean(),
            2 => self.store().maintain(2_000, &|_| Removable::default()).is_ok(),
            // Fills the journal, so that a baseline may describe the log.
            3 | 4 => self.append(1 + id % LOGS, false),
            5 => self.round(),
            _ => self.files(),
        }
    }

    /// Takes, runs or completes a file job.
    fn files(&mut self) -> bool {
        match self.files.take() {
            None => self.files = self.store().take_file_job().map(|job| (job, false)),
            Some((mut job, false)) => {
                job.run();
                self.files = Some((job, true));
            }
            Some((job, true)) => {
                let Ok(truncated) = self.store().files_done(job) else { return false };
                assert!(truncated.iter().all(|(_, result)| result.is_ok()), "{truncated:?}");
            }
        }
        !self.store().is_poisoned()
    }

    fn move_start(&mut self, id: u64, reset: bool) -> bool {
        let random = self.sim.random.clone();
        let Some(model) = self.current.get(&id).cloned() else { return true };
        let mut after = model.clone();
        let app = Bytes::copy_from_slice(&random.next_u64().to_be_bytes());
        if reset {
            let index = model.last_index() + 1 + below(&random, 50);
            let (term, offset) = (model.hard.term.max(1), model.end_offset(model.entries.len()));
            after.start = LogStart { index, term, offset: offset + 7, app };
            after.entries.clear();
            return self.reset(id, after);
        }
        let count = below(&random, model.entries.len() as u64 + 1) as usize;
        if count > 0 {
            let (index, term) = (model.start.index + count as u64, model.entries[count - 1].0);
            after.start = LogStart { index, term, offset: model.end_offset(count), app };
            after.entries.drain(..count);
        }
        let start = after.start.clone();
        self.staged.entry(id).or_default().starts.push(start.clone());
        self.current.insert(id, after);
        self.store().truncate_prefix(id, start).is_ok()
    }

    fn remove(&mut self, id: u64) -> bool {
        if self.current.remove(&id).is_none() {
            return true;
        }
        self.truncated.push(id);
        self.removed.push(id);
        self.store().remove_log(id).is_ok()
    }

    /// Runs a journal round. Returns false on a disk fault.
    fn round(&mut self) -> bool {
        let Ok(round) = self.store().take_round() else { return false };
        let Some(round) = round else { return true };
        if below(&self.sim.random, 4) == 0 && !self.checkpoint() {
            return false;
        }
        let seq = round.seq();
        let is_durable = match self.shared.as_ref().filter(|_| round.is_shared()) {
            Some(shared) => round.sync_prerequisites().is_ok() && write_shared(shared, round),
            None => round.write_and_sync().is_ok(),
        };
        if !is_durable {
            return false;
        }
        self.durable = self.current.clone();
        self.truncated.clear();
        self.reset.clear();
        self.staged.clear();
        for (&id, model) in &self.durable {
            let committed = self.committed.entry(id).or_default();
            let more = model.last_index().saturating_sub(*committed);
            *committed += below(&self.sim.random, more + 1);
        }
        self.durably_committed = self.committed.clone();
        self.store().round_done(seq);
        true
    }

    /// Advances the clock and runs one compaction step.
    fn clean(&mut self) -> bool {
        self.now_ms += 50;
        if let Some((mut job, has_run)) = self.clean.take() {
            if !has_run {
                job.run();
            }
            if below(&self.sim.random, 3) > 0 {
                let next = self.store().clean_done(job);
                return next.map(|next| self.clean = next.map(|job| (job, false))).is_ok();
            }
            self.clean = Some((job, true));
            return !self.store().is_poisoned();
        }
        let (now_ms, committed) = (self.now_ms, self.committed.clone());
        let bounds = |id: u64| {
            Some(Cleanable {
                upto_index: committed.get(&id).copied().unwrap_or_default(),
                upto_offset: i64::MAX,
                tombstones_from: i64::MAX,
                is_aborted: std::sync::Arc::new(|_| false),
            })
        };
        self.clean = self.store().take_clean(now_ms, &bounds).map(|job| (job, false));
        true
    }

    fn checkpoint(&mut self) -> bool {
        if let Some(mut job) = self.job.take() {
            job.run();
            return self.store().checkpoint_done(job).is_ok();
        }
        self.job = self.store().take_checkpoint();
        true
    }

    fn step(&mut self) -> bool {
        let random = self.sim.random.clone();
        let id = 1 + below(&random, LOGS);
        match below(&random, 66) {
            56.. => self.files(),
            40.. => self.clean(),
            0..=14 => self.append(id, false),
            15..=17 => self.append(id, true),
            18..=32 => self.round(),
            33..=34 => self.move_start(id, false),
            35 => self.move_start(id, true),
            36 => self.store().maintain(2_000, &|_| Removable::default()).is_ok(),
            37 if below(&random, 4) == 0 => self.remove(id),
            38 if below(&random, 2) == 0 => self.store().write_due_buffers().is_ok(),
            _ => self.checkpoint(),
        }
    }

    /// Simulates a power loss.
    fn crash(&mut self) {
        let random = self.sim.random.clone();
        self.restart(|disk| disk.crash(&*random));
    }

    /// Simulates a process crash, possibly with a round taken but not written.
    fn kill(&mut self) {
        let staged = self.current.clone();
        let random = self.sim.random.clone();
        let store = self.store();
        // As with write caching. A failed write leaves the log out of `intact`.
        (1..=LOGS).filter(|_| below(&random, 3) > 0).for_each(|id| drop(store.write_buffer(id)));
        let intact: Vec<u64> = (1..=LOGS).filter(|&id| store.survives_restart(id)).collect();
        if below(&self.sim.random.clone(), 2) == 0 {
            let _never_written = self.store().take_round();
        }
        self.restart(SimDisk::kill);
        for id in intact {
            let (recovered, staged) = (&self.current[&id], &staged[&id]);
            let first = recovered.start.index.max(staged.start.index) + 1;
            let same =
                (first..=staged.last_index()).all(|index| recovered.at(index) == staged.at(index));
            let intact = same && recovered.last_index() == staged.last_index();
            assert!(intact, "{id}\nfound {recovered:?}\nstaged {staged:?}");
        }
    }

    fn restart(&mut self, end: impl FnOnce(&SimDisk)) {
        let in_flight = self.current.clone();
        self.store = None;
        self.job = None;
        self.clean = None;
        self.files = None;
        self.committed = self.durably_committed.clone();
        end(&self.sim.disk);
        let damaged = self.open();
        let states = [&self.durable, &in_flight].map(Clone::clone);
        let recovered = self.read_all(&states);
        for id in 1..=LOGS {
            if damaged.contains(&id) {
                continue;
            }
            let (durable, pending) = (self.durable.get(&id), in_flight.get(&id));
            let valid = match recovered.get(&id) {
                Some(recovered) => {
                    let staged = self.staged.remove(&id).unwrap_or_default();
                    recovered.is_valid_recovery(
                        durable,
                        pending,
                        self.truncated.contains(&id),
                        &staged,
                    )
                }
                None => durable.is_none() || pending.is_none(),
            };
            let recovered = recovered.get(&id);
            assert!(valid, "{id}\nfound {recovered:?}\nsynced {durable:?}\nin flight {pending:?}");
        }
        self.min_term = self.max_term + 1;
        self.removed.retain(|id| !recovered.contains_key(id));
        self.current = recovered;
        for id in damaged {
            let hard = HardState { commit: 0, ..self.store().hard_state(id) };
            let start = LogStart::default();
            self.store().begin_discard(id).unwrap();
            self.current.insert(id, Model { start, entries: Vec::new(), hard });
            self.committed.insert(id, 0);
            self.inherited_damage.retain(|&other| other != id);
        }
        self.truncated.clear();
        self.reset.clear();
        self.staged.clear();
        self.store().run_file_tasks().unwrap();
        assert!(self.round());
        self.store().run_file_tasks().unwrap();
        self.durable = self.current.clone();
    }

    /// Reads every log, substituting the original for each compacted batch. Asserts that compaction
    /// preserved the final value of every key.
    fn read_all(&mut self, states: &[Models]) -> Models {
        let store = self.store.as_ref().unwrap();
        let mut models = Models::new();
        for id in store.log_ids() {
            let log = store.log(id).unwrap();
            let (first, last) = (log.first_index(), log.last_index());
            let read = log.entries(first, last + 1, u64::MAX).unwrap();
            let stored: Vec<_> = read.into_iter().map(|e| (e.term, e.batch)).collect();
            let original = |index: u64, (term, cleaned): &(u64, Bytes)| {
                let modeled = states.iter().filter_map(|state| state.get(&id)?.at(index));
                let staged = self.staged.get(&id).into_iter().flat_map(|s| &s.entries);
                let staged = staged.filter(|s| s.0 == index).map(|s| (s.1, s.2.clone()));
                let mut candidates =
                    modeled.cloned().chain(staged).filter(|entry| entry.0 == *term);
                let matching = candidates.find(|entry| is_compacted_from(cleaned, &entry.1));
                matching.unwrap_or_else(|| (*term, cleaned.clone()))
            };
            let entries =
                (first..).zip(&stored).map(|(index, cleaned)| original(index, cleaned)).collect();
            let model = Model { start: log.start(), entries, hard: log.hard_state() };
            let cleaned = Model { entries: stored, ..model.clone() };
            self.emptied += cleaned.entries.iter().filter(|(_, b)| is_emptied(b)).count();
            // A damaged log may lack the records that superseded the compacted ones.
            let is_live = store.damage(id).is_some() || newest(&cleaned) == newest(&model);
            assert!(is_live, "log {id} lost a live record");
            models.insert(id, model);
        }
        models
    }
}

fn is_emptied(batch: &Bytes) -> bool {
    BatchHeader::parse(batch).unwrap().is_emptied()
}

#[test]
fn synced_rounds_survive_power_cuts() {
    let mut emptied = 0;
    for seed in seeds(20) {
        let mut run = Run::new(seed);
        for _ in 0..6 {
            let random = run.sim.random.clone();
            run.sim.disk.cut_power_after(below(&random, 400));
            let mut steps = 0;
            while steps < 300 && run.step() {
                steps += 1;
            }
            run.crash();
        }
        emptied += run.emptied;
    }
    assert!(emptied > 0, "compaction never ran");
}

/// Interleaves process crashes and power losses. Unsynced writes must be durable after reopening,
/// and truncated entries must not reappear.
#[test]
fn staged_writes_survive_process_crashes() {
    for seed in seeds(20) {
        let mut run = Run::new(seed);
        for _ in 0..8 {
            let random = run.sim.random.clone();
            let power = below(&random, 3) == 0;
            if power {
                run.sim.disk.cut_power_after(below(&random, 400));
            }
            let mut steps = 0;
            while steps < 20 + below(&random, 100) && run.step() {
                steps += 1;
            }
            if power {
                run.crash();
            } else {
                run.kill();
            }
        }
    }
}

/// After a failed sync, reads return data that is not on disk. A store reopened without a reboot
/// must not assume that it is durable.
#[test]
fn recovery_after_failed_sync_survives_power_loss() {
    fail_syncs_and_lose_power(SimDisk::fail_sync_after);
}

/// No later failure poisons the store, so an ignored error loses data.
#[test]
fn a_single_failed_sync_loses_nothing() {
    fail_syncs_and_lose_power(SimDisk::fail_one_sync_after);
}

fn fail_syncs_and_lose_power(fail_after: fn(&SimDisk, u64)) {
    for seed in seeds(20) {
        let mut run = Run::new(seed);
        for _ in 0..4 {
            let random = run.sim.random.clone();
            for _ in 0..below(&random, 200) {
                assert!(run.step(), "unexpected disk fault");
            }
            fail_after(&run.sim.disk, below(&random, 12));
            let mut steps = 0;
            while steps < 300 && run.step() {
                steps += 1;
            }
            run.sim.disk.heal();
            run.kill();
            run.crash();
        }
    }
}

/// Until the file job has run, only the journal has the replacement, and a checkpoint can free it.
#[test]
fn a_truncation_can_outlast_its_journal_file() {
    for seed in seeds(8) {
        let mut run = Run::new(seed);
        assert!(run.append(1, false) && run.append(1, false) && run.round());
        let old = run.current[&1].entries.clone();
        let (index, term) = (2, run.max_term + 1);
        let batch = batch(&run.sim.random, run.current[&1].end_offset(1), term);
        let replaced = vec![old[0].clone(), (term, batch.clone())];
        run.store().begin_truncation(1, LogEntry { index, term, batch }).unwrap();
        for _ in 0..100 {
            assert!(run.append(2, false) && run.round() && run.checkpoint());
        }
        // Take, run and complete the job, or stop before one of these steps.
        let steps = seed % 4;
        assert!((0..steps).all(|_| run.files()));
        run.store().write_buffer(1).unwrap();
        let survives = run.store().survives_restart(1);
        (run.store, run.job, run.files) = (None, None, None);
        run.sim.disk.kill();
        assert!(run.open().is_empty());
        let found = &run.read_all(&[])[&1].entries;
        assert_eq!(survives, *found == replaced);
        let expected = match steps {
            0 | 1 => &old[..],
            2 => &old[..1],
            _ => &replaced[..],
        };
        assert_eq!(found, expected);
    }
}

#[test]
fn a_clean_close_loses_nothing_and_replays_nothing() {
    for seed in seeds(10) {
        let mut run = Run::new(seed);
        for _ in 0..120 {
            assert!(run.step(), "unexpected disk fault");
        }
        assert!(run.round(), "unexpected disk fault");
        if run.job.is_some() {
            assert!(run.checkpoint(), "unexpected disk fault");
        }
        while run.files.is_some() {
            assert!(run.files(), "unexpected disk fault");
        }
        let mut before = run.current.clone();
        if let Some((&id, model)) = before.iter_mut().next().filter(|_| seed % 2 == 0) {
            run.store().begin_discard(id).unwrap();
            *model = Model { hard: HardState { commit: 0, ..model.hard }, ..Model::default() };
        }
        run.store.take().unwrap().flush_and_close().expect("unexpected disk fault");
        // A power loss immediately afterward must not matter.
        let random = run.sim.random.clone();
        run.sim.disk.crash(&*random);
        let (store, report) =
            Store::open(&run.sim.env, Path::new("/data"), 0, store_config(seed)).unwrap();
        assert_eq!((report.entries_replayed, report.torn_bytes), (0, 0));
        assert_eq!(report.damaged, Vec::new());
        run.store = Some(store);
        assert_eq!(run.read_all(std::slice::from_ref(&before)), before);
    }
}

#[test]
fn failed_fsync_poisons_the_store() {
    let mut run = Run::new(1);
    assert!(run.append(1, false) && run.round());
    run.sim.disk.fail_sync_after(0);
    assert!(run.append(1, false));
    assert!(!run.round());
    run.sim.disk.heal();
    assert!(run.store().is_poisoned());
    assert!(!run.append(1, false), "a poisoned store must reject writes");
    assert!(!run.round());
    run.crash();
}

#[test]
fn full_disk_stops_writes_and_keeps_durable_data() {
    let mut run = Run::new(2);
    assert!(run.append(1, false) && run.round());
    run.sim.disk.set_capacity_bytes(Some(run.sim.disk.used_bytes() + 200));
    let mut steps = 0;
    while steps < 200 && run.append(1, false) && run.round() {
        steps += 1;
    }
    assert!(steps < 200, "the disk never filled");
    run.sim.disk.set_capacity_bytes(None);
    run.crash();
}

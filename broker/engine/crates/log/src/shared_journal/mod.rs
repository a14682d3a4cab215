//! The journal that all shards of a disk share (docs/decisions/0025).
//!
//! A shard's own journal file then holds only its baseline, and names the shared file in which its
//! later rounds begin. One write carries the rounds of all shards. Writes overlap, and are reported
//! in order.

mod files;
mod format;
mod replay;

use std::collections::{BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use headrace_env::{Clock, Disk, Env, DIRECT_BLOCK_BYTES};

use crate::disk_model::{DiskModel, RoundCost};
use crate::journal_blocks::staggered;
use crate::{Round, StoreError};
pub(crate) use files::Upkeep;
use files::{Files, OpenFile};
pub(crate) use format::FileId;
use format::{write_bytes, WriteHeader, FIRST_POSITION};
pub(crate) use replay::Continuation;
use replay::PreviousRun;

/// The most writes in flight.
pub const MAX_JOURNAL_WRITES: usize = 4;
/// Small writes overlap no more often than this, because a cloud volume has a budget of operations.
const MIN_SPACING_NS: u64 = 500_000;
/// A disk that is faster than this gains too little from overlapping the rounds of one shard.
const SLOW_WRITE_NS: u64 = 750_000;
/// The time of a write up to this size is the disk's latency.
const SMALL_WRITE_BYTES: u64 = 64 << 10;
/// This much is worth a write of its own at any time.
const LARGE_WRITE_BYTES: u64 = 512 << 10;
/// A write takes no more rounds once it has this size.
const MAX_WRITE_BYTES: u64 = 8 << 20;

/// See the module's documentation.
pub struct SharedJournal {
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    pub(crate) model: Arc<DiskModel>,
    dir: PathBuf,
    run: u64,
    shards: usize,
    file_bytes: u64,
    previous_run: Mutex<PreviousRun>,
    state: Mutex<State>,
    // Stores read these in every iteration. They are derived from `state`.
    active_seq: AtomicU64,
    is_preferred: AtomicBool,
    needs_upkeep: AtomicBool,
    /// A moving average for small writes. It stays 0 on a simulated disk.
    latency_ns: AtomicU64,
}

#[derive(Default)]
struct State {
    is_enabled: bool,
    /// The previous run's files are reused once this many more stores have recovered.
    unrecovered: usize,
    active: Option<ActiveFile>,
    files: Files,
    /// For each journal file of a shard: the first shared file that it needs, and its owner.
    pins: BTreeSet<(u64, u32, u64)>,
    pending: VecDeque<Round>,
    pending_bytes: u64,
    /// The writes that are not yet reported, oldest first.
    in_flight: VecDeque<InFlight>,
    last_start_ns: u64,
    /// A timer was requested since the last write began.
    has_timer: bool,
    failure: Option<String>,
}

struct ActiveFile {
    file: Arc<OpenFile>,
    position: u64,
    /// The last write that was begun.
    number: u64,
}

struct InFlight {
    number: u64,
    writer: usize,
    is_last: bool,
    /// Set once the write has ended.
    rounds: Option<Vec<Round>>,
}

/// One write and sync. [`JournalWrite::run`] blocks and may run on any thread.
pub struct JournalWrite {
    writer: usize,
    file: Arc<OpenFile>,
    header: WriteHeader,
    position: u64,
    rounds: Vec<Round>,
    cost: RoundCost,
    clock: Arc<dyn Clock>,
    result: Result<(), StoreError>,
}

/// What the caller of [`SharedJournal::submit`] or [`SharedJournal::write_done`] must do next.
#[must_use]
#[derive(Default)]
pub struct JournalProgress {
    /// A write to run.
    pub write: Option<JournalWrite>,
    /// An idle writer, and when it should call [`SharedJournal::timer_expired`]. If it does not,
    /// the waiting rounds are written once another write has ended.
    pub timer: Option<(usize, Duration)>,
    /// Rounds to report to their stores, in order.
    pub durable: Vec<Round>,
    /// Rounds that may or may not be stored, and why. Their stores are poisoned.
    pub failed: Option<(Vec<Round>, String)>,
}

impl JournalWrite {
    /// Returns a number below [`MAX_JOURNAL_WRITES`] that no other running write has.
    pub fn writer(&self) -> usize {
        self.writer
    }

    /// The result is kept for [`SharedJournal::write_done`].
    pub fn run(&mut self) {
        let rounds =
            self.rounds.iter().map(|round| (round.shard() as u32, &round.encoded.parts[..]));
        let (parts, file) = (self.header.encode(rounds), &self.file.handles[self.writer]);
        let start_ns = self.clock.monotonic_ns();
        let written = file.write_vectored_all_at(&parts, self.position);
        let synced = written.and_then(|()| file.sync_data());
        self.cost.journal_ns = self.clock.monotonic_ns() - start_ns;
        self.result = synced.map_err(|error| StoreError::io("write", &self.file.path)(error));
    }
}

impl std::fmt::Debug for SharedJournal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SharedJournal({})", self.dir.display())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn pop_if<T>(queue: &mut VecDeque<T>, accept: impl FnOnce(&T) -> bool) -> Option<T> {
    queue.front().is_some_and(accept).then(|| queue.pop_front())?
}

fn is_idle(in_flight: &VecDeque<InFlight>, writer: usize) -> bool {
    in_flight.iter().all(|write| write.writer != writer || write.rounds.is_some())
}

impl SharedJournal {
    /// Opens `<data_dir>/journal` for `shards` stores. Nothing is written before all of them have
    /// been opened, and before [`SharedJournal::enable`] has been called once.
    ///
    /// # Errors
    /// `Io`. Damage is reported by the stores that it affects.
    pub fn open(
        env: &Env,
        data_dir: &Path,
        shards: usize,
        file_bytes: u64,
    ) -> Result<SharedJournal, StoreError> {
        let (disk, dir) = (env.disk.clone(), data_dir.join("journal"));
        let is_enabled = disk.exists(&dir);
        let names = if is_enabled { disk.list(&dir) } else { Ok(Vec::new()) };
        let names = names.map_err(StoreError::io("list", &dir))?;
        let mut state = State { is_enabled, unrecovered: shards, ..State::default() };
        let numbers = names.iter().filter_map(|name| name.split('.').next()?.parse().ok());
        state.files.last_name = numbers.max().unwrap_or(0);
        let file_bytes = staggered(file_bytes, env.random.next_u64());
        Ok(SharedJournal {
            previous_run: Mutex::new(PreviousRun::open(&*disk, &dir, &names)?),
            disk,
            clock: env.clock.clone(),
            model: Arc::default(),
            dir,
            run: env.random.next_u64(),
            shards,
            file_bytes: file_bytes.next_multiple_of(DIRECT_BLOCK_BYTES),
            state: Mutex::new(state),
            active_seq: 0.into(),
            is_preferred: is_enabled.into(),
            needs_upkeep: false.into(),
            latency_ns: 0.into(),
        })
    }

    /// Lets the stores use this journal, which releases before 0.5.0 cannot replay.
    pub fn enable(&self) {
        self.update(|state| state.is_enabled = true);
    }

    /// Changes the state, frees the files that no store needs, and publishes the result.
    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = lock(&self.state);
        let result = change(&mut state);
        let needed = state.pins.first().map_or(u64::MAX, |pin| pin.0);
        while let Some((_, path)) = pop_if(&mut state.files.full, |(seq, _)| *seq < needed) {
            state.files.free.push((path, self.file_bytes));
        }
        // A shard that has stopped keeps its files, and must not make the others fill the disk.
        let is_backlogged = state.files.full.len() > 2 * self.wanted_files();
        let is_usable = state.is_enabled && !state.files.has_failed && state.failure.is_none();
        let needs_upkeep = state.unrecovered == 0 && state.files.need_upkeep(self.wanted_files());
        let seq = state.active.as_ref().map_or(0, |active| active.file.id.seq);
        self.active_seq.store(seq, Ordering::Relaxed);
        self.is_preferred.store(is_usable && !is_backlogged, Ordering::Relaxed);
        self.needs_upkeep.store(is_usable && needs_upkeep, Ordering::Relaxed);
        result
    }

    /// One full file for each shard, the active file and the next one.
    fn wanted_files(&self) -> usize {
        self.shards + 2
    }

    fn needs_upkeep(&self) -> bool {
        self.needs_upkeep.load(Ordering::Relaxed)
    }

    /// Whether stores should use this journal, now or once its first file is ready.
    pub(crate) fn is_preferred(&self) -> bool {
        self.is_preferred.load(Ordering::Relaxed)
    }

    /// Whether a store should begin a new journal file, given where its current one continues.
    pub(crate) fn needs_switch(&self, continues_in: Option<FileId>) -> bool {
        let active = self.active_seq.load(Ordering::Relaxed);
        match continues_in {
            None => self.is_preferred() && active > 0,
            Some(first) => !self.is_preferred() || active >= first.seq + self.shards as u64,
        }
    }

    /// Keeps the active file and all later ones for a store's journal file `seq`, until
    /// [`Self::release`]. Returns `None` if that file must hold its rounds itself.
    pub(crate) fn attach(&self, shard: u32, seq: u64) -> Option<FileId> {
        self.update(|state| {
            let first = state.active.as_ref().filter(|_| self.is_preferred())?.file.id;
            state.pins.insert((first.seq, shard, seq));
            Some(first)
        })
    }

    /// Call it once the store's journal file is durably retired.
    pub(crate) fn release(&self, shard: u32, seq: u64) {
        self.update(|state| state.pins.retain(|pin| (pin.1, pin.2) != (shard, seq)));
    }

    /// Returns the rounds of a store's journal file from the previous run.
    pub(crate) fn continuation(
        &self,
        first: FileId,
        shard: u32,
        seq: u64,
    ) -> Result<Continuation, StoreError> {
        lock(&self.previous_run).continuation(&self.dir, first, (shard, seq))
    }

    /// Records that one more store no longer needs the previous run's files.
    pub(crate) fn store_recovered(&self) {
        self.update(|state| {
            state.unrecovered -= 1;
            if state.unrecovered > 0 {
                return;
            }
            for (path, len, is_damaged) in
                std::mem::take(&mut *lock(&self.previous_run)).into_files()
            {
                match is_damaged {
                    true => state.files.damaged.push(path),
                    false => state.files.free.push((path, len)),
                }
            }
        });
    }

    fn write_spacing_ns(&self) -> u64 {
        match self.latency_ns.load(Ordering::Relaxed) {
            0 => 0,
            latency_ns => (latency_ns / MAX_JOURNAL_WRITES as u64).max(MIN_SPACING_NS),
        }
    }

    /// Returns how long after a round a store may begin another, if they may overlap.
    pub(crate) fn round_spacing(&self) -> Option<Duration> {
        (!self.is_fast()).then(|| Duration::from_nanos(self.write_spacing_ns() / 2))
    }

    fn is_fast(&self) -> bool {
        (1..SLOW_WRITE_NS).contains(&self.latency_ns.load(Ordering::Relaxed))
    }

    /// Queues a round whose prerequisites are synced. A store's rounds must be submitted in order.
    pub fn submit(&self, round: Round) -> JournalProgress {
        let mut state = lock(&self.state);
        state.pending_bytes += round.size_bytes() as u64;
        state.pending.push_back(round);
        self.progress(&mut state, Vec::new(), 0)
    }

    /// Begins a write for the rounds that were too early, unless one has begun by now.
    pub fn timer_expired(&self, writer: usize) -> JournalProgress {
        let mut state = lock(&self.state);
        if !is_idle(&state.in_flight, writer) {
            return JournalProgress::default();
        }
        state.has_timer = false;
        self.progress(&mut state, Vec::new(), writer)
    }

    /// Completes a write, in any order.
    pub fn write_done(&self, write: JournalWrite) -> JournalProgress {
        let JournalWrite { writer, header, rounds, cost, result, .. } = write;
        self.model.end_round(self.clock.monotonic_ns(), cost);
        if cost.journaled_bytes <= SMALL_WRITE_BYTES {
            let (sample_ns, before_ns) = (cost.journal_ns, self.latency_ns.load(Ordering::Relaxed));
            let average_ns =
                if before_ns == 0 { sample_ns } else { (7 * before_ns + sample_ns) / 8 };
            self.latency_ns.store(average_ns, Ordering::Relaxed);
        }
        self.update(|state| {
            let write = state.in_flight.iter_mut().find(|write| write.number == header.number);
            write.expect("the write is in flight").rounds = Some(rounds);
            state.failure = state.failure.take().or(result.err().map(|error| error.to_string()));
            let mut durable = Vec::new();
            while state.failure.is_none() {
                let Some(write) = pop_if(&mut state.in_flight, |w| w.rounds.is_some()) else {
                    break;
                };
                durable.extend(write.rounds.into_iter().flatten());
                if write.is_last {
                    state.switch_files();
                }
            }
            self.progress(state, durable, writer)
        })
    }

    fn progress(
        &self,
        state: &mut State,
        durable: Vec<Round>,
        free_writer: usize,
    ) -> JournalProgress {
        let Some(reason) = &state.failure else {
            let next = self.begin_write(state, free_writer).unwrap_or_default();
            return JournalProgress { durable, ..next };
        };
        let mut failed = Vec::new();
        // A store may be reopened once it knows, and no write may follow that.
        if state.in_flight.iter().all(|write| write.rounds.is_some()) {
            failed.extend(state.in_flight.drain(..).flat_map(|write| write.rounds).flatten());
            failed.extend(state.pending.drain(..));
            failed.iter().for_each(Round::poison_store);
        }
        JournalProgress { durable, failed: Some((failed, reason.clone())), ..Default::default() }
    }

    /// Returns a write, or a timer for rounds that are too early. Prefers `free_writer`, whose
    /// thread is awake.
    fn begin_write(&self, state: &mut State, free_writer: usize) -> Option<JournalProgress> {
        let State { active, pending, pending_bytes, in_flight, has_timer, .. } = state;
        let active = active.as_mut().filter(|_| !pending.is_empty())?;
        let end = active.position + write_bytes(pending.len(), *pending_bytes);
        // The last write of a file runs alone, so that the next file follows no gap.
        let is_last = end >= self.file_bytes && state.files.next.is_some();
        let may_overlap = |newest: &InFlight| !is_last && !newest.is_last;
        if in_flight.len() == MAX_JOURNAL_WRITES || !in_flight.back().is_none_or(may_overlap) {
            return None;
        }
        let mut writers = std::iter::once(free_writer).chain(0..MAX_JOURNAL_WRITES);
        let writer = writers.find(|&writer| is_idle(in_flight, writer))?;
        let now_ns = self.clock.monotonic_ns();
        let wait_ns = (state.last_start_ns + self.write_spacing_ns()).saturating_sub(now_ns);
        if wait_ns > 0 && !in_flight.is_empty() && *pending_bytes < LARGE_WRITE_BYTES {
            // On a fast disk, the write in flight ends before the timer would.
            let is_needed = !self.is_fast() && !std::mem::replace(has_timer, true);
            let timer = is_needed.then_some((writer, Duration::from_nanos(wait_ns)));
            return Some(JournalProgress { timer, ..JournalProgress::default() });
        }
        *has_timer = false;
        let (mut rounds, mut cost) = (Vec::new(), RoundCost::default());
        while let Some(round) = pop_if(pending, |_| cost.journaled_bytes < MAX_WRITE_BYTES) {
            cost.add(round.cost());
            rounds.push(round);
        }
        *pending_bytes -= cost.journaled_bytes;
        let (durable, position) = (active.number - in_flight.len() as u64, active.position);
        active.position += write_bytes(rounds.len(), cost.journaled_bytes);
        active.number += 1;
        let header = WriteHeader { file: active.file.id, number: active.number, durable, is_last };
        in_flight.push_back(InFlight { number: header.number, writer, is_last, rounds: None });
        state.last_start_ns = now_ns;
        self.model.begin_round(now_ns);
        let (file, clock, result) =
            (active.file.clone(), self.clock.clone(), Err(StoreError::Poisoned));
        let write = JournalWrite { writer, file, header, position, rounds, cost, clock, result };
        Some(JournalProgress { write: Some(write), ..JournalProgress::default() })
    }
}

impl State {
    fn switch_files(&mut self) {
        let Some(file) = self.files.next.take() else { return };
        let next = ActiveFile { file, position: FIRST_POSITION, number: 0 };
        let full = self.active.replace(next);
        self.files.full.extend(full.map(|full| (full.file.id.seq, full.file.path.clone())));
    }
}

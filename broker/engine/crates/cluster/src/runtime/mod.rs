//! The threads that drive each shard, its journal and its background jobs.

mod journal;
mod rpc;

use std::future::Future;
use std::path::PathBuf;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::Arc;
use std::task::Waker;
use std::time::{Duration, Instant};

use headrace_env::{Env, Moment, Threads};
use headrace_log::{
    CheckpointJob, CleanJob, FileJob, RecoveryReport, RepairJob, Round, StoreConfig,
};
use tokio::sync::oneshot;

use crate::clocks::{ClusterTime, FollowingClock};
use crate::error::StartError;
use crate::image::NodeId;
use crate::metrics::Metrics;
use crate::queue::{queue, Sender};
use crate::shard::{
    CatchUpJob, Frame, Input, Shard, ShardConfig, ShardEvent, ShardReceiver, ShardSender,
    StatesFile,
};

pub(crate) use journal::JournalWriters;
pub(crate) use rpc::RpcRuntime;

/// Inputs per iteration: enough to amortize a journal round, few enough to stay responsive.
const MAX_INPUTS: usize = 1024;
/// Helper queue capacity. At most one round, one checkpoint and one states file are in flight.
const MAX_JOBS: usize = 4;
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
/// How long a stopping shard waits for its last journal round.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Receives a shard's output.
pub(crate) trait ShardOutput: Send + Sync + 'static {
    fn frame(&self, shard: usize, frame: Frame);
    fn shard_heartbeat(&self, to: NodeId, shard: usize);
    fn event(&self, event: ShardEvent);
    /// Returns whether a majority of nodes agree with this time.
    fn clock_is_confirmed(&self, now_ms: i64) -> bool;
    fn cluster_time(&self) -> Option<ClusterTime>;
}

/// A running shard.
#[derive(Debug)]
pub(crate) struct ShardThread {
    pub sender: ShardSender,
    /// Start of the latest iteration, in monotonic ms.
    pub last_iteration_ms: Arc<AtomicI64>,
}

/// Blocking work that a shard hands to a helper thread.
enum Job {
    Round(Round),
    Checkpoint(Box<CheckpointJob>),
    States(StatesFile),
    Files(FileJob),
    CatchUp(CatchUpJob),
    Clean(Box<CleanJob>),
    Repair(Box<RepairJob>),
}

/// The queues of a shard's helper threads, which exit when these are dropped.
struct Helpers {
    /// Rounds for the shard's own journal, and those that must sync files first.
    journal: Sender<Job>,
    shared_journal: Arc<JournalWriters>,
    /// Slow persistence work that must not block the journal.
    keeper: Sender<Job>,
    /// Truncations and resets, which must not wait for a checkpoint, and file removals.
    files: Sender<Job>,
    /// Reads for lagging followers.
    reader: Sender<Job>,
    /// Long-running work on closed segments, which must delay nothing else.
    cleaner: Sender<Job>,
}

/// How a shard gets its input, and how it reaches the shared journal.
pub(crate) struct ShardQueues {
    pub sender: ShardSender,
    pub receiver: ShardReceiver,
    pub shared_journal: Arc<JournalWriters>,
}

/// A running shard, what its recovery found, and its stored groups.
type Opened = Result<(ShardThread, RecoveryReport, Vec<u64>), StartError>;

/// Starts a shard's threads. Returns a function that waits until its store is open.
pub(crate) fn start_shard(
    env: &Env,
    index: usize,
    config: ShardConfig,
    store: StoreConfig,
    metrics: Arc<Metrics>,
    output: Arc<dyn ShardOutput>,
    ShardQueues { sender, receiver, shared_journal }: ShardQueues,
) -> Result<impl FnOnce() -> Opened, StartError> {
    let waker = Waker::from(Arc::new(sender.clone()));
    let (dir, tick) = (config.dir.clone(), Duration::from_millis(config.tick_ms));
    let helper = Helper {
        env: env.clone(),
        dir: dir.clone(),
        metrics: metrics.clone(),
        shard: sender.clone(),
        shared_journal: shared_journal.clone(),
    };
    let helpers = Helpers {
        shared_journal,
        journal: helper.clone().start(format!("journal-{index}"))?,
        keeper: helper.clone().start(format!("keeper-{index}"))?,
        files: helper.clone().start(format!("files-{index}"))?,
        reader: helper.clone().start(format!("reader-{index}"))?,
        cleaner: helper.start(format!("cleaner-{index}"))?,
    };
    let last_iteration_ms = Arc::new(AtomicI64::new(i64::MAX));
    let (opened_tx, opened_rx) = std::sync::mpsc::sync_channel(1);
    let (threads, env, iteration_started_ms) =
        (&env.threads, env.clone(), last_iteration_ms.clone());
    // A shard is not `Send`, so its own thread opens it.
    spawn(threads, format!("shard-{index}"), move || {
        let (shard, opened) = match Shard::open(&env, config, index, store, metrics.clone()) {
            Ok((shard, report)) => {
                let groups = shard.stored_groups();
                (Some(shard), Ok((report, groups)))
            }
            Err(error) => (None, Err(error.to_string())),
        };
        let _ = opened_tx.send(opened);
        async move {
            let Some(shard) = shard else { return };
            Driver {
                shard,
                index,
                env,
                metrics,
                receiver,
                waker,
                helpers,
                output,
                tick,
                iteration_started_ms,
            }
            .run()
            .await;
        }
    })?;
    Ok(move || {
        let opened =
            opened_rx.recv().unwrap_or_else(|_| Err("internal error: recovery panicked".into()));
        let (report, groups) =
            opened.map_err(|reason| StartError::Storage { path: dir, reason })?;
        Ok((ShardThread { sender, last_iteration_ms }, report, groups))
    })
}

fn spawn<F: Future<Output = ()> + 'static>(
    threads: &Threads,
    name: String,
    start: impl FnOnce() -> F + Send + 'static,
) -> Result<(), StartError> {
    let operation = format!("cannot start the thread {name}");
    threads.spawn_loop(name, start).map_err(|source| StartError::Io { operation, source })
}

/// Runs jobs in order and reports their results to the shard.
#[derive(Clone)]
struct Helper {
    env: Env,
    dir: PathBuf,
    metrics: Arc<Metrics>,
    shard: ShardSender,
    shared_journal: Arc<JournalWriters>,
}

fn round_done(env: &Env, metrics: &Metrics, round: &Round, result: Result<(), String>) -> Input {
    let nanos = env.clock.monotonic_ns().saturating_sub(round.taken_ns());
    metrics.round_seconds.observe(nanos as f64 / 1e9);
    Input::RoundDone { seq: round.seq(), result }
}

impl Helper {
    fn start(self, name: String) -> Result<Sender<Job>, StartError> {
        let (sender, mut jobs) = queue(MAX_JOBS);
        spawn(&self.env.threads.clone(), name, move || async move {
            while let Some(job) = jobs.recv(&self.env.threads, None).await {
                self.env.threads.simulate_latency().await;
                let Some(result) = self.run(job) else { continue };
                // The shard keeps working while the files have changed and it does not know yet.
                self.env.threads.simulate_latency().await;
                if self.shard.send_result(result).is_err() {
                    return;
                }
            }
        })?;
        Ok(sender)
    }

    /// Returns the result, unless the shared journal will report it.
    fn run(&self, job: Job) -> Option<Input> {
        Some(match job {
            Job::Round(round) => {
                let is_shared = round.is_shared();
                let result =
                    if is_shared { round.sync_prerequisites() } else { round.write_and_sync() };
                if is_shared && result.is_ok() {
                    self.shared_journal.submit(round);
                    return None;
                }
                round_done(&self.env, &self.metrics, &round, result.map_err(|e| e.to_string()))
            }
            Job::Checkpoint(mut job) => {
                job.run();
                Input::CheckpointDone(job)
            }
            Job::States(states) => match states.write(self.env.disk.as_ref(), &self.dir) {
                Ok(()) => Input::StatesSaved(states.indices),
                Err(error) => {
                    tracing::warn!(%error, "cannot save replica states");
                    Input::StatesSaved(Vec::new())
                }
            },
            Job::Files(mut job) => {
                job.run();
                Input::FilesDone(job)
            }
            Job::CatchUp(mut job) => {
                job.run();
                Input::CatchUpDone(job)
            }
            Job::Clean(mut job) => {
                job.run();
                Input::CleanDone(job)
            }
            Job::Repair(mut job) => {
                job.run();
                Input::RepairDone(job)
            }
        })
    }
}

/// Reports a shard as failed if it is dropped by a panic.
struct PanicReport {
    index: usize,
    output: Arc<dyn ShardOutput>,
}

impl Drop for PanicReport {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let reason = format!("internal error: shard {} panicked", self.index);
            tracing::error!(why = reason, "shard replicas are offline until the node restarts");
            self.output.event(ShardEvent::StoreFailed { reason });
        }
    }
}

/// Returns the label for a stall that `input` causes.
fn activity(input: &Input) -> &'static str {
    match input {
        Input::Append { .. } | Input::Peer { .. } | Input::CatchUpDone(_) => "replication",
        Input::FilesDone(_) | Input::CheckpointDone(_) => "file_removal",
        Input::CleanDone(_) | Input::RepairDone(_) => "segment_replacement",
        Input::Open { .. } | Input::Remove { .. } => "replica_change",
        _ => "other",
    }
}

/// A shard's event loop.
struct Driver {
    shard: Shard,
    index: usize,
    env: Env,
    metrics: Arc<Metrics>,
    receiver: ShardReceiver,
    /// Queues [`Input::WindowOpened`].
    waker: Waker,
    helpers: Helpers,
    output: Arc<dyn ShardOutput>,
    tick: Duration,
    /// See [`ShardThread::last_iteration_ms`].
    iteration_started_ms: Arc<AtomicI64>,
}

impl Driver {
    async fn run(mut self) {
        let _report = PanicReport { index: self.index, output: self.output.clone() };
        let mut next_tick = Instant::now() + self.tick;
        let mut next_maintain = Instant::now() + MAINTENANCE_INTERVAL;
        let mut has_more_work = false;
        let mut clock = FollowingClock::new(self.env.clock.moment());
        loop {
            let (can_wait, next_round_in) = self.shard.can_wait();
            self.receiver.set_can_wait(can_wait);
            let deadline =
                next_round_in.map_or(next_tick, |wait| next_tick.min(Instant::now() + wait));
            let first = match has_more_work {
                true => self.receiver.try_recv(),
                false => self.receiver.recv(&self.env.threads, deadline).await,
            };
            let (local, now) = (self.env.clock.moment(), Instant::now());
            let cluster_time = (now >= next_maintain).then(|| self.output.cluster_time()).flatten();
            let was_behind = cluster_time.is_some_and(|time| clock.follow(time, local));
            let moment = clock.at(local);
            self.shard.set_time_confirmed(clock.is_confirmed);
            if was_behind {
                self.shard.renew_producers(moment.wall_ms);
            }
            self.iteration_started_ms.store(moment.monotonic_ms, Ordering::Relaxed);
            let stop = self.handle_inputs(first, moment);
            if now >= next_tick {
                self.timed("timers", |driver| driver.shard.tick(moment));
                // Skip missed ticks, so that a local stall is not mistaken for a dead leader.
                next_tick = Instant::now() + self.tick;
            }
            if now >= next_maintain {
                next_maintain = now + MAINTENANCE_INTERVAL;
                let clock_is_confirmed = self.output.clock_is_confirmed(local.wall_ms);
                let maintain =
                    |driver: &mut Driver| driver.shard.maintain(moment, clock_is_confirmed);
                if let Some(states) = self.timed("housekeeping", maintain) {
                    let _ = self.helpers.keeper.send(Job::States(states));
                }
            }
            has_more_work = self.timed("log_write", Driver::run_iteration);
            if let Some(reply) = stop {
                self.stop().await;
                // The store's files are closed by now, so the node can be started again.
                let _ = reply.send(());
                return;
            }
        }
    }

    /// Runs `work`, and records a stall if it keeps the shard from serving its partitions.
    fn timed<T>(&mut self, activity: &'static str, work: impl FnOnce(&mut Driver) -> T) -> T {
        let started_ns = self.env.clock.monotonic_ns();
        let result = work(self);
        let elapsed =
            Duration::from_nanos(self.env.clock.monotonic_ns().saturating_sub(started_ns));
        self.metrics.record_shard_work(activity, elapsed);
        result
    }

    /// Handles `first` and the inputs queued behind it. Returns the reply to a stop request.
    fn handle_inputs(
        &mut self,
        mut first: Option<Input>,
        now: Moment,
    ) -> Option<oneshot::Sender<()>> {
        for _ in 0..MAX_INPUTS {
            match first.take().or_else(|| self.receiver.try_recv())? {
                Input::Stop { reply } => return Some(reply),
                input => self.timed(activity(&input), |driver| driver.shard.handle(input, now)),
            }
        }
        None
    }

    fn run_iteration(&mut self) -> bool {
        let output = self.shard.run_iteration();
        match output.round {
            Some(round) if round.is_shared() && !round.has_prerequisites() => {
                self.helpers.shared_journal.submit(round);
            }
            // Cannot block: the helpers outlive this thread and their queues fit all in-flight
            // jobs.
            Some(round) => drop(self.helpers.journal.send(Job::Round(round))),
            None => {}
        }
        if let Some(job) = output.checkpoint {
            let _ = self.helpers.keeper.send(Job::Checkpoint(Box::new(job)));
        }
        if let Some(job) = output.files {
            let _ = self.helpers.files.send(Job::Files(job));
        }
        if let Some(job) = output.catch_up {
            let _ = self.helpers.reader.send(Job::CatchUp(job));
        }
        if let Some(job) = output.clean {
            let _ = self.helpers.cleaner.send(Job::Clean(Box::new(job)));
        }
        if let Some(job) = output.repair {
            let _ = self.helpers.cleaner.send(Job::Repair(Box::new(job)));
        }
        for frame in output.frames {
            self.output.frame(self.index, frame);
        }
        for window in output.awaited_windows {
            window.wake_when_open(&self.waker);
        }
        for to in output.heartbeats {
            self.output.shard_heartbeat(to, self.index);
        }
        for event in output.events {
            self.output.event(event);
        }
        self.shard.write_segments() || output.has_more_work
    }

    /// Waits for the last round, checkpoint and file job, then closes the store.
    async fn stop(mut self) {
        let deadline = Instant::now() + STOP_TIMEOUT;
        while self.shard.has_work_in_flight() && Instant::now() < deadline {
            let input = self.receiver.recv(&self.env.threads, deadline).await;
            let is_awaited = |input: &Input| {
                matches!(
                    input,
                    Input::RoundDone { .. } | Input::CheckpointDone(_) | Input::FilesDone(_)
                )
            };
            if let Some(input) = input.filter(is_awaited) {
                self.shard.handle(input, self.env.clock.moment());
            }
        }
        if self.shard.has_work_in_flight() {
            tracing::error!("timed out flushing the journal; it will be replayed at startup");
        } else if let Err(error) = self.shard.close() {
            tracing::error!(%error, "cannot close the store; the journal will be replayed");
        }
    }
}

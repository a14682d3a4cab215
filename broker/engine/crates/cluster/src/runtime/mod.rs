//! The threads that drive each shard, its journal and its background jobs.

mod rpc;

use std::panic::{catch_unwind, AssertUnwindSafe};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use headrace_env::{Env, Moment};
use headrace_log::{CheckpointJob, CleanJob, RecoveryReport, RepairJob, Round, StoreConfig};
use tokio::sync::oneshot;

use crate::error::StartError;
use crate::image::NodeId;
use crate::metrics::Metrics;
use crate::queue::{queue, Receiver, Sender};
use crate::shard::{
    shard_queue, Input, Shard, ShardConfig, ShardEvent, ShardReceiver, ShardSender, StatesFile,
};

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
    fn frame(&self, to: NodeId, parts: Vec<Bytes>);
    fn shard_heartbeat(&self, to: NodeId, shard: usize);
    fn event(&self, event: ShardEvent);
    /// Returns whether a majority of nodes agree with this time.
    fn clock_is_confirmed(&self, now_ms: i64) -> bool;
}

/// A running shard.
#[derive(Debug)]
pub(crate) struct ShardThread {
    pub sender: ShardSender,
    /// Start of the latest iteration, in monotonic ms.
    pub last_iteration_ms: Arc<AtomicI64>,
    pub thread: JoinHandle<()>,
}

/// Slow persistence work that must not block the journal.
enum PersistJob {
    Checkpoint(Box<CheckpointJob>),
    States(StatesFile),
}

/// Work on closed segments, run one job at a time.
enum SegmentJob {
    Clean(Box<CleanJob>),
    Repair(Box<RepairJob>),
}

/// The queues of a shard's helpers.
struct Helpers {
    rounds: Sender<Round>,
    persist_jobs: Sender<PersistJob>,
    segment_jobs: Sender<SegmentJob>,
}

/// Starts a shard's threads and waits until its store is open.
pub(crate) fn start_shard(
    env: &Env,
    index: usize,
    config: ShardConfig,
    store: StoreConfig,
    metrics: Arc<Metrics>,
    output: Arc<dyn ShardOutput>,
) -> Result<(ShardThread, RecoveryReport, Vec<u64>), StartError> {
    let (sender, receiver) = shard_queue();
    let (opened_tx, opened_rx) = std::sync::mpsc::sync_channel(1);
    let (env, inputs, dir) = (env.clone(), sender.clone(), config.dir.clone());
    let last_iteration_ms = Arc::new(AtomicI64::new(i64::MAX));
    let iteration_started_ms = last_iteration_ms.clone();
    let body = move || {
        let tick = Duration::from_millis(config.tick_ms);
        let helpers = match start_helpers(&env, index, &config, inputs, metrics.clone()) {
            Ok(helpers) => helpers,
            Err(error) => {
                let _ = opened_tx.send(Err(error));
                return;
            }
        };
        match Shard::open(&env, config, index, store, metrics) {
            Ok((shard, report)) => {
                let groups = shard.stored_groups();
                if opened_tx.send(Ok((report, groups))).is_ok() {
                    let events = output.clone();
                    let driver = Driver {
                        shard,
                        index,
                        env,
                        receiver,
                        helpers,
                        output,
                        tick,
                        iteration_started_ms,
                    };
                    if catch_unwind(AssertUnwindSafe(|| driver.run())).is_err() {
                        let reason = format!("internal error: shard {index} panicked");
                        tracing::error!(
                            why = reason,
                            "shard replicas are offline until the node restarts"
                        );
                        events.event(ShardEvent::StoreFailed { reason });
                    }
                }
            }
            Err(error) => {
                let reason = error.to_string();
                let _ = opened_tx.send(Err(StartError::Storage { path: dir, reason }));
            }
        }
    };
    let thread = spawn(format!("shard-{index}"), body)?;
    match opened_rx.recv() {
        Ok(Ok((report, groups))) => {
            Ok((ShardThread { sender, last_iteration_ms, thread }, report, groups))
        }
        Ok(Err(error)) => Err(error),
        Err(_) => Err(StartError::Io {
            operation: format!("the thread of shard {index} exited"),
            source: std::io::ErrorKind::Other.into(),
        }),
    }
}

fn spawn(name: String, body: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, StartError> {
    let operation = format!("cannot start the thread {name}");
    std::thread::Builder::new()
        .name(name)
        .spawn(body)
        .map_err(|source| StartError::Io { operation, source })
}

/// Starts the helper threads, which exit when the shard thread drops their queues.
fn start_helpers(
    env: &Env,
    index: usize,
    config: &ShardConfig,
    shard: ShardSender,
    metrics: Arc<Metrics>,
) -> Result<Helpers, StartError> {
    let (rounds, mut jobs): (Sender<Round>, Receiver<Round>) = queue(MAX_JOBS);
    let (clock, inputs) = (env.clock.clone(), shard.clone());
    let journal = move || {
        while let Some(round) = jobs.recv() {
            let started = clock.monotonic_ns();
            let result = round.write_and_sync().map_err(|e| e.to_string());
            let nanos = clock.monotonic_ns().saturating_sub(started);
            metrics.round_seconds.observe(nanos as f64 / 1e9);
            let done = Input::RoundDone { seq: round.seq(), result };
            if inputs.send_blocking(done).is_err() {
                return;
            }
        }
    };
    spawn(format!("journal-{index}"), journal)?;
    let (persist_jobs, mut jobs): (Sender<PersistJob>, Receiver<PersistJob>) = queue(MAX_JOBS);
    let (disk, dir, cleaner_inputs) = (env.disk.clone(), config.dir.clone(), shard.clone());
    let keeper = move || {
        while let Some(persist_job) = jobs.recv() {
            let done = match persist_job {
                PersistJob::Checkpoint(mut job) => {
                    job.run();
                    Input::CheckpointDone(*job)
                }
                PersistJob::States(states) => match states.write(disk.as_ref(), &dir) {
                    Ok(()) => Input::StatesSaved(states.indices),
                    Err(error) => {
                        tracing::warn!(%error, "cannot save replica states");
                        Input::StatesSaved(Vec::new())
                    }
                },
            };
            if shard.send_blocking(done).is_err() {
                return;
            }
        }
    };
    spawn(format!("keeper-{index}"), keeper)?;
    let (segment_jobs, mut jobs): (Sender<SegmentJob>, Receiver<SegmentJob>) = queue(2);
    // Long-running segment jobs get their own thread, so that they delay nothing else.
    let cleaner = move || {
        while let Some(segment_job) = jobs.recv() {
            let done = match segment_job {
                SegmentJob::Clean(mut job) => {
                    job.run();
                    Input::CleanDone(job)
                }
                SegmentJob::Repair(mut job) => {
                    job.run();
                    Input::RepairDone(job)
                }
            };
            if cleaner_inputs.send_blocking(done).is_err() {
                return;
            }
        }
    };
    spawn(format!("cleaner-{index}"), cleaner)?;
    Ok(Helpers { rounds, persist_jobs, segment_jobs })
}

/// A shard's event loop.
struct Driver {
    shard: Shard,
    index: usize,
    env: Env,
    receiver: ShardReceiver,
    helpers: Helpers,
    output: Arc<dyn ShardOutput>,
    tick: Duration,
    /// See [`ShardThread::last_iteration_ms`].
    iteration_started_ms: Arc<AtomicI64>,
}

impl Driver {
    fn run(mut self) {
        let mut next_tick = Instant::now() + self.tick;
        let mut next_maintain = Instant::now() + MAINTENANCE_INTERVAL;
        let mut has_more_work = false;
        let mut stop = None;
        loop {
            let first = match has_more_work {
                true => self.receiver.try_recv(),
                false => self.receiver.recv_deadline(next_tick),
            };
            let moment = self.env.clock.moment();
            self.iteration_started_ms.store(moment.monotonic_ms, Ordering::Relaxed);
            self.handle_inputs(first, moment, &mut stop);
            let now = Instant::now();
            if now >= next_tick {
                self.shard.tick(moment);
                // Skip missed ticks, so that a local stall is not mistaken for a dead leader.
                next_tick = now + self.tick;
            }
            if now >= next_maintain {
                next_maintain = now + MAINTENANCE_INTERVAL;
                let clock_is_confirmed = self.output.clock_is_confirmed(moment.wall_ms);
                if let Some(states) = self.shard.maintain(moment, clock_is_confirmed) {
                    let _ = self.helpers.persist_jobs.send(PersistJob::States(states));
                }
            }
            has_more_work = self.run_iteration();
            if let Some(reply) = stop.take() {
                self.stop(reply);
                return;
            }
        }
    }

    fn handle_inputs(
        &mut self,
        first: Option<Input>,
        now: Moment,
        stop: &mut Option<oneshot::Sender<()>>,
    ) {
        let mut next = first;
        for _ in 0..MAX_INPUTS {
            match next {
                Some(Input::Stop { reply }) => {
                    *stop = Some(reply);
                    return;
                }
                Some(input) => self.shard.handle(input, now),
                None => return,
            }
            next = self.receiver.try_recv();
        }
        if let Some(input) = next {
            match input {
                Input::Stop { reply } => *stop = Some(reply),
                input => self.shard.handle(input, now),
            }
        }
    }

    fn run_iteration(&mut self) -> bool {
        let output = self.shard.run_iteration();
        if let Some(round) = output.round {
            // Cannot block: the helpers outlive this thread and their queues fit all in-flight
            // jobs.
            let _ = self.helpers.rounds.send(round);
        }
        if let Some(job) = output.checkpoint {
            let _ = self.helpers.persist_jobs.send(PersistJob::Checkpoint(Box::new(job)));
        }
        if let Some(job) = output.clean {
            let _ = self.helpers.segment_jobs.send(SegmentJob::Clean(Box::new(job)));
        }
        if let Some(job) = output.repair {
            let _ = self.helpers.segment_jobs.send(SegmentJob::Repair(Box::new(job)));
        }
        for (to, parts) in output.frames {
            self.output.frame(to, parts);
        }
        for to in output.heartbeats {
            self.output.shard_heartbeat(to, self.index);
        }
        for event in output.events {
            self.output.event(event);
        }
        output.has_more_work
    }

    /// Waits for the last round and checkpoint, then closes the store.
    fn stop(mut self, reply: oneshot::Sender<()>) {
        let deadline = Instant::now() + STOP_TIMEOUT;
        while self.shard.has_work_in_flight() && Instant::now() < deadline {
            let input = self.receiver.recv_deadline(deadline);
            if let Some(input @ (Input::RoundDone { .. } | Input::CheckpointDone(_))) = input {
                self.shard.handle(input, self.env.clock.moment());
            }
        }
        if self.shard.has_work_in_flight() {
            tracing::error!("timed out flushing the journal; it will be replayed at startup");
        } else if let Err(error) = self.shard.close() {
            tracing::error!(%error, "cannot close the store; the journal will be replayed");
        }
        let _ = reply.send(());
    }
}

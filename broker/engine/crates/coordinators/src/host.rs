//! The task that runs one coordinator: it loads the log, serves requests and resigns.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::clocks::ClusterTime;
use headrace_cluster::Node;
use headrace_env::{BoxFuture, Clock, Moment, Task, TaskSet};
use headrace_wire::ErrorCode;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch as flag};

use crate::disk::DiskReads;
use crate::load::{load, LoadError};
use crate::log::TopicLog;
use crate::machine::{AppendError, Effect, StateMachine, Token, WriteId};
use crate::standby::Standby;
use crate::writer::{AppendStatus, Writer};

/// A full queue applies backpressure to connections.
const QUEUE_CAPACITY: usize = 1_024;
/// Jobs handled in one iteration share a batch.
const MAX_JOBS_PER_ITERATION: usize = 256;
/// Bounds how long a configuration change can go unnoticed.
const MAX_SLEEP_MS: i64 = 1_000;
/// Backoff after a failed load.
const LOAD_RETRY_BACKOFF: Duration = Duration::from_secs(3);
/// How long a host waits for a confirmed time. Peers report their clocks several times a second.
const CLOCK_WAIT_MS: i64 = 1_000;
const CLOCK_POLL_INTERVAL: Duration = Duration::from_millis(20);
const CLOCK_STEPPED: &str = "the cluster's time has changed";

pub(crate) enum Job<M: StateMachine> {
    Request(Box<M::Request>, oneshot::Sender<M::Response>),
    Event(M::Event),
}

pub(crate) type JobSender<M> = mpsc::Sender<Job<M>>;

/// Runs a state machine's work outside its partition, given the coordinator's leader epoch.
pub(crate) type Worker<M> = dyn Fn(i32, <M as StateMachine>::Work) -> WorkFuture<M> + Send + Sync;
type WorkFuture<M> = BoxFuture<'static, <M as StateMachine>::Event>;

/// A handle to a coordinator task. Dropping it does not stop the task; call `stop`.
pub(crate) struct Host<M: StateMachine> {
    pub(crate) epoch: i32,
    jobs: JobSender<M>,
    ready: Arc<AtomicBool>,
    stop: flag::Sender<bool>,
    task: Task,
}

/// A source of configuration and of the cluster's time, polled on every iteration.
pub(crate) trait ConfigSource<M: StateMachine>: Send + Sync + 'static {
    fn cluster_time(&self) -> ClusterTime;
    /// Returns the configuration if it changed since the last call.
    fn changed(&mut self, clock_is_trusted: bool) -> Option<M::Config>;
}

/// Reads the configuration from the metadata image.
pub(crate) struct ImageConfigSource {
    pub(crate) node: Node,
    /// The last image version, and whether the clock was trusted at that time.
    pub(crate) seen: Option<(u64, bool)>,
}

impl<M: StateMachine> ConfigSource<M> for ImageConfigSource {
    fn cluster_time(&self) -> ClusterTime {
        self.node.cluster_time()
    }

    fn changed(&mut self, clock_is_trusted: bool) -> Option<M::Config> {
        let image = self.node.image();
        let current = (image.version(), clock_is_trusted);
        (self.seen.replace(current) != Some(current)).then(|| M::config(&image, clock_is_trusted))
    }
}

/// The cluster's time when the host started or that time last stepped, plus elapsed monotonic time.
struct HostClock {
    clock: Arc<dyn Clock>,
    start: Moment,
}

impl HostClock {
    /// Waits briefly for a confirmed time, which a node lacks just after it has started.
    async fn start<M: StateMachine>(clock: Arc<dyn Clock>, source: &impl ConfigSource<M>) -> Self {
        let deadline_ms = clock.moment().monotonic_ms + CLOCK_WAIT_MS;
        loop {
            let (time, monotonic_ms) = (source.cluster_time(), clock.moment().monotonic_ms);
            if time.is_confirmed || monotonic_ms >= deadline_ms {
                return HostClock { clock, start: Moment { wall_ms: time.now_ms, monotonic_ms } };
            }
            tokio::time::sleep(CLOCK_POLL_INTERVAL).await;
        }
    }

    fn now_ms(&self) -> i64 {
        self.start.wall_at(self.clock.moment().monotonic_ms)
    }
}

pub(crate) struct HostParams<M: StateMachine, L, S> {
    pub(crate) partition: i32,
    pub(crate) epoch: i32,
    pub(crate) log: L,
    pub(crate) settings: S,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) worker: Arc<Worker<M>>,
    pub(crate) disk: Arc<DiskReads>,
    pub(crate) max_batch_bytes: usize,
    pub(crate) standby: Option<Standby<M>>,
}

impl<M: StateMachine> Host<M> {
    /// Spawns a host, which first waits for the partition's `previous` host to exit.
    pub(crate) fn start<L: TopicLog, S: ConfigSource<M>>(
        params: HostParams<M, L, S>,
        previous: Option<Host<M>>,
        runtime: &Handle,
    ) -> Host<M> {
        let (jobs, queue) = mpsc::channel(QUEUE_CAPACITY);
        let (stop, stopped) = flag::channel(false);
        let ready = Arc::new(AtomicBool::new(false));
        let epoch = params.epoch;
        let host_task = HostTask { queue, stopped, ready: Arc::clone(&ready) };
        let task = headrace_env::spawn_on(runtime, async move {
            if let Some(previous) = previous {
                previous.stop();
                // Any panic has already been logged.
                let _ = previous.task.await;
            }
            host_task.run(params).await;
        });
        Host { epoch, jobs, ready, stop, task }
    }

    /// Signals the host to resign.
    pub(crate) fn stop(&self) {
        self.stop.send_replace(true);
    }

    /// Returns whether the task has exited or panicked.
    pub(crate) fn is_finished(&self) -> bool {
        self.task.is_finished()
    }

    /// Returns the job queue.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS` while loading, and `NOT_COORDINATOR` once stopped.
    pub(crate) fn jobs(&self) -> Result<JobSender<M>, ErrorCode> {
        if *self.stop.borrow() {
            return Err(ErrorCode::NotCoordinator);
        }
        match self.ready.load(Ordering::Acquire) {
            true => Ok(self.jobs.clone()),
            false => Err(ErrorCode::CoordinatorLoadInProgress),
        }
    }

    /// Returns the job queue even while loading, for events that must not be lost.
    pub(crate) fn queue(&self) -> JobSender<M> {
        self.jobs.clone()
    }
}

/// The task's side of a [`Host`].
struct HostTask<M: StateMachine> {
    queue: mpsc::Receiver<Job<M>>,
    stopped: flag::Receiver<bool>,
    ready: Arc<AtomicBool>,
}

impl<M: StateMachine> HostTask<M> {
    async fn run<L: TopicLog, S: ConfigSource<M>>(mut self, params: HostParams<M, L, S>) {
        let HostParams {
            partition,
            epoch,
            log,
            mut settings,
            clock,
            worker,
            disk,
            max_batch_bytes,
            standby,
        } = params;
        let mut clock = HostClock::start::<M>(clock, &settings).await;
        let standby = match standby {
            Some(standby) => standby.take().await,
            None => None,
        };
        let config = settings.changed(settings.cluster_time().is_confirmed).unwrap_or_default();
        let loading = load(&disk, log.source(), standby, config, clock.now_ms());
        let outcome = tokio::select! {
            biased;
            _ = self.stopped.wait_for(|stop| *stop) => return,
            outcome = loading => outcome,
        };
        let coordinator = match outcome {
            Ok((coordinator, loaded)) => {
                let (records, skipped) = (loaded.records, loaded.skipped);
                let duration_ms = loaded.duration.as_millis();
                let kind = M::KIND;
                tracing::info!(partition, epoch, records, skipped, duration_ms, "{kind} loaded");
                coordinator
            }
            Err(LoadError::Compacted) => {
                // The watcher starts a new host, which replays from the log start offset.
                return tracing::info!(
                    partition,
                    "log compacted during load; reloading {}",
                    M::KIND
                );
            }
            Err(error) => return self.handle_load_error(partition, &error).await,
        };
        let mut active = ActiveCoordinator {
            coordinator,
            pending_replies: HashMap::new(),
            next_token: 1,
            writer: Writer::new(max_batch_bytes),
            epoch,
            worker,
            work: TaskSet::new(),
            needs_reload: false,
        };
        let effects = active.coordinator.loaded(clock.now_ms());
        active.apply_effects(effects);
        self.ready.store(true, Ordering::Release);
        let reason = self.serve(&mut active, &log, &mut settings, &mut clock).await;
        self.ready.store(false, Ordering::Release);
        let kind = M::KIND;
        tracing::info!(partition, epoch, %reason, "{kind} unloaded");
        let effects = active.coordinator.resign(ErrorCode::NotCoordinator);
        active.apply_effects(effects);
        // Dropping the queue drops the reply senders, which fails the queued requests.
        drop(self.queue);
        active.writer.drain().await;
    }

    async fn handle_load_error(mut self, partition: i32, error: &LoadError) {
        tracing::error!(partition, %error, "failed to load {}; retrying", M::KIND);
        tokio::select! {
            _ = self.stopped.wait_for(|stop| *stop) => {}
            () = tokio::time::sleep(LOAD_RETRY_BACKOFF) => {}
        }
    }

    /// Serves until stopped or until the state must be reloaded from the log. Returns the reason.
    async fn serve<L: TopicLog, S: ConfigSource<M>>(
        &mut self,
        active: &mut ActiveCoordinator<M>,
        log: &L,
        settings: &mut S,
        clock: &mut HostClock,
    ) -> String {
        loop {
            let Some(now_ms) = active.refresh(settings, clock) else {
                return CLOCK_STEPPED.to_owned();
            };
            active.tick(now_ms);
            active.writer.flush(log, now_ms);
            let wait_ms = active.coordinator.next_tick_ms().saturating_sub(now_ms);
            let wait_ms = wait_ms.clamp(0, MAX_SLEEP_MS).unsigned_abs();
            tokio::select! {
                biased;
                _ = self.stopped.wait_for(|stop| *stop) => return "stop requested".to_owned(),
                (writes, status) = active.writer.next_outcome() => match status {
                    AppendStatus::Known(outcome) => {
                        for write in writes {
                            active.appended(clock.now_ms(), write, outcome);
                        }
                        if active.needs_reload {
                            return "a change could not be written".to_owned();
                        }
                    }
                    AppendStatus::Unknown(error) => return error.to_string(),
                },
                job = self.queue.recv() => {
                    let Some(job) = job else { return "request queue closed".to_owned() };
                    // The client may already have seen a metadata change made while this task was
                    // idle.
                    let Some(now_ms) = active.refresh(settings, clock) else {
                        return CLOCK_STEPPED.to_owned();
                    };
                    active.handle_job(now_ms, job);
                    for _ in 1..MAX_JOBS_PER_ITERATION {
                        let Ok(job) = self.queue.try_recv() else { break };
                        active.handle_job(now_ms, job);
                    }
                }
                Some(joined) = active.work.join_next() => match joined {
                    Ok(event) => active.handle_event(clock.now_ms(), event),
                    // The pending work is recorded in the log, so the next host retries it.
                    Err(error) => return format!("background task failed: {error}"),
                },
                () = tokio::time::sleep(Duration::from_millis(wait_ms)) => {}
            }
        }
    }
}

/// A loaded coordinator and its pending operations.
struct ActiveCoordinator<M: StateMachine> {
    coordinator: M,
    pending_replies: HashMap<Token, oneshot::Sender<M::Response>>,
    next_token: Token,
    writer: Writer,
    epoch: i32,
    worker: Arc<Worker<M>>,
    /// Aborted when the host exits.
    work: TaskSet<M::Event>,
    needs_reload: bool,
}

impl<M: StateMachine> ActiveCoordinator<M> {
    /// Applies configuration changes and steps of the cluster's time. Returns the time, or `None`
    /// if it has stepped and only a new host can correct the coordinator's timers.
    fn refresh(
        &mut self,
        settings: &mut impl ConfigSource<M>,
        clock: &mut HostClock,
    ) -> Option<i64> {
        let (now_ms, time) = (clock.now_ms(), settings.cluster_time());
        if let Some(config) = settings.changed(time.is_confirmed) {
            self.coordinator.configure(config);
        }
        if !time.contradicts(now_ms) {
            return Some(now_ms);
        }
        clock.start.wall_ms += time.now_ms - now_ms;
        self.coordinator.step_clock(now_ms, time.now_ms).then_some(time.now_ms)
    }

    fn handle_job(&mut self, now_ms: i64, job: Job<M>) {
        match job {
            Job::Request(request, reply_tx) => {
                let token = self.next_token;
                self.next_token += 1;
                self.pending_replies.insert(token, reply_tx);
                let effects = self.coordinator.handle(now_ms, token, *request);
                self.apply_effects(effects);
            }
            Job::Event(event) => self.handle_event(now_ms, event),
        }
    }

    fn handle_event(&mut self, now_ms: i64, event: M::Event) {
        let effects = self.coordinator.handle_event(now_ms, event);
        self.apply_effects(effects);
    }

    fn tick(&mut self, now_ms: i64) {
        if self.coordinator.next_tick_ms() <= now_ms {
            let effects = self.coordinator.tick(now_ms);
            self.apply_effects(effects);
        }
    }

    fn appended(&mut self, now_ms: i64, write: WriteId, outcome: Result<(), AppendError>) {
        let effects = self.coordinator.appended(now_ms, write, outcome);
        self.apply_effects(effects);
    }

    fn apply_effects(&mut self, effects: Vec<Effect<M>>) {
        for effect in effects {
            match effect {
                Effect::Reply { token, response } => {
                    if let Some(reply_tx) = self.pending_replies.remove(&token) {
                        // The client may have disconnected; its session then times out.
                        let _ = reply_tx.send(response);
                    }
                }
                Effect::Append { write, entry } => self.writer.push(write, entry),
                Effect::Reload => self.needs_reload = true,
                Effect::Work(work) => {
                    self.work.spawn((self.worker)(self.epoch, work));
                }
            }
        }
    }
}

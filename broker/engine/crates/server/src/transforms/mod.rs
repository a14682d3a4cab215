//! Data transforms. A node runs one processor for each input partition that it leads.
//!
//! | module | purpose |
//! |---|---|
//! | `processor` | the per-partition loop, independent of I/O |
//! | `partition` | the processor's I/O in a real cluster |
//! | `workers` | the processes that run user code |
//! | `status` | per-partition progress and errors |
//! | `log`, `metrics` | log output and Prometheus metrics |

mod log;
mod metrics;
mod partition;
mod processor;
mod status;
mod workers;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use headrace_cluster::controller::names::TRANSFORMS;
use headrace_cluster::PartitionHandle;
use headrace_coordinators::{Coordinators, ServiceDeps};
use headrace_env::Task;
use headrace_transforms::messages::{Counts, LogLine, SchemaQuery, Setup};
use headrace_transforms::{Schemas, Worker};
use headrace_wire::CollectOrdered;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{oneshot, watch, Notify};

use crate::peer_requests::PeerRequests;
use crate::shared_log::SharedLog;
use log::TransformLog;
use partition::PartitionIo;
use status::{sum, ProcessorState, Progress};
use workers::Workers;

/// Periodic reconciliation covers missed events.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(250);

/// A transform's delivery guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Delivery {
    /// Exactly once for `read_committed` consumers.
    ExactlyOnce,
    /// Avoids the cost of transactions, but failures can cause duplicates.
    AtLeastOnce,
}

/// A deployed transform.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[schemars(rename = "TransformDefinition")]
#[serde(deny_unknown_fields)]
pub struct Definition {
    /// The worker configuration.
    pub setup: Setup,
    pub delivery: Delivery,
    /// Worker processes per node.
    pub workers: usize,
    pub is_paused: bool,
    /// Initial offsets by partition. Unlisted partitions start at the log start offset.
    pub start: BTreeMap<i32, i64>,
    /// Changing this counter makes stopped partitions retry.
    pub resumed: u64,
    /// The offset of a record to skip, by partition.
    pub skip: BTreeMap<i32, i64>,
}

/// A definition with the processes that run it.
struct Program {
    definition: Definition,
    workers: Arc<Workers>,
}

/// The reported status of one input partition.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[schemars(rename = "ProcessorStatus")]
pub struct PartitionStatus {
    pub partition: i32,
    state: ProcessorState,
    /// The next input offset.
    pub next: Option<i64>,
    pub lag: i64,
    /// Why the partition is stopped or failing.
    pub error: Option<String>,
}

/// The reported status of a transform on this node.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct TransformStatus {
    pub name: String,
    /// The running revision.
    pub revision: u64,
    /// Why a newer revision failed to start on this node.
    #[serde(rename = "refused")]
    pub start_error: Option<String>,
    /// Unexpected worker exits.
    pub deaths: u64,
    /// Memory used by the workers.
    pub memory_bytes: u64,
    processor_ms: u64,
    counts: Counts,
    /// The input partitions that this node leads.
    pub partitions: Vec<PartitionStatus>,
}

struct Running {
    stop: watch::Sender<bool>,
    task: Task,
    handle: PartitionHandle,
    epoch: i32,
    progress: Arc<Mutex<Progress>>,
}

type Prepared = Result<Arc<Workers>, String>;

/// One transform on this node.
struct Transform {
    /// `None` while the processors of a deleted transform shut down.
    desired: Option<Definition>,
    program: watch::Sender<Arc<Program>>,
    /// Workers for a new revision, which must be ready before they replace the old ones.
    next: Option<oneshot::Receiver<Prepared>>,
    failed_setup: Option<(Setup, String)>,
    processors: BTreeMap<i32, Running>,
    /// Totals from processors that have exited.
    finished_counts: Counts,
}

/// All transforms of this node. Cheap to clone.
#[derive(Clone)]
pub struct Transforms {
    shared: Arc<Shared>,
    /// The log that stores transform definitions and code.
    pub definitions: Arc<SharedLog>,
}

struct Shared {
    deps: ServiceDeps,
    coordinators: Coordinators,
    log: TransformLog,
    schemas: Schemas,
    transforms: Mutex<BTreeMap<String, Transform>>,
    changed: Notify,
    stop: watch::Sender<bool>,
}

impl Transforms {
    /// Starts the service with no transforms.
    pub(crate) fn start(
        deps: &ServiceDeps,
        coordinators: Coordinators,
        peer_requests: Arc<PeerRequests>,
    ) -> Transforms {
        let shared = Arc::new(Shared {
            deps: deps.clone(),
            coordinators,
            log: TransformLog::start(deps),
            schemas: schemas(peer_requests),
            transforms: Mutex::default(),
            changed: Notify::new(),
            stop: watch::channel(false).0,
        });
        headrace_env::spawn_on(&deps.runtime, watch_all(Arc::clone(&shared)));
        let definitions = Arc::new(SharedLog::new(deps, TRANSFORMS));
        Transforms { shared, definitions }
    }

    /// Signals all processors to stop after their current batch. Does not block.
    pub(crate) fn shutdown(&self) {
        self.shared.stop.send_replace(true);
    }

    /// Sets the desired transforms. `command` is the command line that starts a worker.
    pub fn set(&self, command: &[String], definitions: Vec<Definition>) {
        let command: Arc<[String]> = command.into();
        let mut transforms = self.shared.transforms();
        let names: Vec<&String> =
            definitions.iter().map(|definition| &definition.setup.name).collect();
        for (name, transform) in &mut *transforms {
            if !names.contains(&name) {
                transform.desired = None;
            }
        }
        for definition in definitions {
            let name = definition.setup.name.clone();
            if let Some(transform) = transforms.get_mut(&name) {
                transform.desired = Some(definition);
                continue;
            }
            let setup = definition.setup.clone();
            let workers =
                Workers::new(&command, setup, definition.workers, self.shared.worker_deps());
            let workers = Arc::new(workers);
            let program = Arc::new(Program { definition: definition.clone(), workers });
            transforms.insert(
                name,
                Transform {
                    desired: Some(definition),
                    program: watch::channel(program).0,
                    next: None,
                    failed_setup: None,
                    processors: BTreeMap::new(),
                    finished_counts: Counts::default(),
                },
            );
        }
        drop(transforms);
        self.shared.changed.notify_one();
    }

    pub fn status(&self) -> Vec<TransformStatus> {
        self.shared.transforms().values().map(Transform::status).collect()
    }

    pub(crate) fn metrics_text(&self) -> String {
        metrics::text(&self.status())
    }

    /// Checks that the transform starts on this node.
    ///
    /// # Errors
    /// Returns the failure and the worker's last log line.
    pub async fn check(&self, command: &[String], setup: &Setup) -> Result<(), String> {
        workers::check_outputs(setup)?;
        let mut output = Vec::new();
        let mut capture = |line: LogLine| output.push(line.text);
        let schemas = Some(&self.shared.schemas);
        let started = Worker::start(command, setup, schemas, &mut capture).await;
        started.map(|_| ()).map_err(|reason| match output.last() {
            Some(last) if !reason.contains(last.as_str()) => {
                format!("{reason}; last output: {last}")
            }
            _ => reason,
        })
    }
}

impl Shared {
    fn transforms(&self) -> MutexGuard<'_, BTreeMap<String, Transform>> {
        self.transforms.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn worker_deps(&self) -> (&TransformLog, &Schemas) {
        (&self.log, &self.schemas)
    }

    /// Reconciles every transform with its definition. Returns true once shutdown is complete.
    fn reconcile(&self, is_stopping: bool) -> bool {
        let mut transforms = self.transforms();
        for transform in transforms.values_mut() {
            transform.desired = transform.desired.take().filter(|_| !is_stopping);
            transform.apply_definition(self);
            transform.reconcile_processors(self);
        }
        transforms
            .retain(|_, transform| transform.desired.is_some() || !transform.processors.is_empty());
        is_stopping && transforms.is_empty()
    }
}

/// Returns a resolver that queries this node's schema registry in the control plane.
fn schemas(peer_requests: Arc<PeerRequests>) -> Schemas {
    Arc::new(move |lookup: SchemaQuery| {
        let peer_requests = Arc::clone(&peer_requests);
        Box::pin(async move {
            let request = serde_json::json!({ "port": "schemas", "question": lookup });
            let response = peer_requests.call(request.to_string()).await.ok()?;
            serde_json::from_slice(&response).ok()?
        })
    })
}

/// Starts and stops processors on leadership changes, until [`Transforms::shutdown`].
async fn watch_all(shared: Arc<Shared>) {
    let (mut leaders, mut stop) = (shared.deps.node.leadership_events(), shared.stop.subscribe());
    let mut is_open = true;
    loop {
        let is_stopping = *stop.borrow();
        if shared.reconcile(is_stopping) {
            return;
        }
        tokio::select! {
            _ = stop.changed(), if !is_stopping => {}
            event = leaders.recv(), if is_open => {
                is_open = !matches!(event, Err(RecvError::Closed));
            }
            () = shared.changed.notified() => {}
            () = tokio::time::sleep(RECONCILE_INTERVAL) => {}
        }
    }
}

impl Transform {
    /// Applies a changed definition: immediately if the workers can be reused, otherwise once new
    /// ones are ready.
    fn apply_definition(&mut self, shared: &Shared) {
        let Some(desired) = &self.desired else { return };
        let current = Arc::clone(&self.program.borrow());
        let swap = |workers: Arc<Workers>| {
            self.program.send_replace(Arc::new(Program { definition: desired.clone(), workers }));
        };
        if current.definition == *desired {
            return;
        }
        if current.workers.setup == desired.setup && current.definition.workers == desired.workers {
            return swap(Arc::clone(&current.workers));
        }
        match self.next.as_mut().map(oneshot::Receiver::try_recv) {
            Some(Err(oneshot::error::TryRecvError::Empty)) => return,
            Some(Ok(Ok(workers))) if workers.setup == desired.setup => {
                swap(workers);
                (self.next, self.failed_setup) = (None, None);
                return;
            }
            Some(Ok(Err(reason))) => self.failed_setup = Some((desired.setup.clone(), reason)),
            _ => {}
        }
        self.next = None;
        if self.failed_setup.as_ref().is_some_and(|(setup, _)| *setup == desired.setup) {
            return;
        }
        let command = current.workers.command();
        let mut workers =
            Workers::new(&command, desired.setup.clone(), desired.workers, shared.worker_deps());
        workers.totals = Arc::clone(&current.workers.totals);
        let workers = Arc::new(workers);
        let (ready, next) = oneshot::channel();
        self.next = Some(next);
        let is_idle = self.processors.is_empty();
        headrace_env::spawn_on(&shared.deps.runtime, async move {
            let prepared = if is_idle { Ok(()) } else { workers.prepare().await };
            let _ = ready.send(prepared.map(|()| workers));
        });
    }

    /// Runs exactly one processor for each input partition that this node leads.
    fn reconcile_processors(&mut self, shared: &Shared) {
        let program = Arc::clone(&self.program.borrow());
        let should_run = self.desired.as_ref().is_some_and(|desired| !desired.is_paused);
        let node = &shared.deps.node;
        let image = node.image();
        let topic = image.topic(&program.workers.setup.input).filter(|_| should_run);
        let topic = topic.filter(|topic| topic.active_restore().is_none());
        let partitions = topic.map_or(&[][..], |topic| &topic.partitions);
        let led: BTreeMap<i32, PartitionHandle> = (0..)
            .zip(partitions)
            .filter_map(|(index, partition)| Some((index, node.partition(partition.group)?)))
            .filter(|(_, handle)| handle.offsets().is_leader)
            .collect_map();
        for (index, processor) in &self.processors {
            let is_same = led.get(index).is_some_and(|handle| {
                handle.group() == processor.handle.group()
                    && handle.offsets().epoch == processor.epoch
            });
            if !is_same {
                processor.stop.send_replace(true);
            }
        }
        let finished_counts = &mut self.finished_counts;
        self.processors.retain(|_, processor| {
            let is_running = !processor.task.is_finished();
            if !is_running {
                *finished_counts = sum(*finished_counts, processor.progress().total);
            }
            is_running
        });
        for (index, handle) in led {
            self.processors
                .entry(index)
                .or_insert_with(|| Running::start(index, handle, self.program.subscribe(), shared));
        }
        if self.processors.is_empty() {
            program.workers.stop_idle();
        }
    }

    fn status(&self) -> TransformStatus {
        let program = self.program.borrow();
        let workers = &program.workers;
        let (memory_bytes, cpu_time) = workers.usage();
        let mut counts = self.finished_counts;
        let processors = self.processors.iter().map(|(partition, running)| {
            let Progress { state, next, error, total, .. } = running.progress().clone();
            counts = sum(counts, total);
            let offsets = running.handle.offsets();
            let position = next.map(|next| next.max(offsets.log_start));
            let lag = position.map_or(0, |position| (offsets.last_stable - position).max(0));
            PartitionStatus { partition: *partition, state, next, lag, error }
        });
        let partitions = processors.collect();
        TransformStatus {
            name: workers.setup.name.clone(),
            revision: workers.setup.revision,
            start_error: self.failed_setup.as_ref().map(|(_, reason)| reason.clone()),
            deaths: workers.totals.deaths.load(Ordering::Relaxed),
            memory_bytes,
            processor_ms: cpu_time.as_millis() as u64,
            counts,
            partitions,
        }
    }
}

impl Running {
    fn start(
        index: i32,
        handle: PartitionHandle,
        program: watch::Receiver<Arc<Program>>,
        shared: &Shared,
    ) -> Running {
        let (stop, stopped) = watch::channel(false);
        let (progress, epoch) = (Arc::<Mutex<Progress>>::default(), handle.offsets().epoch);
        let partition = PartitionIo {
            deps: shared.deps.clone(),
            coordinators: shared.coordinators.clone(),
            handle: handle.clone(),
            epoch,
            index,
            program,
            stop: stopped,
            progress: Arc::clone(&progress),
            has_copied_position: false.into(),
            last_program: Mutex::default(),
        };
        let task = headrace_env::spawn_on(&shared.deps.runtime, async move {
            processor::run(&partition).await
        });
        Running { stop, task, handle, epoch, progress }
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

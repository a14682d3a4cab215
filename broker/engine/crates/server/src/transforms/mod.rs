//! Data transforms on this node: each partition that it leads of a transform's input has a lane.
//!
//! | module | |
//! |---|---|
//! | `lane` | a partition's loop, whatever surrounds it |
//! | `partition` | what surrounds it in a cluster |
//! | `workers` | the processes that run the code |
//! | `standing` | how partitions get on |
//! | `log`, `metrics` | what the code says, and how it gets on in numbers |

mod lane;
mod log;
mod metrics;
mod partition;
mod standing;
mod workers;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use headrace_cluster::controller::names::TRANSFORMS;
use headrace_cluster::PartitionHandle;
use headrace_transforms::messages::{Counts, Line, Setup, Wanted};
use headrace_transforms::{Schemas, Worker};
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{oneshot, watch, Notify};
use tokio::task::JoinHandle;

use crate::context::Broker;
use crate::shared_log::SharedLog;
use log::Log;
use partition::Partition;
use standing::{sum, Standing, State};
use workers::Workers;

/// How often everything is compared although no event came.
const LOOK_AGAIN: Duration = Duration::from_millis(250);

/// How often the result of a record is there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Delivery {
    /// Once, for whoever reads committed records only.
    ExactlyOnce,
    /// Once, or more often after a failure; without the cost of transactions.
    AtLeastOnce,
}

/// A transform as the cluster has it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Definition {
    /// What its workers are told.
    pub setup: Setup,
    /// How often results are there.
    pub delivery: Delivery,
    /// Processes on each node.
    pub workers: usize,
    /// It does nothing for now.
    pub is_paused: bool,
    /// Where partitions begin, by number; others at their first record.
    pub start: BTreeMap<i32, i64>,
    /// Another number than before: partitions that have stopped try again.
    pub resumed: u64,
    /// Records to pass over, by partition.
    pub skip: BTreeMap<i32, i64>,
}

/// A definition with the processes that run it.
struct Program {
    definition: Definition,
    workers: Arc<Workers>,
}

/// A partition of a transform, for those who look at it.
#[derive(Clone, Debug, Serialize)]
pub struct Lane {
    /// Its number.
    pub partition: i32,
    state: State,
    /// The next record.
    pub next: Option<i64>,
    /// Records that wait.
    pub lag: i64,
    /// Why it does not go on.
    pub error: Option<String>,
}

/// A transform on this node, for those who look at it.
#[derive(Clone, Debug, Serialize)]
pub struct Status {
    /// Its name.
    pub name: String,
    /// The revision that runs.
    pub revision: u64,
    /// Why a newer one does not run here.
    pub refused: Option<String>,
    /// Workers that have died.
    pub deaths: u64,
    /// What its workers use.
    pub memory_bytes: u64,
    processor_ms: u64,
    /// What became of records here.
    counts: Counts,
    /// Its partitions that this node leads.
    pub partitions: Vec<Lane>,
}

struct Running {
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
    handle: PartitionHandle,
    epoch: i32,
    standing: Arc<Mutex<Standing>>,
}

type Prepared = Result<Arc<Workers>, String>;

/// One transform on this node.
struct Transform {
    /// None: it was deleted, and its lanes come to their end.
    wanted: Option<Definition>,
    program: watch::Sender<Arc<Program>>,
    /// Workers of another revision, which must be ready before the old ones go.
    next: Option<oneshot::Receiver<Prepared>>,
    refused: Option<(Setup, String)>,
    lanes: BTreeMap<i32, Running>,
    /// Of lanes that have ended.
    past: Counts,
}

/// All transforms of this node. Cheap to clone.
#[derive(Clone)]
pub struct Transforms {
    shared: Arc<Shared>,
    /// Where the cluster has them, and their code.
    pub definitions: Arc<SharedLog>,
}

struct Shared {
    broker: Weak<Broker>,
    runtime: Handle,
    log: Log,
    schemas: Schemas,
    known: Mutex<BTreeMap<String, Transform>>,
    changed: Notify,
    stop: watch::Sender<bool>,
}

impl Transforms {
    /// Has nothing to do yet.
    pub(crate) fn start(broker: &Arc<Broker>, runtime: Handle) -> Transforms {
        let (log, events) = Log::new(broker.node.clone(), Arc::clone(&broker.env.clock));
        runtime.spawn(events.write(Arc::downgrade(broker)));
        let shared = Arc::new(Shared {
            broker: Arc::downgrade(broker),
            runtime: runtime.clone(),
            log,
            schemas: schemas(Arc::downgrade(broker)),
            known: Mutex::default(),
            changed: Notify::new(),
            stop: watch::channel(false).0,
        });
        runtime.spawn(watch_all(Arc::clone(&shared)));
        let definitions = Arc::new(SharedLog::new(broker, TRANSFORMS));
        Transforms { shared, definitions }
    }

    /// Ends all lanes after what they are at. Returns at once.
    pub(crate) fn shutdown(&self) {
        self.shared.stop.send_replace(true);
    }

    /// These are the cluster's transforms now. `command` starts a worker.
    pub fn set(&self, command: &[String], definitions: Vec<Definition>) {
        let command: Arc<[String]> = command.into();
        let mut known = self.shared.known();
        let names: Vec<&String> = definitions.iter().map(|one| &one.setup.name).collect();
        for (name, transform) in &mut *known {
            if !names.contains(&name) {
                transform.wanted = None;
            }
        }
        for definition in definitions {
            let name = definition.setup.name.clone();
            if let Some(transform) = known.get_mut(&name) {
                transform.wanted = Some(definition);
                continue;
            }
            let setup = definition.setup.clone();
            let workers = Workers::new(&command, setup, definition.workers, self.shared.around());
            let workers = Arc::new(workers);
            let program = Arc::new(Program { definition: definition.clone(), workers });
            known.insert(
                name,
                Transform {
                    wanted: Some(definition),
                    program: watch::channel(program).0,
                    next: None,
                    refused: None,
                    lanes: BTreeMap::new(),
                    past: Counts::default(),
                },
            );
        }
        drop(known);
        self.shared.changed.notify_one();
    }

    /// How they get on here.
    pub fn status(&self) -> Vec<Status> {
        self.shared.known().values().map(Transform::status).collect()
    }

    /// The same as Prometheus reads it.
    pub(crate) fn metrics_text(&self) -> String {
        metrics::text(&self.status())
    }

    /// Whether the code can be run here.
    ///
    /// # Errors
    /// Why not.
    pub async fn check(&self, command: &[String], setup: &Setup) -> Result<(), String> {
        workers::check_outputs(setup)?;
        let mut said = Vec::new();
        let mut say = |line: Line| said.push(line.text);
        let schemas = Some(&self.shared.schemas);
        let started = Worker::start(command, setup, schemas, &mut say).await;
        started.map(|_| ()).map_err(|why| match said.last() {
            Some(last) if !why.contains(last.as_str()) => format!("{why}; it said: {last}"),
            _ => why,
        })
    }
}

impl Shared {
    fn known(&self) -> MutexGuard<'_, BTreeMap<String, Transform>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What workers need beside their code.
    fn around(&self) -> (&Log, &Schemas) {
        (&self.log, &self.schemas)
    }

    /// Has every transform do what it should. True: there is nothing left to do.
    fn look(&self, is_over: bool) -> bool {
        let Some(broker) = self.broker.upgrade() else { return true };
        let mut known = self.known();
        for transform in known.values_mut() {
            transform.wanted = transform.wanted.take().filter(|_| !is_over);
            transform.change_over(self);
            transform.compare(&broker, &self.runtime);
        }
        known.retain(|_, transform| transform.wanted.is_some() || !transform.lanes.is_empty());
        is_over && known.is_empty()
    }
}

/// Asks the schema registry on this node, which lives outside of the engine.
fn schemas(broker: Weak<Broker>) -> Schemas {
    Arc::new(move |wanted: Wanted| {
        let broker = broker.clone();
        Box::pin(async move {
            let question = serde_json::json!({ "port": "schemas", "question": wanted });
            let answer = broker.upgrade()?.neighbours.ask(question.to_string()).await.ok()?;
            serde_json::from_slice(&answer).ok()?
        })
    })
}

/// Starts and stops lanes as leadership moves, until [`Transforms::shutdown`].
async fn watch_all(shared: Arc<Shared>) {
    let Some(node) = shared.broker.upgrade().map(|broker| broker.node.clone()) else { return };
    let (mut leaders, mut stop) = (node.leadership_events(), shared.stop.subscribe());
    let mut is_open = true;
    loop {
        let is_over = *stop.borrow();
        if shared.look(is_over) {
            return;
        }
        tokio::select! {
            _ = stop.changed(), if !is_over => {}
            event = leaders.recv(), if is_open => {
                is_open = !matches!(event, Err(RecvError::Closed));
            }
            () = shared.changed.notified() => {}
            () = tokio::time::sleep(LOOK_AGAIN) => {}
        }
    }
}

impl Transform {
    /// Brings another definition to the lanes: at once where the code is the same, else when
    /// workers with the new one are ready.
    fn change_over(&mut self, shared: &Shared) {
        let Some(wanted) = &self.wanted else { return };
        let now = Arc::clone(&self.program.borrow());
        let swap = |workers: Arc<Workers>| {
            self.program.send_replace(Arc::new(Program { definition: wanted.clone(), workers }));
        };
        if now.definition == *wanted {
            return;
        }
        if now.workers.setup == wanted.setup && now.definition.workers == wanted.workers {
            return swap(Arc::clone(&now.workers));
        }
        match self.next.as_mut().map(oneshot::Receiver::try_recv) {
            Some(Err(oneshot::error::TryRecvError::Empty)) => return,
            Some(Ok(Ok(workers))) if workers.setup == wanted.setup => {
                swap(workers);
                (self.next, self.refused) = (None, None);
                return;
            }
            Some(Ok(Err(why))) => self.refused = Some((wanted.setup.clone(), why)),
            _ => {}
        }
        self.next = None;
        if self.refused.as_ref().is_some_and(|(setup, _)| *setup == wanted.setup) {
            return;
        }
        let command = now.workers.command();
        let workers = Workers::new(&command, wanted.setup.clone(), wanted.workers, shared.around());
        let workers = Arc::new(workers);
        let (ready, next) = oneshot::channel();
        self.next = Some(next);
        let is_idle = self.lanes.is_empty();
        shared.runtime.spawn(async move {
            let prepared = if is_idle { Ok(()) } else { workers.prepare().await };
            let _ = ready.send(prepared.map(|()| workers));
        });
    }

    /// Has a lane for each partition that this node leads, and no other.
    fn compare(&mut self, broker: &Arc<Broker>, runtime: &Handle) {
        let program = Arc::clone(&self.program.borrow());
        let runs = self.wanted.as_ref().is_some_and(|wanted| !wanted.is_paused);
        let image = broker.node.image();
        let topic = image.topic(&program.workers.setup.input).filter(|_| runs);
        let partitions = topic.map_or(&[][..], |topic| &topic.partitions);
        let led: BTreeMap<i32, PartitionHandle> = (0..)
            .zip(partitions)
            .filter_map(|(index, partition)| Some((index, broker.node.partition(partition.group)?)))
            .filter(|(_, handle)| handle.offsets().is_leader)
            .collect();
        for (index, lane) in &self.lanes {
            let is_same = led.get(index).is_some_and(|handle| {
                handle.group() == lane.handle.group() && handle.offsets().epoch == lane.epoch
            });
            if !is_same {
                lane.stop.send_replace(true);
            }
        }
        let past = &mut self.past;
        self.lanes.retain(|_, lane| {
            let lives = !lane.task.is_finished();
            if !lives {
                *past = sum(*past, lane.standing().total);
            }
            lives
        });
        for (index, handle) in led {
            self.lanes.entry(index).or_insert_with(|| {
                Running::start(index, handle, self.program.subscribe(), broker, runtime)
            });
        }
        if self.lanes.is_empty() {
            program.workers.rest();
        }
    }

    fn status(&self) -> Status {
        let program = self.program.borrow();
        let workers = &program.workers;
        let (memory_bytes, processor) = workers.usage();
        let mut counts = self.past;
        let lanes = self.lanes.iter().map(|(partition, lane)| {
            let Standing { state, next, error, total, .. } = lane.standing().clone();
            counts = sum(counts, total);
            let end = lane.handle.offsets().last_stable;
            let lag = next.map_or(0, |next| (end - next).max(0));
            Lane { partition: *partition, state, next, lag, error }
        });
        let partitions = lanes.collect();
        Status {
            name: workers.setup.name.clone(),
            revision: workers.setup.revision,
            refused: self.refused.as_ref().map(|(_, why)| why.clone()),
            deaths: workers.deaths.load(Ordering::Relaxed),
            memory_bytes,
            processor_ms: processor.as_millis() as u64,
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
        broker: &Arc<Broker>,
        runtime: &Handle,
    ) -> Running {
        let (stop, stopped) = watch::channel(false);
        let (standing, epoch) = (Arc::<Mutex<Standing>>::default(), handle.offsets().epoch);
        let partition = Partition {
            broker: Arc::clone(broker),
            handle: handle.clone(),
            epoch,
            index,
            program,
            stop: stopped,
            standing: Arc::clone(&standing),
            used: Mutex::default(),
        };
        let task = runtime.spawn(async move { lane::run(&partition).await });
        Running { stop, task, handle, epoch, standing }
    }

    fn standing(&self) -> MutexGuard<'_, Standing> {
        self.standing.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

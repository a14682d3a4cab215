//! The processes that run one revision of a transform on this node.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::controller::names::is_made_by_nodes;
use headrace_transforms::messages::{Done, Line, Setup, Turn};
use headrace_transforms::{usage, Schemas, Worker};
use tokio::sync::Mutex;

use super::lane::Trouble;
use super::log::Log;

/// Rejects internal topics as outputs: they would accept results, which are produced as a node.
///
/// # Errors
/// A message that names the topic.
pub(super) fn check_outputs(setup: &Setup) -> Result<(), String> {
    match setup.places().find(|topic| is_made_by_nodes(topic)) {
        Some(topic) => Err(format!("a transform cannot write to the internal topic '{topic}'")),
        None => Ok(()),
    }
}

/// A worker's place, and the number of the process that it has now or had last.
#[derive(Default)]
struct Slot {
    worker: Mutex<Option<Worker>>,
    id: AtomicU32,
}

/// Workers of one revision. A partition always has the same one, so that others go on while one is
/// busy. They are started when there is something to do.
pub(super) struct Workers {
    command: Arc<[String]>,
    pub setup: Setup,
    slots: Vec<Slot>,
    log: Log,
    schemas: Schemas,
    /// How many have died.
    pub deaths: AtomicU64,
}

impl Workers {
    pub fn new(
        command: &Arc<[String]>,
        setup: Setup,
        count: usize,
        (log, schemas): (&Log, &Schemas),
    ) -> Workers {
        let slots = (0..count.max(1)).map(|_| Slot::default()).collect();
        let (command, log, schemas) = (Arc::clone(command), log.clone(), Arc::clone(schemas));
        Workers { command, setup, slots, log, schemas, deaths: AtomicU64::new(0) }
    }

    /// How they are started.
    pub fn command(&self) -> Arc<[String]> {
        Arc::clone(&self.command)
    }

    fn say(&self) -> impl FnMut(Line) + Send + '_ {
        |line| self.log.say(&self.setup.name, line)
    }

    /// Starts the first one, to see whether the code can be run here.
    ///
    /// # Errors
    /// Why not.
    pub async fn prepare(&self) -> Result<(), String> {
        let mut worker = self.slots[0].worker.lock().await;
        if worker.is_none() {
            *worker = Some(self.start(&self.slots[0]).await?);
        }
        Ok(())
    }

    async fn start(&self, slot: &Slot) -> Result<Worker, String> {
        // Stored revisions may predate the check at deployment.
        check_outputs(&self.setup)?;
        let worker =
            Worker::start(&self.command, &self.setup, Some(&self.schemas), &mut self.say()).await?;
        slot.id.store(worker.id(), Ordering::Relaxed);
        Ok(worker)
    }

    /// Has some batches transformed. A record at which a worker dies gets a second chance in a new
    /// one; then it counts as failed.
    ///
    /// # Errors
    /// Workers die and no record is to blame.
    pub async fn transform(
        &self,
        mut turn: Turn,
        batches: &[Bytes],
    ) -> Result<(Done, Vec<Bytes>), Trouble> {
        let number = usize::try_from(turn.partition).unwrap_or(0) % self.slots.len();
        let slot = &self.slots[number];
        let mut place = slot.worker.lock().await;
        let (mut suspect, mut is_second) = (None, false);
        loop {
            // Whoever is left in the middle of a turn must not get another: it is dropped then.
            let mut worker = match place.take() {
                Some(worker) => worker,
                None => self.start(slot).await?,
            };
            let death = match worker.turn(&turn, batches, &mut self.say()).await {
                Ok(done) => {
                    *place = Some(worker);
                    return Ok(done);
                }
                Err(death) => death,
            };
            self.deaths.fetch_add(1, Ordering::Relaxed);
            let Some(offset) = death.at else {
                // it may have died long before it was asked
                if is_second {
                    return Err(death.why.into());
                }
                is_second = true;
                continue;
            };
            if suspect == Some(offset) {
                turn.condemned.push((offset, death.why));
                suspect = None;
            } else {
                suspect = Some(offset);
            }
        }
    }

    /// Ends those that have nothing to do.
    pub fn rest(&self) {
        for slot in &self.slots {
            if let Ok(mut worker) = slot.worker.try_lock() {
                *worker = None;
                slot.id.store(0, Ordering::Relaxed);
            }
        }
    }

    /// Memory and processor time of those that run.
    pub fn usage(&self) -> (u64, Duration) {
        let ids = self.slots.iter().map(|slot| slot.id.load(Ordering::Relaxed));
        let usages = ids.filter(|id| *id != 0).filter_map(usage);
        usages.fold((0, Duration::ZERO), |(a, b), (memory, time)| (a + memory, b + time))
    }
}

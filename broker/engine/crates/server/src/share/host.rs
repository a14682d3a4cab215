//! Runs a state machine on a partition of an internal topic while this node leads it.
//!
//! Changes apply in memory immediately and are appended in the same order. The caller gets its
//! result once they are durable. If an append fails or its outcome is unknown, the state is
//! discarded and the next request reloads the log.

use std::collections::HashMap;
use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::{
    Acks, AppendOptions, Isolation, Node, PartitionError, PartitionHandle, ProducerChecks,
};
use headrace_groups::records::Record;
use headrace_wire::records::{batches, BatchBuilder, RecordIter};
use headrace_wire::ErrorCode;
use tokio::sync::{OnceCell, RwLock};

use crate::disk::DiskReads;

/// Bytes read per load step.
const STEP_BYTES: usize = 4 << 20;
/// Poll interval while the tail of the log is uncommitted.
const COMMIT_POLL: Duration = Duration::from_millis(20);

/// A state machine that can be rebuilt from a log.
pub(crate) trait Replayable: Default + Send + 'static {
    /// Replays one record, in log order.
    fn load(&mut self, key: &Bytes, value: Option<&Bytes>);
    /// Called when the replay is complete.
    fn loaded(&mut self, now_ms: i64);
}

/// A loaded state machine, valid for one leader epoch.
pub(crate) struct ShareHost<M> {
    log: PartitionHandle,
    epoch: i32,
    machine: Mutex<M>,
    broken: AtomicBool,
    /// Read-locked by every in-flight append.
    appending: RwLock<()>,
}

impl<M: Replayable> ShareHost<M> {
    /// Reads the state, which may include changes that are not durable yet.
    pub fn read<R>(&self, read: impl FnOnce(&M) -> R) -> R {
        read(&lock(&self.machine))
    }

    /// Applies a change and resolves once it is durable.
    pub fn change<'a, R, E, F>(
        &'a self,
        now_ms: i64,
        change: F,
    ) -> impl Future<Output = Result<R, E>> + Send + 'a
    where
        R: Send + 'a,
        E: From<ErrorCode> + Send + 'a,
        F: FnOnce(&mut M) -> Result<(Vec<Record>, R), E> + Send + 'a,
    {
        self.apply(now_ms, change)
    }

    async fn apply<R, E: From<ErrorCode>>(
        &self,
        now_ms: i64,
        change: impl FnOnce(&mut M) -> Result<(Vec<Record>, R), E>,
    ) -> Result<R, E> {
        let _appending = self.appending.read().await;
        let (appended, result) = {
            let mut machine = lock(&self.machine);
            if self.broken.load(Ordering::Acquire) {
                return Err(ErrorCode::NotCoordinator.into());
            }
            let (records, result) = change(&mut machine)?;
            if records.is_empty() {
                return Ok(result);
            }
            let options = AppendOptions {
                acks: Acks::All,
                expected_epoch: Some(self.epoch),
                expected_end: None,
                producer: ProducerChecks::default(),
            };
            match batch(&records, now_ms) {
                // Append under the lock, so that the log order matches the in-memory order.
                Some(batch) => (self.log.append(batch, options), result),
                None => {
                    self.broken.store(true, Ordering::Release);
                    return Err(ErrorCode::UnknownServerError.into());
                }
            }
        };
        match appended.await {
            Ok(_) => Ok(result),
            Err(error) => {
                self.broken.store(true, Ordering::Release);
                let partition = self.log.name();
                tracing::info!(%partition, %error, "coordinator write failed; reloading its state");
                Err(code(&error).into())
            }
        }
    }

    fn is_valid(&self) -> bool {
        let offsets = self.log.offsets();
        !self.broken.load(Ordering::Acquire) && offsets.is_leader && offsets.epoch == self.epoch
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn batch(records: &[Record], now_ms: i64) -> Option<Bytes> {
    let mut builder = BatchBuilder::new();
    for record in records {
        builder.push(now_ms, Some(&record.key), record.value.as_deref(), &[]);
    }
    builder.build().inspect_err(|error| tracing::error!(%error, "failed to build batch")).ok()
}

/// Maps an append failure to a coordinator error code.
fn code(error: &PartitionError) -> ErrorCode {
    match error {
        PartitionError::NotEnoughReplicas
        | PartitionError::Overloaded
        | PartitionError::DiskFull => ErrorCode::CoordinatorNotAvailable,
        PartitionError::InvalidBatch(_) => ErrorCode::UnknownServerError,
        _ => ErrorCode::NotCoordinator,
    }
}

/// A lazily loaded host for one leader epoch, and its predecessor.
struct Slot<M> {
    epoch: i32,
    previous: Option<Arc<ShareHost<M>>>,
    cell: OnceCell<Arc<ShareHost<M>>>,
}

/// This node's hosts for one internal topic.
pub(crate) struct ShareHosts<M> {
    topic: &'static str,
    node: Node,
    disk: Arc<DiskReads>,
    now_ms: Box<dyn Fn() -> i64 + Send + Sync>,
    slots: Mutex<HashMap<i32, Arc<Slot<M>>>>,
}

impl<M: Replayable> ShareHosts<M> {
    pub fn new(
        topic: &'static str,
        node: Node,
        disk: Arc<DiskReads>,
        now_ms: impl Fn() -> i64 + Send + Sync + 'static,
    ) -> Self {
        ShareHosts { topic, node, disk, now_ms: Box::new(now_ms), slots: Mutex::default() }
    }

    /// Returns a partition's host, loading it if necessary.
    ///
    /// # Errors
    /// `NOT_COORDINATOR` if this node does not lead the partition.
    pub async fn get(&self, partition: i32) -> Result<Arc<ShareHost<M>>, ErrorCode> {
        let image = self.node.image();
        let metadata = image.partition(self.topic, partition).ok_or(ErrorCode::NotCoordinator)?;
        let log = self.node.partition(metadata.group).ok_or(ErrorCode::NotCoordinator)?;
        let offsets = log.offsets();
        if !offsets.is_leader {
            lock(&self.slots).remove(&partition);
            return Err(ErrorCode::NotCoordinator);
        }
        let slot = {
            let mut slots = lock(&self.slots);
            let fresh =
                |previous| Arc::new(Slot { epoch: offsets.epoch, previous, cell: OnceCell::new() });
            let slot = slots.entry(partition).or_insert_with(|| fresh(None));
            let stale = slot.cell.get().filter(|host| !host.is_valid()).cloned();
            if stale.is_some() || slot.epoch != offsets.epoch {
                *slot = fresh(stale);
            }
            Arc::clone(slot)
        };
        let now_ms = (self.now_ms)();
        let host = slot.cell.get_or_try_init(|| async {
            if let Some(previous) = &slot.previous {
                // Wait for the predecessor's appends, so that none lands after the load.
                drop(previous.appending.write().await);
            }
            load(&self.disk, log, slot.epoch, now_ms).await
        });
        let host = host.await;
        let host = host.map_err(|error| {
            tracing::warn!(topic = self.topic, partition, %error, "cannot load a coordinator");
            code(&error)
        })?;
        Ok(Arc::clone(host))
    }

    /// Returns the partitions that this node leads.
    pub fn led_partitions(&self) -> Vec<i32> {
        let image = self.node.image();
        let Some(topic) = image.topic(self.topic) else { return Vec::new() };
        let led = topic.partitions.iter().enumerate().filter(|(_, partition)| {
            let handle = self.node.partition(partition.group);
            handle.is_some_and(|handle| handle.offsets().is_leader)
        });
        led.filter_map(|(index, _)| i32::try_from(index).ok()).collect()
    }

    /// Returns the hosts that are loaded and still valid.
    pub fn loaded(&self) -> Vec<Arc<ShareHost<M>>> {
        let slots = lock(&self.slots);
        let host = slots.values().filter_map(|slot| slot.cell.get());
        host.filter(|host| host.is_valid()).cloned().collect()
    }
}

/// Replays the log up to its current end offset. There are no concurrent appends: the previous host
/// has drained, and the epoch fences earlier leaders.
async fn load<M: Replayable>(
    disk: &DiskReads,
    log: PartitionHandle,
    epoch: i32,
    now_ms: i64,
) -> Result<Arc<ShareHost<M>>, PartitionError> {
    let offsets = log.offsets();
    let (mut next, end) = (offsets.log_start, offsets.log_end);
    let mut machine = M::default();
    while next < end {
        let reader = log.clone();
        let step = disk.load(move || {
            let read = reader.read(next, STEP_BYTES, Isolation::ReadUncommitted);
            let read = read.map(|read| {
                read.batches.into_iter().flat_map(batches).flatten().for_each(|(header, batch)| {
                    let records = RecordIter::new(header, &batch).into_iter().flatten().flatten();
                    for record in records {
                        if let Some(key) = record.key {
                            machine.load(&key, record.value.as_ref());
                        }
                    }
                });
                read.next_offset
            });
            (machine, read)
        });
        let (returned, reached) = step.await.map_err(|_| PartitionError::ShuttingDown)?;
        machine = returned;
        let reached = reached?;
        if reached <= next {
            tokio::time::sleep(COMMIT_POLL).await;
        }
        next = next.max(reached);
    }
    machine.loaded(now_ms);
    Ok(Arc::new(ShareHost {
        log,
        epoch,
        machine: Mutex::new(machine),
        broken: AtomicBool::new(false),
        appending: RwLock::new(()),
    }))
}

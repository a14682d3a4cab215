//! The state that the crate's tasks share.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use headrace_cluster::controller::bucket_faults::BucketFault;
use headrace_cluster::controller::storage::{StorageCommand, SINCE_LEVEL};
use headrace_cluster::image::{Image, CONTROLLER_GROUP};
use headrace_cluster::remote::{Archive, Store};
use headrace_cluster::{ControllerCommand, ControllerReply, Node, NodeId, ReplicaGroupId};
use headrace_coordinators::operations::{image_where, Operations};
use headrace_coordinators::{Coordinators, ServiceDeps};
use headrace_env::TaskSet;
use headrace_tier::keys::PartitionKeys;
use headrace_tier::{Backup, ObjectId};
use headrace_wire::CollectOrdered;
use serde::de::DeserializeOwned;
use tokio::sync::{watch, Notify, Semaphore};
use tokio::time::Instant;
use uuid::Uuid;

use crate::error::{unavailable, BackupError, Result};
use crate::messages::{Request, FRAME_KEY};
use crate::tracking::{Replica, Tracked};

/// The largest object, unless a single batch is larger. It takes one request.
pub(crate) const OBJECT_BYTES: usize = 8 << 20;
const MAX_JOBS: usize = 64;
const MAX_SWEEPS: usize = 2;
const READY_POLL_INTERVAL: Duration = Duration::from_millis(100);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn millis(duration_ms: i64) -> Duration {
    Duration::from_millis(duration_ms.max(0).unsigned_abs())
}

/// Returns the pause after a number of consecutive failures.
pub(crate) fn backoff(failures: u32) -> Duration {
    Duration::from_millis(250 << failures.min(6))
}

/// The controller's progress with checkpoints.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checkpoints {
    /// The controller epoch in which the flushes are numbered.
    pub epoch: i32,
    pub requested: u64,
    pub completed: u64,
    pub checkpoint_ms: Option<i64>,
    /// When this node began to wait for its first checkpoint.
    pub since_ms: i64,
    pub waiting_for: Option<String>,
    /// Why the metadata cannot be saved.
    pub error: Option<String>,
    /// The time of the oldest restore point.
    pub oldest_point_ms: Option<i64>,
    /// Whether another running cluster has this one's ID and bucket.
    pub is_contested: bool,
}

#[derive(Default)]
pub(crate) struct KeptBackups {
    pub newest: Backup,
    /// The oldest restore point. It is empty until one has expired.
    pub oldest: Backup,
}

pub(crate) struct Service {
    pub deps: ServiceDeps,
    pub coordinators: Coordinators,
    pub operations: Operations,
    pub stop: watch::Sender<bool>,
    pub tracked: Mutex<BTreeMap<ReplicaGroupId, Tracked>>,
    /// Makes the scheduler look at the partitions now.
    pub wakeup: Notify,
    /// Bounds the partitions that upload at once.
    pub jobs: Semaphore,
    /// One permit for each KiB of the objects that are being built or sent.
    pub upload_memory: Arc<Semaphore>,
    /// When the last object passed the upload rate limit, and its size.
    pub last_upload: tokio::sync::Mutex<(Instant, u64)>,
    pub sweeps: Semaphore,
    pub swept_objects: AtomicU64,
    /// Counts up from a random number, so that a retry sorts after the attempt that it replaces.
    next_nonce: AtomicU64,
    /// The backups as sweeps last read them.
    pub swept_backups: tokio::sync::Mutex<Option<(Instant, Arc<KeptBackups>)>>,
    pub checkpoints: watch::Sender<Checkpoints>,
    /// Why a partition that this node restores makes no progress.
    pub restore_errors: Mutex<BTreeMap<ReplicaGroupId, String>>,
}

impl Service {
    pub fn new(deps: ServiceDeps, coordinators: Coordinators) -> Service {
        let objects = (deps.env.threads.cores() / 2).clamp(2, 32);
        Service {
            next_nonce: AtomicU64::new(deps.env.random.next_u64() >> 1),
            operations: Operations::new(deps.node.clone(), deps.env.clone()),
            deps,
            coordinators,
            stop: watch::Sender::new(false),
            tracked: Mutex::default(),
            wakeup: Notify::new(),
            jobs: Semaphore::new(MAX_JOBS),
            upload_memory: Arc::new(Semaphore::new(objects * (OBJECT_BYTES >> 10))),
            last_upload: (Instant::now(), 0).into(),
            sweeps: Semaphore::new(MAX_SWEEPS),
            swept_objects: AtomicU64::new(0),
            swept_backups: Default::default(),
            checkpoints: watch::Sender::default(),
            restore_errors: Mutex::default(),
        }
    }

    pub fn node(&self) -> &Node {
        &self.deps.node
    }

    pub fn now_ms(&self) -> i64 {
        self.node().cluster_time().now_ms
    }

    /// Runs a task until the service stops.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut stop = self.stop.subscribe();
        headrace_env::spawn_on(&self.deps.runtime, async move {
            tokio::select! {
                biased;
                _ = stop.wait_for(|&is_stopped| is_stopped) => {}
                () = task => {}
            }
        });
    }

    /// Like [`Self::spawn`], but first waits until the cluster has admitted this process. A copy of
    /// a running node leads its only replicas until it is refused, and must not touch the bucket.
    pub fn spawn_when_ready(&self, task: impl Future<Output = ()> + Send + 'static) {
        let node = self.node().clone();
        self.spawn(async move {
            while !node.is_ready() {
                tokio::time::sleep(READY_POLL_INTERVAL).await;
            }
            task.await;
        });
    }

    /// Waits until the metadata satisfies `condition`.
    pub async fn image_where(&self, condition: impl Fn(&Image) -> bool) -> Arc<Image> {
        image_where(self.node(), condition).await
    }

    /// Returns the cluster's bucket and the UUID under which it writes.
    pub fn bucket(&self, image: &Image) -> Result<(Store, Uuid)> {
        let missing = "the cluster has no bucket; set one with: headrace storage set URL";
        let bucket = image.storage().url.as_ref().zip(image.cluster_uuid());
        let (url, cluster) = bucket.ok_or_else(|| BackupError::Conflict(missing.to_owned()))?;
        Ok((self.node().remote().store(url), cluster))
    }

    pub fn archive(&self, replica: &Replica) -> Result<Archive> {
        let (store, cluster) = self.bucket(&replica.image)?;
        let keys = PartitionKeys { cluster, topic: replica.topic.id, partition: replica.index };
        Ok(self.node().remote().archive(store.url(), keys))
    }

    /// Changes what is known about a replica, unless it is gone.
    pub fn track<T>(&self, replica: &Replica, change: impl FnOnce(&mut Tracked) -> T) -> Option<T> {
        lock(&self.tracked).get_mut(&replica.handle.group()).map(change)
    }

    /// Changes the fault of a partition that this node leads.
    pub fn update_fault(&self, replica: &Replica, change: impl FnOnce(&mut BucketFault)) {
        // The replica's own metadata may be from before the last report.
        let stored = self.node().image().storage().faults.get(replica.subject());
        self.track(replica, |tracked| change(tracked.unreported.get_or_insert(stored)));
    }

    pub fn new_id(&self, (term, revision): (u32, u64)) -> ObjectId {
        ObjectId { term, revision, nonce: self.next_nonce.fetch_add(1, Ordering::Relaxed) }
    }

    /// Returns this node's epoch as the controller.
    pub fn controller_epoch(&self) -> Option<i32> {
        let offsets = self.node().partition(CONTROLLER_GROUP)?.offsets();
        offsets.is_leader.then_some(offsets.epoch)
    }

    pub async fn command(&self, command: StorageCommand) -> Result<ControllerReply> {
        // Older nodes could not even decode the command.
        if self.node().image().feature_level() < SINCE_LEVEL {
            let reason =
                "a bucket can be used once all nodes run this release and the upgrade is finalized";
            return Err(BackupError::Conflict(reason.to_owned()));
        }
        Ok(self.node().controller_request(ControllerCommand::Storage(command)).await?)
    }

    /// Returns metadata that has every change committed before the call.
    pub async fn current_image(&self) -> Result<Arc<Image>> {
        self.command(StorageCommand::PartitionsRestored(Vec::new())).await?;
        Ok(self.node().image())
    }

    pub fn ask<T: DeserializeOwned>(
        &self,
        node: NodeId,
        request: &Request,
    ) -> impl Future<Output = Result<T>> + Send + 'static {
        let is_probe = matches!(request, Request::ProbeWrite { .. } | Request::ProbeRead { .. });
        let timeout = if is_probe { PROBE_TIMEOUT } else { REQUEST_TIMEOUT };
        let mut frame = FRAME_KEY.to_vec();
        serde_json::to_writer(&mut frame, request).expect("requests have only string keys");
        let peers = self.deps.peers.clone();
        async move {
            let failed =
                |error: &dyn std::fmt::Display| unavailable(format!("node {node}: {error}"));
            let response = peers.send_frame(node, frame.into(), timeout).await;
            serde_json::from_slice(&response.map_err(|e| failed(&e))?).map_err(|e| failed(&e))?
        }
    }

    /// Sends each live node its request.
    pub async fn ask_all<T: DeserializeOwned + Send + 'static>(
        &self,
        request: impl Fn(NodeId) -> Request,
    ) -> BTreeMap<NodeId, Result<T>> {
        let (image, mut requests) = (self.node().image(), TaskSet::new());
        for node in image.nodes().map(|node| node.id).filter(|&id| self.node().is_alive(id)) {
            let response = self.ask(node, &request(node));
            requests.spawn(async move { (node, response.await) });
        }
        requests.join_all().await.into_iter().collect_map()
    }
}

/// Runs up to `limit` tasks at a time, and returns their results in order or the first error.
pub(crate) async fn try_all<T>(
    limit: usize,
    tasks: Vec<impl Future<Output = Result<T>>>,
) -> Result<Vec<T>> {
    let (mut waiting, mut running) = (tasks.into_iter().enumerate(), FuturesUnordered::new());
    let mut results = BTreeMap::new();
    loop {
        for (index, task) in waiting.by_ref().take(limit - running.len()) {
            running.push(async move { (index, task.await) });
        }
        let Some((index, result)) = running.next().await else {
            return Ok(results.into_values().collect());
        };
        results.insert(index, result?);
    }
}

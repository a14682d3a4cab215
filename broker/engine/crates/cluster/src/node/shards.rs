//! A node's running shards, and the routing of inputs to them.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};

use arc_swap::{ArcSwap, ArcSwapOption};
use headrace_log::SharedJournal;
use tokio::sync::oneshot;

use crate::error::PartitionError;
use crate::image::ReplicaGroupId;
use crate::runtime::ShardThread;
use crate::shard::{Input, ShardSender};

#[derive(Default)]
pub(crate) struct Shards {
    /// Held while shards start, which continues even if the task that began it is aborted.
    pub starting: Arc<tokio::sync::Mutex<()>>,
    pub journal: ArcSwapOption<SharedJournal>,
    threads: Mutex<Vec<ShardThread>>,
    /// Empty unless all shards are running, because their count determines a group's shard.
    senders: ArcSwap<Vec<ShardSender>>,
}

impl Shards {
    fn threads(&self) -> MutexGuard<'_, Vec<ShardThread>> {
        self.threads.lock().unwrap_or_else(|e| e.into_inner())
    }

    /// Adds the next of `count` shards. Routing begins with the last one.
    pub fn add(&self, thread: ShardThread, count: usize) {
        let mut threads = self.threads();
        threads.push(thread);
        if threads.len() == count {
            self.senders.store(Arc::new(threads.iter().map(|t| t.sender.clone()).collect()));
        }
    }

    /// Ends routing and returns the shards to stop.
    pub fn take(&self) -> Vec<ShardThread> {
        self.senders.store(Arc::default());
        self.journal.store(None);
        std::mem::take(&mut self.threads())
    }

    pub fn all(&self) -> Arc<Vec<ShardSender>> {
        self.senders.load_full()
    }

    /// Returns the shard that owns `group`.
    pub fn owner(&self, group: ReplicaGroupId) -> Result<ShardSender, PartitionError> {
        let senders = self.senders.load();
        let index = group.checked_rem(senders.len() as u64).ok_or(PartitionError::ShuttingDown)?;
        Ok(senders[index as usize].clone())
    }

    /// Queues an input for the shard that owns `group`, without blocking.
    pub fn send(&self, group: ReplicaGroupId, input: Input) -> Result<(), PartitionError> {
        self.owner(group)?.try_send(input)
    }

    /// Sends a request to the shard that owns `group` and waits for its reply.
    pub async fn call<T>(
        &self,
        group: ReplicaGroupId,
        input: impl FnOnce(oneshot::Sender<T>) -> Input,
    ) -> Result<T, PartitionError> {
        let (reply, response) = oneshot::channel();
        self.send(group, input(reply))?;
        response.await.map_err(|_| PartitionError::ShuttingDown)
    }

    /// Queues an input for every shard whose queue has room. Returns whether all had.
    pub fn broadcast(&self, input: impl Fn() -> Input) -> bool {
        self.all().iter().filter(|shard| shard.try_send(input()).is_err()).count() == 0
    }

    /// Returns the longest time that any shard has spent in its current iteration.
    pub fn stalled_ms(&self, now_ms: i64) -> i64 {
        let since =
            |thread: &ShardThread| now_ms - thread.last_iteration_ms.load(Ordering::Relaxed);
        self.threads().iter().map(since).max().unwrap_or(0).max(0)
    }
}

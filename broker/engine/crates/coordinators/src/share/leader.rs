//! The in-flight windows of share partitions that this node leads, and their persistence.

use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use headrace_cluster::PartitionHandle;
use headrace_env::BoxFuture;
use headrace_groups::share::{
    AcquireLimits, MemberKey, SharePartition, StateKey, StateUpdate, StateWrite,
};
use headrace_wire::messages::share_acknowledge::AcknowledgementBatch;
use headrace_wire::messages::share_fetch::AcquiredRecords;
use headrace_wire::ErrorCode;
use tokio::sync::{watch, OnceCell};

use super::config::OffsetReset;
use super::dead_letters::Failure;
use super::{lock, ShareConfig, ShareService};

/// The first and the longest pause before a dead-letter topic is tried again.
const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(5);

/// One share partition under one leader epoch.
pub struct LeaderPartition {
    key: StateKey,
    pub handle: PartitionHandle,
    epoch: i32,
    state_epoch: i32,
    window: Mutex<SharePartition>,
    /// Serializes state writes.
    writing: tokio::sync::Mutex<()>,
    changed: watch::Sender<()>,
    fenced: AtomicBool,
    /// Whether a task is writing dead letters.
    archiving: AtomicBool,
}

/// A lazily loaded share partition.
pub(super) type Slot = Arc<OnceCell<Arc<LeaderPartition>>>;

impl LeaderPartition {
    /// Wakes when records may have become available.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Returns the next offset that may have acquirable records.
    pub fn next_fetch(&self) -> Option<i64> {
        let mut window = lock(&self.window);
        window.trim(self.handle.offsets().log_start);
        window.next_fetch()
    }

    /// Returns the offset from which no record has been delivered.
    pub fn undelivered_from(&self) -> i64 {
        lock(&self.window).end()
    }

    /// See [`SharePartition::can_join`].
    pub fn can_join(&self, offset: i64) -> bool {
        lock(&self.window).can_join(offset)
    }

    /// See [`SharePartition::hold`].
    pub fn hold(&self, offset: i64, until_ms: i64) {
        lock(&self.window).hold(offset, until_ms);
    }

    pub(super) fn wake(&self, now_ms: i64) {
        if lock(&self.window).wake(now_ms) {
            self.changed.send_replace(());
        }
    }

    /// Acquires fetched records for `member`; see [`SharePartition::acquire`].
    pub fn acquire(
        &self,
        member: &str,
        read: (i64, i64),
        batches: &[(i64, i64)],
        limits: AcquireLimits,
        now_ms: i64,
    ) -> Vec<AcquiredRecords> {
        let mut window = lock(&self.window);
        let acquired = window.acquire(member, read, batches, limits, now_ms);
        // The range held no records, so waiting fetches continue after it at once.
        if acquired.is_empty() && window.next_fetch().is_some_and(|next| next > read.0) {
            self.changed.send_replace(());
        }
        acquired
    }

    fn has_dead_letters(&self) -> bool {
        lock(&self.window).dead_letters().next().is_some()
    }

    fn is_current(&self) -> bool {
        let offsets = self.handle.offsets();
        !self.fenced.load(Ordering::Acquire) && offsets.is_leader && offsets.epoch == self.epoch
    }
}

impl ShareService {
    /// Returns the share partition, loading it if necessary. `handle` is the local replica.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER`, or an error from the share coordinator.
    pub async fn leader_partition(
        &self,
        key: &StateKey,
        handle: PartitionHandle,
        config: &ShareConfig,
    ) -> Result<Arc<LeaderPartition>, ErrorCode> {
        if !handle.offsets().is_leader {
            lock(&self.partitions).remove(key);
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let slot = {
            let mut partitions = lock(&self.partitions);
            let slot = partitions.entry(key.clone()).or_default();
            if slot.get().is_some_and(|partition| !partition.is_current()) {
                *slot = Slot::default();
            }
            Arc::clone(slot)
        };
        let partition = slot.get_or_try_init(|| self.load(key, handle, config)).await;
        let partition = partition.map_err(|code| {
            lock(&self.partitions).remove(key);
            client_error(code)
        })?;
        lock(&partition.window).configure(config.limits);
        Ok(Arc::clone(partition))
    }

    fn load<'a>(
        &'a self,
        key: &'a StateKey,
        handle: PartitionHandle,
        config: &'a ShareConfig,
    ) -> BoxFuture<'a, Result<Arc<LeaderPartition>, ErrorCode>> {
        Box::pin(async move {
            let offsets = handle.offsets();
            let state = match self.read_state(key, offsets.epoch).await? {
                Some(state) => state,
                None => {
                    let start = match config.reset {
                        OffsetReset::Latest => offsets.high_watermark,
                        OffsetReset::Earliest => offsets.log_start,
                        OffsetReset::ByDuration { age_ms } => {
                            let since_ms = self.node.cluster_time().now_ms.saturating_sub(age_ms);
                            handle.check_leader().map_err(|_| ErrorCode::NotLeaderOrFollower)?;
                            let on_disk = |find| self.disk.run(Ipv4Addr::UNSPECIFIED.into(), find);
                            let listed = handle
                                .find_timestamp(Some(since_ms), config.isolation, on_disk)
                                .await;
                            let listed = listed.map_err(|_| ErrorCode::NotLeaderOrFollower)?;
                            listed.map_or(offsets.high_watermark, |listed| listed.offset)
                        }
                    };
                    // Persist the start offset before delivery, so that the next leader uses the
                    // same one.
                    self.initialize_state(key, 0, start).await?;
                    self.read_state(key, offsets.epoch)
                        .await?
                        .ok_or(ErrorCode::UnknownServerError)?
                }
            };
            // Trimming keeps the pending dead letters of records that have been deleted.
            let now_ms = self.now_ms();
            let mut window =
                SharePartition::new(config.limits, state.start_offset, &state.batches, now_ms);
            window.resume(&lock(&self.idle_retries).take(key, offsets.epoch), now_ms);
            window.trim(offsets.log_start);
            let start = window.start();
            tracing::info!(group = %key.group, topic = %key.topic, partition = key.partition, start,
                "share partition loaded");
            Ok(Arc::new(LeaderPartition {
                key: key.clone(),
                handle,
                epoch: offsets.epoch,
                state_epoch: state.state_epoch,
                window: Mutex::new(window),
                writing: tokio::sync::Mutex::new(()),
                changed: watch::channel(()).0,
                fenced: AtomicBool::new(false),
                archiving: AtomicBool::new(false),
            }))
        })
    }

    /// Applies a member's acknowledgements and waits until they are durable.
    pub async fn acknowledge(
        self: &Arc<Self>,
        partition: &Arc<LeaderPartition>,
        member: &str,
        batches: &[AcknowledgementBatch],
    ) -> Result<(), ErrorCode> {
        let _writing = partition.writing.lock().await;
        let update = lock(&partition.window).acknowledge(member, batches, self.now_ms())?;
        self.persist(partition, update).await?;
        self.start_dead_letters(partition);
        Ok(())
    }

    /// Writes the partition's dead letters in the background, unless a task already does.
    pub(super) fn start_dead_letters(self: &Arc<Self>, partition: &Arc<LeaderPartition>) {
        if !partition.has_dead_letters() || partition.archiving.swap(true, Ordering::AcqRel) {
            return;
        }
        let (shares, partition) = (Arc::clone(self), Arc::clone(partition));
        headrace_env::spawn_on(&self.runtime, async move {
            let mut stop = shares.stop.subscribe();
            tokio::select! {
                _ = stop.wait_for(|stop| *stop) => return,
                () = shares.archive(&partition) => {}
            }
            partition.archiving.store(false, Ordering::Release);
            shares.unload_if_idle(&partition.key.group);
        });
    }

    /// Archives records once their dead letters are written or, as in Apache Kafka, refused.
    fn archive<'a>(&'a self, partition: &'a LeaderPartition) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let StateKey { group, topic, partition: index } = &partition.key;
            let mut backoff = MIN_BACKOFF;
            // The letters of an invalid batch are written one by one, up to this offset.
            let mut isolate_until = -1;
            while partition.is_current() {
                let mut letters: Vec<_> = lock(&partition.window).dead_letters().collect();
                let Some(offset) = letters.first().map(|letter| letter.offset) else { return };
                if offset <= isolate_until {
                    letters.truncate(1);
                }
                let (count, outcome) =
                    self.write_dead_letters(&partition.key, &partition.handle, &letters).await;
                match outcome {
                    Ok(()) => drop(self.dead_letters.fetch_add(count as u64, Ordering::Relaxed)),
                    Err(Failure::Invalid(..)) if count > 1 => {
                        isolate_until = letters[count - 1].offset;
                        continue;
                    }
                    Err(Failure::Refused(reason) | Failure::Invalid(_, reason)) => {
                        tracing::warn!(%group, %topic, partition = index, offset, count, %reason,
                            "records archived without dead letters");
                    }
                    Err(Failure::Unavailable(reason)) => {
                        if backoff == MAX_BACKOFF {
                            tracing::warn!(%group, %topic, partition = index, offset, %reason,
                                "dead-letter topic unavailable; retrying");
                        }
                        tokio::time::sleep(backoff).await;
                        backoff = MAX_BACKOFF.min(2 * backoff);
                        continue;
                    }
                }
                backoff = MIN_BACKOFF;
                let _writing = partition.writing.lock().await;
                let update = lock(&partition.window).archive(&letters[..count]);
                // If the write fails, the next leader may write these dead letters again.
                let _ = self.persist(partition, update).await;
            }
        })
    }

    /// Releases records whose acquisition lock has expired.
    pub(super) async fn expire(&self, partition: &LeaderPartition) {
        // If a write is in flight, try again on the next tick.
        let Ok(_writing) = partition.writing.try_lock() else { return };
        let update = lock(&partition.window).expire(self.now_ms());
        if let Some(update) = update {
            // If the write fails, the records are still redelivered and a later write counts them.
            let _ = self.persist(partition, update).await;
        }
    }

    /// Releases all records held by a member whose session has ended.
    pub async fn release(self: &Arc<Self>, key: &MemberKey) {
        for partition in self.group_partitions(&key.group) {
            let _writing = partition.writing.lock().await;
            let update = lock(&partition.window).release(&key.member, self.now_ms());
            if let Some(update) = update {
                let _ = self.persist(&partition, update).await;
            }
            self.start_dead_letters(&partition);
        }
        self.unload_if_idle(&key.group);
    }

    /// An idle group's offsets can be reset without notice, so they are reloaded on the next fetch.
    /// A partition stays loaded until its dead letters are written.
    fn unload_if_idle(&self, group: &str) {
        if lock(&self.sessions).has_group(group) {
            return;
        }
        let is_busy = |partition: &Arc<LeaderPartition>| {
            partition.has_dead_letters() || partition.archiving.load(Ordering::Acquire)
        };
        let mut partitions = lock(&self.partitions);
        partitions.retain(|key, slot| {
            let stays = key.group != group || slot.get().is_some_and(is_busy);
            if let Some(partition) = slot.get().filter(|_| !stays) {
                let retries = lock(&partition.window).retries();
                lock(&self.idle_retries).put(key, partition.epoch, retries);
            }
            stays
        });
    }

    fn group_partitions(&self, group: &str) -> Vec<Arc<LeaderPartition>> {
        let partitions = lock(&self.partitions);
        let group_partitions = partitions.iter().filter(|(key, _)| key.group == group);
        group_partitions.filter_map(|(_, slot)| slot.get().cloned()).collect()
    }

    /// Returns the loaded share partitions, evicting those that this node no longer leads.
    pub(super) fn leader_partitions(&self) -> Vec<Arc<LeaderPartition>> {
        let mut partitions = lock(&self.partitions);
        partitions.retain(|_, slot| slot.get().is_none_or(|partition| partition.is_current()));
        partitions.values().filter_map(|slot| slot.get().cloned()).collect()
    }

    fn persist<'a>(
        &'a self,
        partition: &'a LeaderPartition,
        update: StateUpdate,
    ) -> BoxFuture<'a, Result<(), ErrorCode>> {
        Box::pin(async move {
            if update.is_empty() {
                return Ok(());
            }
            let write = StateWrite {
                state_epoch: partition.state_epoch,
                leader_epoch: partition.epoch,
                start_offset: update.start,
                complete: update.complete,
                batches: update.batches.clone(),
            };
            let outcome = self.write_state(&partition.key, write).await;
            if let Err(code) = outcome {
                // The local state is stale: there is a newer leader, or the state was reset
                // or deleted.
                let is_stale = matches!(
                    code,
                    ErrorCode::FencedLeaderEpoch
                        | ErrorCode::FencedStateEpoch
                        | ErrorCode::InvalidRequest
                );
                partition.fenced.fetch_or(is_stale, Ordering::AcqRel);
            }
            if outcome.is_ok() {
                self.discarded.fetch_add(update.discarded, Ordering::Relaxed);
            }
            lock(&partition.window).settle(update, outcome.is_ok());
            partition.changed.send_replace(());
            outcome.map_err(client_error)
        })
    }
}

/// Maps a share coordinator error to the code that Apache Kafka returns to clients.
fn client_error(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch | ErrorCode::InvalidRequest => {
            ErrorCode::NotLeaderOrFollower
        }
        ErrorCode::NotCoordinator
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::CoordinatorLoadInProgress => ErrorCode::UnknownServerError,
        other => other,
    }
}

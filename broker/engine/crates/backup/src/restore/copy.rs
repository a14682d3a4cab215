//! Appends the uploaded batches to the restored partitions that this node leads.
//!
//! Every append is conditional on the leader epoch and the log end offset, so a copy can stop at
//! any point, and the next leader continues from its own log end.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::controller::storage::StorageCommand;
use headrace_cluster::image::{Image, RestoreSource};
use headrace_cluster::remote::RemoteError;
use headrace_cluster::{
    Acks, AppendOptions, Appended, PartitionError, PartitionHandle, ReplicaGroupId,
};
use headrace_env::{BoxFuture, TaskSet};
use headrace_tier::keys::PartitionKeys;
use headrace_tier::Cut;
use headrace_wire::batch::{self, BatchHeader};
use headrace_wire::marker::Marker;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::reader::{Reader, Step};
use super::slots::Slots;
use crate::error::{refusal, unavailable, Result};
use crate::service::{backoff, lock, Service};
use crate::tracking::{is_uploaded, Replica};

const TICK: Duration = Duration::from_millis(200);
const APPEND_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_PENDING_BATCHES: usize = 512;
const MAX_PENDING_BYTES: usize = 2 << 20;
/// A tiered partition waits for its own uploads beyond this, because only they free its disks.
const MAX_UNSAVED_BYTES: u64 = 512 << 20;

pub(crate) async fn run(service: Arc<Service>) {
    let (slots, count) = (Arc::new(Slots::default()), service.deps.env.threads.cores().max(4));
    let assigned = slots.clone();
    service.spawn(async move { assigned.assign(count).await });
    let mut running: BTreeMap<ReplicaGroupId, (i32, AbortHandle)> = BTreeMap::new();
    let (mut tasks, mut finished) = (TaskSet::new(), Vec::new());
    let has_restore = |image: &Image| image.topics().any(|topic| topic.active_restore().is_some());
    loop {
        let image = service.node().image();
        let before = std::mem::take(&mut running);
        for topic in image.topics() {
            let Some(restore) = topic.active_restore() else { continue };
            for &index in &restore.pending {
                let group = topic.partitions[index as usize].group;
                let Some(handle) = service.node().partition(group) else { continue };
                let (offsets, cut) = (handle.offsets(), restore.cuts.get(index as usize).copied());
                if !offsets.is_leader {
                    continue;
                }
                let task = before.get(&group).filter(|(epoch, _)| *epoch == offsets.epoch).cloned();
                let replica = Replica { image: image.clone(), topic: topic.clone(), index, handle };
                let (source, cut) = (restore.source.clone(), cut.unwrap_or_default());
                let copy =
                    Copy { service: service.clone(), replica, source, cut, epoch: offsets.epoch };
                running.insert(
                    group,
                    task.unwrap_or_else(|| (offsets.epoch, tasks.spawn(copy.run(slots.clone())))),
                );
            }
        }
        let is_over =
            |group, epoch: &i32| running.get(group).is_none_or(|(current, _)| current != epoch);
        before
            .iter()
            .filter(|(group, (epoch, _))| is_over(group, epoch))
            .for_each(|(_, (_, task))| task.abort());
        lock(&service.restore_errors).retain(|group, _| running.contains_key(group));
        finished.extend(std::iter::from_fn(|| tasks.try_join_next()).flatten());
        if !finished.is_empty()
            && service.command(StorageCommand::PartitionsRestored(finished.clone())).await.is_ok()
        {
            finished.clear();
        }
        if running.is_empty() && finished.is_empty() {
            service.image_where(has_restore).await;
        }
        sleep(TICK).await;
    }
}

struct Copy {
    service: Arc<Service>,
    replica: Replica,
    source: RestoreSource,
    cut: Cut,
    epoch: i32,
}

enum Attempt {
    Finished,
    /// A more urgent partition needs the slot.
    Yielded,
}

impl Copy {
    /// Retries until the partition is restored, and returns its topic ID and index.
    async fn run(self, slots: Arc<Slots>) -> (Uuid, i32) {
        let (handle, mut failures) = (&self.replica.handle, 0);
        let rank = self.source.rank.unwrap_or_default();
        loop {
            let slot = slots.acquire(rank, handle.group()).await;
            let end = handle.offsets().log_end;
            let error = match Box::pin(self.attempt(|| slots.is_outranked(rank))).await {
                Ok(Attempt::Finished) => return (self.replica.topic.id, self.replica.index),
                Ok(Attempt::Yielded) => continue,
                Err(error) => error,
            };
            drop(slot);
            failures = if handle.offsets().log_end > end { 1 } else { failures + 1 };
            if u32::is_power_of_two(failures) {
                tracing::warn!(partition = %handle.name(), %error, "a restore failed; retrying");
            }
            lock(&self.service.restore_errors).insert(handle.group(), error.to_string());
            sleep(backoff(failures)).await;
        }
    }

    async fn attempt(&self, must_yield: impl Fn() -> bool) -> Result<Attempt> {
        let (handle, cut) = (&self.replica.handle, self.cut);
        let mut offsets = handle.offsets_changed();
        let committed = offsets.wait_for(|offsets| offsets.high_watermark >= offsets.log_end);
        let end = timeout(APPEND_TIMEOUT, committed)
            .await
            .map_err(unavailable)?
            .map_err(unavailable)?
            .log_end;
        let mut log =
            Appender { handle, epoch: self.epoch, end, pending: VecDeque::new(), bytes: 0 };
        let RestoreSource { url, cluster, topic, point, .. } = &self.source;
        let keys =
            PartitionKeys { cluster: *cluster, topic: *topic, partition: self.replica.index };
        let mut start = cut.start;
        if let Some(mut reader) =
            Reader::open(self.service.node().remote().archive(url, keys), cut, end, point.is_some())
                .await?
        {
            start = reader.start();
            while let Some(step) = reader.next().await? {
                match step {
                    Step::Batches(batches) => {
                        for (header, batch) in batches {
                            log.append_at(&header, batch).await?;
                        }
                    }
                    Step::Damaged(offsets, error) => self.skip(&mut log, offsets, &error).await?,
                }
                lock(&self.service.restore_errors).remove(&handle.group());
                self.await_uploads().await?;
                if must_yield() && reader.position() < cut.end {
                    return log.drain(0).await.map(|()| Attempt::Yielded);
                }
            }
        }
        log.skip_to(cut.end).await?;
        log.abort_transactions(self.service.now_ms(), i64::MAX).await?;
        log.drain(0).await?;
        // A deposed leader, or one with write caching, must not report records that can be lost.
        timeout(APPEND_TIMEOUT, handle.delete_records(start)).await.map_err(unavailable)??;
        timeout(APPEND_TIMEOUT, handle.confirm_leadership(self.epoch))
            .await
            .map_err(unavailable)??;
        let durable = async {
            while handle.applied_end() < log.end {
                sleep(TICK).await;
            }
        };
        timeout(APPEND_TIMEOUT, durable).await.map(|()| Attempt::Finished).map_err(unavailable)
    }

    /// Leaves the offsets of a damaged object empty, if the operator has allowed that.
    async fn skip(
        &self,
        log: &mut Appender<'_>,
        offsets: Range<i64>,
        error: &RemoteError,
    ) -> Result<()> {
        let (image, topic) = (self.service.node().image(), self.replica.topic.id);
        let restore = image.topic_by_id(topic).and_then(|topic| topic.active_restore());
        if !restore.is_some_and(|restore| restore.source.skips_damage) {
            return Err(refusal(error));
        }
        let Range { start, end } = offsets;
        let partition = self.replica.handle.name();
        tracing::error!(%partition, start, end, %error, "skipping records");
        let range = Some((self.replica.index, start, end));
        self.service.command(StorageCommand::SkipDamage { topic, range }).await?;
        log.skip_to(start).await?;
        // Their markers may be among the lost batches, and a later commit must not stand in.
        log.abort_transactions(self.service.now_ms(), end).await?;
        log.skip_to(end).await
    }

    async fn await_uploads(&self) -> Result<()> {
        loop {
            let replica = Replica::of(&self.service.node().image(), self.replica.handle.clone());
            let replica = replica.ok_or_else(|| unavailable("the topic was deleted"))?;
            let is_evicted = replica.topic.is_tiered()
                && is_uploaded(&replica.topic)
                && replica.image.storage().url.is_some();
            if !is_evicted || replica.unsaved_bytes() < MAX_UNSAVED_BYTES {
                return Ok(());
            }
            sleep(TICK).await;
        }
    }
}

struct Appender<'a> {
    handle: &'a PartitionHandle,
    epoch: i32,
    end: i64,
    pending: VecDeque<(usize, BoxFuture<'static, Result<Appended, PartitionError>>)>,
    bytes: usize,
}

impl Appender<'_> {
    /// Appends a batch at its offsets, unless the log has them.
    async fn append_at(&mut self, header: &BatchHeader, batch: Bytes) -> Result<()> {
        if header.next_offset() <= self.end {
            return Ok(());
        }
        if header.base_offset < self.end {
            return Err(unavailable(
                "the log differs from the backup; delete the topic and restore it again",
            ));
        }
        self.skip_to(header.base_offset).await?;
        self.append(batch, header.next_offset() - header.base_offset).await
    }

    /// Aborts the open transactions, with markers below the offset `limit`.
    async fn abort_transactions(&mut self, now_ms: i64, limit: i64) -> Result<()> {
        self.drain(0).await?;
        for producer in self.handle.producers().await? {
            if producer.txn_start_offset.is_some() && self.end < limit {
                let abort = Marker {
                    producer_id: producer.producer_id,
                    producer_epoch: producer.epoch,
                    commit: false,
                    coordinator_epoch: producer.coordinator_epoch.max(0),
                    decided_ms: None,
                };
                self.append(abort.batch(now_ms), 1).await?;
            }
        }
        Ok(())
    }

    /// Fills offsets without records, as compaction leaves them.
    async fn skip_to(&mut self, offset: i64) -> Result<()> {
        while self.end < offset {
            let count = i32::try_from(offset - self.end).unwrap_or(i32::MAX);
            self.append(batch::emptied(0, 0, count).into(), count.into()).await?;
        }
        Ok(())
    }

    async fn append(&mut self, batch: Bytes, offsets: i64) -> Result<()> {
        self.drain(MAX_PENDING_BATCHES).await?;
        let options =
            AppendOptions::new(Acks::All).in_epoch(self.epoch).at_end(Some(self.end)).mirrored();
        (self.end, self.bytes) = (self.end + offsets, self.bytes + batch.len());
        self.pending.push_back((batch.len(), Box::pin(self.handle.append(batch, options))));
        Ok(())
    }

    /// Waits until at most `limit` appends are in flight.
    async fn drain(&mut self, limit: usize) -> Result<()> {
        while self.pending.len() > limit || self.bytes > MAX_PENDING_BYTES {
            let Some((bytes, appended)) = self.pending.pop_front() else { break };
            timeout(APPEND_TIMEOUT, appended).await.map_err(unavailable)??;
            self.bytes -= bytes;
        }
        Ok(())
    }
}

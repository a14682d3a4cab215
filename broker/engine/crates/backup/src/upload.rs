//! Writes one revision of a partition: its new objects, then its manifest, then the Raft entry.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::remote::{Archive, Located, RemoteError};
use headrace_cluster::{Isolation, PartitionError};
use headrace_env::TaskSet;
use headrace_tier::{
    frame, Base, Index, Link, Manifest, ObjectBuilder, ObjectId, Pointer, Span, Uploaded,
};
use headrace_wire::records::batches;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use crate::audit;
use crate::error::{unavailable, Result};
use crate::history::committed;
use crate::service::{try_all, Service, OBJECT_BYTES};
use crate::tracking::{is_uploaded, Replica};

const BLOCKS_PER_OBJECT: usize = 8;
/// A revision of a partition that is not compacted ends after this many objects.
const OBJECTS_PER_REVISION: usize = 16;
const MERGED_BYTES_MAX: u64 = 4 << 20;
const CONCURRENT_DOWNLOADS: usize = 8;
/// How soon a waiting upload notices a new rate limit.
const PACE_STEP: Duration = Duration::from_secs(1);

/// What a revision builds on.
pub(crate) struct Start {
    pub manifest: Manifest,
    /// The term and revision in the names of its objects.
    pub name: (u32, u64),
    pub forked_ms: i64,
    pub epoch: i32,
    /// Otherwise it only applies retention.
    pub adds_records: bool,
    /// Keeps the records below the log start offset, which for a replica that has lost its state is
    /// that of its local log. The next revision drops those that were really deleted.
    pub keeps_start: bool,
}

struct Revision<'a> {
    service: &'a Service,
    replica: &'a Replica,
    archive: &'a Archive,
    name: (u32, u64),
    manifest: Manifest,
    keeps_start: bool,
    writes: TaskSet<Result<(), RemoteError>>,
}

/// Applies retention to a partition's objects, and uploads its new records.
pub(crate) async fn revise(
    service: &Service,
    replica: &Replica,
    archive: &Archive,
    start: Start,
) -> Result<()> {
    let Start { manifest, name, forked_ms, epoch, adds_records, keeps_start } = start;
    let writes = TaskSet::new();
    let mut revision = Revision { service, replica, archive, name, manifest, keeps_start, writes };
    revision.apply_retention().await?;
    if adds_records && is_uploaded(&replica.topic) {
        revision.merge_small_objects().await?;
        revision.add_records().await?;
    }
    revision.manifest.head.forked_ms = forked_ms;
    revision.commit(epoch).await
}

async fn drop_oldest(
    archive: &Archive,
    manifest: &mut Manifest,
    is_removed: impl Fn(&Span, u64) -> bool,
) -> Result<()> {
    while let Some(link) = manifest.drop_oldest(&is_removed) {
        match archive.page(&link).await {
            // It stays until all of its records are deleted.
            Err(error) if error.is_damage() => break,
            page => manifest.unfold(&page?),
        }
    }
    Ok(())
}

impl Revision<'_> {
    fn new_id(&self) -> ObjectId {
        self.service.new_id(self.name)
    }

    fn end(&self) -> i64 {
        self.manifest.head.all.end
    }

    fn deleted_before(&self) -> i64 {
        match self.keeps_start {
            true => self.manifest.head.all.start,
            false => self.replica.handle.offsets().log_start,
        }
    }

    /// Objects leave the manifest only after the log start offset has passed them.
    async fn apply_retention(&mut self) -> Result<()> {
        let (handle, time) = (&self.replica.handle, self.service.node().cluster_time());
        let limits = self.replica.remote_retention(time.is_confirmed.then_some(time.now_ms));
        let (log_start, deleted_before) = (handle.offsets().log_start, self.deleted_before());
        let replica = &self.replica;
        let is_removed = |span: &Span, bytes| {
            span.end <= deleted_before
                || limits.is_some_and(|limits| replica.is_expired(span, limits, bytes))
        };
        drop_oldest(self.archive, &mut self.manifest, is_removed).await?;
        let start = self.manifest.head.all.start;
        if limits.is_some() && start > log_start {
            committed(handle.delete_records(start)).await?;
        }
        Ok(())
    }

    /// Rewrites a run of small objects as one. It reads the bucket, because the local log may have
    /// lost records since, and it never holds up an upload.
    async fn merge_small_objects(&mut self) -> Result<()> {
        let config = &self.replica.topic.config;
        let has_retention = config.cleanup_policy.delete && config.retention_ms >= 0;
        // An object expires only with its newest record.
        let max_ms = if has_retention { config.retention_ms / 4 } else { i64::MAX };
        let max_bytes = MERGED_BYTES_MAX.min(config.segment_bytes);
        let links = self.manifest.mergeable(max_bytes, max_ms.min(config.segment_ms));
        let Some(first) = links.first() else { return Ok(()) };
        let span = links[1..].iter().fold(first.span, |span, link| span.join(&link.span));
        let memory = self.service.upload_memory.clone();
        // The parts and the result are in memory together.
        let permit = memory.acquire_many_owned((span.bytes >> 9) as u32 + 1).await;
        let reads = links.iter().map(|link| self.download(*link)).collect();
        let Ok(parts) = try_all(CONCURRENT_DOWNLOADS, reads).await else { return Ok(()) };
        let block_bytes = OBJECT_BYTES / BLOCKS_PER_OBJECT;
        let mut object = ObjectBuilder::new(span.start, block_bytes, span.dated_ms);
        let mut aborted = BTreeSet::new();
        for (index, blocks) in parts {
            aborted.extend(&index.aborted);
            for (header, batch) in blocks.into_iter().flat_map(batches).flatten() {
                object.push(&header, &batch);
            }
        }
        let (link, parts) = object.finish(self.new_id(), aborted.into_iter().collect());
        if (link.span.end, link.span.bytes) == (span.end, span.bytes) {
            self.pace(link.span.bytes).await;
            self.write(link.id, parts, permit.ok())?;
            self.manifest.merge(link);
        }
        Ok(())
    }

    async fn download(&self, link: Link) -> Result<(Arc<Index>, Vec<Bytes>)> {
        let download = async {
            let (index, mut blocks) = (self.archive.index(&link).await?, Vec::new());
            for block in 0..index.blocks.len() {
                let located = Located { link, index: index.clone(), block };
                blocks.push(self.archive.clone().download(located).await?);
            }
            Ok::<_, RemoteError>((index, blocks))
        };
        let downloaded = download.await;
        if downloaded.as_ref().is_err_and(RemoteError::is_damage) {
            audit::check_offset(self.service, self.replica, link.span.start).await?;
        }
        Ok(downloaded?)
    }

    async fn add_records(&mut self) -> Result<()> {
        let (handle, now_ms) = (&self.replica.handle, self.service.now_ms());
        if !self.replica.is_compacted() {
            return self.add_objects(OBJECTS_PER_REVISION, false).await.map(drop);
        }
        let _hold = handle.hold_tombstones();
        let is_first = self.manifest.links.is_empty();
        let is_rebase_due = is_first || self.replica.is_rebase_due(&self.manifest.head, now_ms);
        // Compaction may have removed a tombstone, unless all new records are still there.
        if !is_rebase_due && !self.add_objects(usize::MAX, true).await? {
            return Ok(());
        }
        let (start, generation) = (handle.offsets().log_start, self.manifest.head.generation);
        self.manifest = Manifest::empty(self.archive.keys, generation, start);
        // A record is removed in favor of a later one. The last round therefore has no gaps.
        let mut has_gaps = false;
        while self.add_objects(usize::MAX, false).await? {
            has_gaps = true;
        }
        let Span { end, newest_ms, commits_ms, .. } = self.manifest.head.all;
        let commit_ms = commits_ms.map_or(-1, |(_, last_ms)| last_ms);
        let (commit_ms, newest_ms) = if has_gaps { (commit_ms, newest_ms) } else { (-1, -1) };
        let end = if has_gaps { end } else { start };
        self.manifest.head.base = Base { end, commit_ms, newest_ms, written_ms: now_ms };
        Ok(())
    }

    /// Uploads the applied records, in up to `limit` objects. Returns whether any record is missing
    /// from them, in which case it `stops_at_gap` if asked to.
    async fn add_objects(&mut self, limit: usize, stops_at_gap: bool) -> Result<bool> {
        let (handle, mut has_gaps) = (&self.replica.handle, false);
        let object_bytes = OBJECT_BYTES.min(self.replica.topic.config.segment_bytes as usize);
        let (start, target) = (self.end(), handle.applied_end());
        for _ in 0..limit {
            if self.end() >= target {
                break;
            }
            let memory = self.service.upload_memory.clone();
            let permit = memory.acquire_many_owned((object_bytes >> 10) as u32).await;
            let object = self.read_object(target, object_bytes).await?;
            has_gaps |= object.has_gaps();
            if has_gaps && stops_at_gap {
                return Ok(true);
            }
            let (aborted, epochs) =
                (handle.aborted(self.end(), object.end()), object.epochs.clone());
            let (link, parts) = object.finish(self.new_id(), aborted);
            let mut permit = permit.map_err(unavailable)?;
            let used_kib = (link.span.bytes >> 10) as usize + 1;
            drop(permit.split(permit.num_permits().saturating_sub(used_kib)));
            self.pace(link.span.bytes).await;
            self.write(link.id, parts, Some(permit))?;
            let (service, name) = (self.service, self.name);
            for (id, page) in self.manifest.push(link, &epochs, || service.new_id(name)) {
                self.write(id, vec![page], None)?;
            }
        }
        // The objects of an earlier revision may lack these, and so may those of an earlier round.
        let aborted = handle.aborted(start, self.end()).into_iter();
        let ended = start..self.end();
        self.manifest
            .late_aborts
            .extend(aborted.filter(|txn| txn.1 < start && ended.contains(&txn.2)));
        Ok(has_gaps)
    }

    async fn read_object(&self, target: i64, object_bytes: usize) -> Result<ObjectBuilder> {
        let block_bytes = object_bytes / BLOCKS_PER_OBJECT;
        let mut object = ObjectBuilder::new(self.end(), block_bytes, self.service.now_ms());
        while object.end() < target
            && (object.bytes() == 0 || object.bytes() + block_bytes <= object_bytes)
        {
            let (handle, from) = (self.replica.handle.clone(), object.end());
            // Copying and checksums also stay off the network threads.
            let read = move || {
                let read = handle.read_replica(from, block_bytes, Isolation::ReadUncommitted)?;
                for (header, batch) in read.batches.into_iter().flat_map(batches).flatten() {
                    if header.next_offset() <= target {
                        object.push(&header, &batch);
                    }
                }
                Ok::<_, PartitionError>(object)
            };
            object = self.service.deps.disk.run(Ipv4Addr::UNSPECIFIED.into(), read).await?;
            if object.end() <= from {
                return Err(unavailable(format!("cannot read offset {from} of the local log")));
            }
        }
        Ok(object)
    }

    async fn pace(&self, bytes: u64) {
        let mut last = self.service.last_upload.lock().await;
        loop {
            let rate = self.service.node().image().local_config().upload_bytes_per_second.max(1);
            let wait = Duration::from_secs_f64(last.1 as f64 / rate as f64)
                .saturating_sub(last.0.elapsed());
            if wait < Duration::from_millis(1) {
                break;
            }
            tokio::time::sleep(wait.min(PACE_STEP)).await;
        }
        *last = (Instant::now(), bytes);
    }

    /// Starts writing an object. Fails if an earlier write has.
    fn write(
        &mut self,
        id: ObjectId,
        parts: Vec<Bytes>,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<()> {
        while let Some(written) = self.writes.try_join_next() {
            written.map_err(unavailable)??;
        }
        let (store, key) = (self.archive.store.clone(), self.archive.keys.object(id));
        self.writes.spawn(async move {
            let _permit = permit;
            store.put(&key, parts).await
        });
        Ok(())
    }

    async fn commit(mut self, epoch: i32) -> Result<()> {
        while let Some(written) = self.writes.join_next().await {
            written.map_err(unavailable)??;
        }
        let (id, handle) = (self.new_id(), &self.replica.handle);
        self.manifest.seal(id, self.deleted_before(), self.service.now_ms());
        let (content, crc) = frame::encode(&self.manifest);
        let manifest = Pointer { id, size: content.len() as u32, crc };
        self.archive.store.put(&self.archive.keys.manifest(id), vec![content]).await?;
        let uploaded = Uploaded { manifest, head: self.manifest.head };
        committed(handle.commit_upload(epoch, uploaded.into())).await?;
        match handle.uploaded().is_some_and(|committed| committed.manifest.id == id) {
            true => Ok(()),
            false => Err(unavailable("the partition changed during the upload")),
        }
    }
}

//! A handle's access to the records that are in the bucket.

use std::future::Future;
use std::sync::atomic::Ordering;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use headrace_env::BoxFuture;
use headrace_log::TimestampedOffset;
use headrace_tier::{Aborted, Change, Manifest, Uploaded};

use super::handle::{readable_end, PartitionHandle, ReadResult};
use super::Input;
use crate::error::PartitionError;
use crate::holds::RetentionHold;
use crate::partition::shared::PartitionShared;
use crate::partition::{AbortedTxn, Isolation};
use crate::remote::{Archive, RemoteError};

impl From<RemoteError> for PartitionError {
    fn from(error: RemoteError) -> PartitionError {
        PartitionError::Storage(error.to_string())
    }
}

/// Keeps compaction from removing further tombstones until it is dropped.
pub struct TombstoneHold(PartitionHandle);

impl Drop for TombstoneHold {
    fn drop(&mut self) {
        self.0.shared().tombstone_holds.fetch_sub(1, Ordering::AcqRel);
    }
}

impl PartitionHandle {
    /// Returns the latest revision that this replica has applied.
    pub fn uploaded(&self) -> Option<Arc<Uploaded>> {
        self.shared().uploaded()
    }

    /// Returns the end of the records that are durable on a majority and applied here.
    pub fn applied_end(&self) -> i64 {
        self.shared().applied_end.load(Ordering::Acquire)
    }

    /// Estimates the size of the local records from `offset` on.
    pub fn bytes_from(&self, offset: i64) -> u64 {
        self.shared().reader.bytes_from(offset)
    }

    /// Returns the size of the local segments that begin at or after `offset`.
    pub fn segment_bytes_from(&self, offset: i64) -> u64 {
        self.shared().reader.segment_bytes_from(offset)
    }

    /// Returns the aborted transactions that overlap `from..to` and end in the local log.
    pub fn aborted(&self, from: i64, to: i64) -> Vec<Aborted> {
        let overlapping = self.shared().aborted_within(from, to).into_iter();
        overlapping.map(|txn| Aborted(txn.producer_id, txn.first_offset, txn.last_offset)).collect()
    }

    pub fn retention_hold(&self) -> Option<RetentionHold> {
        self.shared().retention_hold()
    }

    pub fn hold_tombstones(&self) -> TombstoneHold {
        self.shared().tombstone_holds.fetch_add(1, Ordering::AcqRel);
        TombstoneHold(self.clone())
    }

    /// Returns whether producers must wait, because records cannot leave a disk that is filling up.
    pub fn is_backlogged(&self) -> bool {
        self.shared().is_backlogged.load(Ordering::Relaxed)
    }

    pub fn set_backlogged(&self, is_backlogged: bool) {
        self.shared().is_backlogged.store(is_backlogged, Ordering::Relaxed);
    }

    /// Proposes a revision as the leader in `epoch`, and resolves once the entry is applied.
    /// [`Self::uploaded`] then shows whether the revision took effect. There is no timeout.
    pub fn commit_upload(
        &self,
        epoch: i32,
        uploaded: Arc<Uploaded>,
    ) -> impl Future<Output = Result<i64, PartitionError>> + Send + 'static {
        let change = Change::Uploaded(uploaded).encode();
        self.call(move |group, reply| Input::Tier { group, epoch, change, reply })
    }

    /// Returns the offset below which local retention has released the uploaded records.
    pub fn evictable_before(&self) -> i64 {
        self.shared().evictable_before.load(Ordering::Relaxed)
    }

    /// Like [`Self::commit_upload`], for a new local start offset.
    pub fn commit_eviction(
        &self,
        epoch: i32,
        offset: i64,
    ) -> impl Future<Output = Result<i64, PartitionError>> + Send + 'static {
        let change = Change::Evict(offset).encode();
        self.call(move |group, reply| Input::Tier { group, epoch, change, reply })
    }

    fn open_archive(&self) -> BoxFuture<'_, Result<(Archive, Arc<Manifest>), PartitionError>> {
        Box::pin(async move {
            let shared: &PartitionShared = self.shared();
            let missing = || PartitionError::Storage("the partition has no objects".to_owned());
            let (remote, meta) = shared.remote.get().ok_or_else(missing)?;
            let archive = remote.own_archive(meta.topic_id, meta.partition)?;
            let manifest = archive.manifest(self.uploaded().ok_or_else(missing)?.manifest).await?;
            Ok((archive, manifest))
        })
    }

    /// Waits until [`Self::try_read_remote`] has a result for `offset`.
    pub fn download(self, offset: i64) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if let Ok((archive, manifest)) = self.open_archive().await {
                let _ = archive.load(&manifest, offset).await;
            }
        })
    }

    /// Reads batches that [`Self::read_replica`] reports as evicted.
    ///
    /// # Errors
    /// `OutOfRange`, `Fenced` or `Storage`.
    pub fn read_remote(
        &self,
        offset: i64,
        max_bytes: usize,
        isolation: Isolation,
    ) -> BoxFuture<'_, Result<ReadResult, PartitionError>> {
        Box::pin(async move {
            loop {
                let (offsets, mut result) = self.begin_read(offset)?;
                let end = readable_end(&offsets, isolation);
                if offset >= end {
                    return Ok(result);
                }
                let (archive, manifest) = self.open_archive().await?;
                let mut slice =
                    archive.read(&manifest, offset..end, max_bytes, offsets.local_start).await?;
                result.batches.extend(Some(slice.batches).filter(|batches| !batches.is_empty()));
                result.next_offset = slice.next_offset;
                if isolation == Isolation::ReadCommitted {
                    slice.aborted.extend(self.aborted(offset, slice.next_offset));
                    slice.aborted.sort_unstable_by_key(|txn| (txn.1, txn.0));
                    slice.aborted.dedup();
                    let convert = |Aborted(producer_id, first_offset, last_offset)| AbortedTxn {
                        producer_id,
                        first_offset,
                        last_offset,
                        last_stable: first_offset,
                    };
                    result.aborted = slice.aborted.into_iter().map(convert).collect();
                }
                // Otherwise an abort may have left the replica's memory for a later manifest.
                if self.offsets().local_start <= manifest.head.all.end || result.batches.is_empty()
                {
                    return Ok(result);
                }
                tokio::task::yield_now().await;
            }
        })
    }

    /// Like [`Self::read_remote`], for as many blocks as are downloaded and fit. Returns `None`
    /// instead of waiting for the first one.
    pub fn try_read_remote(
        &self,
        offset: i64,
        max_bytes: usize,
        isolation: Isolation,
    ) -> Option<Result<ReadResult, PartitionError>> {
        let attempt = |offset, max_bytes| {
            let read = tokio::task::unconstrained(self.read_remote(offset, max_bytes, isolation));
            match std::pin::pin!(read).poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(read) => Some(read),
                Poll::Pending => None,
            }
        };
        let mut result = match attempt(offset, max_bytes)? {
            Ok(result) => result,
            error => return Some(error),
        };
        let size = |read: &ReadResult| read.batches.iter().map(|run| run.len()).sum::<usize>();
        // A further block is worth its download only if much of it can fit.
        while size(&result) < max_bytes / 2 && result.next_offset < self.offsets().local_start {
            let room = max_bytes - size(&result);
            let next = attempt(result.next_offset, room).and_then(Result::ok);
            let Some(next) = next.filter(|next| (1..=room).contains(&size(next))) else { break };
            let known = result.aborted.clone();
            result.aborted.extend(next.aborted.into_iter().filter(|txn| !known.contains(txn)));
            result.batches.extend(next.batches);
            result.next_offset = next.next_offset;
        }
        Some(Ok(result))
    }

    /// Finds the first visible record with a timestamp of at least `timestamp_ms`, or for `None`
    /// the first committed record with the largest timestamp. `on_disk` runs blocking work.
    ///
    /// # Errors
    /// `Storage`.
    pub async fn find_timestamp<F: Future<Output = Lookup>>(
        &self,
        timestamp_ms: Option<i64>,
        isolation: Isolation,
        on_disk: impl Fn(Box<dyn FnOnce() -> Lookup + Send>) -> F,
    ) -> Lookup {
        let handle = self.clone();
        let local = on_disk(Box::new(move || match timestamp_ms {
            Some(timestamp_ms) => handle.list_offset(timestamp_ms, isolation),
            None => handle.max_timestamp(),
        }));
        // The local log is searched first. What eviction removes meanwhile is then in the bucket.
        let local = local.await?;
        let offsets = self.offsets();
        let end =
            timestamp_ms.map_or(offsets.high_watermark, |_| readable_end(&offsets, isolation));
        let range = offsets.log_start..offsets.local_start.min(end);
        let min_ms = timestamp_ms.or(local.map(|newest| newest.timestamp_ms)).unwrap_or(0);
        if range.is_empty() || self.uploaded().is_none_or(|u| u.head.all.newest_ms < min_ms) {
            return Ok(local);
        }
        let (archive, manifest) = self.open_archive().await?;
        let remote = match timestamp_ms {
            Some(timestamp_ms) => {
                archive.offset_for_timestamp(&manifest, range, timestamp_ms).await
            }
            None => archive.max_timestamp(&manifest, range, min_ms).await,
        };
        Ok(remote?.or(local))
    }
}

pub type Lookup = Result<Option<TimestampedOffset>, PartitionError>;

//! Consumers' reads and timestamp lookups in a partition's objects.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use headrace_env::BoxFuture;
use headrace_log::TimestampedOffset;
use headrace_tier::{Aborted, Manifest, Span};
use headrace_wire::batch::{self, BatchHeader};
use headrace_wire::records::batches;
use headrace_wire::scan::Scan;

use super::archive::{Archive, Located};
use super::store::RemoteError;

/// A reader that has finished a block gets this many further ones, room permitting.
const READ_AHEAD_BLOCKS: usize = 12;

/// Batches of one block.
pub(crate) struct RemoteSlice {
    pub batches: Bytes,
    pub next_offset: i64,
    pub aborted: Vec<Aborted>,
}

impl Archive {
    async fn block(&self, located: &Located) -> Result<Arc<Bytes>, RemoteError> {
        self.cache.get(located.entry(), || self.clone().download(located.clone())).await
    }

    /// Downloads the block that has `offset`, and leaves it pinned for [`Self::read`].
    pub(crate) fn load<'a>(
        &'a self,
        manifest: &'a Manifest,
        offset: i64,
    ) -> BoxFuture<'a, Result<(Located, Arc<Bytes>), RemoteError>> {
        Box::pin(async move {
            let load = async {
                let located = self.find(manifest, |span| span.end > offset).await?;
                let located =
                    located.ok_or_else(|| RemoteError::NotFound(format!("for offset {offset}")))?;
                let block = self.block(&located).await?;
                Ok((located, block))
            };
            load.await.inspect_err(|error: &RemoteError| {
                if error.is_damage() {
                    self.cache.unreadable().insert((self.keys.topic, self.keys.partition), offset);
                }
            })
        })
    }

    /// Returns up to `max_bytes` of the batches that end within `offsets`, and at least one. Reads
    /// no further than `local_start`, and prefetches up to it.
    pub(crate) fn read<'a>(
        &'a self,
        manifest: &'a Arc<Manifest>,
        offsets: Range<i64>,
        max_bytes: usize,
        local_start: i64,
    ) -> BoxFuture<'a, Result<RemoteSlice, RemoteError>> {
        Box::pin(async move {
            let (located, block) = self.load(manifest, offsets.start).await?;
            let (mut from, mut to, mut next_offset) = (0, 0, offsets.start);
            let offsets = offsets.start..offsets.end.min(located.span().end);
            while let Ok(header) = BatchHeader::parse(&block[to..]) {
                // A salvage gives local batches a new leader epoch, which epoch lookups
                // then report.
                let is_evicted = header.base_offset < local_start;
                let fits = from == to || (is_evicted && to - from + header.size_bytes <= max_bytes);
                if header.next_offset() > offsets.end || !fits {
                    break;
                }
                to += header.size_bytes;
                match header.next_offset() <= offsets.start {
                    true => from = to,
                    false => next_offset = header.next_offset(),
                }
            }
            let is_finished = to == block.len();
            self.cache.mark_used(located.entry().0, is_finished);
            if is_finished {
                let (archive, manifest) = (self.clone(), manifest.clone());
                headrace_env::spawn(async move {
                    archive.read_ahead(&manifest, next_offset..local_start).await
                });
            }
            let aborted = located.index.aborted.iter().chain(&manifest.late_aborts);
            let aborted = aborted.filter(|txn| txn.overlaps(&(offsets.start..next_offset)));
            let aborted = aborted.copied().collect();
            let is_gap = |next: BatchHeader| next.base_offset >= offsets.end;
            if from == to && BatchHeader::parse(&block[to..]).map_or(true, is_gap) {
                // The remaining offsets have no records. An empty batch lets the consumer
                // pass them.
                let count = i32::try_from(offsets.end - offsets.start).unwrap_or(i32::MAX);
                let batches = batch::emptied(offsets.start, -1, count).into();
                return Ok(RemoteSlice {
                    batches,
                    next_offset: offsets.start + i64::from(count),
                    aborted,
                });
            }
            Ok(RemoteSlice { batches: block.slice(from..to), next_offset, aborted })
        })
    }

    async fn read_ahead(&self, manifest: &Manifest, mut offsets: Range<i64>) {
        for _ in 0..READ_AHEAD_BLOCKS {
            let is_next = |span: &Span| span.end > offsets.start && span.start < offsets.end;
            let Ok(Some(next)) = self.find(manifest, is_next).await else { return };
            if !self.cache.read_ahead(next.entry(), || self.clone().download(next.clone())) {
                return;
            }
            offsets.start = next.span().end;
        }
    }

    /// Returns the timestamps of a block's client records that lie within `offsets`, from the
    /// batches that reach `min_ms`.
    async fn timestamps(
        &self,
        located: &Located,
        offsets: &Range<i64>,
        min_ms: i64,
        mut visit: impl FnMut(TimestampedOffset),
    ) -> Result<(), RemoteError> {
        let block = self.block(located).await?;
        self.cache.mark_used(located.entry().0, false);
        for (header, batch) in batches(Bytes::clone(&block)).flatten() {
            let is_candidate = !header.is_control() && header.max_timestamp_ms >= min_ms;
            let Some(Ok(scan)) = is_candidate.then(|| Scan::new(header, &batch)) else { continue };
            for record in scan.map_while(Result::ok).filter(|r| offsets.contains(&r.offset)) {
                let (offset, timestamp_ms) = (record.offset, record.timestamp_ms);
                visit(TimestampedOffset { offset, timestamp_ms, epoch: header.leader_epoch });
            }
        }
        Ok(())
    }

    /// Finds the first record in `offsets` with a timestamp of at least `timestamp_ms`.
    pub fn offset_for_timestamp<'a>(
        &'a self,
        manifest: &'a Manifest,
        mut offsets: Range<i64>,
        timestamp_ms: i64,
    ) -> BoxFuture<'a, Result<Option<TimestampedOffset>, RemoteError>> {
        Box::pin(async move {
            loop {
                let matches =
                    |span: &Span| overlaps(span, &offsets) && span.newest_ms >= timestamp_ms;
                let Some(located) = self.find(manifest, matches).await? else { return Ok(None) };
                let mut first = None;
                let visit = |record: TimestampedOffset| {
                    first = first.or((record.timestamp_ms >= timestamp_ms).then_some(record));
                };
                self.timestamps(&located, &offsets, timestamp_ms, visit).await?;
                if first.is_some() {
                    return Ok(first);
                }
                offsets.start = located.span().end;
            }
        })
    }

    /// Finds the first record with the largest timestamp in `offsets`, if that reaches `min_ms`.
    pub(crate) fn max_timestamp<'a>(
        &'a self,
        manifest: &'a Manifest,
        offsets: Range<i64>,
        min_ms: i64,
    ) -> BoxFuture<'a, Result<Option<TimestampedOffset>, RemoteError>> {
        Box::pin(async move {
            // Statistics answer for every span inside the range. Only the blocks at its ends
            // are read.
            let newest_ms = std::sync::atomic::AtomicI64::new(-1);
            let order = std::sync::atomic::Ordering::Relaxed;
            let mut rest = offsets.clone();
            loop {
                let is_partial = |span: &Span| {
                    let is_inside = offsets.start <= span.start && span.end <= offsets.end;
                    newest_ms.fetch_max(if is_inside { span.newest_ms } else { -1 }, order);
                    !is_inside && overlaps(span, &rest) && span.newest_ms >= min_ms
                };
                let Some(located) = self.find(manifest, is_partial).await? else { break };
                let visit = |record: TimestampedOffset| {
                    newest_ms.fetch_max(record.timestamp_ms, order);
                };
                self.timestamps(&located, &offsets, min_ms, visit).await?;
                // The search stopped at this block, so the rest of its object is still unseen.
                let blocks = located.index.blocks.iter().map(|block| block.span);
                let inside = blocks.filter(|s| offsets.start <= s.start && s.end <= offsets.end);
                newest_ms.fetch_max(inside.map(|span| span.newest_ms).max().unwrap_or(-1), order);
                rest.start = located.span().end;
            }
            match newest_ms.into_inner() {
                newest_ms if newest_ms < min_ms.max(0) => Ok(None),
                newest_ms => self.offset_for_timestamp(manifest, offsets, newest_ms).await,
            }
        })
    }
}

fn overlaps(span: &Span, offsets: &Range<i64>) -> bool {
    span.end > offsets.start && span.start < offsets.end && !offsets.is_empty()
}

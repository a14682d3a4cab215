//! Reads a partition's uploaded batches in order, as its cut leaves them.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use headrace_cluster::remote::{Archive, RemoteError};
use headrace_tier::{Cut, Head, Manifest};
use headrace_wire::batch::BatchHeader;
use headrace_wire::records::batches;
use tokio::task::JoinSet;

use super::plan::choose_manifest;
use crate::audit;
use crate::error::{unavailable, Result};

const BLOCKS_AHEAD: usize = 3;

pub(super) enum Step {
    /// The batches of one block, each with its header in the source.
    Batches(Vec<(BatchHeader, Bytes)>),
    /// The object with these offsets is missing or corrupt.
    Damaged(Range<i64>, RemoteError),
}

/// A single task, which is cancelled when it is dropped.
type Download = JoinSet<Result<Bytes, RemoteError>>;

pub(super) struct Reader {
    archive: Archive,
    manifest: Manifest,
    cut: Cut,
    /// The end of the blocks that have been requested.
    requested: i64,
    /// One set for each block, in order. Dropping a set cancels its download.
    downloads: VecDeque<(Range<i64>, Download)>,
}

impl Reader {
    /// Returns `None` if the cut is empty. An attempt that finds nothing left from offset `from` on
    /// still needs [`Self::start`], because an earlier one may have skipped deleted records.
    pub async fn open(archive: Archive, cut: Cut, from: i64) -> Result<Option<Reader>> {
        let requested = from.max(cut.start);
        let Some(id) = cut.manifest.filter(|_| cut.start < cut.end) else { return Ok(None) };
        let manifest = match archive.read_manifest(id).await {
            // A running source has swept it. A later manifest has the same records, less those that
            // retention removed. After compaction it would lack values that later ones replaced.
            Err(error @ RemoteError::NotFound(_)) => {
                let is_usable = |head: &Head| head.all.end >= cut.end && head.base.end <= cut.end;
                let newest =
                    choose_manifest(&archive, is_usable).await?.map(|(manifest, _)| manifest);
                let newest = newest.filter(|manifest| is_usable(&manifest.head));
                newest.ok_or_else(|| {
                    unavailable(format!("{error}; delete the topic and restore it again"))
                })?
            }
            read => read?.0,
        };
        Ok(Some(Reader { archive, manifest, cut, requested, downloads: VecDeque::new() }))
    }

    /// Returns the first offset that the source still has.
    pub fn start(&self) -> i64 {
        self.manifest.head.all.start.clamp(self.cut.start, self.cut.end)
    }

    /// Starts the next download. Returns false at the end.
    async fn request(&mut self) -> Result<bool> {
        let (from, mut download) = (self.requested.max(self.start()), JoinSet::new());
        let end = match self.archive.find(&self.manifest, |span| span.end > from).await {
            Ok(None) => return Ok(false),
            Ok(Some(located)) => {
                let end = located.span().end;
                download.spawn(self.archive.clone().download(located));
                end
            }
            Err(error) if error.is_damage() => {
                download.spawn(async { Err(error) });
                let links = audit::links(&self.archive, &self.manifest, from..from + 1).await?.all;
                links.last().map_or(self.cut.end, |innermost| innermost.span.end)
            }
            Err(error) => return Err(error.into()),
        };
        self.requested = end;
        self.downloads.push_back((from..end.min(self.cut.end), download));
        Ok(true)
    }

    pub async fn next(&mut self) -> Result<Option<Step>> {
        while self.downloads.len() < BLOCKS_AHEAD
            && self.requested < self.cut.end
            && self.request().await?
        {}
        let Some((offsets, mut download)) = self.downloads.pop_front() else { return Ok(None) };
        let block = match download.join_next().await.expect("it has a task").map_err(unavailable)? {
            Err(error) if error.is_damage() => return Ok(Some(Step::Damaged(offsets, error))),
            block => block?,
        };
        let mut restored = Vec::new();
        for batch in batches(block) {
            let (header, batch) = batch.map_err(unavailable)?;
            let batch = self.cut.apply(&header, batch).map_err(unavailable)?;
            restored.extend(batch.map(|batch| (header, batch)));
        }
        Ok(Some(Step::Batches(restored)))
    }
}

//! Reads a partition's uploaded batches in order, as its cut leaves them.

use std::sync::Arc;

use bytes::Bytes;
use headrace_cluster::remote::{Archive, RemoteError};
use headrace_tier::{Cut, Manifest};
use headrace_wire::batch::BatchHeader;
use headrace_wire::records::batches;
use tokio::task::JoinSet;

use super::plan::choose_manifest;
use crate::error::{unavailable, Result};

const BLOCKS_AHEAD: usize = 3;

pub(super) struct Reader {
    archive: Archive,
    manifest: Arc<Manifest>,
    cut: Cut,
    /// The end of the blocks that have been requested.
    requested: i64,
    /// One set for each block, in order. Dropping a set cancels its download.
    downloads: std::collections::VecDeque<JoinSet<Result<Bytes, RemoteError>>>,
}

impl Reader {
    /// Returns `None` if nothing is left from offset `from` on.
    pub async fn open(archive: Archive, cut: Cut, from: i64) -> Result<Option<Reader>> {
        let Some(id) = cut.manifest.filter(|_| from.max(cut.start) < cut.end) else {
            return Ok(None);
        };
        let manifest = match archive.read_manifest(id).await {
            // A running source has swept it. A later manifest has the same records, less those that
            // retention removed. After compaction it would lack values that later ones replaced.
            Err(error @ RemoteError::NotFound(_)) => {
                let is_usable = |head: &headrace_tier::Head| {
                    head.all.end >= cut.end && head.base.end <= cut.end
                };
                let newest =
                    choose_manifest(&archive, is_usable).await?.map(|(manifest, _)| manifest);
                newest.filter(|manifest| is_usable(&manifest.head)).ok_or_else(|| {
                    unavailable(format!("{error}; delete the topic and restore it again"))
                })?
            }
            read => read?.0,
        };
        let (manifest, requested) = (Arc::new(manifest), from.max(cut.start));
        Ok(Some(Reader { archive, manifest, cut, requested, downloads: Default::default() }))
    }

    /// Returns the first offset that the source still has.
    pub fn start(&self) -> i64 {
        self.manifest.head.all.start.clamp(self.cut.start, self.cut.end)
    }

    /// Returns the batches of the next block, each with its header in the source.
    pub async fn next(&mut self) -> Result<Option<Vec<(BatchHeader, Bytes)>>> {
        while self.downloads.len() < BLOCKS_AHEAD && self.requested < self.cut.end {
            let from = self.requested;
            let Some(located) = self.archive.find(&self.manifest, |span| span.end > from).await?
            else {
                break;
            };
            self.requested = located.span().end;
            let mut download = JoinSet::new();
            download.spawn(self.archive.clone().download(located));
            self.downloads.push_back(download);
        }
        let Some(mut download) = self.downloads.pop_front() else { return Ok(None) };
        let block =
            download.join_next().await.expect("the set has a task").map_err(unavailable)??;
        let mut restored = Vec::new();
        for batch in batches(block) {
            let (header, batch) = batch.map_err(unavailable)?;
            restored.extend(
                self.cut.apply(&header, batch).map_err(unavailable)?.map(|batch| (header, batch)),
            );
        }
        Ok(Some(restored))
    }
}

//! Reads a partition's uploaded batches in order, as its cut leaves them.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use futures_util::future::join_all;
use headrace_cluster::remote::{Archive, RemoteError};
use headrace_env::TaskSet;
use headrace_tier::{Cut, Head, Manifest};
use headrace_wire::batch::BatchHeader;
use headrace_wire::records::batches;

use super::plan::choose_manifest;
use crate::audit;
use crate::error::{unavailable, Result};

const BYTES_AHEAD: u64 = 3 << 20;
/// Small objects need many requests at once.
const OBJECTS_AHEAD: usize = 32;

pub(super) enum Step {
    /// The batches of one block, each with its header in the source.
    Batches(Vec<(BatchHeader, Bytes)>),
    /// The object with these offsets is missing or corrupt.
    Damaged(Range<i64>, RemoteError),
}

/// A single task, which is cancelled when it is dropped.
type Download = TaskSet<Result<Bytes, RemoteError>>;

pub(super) struct Reader {
    archive: Archive,
    manifest: Manifest,
    cut: Cut,
    /// The end of the blocks that have been requested.
    requested: i64,
    /// The end of the objects whose indexes have been requested.
    indexed: i64,
    /// The offsets and size of each block, in order. Dropping a set cancels its download.
    downloads: VecDeque<(Range<i64>, u64, Download)>,
}

impl Reader {
    /// Returns `None` if the cut is empty. An attempt that finds nothing left from offset `from` on
    /// still needs [`Self::start`], because an earlier one may have skipped deleted records.
    /// A restore point is read from its own manifest or not at all.
    pub async fn open(
        archive: Archive,
        cut: Cut,
        from: i64,
        is_point: bool,
    ) -> Result<Option<Reader>> {
        let requested = from.max(cut.start);
        let Some(id) = cut.manifest.filter(|_| cut.start < cut.end) else { return Ok(None) };
        let manifest = match archive.read_manifest(id).await {
            // A running source has swept it. A later manifest has the same records, less those that
            // retention removed. After compaction it would lack values that later ones replaced.
            Err(error @ RemoteError::NotFound(_)) => {
                let is_usable =
                    |head: &Head| !is_point && head.all.end >= cut.end && head.base.end <= cut.end;
                let newest =
                    choose_manifest(&archive, is_usable).await?.map(|(manifest, _)| manifest);
                let newest = newest.filter(|manifest| is_usable(&manifest.head));
                newest.ok_or_else(|| {
                    unavailable(format!("{error}; delete the topic and restore it again"))
                })?
            }
            read => read?.0,
        };
        Ok(Some(Reader {
            archive,
            manifest,
            cut,
            requested,
            indexed: 0,
            downloads: VecDeque::new(),
        }))
    }

    /// Returns the first offset that the source still has.
    pub fn start(&self) -> i64 {
        self.manifest.head.all.start.clamp(self.cut.start, self.cut.end)
    }

    /// Returns the offset from which [`Self::next`] continues.
    pub fn position(&self) -> i64 {
        self.downloads.front().map_or(self.requested, |(offsets, ..)| offsets.start)
    }

    /// Loads the indexes of the next objects into the cache. Their reads meet any error again.
    async fn load_indexes(&mut self, from: i64) {
        let mut links = Vec::from(self.manifest.links.clone());
        links.retain(|link| link.span.end > from);
        while let Some(page) = links.first().filter(|link| link.level > 0) {
            links = self.archive.page(page).await.map(|page| page.links).unwrap_or_default();
            links.retain(|link| link.span.end > from);
        }
        let end = self.cut.end;
        links.truncate(links.iter().take_while(|l| l.level == 0 && l.span.start < end).count());
        links.truncate(OBJECTS_AHEAD);
        self.indexed = links.last().map_or(from, |link| link.span.end);
        join_all(Vec::from_iter(links.iter().map(|link| self.archive.index(link)))).await;
    }

    /// Starts the next download. Returns false at the end.
    async fn request(&mut self) -> Result<bool> {
        let (from, mut download) = (self.requested.max(self.start()), TaskSet::new());
        if from >= self.indexed {
            self.load_indexes(from).await;
        }
        let (end, bytes) = match self.archive.find(&self.manifest, |span| span.end > from).await {
            Ok(None) => return Ok(false),
            Ok(Some(located)) => {
                let span = located.span();
                download.spawn(self.archive.clone().download(located));
                (span.end, span.bytes)
            }
            Err(error) if error.is_damage() => {
                download.spawn(async { Err(error) });
                let links = audit::links(&self.archive, &self.manifest, from..from + 1).await?.all;
                (links.last().map_or(self.cut.end, |innermost| innermost.span.end), 0)
            }
            Err(error) => return Err(error.into()),
        };
        self.requested = end;
        self.downloads.push_back((from..end.min(self.cut.end), bytes, download));
        Ok(true)
    }

    pub async fn next(&mut self) -> Result<Option<Step>> {
        while self.downloads.len() < OBJECTS_AHEAD
            && self.downloads.iter().map(|(_, bytes, _)| bytes).sum::<u64>() < BYTES_AHEAD
            && self.requested < self.cut.end
            && self.request().await?
        {}
        let Some((offsets, _, mut download)) = self.downloads.pop_front() else { return Ok(None) };
        let block = match download.join_next().await.expect("it has a task").map_err(unavailable)? {
            Err(error) if error.is_damage() => {
                // A sweep deletes a manifest before its objects, whose records may be in others.
                self.archive.read_manifest(self.manifest.id).await?;
                return Ok(Some(Step::Damaged(offsets, error)));
            }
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

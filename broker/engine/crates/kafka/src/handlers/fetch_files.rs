//! Finds the records of a fetch that can be sent from the page cache without a copy.

use futures_util::future::join_all;
use headrace_cluster::{FileRange, Isolation, PartitionHandle, ReadResult};

use crate::context::RequestContext;
use crate::net::FileChunk;

/// A partition that has records at its fetch offset.
pub(super) struct Source<'a> {
    pub handle: &'a PartitionHandle,
    pub offset: i64,
    /// The end of the readable records.
    pub end: i64,
    pub max_bytes: usize,
    /// Receives the records, if they are found.
    pub file: &'a mut Option<(ReadResult, FileChunk)>,
}

impl Source<'_> {
    /// Accepts the range, unless a read of `capacity` bytes would return many more records.
    fn offer(
        &mut self,
        cx: &RequestContext,
        capacity: usize,
        found: Option<(ReadResult, FileRange)>,
    ) {
        let is_enough = |(read, range): &(ReadResult, FileRange)| {
            read.next_offset >= self.end || range.size_bytes() >= capacity / 2
        };
        let chunk = |range| FileChunk::new(range, cx.broker.env.threads.clone());
        *self.file = found.filter(is_enough).map(|(read, range)| (read, chunk(range)));
    }
}

/// Locates about `bytes_left` of records. The partitions whose records are not cached and verified
/// are loaded in parallel.
pub(super) async fn locate(
    cx: &RequestContext,
    sources: Vec<Source<'_>>,
    mut bytes_left: usize,
    isolation: Isolation,
) {
    let min_bytes = cx.broker.config.sendfile_min_bytes.filter(|_| cx.session.peer.is_plaintext);
    let Some(min_bytes) = min_bytes else { return };
    let mut loads = Vec::new();
    for mut source in sources {
        let (handle, offset) = (source.handle, source.offset);
        let capacity = source.max_bytes.min(bytes_left);
        if capacity < min_bytes {
            continue;
        }
        source.offer(cx, capacity, handle.file_range(offset, min_bytes, capacity, isolation));
        if let Some((_, chunk)) = source.file {
            bytes_left -= chunk.len();
            continue;
        }
        let uncached_bytes = handle.uncached_bytes(offset).min(capacity as u64) as usize;
        bytes_left -= uncached_bytes;
        if uncached_bytes >= min_bytes {
            let handle = handle.clone();
            loads.push(async move {
                let found = cx.on_disk(move || handle.verify_range(offset, capacity, isolation));
                source.offer(cx, capacity, found.await);
            });
        }
    }
    join_all(loads).await;
}

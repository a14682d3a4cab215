//! Sends verified batches from the page cache to a socket without copying them.

use std::future::poll_fn;
use std::io;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::FileRange;
use headrace_env::{Socket, Threads};
use tokio::time::{timeout, Instant};

/// The kernel may evict pages while a response waits for a slow reader.
const RECHECK_INTERVAL: Duration = Duration::from_millis(20);

pub struct FileChunk {
    range: FileRange,
    threads: Threads,
    checked_at: Instant,
}

impl FileChunk {
    /// `range` must have just been found in the page cache.
    pub fn new(range: FileRange, threads: Threads) -> FileChunk {
        FileChunk { range, threads, checked_at: Instant::now() }
    }

    pub(crate) fn len(&self) -> usize {
        self.range.size_bytes()
    }

    fn is_sendable(&mut self, position: u64) -> bool {
        if self.checked_at.elapsed() > RECHECK_INTERVAL {
            self.checked_at = Instant::now();
            if !self.range.file().is_cached(position..self.range.positions.end) {
                return false;
            }
        }
        self.range.is_current()
    }

    /// Sends the batches while they stay cached. Returns the rest, read and verified again.
    pub(super) async fn send(mut self, socket: &mut Socket, stall: Duration) -> io::Result<Bytes> {
        let mut unsent = self.range.positions.clone();
        while !unsent.is_empty() {
            let send = poll_fn(|cx| match self.is_sendable(unsent.start) {
                true => socket.poll_send_file(cx, self.range.file(), unsent.clone()),
                false => Poll::Ready(Ok(0)),
            });
            let sent = timeout(stall, send).await??;
            if sent == 0 {
                let done = (unsent.start - self.range.positions.start) as usize;
                let read = self.threads.spawn_blocking(move || self.range.read()).await?;
                return Ok(read.map_err(io::Error::other)?.slice(done..));
            }
            unsent.start += sent as u64;
        }
        Ok(Bytes::new())
    }
}

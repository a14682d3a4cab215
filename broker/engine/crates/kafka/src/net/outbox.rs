//! Writes lists of chunks with vectored writes, so that fetched records are never copied.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::time::Duration;

use bytes::{Buf, Bytes};
use headrace_tls::Stream;
use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::file_chunk::FileChunk;
use super::response_memory::MemoryLease;

/// Slices per write. Linux allows 1,024, but 64 already amortize the system call.
const SLICES: usize = 64;

/// Chunks waiting to be written, with their memory leases.
#[derive(Default)]
pub struct Outbox {
    /// An empty chunk stands for the next file.
    chunks: VecDeque<Bytes>,
    files: VecDeque<FileChunk>,
    leases: Vec<MemoryLease>,
    bytes: usize,
}

impl Outbox {
    /// Queues one response.
    pub fn push(&mut self, mut chunks: Vec<Bytes>, lease: MemoryLease) {
        chunks.retain(|chunk| !chunk.is_empty());
        self.push_with_files(chunks, Vec::new(), lease);
    }

    pub fn push_with_files(
        &mut self,
        chunks: Vec<Bytes>,
        files: Vec<FileChunk>,
        lease: MemoryLease,
    ) {
        self.bytes +=
            chunks.iter().map(Bytes::len).chain(files.iter().map(FileChunk::len)).sum::<usize>();
        self.chunks.extend(chunks);
        self.files.extend(files);
        if lease.bytes() > 0 {
            self.leases.push(lease);
        }
    }

    /// Returns the bytes queued.
    pub fn len(&self) -> usize {
        self.bytes
    }

    /// Removes the leases after a write has completed or failed.
    pub fn take_leases(&mut self) -> Vec<MemoryLease> {
        std::mem::take(&mut self.leases)
    }

    /// Writes all chunks and returns the byte count.
    ///
    /// # Errors
    /// The socket's error, or `TimedOut` if the peer reads nothing for `stall`.
    pub async fn send(&mut self, stream: &mut Stream, stall: Duration) -> io::Result<usize> {
        let socket = match stream {
            Stream::Plain(socket) if !self.files.is_empty() => socket,
            _ => return self.write_to(stream, stall).await,
        };
        let total = self.bytes;
        // The few bytes between two files must not become packets of their own.
        socket.set_corked(true)?;
        while let Some(file) = self.files.pop_front() {
            self.write_to(socket, stall).await?;
            self.chunks.pop_front();
            self.bytes -= file.len();
            let rest = file.send(socket, stall).await?;
            if !rest.is_empty() {
                self.bytes += rest.len();
                self.chunks.push_front(rest);
            }
        }
        self.write_to(socket, stall).await?;
        socket.set_corked(false)?;
        Ok(total)
    }

    /// Writes the chunks before the next file.
    async fn write_to<W>(&mut self, writer: &mut W, stall: Duration) -> io::Result<usize>
    where
        W: AsyncWrite + Unpin,
    {
        let total = self.bytes;
        let stalled = |_| io::Error::new(io::ErrorKind::TimedOut, "the peer stopped reading");
        while self.chunks.front().is_some_and(|chunk| !chunk.is_empty()) {
            let written = {
                let mut slices = [IoSlice::new(&[]); SLICES];
                let count = self.chunks.iter().take(SLICES).take_while(|c| !c.is_empty()).count();
                for (slice, chunk) in slices.iter_mut().zip(&self.chunks) {
                    *slice = IoSlice::new(chunk);
                }
                let write = writer.write_vectored(&slices[..count]);
                tokio::time::timeout(stall, write).await.map_err(stalled)??
            };
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            self.consume(written);
        }
        // TLS buffers data that a full socket did not accept.
        tokio::time::timeout(stall, writer.flush()).await.map_err(stalled)??;
        Ok(total - self.bytes)
    }

    fn consume(&mut self, mut count: usize) {
        self.bytes -= count;
        while let Some(front) = self.chunks.front_mut().filter(|_| count > 0) {
            if count < front.len() {
                front.advance(count);
                return;
            }
            count -= front.len();
            self.chunks.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn partial_writes_deliver_all_chunks() {
        let mut outbox = Outbox::default();
        let chunks: Vec<Bytes> = (0..300usize).map(|i| Bytes::from(vec![i as u8; i])).collect();
        let expected: Vec<u8> = chunks.iter().flat_map(|c| c.to_vec()).collect();
        outbox.push(chunks, MemoryLease::default());
        let (mut near, mut far) = tokio::io::duplex(97);
        let reading = headrace_env::spawn(async move {
            let mut received = Vec::new();
            far.read_to_end(&mut received).await.map(|_| received)
        });
        let written = outbox.write_to(&mut near, Duration::from_secs(5)).await.expect("read");
        drop(near);
        assert_eq!((written, outbox.len()), (expected.len(), 0));
        assert_eq!(reading.await.expect("ran").expect("read"), expected);
    }

    #[tokio::test]
    async fn buffered_writer_is_flushed() {
        let mut outbox = Outbox::default();
        outbox.push(vec![Bytes::from_static(b"all of it")], MemoryLease::default());
        let (near, mut far) = tokio::io::duplex(100);
        let mut near = tokio::io::BufWriter::new(near);
        outbox.write_to(&mut near, Duration::from_secs(5)).await.expect("write succeeds");
        let mut received = [0; 9];
        let read = tokio::time::timeout(Duration::from_secs(5), far.read_exact(&mut received));
        read.await.expect("flushed").expect("open");
        assert_eq!(&received, b"all of it");
    }

    #[tokio::test]
    async fn stalled_peer_times_out() {
        let mut outbox = Outbox::default();
        outbox.push(vec![Bytes::from(vec![0; 1_000])], MemoryLease::default());
        let (mut near, _far) = tokio::io::duplex(10);
        let error = outbox.write_to(&mut near, Duration::from_millis(20)).await.expect_err("full");
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }
}

//! Reads Kafka frames (a 4-byte big-endian length, then the body) from an untrusted peer.
//!
//! Allocation follows the bytes received, never the claimed length. A frame starts with
//! `FIRST_CHUNK_BYTES` or twice the previous frame's size, and its buffer grows at most fourfold
//! each time it fills. The shared budget is charged accordingly.
//!
//! `FrameReader::next` is cancel-safe, because all state lives in the reader.

use std::io;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::Instant;

use super::budget::{Budget, Charge};

/// The initial allocation for a frame.
const FIRST_CHUNK_BYTES: usize = 16 << 10;
const FIRST_CHUNK_MAX_BYTES: usize = 2 << 20;
/// Size of the read buffer between frames.
const INBOX_BYTES: usize = 4 << 10;
/// A large growth factor keeps copying low.
const GROWTH: usize = 4;
/// Minimum average transfer rate for a frame.
const MIN_BYTES_PER_S: u64 = 64 << 10;

/// A complete request and its memory charge.
#[derive(Debug)]
pub struct Frame {
    /// The bytes after the length.
    pub body: Bytes,
    /// Held until the request has been handled.
    pub charge: Charge,
}

/// Why no further frame can be read.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The length is over the limit, or negative.
    #[error("frame of {claimed} bytes exceeds socket.request.max.bytes {limit}{}", hint(*claimed))]
    TooLarge {
        /// The length as read, unsigned.
        claimed: u32,
        limit: usize,
    },
    /// The length is too small for a request header.
    #[error("frame of {0} bytes is too short for a request header")]
    TooSmall(u32),
    /// The peer closed in the middle of a frame.
    #[error("connection closed in the middle of a frame")]
    Truncated,
    /// The socket failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Recognizes other protocols from a bogus length, to help diagnose misconfigured clients.
fn hint(claimed: u32) -> &'static str {
    match &claimed.to_be_bytes() {
        b"GET " | b"POST" | b"HEAD" | b"PUT " => " (it looks like an HTTP request)",
        [0x16, 0x03, _, _] => " (it looks like TLS on a plaintext listener)",
        _ => "",
    }
}

/// The frame that is being read.
#[derive(Debug)]
struct Partial {
    length: usize,
    body: BytesMut,
    charge: Charge,
    started: Instant,
}

/// Reads frames of one connection.
#[derive(Debug)]
pub struct FrameReader {
    budget: Budget,
    limit: usize,
    inbox: BytesMut,
    partial: Option<Partial>,
    first_chunk_bytes: usize,
    progress: Instant,
    /// The reader is waiting for memory rather than for the peer.
    starved: bool,
}

/// Smallest request: api key, version and correlation ID.
const MIN_FRAME_BYTES: u32 = 8;

impl FrameReader {
    /// Creates a reader that rejects frames larger than `limit` bytes.
    pub fn new(budget: Budget, limit: usize) -> Self {
        let progress = Instant::now();
        FrameReader {
            budget,
            limit,
            inbox: BytesMut::new(),
            partial: None,
            first_chunk_bytes: FIRST_CHUNK_BYTES,
            progress,
            starved: false,
        }
    }

    pub fn set_limit(&mut self, limit: usize) {
        self.limit = limit;
    }

    /// Returns the next frame, or `None` if the peer closed between frames.
    ///
    /// # Errors
    /// After any error the connection must be closed.
    pub async fn next<R>(&mut self, source: &mut R) -> Result<Option<Frame>, FrameError>
    where
        R: AsyncRead + Unpin,
    {
        loop {
            if self.partial.is_none() && !self.start_frame()? {
                // With less room, a small request would take two reads.
                self.inbox.reserve(INBOX_BYTES);
                if source.read_buf(&mut self.inbox).await? == 0 {
                    return if self.inbox.is_empty() {
                        Ok(None)
                    } else {
                        Err(FrameError::Truncated)
                    };
                }
                self.progress = Instant::now();
                continue;
            }
            if self.fill(source).await? {
                let complete = self.partial.take();
                let length = complete.as_ref().map_or(0, |frame| frame.length);
                self.first_chunk_bytes =
                    (2 * length).clamp(FIRST_CHUNK_BYTES, FIRST_CHUNK_MAX_BYTES);
                return Ok(complete.map(|p| Frame { body: p.body.freeze(), charge: p.charge }));
            }
        }
    }

    /// Restarts the stall timers after the server paused reading.
    pub fn resume(&mut self) {
        self.progress = Instant::now();
        if let Some(partial) = &mut self.partial {
            partial.started = self.progress;
        }
    }

    /// Returns when the current frame times out. `None` between frames or while waiting for memory.
    pub fn deadline(&self, stall: Duration) -> Option<Instant> {
        if self.starved {
            return None;
        }
        if let Some(partial) = &self.partial {
            let transfer_time = Duration::from_secs(partial.length as u64 / MIN_BYTES_PER_S);
            return Some((self.progress + stall).min(partial.started + stall + transfer_time));
        }
        (!self.inbox.is_empty()).then(|| self.progress + stall)
    }

    /// Returns when bytes last arrived.
    pub fn last_progress(&self) -> Instant {
        self.progress
    }

    /// Consumes a length prefix. Returns false if it has not fully arrived.
    fn start_frame(&mut self) -> Result<bool, FrameError> {
        let Some(head) = self.inbox.first_chunk::<4>() else { return Ok(false) };
        let claimed = u32::from_be_bytes(*head);
        if claimed as usize > self.limit {
            return Err(FrameError::TooLarge { claimed, limit: self.limit });
        }
        if claimed < MIN_FRAME_BYTES {
            return Err(FrameError::TooSmall(claimed));
        }
        self.inbox.advance(4);
        self.partial = Some(Partial {
            length: claimed as usize,
            body: BytesMut::new(),
            charge: Charge::default(),
            started: Instant::now(),
        });
        Ok(true)
    }

    /// Reads more of the current frame. Returns true when it is complete.
    async fn fill<R>(&mut self, source: &mut R) -> Result<bool, FrameError>
    where
        R: AsyncRead + Unpin,
    {
        let Some(partial) = &mut self.partial else { return Ok(false) };
        let first = partial.length.min(self.first_chunk_bytes);
        if partial.charge.bytes() == 0 {
            self.starved = true;
            partial.charge = self.budget.take(first).await;
            self.starved = false;
            self.progress = Instant::now();
        }
        if partial.body.is_empty() && self.inbox.len() >= partial.length {
            // A copy leaves the inbox reusable, and lets a batch be stamped in place.
            partial.body = BytesMut::from(&self.inbox[..partial.length]);
            self.inbox.advance(partial.length);
            return Ok(true);
        }
        if partial.body.is_empty() {
            partial.body.reserve(first);
            let ready = self.inbox.len().min(partial.length);
            partial.body.put(self.inbox.split_to(ready));
        }
        let missing = partial.length - partial.body.len();
        if missing == 0 {
            return Ok(true);
        }
        if partial.body.capacity() == partial.body.len() {
            let additional = missing.min(partial.body.len().saturating_mul(GROWTH - 1));
            self.starved = true;
            self.budget.grow(&mut partial.charge, additional).await;
            self.starved = false;
            self.progress = Instant::now();
            partial.body.reserve(additional);
        }
        // `limit` keeps the next frame's bytes out of this buffer.
        let read = source.read_buf(&mut (&mut partial.body).limit(missing)).await?;
        if read == 0 {
            return Err(FrameError::Truncated);
        }
        self.progress = Instant::now();
        Ok(partial.body.len() == partial.length)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::task::{Context, Poll};

    use tokio::io::{AsyncWriteExt, ReadBuf};

    use super::*;

    const LIMIT: usize = 1 << 20;

    fn reader() -> FrameReader {
        FrameReader::new(Budget::new(8 << 20), LIMIT)
    }

    fn framed(body: &[u8]) -> Vec<u8> {
        let mut out = u32::try_from(body.len()).expect("short").to_be_bytes().to_vec();
        out.extend_from_slice(body);
        out
    }

    /// Yields `step` bytes per read, returning `Pending` in between.
    struct Drip {
        data: Vec<u8>,
        position: usize,
        step: usize,
        ready: bool,
    }

    impl AsyncRead for Drip {
        fn poll_read(
            mut self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            buf: &mut ReadBuf<'_>,
        ) -> Poll<io::Result<()>> {
            self.ready = !self.ready;
            if !self.ready {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            let count = self.step.min(self.data.len() - self.position).min(buf.remaining());
            let position = self.position;
            buf.put_slice(&self.data[position..position + count]);
            self.position += count;
            Poll::Ready(Ok(()))
        }
    }

    fn drip(data: Vec<u8>, step: usize) -> Drip {
        Drip { data, position: 0, step, ready: false }
    }

    #[tokio::test]
    async fn fragmented_frames_are_reassembled() {
        let sizes = [8usize, 9, 4_000, 16_384, 16_385, 70_000, 8, 500_000];
        let bodies: Vec<Vec<u8>> =
            sizes.iter().map(|&n| (0..n).map(|i| (i * 7 + n) as u8).collect()).collect();
        let stream: Vec<u8> = bodies.iter().flat_map(|b| framed(b)).collect();
        for step in [1, 3, 4_097, 1 << 20] {
            let mut source = drip(stream.clone(), step);
            let mut reader = reader();
            for body in &bodies {
                let frame = reader.next(&mut source).await.expect("valid").expect("a frame");
                assert_eq!(&frame.body[..], &body[..]);
                assert_eq!(frame.charge.bytes(), body.len());
            }
            assert!(reader.next(&mut source).await.expect("clean end").is_none());
            assert_eq!(reader.budget.used(), 0);
        }
    }

    #[tokio::test]
    async fn canceled_read_loses_no_data() {
        let body = vec![5; 40_000];
        let mut source = drip(framed(&body), 1_000);
        let mut reader = reader();
        let frame = loop {
            tokio::select! {
                biased;
                frame = reader.next(&mut source) => break frame,
                () = std::future::ready(()) => tokio::task::yield_now().await,
            }
        };
        assert_eq!(frame.expect("valid").expect("a frame").body.len(), body.len());
    }

    #[tokio::test]
    async fn claimed_length_is_not_preallocated() {
        let mut reader = reader();
        let mut head = (LIMIT as u32).to_be_bytes().to_vec();
        head.extend_from_slice(&[0; 10]);
        let (mut client, mut server) = tokio::io::duplex(64);
        client.write_all(&head).await.expect("fits");
        let stalled = tokio::time::timeout(Duration::from_millis(20), reader.next(&mut server));
        assert!(stalled.await.is_err());
        let partial = reader.partial.as_ref().expect("begun");
        assert!(partial.body.capacity() <= FIRST_CHUNK_BYTES);
        assert_eq!(reader.budget.used(), FIRST_CHUNK_BYTES);
    }

    #[tokio::test]
    async fn oversized_length_is_rejected_before_reading_body() {
        for claimed in [LIMIT as u32 + 1, 200 << 20, i32::MAX as u32, u32::MAX] {
            let error = reader().next(&mut &claimed.to_be_bytes()[..]).await.expect_err("large");
            assert!(matches!(error, FrameError::TooLarge { .. }), "{error}");
            assert!(error.to_string().contains("socket.request.max.bytes"));
        }
    }

    #[tokio::test]
    async fn error_identifies_http_and_tls() {
        let error = reader().next(&mut &b"GET / HTTP/1.1\r\n"[..]).await.expect_err("http");
        assert!(error.to_string().contains("HTTP"), "{error}");
        let error = reader().next(&mut &[0x16, 3, 1, 2, 0][..]).await.expect_err("tls");
        assert!(error.to_string().contains("TLS"), "{error}");
    }

    #[tokio::test]
    async fn short_and_truncated_frames_are_errors() {
        for length in 0..8u32 {
            let error = reader().next(&mut &length.to_be_bytes()[..]).await.expect_err("short");
            assert!(matches!(error, FrameError::TooSmall(_)));
        }
        let whole = framed(&[1; 100]);
        for cut in 1..whole.len() {
            let error = reader().next(&mut &whole[..cut]).await.expect_err("cut");
            assert!(matches!(error, FrameError::Truncated), "{cut}: {error}");
        }
    }

    #[tokio::test]
    async fn random_streams_end_in_an_error_or_a_clean_close() {
        let mut state = 0x9e37_79b9_7f4a_7c15u64;
        for _ in 0..2_000 {
            let mut data = Vec::new();
            for _ in 0..40 {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                data.push((state >> 56) as u8 & if data.len() % 4 < 3 { 1 } else { 0xff });
            }
            let mut source = &data[..];
            let mut reader = reader();
            let mut frames = 0;
            while let Ok(Some(frame)) = reader.next(&mut source).await {
                frames += frame.body.len();
            }
            assert!(frames <= data.len());
        }
    }

    #[tokio::test]
    async fn partial_frame_has_deadline() {
        let mut reader = reader();
        let stall = Duration::from_secs(30);
        assert!(reader.deadline(stall).is_none());
        let (mut client, mut server) = tokio::io::duplex(64);
        client.write_all(&[0, 0]).await.expect("fits");
        let wait = Duration::from_millis(5);
        assert!(tokio::time::timeout(wait, reader.next(&mut server)).await.is_err());
        let halfway = reader.deadline(stall).expect("a length was begun");
        client.write_all(&[1, 0, 7]).await.expect("fits");
        assert!(tokio::time::timeout(wait, reader.next(&mut server)).await.is_err());
        assert!(reader.deadline(stall).expect("a frame was begun") > halfway);
    }
}

//! Frames: length, checksum, kind, payload.
//!
//! | offset | bytes | field |
//! |---|---|---|
//! | 0 | 4 | length of kind and payload, little endian |
//! | 4 | 4 | CRC-32C of kind and payload |
//! | 8 | 1 | kind |
//! | 9 | – | payload |

use std::collections::VecDeque;
use std::future::Future;
use std::io::{self, IoSlice};
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The connection preface: `HRR` and the protocol version.
pub const PREFACE: &[u8; 4] = b"HRR\x01";
/// Must not change, because all releases have to agree on it.
pub const MAX_FRAME_BYTES: usize = 136 << 20;
const _: () = assert!(headrace_controller::MAX_REPLICATED_BATCH_BYTES < MAX_FRAME_BYTES);
/// A write fails if it makes no progress for this long.
const WRITE_STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The frame size limit during the handshake.
pub(crate) const MAX_HELLO_BYTES: usize = 64 << 10;
/// Buffers grow in steps of this size, so that a claimed length cannot force a large allocation.
const READ_STEP_BYTES: usize = 1 << 20;
const HEADER_BYTES: usize = 8;
/// Parts up to this size are coalesced before they are written.
const GATHER_BYTES: usize = 4 << 10;

pub mod kind {
    pub const HELLO: u8 = 1;
    pub const WELCOME: u8 = 2;
    pub const REJECTED: u8 = 3;
    pub const RAFT: u8 = 4;
    pub const GOSSIP: u8 = 5;
    pub const REQUEST: u8 = 6;
    pub const RESPONSE: u8 = 7;
    pub const SHARD_HEARTBEAT: u8 = 8;
    /// An opaque request from a peer's server layer, and its response.
    pub const FORWARD: u8 = 9;
    pub const FORWARD_RESPONSE: u8 = 10;
    /// Handshake response: this node cannot verify the caller yet.
    pub const NOT_READY: u8 = 11;
    pub const ENTRIES: u8 = 12;
    /// The deadline of the request that follows (`deadline.rs`).
    pub const DEADLINE: u8 = 13;
    /// In place of a response: the request arrived after its deadline and was not executed.
    pub const EXPIRED: u8 = 14;
    /// From the receiver of a data connection (`credits.rs`).
    pub const CREDIT: u8 = 15;
}

fn invalid(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

/// Reads a frame of at most `max_bytes`.
///
/// # Errors
/// `InvalidData` for an oversized or corrupt frame, or a socket error.
pub async fn read_frame(
    stream: &mut (impl AsyncRead + Unpin),
    max_bytes: usize,
) -> io::Result<(u8, Bytes)> {
    read_in_steps(stream, max_bytes, READ_STEP_BYTES).await
}

/// Reads a frame from an admitted peer. An ordinary frame needs only one allocation.
pub(crate) async fn read_link_frame(
    stream: &mut (impl AsyncRead + Unpin),
) -> io::Result<(u8, Bytes)> {
    read_in_steps(stream, MAX_FRAME_BYTES, 4 * READ_STEP_BYTES).await
}

async fn read_in_steps(
    stream: &mut (impl AsyncRead + Unpin),
    max_bytes: usize,
    step_bytes: usize,
) -> io::Result<(u8, Bytes)> {
    let mut header = [0u8; HEADER_BYTES];
    stream.read_exact(&mut header).await?;
    let [l0, l1, l2, l3, c0, c1, c2, c3] = header;
    let len = u32::from_le_bytes([l0, l1, l2, l3]) as usize;
    let crc = u32::from_le_bytes([c0, c1, c2, c3]);
    if len == 0 || len > max_bytes {
        return Err(invalid(format!("invalid frame size {len}; the limit is {max_bytes} bytes")));
    }
    let mut body = BytesMut::with_capacity(len.min(step_bytes));
    while body.len() < len {
        body.reserve((len - body.len()).min(step_bytes));
        let mut part = (&mut *stream).take((len - body.len()) as u64);
        if part.read_buf(&mut body).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    if crc32c::crc32c(&body) != crc {
        return Err(invalid("frame checksum mismatch".into()));
    }
    let mut body = body.freeze();
    let kind = body.split_to(1)[0];
    Ok((kind, body))
}

/// Frames that are written together.
#[derive(Default)]
pub(crate) struct FrameBatch {
    chunks: VecDeque<Bytes>,
    coalesced: BytesMut,
    bytes: usize,
}

impl FrameBatch {
    /// Adds a frame of `parts` and returns its size. An oversized one fails with `InvalidData`.
    pub fn push(&mut self, kind: u8, parts: &[Bytes]) -> io::Result<usize> {
        let len = 1 + parts.iter().map(Bytes::len).sum::<usize>();
        if len > MAX_FRAME_BYTES {
            return Err(invalid(format!("frame too large to send: {len} bytes")));
        }
        let mut crc = crc32c::crc32c(&[kind]);
        for part in parts {
            crc = crc32c::crc32c_append(crc, part);
        }
        self.coalesced.put_u32_le(len as u32);
        self.coalesced.put_u32_le(crc);
        self.coalesced.put_u8(kind);
        for part in parts {
            if part.len() <= GATHER_BYTES {
                self.coalesced.extend_from_slice(part);
                continue;
            }
            self.chunks.push_back(self.coalesced.split().freeze());
            self.chunks.push_back(part.clone());
        }
        self.bytes += HEADER_BYTES + len;
        Ok(HEADER_BYTES + len)
    }

    pub fn len(&self) -> usize {
        self.bytes
    }

    fn take_chunks(&mut self) -> Chunks {
        self.chunks.push_back(self.coalesced.split().freeze());
        self.chunks.retain(|chunk| !chunk.is_empty());
        Chunks(std::mem::take(&mut self.chunks))
    }

    /// Writes what the socket takes at once, and returns whether that was everything. Otherwise
    /// [`FrameBatch::write_to`] must follow, which also reports a broken connection.
    pub fn try_write_to(&mut self, stream: &mut (impl AsyncWrite + Unpin)) -> bool {
        let (mut chunks, cx) = (self.take_chunks(), &mut Context::from_waker(Waker::noop()));
        let _ = pin!(stream.write_buf(&mut chunks)).poll(cx);
        (self.bytes, self.chunks) = (chunks.remaining(), chunks.0);
        self.bytes == 0 && matches!(pin!(stream.flush()).poll(cx), Poll::Ready(Ok(())))
    }

    /// Writes all frames and returns their size. Times out only if the socket stalls.
    pub async fn write_to(mut self, stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<usize> {
        let mut chunks = self.take_chunks();
        while chunks.has_remaining() {
            if with_timeout(WRITE_STALL_TIMEOUT, stream.write_buf(&mut chunks)).await? == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
        }
        // TLS buffers data while the socket is full.
        with_timeout(WRITE_STALL_TIMEOUT, stream.flush()).await?;
        Ok(self.bytes)
    }
}

/// Non-empty chunks for a vectored write.
struct Chunks(VecDeque<Bytes>);

impl Buf for Chunks {
    fn remaining(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }

    fn chunk(&self) -> &[u8] {
        self.0.front().map_or(&[], |chunk| chunk)
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let filled = slices.iter_mut().zip(&self.0);
        filled.map(|(slice, chunk)| *slice = IoSlice::new(chunk)).count()
    }

    fn advance(&mut self, mut count: usize) {
        while count > 0 {
            let front = self.0.front_mut().expect("count is within the remaining bytes");
            if count < front.len() {
                front.advance(count);
                return;
            }
            count -= front.len();
            self.0.pop_front();
        }
    }
}

/// Writes one frame and returns its size.
pub async fn write_frame(
    stream: &mut (impl AsyncWrite + Unpin),
    kind: u8,
    parts: &[Bytes],
) -> io::Result<usize> {
    let mut frame = FrameBatch::default();
    frame.push(kind, parts)?;
    frame.write_to(stream).await
}

/// Awaits `future`, failing with `TimedOut` after `timeout`.
pub(crate) async fn with_timeout<T>(
    timeout: Duration,
    future: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    match tokio::time::timeout(timeout, future).await {
        Ok(result) => result,
        Err(_) => Err(io::ErrorKind::TimedOut.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run<T>(future: impl Future<Output = T>) -> T {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        runtime.expect("runtime").block_on(future)
    }

    fn written(parts: &[Bytes]) -> Vec<u8> {
        let mut out = Vec::new();
        let len = run(write_frame(&mut out, kind::RAFT, parts)).expect("writes");
        assert_eq!(len, out.len());
        out
    }

    #[test]
    fn frames_round_trip_with_any_part_size() {
        let sizes = [0, 1, 100, GATHER_BYTES, GATHER_BYTES + 1, 3 << 20, 5];
        let parts: Vec<Bytes> =
            sizes.iter().map(|&n| Bytes::from(vec![n as u8 ^ 0x55; n])).collect();
        let bytes = written(&parts);
        let (kind, body) = run(read_frame(&mut &bytes[..], MAX_FRAME_BYTES)).expect("reads");
        assert_eq!(kind, kind::RAFT);
        assert_eq!(body, parts.concat());
    }

    #[test]
    fn batched_frames_survive_partial_writes() {
        let sizes = [1, GATHER_BYTES, 3 * GATHER_BYTES, 0, 100_000];
        let mut outgoing = FrameBatch::default();
        for (kind, &size) in (4..).zip(&sizes) {
            let parts = [Bytes::from(vec![kind; size]), Bytes::from_static(b"end")];
            outgoing.push(kind, &parts).expect("within the size limit");
        }
        let (writer, mut reader) = tokio::io::duplex(97);
        // Buffer until flushed, as TLS does.
        let mut writer = tokio::io::BufWriter::new(writer);
        run(async {
            let len = outgoing.len();
            let write = outgoing.write_to(&mut writer);
            let read = async {
                for (kind, &size) in (4..).zip(&sizes) {
                    let (actual, body) =
                        read_frame(&mut reader, MAX_FRAME_BYTES).await.expect("reads");
                    assert_eq!((actual, &body[size..]), (kind, &b"end"[..]));
                    assert!(body[..size].iter().all(|&byte| byte == kind));
                }
            };
            let both = async { tokio::join!(write, read) };
            let both = tokio::time::timeout(Duration::from_secs(20), both).await;
            assert_eq!(both.expect("all data is flushed").0.expect("written"), len);
        });
    }

    #[test]
    fn corruption_and_invalid_lengths_are_detected() {
        let mut bytes = written(&[Bytes::from_static(b"payload")]);
        assert!(run(read_frame(&mut &bytes[..bytes.len() - 1], 100)).is_err(), "truncated");
        assert!(run(read_frame(&mut &bytes[..], 5)).is_err(), "too long");
        let last = bytes.len() - 1;
        bytes[last] ^= 1;
        assert!(run(read_frame(&mut &bytes[..], 100)).is_err(), "damaged");
        let oversized = [0xff, 0xff, 0xff, 0x07, 0, 0, 0, 0, 4];
        assert!(run(read_frame(&mut &oversized[..], MAX_FRAME_BYTES)).is_err(), "claims 128 MiB");
    }
}

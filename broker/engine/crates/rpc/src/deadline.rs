//! Request deadlines: a request that its caller has timed out must not be executed later.
//!
//! Nodes share no clock, so a deadline is relative to the last frame that the server sent on the
//! connection. The server measures from before it sent that frame and the client from after it
//! received it, so the server's deadline is never the later one.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

use crate::frame::{kind, read_frame, write_frame, MAX_FRAME_BYTES};

/// Returns the payload of a deadline frame: milliseconds, 4 bytes, little endian.
pub(crate) fn encode(since_last_frame: Duration) -> Bytes {
    let ms = u32::try_from(since_last_frame.as_millis()).unwrap_or(u32::MAX);
    Bytes::copy_from_slice(&ms.to_le_bytes())
}

/// The server's side of a request connection.
pub(crate) struct RequestStream<S> {
    stream: S,
    last_sent: Instant,
    /// The current request's deadline. Releases before 0.3.0 send none.
    deadline: Option<Instant>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> RequestStream<S> {
    /// `handshake_at` is the time just before the handshake response was sent.
    pub fn new(stream: S, handshake_at: Instant) -> Self {
        RequestStream { stream, last_sent: handshake_at, deadline: None }
    }

    /// Returns kind and payload of the next request that arrives before its deadline.
    pub async fn next(&mut self) -> io::Result<(u8, Bytes)> {
        loop {
            let (kind, body) = read_frame(&mut self.stream, MAX_FRAME_BYTES).await?;
            if kind == kind::DEADLINE {
                let ms = body[..].try_into().map_err(|_| io::ErrorKind::InvalidData)?;
                let allowed = Duration::from_millis(u32::from_le_bytes(ms).into());
                self.deadline = Some(self.last_sent + allowed);
            } else if self.remaining().is_zero() {
                tracing::info!("discarded a request from a peer: it arrived after its deadline");
                self.respond(kind::EXPIRED, Bytes::new()).await?;
            } else {
                return Ok((kind, body));
            }
        }
    }

    /// Returns the time until the current request's deadline.
    pub fn remaining(&self) -> Duration {
        self.deadline
            .map_or(Duration::MAX, |deadline| deadline.saturating_duration_since(Instant::now()))
    }

    /// Sends the response to the current request.
    pub async fn respond(&mut self, kind: u8, body: Bytes) -> io::Result<()> {
        (self.last_sent, self.deadline) = (Instant::now(), None);
        write_frame(&mut self.stream, kind, &[body]).await.map(drop)
    }
}

//! The interface between the network layer and the Kafka API.

use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::watch;

use super::file_chunk::FileChunk;
use super::response_memory::{MemoryLease, SendWindow};

/// The other end of a connection, as the service sees it.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Connection ID, unique within this process.
    pub connection: u64,
    /// Remote address.
    pub address: SocketAddr,
    /// The name of the listener that accepted the connection.
    pub listener: Arc<str>,
    /// Becomes true on disconnect or shutdown, at which point long polls should return.
    pub closing: watch::Receiver<bool>,
    pub send_window: Arc<SendWindow>,
    /// The client certificate's subject, for example `CN=ann,O=Acme`.
    pub subject: Option<String>,
    /// Responses go to a socket unchanged.
    pub is_plaintext: bool,
}

pub type ReplyFuture = Pin<Box<dyn Future<Output = Reply> + Send>>;

/// The result of dispatching a frame.
pub enum Call {
    /// Run the request. The future must do nothing until polled; first polls happen in arrival
    /// order.
    Run {
        reply: ReplyFuture,
        /// Whether it may run concurrently with adjacent pipelined requests. All other requests run
        /// one at a time, as in Apache Kafka.
        pipelined: bool,
    },
    /// Close the connection and log this reason.
    Close(String),
}

/// The outcome of a request.
pub enum Reply {
    /// The response chunks, starting with the length prefix, and their memory lease.
    Send(Vec<Bytes>, MemoryLease),
    /// Like `Send`, with a file in place of each empty chunk. Requires [`Peer::is_plaintext`].
    SendWithFiles(Vec<Bytes>, Vec<FileChunk>, MemoryLease),
    /// Like `Send`, but closes the connection afterward.
    SendAndClose(Vec<Bytes>, MemoryLease),
    /// No response is expected (acks=0).
    Nothing,
    /// Close the connection, because no response can express the error.
    Close(String),
}

impl Reply {
    /// Attaches the files that the response's external records stand for.
    pub fn with_files(self, files: Vec<FileChunk>) -> Reply {
        match self {
            Reply::Send(chunks, lease) if !files.is_empty() => {
                Reply::SendWithFiles(chunks, files, lease)
            }
            other => other,
        }
    }

    /// Makes the connection close after this reply.
    pub fn then_close(self) -> Reply {
        match self {
            Reply::Send(chunks, lease) => Reply::SendAndClose(chunks, lease),
            other => other,
        }
    }
}

/// Handles frames. One instance serves all connections.
pub trait Service: Send + Sync + 'static {
    /// State of one connection.
    type Session: Send + Sync + 'static;

    /// Resolves when requests can be served. No connections are accepted before that.
    fn ready(&self) -> impl Future<Output = ()> + Send;

    /// Creates the session for a new connection. It is dropped on disconnect.
    fn open(&self, peer: Peer) -> Arc<Self::Session>;

    /// Unauthenticated connections have a smaller frame limit and a time limit.
    fn is_authenticated(&self, session: &Self::Session) -> bool;

    /// Returns when reading from a throttled connection resumes.
    fn muted_until(&self, _session: &Self::Session) -> Option<Instant> {
        None
    }

    /// Returns how long to hold a new connection before closing it, or zero to accept it.
    fn connection_throttle(&self, _address: IpAddr) -> Duration {
        Duration::ZERO
    }

    /// Dispatches a frame. Must not block.
    fn call(&self, session: &Arc<Self::Session>, frame: Bytes) -> Call;

    /// Records transferred bytes in the metrics.
    fn traffic(&self, session: &Self::Session, read_bytes: usize, written_bytes: usize);
}

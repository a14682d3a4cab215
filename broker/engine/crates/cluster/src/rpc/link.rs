//! Links: one-way connections to peers, each with a bounded send queue.
//!
//! Frames that do not fit are dropped, because Raft retransmits. A broken link drops its stale
//! frames and reconnects with exponential backoff.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, RwLock};
use std::time::Duration;

use bytes::Bytes;
use headrace_tls::Stream;
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::frame::FrameBatch;
use super::hello::Hello;
use super::transport::Transport;
use crate::image::{HostPort, NodeId};
use crate::metrics::Metrics;

/// Maximum queued frames per peer.
const MAX_FRAMES: usize = 4096;
/// Maximum queued bytes per peer.
const MAX_BYTES: usize = 64 << 20;
/// Queued frames are batched into writes of about this size.
const WRITE_BATCH_BYTES: usize = 256 << 10;
/// Rejections that persist this long are logged as an error.
const REJECTION_GRACE: Duration = Duration::from_secs(10);
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// Rate limit for logging oversized frames.
const OVERSIZE_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The node's interface to its links.
pub(crate) trait LinkHost: Send + Sync + 'static {
    fn hello(&self) -> Hello;
    fn address(&self, node: NodeId) -> Option<HostPort>;
    /// Called when the link to `node` at `address` breaks or cannot be opened.
    fn unreachable(&self, node: NodeId, address: Option<&HostPort>, reason: io::ErrorKind);
}

#[derive(Debug)]
struct Queue {
    frames: mpsc::Sender<(u8, Vec<Bytes>)>,
    bytes: Arc<AtomicUsize>,
    task: tokio::task::AbortHandle,
}

/// All links of a node.
#[derive(Debug)]
pub(crate) struct Links {
    queues: RwLock<BTreeMap<NodeId, Queue>>,
    transport: Arc<Transport>,
    metrics: Arc<Metrics>,
}

impl Drop for Links {
    fn drop(&mut self) {
        self.close();
    }
}

impl Links {
    pub fn new(transport: Arc<Transport>, metrics: Arc<Metrics>) -> Links {
        Links { queues: RwLock::default(), transport, metrics }
    }

    /// Opens a link to `node` unless there is one.
    pub fn open(&self, node: NodeId, host: &Arc<dyn LinkHost>, rt: &tokio::runtime::Handle) {
        let is_open = |queues: &BTreeMap<NodeId, Queue>| queues.contains_key(&node);
        if is_open(&self.queues.read().unwrap_or_else(|e| e.into_inner())) {
            return;
        }
        let mut queues = self.queues.write().unwrap_or_else(|e| e.into_inner());
        if is_open(&queues) {
            return;
        }
        let (frames, receiver) = mpsc::channel(MAX_FRAMES);
        let bytes = Arc::new(AtomicUsize::new(0));
        let link = Link {
            node,
            host: Arc::downgrade(host),
            frames: receiver,
            bytes: bytes.clone(),
            transport: self.transport.clone(),
            metrics: self.metrics.clone(),
            oversize_logged_at: None,
        };
        let task = rt.spawn(link.run()).abort_handle();
        queues.insert(node, Queue { frames, bytes, task });
    }

    /// Queues a frame, or drops it if the queue is full. The last frame may exceed the byte limit;
    /// otherwise large frames could starve.
    pub fn send(&self, node: NodeId, kind: u8, parts: Vec<Bytes>) {
        let queues = self.queues.read().unwrap_or_else(|e| e.into_inner());
        let Some(queue) = queues.get(&node) else { return };
        let size: usize = parts.iter().map(Bytes::len).sum();
        let full = queue.bytes.fetch_add(size, Ordering::Relaxed) >= MAX_BYTES;
        if full || queue.frames.try_send((kind, parts)).is_err() {
            queue.bytes.fetch_sub(size, Ordering::Relaxed);
            self.metrics.record_dropped_frame(size);
        }
    }

    /// Returns the linked peers.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.queues.read().unwrap_or_else(|e| e.into_inner()).keys().copied().collect()
    }

    pub fn count(&self) -> usize {
        self.queues.read().unwrap_or_else(|e| e.into_inner()).len()
    }

    /// Closes the links to all peers that are not in `nodes`.
    pub fn retain(&self, nodes: &BTreeSet<NodeId>) {
        let mut queues = self.queues.write().unwrap_or_else(|e| e.into_inner());
        queues.retain(|node, queue| {
            let keep = nodes.contains(node);
            if !keep {
                queue.task.abort();
            }
            keep
        });
    }

    /// Closes all links.
    pub fn close(&self) {
        let queues = std::mem::take(&mut *self.queues.write().unwrap_or_else(|e| e.into_inner()));
        for queue in queues.values() {
            queue.task.abort();
        }
    }
}

/// Logs connection failures once per cause instead of once per attempt.
#[derive(Default)]
struct FailureLog {
    text: String,
    rejected_since: Option<Instant>,
    escalated: bool,
}

impl FailureLog {
    fn record(&mut self, node: NodeId, error: &io::Error) {
        let text = error.to_string();
        if text != self.text {
            tracing::info!(node, "cannot connect to node: {text}");
            self.text = text;
        }
        if error.kind() != io::ErrorKind::PermissionDenied {
            self.rejected_since = None;
            return;
        }
        // Rejections are normal until all peers have learned of a newly joined node.
        let since = *self.rejected_since.get_or_insert_with(Instant::now);
        if !self.escalated && since.elapsed() > REJECTION_GRACE {
            self.escalated = true;
            tracing::error!(node, "node keeps rejecting the connection: {}", self.text);
        }
    }
}

struct Link {
    node: NodeId,
    host: std::sync::Weak<dyn LinkHost>,
    frames: mpsc::Receiver<(u8, Vec<Bytes>)>,
    bytes: Arc<AtomicUsize>,
    transport: Arc<Transport>,
    metrics: Arc<Metrics>,
    /// When an oversized frame was last logged.
    oversize_logged_at: Option<Instant>,
}

impl Link {
    async fn run(mut self) {
        let mut backoff = INITIAL_BACKOFF;
        let mut failures = FailureLog::default();
        loop {
            let Some(host) = self.host.upgrade() else { return };
            let (address, hello) = (host.address(self.node), host.hello());
            drop(host);
            let outcome = match &address {
                Some(address) => self.serve(address, &hello, &mut backoff, &mut failures).await,
                None => Err(io::Error::new(io::ErrorKind::NotFound, "unknown node address")),
            };
            let Err(error) = outcome else { return };
            failures.record(self.node, &error);
            self.drop_queued();
            if let Some(host) = self.host.upgrade() {
                host.unreachable(self.node, address.as_ref(), error.kind());
            }
            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }

    fn drop_queued(&mut self) {
        while let Ok((_, parts)) = self.frames.try_recv() {
            let size: usize = parts.iter().map(Bytes::len).sum();
            self.bytes.fetch_sub(size, Ordering::Relaxed);
            self.metrics.record_dropped_frame(size);
        }
    }

    /// Sends frames until the connection fails (`Err`) or the node stops (`Ok`).
    async fn serve(
        &mut self,
        address: &HostPort,
        hello: &Hello,
        backoff: &mut Duration,
        failures: &mut FailureLog,
    ) -> io::Result<()> {
        let (mut stream, peer) = self.transport.connect(address, hello).await?;
        if peer.node_id != Some(self.node) {
            let reason = format!("{address} is node {:?}, not {}", peer.node_id, self.node);
            return Err(io::Error::new(io::ErrorKind::NotFound, reason));
        }
        *backoff = INITIAL_BACKOFF;
        *failures = FailureLog::default();
        tracing::info!(node = self.node, %address, "connected to node");
        let mut end = [0u8; 1];
        loop {
            let next = tokio::select! {
                next = self.frames.recv() => next,
                // The peer never writes to a link, so a completed read means that it disconnected.
                _ = stream.read(&mut end) => {
                    return Err(io::ErrorKind::ConnectionReset.into());
                }
            };
            let Some(next) = next else { return Ok(()) };
            self.write(&mut stream, next).await?;
        }
    }

    /// Writes a frame together with those queued behind it.
    async fn write(&mut self, stream: &mut Stream, next: (u8, Vec<Bytes>)) -> io::Result<()> {
        let mut outgoing = FrameBatch::default();
        let mut size = 0;
        let mut next = Some(next);
        while let Some((kind, parts)) = next {
            let len = parts.iter().map(Bytes::len).sum::<usize>();
            size += len;
            // Keep the link up for other partitions' frames.
            if let Err(error) = outgoing.push(kind, &parts) {
                self.metrics.record_dropped_frame(len);
                self.log_oversized(&error);
            }
            next =
                if outgoing.len() < WRITE_BATCH_BYTES { self.frames.try_recv().ok() } else { None };
        }
        let written = outgoing.write_to(stream).await;
        self.bytes.fetch_sub(size, Ordering::Relaxed);
        self.metrics.rpc_sent_bytes.inc_by(written? as u64);
        Ok(())
    }

    fn log_oversized(&mut self, error: &io::Error) {
        if self.oversize_logged_at.is_none_or(|logged| logged.elapsed() > OVERSIZE_LOG_INTERVAL) {
            self.oversize_logged_at = Some(Instant::now());
            tracing::error!(
                node = self.node,
                %error,
                "a partition cannot be replicated: its log has a batch that is too large"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;
    use crate::rpc::frame::{kind, read_frame, MAX_FRAME_BYTES};
    use crate::rpc::hello::{self, Purpose};

    struct FakeHost(HostPort);

    fn greeting(node_id: NodeId, rpc: HostPort) -> Hello {
        let node_uuid = uuid::Uuid::from_u128(1 + node_id as u128);
        Hello {
            purpose: Purpose::Link,
            node_uuid,
            node_id: Some(node_id),
            cluster_uuid: None,
            rpc,
            deadlines: true,
        }
    }

    impl LinkHost for FakeHost {
        fn hello(&self) -> Hello {
            greeting(0, self.0.clone())
        }

        fn address(&self, _: NodeId) -> Option<HostPort> {
            Some(self.0.clone())
        }

        fn unreachable(&self, node: NodeId, _: Option<&HostPort>, _: io::ErrorKind) {
            panic!("the link to {node} ended");
        }
    }

    #[tokio::test]
    async fn oversized_frame_is_dropped_without_closing_the_link() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("bound").port();
        let address = HostPort { host: "127.0.0.1".into(), port };
        let metrics = Arc::new(Metrics::default());
        let links = Links::new(Transport::plaintext(), metrics.clone());
        let host: Arc<dyn LinkHost> = Arc::new(FakeHost(address.clone()));
        links.open(1, &host, &tokio::runtime::Handle::current());
        // The zeroed pages are never touched, so they use no memory.
        let part = Bytes::from(vec![0; MAX_FRAME_BYTES / 2]);
        let small = |byte| vec![Bytes::from(vec![byte])];
        links.send(1, kind::RAFT, small(1));
        links.send(1, kind::RAFT, vec![part.clone(), part]);
        let (mut stream, _) = listener.accept().await.expect("a link");
        hello::receive(&mut stream).await.expect("a hello");
        hello::respond(&mut stream, Ok(&greeting(1, address))).await.expect("open");
        for byte in [1, 2] {
            let (kind, body) = read_frame(&mut stream, MAX_FRAME_BYTES).await.expect("link is up");
            assert_eq!((kind, &body[..]), (kind::RAFT, &[byte][..]));
            links.send(1, kind::RAFT, small(byte + 1));
        }
        assert_eq!(metrics.rpc_dropped_frames.get(), 1);
        assert_eq!(metrics.rpc_dropped_bytes.get(), MAX_FRAME_BYTES as u64);
    }
}

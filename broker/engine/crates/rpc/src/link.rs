//! Links: a node's control and data connections to each peer.
//!
//! A broken link drops its stale frames and reconnects with exponential backoff.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, Weak};
use std::time::Duration;

use bytes::Bytes;
use headrace_controller::image::{HostPort, NodeId};
use headrace_env::TaskSet;
use headrace_tls::Stream;
use tokio::io::{AsyncReadExt, BufReader};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::credits::Grant;
use crate::frame::{kind, read_frame, with_timeout, MAX_HELLO_BYTES};
use crate::hello::{Hello, Purpose};
use crate::outlet::{Frame, Outlet};
use crate::transport::Transport;
use crate::window::{Charge, Window, Windows, INITIAL_BYTES};
use crate::{Channel, Counters};

/// Rejections that persist this long are logged as an error.
const REJECTION_GRACE: Duration = Duration::from_secs(10);
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// A data connection fails if the receiver reports no progress for this long.
const GRANT_TIMEOUT: Duration = Duration::from_secs(3);

/// The node's interface to its links.
pub trait LinkHost: Send + Sync + 'static {
    fn hello(&self) -> Hello;
    fn address(&self, node: NodeId) -> Option<HostPort>;
    /// Called when the link to `node` at `address` breaks or cannot be opened.
    fn unreachable(&self, node: NodeId, address: Option<&HostPort>, reason: io::ErrorKind);
}

/// The send queues of one link.
struct Outlets {
    control: Outlet,
    /// The live connections, and then equally many for catch-up.
    data: Vec<(Arc<Outlet>, Arc<Window>)>,
}

/// Closes its link when dropped.
struct LinkHandle {
    outlets: Arc<Outlets>,
    task: AbortHandle,
}

impl Drop for LinkHandle {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// All links of a node.
pub struct Links {
    links: RwLock<BTreeMap<NodeId, LinkHandle>>,
    pub windows: Arc<Windows>,
    transport: Arc<Transport>,
    counters: Counters,
}

impl Links {
    /// Each link has up to `data_connections` for each data channel.
    pub fn new(transport: Arc<Transport>, data_connections: usize, counters: Counters) -> Links {
        let windows = Arc::new(Windows::new(data_connections));
        Links { links: RwLock::default(), windows, transport, counters }
    }

    fn read(&self) -> RwLockReadGuard<'_, BTreeMap<NodeId, LinkHandle>> {
        self.links.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, BTreeMap<NodeId, LinkHandle>> {
        self.links.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens a link to `node` unless there is one.
    pub fn open(&self, node: NodeId, host: &Arc<dyn LinkHost>, rt: &tokio::runtime::Handle) {
        if self.read().contains_key(&node) {
            return;
        }
        self.write().entry(node).or_insert_with(|| {
            let outlet = |channel| Outlet::new(channel, self.counters.clone());
            let data = [Channel::Live, Channel::CatchUp].into_iter().flat_map(|channel| {
                (0..self.windows.connections).map(move |number| {
                    (Arc::new(outlet(channel)), self.windows.get(node, channel, number))
                })
            });
            let outlets =
                Arc::new(Outlets { control: outlet(Channel::Control), data: data.collect() });
            let link = Link {
                node,
                host: Arc::downgrade(host),
                outlets: outlets.clone(),
                transport: self.transport.clone(),
                data_tasks: TaskSet::new(),
                backoff: INITIAL_BACKOFF,
                failures: FailureLog::default(),
            };
            LinkHandle { outlets, task: headrace_env::spawn_on(rt, link.run()).abort_handle() }
        });
    }

    /// Sends a frame on the control connection, or drops it if the queue is full.
    pub fn send(&self, node: NodeId, kind: u8, parts: Vec<Bytes>) {
        if let Some(link) = self.read().get(&node) {
            link.outlets.control.send(Frame { kind, parts, charge: Charge::default() });
        }
    }

    /// Sends a shard's Raft messages. On a data channel, `charge` must cover exactly their size.
    pub fn send_raft(
        &self,
        node: NodeId,
        channel: Channel,
        shard: usize,
        parts: Vec<Bytes>,
        charge: Charge,
    ) {
        let links = self.read();
        let Some(LinkHandle { outlets, .. }) = links.get(&node) else { return };
        let (frame, count) = (Frame { kind: kind::RAFT, parts, charge }, self.windows.connections);
        let unsent = match channel {
            Channel::Live => outlets.data[shard % count].0.send(frame),
            Channel::CatchUp => outlets.data[count + shard % count].0.send(frame),
            Channel::Control => Some(frame),
        };
        if let Some(frame) = unsent {
            outlets.control.send(frame);
        }
    }

    /// Returns the linked peers.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.read().keys().copied().collect()
    }

    pub fn count(&self) -> usize {
        self.read().len()
    }

    /// Closes the links to all peers that are not in `nodes`.
    pub fn retain(&self, nodes: &BTreeSet<NodeId>) {
        self.write().retain(|node, _| nodes.contains(node));
    }

    /// Closes all links.
    pub fn close(&self) {
        self.write().clear();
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

/// Opens connections to one peer.
#[derive(Clone)]
struct Dialer {
    node: NodeId,
    address: HostPort,
    hello: Hello,
    transport: Arc<Transport>,
}

impl Dialer {
    async fn connect(&self, channel: Channel) -> io::Result<(Stream, Hello)> {
        let purpose = match channel {
            Channel::Control => Purpose::Link,
            Channel::Live => Purpose::Live,
            Channel::CatchUp => Purpose::CatchUp,
        };
        let Dialer { node, address, hello, transport } = self;
        let (stream, peer) =
            transport.connect(address, &Hello { purpose, ..hello.clone() }).await?;
        if peer.node_id != Some(*node) {
            let reason = format!("{address} is node {:?}, not {node}", peer.node_id);
            return Err(io::Error::new(io::ErrorKind::NotFound, reason));
        }
        Ok((stream, peer))
    }

    /// Runs a data connection from its first frame until it fails.
    async fn serve_data(self, outlet: Arc<Outlet>, window: Arc<Window>) -> io::Result<()> {
        outlet.first_frame().await;
        let (reader, writer) = tokio::io::split(self.connect(outlet.channel).await?.0);
        let mut reader = BufReader::with_capacity(256, reader);
        let grants = async {
            loop {
                let (kind, body) =
                    with_timeout(GRANT_TIMEOUT, read_frame(&mut reader, MAX_HELLO_BYTES)).await?;
                let grant = Grant::decode(body).filter(|_| kind == kind::CREDIT);
                let grant = grant.ok_or(io::ErrorKind::InvalidData)?;
                window.set_limit(grant.window);
                outlet.release(grant.released);
            }
        };
        tokio::select! {
            biased;
            ended = grants => ended,
            ended = outlet.run(writer) => ended,
        }
    }
}

struct Link {
    node: NodeId,
    host: Weak<dyn LinkHost>,
    outlets: Arc<Outlets>,
    transport: Arc<Transport>,
    data_tasks: TaskSet<io::Result<()>>,
    backoff: Duration,
    failures: FailureLog,
}

impl Link {
    async fn run(mut self) {
        loop {
            let Some(host) = self.host.upgrade() else { return };
            let (node, transport) = (self.node, self.transport.clone());
            let (address, hello) = (host.address(node), host.hello());
            drop(host);
            let outcome = match address.clone() {
                Some(address) => self.serve(Dialer { node, address, hello, transport }).await,
                None => Err(io::Error::new(io::ErrorKind::NotFound, "unknown node address")),
            };
            let error = outcome.err().unwrap_or(io::ErrorKind::ConnectionReset.into());
            self.failures.record(node, &error);
            self.data_tasks.shutdown().await;
            for (outlet, window) in &self.outlets.data {
                window.set_limit(INITIAL_BYTES);
                outlet.reset().await;
            }
            self.outlets.control.reset().await;
            if let Some(host) = self.host.upgrade() {
                host.unreachable(node, address.as_ref(), error.kind());
            }
            tokio::time::sleep(self.backoff).await;
            self.backoff = (self.backoff * 2).min(MAX_BACKOFF);
        }
    }

    /// Sends frames until the peer disconnects or any connection fails.
    async fn serve(&mut self, dialer: Dialer) -> io::Result<()> {
        let (stream, peer) = dialer.connect(Channel::Control).await?;
        (self.backoff, self.failures) = (INITIAL_BACKOFF, FailureLog::default());
        tracing::info!(node = self.node, address = %dialer.address, "connected to node");
        for (outlet, window) in self.outlets.data.iter().filter(|_| peer.credits) {
            outlet.enable();
            self.data_tasks.spawn(dialer.clone().serve_data(outlet.clone(), window.clone()));
        }
        let (mut reader, writer) = tokio::io::split(stream);
        tokio::select! {
            biased;
            // The peer never writes here, so a completed read means that it disconnected.
            _ = reader.read_u8() => Ok(()),
            Some(ended) = self.data_tasks.join_next() => ended?,
            ended = self.outlets.control.run(writer) => ended,
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;
    use crate::frame::MAX_FRAME_BYTES;
    use crate::hello;

    struct FakeHost(HostPort);

    fn greeting(node_id: NodeId, rpc: HostPort) -> Hello {
        let node_uuid = uuid::Uuid::from_u128(1 + node_id as u128);
        Hello {
            incarnation: 1,
            purpose: Purpose::Link,
            node_uuid,
            node_id: Some(node_id),
            cluster_uuid: None,
            rpc,
            deadlines: true,
            credits: false,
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
    async fn an_older_peer_gets_all_but_oversized_frames_on_one_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("bound").port();
        let address = HostPort { host: "127.0.0.1".into(), port };
        let counters = Counters::default();
        let links = Links::new(Transport::plaintext(), 1, counters.clone());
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
        let window = links.windows.get(1, Channel::CatchUp, 0);
        for byte in [1, 2] {
            let (kind, body) = read_frame(&mut stream, MAX_FRAME_BYTES).await.expect("link is up");
            assert_eq!((kind, &body[..]), (kind::RAFT, &[byte][..]));
            // This peer has no data connections.
            let charge = window.charge(INITIAL_BYTES);
            links.send_raft(1, Channel::CatchUp, 0, small(byte + 1), charge);
        }
        read_frame(&mut stream, MAX_FRAME_BYTES).await.expect("link is up");
        assert!(window.is_open());
        assert_eq!(counters.dropped_frames.get(), 1);
        assert_eq!(counters.dropped_bytes.get(), MAX_FRAME_BYTES as u64);
    }
}

//! The RPC server: authenticates peers, reads their links and handles their requests.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use headrace_env::{Listener, Socket};
use headrace_raft::{decode_message, FrameDecoder, RaftMessage};
use headrace_tls::Stream;
use tokio::io::BufReader;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::deadline::RequestStream;
use super::frame::{kind, read_frame, with_timeout, MAX_FRAME_BYTES};
use super::gossip::Gossip;
use super::heartbeat;
use super::hello::{self, Hello, Purpose};
use super::messages::{Request, Response};
use super::transport::Transport;
use crate::image::{HostPort, NodeId, ReplicaGroupId};

/// Maximum concurrent inbound connections.
const MAX_CONNECTIONS: usize = 1024;
/// Read buffer size per link.
const LINK_READ_BYTES: usize = 64 << 10;
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// Backoff after a failed accept, typically from running out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// The node's interface to the RPC server.
pub(crate) trait ServerHost: Send + Sync + 'static {
    /// Checks a caller and returns this node's hello.
    ///
    /// # Errors
    /// `PermissionDenied` for a permanent rejection, `NotConnected` if it cannot be verified yet.
    fn admit(&self, caller: &Hello) -> io::Result<Hello>;
    /// Returns the RPC addresses of the other seeds and members.
    fn peer_addresses(&self) -> Vec<HostPort>;
    /// Returns whether the caller has been removed from the cluster.
    fn is_removed(&self, caller: &Hello) -> bool;
    /// Returns whether the caller may send this request. Checked for each one, since connections
    /// outlive membership.
    fn authorize(&self, caller: &Hello, request: &Request) -> bool;
    /// Delivers a peer's Raft messages in order. Waits while the shard queues are full.
    fn raft(
        &self,
        from: NodeId,
        messages: Vec<(ReplicaGroupId, RaftMessage)>,
        bytes: usize,
    ) -> impl std::future::Future<Output = ()> + Send;
    /// Handles a heartbeat from a peer's shard.
    fn shard_heartbeat(&self, from: NodeId, shard: u64, shards: u64);
    fn gossip(&self, from: NodeId, gossip: Gossip);
    fn request(
        self: Arc<Self>,
        caller: Hello,
        request: Request,
    ) -> impl std::future::Future<Output = Response> + Send;
    /// Handles a request whose response is an `ENTRIES` frame.
    fn entries(
        self: Arc<Self>,
        request: Request,
    ) -> impl std::future::Future<Output = Result<Bytes, String>> + Send;
    /// Handles a request from a peer's server layer. An error closes the connection.
    fn forwarded(
        self: Arc<Self>,
        caller: &Hello,
        body: Bytes,
    ) -> impl std::future::Future<Output = Result<Bytes, String>> + Send;
    /// Counts received bytes.
    fn record_received(&self, bytes: usize);
}

/// Serves until it is aborted.
pub(crate) async fn serve<H: ServerHost>(
    listener: Box<dyn Listener>,
    transport: Arc<Transport>,
    host: Arc<H>,
) {
    let slots = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let mut connections = tokio::task::JoinSet::new();
    let warned_at = Arc::new(Mutex::new(None));
    loop {
        while connections.try_join_next().is_some() {}
        let Ok(slot) = slots.clone().acquire_owned().await else { return };
        match listener.accept().await {
            Ok((stream, address)) => {
                let (transport, host, warned_at) =
                    (transport.clone(), host.clone(), warned_at.clone());
                connections.spawn(async move {
                    let _slot = slot;
                    if let Err(error) = connection(stream, &transport, host).await {
                        log_disconnect(address, &error, &warned_at);
                    }
                });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a node's connection");
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

/// Logs a closed connection. Rejections are rate-limited warnings.
fn log_disconnect(address: SocketAddr, error: &io::Error, warned_at: &Mutex<Option<Instant>>) {
    let mut warned_at = warned_at.lock().unwrap_or_else(PoisonError::into_inner);
    let is_due = warned_at.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL);
    if is_due && error.kind() == io::ErrorKind::PermissionDenied {
        *warned_at = Some(Instant::now());
        tracing::warn!(%address, %error, "rejected an RPC connection");
    } else {
        tracing::debug!(%address, %error, "connection ended");
    }
}

async fn connection<H: ServerHost>(
    stream: Socket,
    transport: &Transport,
    host: Arc<H>,
) -> io::Result<()> {
    let mut stream = transport.accept(stream, host.peer_addresses()).await?;
    let caller = with_timeout(HELLO_TIMEOUT, hello::receive(&mut stream)).await?;
    let admitted = host.admit(&caller);
    let handshake_at = Instant::now();
    with_timeout(HELLO_TIMEOUT, hello::respond(&mut stream, admitted.as_ref())).await?;
    admitted?;
    match (caller.purpose, caller.node_id) {
        (Purpose::Link, Some(from)) => link(stream, &caller, from, host).await,
        (Purpose::Link, None) => Err(io::ErrorKind::PermissionDenied.into()),
        (Purpose::Requests, _) => {
            requests(RequestStream::new(stream, handshake_at), caller, host).await
        }
    }
}

async fn link<H: ServerHost>(
    stream: Stream,
    caller: &Hello,
    from: NodeId,
    host: Arc<H>,
) -> io::Result<()> {
    // Most frames are small, and come several at a time.
    let mut stream = BufReader::with_capacity(LINK_READ_BYTES, stream);
    loop {
        let (kind, body) = read_frame(&mut stream, MAX_FRAME_BYTES).await?;
        if host.is_removed(caller) {
            return Ok(());
        }
        let bytes = body.len();
        host.record_received(bytes);
        match kind {
            kind::RAFT => {
                let messages = decode_all(body).map_err(|e| invalid_frame(from, &e))?;
                host.raft(from, messages, bytes).await;
            }
            kind::SHARD_HEARTBEAT => {
                let (shard, shards) =
                    heartbeat::decode(body).map_err(|e| invalid_frame(from, &e))?;
                host.shard_heartbeat(from, shard, shards);
            }
            kind::GOSSIP => {
                host.gossip(from, Gossip::decode(body, from).map_err(|e| invalid_frame(from, &e))?);
            }
            other => {
                return Err(invalid_frame(
                    from,
                    &format!("unexpected frame kind {other} on a link"),
                ))
            }
        }
    }
}

fn invalid_frame(from: NodeId, reason: &dyn std::fmt::Display) -> io::Error {
    tracing::warn!(node = from, "received an invalid frame: {reason}");
    io::Error::new(io::ErrorKind::InvalidData, reason.to_string())
}

fn decode_all(
    body: Bytes,
) -> Result<Vec<(ReplicaGroupId, RaftMessage)>, headrace_raft::DecodeError> {
    let mut input = FrameDecoder::new(body);
    let mut messages = Vec::new();
    while input.remaining() > 0 {
        messages.push(decode_message(&mut input)?);
    }
    Ok(messages)
}

async fn requests<H: ServerHost>(
    mut requests: RequestStream<Stream>,
    caller: Hello,
    host: Arc<H>,
) -> io::Result<()> {
    loop {
        let (kind, body) = requests.next().await?;
        host.record_received(body.len());
        if kind == kind::FORWARD {
            let forwarded = host.clone().forwarded(&caller, body);
            let forwarded = tokio::time::timeout(requests.remaining(), forwarded).await?;
            requests.respond(kind::FORWARD_RESPONSE, forwarded.map_err(io::Error::other)?).await?;
            continue;
        }
        if kind != kind::REQUEST {
            let reason = format!("expected a request, got frame kind {kind}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        }
        let response = match serde_json::from_slice(&body) {
            // Retriable: a node that has just joined is not known everywhere yet.
            Ok(request) if !host.authorize(&caller, &request) => {
                Response::NotLeader { leader: None }
            }
            Ok(request @ (Request::Entries { .. } | Request::Rescue { .. })) => {
                match host.clone().entries(request).await {
                    Ok(entries) => {
                        requests.respond(kind::ENTRIES, entries).await?;
                        continue;
                    }
                    Err(reason) => Response::Failed { reason },
                }
            }
            Ok(request) => host.clone().request(caller.clone(), request).await,
            Err(error) => Response::Failed { reason: format!("invalid request: {error}") },
        };
        let body = Bytes::from(serde_json::to_vec(&response)?);
        requests.respond(kind::RESPONSE, body).await?;
    }
}

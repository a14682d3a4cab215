//! The RPC server: authenticates peers, reads their links and handles their requests.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use headrace_controller::image::{HostPort, NodeId};
use headrace_env::{Listener, Socket, TaskSet};
use headrace_tls::Stream;
use tokio::io::{AsyncRead, BufReader};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::credits::{Account, Credit, Observed, Pool};
use crate::deadline::RequestStream;
use crate::frame::{kind, read_link_frame, with_timeout};
use crate::hello::{self, Hello, Purpose};
use crate::transport::Transport;
use crate::{Channel, Counters};

/// Maximum concurrent inbound connections.
const MAX_CONNECTIONS: usize = 8192;
/// Read buffer size per connection of a link. Larger frames bypass it.
const LINK_READ_BYTES: usize = 16 << 10;
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// Backoff after a failed accept, typically from running out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// The node's interface to the RPC server.
pub trait ServerHost: Send + Sync + 'static {
    /// Checks a caller and returns this node's hello.
    ///
    /// # Errors
    /// `PermissionDenied` for a permanent rejection, `NotConnected` if it cannot be verified yet.
    fn admit(&self, caller: &Hello) -> io::Result<Hello>;
    /// Returns the RPC addresses of the other seeds and members.
    fn peer_addresses(&self) -> Vec<HostPort>;
    /// Returns whether the caller has been removed from the cluster, or replaced by another process
    /// of its node.
    fn is_removed(&self, caller: &Hello) -> bool;
    /// Handles a frame of a link. It has a credit if it came on a data connection. An error closes
    /// the connection.
    fn frame(
        &self,
        caller: &Hello,
        from: NodeId,
        frame: (u8, Bytes),
        credit: Option<Credit>,
    ) -> Result<(), String>;
    /// Handles a `REQUEST` frame, and returns the kind and payload of the response.
    fn request(
        self: Arc<Self>,
        caller: &Hello,
        body: Bytes,
    ) -> impl Future<Output = io::Result<(u8, Bytes)>> + Send;
    /// Handles a request from a peer's server layer. An error closes the connection.
    fn forwarded(
        self: Arc<Self>,
        caller: &Hello,
        body: Bytes,
    ) -> impl Future<Output = Result<Bytes, String>> + Send;
}

struct Server<H> {
    host: Arc<H>,
    transport: Arc<Transport>,
    counters: Counters,
    live: Arc<Pool>,
    catch_up: Arc<Pool>,
}

/// Serves until it is aborted. Peers together get credit for `buffer_bytes`.
pub async fn serve<H: ServerHost>(
    listener: Box<dyn Listener>,
    transport: Arc<Transport>,
    host: Arc<H>,
    buffer_bytes: usize,
    counters: Counters,
) {
    let live = Pool::new(Channel::Live, buffer_bytes / 4 * 3);
    let catch_up = Pool::new(Channel::CatchUp, buffer_bytes / 4);
    let server = Arc::new(Server { host, transport, counters, live, catch_up });
    let slots = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let mut connections = TaskSet::new();
    let warned_at = Arc::new(Mutex::new(None));
    loop {
        while connections.try_join_next().is_some() {}
        let Ok(slot) = slots.clone().acquire_owned().await else { return };
        match listener.accept().await {
            Ok((stream, address)) => {
                let (server, warned_at) = (server.clone(), warned_at.clone());
                connections.spawn(async move {
                    let _slot = slot;
                    if let Err(error) = server.connection(stream).await {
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

impl<H: ServerHost> Server<H> {
    async fn connection(&self, stream: Socket) -> io::Result<()> {
        let mut stream = self.transport.accept(stream, self.host.peer_addresses()).await?;
        let caller = with_timeout(HELLO_TIMEOUT, hello::receive(&mut stream)).await?;
        let admitted = self.host.admit(&caller);
        let handshake_at = Instant::now();
        with_timeout(HELLO_TIMEOUT, hello::respond(&mut stream, admitted.as_ref())).await?;
        admitted?;
        match caller.purpose {
            Purpose::Link => self.frames(stream, &caller, None).await,
            Purpose::Live => self.data(stream, &caller, &self.live).await,
            Purpose::CatchUp => self.data(stream, &caller, &self.catch_up).await,
            Purpose::Requests => {
                self.requests(RequestStream::new(stream, handshake_at), &caller).await
            }
        }
    }

    async fn data(&self, stream: Stream, caller: &Hello, pool: &Arc<Pool>) -> io::Result<()> {
        let (account, (reader, writer)) = (pool.open_account(), tokio::io::split(stream));
        tokio::select! {
            biased;
            ended = account.grant(writer) => ended,
            ended = self.frames(Observed(reader, &account), caller, Some(&account)) => ended,
        }
    }

    async fn frames(
        &self,
        stream: impl AsyncRead + Unpin,
        caller: &Hello,
        account: Option<&Arc<Account>>,
    ) -> io::Result<()> {
        let from = caller.node_id.ok_or(io::ErrorKind::PermissionDenied)?;
        // Most frames are small, and come several at a time.
        let mut stream = BufReader::with_capacity(LINK_READ_BYTES, stream);
        loop {
            let (kind, body) = read_link_frame(&mut stream).await?;
            if self.host.is_removed(caller) {
                return Ok(());
            }
            self.counters.received_bytes.inc_by(body.len() as u64);
            let credit = account.map(|account| account.credit(body.len()));
            if let Err(reason) = self.host.frame(caller, from, (kind, body), credit) {
                tracing::warn!(node = from, "received an invalid frame: {reason}");
                return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
            }
        }
    }

    async fn requests(
        &self,
        mut requests: RequestStream<Stream>,
        caller: &Hello,
    ) -> io::Result<()> {
        loop {
            let (kind, body) = requests.next().await?;
            self.counters.received_bytes.inc_by(body.len() as u64);
            let (kind, response) = match kind {
                kind::REQUEST => self.host.clone().request(caller, body).await?,
                kind::FORWARD => {
                    let forwarded = self.host.clone().forwarded(caller, body);
                    let forwarded = tokio::time::timeout(requests.remaining(), forwarded).await?;
                    (kind::FORWARD_RESPONSE, forwarded.map_err(io::Error::other)?)
                }
                _ => {
                    let reason = format!("expected a request, got frame kind {kind}");
                    return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
                }
            };
            requests.respond(kind, response).await?;
        }
    }
}

//! Listening sockets: binding, connection limits and graceful shutdown.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use headrace_access::LogLimiter;
use headrace_cluster::image::HostPort;
use headrace_env::{Listener, Network, Socket};
use headrace_tls::{subject, LoadError, Stream, Tls};
use tokio::io::AsyncReadExt;
use tokio::runtime::Handle;
use tokio::sync::{watch, Semaphore};

use super::budget::Budget;
use super::connection::{CloseReason, Connection, ConnectionLimits};
use super::pending_auth::{AuthSlot, Eviction, PendingAuth};
use super::service::{Peer, Service};
use crate::config::{ListenerConfig, ServerConfig};

/// The record type that starts a TLS handshake.
const TLS_HANDSHAKE: u8 = 0x16;
const PLAIN_TEXT: &str =
    "the client is using plaintext; its security.protocol must be SSL or SASL_SSL here";
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// A connection over its address's rate quota is held at most this long, then closed.
const MAX_CONNECT_THROTTLE: Duration = Duration::from_secs(30);
/// Backoff after a failed accept, for example when file descriptors run out.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// Minimum interval between log lines of the same kind.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Why a listener could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    #[error(
        "listener {name:?}: {address} is in use by another process; stop that or change the port"
    )]
    InUse { name: String, address: String },
    /// The host is not a local address or cannot be resolved.
    #[error("listener {name:?}: cannot listen on {address}: {source}")]
    Address { name: String, address: String, source: io::Error },
    /// The certificate cannot be loaded.
    #[error("listener {name:?}: {source}")]
    Certificate { name: String, source: LoadError },
}

struct BoundListener {
    name: Arc<str>,
    socket: Box<dyn Listener>,
    tls: Option<Tls>,
    /// Whether a TLS or SASL handshake precedes requests.
    needs_handshake: bool,
}

/// The open listeners and their connections.
#[derive(Debug)]
pub struct Listeners {
    stop: watch::Sender<bool>,
    addresses: Vec<(String, SocketAddr)>,
    certificates: Vec<(String, Tls)>,
    slots: Arc<Semaphore>,
    max_connections: usize,
}

struct Shared<S> {
    service: Arc<S>,
    limits: ConnectionLimits,
    slots: Arc<Semaphore>,
    per_ip: PerIp,
    pending_auth: PendingAuth,
    next_id: AtomicU64,
    stop: watch::Receiver<bool>,
    limit_log: LogLimiter,
    rejection_log: LogLimiter,
    /// Separate, so that port scanners cannot suppress the message about a misconfigured client.
    plaintext_log: LogLimiter,
}

impl Listeners {
    /// Binds all listeners, or none if one fails. Connections wait in the backlog until the service
    /// is ready.
    ///
    /// # Errors
    /// [`BindError`] with the listener's name and address.
    pub(crate) fn start<S: Service>(
        config: &ServerConfig,
        service: Arc<S>,
        network: &dyn Network,
        runtime: &Handle,
    ) -> Result<Self, BindError> {
        let _runtime_guard = runtime.enter();
        let mut bound_listeners = Vec::new();
        let (mut addresses, mut certificates) = (Vec::new(), Vec::new());
        for listener in &config.listeners {
            let tls = listener.tls.clone().map(Tls::open).transpose();
            let tls = tls.map_err(|source| {
                let name = listener.name.clone();
                BindError::Certificate { name, source }
            })?;
            let socket = listen(network, listener)?;
            addresses.push((listener.name.clone(), socket.address()));
            certificates.extend(tls.clone().map(|tls| (listener.name.clone(), tls)));
            let name = Arc::from(listener.name.as_str());
            let needs_handshake = tls.is_some() || !listener.sasl.is_empty();
            bound_listeners.push(Arc::new(BoundListener { name, socket, tls, needs_handshake }));
        }
        let (stop, stopped) = watch::channel(false);
        let slots = Arc::new(Semaphore::new(config.max_connections));
        let limits = ConnectionLimits {
            budget: Budget::new(config.request_budget_bytes()),
            request_max_bytes: config.socket_request_max_bytes,
            in_flight: config.max_in_flight_requests_per_connection,
            idle: Duration::from_millis(config.connections_max_idle_ms),
            stall: Duration::from_millis(config.socket_stall_timeout_ms),
            grace: Duration::from_millis(config.shutdown_grace_ms),
        };
        let shared = Arc::new(Shared {
            service,
            limits,
            slots: Arc::clone(&slots),
            per_ip: PerIp::new(config.max_connections_per_ip),
            pending_auth: PendingAuth::new(config.max_connections),
            next_id: AtomicU64::new(1),
            stop: stopped,
            limit_log: LogLimiter::every(LOG_INTERVAL),
            rejection_log: LogLimiter::every(LOG_INTERVAL),
            plaintext_log: LogLimiter::every(LOG_INTERVAL),
        });
        for bound in bound_listeners {
            headrace_env::spawn_on(runtime, accept(Arc::clone(&shared), bound));
        }
        let max_connections = config.max_connections;
        Ok(Listeners { stop, addresses, certificates, slots, max_connections })
    }

    /// Returns the name and bound address of every listener.
    pub fn addresses(&self) -> &[(String, SocketAddr)] {
        &self.addresses
    }

    /// Returns each TLS listener with the earliest expiry in its chain, in Unix seconds.
    pub fn certificates(&self) -> impl Iterator<Item = (&str, i64)> {
        self.certificates.iter().map(|(name, tls)| (name.as_str(), tls.expires()))
    }

    /// Stops accepting and waits, at most `grace`, until every connection has ended.
    pub async fn stop(&self, grace: Duration) {
        self.stop.send_replace(true);
        let all_slots = u32::try_from(self.max_connections).unwrap_or(u32::MAX);
        if tokio::time::timeout(grace, self.slots.acquire_many(all_slots)).await.is_err() {
            let remaining = self.max_connections.saturating_sub(self.slots.available_permits());
            tracing::warn!(
                connections = remaining,
                "connections still open after the shutdown grace period"
            );
        }
    }
}

fn listen(network: &dyn Network, config: &ListenerConfig) -> Result<Box<dyn Listener>, BindError> {
    network.listen(&config.host, config.port).map_err(|source| {
        let name = config.name.clone();
        let address = HostPort { host: config.host.clone(), port: config.port }.to_string();
        match source.kind() {
            io::ErrorKind::AddrInUse => BindError::InUse { name, address },
            _ => BindError::Address { name, address, source },
        }
    })
}

/// Waits for the service, then accepts until the server stops.
async fn accept<S: Service>(shared: Arc<Shared<S>>, bound: Arc<BoundListener>) {
    let BoundListener { name, socket, tls, .. } = &*bound;
    let address = socket.address();
    let mut stop = shared.stop.clone();
    tokio::select! {
        () = shared.service.ready() => {}
        _ = stop.wait_for(|&stop| stop) => return,
    }
    tracing::info!(listener = %name, %address, tls = tls.is_some(), "kafka listener open");
    let follow_files = async {
        match tls {
            Some(tls) => tls.watch_files().await,
            None => std::future::pending().await,
        }
    };
    tokio::pin!(follow_files);
    loop {
        let accepted = tokio::select! {
            accepted = socket.accept() => accepted,
            () = &mut follow_files => continue,
            _ = stop.wait_for(|&stop| stop) => return,
        };
        match accepted {
            Ok((stream, address)) => admit(&shared, &bound, stream, canonical(address)),
            Err(error) => {
                if let Some(suppressed) = shared.limit_log.allow() {
                    tracing::warn!(listener = %name, %error, suppressed, "accept failed");
                }
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

/// Converts the IPv4-mapped addresses of a dual-stack listener to IPv4.
fn canonical(address: SocketAddr) -> SocketAddr {
    match address.ip().to_canonical() {
        ip @ IpAddr::V4(_) => SocketAddr::new(ip, address.port()),
        IpAddr::V6(_) => address,
    }
}

/// Starts a connection's task, or drops the socket when a limit is reached.
fn admit<S: Service>(
    shared: &Arc<Shared<S>>,
    bound: &Arc<BoundListener>,
    stream: Socket,
    address: SocketAddr,
) {
    if let Some(limit) = stream.exceeded_file_limit() {
        if let Some(suppressed) = shared.limit_log.allow() {
            tracing::error!(
                listener = %bound.name, peer = %address, limit, suppressed,
                "connection rejected: too many open files; raise LimitNOFILE for headrace.service"
            );
        }
        return;
    }
    let slot = Arc::clone(&shared.slots).try_acquire_owned();
    let ip_slot = shared.per_ip.take(address.ip());
    let (Ok(slot), Some(ip_slot)) = (slot, ip_slot) else {
        if let Some(suppressed) = shared.limit_log.allow() {
            tracing::warn!(
                listener = %bound.name, peer = %address, suppressed,
                "connection rejected: max_connections or max_connections_per_ip reached"
            );
        }
        return;
    };
    let id = shared.next_id.fetch_add(1, Ordering::Relaxed);
    let (shared, bound) = (Arc::clone(shared), Arc::clone(bound));
    headrace_env::spawn(async move {
        let _held = (slot, ip_slot);
        let delay = shared.service.connection_throttle(address.ip());
        if !delay.is_zero() {
            tokio::time::sleep(delay.min(MAX_CONNECT_THROTTLE)).await;
            return;
        }
        let (auth_slot, eviction) = match bound.needs_handshake {
            true => {
                let (auth_slot, eviction) = shared.pending_auth.register(id);
                (Some(auth_slot), eviction)
            }
            false => (None, Eviction::never()),
        };
        tokio::select! {
            () = handshake_and_serve(&shared, &bound, stream, (address, id), auth_slot) => {}
            () = eviction.wait() => {
                if let Some(suppressed) = shared.limit_log.allow() {
                    let listener = &bound.name;
                    tracing::warn!(
                        %listener, peer = %address, suppressed,
                        "connection closed: too many unauthenticated connections"
                    );
                }
            }
        }
    });
}

/// Performs the TLS handshake if configured, then serves the connection.
async fn handshake_and_serve<S: Service>(
    shared: &Shared<S>,
    bound: &BoundListener,
    stream: Socket,
    (address, id): (SocketAddr, u64),
    auth_slot: Option<AuthSlot>,
) {
    let stream = match &bound.tls {
        None => Ok(stream.into()),
        Some(tls) => accept_tls(tls, stream).await,
    };
    match stream {
        Ok(stream) => serve(shared, bound, stream, (address, id), auth_slot).await,
        Err(reason) => {
            let listener = &bound.name;
            let limiter =
                if reason == PLAIN_TEXT { &shared.plaintext_log } else { &shared.rejection_log };
            if let Some(suppressed) = limiter.allow() {
                tracing::info!(
                    %listener, peer = %address, suppressed,
                    "TLS handshake failed: {reason}"
                );
            }
        }
    }
}

/// Performs the TLS handshake. Plaintext clients get no TLS alert, because some would parse it as a
/// frame length and allocate that much memory.
async fn accept_tls(tls: &Tls, mut stream: Socket) -> Result<Stream, String> {
    let handshake = async {
        let mut first = [0; 4];
        let len = stream.peek(&mut first).await.map_err(|error| error.to_string())?;
        let reason = match &first[..len] {
            [] => "the connection was closed",
            [TLS_HANDSHAKE, ..] => {
                return tls.accept(stream).await.map_err(|error| error.to_string());
            }
            b"GET " | b"POST" | b"HEAD" | b"PUT " => "it looks like an HTTP request",
            _ => PLAIN_TEXT,
        };
        // Unread data would turn the close into a TCP reset.
        let _ = stream.read(&mut vec![0; 4 << 10]).await;
        Err(reason.to_owned())
    };
    let timed_out = |_| Err("timed out".to_owned());
    tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await.unwrap_or_else(timed_out)
}

async fn serve<S: Service>(
    shared: &Shared<S>,
    bound: &BoundListener,
    stream: Stream,
    (address, id): (SocketAddr, u64),
    auth_slot: Option<AuthSlot>,
) {
    let stop = shared.stop.clone();
    let (closing, send_window) = (stop.clone(), Arc::default());
    let peer = Peer {
        connection: id,
        address,
        listener: Arc::clone(&bound.name),
        closing,
        send_window,
        subject: stream.peer_certificate().and_then(subject),
        is_plaintext: matches!(stream, Stream::Plain(_)),
    };
    let connection =
        Connection::new(Arc::clone(&shared.service), peer, auth_slot, shared.limits.clone());
    match connection.serve(stream, stop).await {
        CloseReason::Clean => {}
        CloseReason::Idle => tracing::debug!(peer = %address, "idle connection closed"),
        CloseReason::Broken(error) => tracing::debug!(peer = %address, %error, "connection broken"),
        CloseReason::TooLarge(error) => {
            if let Some(suppressed) = shared.rejection_log.allow() {
                tracing::warn!(peer = %address, suppressed, "connection closed: {error}");
            }
        }
        CloseReason::Rejected(reason) => {
            if let Some(suppressed) = shared.rejection_log.allow() {
                tracing::info!(peer = %address, reason, suppressed, "connection closed");
            }
        }
    }
}

/// Counts connections by address.
#[derive(Clone, Debug)]
struct PerIp {
    limit: usize,
    counts: Arc<Mutex<HashMap<IpAddr, usize>>>,
}

/// Counts toward an address's connection limit until dropped.
struct IpSlot {
    ip: IpAddr,
    counts: Arc<Mutex<HashMap<IpAddr, usize>>>,
}

impl PerIp {
    fn new(limit: usize) -> Self {
        PerIp { limit, counts: Arc::default() }
    }

    fn take(&self, ip: IpAddr) -> Option<IpSlot> {
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        let count = counts.entry(ip).or_default();
        if *count >= self.limit {
            return None;
        }
        *count += 1;
        Some(IpSlot { ip, counts: Arc::clone(&self.counts) })
    }
}

impl Drop for IpSlot {
    fn drop(&mut self) {
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = counts.get_mut(&self.ip) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&self.ip);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn per_ip_slots_are_limited_and_released() {
        let per_ip = PerIp::new(2);
        let ip = IpAddr::from([127, 0, 0, 1]);
        let (first, second) = (per_ip.take(ip), per_ip.take(ip));
        assert!(first.is_some() && second.is_some() && per_ip.take(ip).is_none());
        drop(first);
        assert!(per_ip.take(ip).is_some());
        drop(second);
        assert!(per_ip.counts.lock().expect("not poisoned").is_empty());
    }
}

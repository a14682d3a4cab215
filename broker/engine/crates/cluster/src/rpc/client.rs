//! The RPC client, with a connection pool per peer.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use headrace_tls::Stream;
use tokio::time::Instant;

use super::deadline;
use super::frame::{kind, read_frame, with_timeout, FrameBatch, MAX_FRAME_BYTES};
use super::hello::Hello;
use super::messages::{Request, Response};
use super::transport::Transport;
use crate::image::HostPort;

/// Maximum idle connections per address.
const MAX_IDLE: usize = 4;
/// A connection is not reused after this idle time, which bounds the clock drift in deadlines.
const MAX_IDLE_TIME: Duration = Duration::from_secs(60);

/// Why a request got no response.
#[derive(Debug)]
pub(crate) enum RequestError {
    /// It was not executed.
    NotSent(io::Error),
    /// It may have been executed.
    Unknown(io::Error),
}

impl std::fmt::Display for RequestError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            RequestError::NotSent(error) | RequestError::Unknown(error) => error.fmt(f),
        }
    }
}

/// A request frame and its response timeout.
struct Call {
    kind: u8,
    body: Bytes,
    timeout: Duration,
}

#[derive(Debug)]
struct Connection {
    stream: Stream,
    /// The peer understands deadline frames.
    deadlines: bool,
    last_received: Instant,
}

impl Connection {
    async fn send(&mut self, call: &Call) -> io::Result<()> {
        let mut frames = FrameBatch::default();
        if self.deadlines {
            let deadline = deadline::encode(self.last_received.elapsed() + call.timeout);
            frames.push(kind::DEADLINE, &[deadline])?;
        }
        frames.push(call.kind, std::slice::from_ref(&call.body))?;
        frames.write_to(&mut self.stream).await.map(drop)
    }

    async fn exchange(&mut self, call: &Call) -> Result<(u8, Bytes), RequestError> {
        self.send(call).await.map_err(RequestError::NotSent)?;
        let response =
            with_timeout(call.timeout, read_frame(&mut self.stream, MAX_FRAME_BYTES)).await;
        self.last_received = Instant::now();
        match response.map_err(RequestError::Unknown)? {
            (kind::EXPIRED, _) => Err(RequestError::NotSent(io::ErrorKind::TimedOut.into())),
            response => Ok(response),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Client {
    transport: Arc<Transport>,
    idle: Mutex<BTreeMap<HostPort, Vec<Connection>>>,
}

impl Client {
    pub fn new(transport: Arc<Transport>) -> Client {
        Client { transport, idle: Mutex::default() }
    }

    /// Sends a request to the node at `address`.
    pub async fn request(
        &self,
        address: &HostPort,
        hello: &Hello,
        request: &Request,
        timeout: Duration,
    ) -> Result<Response, RequestError> {
        let body = serde_json::to_vec(request).map_err(|e| RequestError::NotSent(e.into()))?;
        let call = Call { kind: kind::REQUEST, body: body.into(), timeout };
        let idempotent = matches!(request, Request::Discover);
        let (kind, body) = self.exchange(address, hello, call, idempotent).await?;
        let read = || match kind {
            kind::RESPONSE => serde_json::from_slice(&body).map_err(io::Error::from),
            other => Err(unexpected_frame(other)),
        };
        read().map_err(RequestError::Unknown)
    }

    /// Fetches log entries from a peer. Fails with `Unknown` if the peer does not support this.
    pub async fn entries(
        &self,
        address: &HostPort,
        hello: &Hello,
        request: &Request,
        timeout: Duration,
    ) -> Result<Bytes, RequestError> {
        let body = serde_json::to_vec(request).map_err(|e| RequestError::NotSent(e.into()))?;
        let call = Call { kind: kind::REQUEST, body: body.into(), timeout };
        match self.exchange(address, hello, call, true).await? {
            (kind::ENTRIES, body) => Ok(body),
            (other, body) => Err(RequestError::Unknown(match serde_json::from_slice(&body) {
                Ok(Response::Failed { reason }) => std::io::Error::other(reason),
                _ => unexpected_frame(other),
            })),
        }
    }

    /// Sends `body` to a peer's forward handler and returns the response.
    pub async fn forward(
        &self,
        address: &HostPort,
        hello: &Hello,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, RequestError> {
        let call = Call { kind: kind::FORWARD, body, timeout };
        match self.exchange(address, hello, call, false).await? {
            (kind::FORWARD_RESPONSE, body) => Ok(body),
            (other, _) => Err(RequestError::Unknown(unexpected_frame(other))),
        }
    }

    /// Sends one frame and reads the response. An `idempotent` request may be sent twice.
    async fn exchange(
        &self,
        address: &HostPort,
        hello: &Hello,
        call: Call,
        idempotent: bool,
    ) -> Result<(u8, Bytes), RequestError> {
        // The peer may have closed a pooled connection. Retry on a new one if that is safe.
        if let Some(mut connection) = self.take_pooled(address) {
            match connection.exchange(&call).await {
                Ok(response) => {
                    self.return_to_pool(address, hello, connection);
                    return Ok(response);
                }
                Err(RequestError::NotSent(_)) => {}
                Err(RequestError::Unknown(e))
                    if idempotent && e.kind() == io::ErrorKind::UnexpectedEof => {}
                Err(error) => return Err(error),
            }
        }
        let (stream, peer) =
            self.transport.connect(address, hello).await.map_err(RequestError::NotSent)?;
        let mut connection =
            Connection { stream, deadlines: peer.deadlines, last_received: Instant::now() };
        let response = connection.exchange(&call).await?;
        self.return_to_pool(address, hello, connection);
        Ok(response)
    }

    fn take_pooled(&self, address: &HostPort) -> Option<Connection> {
        let mut idle = self.idle.lock().unwrap_or_else(|e| e.into_inner());
        // Whatever is readable between requests is the end of the stream or a protocol error.
        let usable = |pooled: &Connection| {
            pooled.stream.is_idle() && pooled.last_received.elapsed() < MAX_IDLE_TIME
        };
        idle.get_mut(address)?.pop().filter(usable)
    }

    fn return_to_pool(&self, address: &HostPort, hello: &Hello, connection: Connection) {
        // The peer would keep treating this connection as anonymous after this node joins.
        if hello.node_id.is_none() || hello.cluster_uuid.is_none() {
            return;
        }
        let mut idle = self.idle.lock().unwrap_or_else(|e| e.into_inner());
        let pooled = idle.entry(address.clone()).or_default();
        if pooled.len() < MAX_IDLE {
            pooled.push(connection);
        }
    }
}

fn unexpected_frame(kind: u8) -> io::Error {
    let reason = format!("expected a response, got frame kind {kind}");
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use uuid::Uuid;

    use super::*;
    use crate::rpc::frame::write_frame;
    use crate::rpc::hello::{self, Purpose};

    #[tokio::test]
    async fn anonymous_connections_are_not_reused_after_joining() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("bound").port();
        let rpc = HostPort { host: "127.0.0.1".into(), port };
        let node_uuid = Uuid::from_u128(1);
        let purpose = Purpose::Requests;
        let anonymous =
            Hello { purpose, node_uuid, node_id: None, cluster_uuid: None, rpc, deadlines: false };
        let member = Hello { node_id: Some(1), cluster_uuid: Some(node_uuid), ..anonymous.clone() };
        let server = anonymous.clone();
        // Echo the node ID from each connection's handshake.
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let caller = hello::receive(&mut stream).await.expect("a hello");
                hello::respond(&mut stream, Ok(&server)).await.expect("open");
                tokio::spawn(async move {
                    while read_frame(&mut stream, MAX_FRAME_BYTES).await.is_ok() {
                        let id = Bytes::from(format!("{:?}", caller.node_id));
                        write_frame(&mut stream, kind::FORWARD_RESPONSE, &[id])
                            .await
                            .expect("open");
                    }
                });
            }
        });
        let client = Client::new(Transport::plaintext());
        let timeout = Duration::from_secs(10);
        for (hello, expected_id) in
            [(&anonymous, "None"), (&member, "Some(1)"), (&member, "Some(1)")]
        {
            let response = client.forward(&hello.rpc, hello, Bytes::new(), timeout).await;
            assert_eq!(response.expect("a response"), expected_id);
        }
    }
}

//! The RPC client, with a connection pool per peer.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use headrace_controller::image::HostPort;
use headrace_env::BoxFuture;
use headrace_tls::Stream;
use tokio::time::Instant;

use crate::deadline;
use crate::frame::{kind, read_frame, with_timeout, FrameBatch, MAX_FRAME_BYTES};
use crate::hello::Hello;
use crate::transport::Transport;

/// Maximum idle connections per address.
const MAX_IDLE: usize = 4;
/// A connection is not reused after this idle time, which bounds the clock drift in deadlines.
const MAX_IDLE_TIME: Duration = Duration::from_secs(60);

/// Why a request got no response.
#[derive(Debug)]
pub enum RequestError {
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
pub struct Call {
    pub kind: u8,
    pub body: Bytes,
    pub timeout: Duration,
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

    fn exchange<'a>(
        &'a mut self,
        call: &'a Call,
    ) -> BoxFuture<'a, Result<(u8, Bytes), RequestError>> {
        Box::pin(async move {
            self.send(call).await.map_err(RequestError::NotSent)?;
            let response =
                with_timeout(call.timeout, read_frame(&mut self.stream, MAX_FRAME_BYTES)).await;
            self.last_received = Instant::now();
            match response.map_err(RequestError::Unknown)? {
                (kind::EXPIRED, _) => Err(RequestError::NotSent(io::ErrorKind::TimedOut.into())),
                response => Ok(response),
            }
        })
    }
}

#[derive(Debug)]
pub struct Client {
    transport: Arc<Transport>,
    idle: Mutex<BTreeMap<HostPort, Vec<Connection>>>,
}

impl Client {
    pub fn new(transport: Arc<Transport>) -> Client {
        Client { transport, idle: Mutex::default() }
    }

    /// Sends one frame and reads the response. An `idempotent` request may be sent twice.
    pub async fn exchange(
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

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use uuid::Uuid;

    use super::*;
    use crate::frame::write_frame;
    use crate::hello::{self, Purpose};

    #[tokio::test]
    async fn anonymous_connections_are_not_reused_after_joining() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("bound").port();
        let rpc = HostPort { host: "127.0.0.1".into(), port };
        let node_uuid = Uuid::from_u128(1);
        let purpose = Purpose::Requests;
        let anonymous = Hello {
            incarnation: 1,
            purpose,
            node_uuid,
            node_id: None,
            cluster_uuid: None,
            rpc,
            deadlines: false,
            credits: false,
        };
        let member = Hello { node_id: Some(1), cluster_uuid: Some(node_uuid), ..anonymous.clone() };
        let server = anonymous.clone();
        // Echo the node ID from each connection's handshake.
        headrace_env::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let caller = hello::receive(&mut stream).await.expect("a hello");
                hello::respond(&mut stream, Ok(&server)).await.expect("open");
                headrace_env::spawn(async move {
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
            let call = Call { kind: kind::FORWARD, body: Bytes::new(), timeout };
            let response = client.exchange(&hello.rpc, hello, call, false).await;
            assert_eq!(response.expect("a response").1, expected_id);
        }
    }
}

//! Typed requests to other nodes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headrace_rpc::client::Call;
pub(crate) use headrace_rpc::client::RequestError;
use headrace_rpc::frame::kind;
use headrace_rpc::hello::Hello;
use headrace_rpc::transport::Transport;

use super::messages::{Request, Response};
use crate::image::HostPort;

#[derive(Debug)]
pub(crate) struct Client(headrace_rpc::client::Client);

impl Client {
    pub fn new(transport: Arc<Transport>) -> Client {
        Client(headrace_rpc::client::Client::new(transport))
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
        let (kind, body) = self.0.exchange(address, hello, call, idempotent).await?;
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
        match self.0.exchange(address, hello, call, true).await? {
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
        match self.0.exchange(address, hello, call, false).await? {
            (kind::FORWARD_RESPONSE, body) => Ok(body),
            (other, _) => Err(RequestError::Unknown(unexpected_frame(other))),
        }
    }
}

fn unexpected_frame(kind: u8) -> io::Error {
    let reason = format!("expected a response, got frame kind {kind}");
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

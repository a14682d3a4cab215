//! The connection handshake, in which both nodes identify themselves.

use std::io;

use bytes::Bytes;
use headrace_controller::image::{HostPort, NodeId};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use uuid::Uuid;

use crate::frame::{kind, read_frame, write_frame, MAX_HELLO_BYTES, PREFACE};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Purpose {
    /// The control connection of the caller's link.
    Link,
    /// The link's data connections. Opened only to a peer that announces `credits`.
    Live,
    CatchUp,
    /// Request-response traffic.
    Requests,
}

/// The handshake message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    pub purpose: Purpose,
    pub node_uuid: Uuid,
    pub node_id: Option<NodeId>,
    pub cluster_uuid: Option<Uuid>,
    /// The sender's advertised RPC address.
    pub rpc: HostPort,
    /// The node understands deadline frames (since 0.3.0).
    #[serde(default)]
    pub deadlines: bool,
    /// The node has data connections with flow control (since 0.4.0).
    #[serde(default)]
    pub credits: bool,
    /// Differs for each process of a node (since 0.5.0).
    #[serde(default)]
    pub incarnation: u64,
}

fn invalid(error: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error.to_string())
}

fn text(body: &[u8]) -> String {
    String::from_utf8_lossy(body).into_owned()
}

/// Performs the client side of the handshake and returns the peer's identity.
///
/// # Errors
/// `PermissionDenied` if the peer rejects this node, `NotConnected` if it cannot verify it yet.
pub(crate) async fn initiate(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    hello: &Hello,
) -> io::Result<Hello> {
    stream.write_all(PREFACE).await?;
    let body = Bytes::from(serde_json::to_vec(hello)?);
    write_frame(stream, kind::HELLO, &[body]).await?;
    let (kind, body) = read_frame(stream, MAX_HELLO_BYTES).await?;
    match kind {
        kind::WELCOME => serde_json::from_slice(&body).map_err(invalid),
        kind::REJECTED => Err(io::Error::new(io::ErrorKind::PermissionDenied, text(&body))),
        kind::NOT_READY => Err(io::Error::new(io::ErrorKind::NotConnected, text(&body))),
        other => Err(invalid(format!("unexpected frame kind {other} in the handshake"))),
    }
}

/// Reads the caller's hello. Fails with `InvalidData` if it uses another protocol.
pub async fn receive(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Hello> {
    let mut preface = [0u8; PREFACE.len()];
    stream.read_exact(&mut preface).await?;
    if &preface != PREFACE {
        return Err(invalid("unsupported RPC protocol or version"));
    }
    let (kind, body) = read_frame(stream, MAX_HELLO_BYTES).await?;
    if kind != kind::HELLO {
        return Err(invalid(format!("expected a hello, got frame kind {kind}")));
    }
    serde_json::from_slice(&body).map_err(invalid)
}

/// Accepts or rejects the caller.
pub(crate) async fn respond(
    stream: &mut (impl AsyncWrite + Unpin),
    outcome: Result<&Hello, &io::Error>,
) -> io::Result<()> {
    let (kind, body) = match outcome {
        Ok(hello) => (kind::WELCOME, Bytes::from(serde_json::to_vec(hello)?)),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            (kind::REJECTED, Bytes::from(error.to_string()))
        }
        Err(error) => (kind::NOT_READY, Bytes::from(error.to_string())),
    };
    write_frame(stream, kind, &[body]).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello(node: NodeId) -> Hello {
        Hello {
            purpose: Purpose::Link,
            node_uuid: Uuid::from_u128(node as u128),
            node_id: Some(node),
            cluster_uuid: None,
            rpc: HostPort { host: "h".into(), port: 1 },
            deadlines: true,
            credits: false,
            incarnation: 1,
        }
    }

    async fn handshake(reply: io::Result<Hello>) -> io::Result<Hello> {
        let (mut caller, mut server) = tokio::io::duplex(4096);
        let server = async {
            assert_eq!(receive(&mut server).await?, hello(1));
            respond(&mut server, reply.as_ref()).await
        };
        let greeting = hello(1);
        let (caller, server) = tokio::join!(initiate(&mut caller, &greeting), server);
        server?;
        caller
    }

    #[tokio::test]
    async fn handshake_exchanges_identities() {
        assert_eq!(handshake(Ok(hello(2))).await.expect("welcome"), hello(2));
        for kind in [io::ErrorKind::PermissionDenied, io::ErrorKind::NotConnected] {
            let error = io::Error::new(kind, "another cluster");
            let rejected = handshake(Err(error)).await.expect_err("rejected");
            assert_eq!(rejected.kind(), kind);
            assert!(rejected.to_string().contains("another cluster"));
        }
    }

    #[tokio::test]
    async fn other_protocols_are_rejected() {
        for bytes in [&b"GET / HTTP/1.1\r\n\r\n"[..], b"HRR\x02........", b"HRR"] {
            assert!(receive(&mut &bytes[..]).await.is_err());
        }
    }
}

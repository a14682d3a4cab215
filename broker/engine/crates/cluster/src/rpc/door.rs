//! How nodes reach each other: in plain text, or by TLS with certificates on both sides.

use std::io;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use headrace_tls::{ClientCertificates, Files, LoadError, Stream, Tls};
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;

use super::frame::within;
use super::hello::{self, Hello};
use super::trust::NodeTrust;
use crate::image::HostPort;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The first byte of TLS.
const HANDSHAKE: u8 = 0x16;

/// The way from plain text to TLS. A cluster takes one step after the other, each by a roll, so
/// that nodes before and after it understand each other.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "lowercase")]
pub enum RpcTls {
    /// Plain text only.
    #[default]
    Off,
    /// This node calls in plain text and understands both.
    Accepted,
    /// This node calls by TLS and understands both.
    Preferred,
    /// TLS only.
    Required,
}

/// This node's way in and out.
#[derive(Debug, Default)]
pub(crate) struct Door {
    step: RpcTls,
    trust: Option<NodeTrust>,
    /// Member addresses as the seeds report them, while this node's own metadata is behind.
    reported_members: Mutex<Vec<HostPort>>,
    /// Why the last node that was called did not let this one in.
    refusal: Mutex<Option<String>>,
}

impl Door {
    /// Reads the certificate, if one is needed.
    pub fn new(step: RpcTls, files: Option<&Files>) -> Result<Door, LoadError> {
        let Some(files) = files.filter(|_| step > RpcTls::Off) else { return Ok(Door::default()) };
        let client_certificates = ClientCertificates::Required;
        let tls = Tls::open(Files { client_certificates, ..files.clone() })?;
        Ok(Door { step, trust: Some(NodeTrust::new(tls)), ..Door::default() })
    }

    /// Replaces the member addresses that the seeds have reported.
    pub fn set_reported_members(&self, members: Vec<HostPort>) {
        *self.reported_members.lock().unwrap_or_else(PoisonError::into_inner) = members;
    }

    /// Why the last node that was called did not let this one in; `None` if it did.
    pub fn refusal(&self) -> Option<String> {
        self.refusal.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Takes up renewed certificates, for as long as it is polled.
    pub async fn follow_files(&self) {
        match &self.trust {
            Some(trust) => trust.tls.follow_files().await,
            None => std::future::pending().await,
        }
    }

    /// Authenticates a caller. `peers` are the addresses of the seeds and known members.
    pub async fn accept(&self, stream: TcpStream, mut peers: Vec<HostPort>) -> io::Result<Stream> {
        let Some(trust) = &self.trust else { return Ok(stream.into()) };
        peers.extend_from_slice(
            &self.reported_members.lock().unwrap_or_else(PoisonError::into_inner),
        );
        within(HANDSHAKE_TIMEOUT, async {
            let mut first = [0];
            let seen = stream.peek(&mut first).await?;
            if seen == 1 && first[0] == HANDSHAKE {
                return trust.accept(stream, &peers).await;
            }
            if self.step == RpcTls::Required {
                let why = "a node called in plain text, and rpc_tls is required here";
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
            }
            Ok(stream.into())
        })
        .await
    }

    /// Opens a connection and introduces this node.
    pub async fn call(&self, address: &HostPort, hello: &Hello) -> io::Result<(Stream, Hello)> {
        within(CONNECT_TIMEOUT, async {
            let stream = TcpStream::connect((address.host.as_str(), address.port)).await?;
            stream.set_nodelay(true)?;
            if hello.purpose == hello::Purpose::Requests {
                // The kernel must not keep retransmitting a request that its caller has abandoned.
                stream.set_zero_linger()?;
            }
            let met = self.greet(address, hello, stream).await;
            let refusal = met.as_ref().err().map(|error| format!("{address}: {error}"));
            *self.refusal.lock().unwrap_or_else(PoisonError::into_inner) = refusal;
            met
        })
        .await
    }

    async fn greet(
        &self,
        address: &HostPort,
        hello: &Hello,
        stream: TcpStream,
    ) -> io::Result<(Stream, Hello)> {
        let mut stream = match &self.trust {
            Some(trust) if self.step >= RpcTls::Preferred => trust.connect(address, stream).await?,
            _ => stream.into(),
        };
        let is_encrypted = stream.peer_certificate().is_some();
        let other = hello::call(&mut stream, hello).await.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset if is_encrypted => {
                let why = "it closed the connection; check that the certificates of all nodes \
                           have the same URI urn:headrace:cluster:NAME";
                io::Error::new(error.kind(), why)
            }
            io::ErrorKind::UnexpectedEof => {
                let why = "it closed the connection; do both nodes have the same rpc_tls?";
                io::Error::new(io::ErrorKind::UnexpectedEof, why)
            }
            _ => error,
        })?;
        if let (Some(ours), Some(theirs)) = (hello.cluster_uuid, other.cluster_uuid) {
            if ours != theirs {
                let why = format!("{address} belongs to cluster {theirs}, this node to {ours}");
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
            }
        }
        Ok((stream, other))
    }
}

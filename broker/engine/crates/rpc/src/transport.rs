//! The transport between nodes: plaintext or mutual TLS.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use headrace_controller::image::HostPort;
use headrace_env::{BoxFuture, Network, OnClose, Socket};
use headrace_tls::{ClientCertificates, LoadError, Stream, Tls, TlsFiles};
use serde::{Deserialize, Serialize};

use crate::frame::with_timeout;
use crate::hello::{self, Hello};
use crate::trust::NodeTrust;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// TCP backs off for up to two minutes, so a new connection ends a network outage sooner.
const RETRANSMISSION_LIMIT: Duration = Duration::from_secs(8);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The first byte of a TLS handshake.
const HANDSHAKE: u8 = 0x16;

/// The stages of migrating to TLS. Adjacent stages interoperate, so a cluster advances by one stage
/// per rolling restart.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "lowercase")]
pub enum RpcTls {
    /// Plaintext only.
    #[default]
    Off,
    /// Connects in plaintext and accepts both.
    Accepted,
    /// Connects with TLS and accepts both.
    Preferred,
    /// TLS only.
    Required,
}

/// Opens and accepts peer connections.
#[derive(Debug)]
pub struct Transport {
    mode: RpcTls,
    network: Arc<dyn Network>,
    trust: Option<NodeTrust>,
    /// Member addresses as the seeds report them, while this node's own metadata is behind.
    reported_members: Mutex<Vec<HostPort>>,
    /// The error of the last outgoing handshake, if it failed.
    handshake_error: Mutex<Option<String>>,
}

impl Transport {
    /// Reads the certificate, if one is needed.
    pub fn new(
        mode: RpcTls,
        files: Option<&TlsFiles>,
        network: Arc<dyn Network>,
    ) -> Result<Transport, LoadError> {
        let client_certificates = ClientCertificates::Required;
        let files = files.filter(|_| mode > RpcTls::Off);
        let tls = files.map(|files| Tls::open(TlsFiles { client_certificates, ..files.clone() }));
        Ok(Transport {
            mode,
            trust: tls.transpose()?.map(|tls| NodeTrust::new(tls, network.clone())),
            network,
            reported_members: Mutex::default(),
            handshake_error: Mutex::default(),
        })
    }

    #[cfg(test)]
    pub fn plaintext() -> Arc<Transport> {
        let transport = Transport::new(RpcTls::Off, None, headrace_env::real().network);
        Arc::new(transport.expect("no files to load"))
    }

    /// Replaces the member addresses that the seeds have reported.
    pub fn set_reported_members(&self, members: Vec<HostPort>) {
        *self.reported_members.lock().unwrap_or_else(PoisonError::into_inner) = members;
    }

    /// Returns the error of the last outgoing handshake, if it failed.
    pub fn handshake_error(&self) -> Option<String> {
        self.handshake_error.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Reloads renewed certificates for as long as it is polled.
    pub async fn watch_certificates(&self) {
        match &self.trust {
            Some(trust) => trust.tls.watch_files().await,
            None => std::future::pending().await,
        }
    }

    /// Authenticates a caller. `peers` are the addresses of the seeds and known members.
    pub fn accept(
        &self,
        stream: Socket,
        mut peers: Vec<HostPort>,
    ) -> BoxFuture<'_, io::Result<Stream>> {
        Box::pin(async move {
            let Some(trust) = &self.trust else { return Ok(stream.into()) };
            peers.extend_from_slice(
                &self.reported_members.lock().unwrap_or_else(PoisonError::into_inner),
            );
            with_timeout(HANDSHAKE_TIMEOUT, async {
                let mut first = [0];
                let peeked = stream.peek(&mut first).await?;
                if peeked == 1 && first[0] == HANDSHAKE {
                    return trust.accept(stream, &peers).await;
                }
                if self.mode == RpcTls::Required {
                    let reason = "rejected a plaintext connection because rpc_tls is required";
                    return Err(io::Error::new(io::ErrorKind::PermissionDenied, reason));
                }
                Ok(stream.into())
            })
            .await
        })
    }

    /// Connects to a peer and performs the handshake.
    pub fn connect<'a>(
        &'a self,
        address: &'a HostPort,
        hello: &'a Hello,
    ) -> BoxFuture<'a, io::Result<(Stream, Hello)>> {
        Box::pin(async move {
            with_timeout(CONNECT_TIMEOUT, async {
                let on_close = match hello.purpose {
                    // The kernel must not keep retransmitting an abandoned request.
                    hello::Purpose::Requests => OnClose::Discard,
                    _ => OnClose::Deliver,
                };
                let stream = self.network.connect(&address.host, address.port, on_close).await?;
                stream.limit_retransmission(RETRANSMISSION_LIMIT)?;
                let outcome = self.handshake(address, hello, stream).await;
                let rejection = outcome.as_ref().err().map(|error| format!("{address}: {error}"));
                *self.handshake_error.lock().unwrap_or_else(PoisonError::into_inner) = rejection;
                outcome
            })
            .await
        })
    }

    async fn handshake(
        &self,
        address: &HostPort,
        hello: &Hello,
        stream: Socket,
    ) -> io::Result<(Stream, Hello)> {
        let mut stream = match &self.trust {
            Some(trust) if self.mode >= RpcTls::Preferred => trust.connect(address, stream).await?,
            _ => stream.into(),
        };
        let is_encrypted = stream.peer_certificate().is_some();
        let peer =
            hello::initiate(&mut stream, hello).await.map_err(|error| match error.kind() {
                io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset if is_encrypted => {
                    let reason =
                        "the peer closed the connection; check that the certificates of all nodes \
                     have the same URI urn:headrace:cluster:NAME, or are in tls.node_certificates";
                    io::Error::new(error.kind(), reason)
                }
                io::ErrorKind::UnexpectedEof => {
                    let reason = "the peer closed the connection; check rpc_tls on both nodes";
                    io::Error::new(io::ErrorKind::UnexpectedEof, reason)
                }
                _ => error,
            })?;
        if let (Some(local), Some(remote)) = (hello.cluster_uuid, peer.cluster_uuid) {
            if local != remote {
                let reason = format!("{address} belongs to cluster {remote}, not {local}");
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, reason));
            }
        }
        Ok((stream, peer))
    }
}

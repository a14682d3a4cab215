//! Decides which certificates belong to nodes. A valid signature is not enough, because the same
//! CA may sign client certificates.
//!
//! With `tls.node_certificates`, a peer is a node only if that file has its key. Otherwise it is a
//! node if its certificate has all node marks (`urn:headrace:` URIs) of our own.
//! Clusters whose certificates are not marked yet fall back to pinning: the peer must use exactly
//! the certificate that a seed or member serves at its RPC address.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use headrace_controller::image::HostPort;
use headrace_env::{Network, OnClose, Socket};
use headrace_tls::{cluster_of, node_marks, CertificateDer, Stream, Tls};
use tokio::sync::watch;
use tokio::time::{timeout, Instant};

use crate::frame::with_timeout;

/// Limits how often callers can make this node connect to one address.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Shorter than the caller's connect timeout. A slower probe serves the caller's next attempt.
const PROBE_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
struct Pin {
    certificate: Option<CertificateDer<'static>>,
    probed_at: Option<Instant>,
}

/// TLS between nodes. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct NodeTrust {
    pub tls: Tls,
    network: Arc<dyn Network>,
    /// The certificate last served at each address that this node has connected to.
    pins: watch::Sender<BTreeMap<HostPort, Pin>>,
}

impl NodeTrust {
    pub fn new(tls: Tls, network: Arc<dyn Network>) -> NodeTrust {
        NodeTrust { tls, network, pins: watch::Sender::default() }
    }

    /// Performs the handshake with the node at `address` and pins its certificate.
    pub async fn connect(&self, address: &HostPort, stream: Socket) -> io::Result<Stream> {
        let stream = self.tls.connect(&address.host, stream).await?;
        let certificate = self.peer_certificate(&stream)?;
        if !self.is_marked(certificate) && self.served_marked(address) {
            return Err(denied("its new certificate is not marked as a node of this cluster"));
        }
        self.pins.send_modify(|pins| {
            pins.entry(address.clone()).or_default().certificate = Some(certificate.clone());
        });
        Ok(stream)
    }

    /// Performs the handshake with a caller. `peers` are the addresses of seeds and members.
    ///
    /// # Errors
    /// `PermissionDenied` if the certificate is valid but does not belong to a node.
    pub async fn accept(&self, stream: Socket, peers: &[HostPort]) -> io::Result<Stream> {
        let stream = self.tls.accept(stream).await?;
        let certificate = self.peer_certificate(&stream)?;
        if self.is_marked(certificate)
            || *certificate == self.tls.own_certificate()
            || self.is_served_by(certificate, peers).await
        {
            return Ok(stream);
        }
        let subject = headrace_tls::subject(certificate).unwrap_or_default();
        Err(denied(&format!("certificate {subject:?} is not marked as a node of this cluster")))
    }

    /// Returns the peer's certificate, unless it is unlisted or names another cluster.
    fn peer_certificate<'a>(&self, stream: &'a Stream) -> io::Result<&'a CertificateDer<'static>> {
        let certificate = stream.peer_certificate().ok_or_else(|| denied("no certificate"))?;
        if self.tls.is_listed(certificate) == Some(false) {
            let subject = headrace_tls::subject(certificate).unwrap_or_default();
            return Err(denied(&format!("the key of {subject:?} is not in tls.node_certificates")));
        }
        match (cluster_of(&self.tls.own_certificate()), cluster_of(certificate)) {
            (Some(local), Some(remote)) if local != remote => Err(denied(&format!(
                "the peer's certificate is for cluster {remote}, but this node's is for {local}"
            ))),
            _ => Ok(certificate),
        }
    }

    fn is_marked(&self, certificate: &CertificateDer<'_>) -> bool {
        let required = node_marks(&self.tls.own_certificate());
        let has_marks = || !required.is_empty() && required.is_subset(&node_marks(certificate));
        self.tls.is_listed(certificate).unwrap_or_else(has_marks)
    }

    /// Once an address has served a marked certificate, pinning no longer applies to it.
    fn served_marked(&self, address: &HostPort) -> bool {
        let pinned = self.pins.borrow().get(address).and_then(|pin| pin.certificate.clone());
        pinned.is_some_and(|certificate| self.is_marked(&certificate))
    }

    async fn is_served_by(&self, certificate: &CertificateDer<'_>, peers: &[HostPort]) -> bool {
        let is_pinned = |pins: &BTreeMap<HostPort, Pin>| {
            let mut served = peers.iter().filter_map(|peer| pins.get(peer)?.certificate.as_ref());
            served.any(|served| served == certificate)
        };
        let mut pins = self.pins.subscribe();
        if is_pinned(&pins.borrow()) {
            return true;
        }
        let unmarked: Vec<_> = peers.iter().filter(|peer| !self.served_marked(peer)).collect();
        for peer in &unmarked {
            self.probe(peer);
        }
        !unmarked.is_empty()
            && timeout(PROBE_WAIT, pins.wait_for(is_pinned)).await.is_ok_and(|pins| pins.is_ok())
    }

    /// Fetches the certificate of `address` in the background.
    fn probe(&self, address: &HostPort) {
        let is_due = self.pins.send_if_modified(|pins| {
            let pin = pins.entry(address.clone()).or_default();
            let is_due = pin.probed_at.is_none_or(|last| last.elapsed() >= PROBE_INTERVAL);
            if is_due {
                pin.probed_at = Some(Instant::now());
            }
            is_due
        });
        if !is_due {
            return;
        }
        let (trust, address) = (self.clone(), address.clone());
        headrace_env::spawn(with_timeout(PROBE_TIMEOUT, async move {
            let stream =
                trust.network.connect(&address.host, address.port, OnClose::Deliver).await?;
            trust.connect(&address, stream).await.map(drop)
        }));
    }
}

fn denied(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, reason)
}

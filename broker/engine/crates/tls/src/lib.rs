//! TLS for every port of a node: certificates and keys from files, taken up anew when they change.
//!
//! [`Tls`] is what a port keeps; [`Tls::accept`] and [`Tls::connect`] shake hands with whatever its
//! files said last.

mod files;
mod issue;
mod names;
mod stream;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

pub use files::{ClientCertificates, Files, LoadError, MinVersion};
pub use issue::{request, Authority, Issued};
pub use names::{cluster_of, cluster_of_pem, node_marks, subject, Subject};
pub use rustls::pki_types::CertificateDer;
pub use stream::Stream;

use files::Loaded;

/// How often the files are looked at. Nothing in a folder announces each way of replacing a file,
/// so nobody waits for an announcement.
const LOOKED_AT_EVERY: Duration = Duration::from_secs(10);

/// A certificate, its key and the authorities that are trusted, as their files say. Cheap to clone.
#[derive(Clone)]
pub struct Tls(Arc<Inner>);

struct Inner {
    files: Files,
    loaded: ArcSwap<Loaded>,
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Tls({})", self.0.files.certificate.display())
    }
}

impl Tls {
    /// Reads the files.
    ///
    /// # Errors
    /// [`LoadError`] with the file and what is wrong with it.
    pub fn open(files: Files) -> Result<Tls, LoadError> {
        let loaded = ArcSwap::from_pointee(Loaded::read(&files)?);
        Ok(Tls(Arc::new(Inner { files, loaded })))
    }

    /// Takes up what the files say now, if that is something else and fits together; true if so.
    /// Connections that are open stay as they are.
    ///
    /// # Errors
    /// [`LoadError`]: what was read last goes on counting.
    pub fn reload(&self) -> Result<bool, LoadError> {
        if self.0.loaded.load().is_current(&self.0.files) {
            return Ok(false);
        }
        self.0.loaded.store(Arc::new(Loaded::read(&self.0.files)?));
        Ok(true)
    }

    /// Looks at the files every few seconds, for as long as it is polled.
    pub async fn follow_files(&self) {
        let certificate = self.0.files.certificate.display().to_string();
        let mut said = String::new();
        loop {
            tokio::time::sleep(LOOKED_AT_EVERY).await;
            match self.reload() {
                Ok(true) => {
                    said.clear();
                    let expires = self.expires();
                    tracing::info!(%certificate, expires, "new certificate taken up");
                }
                Ok(false) => said.clear(),
                // a key and its certificate are often written one after the other
                Err(error) if said != error.to_string() => {
                    said = error.to_string();
                    tracing::warn!(%certificate, %error, "the old certificate stays in use");
                }
                Err(_) => {}
            }
        }
    }

    /// When the first certificate of the chain, or the authority's, ends: seconds since 1970.
    pub fn expires(&self) -> i64 {
        self.0.loaded.load().expires
    }

    /// The certificate that others are shown.
    pub fn own_certificate(&self) -> CertificateDer<'static> {
        self.0.loaded.load().certificate.clone()
    }

    /// Shakes hands with who has connected.
    ///
    /// # Errors
    /// The other side speaks no TLS, or has no certificate that is trusted where one is required.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<Stream> {
        let config = Arc::clone(&self.0.loaded.load().accepts);
        let stream = TlsAcceptor::from(config).accept(stream).await?;
        Ok(Stream::Tls(Box::new(stream.into())))
    }

    /// Shakes hands with the one that was connected to, which must have a certificate for `host`.
    ///
    /// # Errors
    /// The other side speaks no TLS, or shows a certificate that is not trusted.
    pub async fn connect(&self, host: &str, stream: TcpStream) -> io::Result<Stream> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let config = Arc::clone(&self.0.loaded.load().connects);
        let stream = TlsConnector::from(config).connect(name, stream).await?;
        Ok(Stream::Tls(Box::new(stream.into())))
    }
}

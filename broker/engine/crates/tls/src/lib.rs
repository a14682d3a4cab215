//! TLS for all listeners, with certificates that reload when their files change.
//!
//! [`Tls::accept`] and [`Tls::connect`] always use the most recently loaded files.

mod connector;
mod files;
mod issue;
mod names;
mod stream;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use headrace_env::{BoxFuture, Socket};
use rustls::pki_types::ServerName;
use tokio_rustls::{TlsAcceptor, TlsConnector};

pub use connector::Connector;
pub use files::{ClientCertificates, LoadError, MinVersion, TlsFiles};
pub use issue::{request, CertificateAuthority, Issued};
pub use names::{cluster_of, cluster_of_pem, node_marks, subject, Subject};
pub use rustls::pki_types::CertificateDer;
pub use stream::Stream;

use files::Loaded;

/// The files are polled because file notifications miss some ways of replacing them.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// A reloadable certificate, key and trust store. Cheap to clone.
#[derive(Clone)]
pub struct Tls(Arc<Inner>);

struct Inner {
    files: TlsFiles,
    loaded: ArcSwap<Loaded>,
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Tls({})", self.0.files.certificate.display())
    }
}

impl Tls {
    /// Loads and validates the files.
    pub fn open(files: TlsFiles) -> Result<Tls, LoadError> {
        let loaded = ArcSwap::from_pointee(Loaded::read(&files)?);
        Ok(Tls(Arc::new(Inner { files, loaded })))
    }

    /// Reloads the files and returns whether they changed. Open connections are unaffected. On
    /// error, the previous configuration stays in effect.
    pub fn reload(&self) -> Result<bool, LoadError> {
        if self.0.loaded.load().is_current(&self.0.files) {
            return Ok(false);
        }
        self.0.loaded.store(Arc::new(Loaded::read(&self.0.files)?));
        Ok(true)
    }

    /// Reloads the files periodically until the future is dropped.
    pub async fn watch_files(&self) {
        let certificate = self.0.files.certificate.display().to_string();
        let mut last_error = String::new();
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            match self.reload() {
                Ok(true) => {
                    last_error.clear();
                    let expires = self.expires();
                    tracing::info!(%certificate, expires, "certificate reloaded");
                }
                Ok(false) => last_error.clear(),
                // Log each error once. It is often transient, since the files are written one at a
                // time.
                Err(error) if last_error != error.to_string() => {
                    last_error = error.to_string();
                    tracing::warn!(%certificate, %error, "reload failed; keeping old certificate");
                }
                Err(_) => {}
            }
        }
    }

    /// Returns the earliest expiry in the chain or CA file, in Unix seconds.
    pub fn expires(&self) -> i64 {
        self.0.loaded.load().expires
    }

    /// Returns the certificate presented to peers.
    pub fn own_certificate(&self) -> CertificateDer<'static> {
        self.0.loaded.load().certificate.clone()
    }

    /// Returns whether `node_certificates` has the certificate's key, or `None` without that file.
    pub fn is_listed(&self, certificate: &CertificateDer<'_>) -> Option<bool> {
        let loaded = self.0.loaded.load();
        let keys = loaded.node_keys.as_ref()?;
        Some(files::public_key(certificate).is_some_and(|key| keys.contains(&key)))
    }

    /// Performs the server side of the handshake.
    pub fn accept(&self, stream: Socket) -> BoxFuture<'_, io::Result<Stream>> {
        Box::pin(async move {
            let config = Arc::clone(&self.0.loaded.load().server);
            let stream = TlsAcceptor::from(config).accept(stream).await?;
            Ok(Stream::Tls(Box::new(stream.into())))
        })
    }

    /// Performs the client side of the handshake and verifies the certificate against `host`.
    pub fn connect<'a>(
        &'a self,
        host: &'a str,
        stream: Socket,
    ) -> BoxFuture<'a, io::Result<Stream>> {
        Box::pin(async move {
            let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
            let config = Arc::clone(&self.0.loaded.load().client);
            let stream = TlsConnector::from(config).connect(name, stream).await?;
            Ok(Stream::Tls(Box::new(stream.into())))
        })
    }
}

//! TLS connections to other clusters, whose certificates come from client configurations.

use std::io;
use std::sync::Arc;

use headrace_env::Socket;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::WebPkiServerVerifier;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use tokio_rustls::TlsConnector;

use crate::stream::Stream;

/// The system trust stores of Debian and RHEL.
const SYSTEM_CA_FILES: [&str; 2] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"];

/// A client's trust store and optional certificate. Cheap to clone.
#[derive(Clone)]
pub struct Connector(TlsConnector);

impl Connector {
    /// An empty `ca_pem` selects the system's trust store. `identity_pem` holds the client's
    /// certificates and unencrypted key, or is empty.
    ///
    /// # Errors
    /// A message that quotes none of the input.
    pub fn new(ca_pem: &str, identity_pem: &str, verify_hostname: bool) -> Result<Self, String> {
        let trusted = match ca_pem {
            "" => certificates(&system_trust_store()?),
            pem => certificates(pem),
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        let provider = Arc::new(aws_lc_rs::default_provider());
        let inner = WebPkiServerVerifier::builder_with_provider(roots.into(), provider.clone());
        let inner = inner.build().map_err(|_| "the trust store contains no valid certificate")?;
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Verifier {
                inner,
                trusted,
                verify_hostname,
            }));
        let config = if identity_pem.is_empty() {
            builder.with_no_client_auth()
        } else {
            let key = PrivateKeyDer::from_pem_slice(identity_pem.as_bytes());
            let key = key.map_err(|_| "the client certificate has no unencrypted private key")?;
            let config = builder.with_client_auth_cert(certificates(identity_pem), key);
            config.map_err(|error| format!("cannot use the client certificate: {error}"))?
        };
        Ok(Connector(Arc::new(config).into()))
    }

    /// Performs the client side of the handshake.
    pub async fn connect(&self, host: &str, stream: Socket) -> io::Result<Stream> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        Ok(Stream::Tls(Box::new(self.0.connect(name, stream).await?.into())))
    }
}

fn certificates(pem: &str) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok).collect()
}

fn system_trust_store() -> Result<String, &'static str> {
    let configured = std::env::var("SSL_CERT_FILE").ok();
    let mut paths = configured.as_deref().into_iter().chain(SYSTEM_CA_FILES);
    let pem = paths.find_map(|path| std::fs::read_to_string(path).ok());
    pem.ok_or("this node has no system trust store; set ssl.ca.location in the client file")
}

/// Verifies as Kafka's clients do: the host name check is optional, and a broker's own certificate
/// may be in the trust store.
#[derive(Debug)]
struct Verifier {
    inner: Arc<WebPkiServerVerifier>,
    trusted: Vec<CertificateDer<'static>>,
    verify_hostname: bool,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        use CertificateError as E;
        match self.inner.verify_server_cert(certificate, intermediates, name, ocsp, now) {
            // The name is checked last, so the chain is valid.
            Err(Error::InvalidCertificate(
                E::NotValidForName | E::NotValidForNameContext { .. },
            )) if !self.verify_hostname => {}
            // The validity period is checked first, and has errors of its own.
            Err(Error::InvalidCertificate(E::UnknownIssuer | E::Other(_)))
                if self.trusted.contains(certificate) =>
            {
                if self.verify_hostname {
                    rustls::client::verify_server_name(&certificate.try_into()?, name)?;
                }
            }
            other => return other,
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}

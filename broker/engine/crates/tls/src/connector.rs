//! TLS connections to other clusters, whose certificates come from client configurations.

use std::io;
use std::sync::Arc;

use headrace_env::{BoxFuture, Socket};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{VerifierBuilderError, WebPkiServerVerifier};
use rustls::crypto::{self, aws_lc_rs, WebPkiSupportedAlgorithms};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer, ServerName, UnixTime,
};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use tokio_rustls::TlsConnector;
use x509_parser::extensions::GeneralName;

use crate::stream::Stream;

/// The system trust stores of Debian and RHEL.
const SYSTEM_CA_FILES: [&str; 2] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"];

/// A client's trust store and optional certificate. Cheap to clone.
#[derive(Clone)]
pub struct Connector(TlsConnector);

impl Connector {
    /// An empty `ca_pem` selects the system's trust store; any other may include revocation lists.
    /// `identity_pem` holds the client's certificates and unencrypted key, or is empty.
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
        let inner = WebPkiServerVerifier::builder_with_provider(roots.into(), provider)
            .with_crls(
                CertificateRevocationListDer::pem_slice_iter(ca_pem.as_bytes())
                    .map_while(Result::ok),
            )
            .only_check_end_entity_revocation();
        let inner = inner.build().map_err(|error| match error {
            VerifierBuilderError::InvalidCrl(_) => {
                "the revocation list is not a valid version 2 CRL"
            }
            _ => "the trust store contains no valid certificate",
        })?;
        Self::with_verifier(Verifier { inner: Some(inner), trusted, verify_hostname }, identity_pem)
    }

    /// Accepts any broker, as librdkafka does with `enable.ssl.certificate.verification=false`.
    pub fn unverified(identity_pem: &str) -> Result<Self, String> {
        let verifier = Verifier { inner: None, trusted: Vec::new(), verify_hostname: false };
        Self::with_verifier(verifier, identity_pem)
    }

    fn with_verifier(verifier: Verifier, identity_pem: &str) -> Result<Self, String> {
        let builder = ClientConfig::builder_with_provider(aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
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
    pub fn connect<'a>(
        &'a self,
        host: &'a str,
        stream: Socket,
    ) -> BoxFuture<'a, io::Result<Stream>> {
        Box::pin(async move {
            let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
            Ok(Stream::Tls(Box::new(self.0.connect(name, stream).await?.into())))
        })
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

fn algorithms() -> WebPkiSupportedAlgorithms {
    aws_lc_rs::default_provider().signature_verification_algorithms
}

/// Java and OpenSSL fall back on the common name of a certificate that lists no DNS name.
fn is_named_by_subject(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> bool {
    let Ok((_, parsed)) = x509_parser::parse_x509_certificate(certificate) else { return false };
    let (ServerName::DnsName(host), Ok(names)) = (name, parsed.subject_alternative_name()) else {
        return false;
    };
    let mut names = names.iter().flat_map(|names| &names.value.general_names);
    let wildcard = host.as_ref().split_once('.').map(|(_, domain)| format!("*.{domain}"));
    let common_name = parsed.subject().iter_common_name().last().and_then(|cn| cn.as_str().ok());
    let is_match = |host: &str| common_name.is_some_and(|cn| cn.eq_ignore_ascii_case(host));
    !names.any(|name| matches!(name, GeneralName::DNSName(_)))
        && (is_match(host.as_ref()) || wildcard.as_deref().is_some_and(is_match))
}

/// Verifies as Kafka's clients do: the host name check is optional, and a broker's own certificate
/// may be in the trust store.
#[derive(Debug)]
struct Verifier {
    inner: Option<Arc<WebPkiServerVerifier>>,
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
        let Some(inner) = &self.inner else { return Ok(ServerCertVerified::assertion()) };
        let checks_name = self.verify_hostname && !is_named_by_subject(certificate, name);
        match inner.verify_server_cert(certificate, intermediates, name, ocsp, now) {
            // The name is checked last, so the chain is valid.
            Err(Error::InvalidCertificate(
                E::NotValidForName | E::NotValidForNameContext { .. },
            )) if !checks_name => {}
            // The validity period is checked first, and has errors of its own.
            Err(Error::InvalidCertificate(E::UnknownIssuer | E::Other(_)))
                if self.trusted.contains(certificate) =>
            {
                if checks_name {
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
        crypto::verify_tls12_signature(message, certificate, signature, &algorithms())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}

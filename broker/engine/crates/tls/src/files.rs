//! Builds rustls configurations from PEM files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::crypto::{aws_lc_rs, CryptoProvider};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{version, ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion};
use serde::{Deserialize, Serialize};
use x509_parser::parse_x509_certificate;

const PEM_MAX_KIB: u64 = 4 << 10;

/// A listener's TLS files and settings.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct TlsFiles {
    /// The PEM certificate, followed by any intermediates.
    pub certificate: PathBuf,
    /// The unencrypted PEM private key.
    pub key: PathBuf,
    /// The trusted CA certificates, in PEM.
    pub ca: Option<PathBuf>,
    /// The certificates of all nodes, in PEM. Only their keys are trusted between nodes.
    #[serde(default)]
    pub node_certificates: Option<PathBuf>,
    #[serde(default)]
    pub min_version: MinVersion,
    #[serde(default)]
    pub client_certificates: ClientCertificates,
}

/// The minimum accepted TLS version.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, PartialEq, Eq)]
pub enum MinVersion {
    #[default]
    #[serde(rename = "1.2")]
    V12,
    #[serde(rename = "1.3")]
    V13,
}

/// The client authentication mode (Kafka's `ssl.client.auth`).
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum ClientCertificates {
    #[default]
    None,
    /// Clients without a certificate are anonymous. Invalid certificates are rejected.
    Requested,
    Required,
}

#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error("{path}: {source}")]
    Read { path: PathBuf, source: std::io::Error },
    /// A file has invalid contents.
    #[error("{path}: {reason}")]
    Content { path: PathBuf, reason: String },
    #[error("client certificate authentication requires a CA file; set `ca`")]
    MissingCa,
}

/// The configurations built from one version of the files.
pub(crate) struct Loaded {
    /// The file contents, for change detection.
    contents: Vec<Vec<u8>>,
    pub server: Arc<ServerConfig>,
    pub client: Arc<ClientConfig>,
    pub certificate: CertificateDer<'static>,
    /// The public keys of `node_certificates` and of this node.
    pub node_keys: Option<Vec<Vec<u8>>>,
    /// The earliest certificate expiry, in Unix seconds.
    pub expires: i64,
}

impl TlsFiles {
    fn paths(&self) -> impl Iterator<Item = &Path> {
        [
            Some(&self.certificate),
            Some(&self.key),
            self.ca.as_ref(),
            self.node_certificates.as_ref(),
        ]
        .into_iter()
        .flatten()
        .map(PathBuf::as_path)
    }
}

fn read(path: &Path) -> Result<Vec<u8>, LoadError> {
    let text = headrace_env::read_text(path, PEM_MAX_KIB)
        .map_err(|source| LoadError::Read { path: path.to_owned(), source })?;
    // These are the dashes of UTF-8 that was appended to UTF-16. Its certificate would be ignored.
    if text.contains("\u{2d2d}\u{2d2d}") {
        return Err(invalid(path, "the file mixes UTF-16 and UTF-8; save each part as UTF-8 text"));
    }
    Ok(normalize_pem(&text).into_bytes())
}

/// Undoes what editors and `cat` do to PEM files, like `read_pem` in the control plane.
fn normalize_pem(text: &str) -> String {
    // PEM is ASCII. This drops no-break spaces, and the byte order marks of concatenated files.
    let ascii: String = text.chars().filter(char::is_ascii).collect();
    let separated = ascii.replace("----------BEGIN", "-----\n-----BEGIN");
    let lines = separated.split(['\r', '\n']).map(str::trim).filter(|line| !line.is_empty());
    lines.flat_map(|line| [line, "\n"]).collect()
}

fn invalid(path: &Path, reason: impl ToString) -> LoadError {
    LoadError::Content { path: path.to_owned(), reason: reason.to_string() }
}

fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, LoadError> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let chain = chain.map_err(|error| invalid(path, error))?;
    match chain.is_empty() {
        true => Err(invalid(path, "no PEM certificate found")),
        false => Ok(chain),
    }
}

fn key(path: &Path, pem: &[u8]) -> Result<PrivateKeyDer<'static>, LoadError> {
    if pem.windows(9).any(|part| part == b"ENCRYPTED") {
        return Err(invalid(path, "the private key is encrypted; store it without a password"));
    }
    PrivateKeyDer::from_pem_slice(pem).map_err(|_| invalid(path, "no PEM private key found"))
}

fn earliest_expiry(path: &Path, chain: &[CertificateDer<'static>]) -> Result<i64, LoadError> {
    let mut earliest = i64::MAX;
    for der in chain {
        let (_, parsed) = parse_x509_certificate(der).map_err(|error| invalid(path, error))?;
        earliest = earliest.min(parsed.validity().not_after.timestamp());
    }
    Ok(earliest)
}

pub(crate) fn public_key(certificate: &CertificateDer<'_>) -> Option<Vec<u8>> {
    Some(parse_x509_certificate(certificate).ok()?.1.public_key().raw.to_vec())
}

static VERSIONS: [&SupportedProtocolVersion; 2] = [&version::TLS13, &version::TLS12];

fn versions(minimum: MinVersion) -> &'static [&'static SupportedProtocolVersion] {
    match minimum {
        MinVersion::V12 => &VERSIONS,
        MinVersion::V13 => &VERSIONS[..1],
    }
}

impl Loaded {
    pub fn read(files: &TlsFiles) -> Result<Loaded, LoadError> {
        let contents = files.paths().map(read).collect::<Result<Vec<_>, _>>()?;
        let chain = certificates(&files.certificate, &contents[0])?;
        let secret = key(&files.key, &contents[1])?;
        let mut expires = earliest_expiry(&files.certificate, &chain)?;
        let mut trusted = RootCertStore::empty();
        if let Some(path) = &files.ca {
            let ca = certificates(path, &contents[2])?;
            expires = expires.min(earliest_expiry(path, &ca)?);
            for der in ca {
                trusted.add(der).map_err(|error| invalid(path, error))?;
            }
        }
        // Pass the provider explicitly: rustls has no default when two are linked.
        let provider = Arc::new(aws_lc_rs::default_provider());
        let trusted = Arc::new(trusted);
        let server =
            server_config(files, &provider, &trusted, (chain.clone(), secret.clone_key()))?;
        let client = client_config(files, &provider, &trusted, (chain.clone(), secret))?;
        let certificate = chain[0].clone();
        let nodes = files.node_certificates.as_ref().zip(contents.last());
        let nodes = nodes.map(|(path, pem)| certificates(path, pem)).transpose()?;
        let node_keys =
            nodes.map(|nodes| nodes.iter().chain([&certificate]).filter_map(public_key).collect());
        Ok(Loaded {
            node_keys,
            contents,
            server: Arc::new(server),
            client: Arc::new(client),
            certificate,
            expires,
        })
    }

    /// Whether the files are unchanged. An unreadable file counts as changed.
    pub fn is_current(&self, files: &TlsFiles) -> bool {
        let same = |(path, before): (&Path, &Vec<u8>)| read(path).is_ok_and(|now| now == *before);
        files.paths().zip(&self.contents).all(same)
    }
}

type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

fn server_config(
    files: &TlsFiles,
    provider: &Arc<CryptoProvider>,
    trusted: &Arc<RootCertStore>,
    (chain, key): Identity,
) -> Result<ServerConfig, LoadError> {
    let builder = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(versions(files.min_version))
        .map_err(|error| invalid(&files.certificate, error))?;
    let builder = if files.client_certificates == ClientCertificates::None {
        builder.with_no_client_auth()
    } else {
        let ca = files.ca.as_ref().ok_or(LoadError::MissingCa)?;
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(trusted), Arc::clone(provider));
        let verifier = match files.client_certificates {
            ClientCertificates::Requested => verifier.allow_unauthenticated(),
            _ => verifier,
        };
        let verifier = verifier.build().map_err(|error| invalid(ca, error))?;
        builder.with_client_cert_verifier(verifier)
    };
    let mut config = builder.with_single_cert(chain, key).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => {
            invalid(&files.key, format!("the key does not match {}", files.certificate.display()))
        }
        other => invalid(&files.certificate, other),
    })?;
    // Disable resumption so that every connection is verified against the current CAs. Also, a
    // client that closes with an unread ticket may lose the data it sent last.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

fn client_config(
    files: &TlsFiles,
    provider: &Arc<CryptoProvider>,
    trusted: &Arc<RootCertStore>,
    (chain, key): Identity,
) -> Result<ClientConfig, LoadError> {
    let mut config = ClientConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(versions(files.min_version))
        .map_err(|error| invalid(&files.certificate, error))?
        .with_root_certificates(Arc::clone(trusted))
        .with_client_auth_cert(chain, key)
        .map_err(|error| invalid(&files.certificate, error))?;
    config.resumption = rustls::client::Resumption::disabled();
    Ok(config)
}

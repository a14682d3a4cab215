//! A minimal certificate authority for local clusters and tests.

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType, PKCS_ECDSA_P256_SHA256,
};
use time::{Duration, OffsetDateTime};

use crate::names::CLUSTER;

/// Long enough to outlast any development cluster.
const VALIDITY: Duration = Duration::days(3650);

/// A CA whose private key exists only in memory.
pub struct CertificateAuthority {
    issuer: Issuer<'static, KeyPair>,
    certificate: String,
}

/// A certificate and its key, in PEM.
pub struct Issued {
    pub certificate: String,
    pub key: String,
}

/// Uses P-256 because every handshake needs a signature and this curve signs fastest.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

fn params(name: &str, hosts: Vec<String>) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    // Allow for clock skew.
    params.not_before = OffsetDateTime::now_utc() - Duration::days(1);
    params.not_after = params.not_before + VALIDITY;
    Ok(params)
}

/// Creates a certificate signing request for `hosts` (DNS names or IP addresses), using
/// `existing_key` or a new key. Returns the request and the key in PEM.
pub fn request(
    name: &str,
    hosts: &[&str],
    cluster: Option<&str>,
    existing_key: Option<&str>,
) -> Result<(String, String), String> {
    let build = || {
        let key = existing_key.map_or_else(new_key, KeyPair::from_pem)?;
        let request = node_params(name, hosts, cluster)?.serialize_request(&key)?.pem()?;
        Ok((request, key.serialize_pem()))
    };
    build().map_err(|error: rcgen::Error| error.to_string())
}

fn node_params(
    name: &str,
    hosts: &[&str],
    cluster: Option<&str>,
) -> Result<CertificateParams, rcgen::Error> {
    let mut params = params(name, hosts.iter().map(ToString::to_string).collect())?;
    if let Some(cluster) = cluster {
        params.subject_alt_names.push(SanType::URI(format!("{CLUSTER}{cluster}").try_into()?));
    }
    Ok(params)
}

impl CertificateAuthority {
    /// Creates a self-signed CA.
    pub fn new(name: &str) -> Result<CertificateAuthority, String> {
        let build = || {
            let mut params = params(name, Vec::new())?;
            params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
            params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
            let key = new_key()?;
            let certificate = params.self_signed(&key)?.pem();
            Ok(CertificateAuthority { issuer: Issuer::new(params, key), certificate })
        };
        build().map_err(|error: rcgen::Error| error.to_string())
    }

    /// Returns the CA certificate in PEM.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Issues a certificate for `hosts` (DNS names or IP addresses). With `cluster`, it is a node
    /// certificate for that cluster.
    pub fn issue(
        &self,
        name: &str,
        hosts: &[&str],
        cluster: Option<&str>,
    ) -> Result<Issued, String> {
        let build = || {
            let key = new_key()?;
            let certificate =
                node_params(name, hosts, cluster)?.signed_by(&key, &self.issuer)?.pem();
            Ok(Issued { certificate, key: key.serialize_pem() })
        };
        build().map_err(|error: rcgen::Error| error.to_string())
    }
}

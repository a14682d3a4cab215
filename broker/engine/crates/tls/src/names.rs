//! Certificate identities: the subject in Kafka's format, and the cluster name.

use std::collections::BTreeSet;
use std::fmt::Write;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::CertificateDer;
use x509_parser::der_parser::asn1_rs::{Any, Tag, ToDer};
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

/// Prefix of the subject alternative name URI that names the cluster.
pub(crate) const CLUSTER: &str = "urn:headrace:cluster:";
/// A second node marker, for CAs that also put the cluster URI in client certificates.
const NODE: &str = "urn:headrace:node";

/// An RFC 2253 distinguished name as Java formats it, such as `CN=ann,OU=sales,O=Acme`.
pub type Subject = String;

/// Returns an attribute's RFC 2253 keyword. Other attributes are written as OIDs.
fn keyword(oid: &str) -> Option<&'static str> {
    Some(match oid {
        "2.5.4.3" => "CN",
        "2.5.4.6" => "C",
        "2.5.4.7" => "L",
        "2.5.4.8" => "ST",
        "2.5.4.9" => "STREET",
        "2.5.4.10" => "O",
        "2.5.4.11" => "OU",
        "0.9.2342.19200300.100.1.1" => "UID",
        "0.9.2342.19200300.100.1.25" => "DC",
        _ => return None,
    })
}

/// The subject of a certificate; `None` if it cannot be read.
pub fn subject(certificate: &CertificateDer<'_>) -> Option<Subject> {
    let (_, certificate) = parse_x509_certificate(certificate).ok()?;
    let parts: Option<Vec<String>> = certificate
        .subject()
        .iter()
        .map(|part| {
            let pairs = part
                .iter()
                .map(|pair| attribute(&pair.attr_type().to_id_string(), pair.attr_value()));
            Some(pairs.collect::<Option<Vec<String>>>()?.join("+"))
        })
        .collect();
    let mut parts = parts?;
    parts.reverse();
    Some(parts.join(","))
}

fn attribute(oid: &str, value: &Any<'_>) -> Option<String> {
    match (keyword(oid), text(value)) {
        (Some(name), Some(text)) => Some(format!("{name}={}", escaped(&text))),
        (name, _) => {
            let mut out = format!("{}=#", name.unwrap_or(oid));
            for byte in value.to_der_vec().ok()? {
                let _ = write!(out, "{byte:02x}");
            }
            Some(out)
        }
    }
}

fn text(value: &Any<'_>) -> Option<String> {
    let bytes = value.data;
    match value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String => {
            std::str::from_utf8(bytes).ok().map(str::to_owned)
        }
        Tag::T61String => Some(bytes.iter().map(|&byte| char::from(byte)).collect()),
        Tag::BmpString => {
            let units: Vec<u16> =
                bytes.chunks_exact(2).map(|pair| u16::from_be_bytes([pair[0], pair[1]])).collect();
            String::from_utf16(&units).ok()
        }
        _ => None,
    }
}

fn escaped(text: &str) -> String {
    let trimmed = text.trim_matches(' ');
    let leading = text.len() - text.trim_start_matches(' ').len();
    let mut out = "\\ ".repeat(leading);
    for character in trimmed.chars() {
        match character {
            ',' | '=' | '+' | '<' | '>' | '#' | ';' | '"' | '\\' => {
                out.push('\\');
                out.push(character);
            }
            '\0' => out.push_str("\\00"),
            _ => out.push(character),
        }
    }
    if !trimmed.is_empty() {
        out.push_str(&"\\ ".repeat(text.len() - leading - trimmed.len()));
    }
    out
}

/// Returns `NAME` from the certificate's `urn:headrace:cluster:NAME` URI.
pub fn cluster_of(certificate: &CertificateDer<'_>) -> Option<String> {
    uris(certificate)?.iter().find_map(|uri| uri.strip_prefix(CLUSTER).map(str::to_owned))
}

/// Returns [`cluster_of`] for the first certificate of a PEM file.
pub fn cluster_of_pem(pem: &[u8]) -> Option<String> {
    cluster_of(&CertificateDer::from_pem_slice(pem).ok()?)
}

/// Returns the URIs that mark a certificate as a node's; none unless it names a cluster.
pub fn node_marks(certificate: &CertificateDer<'_>) -> BTreeSet<String> {
    let uris = uris(certificate).unwrap_or_default();
    let Some(cluster) = uris.iter().find(|uri| uri.starts_with(CLUSTER)) else {
        return BTreeSet::new();
    };
    uris.iter().filter(|uri| *uri == cluster || *uri == NODE).cloned().collect()
}

fn uris(certificate: &CertificateDer<'_>) -> Option<Vec<String>> {
    let (_, certificate) = parse_x509_certificate(certificate).ok()?;
    let names = certificate.subject_alternative_name().ok()??;
    let uris = names.value.general_names.iter().filter_map(|name| match name {
        GeneralName::URI(uri) => Some((*uri).to_owned()),
        _ => None,
    });
    Some(uris.collect())
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};

    use super::*;

    fn certificate(parts: &[(DnType, &str)]) -> rcgen::Certificate {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        for (kind, text) in parts {
            params.distinguished_name.push(kind.clone(), *text);
        }
        let key = KeyPair::generate().unwrap();
        params.self_signed(&key).unwrap()
    }

    /// Expected values match Java's `X500Principal.getName()`.
    #[test]
    fn subject_format_matches_java() {
        use DnType::*;
        let numbered = |last: &[u64]| CustomDnType([&[2, 5, 4], last].concat());
        for (parts, expected) in [
            (vec![(CommonName, "Ann"), (OrganizationName, "Acme")], "O=Acme,CN=Ann"),
            (
                vec![
                    (CountryName, "DE"),
                    (StateOrProvinceName, "BE"),
                    (LocalityName, "Berlin"),
                    (OrganizationName, "A, B + C"),
                    (OrganizationalUnitName, "x\"y;z<w>\\v"),
                    (CommonName, " ann "),
                ],
                r#"CN=\ ann\ ,OU=x\"y\;z\<w\>\\v,O=A\, B \+ C,L=Berlin,ST=BE,C=DE"#,
            ),
            (
                vec![(numbered(&[9]), "1 Main=St"), (numbered(&[12]), "Dr"), (CommonName, "#a  b")],
                r"CN=\#a  b,2.5.4.12=#0c024472,STREET=1 Main\=St",
            ),
            (vec![(CommonName, "Zoë Ünal")], "CN=Zoë Ünal"),
        ] {
            let certificate = certificate(&parts);
            assert_eq!(subject(certificate.der()).as_deref(), Some(expected));
            assert_eq!(cluster_of(certificate.der()), None);
        }
    }
}

//! Who a certificate speaks of: its subject as Kafka writes it, and the cluster that it belongs to.

use std::collections::BTreeSet;
use std::fmt::Write;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::CertificateDer;
use x509_parser::der_parser::asn1_rs::{Any, Tag, ToDer};
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

/// Before the cluster's name, in a URI among the certificate's alternative names.
pub(crate) const CLUSTER: &str = "urn:headrace:cluster:";
/// A second mark, for CAs that have also put the cluster's URI into client certificates.
const NODE: &str = "urn:headrace:node";

/// A subject in the text form of RFC 2253, the last part first, as Java writes it:
/// `CN=ann,OU=sales,O=Acme`.
pub type Subject = String;

/// Attributes with a name in RFC 2253; all others are told by their number.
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
            let mut written = format!("{}=#", name.unwrap_or(oid));
            for byte in value.to_der_vec().ok()? {
                let _ = write!(written, "{byte:02x}");
            }
            Some(written)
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
    let kept = text.trim_matches(' ');
    let before = text.len() - text.trim_start_matches(' ').len();
    let mut written = "\\ ".repeat(before);
    for letter in kept.chars() {
        match letter {
            ',' | '=' | '+' | '<' | '>' | '#' | ';' | '"' | '\\' => {
                written.push('\\');
                written.push(letter);
            }
            '\0' => written.push_str("\\00"),
            _ => written.push(letter),
        }
    }
    if !kept.is_empty() {
        written.push_str(&"\\ ".repeat(text.len() - before - kept.len()));
    }
    written
}

/// The cluster whose node a certificate is for: `NAME` of its URI `urn:headrace:cluster:NAME`.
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
        let key = KeyPair::generate().expect("a key");
        params.self_signed(&key).expect("a certificate")
    }

    /// The texts are those of Java's `X500Principal.getName()`.
    #[test]
    fn subjects_are_written_as_by_java() {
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

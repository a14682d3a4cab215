//! Loopback handshakes with certificates generated for each test.

use std::fs;
use std::path::Path;

use headrace_tls::{cluster_of, subject, ClientCertificates, MinVersion, Stream, Tls, TlsFiles};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, SanType, PKCS_ED25519,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

struct TestCa {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

impl TestCa {
    fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let pem = params.self_signed(&key).unwrap().pem();
        TestCa { issuer: Issuer::new(params, key), pem }
    }

    /// Writes a localhost certificate, its key and the CA certificate.
    fn issue(&self, dir: &Path, name: &str) -> TlsFiles {
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        let uri = "urn:headrace:cluster:blue".try_into().unwrap();
        params.subject_alt_names.push(SanType::URI(uri));
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "Acme, Inc.");
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        let files = TlsFiles {
            certificate: dir.join(format!("{name}.crt")),
            key: dir.join(format!("{name}.key")),
            ca: Some(dir.join(format!("{name}-ca.crt"))),
            node_certificates: None,
            min_version: MinVersion::V12,
            client_certificates: ClientCertificates::None,
        };
        fs::write(&files.certificate, certificate.pem()).unwrap();
        fs::write(&files.key, key.serialize_pem()).unwrap();
        fs::write(files.ca.as_ref().unwrap(), &self.pem).unwrap();
        files
    }
}

/// Returns the server's and the client's handshake results.
async fn handshake(
    server: &Tls,
    client: &Tls,
    host: &str,
) -> (std::io::Result<Stream>, std::io::Result<Stream>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let accepting = async {
        let (stream, _) = listener.accept().await.unwrap();
        server.accept(Box::new(stream)).await
    };
    let connecting = async {
        let stream = TcpStream::connect(address).await.unwrap();
        client.connect(host, Box::new(stream)).await
    };
    tokio::join!(accepting, connecting)
}

#[tokio::test]
async fn mutual_tls_succeeds_with_a_shared_ca() {
    let dir = tempfile::tempdir().unwrap();
    let ca = TestCa::new("one");
    let mut files = ca.issue(dir.path(), "server");
    files.client_certificates = ClientCertificates::Required;
    let server = Tls::open(files).unwrap();
    let client = Tls::open(ca.issue(dir.path(), "client")).unwrap();
    let (accepted, connected) = handshake(&server, &client, "localhost").await;
    let (mut accepted, mut connected) = (accepted.unwrap(), connected.unwrap());
    let caller = accepted.peer_certificate().unwrap().clone();
    assert_eq!(subject(&caller).as_deref(), Some("CN=client,O=Acme\\, Inc."));
    assert_eq!(cluster_of(&caller).as_deref(), Some("blue"));
    assert!(connected.is_idle(), "no session ticket is pending");
    accepted.write_all(b"hello").await.unwrap();
    accepted.shutdown().await.unwrap();
    let mut received = Vec::new();
    connected.read_to_end(&mut received).await.unwrap();
    assert_eq!(received, b"hello");
    assert!(!connected.is_idle(), "closed");
}

#[tokio::test]
async fn untrusted_certificates_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let (trusted_ca, other_ca) = (TestCa::new("one"), TestCa::new("other"));
    let mut files = trusted_ca.issue(dir.path(), "server");
    files.client_certificates = ClientCertificates::Required;
    let server = Tls::open(files).unwrap();
    let client = Tls::open(trusted_ca.issue(dir.path(), "client")).unwrap();
    let untrusted = Tls::open(other_ca.issue(dir.path(), "stranger")).unwrap();
    let error_of = |result: std::io::Result<Stream>| result.expect_err("no trust").to_string();
    let (_, connected) = handshake(&server, &untrusted, "localhost").await;
    assert!(error_of(connected).contains("UnknownIssuer"));
    let (_, connected) = handshake(&server, &client, "example.org").await;
    assert!(error_of(connected).contains("not valid for name"));
    let mut untrusted_client = other_ca.issue(dir.path(), "half");
    untrusted_client.ca = Some(dir.path().join("server-ca.crt"));
    let untrusted_client = Tls::open(untrusted_client).unwrap();
    let (accepted, _) = handshake(&server, &untrusted_client, "localhost").await;
    assert!(error_of(accepted).contains("UnknownIssuer"));
}

#[tokio::test]
async fn renewal_applies_once_key_and_certificate_match() {
    let dir = tempfile::tempdir().unwrap();
    let ca = TestCa::new("one");
    let server = Tls::open(ca.issue(dir.path(), "server")).unwrap();
    let client = Tls::open(ca.issue(dir.path(), "client")).unwrap();
    let before = server.own_certificate();
    assert!(!server.reload().unwrap());
    let key = fs::read(dir.path().join("server.key")).unwrap();
    ca.issue(dir.path(), "server");
    let newer = fs::read(dir.path().join("server.key")).unwrap();
    fs::write(dir.path().join("server.key"), key).unwrap();
    let error = server.reload().expect_err("stale key").to_string();
    assert!(error.contains("server.key") && error.contains("does not match"), "{error}");
    assert_eq!(server.own_certificate(), before);
    fs::write(dir.path().join("server.key"), newer).unwrap();
    assert!(server.reload().unwrap());
    let (_, connected) = handshake(&server, &client, "localhost").await;
    let presented = connected.unwrap().peer_certificate().unwrap().clone();
    assert_eq!(presented, server.own_certificate());
    assert_ne!(presented, before);
}

#[test]
fn files_load_however_an_editor_saved_them() {
    let variants: [fn(&str) -> Vec<u8>; 7] = [
        |pem| format!("\u{feff}{pem}").into_bytes(),
        |pem| pem.replace('\n', "\r\n").into_bytes(),
        |pem| pem.replace('\n', "\r").into_bytes(),
        |pem| pem.replace('\n', " \n  ").into_bytes(),
        |pem| pem.trim_end().repeat(2).into_bytes(),
        |pem| format!("\u{feff}{pem}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |pem| format!("\u{feff}{pem}").encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ];
    let dir = tempfile::tempdir().unwrap();
    for save in variants {
        let files = TestCa::new("one").issue(dir.path(), "server");
        let clean = Tls::open(files.clone()).unwrap();
        for path in [&files.certificate, &files.key, files.ca.as_ref().unwrap()] {
            fs::write(path, save(&fs::read_to_string(path).unwrap())).unwrap();
        }
        assert_eq!(Tls::open(files).unwrap().own_certificate(), clean.own_certificate());
    }
}

#[test]
fn no_part_of_a_concatenated_file_is_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let files = TestCa::new("one").issue(dir.path(), "server");
    let pem = |path| format!("\u{feff}{}", fs::read_to_string(path).unwrap());
    let (certificate, key) = (pem(&files.certificate), pem(&files.key));
    let utf16 = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    let open = |parts: [Vec<u8>; 2]| {
        fs::write(&files.key, parts.concat()).unwrap();
        Tls::open(files.clone()).map_err(|error| error.to_string())
    };
    open([certificate.clone().into(), key.clone().into()]).unwrap();
    open([utf16(&certificate), utf16(&key)]).unwrap();
    for parts in [[utf16(&key), certificate.clone().into()], [certificate.into(), utf16(&key)]] {
        assert!(open(parts).unwrap_err().ends_with("as UTF-8 text"));
    }
}

#[test]
fn invalid_files_produce_specific_errors() {
    let dir = tempfile::tempdir().unwrap();
    let files = TestCa::new("one").issue(dir.path(), "server");
    let error_of =
        |files: &TlsFiles| Tls::open(files.clone()).expect_err("invalid files").to_string();
    let swapped = TlsFiles { key: files.certificate.clone(), ..files.clone() };
    assert!(error_of(&swapped).contains("no PEM private key"));
    let swapped = TlsFiles { certificate: files.key.clone(), ..files.clone() };
    assert!(error_of(&swapped).contains("no PEM certificate"));
    let missing = TlsFiles { ca: Some("/none/ca.crt".into()), ..files.clone() };
    assert!(error_of(&missing).starts_with("/none/ca.crt: "));
    let endless = TlsFiles { ca: Some("/dev/zero".into()), ..files.clone() };
    assert!(error_of(&endless).contains("limit of 4096 KiB"));
    let no_ca = TlsFiles { ca: None, client_certificates: ClientCertificates::Requested, ..files };
    assert!(error_of(&no_ca).contains("requires a CA file"));
}

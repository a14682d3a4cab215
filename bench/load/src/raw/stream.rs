//! A blocking TCP connection, with or without TLS.

use std::io::{self, BufReader, IoSlice, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use rustix::net::{recv, RecvFlags};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::clients::STALL_TIMEOUT;

const TLS_READ_BYTES: usize = 128 << 10;

pub enum Stream {
    Plain(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, ReadAhead>>),
}

impl Stream {
    /// Connects to `address`, with TLS if `ca` names the PEM file of a certificate authority.
    pub fn connect(address: &str, ca: Option<&Path>) -> io::Result<Self> {
        let socket = TcpStream::connect(address)
            .map_err(|error| io::Error::other(format!("cannot connect to {address}: {error}")))?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(STALL_TIMEOUT))?;
        socket.set_write_timeout(Some(STALL_TIMEOUT))?;
        let Some(ca) = ca else {
            return Ok(Stream::Plain(socket));
        };
        let mut roots = RootCertStore::empty();
        let certificate = CertificateDer::from_pem_file(ca).map_err(io::Error::other)?;
        roots.add(certificate).map_err(io::Error::other)?;
        // The lack of post-quantum key exchange is harmless on loopback, and ring builds faster.
        #[allow(deprecated)]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(io::Error::other)?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let session = ClientConnection::new(Arc::new(config), socket.peer_addr()?.ip().into())
            .map_err(io::Error::other)?;
        let socket = ReadAhead(BufReader::with_capacity(TLS_READ_BYTES, socket));
        Ok(Stream::Tls(Box::new(StreamOwned::new(session, socket))))
    }

    pub fn socket(&self) -> &TcpStream {
        match self {
            Stream::Plain(socket) => socket,
            Stream::Tls(tls) => tls.sock.0.get_ref(),
        }
    }

    /// Whether input is waiting that polling the socket would not report.
    pub fn has_buffered_input(&self) -> bool {
        match self {
            Stream::Plain(_) => false,
            Stream::Tls(tls) => !tls.conn.wants_read() || !tls.sock.0.buffer().is_empty(),
        }
    }

    /// Drops up to `buffer.len()` bytes and returns their number. Plaintext is not copied.
    pub fn discard(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Stream::Plain(socket) => {
                Ok(recv(socket, buffer, RecvFlags::TRUNC | RecvFlags::WAITALL)?.1)
            }
            Stream::Tls(tls) => tls.read(buffer),
        }
    }

    pub fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Stream::Plain(socket) => socket.write_all(bytes),
            Stream::Tls(tls) => tls.write_all(bytes).and_then(|()| tls.flush()),
        }
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Stream::Plain(socket) => socket.read(buffer),
            Stream::Tls(tls) => tls.read(buffer),
        }
    }
}

/// Buffers a socket's input, because rustls reads only a few KB at a time.
pub struct ReadAhead(BufReader<TcpStream>);

impl Read for ReadAhead {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer)
    }
}

impl Write for ReadAhead {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.get_mut().write(bytes)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.get_mut().write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

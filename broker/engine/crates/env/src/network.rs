//! TCP connections.

use std::fmt::Debug;
use std::future::{poll_fn, Future};
use std::io;
use std::io::ErrorKind::{Interrupted, WouldBlock};
use std::mem::MaybeUninit;
use std::net::{SocketAddr, ToSocketAddrs};
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::pin::Pin;
use std::task::{ready, Context, Poll};
use std::time::Duration;

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use crate::disk::DiskFile;

const BACKLOG: u32 = 4096;

/// An open connection, with Nagle's algorithm disabled.
pub type Socket = Box<dyn Connection>;

/// A connection attempt.
pub type Connecting<'a> = Pin<Box<dyn Future<Output = io::Result<Socket>> + Send + 'a>>;

/// What happens to undelivered data when a socket is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnClose {
    /// The kernel keeps retransmitting it, so it may arrive much later.
    Deliver,
    /// The kernel discards it and resets the connection.
    Discard,
}

/// Opens listeners and connections. Must be called within a Tokio runtime.
pub trait Network: Debug + Send + Sync {
    /// Listens on a local address. Port 0 selects a free port.
    fn listen(&self, host: &str, port: u16) -> io::Result<Box<dyn Listener>>;

    fn connect<'a>(&'a self, host: &'a str, port: u16, on_close: OnClose) -> Connecting<'a>;
}

/// A listening socket, closed when dropped.
pub trait Listener: Send + Sync {
    fn address(&self) -> SocketAddr;

    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(Socket, SocketAddr)>>;
}

impl dyn Listener {
    /// Returns the next connection and its peer's address.
    pub async fn accept(&self) -> io::Result<(Socket, SocketAddr)> {
        poll_fn(|cx| self.poll_accept(cx)).await
    }
}

/// An ordered byte stream in both directions.
pub trait Connection: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin {
    fn poll_peek(&self, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<usize>>;

    /// Returns whether the connection is open and has no unread data.
    fn is_idle(&self) -> bool;

    /// Makes the connection fail once sent data has remained unacknowledged for `limit`.
    fn limit_retransmission(&self, limit: Duration) -> io::Result<()>;

    /// Sends a prefix of a file range without copying it. Blocks unless the range is cached.
    fn poll_send_file(
        &mut self,
        cx: &mut Context<'_>,
        file: &dyn DiskFile,
        range: Range<u64>,
    ) -> Poll<io::Result<usize>>;

    /// While set, only full packets are sent.
    fn set_corked(&self, _is_corked: bool) -> io::Result<()> {
        Ok(())
    }

    /// Returns the open file limit if this connection has one of the last descriptors, which files
    /// and the other nodes need.
    fn exceeded_file_limit(&self) -> Option<u64> {
        None
    }
}

impl dyn Connection {
    /// Waits for data and copies it without consuming it. Returns 0 at the end of the stream.
    pub async fn peek(&self, buffer: &mut [u8]) -> io::Result<usize> {
        poll_fn(|cx| self.poll_peek(cx, &mut ReadBuf::new(buffer))).await
    }
}

/// The operating system's TCP stack.
#[derive(Debug)]
pub struct RealNetwork;

impl Network for RealNetwork {
    fn listen(&self, host: &str, port: u16) -> io::Result<Box<dyn Listener>> {
        let mut last_error = io::Error::from(io::ErrorKind::NotFound);
        for address in (host, port).to_socket_addrs()? {
            match RealListener::bind(address) {
                Ok(listener) => return Ok(Box::new(listener)),
                // Binding another address of the same name would hide the conflict.
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(error),
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    fn connect<'a>(&'a self, host: &'a str, port: u16, on_close: OnClose) -> Connecting<'a> {
        Box::pin(async move {
            let stream = TcpStream::connect((host, port)).await?;
            stream.set_nodelay(true)?;
            if on_close == OnClose::Discard {
                stream.set_zero_linger()?;
            }
            Ok(Box::new(stream) as Socket)
        })
    }
}

struct RealListener {
    socket: TcpListener,
    address: SocketAddr,
}

impl RealListener {
    fn bind(address: SocketAddr) -> io::Result<RealListener> {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        // Lets a restarted node rebind while old connections are in TIME_WAIT. Two processes can
        // then bind the same port, and only `listen` detects the conflict.
        socket.set_reuseaddr(true)?;
        // Accepted connections inherit this. Those of a peer that vanished would stay open forever.
        socket.set_keepalive(true)?;
        socket.bind(address)?;
        let socket = socket.listen(BACKLOG)?;
        Ok(RealListener { address: socket.local_addr()?, socket })
    }
}

impl Listener for RealListener {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(Socket, SocketAddr)>> {
        let (stream, peer) = ready!(self.socket.poll_accept(cx))?;
        // This fails only if the connection is already broken, which the first read reports.
        let _ = stream.set_nodelay(true);
        Poll::Ready(Ok((Box::new(stream), peer)))
    }
}

impl Connection for TcpStream {
    fn poll_peek(&self, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<usize>> {
        TcpStream::poll_peek(self, cx, buffer)
    }

    fn is_idle(&self) -> bool {
        let peeked = SockRef::from(self).peek(&mut [MaybeUninit::uninit()]);
        peeked.is_err_and(|error| error.kind() == WouldBlock)
    }

    fn limit_retransmission(&self, limit: Duration) -> io::Result<()> {
        SockRef::from(self).set_tcp_user_timeout(Some(limit))
    }

    fn poll_send_file(
        &mut self,
        cx: &mut Context<'_>,
        file: &dyn DiskFile,
        range: Range<u64>,
    ) -> Poll<io::Result<usize>> {
        let (mut position, len) = (range.start, (range.end - range.start) as usize);
        let Some(file) = file.descriptor() else {
            return Pin::new(self).poll_write(cx, &file.read_vec_at(len, position)?);
        };
        let file = file?;
        loop {
            ready!(self.poll_write_ready(cx))?;
            let send = || Ok(rustix::fs::sendfile(&*self, &**file, Some(&mut position), len)?);
            match self.try_io(Interest::WRITABLE, send) {
                Err(error) if matches!(error.kind(), WouldBlock | Interrupted) => {}
                sent => return Poll::Ready(sent),
            }
        }
    }

    fn set_corked(&self, is_corked: bool) -> io::Result<()> {
        SockRef::from(self).set_tcp_cork(is_corked)
    }

    fn exceeded_file_limit(&self) -> Option<u64> {
        // The kernel assigns the lowest free number, so all lower ones are in use.
        let used = u64::try_from(self.as_raw_fd()).ok()?;
        crate::descriptors::limit()
            .filter(|&limit| used + crate::descriptors::reserve(limit) >= limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn accepted_connections_probe_their_peer() {
        let listener = RealListener::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let _client = TcpStream::connect(listener.address).await.unwrap();
        let (accepted, _) = listener.socket.accept().await.unwrap();
        assert!(SockRef::from(&accepted).keepalive().unwrap());
    }
}

//! Tests connections over loopback sockets with a fake service.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;

use super::*;
use crate::config::{ListenerConfig, ServerConfig};

/// Echoes each frame. The first byte selects the behavior:
/// - `p`: pipelined, waits for `gate`
/// - `w`: not pipelined, waits for `gate` or a disconnect
/// - `e`: not pipelined, responds immediately
/// - `l`: responds, then closes
/// - `n`: sends no response
/// - `x`: closes
#[derive(Default)]
struct Echo {
    gate: Notify,
    ready: Notify,
    started: Mutex<Vec<u8>>,
    running: AtomicUsize,
    max_running: AtomicUsize,
    open: AtomicUsize,
}

impl Echo {
    fn started(&self) -> String {
        String::from_utf8(self.started.lock().expect("not poisoned").clone()).expect("text")
    }
}

struct EchoSession(Peer, Arc<Echo>);

impl Drop for EchoSession {
    fn drop(&mut self) {
        self.1.open.fetch_sub(1, Ordering::SeqCst);
    }
}

fn framed(body: &[u8]) -> Vec<u8> {
    let mut out = u32::try_from(body.len()).expect("short").to_be_bytes().to_vec();
    out.extend_from_slice(body);
    out
}

struct EchoService(Arc<Echo>);

impl Service for EchoService {
    type Session = EchoSession;

    async fn ready(&self) {
        self.0.ready.notified().await;
        self.0.ready.notify_one();
    }

    fn open(&self, peer: Peer) -> Arc<EchoSession> {
        self.0.open.fetch_add(1, Ordering::SeqCst);
        Arc::new(EchoSession(peer, Arc::clone(&self.0)))
    }

    fn is_authenticated(&self, _session: &EchoSession) -> bool {
        true
    }

    fn call(&self, session: &Arc<EchoSession>, frame: Bytes) -> Call {
        let kind = frame[0];
        if kind == b'x' {
            return Call::Close("requested by the test".to_owned());
        }
        let echo = Arc::clone(&self.0);
        let mut closing = session.0.closing.clone();
        let reply = async move {
            echo.started.lock().expect("not poisoned").push(frame[7]);
            let running = echo.running.fetch_add(1, Ordering::SeqCst) + 1;
            echo.max_running.fetch_max(running, Ordering::SeqCst);
            match kind {
                b'p' => echo.gate.notified().await,
                b'w' => tokio::select! {
                    () = echo.gate.notified() => {}
                    _ = closing.wait_for(|&closing| closing) => {}
                },
                _ => {}
            }
            echo.running.fetch_sub(1, Ordering::SeqCst);
            match kind {
                b'n' => Reply::Nothing,
                b'l' => {
                    Reply::SendAndClose(vec![Bytes::from(framed(&frame))], MemoryLease::default())
                }
                _ => Reply::Send(vec![Bytes::from(framed(&frame))], MemoryLease::default()),
            }
        };
        Call::Run { reply: Box::pin(reply), pipelined: kind == b'p' }
    }

    fn traffic(&self, _session: &EchoSession, _read_bytes: usize, _written_bytes: usize) {}
}

struct TestServer {
    echo: Arc<Echo>,
    listeners: Listeners,
    address: SocketAddr,
}

fn config() -> ServerConfig {
    let listener = ListenerConfig::plaintext("t", "127.0.0.1", 0);
    ServerConfig { listeners: vec![listener], ..ServerConfig::default() }
}

async fn start_with(config: &ServerConfig) -> TestServer {
    let server = start_unready(config);
    server.echo.ready.notify_one();
    while TcpStream::connect(server.address).await.is_err() {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    wait_until("the probe is gone", || server.echo.open.load(Ordering::SeqCst) == 0).await;
    server
}

fn start_unready(config: &ServerConfig) -> TestServer {
    let echo = Arc::new(Echo::default());
    let runtime = tokio::runtime::Handle::current();
    let service = Arc::new(EchoService(Arc::clone(&echo)));
    let listeners =
        Listeners::start(config, service, &headrace_env::RealNetwork, &runtime).expect("free port");
    let address = listeners.addresses()[0].1;
    TestServer { echo, listeners, address }
}

async fn read_frame(stream: &mut TcpStream) -> Vec<u8> {
    let mut head = [0; 4];
    stream.read_exact(&mut head).await.expect("a length");
    let mut body = vec![0; u32::from_be_bytes(head) as usize];
    stream.read_exact(&mut body).await.expect("a body");
    body
}

async fn closed_by_server(stream: &mut TcpStream) -> bool {
    let mut rest = Vec::new();
    let read = stream.read_to_end(&mut rest);
    matches!(tokio::time::timeout(Duration::from_secs(5), read).await, Ok(Ok(0) | Err(_)))
}

async fn wait_until(description: &str, done: impl Fn() -> bool) {
    let started = Instant::now();
    while !done() {
        assert!(
            started.elapsed() < Duration::from_secs(5),
            "timed out waiting until {description}"
        );
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

#[tokio::test]
async fn pipelined_requests_run_concurrently_and_respond_in_order() {
    let server = start_with(&config()).await;
    let mut client = TcpStream::connect(server.address).await.expect("open");
    let sent: Vec<u8> = (b'0'..=b'7').flat_map(|n| framed(&[b'p', 0, 0, 0, 0, 0, 0, n])).collect();
    client.write_all(&sent).await.expect("sent");
    wait_until("all run", || server.echo.running.load(Ordering::SeqCst) == 8).await;
    assert_eq!(server.echo.started(), "01234567");
    for _ in 0..8 {
        server.echo.gate.notify_one();
    }
    for n in b'0'..=b'7' {
        assert_eq!(read_frame(&mut client).await[7], n);
    }
}

#[tokio::test]
async fn non_pipelined_request_runs_alone() {
    let server = start_with(&config()).await;
    let mut client = TcpStream::connect(server.address).await.expect("open");
    for frame in [b"p......1", b"p......2", b"e......3", b"p......4"] {
        client.write_all(&framed(frame)).await.expect("sent");
    }
    wait_until("two run", || server.echo.running.load(Ordering::SeqCst) == 2).await;
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert_eq!(server.echo.started(), "12");
    server.echo.gate.notify_waiters();
    wait_until("the rest starts", || server.echo.started() == "1234").await;
    server.echo.gate.notify_waiters();
    for n in b'1'..=b'4' {
        assert_eq!(read_frame(&mut client).await[7], n);
    }
}

#[tokio::test]
async fn in_flight_limit_stops_reading() {
    let limits = ServerConfig { max_in_flight_requests_per_connection: 3, ..config() };
    let server = start_with(&limits).await;
    let mut client = TcpStream::connect(server.address).await.expect("open");
    for n in b'0'..=b'8' {
        client.write_all(&framed(&[b'p', 0, 0, 0, 0, 0, 0, n])).await.expect("sent");
    }
    wait_until("three run", || server.echo.running.load(Ordering::SeqCst) == 3).await;
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert_eq!(server.echo.started(), "012");
    for n in b'0'..=b'8' {
        server.echo.gate.notify_one();
        assert_eq!(read_frame(&mut client).await[7], n);
    }
    assert_eq!(server.echo.max_running.load(Ordering::SeqCst), 3);
}

#[tokio::test]
async fn request_without_response_does_not_block_later_ones() {
    let server = start_with(&config()).await;
    let mut client = TcpStream::connect(server.address).await.expect("open");
    for frame in [b"n......1", b"e......2", b"n......3", b"e......4"] {
        client.write_all(&framed(frame)).await.expect("sent");
    }
    assert_eq!(read_frame(&mut client).await[7], b'2');
    assert_eq!(read_frame(&mut client).await[7], b'4');
}

#[tokio::test]
async fn final_response_is_sent_before_close() {
    let server = start_with(&config()).await;
    let mut client = TcpStream::connect(server.address).await.expect("open");
    client.write_all(&framed(b"l......1")).await.expect("sent");
    assert_eq!(read_frame(&mut client).await[7], b'1');
    assert!(closed_by_server(&mut client).await);
}

#[tokio::test]
async fn disconnect_ends_long_poll() {
    let server = start_with(&config()).await;
    let mut client = TcpStream::connect(server.address).await.expect("open");
    client.write_all(&framed(b"w......1")).await.expect("sent");
    wait_until("it waits", || server.echo.running.load(Ordering::SeqCst) == 1).await;
    drop(client);
    wait_until("the connection is gone", || server.echo.open.load(Ordering::SeqCst) == 0).await;
    assert_eq!(server.echo.running.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn bad_frames_close_their_connection_and_no_other() {
    let server = start_with(&config()).await;
    let mut good = TcpStream::connect(server.address).await.expect("open");
    let two_hundred_mb = (200u32 << 20).to_be_bytes();
    for bad in [&two_hundred_mb[..], b"GET / HTTP/1.1\r\n\r\n", &[0xff; 64], &framed(b"x.......")] {
        let mut client = TcpStream::connect(server.address).await.expect("open");
        client.write_all(bad).await.expect("sent");
        assert!(closed_by_server(&mut client).await, "{bad:?}");
    }
    good.write_all(&framed(b"e......9")).await.expect("sent");
    assert_eq!(read_frame(&mut good).await[7], b'9');
}

#[tokio::test]
async fn a_stalled_frame_and_an_idle_connection_are_closed() {
    let limits = ServerConfig { socket_stall_timeout_ms: 60, ..config() };
    let server = start_with(&limits).await;
    let mut stalled = TcpStream::connect(server.address).await.expect("open");
    stalled.write_all(&[0, 0, 0, 9, 1]).await.expect("sent");
    assert!(closed_by_server(&mut stalled).await);

    let server = start_with(&ServerConfig { connections_max_idle_ms: 300, ..limits }).await;
    let started = Instant::now();
    let mut idle = TcpStream::connect(server.address).await.expect("open");
    assert!(closed_by_server(&mut idle).await);
    assert!(started.elapsed() >= Duration::from_millis(250), "the stall timeout does not apply");
}

#[tokio::test]
async fn connections_over_the_limit_are_closed() {
    let server = start_with(&ServerConfig { max_connections: 2, ..config() }).await;
    let mut clients = Vec::new();
    for _ in 0..2 {
        let mut client = TcpStream::connect(server.address).await.expect("open");
        client.write_all(&framed(b"e......1")).await.expect("sent");
        read_frame(&mut client).await;
        clients.push(client);
    }
    let mut third = TcpStream::connect(server.address).await.expect("the kernel accepts");
    assert!(closed_by_server(&mut third).await);
    clients.pop();
    wait_until("a slot is free", || server.echo.open.load(Ordering::SeqCst) == 1).await;
    let mut fourth = TcpStream::connect(server.address).await.expect("open");
    fourth.write_all(&framed(b"e......1")).await.expect("sent");
    read_frame(&mut fourth).await;
}

#[tokio::test]
async fn shutdown_completes_in_flight_requests() {
    let server = start_with(&config()).await;
    let mut client = TcpStream::connect(server.address).await.expect("open");
    client.write_all(&framed(b"w......1")).await.expect("sent");
    wait_until("it waits", || server.echo.running.load(Ordering::SeqCst) == 1).await;
    server.listeners.stop(Duration::from_secs(5)).await;
    assert_eq!(read_frame(&mut client).await[7], b'1');
    assert!(closed_by_server(&mut client).await);
    assert!(TcpStream::connect(server.address).await.is_err(), "the listener is closed");
}

#[tokio::test]
async fn connections_wait_until_service_is_ready() {
    let server = start_unready(&config());
    let mut client = TcpStream::connect(server.address).await.expect("waits in the backlog");
    client.write_all(&framed(b"e......1")).await.expect("sent");
    tokio::time::sleep(Duration::from_millis(30)).await;
    assert_eq!(server.echo.open.load(Ordering::SeqCst), 0, "not accepted yet");
    server.echo.ready.notify_one();
    assert_eq!(read_frame(&mut client).await[7], b'1');
}

#[tokio::test]
async fn bind_error_reports_port_in_use() {
    let server = start_with(&config()).await;
    let mut second = config();
    second.listeners[0].port = server.address.port();
    let service = Arc::new(EchoService(Arc::clone(&server.echo)));
    let runtime = tokio::runtime::Handle::current();
    let error = Listeners::start(&second, service, &headrace_env::RealNetwork, &runtime)
        .expect_err("taken");
    assert!(matches!(error, BindError::InUse { .. }), "{error}");
    assert!(error.to_string().contains(&server.address.port().to_string()), "{error}");
}

#[tokio::test]
async fn memory_is_bounded_over_all_connections() {
    let limits = ServerConfig {
        queued_max_request_bytes: 64 << 10,
        socket_request_max_bytes: 64 << 10,
        ..config()
    };
    let server = start_with(&limits).await;
    let mut body = vec![b'.'; 40 << 10];
    body[0] = b'p';
    let mut clients = Vec::new();
    for _ in 0..4 {
        let mut client = TcpStream::connect(server.address).await.expect("open");
        client.write_all(&framed(&body)).await.expect("fits the socket buffers");
        clients.push(client);
    }
    wait_until("one runs", || server.echo.running.load(Ordering::SeqCst) > 0).await;
    tokio::time::sleep(Duration::from_millis(50)).await;
    let opening = async {
        loop {
            tokio::time::sleep(Duration::from_millis(5)).await;
            server.echo.gate.notify_one();
        }
    };
    let reading = async {
        for client in &mut clients {
            assert_eq!(read_frame(client).await.len(), body.len());
        }
    };
    tokio::select! {
        () = opening => {}
        () = reading => {}
    }
    assert!(server.echo.max_running.load(Ordering::SeqCst) <= 2, "64 KiB and one request");
}

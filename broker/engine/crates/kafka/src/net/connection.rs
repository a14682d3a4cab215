//! A connection's task: reads frames, runs them, and writes the responses in order.
//!
//! Reading stops when the in-flight limit is reached or a non-pipelined request is waiting for
//! earlier ones. A blocked write stops all processing.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use headrace_tls::Stream;
use tokio::io::AsyncWriteExt;
use tokio::sync::watch;
use tokio::time::Instant;

use super::budget::{Budget, Charge};
use super::frame::{Frame, FrameError, FrameReader};
use super::in_flight::InFlight;
use super::outbox::Outbox;
use super::pending_auth::AuthSlot;
use super::response_memory::SendWindow;
use super::service::{Call, Peer, Reply, ReplyFuture, Service};

/// Ready responses are coalesced up to this size before a write.
const COALESCE_BYTES: usize = 1 << 20;
/// Frame size limit (Kafka's `sasl.server.max.receive.size`) and time limit before authentication.
const MAX_PRE_AUTH_FRAME_BYTES: usize = 512 << 10;
const AUTH_TIMEOUT: Duration = Duration::from_secs(30);
/// How often timeouts are checked.
const WATCHDOG_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Clone, Debug)]
pub(crate) struct ConnectionLimits {
    pub budget: Budget,
    pub request_max_bytes: usize,
    pub in_flight: usize,
    pub idle: Duration,
    pub stall: Duration,
    pub grace: Duration,
}

/// Why a connection ended, which determines how it is logged.
#[derive(Debug)]
pub(super) enum CloseReason {
    /// Either side closed it gracefully.
    Clean,
    /// The idle timeout expired.
    Idle,
    /// The peer violated the protocol or a limit.
    Rejected(String),
    /// A frame longer than the limit.
    TooLarge(FrameError),
    /// The socket failed.
    Broken(io::Error),
}

/// A request waiting for earlier ones to finish.
struct Parked {
    reply: ReplyFuture,
    pipelined: bool,
    charge: Charge,
}

pub(super) struct Connection<S: Service> {
    service: Arc<S>,
    session: Arc<S::Session>,
    address: SocketAddr,
    send_window: Arc<SendWindow>,
    opened: Instant,
    is_authenticated: bool,
    /// Held until the peer authenticates.
    auth_slot: Option<AuthSlot>,
    limits: ConnectionLimits,
    frames: FrameReader,
    in_flight: InFlight,
    /// Whether the in-flight requests allow pipelining.
    pipelined: bool,
    parked: Option<Parked>,
    outbox: Outbox,
    closing: watch::Sender<bool>,
    /// Set when reading stops. In-flight requests have until then to finish.
    draining_until: Option<Instant>,
}

enum Event {
    Reply(Reply),
    Frame(Result<Option<Frame>, FrameError>),
    Watchdog,
    Stop,
}

impl<S: Service> Connection<S> {
    /// `peer.closing` is replaced by the connection's own signal.
    pub fn new(
        service: Arc<S>,
        mut peer: Peer,
        auth_slot: Option<AuthSlot>,
        limits: ConnectionLimits,
    ) -> Self {
        let (closing, closing_rx) = watch::channel(false);
        peer.closing = closing_rx;
        let (address, send_window) = (peer.address, Arc::clone(&peer.send_window));
        let session = service.open(peer);
        let frame_limit = limits.request_max_bytes.min(MAX_PRE_AUTH_FRAME_BYTES);
        let frames = FrameReader::new(limits.budget.clone(), frame_limit);
        Connection {
            service,
            session,
            address,
            send_window,
            opened: Instant::now(),
            is_authenticated: false,
            auth_slot,
            limits,
            frames,
            in_flight: InFlight::default(),
            pipelined: true,
            parked: None,
            outbox: Outbox::default(),
            closing,
            draining_until: None,
        }
    }

    /// Serves until the peer disconnects, violates the protocol, or `stop` becomes true.
    pub async fn serve(mut self, mut stream: Stream, stop: watch::Receiver<bool>) -> CloseReason {
        let end = self.run(&mut stream, stop).await;
        self.closing.send_replace(true);
        // Nothing more can be done if the shutdown fails.
        let _ = tokio::time::timeout(Duration::from_secs(1), stream.shutdown()).await;
        end
    }

    async fn run(&mut self, stream: &mut Stream, mut stop: watch::Receiver<bool>) -> CloseReason {
        let interval = WATCHDOG_INTERVAL.min(self.limits.stall / 2).max(Duration::from_millis(1));
        let watchdog = tokio::time::sleep(interval);
        // All connections share this channel, so each registers with it only once.
        let stopped = async { drop(stop.wait_for(|&stop| stop).await) };
        tokio::pin!(watchdog, stopped);
        let mut was_reading = true;
        loop {
            if !self.is_authenticated && self.service.is_authenticated(&self.session) {
                self.is_authenticated = true;
                self.auth_slot = None;
                self.frames.set_limit(self.limits.request_max_bytes);
            }
            self.unpark();
            let draining = self.draining_until.is_some();
            if draining && self.in_flight.is_empty() && self.parked.is_none() {
                return CloseReason::Clean;
            }
            let paused = self.service.muted_until(&self.session).map(Instant::from_std);
            let paused = paused.filter(|&deadline| !draining && deadline > Instant::now());
            let can_read = self.has_capacity() && !draining && paused.is_none();
            if can_read && !was_reading {
                self.frames.resume();
            }
            was_reading = can_read;
            let event = tokio::select! {
                biased;
                reply = self.in_flight.next(), if !self.in_flight.is_empty() => Event::Reply(reply),
                frame = self.frames.next(stream), if can_read => Event::Frame(frame),
                () = &mut stopped, if !draining => Event::Stop,
                () = sleep_until(paused), if paused.is_some() => continue,
                () = &mut watchdog => Event::Watchdog,
            };
            let ended = match event {
                Event::Reply(reply) => self.send(reply, stream).await,
                Event::Frame(Ok(Some(frame))) => self.accept(frame),
                Event::Frame(Ok(None)) | Event::Stop => {
                    watchdog.as_mut().reset(self.drain());
                    None
                }
                Event::Frame(Err(error)) => Some(close_reason(error)),
                Event::Watchdog => {
                    watchdog.as_mut().reset(Instant::now() + interval);
                    self.check_timeouts()
                }
            };
            if let Some(end) = ended {
                return end;
            }
        }
    }

    /// Dispatches a frame and parks the request until it can start.
    fn accept(&mut self, frame: Frame) -> Option<CloseReason> {
        self.service.traffic(&self.session, frame.body.len() + 4, 0);
        match self.service.call(&self.session, frame.body) {
            Call::Run { reply, pipelined } => {
                self.parked = Some(Parked { reply, pipelined, charge: frame.charge });
                None
            }
            Call::Close(reason) => Some(CloseReason::Rejected(reason)),
        }
    }

    /// Starts the parked request if it can run alongside those in flight.
    fn unpark(&mut self) {
        let free = self.in_flight.is_empty();
        if let Some(next) = self.parked.take_if(|next| free || (self.pipelined && next.pipelined)) {
            self.pipelined = next.pipelined;
            self.in_flight.push(next.reply, next.charge);
        }
    }

    /// Stops reading and ends long polls. Returns the end of the grace period for in-flight
    /// requests.
    fn drain(&mut self) -> Instant {
        let deadline = Instant::now() + self.limits.grace;
        self.draining_until = Some(deadline);
        self.closing.send_replace(true);
        deadline
    }

    /// Returns whether another request can be read.
    fn has_capacity(&self) -> bool {
        self.parked.is_none() && self.in_flight.len() < self.limits.in_flight
    }

    fn check_timeouts(&self) -> Option<CloseReason> {
        let now = Instant::now();
        if self.draining_until.is_some_and(|until| now >= until) {
            return Some(CloseReason::Clean);
        }
        if !self.is_authenticated && now.duration_since(self.opened) >= AUTH_TIMEOUT {
            return Some(CloseReason::Rejected("authentication timed out".to_owned()));
        }
        if self.frames.deadline(self.limits.stall).is_some_and(|deadline| now >= deadline) {
            // A stall is not the peer's fault while the server is not reading.
            let paused =
                self.service.muted_until(&self.session).is_some_and(|until| until > now.into_std());
            return (self.has_capacity() && !paused)
                .then(|| CloseReason::Rejected("a request was sent too slowly".to_owned()));
        }
        let is_idle = self.in_flight.is_empty()
            && now.duration_since(self.frames.last_progress()) >= self.limits.idle;
        is_idle.then_some(CloseReason::Idle)
    }

    /// Writes a reply together with any others that are ready.
    async fn send(&mut self, reply: Reply, stream: &mut Stream) -> Option<CloseReason> {
        let mut next = Some(reply);
        let mut end = None;
        while let Some(reply) = next.take() {
            match reply {
                Reply::Send(chunks, lease) => self.outbox.push(chunks, lease),
                Reply::SendWithFiles(chunks, files, lease) => {
                    self.outbox.push_with_files(chunks, files, lease)
                }
                Reply::SendAndClose(chunks, lease) => {
                    self.outbox.push(chunks, lease);
                    end = Some(CloseReason::Clean);
                    break;
                }
                Reply::Nothing => {}
                Reply::Close(reason) => {
                    end = Some(CloseReason::Rejected(reason));
                    break;
                }
            }
            if self.outbox.len() < COALESCE_BYTES && !self.in_flight.is_empty() {
                let in_flight = &mut self.in_flight;
                next = poll_fn(|cx| Poll::Ready(in_flight.try_next(cx))).await;
            }
        }
        let started = Instant::now();
        let written = self.outbox.send(stream, self.limits.stall).await;
        let elapsed = started.elapsed();
        self.outbox
            .take_leases()
            .iter()
            .for_each(|lease| lease.warn_if_slow(self.address, elapsed));
        match written {
            Ok(bytes) => {
                self.send_window.record_write(bytes, elapsed);
                self.service.traffic(&self.session, 0, bytes);
                end
            }
            Err(error) => Some(CloseReason::Broken(error)),
        }
    }
}

/// Sleeps forever if `time` is `None`.
async fn sleep_until(time: Option<Instant>) {
    match time {
        Some(time) => tokio::time::sleep_until(time).await,
        None => std::future::pending().await,
    }
}

fn close_reason(error: FrameError) -> CloseReason {
    match error {
        FrameError::Io(error) => CloseReason::Broken(error),
        FrameError::TooLarge { .. } => CloseReason::TooLarge(error),
        other => CloseReason::Rejected(other.to_string()),
    }
}

//! TCP between simulated hosts.
//!
//! Each direction of a connection delivers in order. While a route is cut, its segments are
//! retransmitted with exponential backoff, so an old connection can deliver its data long after a
//! newer one, even if the sender has closed it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{ready, Context, Poll, Waker};

use bytes::{Buf, BytesMut};
use headrace_env::{Connecting, Connection, DiskFile, Listener, Network, OnClose, Socket};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::system::{between, now_ms, one_in, Entered, Stream};

/// The last byte of an IP address. A node's host has the same number as the node.
pub type Host = u8;

/// Unread bytes per direction at which the writer has to wait.
const WINDOW_BYTES: usize = 256 << 10;
/// The longest time that a request stalls if its sender keeps waiting.
const MAX_REQUEST_STALL_MS: u64 = 30_000;
const KEEPALIVE_MS: u64 = 7_200_000;
const MIN_RETRANSMIT_MS: u64 = 200;
const MAX_RETRANSMIT_MS: u64 = 12_800;

pub fn ip(host: Host) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, host)
}

/// Returns the host that has an IP address.
pub fn host_of(address: &str) -> io::Result<Host> {
    Ok(address.parse::<Ipv4Addr>().map_err(io::Error::other)?.octets()[3])
}

enum Segment {
    Connect { port: u16 },
    Accept,
    Data(Vec<u8>),
    Finish,
    Reset,
}

/// One end of a connection. The two ends have the IDs `id` and `id ^ 1`.
#[derive(Default)]
struct End {
    host: Host,
    /// Decides about the latency and size of what this end sends.
    random: Option<Stream>,
    /// Segments on their way to the other end, with their arrival times.
    outgoing: VecDeque<(u64, Segment)>,
    /// Bytes written that the other end has not read.
    unread_bytes: usize,
    stalled_until_ms: u64,
    /// The stall ends shortly after this end is closed.
    stalls_until_closed: bool,
    /// How often the other end has answered, that is, sent data after this end did.
    answers: u64,
    sent_last: bool,
    backoff_ms: u64,
    retransmission_limit_ms: Option<u64>,
    /// It belongs to a link between nodes, whose answers are only credits.
    is_stream: bool,
    received: BytesMut,
    is_established: bool,
    is_finished: bool,
    is_reset: bool,
    is_closed: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl End {
    fn new(host: Host, is_closed: bool) -> End {
        End { host, is_closed, random: Some(Stream::fork()), ..End::default() }
    }

    fn enter_stream(&self) -> Option<Entered> {
        self.random.map(Stream::enter)
    }

    fn due_bytes(&self) -> usize {
        let is_due = |due_ms: u64| now_ms() >= self.stalled_until_ms.max(due_ms);
        let due = self.outgoing.iter().take_while(|(due_ms, _)| is_due(*due_ms));
        due.map(|(_, segment)| if let Segment::Data(data) = segment { data.len() } else { 0 }).sum()
    }
}

#[derive(Default)]
struct Backlog {
    ends: VecDeque<u64>,
    acceptor: Option<Waker>,
}

#[derive(Default)]
struct State {
    ends: BTreeMap<u64, End>,
    /// The ends that have outgoing segments.
    sending: BTreeSet<u64>,
    next_id: u64,
    listeners: BTreeMap<(Host, u16), Backlog>,
    /// One entry per fault, so that overlapping faults end independently.
    cut_routes: Vec<(Host, Host)>,
    powered_off: BTreeSet<Host>,
    request_stalls: RequestStalls,
    bottlenecks: BTreeMap<(Host, Host), Bottleneck>,
    received_bytes: BTreeMap<Host, u64>,
    last_keepalive_ms: u64,
    /// The data that each end has received, and its host.
    captured: Option<BTreeMap<u64, (Host, Vec<u8>)>>,
}

/// A route's bandwidth, which its connections share equally.
struct Bottleneck {
    bytes_per_second: u64,
    last_step_ms: u64,
}

/// Makes some connections stall at their next request. One-way streams, such as Raft's, keep
/// working, so nodes keep their roles.
#[derive(Default)]
pub struct RequestStalls {
    /// Only connections between these hosts are affected.
    pub hosts: Vec<Host>,
    pub one_in: u64,
    pub until_ms: u64,
}

/// The network of all hosts. Cheap to clone.
#[derive(Clone, Default)]
pub struct SimNetwork(Arc<Mutex<State>>);

fn wake(waker: &mut Option<Waker>) {
    waker.take().into_iter().for_each(Waker::wake);
}

impl State {
    fn end(&mut self, id: u64) -> &mut End {
        self.ends.get_mut(&id).expect("ends are removed only after both are closed")
    }

    fn send(&mut self, id: u64, segment: Segment) {
        let _stream = self.end(id).enter_stream();
        let latency_ms = if one_in(500) { between(10, 300) } else { between(0, 2) };
        self.end(id).outgoing.push_back((now_ms() + latency_ms, segment));
        self.sending.insert(id);
    }

    fn send_data(&mut self, id: u64, data: Vec<u8>) {
        let (route, stalls) =
            ([self.ends[&id].host, self.ends[&(id ^ 1)].host], &self.request_stalls);
        // The connecting end has the even ID. Its first exchange is a handshake.
        let is_request =
            id.is_multiple_of(2) && !self.ends[&id].sent_last && self.ends[&id].answers > 1;
        let stalls = now_ms() < stalls.until_ms
            && is_request
            && !self.ends[&id].is_stream
            && route.iter().all(|host| stalls.hosts.contains(host))
            && one_in(stalls.one_in);
        let end = self.end(id);
        if stalls {
            (end.stalled_until_ms, end.stalls_until_closed) =
                (now_ms() + MAX_REQUEST_STALL_MS, true);
        }
        end.sent_last = true;
        end.unread_bytes += data.len();
        self.send(id, Segment::Data(data));
    }

    fn close(&mut self, id: u64, on_close: OnClose) {
        let end = self.end(id);
        end.is_closed = true;
        if end.stalls_until_closed {
            end.stalled_until_ms = end.stalled_until_ms.min(now_ms() + between(0, 2_000));
        }
        let is_graceful =
            on_close == OnClose::Deliver && end.is_established && end.received.is_empty();
        if !is_graceful {
            end.outgoing.clear();
        }
        self.send(id, if is_graceful { Segment::Finish } else { Segment::Reset });
    }

    /// Does what TCP keepalive does for an accepted connection whose peer is gone.
    fn reset_abandoned(&mut self) {
        self.last_keepalive_ms = now_ms();
        let is_gone = |id: &&u64| {
            id.is_multiple_of(2) && self.ends[id].is_closed && !self.sending.contains(id)
        };
        for id in Vec::from_iter(self.ends.keys().filter(is_gone).copied()) {
            self.receive(id ^ 1, Segment::Reset);
        }
    }

    fn route(&self, id: u64) -> (Host, Host) {
        (self.ends[&id].host, self.ends[&(id ^ 1)].host)
    }

    /// Returns how many bytes each end on a limited route may deliver in this step.
    fn allowances(&mut self) -> BTreeMap<u64, usize> {
        let mut allowances = BTreeMap::new();
        for (&route, Bottleneck { bytes_per_second, last_step_ms }) in &self.bottlenecks {
            let mut left = ((now_ms() - last_step_ms) * bytes_per_second).div_ceil(1_000) as usize;
            let ids = self.sending.iter().filter(|&&id| self.route(id) == route);
            let mut demands: Vec<_> = ids.map(|id| (self.ends[id].due_bytes(), *id)).collect();
            demands.sort_unstable();
            for (served, &(demand, id)) in demands.iter().enumerate() {
                let share = demand.min(left / (demands.len() - served));
                allowances.insert(id, share);
                left -= share;
            }
        }
        self.bottlenecks.values_mut().for_each(|bottleneck| bottleneck.last_step_ms = now_ms());
        allowances
    }

    /// Delivers the due segments of one end, with at most `allowance` bytes of data.
    fn transmit(&mut self, id: u64, mut allowance: usize) {
        let route = self.route(id);
        let is_cut = self.cut_routes.contains(&route) || self.powered_off.contains(&route.1);
        if self.powered_off.contains(&route.0) {
            self.end(id).outgoing.clear();
        }
        loop {
            let end = self.end(id);
            match end.outgoing.front() {
                None => break,
                Some((due_ms, _)) if now_ms() < end.stalled_until_ms.max(*due_ms) => return,
                // A reset is never retransmitted.
                Some((_, Segment::Reset)) if is_cut => drop(end.outgoing.pop_front()),
                Some(&(due_ms, _)) if is_cut => {
                    let limit_ms = end.retransmission_limit_ms.map_or(u64::MAX, |ms| due_ms + ms);
                    if now_ms() >= limit_ms {
                        self.receive(id, Segment::Reset);
                        continue;
                    }
                    end.backoff_ms =
                        (2 * end.backoff_ms).clamp(MIN_RETRANSMIT_MS, MAX_RETRANSMIT_MS);
                    end.stalled_until_ms = (now_ms() + end.backoff_ms).min(limit_ms);
                }
                Some(_) => {
                    end.backoff_ms = 0;
                    let (_, mut segment) = end.outgoing.pop_front().expect("not empty");
                    if let Segment::Data(data) = &mut segment {
                        if data.len() > allowance {
                            let rest = Segment::Data(data.split_off(allowance));
                            end.outgoing.push_front((now_ms() + 1, rest));
                        }
                        allowance -= data.len();
                    }
                    self.receive(id ^ 1, segment);
                }
            }
        }
        self.sending.remove(&id);
        if self.end(id).is_closed && self.end(id ^ 1).is_closed && !self.sending.contains(&(id ^ 1))
        {
            self.ends.remove(&id);
            self.ends.remove(&(id ^ 1));
        }
    }

    fn receive(&mut self, id: u64, segment: Segment) {
        let end = self.ends.get_mut(&id).expect("the peer of an existing end");
        wake(&mut end.reader);
        match segment {
            Segment::Connect { port } => match self.listeners.get_mut(&(end.host, port)) {
                Some(backlog) => {
                    (end.is_closed, end.is_established) = (false, true);
                    backlog.ends.push_back(id);
                    wake(&mut backlog.acceptor);
                    self.send(id, Segment::Accept);
                }
                None => self.send(id, Segment::Reset),
            },
            Segment::Accept | Segment::Data(_) if end.is_closed => self.send(id, Segment::Reset),
            Segment::Accept => end.is_established = true,
            Segment::Data(data) => {
                end.answers += u64::from(std::mem::take(&mut end.sent_last));
                end.received.extend_from_slice(&data);
                *self.received_bytes.entry(end.host).or_default() += data.len() as u64;
                if let Some(captured) = &mut self.captured {
                    captured.entry(id).or_insert((end.host, Vec::new())).1.extend(data);
                }
            }
            Segment::Finish => end.is_finished = true,
            Segment::Reset => {
                end.is_reset = true;
                end.outgoing.clear();
                wake(&mut end.writer);
            }
        }
    }
}

impl SimNetwork {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("a panic ends the process")
    }

    pub fn received_bytes(&self, host: Host) -> u64 {
        self.state().received_bytes.get(&host).copied().unwrap_or(0)
    }

    /// Returns the network as seen from one host.
    pub fn interface(&self, host: Host) -> Arc<dyn Network> {
        Arc::new(Interface { network: self.clone(), host })
    }

    /// Delivers the segments that are due.
    pub fn step(&self) {
        let mut state = self.state();
        if now_ms() >= state.last_keepalive_ms + KEEPALIVE_MS {
            state.reset_abandoned();
        }
        let allowances = state.allowances();
        for id in Vec::from_iter(state.sending.iter().copied()) {
            state.transmit(id, allowances.get(&id).copied().unwrap_or(usize::MAX));
        }
    }

    /// Limits the bandwidth from the first host of the route to the second, or removes the limit.
    pub fn set_bandwidth(&self, route: (Host, Host), bytes_per_second: Option<u64>) {
        let (bottlenecks, last_step_ms) = (&mut self.state().bottlenecks, now_ms());
        match bytes_per_second {
            Some(bytes_per_second) => {
                bottlenecks.insert(route, Bottleneck { bytes_per_second, last_step_ms })
            }
            None => bottlenecks.remove(&route),
        };
    }

    /// Drops all packets from the first host of the route to the second.
    pub fn cut(&self, route: (Host, Host)) {
        self.state().cut_routes.push(route);
    }

    pub fn restore(&self, route: (Host, Host)) {
        let routes = &mut self.state().cut_routes;
        routes.remove(routes.iter().position(|other| *other == route).expect("the route is cut"));
    }

    /// Returns whether a stall or a retransmission still holds data back.
    pub fn has_delayed_data(&self) -> bool {
        let state = self.state();
        let ends = state.sending.iter().map(|id| &state.ends[id]);
        ends.filter(|end| now_ms() <= end.stalled_until_ms)
            .any(|end| end.outgoing.iter().any(|(_, segment)| matches!(segment, Segment::Data(_))))
    }

    /// Restores all routes.
    pub fn heal(&self) {
        self.state().cut_routes.clear();
    }

    /// Starts recording the data that is delivered.
    pub fn capture(&self) {
        self.state().captured = Some(BTreeMap::new());
    }

    /// Returns the receiver and the data of each direction of each connection.
    pub fn captured(&self) -> Vec<(Host, Vec<u8>)> {
        self.state().captured.iter().flat_map(BTreeMap::values).cloned().collect()
    }

    /// Stalls some of the existing connections of a host, each in one direction.
    pub fn stall(&self, host: Host, duration_ms: u64) {
        for end in self.state().ends.values_mut().filter(|end| end.host == host && one_in(2)) {
            end.stalled_until_ms = now_ms() + duration_ms;
        }
    }

    pub fn stall_requests(&self, stalls: RequestStalls) {
        self.state().request_stalls = stalls;
    }

    /// A host without power neither sends nor answers, and does not close its connections.
    pub fn set_power(&self, host: Host, is_on: bool) {
        let hosts = &mut self.state().powered_off;
        match is_on {
            true => hosts.remove(&host),
            false => hosts.insert(host),
        };
    }
}

impl std::fmt::Debug for SimNetwork {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SimNetwork")
    }
}

#[derive(Debug)]
struct Interface {
    network: SimNetwork,
    host: Host,
}

impl Network for Interface {
    fn listen(&self, _: &str, port: u16) -> io::Result<Box<dyn Listener>> {
        let previous = self.network.state().listeners.insert((self.host, port), Backlog::default());
        assert!(previous.is_none(), "port {port} of host {} is in use", self.host);
        Ok(Box::new(SimListener { network: self.network.clone(), address: (self.host, port) }))
    }

    fn connect<'a>(&'a self, host: &'a str, port: u16, on_close: OnClose) -> Connecting<'a> {
        Box::pin(async move {
            let peer = host_of(host)?;
            let id = {
                let mut state = self.network.state();
                let id = state.next_id;
                state.next_id += 2;
                state.ends.insert(id, End::new(self.host, false));
                state.ends.insert(id ^ 1, End::new(peer, true));
                state.send(id, Segment::Connect { port });
                id
            };
            let socket = SimSocket { network: self.network.clone(), id, on_close };
            poll_fn(|cx| match self.network.state().end(id) {
                End { is_established: true, .. } => Poll::Ready(Ok(())),
                End { is_reset: true, .. } => Poll::Ready(Err(ErrorKind::ConnectionRefused)),
                end => {
                    end.reader = Some(cx.waker().clone());
                    Poll::Pending
                }
            })
            .await?;
            Ok(Box::new(socket) as Socket)
        })
    }
}

struct SimListener {
    network: SimNetwork,
    address: (Host, u16),
}

impl Listener for SimListener {
    fn address(&self) -> SocketAddr {
        (ip(self.address.0), self.address.1).into()
    }

    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(Socket, SocketAddr)>> {
        let mut state = self.network.state();
        let backlog = state.listeners.get_mut(&self.address).expect("listening");
        let Some(id) = backlog.ends.pop_front() else {
            backlog.acceptor = Some(cx.waker().clone());
            return Poll::Pending;
        };
        let peer = (ip(state.end(id ^ 1).host), id as u16).into();
        let socket = SimSocket { network: self.network.clone(), id, on_close: OnClose::Deliver };
        Poll::Ready(Ok((Box::new(socket), peer)))
    }
}

impl Drop for SimListener {
    fn drop(&mut self) {
        let mut state = self.network.state();
        for id in state.listeners.remove(&self.address).expect("listening").ends {
            state.close(id, OnClose::Discard);
        }
    }
}

#[derive(Debug)]
struct SimSocket {
    network: SimNetwork,
    id: u64,
    on_close: OnClose,
}

impl Drop for SimSocket {
    fn drop(&mut self) {
        self.network.state().close(self.id, self.on_close);
    }
}

impl Connection for SimSocket {
    fn poll_peek(&self, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<usize>> {
        let mut state = self.network.state();
        let end = state.end(self.id);
        if end.received.is_empty() && !end.is_finished {
            if end.is_reset {
                return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
            }
            end.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let len = end.received.len().min(buffer.remaining());
        buffer.put_slice(&end.received[..len]);
        Poll::Ready(Ok(len))
    }

    fn poll_send_file(
        &mut self,
        cx: &mut Context<'_>,
        file: &dyn DiskFile,
        range: Range<u64>,
    ) -> Poll<io::Result<usize>> {
        let len = WINDOW_BYTES.min((range.end - range.start) as usize);
        Pin::new(self).poll_write(cx, &file.read_vec_at(len, range.start)?)
    }

    fn is_idle(&self) -> bool {
        let mut state = self.network.state();
        let end = state.end(self.id);
        end.received.is_empty() && !end.is_finished && !end.is_reset
    }

    fn limit_retransmission(&self, limit: std::time::Duration) -> io::Result<()> {
        self.network.state().end(self.id).is_stream = self.on_close == OnClose::Deliver;
        self.network.state().end(self.id).retransmission_limit_ms = Some(limit.as_millis() as u64);
        Ok(())
    }
}

impl AsyncRead for SimSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let len = ready!(self.poll_peek(cx, buffer))?;
        let mut state = self.network.state();
        state.end(self.id).received.advance(len);
        let peer = state.end(self.id ^ 1);
        peer.unread_bytes -= len;
        wake(&mut peer.writer);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for SimSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(data)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut state = self.network.state();
        let end = state.end(self.id);
        if end.is_reset {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        }
        if end.unread_bytes >= WINDOW_BYTES {
            end.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let (_stream, mut data) = (end.enter_stream(), Vec::new());
        for part in parts {
            let room = WINDOW_BYTES - end.unread_bytes - data.len();
            data.extend_from_slice(&part[..part.len().min(room)]);
        }
        if !data.is_empty() && one_in(50) {
            data.truncate(between(1, data.len() as u64) as usize);
        }
        let len = data.len();
        state.send_data(self.id, data);
        Poll::Ready(Ok(len))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.network.state().send(self.id, Segment::Finish);
        Poll::Ready(Ok(()))
    }
}

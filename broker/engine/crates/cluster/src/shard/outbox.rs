//! A shard's outgoing frames, and the order in which its groups get a peer's credit.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use headrace_log::{LogEntry, LogReader};
use headrace_raft::{encode_message, Body, FrameWriter, PeerId, RaftMessage, ReadRequest};
use headrace_rpc::frame::MAX_FRAME_BYTES;
use headrace_rpc::window::{Charge, Window, Windows};
use headrace_rpc::Channel;

use crate::image::{NodeId, ReplicaGroupId, CONTROLLER_GROUP};
use crate::partition::in_sync::node_of;
use crate::MAX_REPLICATED_BATCH_BYTES;

/// An outgoing frame is closed once it reaches this size.
const FRAME_BYTES: usize = 512 << 10;
// The largest batch must fit in a frame that is already nearly full.
const _: () = assert!(MAX_REPLICATED_BATCH_BYTES + 2 * FRAME_BYTES <= MAX_FRAME_BYTES);

pub(super) type RouteId = (NodeId, Channel);

/// Raft messages for another node.
#[derive(Debug)]
pub struct Frame {
    pub to: NodeId,
    pub channel: Channel,
    pub parts: Vec<Bytes>,
    pub charge: Charge,
}

/// A disk read whose result already has room in its window.
#[derive(Debug)]
pub(super) struct Read {
    pub group: ReplicaGroupId,
    pub log: LogReader,
    pub request: ReadRequest,
    pub entries: Vec<LogEntry>,
    _reservation: Charge,
}

/// Reads entries for followers. [`CatchUpJob::run`] blocks and may run on any thread.
#[derive(Debug)]
pub struct CatchUpJob(pub(super) Vec<Read>);

impl CatchUpJob {
    pub fn run(&mut self) {
        for Read { log, request, entries, .. } in &mut self.0 {
            // A failed read flags the segment for repair, and the follower asks again later.
            let read = log.entries(request.indexes.start, request.indexes.end, request.max_bytes);
            *entries = read.unwrap_or_default();
        }
    }
}

/// One channel to one peer.
#[derive(Default)]
struct Route {
    window: Arc<Window>,
    frame: FrameWriter,
    charge: Charge,
    /// Groups that wait for credit. Each sends one message per turn.
    waiting: VecDeque<ReplicaGroupId>,
    is_waiting: BTreeSet<ReplicaGroupId>,
    seen_openings: usize,
}

impl Route {
    fn take_frame(&mut self, (to, channel): RouteId) -> Frame {
        let parts = std::mem::take(&mut self.frame).into_chunks();
        Frame { to, channel, parts, charge: std::mem::take(&mut self.charge) }
    }
}

#[derive(Default)]
pub(crate) struct Outbox {
    windows: Arc<Windows>,
    shard: usize,
    routes: BTreeMap<RouteId, Route>,
    full: Vec<Frame>,
    /// The route on which the current group may send one message.
    turn: Option<RouteId>,
    pub(super) urgent_reads: VecDeque<Read>,
    pub(super) catch_up_reads: VecDeque<Read>,
}

impl Outbox {
    pub fn new(windows: Arc<Windows>, shard: usize) -> Outbox {
        Outbox { windows, shard, ..Outbox::default() }
    }

    fn route(&mut self, id: RouteId) -> &mut Route {
        let new = || Route { window: self.windows.get(id.0, id.1, self.shard), ..Route::default() };
        self.routes.entry(id).or_insert_with(new)
    }

    /// Sends messages that carry no records.
    #[inline]
    pub fn send(&mut self, group: ReplicaGroupId, messages: Vec<(PeerId, RaftMessage)>) {
        if !messages.is_empty() {
            self.send_all(group, messages);
        }
    }

    fn send_all(&mut self, group: ReplicaGroupId, messages: Vec<(PeerId, RaftMessage)>) {
        for (peer, message) in messages {
            let channel = match message.body {
                Body::Snapshot { .. } if group != CONTROLLER_GROUP => Channel::CatchUp,
                _ => Channel::Control,
            };
            self.send_on((node_of(peer), channel), group, &message);
        }
    }

    pub(super) fn send_on(&mut self, id: RouteId, group: ReplicaGroupId, message: &RaftMessage) {
        let route = self.route(id);
        let before = route.frame.len();
        encode_message(group, message, &mut route.frame);
        let bytes = route.frame.len() - before;
        if id.1 != Channel::Control {
            route.charge.merge(route.window.charge(bytes));
        }
        if route.frame.len() >= FRAME_BYTES {
            let frame = route.take_frame(id);
            self.full.push(frame);
        }
    }

    /// Returns whether `group` may send a message with entries now. If not, it gets a turn later.
    pub(super) fn admit(&mut self, id: RouteId, group: ReplicaGroupId) -> bool {
        if id.1 == Channel::Control || self.turn.take_if(|turn| *turn == id).is_some() {
            return true;
        }
        let route = self.route(id);
        if route.waiting.is_empty() {
            route.seen_openings = route.window.openings();
            if route.window.is_open() {
                return true;
            }
        }
        if route.is_waiting.insert(group) {
            route.waiting.push_back(group);
        }
        false
    }

    pub(super) fn read(
        &mut self,
        id: RouteId,
        group: ReplicaGroupId,
        log: LogReader,
        request: ReadRequest,
    ) {
        let _reservation = self.route(id).window.charge(request.max_bytes as usize);
        let read = Read { group, log, request, entries: Vec::new(), _reservation };
        match id.1 {
            Channel::CatchUp => self.catch_up_reads.push_back(read),
            Channel::Live | Channel::Control => self.urgent_reads.push_back(read),
        }
    }

    /// Ends the current turn, and returns the group that has the next one.
    pub(super) fn next_turn(&mut self) -> Option<ReplicaGroupId> {
        self.turn = None;
        let mut blocked = self.routes.iter_mut().filter(|(_, route)| !route.waiting.is_empty());
        blocked.find_map(|(&id, route)| {
            // Every opening is worth one turn, so that a busier shard cannot take all credit.
            let seen = std::mem::replace(&mut route.seen_openings, route.window.openings());
            (seen != route.seen_openings || route.window.is_open()).then_some(())?;
            self.turn = Some(id);
            route.is_waiting.take(&route.waiting.pop_front()?)
        })
    }

    /// Returns the windows that groups wait for.
    pub(super) fn awaited_windows(&self) -> Vec<Arc<Window>> {
        let blocked = self.routes.values().filter(|route| !route.waiting.is_empty());
        blocked.map(|route| route.window.clone()).collect()
    }

    pub(super) fn take(&mut self) -> Vec<Frame> {
        let open = self.routes.iter_mut().filter(|(_, route)| !route.frame.is_empty());
        self.full.extend(open.map(|(&id, route)| route.take_frame(id)));
        std::mem::take(&mut self.full)
    }
}

//! Flow control for replication.
//!
//! A leader sends or reads entries only with the follower's credit. Reads run on another thread, so
//! that a backlog does not delay the shard's other partitions. A follower returns credit once the
//! entries are durable. Both pace catch-up with their node's I/O budget.

use std::collections::VecDeque;
use std::sync::Arc;

use headrace_log::LogReader;
use headrace_raft::{
    AppendSink, Body, Payload, PeerId, RaftGroup, RaftMessage, ReadRequest, Traffic,
};
use headrace_rpc::credits::Credit;
use headrace_rpc::Channel;

use super::outbox::{CatchUpJob, Outbox, Read, RouteId};
use super::replica::Replica;
use super::throttle::ReplicaThrottle;
use super::Shard;
use crate::image::{ReplicaGroupId, CONTROLLER_GROUP};
use crate::partition::in_sync::{node_of, IsrTracker};

/// Bounds how long a job's first follower waits.
const MAX_READS: usize = 8;

/// What a journal round stores.
#[derive(Default)]
pub(super) struct RoundLoad {
    pub credits: Vec<Arc<Credit>>,
    pub produced_bytes: u64,
}

#[derive(Default)]
pub(super) struct Flow {
    pub staged: RoundLoad,
    /// Credit for durable catch-up traffic, which waits for the I/O budget.
    paced: VecDeque<Credit>,
    credits_paused_until_ms: i64,
    reads_paused_until_ms: i64,
    is_reading: bool,
}

struct Sink<'a> {
    group: ReplicaGroupId,
    log: &'a LogReader,
    throttle: &'a ReplicaThrottle,
    outbox: &'a mut Outbox,
    allows_packs: bool,
    now_ms: i64,
}

impl Sink<'_> {
    fn route(&self, peer: PeerId, traffic: Traffic) -> RouteId {
        let channel = match traffic {
            _ if self.group == CONTROLLER_GROUP => Channel::Control,
            Traffic::Live => Channel::Live,
            Traffic::CatchUp => Channel::CatchUp,
        };
        (node_of(peer), channel)
    }
}

impl AppendSink for Sink<'_> {
    fn admit(&mut self, peer: PeerId, traffic: Traffic) -> bool {
        self.throttle.allows(self.group, peer, self.now_ms)
            && self.outbox.admit(self.route(peer, traffic), self.group)
    }

    fn send(&mut self, peer: PeerId, traffic: Traffic, message: RaftMessage) {
        self.throttle.charge(self.group, peer, &message);
        self.outbox.send_on(self.route(peer, traffic), self.group, &message);
    }

    fn read(&mut self, request: ReadRequest) {
        let route = self.route(request.peer, request.traffic);
        self.outbox.read(route, self.group, self.log.clone(), request);
    }

    fn allows_packs(&self) -> bool {
        self.allows_packs
    }
}

impl Replica {
    fn sender<'a>(
        &'a mut self,
        outbox: &'a mut Outbox,
        now_ms: i64,
    ) -> (&'a mut RaftGroup, Sink<'a>) {
        let in_sync = self.in_sync.as_ref().map_or(&[][..], IsrTracker::nodes);
        self.throttle_state.update(&self.raft, in_sync);
        let (group, log, throttle) = (self.group, &self.log, &self.throttle_state);
        let allows_packs =
            self.settings.log.removes_history && self.settings.log.compaction.is_some();
        (&mut self.raft, Sink { group, log, throttle, outbox, allows_packs, now_ms })
    }

    /// Estimates the bytes that the leader has committed since its previous catch-up append.
    pub(super) fn leader_growth_bytes(&mut self, channel: Channel, body: &Body) -> u64 {
        let Body::Append { commit, entries, .. } = body else { return 0 };
        let latest = (channel == Channel::CatchUp).then_some(*commit);
        let previous = std::mem::replace(&mut self.catch_up_commit, latest);
        let Some((previous, latest)) = previous.zip(latest) else { return 0 };
        let sizes = entries.iter().map(|entry| match &entry.payload {
            Payload::Batch(batch) => batch.len(),
            _ => 0,
        });
        let bytes: usize = sizes.sum();
        latest.saturating_sub(previous).saturating_mul((bytes / entries.len().max(1)) as u64)
    }

    /// Sends a leader's followers what they lack and have credit for.
    pub(super) fn replicate(&mut self, outbox: &mut Outbox, now_ms: i64) {
        if !self.waits_for_files {
            let announce_commit = self.machine.is_some() || self.settings.config.follower_reads;
            let (raft, mut sink) = self.sender(outbox, now_ms);
            raft.replicate(announce_commit, &mut sink);
        }
    }
}

impl Shard {
    /// Gives new credit to the groups that wait for it.
    pub(super) fn serve_waiting_groups(&mut self) {
        let now_ms = self.now.monotonic_ms;
        while let Some(group) = self.outbox.next_turn() {
            let has_ready = self.guarded(group, |replica, outbox| {
                replica.replicate(outbox, now_ms);
                Ok(replica.raft.has_ready())
            });
            self.dirty.extend((has_ready == Some(true)).then_some(group));
        }
    }

    pub(super) fn take_catch_up(&mut self) -> Option<CatchUpJob> {
        if self.flow.is_reading {
            return None;
        }
        let Outbox { urgent_reads, catch_up_reads, .. } = &mut self.outbox;
        let may_catch_up = self.now.monotonic_ms >= self.flow.reads_paused_until_ms;
        let mut reads: Vec<Read> =
            urgent_reads.drain(..urgent_reads.len().min(MAX_READS)).collect();
        if may_catch_up {
            let room = if reads.is_empty() { MAX_READS } else { 1 };
            reads.extend(catch_up_reads.drain(..catch_up_reads.len().min(room)));
        }
        self.flow.is_reading = !reads.is_empty();
        self.flow.is_reading.then_some(CatchUpJob(reads))
    }

    pub(super) fn catch_up_done(&mut self, job: CatchUpJob) {
        self.flow.is_reading = false;
        let now_ms = self.now.monotonic_ms;
        for Read { group, request, entries, .. } in &job.0 {
            if request.traffic == Traffic::CatchUp {
                let bytes = entries.iter().map(|entry| entry.batch.len() as u64).sum();
                self.flow.reads_paused_until_ms = self.config.io.charge(bytes, now_ms);
            }
            let sent = self.guarded(*group, |replica, outbox| {
                let (raft, mut sink) = replica.sender(outbox, now_ms);
                raft.read_done(request, entries, &mut sink);
                Ok(())
            });
            self.dirty.extend(sent.map(|()| *group));
        }
    }

    pub(super) fn account_round(&mut self, load: RoundLoad, started_ms: i64) {
        let (RoundLoad { credits, produced_bytes }, now_ms) = (load, self.now.monotonic_ms);
        let live = credits.iter().filter(|credit| credit.channel() == Channel::Live);
        let replicated_bytes: usize = live.map(|credit| credit.bytes()).sum();
        self.config.io.record_round(produced_bytes + replicated_bytes as u64, started_ms, now_ms);
        // The last shard that holds a frame's credit returns it.
        let credits = credits.into_iter().filter_map(Arc::into_inner);
        self.flow.paced.extend(credits.filter(|credit| credit.channel() == Channel::CatchUp));
    }

    /// Returns the credit that waits for neither a round nor the I/O budget.
    pub(super) fn return_credits(&mut self) {
        if self.poisoned.is_some() {
            self.flow = Flow::default();
        } else if self.staged.is_empty() {
            self.flow.staged.credits.clear();
        }
        let now_ms = self.now.monotonic_ms;
        while now_ms >= self.flow.credits_paused_until_ms {
            let Some(credit) = self.flow.paced.pop_front() else { break };
            self.flow.credits_paused_until_ms =
                self.config.io.charge(credit.bytes() as u64, now_ms);
        }
    }
}

//! Sends a leader's entries to its followers, as far as the caller's flow control allows.
//!
//! raft-rs only finds where a follower's log matches, with probes that carry no records. From then
//! on its window is closed, and this module builds the appends.

use std::collections::VecDeque;
use std::ops::Range;

use headrace_log::{pack_batches, LogEntry};
use raft::eraftpb::Entry;
use raft::{Progress, ProgressState, StateRole};

use crate::entry::Payload;
use crate::message::{Body, RaftEntry, RaftMessage};
use crate::{PeerId, RaftGroup};

/// The caller must deliver each kind in order. The kinds may overtake each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Traffic {
    #[default]
    Live,
    /// Committed entries from the disk, for a follower that has fallen behind.
    CatchUp,
}

/// Entries that a follower waits for. [`RaftGroup::read_done`] must follow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadRequest {
    pub peer: PeerId,
    pub traffic: Traffic,
    /// The leader's term. A leader never changes its entries, so they stay valid within it.
    pub term: u64,
    /// Any non-empty prefix of these entries will do.
    pub indexes: Range<u64>,
    pub max_bytes: u64,
}

/// Receives the output of [`RaftGroup::replicate`].
pub trait AppendSink {
    /// Returns whether one more message with entries may be read or sent.
    fn admit(&mut self, peer: PeerId, traffic: Traffic) -> bool;
    fn send(&mut self, peer: PeerId, traffic: Traffic, message: RaftMessage);
    fn read(&mut self, request: ReadRequest);
    /// Whether the followers accept packs.
    fn allows_packs(&self) -> bool {
        false
    }
}

/// The appends to one follower since its last probe.
#[derive(Debug, Default)]
pub(crate) struct Pipeline {
    /// The last index of each unacknowledged message.
    in_flight: VecDeque<u64>,
    traffic: Traffic,
    /// Until then only one message is sent, because a follower with a full disk drops them all.
    has_acknowledged: bool,
    /// The last message came from memory or reached the log end.
    is_caught_up: bool,
    /// The first index of the last read request.
    reading: Option<u64>,
    read_has_failed: bool,
    /// The last index of the last message with packs, which the next message waits for.
    packed_upto: u64,
    sent_commit: u64,
    /// An empty append is due, which the follower rejects if a message was lost.
    needs_check: bool,
}

fn from_stored(stored: &[LogEntry]) -> Vec<RaftEntry> {
    let convert = |entry: &LogEntry| {
        Some(RaftEntry { term: entry.term, payload: Payload::from_batch(&entry.batch).ok()?.0 })
    };
    stored.iter().map_while(convert).collect()
}

/// Returns `entries` with their runs of emptied batches as packs, if those are most of their bytes.
fn packed(entries: &[RaftEntry]) -> Option<Vec<RaftEntry>> {
    let batch = |entry: &RaftEntry| match &entry.payload {
        Payload::Batch(batch) => Some(batch.clone()),
        _ => None,
    };
    let bytes = |entries: &[RaftEntry]| entries.iter().filter_map(batch).map(|b| b.len()).sum();
    let mut out = Vec::new();
    for run in entries.chunk_by(|a, b| a.term == b.term && batch(a).and(batch(b)).is_some()) {
        let RaftEntry { term, payload: Payload::Batch(_) } = run[0] else {
            out.push(run[0].clone());
            continue;
        };
        let packs = pack_batches(run.iter().filter_map(batch)).ok()?.into_iter();
        out.extend(packs.map(|pack| RaftEntry { term, payload: Payload::Batch(pack) }));
    }
    let (before, after): (usize, usize) = (bytes(entries), bytes(&out));
    (2 * after < before).then_some(out)
}

impl RaftGroup {
    /// Sends what followers lack. Call it before [`RaftGroup::ready`], while new entries are still
    /// in memory. With `announce_commit`, a new commit index does not wait for the next message.
    pub fn replicate(&mut self, announce_commit: bool, sink: &mut dyn AppendSink) {
        let announce_commit = announce_commit || self.raw.raft.has_pending_conf();
        let mut pipelines = std::mem::take(&mut self.pipelines);
        pipelines.retain(|&peer, pipeline| {
            while self.send_next(peer, pipeline, sink).is_some() {}
            let is_due = (pipeline.needs_check && !pipeline.in_flight.is_empty())
                || (announce_commit && pipeline.sent_commit < self.raw.raft.raft_log.committed);
            if is_due {
                self.send(peer, pipeline, Vec::new(), sink);
            }
            self.replicating(peer).is_some()
        });
        self.pipelines = pipelines;
    }

    /// Sends the entries that were read. If there are none, the next heartbeat repeats the read.
    pub fn read_done(
        &mut self,
        request: &ReadRequest,
        read: &[LogEntry],
        sink: &mut dyn AppendSink,
    ) {
        let ReadRequest { peer, term, ref indexes, .. } = *request;
        let Some(mut pipeline) = self.pipelines.remove(&peer) else { return };
        let next = self.replicating(peer).map(|progress| progress.next_idx);
        if term == self.raw.raft.term && [next, pipeline.reading] == [Some(indexes.start); 2] {
            let is_valid = read.first().is_some_and(|first| first.index == indexes.start);
            let entries = from_stored(if is_valid { read } else { &[] });
            pipeline.is_caught_up = indexes.start + RaftEntry::count(&entries) >= indexes.end;
            pipeline.read_has_failed =
                entries.is_empty() || self.send(peer, &mut pipeline, entries, sink).is_none();
        }
        self.pipelines.insert(peer, pipeline);
    }

    /// Whether `peer` would need a backlog before it could take over.
    pub fn is_catching_up(&self, peer: PeerId) -> bool {
        let (Some(progress), Some(pipeline)) = (self.replicating(peer), self.pipelines.get(&peer))
        else {
            return false;
        };
        progress.matched < self.raw.raft.raft_log.committed
            && (pipeline.traffic == Traffic::CatchUp || !pipeline.is_caught_up)
    }

    fn replicating(&self, peer: PeerId) -> Option<&Progress> {
        let raft = &self.raw.raft;
        let progress = raft.prs().get(peer).filter(|_| raft.state == StateRole::Leader)?;
        (progress.state == ProgressState::Replicate).then_some(progress)
    }

    /// Sends one message with entries, or returns `None`.
    fn send_next(
        &mut self,
        peer: PeerId,
        pipeline: &mut Pipeline,
        sink: &mut dyn AppendSink,
    ) -> Option<()> {
        let Progress { matched, next_idx: next, .. } = *self.replicating(peer)?;
        while pipeline.in_flight.front().is_some_and(|&last| last <= matched) {
            pipeline.in_flight.pop_front();
            pipeline.has_acknowledged = true;
        }
        let (log, source) = (&self.raw.raft.raft_log, &self.raw.store().source);
        let is_pipelined = pipeline.has_acknowledged && pipeline.packed_upto <= matched;
        let window = if is_pipelined { self.config.max_inflight_messages } else { 1 };
        if matched >= log.last_index() {
            return None;
        }
        if next < log.first_index() {
            // raft-rs sends a snapshot.
            self.raw.raft.mut_prs().get_mut(peer)?.become_probe();
            self.raw.raft.send_append(peer);
            return None;
        }
        if next > log.last_index()
            || pipeline.in_flight.len() >= window
            || pipeline.reading == Some(next)
        {
            return None;
        }
        let is_in_memory = next >= log.unstable.offset || source.is_cached(next);
        let traffic = match is_in_memory || pipeline.is_caught_up || next > log.committed {
            true => Traffic::Live,
            false => Traffic::CatchUp,
        };
        let would_overtake = traffic != pipeline.traffic && !pipeline.in_flight.is_empty();
        if would_overtake || !sink.admit(peer, traffic) {
            return None;
        }
        pipeline.traffic = traffic;
        if !is_in_memory {
            let (term, max_bytes) = (self.raw.raft.term, self.config.max_message_bytes);
            (pipeline.reading, pipeline.read_has_failed) = (Some(next), false);
            sink.read(ReadRequest {
                peer,
                traffic,
                term,
                indexes: next..log.unstable.offset,
                max_bytes,
            });
            return None;
        }
        pipeline.is_caught_up = true;
        let entries = self.entries_in_memory(next).filter(|entries| !entries.is_empty())?;
        self.send(peer, pipeline, entries, sink)
    }

    /// Returns one message's entries, from the tail cache and then from those not staged yet.
    fn entries_in_memory(&self, next: u64) -> Option<Vec<RaftEntry>> {
        let (unstable, max_bytes) =
            (&self.raw.raft.raft_log.unstable, self.config.max_message_bytes);
        let stored = match next < unstable.offset {
            true => self.raw.store().source.entries(next, unstable.offset, max_bytes).ok()?,
            false => Vec::new(),
        };
        let mut bytes: usize = stored.iter().map(|entry| entry.batch.len()).sum();
        let mut entries = from_stored(&stored);
        let skipped = (next + entries.len() as u64).checked_sub(unstable.offset);
        let new: &[Entry] = skipped.map_or(&[], |skipped| &unstable.entries[skipped as usize..]);
        for entry in new {
            bytes += entry.data.len();
            if bytes as u64 > max_bytes && !entries.is_empty() {
                break;
            }
            entries.push(RaftEntry { term: entry.term, payload: Payload::from_entry(entry)? });
        }
        Some(entries)
    }

    fn send(
        &mut self,
        peer: PeerId,
        pipeline: &mut Pipeline,
        mut entries: Vec<RaftEntry>,
        sink: &mut dyn AppendSink,
    ) -> Option<()> {
        let index = self.replicating(peer)?.next_idx - 1;
        let raft = &mut self.raw.raft;
        let log = Some(&raft.raft_log).filter(|log| index + 1 >= log.first_index())?;
        let (log_term, commit) = (log.term(index).ok()?, log.committed);
        if !entries.is_empty() {
            let last = index + RaftEntry::count(&entries);
            raft.mut_prs().get_mut(peer)?.optimistic_update(last);
            pipeline.in_flight.push_back(last);
        }
        if pipeline.reading == Some(index + 1) && sink.allows_packs() {
            if let Some(packed) = packed(&entries) {
                // Flow control counts only the packed size, so this limits the follower's memory.
                (entries, pipeline.packed_upto) = (packed, index + RaftEntry::count(&entries));
            }
        }
        (pipeline.sent_commit, pipeline.needs_check) = (commit, false);
        let horizon = raft.store().source.horizon();
        let body = Body::Append { index, log_term, commit, horizon, entries };
        sink.send(peer, pipeline.traffic, RaftMessage { term: raft.term, body });
        Some(())
    }

    /// Processes a follower's response to an append or a heartbeat.
    pub(crate) fn step_response(&mut self, from: PeerId, message: RaftMessage) {
        let raft = &mut self.raw.raft;
        let last_index = raft.raft_log.last_index();
        let is_current = raft.state == StateRole::Leader && raft.term == message.term;
        let Some(progress) = raft.mut_prs().get_mut(from).filter(|_| is_current) else {
            return self.step_raft(from, message);
        };
        progress.ins.set_cap(0);
        let was_replicating = progress.state == ProgressState::Replicate;
        match (&message.body, self.pipelines.get_mut(&from).filter(|_| was_replicating)) {
            (Body::HeartbeatResponse { .. }, Some(pipeline)) => {
                pipeline.needs_check = true;
                pipeline.reading.take_if(|_| pipeline.read_has_failed);
            }
            // The follower has another history.
            (Body::AppendResponse { index, .. }, _) if *index > last_index => return,
            // The last probe has overtaken the message that this rejects.
            (Body::AppendResponse { index, reject: Some(_), .. }, Some(pipeline))
                if !pipeline.in_flight.contains(index) =>
            {
                return
            }
            // raft-rs ends probing only if the response covers a new entry.
            (Body::AppendResponse { index, reject: None, .. }, None)
                if progress.state == ProgressState::Probe
                    && (progress.next_idx - 1..=progress.matched).contains(index) =>
            {
                progress.become_replicate();
            }
            _ => {}
        }
        self.step_raft(from, message);
        if !was_replicating && self.replicating(from).is_some() {
            self.pipelines.insert(from, Pipeline::default());
        }
    }

    /// Removes the records from raft-rs's probes, which it repeats after every heartbeat.
    pub(crate) fn shorten_probes(&mut self, messages: &mut [(PeerId, RaftMessage)]) {
        for (peer, message) in messages {
            let Body::Append { entries, .. } = &mut message.body else { continue };
            let records = entries.iter().position(|e| matches!(e.payload, Payload::Batch(_)));
            entries.truncate(records.unwrap_or(usize::MAX));
            self.raw.raft.mut_prs().get_mut(*peer).into_iter().for_each(Progress::pause);
        }
    }
}

//! Disk reads for lagging followers. They run on another thread, so that one follower's backlog
//! does not delay the shard's other partitions.

use std::collections::BTreeSet;

use headrace_log::{LogEntry, LogReader};
use headrace_raft::ReadRequest;

use super::Shard;
use crate::image::ReplicaGroupId;

/// Bounds the memory of one job, and how long its first follower waits.
const MAX_READS: usize = 8;

#[derive(Debug)]
struct Read {
    group: ReplicaGroupId,
    log: LogReader,
    request: ReadRequest,
    entries: Vec<LogEntry>,
}

/// Reads entries for followers. [`CatchUpJob::run`] blocks and may run on any thread.
#[derive(Debug)]
pub struct CatchUpJob(Vec<Read>);

impl CatchUpJob {
    pub fn run(&mut self) {
        for Read { log, request, entries, .. } in &mut self.0 {
            // A failed read flags the segment for repair, and the follower asks again later.
            let read = log.entries(request.indexes.start, request.indexes.end, request.max_bytes);
            *entries = read.unwrap_or_default();
        }
    }
}

/// The groups with read requests, which are served round-robin by one job at a time.
#[derive(Default)]
pub(super) struct CatchUp {
    pub waiting: BTreeSet<ReplicaGroupId>,
    /// The group that is served next, or the first one after it.
    cursor: ReplicaGroupId,
    in_flight: bool,
}

impl CatchUp {
    fn next_group(&mut self) -> Option<ReplicaGroupId> {
        let group = *self.waiting.range(self.cursor..).next().or(self.waiting.first())?;
        self.waiting.remove(&group);
        self.cursor = group.wrapping_add(1);
        Some(group)
    }
}

impl Shard {
    pub(super) fn take_catch_up(&mut self) -> Option<CatchUpJob> {
        if self.catch_up.in_flight {
            return None;
        }
        let mut reads = Vec::new();
        while reads.len() < MAX_READS {
            let Some(group) = self.catch_up.next_group() else { break };
            let Some(replica) = self.replicas.get_mut(&group) else { continue };
            let Some(request) = replica.raft.take_read_request() else { continue };
            reads.push(Read { group, log: replica.log.clone(), request, entries: Vec::new() });
            if replica.raft.has_read_requests() {
                self.catch_up.waiting.insert(group);
            }
        }
        self.catch_up.in_flight = !reads.is_empty();
        self.catch_up.in_flight.then_some(CatchUpJob(reads))
    }

    pub(super) fn catch_up_done(&mut self, job: CatchUpJob) {
        self.catch_up.in_flight = false;
        for Read { group, request, entries, .. } in job.0 {
            let sent = self.guarded(group, |replica, _| {
                replica.raft.read_done(request.term, entries);
                Ok(())
            });
            self.dirty.extend(sent.map(|()| group));
        }
    }
}

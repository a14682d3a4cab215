//! Partition leader state: assigns offsets, enforces producer idempotence, and acknowledges each
//! batch once it meets the requested `acks`.
//!
//! The state covers the whole log, including uncommitted batches. It is created on election and
//! dropped on step-down, which fails all pending requests with `NotLeader`.
//!
//! A deposed leader may misjudge a valid batch, and producers treat sequence and epoch errors as
//! fatal. These errors therefore wait for a barrier: an empty entry, proposed after the request,
//! whose commit proves that there was no newer leader. Heartbeat responses cannot prove it, because
//! they do not identify the heartbeat that they answer.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use headrace_env::Moment;
use headrace_raft::{ProposeError, RaftGroup};
use headrace_wire::batch::{self, BatchHeader};
use headrace_wire::marker::Marker;
use tokio::sync::oneshot;

use super::first_batch::FirstBatches;
use super::producers::{Producers, Verdict};
use super::reply::AppendReply;
use super::types::{Acks, AppendOptions, Appended, PartitionConfig};
use super::verification::{Admission, Verifications, GUARD_TTL_MS};
use crate::error::PartitionError;
use crate::image::NodeId;

/// Receives the log start offset after a DeleteRecords request.
pub(crate) type DeleteReply = oneshot::Sender<Result<i64, PartitionError>>;

/// Maximum in-flight deletions per partition.
const MAX_DELETIONS: usize = 64;

struct Waiter {
    /// The offset up to which the log must satisfy `acks`.
    end_offset: i64,
    bytes: usize,
    acks: Acks,
    /// A coordinator writes a marker only until it is acknowledged, so it must not be just cached.
    needs_sync: bool,
    appended: Appended,
    reply: AppendReply,
}

/// A response that waits for a barrier.
struct Confirmation {
    /// The barrier's index, once it is proposed.
    barrier: Option<u64>,
    respond: Box<dyn FnOnce(Result<(), PartitionError>) + Send>,
}

/// The replica's status at the time of an append.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaderStatus {
    pub established: bool,
    /// No other replica can have been elected.
    pub sole_voter: bool,
    pub transferring: bool,
    /// The ISR size, including potential members just after an election.
    pub in_sync: usize,
    pub log_start: i64,
    /// The largest batch that can be replicated.
    pub max_batch_bytes: usize,
    pub now: Moment,
}

/// The result of the producer checks.
enum ProducerCheck {
    New,
    /// Already in the log. Acknowledged once `end_offset` satisfies `acks`.
    Duplicate {
        base_offset: i64,
        end_offset: i64,
    },
    /// Invalid, provided that this replica is still the leader.
    Fatal(PartitionError),
}

/// Per-partition limits on in-flight appends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InflightLimits {
    pub appends: usize,
    pub bytes: usize,
}

pub(crate) struct Leader {
    epoch: i32,
    next_offset: i64,
    producers: Producers,
    verifications: Verifications,
    first_batches: FirstBatches,
    limits: InflightLimits,
    queued: Vec<Bytes>,
    queued_waiters: Vec<Waiter>,
    waiters: VecDeque<Waiter>,
    /// Markers that are cached but not committed. They do not delay later appends.
    cached_markers: VecDeque<Waiter>,
    bytes: usize,
    confirmations: VecDeque<Confirmation>,
    /// Pending deletions with their log indexes.
    deletions: VecDeque<(u64, DeleteReply)>,
    /// The last log start offset proposed by retention.
    retention_start: i64,
    /// There is no transactional batch or marker at or after this offset.
    transactional_end: i64,
}

/// Replication progress, as input to [`Leader::acknowledge`].
pub(crate) struct AckProgress<'a> {
    /// The end of the committed records or, with write caching, of those written by a majority.
    pub committed: i64,
    /// The end of the records that a majority has fsynced.
    pub durable: i64,
    /// The end of the locally fsynced records or, with write caching, of those written locally.
    pub written: i64,
    /// The ISR size, including potential members just after an election.
    pub in_sync: usize,
    /// The quorum size.
    pub majority: usize,
    /// Counts the replicas that have fsynced (with write caching: written) up to an offset.
    pub replicas_at: &'a dyn Fn(i64) -> usize,
}

impl Leader {
    /// `producers` must reflect the log up to `next_offset`.
    pub fn new(
        epoch: i32,
        next_offset: i64,
        producers: Producers,
        limits: InflightLimits,
    ) -> Leader {
        Leader {
            epoch,
            next_offset,
            producers,
            verifications: Verifications::default(),
            first_batches: FirstBatches::default(),
            limits,
            queued: Vec::new(),
            queued_waiters: Vec::new(),
            waiters: VecDeque::new(),
            cached_markers: VecDeque::new(),
            bytes: 0,
            confirmations: VecDeque::new(),
            deletions: VecDeque::new(),
            retention_start: 0,
            transactional_end: next_offset,
        }
    }

    /// Returns an offset past every transactional batch and marker.
    pub fn transactional_end(&self) -> i64 {
        self.transactional_end
    }

    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    pub fn next_offset(&self) -> i64 {
        self.next_offset
    }

    /// Queues a batch for proposal, or replies with an error.
    pub fn append(
        &mut self,
        batch: Bytes,
        options: AppendOptions,
        config: &PartitionConfig,
        status: &LeaderStatus,
        mut reply: AppendReply,
    ) {
        let header = match self.admit(&batch, options, config, status) {
            Ok(header) => header,
            Err(error) => return reply.send(Err(error)),
        };
        // A marker has the same timestamp in all partitions of its transaction.
        let stamps_time = config.log_append_time && !options.is_mirrored && !header.is_control();
        let append_time_ms = stamps_time.then_some(status.now.wall_ms);
        let appended = Appended {
            base_offset: self.next_offset,
            log_append_time_ms: append_time_ms.unwrap_or(-1),
            log_start_offset: status.log_start,
            epoch: self.epoch,
        };
        let (acks, needs_sync) = (options.acks, header.is_control() && !options.is_mirrored);
        let checked = self.check_producer(&header, &batch, &options, status);
        if checked.is_ok() {
            reply.admit();
        }
        match checked {
            Ok(ProducerCheck::New) if options.must_be_duplicate => {
                return reply.send(Err(PartitionError::OutOfOrderSequence));
            }
            Ok(ProducerCheck::New) => {}
            Ok(ProducerCheck::Duplicate { base_offset, end_offset }) => {
                let appended = Appended { base_offset, ..appended };
                self.queued_waiters.push(Waiter {
                    end_offset,
                    bytes: 0,
                    acks,
                    needs_sync,
                    appended,
                    reply,
                });
                return;
            }
            Ok(ProducerCheck::Fatal(error)) => {
                let reject = |result: Result<(), _>| reply.send(result.and(Err(error)));
                return self.confirm(options.expected_epoch, status, reject);
            }
            Err(error) => return reply.send(Err(error)),
        }
        let stamped = self.stamp(batch, append_time_ms);
        let header = BatchHeader { base_offset: self.next_offset, ..header };
        // Cannot fail, because `check_producer` or the link already parsed the batch.
        let _ = self.producers.apply(&header, &stamped, status.now.wall_ms);
        self.next_offset = header.next_offset();
        if header.is_transactional() || header.is_control() {
            self.transactional_end = self.next_offset;
        }
        self.bytes += stamped.len();
        let (end_offset, bytes) = (self.next_offset, stamped.len());
        self.queued.push(stamped);
        self.queued_waiters.push(Waiter { end_offset, bytes, acks, needs_sync, appended, reply });
    }

    /// Calls `respond` once it is known whether this replica was still the leader at this call.
    pub fn confirm(
        &mut self,
        expected_epoch: Option<i32>,
        status: &LeaderStatus,
        respond: impl FnOnce(Result<(), PartitionError>) + Send + 'static,
    ) {
        match self.check_role(expected_epoch, status) {
            Ok(()) if self.waiting() >= self.limits.appends => {
                respond(Err(PartitionError::Overloaded));
            }
            Ok(()) if !status.sole_voter => {
                let respond = Box::new(respond);
                self.confirmations.push_back(Confirmation { barrier: None, respond });
            }
            result => respond(result),
        }
    }

    fn check_role(&self, epoch: Option<i32>, status: &LeaderStatus) -> Result<(), PartitionError> {
        if !status.established || status.transferring {
            return Err(PartitionError::NotLeader { leader: None });
        }
        match epoch {
            Some(epoch) if epoch < self.epoch => Err(PartitionError::FencedEpoch),
            Some(epoch) if epoch > self.epoch => Err(PartitionError::UnknownEpoch),
            _ => Ok(()),
        }
    }

    /// Checks the batch's sequence number, producer epoch and transaction state.
    fn check_producer(
        &mut self,
        header: &BatchHeader,
        batch: &Bytes,
        options: &AppendOptions,
        status: &LeaderStatus,
    ) -> Result<ProducerCheck, PartitionError> {
        let (id, epoch, checks) = (header.producer_id, header.producer_epoch, options.producer);
        if id < 0 || options.is_mirrored {
            return Ok(ProducerCheck::New);
        }
        let verdict = match header.is_control() {
            true => {
                let marker = Marker::parse(header, batch);
                let marker = marker.map_err(|e| PartitionError::InvalidBatch(e.to_string()))?;
                self.producers.check_marker(&marker, checks)
            }
            false => self.producers.check(header, checks.transaction_v2),
        };
        let fatal = |error| Ok(ProducerCheck::Fatal(error));
        match verdict {
            Verdict::New => {}
            Verdict::Duplicate(first) => {
                let (base_offset, end_offset) = (first.base_offset, first.last_offset + 1);
                return Ok(ProducerCheck::Duplicate { base_offset, end_offset });
            }
            Verdict::AlreadyEnded => {
                // The earlier marker may not be replicated yet.
                let end_offset = self.next_offset;
                return Ok(ProducerCheck::Duplicate { base_offset: end_offset, end_offset });
            }
            Verdict::OutOfOrder => return fatal(PartitionError::OutOfOrderSequence),
            Verdict::StaleEpoch => return fatal(PartitionError::InvalidProducerEpoch),
            Verdict::NotInTransaction => return fatal(PartitionError::InvalidTransaction),
            Verdict::CoordinatorFenced => return fatal(PartitionError::CoordinatorFenced),
        }
        if self.first_batches.must_wait(header, self.next_offset == 0, status.now.monotonic_ms) {
            return Err(PartitionError::FirstBatchMissing);
        }
        let begins = header.is_transactional() && !self.producers.in_transaction(id, epoch);
        if begins && !header.is_control() {
            self.check_verified(header, checks.verified, status.now.monotonic_ms)?;
        }
        if begins || header.is_control() {
            self.verifications.end(id);
        }
        self.first_batches.end(id);
        Ok(ProducerCheck::New)
    }

    fn check_verified(
        &mut self,
        header: &BatchHeader,
        guard: Option<u64>,
        now_ms: i64,
    ) -> Result<(), PartitionError> {
        let (id, epoch) = (header.producer_id, header.producer_epoch);
        let sequence = header.base_sequence;
        let admission = match guard {
            Some(guard) => self.verifications.admits(id, epoch, sequence, guard),
            None => Admission::Unknown,
        };
        match admission {
            Admission::Admitted => Ok(()),
            Admission::OutOfOrder => Err(PartitionError::OutOfOrderSequence),
            Admission::Unknown => Err(self.unverified(id, epoch, sequence, now_ms)),
        }
    }

    fn unverified(&mut self, id: i64, epoch: i16, sequence: i32, now_ms: i64) -> PartitionError {
        match self.verifications.begin(id, epoch, sequence, now_ms) {
            Some(guard) => PartitionError::Unverified { guard },
            None => PartitionError::Overloaded,
        }
    }

    /// Starts verification for a coordinator that appends without sequence numbers. Returns the
    /// guard, or `None` if the transaction is already open.
    ///
    /// # Errors
    /// `Overloaded`.
    pub fn verify(
        &mut self,
        id: i64,
        epoch: i16,
        now_ms: i64,
    ) -> Result<Option<u64>, PartitionError> {
        if self.producers.in_transaction(id, epoch) {
            return Ok(None);
        }
        match self.unverified(id, epoch, -1, now_ms) {
            PartitionError::Unverified { guard } => Ok(Some(guard)),
            error => Err(error),
        }
    }

    /// Returns the producers as of the log end.
    pub fn producers(&self) -> &Producers {
        &self.producers
    }

    pub fn renew_producers(&mut self, now_ms: i64) {
        self.producers.renew(now_ms);
    }

    /// Expires producers inactive since before `before_ms`, and stale verifications.
    pub fn expire(&mut self, before_ms: i64, activity_ms: i64, now_ms: i64) {
        self.producers.expire(before_ms, activity_ms);
        self.verifications.expire(now_ms - GUARD_TTL_MS);
        self.first_batches.expire(now_ms);
    }

    pub fn truncate_producers(&mut self, limit: usize) {
        self.producers.truncate(limit);
    }

    fn admit(
        &self,
        batch: &Bytes,
        options: AppendOptions,
        config: &PartitionConfig,
        status: &LeaderStatus,
    ) -> Result<BatchHeader, PartitionError> {
        self.check_role(options.expected_epoch, status)?;
        if options.expected_end.is_some_and(|end| end != self.next_offset) {
            return Err(PartitionError::EndMoved);
        }
        if self.waiting() >= self.limits.appends || self.bytes >= self.limits.bytes {
            return Err(PartitionError::Overloaded);
        }
        if options.acks == Acks::All && status.in_sync < config.min_insync_replicas {
            return Err(PartitionError::NotEnoughReplicas);
        }
        if batch.len() > status.max_batch_bytes {
            let (size, limit) = (batch.len(), status.max_batch_bytes);
            return Err(PartitionError::BatchTooLarge { size, limit });
        }
        let invalid = |reason: String| PartitionError::InvalidBatch(reason);
        let header = BatchHeader::parse(batch).map_err(|e| invalid(e.to_string()))?;
        if header.size_bytes != batch.len() {
            return Err(invalid("more than one batch, or trailing bytes".into()));
        }
        if header.is_raft_only() {
            return Err(invalid("the batch has no offsets".into()));
        }
        Ok(header)
    }

    fn stamp(&self, batch: Bytes, append_time_ms: Option<i64>) -> Bytes {
        let mut batch = batch.try_into_mut().unwrap_or_else(|b| BytesMut::from(&b[..]));
        batch::stamp(&mut batch, self.next_offset, self.epoch);
        if let Some(now_ms) = append_time_ms {
            batch::stamp_append_time(&mut batch, now_ms);
        }
        batch.freeze()
    }

    /// Proposes all queued batches to Raft, and one barrier for all new confirmations.
    ///
    /// # Errors
    /// If Raft rejects the proposal. The leader state must then be discarded.
    pub fn propose(&mut self, raft: &mut RaftGroup) -> Result<(), ProposeError> {
        if !self.queued.is_empty() {
            raft.propose(std::mem::take(&mut self.queued))?;
        }
        if self.confirmations.back().is_some_and(|new| new.barrier.is_none()) {
            let barrier = Some(raft.propose_barrier()?);
            let new = self.confirmations.iter_mut().rev().take_while(|c| c.barrier.is_none());
            new.for_each(|new| new.barrier = barrier);
        }
        for waiter in self.queued_waiters.drain(..) {
            if waiter.acks == Acks::None {
                self.bytes -= waiter.bytes;
                waiter.reply.send(Ok(waiter.appended));
            } else {
                self.waiters.push_back(waiter);
            }
        }
        Ok(())
    }

    /// Completes, in order, the appends that have satisfied their `acks`.
    pub fn acknowledge(&mut self, config: &PartitionConfig, progress: &AckProgress<'_>) {
        while self.cached_markers.front().is_some_and(|m| m.end_offset <= progress.durable) {
            let Some(marker) = self.cached_markers.pop_front() else { break };
            marker.reply.send(Ok(marker.appended));
        }
        while let Some(front) = self.waiters.front() {
            let response = match front.acks {
                Acks::None => Ok(front.appended),
                Acks::Leader if progress.written >= front.end_offset => Ok(front.appended),
                Acks::All if progress.committed >= front.end_offset => {
                    match meets_min_isr(config, progress, front.end_offset) {
                        Some(true) => Ok(front.appended),
                        Some(false) => Err(PartitionError::NotEnoughReplicasAfterAppend),
                        None => return,
                    }
                }
                Acks::Leader | Acks::All => return,
            };
            let Some(waiter) = self.waiters.pop_front() else { return };
            self.bytes -= waiter.bytes;
            match response {
                Ok(_) if waiter.needs_sync && waiter.end_offset > progress.durable => {
                    self.cached_markers.push_back(waiter);
                }
                _ => waiter.reply.send(response),
            }
        }
    }

    /// Sends the confirmations whose barriers a majority has replicated, up to `index`.
    pub fn confirm_barriers(&mut self, index: u64) {
        while self.confirmations.front().and_then(|c| c.barrier).is_some_and(|entry| entry <= index)
        {
            let Some(confirmation) = self.confirmations.pop_front() else { return };
            (confirmation.respond)(Ok(()));
        }
    }

    /// Returns the number of requests that await their response.
    fn waiting(&self) -> usize {
        let appends = self.waiters.len() + self.queued_waiters.len() + self.cached_markers.len();
        appends + self.confirmations.len()
    }

    /// Returns whether no request is pending.
    pub fn is_idle(&self) -> bool {
        self.queued.is_empty() && self.waiting() == 0 && self.deletions.is_empty()
    }

    /// Proposes a deletion or an upload after any queued batches, and replies once the ISR has it.
    pub fn replicate(
        &mut self,
        raft: &mut RaftGroup,
        propose: impl FnOnce(&mut RaftGroup) -> Result<u64, ProposeError>,
        reply: DeleteReply,
    ) {
        let rejected = match self.propose(raft).and_then(|()| propose(raft)) {
            Ok(index) if self.deletions.len() < MAX_DELETIONS => {
                self.deletions.push_back((index, reply));
                return;
            }
            Ok(_) => PartitionError::Overloaded,
            Err(_) => PartitionError::NotLeader { leader: None },
        };
        let _ = reply.send(Err(rejected));
    }

    pub fn has_deletions(&self) -> bool {
        !self.deletions.is_empty()
    }

    /// Returns the last log start offset proposed by retention, or 0.
    pub fn retention_start(&self) -> i64 {
        self.retention_start
    }

    /// Proposes a log start offset for retention. On failure, the next retention check retries.
    pub fn propose_retention(&mut self, raft: &mut RaftGroup, offset: i64) {
        if self.propose(raft).and_then(|()| raft.propose_start(offset)).is_ok() {
            self.retention_start = offset;
        }
    }

    /// Completes deletions up to `index`, which is applied locally and replicated to the whole ISR.
    pub fn acknowledge_deletions(&mut self, index: u64, log_start: i64) {
        while self.deletions.front().is_some_and(|(entry, _)| *entry <= index) {
            let Some((_, reply)) = self.deletions.pop_front() else { return };
            let _ = reply.send(Ok(log_start));
        }
    }

    /// Fails all pending requests with `NotLeader`.
    pub fn step_down(self, leader: Option<NodeId>) {
        self.fail(&PartitionError::NotLeader { leader });
    }

    /// Fails all pending requests with `error`.
    pub fn fail(self, error: &PartitionError) {
        for (_, reply) in self.deletions {
            let _ = reply.send(Err(error.clone()));
        }
        for waiter in
            [self.cached_markers, self.waiters].into_iter().flatten().chain(self.queued_waiters)
        {
            waiter.reply.send(Err(error.clone()));
        }
        for confirmation in self.confirmations {
            (confirmation.respond)(Err(error.clone()));
        }
    }
}

/// Returns whether the committed `end_offset` satisfies `min.insync.replicas`, or `None` if the ISR
/// may still get there.
fn meets_min_isr(
    config: &PartitionConfig,
    progress: &AckProgress<'_>,
    end_offset: i64,
) -> Option<bool> {
    let required = config.min_insync_replicas;
    if required <= progress.majority || (progress.replicas_at)(end_offset) >= required {
        return Some(true);
    }
    if progress.in_sync < required {
        return Some(false);
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ProducerChecks;
    use headrace_wire::records::BatchBuilder;
    use tokio::sync::oneshot::error::TryRecvError;

    const CONFIG: PartitionConfig = PartitionConfig {
        log_append_time: false,
        min_insync_replicas: 1,
        producer_expiration_ms: 1_000,
        write_caching: false,
        internal: false,
        follower_reads: false,
    };

    fn status() -> LeaderStatus {
        LeaderStatus {
            established: true,
            sole_voter: true,
            transferring: false,
            in_sync: 3,
            log_start: 0,
            max_batch_bytes: usize::MAX,
            now: Moment { wall_ms: 1000, monotonic_ms: 1000 },
        }
    }

    fn batch(producer: i64, sequence: i32) -> Bytes {
        let mut builder = BatchBuilder::new().producer(producer, 0, sequence);
        builder.push(5, None, Some(b"v"), &[]);
        builder.build().expect("builds")
    }

    fn leader() -> Leader {
        Leader::new(4, 100, Producers::default(), InflightLimits { appends: 3, bytes: 10_000 })
    }

    type Response = oneshot::Receiver<Result<Appended, PartitionError>>;

    fn append(leader: &mut Leader, batch: Bytes, acks: Acks, config: &PartitionConfig) -> Response {
        let (reply, response) = oneshot::channel();
        let options = AppendOptions::new(acks).in_epoch(4);
        leader.append(batch, options, config, &status(), reply.into());
        // There is no Raft group, so treat the queued appends as proposed.
        let waiting = std::mem::take(&mut leader.queued_waiters);
        leader.waiters.extend(waiting);
        response
    }

    fn progress(committed: i64, written: i64, in_sync: usize) -> AckProgress<'static> {
        AckProgress {
            committed,
            durable: committed,
            written,
            in_sync,
            majority: 2,
            replicas_at: &|_| 2,
        }
    }

    #[test]
    fn duplicate_gets_the_original_offset_once_committed() {
        let mut leader = leader();
        let mut first = append(&mut leader, batch(7, 0), Acks::All, &CONFIG);
        let mut retry = append(&mut leader, batch(7, 0), Acks::All, &CONFIG);
        leader.acknowledge(&CONFIG, &progress(100, 101, 3));
        assert_eq!(first.try_recv(), Err(TryRecvError::Empty));
        assert_eq!(retry.try_recv(), Err(TryRecvError::Empty));
        leader.acknowledge(&CONFIG, &progress(101, 101, 3));
        for response in [&mut first, &mut retry] {
            assert_eq!(response.try_recv().expect("completed").expect("appended").base_offset, 100);
        }
        assert_eq!(leader.queued.len(), 1, "appended once");
    }

    #[test]
    fn duplicate_only_append_never_extends_the_log() {
        let (mut leader, options) = (leader(), AppendOptions::new(Acks::All).duplicate_only());
        append(&mut leader, batch(7, 0), Acks::All, &CONFIG);
        for new in [batch(7, 1), batch(8, 0), batch(-1, -1)] {
            let (reply, mut response) = oneshot::channel();
            leader.append(new, options, &CONFIG, &status(), reply.into());
            assert_eq!(response.try_recv(), Ok(Err(PartitionError::OutOfOrderSequence)));
        }
        assert_eq!(leader.next_offset(), 101);
    }

    #[test]
    fn acks_determine_when_an_append_completes() {
        let mut leader = leader();
        let mut disk = append(&mut leader, batch(-1, -1), Acks::Leader, &CONFIG);
        let mut majority = append(&mut leader, batch(-1, -1), Acks::All, &CONFIG);
        leader.acknowledge(&CONFIG, &progress(100, 102, 3));
        assert!(disk.try_recv().is_ok());
        assert_eq!(majority.try_recv(), Err(TryRecvError::Empty));
        leader.acknowledge(&CONFIG, &progress(102, 102, 3));
        assert_eq!(majority.try_recv().expect("completed").expect("appended").base_offset, 101);
        assert_eq!(leader.waiting(), 0);
    }

    #[test]
    fn min_insync_replicas_is_checked_before_and_after_append() {
        let strict = PartitionConfig { min_insync_replicas: 3, ..CONFIG };
        let mut leader = leader();
        let mut waiting = append(&mut leader, batch(-1, -1), Acks::All, &strict);
        leader.acknowledge(&strict, &progress(101, 101, 3));
        assert_eq!(waiting.try_recv(), Err(TryRecvError::Empty), "the third replica may catch up");
        leader.acknowledge(&strict, &progress(101, 101, 2));
        assert_eq!(
            waiting.try_recv(),
            Ok(Err(PartitionError::NotEnoughReplicasAfterAppend)),
            "the third replica left the ISR"
        );
        let four = PartitionConfig { min_insync_replicas: 4, ..CONFIG };
        let mut rejected = append(&mut leader, batch(-1, -1), Acks::All, &four);
        assert_eq!(rejected.try_recv(), Ok(Err(PartitionError::NotEnoughReplicas)));
        let mut leader_only = append(&mut leader, batch(-1, -1), Acks::Leader, &four);
        assert_eq!(leader_only.try_recv(), Err(TryRecvError::Empty), "acks=1 ignores the ISR");
    }

    #[test]
    fn invalid_appends_are_rejected_immediately() {
        let mut leader = leader();
        let rejection = |leader: &mut Leader, batch| {
            append(leader, batch, Acks::All, &CONFIG)
                .try_recv()
                .expect("completed")
                .expect_err("rejected")
        };
        let two = Bytes::from([batch(-1, -1), batch(-1, -1)].concat());
        assert!(matches!(rejection(&mut leader, two), PartitionError::InvalidBatch(_)));
        let raft_only = Bytes::from(batch::raft_only(0, 0, 0, b""));
        assert!(matches!(rejection(&mut leader, raft_only), PartitionError::InvalidBatch(_)));
        let junk = Bytes::from_static(b"junk");
        assert!(matches!(rejection(&mut leader, junk), PartitionError::InvalidBatch(_)));
        let _first = append(&mut leader, batch(1, 0), Acks::All, &CONFIG);
        assert_eq!(rejection(&mut leader, batch(1, 5)), PartitionError::OutOfOrderSequence);
        let _more = [1, 2].map(|n| append(&mut leader, batch(1, n), Acks::All, &CONFIG));
        assert_eq!(rejection(&mut leader, batch(1, 3)), PartitionError::Overloaded);
    }

    #[test]
    fn log_append_time_is_stamped_if_configured() {
        let config = PartitionConfig { log_append_time: true, ..CONFIG };
        let mut leader = leader();
        let _response = append(&mut leader, batch(-1, -1), Acks::All, &config);
        let header = BatchHeader::parse(&leader.queued[0]).expect("valid");
        header.verify_crc(&leader.queued[0]).expect("sealed");
        assert_eq!((header.base_offset, header.leader_epoch), (100, 4));
        assert!(header.is_log_append_time());
        assert_eq!(header.max_timestamp_ms, 1000);
    }

    #[test]
    fn pending_appends_are_redirected_to_the_next_leader() {
        let mut leader = leader();
        let mut response = append(&mut leader, batch(-1, -1), Acks::All, &CONFIG);
        leader.step_down(Some(2));
        assert_eq!(response.try_recv(), Ok(Err(PartitionError::NotLeader { leader: Some(2) })));
    }

    fn marker(epoch: i16, commit: bool) -> Bytes {
        Marker {
            producer_id: 7,
            producer_epoch: epoch,
            commit,
            coordinator_epoch: 1,
            decided_ms: None,
        }
        .batch(5)
    }

    fn transactional(sequence: i32) -> Bytes {
        let mut builder = BatchBuilder::new().producer(7, 0, sequence).transactional();
        builder.push(5, None, Some(b"v"), &[]);
        builder.build().expect("builds")
    }

    #[test]
    fn starting_a_transaction_requires_verification() {
        let mut leader = leader();
        let mut try_append = |batch: Bytes, verified| {
            let (reply, mut response) = oneshot::channel();
            let producer = ProducerChecks { transaction_v2: true, verified, began_before: None };
            let options = AppendOptions::new(Acks::All).with_producer_checks(producer);
            leader.append(batch, options, &CONFIG, &status(), reply.into());
            leader.queued_waiters.clear();
            response
                .try_recv()
                .ok()
                .map(|response| response.expect_err("only errors are immediate"))
        };
        let guard = match try_append(transactional(0), None) {
            Some(PartitionError::Unverified { guard }) => guard,
            other => panic!("{other:?}"),
        };
        let retry = Some(PartitionError::Unverified { guard });
        assert_eq!(try_append(transactional(0), Some(guard + 1)), retry, "wrong guard");
        assert_eq!(try_append(transactional(0), Some(guard)), None, "accepted");
        assert_eq!(try_append(transactional(1), None), None, "already open");
        assert_eq!(try_append(batch(7, 2), None), Some(PartitionError::InvalidTransaction));
        assert_eq!(try_append(marker(0, true), None), Some(PartitionError::InvalidProducerEpoch));
        assert_eq!(try_append(marker(1, true), None), None);
        assert_eq!(
            try_append(transactional(2), Some(guard)),
            Some(PartitionError::InvalidProducerEpoch)
        );
        assert_eq!(leader.queued.len(), 3);
    }
}

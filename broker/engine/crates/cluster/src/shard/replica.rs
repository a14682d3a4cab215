//! A replica: its Raft peer, applied state and, on the leader, pending requests.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::sync::Arc;

use bytes::Bytes;
use headrace_env::Moment;
use headrace_log::{HardState, LogEntry, LogReader, LogStart, Markers, Store};
use headrace_raft::{
    Committed, ConfState, InstallSnapshot, Payload, PeerId, RaftGroup, RaftMessage, Role, Status,
    Token,
};
use headrace_recovery::Health;
use headrace_tier::{Change, TierState};
use headrace_wire::batch::BatchHeader;

use super::input::ReplicaSettings;
use super::leadership::LeaderHistory;
use super::machine::StateMachine;
use super::positions::Positions;
use super::state::{decode_snapshot, GroupState};
use super::throttle::ReplicaThrottle;
use super::ShardEvent;
use crate::image::{NodeId, ReplicaGroupId};
use crate::partition::aborted::AbortedTxns;
use crate::partition::in_sync::{node_of, peer_of, IsrTracker};
use crate::partition::leader::{AckProgress, InflightLimits, Leader, LeaderStatus};
use crate::partition::producers::Producers;
use crate::partition::shared::{GroupView, PartitionShared};
use crate::partition::snapshot;
use crate::partition::{LeaderInfo, Offsets};
use crate::MAX_REPLICATED_BATCH_BYTES;

/// Read size when scanning a log.
const SCAN_BYTES: u64 = 4 << 20;

/// The application state as of `index`.
pub(crate) struct AppState {
    pub index: u64,
    pub term: u64,
    /// The highest goal version recorded in the log.
    pub goal_version: u64,
    producers: Option<Producers>,
    /// Records below this offset are deleted.
    deleted_before: i64,
    /// Tombstones below this offset may be gone.
    pub horizon: i64,
    pub tier: TierState,
    /// Shared with readers.
    aborted: Arc<AbortedTxns>,
}

impl AppState {
    /// Returns a partition's producers; `None` for a group with a state machine.
    pub fn producers(&self) -> Option<&Producers> {
        self.producers.as_ref()
    }

    /// Restores a saved state and loads its aborted transactions into `aborted`.
    pub fn open(
        state: &GroupState,
        has_machine: bool,
        aborted: Arc<AbortedTxns>,
    ) -> Result<AppState, String> {
        let (producers, deleted_before, horizon, tier) = match has_machine {
            true => (None, 0, 0, TierState::default()),
            false => {
                let saved = snapshot::decode(&state.payload);
                let saved = saved.ok_or("the saved producer state is corrupt")?;
                aborted.replace(saved.aborted);
                (Some(saved.producers), saved.deleted_before, saved.horizon, saved.tier)
            }
        };
        Ok(AppState {
            index: state.index,
            term: state.term,
            goal_version: state.goal_version,
            producers,
            deleted_before,
            horizon,
            tier,
            aborted,
        })
    }

    /// Serializes the partition state. Returns `None` for a group with a state machine.
    pub fn payload(&self) -> Option<Bytes> {
        let producers = self.producers.as_ref()?;
        let aborted = self.aborted.all();
        Some(snapshot::encode(producers, &aborted, self.deleted_before, self.horizon, &self.tier))
    }

    pub fn state(&self, members: &ConfState, payload: Bytes) -> GroupState {
        let AppState { index, term, goal_version, .. } = *self;
        GroupState { index, term, members: members.clone(), goal_version, payload }
    }

    /// Applies a committed batch to the producer state.
    fn apply_batch(&mut self, partition: &str, batch: &Bytes, wall_ms: i64) {
        let (Some(producers), Ok(header)) = (&mut self.producers, BatchHeader::parse(batch)) else {
            return;
        };
        match producers.apply(&header, batch, wall_ms) {
            Ok(Some(ended)) if !ended.commit => self.aborted.push(ended.transaction),
            Ok(_) => {}
            Err(error) => {
                let offset = header.base_offset;
                tracing::error!(partition, offset, %error, "invalid transaction marker");
            }
        }
    }

    /// Returns the markers of the aborted transactions.
    pub fn abort_markers(&self) -> Markers {
        let markers = |producers: &Producers| producers.abort_markers(&self.aborted.all());
        self.producers.as_ref().map(markers).unwrap_or_default()
    }

    /// Returns the log start offset visible to clients.
    pub fn log_start(&self, log: &LogReader) -> i64 {
        self.tier.log_start(self.deleted_before, log.start_offset())
    }

    /// Returns the first offset that is read from the local log.
    pub fn local_start(&self, log: &LogReader) -> i64 {
        self.unneeded_before().max(log.start_offset())
    }

    /// Returns the replicated offset below which records are deleted or evicted.
    pub fn unneeded_before(&self) -> i64 {
        self.deleted_before.max(self.tier.evicted_before)
    }

    /// Returns the replicated log start offset.
    pub fn deleted_before(&self) -> i64 {
        self.deleted_before
    }

    /// Returns the first offset of the oldest open transaction.
    fn first_unstable(&self) -> Option<i64> {
        self.producers.as_ref()?.first_unstable()
    }

    pub fn renew_producers(&mut self, wall_ms: i64) {
        self.producers.iter_mut().for_each(|producers| producers.renew(wall_ms));
    }

    pub fn truncate_producers(&mut self, limit: usize) {
        self.producers.iter_mut().for_each(|producers| producers.truncate(limit));
    }

    /// Removes producers inactive since before `before_ms` and aborted transactions that end below
    /// `aborts_from`. The bucket has those of evicted records.
    pub fn expire(&mut self, before_ms: i64, activity_ms: i64, aborts_from: i64) {
        if let Some(producers) = &mut self.producers {
            producers.expire(before_ms, activity_ms);
        }
        self.aborted.remove_before(aborts_from);
    }
}

/// Messages held back until an fsync completes.
pub(crate) struct Unsynced {
    pub token: Token,
    pub messages: Vec<(PeerId, RaftMessage)>,
    /// The journal round that covers them.
    pub round: u64,
}

/// The time and timeouts for one iteration.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    pub now: Moment,
    /// The timestamp for a producer's activity.
    pub activity_ms: i64,
    /// How long a follower may lag and remain in the ISR.
    pub lag_ms: i64,
    /// The silence after which a follower is considered down.
    pub silence_ms: i64,
}

pub(crate) struct Replica {
    pub group: ReplicaGroupId,
    /// The display name.
    pub name: Arc<str>,
    pub history: LeaderHistory,
    pub raft: RaftGroup,
    pub log: LogReader,
    pub shared: Arc<PartitionShared>,
    pub settings: Arc<ReplicaSettings>,
    pub app: Rc<RefCell<AppState>>,
    pub machine: Option<Box<dyn StateMachine>>,
    pub leader: Option<Leader>,
    pub in_sync: Option<IsrTracker>,
    pub unsynced: VecDeque<Unsynced>,
    /// Another thread is truncating or resetting the log, or marking it as recovered. Raft's next
    /// ready has to wait for that.
    pub waits_for_files: bool,
    /// Acknowledgments that must not leave before the log is marked as recovered. They could make
    /// this the only voter, which a restart with the marker would leave unable to campaign.
    pub withheld: Vec<(PeerId, RaftMessage)>,
    /// When an entry was last written or applied.
    pub active_ms: i64,
    /// The term and commit index at which the leader quiesced.
    pub quiesce_offer: Option<(u64, u64)>,
    /// Whether the replica has ever quiesced. Its peers may still be quiescent after it wakes.
    pub has_quiesced: bool,
    /// The leader's commit index in its latest append, if that was catch-up traffic.
    pub catch_up_commit: Option<u64>,
    pub positions: Positions,
    /// The deadline for campaigning without waiting for an election timeout.
    pub eager_until_ms: i64,
    pub limits: InflightLimits,
    pub health: Health,
    /// The leader's tombstone horizon when the log was last empty.
    pub copied_horizon: i64,
    pub throttle_state: ReplicaThrottle,
}

impl Replica {
    /// Returns Raft's status. A leader does not serve while it waits for a file task, because its
    /// high watermark may still be that of a follower.
    pub fn status(&self) -> Status {
        let status = self.raft.status();
        Status { established: status.established && !self.waits_for_files, ..status }
    }

    pub fn is_sole_member(&self) -> bool {
        let members = self.raft.members();
        members.voters.len() + members.learners.len() <= 1
    }

    pub fn leader_status(&self, now: Moment) -> LeaderStatus {
        let status = self.status();
        let (members, sole_member) = (self.raft.members(), self.is_sole_member());
        LeaderStatus {
            established: status.established,
            sole_voter: members.voters.len() == 1,
            transferring: self.raft.transferring(),
            in_sync: self.in_sync.as_ref().map_or(1, IsrTracker::potential_size),
            log_start: self.app.borrow().log_start(&self.log),
            max_batch_bytes: if sole_member { usize::MAX } else { MAX_REPLICATED_BATCH_BYTES },
            now,
        }
    }

    /// Reports that acknowledged records after the end of this log may be lost.
    pub fn cache_loss(&self) -> ShardEvent {
        let (group, partition) = (self.group, self.name.clone());
        ShardEvent::CacheLoss { group, partition, offset: self.log.end_offset() }
    }

    /// Returns whether all entries are written, committed and applied.
    pub fn can_quiesce(&self) -> bool {
        let all_applied = self.app.borrow().index >= self.raft.status().last_index;
        let settled = self.has_target_members() && self.unsynced.is_empty();
        all_applied && settled && self.raft.is_idle()
    }

    /// Returns whether the members match the goal and the log records its version.
    pub fn has_target_members(&self) -> bool {
        self.settings.goal.as_ref().is_none_or(|goal| {
            self.app.borrow().goal_version == goal.version && self.has_members(&goal.nodes)
        })
    }

    pub fn has_members(&self, nodes: &[NodeId]) -> bool {
        let members = self.raft.members();
        members.learners.is_empty()
            && members.voters.len() == nodes.len()
            && nodes.iter().all(|&node| members.voters.contains(&peer_of(node)))
    }

    /// Replaces the state with a snapshot, for which the log has already been reset.
    ///
    /// # Errors
    /// If the snapshot is invalid. The replica must then be fenced.
    pub fn install_snapshot(&mut self, snapshot: &InstallSnapshot) -> Result<(), String> {
        let (start, state) = snapshot_start(snapshot)?;
        assert!(self.is_empty_at(&start), "the log must be reset first");
        self.raft.set_members_index(state.index);
        let aborted = self.shared.aborted().clone();
        *self.app.borrow_mut() = AppState::open(&state, self.machine.is_some(), aborted)?;
        self.shared.publish_uploaded(self.app.borrow().tier.uploaded.clone());
        if let Some(machine) = &mut self.machine {
            machine.restore(&state.payload)?;
        }
        Ok(())
    }

    fn is_empty_at(&self, start: &LogStart) -> bool {
        self.log.last_index() == start.index && self.log.start() == *start
    }

    /// Starts the reset or truncation that Raft's next ready needs, if any.
    ///
    /// # Errors
    /// If a snapshot is invalid or the store fails. The replica must then be fenced.
    pub fn prepare_log(&mut self, store: &mut Store) -> Result<(), String> {
        if self.waits_for_files {
            return Ok(());
        }
        let begun = if let Some(snapshot) = self.raft.pending_snapshot() {
            assert!(snapshot.index >= self.positions.applied, "a snapshot must not undo entries");
            let (start, _) = snapshot_start(&snapshot)?;
            if self.is_empty_at(&start) {
                return Ok(());
            }
            store.begin_reset(self.group, start, self.raft.hard_state())
        } else if let Some(entry) = self.raft.conflict().map_err(|e| e.to_string())? {
            assert!(entry.index > self.positions.applied, "applied entries are final");
            store.begin_truncation(self.group, entry)
        } else {
            return Ok(());
        };
        self.waits_for_files = true;
        begun.map_err(|e| e.to_string())
    }

    /// Stages entries and the hard state, which become durable with the next journal round.
    ///
    /// # Errors
    /// If the store rejects them. The replica must then be fenced.
    pub fn stage(
        &mut self,
        store: &mut Store,
        entries: Vec<LogEntry>,
        hard: HardState,
    ) -> Result<(), String> {
        let Positions { applied, saved_commit, .. } = self.positions;
        assert!(entries.first().is_none_or(|e| e.index > applied), "applied entries are final");
        assert!(hard.commit >= saved_commit, "the saved commit index must not decrease");
        store.stage(self.group, entries, Some(hard)).map_err(|e| e.to_string())?;
        self.positions.saved_commit = hard.commit;
        Ok(())
    }

    /// Applies committed entries to the application's state.
    pub fn apply(&mut self, committed: Vec<Committed>, wall_ms: i64) {
        let mut app = self.app.borrow_mut();
        for entry in committed {
            if entry.index <= app.index {
                continue;
            }
            (app.index, app.term) = (entry.index, entry.term);
            if let Payload::Membership { goal, .. } = entry.payload {
                app.goal_version = app.goal_version.max(goal);
            }
            match (&entry.payload, &mut self.machine) {
                (Payload::Batch(batch), Some(machine)) => machine.apply(entry.index, batch),
                (_, Some(machine)) => machine.skip(entry.index),
                (Payload::Batch(batch), None) => app.apply_batch(&self.name, batch, wall_ms),
                (Payload::Start(offset), None) => {
                    app.deleted_before = app.deleted_before.max(*offset);
                }
                (Payload::Horizon(offset), None) => app.horizon = app.horizon.max(*offset),
                (Payload::Tier(change), None) => {
                    // Skipping the entry would make this replica differ. The panic fences it.
                    let change = Change::decode(change).expect("an unknown tier change");
                    let deleted_before = app.deleted_before;
                    app.tier.apply(change, deleted_before);
                    self.shared.publish_uploaded(app.tier.uploaded.clone());
                }
                (Payload::Empty | Payload::Membership { .. } | Payload::Range { .. }, None) => {}
            }
        }
    }

    /// Returns the state as of the last applied entry, to be saved.
    pub fn state(&self) -> GroupState {
        let app = self.app.borrow();
        let payload = match &self.machine {
            Some(machine) => machine.snapshot(),
            None => app.payload().unwrap_or_default(),
        };
        app.state(self.raft.members(), payload)
    }

    /// Creates or drops the leader state to match the Raft role, and returns Raft's status.
    ///
    /// # Errors
    /// If the term does not fit in a leader epoch.
    pub fn sync_role(&mut self, local_id: PeerId, time: &Timing) -> Result<Status, String> {
        let status = self.status();
        let epoch = i32::try_from(status.term).map_err(|_| "term beyond 2^31")?;
        let is_leader = status.role == Role::Leader;
        if self.leader.as_ref().is_some_and(|l| !is_leader || l.epoch() != epoch) {
            let next = status.leader.map(node_of).filter(|&node| node != node_of(local_id));
            if let Some(old) = self.leader.take() {
                old.step_down(next);
            }
            self.in_sync = None;
            if let Some(machine) = &mut self.machine {
                machine.lost_leadership();
            }
        }
        if is_leader && self.leader.is_none() {
            let producers = match self.producers_at_end(time.now.wall_ms) {
                Ok(producers) => producers,
                Err(reason) => {
                    // Let another replica lead while the log is repaired.
                    tracing::error!(
                        group = self.group,
                        why = reason,
                        "a leader cannot read its log"
                    );
                    self.raft.step_down();
                    return Ok(self.raft.status());
                }
            };
            self.leader = Some(Leader::new(epoch, self.log.end_offset(), producers, self.limits));
            self.log.reset_repair_attempts();
            let voters = self.raft.members().voters.len();
            self.in_sync = Some(IsrTracker::new(
                local_id,
                voters,
                time.lag_ms,
                time.silence_ms,
                time.now.monotonic_ms,
            ));
        }
        Ok(status)
    }

    /// Returns the producer state at the log end, including uncommitted entries.
    fn producers_at_end(&self, wall_ms: i64) -> Result<Producers, String> {
        let (log, app) = (&self.log, self.app.borrow());
        let mut producers = app.producers.clone().unwrap_or_default();
        scan_after(log, app.index, |batch| {
            let header = BatchHeader::parse(batch).map_err(|e| e.to_string())?;
            producers.apply(&header, batch, wall_ms).map(drop).map_err(|e| e.to_string())
        })?;
        Ok(producers)
    }

    /// Updates the positions and asserts their order.
    pub fn advance_positions(&mut self, status: &Status) {
        let acknowledged = match self.settings.config.write_caching && status.established {
            true => self.raft.cached_commit(),
            false => status.commit,
        };
        self.positions.advance(self.log.first_index() - 1, status, acknowledged);
    }

    /// Completes the requests that are sufficiently replicated.
    pub fn acknowledge(&mut self, status: &Status) {
        let Positions { acknowledged, persisted, last, .. } = self.positions;
        let Some(leader) = &mut self.leader else { return };
        if !status.established {
            return;
        }
        assert_eq!(
            u64::try_from(leader.epoch()),
            Ok(status.term),
            "a deposed leader must not reply"
        );
        let (raft, log, caching) = (&self.raft, &self.log, self.settings.config.write_caching);
        let written = if caching { raft.cached_index() } else { persisted };
        let replicas_at = |end_offset: i64| {
            raft.peers()
                .filter(|p| {
                    let matched = if caching { p.cached } else { p.matched };
                    p.voter && log.end_offset_at(matched.min(last)) >= end_offset
                })
                .count()
        };
        let voters = self.raft.members().voters.len();
        let committed = log.end_offset_at(acknowledged);
        let end_at =
            |index| if index == acknowledged { committed } else { log.end_offset_at(index) };
        let progress = AckProgress {
            committed,
            durable: end_at(status.commit),
            written: end_at(written.min(last)),
            in_sync: self.in_sync.as_ref().map_or(1, IsrTracker::potential_size),
            majority: voters / 2 + 1,
            replicas_at: &replicas_at,
        };
        leader.acknowledge(&self.settings.config, &progress);
        leader.confirm_barriers(acknowledged);
        if !leader.has_deletions() {
            return;
        }
        let app = self.app.borrow();
        let in_sync = self.in_sync.as_ref().map_or(&[][..], |in_sync| in_sync.nodes());
        let matched =
            raft.peers().filter(|p| in_sync.contains(&node_of(p.peer))).map(|p| p.matched);
        leader.acknowledge_deletions(matched.min().unwrap_or(0).min(app.index), app.log_start(log));
    }

    /// Derives and publishes everything that other threads see of this replica. Returns an event
    /// if its view of the leadership changed.
    pub fn publish(&self, status: &Status, local_id: NodeId) -> Option<ShardEvent> {
        let epoch = i32::try_from(status.term).unwrap_or(i32::MAX);
        let serving = status.established && self.leader.is_some();
        self.shared.publish_offsets(self.offsets(epoch, serving));
        self.shared.horizon.store(self.app.borrow().horizon, Ordering::Release);
        let leader = status.leader.map(node_of).filter(|&leader| leader != local_id || serving);
        let in_sync = self.in_sync.as_ref().map_or(&[][..], IsrTracker::nodes);
        let members = self.raft.members();
        let goal =
            self.settings.goal.as_ref().filter(|_| status.established && self.has_target_members());
        let reached_goal = goal.map(|goal| goal.version);
        let old = self.shared.view();
        // Comparing slices calls `memcmp`, which is slow for short ones and slowest for empty ones.
        let changed = (old.leader, old.epoch, old.serving) != (leader, epoch, serving)
            || old.in_sync.iter().ne(in_sync);
        let has_other_members = old.members.voters.iter().ne(&members.voters)
            || old.members.learners.iter().ne(&members.learners);
        if changed || has_other_members || old.reached_goal != reached_goal {
            let (in_sync, members) = (in_sync.to_vec(), members.clone());
            self.shared.publish_view(GroupView {
                leader,
                epoch,
                serving,
                in_sync,
                members,
                reached_goal,
            });
        }
        changed.then(|| {
            let info = leader.map(|leader| LeaderInfo { leader, epoch, in_sync: in_sync.to_vec() });
            ShardEvent::Leadership { group: self.group, info, serving, epoch }
        })
    }

    fn offsets(&self, epoch: i32, is_leader: bool) -> Offsets {
        let (log, app) = (&self.log, self.app.borrow());
        let local_start = app.local_start(log);
        let log_start = app.tier.log_start(app.deleted_before, local_start);
        // An unreadable batch must not move the offsets back, or consumers would start over.
        let high_watermark = (log.try_end_offset_at(self.positions.acknowledged))
            .unwrap_or_else(|| self.shared.offsets().high_watermark)
            .max(local_start);
        // Entries that are acknowledged but not yet applied may start a transaction.
        let decided = match &self.machine {
            Some(_) => high_watermark,
            None => {
                let applied = (log.try_end_offset_at(app.index.min(self.positions.committed)))
                    .inspect(|&end| self.shared.applied_end.store(end, Ordering::Release))
                    .unwrap_or_else(|| self.shared.offsets().last_stable);
                let no_pending_txn = |leader: &Leader| leader.transactional_end() <= applied;
                if self.leader.as_ref().is_some_and(no_pending_txn) {
                    high_watermark
                } else {
                    applied.min(high_watermark)
                }
            }
        };
        let last_stable = app.first_unstable().map_or(decided, |first| first.min(decided));
        Offsets {
            log_start,
            local_start,
            high_watermark,
            last_stable: last_stable.max(log_start),
            log_end: log.end_offset(),
            epoch,
            is_leader,
        }
    }
}

/// Returns the log start that a snapshot results in, and its state.
fn snapshot_start(snapshot: &InstallSnapshot) -> Result<(LogStart, GroupState), String> {
    let (offset, mut state) = decode_snapshot(snapshot.data.clone()).map_err(|e| e.to_string())?;
    state.members = snapshot.members.clone();
    let (index, term) = (snapshot.index, snapshot.term);
    Ok((LogStart { index, term, offset, app: state.encode() }, state))
}

/// Visits the batch of each entry after `index` that the log still holds.
pub(super) fn scan_after(
    log: &LogReader,
    index: u64,
    mut visit: impl FnMut(&Bytes) -> Result<(), String>,
) -> Result<(), String> {
    let (mut index, end) = (log.first_index().max(index + 1), log.last_index() + 1);
    while index < end {
        let entries = log.entries(index, end, SCAN_BYTES).map_err(|e| e.to_string())?;
        let last = entries.last().ok_or_else(|| format!("entry {index} cannot be read"))?;
        index = last.last_index() + 1;
        entries.iter().try_for_each(|entry| visit(&entry.batch))?;
    }
    Ok(())
}

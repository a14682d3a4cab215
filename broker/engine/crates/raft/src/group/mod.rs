//! [`RaftGroup`]: one peer of one Raft group.
//!
//! In each iteration, the caller supplies inputs and then drains [`RaftGroup::ready`]. For each
//! result it sends `messages_now`, stages the writes, applies `committed` and calls
//! [`RaftGroup::staged`]. After the sync it calls [`RaftGroup::persisted`] and sends
//! `messages_after_persist`. README.md has the full contract.

mod cached;
mod first_election;
pub(crate) mod lost;
mod membership;
mod ranges;
pub(crate) mod replicate;

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use headrace_log::{HardState, LogEntry};
use raft::eraftpb::{Entry, EntryType, Message, MessageType};
use raft::{Config, ProgressState, RawNode, ReadOnlyOption, SnapshotStatus, StateRole};

use self::cached::{Ballots, CachedIndexes};
use self::first_election::FirstElection;
use self::lost::{LogRecovery, LostLog};
use self::replicate::Pipeline;
use crate::entry::{Membership, Payload};
use crate::message::{Body, RaftMessage};
use crate::source::{Adapter, ConfState, EntrySource, SourceError};
use crate::{logger, may_lead, timeout, PeerId};

#[derive(Clone, Debug)]
pub struct GroupConfig {
    /// The group ID, used to randomize election timeouts.
    pub group: u64,
    /// The name used in log messages.
    pub name: Arc<str>,
    /// This peer.
    pub peer: PeerId,
    /// Minimum election timeout. The actual timeout is up to twice as long.
    pub election_ticks: usize,
    /// Ticks between a leader's heartbeats.
    pub heartbeat_ticks: usize,
    /// Varies election timeouts across clusters and simulations.
    pub seed: u64,
    /// Size limit of an append message. At least one entry is always sent.
    pub max_message_bytes: u64,
    /// Maximum unacknowledged append messages per peer.
    pub max_inflight_messages: usize,
    /// Size limit of [`GroupReady::committed`]. At least one entry is always returned.
    pub max_committed_bytes: u64,
    /// Set if the log is damaged. The peer does not campaign until it has caught up.
    pub lost_log: Option<LostLog>,
    /// Whether a power loss may have discarded acknowledged entries. The peer flags its votes until
    /// it has caught up.
    pub in_doubt: bool,
    /// Differs each time the peer is opened, so that responses to an earlier one are ignored.
    pub incarnation: u64,
    /// How long the first candidacy waits for all voters instead of a majority, or 0.
    pub patience_ticks: usize,
}

/// The persisted state from which a group is opened.
#[derive(Clone, Debug)]
pub struct PersistedState {
    pub hard_state: HardState,
    /// The members as of `applied`.
    pub members: ConfState,
    /// The last applied index. Later committed entries are delivered again.
    pub applied: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    #[default]
    Follower,
    /// Includes the pre-vote phase.
    Candidate,
    Leader,
}

/// Identifies a [`GroupReady`] for [`RaftGroup::persisted`]. A token covers all earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Token(u64);

/// A committed entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    pub index: u64,
    pub term: u64,
    pub payload: Payload,
}

/// A snapshot that a follower must install in place of its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstallSnapshot {
    /// The last index that the snapshot covers.
    pub index: u64,
    pub term: u64,
    pub members: ConfState,
    /// The data from the leader's [`EntrySource::snapshot`].
    pub data: Bytes,
}

/// Work that the caller must perform.
#[derive(Debug)]
pub struct GroupReady {
    /// Send these immediately.
    pub messages_now: Vec<(PeerId, RaftMessage)>,
    /// Install this before staging the entries.
    pub snapshot: Option<InstallSnapshot>,
    /// Stage these, first truncating the log if they overlap it.
    pub entries: Vec<LogEntry>,
    /// Stage this if `must_sync` is set.
    pub hard_state: HardState,
    /// Whether a sync is required before sending `messages_after_persist`.
    pub must_sync: bool,
    pub messages_after_persist: Vec<(PeerId, RaftMessage)>,
    /// Apply these in order.
    pub committed: Vec<Committed>,
    /// For [`RaftGroup::persisted`].
    pub token: Token,
}

/// A peer's view of its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Status {
    pub role: Role,
    pub term: u64,
    pub leader: Option<PeerId>,
    pub commit: u64,
    /// The last applied index.
    pub applied: u64,
    /// The last durable index.
    pub persisted: u64,
    pub last_index: u64,
    /// Whether this peer is the leader, has committed an entry in its own term, and may serve.
    pub established: bool,
}

/// A leader's view of a member, which may be itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    pub peer: PeerId,
    /// The last index known to be durable on the member.
    pub matched: u64,
    /// The last index known to be cached or durable on the member.
    pub cached: u64,
    /// Whether appends are pipelined, rather than probing or waiting for a snapshot.
    pub replicating: bool,
    pub voter: bool,
    /// Whether the member has recently said that it may lack entries. It cannot vote as usual.
    pub recovering: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum RaftError {
    #[error("{0}")]
    Raft(#[from] raft::Error),
    #[error("{0}")]
    Source(#[from] SourceError),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Also returned during a leadership transfer.
    #[error("this peer is not the leader")]
    NotLeader,
    #[error("a membership change is in progress")]
    Busy,
}

/// One peer of one group.
pub struct RaftGroup {
    pub(crate) raw: RawNode<Adapter>,
    pub(crate) config: GroupConfig,
    ready: Option<(raft::Ready, Vec<Membership>)>,
    applied_to: u64,
    /// See [`RaftGroup::set_members_index`].
    members_index: u64,
    /// See [`RaftGroup::restore_membership`].
    is_membership_restored: bool,
    /// Set while recovering from a damaged log.
    pub(crate) lost: Option<LogRecovery>,
    pub(crate) cached: CachedIndexes,
    /// The first index that was appended after the last membership change was applied.
    caches_from: u64,
    in_doubt: bool,
    /// A leader's term and last index, which bounds everything that an earlier incarnation may have
    /// acknowledged. It is requested only after a loss.
    leader_end: Option<(u64, u64)>,
    pub(crate) ballots: Ballots,
    first_election: Option<FirstElection>,
    /// For how many more heartbeat responses each follower counts as recovering.
    recovering: BTreeMap<PeerId, usize>,
    /// See [`RaftGroup::take_cache_loss`].
    has_cache_loss: bool,
    pub(crate) extension_messages: Vec<(PeerId, RaftMessage)>,
    pub(crate) pipelines: BTreeMap<PeerId, Pipeline>,
    /// The last index and term of each [`RaftGroup::stage_ranges`], with the ready that syncs it.
    staged_ranges: VecDeque<(Option<Token>, (u64, u64))>,
    /// Ticks since a snapshot was sent, by peer.
    snapshot_ticks: BTreeMap<PeerId, usize>,
    /// Set when committed entries are unreadable. Applying is retried on the next tick.
    paused: bool,
    /// The index, term and end offset of the entry before the latest conflict.
    pub(crate) before_conflict: Cell<Option<(u64, u64, i64)>>,
}

impl std::fmt::Debug for RaftGroup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "RaftGroup({}, {:?})", self.config.group, self.status())
    }
}

impl RaftGroup {
    /// Opens a group from its persisted state. Fails if that or the configuration is invalid.
    pub fn new(
        config: GroupConfig,
        durable: PersistedState,
        source: Box<dyn EntrySource>,
    ) -> Result<Self, RaftError> {
        let applied = durable.applied.max(source.first_index() - 1);
        let mut hard_state = durable.hard_state;
        // The commit index is persisted only along with entries, so it may be stale.
        hard_state.commit = hard_state.commit.max(applied);
        if hard_state.commit > source.last_index() {
            if config.lost_log.is_none() {
                return Err(SourceError::corrupt("the log ends before its commit index").into());
            }
            hard_state.commit = source.last_index();
        }
        let raft_config = Config {
            id: config.peer,
            election_tick: config.election_ticks,
            heartbeat_tick: config.heartbeat_ticks,
            applied,
            max_size_per_msg: config.max_message_bytes,
            max_inflight_msgs: config.max_inflight_messages,
            check_quorum: true,
            pre_vote: true,
            read_only_option: ReadOnlyOption::LeaseBased,
            skip_bcast_commit: true,
            // raft-rs would batch entries into an empty message without checking its index.
            batch_append: false,
            max_committed_size_per_ready: config.max_committed_bytes,
            ..Config::default()
        };
        let adapter = Adapter::new(source, hard_state, durable.members);
        let raw = RawNode::new(&raft_config, adapter, &logger::logger(config.name.clone()))?;
        let lost = config.lost_log.map(LogRecovery::new);
        let (in_doubt, patience_ticks) = (config.in_doubt, config.patience_ticks);
        Ok(RaftGroup {
            raw,
            config,
            ready: None,
            applied_to: applied,
            members_index: 0,
            is_membership_restored: false,
            lost,
            cached: CachedIndexes::default(),
            caches_from: 0,
            in_doubt,
            leader_end: None,
            ballots: Ballots::default(),
            first_election: (patience_ticks > 0).then(|| FirstElection::new(patience_ticks)),
            recovering: BTreeMap::new(),
            has_cache_loss: false,
            extension_messages: Vec::new(),
            pipelines: BTreeMap::new(),
            staged_ranges: VecDeque::new(),
            snapshot_ticks: BTreeMap::new(),
            paused: false,
            before_conflict: Cell::new(None),
        })
    }

    pub fn status(&self) -> Status {
        let raft = &self.raw.raft;
        let role = match raft.state {
            StateRole::Leader => Role::Leader,
            StateRole::Follower => Role::Follower,
            StateRole::Candidate | StateRole::PreCandidate => Role::Candidate,
        };
        Status {
            role,
            term: raft.term,
            leader: (raft.leader_id != 0).then_some(raft.leader_id),
            commit: raft.raft_log.committed,
            applied: self.applied_to,
            persisted: raft.raft_log.persisted,
            last_index: raft.raft_log.last_index(),
            established: role == Role::Leader && raft.commit_to_current_term(),
        }
    }

    /// Returns each member's progress, which is meaningful only on the leader.
    pub fn peers(&self) -> impl Iterator<Item = PeerStatus> + '_ {
        let prs = self.raw.raft.prs();
        prs.iter().map(move |(&peer, progress)| PeerStatus {
            peer,
            matched: progress.matched,
            cached: self.cached.get(self.raw.raft.term, peer).max(progress.matched),
            replicating: progress.state == ProgressState::Replicate,
            voter: prs.conf().voters().contains(peer),
            recovering: self.recovering.contains_key(&peer),
        })
    }

    /// The members as of the last applied entry.
    pub fn members(&self) -> &ConfState {
        &self.raw.store().members
    }

    /// Declares that the members already reflect the changes up to `index`, which can be ahead of
    /// the log. Applying those again would pass through memberships that never existed.
    pub fn set_members_index(&mut self, index: u64) {
        self.members_index = index;
    }

    pub fn hard_state(&self) -> HardState {
        let raft = &self.raw.raft;
        HardState { term: raft.term, vote: raft.vote, commit: raft.raft_log.committed }
    }

    /// Whether [`RaftGroup::ready`] would return something.
    pub fn has_ready(&self) -> bool {
        (self.raw.has_ready() && !self.paused) || !self.extension_messages.is_empty()
    }

    /// Whether every entry is durable, committed, applied and, on a leader, fully replicated.
    pub fn is_idle(&self) -> bool {
        let raft = &self.raw.raft;
        let (log, last) = (&raft.raft_log, raft.raft_log.last_index());
        let fully_replicated = || {
            // After a connection failure, a follower is probed until the next append.
            let caught_up =
                |p: &raft::Progress| p.state != ProgressState::Snapshot && p.matched == last;
            let others = raft.prs().iter().filter(|(&peer, _)| peer != self.config.peer);
            raft.lead_transferee.is_none()
                && !raft.has_pending_conf()
                && others.map(|(_, progress)| progress).all(caught_up)
        };
        raft.leader_id != 0
            && !self.lost_log()
            && !self.in_doubt()
            && !self.has_ready()
            && (log.committed, log.persisted, self.applied_to) == (last, last, last)
            && (raft.state != StateRole::Leader || fully_replicated())
    }

    /// Whether this peer is still recovering from a damaged log.
    pub fn lost_log(&self) -> bool {
        self.lost.is_some()
    }

    /// Returns whether this peer may campaign.
    fn prepare_campaign(&mut self) -> bool {
        self.restore_membership();
        let (raft, log) = (&self.raw.raft, &self.raw.raft.raft_log);
        // raft-rs requires a new leader's log to be durable. Vote requests wait for the sync, but a
        // sole voter sends none and wins immediately.
        let awaits_sync = raft.state != StateRole::Leader
            && raft.prs().is_singleton()
            && log.persisted < log.last_index();
        // raft-rs reads the unapplied entries, which a snapshot may just have replaced.
        let is_readable =
            !self.raw.store().unreadable.get() && log.applied + 1 >= log.first_index();
        let is_eligible =
            raft.state == StateRole::Leader || may_lead(log.last_term(), raft.term + 1);
        !self.lost_log()
            && self.is_membership_restored
            && is_readable
            && !awaits_sync
            && is_eligible
    }

    /// Whether a power loss may have discarded entries that this peer acknowledged.
    pub fn in_doubt(&self) -> bool {
        self.in_doubt
    }

    /// Whether a leadership transfer is in progress.
    pub fn transferring(&self) -> bool {
        self.raw.raft.lead_transferee.is_some()
    }

    pub fn tick(&mut self) {
        // Check here too, because an append with no new entries never reaches `persisted`.
        self.update_recovery();
        self.paused = false;
        self.ballots.tick();
        self.first_election.take_if(|first| {
            first.patience_ticks = first.patience_ticks.saturating_sub(1);
            self.raw.raft.leader_id != 0
        });
        if !self.prepare_campaign() {
            // Do not campaign, but let the leader's lease expire so that this peer can vote.
            self.raw.raft.election_elapsed += 1;
            return;
        }
        // Override raft-rs's nondeterministic timeout before every tick.
        let ticks = timeout::election_timeout_ticks(
            self.config.seed,
            self.config.group,
            self.config.peer,
            self.raw.raft.term,
            self.config.election_ticks,
        );
        self.raw.raft.set_randomized_election_timeout(ticks);
        let successor = self.quorum_check_successor();
        self.stepping(RawNode::tick);
        if let Some(successor) = successor.filter(|_| self.raw.raft.state != StateRole::Leader) {
            let term = self.raw.raft.term;
            self.extension_messages.push((successor, RaftMessage { term, body: Body::TimeoutNow }));
        }
        self.retry_snapshots();
    }

    /// Returns the most up-to-date voter if this tick runs the quorum check. A leader that fails
    /// the check may have suppressed elections with its heartbeats, so it asks that voter to
    /// campaign immediately.
    fn quorum_check_successor(&self) -> Option<PeerId> {
        let raft = &self.raw.raft;
        let checks_quorum = raft.election_elapsed + 1 >= self.config.election_ticks;
        if raft.state != StateRole::Leader || !checks_quorum {
            return None;
        }
        let others = self.peers().filter(|p| p.voter && p.peer != self.config.peer);
        others.max_by_key(|p| (p.matched, p.peer)).map(|p| p.peer)
    }

    /// Counts skipped ticks toward a leader's next quorum check.
    pub fn add_skipped_ticks(&mut self, ticks: usize) {
        let (raft, timeout) = (&mut self.raw.raft, self.config.election_ticks);
        if raft.state == StateRole::Leader {
            raft.election_elapsed = (raft.election_elapsed + ticks).min(timeout);
        }
    }

    /// Retries snapshots after a timeout, since a lost one would stall its follower forever.
    fn retry_snapshots(&mut self) {
        if self.raw.raft.state != StateRole::Leader {
            self.snapshot_ticks.clear();
            return;
        }
        let sending = |p: &raft::Progress| p.state == ProgressState::Snapshot;
        let prs = self.raw.raft.prs();
        if self.snapshot_ticks.is_empty() && !prs.iter().any(|(_, p)| sending(p)) {
            return;
        }
        let peers: Vec<PeerId> =
            prs.iter().filter(|(_, p)| sending(p)).map(|(&id, _)| id).collect();
        self.snapshot_ticks.retain(|peer, _| peers.contains(peer));
        for peer in peers {
            let ticks = self.snapshot_ticks.entry(peer).or_insert(0);
            *ticks += 1;
            if *ticks > self.config.election_ticks {
                self.snapshot_ticks.remove(&peer);
                self.raw.report_snapshot(peer, SnapshotStatus::Failure);
            }
        }
    }

    /// Starts an election immediately, if this peer is eligible.
    pub fn campaign(&mut self) {
        if self.prepare_campaign() {
            // Cannot fail: the only error is a local message arriving from the network.
            let _ = self.stepping(RawNode::campaign);
        }
    }

    /// Processes a message from a peer.
    pub fn step(&mut self, from: PeerId, mut message: RaftMessage) {
        self.remove_ranges(&mut message);
        match message.body {
            Body::LostLog { last_index } => {
                return self.reset_progress(from, message.term, last_index);
            }
            Body::Cached { .. } | Body::Doubt { .. } | Body::LogEnd { .. } => {
                return self.step_caching(from, &message);
            }
            Body::Heartbeat { commit } | Body::Quiesce { commit }
                if message.term >= self.raw.raft.term =>
            {
                // The leader sends no commit index beyond what this peer has acknowledged.
                if commit > self.raw.raft.raft_log.last_index() {
                    self.lost.get_or_insert_default();
                }
                self.report_doubt(from, message.term)
            }
            Body::HeartbeatResponse { .. } => self.recovering.retain(|&peer, responses| {
                *responses -= usize::from(peer == from);
                *responses > 0
            }),
            _ => {}
        }
        if let Some(lost) = self.lost {
            if !self.admit_while_lost(lost, from, &message) {
                return;
            }
        }
        if matches!(message.body, Body::TimeoutNow) && !self.prepare_campaign() {
            return;
        }
        if self.raw.snap().is_some() && matches!(message.body, Body::Append { .. }) {
            // Entries cannot be staged together with a pending snapshot. The leader will resend
            // them.
            return;
        }
        match message.body {
            Body::VoteResponse { pre: true, reject: false, .. } => {
                self.step_pre_vote(from, message)
            }
            Body::VoteResponse { reject: false, .. } => self.step_vote(false, from, message),
            Body::AppendResponse { .. } | Body::HeartbeatResponse { .. } => {
                self.step_response(from, message)
            }
            Body::Append { .. } | Body::Snapshot { .. } => self.step_entries(from, message),
            _ => self.step_raft(from, message),
        }
    }

    fn step_vote(&mut self, pre: bool, from: PeerId, vote: RaftMessage) {
        for (from, vote) in self.count_vote(pre, from, vote) {
            self.step_raft(from, vote);
        }
    }

    /// Runs an operation that may start, win or abandon a campaign.
    fn stepping<T>(&mut self, operation: impl FnOnce(&mut RawNode<Adapter>) -> T) -> T {
        let was_leader = self.raw.raft.state == StateRole::Leader;
        self.raw.store().stepping.set(true);
        let result = operation(&mut self.raw);
        self.raw.store().stepping.set(false);
        if !was_leader && self.raw.raft.state == StateRole::Leader {
            self.check_election();
        }
        result
    }

    pub(crate) fn step_raft(&mut self, from: PeerId, message: RaftMessage) {
        if let Some(m) = message.into_raft(from, self.config.peer) {
            if let Err(error) = self.stepping(|raw| raw.step(m)) {
                tracing::debug!(partition = %self.config.name, %error, "Raft message dropped");
            }
        }
    }

    /// Stops pipelining appends to `peer` after its connection fails.
    pub fn report_unreachable(&mut self, peer: PeerId) {
        if self.raw.raft.state == StateRole::Leader {
            self.raw.report_unreachable(peer);
        }
    }

    /// Proposes batches already stamped with the current term and their offsets, and returns the
    /// first index. Nothing is appended on error.
    pub fn propose(&mut self, batches: Vec<Bytes>) -> Result<u64, ProposeError> {
        let entries = batches.into_iter().map(|data| Entry { data, ..Entry::default() });
        self.propose_entries(entries.collect())
    }

    /// Proposes a new log start offset and returns the entry's index.
    pub fn propose_start(&mut self, offset: i64) -> Result<u64, ProposeError> {
        self.propose_entries(vec![Payload::Start(offset).into_entry(0, 0)])
    }

    /// Proposes a change to the partition's uploaded records and returns the entry's index.
    pub fn propose_tier(&mut self, change: Bytes) -> Result<u64, ProposeError> {
        self.propose_entries(vec![Payload::Tier(change).into_entry(0, 0)])
    }

    /// Proposes a new tombstone horizon and returns the entry's index.
    pub fn propose_horizon(&mut self, offset: i64) -> Result<u64, ProposeError> {
        self.propose_entries(vec![Payload::Horizon(offset).into_entry(0, 0)])
    }

    /// Proposes an empty entry and returns its index. Once it commits, this peer is known to have
    /// been the leader at the time of the call.
    pub fn propose_barrier(&mut self) -> Result<u64, ProposeError> {
        self.propose_entries(vec![Entry::default()])
    }

    /// Proposes a membership change for goal version `goal` and returns the entry's index. Fails
    /// with `Busy` until the previous change is applied.
    pub fn propose_membership(
        &mut self,
        change: Membership,
        goal: u64,
    ) -> Result<u64, ProposeError> {
        use protobuf::Message as _;
        if self.raw.raft.has_pending_conf() {
            return Err(ProposeError::Busy);
        }
        let data = change.conf_change().write_to_bytes().map_err(|_| ProposeError::Busy)?;
        let context = change.encode(goal);
        let mut entry = Entry { data: data.into(), context, ..Entry::default() };
        entry.set_entry_type(EntryType::EntryConfChange);
        let index = self.propose_entries(vec![entry])?;
        self.promote_second_voter(change);
        Ok(index)
    }

    fn propose_entries(&mut self, entries: Vec<Entry>) -> Result<u64, ProposeError> {
        if self.raw.raft.state != StateRole::Leader {
            return Err(ProposeError::NotLeader);
        }
        let first = self.raw.raft.raft_log.last_index() + 1;
        let mut m = Message { from: self.config.peer, ..Message::default() };
        m.set_msg_type(MessageType::MsgPropose);
        m.set_entries(entries.into());
        self.raw.raft.step(m).map_err(|_| ProposeError::NotLeader)?;
        Ok(first)
    }

    /// Transfers leadership once `to` has caught up, or aborts after an election timeout. Proposals
    /// are rejected during the transfer.
    pub fn transfer_leader(&mut self, to: PeerId) {
        if self.raw.raft.state == StateRole::Leader {
            self.raw.transfer_leader(to);
        }
    }

    /// Returns pending work, which must be followed by [`RaftGroup::staged`].
    ///
    /// # Errors
    /// If entries are inconsistent with the log. The caller must fence the group.
    pub fn ready(&mut self) -> Result<Option<GroupReady>, SourceError> {
        assert!(self.ready.is_none(), "staged() must follow ready()");
        if !self.has_ready() {
            return Ok(None);
        }
        self.raw.store().unreadable.set(false);
        self.raw.store().applying.set(true);
        let mut ready = self.raw.ready();
        self.raw.store().applying.set(false);
        self.paused = self.raw.store().unreadable.get();
        let mut messages_now = self.outgoing(ready.take_messages());
        messages_now.append(&mut self.extension_messages);
        let snapshot = install(ready.snapshot());
        let entries = self.to_store(ready.take_entries(), snapshot.as_ref())?;
        let hard_state = self.hard_state();
        let mut changes = Vec::new();
        let mut committed = Vec::with_capacity(ready.committed_entries().len());
        for entry in &mut ready.take_committed_entries() {
            let payload = Payload::take_from(entry)
                .ok_or(SourceError::corrupt("unknown kind of committed entry"))?;
            if let Payload::Membership { change, .. } = payload {
                changes.extend((entry.index > self.members_index).then_some(change));
            }
            self.applied_to = entry.index;
            committed.push(Committed { index: entry.index, term: entry.term, payload });
        }
        if let Some(snapshot) = &snapshot {
            self.applied_to = self.applied_to.max(snapshot.index);
            self.raw.mut_store().members = snapshot.members.clone();
        }
        let group_ready = GroupReady {
            messages_now,
            snapshot,
            entries,
            hard_state,
            must_sync: self.include_ranges(Token(ready.number())) || ready.must_sync(),
            messages_after_persist: self.outgoing(ready.take_persisted_messages()),
            committed,
            token: Token(ready.number()),
        };
        self.ready = Some((ready, changes));
        Ok(Some(group_ready))
    }

    pub(crate) fn to_store(
        &self,
        mut entries: Vec<Entry>,
        snapshot: Option<&InstallSnapshot>,
    ) -> Result<Vec<LogEntry>, SourceError> {
        let Some(first) = entries.first() else { return Ok(Vec::new()) };
        let offset = match snapshot {
            // `step` drops appends while a snapshot is pending.
            Some(_) => return Err(SourceError::corrupt("unexpected entries with a snapshot")),
            None => (self.end_offset_at(first.index - 1)).ok_or_else(|| {
                SourceError::Failed("the entry before a conflict is unreadable".into())
            })?,
        };
        let previous_term = self.raw.store().source.term(first.index - 1);
        let payloads = entries.iter_mut().map(|entry| {
            let payload = Payload::take_from(entry);
            let payload = payload.ok_or_else(|| SourceError::corrupt("unknown entry kind"))?;
            Ok((entry.index, entry.term, payload))
        });
        Payload::to_stored(payloads, previous_term, offset)
    }

    /// Reports that the last [`GroupReady`] is staged and its committed entries are applied.
    pub fn staged(&mut self) {
        let (ready, changes) = self.ready.take().expect("staged() follows ready()");
        let last_index = self.raw.raft.raft_log.last_index();
        assert_eq!(self.raw.store().source.last_index(), last_index, "the ready is not staged");
        self.raw.advance_append_async(ready);
        for change in changes {
            self.caches_from = last_index + 1;
            match self.raw.apply_conf_change(&change.conf_change()) {
                Ok(members) => self.raw.mut_store().members = ConfState::from_raft(&members),
                Err(error) => {
                    let name = &self.config.name;
                    tracing::error!(partition = %name, %error, ?change, "membership change failed");
                }
            }
        }
        self.step_down_if_removed();
        self.raw.advance_apply_to(self.applied_up_to());
        self.update_recovery();
    }

    /// raft-rs keeps a removed leader in office, where it cannot make progress and panics on the
    /// next persisted entry.
    fn step_down_if_removed(&mut self) {
        if !self.raw.raft.promotable() {
            self.step_down();
        }
    }

    /// Steps down without choosing a successor.
    pub fn step_down(&mut self) {
        let raft = &mut self.raw.raft;
        if raft.state == StateRole::Leader {
            raft.become_follower(raft.term, raft::INVALID_ID);
        }
    }

    /// Caps the applied index, because raft-rs must not treat an unsynced snapshot as applied.
    fn applied_up_to(&self) -> u64 {
        let log = &self.raw.raft.raft_log;
        self.applied_to.min(log.persisted).min(log.committed).max(log.applied)
    }

    /// Reports that all readies up to `token` are durable.
    pub fn persisted(&mut self, token: Token) {
        self.raw.on_persist_ready(token.0);
        self.ranges_persisted(token);
        self.raw.advance_apply_to(self.applied_up_to());
        self.update_recovery();
    }

    fn update_recovery(&mut self) {
        self.lost = self.lost.filter(|&lost| !self.is_recovered(lost));
        let log = &self.raw.raft.raft_log;
        let durable_commit = log.committed.min(log.persisted);
        // A leader has every acknowledged entry, or its election has given up the others.
        let is_leader = self.raw.raft.state == StateRole::Leader;
        self.in_doubt &= !is_leader && self.leader_end.is_none_or(|(_, end)| durable_commit < end);
    }

    fn outgoing(&mut self, messages: Vec<Message>) -> Vec<(PeerId, RaftMessage)> {
        if messages.is_empty() {
            return Vec::new();
        }
        let mut out: Vec<_> = messages.into_iter().filter_map(RaftMessage::from_raft).collect();
        self.shorten_probes(&mut out);
        for (_, message) in &mut out {
            match &mut message.body {
                Body::VoteResponse { doubtful, .. } => *doubtful = self.in_doubt(),
                Body::Append { horizon, .. } => *horizon = self.raw.store().source.horizon(),
                _ => {}
            }
        }
        out
    }
}

pub(crate) fn install(snapshot: &raft::eraftpb::Snapshot) -> Option<InstallSnapshot> {
    if snapshot.is_empty() {
        return None;
    }
    let meta = snapshot.get_metadata();
    Some(InstallSnapshot {
        index: meta.index,
        term: meta.term,
        members: ConfState::from_raft(meta.get_conf_state()),
        data: snapshot.data.clone(),
    })
}

//! Lets a group elect a leader when that needs a replica whose log is incomplete. The node collects
//! the positions of all other replicas, and `policy.rs` decides.

use headrace_log::HardState;
use headrace_raft::{ConfState, LostLog, Membership};

use super::replica::{scan_after, Replica};
use super::{catching_panics, Shard, ShardEvent};
use crate::image::ReplicaGroupId;
use crate::partition::in_sync::peer_of;
use crate::policy::{self, ForElection, LogHealth, LogPosition};

/// Longer than an election that needs no help.
const REPORT_INTERVAL_MS: i64 = 5_000;

impl Shard {
    pub(super) fn report_incomplete_logs(&mut self, now_ms: i64) {
        if now_ms < self.next_incomplete_report_ms {
            return;
        }
        self.next_incomplete_report_ms = now_ms + REPORT_INTERVAL_MS;
        let incomplete = self.replicas.values().filter(|replica| replica.lost_log);
        self.events.extend(incomplete.map(|r| ShardEvent::LogIncomplete { group: r.group }));
        self.wake_absent_leaders();
    }

    /// The replica that asks has no leader, and cannot wake the group by campaigning.
    pub(super) fn report_position(&mut self, group: ReplicaGroupId) -> Option<LogPosition> {
        self.wake_for_idle_period(group);
        self.log_position(group)
    }

    /// Returns `None` if the replica is closed, busy or unreadable.
    fn log_position(&self, group: ReplicaGroupId) -> Option<LogPosition> {
        let (replica, store) = (self.replicas.get(&group)?, self.store.borrow());
        let (end, members) = (replica.log.end(), replica.raft.members());
        if store.has_file_tasks(group) || replica.raft.status().last_index != end.index {
            return None;
        }
        let (mut voters, mut adds_second_voter) = (members.voters.clone(), false);
        let scanned = scan_after(&replica.log, replica.app.borrow().index, |batch| {
            if let Some(change) = Membership::from_batch(batch) {
                let was_alone = voters.len() == 1;
                voters.retain(|&voter| voter != change.peer());
                voters.extend(matches!(change, Membership::AddVoter(_)).then(|| change.peer()));
                adds_second_voter = was_alone && voters.len() == 2;
            }
            Ok(())
        });
        voters.sort_unstable();
        let health = match (replica.lost_log, store.is_marked_lost(group)) {
            (false, _) => LogHealth::Whole,
            (true, false) => LogHealth::Damaged,
            (true, true) => LogHealth::Lost,
        };
        let damage = store.damage(group).filter(|_| health == LogHealth::Damaged);
        scanned.ok().map(|()| LogPosition {
            peer: peer_of(self.config.node),
            end: (end.term, end.index),
            reached: end.index.max(store.damage(group).map_or(0, |end| end.index)),
            reached_term: damage.map(|lost| lost.term.max(end.term)),
            committed: replica.positions.committed,
            term: replica.raft.hard_state().term,
            health,
            // Raft also doubts a log that is only damaged.
            in_doubt: Some(replica.raft.in_doubt() && (self.boot.cache_lost || !replica.lost_log)),
            is_voter: members.voters.contains(&peer_of(self.config.node)),
            voters,
            adds_second_voter: Some(adds_second_voter),
            assigned_version: replica.settings.goal.as_ref().map_or(0, |goal| goal.version),
            completed_version: replica.app.borrow().goal_version,
        })
    }

    /// Returns the position of an incomplete replica that has no write in progress.
    pub(super) fn idle_position(&self, group: ReplicaGroupId) -> Option<LogPosition> {
        let is_idle = |replica: &&Replica| replica.raft.lost_log() && replica.unsynced.is_empty();
        self.replicas.get(&group).filter(is_idle).and_then(|_| self.log_position(group))
    }

    /// Acts on the positions of all other replicas. A salvage closes the replica.
    pub(super) fn compare_logs(
        &mut self,
        group: ReplicaGroupId,
        initial_members: &ConfState,
        others: &[LogPosition],
        salvage_end: Option<(u64, u64)>,
    ) -> ForElection {
        let Some(own) = self.idle_position(group) else { return ForElection::Wait };
        let term = others.iter().map(|other| other.term).fold(own.term, u64::max);
        let decision = match (policy::for_election(&own, others), salvage_end) {
            (ForElection::Rescue { .. }, Some(end)) => {
                policy::for_election(&LogPosition { end, ..own.clone() }, others)
            }
            // The valid prefix may have corruption that only the other replicas can repair.
            (ForElection::Salvage, None) => ForElection::Rescue { source: None },
            (decision, _) => decision,
        };
        self.count(group, decision);
        tracing::debug!(group, ?decision, ?own, ?others, "compared the logs");
        let is_rescue_short = decision.is_rescue() && salvage_end.is_some();
        if let Some(index) = policy::proven_end(&own, others).filter(|_| is_rescue_short) {
            // A rescue requests only the entries that the log is known to have lost.
            let marked = self.store.borrow_mut().mark_incomplete(group, index, 0);
            marked.unwrap_or_else(|error| self.poison(error.to_string()));
        }
        let lost_log = match decision {
            ForElection::Wait | ForElection::Rescue { .. } | ForElection::CopyFrom { .. } => {
                return decision
            }
            ForElection::VoteFor(end) => Some(LostLog { end: Some(end) }),
            ForElection::Resume => {
                self.report_cache_loss_on_resume(group, others);
                None
            }
            ForElection::Salvage => {
                if let Err(error) = self.force_single_member(group, initial_members, term) {
                    tracing::error!(group, %error, "cannot salvage the only voter");
                }
                return decision;
            }
        };
        let partition = &*self.replicas[&group].name;
        tracing::warn!(partition, ?decision, "compared an incomplete log with all other replicas");
        let voting = catching_panics(|| self.allow_votes(group, term, lost_log));
        voting.unwrap_or_else(|reason| self.fence(group, reason));
        decision
    }

    /// A resumed log votes like a whole one, so the election cannot reveal that its damage may have
    /// destroyed the last copy of a cached record.
    fn report_cache_loss_on_resume(&mut self, group: ReplicaGroupId, others: &[LogPosition]) {
        let replica = &self.replicas[&group];
        let is_exposed = others.iter().any(|other| other.in_doubt == Some(true));
        if is_exposed && replica.settings.config.write_caching && !self.boot.cache_lost {
            self.events.push(replica.cache_loss());
        }
    }

    /// A lost vote cannot be from after `term`, so the replica votes only in later terms.
    fn allow_votes(
        &mut self,
        group: ReplicaGroupId,
        term: u64,
        lost_log: Option<LostLog>,
    ) -> Result<(), String> {
        let replica = self.replicas.get_mut(&group).expect("it has a position");
        let (vote, commit) = (peer_of(self.config.node), replica.positions.committed);
        replica.stage(
            &mut self.store.borrow_mut(),
            Vec::new(),
            HardState { term, vote, commit },
        )?;
        self.restart_raft(group, lost_log)
    }
}

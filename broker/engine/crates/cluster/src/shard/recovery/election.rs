//! Lets an incomplete replica vote if its group cannot elect a leader without it. The node collects
//! the positions of all other replicas.

use headrace_log::HardState;
use headrace_raft::Membership;
use headrace_recovery::{Action, Comparison, EntryId, Health, LogPosition, Observation};

use super::Failure;
use crate::image::{ReplicaGoal, ReplicaGroupId};
use crate::partition::in_sync::peer_of;
use crate::shard::replica::scan_after;
use crate::shard::{Shard, ShardEvent};

/// Longer than an election that needs no help.
const REPORT_INTERVAL_MS: i64 = 5_000;

impl Shard {
    pub(in crate::shard) fn report_incomplete_logs(&mut self, now_ms: i64) {
        if now_ms < self.next_incomplete_report_ms {
            return;
        }
        self.next_incomplete_report_ms = now_ms + REPORT_INTERVAL_MS;
        let incomplete = self.replicas.values().filter(|replica| replica.health != Health::Whole);
        self.events.extend(incomplete.map(|r| ShardEvent::LogIncomplete { group: r.group }));
        self.wake_absent_leaders();
    }

    /// Returns `None` if the replica is closed, busy or unreadable.
    pub(in crate::shard) fn log_position(&mut self, group: ReplicaGroupId) -> Option<LogPosition> {
        // The replica that asks has no leader, and cannot wake the group by campaigning.
        self.wake_for_idle_period(group);
        let replica = self.replicas.get(&group)?;
        let end = replica.log.end();
        if self.store.borrow().has_file_tasks(group)
            || replica.raft.status().last_index != end.index
        {
            return None;
        }
        let mut voters = replica.raft.members().voters.clone();
        let scanned = scan_after(&replica.log, replica.app.borrow().index, |batch| {
            if let Some(change) = Membership::from_batch(batch) {
                voters.retain(|&voter| voter != change.peer());
                voters.extend(matches!(change, Membership::AddVoter(_)).then(|| change.peer()));
            }
            Ok(())
        });
        voters.sort_unstable();
        scanned.ok().map(|()| LogPosition {
            health: replica.health,
            in_doubt: replica.raft.in_doubt(),
            end: EntryId { term: end.term, index: end.index },
            term: replica.raft.hard_state().term,
            voters,
            assigned_version: replica.settings.goal.as_ref().map_or(0, |goal| goal.version),
            completed_version: replica.app.borrow().goal_version,
        })
    }

    /// Acts on the positions of all other replicas of `assignment`.
    pub(in crate::shard) fn compare_logs(
        &mut self,
        group: ReplicaGroupId,
        assignment: &ReplicaGoal,
        others: Vec<LogPosition>,
    ) {
        let is_incomplete = self.replicas.get(&group).is_some_and(|r| r.raft.lost_log());
        if !is_incomplete || self.idle_follower(group).is_none() {
            return;
        }
        let replica = &self.replicas[&group];
        let (index, partition) = (replica.raft.status().commit, replica.name.clone());
        let committed = EntryId { term: replica.log.term_at(index).unwrap_or(0), index };
        let mut replicas: Vec<_> = assignment.nodes.iter().copied().map(peer_of).collect();
        replicas.sort_unstable();
        let terms = others.iter().map(|other| other.term);
        let term = terms.fold(replica.raft.hard_state().term, u64::max);
        let comparison = Comparison { replicas, version: assignment.version, committed, others };
        match self.decide(group, Observation::NoLeader(&comparison)) {
            Action::VoteFor(end) => {
                tracing::warn!(%partition, ?end, "voting for the longest of the other logs");
                drop(self.perform(group, |shard| shard.vote_for(group, end, term)));
            }
            _ => tracing::warn!(
                %partition,
                why = comparison.complete_log().err(),
                "this replica cannot vote; if the partition stays offline, run: headrace partition \
                 recover {partition}"
            ),
        }
    }

    /// A lost vote cannot be from after `term`, so the replica votes only in later terms.
    fn vote_for(&mut self, group: ReplicaGroupId, end: EntryId, term: u64) -> Result<(), Failure> {
        let replica = self.replicas.get_mut(&group).expect("it was compared");
        let (log, mut store) = (&replica.log, self.store.borrow_mut());
        // Raft would refuse to vote for a shorter log than this one.
        let uncommitted =
            end.first_beyond(log.first_index()..=log.last_index(), |i| log.term_at(i));
        if let Some(index) = uncommitted {
            store.quarantine_from(group, index)?;
        }
        let (vote, commit) = (peer_of(self.config.node), replica.positions.committed);
        let hard = HardState { term, vote, commit };
        replica.stage(&mut store, Vec::new(), hard).map_err(Failure::Fence)?;
        drop(store);
        self.restart_raft(group, Health::Damaged { end: Some(end) }).map_err(Failure::Fence)
    }
}

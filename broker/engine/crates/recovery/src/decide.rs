//! The recovery state machine.
//!
//! Records are given up only if no other replica can have them, and only if they are known to be
//! corrupt.

use headrace_raft::recovery_number;

use crate::{Action, Comparison, Health};

/// Longer than a storage path takes to fail over.
const READ_PATIENCE_MS: i64 = 60_000;

/// Whether the group has other replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peers {
    /// The replica is not open, or the node's metadata may be stale.
    Unknown,
    None,
    Some,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Corruption,
    /// The disk failed a read. The stored bytes may be intact.
    IoError,
}

#[derive(Clone, Copy, Debug)]
pub enum Observation<'a> {
    /// The replica is about to open. It `has_state` if a saved state reaches the log start and the
    /// last range; otherwise the entries that defined its members and producers cannot be replayed.
    Opening { peers: Peers, has_state: bool },
    /// I/O errors have kept the replica from opening for this long.
    ReadsFail { peers: Peers, for_ms: i64 },
    /// A state machine has lost the snapshot at its log start.
    SnapshotLost { peers: Peers },
    /// A running replica cannot read some entries.
    Gaps { peers: Peers, cause: Cause, has_machine: bool },
    /// No replica may still have some unreadable entries.
    OldGaps { is_applied: bool, is_deleted: bool },
    /// Corruption precedes the entries that the leader replaces.
    TruncationBlocked,
    /// Whether Raft finds that the log has everything that it has acknowledged.
    Progress { is_complete: bool },
    /// A message of `term` has arrived for a log that reached `last_term`.
    Message { last_term: u64, term: u64 },
    /// The leader's log contradicts entries that may have been acknowledged.
    Divergence,
    /// The leader's log may lack tombstones below `horizon`. This log reflects the deletions below
    /// `reached`.
    Horizon { reached: i64, horizon: i64 },
    /// The leader has replaced entries with ranges, and the replica's state does not cover them.
    UncoveredRanges,
    /// The group has no leader, and all its other replicas have answered.
    NoLeader(&'a Comparison),
}

#[inline]
pub fn decide(health: Health, observation: Observation<'_>) -> Action {
    match observation {
        Observation::Opening { peers, has_state } => at_open(health, peers, has_state),
        // Cutting an intact log can cost the group a vote that it needs to elect a leader.
        Observation::ReadsFail { peers: Peers::Some, for_ms: READ_PATIENCE_MS.. } => {
            Action::RefetchLog
        }
        Observation::ReadsFail { .. } => Action::RetryEntries,
        Observation::SnapshotLost { peers: Peers::Some } => Action::StartOver,
        Observation::SnapshotLost { .. } => Action::WaitForOperator,
        Observation::Gaps { peers: Peers::Some, .. } => Action::FetchEntries,
        // A state machine cannot skip entries, because it would replay to a different state.
        Observation::Gaps { peers: Peers::None, cause: Cause::Corruption, has_machine: false } => {
            Action::WriteFillers
        }
        Observation::Gaps { .. } => Action::RetryEntries,
        // A filler would hide membership changes and transaction markers from whoever replays it.
        Observation::OldGaps { is_applied: true, is_deleted: true } => Action::TrimPrefix,
        Observation::OldGaps { .. } | Observation::TruncationBlocked => Action::RefetchLog,
        Observation::Progress { is_complete } => match (health, is_complete) {
            // The leader remembers more than the log has, so this is an older copy of the node.
            (Health::Whole, false) => Action::StopVoting,
            (Health::Damaged { .. } | Health::Lost, true) => Action::MarkRecovered,
            _ => Action::Continue,
        },
        // A forced recovery changes the members without a majority. A replica that has only part
        // of that change could form a majority with the other overruled ones.
        Observation::Message { last_term, term } => {
            // After `VoteFor`, the replica votes as a log of the history that it has chosen.
            let last_term = match health {
                Health::Damaged { end: Some(end) } => last_term.max(end.term),
                _ => last_term,
            };
            match recovery_number(last_term) < recovery_number(term) && health != Health::Lost {
                true => Action::StopVoting,
                false => Action::Continue,
            }
        }
        Observation::Divergence | Observation::UncoveredRanges => Action::StartOver,
        // Continuing the log would keep the values whose tombstones the leader has dropped.
        // A damaged log may have the last intact copy of some entries, so it stays in quarantine.
        Observation::Horizon { reached, horizon } if reached < horizon => match health {
            Health::Damaged { .. } => Action::RefetchLog,
            Health::Whole | Health::Lost => Action::StartOver,
        },
        Observation::Horizon { .. } => Action::Continue,
        Observation::NoLeader(_) if health == Health::Whole => Action::Continue,
        Observation::NoLeader(comparison) => comparison.action(),
    }
}

fn at_open(health: Health, peers: Peers, has_state: bool) -> Action {
    match (peers, health, has_state) {
        (Peers::Unknown, _, false) | (Peers::Unknown, Health::Damaged { .. }, _) => {
            Action::WaitForAssignment
        }
        (Peers::Some, _, false) => Action::FetchState,
        (Peers::Some, Health::Damaged { .. }, true) => Action::RefetchLog,
        (Peers::None, Health::Damaged { .. }, _) => Action::Salvage,
        (_, Health::Whole | Health::Lost, _) => Action::Continue,
    }
}

#[cfg(test)]
mod tests {
    use headrace_raft::first_term;

    use super::*;
    use crate::EntryId;

    #[test]
    fn records_are_given_up_only_by_a_known_only_replica() {
        for health in [Health::Whole, Health::Damaged { end: None }, Health::Lost] {
            for (peers, flag) in [Peers::Unknown, Peers::Some].into_iter().flat_map(both) {
                let opening = Observation::Opening { peers, has_state: flag };
                assert_ne!(decide(health, opening), Action::Salvage);
                for cause in [Cause::Corruption, Cause::IoError] {
                    let gaps = Observation::Gaps { peers, cause, has_machine: flag };
                    assert_ne!(decide(health, gaps), Action::WriteFillers);
                }
            }
            let (peers, cause) = (Peers::None, Cause::IoError);
            let gaps = Observation::Gaps { peers, cause, has_machine: false };
            assert_eq!(decide(health, gaps), Action::RetryEntries);
        }
    }

    #[test]
    fn a_vote_for_a_recovered_log_is_overruled_only_by_the_next_recovery() {
        let health = Health::Damaged { end: Some(EntryId { term: first_term(1, 1), index: 7 }) };
        let message = |number| Observation::Message { last_term: 1, term: first_term(number, 2) };
        assert_eq!(decide(health, message(1)), Action::Continue);
        assert_eq!(decide(health, message(2)), Action::StopVoting);
    }

    fn both(peers: Peers) -> [(Peers, bool); 2] {
        [(peers, false), (peers, true)]
    }
}

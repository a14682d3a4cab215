//! The damage policy: what a replica does about what it has found. It is pure, and opening,
//! scrubbing and repair all follow it.
//!
//! Data is given up only if no other replica can have it, and only if it is known to be corrupt.

use headrace_log::UNKNOWN_TERM;
use headrace_raft::PeerId;
use serde::{Deserialize, Serialize};

/// Whether the group has other replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Peers {
    /// The replica is not open, or the node's metadata may be stale.
    Unknown,
    None,
    Some,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum LogHealth {
    Whole,
    /// It has lost durable entries. What remains of them is quarantined.
    Damaged,
    /// The replica is joining its group, or returning to it.
    Lost,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AtOpen {
    Serve,
    /// Stay closed, and try again later.
    Wait,
    /// Stay closed until another replica has supplied the members and producers.
    FetchState,
    /// Open without campaigning, and fetch the missing entries from the leader.
    Refetch,
    /// Keep everything that is readable, and record the rest as lost.
    Salvage,
}

/// `has_state` is false if no saved state reaches the log start, so that the entries which defined
/// the members and producers cannot be replayed.
pub(crate) fn at_open(peers: Peers, log: LogHealth, has_state: bool) -> AtOpen {
    match (peers, log, has_state) {
        (Peers::Unknown, _, false) | (Peers::Unknown, LogHealth::Damaged, _) => AtOpen::Wait,
        (Peers::Some, _, false) => AtOpen::FetchState,
        (_, LogHealth::Lost, _) | (Peers::Some, LogHealth::Damaged, _) => AtOpen::Refetch,
        (Peers::None, LogHealth::Damaged, _) => AtOpen::Salvage,
        (_, LogHealth::Whole, _) => AtOpen::Serve,
    }
}

/// Longer than a storage path takes to fail over.
const READ_PATIENCE_MS: i64 = 60_000;

/// Whether a log stays closed after I/O errors for `failing_ms`, instead of being cut and fetched
/// again. Cutting an intact log can cost the group a vote that it needs to elect a leader.
pub(crate) fn retries_read_at_open(peers: Peers, failing_ms: i64) -> bool {
    peers != Peers::Some || failing_ms < READ_PATIENCE_MS
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    Corruption,
    /// The disk failed a read. The stored bytes may be intact.
    IoError,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ForGaps {
    Wait,
    /// Request the entries from the other replicas.
    Fetch,
    /// Write fillers, and record the offsets as lost.
    GiveUp,
}

/// Decides about unreadable entries of a replica that is running. A state machine cannot skip
/// entries, because it would then replay to a different state.
pub(crate) fn for_gaps(peers: Peers, cause: Cause, has_machine: bool) -> ForGaps {
    match (peers, cause, has_machine) {
        (Peers::Some, ..) => ForGaps::Fetch,
        (Peers::None, Cause::Corruption, false) => ForGaps::GiveUp,
        (Peers::None | Peers::Unknown, ..) => ForGaps::Wait,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ForPrefix {
    /// Start the log after the entries, with the current state in their place.
    Trim,
    /// Cut the log before the entries, so that the leader sends a snapshot.
    Refetch,
    /// The entry that deletes their records has not been applied yet.
    Wait,
}

/// Decides about unreadable entries that the other replicas no longer have. A filler would hide
/// their membership changes and transaction markers from whoever replays them.
///
/// A replica `is_stalled` if it cannot read the next entry to apply, and so cannot reach the
/// deletion. An applied entry can cause that, because a read starts at the previous index entry.
pub(crate) fn for_prefix(is_applied: bool, is_deleted: bool, is_stalled: bool) -> ForPrefix {
    match (is_applied, is_deleted, is_stalled) {
        (false, ..) | (true, false, true) => ForPrefix::Refetch,
        (true, true, _) => ForPrefix::Trim,
        (true, false, false) => ForPrefix::Wait,
    }
}

/// Where a replica's log ends, and what that says about its group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPosition {
    pub(crate) peer: PeerId,
    /// The term and index of the last readable entry.
    pub(crate) end: (u64, u64),
    /// The last index that the log is known to have reached.
    pub(crate) reached: u64,
    /// The highest term that a damaged log may have reached.
    pub(crate) reached_term: Option<u64>,
    /// The last index that the replica knows to be committed.
    pub(crate) committed: u64,
    /// The highest term that the replica has seen.
    pub(crate) term: u64,
    pub(crate) health: LogHealth,
    /// Whether a power loss may have taken entries that it acknowledged from the page cache.
    /// Earlier releases do not report it.
    pub(crate) in_doubt: Option<bool>,
    /// Whether the replica can campaign, if its log is whole.
    pub(crate) is_voter: bool,
    /// The voters after the last entry, in order.
    pub(crate) voters: Vec<PeerId>,
    /// Whether the last membership change adds a second voter, and is not applied yet. Earlier
    /// releases do not report it.
    pub(crate) adds_second_voter: Option<bool>,
    /// The version of the assignment in the node's metadata, and of the last one that the log has
    /// completed.
    pub(crate) assigned_version: u64,
    pub(crate) completed_version: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForElection {
    Wait,
    /// Vote for a candidate whose log reaches this term and index.
    VoteFor((u64, u64)),
    /// No other log is as long, so this one has every committed entry.
    Resume,
    /// Keep everything that is readable, and continue as the only member.
    Salvage,
    /// No other replica can lead. Rescue what they have and this one has lost, and decide again by
    /// where a salvage would end.
    Rescue {
        /// A peer whose log continues this one, and its end. Backfill from it too: a salvage
        /// gives records a new leader epoch, which their consumers take for a truncation.
        source: Option<(PeerId, (u64, u64))>,
    },
    /// The longest log is that of `peer`, which cannot lead. Backfill all of it, and decide again.
    CopyFrom {
        peer: PeerId,
        end: (u64, u64),
    },
}

impl ForElection {
    /// The peer whose whole log is to be backfilled, and where that log ends.
    pub fn source(self) -> Option<(PeerId, (u64, u64))> {
        match self {
            ForElection::CopyFrom { peer, end } => Some((peer, end)),
            ForElection::Rescue { source } => source,
            _ => None,
        }
    }

    pub fn is_rescue(self) -> bool {
        matches!(self, ForElection::Rescue { .. })
    }
}

/// How far a forced recovery advances the term. It exceeds any term that unreachable members could
/// plausibly have reached, so that a returning replica with an old log loses every election.
pub(crate) const TERMS_AHEAD: u64 = 1_000;

/// Decides for an incomplete replica whose group has no leader, given all other replicas. With one
/// or two voters, no election succeeds without it.
///
/// Another replica has every committed entry, unless this one was the only voter. Two damaged logs
/// may both have lost an entry, so an operator decides then.
pub(crate) fn for_election(own: &LogPosition, others: &[LogPosition]) -> ForElection {
    let peer = own.peer;
    let relevant = others.iter().filter(|other| !has_uncommitted_lead(own, other, others));
    let Some(best) = relevant.map(|other| other.end).max() else { return ForElection::Wait };
    if others.iter().any(|other| other.health == LogHealth::Damaged) {
        return ForElection::Wait;
    }
    // A shorter log can be ahead only by its last term, which damage may have changed.
    let is_plausible = others.iter().any(|other| other.term >= own.end.0)
        && others.iter().all(|other| other.committed <= own.end.1);
    if own.end > best && own.end.1 < best.1 && !is_plausible {
        return ForElection::Wait;
    }
    let can_lead = |other: &&LogPosition| {
        other.health == LogHealth::Whole && other.is_voter && other.voters != [peer]
    };
    let mut candidates = others.iter().filter(can_lead).peekable();
    // Replicas that were removed while they were down still consider themselves voters.
    let was_alone = others.iter().any(|other| other.end == best && other.voters == [peer]);
    if candidates.peek().is_none() || (was_alone && own.voters == [peer]) {
        return match (own.health, own.end >= best) {
            (LogHealth::Damaged, true) => ForElection::Salvage,
            (LogHealth::Damaged, false) => {
                ForElection::Rescue { source: same_history(own, others) }
            }
            _ => ForElection::Wait,
        };
    }
    let is_present = |&voter: &PeerId| {
        voter == peer || others.iter().any(|o| o.peer == voter && o.health == LogHealth::Whole)
    };
    let needs_another = |voters: &Vec<PeerId>| *voters != [peer] && voters.iter().all(is_present);
    // The term of an election is known to another replica, and is far below that of a forced
    // recovery, which the others may have missed.
    let was_elected = |term: u64| {
        term - best.0 < TERMS_AHEAD / 10 && others.iter().any(|other| other.term >= term)
    };
    // This replica cannot have committed more alone, unless a later term was forced, or replaced
    // the promotion of its second voter.
    let bounds_commits = |other: &LogPosition| {
        let is_settled = other.adds_second_voter == Some(false);
        let is_bounded = |term| term <= best.0 || (is_settled && was_elected(term));
        own.reached_term.is_some_and(is_bounded)
            && keeps_caching_guarantee(own, others)
            && needs_another(&other.voters)
    };
    // Later entries are uncommitted only if they cannot have removed the candidate. A membership
    // change is not committed if all of the candidate's other voters lack it.
    let is_complete = |other: &LogPosition| {
        let is_current = other.completed_version == own.assigned_version;
        let has_same_voters =
            own.end <= best || own.voters == other.voters || other.voters.iter().all(is_present);
        let is_known = has_same_voters && own.reached <= own.end.1.max(best.1);
        other.end == best && (is_current || is_known || bounds_commits(other))
    };
    // The longest other log may be that of a replica which has been removed, and so cannot lead.
    let is_witness = |other: &LogPosition| {
        other.end == best
            && other.health == LogHealth::Whole
            && needs_another(&other.voters)
            && (own.reached <= own.end.1 || bounds_commits(other))
    };
    // Copied entries must not displace quarantined ones that a later leader may have committed.
    let is_source = |other: &&LogPosition| {
        let is_newest = own.reached_term.is_some_and(|term| term <= best.0);
        let is_longer = other.end == best && best > own.end && best.1 > own.end.1;
        is_longer
            && !can_lead(other)
            && (is_newest || (other.health == LogHealth::Whole && bounds_commits(other)))
    };
    let is_longest = own.health == LogHealth::Damaged && own.end >= best;
    match (candidates.any(is_complete), own.end > best) {
        (false, _) if is_longest && others.iter().any(is_witness) => ForElection::Resume,
        (false, _) => match others.iter().find(is_source) {
            Some(other) => ForElection::CopyFrom { peer: other.peer, end: best },
            None => ForElection::Wait,
        },
        (true, false) => ForElection::VoteFor(best),
        (true, true) => ForElection::Resume,
    }
}

/// Returns the peer with the longest log and its end, if `own` had ended in the same term. Both are
/// then prefixes of one leader's log.
fn same_history(own: &LogPosition, others: &[LogPosition]) -> Option<(PeerId, (u64, u64))> {
    let best = others.iter().max_by_key(|other| other.end)?;
    (own.reached_term == Some(best.end.0)).then_some((best.peer, best.end))
}

/// Returns the index that a log must have reached, if that is later than it knows. A lost journal
/// hides the log end, but another log whose only voter is this replica has received it from here.
pub(crate) fn proven_end(own: &LogPosition, others: &[LogPosition]) -> Option<u64> {
    let best = others.iter().max_by_key(|other| other.end)?;
    let is_hidden = own.reached_term == Some(UNKNOWN_TERM) && best.end.1 > own.reached;
    (is_hidden && best.voters == [own.peer]).then_some(best.end.1)
}

/// Whether `own` may drop entries that no other log has, although they may have been acknowledged
/// from the page cache. If `own` has lost power too, then so has the majority that cached them.
fn keeps_caching_guarantee(own: &LogPosition, others: &[LogPosition]) -> bool {
    own.in_doubt == Some(true)
        || others.iter().all(|o| o.in_doubt == Some(false) || o.health != LogHealth::Whole)
}

/// Whether `learner` has only uncommitted entries beyond the log of the voter that promoted `own`
/// before `own` had finished joining. Two voters commit nothing that one of them lacks.
fn has_uncommitted_lead(own: &LogPosition, learner: &LogPosition, others: &[LogPosition]) -> bool {
    let is_other_voter = |voter: &LogPosition| {
        voter.health == LogHealth::Whole
            && voter.is_voter
            && voter.voters == [voter.peer.min(own.peer), voter.peer.max(own.peer)]
            && voter.end.0 == learner.end.0
            && (learner.committed..learner.end.1).contains(&voter.end.1)
    };
    own.health == LogHealth::Lost && !learner.is_voter && others.iter().any(is_other_voter)
}

/// A damaged replica without a leader copies the entries that it lacks from another one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backfill;

impl Backfill {
    pub(crate) fn is_needed(own: &LogPosition, other: &LogPosition) -> bool {
        own.health == LogHealth::Damaged && other.committed > own.end.1
    }
}

/// No replica's committed log has all lost entries, so they come from whatever is readable.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Rescued {
    ForRepair,
    ForSalvage,
}

/// An operator has chosen the replica that continues as the only member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ForcedRecovery;

/// Names each decision for the metric `headrace_damage_actions_total`.
pub const DAMAGE_ACTIONS: [&str; 17] = [
    "wait_for_assignment",
    "fetch_state",
    "refetch_log",
    "salvage",
    "retry_entries",
    "fetch_entries",
    "write_fillers",
    "trim_prefix",
    "fetch_snapshot",
    "wait_for_deletion",
    "vote_for_complete_log",
    "resume_longest_log",
    "continue_alone",
    "backfill",
    "rescue_for_repair",
    "rescue_for_salvage",
    "forced_recovery",
];

/// A decision that is counted, unless nothing was wrong or nothing can be done.
pub(crate) trait Decision: Copy {
    fn action(self) -> Option<&'static str>;
}

impl Decision for AtOpen {
    fn action(self) -> Option<&'static str> {
        match self {
            AtOpen::Serve => None,
            AtOpen::Wait => Some("wait_for_assignment"),
            AtOpen::FetchState => Some("fetch_state"),
            AtOpen::Refetch => Some("refetch_log"),
            AtOpen::Salvage => Some("salvage"),
        }
    }
}

impl Decision for ForGaps {
    fn action(self) -> Option<&'static str> {
        Some(match self {
            ForGaps::Wait => "retry_entries",
            ForGaps::Fetch => "fetch_entries",
            ForGaps::GiveUp => "write_fillers",
        })
    }
}

impl Decision for ForPrefix {
    fn action(self) -> Option<&'static str> {
        Some(match self {
            ForPrefix::Trim => "trim_prefix",
            ForPrefix::Refetch => "fetch_snapshot",
            ForPrefix::Wait => "wait_for_deletion",
        })
    }
}

impl Decision for ForElection {
    fn action(self) -> Option<&'static str> {
        match self {
            ForElection::Wait | ForElection::Rescue { .. } | ForElection::CopyFrom { .. } => None,
            ForElection::VoteFor(_) => Some("vote_for_complete_log"),
            ForElection::Resume => Some("resume_longest_log"),
            ForElection::Salvage => Some("continue_alone"),
        }
    }
}

impl Decision for Backfill {
    fn action(self) -> Option<&'static str> {
        Some("backfill")
    }
}

impl Decision for Rescued {
    fn action(self) -> Option<&'static str> {
        Some(match self {
            Rescued::ForRepair => "rescue_for_repair",
            Rescued::ForSalvage => "rescue_for_salvage",
        })
    }
}

impl Decision for ForcedRecovery {
    fn action(self) -> Option<&'static str> {
        Some("forced_recovery")
    }
}

#[cfg(test)]
mod tests {
    use super::ForElection::*;
    use super::LogHealth::*;
    use super::*;

    const ALONE: &[PeerId] = &[1];
    const BOTH: &[PeerId] = &[1, 2];

    fn log(health: LogHealth, index: u64, voters: &[PeerId]) -> LogPosition {
        LogPosition {
            peer: 2,
            end: (1, index),
            reached: index,
            reached_term: Some(u64::MAX),
            committed: 0,
            term: 1,
            health,
            in_doubt: Some(false),
            is_voter: voters.len() > 1,
            voters: voters.to_vec(),
            adds_second_voter: None,
            assigned_version: 2,
            completed_version: 1,
        }
    }

    fn decide(own: LogPosition, other: LogPosition) -> ForElection {
        for_election(&LogPosition { peer: 1, ..own }, &[other])
    }

    #[test]
    fn an_incomplete_replica_ends_a_stalled_election_only_if_nothing_can_be_lost() {
        assert_eq!(decide(log(Damaged, 5, BOTH), log(Whole, 7, BOTH)), VoteFor((1, 7)));
        assert_eq!(decide(log(Damaged, 9, BOTH), log(Whole, 7, BOTH)), Resume);
        assert_eq!(decide(log(Damaged, 9, ALONE), log(Lost, 7, ALONE)), Salvage);
        for (term, source) in [(1, Some((2, (1, 7)))), (2, None), (UNKNOWN_TERM, None)] {
            let own = LogPosition { reached_term: Some(term), ..log(Damaged, 5, ALONE) };
            assert_eq!(decide(own, log(Whole, 7, ALONE)), Rescue { source });
        }
        assert_eq!(decide(log(Damaged, 9, ALONE), log(Whole, 7, BOTH)), Resume);
        let newer = LogPosition { end: (3, 5), ..log(Damaged, 5, BOTH) };
        for (term, committed, decision) in [(3, 4, Resume), (1, 4, Wait), (3, 6, Wait)] {
            let other = LogPosition { term, committed, ..log(Whole, 7, BOTH) };
            assert_eq!(decide(newer.clone(), other), decision);
        }
        let stale = log(Whole, 7, &[1, 2, 3]);
        assert_eq!(decide(log(Damaged, 9, ALONE), stale.clone()), Wait, "3 may have removed it");
        assert_eq!(decide(log(Damaged, 5, BOTH), log(Damaged, 7, BOTH)), Wait);
        assert_eq!(decide(log(Lost, 0, ALONE), log(Lost, 0, ALONE)), Wait);
        let removed = [LogPosition { peer: 3, ..log(Whole, 8, ALONE) }, stale];
        let last = LogPosition { peer: 1, ..log(Damaged, 9, ALONE) };
        assert_eq!(for_election(&last, &removed), Salvage);
    }

    #[test]
    fn the_longest_log_may_be_that_of_a_replica_that_cannot_lead() {
        let witness = LogPosition { peer: 3, is_voter: false, ..log(Whole, 9, BOTH) };
        let others = [witness, log(Whole, 7, &[1, 2, 3])];
        let own = |index| LogPosition { peer: 1, ..log(Damaged, index, BOTH) };
        assert_eq!(for_election(&own(9), &others), Resume);
        assert_eq!(for_election(&own(8), &others), Wait, "it may have lost a committed entry");
        for (term, decision) in [(1, CopyFrom { peer: 3, end: (1, 9) }), (2, Wait)] {
            let own = LogPosition { reached_term: Some(term), ..own(8) };
            assert_eq!(for_election(&own, &others), decision);
        }
        for (term, decision) in [(1, Resume), (2, Wait)] {
            let own = LogPosition { reached: 12, reached_term: Some(term), ..own(9) };
            assert_eq!(for_election(&own, &others), decision);
        }
        for (index, end, committed, decision) in [
            (5, (1, 9), 7, VoteFor((1, 7))),
            (8, (1, 9), 7, Resume),
            (5, (1, 9), 8, Wait),
            (5, (2, 9), 7, Wait),
        ] {
            let joining = |index| LogPosition {
                reached_term: None,
                is_voter: false,
                ..log(Lost, index, BOTH)
            };
            let others =
                [LogPosition { peer: 3, end, committed, ..joining(9) }, log(Whole, 7, BOTH)];
            assert_eq!(for_election(&LogPosition { peer: 1, ..joining(index) }, &others), decision);
        }
    }

    #[test]
    fn lost_entries_must_be_known_to_be_uncommitted() {
        let cut = LogPosition { reached: 9, ..log(Damaged, 5, BOTH) };
        assert_eq!(decide(cut.clone(), log(Whole, 7, BOTH)), Wait, "it may have continued alone");
        let cut_in_term = LogPosition { reached_term: Some(1), ..cut.clone() };
        for (other, decision) in [
            (log(Whole, 7, BOTH), VoteFor((1, 7))),
            (log(Whole, 7, &[1, 2, 3]), Wait),
            (LogPosition { in_doubt: Some(true), ..log(Whole, 7, BOTH) }, Wait),
            (LogPosition { in_doubt: None, ..log(Whole, 7, BOTH) }, Wait),
        ] {
            assert_eq!(decide(cut_in_term.clone(), other), decision);
        }
        let lost_power = |log| LogPosition { in_doubt: Some(true), ..log };
        let decision = decide(lost_power(cut_in_term.clone()), lost_power(log(Whole, 7, BOTH)));
        assert_eq!(decision, VoteFor((1, 7)));
        for (reached_term, term, adds_second_voter, decision) in [
            (3, 3, Some(false), VoteFor((1, 7))),
            (3, 3, Some(true), Wait),
            (3, 3, None, Wait),
            (3, 2, Some(false), Wait),
            (TERMS_AHEAD, TERMS_AHEAD, Some(false), Wait),
        ] {
            let own = LogPosition { reached_term: Some(reached_term), ..cut.clone() };
            let other = LogPosition { term, adds_second_voter, ..log(Whole, 7, BOTH) };
            assert_eq!(decide(own, other), decision);
        }
        let current = LogPosition { completed_version: 2, ..log(Whole, 7, BOTH) };
        assert_eq!(decide(cut, current), VoteFor((1, 7)));
    }

    #[test]
    fn data_is_given_up_only_by_a_known_only_replica() {
        for peers in [Peers::Unknown, Peers::Some] {
            for flag in [false, true] {
                for log in [LogHealth::Whole, LogHealth::Damaged, LogHealth::Lost] {
                    let action = at_open(peers, log, flag);
                    assert_ne!(action, AtOpen::Salvage);
                    assert_eq!(action == AtOpen::Serve, log == LogHealth::Whole && flag);
                }
                for cause in [Cause::Corruption, Cause::IoError] {
                    assert_ne!(for_gaps(peers, cause, flag), ForGaps::GiveUp);
                }
            }
        }
        assert_eq!(for_gaps(Peers::None, Cause::IoError, false), ForGaps::Wait);
    }
}

//! The one automatic rule for a group without a leader: when an incomplete replica may vote.
//!
//! Only a group of two voters needs it after a single fault. Larger ones elect a leader without the
//! incomplete replica.

use headrace_raft::PeerId;
use serde::{Deserialize, Serialize};

use crate::{Action, EntryId, Health};

/// Where a replica's log ends, and what that says about its group. Release 0.4.0 sends the same
/// fields, among others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPosition {
    pub health: Health,
    /// Whether a power loss may have taken entries that it acknowledged from the page cache.
    pub in_doubt: bool,
    /// The last readable entry.
    pub end: EntryId,
    /// The highest term that the replica has seen.
    pub term: u64,
    /// The voters after the last entry, in order.
    pub voters: Vec<PeerId>,
    /// The version of the assignment in the node's metadata.
    pub assigned_version: u64,
    /// The version of the last assignment that the log is known to have completed.
    pub completed_version: u64,
}

/// What an incomplete replica has learned from all other replicas.
#[derive(Clone, Debug)]
pub struct Comparison {
    /// The assigned replicas, in order, and the version of that assignment.
    pub replicas: Vec<PeerId>,
    pub version: u64,
    /// The last entry that this replica knows to be committed.
    pub committed: EntryId,
    pub others: Vec<LogPosition>,
}

/// A reason not to vote. It gets the longest of the other logs.
type Case = (&'static str, fn(&Comparison, &LogPosition) -> bool);

/// If no case applies, every majority of the voters includes one of the other replicas, which are
/// whole. The longest of their logs then has every committed entry.
const CASES: [Case; 4] = [
    // Two incomplete replicas can be the majority that committed an entry.
    ("another replica is incomplete too", |all, _| {
        all.others.iter().any(|other| other.health != Health::Whole || other.in_doubt)
    }),
    // A leader with newer metadata may have changed the voters.
    ("the nodes have different assignments", |all, _| {
        all.others.iter().any(|other| other.assigned_version != all.version)
    }),
    // Until a log has completed a reassignment or a forced recovery, entries after its end can
    // have been committed by other voters, or by this replica alone.
    ("a reassignment is in progress", |all, longest| {
        longest.completed_version != all.version || longest.voters != all.replicas
    }),
    // This contradicts the argument, so one of the others is an older copy of its node.
    ("the other replicas lack a committed entry", |all, longest| {
        all.committed.index > longest.end.index || all.committed.term > longest.end.term
    }),
];

impl Comparison {
    /// Returns the end of the longest other log, or why that may lack committed entries.
    pub fn complete_log(&self) -> Result<EntryId, &'static str> {
        let longest = self.others.iter().max_by_key(|other| (other.end, other.completed_version));
        let longest = longest.ok_or("there is no other replica")?;
        match CASES.iter().find(|(_, applies)| applies(self, longest)) {
            Some((label, _)) => Err(label),
            None => Ok(longest.end),
        }
    }

    pub(crate) fn action(&self) -> Action {
        self.complete_log().map_or(Action::WaitForOperator, Action::VoteFor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const END: EntryId = EntryId { term: 2, index: 7 };

    fn settled() -> Comparison {
        let other = LogPosition {
            health: Health::Whole,
            in_doubt: false,
            end: END,
            term: 2,
            voters: vec![1, 2],
            assigned_version: 5,
            completed_version: 5,
        };
        Comparison { replicas: vec![1, 2], version: 5, committed: END, others: vec![other] }
    }

    #[test]
    fn each_case_prevents_the_vote() {
        assert_eq!(settled().action(), Action::VoteFor(END));
        type Change = fn(&mut Comparison);
        let changes: [(usize, Change); 8] = [
            (0, |all| all.others[0].in_doubt = true),
            (0, |all| all.others[0].health = Health::Lost),
            (0, |all| all.others[0].health = Health::Damaged { end: Some(END) }),
            (1, |all| all.others[0].assigned_version = 6),
            (2, |all| all.others[0].completed_version = 4),
            (2, |all| all.others[0].voters = vec![1]),
            (3, |all| all.committed.index += 1),
            (3, |all| all.committed.term += 1),
        ];
        for (case, change) in changes {
            let mut comparison = settled();
            change(&mut comparison);
            assert_eq!(comparison.complete_log(), Err(CASES[case].0));
        }
        assert_eq!(
            Comparison { others: Vec::new(), ..settled() }.action(),
            Action::WaitForOperator
        );
    }
}

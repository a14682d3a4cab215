//! What a replica can do about its log.

use crate::EntryId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Nothing has to change.
    Continue,
    /// Stay closed until the node has the current assignment.
    WaitForAssignment,
    /// Stay closed until another replica has supplied the members and producers.
    FetchState,
    /// Keep the valid prefix, and get the rest from the leader.
    RefetchLog,
    /// Keep everything that is readable, and report the rest as lost.
    Salvage,
    /// Read the entries again later.
    RetryEntries,
    /// Request the entries from the other replicas.
    FetchEntries,
    /// Replace the entries with fillers, and report their offsets as lost.
    WriteFillers,
    /// Start the log after the entries, with the current state in their place.
    TrimPrefix,
    /// Drop the entries beyond this one, and vote for a log that reaches it.
    VoteFor(EntryId),
    /// The partition stays offline until its nodes return or an operator recovers it.
    WaitForOperator,
    /// Become [`crate::Health::Lost`].
    StopVoting,
    /// Discard the log and copy the leader's. Entries that the leader lacks are quarantined and
    /// reported as lost.
    StartOver,
    /// Become [`crate::Health::Whole`].
    MarkRecovered,
}

/// The actions that `headrace_damage_actions_total` counts.
pub const COUNTED_ACTIONS: [Action; 12] = [
    Action::WaitForAssignment,
    Action::FetchState,
    Action::RefetchLog,
    Action::Salvage,
    Action::RetryEntries,
    Action::FetchEntries,
    Action::WriteFillers,
    Action::TrimPrefix,
    Action::VoteFor(EntryId { term: 0, index: 0 }),
    Action::WaitForOperator,
    Action::StopVoting,
    Action::StartOver,
];

/// The metric's other labels. The last five belong to earlier releases, and stay at zero.
pub const OTHER_LABELS: [&str; 8] = [
    "rescue_for_repair",
    "rescue_for_salvage",
    "forced_recovery",
    "resume_longest_log",
    "continue_alone",
    "backfill",
    "fetch_snapshot",
    "wait_for_deletion",
];

impl Action {
    /// Returns the metric's label, unless the action is routine.
    pub fn label(self) -> Option<&'static str> {
        Some(match self {
            Action::Continue | Action::MarkRecovered => return None,
            Action::WaitForAssignment => "wait_for_assignment",
            Action::FetchState => "fetch_state",
            Action::RefetchLog => "refetch_log",
            Action::Salvage => "salvage",
            Action::RetryEntries => "retry_entries",
            Action::FetchEntries => "fetch_entries",
            Action::WriteFillers => "write_fillers",
            Action::TrimPrefix => "trim_prefix",
            Action::VoteFor(_) => "vote_for_complete_log",
            Action::WaitForOperator => "wait_for_operator",
            Action::StopVoting => "stop_voting",
            Action::StartOver => "start_over",
        })
    }
}

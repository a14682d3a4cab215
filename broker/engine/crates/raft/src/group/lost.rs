//! The recovery of a peer whose log has lost acknowledged entries.

use raft::StateRole;

use crate::message::{Body, RaftMessage};
use crate::{PeerId, RaftGroup};

/// A log that lost acknowledged entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LostLog {
    /// The previous last term and index, used for voting. If unknown, the peer does not vote.
    pub end: Option<(u64, u64)>,
}

/// Recovery progress of a damaged log. The leader must discard the peer's old acknowledgments
/// before the peer can become a full member again.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogRecovery {
    log: LostLog,
    /// The term in which the leader reset this peer's match index.
    reset_term: u64,
}

impl LogRecovery {
    pub(crate) fn new(log: LostLog) -> LogRecovery {
        LogRecovery { log, ..LogRecovery::default() }
    }

    pub(crate) fn was_reset_in(self, term: u64) -> bool {
        self.reset_term == term
    }
}

impl RaftGroup {
    /// Whether a message is safe to process while the log is damaged.
    pub(crate) fn admit_while_lost(
        &mut self,
        lost: LogRecovery,
        from: PeerId,
        message: &RaftMessage,
    ) -> bool {
        let term = message.term;
        let was_reset = lost.was_reset_in(term);
        let last_index = self.raw.raft.raft_log.last_index();
        match message.body {
            // Compare against the previous log end, so the winner has every acknowledged entry.
            Body::Vote { index, log_term, .. } => {
                lost.log.end.is_some_and(|end| (log_term, index) >= end)
            }
            Body::TimeoutNow => false,
            // Raft's reply makes the leader of an earlier term step down.
            Body::Heartbeat { .. } if term < self.raw.raft.term => true,
            // A heartbeat's commit is capped at this peer's match index, so 0 confirms the reset.
            Body::Heartbeat { commit: 0 } | Body::Quiesce { commit: 0 }
                if !was_reset && term >= self.raw.raft.term =>
            {
                self.lost = Some(LogRecovery { reset_term: term, ..lost });
                true
            }
            // A commit beyond the log end means that this heartbeat is stale, or that the one that
            // confirmed the reset was, or that an old acknowledgment has undone the reset.
            Body::Heartbeat { commit } | Body::Quiesce { commit }
                if !was_reset || commit > last_index =>
            {
                if was_reset && commit > last_index {
                    self.lost = Some(LogRecovery::new(lost.log));
                }
                let reply = RaftMessage { term, body: Body::LostLog { last_index } };
                self.extension_messages.push((from, reply));
                false
            }
            Body::Append { .. } | Body::Snapshot { .. } => was_reset,
            _ => true,
        }
    }

    /// Whether a damaged log again has everything that it may have acknowledged. A committed entry
    /// from the leader's term shows that it matches the leader's log. The required length comes
    /// from [`Body::LogEnd`], because any other message may predate the loss.
    pub(crate) fn is_recovered(&self, lost: LogRecovery) -> bool {
        let raft = &self.raw.raft;
        let log = &raft.raft_log;
        lost.reset_term == raft.term
            && self.leader_end.is_some_and(|(term, end)| term == raft.term && log.persisted >= end)
            && log.persisted >= log.committed
            && raft.commit_to_current_term()
    }

    /// Resets the match index of a follower that lost entries, and probes from its log end.
    pub(crate) fn reset_progress(&mut self, peer: PeerId, term: u64, last_index: u64) {
        let raft = &mut self.raw.raft;
        if raft.state != StateRole::Leader || raft.term != term {
            return;
        }
        let end = raft.raft_log.last_index();
        if let Some(progress) = raft.mut_prs().get_mut(peer) {
            let name = &self.config.name;
            tracing::warn!(partition = %name, peer, last_index, "follower lost entries");
            progress.matched = 0;
            progress.become_probe();
            // Do not resend the entries that it still has.
            progress.next_idx = last_index.min(end) + 1;
            progress.recent_active = true;
        }
    }
}

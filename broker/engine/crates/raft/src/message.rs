//! Raft messages and their conversion to and from raft-rs types.

use std::ops::RangeInclusive;

use bytes::Bytes;
use raft::eraftpb::{self, MessageType};
use raft::CAMPAIGN_TRANSFER;

use crate::entry::Payload;
use crate::source::ConfState;
use crate::PeerId;

/// An entry in an append message. Its position determines its index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftEntry {
    pub term: u64,
    pub payload: Payload,
}

impl RaftEntry {
    /// Returns the number of indexes that `entries` take.
    pub(crate) fn count(entries: &[RaftEntry]) -> u64 {
        numbered(0, entries).last().map_or(0, |(indexes, _)| *indexes.end())
    }
}

/// Returns the entries that follow `index`, each with its indexes.
pub(crate) fn numbered(
    index: u64,
    entries: &[RaftEntry],
) -> impl Iterator<Item = (RangeInclusive<u64>, &RaftEntry)> {
    entries.iter().scan(index, |last, entry| {
        let first = *last + 1;
        *last += if let Payload::Range { entries, .. } = entry.payload { entries } else { 1 };
        Some((first..=*last, entry))
    })
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftMessage {
    /// The sender's term (a candidate's next term in a pre-vote).
    pub term: u64,
    pub body: Body,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// A leader sends entries that follow `index`.
    Append {
        /// The index before the first entry.
        index: u64,
        /// That index's term.
        log_term: u64,
        /// The leader's commit index.
        commit: u64,
        /// The leader's log may lack tombstones below this offset.
        horizon: i64,
        entries: Vec<RaftEntry>,
    },
    /// Acknowledges durable entries up to `index`, or rejects an append.
    AppendResponse {
        /// The last matching index, or the rejected one.
        index: u64,
        /// The follower's commit index.
        commit: u64,
        /// On rejection, the index and term to try next.
        reject: Option<(u64, u64)>,
    },
    Vote {
        /// Whether this is a pre-vote (Raft dissertation, section 9.6).
        pre: bool,
        /// The candidate's last index.
        index: u64,
        /// That index's term.
        log_term: u64,
        /// The candidate's commit index.
        commit: u64,
        /// That index's term.
        commit_term: u64,
        /// Set for a leadership transfer, which overrides the leader's lease.
        transfer: bool,
    },
    VoteResponse {
        pre: bool,
        reject: bool,
        /// The voter's commit index.
        commit: u64,
        /// That index's term.
        commit_term: u64,
        /// Whether the voter may have lost unsynced entries that it acknowledged.
        doubtful: bool,
    },
    Heartbeat {
        /// The index up to which the follower may commit.
        commit: u64,
    },
    /// A final heartbeat: the group is idle and the follower is caught up, so heartbeats stop until
    /// there is new activity.
    Quiesce {
        /// The commit index, which equals the last index.
        commit: u64,
    },
    HeartbeatResponse {
        commit: u64,
    },
    /// Sent to a follower that needs entries from before the leader's log start.
    Snapshot {
        /// The last index that the snapshot covers.
        index: u64,
        /// That index's term.
        log_term: u64,
        members: ConfState,
        /// The serialized application state.
        data: Bytes,
    },
    /// Asks the receiver to start an election immediately.
    TimeoutNow,
    /// The sender's log is damaged, and entries after `last_index` must be resent.
    LostLog {
        last_index: u64,
    },
    /// A follower has the entries up to `index` in its page cache (write caching).
    Cached {
        index: u64,
    },
    /// Requests the leader's last index after the sender has lost power or entries.
    Doubt {
        /// Distinguishes the sender's current process from earlier ones.
        incarnation: u64,
    },
    /// The response to [`Body::Doubt`].
    LogEnd {
        /// Echoed from the request.
        incarnation: u64,
        /// The leader's last index.
        last_index: u64,
    },
}

impl RaftMessage {
    /// `None` for kinds that never leave a peer (forwarded proposals, reads).
    pub(crate) fn from_raft(m: eraftpb::Message) -> Option<(PeerId, RaftMessage)> {
        let (to, term) = (m.to, m.term);
        let body = match m.get_msg_type() {
            MessageType::MsgAppend => {
                // Entry indexes are not encoded, so they must be contiguous.
                if m.entries.iter().zip(m.index + 1..).any(|(entry, index)| entry.index != index) {
                    return None;
                }
                let entries = m.entries.iter().map(entry_out).collect::<Option<Vec<_>>>()?;
                let (index, log_term, commit) = (m.index, m.log_term, m.commit);
                Body::Append { index, log_term, commit, horizon: 0, entries }
            }
            MessageType::MsgAppendResponse => Body::AppendResponse {
                index: m.index,
                commit: m.commit,
                reject: m.reject.then_some((m.reject_hint, m.log_term)),
            },
            kind @ (MessageType::MsgRequestVote | MessageType::MsgRequestPreVote) => Body::Vote {
                pre: kind == MessageType::MsgRequestPreVote,
                index: m.index,
                log_term: m.log_term,
                commit: m.commit,
                commit_term: m.commit_term,
                transfer: m.context == CAMPAIGN_TRANSFER,
            },
            kind @ (MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVoteResponse) => Body::VoteResponse {
                pre: kind == MessageType::MsgRequestPreVoteResponse,
                reject: m.reject,
                commit: m.commit,
                commit_term: m.commit_term,
                doubtful: false,
            },
            MessageType::MsgHeartbeat => Body::Heartbeat { commit: m.commit },
            MessageType::MsgHeartbeatResponse => Body::HeartbeatResponse { commit: m.commit },
            MessageType::MsgSnapshot => {
                let meta = m.get_snapshot().get_metadata();
                Body::Snapshot {
                    index: meta.index,
                    log_term: meta.term,
                    members: ConfState::from_raft(meta.get_conf_state()),
                    data: m.get_snapshot().data.clone(),
                }
            }
            MessageType::MsgTimeoutNow => Body::TimeoutNow,
            _ => return None,
        };
        Some((to, RaftMessage { term, body }))
    }

    /// `None` for the kinds that raft-rs does not know.
    pub(crate) fn into_raft(self, from: PeerId, to: PeerId) -> Option<eraftpb::Message> {
        let mut m = eraftpb::Message { from, to, term: self.term, ..Default::default() };
        match self.body {
            Body::Append { index, log_term, commit, entries, .. } => {
                m.set_msg_type(MessageType::MsgAppend);
                (m.index, m.log_term, m.commit) = (index, log_term, commit);
                let numbered = entries.into_iter().zip(index + 1..);
                let entries: Vec<_> =
                    numbered.map(|(e, index)| e.payload.into_entry(index, e.term)).collect();
                m.set_entries(entries.into());
            }
            Body::AppendResponse { index, commit, reject } => {
                m.set_msg_type(MessageType::MsgAppendResponse);
                (m.index, m.commit) = (index, commit);
                if let Some((hint, log_term)) = reject {
                    m.reject = true;
                    (m.reject_hint, m.log_term) = (hint, log_term);
                }
            }
            Body::Vote { pre, index, log_term, commit, commit_term, transfer } => {
                m.set_msg_type(match pre {
                    true => MessageType::MsgRequestPreVote,
                    false => MessageType::MsgRequestVote,
                });
                (m.index, m.log_term) = (index, log_term);
                (m.commit, m.commit_term) = (commit, commit_term);
                if transfer {
                    m.context = Bytes::from_static(CAMPAIGN_TRANSFER);
                }
            }
            Body::VoteResponse { pre, reject, commit, commit_term, .. } => {
                m.set_msg_type(match pre {
                    true => MessageType::MsgRequestPreVoteResponse,
                    false => MessageType::MsgRequestVoteResponse,
                });
                m.reject = reject;
                (m.commit, m.commit_term) = (commit, commit_term);
            }
            Body::Heartbeat { commit } | Body::Quiesce { commit } => {
                m.set_msg_type(MessageType::MsgHeartbeat);
                m.commit = commit;
            }
            Body::HeartbeatResponse { commit } => {
                m.set_msg_type(MessageType::MsgHeartbeatResponse);
                m.commit = commit;
            }
            Body::Snapshot { index, log_term, members, data } => {
                m.set_msg_type(MessageType::MsgSnapshot);
                let snapshot = m.mut_snapshot();
                snapshot.data = data;
                let meta = snapshot.mut_metadata();
                (meta.index, meta.term) = (index, log_term);
                meta.set_conf_state(members.to_raft());
            }
            Body::TimeoutNow => m.set_msg_type(MessageType::MsgTimeoutNow),
            Body::LostLog { .. }
            | Body::Cached { .. }
            | Body::Doubt { .. }
            | Body::LogEnd { .. } => return None,
        }
        Some(m)
    }
}

fn entry_out(entry: &eraftpb::Entry) -> Option<RaftEntry> {
    Some(RaftEntry { term: entry.term, payload: Payload::from_entry(entry)? })
}

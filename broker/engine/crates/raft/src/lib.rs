//! Consensus as a pure state machine around raft-rs: messages in, messages and writes out.
//!
//! [`RaftGroup`] performs no I/O and has no clock. The owning shard ticks it, persists its writes
//! and delivers its messages, following the contract in README.md.

mod codec;
mod conflict;
mod entry;
mod group;
mod logger;
mod message;
mod source;
mod term;
#[cfg(test)]
mod tests;
mod timeout;

pub use codec::{decode_message, encode_message, DecodeError, FrameDecoder, FrameWriter};
pub use entry::{Membership, Payload};
pub use group::lost::LostLog;
pub use group::replicate::{AppendSink, ReadRequest, Traffic};
pub use group::{
    Committed, GroupConfig, GroupReady, InstallSnapshot, PeerStatus, PersistedState, ProposeError,
    RaftError, RaftGroup, Role, Status, Token,
};
pub use message::{Body, RaftEntry, RaftMessage};
pub use source::{ConfState, EntrySource, Snapshot, SourceError};
pub use term::{first_term, may_lead, recovery_number, TERMS_PER_RECOVERY};
pub use timeout::election_timeout_ticks;

/// A member of a group; never 0.
pub type PeerId = u64;

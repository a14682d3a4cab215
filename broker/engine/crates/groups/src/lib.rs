//! Group coordinators as pure state machines over a replicated topic.
//!
//! A [`Coordinator`] owns the groups of one `__consumer_offsets` partition. It implements the
//! classic group protocol (KIP-62, KIP-345 static members, KIP-394 required member IDs, KIP-211
//! offset expiration), the consumer protocol (KIP-848) and the streams protocol (KIP-1071).
//!
//! It uses no clock, disk, socket or thread: it takes requests, the time and write outcomes, and
//! returns [`Effect`]s. State changes are written as [`records`] before they are acknowledged, and
//! [`Coordinator::load`] replays them.

mod api;
mod config;
mod consumer;
mod coordinator;
mod group;
mod key;
mod member;
mod modern;
mod offsets;
mod record;
pub mod records;
mod rejection;
mod request;
mod responses;
pub mod share;
mod streams;
mod topics;

pub use api::{
    Effect, GroupRequestContext, Request, Response, Token, TransactionalOffsets, WriteError,
    WriteId,
};
pub use config::{
    Config, ConsumerConfig, MigrationPolicy, MAX_NAME_BYTES, NEW_MEMBER_JOIN_TIMEOUT_MS,
};
pub use coordinator::Coordinator;
pub use group::GroupState;
pub use key::{parse_key, Key};
pub use topics::{AssignableTopic, TopicFilter, Topics};

/// The group ID prefix of data transforms. Offsets of these groups never expire.
pub const TRANSFORMS_PREFIX: &str = "headrace.transform.";

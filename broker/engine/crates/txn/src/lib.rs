//! Transaction coordinators as pure state machines over a replicated topic.
//!
//! A [`Coordinator`] owns the transactional IDs of one `__transaction_state` partition and follows
//! Apache Kafka's semantics (KIP-98, KIP-360, KIP-447, and KIP-890 with both transaction versions).
//!
//! It uses no clock, disk, socket or thread: it takes requests, the time and write outcomes, and
//! returns [`Effect`]s. State changes are written as [`records`] before they take effect, and
//! [`Coordinator::load`] replays them.

mod api;
mod coordinator;
pub mod records;
mod state;

pub use api::{
    Config, Description, Effect, Horizon, Markers, Producer, Request, Response, Token,
    TransactionListing, WriteError, WriteId,
};
pub use coordinator::Coordinator;
pub use state::{Partitions, State};

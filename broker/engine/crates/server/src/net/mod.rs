//! Listeners, connections, framing and memory limits, independent of the Kafka API.

mod budget;
mod connection;
mod frame;
mod in_flight;
mod listener;
mod log_limiter;
mod outbox;
mod pending_auth;
mod response_memory;
mod service;

#[cfg(test)]
mod tests;

pub use budget::Budget;
pub use listener::{BindError, Listeners};
pub use log_limiter::LogLimiter;
pub use response_memory::{MemoryLease, MemoryUsage, ResponseMemory, SendWindow};
pub use service::{Call, Peer, Reply, ReplyFuture, Service};

pub(crate) use connection::ConnectionLimits;

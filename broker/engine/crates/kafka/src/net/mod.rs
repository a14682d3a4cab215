//! Listeners, connections, framing and memory limits, independent of the Kafka API.

mod budget;
mod connection;
mod file_chunk;
mod frame;
mod in_flight;
mod listener;
mod outbox;
mod pending_auth;
mod response_memory;
mod service;

#[cfg(test)]
mod tests;

pub use file_chunk::FileChunk;
pub use listener::{BindError, Listeners};
pub use response_memory::{MemoryLease, MemoryUsage, ResponseMemory};
pub use service::{Call, Peer, Reply, ReplyFuture, Service};

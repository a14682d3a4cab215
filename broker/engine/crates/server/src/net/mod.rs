//! Listeners, connections, framing and memory limits, independent of the Kafka API.

mod answers;
mod budget;
mod connection;
mod flight;
mod frame;
mod listener;
mod outbox;
mod rarely;
mod service;
mod strangers;

#[cfg(test)]
mod tests;

pub use answers::{Answers, Pace, Share, Usage};
pub use budget::Budget;
pub use listener::{BindError, Listeners};
pub use rarely::Rarely;
pub use service::{Answer, Call, Peer, Reply, Service};

pub(crate) use connection::Limits;

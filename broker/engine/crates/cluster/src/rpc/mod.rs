//! The messages that nodes exchange over the connections of `headrace-rpc`.

pub(crate) mod client;
pub(crate) mod gossip;
pub mod heartbeat;
pub(crate) mod messages;

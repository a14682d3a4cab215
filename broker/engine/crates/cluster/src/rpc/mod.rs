//! Internal RPC over TCP.
//!
//! A connection starts with a preface (magic and version) and a [`hello::Hello`] handshake. It then
//! serves either as a link, which carries Raft messages and gossip in one direction, or for
//! alternating requests and responses. Every node has its own link to each peer.

pub(crate) mod client;
mod deadline;
pub(crate) mod frame;
pub(crate) mod gossip;
pub mod heartbeat;
pub(crate) mod hello;
pub(crate) mod link;
pub(crate) mod messages;
pub(crate) mod server;
pub(crate) mod transport;
mod trust;

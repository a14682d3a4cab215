//! Connections between nodes. README.md describes the protocol.

pub mod client;
pub mod credits;
mod deadline;
pub mod frame;
pub mod hello;
pub mod link;
mod outlet;
pub mod server;
pub mod transport;
mod trust;
pub mod window;

use prometheus_client::metrics::counter::Counter;

/// A kind of traffic to a peer. Each has its own connections, so none waits behind another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Channel {
    /// Appends to followers that keep up.
    Live,
    /// Backlogs and snapshots.
    CatchUp,
    /// Heartbeats, votes, acknowledgments, gossip and the controller's log. Needs no credit.
    Control,
}

/// A node's traffic counters. Clones share their values.
#[derive(Clone, Debug, Default)]
pub struct Counters {
    pub sent_bytes: Counter,
    pub received_bytes: Counter,
    pub dropped_frames: Counter,
    pub dropped_bytes: Counter,
}

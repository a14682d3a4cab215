//! Deterministic cluster simulation on a simulated disk, network and clock.
//!
//! [`World`] runs several nodes' shards on one thread. A seed determines all network faults,
//! crashes, sync latencies and client actions. [`Plan`] sets the fault rates, and [`World::run`]
//! panics with the seed if an invariant is violated.

mod checks;
mod client;
mod machine;
mod network;
mod node;
mod reassignments;
mod world;

pub use checks::Checks;
pub use world::{Plan, Summary, World};

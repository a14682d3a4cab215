//! The decisions of replica recovery and of membership changes, as pure functions.
//!
//! [`decide`] maps a replica's [`Health`] and an [`Observation`] to an [`Action`], which the shard
//! performs. [`keeps_quorum`] guards every membership change. README.md has the invariants.

mod action;
mod decide;
mod election;
mod health;
mod membership;

pub use action::{Action, COUNTED_ACTIONS, OTHER_LABELS};
pub use decide::{decide, Cause, Observation, Peers};
pub use election::{Comparison, LogPosition};
pub use health::{EntryId, Health};
pub use membership::{keeps_quorum, Reassignment, Step};

//! Table-driven and randomized tests of the transaction coordinator.

mod harness;
mod protocol;
mod schedules;

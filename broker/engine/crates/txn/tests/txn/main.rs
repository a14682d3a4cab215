//! Table-driven and randomized tests of the transaction coordinator.

mod clocks;
mod harness;
mod protocol;
mod schedules;

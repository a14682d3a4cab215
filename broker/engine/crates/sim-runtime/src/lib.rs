//! Runs asynchronous code on a simulated clock and network, in an order that a seed determines.

pub mod network;
pub mod process;
pub mod scenario;
pub mod system;

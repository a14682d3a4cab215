//! User-defined record transforms in sandboxed worker processes. See README.md for an overview.

pub mod feed;
mod frame;
pub mod messages;
mod outputs;
mod process;
mod progress;
pub mod sandbox;
mod spawner;
#[cfg(test)]
mod testing;
pub mod wasm;

pub use process::{usage, Schemas, Worker, WorkerFailure};

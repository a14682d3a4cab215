//! User-defined record transforms in sandboxed worker processes. See README.md for an overview.

pub mod feed;
mod frame;
pub mod lock;
pub mod messages;
mod outputs;
mod process;
mod progress;
mod spawner;
#[cfg(test)]
mod testing;
pub mod wasm;

pub use process::{usage, Death, Schemas, Worker};

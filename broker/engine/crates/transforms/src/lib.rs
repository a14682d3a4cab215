//! Users' functions on records, in worker processes that may do nothing else. The README tells how
//! the parts go together.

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

//! The interface of replicated state machines, such as the controller.

use bytes::Bytes;

/// A replicated state machine. Runs on the shard's thread: it must not block.
pub trait StateMachine: Send {
    /// Applies the batch of a committed entry.
    fn apply(&mut self, index: u64, batch: &Bytes);
    /// Skips a Raft-internal entry.
    fn skip(&mut self, index: u64);
    /// Returns the state as of the last applied entry.
    fn snapshot(&self) -> Bytes;
    /// Replaces the state.
    ///
    /// # Errors
    /// If the snapshot is invalid, which fences the replica.
    fn restore(&mut self, data: &Bytes) -> Result<(), String>;
    /// Called on step-down. Must notify requests that are waiting for an entry to be applied.
    fn lost_leadership(&mut self);
}

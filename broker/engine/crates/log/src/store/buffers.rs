//! Decides when buffered batches are written to their segments (docs/decisions/0007).
//!
//! The journal makes small batches durable, so their segment writes can wait and be combined. Any
//! sync of a segment writes its buffer first.

use std::collections::VecDeque;

use crate::log::Log;
use crate::{LogId, Store, StoreConfig, StoreError};

/// A longer run saves no more system calls worth having.
const FULL_BYTES: u64 = 512 << 10;
/// Bounds how long one call of [`Store::write_due_buffers`] delays the shard's next input.
const MAX_WRITES: usize = 16;

/// A buffered batch may keep its whole request or frame in memory. The budget therefore limits all
/// that was staged since the oldest buffer began, including batches that were written at once.
#[derive(Default)]
pub(super) struct Buffers {
    /// The logs with [`Log::is_buffer_queued`], oldest first, each with `staged_bytes` before it.
    queue: VecDeque<(LogId, u64)>,
    /// How many of those are old enough to be written.
    expired: usize,
    full: Vec<LogId>,
    /// Never decreases.
    staged_bytes: u64,
}

impl Buffers {
    /// Accounts for `bytes` that were just buffered, or writes them now if waiting gains nothing.
    pub(super) fn add(
        &mut self,
        log: &mut Log,
        bytes: u64,
        config: &StoreConfig,
    ) -> Result<(), StoreError> {
        let was_full = log.buffered_bytes >= FULL_BYTES;
        log.buffered_bytes += bytes;
        self.staged_bytes += bytes;
        // The round may sync this segment, and must not have to copy the batches first.
        if bytes >= config.write_once_bytes.min(config.write_buffer_bytes) {
            return write(log);
        }
        if !std::mem::replace(&mut log.is_buffer_queued, true) {
            self.queue.push_back((log.log_id, self.staged_bytes - bytes));
        }
        if !was_full && log.buffered_bytes >= FULL_BYTES {
            self.full.push(log.log_id);
        }
        Ok(())
    }

    /// Makes all current buffers due.
    pub(super) fn expire(&mut self) {
        self.expired = self.queue.len();
    }

    fn exceeds(&self, budget_bytes: u64) -> bool {
        self.queue.front().is_some_and(|(_, before)| self.staged_bytes - before > budget_bytes)
    }
}

fn write(log: &mut Log) -> Result<(), StoreError> {
    if log.buffered_bytes > 0 {
        log.write_buffer()?;
        log.buffered_bytes = 0;
    }
    Ok(())
}

impl Store {
    /// Writes buffers that are full or old, and the oldest ones while they exceed the budget. Call
    /// it after starting a round, so that the round does not wait. Returns whether more are due.
    ///
    /// # Errors
    /// `Poisoned`, or `Io` (poisons the store).
    pub fn write_due_buffers(&mut self) -> Result<bool, StoreError> {
        self.check_usable()?;
        while let Some(id) = self.buffers.full.pop() {
            self.write_buffer(id)?;
        }
        let mut writes = 0;
        while self.buffers.exceeds(self.config.write_buffer_bytes)
            || (self.buffers.expired > 0 && writes < MAX_WRITES)
        {
            let Some((id, _)) = self.buffers.queue.pop_front() else { break };
            self.buffers.expired = self.buffers.expired.saturating_sub(1);
            self.logs.entry(id).and_modify(|log| log.is_buffer_queued = false);
            self.write_buffer(id)?;
            writes += 1;
        }
        Ok(self.buffers.expired > 0)
    }

    /// Writes a log's buffered batches to the page cache. Ignores unknown logs.
    ///
    /// # Errors
    /// `Io` (poisons the store).
    pub fn write_buffer(&mut self, id: LogId) -> Result<(), StoreError> {
        let written = self.logs.get_mut(&id).map_or(Ok(()), write);
        self.poison_on_io_error(written)
    }
}

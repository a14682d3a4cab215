//! Keeps a producer's second batch from overtaking its first on an empty partition.
//!
//! The first batch may have met a retriable error, such as a leader election. Once a later
//! one is accepted, it can never be written. But a producer also continues its sequence when its
//! topic is recreated. Producers retry in order, so the lowest sequence that keeps arriving is the
//! first one that is left.

use std::collections::BTreeMap;

use headrace_wire::batch::BatchHeader;

/// Less than the clients' default backoff, so that one retry is enough.
const WAIT_MS: i64 = 50;
/// A producer that has not retried by then has given up on that batch.
const GIVE_UP_MS: i64 = 3_000;
/// Longer than any backoff, so that a slow retry is not taken for a first attempt.
const FORGET_MS: i64 = 300_000;
/// Further producers are accepted at any sequence.
const MAX_PRODUCERS: usize = 1_000;

/// The lowest sequence of each waiting producer, and when it first arrived.
#[derive(Debug, Default)]
pub(super) struct FirstBatches(BTreeMap<i64, (i32, i64)>);

impl FirstBatches {
    /// Returns whether an otherwise valid batch must be retried.
    pub fn must_wait(&mut self, header: &BatchHeader, is_log_empty: bool, now_ms: i64) -> bool {
        let (id, sequence) = (header.producer_id, header.base_sequence);
        if is_log_empty && self.0.len() < MAX_PRODUCERS {
            self.0.entry(id).or_insert((sequence, now_ms));
        }
        let Some((lowest, since_ms)) = self.0.get_mut(&id) else { return false };
        *lowest = sequence.min(*lowest);
        *lowest > 0 && now_ms - *since_ms < if sequence == *lowest { WAIT_MS } else { GIVE_UP_MS }
    }

    /// Records that a batch of this producer is appended.
    pub fn end(&mut self, id: i64) {
        self.0.remove(&id);
    }

    pub fn expire(&mut self, now_ms: i64) {
        self.0.retain(|_, (_, since_ms)| now_ms - *since_ms < FORGET_MS);
    }
}

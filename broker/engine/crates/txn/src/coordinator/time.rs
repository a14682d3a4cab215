//! Transaction timeouts and transactional ID expiration.

use headrace_wire::ErrorCode;

use super::writes::Completion;
use super::{Coordinator, Transaction};
use crate::api::{Effect, Request, Response};
use crate::state::{Metadata, State};

/// The interval between scans for expired IDs, as in Apache Kafka.
pub(super) const EXPIRY_INTERVAL_MS: i64 = 60 * 60 * 1000;
/// The delay before retrying a failed write.
const RETRY_MS: i64 = 500;
/// How long a new transaction waits for the previous one's markers. They take about two writes,
/// unless a partition is leaderless.
const MARKER_WAIT_TIMEOUT_MS: i64 = 1_000;

impl Coordinator {
    /// Returns the Unix time at which [`Coordinator::tick`] is next due. Calling it earlier is
    /// harmless.
    pub fn next_tick_ms(&self) -> i64 {
        self.next_timeout_ms.min(self.next_expiry_ms)
    }

    /// Handles timeouts, retries and expiration.
    pub fn tick(&mut self, now_ms: i64) -> Vec<Effect> {
        if self.next_timeout_ms <= now_ms {
            self.handle_timeouts(now_ms);
            self.schedule_timeouts();
        }
        if self.next_expiry_ms <= now_ms {
            self.next_expiry_ms = now_ms.saturating_add(EXPIRY_INTERVAL_MS);
            self.expire(now_ms);
        }
        std::mem::take(&mut self.effects)
    }

    fn handle_timeouts(&mut self, now_ms: i64) {
        for id in
            self.ids_where(|txn| deadline_ms(&txn.metadata).is_some_and(|due_ms| due_ms <= now_ms))
        {
            self.fence(now_ms, &id);
        }
        for id in self.ids_where(|txn| txn.retry_completion) {
            self.complete(now_ms, &id);
        }
        for id in
            self.ids_where(|txn| txn.marker_deadline_ms.is_some_and(|due_ms| due_ms <= now_ms))
        {
            self.expire_marker_wait(now_ms, &id);
        }
    }

    /// Starts the timer for requests that are waiting for markers.
    pub(super) fn start_marker_wait(&mut self, now_ms: i64, id: &str) {
        let Some(txn) = self.transactions.get_mut(id) else { return };
        let until_ms =
            *txn.marker_deadline_ms.get_or_insert(now_ms.saturating_add(MARKER_WAIT_TIMEOUT_MS));
        self.next_timeout_ms = self.next_timeout_ms.min(until_ms);
    }

    /// Rejects the requests that timed out waiting for markers and handles those queued behind
    /// them.
    fn expire_marker_wait(&mut self, now_ms: i64, id: &str) {
        let Some(txn) = self.transactions.get_mut(id) else { return };
        txn.marker_deadline_ms = None;
        for (token, request) in std::mem::take(&mut txn.waiting) {
            match request {
                Request::Add { .. } => {
                    let response = Response::Rejected(ErrorCode::ConcurrentTransactions);
                    self.effects.push(Effect::Reply { token, response });
                }
                request => self.route(now_ms, token, request),
            }
        }
    }

    fn expire(&mut self, now_ms: i64) {
        let cutoff_ms = now_ms.saturating_sub(self.config.id_expiration_ms);
        let expired =
            |metadata: &Metadata| metadata.state.is_idle() && metadata.update_ms <= cutoff_ms;
        for id in self.ids_where(|txn| expired(&txn.metadata)) {
            // Cannot fail: the same key was encoded before.
            let _ = self.write(&id, None, Completion::Expire);
        }
    }

    /// Returns the IDs that match `predicate` and have no write in flight.
    pub(super) fn ids_where(&self, predicate: impl Fn(&Transaction) -> bool) -> Vec<String> {
        let transactions = self.transactions.iter();
        let matching = transactions.filter(|(_, txn)| txn.pending.is_none() && predicate(txn));
        matching.map(|(id, _)| id.clone()).collect()
    }

    /// Skips transactions with a write in flight; they are rescheduled when it completes.
    pub(super) fn schedule_timeouts(&mut self) {
        let open = self.transactions.values().filter(|txn| txn.pending.is_none());
        let deadlines = |txn: &Transaction| [deadline_ms(&txn.metadata), txn.marker_deadline_ms];
        let next = open.flat_map(deadlines).flatten().min();
        self.next_timeout_ms = next.unwrap_or(i64::MAX);
    }

    pub(super) fn schedule_retry(&mut self, now_ms: i64) {
        self.next_timeout_ms = self.next_timeout_ms.min(now_ms.saturating_add(RETRY_MS));
    }
}

/// Returns when an open transaction times out.
fn deadline_ms(metadata: &Metadata) -> Option<i64> {
    let end_ms = metadata.start_ms.saturating_add(i64::from(metadata.timeout_ms));
    (metadata.state == State::Ongoing).then_some(end_ms)
}

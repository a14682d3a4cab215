//! Transaction timeouts and transactional ID expiration.
//!
//! Both use elapsed time. A stored timestamp is never compared with the current time, because the
//! wall clock may have stepped since it was written.

use headrace_wire::ErrorCode;

use super::writes::Completion;
use super::{Coordinator, Transaction};
use crate::api::{Effect, Request, Response};
use crate::state::{Metadata, State};

/// The interval between scans for expired IDs, as in Apache Kafka.
pub(super) const EXPIRY_INTERVAL_MS: i64 = 60 * 60 * 1000;
/// How often a long transaction's elapsed time is written, so that a failover does not restart its
/// timeout.
pub(super) const PROGRESS_INTERVAL_MS: i64 = 5_000;
/// The delay before retrying a failed write.
const RETRY_MS: i64 = 500;
/// How long a new transaction waits for the previous one's markers. They take about two writes,
/// unless a partition is leaderless.
const MARKER_WAIT_TIMEOUT_MS: i64 = 1_000;

impl Coordinator {
    /// Returns the Unix time at which [`Coordinator::tick`] is next due. Calling it earlier is
    /// harmless.
    pub fn next_tick_ms(&self) -> i64 {
        self.next_timeout_ms.min(self.next_progress_ms).min(self.next_expiry_ms)
    }

    /// Handles timeouts, retries and expiration.
    pub fn tick(&mut self, now_ms: i64) -> Vec<Effect> {
        if self.next_timeout_ms <= now_ms {
            self.handle_timeouts(now_ms);
            self.schedule_timeouts();
        }
        if self.next_progress_ms <= now_ms {
            self.next_progress_ms = now_ms.saturating_add(PROGRESS_INTERVAL_MS);
            self.record_progress(now_ms);
        }
        if self.next_expiry_ms <= now_ms {
            self.next_expiry_ms = now_ms.saturating_add(EXPIRY_INTERVAL_MS);
            self.expire(now_ms);
        }
        std::mem::take(&mut self.effects)
    }

    /// Reports that the clock was set from `from_ms` to `to_ms`, with no time passing. Timers keep
    /// their remaining time, and transactions their reported duration.
    pub fn step_clock(&mut self, from_ms: i64, to_ms: i64) {
        let by_ms = to_ms.saturating_sub(from_ms);
        let shift = |time_ms: &mut i64| *time_ms = time_ms.saturating_add(by_ms);
        for txn in self.transactions.values_mut() {
            shift(&mut txn.since_ms);
            txn.marker_deadline_ms.iter_mut().for_each(shift);
            let next = txn.pending.as_mut().and_then(|pending| pending.next.as_mut());
            let states = next.into_iter().chain([&mut txn.metadata]);
            for metadata in states.filter(|metadata| metadata.state != State::Empty) {
                shift(&mut metadata.start_ms);
                // A decision keeps its time, which its markers carry.
                if metadata.state == State::Ongoing {
                    shift(&mut metadata.update_ms);
                }
            }
        }
        shift(&mut self.next_timeout_ms);
        shift(&mut self.next_progress_ms);
        shift(&mut self.next_expiry_ms);
        self.loaded_ms = to_ms;
    }

    /// Resumes the timers of loaded IDs from the elapsed time that the log shows. The time since
    /// the last record is left out, because it cannot be distinguished from a clock step.
    pub(super) fn resume_timers(&mut self, now_ms: i64) {
        self.next_progress_ms = now_ms.saturating_add(PROGRESS_INTERVAL_MS);
        // Times in the future come from a clock that was ahead.
        self.next_expiry_ms = self.next_expiry_ms.min(now_ms.saturating_add(EXPIRY_INTERVAL_MS));
        for txn in self.transactions.values_mut() {
            let is_open = txn.metadata.state == State::Ongoing;
            let elapsed_ms = match is_open {
                true => txn.metadata.elapsed_ms(),
                false => self.log_clock.elapsed_since_ms(txn.since_ms),
            };
            txn.since_ms = now_ms.saturating_sub(elapsed_ms);
            txn.metadata.start_ms = txn.metadata.start_ms.min(now_ms);
            if is_open {
                txn.metadata = txn.with_progress(now_ms);
            }
        }
    }

    /// Rewrites the open transactions that have had no write for an interval. The next scan retries
    /// a failed write.
    fn record_progress(&mut self, now_ms: i64) {
        let is_due = |txn: &Transaction| {
            let written_ms = txn.since_ms.saturating_add(txn.metadata.elapsed_ms());
            now_ms.saturating_sub(written_ms) >= PROGRESS_INTERVAL_MS
        };
        for id in self.ids_where(|txn| txn.metadata.state == State::Ongoing && is_due(txn)) {
            let next = self.transactions[&id].with_progress(now_ms);
            // Cannot fail: the same partitions were encoded before.
            let _ = self.write(&id, Some(next), Completion::Add { tokens: Vec::new() });
        }
    }

    fn handle_timeouts(&mut self, now_ms: i64) {
        for id in self.ids_where(|txn| txn.deadline_ms().is_some_and(|due_ms| due_ms <= now_ms)) {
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
        for id in self.ids_where(|txn| txn.metadata.state.is_idle() && txn.since_ms <= cutoff_ms) {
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
        let deadlines = |txn: &Transaction| [txn.deadline_ms(), txn.marker_deadline_ms];
        let next = open.flat_map(deadlines).flatten().min();
        self.next_timeout_ms = next.unwrap_or(i64::MAX);
    }

    pub(super) fn schedule_retry(&mut self, now_ms: i64) {
        self.next_timeout_ms = self.next_timeout_ms.min(now_ms.saturating_add(RETRY_MS));
    }
}

impl Transaction {
    /// Returns when an open transaction times out.
    pub(super) fn deadline_ms(&self) -> Option<i64> {
        let end_ms = self.since_ms.saturating_add(i64::from(self.metadata.timeout_ms));
        (self.metadata.state == State::Ongoing).then_some(end_ms)
    }

    /// Returns the state of an open transaction with its elapsed time brought up to date.
    pub(super) fn with_progress(&self, now_ms: i64) -> Metadata {
        let elapsed_ms = now_ms.saturating_sub(self.since_ms);
        let update_ms = self.metadata.start_ms.saturating_add(elapsed_ms);
        Metadata { update_ms, ..self.metadata.clone() }
    }
}

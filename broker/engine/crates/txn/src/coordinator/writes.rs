//! In-flight writes and their completion handlers.

use super::partitions::Add;
use super::Coordinator;
use crate::api::{Effect, Markers, Producer, Request, Response, Token, WriteError, WriteId};
use crate::state::{Metadata, State, NO_EPOCH, TRANSACTION_V2};

#[derive(Debug)]
pub(super) struct PendingWrite {
    /// The state after the write; `None` for a tombstone.
    pub next: Option<Metadata>,
    pub completion: Completion,
}

/// The operation to finish when a write completes.
#[derive(Clone, Debug)]
pub(super) enum Completion {
    Init {
        token: Token,
    },
    /// Queued requests can share one write. Has no tokens if it only records the elapsed time.
    Add {
        tokens: Vec<Token>,
    },
    /// Has no token if a timeout or a new producer instance aborted the transaction.
    End {
        token: Option<Token>,
    },
    Complete,
    Expire,
}

impl Completion {
    /// Returns the requests that are waiting for this write.
    pub fn tokens(&self) -> Vec<Token> {
        match self {
            Completion::Init { token } => vec![*token],
            Completion::Add { tokens } => tokens.clone(),
            Completion::End { token } => token.iter().copied().collect(),
            Completion::Complete | Completion::Expire => Vec::new(),
        }
    }
}

impl Coordinator {
    /// Reports the outcome of an append. Outcomes must be reported in append order.
    pub fn appended(
        &mut self,
        now_ms: i64,
        write: WriteId,
        outcome: Result<(), WriteError>,
    ) -> Vec<Effect> {
        let Some(id) = self.writes.remove(&write) else { return Vec::new() };
        let pending = self.transactions.get_mut(&id).and_then(|txn| txn.pending.take());
        let PendingWrite { next, completion } = pending.expect("a write in flight is pending");
        match outcome {
            Ok(()) => self.on_written(now_ms, &id, next, completion),
            Err(error) => self.on_write_failed(now_ms, &id, completion, error),
        }
        self.process_queue(now_ms, &id);
        std::mem::take(&mut self.effects)
    }

    fn on_written(
        &mut self,
        now_ms: i64,
        id: &str,
        next: Option<Metadata>,
        completion: Completion,
    ) {
        let Some(txn) = self.transactions.get_mut(id) else { return };
        let Some(next) = next else { return self.remove(now_ms, id) };
        txn.since_ms = match (txn.metadata.state, next.state) {
            (State::Ongoing, State::Ongoing) => txn.since_ms,
            (_, State::Ongoing) => next.start_ms,
            _ => now_ms,
        };
        txn.metadata = next;
        txn.retry_completion = false;
        txn.marker_deadline_ms = None;
        let (producer, next_producer) = (txn.metadata.producer(), txn.metadata.producer_after());
        match completion {
            Completion::Init { token } => self.reply(Some(token), Response::Producer(producer)),
            Completion::Add { tokens } => {
                let deadline_ms = txn.deadline_ms().unwrap_or(i64::MAX);
                self.next_timeout_ms = self.next_timeout_ms.min(deadline_ms);
                for token in tokens {
                    self.reply(Some(token), Response::Added);
                }
            }
            Completion::End { token } => {
                self.reply(token, Response::Producer(next_producer));
                self.write_markers(now_ms, id);
            }
            Completion::Complete | Completion::Expire => {}
        }
    }

    fn on_write_failed(
        &mut self,
        now_ms: i64,
        id: &str,
        completion: Completion,
        error: WriteError,
    ) {
        for token in completion.tokens() {
            self.reply(Some(token), Response::Rejected(error.code()));
        }
        let Some(txn) = self.transactions.get_mut(id) else { return };
        match completion {
            Completion::Complete => txn.retry_completion = true,
            // The ID was never persisted.
            Completion::Init { .. } if txn.metadata.epoch == NO_EPOCH => {
                return self.remove(now_ms, id);
            }
            _ => {}
        }
        self.schedule_retry(now_ms);
    }

    /// Forgets a transactional ID and reroutes its queued requests.
    fn remove(&mut self, now_ms: i64, id: &str) {
        let Some(txn) = self.transactions.remove(id) else { return };
        assert!(txn.pending.is_none(), "cannot remove an ID with a write in flight");
        for (token, request) in txn.waiting {
            self.route(now_ms, token, request);
        }
    }

    fn reply(&mut self, token: Option<Token>, response: Response) {
        let reply = token.map(|token| Effect::Reply { token, response });
        self.effects.extend(reply);
    }

    /// Processes queued requests until one starts a write.
    fn process_queue(&mut self, now_ms: i64, id: &str) {
        while let Some(txn) = self.transactions.get_mut(id).filter(|txn| txn.pending.is_none()) {
            let Some((_, first)) = txn.waiting.front() else { return };
            if txn.waits_for_markers(first) {
                return self.start_marker_wait(now_ms, id);
            }
            let Some((token, request)) = txn.waiting.pop_front() else { return };
            match request {
                Request::Add { producer, partitions, transaction_v2, groups_below, .. } => {
                    let add = Add { producer, partitions, transaction_v2, groups_below };
                    self.add_batched(now_ms, token, id, add);
                }
                request => self.route(now_ms, token, request),
            }
        }
    }

    /// Requests the markers of a prepared transaction.
    pub(super) fn write_markers(&mut self, now_ms: i64, id: &str) {
        let txn = &self.transactions[id];
        assert!(txn.metadata.state.is_prepared(), "markers must follow a durable decision");
        if txn.metadata.partitions.is_empty() {
            self.complete(now_ms, id);
            return;
        }
        self.effects.push(Effect::WriteMarkers(Markers {
            transactional_id: id.to_owned(),
            producer: txn.metadata.producer(),
            commit: txn.metadata.state == State::PrepareCommit,
            transaction_v2: txn.metadata.client_version >= TRANSACTION_V2,
            partitions: txn.metadata.partitions.clone(),
            groups_below: txn.metadata.groups_below,
            decided_ms: txn.metadata.update_ms,
        }));
    }

    /// Reports that all markers for this producer ID and epoch are durable.
    pub fn markers_written(&mut self, now_ms: i64, id: &str, producer: Producer) -> Vec<Effect> {
        let is_current = self.transactions.get(id).is_some_and(|txn| {
            txn.metadata.state.is_prepared()
                && txn.metadata.producer() == producer
                && txn.pending.is_none()
        });
        if is_current {
            self.complete(now_ms, id);
        }
        std::mem::take(&mut self.effects)
    }

    pub(super) fn complete(&mut self, now_ms: i64, id: &str) {
        let Some(txn) = self.transactions.get(id) else { return };
        let next = txn.metadata.complete(now_ms);
        // Cannot fail: the same record was encoded before, with partitions.
        let _ = self.write(id, Some(next), Completion::Complete);
    }
}

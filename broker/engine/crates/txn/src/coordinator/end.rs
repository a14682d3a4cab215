//! EndTxn handling: persist the decision, respond, then write the markers.

use headrace_wire::ErrorCode;

use super::writes::Completion;
use super::Coordinator;
use crate::api::{Producer, Response, Token};
use crate::state::{Metadata, State, NO_EPOCH, NO_PRODUCER_ID, TRANSACTION_V2};

pub(super) struct Params {
    pub producer: Producer,
    pub commit: bool,
    pub transaction_v2: bool,
    pub fresh_id: Option<i64>,
}

impl Coordinator {
    /// Returns the response, or `None` if it is deferred until a write completes.
    pub(super) fn end(
        &mut self,
        now_ms: i64,
        token: Token,
        id: &str,
        params: Params,
    ) -> Option<Response> {
        let Some(txn) = self.transactions.get(id) else {
            return Some(Response::Rejected(ErrorCode::InvalidProducerIdMapping));
        };
        let metadata = &txn.metadata;
        let outcome = match params.transaction_v2 {
            true => validate_v2(metadata, &params),
            false => validate_v1(metadata, &params),
        };
        let state = match outcome {
            Ok(EndAction::Prepare(state)) => state,
            Ok(EndAction::Done) => return Some(Response::Producer(metadata.producer_after())),
            Err(code) => return Some(Response::Rejected(code)),
        };
        let mut next = Metadata { state, update_ms: now_ms, ..metadata.clone() };
        if metadata.state != State::Ongoing {
            // No partitions were added, so the abort only bumps the epoch.
            next.partitions.clear();
            next.start_ms = now_ms;
        }
        next.client_version = if params.transaction_v2 { TRANSACTION_V2 } else { 0 };
        if params.transaction_v2 {
            if metadata.is_exhausted() {
                let Some(fresh_id) = params.fresh_id else {
                    return Some(Response::NeedsProducerId);
                };
                next.next_producer_id = fresh_id;
            }
            (next.epoch, next.last_epoch) = (metadata.epoch.saturating_add(1), metadata.epoch);
        }
        self.write(id, Some(next), Completion::End { token: Some(token) })
    }

    /// Aborts the open transaction with a bumped epoch, which fences its producer.
    pub(super) fn fence(&mut self, now_ms: i64, id: &str) {
        let Some(txn) = self.transactions.get(id) else { return };
        let next = Metadata {
            state: State::PrepareAbort,
            epoch: txn.metadata.epoch.saturating_add(1),
            last_epoch: NO_EPOCH,
            next_producer_id: NO_PRODUCER_ID,
            update_ms: now_ms,
            ..txn.metadata.clone()
        };
        // Cannot fail: the same partitions were encoded before.
        let _ = self.write(id, Some(next), Completion::End { token: None });
    }
}

#[derive(Debug, PartialEq, Eq)]
enum EndAction {
    Prepare(State),
    /// The request is a retry of a completed EndTxn.
    Done,
}

fn prepare(commit: bool) -> EndAction {
    EndAction::Prepare(if commit { State::PrepareCommit } else { State::PrepareAbort })
}

/// Transaction version 1: the epoch does not change, so a retry looks like the original request.
fn validate_v1(metadata: &Metadata, params: &Params) -> Result<EndAction, ErrorCode> {
    if params.producer.id != metadata.producer_id {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    if params.producer.epoch != metadata.epoch {
        return Err(ErrorCode::ProducerFenced);
    }
    match (metadata.state, params.commit) {
        (State::Ongoing, commit) => Ok(prepare(commit)),
        (State::CompleteCommit, true) | (State::CompleteAbort, false) => Ok(EndAction::Done),
        // Markers are in flight. The request is validated when the client retries.
        (State::PrepareCommit | State::PrepareAbort, _) => Err(ErrorCode::ConcurrentTransactions),
        _ => Err(ErrorCode::InvalidTxnState),
    }
}

/// Transaction version 2 (KIP-890): every EndTxn bumps the epoch, so the previous epoch indicates a
/// retry and the current epoch a new transaction.
fn validate_v2(metadata: &Metadata, params: &Params) -> Result<EndAction, ErrorCode> {
    if metadata.state.is_prepared() {
        // The previous transaction is still completing. The producer is validated on retry.
        return Err(ErrorCode::ConcurrentTransactions);
    }
    let bumped = metadata.was_bumped_from(params.producer.epoch);
    let replaced = metadata.was_replaced_from(params.producer);
    let same_epoch = params.producer.epoch == metadata.epoch;
    if params.producer.id != metadata.producer_id && !replaced {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    let valid = match metadata.state {
        State::CompleteCommit | State::CompleteAbort => bumped || replaced || same_epoch,
        _ => same_epoch,
    };
    if !valid {
        return Err(ErrorCode::ProducerFenced);
    }
    let is_retry = bumped || replaced;
    match (metadata.state, params.commit) {
        (State::Ongoing, commit) => Ok(prepare(commit)),
        (State::CompleteCommit, true) | (State::CompleteAbort, false) if is_retry => {
            Ok(EndAction::Done)
        }
        // The coordinator has aborted it after a timeout. INVALID_TXN_STATE would be fatal.
        (State::CompleteAbort, true) if is_retry => Err(ErrorCode::ProducerFenced),
        // A producer may abort even if it sent nothing, since it may not know whether it did.
        (State::Empty, false) => Ok(prepare(false)),
        (State::CompleteCommit | State::CompleteAbort, false) if !is_retry => Ok(prepare(false)),
        _ => Err(ErrorCode::InvalidTxnState),
    }
}

//! InitProducerId handling: takeover by a new producer instance (KIP-98) and recovery from an error
//! (KIP-360).

use headrace_wire::ErrorCode;

use super::writes::Completion;
use super::{Coordinator, Transaction};
use crate::api::{Producer, Response, Token};
use crate::state::{Metadata, Partitions, State, LAST_EPOCH, NO_EPOCH};

pub(super) struct Params {
    pub timeout_ms: i32,
    pub expected: Option<Producer>,
    pub fresh_id: Option<i64>,
}

impl Coordinator {
    /// Returns the response, or `None` if it is deferred until a write completes.
    pub(super) fn init(
        &mut self,
        now_ms: i64,
        token: Token,
        id: &str,
        params: Params,
    ) -> Option<Response> {
        if !(1..=self.config.max_timeout_ms).contains(&params.timeout_ms) {
            return Some(Response::Rejected(ErrorCode::InvalidTransactionTimeout));
        }
        if !self.transactions.contains_key(id) {
            let Some(fresh_id) = params.fresh_id else { return Some(Response::NeedsProducerId) };
            let new = Transaction::new(Metadata::new(fresh_id), now_ms);
            self.transactions.insert(id.to_owned(), new);
        }
        let metadata = &self.transactions.get(id)?.metadata;
        if params.expected.is_some_and(|expected| !is_valid_producer(metadata, expected)) {
            return Some(Response::Rejected(ErrorCode::ProducerFenced));
        }
        match metadata.state {
            State::PrepareCommit | State::PrepareAbort => {
                Some(Response::Rejected(ErrorCode::ConcurrentTransactions))
            }
            State::Ongoing => {
                // The abort fences the old producer, and the new one retries.
                self.fence(now_ms, id);
                Some(Response::Rejected(ErrorCode::ConcurrentTransactions))
            }
            State::Empty | State::CompleteCommit | State::CompleteAbort => {
                let is_retired = metadata.producer_id < self.config.min_producer_id;
                match next_metadata(metadata, now_ms, &params, is_retired) {
                    Ok(next) => self.write(id, Some(next), Completion::Init { token }),
                    Err(response) => Some(response),
                }
            }
        }
    }
}

/// Returns whether `expected` has the current producer ID, or the previous one with an exhausted
/// epoch.
fn is_valid_producer(metadata: &Metadata, expected: Producer) -> bool {
    metadata.epoch == NO_EPOCH
        || expected.id == metadata.producer_id
        || (expected.id == metadata.previous_producer_id && expected.epoch >= LAST_EPOCH)
}

fn next_metadata(
    metadata: &Metadata,
    now_ms: i64,
    params: &Params,
    is_retired: bool,
) -> Result<Metadata, Response> {
    let expected = params.expected.map(|producer| producer.epoch);
    let next = Metadata {
        timeout_ms: params.timeout_ms,
        state: State::Empty,
        partitions: Partitions::new(),
        start_ms: -1,
        update_ms: now_ms,
        client_version: 0,
        ..metadata.clone()
    };
    let is_current = expected.is_none_or(|epoch| epoch == metadata.epoch);
    if (metadata.is_exhausted() && is_current) || (is_retired && expected.is_none()) {
        let fresh_id = params.fresh_id.ok_or(Response::NeedsProducerId)?;
        return Ok(Metadata {
            producer_id: fresh_id,
            previous_producer_id: metadata.producer_id,
            epoch: 0,
            last_epoch: if expected.is_some() { metadata.epoch } else { NO_EPOCH },
            ..next
        });
    }
    match expected {
        // A new instance invalidates the previous epoch.
        None => Ok(Metadata { epoch: metadata.epoch + 1, last_epoch: NO_EPOCH, ..next }),
        Some(epoch) if metadata.epoch == NO_EPOCH || epoch == metadata.epoch => {
            Ok(Metadata { epoch: metadata.epoch + 1, last_epoch: metadata.epoch, ..next })
        }
        // A retry after a lost response. A takeover would have cleared `last_epoch`.
        Some(epoch) if epoch == metadata.last_epoch => Ok(next),
        Some(_) => Err(Response::Rejected(ErrorCode::ProducerFenced)),
    }
}

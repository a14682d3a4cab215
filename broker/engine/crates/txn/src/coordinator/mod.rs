//! The coordinator of one `__transaction_state` partition.
//!
//! This file routes requests to the handler modules and tracks writes. A transactional ID has at
//! most one write in flight, and requests queue behind it.

mod end;
mod idle;
mod init;
mod partitions;
mod time;
mod writes;

use std::collections::{BTreeMap, VecDeque};

use headrace_wire::{DecodeError, ErrorCode};

use crate::api::{
    Config, Description, Effect, Horizon, Producer, Request, Response, Token, TransactionListing,
    WriteId,
};
use crate::records::{decode_key, encode_key, Record};
use crate::state::{Metadata, State};
use idle::LogClock;
use writes::{Completion, PendingWrite};

/// The maximum length of a transactional ID. Records store it with a 16-bit length.
pub const MAX_ID_BYTES: usize = i16::MAX as usize;
/// The maximum number of queued requests per transactional ID.
const MAX_WAITING: usize = 64;

/// The state of one transactional ID.
#[derive(Debug)]
struct Transaction {
    /// The durable state.
    metadata: Metadata,
    /// When the open transaction started, or else when the ID was last updated, by this
    /// coordinator's clock. Until loading ends, it is a reading of the [`LogClock`].
    since_ms: i64,
    /// The in-flight write.
    pending: Option<PendingWrite>,
    waiting: VecDeque<(Token, Request)>,
    /// Whether the markers are written but the completion record failed and must be retried.
    retry_completion: bool,
    /// The deadline of requests that are waiting for markers, if any.
    marker_deadline_ms: Option<i64>,
}

impl Transaction {
    fn new(metadata: Metadata, since_ms: i64) -> Self {
        let waiting = VecDeque::new();
        Transaction {
            metadata,
            since_ms,
            pending: None,
            waiting,
            retry_completion: false,
            marker_deadline_ms: None,
        }
    }

    /// Returns whether to queue the request until the previous transaction's markers are written.
    /// That is much faster than the client's retry backoff.
    fn waits_for_markers(&self, request: &Request) -> bool {
        let is_current = |producer: &Producer| *producer == self.metadata.producer();
        self.metadata.state.is_prepared()
            && matches!(request, Request::Add { producer, .. } if is_current(producer))
    }
}

/// Manages the transactional IDs of one `__transaction_state` partition.
///
/// Methods take the time in Unix milliseconds and return effects for the caller to apply. Every
/// request gets exactly one response: immediately, after its own or the preceding write, or from
/// [`Coordinator::resign`].
///
/// The time must advance with a monotonic clock, except through [`Coordinator::step_clock`].
#[derive(Debug)]
pub struct Coordinator {
    config: Config,
    transactions: BTreeMap<String, Transaction>,
    /// The transactional ID of each in-flight write.
    writes: BTreeMap<WriteId, String>,
    next_write: WriteId,
    effects: Vec<Effect>,
    /// A lower bound on the next timeout or retry.
    next_timeout_ms: i64,
    next_progress_ms: i64,
    next_expiry_ms: i64,
    loaded_ms: i64,
    log_clock: LogClock,
}

impl Coordinator {
    /// Creates an empty coordinator. Use [`Coordinator::load`] to restore state from the log.
    pub fn new(config: Config, now_ms: i64) -> Self {
        Coordinator {
            config,
            transactions: BTreeMap::new(),
            writes: BTreeMap::new(),
            next_write: 1,
            effects: Vec::new(),
            next_timeout_ms: i64::MAX,
            loaded_ms: now_ms,
            log_clock: LogClock::default(),
            next_progress_ms: now_ms.saturating_add(time::PROGRESS_INTERVAL_MS),
            next_expiry_ms: now_ms.saturating_add(time::EXPIRY_INTERVAL_MS),
        }
    }

    /// Applies new settings to subsequent requests.
    pub fn configure(&mut self, config: Config) {
        self.config = config;
    }

    pub fn state(&self, transactional_id: &str) -> Option<State> {
        self.transactions.get(transactional_id).map(|txn| txn.metadata.state)
    }

    pub fn handle(&mut self, now_ms: i64, token: Token, request: Request) -> Vec<Effect> {
        self.route(now_ms, token, request);
        std::mem::take(&mut self.effects)
    }

    fn route(&mut self, now_ms: i64, token: Token, request: Request) {
        let id = request.transactional_id().unwrap_or_default();
        let error = match &request {
            Request::Describe(_) | Request::List | Request::Horizon => None,
            _ if id.is_empty() || id.len() > MAX_ID_BYTES => Some(ErrorCode::InvalidRequest),
            _ => match self.transactions.get_mut(id) {
                Some(txn) if txn.pending.is_some() && txn.waiting.len() < MAX_WAITING => {
                    txn.waiting.push_back((token, request));
                    return;
                }
                Some(txn) if txn.pending.is_some() => Some(ErrorCode::ConcurrentTransactions),
                Some(txn) if txn.waits_for_markers(&request) && txn.waiting.len() < MAX_WAITING => {
                    let id = id.to_owned();
                    txn.waiting.push_back((token, request));
                    self.start_marker_wait(now_ms, &id);
                    return;
                }
                _ => None,
            },
        };
        let response = match (error, request) {
            (Some(code), _) => Some(Response::Rejected(code)),
            (None, Request::Init { transactional_id, timeout_ms, expected, fresh_id }) => {
                let params = init::Params { timeout_ms, expected, fresh_id };
                self.init(now_ms, token, &transactional_id, params)
            }
            (
                None,
                Request::Add {
                    transactional_id,
                    producer,
                    partitions,
                    transaction_v2,
                    groups_below,
                },
            ) => {
                let add = partitions::Add { producer, partitions, transaction_v2, groups_below };
                self.add(now_ms, vec![token], &transactional_id, add)
            }
            (None, Request::Verify { transactional_id, producer, partitions }) => {
                Some(self.verify(&transactional_id, producer, &partitions))
            }
            (
                None,
                Request::End { transactional_id, producer, commit, transaction_v2, fresh_id },
            ) => {
                let params = end::Params { producer, commit, transaction_v2, fresh_id };
                self.end(now_ms, token, &transactional_id, params)
            }
            (None, Request::Describe(id)) => Some(self.describe(&id)),
            (None, Request::List) => Some(Response::List(self.list())),
            (None, Request::Horizon) => Some(Response::Horizon(self.horizon(now_ms))),
        };
        if let Some(response) = response {
            self.effects.push(Effect::Reply { token, response });
        }
    }

    fn describe(&self, id: &str) -> Response {
        let Some(txn) = self.transactions.get(id) else {
            return Response::Rejected(ErrorCode::TransactionalIdNotFound);
        };
        Response::Description(Description {
            state: txn.metadata.state,
            timeout_ms: txn.metadata.timeout_ms,
            start_ms: txn.metadata.start_ms,
            producer: txn.metadata.producer(),
            partitions: txn.metadata.partitions.clone(),
        })
    }

    fn list(&self) -> Vec<TransactionListing> {
        let listed = self.transactions.iter().map(|(id, txn)| TransactionListing {
            transactional_id: id.clone(),
            producer_id: txn.metadata.producer_id,
            state: txn.metadata.state,
            start_ms: txn.metadata.start_ms,
        });
        listed.collect()
    }

    fn horizon(&self, now_ms: i64) -> Horizon {
        let states = self.transactions.values().flat_map(|txn| {
            [Some(&txn.metadata), txn.pending.as_ref().and_then(|pending| pending.next.as_ref())]
        });
        let commits = states.flatten().filter(|metadata| metadata.state == State::PrepareCommit);
        let unsettled_ms = commits.fold((now_ms, now_ms), |(from_ms, to_ms), metadata| {
            (from_ms.min(metadata.update_ms), to_ms.max(metadata.update_ms))
        });
        Horizon { loaded_ms: self.loaded_ms, now_ms, unsettled_ms }
    }

    /// Replays a record. Call in log order, before handling requests.
    ///
    /// # Errors
    /// Fails if the record is malformed. The state is unchanged and loading can continue.
    pub fn load(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), DecodeError> {
        assert!(self.writes.is_empty(), "loading must precede all writes");
        let id = decode_key(key)?;
        match value {
            Some(value) => {
                let metadata = Metadata::decode(value)?;
                let since_ms = match metadata.state {
                    // Its update time can lag behind the wall clock.
                    State::Ongoing => 0,
                    _ => self.log_clock.advance(metadata.update_ms),
                };
                self.transactions.insert(id, Transaction::new(metadata, since_ms));
            }
            None => {
                self.transactions.remove(&id);
            }
        }
        Ok(())
    }

    /// Finishes loading. Resends the markers of prepared transactions; open ones get the part of
    /// their timeout that remained at their last write.
    pub fn loaded(&mut self, now_ms: i64) -> Vec<Effect> {
        assert!(self.writes.is_empty(), "loading must precede all writes");
        self.loaded_ms = now_ms;
        self.resume_timers(now_ms);
        for id in self.ids_where(|txn| txn.metadata.state.is_prepared()) {
            self.write_markers(now_ms, &id);
        }
        self.schedule_timeouts();
        std::mem::take(&mut self.effects)
    }

    /// Handles loss of leadership: fails all pending requests with `code` and unloads all state.
    pub fn resign(&mut self, code: ErrorCode) -> Vec<Effect> {
        self.writes.clear();
        for txn in std::mem::take(&mut self.transactions).into_values() {
            let writing = txn.pending.into_iter().flat_map(|pending| pending.completion.tokens());
            let waiting = txn.waiting.into_iter().map(|(token, _)| token);
            for token in writing.chain(waiting) {
                let response = Response::Rejected(code);
                self.effects.push(Effect::Reply { token, response });
            }
        }
        std::mem::take(&mut self.effects)
    }

    /// Starts writing `next`. Returns an error response if the record cannot be encoded.
    fn write(
        &mut self,
        id: &str,
        next: Option<Metadata>,
        completion: Completion,
    ) -> Option<Response> {
        let record = || -> Result<Record, headrace_wire::EncodeError> {
            let value = next.as_ref().map(Metadata::encode).transpose()?;
            Ok(Record { key: encode_key(id)?, value })
        };
        let (Ok(record), Some(txn)) = (record(), self.transactions.get_mut(id)) else {
            return Some(Response::Rejected(ErrorCode::UnknownServerError));
        };
        assert!(txn.pending.is_none(), "one write at a time for each transactional ID");
        let (from, to) = (txn.metadata.state, next.as_ref().map(|next| next.state));
        assert!(from.allows(to), "invalid transition from {from:?} to {to:?}");
        let write = self.next_write;
        self.next_write += 1;
        self.writes.insert(write, id.to_owned());
        txn.pending = Some(PendingWrite { next, completion });
        self.effects.push(Effect::Append { write, record });
        None
    }
}

//! The state of a transactional ID.
//!
//! ```text
//!           add partitions           EndTxn, timeout                  markers written
//!   Empty ─────────────────▶ Ongoing ───────────────▶ PrepareCommit ───────────────▶
//!   CompleteCommit
//!     ▲                         ▲                     PrepareAbort                   CompleteAbort
//!     │                         └──────────────────── add partitions ─────────────────────┤
//!     └────────────────────────────────────────────── InitProducerId ─────────────────────┘
//! ```
//!
//! Each transition creates a new [`Metadata`], which takes effect once it is durable.

use std::collections::{BTreeMap, BTreeSet};

use crate::api::Producer;

/// Partition indexes by topic.
pub type Partitions = BTreeMap<String, BTreeSet<i32>>;

/// An unassigned or unknown epoch.
pub(crate) const NO_EPOCH: i16 = -1;
/// The epoch at which a producer ID is exhausted. `i16::MAX` is reserved for its final markers.
pub(crate) const LAST_EPOCH: i16 = i16::MAX - 1;
pub(crate) const NO_PRODUCER_ID: i64 = -1;
/// The transaction version that bumps the epoch after every transaction (KIP-890).
pub(crate) const TRANSACTION_V2: i16 = 2;

/// A transaction's state. The names and values match Apache Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum State {
    /// No transaction since the producer was initialized.
    Empty = 0,
    /// Partitions were added.
    Ongoing = 1,
    /// Commit markers are being written.
    PrepareCommit = 2,
    /// Abort markers are being written.
    PrepareAbort = 3,
    CompleteCommit = 4,
    CompleteAbort = 5,
}

impl State {
    pub const ALL: [State; 6] = [
        State::Empty,
        State::Ongoing,
        State::PrepareCommit,
        State::PrepareAbort,
        State::CompleteCommit,
        State::CompleteAbort,
    ];

    /// Returns the state name reported to clients.
    pub fn name(self) -> &'static str {
        match self {
            State::Empty => "Empty",
            State::Ongoing => "Ongoing",
            State::PrepareCommit => "PrepareCommit",
            State::PrepareAbort => "PrepareAbort",
            State::CompleteCommit => "CompleteCommit",
            State::CompleteAbort => "CompleteAbort",
        }
    }

    /// Returns whether the outcome is decided but markers are still outstanding.
    pub(crate) fn is_prepared(self) -> bool {
        matches!(self, State::PrepareCommit | State::PrepareAbort)
    }

    /// Returns whether no transaction is open or completing.
    pub(crate) fn is_idle(self) -> bool {
        matches!(self, State::Empty | State::CompleteCommit | State::CompleteAbort)
    }

    /// Returns whether `next` may follow this state. `None` stands for the ID's removal.
    pub(crate) fn allows(self, next: Option<State>) -> bool {
        match next {
            None | Some(State::Empty) => self.is_idle(),
            // With transaction version 2, a producer may abort a transaction that it never opened.
            Some(State::Ongoing | State::PrepareAbort) => !self.is_prepared(),
            Some(State::PrepareCommit) => self == State::Ongoing,
            Some(State::CompleteCommit) => self == State::PrepareCommit,
            Some(State::CompleteAbort) => self == State::PrepareAbort,
        }
    }
}

/// The persistent state of a transactional ID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Metadata {
    pub producer_id: i64,
    /// The exhausted producer ID that `producer_id` replaced.
    pub previous_producer_id: i64,
    /// The producer ID to switch to when the current transaction completes.
    pub next_producer_id: i64,
    pub epoch: i16,
    /// The previous epoch, if a retry may still use it. Not persisted.
    pub last_epoch: i16,
    /// The transaction timeout.
    pub timeout_ms: i32,
    pub state: State,
    pub partitions: Partitions,
    /// See [`crate::Request::Add`]. Not persisted, so 0 after loading.
    pub groups_below: u64,
    /// The Unix time at which the transaction started; -1 if there is none.
    pub start_ms: i64,
    /// The Unix time of the last update. While a transaction is open, it is `start_ms` plus the
    /// time that coordinators have measured since, which excludes failovers and clock steps.
    pub update_ms: i64,
    /// The transaction version of the client that made the last update.
    pub client_version: i16,
}

impl Metadata {
    pub(crate) fn new(producer_id: i64) -> Self {
        Metadata {
            producer_id,
            previous_producer_id: NO_PRODUCER_ID,
            next_producer_id: NO_PRODUCER_ID,
            epoch: NO_EPOCH,
            last_epoch: NO_EPOCH,
            timeout_ms: 0,
            state: State::Empty,
            partitions: Partitions::new(),
            groups_below: 0,
            start_ms: -1,
            update_ms: -1,
            client_version: 0,
        }
    }

    pub(crate) fn producer(&self) -> Producer {
        Producer { id: self.producer_id, epoch: self.epoch }
    }

    /// Returns the producer ID and epoch that apply once the current transaction completes.
    pub(crate) fn producer_after(&self) -> Producer {
        match self.next_producer_id {
            NO_PRODUCER_ID => self.producer(),
            id => Producer { id, epoch: 0 },
        }
    }

    /// Returns how long the open transaction had run when this state was written.
    pub(crate) fn elapsed_ms(&self) -> i64 {
        self.update_ms.saturating_sub(self.start_ms).max(0)
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.epoch >= LAST_EPOCH
    }

    /// Returns whether `epoch` is from a producer that missed the last epoch bump.
    pub(crate) fn was_bumped_from(&self, epoch: i16) -> bool {
        epoch != i16::MAX && self.epoch == epoch + 1
    }

    /// Returns whether `producer` missed the response that replaced its ID.
    pub(crate) fn was_replaced_from(&self, producer: Producer) -> bool {
        self.previous_producer_id == producer.id && producer.epoch == LAST_EPOCH && self.epoch == 0
    }

    /// Returns the state to persist once all markers are written.
    pub(crate) fn complete(&self, now_ms: i64) -> Metadata {
        let state = match self.state {
            State::PrepareCommit => State::CompleteCommit,
            _ => State::CompleteAbort,
        };
        let after = self.producer_after();
        let replaced = after.id != self.producer_id;
        Metadata {
            producer_id: after.id,
            epoch: after.epoch,
            previous_producer_id: if replaced {
                self.producer_id
            } else {
                self.previous_producer_id
            },
            next_producer_id: NO_PRODUCER_ID,
            state,
            partitions: Partitions::new(),
            update_ms: now_ms,
            ..self.clone()
        }
    }
}

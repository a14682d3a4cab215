//! The coordinator's inputs and outputs.

use headrace_wire::ErrorCode;

use crate::records::Record;
use crate::state::{Partitions, State};

/// Correlates a request with its response. Chosen by the caller and never reused.
pub type Token = u64;

/// Identifies an append in [`crate::Coordinator::appended`].
pub type WriteId = u64;

/// Transaction coordinator settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Config {
    /// `transaction.max.timeout.ms`
    pub max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`
    pub id_expiration_ms: i64,
    /// Lower producer IDs are replaced when a new instance starts.
    pub min_producer_id: i64,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            max_timeout_ms: 900_000,
            id_expiration_ms: 7 * 24 * 60 * 60 * 1000,
            min_producer_id: 0,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Producer {
    pub id: i64,
    pub epoch: i16,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// InitProducerId: takes over the transactional ID and aborts any open transaction.
    Init {
        transactional_id: String,
        /// The transaction timeout.
        timeout_ms: i32,
        /// The producer's current ID and epoch, if it is recovering from an error (KIP-360).
        expected: Option<Producer>,
        /// An unused producer ID, if the caller has one available.
        fresh_id: Option<i64>,
    },
    /// AddPartitionsToTxn and AddOffsetsToTxn.
    Add {
        transactional_id: String,
        producer: Producer,
        partitions: Partitions,
        /// Whether the client uses transaction version 2 (KIP-890).
        transaction_v2: bool,
        /// An exclusive upper bound on the partitions' replica group IDs. Distinguishes them from
        /// the partitions of a recreated topic.
        groups_below: u64,
    },
    /// Checks that the partitions belong to the open transaction.
    Verify {
        transactional_id: String,
        producer: Producer,
        partitions: Partitions,
    },
    /// EndTxn.
    End {
        transactional_id: String,
        producer: Producer,
        /// `false` to abort.
        commit: bool,
        /// Whether the client uses transaction version 2 (KIP-890).
        transaction_v2: bool,
        /// As in [`Request::Init`].
        fresh_id: Option<i64>,
    },
    /// DescribeTransactions for one transactional ID.
    Describe(String),
    /// ListTransactions.
    List,
    Horizon,
}

impl Request {
    /// Returns the transactional ID, if the request concerns one.
    pub fn transactional_id(&self) -> Option<&str> {
        match self {
            Request::Init { transactional_id, .. }
            | Request::Add { transactional_id, .. }
            | Request::Verify { transactional_id, .. }
            | Request::End { transactional_id, .. }
            | Request::Describe(transactional_id) => Some(transactional_id),
            Request::List | Request::Horizon => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// The producer ID and epoch to use after [`Request::Init`] or [`Request::End`].
    Producer(Producer),
    Added,
    /// Lists the requested partitions that are not part of the transaction.
    Verified {
        missing: Partitions,
    },
    Description(Description),
    List(Vec<TransactionListing>),
    Horizon(Horizon),
    /// The caller must retry with a `fresh_id`.
    NeedsProducerId,
    Rejected(ErrorCode),
}

/// Bounds the decision times of the commits whose markers are not all written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Horizon {
    /// Identifies this run of the coordinator, during which its clock never steps.
    pub loaded_ms: i64,
    /// Later decisions have at least this time.
    pub now_ms: i64,
    /// The earliest and the latest of `now_ms` and the times of the unfinished commits.
    pub unsettled_ms: (i64, i64),
}

/// A DescribeTransactions entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    pub state: State,
    /// The transaction timeout.
    pub timeout_ms: i32,
    /// The Unix time at which the current transaction started; -1 if there is none.
    pub start_ms: i64,
    pub producer: Producer,
    /// The partitions of the current transaction.
    pub partitions: Partitions,
}

/// A ListTransactions entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionListing {
    pub transactional_id: String,
    pub producer_id: i64,
    pub state: State,
    /// The Unix time at which the current transaction started; -1 if there is none.
    pub start_ms: i64,
}

/// The markers to write to every partition of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Markers {
    pub transactional_id: String,
    /// The producer, with the epoch that ends the transaction.
    pub producer: Producer,
    /// `false` to abort.
    pub commit: bool,
    /// Whether the epoch was bumped past that of the transaction's records (KIP-890).
    pub transaction_v2: bool,
    pub partitions: Partitions,
    /// See [`Request::Add`]; 0 if unknown.
    pub groups_below: u64,
    /// The time in the decision's record.
    pub decided_ms: i64,
}

/// An action that the caller must perform. Effects must be applied in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    Reply {
        token: Token,
        response: Response,
    },
    /// Append the record with acks=all, after all earlier appends, then call
    /// [`crate::Coordinator::appended`].
    Append {
        write: WriteId,
        record: Record,
    },
    /// Write the markers, retrying indefinitely, then call [`crate::Coordinator::markers_written`].
    WriteMarkers(Markers),
}

/// The reason an append failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// Not enough replicas, a timeout or overload. Clients retry.
    #[error("the transaction state topic is unavailable for writes")]
    NotAvailable,
    #[error("the record exceeds the maximum batch size of the transaction state topic")]
    TooLarge,
}

impl WriteError {
    pub(crate) fn code(self) -> ErrorCode {
        match self {
            WriteError::NotAvailable => ErrorCode::CoordinatorNotAvailable,
            WriteError::TooLarge => ErrorCode::UnknownServerError,
        }
    }
}

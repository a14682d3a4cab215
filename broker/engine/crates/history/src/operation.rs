//! The history format. In a file, each line is one [`Operation`] as JSON.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// A reading of a monotonic clock that all clients share, in any unit.
pub type Time = u64;

/// Something a client did, including all of its retries.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Operation {
    pub client: String,
    pub start: Time,
    /// When the client learned the outcome. Ignored if the outcome is unknown.
    pub end: Time,
    pub outcome: Outcome,
    #[serde(flatten)]
    pub action: Action,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Ok,
    /// The operation definitely had no effect.
    Rejected,
    /// The operation may take effect at any later time.
    Unknown,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Action {
    Produce(Record),
    Read(Read),
    /// Starts an `instance` of a transactional producer, which fences all earlier ones.
    InitProducer {
        transactional_id: String,
        instance: u64,
    },
    /// A transaction without this operation counts as aborted.
    CommitTransaction {
        transaction: u64,
        instance: u64,
    },
    CommitOffset(Commit),
    /// A deposed coordinator may serve stale offsets. During faults, `start` must therefore be the
    /// start of an earlier successful commit on the same connection.
    FetchOffset {
        group: String,
        partition: String,
        value: Option<String>,
    },
    /// Permits the removal of the records below an offset, whatever its outcome.
    DeleteRecords {
        partition: String,
        before: i64,
    },
    /// Declares that a partition is compacted.
    Compacted {
        partition: String,
    },
    /// No fault is injected after `start`.
    FaultsEnded,
}

/// A produced record. IDs, like those of transactions and instances, are unique in a history.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Record {
    pub id: u64,
    /// The topic and partition, such as `orders-0`.
    pub partition: String,
    pub key: Option<String>,
    pub tombstone: bool,
    /// The records of one sequence are written at most once and in order. A sequence is an
    /// idempotent producer's epoch, or a connection whose requests are never retried.
    pub sequence: Option<String>,
    pub transaction: Option<u64>,
    /// The acknowledged offset, if the response had one.
    pub offset: Option<i64>,
}

/// All records that a consumer received between two offsets.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Read {
    pub partition: String,
    pub read_committed: bool,
    pub from: i64,
    /// Exclusive.
    pub to: i64,
    /// Offsets and IDs, in the order received.
    pub records: Vec<(i64, u64)>,
    /// This is a `read_committed` read of the whole partition, after all producers have stopped.
    pub is_final: bool,
    /// If the partition is a mirror, the offsets that its source compacted before they were copied.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub mirror_gaps: BTreeSet<i64>,
}

/// A consumer group's offset commit for one partition.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Commit {
    pub group: String,
    pub partition: String,
    /// Identifies the commit within its group and partition, for example by offset and metadata.
    pub value: String,
    /// The generation or member epoch in which the client owned the partition.
    pub generation: Option<i32>,
    pub transaction: Option<u64>,
}

impl Operation {
    pub(crate) fn is_ok(&self) -> bool {
        self.outcome == Outcome::Ok
    }

    /// Returns the time by which the operation had certainly taken effect.
    pub(crate) fn completed(&self) -> Time {
        if self.is_ok() {
            self.end
        } else {
            Time::MAX
        }
    }
}

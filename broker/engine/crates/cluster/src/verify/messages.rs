//! The queries that the verifying node sends to each replica, and their replies.

use serde::{Deserialize, Serialize};

use crate::image::NodeId;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Query {
    /// Starts a session, which all other queries need.
    Open,
    Position,
    /// Copies the replica's current state into the session.
    CaptureState,
    /// Advances the captured state to `index`, and requests its digest.
    State {
        index: u64,
        log_start: i64,
        from_producer: i64,
    },
    /// Requests the digest of the batches whose last offset is in a prefix of `from..upto`.
    Batches {
        from: i64,
        upto: i64,
        markers_only: bool,
    },
    /// Starts a new key map, for the key hashes from `first_key` on.
    ResetKeys {
        first_key: u128,
    },
    /// Adds the next records below `upto` to the key map.
    ScanKeys {
        upto: i64,
    },
    /// Requests the digest of the keys up to `last_key` whose latest value is in `from..upto`.
    Keys {
        from: i64,
        upto: i64,
        last_key: u128,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    /// Taken after the query has run, so that it reveals any deletion that affected the result.
    pub position: Position,
    pub bytes_read: u64,
    pub body: Body,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub log_start: i64,
    pub high_watermark: i64,
    pub last_stable: i64,
    pub is_leader: bool,
    /// Markers and aborted transactions below this offset may be gone.
    #[serde(default)]
    pub ranges_end: i64,
    /// The tombstone horizon. The replica may have had ranges up to it, and forgotten their aborted
    /// transactions, before it copied a log with fewer ranges.
    #[serde(default)]
    pub horizon: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Body {
    Empty,
    /// The index of the captured state.
    Captured(u64),
    /// `None` if the state cannot be advanced, and has to be captured again.
    State(Option<StateDigest>),
    Range(RangeDigest),
    Scanned(ScanProgress),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateDigest {
    pub voters: Vec<NodeId>,
    pub transactions: u64,
    /// One page of producer IDs and their digests, sorted by ID.
    pub producers: Vec<(i64, u64)>,
    /// The first producer ID of the next page.
    pub next_producer: Option<i64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeDigest {
    /// The lowest offset that contributed. A batch can start before the requested range.
    pub start: i64,
    /// The end of the prefix that the digest covers.
    pub end: i64,
    pub hash: u64,
    /// Compaction has removed records from a batch that was read.
    pub is_compacted: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanProgress {
    pub next_offset: i64,
    /// No record was missing from this offset on.
    pub complete_from: i64,
    /// The highest key hash that the map has room for.
    pub last_key: u128,
}

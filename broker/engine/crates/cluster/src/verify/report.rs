//! The result of comparing a partition's replicas.

use schemars::JsonSchema;
use serde::Serialize;

use crate::image::NodeId;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Verification {
    pub status: VerificationStatus,
    /// The first difference of each kind.
    pub differences: Vec<Difference>,
    /// The replicas that took part until the end.
    pub compared: Vec<NodeId>,
    pub not_compared: Vec<NotCompared>,
    /// The most bytes that any replica read.
    pub bytes_read: u64,
}

// Doc comments on variants would split the generated Python `Literal` into a union.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum VerificationStatus {
    // All replicas were compared, and are equal.
    Equal,
    Different,
    // No difference was found, but some replica was not compared.
    NotCompared,
    // The partition was deleted.
    Deleted,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Difference {
    pub kind: DifferenceKind,
    /// The first differing offsets, as a half-open range. `None` for a difference in state.
    pub offsets: Option<(i64, i64)>,
    /// The replicas that differ from the majority, or all if there is no majority.
    pub nodes: Vec<NodeId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DifferenceKind {
    Records,
    // The latest value of a key in a compacted log.
    Keys,
    Voters,
    // Open and aborted transactions.
    Transactions,
    // The epochs and last batches of producers.
    Producers,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct NotCompared {
    pub node_id: NodeId,
    pub reason: String,
}

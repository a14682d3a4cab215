//! Retention holds, which keep expired records until a reader such as a table has copied them.
//!
//! The control plane sets the same holds on every node, and passes the last ones at startup.

use std::collections::BTreeMap;

use arc_swap::ArcSwap;
use headrace_wire::CollectOrdered;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::image::ReplicaGroupId;

/// Keeps a partition's records from `offset` on, within two limits. DeleteRecords and compaction
/// ignore it.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RetentionHold {
    pub group: ReplicaGroupId,
    pub offset: i64,
    /// How much longer than `retention.ms` a record can stay.
    pub max_ms: i64,
    /// How many bytes the partition can keep in addition.
    pub max_bytes: i64,
}

impl RetentionHold {
    /// Returns the limits of retention for the held records. Negative ones are off.
    pub fn extend(&self, keep_ms: i64, keep_bytes: i64) -> (i64, i64) {
        let add =
            |limit: i64, more: i64| if limit < 0 { limit } else { limit.saturating_add(more) };
        (add(keep_ms, self.max_ms.max(0)), add(keep_bytes, self.max_bytes.max(0)))
    }
}

/// The holds of a node, at most one for each partition.
#[derive(Debug, Default)]
pub struct RetentionHolds(ArcSwap<BTreeMap<ReplicaGroupId, RetentionHold>>);

impl RetentionHolds {
    pub(crate) fn new(holds: &[RetentionHold]) -> Self {
        let new = RetentionHolds::default();
        new.replace(holds);
        new
    }

    pub(crate) fn replace(&self, holds: &[RetentionHold]) {
        let by_group = holds.iter().map(|hold| (hold.group, *hold)).collect_map();
        self.0.store(by_group.into());
    }

    pub(crate) fn get(&self, group: ReplicaGroupId) -> Option<RetentionHold> {
        self.0.load().get(&group).copied()
    }
}

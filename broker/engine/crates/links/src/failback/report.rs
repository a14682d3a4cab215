//! A failback's request, plan and errors.

use std::collections::BTreeMap;

use headrace_cluster::controller::links::LinkSecurity;
use headrace_cluster::ControllerError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::error::LinkError;

const NAMED: usize = 5;

#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FailbackRequest {
    /// The link to create.
    pub name: String,
    /// The hosts and ports of the promoted cluster.
    pub servers: Vec<(String, u16)>,
    pub security: LinkSecurity,
    /// Whether this cluster has lost records that it once had. Needed if the logs cannot show it.
    pub restored: Option<bool>,
    pub dry_run: bool,
}

#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct FailbackPlan {
    /// The topics that become mirrors.
    pub topics: Vec<String>,
    pub partitions: Vec<Divergence>,
    /// The topics that have diverged, and need a resync.
    pub recopied: Vec<String>,
    /// The partitions whose logs do not prove where they part.
    pub uncompared: Vec<String>,
    /// True if the logs show that this cluster has lost records, and otherwise as requested.
    pub restored: Option<bool>,
    pub warnings: Vec<FailbackWarning>,
    /// By topic, an ID that lasts while its records cannot change. A dry run fences nothing.
    pub fences: BTreeMap<String, String>,
    pub operation: Option<u64>,
    /// When the operation's topics became read-only.
    pub fenced_ms: Option<i64>,
}

/// Where a partition's logs part.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Divergence {
    pub topic: String,
    pub partition: i32,
    /// The first offset that the promoted cluster lacks.
    pub diverged_at: i64,
    /// The producer ID and first offset of each transaction that the failover aborted.
    pub aborted: Vec<(i64, i64)>,
    /// The end offset in this cluster.
    pub end: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct FailbackWarning {
    pub cause: WarningCause,
    /// Topics, partitions or principals.
    pub subjects: Vec<String>,
    pub detail: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WarningCause {
    InexactCopy,
    NeverMirrored,
    DeletedThere,
    AclsDiffer,
    LostRecords,
    /// The operator has yet to say whether this cluster has lost records.
    Undecided,
    /// Records that may have been mirrored are saved too.
    Uncompared,
    Expired,
    /// These topics await a failback, but the other cluster no longer has them.
    Vanished,
}

/// Each message is for the operator.
#[derive(Clone, Debug, thiserror::Error)]
pub enum FailbackError {
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Refused(String),
    /// A retry may succeed.
    #[error(transparent)]
    Unavailable(#[from] LinkError),
    #[error("{0}")]
    TimedOut(String),
    #[error(transparent)]
    Controller(#[from] ControllerError),
}

pub(super) type Result<T> = std::result::Result<T, FailbackError>;

/// Joins the first few names, and counts the others.
pub(super) fn abridged(names: &[String]) -> String {
    match names.split_at_checked(NAMED).filter(|(_, more)| !more.is_empty()) {
        Some((named, more)) => format!("{} and {} more", named.join(", "), more.len()),
        None => names.join(", "),
    }
}

impl FailbackPlan {
    pub(super) fn warn(&mut self, cause: WarningCause, subjects: impl IntoIterator<Item = String>) {
        let subjects = Vec::from_iter(subjects);
        if !subjects.is_empty() {
            self.warnings.push(FailbackWarning { cause, subjects, detail: None });
        }
    }
}

//! Long operations: restores and failbacks.
//!
//! The controller stores each operation's phase, and which node runs it. The steps belong to the
//! crate of that kind. Any of them can be repeated, so another node can take an operation over.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::error::{ControllerError, ErrorCode};

pub const SINCE_LEVEL: i32 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OperationKind {
    ClusterRestore,
    TopicRestore,
    Failback,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// A restore reads the backup, and creates its settings, offsets and topics.
    Planning,
    /// A failback waits until its topics are read-only and their transactions have ended.
    Fencing,
    /// A failback waits until the operator has saved the records that were not mirrored.
    Saving,
    Copying,
    Done,
    /// A repeated request resumes it.
    Failed,
    Canceled,
}

/// What an operation does. A request with the same kind and subject resumes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    pub kind: OperationKind,
    /// The source cluster's UUID, the restored topic or the link.
    pub subject: String,
    /// What a node needs to resume it. It contains no credentials.
    pub arguments: serde_json::Value,
}

/// The only run that may change an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Runner {
    pub node: i32,
    /// Random.
    pub token: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    pub phase: Phase,
    /// The number of records that the phase has to copy, once that is known.
    pub records: Option<u64>,
    /// Why the operation has failed, or is being retried.
    pub error: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    pub id: u64,
    pub task: Task,
    pub runner: Runner,
    pub step: Step,
    pub started_ms: i64,
    /// When the phase began.
    pub phase_ms: i64,
}

impl Step {
    pub fn new(phase: Phase) -> Step {
        Step { phase, records: None, error: None }
    }
}

impl Operation {
    pub fn is_running(&self) -> bool {
        !matches!(self.step.phase, Phase::Done | Phase::Failed | Phase::Canceled)
    }

    pub(crate) fn is_resumable(&self) -> bool {
        self.is_running() || self.step.phase == Phase::Failed
    }

    pub(crate) fn advance(&mut self, step: Step, now_ms: i64) {
        if step.phase != self.step.phase {
            self.phase_ms = now_ms;
        }
        self.step = step;
    }
}

/// The error for a step of an operation that no longer runs where it did.
pub fn superseded() -> ControllerError {
    let reason = "the operation was canceled, or another request has taken it over; see: headrace \
                  operation list";
    ControllerError::new(ErrorCode::POLICY_VIOLATION, reason)
}

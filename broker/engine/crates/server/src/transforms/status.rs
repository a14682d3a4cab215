//! A transform processor's state and progress.

use headrace_transforms::messages::{Counts, Stopped};
use schemars::JsonSchema;
use serde::Serialize;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum ProcessorState {
    /// Looking up the offset to resume from.
    #[default]
    Starting,
    Running,
    /// Stopped at a failing record until an operator intervenes.
    Stopped,
    /// Retrying after an error that may be transient.
    Failing,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Progress {
    pub state: ProcessorState,
    /// The next input offset.
    pub next: Option<i64>,
    pub error: Option<String>,
    failures: u32,
    /// Counts for the open transaction, which may still abort.
    pub uncommitted: Counts,
    /// Counts for all transactions that this processor committed.
    pub total: Counts,
}

impl Progress {
    /// Records the position. With a backlog, the state becomes `Running` only after a commit.
    pub fn set_position(&mut self, next: i64, is_caught_up: bool) {
        self.next = Some(next);
        if is_caught_up {
            (self.state, self.error) = (ProcessorState::Running, None);
        }
    }

    pub fn record_stop(&mut self, stopped: &Stopped) {
        let Stopped { offset, error } = stopped.clone();
        (self.state, self.next, self.error) = (ProcessorState::Stopped, Some(offset), Some(error));
    }

    /// Records a failure and returns the number of failures since the last commit.
    pub fn record_failure(&mut self, reason: String) -> u32 {
        (self.state, self.error) = (ProcessorState::Failing, Some(reason));
        self.failures += 1;
        self.failures
    }

    pub fn record_commit(&mut self) {
        (self.state, self.error, self.failures) = (ProcessorState::Running, None, 0);
        let committed = std::mem::take(&mut self.uncommitted);
        self.total = sum(self.total, committed);
    }
}

pub(super) fn sum(a: Counts, b: Counts) -> Counts {
    Counts {
        read: a.read + b.read,
        written: a.written + b.written,
        dropped: a.dropped + b.dropped,
        failed: a.failed + b.failed,
    }
}

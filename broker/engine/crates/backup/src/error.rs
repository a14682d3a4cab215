//! The crate's error type.

use headrace_cluster::remote::RemoteError;
use headrace_cluster::{ControllerError, PartitionError};
use serde::{Deserialize, Serialize};

/// Each variant holds a message for the operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupError {
    Invalid(String),
    NotFound(String),
    /// The request contradicts the cluster's state.
    Conflict(String),
    /// A retry may succeed.
    Unavailable(String),
}

impl std::fmt::Display for BackupError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        use BackupError::{Conflict, Invalid, NotFound, Unavailable};
        let (Invalid(message) | NotFound(message) | Conflict(message) | Unavailable(message)) =
            self;
        f.write_str(message)
    }
}

pub(crate) type Result<T, E = BackupError> = std::result::Result<T, E>;

pub(crate) fn unavailable(reason: impl ToString) -> BackupError {
    BackupError::Unavailable(reason.to_string())
}

impl From<RemoteError> for BackupError {
    fn from(error: RemoteError) -> BackupError {
        unavailable(error)
    }
}

impl From<PartitionError> for BackupError {
    fn from(error: PartitionError) -> BackupError {
        unavailable(error)
    }
}

impl From<ControllerError> for BackupError {
    fn from(error: ControllerError) -> BackupError {
        match error {
            ControllerError::Rejected(error) => BackupError::Conflict(error.message),
            error => unavailable(error),
        }
    }
}

/// Returns the error of a restore that may not skip damage.
pub(crate) fn refusal(damage: impl std::fmt::Display) -> BackupError {
    BackupError::Conflict(format!(
        "{damage}; put it back, or repeat the command with --skip-damaged"
    ))
}

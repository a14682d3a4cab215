//! Kafka errors, and the mapping of cluster errors to them.

use headrace_cluster::{controller, ControllerError, PartitionError};
use headrace_wire::{ErrorCode, Str};

/// An error code with an optional message, for responses that have a message field.
pub struct ApiError {
    pub code: ErrorCode,
    pub message: Option<String>,
}

impl ApiError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        ApiError { code, message: Some(message.into()) }
    }

    /// Returns the message, or the error code's default text.
    pub fn text(&self) -> Option<Str> {
        let message = self.message.as_deref().unwrap_or_else(|| self.code.text());
        Some(Str::from(message))
    }

    /// Returns the code with the message, or with the code's default text.
    pub fn into_parts(self) -> (ErrorCode, String) {
        (self.code, self.message.unwrap_or_else(|| self.code.text().to_owned()))
    }
}

impl From<ErrorCode> for ApiError {
    fn from(code: ErrorCode) -> Self {
        ApiError { code, message: None }
    }
}

/// Maps a partition error to a Kafka error.
pub(crate) fn partition_error(error: PartitionError) -> ApiError {
    use PartitionError as E;
    match error {
        E::NotLeader { .. } | E::ShuttingDown => ErrorCode::NotLeaderOrFollower.into(),
        E::OutOfRange { .. } => ErrorCode::OffsetOutOfRange.into(),
        E::NotEnoughReplicas => ErrorCode::NotEnoughReplicas.into(),
        E::NotEnoughReplicasAfterAppend => ErrorCode::NotEnoughReplicasAfterAppend.into(),
        E::TimedOut => ErrorCode::RequestTimedOut.into(),
        // librdkafka treats a sequence error as fatal, but retries after this one.
        E::FirstBatchMissing => ApiError::new(ErrorCode::NotEnoughReplicas, error.to_string()),
        E::OutOfOrderSequence => ErrorCode::OutOfOrderSequenceNumber.into(),
        E::InvalidProducerEpoch => ErrorCode::InvalidProducerEpoch.into(),
        E::UnknownProducer => ErrorCode::UnknownProducerId.into(),
        E::InvalidTransaction => ErrorCode::InvalidTxnState.into(),
        E::CoordinatorFenced => ErrorCode::TransactionCoordinatorFenced.into(),
        // The verification is stale. A retry verifies the transaction again.
        E::Unverified { .. } => {
            let reason = "the partition could not be verified to be part of the transaction";
            ApiError::new(ErrorCode::NotEnoughReplicas, reason)
        }
        E::FencedEpoch => ErrorCode::FencedLeaderEpoch.into(),
        // Only internal conditional appends return this.
        E::EndMoved => ErrorCode::OffsetOutOfRange.into(),
        E::UnknownEpoch => ErrorCode::UnknownLeaderEpoch.into(),
        E::BatchTooLarge { .. } => ApiError::new(ErrorCode::MessageTooLarge, error.to_string()),
        E::InvalidBatch(reason) => ApiError::new(ErrorCode::InvalidRecord, reason),
        E::Fenced(reason) | E::Storage(reason) => {
            ApiError::new(ErrorCode::KafkaStorageError, reason)
        }
        E::Rejected { code, reason } => ApiError::new(code, reason),
        E::DiskFull | E::Evicted => ApiError::new(ErrorCode::KafkaStorageError, error.to_string()),
        E::Overloaded => ApiError::new(
            ErrorCode::RequestTimedOut,
            "too many writes are queued for this partition",
        ),
    }
}

/// Converts the error code in a response. Unknown codes become `UNKNOWN_SERVER_ERROR`.
pub fn error_code(code: i16) -> ErrorCode {
    ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError)
}

/// Converts a controller error code to the wire type.
pub(crate) fn wire_code(code: controller::ErrorCode) -> ErrorCode {
    error_code(code.0)
}

/// Maps a controller error to a Kafka error.
pub(crate) fn controller_error(error: ControllerError) -> ApiError {
    match error {
        ControllerError::Rejected(error) => ApiError::new(wire_code(error.code), error.message),
        ControllerError::NoLeader => {
            ApiError::new(ErrorCode::NotController, "the cluster has no active controller")
        }
        ControllerError::ShuttingDown => {
            ApiError::new(ErrorCode::NotController, "this node is shutting down")
        }
        ControllerError::TimedOut => {
            ApiError::new(ErrorCode::RequestTimedOut, "timed out waiting for the controller")
        }
    }
}

//! What remains to be done when a write completes.

use std::collections::BTreeMap;

use bytes::Bytes;
use headrace_wire::messages::{JoinGroupResponse, OffsetCommitRequest, OffsetDeleteRequest};
use headrace_wire::ErrorCode;

use super::migrate::Conversion;
use crate::api::Token;
use crate::member::Waiter;
use crate::modern::PendingResponse;
use crate::offsets::TopicPartition;
use crate::records::OffsetValue;

/// The operation to finish when an append completes.
#[derive(Debug)]
pub(super) enum Completion {
    /// The group became empty. No request is waiting.
    Empty,
    /// The leader's assignment for a generation.
    Assignment { generation: i32, assignments: BTreeMap<String, Bytes> },
    /// A static member got a new member ID.
    StaticMember { waiter: Waiter, response: Box<JoinGroupResponse> },
    /// An offset commit. `plan` has one entry per partition, in request order.
    Commit { token: Token, request: OffsetCommitRequest, plan: Vec<CommitAction> },
    /// Offsets expired or their topic was deleted.
    Expire { topic_partitions: Vec<TopicPartition> },
    /// A batch of consumer or streams group requests.
    Batch { responses: Vec<PendingResponse>, batch: Batch },
    /// An OffsetDelete request. `codes` has one entry per partition, in request order.
    DeleteOffsets {
        token: Token,
        request: OffsetDeleteRequest,
        codes: Vec<ErrorCode>,
        topic_partitions: Vec<TopicPartition>,
    },
    /// The group was deleted on request or because it expired.
    Delete { token: Option<Token> },
}

/// The type of group whose batch is being written.
#[derive(Debug)]
pub(super) enum Batch {
    /// Includes the protocol migration that takes effect once the records are written.
    Consumers(Option<Conversion>),
    Streams,
}

/// What a commit does with one partition.
#[derive(Debug)]
pub(super) enum CommitAction {
    Write(OffsetValue),
    /// The same offset was written recently, so the write is skipped.
    Unchanged,
    Rejected(ErrorCode),
}

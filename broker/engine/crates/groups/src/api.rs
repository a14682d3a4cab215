//! The coordinator's inputs and outputs.

use std::sync::Arc;

use headrace_wire::marker::Marker;
use headrace_wire::messages::create_topics::CreatableTopic;
use headrace_wire::messages::delete_groups::DeletableGroupResult;
use headrace_wire::messages::describe_groups::DescribedGroup;
use headrace_wire::messages::list_groups::ListedGroup;
use headrace_wire::messages::offset_fetch::{OffsetFetchRequestGroup, OffsetFetchResponseGroup};
use headrace_wire::messages::{
    consumer_group_describe, streams_group_describe, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, HeartbeatRequest, HeartbeatResponse, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse, OffsetCommitRequest,
    OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse, StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse, StreamsGroupTopologyDescriptionUpdateRequest,
    StreamsGroupTopologyDescriptionUpdateResponse, SyncGroupRequest, SyncGroupResponse,
    TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use headrace_wire::ErrorCode;
use uuid::Uuid;

use crate::records::Record;
use crate::topics::TopicFilter;

/// Correlates a request with its response. Chosen by the caller and never reused.
pub type Token = u64;

/// Identifies an append in [`crate::Coordinator::appended`].
pub type WriteId = u64;

/// The client identity and API version of a request.
#[derive(Clone, Debug)]
pub struct GroupRequestContext {
    pub token: Token,
    /// The API version, which affects the semantics of some responses.
    pub version: i16,
    /// May be empty.
    pub client_id: String,
    /// The client address in Kafka's format (`/192.0.2.7`).
    pub client_host: String,
    /// A random UUID, used if a member ID must be generated.
    pub uuid: Uuid,
    /// Limits the topics that a pattern subscription matches; `None` allows all.
    pub topic_filter: Option<Arc<dyn TopicFilter>>,
}

/// A request for a single group. The caller splits multi-group requests.
#[derive(Clone, Debug)]
pub enum Request {
    Join(JoinGroupRequest),
    Sync(SyncGroupRequest),
    Heartbeat(HeartbeatRequest),
    /// Removes one member (v0 to v2) or several.
    Leave(LeaveGroupRequest),
    /// Topic names must be resolved; topic IDs may be nil.
    OffsetCommit(OffsetCommitRequest),
    /// A commit by a link, which is accepted even if the group has members.
    ImportOffsets(OffsetCommitRequest),
    /// Topic names must be resolved.
    OffsetFetch(OffsetFetchRequestGroup),
    /// Like [`Request::OffsetFetch`], but returns `UNSTABLE_OFFSET_COMMIT` for partitions with a
    /// pending transactional commit (KIP-447).
    StableOffsetFetch(OffsetFetchRequestGroup),
    /// Topic names must be resolved.
    TxnOffsetCommit(TransactionalOffsets),
    /// Writes a transaction marker, which applies to every group in the partition.
    EndTransaction {
        marker: Marker,
        /// Whether the marker's epoch was bumped past the transaction's (KIP-890).
        transaction_v2: bool,
        /// An exclusive upper bound on the transaction's first offset.
        began_before: Option<i64>,
    },
    /// Lists groups by state and type. Filters are case-insensitive; an empty filter matches all.
    List {
        states: Vec<String>,
        types: Vec<String>,
    },
    Describe(String),
    /// Deletes an empty group.
    Delete(String),
    /// Topic names must be resolved.
    DeleteOffsets(OffsetDeleteRequest),
    /// ConsumerGroupHeartbeat (KIP-848).
    ConsumerHeartbeat(ConsumerGroupHeartbeatRequest),
    DescribeConsumers(String),
    /// StreamsGroupHeartbeat (KIP-1071).
    StreamsHeartbeat(StreamsGroupHeartbeatRequest),
    DescribeStreams(String),
    /// StreamsGroupTopologyDescriptionUpdate (KIP-1331).
    UpdateTopologyDescription(StreamsGroupTopologyDescriptionUpdateRequest),
}

/// Offsets committed within a transaction.
#[derive(Clone, Debug)]
pub struct TransactionalOffsets {
    /// Topic names must be resolved.
    pub request: TxnOffsetCommitRequest,
    /// Topic IDs in request order; nil or missing if unknown.
    pub topic_ids: Vec<Uuid>,
    /// Proof of verification by the transaction coordinator, passed through to the append.
    pub verified: Option<u64>,
}

/// The response to the corresponding [`Request`] variant.
#[derive(Clone, Debug, PartialEq)]
pub enum Response {
    Join(JoinGroupResponse),
    Sync(SyncGroupResponse),
    Heartbeat(HeartbeatResponse),
    Leave(LeaveGroupResponse),
    OffsetCommit(OffsetCommitResponse),
    /// Also used for [`Request::StableOffsetFetch`].
    OffsetFetch(OffsetFetchResponseGroup),
    TxnOffsetCommit(TxnOffsetCommitResponse),
    /// The response to [`Request::EndTransaction`].
    TransactionEnded(ErrorCode),
    List(Vec<ListedGroup>),
    Describe(DescribedGroup),
    Delete(DeletableGroupResult),
    DeleteOffsets(OffsetDeleteResponse),
    ConsumerHeartbeat(ConsumerGroupHeartbeatResponse),
    DescribeConsumers(consumer_group_describe::DescribedGroup),
    /// Includes the internal topics that the caller must create.
    StreamsHeartbeat(StreamsGroupHeartbeatResponse, Vec<CreatableTopic>),
    /// Includes the topology description.
    DescribeStreams(Box<streams_group_describe::DescribedGroup>),
    UpdateTopologyDescription(StreamsGroupTopologyDescriptionUpdateResponse),
}

/// An action that the caller must perform. Effects must be applied in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    Reply {
        token: Token,
        response: Response,
    },
    /// Append the records with acks=all, after all earlier appends, then call
    /// [`crate::Coordinator::appended`].
    Append {
        write: WriteId,
        /// Never empty.
        records: Vec<Record>,
    },
    /// Like [`Effect::Append`], in a transactional batch.
    AppendTransactional {
        write: WriteId,
        producer_id: i64,
        producer_epoch: i16,
        /// From [`TransactionalOffsets`].
        verified: Option<u64>,
        /// Never empty.
        records: Vec<Record>,
    },
    /// Like [`Effect::Append`], for a transaction marker.
    AppendMarker {
        write: WriteId,
        marker: Marker,
        /// From [`Request::EndTransaction`].
        transaction_v2: bool,
        /// From [`Request::EndTransaction`].
        began_before: Option<i64>,
    },
}

/// The reason an append failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// Not enough replicas, a timeout or overload. Clients rediscover the coordinator and retry.
    #[error("the offsets partition is unavailable for writes")]
    NotAvailable,
    #[error("this node is not the leader of the offsets partition")]
    NotCoordinator,
    #[error("the group's records exceed the maximum batch size of the offsets topic")]
    TooLarge,
    /// The producer or its coordinator was fenced, or does not own the transaction.
    #[error("transactional write rejected: {0:?}")]
    Producer(ErrorCode),
}

impl WriteError {
    /// Returns the error code for membership requests.
    pub(crate) fn group_code(self) -> ErrorCode {
        match self {
            WriteError::NotAvailable => ErrorCode::CoordinatorNotAvailable,
            WriteError::NotCoordinator => ErrorCode::NotCoordinator,
            WriteError::TooLarge => ErrorCode::UnknownServerError,
            WriteError::Producer(code) => code,
        }
    }

    /// Returns the error code for offset commits.
    pub(crate) fn commit_code(self) -> ErrorCode {
        match self {
            WriteError::TooLarge => ErrorCode::InvalidCommitOffsetSize,
            other => other.group_code(),
        }
    }
}

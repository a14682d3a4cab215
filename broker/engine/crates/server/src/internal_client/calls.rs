//! Kafka requests as JSON, using the protocol's field names.

use headrace_cluster::NodeId;
use headrace_kafka::ApiError;
use headrace_wire::messages as m;
use headrace_wire::{ErrorCode, Request};
use serde::de::DeserializeOwned;
use serde::Serialize;
use serde_json::Value;

use super::{InternalClient, User};

/// The node that handles a request.
pub enum Destination {
    /// This node, which forwards to the controller if necessary.
    Local,
    Node(NodeId),
    GroupCoordinator(String),
}

macro_rules! requests {
    ($($name:ident $version:literal $request:ident;)*) => {
        impl InternalClient {
            /// Sends a JSON request and returns the JSON response. Without a user, the request runs
            /// with the node's own privileges.
            ///
            /// # Errors
            /// Fails if the request is malformed or the destination is unavailable. API-level
            /// errors are returned in the response.
            pub async fn call(
                &self,
                user: Option<&User>,
                api: &str,
                destination: Destination,
                request: Value,
            ) -> Result<String, (ErrorCode, String)> {
                let response = match api {
                    $(stringify!($name) => {
                        self.run::<m::$request>(user, $version, destination, request).await
                    })*
                    _ => {
                        let reason = format!("unknown API {api:?}");
                        Err(ApiError::new(ErrorCode::InvalidRequest, reason))
                    }
                };
                response.map_err(ApiError::into_parts)
            }
        }
    };
}

// These versions identify topics by name, and have the same fields as those that the CLI sends.
requests! {
    AlterShareGroupOffsets 0 AlterShareGroupOffsetsRequest;
    ConsumerGroupDescribe 1 ConsumerGroupDescribeRequest;
    ConsumerGroupHeartbeat 1 ConsumerGroupHeartbeatRequest;
    CreateAcls 3 CreateAclsRequest;
    CreatePartitions 3 CreatePartitionsRequest;
    CreateTopics 7 CreateTopicsRequest;
    DeleteAcls 3 DeleteAclsRequest;
    DeleteGroups 2 DeleteGroupsRequest;
    DeleteRecords 2 DeleteRecordsRequest;
    DeleteShareGroupOffsets 0 DeleteShareGroupOffsetsRequest;
    DeleteTopics 5 DeleteTopicsRequest;
    DescribeAcls 3 DescribeAclsRequest;
    DescribeCluster 1 DescribeClusterRequest;
    DescribeConfigs 4 DescribeConfigsRequest;
    DescribeGroups 6 DescribeGroupsRequest;
    DescribeLogDirs 4 DescribeLogDirsRequest;
    DescribeProducers 0 DescribeProducersRequest;
    DescribeShareGroupOffsets 1 DescribeShareGroupOffsetsRequest;
    DescribeTransactions 0 DescribeTransactionsRequest;
    FindCoordinator 3 FindCoordinatorRequest;
    IncrementalAlterConfigs 1 IncrementalAlterConfigsRequest;
    InitProducerId 4 InitProducerIdRequest;
    ListGroups 5 ListGroupsRequest;
    ListPartitionReassignments 0 ListPartitionReassignmentsRequest;
    ListTransactions 1 ListTransactionsRequest;
    Metadata 13 MetadataRequest;
    OffsetCommit 9 OffsetCommitRequest;
    OffsetDelete 0 OffsetDeleteRequest;
    OffsetFetch 7 OffsetFetchRequest;
    ShareGroupDescribe 1 ShareGroupDescribeRequest;
    StreamsGroupDescribe 0 StreamsGroupDescribeRequest;
}

impl InternalClient {
    async fn run<Q>(
        &self,
        user: Option<&User>,
        version: i16,
        destination: Destination,
        request: Value,
    ) -> Result<String, ApiError>
    where
        Q: Request + DeserializeOwned,
        Q::Response: Serialize,
    {
        let request: Q = serde_json::from_value(request)
            .map_err(|error| ApiError::new(ErrorCode::InvalidRequest, error.to_string()))?;
        let node = match destination {
            Destination::Local => self.local_node()?,
            Destination::Node(node) => node,
            Destination::GroupCoordinator(group) => self.groups.find(&group).await?,
        };
        let response = self.send(user, node, version, &request).await;
        let response = response.map_err(|error| {
            ApiError::new(ErrorCode::BrokerNotAvailable, format!("node {node}: {error}"))
        })?;
        serde_json::to_string(&response)
            .map_err(|error| ApiError::new(ErrorCode::UnknownServerError, error.to_string()))
    }
}

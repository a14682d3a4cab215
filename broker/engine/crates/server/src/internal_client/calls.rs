//! Kafka requests as JSON, using the protocol's field names.

use headrace_cluster::NodeId;
use headrace_kafka::ApiError;
use headrace_links::JsonRequest;
use headrace_wire::ErrorCode;
use serde_json::Value;

use super::{InternalClient, User, TIMEOUT};

/// The node that handles a request.
pub enum Destination {
    /// This node, which forwards to the controller if necessary.
    Local,
    Node(NodeId),
    GroupCoordinator(String),
}

/// These versions identify topics by name, and have the same fields as those that the CLI sends.
const VERSIONS: &[(&str, i16)] = &[
    ("AlterShareGroupOffsets", 0),
    ("ConsumerGroupDescribe", 1),
    ("ConsumerGroupHeartbeat", 1),
    ("CreateAcls", 3),
    ("CreatePartitions", 3),
    ("CreateTopics", 7),
    ("DeleteAcls", 3),
    ("DeleteGroups", 2),
    ("DeleteRecords", 2),
    ("DeleteShareGroupOffsets", 0),
    ("DeleteTopics", 5),
    ("DescribeAcls", 3),
    ("DescribeCluster", 1),
    ("DescribeConfigs", 4),
    ("DescribeGroups", 6),
    ("DescribeLogDirs", 4),
    ("DescribeProducers", 0),
    ("DescribeShareGroupOffsets", 1),
    ("DescribeTransactions", 0),
    ("FindCoordinator", 3),
    ("IncrementalAlterConfigs", 1),
    ("InitProducerId", 4),
    ("ListGroups", 5),
    ("ListPartitionReassignments", 0),
    ("ListTransactions", 1),
    ("Metadata", 13),
    ("OffsetCommit", 9),
    ("OffsetDelete", 0),
    ("OffsetFetch", 7),
    ("ShareGroupDescribe", 1),
    ("StreamsGroupDescribe", 0),
];

impl InternalClient {
    /// Sends a JSON request and returns the JSON response. Without a user, the request runs with
    /// the node's own privileges.
    ///
    /// # Errors
    /// Fails if the request is malformed or the destination is unavailable. API-level errors are
    /// returned in the response.
    pub async fn call(
        &self,
        user: Option<&User>,
        api: &str,
        destination: Destination,
        request: Value,
    ) -> Result<String, (ErrorCode, String)> {
        self.run(user, api, destination, request).await.map_err(ApiError::into_parts)
    }

    async fn run(
        &self,
        user: Option<&User>,
        api: &str,
        destination: Destination,
        request: Value,
    ) -> Result<String, ApiError> {
        let invalid = |reason: String| ApiError::new(ErrorCode::InvalidRequest, reason);
        let version = VERSIONS.iter().find(|(name, _)| *name == api);
        let &(_, version) = version.ok_or_else(|| invalid(format!("unknown API {api:?}")))?;
        let parsed =
            JsonRequest::parse(api, request).map_err(|error| invalid(error.to_string()))?;
        let node = match destination {
            Destination::Local => self.local_node()?,
            Destination::Node(node) => node,
            Destination::GroupCoordinator(group) => self.groups.find(&group).await?,
        };
        let prefix = user.map_or(&[][..], User::prefix);
        let response = self.deps.peers.exchange(prefix, node, version, &*parsed.request, TIMEOUT);
        let response = response.await.map_err(|error| {
            ApiError::new(ErrorCode::BrokerNotAvailable, format!("node {node}: {error}"))
        })?;
        (parsed.response_to_json)(response)
            .map_err(|error| ApiError::new(ErrorCode::UnknownServerError, error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_api_can_be_parsed() {
        for (api, _) in VERSIONS {
            let parsed = JsonRequest::parse(api, serde_json::json!({})).unwrap();
            assert_eq!(parsed.request.key().name(), *api);
        }
    }
}

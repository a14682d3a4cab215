//! Looks up log start offsets, log end offsets and offsets by timestamp.

use std::collections::HashMap;
use std::time::Duration;

use headrace_cluster::NodeId;
use headrace_env::TaskSet;
use headrace_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use headrace_wire::messages::ListOffsetsRequest;
use headrace_wire::{ErrorCode, Str};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{InternalClient, User};

/// The latest version that every release supports.
const VERSION: i16 = 9;

/// How long to retry while a partition is leaderless.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OffsetQuery {
    pub topic: String,
    pub partition: i32,
    /// As in ListOffsets: -1 for latest, -2 for earliest, otherwise Unix milliseconds.
    pub timestamp: i64,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ListedOffset {
    topic: String,
    partition: i32,
    error: i16,
    /// -1 if no record is at or after the timestamp.
    offset: i64,
    timestamp: i64,
}

impl InternalClient {
    /// Queries the partition leaders, retrying briefly during elections. Without a user, the
    /// request runs with the node's own privileges.
    pub async fn list_offsets(
        &self,
        user: Option<&User>,
        queries: Vec<OffsetQuery>,
        read_committed: bool,
    ) -> Vec<ListedOffset> {
        let deadline = Instant::now() + LEADER_TIMEOUT;
        let mut offsets: Vec<ListedOffset> = queries.iter().map(ListedOffset::failed).collect();
        loop {
            self.query_leaders(user, &queries, read_committed, &mut offsets).await;
            if !offsets.iter().any(ListedOffset::is_retriable) || Instant::now() >= deadline {
                return offsets;
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }

    /// Queries each leader once. Partitions without a response within `timeout` have an error.
    pub async fn list_available_offsets(
        &self,
        user: Option<&User>,
        queries: Vec<OffsetQuery>,
        read_committed: bool,
        timeout: Duration,
    ) -> Vec<ListedOffset> {
        let mut offsets: Vec<ListedOffset> = queries.iter().map(ListedOffset::failed).collect();
        let round = self.query_leaders(user, &queries, read_committed, &mut offsets);
        let _ = tokio::time::timeout(timeout, round).await;
        offsets
    }

    /// Sends one request per leader for the unresolved queries.
    async fn query_leaders(
        &self,
        user: Option<&User>,
        queries: &[OffsetQuery],
        read_committed: bool,
        offsets: &mut [ListedOffset],
    ) {
        let mut by_leader: HashMap<NodeId, Vec<usize>> = HashMap::new();
        for (index, query) in queries.iter().enumerate() {
            if !offsets[index].is_retriable() {
                continue;
            }
            match self.leader(&query.topic, query.partition) {
                Ok(leader) => by_leader.entry(leader).or_default().push(index),
                Err(code) => offsets[index].error = code.code(),
            }
        }
        let mut requests = TaskSet::new();
        for (leader, indexes) in by_leader {
            let request = request(indexes.iter().map(|&index| &queries[index]), read_committed);
            let (client, user) = (self.clone(), user.cloned());
            requests.spawn(async move {
                let response = client.send(user.as_ref(), leader, VERSION, &request).await;
                (indexes, response)
            });
        }
        while let Some(Ok((indexes, response))) = requests.join_next().await {
            let Ok(response) = response else { continue };
            // The response has one topic entry per query, in request order.
            let partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
            for (index, partition) in indexes.into_iter().zip(partitions) {
                offsets[index].error = partition.error_code;
                offsets[index].offset = partition.offset;
                offsets[index].timestamp = partition.timestamp;
            }
        }
    }
}

impl ListedOffset {
    fn failed(query: &OffsetQuery) -> ListedOffset {
        let OffsetQuery { topic, partition, .. } = query.clone();
        let error = ErrorCode::LeaderNotAvailable.code();
        ListedOffset { topic, partition, error, offset: -1, timestamp: -1 }
    }

    /// Returns whether a leader election can resolve the error.
    fn is_retriable(&self) -> bool {
        let code = ErrorCode::try_from(self.error);
        matches!(code, Ok(ErrorCode::LeaderNotAvailable | ErrorCode::NotLeaderOrFollower))
    }
}

fn request<'a>(
    queries: impl Iterator<Item = &'a OffsetQuery>,
    read_committed: bool,
) -> ListOffsetsRequest {
    let topics = queries.map(|query| {
        let partition = ListOffsetsPartition {
            partition_index: query.partition,
            timestamp: query.timestamp,
            ..Default::default()
        };
        ListOffsetsTopic { name: Str::from(&query.topic), partitions: vec![partition] }
    });
    ListOffsetsRequest {
        replica_id: -1,
        isolation_level: i8::from(read_committed),
        topics: topics.collect(),
        ..Default::default()
    }
}

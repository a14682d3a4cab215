//! Lets a consumer group move between the clusters of a migration link at its exact offsets.
//!
//! The source stores the committed offsets of the topics that it owns, and a group consumes them in
//! one cluster at a time. After the switch the exchange continues, but a failure no longer counts.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::controller::links::{LinkMode, MirrorState};
use headrace_cluster::image::Topic;
use headrace_cluster::Image;
use headrace_wire::messages::offset_commit::OffsetCommitRequestTopic;
use headrace_wire::messages::offset_fetch::{
    OffsetFetchRequestTopic, OffsetFetchResponsePartition,
};
use headrace_wire::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, OffsetCommitRequest, OffsetFetchRequest,
};
use headrace_wire::{ErrorCode, Str};

use crate::client::LinkClient;
use crate::error::{check, single, LinkError, Result};
use crate::registry::Registry;

/// Heartbeats wait behind these requests on the client's connection.
const TIMEOUT: Duration = Duration::from_secs(3);
const BEST_EFFORT_TIMEOUT: Duration = Duration::from_secs(1);

/// The group coordinators of a link's source, for some of its topics.
pub struct SourceGroups {
    client: Arc<LinkClient>,
    /// Whether the source owns the topics. If not, methods succeed even if it fails.
    pub is_authoritative: bool,
    pub topics: Vec<Arc<Topic>>,
}

/// Splits the topics whose offsets are shared with a source by link and owner.
pub(crate) fn select<'a>(
    registry: &Registry,
    image: &Image,
    topics: impl Iterator<Item = &'a Arc<Topic>>,
) -> Vec<SourceGroups> {
    let mut selected = BTreeMap::new();
    for topic in topics {
        let Some(mirror) = &topic.mirror else { continue };
        let Some(link) = image.links().get(&mirror.link) else { continue };
        let is_authoritative = mirror.state.is_owned_by_source();
        let has_failed_over =
            matches!(mirror.state, MirrorState::FailingOver | MirrorState::FailedOver);
        let is_shared = is_authoritative || !(has_failed_over || link.paused);
        if link.settings.mode == LinkMode::Migration && is_shared {
            let groups = selected.entry((&mirror.link, is_authoritative)).or_insert_with(|| {
                let client = registry.client(&mirror.link, link);
                SourceGroups { client, is_authoritative, topics: Vec::new() }
            });
            groups.topics.push(Arc::clone(topic));
        }
    }
    selected.into_values().collect()
}

impl SourceGroups {
    /// Succeeds if a consumer may join the group here.
    ///
    /// # Errors
    /// The code and message for the consumer.
    pub async fn admit(&self, group: &Str) -> std::result::Result<(), (ErrorCode, String)> {
        let link = &self.client.name;
        match self.attempt(group, self.has_members(group)).await {
            Ok(false) => Ok(()),
            Ok(true) => Err((
                ErrorCode::CoordinatorLoadInProgress,
                format!("waiting for the group's members to leave the source of link {link:?}"),
            )),
            Err(error) => Err((client_code(&error), format!("link {link:?}: {error}"))),
        }
    }

    async fn has_members(&self, group: &Str) -> Result<bool> {
        let source = &self.client.source;
        let request = DescribeGroupsRequest { groups: vec![group.clone()], ..Default::default() };
        let response = source
            .send_to_coordinator(group, &request, |r| r.groups.first().map_or(0, |g| g.error_code));
        let classic = single(response.await?.groups)?;
        check(classic.error_code)?;
        if classic.group_state.as_str() != "Dead" {
            return Ok(!classic.members.is_empty());
        }
        let request =
            ConsumerGroupDescribeRequest { group_ids: vec![group.clone()], ..Default::default() };
        let response = source.send_to_coordinator(group, &request, |_| 0).await;
        let described = response.and_then(|response| single(response.groups));
        match described.and_then(|group| check(group.error_code).map(|()| group.members.len())) {
            Err(LinkError::Rejected(
                ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion,
            )) => Ok(false),
            members => Ok(members? > 0),
        }
    }

    /// Returns the group's committed offsets, by topic and partition.
    ///
    /// # Errors
    /// The code for the consumer.
    pub async fn committed(
        &self,
        group: &Str,
    ) -> std::result::Result<BTreeMap<(String, i32), OffsetFetchResponsePartition>, ErrorCode> {
        let topics = self.topics.iter().map(|topic| OffsetFetchRequestTopic {
            name: Str::from(&*topic.name),
            partition_indexes: (0..).take(topic.partitions.len()).collect(),
        });
        let request = OffsetFetchRequest {
            group_id: group.clone(),
            topics: Some(topics.collect()),
            // Waits for a transactional consumer's last commit.
            require_stable: true,
            ..Default::default()
        };
        let fetch = async {
            let source = &self.client.source;
            let response = source.send_to_coordinator(group, &request, |r| r.error_code).await?;
            check(response.error_code)?;
            let mut offsets = BTreeMap::new();
            for topic in response.topics {
                for partition in topic.partitions {
                    check(partition.error_code)?;
                    offsets.insert((topic.name.to_string(), partition.partition_index), partition);
                }
            }
            Ok(offsets)
        };
        self.attempt(group, fetch).await.map_err(|error| client_code(&error))
    }

    /// Commits offsets, which the source accepts only while the group has no members there.
    ///
    /// # Errors
    /// The code for the consumer.
    pub async fn commit(
        &self,
        group: &Str,
        mut topics: Vec<OffsetCommitRequestTopic>,
    ) -> std::result::Result<(), ErrorCode> {
        // Leader epochs differ between the clusters.
        let partitions = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        partitions.for_each(|partition| partition.committed_leader_epoch = -1);
        let request = OffsetCommitRequest { group_id: group.clone(), topics, ..Default::default() };
        let first_error = |response: &headrace_wire::messages::OffsetCommitResponse| {
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.map(|partition| partition.error_code).find(|&code| code != 0).unwrap_or(0)
        };
        let commit = async {
            let response = self.client.source.send_to_coordinator(group, &request, first_error);
            check(first_error(&response.await?))
        };
        self.attempt(group, commit).await.map_err(|error| client_code(&error))
    }

    async fn attempt<T: Default>(
        &self,
        group: &str,
        request: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let limit = if self.is_authoritative { TIMEOUT } else { BEST_EFFORT_TIMEOUT };
        let timed_out = |_| Err(LinkError::Unknown("the source did not respond".to_owned()));
        let result = tokio::time::timeout(limit, Box::pin(request)).await.unwrap_or_else(timed_out);
        if let Err(error) = &result {
            tracing::debug!(link = self.client.name, group, %error, "source group request failed");
        }
        result.or_else(|error| if self.is_authoritative { Err(error) } else { Ok(T::default()) })
    }
}

fn client_code(error: &LinkError) -> ErrorCode {
    match error {
        // For example UNKNOWN_MEMBER_ID, if members have joined at the source. The consumer then
        // rejoins here, and waits for them to leave.
        LinkError::Rejected(code) if !code.retriable() => *code,
        _ => ErrorCode::CoordinatorLoadInProgress,
    }
}

//! OffsetCommit and OffsetFetch, normalized across request versions.

use std::collections::BTreeMap;

use headrace_cluster::image::{Image, Topic};
use headrace_env::BoxFuture;
use headrace_groups::{Request, Response};
use headrace_wire::messages::offset_commit::{
    OffsetCommitRequestTopic, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use headrace_wire::messages::offset_fetch::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponseGroup,
    OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use headrace_wire::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse,
};
use headrace_wire::{ErrorCode, Str};

use crate::{Caller, GroupCoordinators};

/// Checks that the caller is allowed to describe a group or topic.
#[derive(Clone, Copy)]
pub struct AuthorizeDescribe<'a> {
    pub group: &'a (dyn Fn(&str) -> Result<(), ErrorCode> + Sync),
    pub topic: &'a (dyn Fn(&str) -> Result<(), ErrorCode> + Sync),
}

/// The first version that identifies topics by ID.
const TOPIC_IDS_SINCE: i16 = 10;
/// The first OffsetFetch version that accepts multiple groups.
const MULTIPLE_GROUPS_SINCE: i16 = 8;
/// The first OffsetFetch version with a top-level error code.
const TOP_LEVEL_ERROR_SINCE: i16 = 2;

impl GroupCoordinators {
    /// Responds once the offsets are durable. Unknown partitions are rejected individually.
    pub async fn offset_commit(
        &self,
        caller: Caller,
        mut request: OffsetCommitRequest,
    ) -> OffsetCommitResponse {
        let image = self.0.node.image();
        let by_id = caller.api_version >= TOPIC_IDS_SINCE;
        let mut rejected = Vec::new();
        let mut existing = Vec::with_capacity(request.topics.len());
        for topic in std::mem::take(&mut request.topics) {
            let (topic, unknown) = split(&image, topic, by_id);
            rejected.extend(unknown);
            existing.extend(topic);
        }
        if existing.is_empty() && !rejected.is_empty() {
            return OffsetCommitResponse { topics: rejected, ..Default::default() };
        }
        request.topics = existing;
        match self.route(&caller, Request::OffsetCommit(request)).await {
            Response::OffsetCommit(mut response) => {
                merge(&mut response.topics, rejected);
                response
            }
            _ => OffsetCommitResponse::default(),
        }
    }

    /// Commits offsets whatever the group's members are. Topics need their names and IDs.
    pub async fn import_offsets(&self, request: OffsetCommitRequest) -> OffsetCommitResponse {
        match self.route(&Caller::default(), Request::ImportOffsets(request)).await {
            Response::OffsetCommit(response) => response,
            _ => OffsetCommitResponse::default(),
        }
    }

    /// Returns the committed offsets of the groups and topics that `authorize` allows.
    pub fn offset_fetch<'a>(
        &'a self,
        caller: Caller,
        request: OffsetFetchRequest,
        authorize: AuthorizeDescribe<'a>,
    ) -> BoxFuture<'a, OffsetFetchResponse> {
        Box::pin(async move {
            let (stable, checked) = (request.require_stable, &mut BTreeMap::new());
            if caller.api_version < MULTIPLE_GROUPS_SINCE {
                let version = caller.api_version;
                let topics = request.topics.map(|topics| {
                    let topics = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
                        name: topic.name,
                        partition_indexes: topic.partition_indexes,
                        ..Default::default()
                    });
                    topics.collect()
                });
                let group = OffsetFetchRequestGroup {
                    group_id: request.group_id,
                    topics,
                    ..Default::default()
                };
                let requested = group.topics.clone().unwrap_or_default();
                let fetched = self.fetch_group(&caller, group, stable, checked, authorize).await;
                return flatten(version, requested, fetched);
            }
            let mut groups = Vec::with_capacity(request.groups.len());
            for group in request.groups {
                groups.push(self.fetch_group(&caller, group, stable, checked, authorize).await);
            }
            OffsetFetchResponse { groups, ..Default::default() }
        })
    }

    async fn fetch_group(
        &self,
        caller: &Caller,
        mut group: OffsetFetchRequestGroup,
        stable: bool,
        checked: &mut BTreeMap<i32, bool>,
        authorize: AuthorizeDescribe<'_>,
    ) -> OffsetFetchResponseGroup {
        if let Err(code) = (authorize.group)(&group.group_id) {
            let (group_id, error_code) = (group.group_id, code.code());
            return OffsetFetchResponseGroup { group_id, error_code, ..Default::default() };
        }
        let image = self.0.node.image();
        let by_id = caller.api_version >= TOPIC_IDS_SINCE;
        let all_topics = group.topics.is_none();
        let mut rejected = Vec::new();
        if let Some(topics) = &mut group.topics {
            for mut topic in std::mem::take(topics) {
                let metadata = lookup(&image, &topic.name, topic.topic_id, by_id);
                let name = metadata.map_or(&*topic.name, |metadata| &metadata.name);
                // A deleted topic's offsets remain readable by name until they are removed.
                let code = match metadata {
                    None if by_id => Err(ErrorCode::UnknownTopicId),
                    _ => (authorize.topic)(name),
                };
                if let Err(code) = code {
                    rejected.push(failed(&topic, code));
                    continue;
                }
                if let Some(metadata) = metadata {
                    topic.topic_id = metadata.id;
                    topic.name = Str::from(&*metadata.name);
                }
                topics.push(topic);
            }
        }
        let group_id = group.group_id.clone();
        let request = match stable {
            true => Request::StableOffsetFetch(group),
            false => Request::OffsetFetch(group),
        };
        // Consumers resume from stable offsets, so stale ones would make them repeat records.
        let response = match stable && !self.0.is_current(&group_id, checked).await {
            true => request.error_response(caller.api_version, ErrorCode::NotCoordinator),
            false => self.route(caller, request).await,
        };
        match response {
            Response::OffsetFetch(mut response) => {
                if by_id {
                    resolve_topic_ids(&image, &mut response.topics);
                }
                if all_topics {
                    response.topics.retain(|topic| (authorize.topic)(&topic.name).is_ok());
                }
                if response.error_code == 0 {
                    response.topics.extend(rejected);
                }
                response
            }
            _ => OffsetFetchResponseGroup {
                group_id,
                error_code: ErrorCode::UnknownServerError.code(),
                ..Default::default()
            },
        }
    }
}

fn lookup<'a>(image: &'a Image, name: &str, id: uuid::Uuid, by_id: bool) -> Option<&'a Topic> {
    let metadata = if by_id { image.topic_by_id(id) } else { image.topic(name) };
    metadata.map(|topic| &**topic)
}

/// Splits a commit into existing partitions, with topic name and ID resolved, and errors for the
/// rest.
fn split(
    image: &Image,
    mut topic: OffsetCommitRequestTopic,
    by_id: bool,
) -> (Option<OffsetCommitRequestTopic>, Option<OffsetCommitResponseTopic>) {
    let metadata = lookup(image, &topic.name, topic.topic_id, by_id);
    let partitions = metadata.map_or(0, |metadata| metadata.partitions.len());
    let exists = |index: i32| usize::try_from(index).is_ok_and(|index| index < partitions);
    let code = match metadata {
        None if by_id => ErrorCode::UnknownTopicId,
        _ => ErrorCode::UnknownTopicOrPartition,
    };
    let (existing, unknown): (Vec<_>, Vec<_>) = std::mem::take(&mut topic.partitions)
        .into_iter()
        .partition(|partition| exists(partition.partition_index));
    let rejected = (!unknown.is_empty()).then(|| OffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: unknown
            .iter()
            .map(|partition| OffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: code.code(),
            })
            .collect(),
    });
    if let Some(metadata) = metadata {
        topic.name = Str::from(&*metadata.name);
        topic.topic_id = metadata.id;
    }
    topic.partitions = existing;
    ((!topic.partitions.is_empty()).then_some(topic), rejected)
}

/// Merges rejected partitions into their topic's response entry.
fn merge(topics: &mut Vec<OffsetCommitResponseTopic>, rejected: Vec<OffsetCommitResponseTopic>) {
    for extra in rejected {
        let same = |topic: &&mut OffsetCommitResponseTopic| {
            topic.name == extra.name
                || (topic.topic_id == extra.topic_id && !extra.topic_id.is_nil())
        };
        match topics.iter_mut().find(same) {
            Some(topic) => topic.partitions.extend(extra.partitions),
            None => topics.push(extra),
        }
    }
}

fn failed(topic: &OffsetFetchRequestTopics, code: ErrorCode) -> OffsetFetchResponseTopics {
    let partitions = topic.partition_indexes.iter().map(|index| OffsetFetchResponsePartitions {
        partition_index: *index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(Str::from("")),
        error_code: code.code(),
    });
    OffsetFetchResponseTopics {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: partitions.collect(),
    }
}

/// Fills in topic IDs and drops topics that no longer exist.
fn resolve_topic_ids(image: &Image, topics: &mut Vec<OffsetFetchResponseTopics>) {
    topics.retain_mut(|topic| {
        if topic.topic_id.is_nil() {
            topic.topic_id =
                image.topic(&topic.name).map(|metadata| metadata.id).unwrap_or_default();
        }
        image.topic_by_id(topic.topic_id).is_some()
    });
}

/// Converts a group's response to the format before v8. Version 1 has only per-partition errors.
fn flatten(
    version: i16,
    requested: Vec<OffsetFetchRequestTopics>,
    group: OffsetFetchResponseGroup,
) -> OffsetFetchResponse {
    let code = group.error_code;
    if version < TOP_LEVEL_ERROR_SINCE && code != 0 {
        let topics = requested.into_iter().map(|topic| OffsetFetchResponseTopic {
            partitions: topic
                .partition_indexes
                .iter()
                .map(|index| OffsetFetchResponsePartition {
                    partition_index: *index,
                    committed_offset: -1,
                    committed_leader_epoch: -1,
                    metadata: Some(Str::from("")),
                    error_code: code,
                })
                .collect(),
            name: topic.name,
        });
        return OffsetFetchResponse { topics: topics.collect(), ..Default::default() };
    }
    let topics = group.topics.into_iter().map(|topic| OffsetFetchResponseTopic {
        partitions: topic
            .partitions
            .into_iter()
            .map(|partition| OffsetFetchResponsePartition {
                partition_index: partition.partition_index,
                committed_offset: partition.committed_offset,
                committed_leader_epoch: partition.committed_leader_epoch,
                metadata: partition.metadata,
                error_code: partition.error_code,
            })
            .collect(),
        name: topic.name,
    });
    OffsetFetchResponse { topics: topics.collect(), error_code: code, ..Default::default() }
}

#[cfg(test)]
mod tests {
    use headrace_cluster::controller::command::{NewTopic, NodeRegistration};
    use headrace_cluster::controller::{ControllerCommand, State, FEATURE_LEVEL_MAX};
    use headrace_cluster::image::HostPort;
    use headrace_wire::messages::offset_commit::OffsetCommitRequestPartition;
    use uuid::Uuid;

    use super::*;

    const TOPIC: Uuid = Uuid::from_u128(7);

    /// Returns a cluster of one node with topic `t` of two partitions.
    fn image() -> Image {
        let address = HostPort { host: "127.0.0.1".to_owned(), port: 1 };
        let registration = NodeRegistration {
            node_uuid: Uuid::from_u128(1),
            requested_id: Some(0),
            cluster_uuid: None,
            rpc: address.clone(),
            listeners: Vec::new(),
            admin: address,
            rack: None,
            version: "test".to_owned(),
            feature_level_max: FEATURE_LEVEL_MAX,
            config_hash: String::new(),
            started_at_ms: 0,
            shards: 1,
        };
        let cluster_uuid = Uuid::from_u128(2);
        let mut topic = NewTopic::with_defaults("t", TOPIC);
        (topic.partitions, topic.replication_factor) = (2, 1);
        let commands = [
            ControllerCommand::SetClusterUuid {
                cluster_uuid,
                seed_nodes: 1,
                replicated_by_default: true,
            },
            ControllerCommand::RegisterNode(registration),
            ControllerCommand::CreateTopics {
                topics: vec![topic],
                validate_only: false,
                avoid: Vec::new(),
            },
        ];
        let mut state = State::new();
        for (index, command) in (1..).zip(commands) {
            state.apply(index, command).expect("applied");
        }
        let image = state.image();
        assert!(image.topic("t").is_some());
        image
    }

    fn commit(name: &str, topic_id: Uuid, indexes: &[i32]) -> OffsetCommitRequestTopic {
        let partitions = indexes.iter().map(|index| OffsetCommitRequestPartition {
            partition_index: *index,
            ..Default::default()
        });
        OffsetCommitRequestTopic { name: name.into(), topic_id, partitions: partitions.collect() }
    }

    fn codes(topic: &OffsetCommitResponseTopic) -> Vec<(i32, i16)> {
        topic.partitions.iter().map(|p| (p.partition_index, p.error_code)).collect()
    }

    #[test]
    fn commits_to_unknown_partitions_are_rejected() {
        let image = image();
        let (existing, rejected) = split(&image, commit("t", Uuid::nil(), &[0, 2, 1, -1]), false);
        let existing = existing.expect("two exist");
        assert_eq!(existing.topic_id, TOPIC, "the record should carry the topic ID");
        let indexes: Vec<i32> = existing.partitions.iter().map(|p| p.partition_index).collect();
        assert_eq!(indexes, [0, 1]);
        assert_eq!(codes(&rejected.expect("two do not")), [(2, 3), (-1, 3)]);

        let (existing, rejected) = split(&image, commit("u", Uuid::nil(), &[0]), false);
        assert!(existing.is_none());
        assert_eq!(codes(&rejected.expect("no such topic")), [(0, 3)]);
    }

    #[test]
    fn commits_resolve_topic_ids() {
        let image = image();
        let (existing, rejected) = split(&image, commit("", TOPIC, &[1]), true);
        assert_eq!(existing.expect("exists").name, "t");
        assert!(rejected.is_none());
        let (existing, rejected) = split(&image, commit("", Uuid::from_u128(9), &[0]), true);
        assert!(existing.is_none());
        assert_eq!(codes(&rejected.expect("no such id")), [(0, 100)]);
    }

    #[test]
    fn rejected_partitions_are_merged_by_topic() {
        let response = |name: &str, index: i32| OffsetCommitResponseTopic {
            name: name.into(),
            partitions: vec![OffsetCommitResponsePartition {
                partition_index: index,
                ..Default::default()
            }],
            ..Default::default()
        };
        let mut topics = vec![response("t", 0), response("v", 0)];
        merge(&mut topics, vec![response("t", 5), response("u", 6)]);
        let actual: Vec<_> = topics.iter().map(|t| (t.name.to_string(), codes(t))).collect();
        let expected = [
            ("t".to_owned(), vec![(0, 0), (5, 0)]),
            ("v".to_owned(), vec![(0, 0)]),
            ("u".to_owned(), vec![(6, 0)]),
        ];
        assert_eq!(actual, expected);
    }

    #[test]
    fn version_1_reports_errors_per_partition() {
        let requested = vec![OffsetFetchRequestTopics {
            name: "t".into(),
            partition_indexes: vec![0, 1],
            ..Default::default()
        }];
        let failed = OffsetFetchResponseGroup { error_code: 16, ..Default::default() };
        let old = flatten(1, requested.clone(), failed.clone());
        assert_eq!(old.error_code, 0);
        assert!(old.topics[0].partitions.iter().all(|partition| partition.error_code == 16));
        assert_eq!(old.topics[0].partitions.len(), 2);
        let newer = flatten(2, requested, failed);
        assert_eq!((newer.error_code, newer.topics.len()), (16, 0));
    }
}

//! Lets links decide about the joins, commits and offsets of groups in their topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use headrace_access::{Operation, Resource};
use headrace_cluster::image::{Image, Topic};
use headrace_links::{CommitPermit, GroupOffsets};
use headrace_wire::messages::{
    ConsumerProtocolSubscription, JoinGroupRequest, OffsetCommitRequest, OffsetCommitResponse,
    OffsetFetchRequest, OffsetFetchResponse,
};
use headrace_wire::{ErrorCode, Reader, Str};
use uuid::Uuid;

use crate::context::RequestContext;
use crate::error::ApiError;

fn find<'i>(image: &'i Image, name: &str, id: Uuid) -> Option<&'i Arc<Topic>> {
    image.topic_by_id(id).or_else(|| image.topic(name))
}

/// Returns the topics that a classic consumer subscribes to, or `None` for other protocols.
pub(super) fn subscription(request: &JoinGroupRequest) -> Option<Vec<Str>> {
    let protocol = request.protocols.first().filter(|_| &*request.protocol_type == "consumer");
    let decoded = protocol.and_then(|protocol| {
        let mut metadata = Reader::new(protocol.metadata.clone());
        // Every version begins with the fields of version 0.
        metadata.i16().ok()?;
        ConsumerProtocolSubscription::decode(&mut metadata, 0).ok()
    });
    decoded.map(|subscription| subscription.topics)
}

fn linked<'i>(image: &Image, topics: impl Iterator<Item = &'i Arc<Topic>>) -> Vec<Arc<Topic>> {
    match image.links().is_empty() {
        true => Vec::new(),
        false => topics.filter(|topic| topic.mirror.is_some()).cloned().collect(),
    }
}

/// Checks that a new member may join. `names` is `None` if it may use any topic.
pub(super) async fn admit(
    cx: &RequestContext,
    group: &Str,
    names: Option<&[Str]>,
) -> Result<(), ApiError> {
    let image = cx.image();
    let topics = match names {
        Some(names) => linked(&image, names.iter().filter_map(|name| image.topic(name))),
        None => linked(&image, image.topics()),
    };
    if topics.is_empty() {
        return Ok(());
    }
    let group = (group, cx.api == headrace_wire::ApiKey::ShareGroupHeartbeat);
    let admitted = Box::pin(cx.broker.links.groups.admit(group, &topics, names.is_some())).await;
    admitted.map_err(|(code, reason)| ApiError::new(code, reason))
}

/// Returns the permit to hold while committing offsets, if any of the topics is linked.
pub(super) async fn begin_commit(
    cx: &RequestContext,
    group: &Str,
    topics: Vec<(&str, Uuid)>,
) -> Result<Option<CommitPermit>, ErrorCode> {
    let image = cx.image();
    let topics = linked(&image, topics.into_iter().filter_map(|(name, id)| find(&image, name, id)));
    if topics.is_empty() {
        return Ok(None);
    }
    // A node commits for data transforms, which belong to its own cluster.
    let permit = cx.broker.links.groups.begin_commit(group, &topics, !cx.session.is_node());
    Box::pin(permit).await.map(Some).map_err(|(code, _)| code)
}

/// Repeats the locally accepted part of a commit at the sources, and reports their failures.
pub(super) async fn forward(
    image: &Image,
    permit: &CommitPermit,
    request: &OffsetCommitRequest,
    response: &mut OffsetCommitResponse,
) {
    let topics = permit.forwarded();
    let forwarded = |name: &str, id| {
        find(image, name, id).filter(|topic| topics.iter().any(|other| other.id == topic.id))
    };
    let (mut accepted, mut offsets) = (BTreeMap::new(), GroupOffsets::new());
    for topic in &mut response.topics {
        let Some(metadata) = forwarded(&topic.name, topic.topic_id) else { continue };
        let partitions = topic.partitions.iter_mut().filter(|p| p.error_code == 0);
        accepted.extend(partitions.map(|p| ((metadata.id, p.partition_index), p)));
    }
    for topic in &request.topics {
        let Some(metadata) = forwarded(&topic.name, topic.topic_id) else { continue };
        for p in &topic.partitions {
            if accepted.contains_key(&(metadata.id, p.partition_index)) {
                let text = p.committed_metadata.clone().unwrap_or_default().into();
                let offsets = offsets.entry(metadata.name.to_string()).or_default();
                offsets.insert(p.partition_index, (p.committed_offset, text));
            }
        }
    }
    if let Err((code, _)) = permit.forward(offsets).await {
        accepted.into_values().for_each(|partition| partition.error_code = code.code());
    }
}

/// The offsets that replace a group's local ones.
type Replacements = BTreeMap<Str, Result<GroupOffsets, ErrorCode>>;

/// Consults the owners of the requested offsets. Nodes, and listings of all topics as monitoring
/// tools request them, get this cluster's copy instead.
pub(super) async fn prepare_fetch(
    cx: &RequestContext,
    request: &OffsetFetchRequest,
) -> Replacements {
    let (image, mut replacements) = (cx.image(), Replacements::new());
    if image.links().is_empty() || cx.session.is_node() {
        return replacements;
    }
    let single = request.topics.iter().flatten().filter_map(|topic| image.topic(&topic.name));
    let mut groups = vec![(&request.group_id, linked(&image, single))];
    for group in &request.groups {
        let topics =
            group.topics.iter().flatten().filter_map(|t| find(&image, &t.name, t.topic_id));
        groups.push((&group.group_id, linked(&image, topics)));
    }
    for (group, mut topics) in groups {
        topics.retain(|topic| cx.is_allowed(Operation::Describe, Resource::Topic(&topic.name)));
        if !topics.is_empty() && cx.is_allowed(Operation::Describe, Resource::Group(group)) {
            let offsets = Box::pin(cx.broker.links.groups.prepare_fetch(group, &topics)).await;
            replacements.insert(group.clone(), offsets.map_err(|(code, _)| code));
        }
    }
    replacements
}

/// Replaces the offsets of a topic in either of the two response layouts.
macro_rules! replace {
    ($topic:expr, $offsets:expr) => {
        if let Some(offsets) = $offsets {
            for local in $topic.partitions.iter_mut().filter(|p| p.error_code == 0) {
                let commit = offsets.get(&local.partition_index);
                local.committed_offset = commit.map_or(-1, |(offset, _)| *offset);
                local.committed_leader_epoch = -1;
                local.metadata = Some(commit.map(|(_, text)| text.into()).unwrap_or_default());
            }
        }
    };
}

pub(super) fn replace(
    image: &Image,
    replacements: &Replacements,
    response: &mut OffsetFetchResponse,
) {
    for topic in &mut response.topics {
        match replacements.values().next() {
            Some(Ok(offsets)) => replace!(topic, offsets.get(&*topic.name)),
            Some(Err(code)) => {
                // Version 1 has no top-level error code.
                response.error_code = code.code();
                for partition in &mut topic.partitions {
                    (partition.error_code, partition.committed_offset) = (code.code(), -1);
                }
            }
            None => {}
        }
    }
    for group in &mut response.groups {
        match replacements.get(&group.group_id) {
            Some(Ok(offsets)) => {
                for topic in &mut group.topics {
                    let metadata = find(image, &topic.name, topic.topic_id);
                    replace!(topic, metadata.and_then(|metadata| offsets.get(&*metadata.name)));
                }
            }
            Some(Err(code)) => (group.error_code, group.topics) = (code.code(), Vec::new()),
            None => {}
        }
    }
}

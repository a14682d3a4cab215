//! Shares group membership and committed offsets with the sources of migration links.

use std::sync::Arc;

use headrace_cluster::image::{Image, Topic};
use headrace_wire::messages::offset_fetch::OffsetFetchResponsePartition;
use headrace_wire::messages::{
    ConsumerProtocolSubscription, JoinGroupRequest, OffsetCommitRequest, OffsetCommitResponse,
    OffsetFetchRequest, OffsetFetchResponse,
};
use headrace_wire::{ErrorCode, Reader, Str};
use uuid::Uuid;

use crate::context::RequestContext;
use crate::error::ApiError;

/// Returns whether the request may concern a source. Nodes use only their own cluster's offsets.
pub(super) fn applies(cx: &RequestContext, image: &Image) -> bool {
    !image.links().is_empty() && !cx.session.is_node()
}

fn find<'i>(image: &'i Image, name: &str, id: Uuid) -> Option<&'i Arc<Topic>> {
    image.topic_by_id(id).or_else(|| image.topic(name))
}

/// Returns the topics that a classic consumer subscribes to.
pub(super) fn subscription(request: &JoinGroupRequest) -> Vec<Str> {
    let protocol = request.protocols.first().filter(|_| &*request.protocol_type == "consumer");
    let decoded = protocol.and_then(|protocol| {
        let mut metadata = Reader::new(protocol.metadata.clone());
        // Every version begins with the fields of version 0.
        metadata.i16().ok()?;
        ConsumerProtocolSubscription::decode(&mut metadata, 0).ok()
    });
    decoded.unwrap_or_default().topics
}

/// Checks that a new member may join. `topics` is `None` if it may consume any topic.
pub(super) async fn admit(
    cx: &RequestContext,
    group: &Str,
    topics: Option<&[Str]>,
) -> Result<(), ApiError> {
    let (image, links) = (cx.image(), &cx.broker.links);
    let sources = match topics {
        _ if !applies(cx, &image) => Vec::new(),
        Some(names) => links.groups(&image, names.iter().filter_map(|name| image.topic(name))),
        None => links.groups(&image, image.topics()),
    };
    for source in sources {
        source.admit(group).await.map_err(|(code, reason)| ApiError::new(code, reason))?;
    }
    Ok(())
}

/// Repeats the locally accepted part of a commit at the sources, and reports their failures.
pub(super) async fn commit(
    cx: &RequestContext,
    image: &Image,
    request: OffsetCommitRequest,
    response: &mut OffsetCommitResponse,
) {
    let topics = request.topics.iter().filter_map(|t| find(image, &t.name, t.topic_id));
    for source in cx.broker.links.groups(image, topics) {
        let shared = |name: &str, id| {
            find(image, name, id).filter(|topic| source.topics.iter().any(|t| t.id == topic.id))
        };
        let mut accepted = Vec::new();
        for topic in &mut response.topics {
            let Some(metadata) = shared(&topic.name, topic.topic_id) else { continue };
            let partitions = topic.partitions.iter_mut().filter(|p| p.error_code == 0);
            accepted.extend(partitions.map(|p| ((metadata.id, p.partition_index), p)));
        }
        let keys: std::collections::BTreeSet<_> = accepted.iter().map(|(key, _)| *key).collect();
        let topics = request.topics.iter().filter_map(|topic| {
            let (metadata, mut topic) = (shared(&topic.name, topic.topic_id)?, topic.clone());
            topic.name = Str::from(&*metadata.name);
            topic.partitions.retain(|p| keys.contains(&(metadata.id, p.partition_index)));
            Some(topic).filter(|topic| !topic.partitions.is_empty())
        });
        let topics: Vec<_> = topics.collect();
        if topics.is_empty() {
            continue;
        }
        if let Err(code) = source.commit(&request.group_id, topics).await {
            accepted.into_iter().for_each(|(_, partition)| partition.error_code = code.code());
        }
    }
}

/// Returns whether the source's offset replaces the local one. The source may have missed commits
/// while this cluster owned the topic, so the larger offset applies from the first switch on.
fn prevails(topic: &Topic, remote: &OffsetFetchResponsePartition, local: i64) -> bool {
    let was_switched = topic.active_mirror().is_none_or(|mirror| !mirror.ends.is_empty());
    remote.committed_offset > if was_switched { local } else { -1 }
}

/// Defines a function that merges the sources' offsets into one of the two response layouts.
macro_rules! overlay {
    ($name:ident, $topic:ident, $id:expr) => {
        async fn $name(
            cx: &RequestContext,
            group: &Str,
            topics: &mut [headrace_wire::messages::offset_fetch::$topic],
        ) -> Result<(), ErrorCode> {
            let image = cx.image();
            let id: fn(&headrace_wire::messages::offset_fetch::$topic) -> Uuid = $id;
            let readable = topics.iter().filter(|t| t.partitions.iter().any(|p| p.error_code == 0));
            let readable = readable.filter_map(|topic| find(&image, &topic.name, id(topic)));
            let sources = cx.broker.links.groups(&image, readable);
            for source in sources {
                let offsets = source.committed(group).await?;
                for topic in topics.iter_mut() {
                    let Some(metadata) = find(&image, &topic.name, id(topic)) else { continue };
                    for local in topic.partitions.iter_mut().filter(|p| p.error_code == 0) {
                        let remote =
                            offsets.get(&(metadata.name.to_string(), local.partition_index));
                        let remote =
                            remote.filter(|r| prevails(metadata, r, local.committed_offset));
                        if let Some(remote) = remote {
                            local.committed_offset = remote.committed_offset;
                            local.committed_leader_epoch = -1;
                            local.metadata.clone_from(&remote.metadata);
                        }
                    }
                }
            }
            Ok(())
        }
    };
}

overlay!(overlay_single, OffsetFetchResponseTopic, |_| Uuid::nil());
overlay!(overlay_batched, OffsetFetchResponseTopics, |topic| topic.topic_id);

/// Returns the groups for which specific topics are requested. Listings of all topics, as
/// monitoring tools request them, do not depend on a source.
pub(super) fn with_topics(request: &OffsetFetchRequest) -> Vec<Str> {
    let batched = request.groups.iter().filter(|group| group.topics.is_some());
    let single = request.topics.as_ref().filter(|topics| !topics.is_empty());
    let single = single.map(|_| request.group_id.clone());
    batched.map(|group| group.group_id.clone()).chain(single).collect()
}

/// Replaces the local offsets of `groups` with the sources'.
pub(super) async fn overlay(
    cx: &RequestContext,
    groups: &[Str],
    response: &mut OffsetFetchResponse,
) {
    if let Some(group) = groups.first().filter(|_| !response.topics.is_empty()) {
        if let Err(code) = overlay_single(cx, group, &mut response.topics).await {
            // Version 1 has no top-level error code.
            response.error_code = code.code();
            for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                (partition.error_code, partition.committed_offset) = (code.code(), -1);
            }
        }
    }
    for group in response.groups.iter_mut().filter(|group| groups.contains(&group.group_id)) {
        if let Err(code) = overlay_batched(cx, &group.group_id, &mut group.topics).await {
            (group.error_code, group.topics) = (code.code(), Vec::new());
        }
    }
}

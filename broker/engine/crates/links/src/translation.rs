//! Limits committed offsets to the records that both clusters have, which partition leaders know.

use std::collections::BTreeMap;

use headrace_cluster::controller::links::{Mirror, MirrorState, OWNERS_SINCE_LEVEL};
use headrace_cluster::controller::ownership::groups::{translate, Translation};
use headrace_cluster::controller::ownership::topics::{common_end, is_unsettled};
use headrace_cluster::image::Topic;
use headrace_cluster::PartitionError;
use headrace_coordinators::ServiceDeps;
use uuid::Uuid;

use crate::error::Result;
use crate::messages::{self, Request};
use crate::registry::Registry;
use crate::{legacy, local};

fn is_copied_back(mirror: &Mirror) -> bool {
    matches!(mirror.state, MirrorState::Reversed | MirrorState::Returning) && mirror.error.is_none()
}

/// Has the leaders of a topic translate offsets, by partition.
pub(crate) async fn request(
    deps: &ServiceDeps,
    topic: &Topic,
    offsets: BTreeMap<i32, i64>,
) -> Result<BTreeMap<i32, Translation>> {
    let (level, mut translated) = (deps.node.image().feature_level(), BTreeMap::new());
    if level >= messages::SINCE_LEVEL {
        for (leader, offsets) in local::by_leader(deps, topic, &offsets)? {
            let request = Request::Translate { topic: topic.id, offsets };
            translated.append(&mut messages::send(deps, leader, &request).await?);
        }
    } else {
        translated = legacy::translate(deps, topic, &offsets).await?;
    }
    let has_ended = |m: &&Mirror| !m.state.is_owned_by_source() && !is_copied_back(m);
    let ended = topic.mirror.as_ref().filter(has_ended).filter(|_| level < OWNERS_SINCE_LEVEL);
    for (index, Translation { offset, .. }) in &mut translated {
        let limits = [offsets.get(index).copied(), ended.map(|m| common_end(m, *index))];
        *offset = limits.into_iter().flatten().fold(*offset, i64::min);
    }
    Ok(translated)
}

/// Translates an offset, on the partition's leader.
pub(crate) async fn respond(
    registry: &Registry,
    (topic_id, index): (Uuid, i32),
    offset: i64,
) -> std::result::Result<Translation, PartitionError> {
    let (node, moved) = (&registry.deps.node, PartitionError::NotLeader { leader: None });
    let group = |topic: &Topic| Some(topic.partitions.get(usize::try_from(index).ok()?)?.group);
    let handle = node.image().topic_by_id(topic_id).and_then(|t| node.partition(group(t)?));
    let handle = &handle.ok_or(moved.clone())?;
    // Read first, so that it precedes any local write if the metadata shows none.
    let offsets =
        Some(handle.offsets()).filter(|offsets| offsets.is_leader).ok_or(moved.clone())?;
    let (image, end) = (node.image(), offsets.high_watermark);
    let topic = image.topic_by_id(topic_id).ok_or(moved.clone())?;
    let mirror = topic.mirror.as_ref().ok_or(moved.clone())?;
    let session = registry.partition(&image, topic, index, handle);
    let recorded = common_end(mirror, index);
    let translation = match session.map(|partition| partition.known_common_end()) {
        // The metadata may be older than what an earlier leader acted on.
        Some(None) if !mirror.state.is_final() => return Err(moved),
        _ if mirror.state.is_owned_by_source() => translate(offset, end, end),
        Some(copied) if is_copied_back(mirror) || is_unsettled(mirror, index) => {
            translate(offset, recorded.max(copied.unwrap_or(0)), end)
        }
        _ => translate(offset, recorded, recorded),
    };
    if offset > end {
        handle.confirm_leadership(offsets.epoch).await?;
    }
    Ok(translation)
}

//! Limits committed offsets to the records that both clusters have, which partition leaders know.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use headrace_cluster::controller::links::{Mirror, MirrorState, OWNERS_SINCE_LEVEL};
use headrace_cluster::controller::ownership::groups::{translate, Translation};
use headrace_cluster::controller::ownership::topics::{common_end, is_unsettled};
use headrace_cluster::image::Topic;
use headrace_cluster::{PartitionError, PartitionHandle};
use headrace_coordinators::ServiceDeps;
use headrace_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use headrace_wire::messages::ListOffsetsRequest;
use headrace_wire::Str;
use uuid::Uuid;

use crate::cursor::MAX_OFFSET;
use crate::error::{single, Result};
use crate::local;
use crate::registry::Registry;

const FIRST: i64 = 0x4C4B << 48;
/// Between nodes, a ListOffsets timestamp in this range carries an offset to translate. The
/// response's timestamp is 1 if the translation is pending.
pub const TRANSLATION_TIMESTAMPS: RangeInclusive<i64> = FIRST..=FIRST + MAX_OFFSET;
const LATEST: i64 = -1;

fn is_copied_back(mirror: &Mirror) -> bool {
    matches!(mirror.state, MirrorState::Reversed | MirrorState::Returning) && mirror.error.is_none()
}

/// Has the leaders of a topic translate offsets, by partition.
pub(crate) async fn request(
    deps: &ServiceDeps,
    topic: &Topic,
    offsets: BTreeMap<i32, i64>,
) -> Result<BTreeMap<i32, Translation>> {
    let (mut by_leader, mut translated) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
    let is_supported = deps.node.image().feature_level() >= OWNERS_SINCE_LEVEL;
    for (&partition_index, &offset) in &offsets {
        let timestamp = if is_supported { FIRST + offset.min(MAX_OFFSET) } else { LATEST };
        let query = ListOffsetsPartition { partition_index, current_leader_epoch: -1, timestamp };
        by_leader.entry(local::leader(deps, topic, partition_index)).or_default().push(query);
    }
    let ended =
        topic.mirror.as_ref().filter(|m| !m.state.is_owned_by_source() && !is_copied_back(m));
    for (leader, partitions) in by_leader {
        let topics = vec![ListOffsetsTopic { name: Str::from(&*topic.name), partitions }];
        let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        for listed in single(local::send(deps, leader, &request).await?.topics)?.partitions {
            local::check(listed.error_code)?;
            let index = listed.partition_index;
            let recorded = ended.filter(|_| !is_supported).map(|mirror| common_end(mirror, index));
            let limits = [offsets.get(&index).copied(), recorded].into_iter().flatten();
            let offset = limits.fold(listed.offset, i64::min);
            translated.insert(index, Translation { offset, is_pending: listed.timestamp == 1 });
        }
    }
    Ok(translated)
}

/// Translates the offset in a timestamp, on the partition's leader.
pub(crate) async fn respond(
    registry: &Registry,
    (topic_id, index): (Uuid, i32),
    handle: &PartitionHandle,
    timestamp: i64,
) -> std::result::Result<Translation, PartitionError> {
    // Read first, so that it precedes any local write if the metadata shows none.
    let (offset, offsets) = (timestamp - FIRST, handle.offsets());
    let (image, end) = (registry.deps.node.image(), offsets.high_watermark);
    let moved = PartitionError::NotLeader { leader: None };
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

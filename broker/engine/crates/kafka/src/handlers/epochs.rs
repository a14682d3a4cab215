//! OffsetForLeaderEpoch (KIP-320), which consumers use to detect log truncation.

use std::sync::Arc;

use headrace_access::{Operation, Resource};
use headrace_cluster::image::Image;
use headrace_wire::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderPartition, OffsetForLeaderTopic, OffsetForLeaderTopicResult,
};
use headrace_wire::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use headrace_wire::ErrorCode;
use uuid::Uuid;

use super::lookup;
use crate::context::RequestContext;

pub(crate) async fn offset_for_leader_epoch(
    cx: RequestContext,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let image: Arc<Image> = cx.image();
    let topic = |requested: OffsetForLeaderTopic| {
        let partition = |p: &OffsetForLeaderPartition| match epoch_end(&cx, &image, &requested, p) {
            Ok((leader_epoch, end_offset)) => EpochEndOffset {
                error_code: ErrorCode::None.code(),
                partition: p.partition,
                leader_epoch,
                end_offset,
            },
            Err(error) => EpochEndOffset {
                error_code: cx.code(error),
                partition: p.partition,
                ..Default::default()
            },
        };
        let partitions = requested.partitions.iter().map(partition).collect();
        OffsetForLeaderTopicResult { topic: requested.topic, partitions }
    };
    let topics = request.topics.into_iter().map(topic).collect();
    OffsetForLeaderEpochResponse { topics, ..Default::default() }
}

fn epoch_end(
    cx: &RequestContext,
    image: &Image,
    requested: &OffsetForLeaderTopic,
    partition: &OffsetForLeaderPartition,
) -> Result<(i32, i64), ErrorCode> {
    cx.authorize_one_of(&[
        (Operation::Describe, Resource::Topic(&requested.topic)),
        (Operation::ClusterAction, Resource::Cluster),
    ])?;
    let topic = lookup::topic(image, false, &requested.topic, Uuid::nil())?;
    let group = lookup::open_group(topic, partition.partition)?;
    let handle = lookup::leader(cx, group, partition.current_leader_epoch)?;
    Ok(handle.epoch_end_offset(partition.leader_epoch))
}

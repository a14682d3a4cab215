//! Makes librdkafka retry an OffsetFetch that reaches a former coordinator.
//!
//! After NOT_COORDINATOR or COORDINATOR_NOT_AVAILABLE, librdkafka finds the new coordinator but
//! does not repeat the request, so the consumer keeps its partitions and never fetches them. It
//! does repeat the request if a partition has UNSTABLE_OFFSET_COMMIT. Other clients get Apache
//! Kafka's response, which lists no partitions.

use headrace_wire::messages::offset_fetch::{
    OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use headrace_wire::messages::{OffsetFetchRequest, OffsetFetchResponse};
use headrace_wire::ErrorCode;

use crate::context::RequestContext;

/// `RD_KAFKA_OFFSET_STORED`. If the assignment changed during the request, librdkafka starts from
/// the offset in the response. This one repeats the lookup; -1 would apply `auto.offset.reset`.
const OFFSET_STORED: i64 = -1000;

/// Returns whether the client is librdkafka or one of its bindings. An application can replace
/// the software name and version (KIP-511) or the client ID, so any of the three is enough.
pub(super) fn matches(cx: &RequestContext) -> bool {
    let software = cx.session.software().into_iter().flat_map(|(name, version)| [name, version]);
    let mut names = software.chain(&cx.client_id);
    names.any(|name| name.contains("rdkafka") || name.starts_with("confluent-kafka-"))
}

fn has_moved(code: i16) -> bool {
    code == ErrorCode::NotCoordinator.code() || code == ErrorCode::CoordinatorNotAvailable.code()
}

/// Lists the requested partitions as unstable for each group whose coordinator has moved.
pub(super) fn request_retry(request: OffsetFetchRequest, response: &mut OffsetFetchResponse) {
    let error_code = ErrorCode::UnstableOffsetCommit.code();
    if has_moved(response.error_code) {
        let partition = |partition_index| OffsetFetchResponsePartition {
            partition_index,
            committed_offset: OFFSET_STORED,
            error_code,
            ..Default::default()
        };
        let topics = request.topics.into_iter().flatten().map(|topic| OffsetFetchResponseTopic {
            name: topic.name,
            partitions: topic.partition_indexes.into_iter().map(partition).collect(),
        });
        response.topics = topics.collect();
    }
    let groups = request.groups.into_iter().zip(&mut response.groups);
    for (request, group) in groups.filter(|(_, group)| has_moved(group.error_code)) {
        let partition = |partition_index| OffsetFetchResponsePartitions {
            partition_index,
            committed_offset: OFFSET_STORED,
            error_code,
            ..Default::default()
        };
        let topics = request.topics.into_iter().flatten().map(|topic| OffsetFetchResponseTopics {
            name: topic.name,
            topic_id: topic.topic_id,
            partitions: topic.partition_indexes.into_iter().map(partition).collect(),
        });
        group.topics = topics.collect();
    }
}

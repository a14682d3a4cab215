//! JSON serializers for the bytes fields of messages.

use base64::prelude::{Engine as _, BASE64_STANDARD};
use bytes::Bytes;
use serde::{Serialize, Serializer};

use crate::messages::ConsumerProtocolAssignment;
use crate::Reader;

/// Serializes member metadata as base64.
pub(crate) fn member_metadata<S: Serializer>(
    data: &Bytes,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&BASE64_STANDARD.encode(data))
}

#[derive(Serialize)]
struct AssignedTopic<'a> {
    topic: &'a str,
    partitions: &'a [i32],
}

/// Serializes a consumer assignment as a list of topics and partitions. Assignments that cannot be
/// decoded, such as Kafka Connect's, become an empty list.
pub(crate) fn member_assignment<S: Serializer>(
    data: &Bytes,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let mut reader = Reader::new(data.clone());
    let version = reader.i16().map(|version| version.min(ConsumerProtocolAssignment::MAX_VERSION));
    let assignment =
        version.and_then(|version| ConsumerProtocolAssignment::decode(&mut reader, version));
    let assignment = assignment.unwrap_or_default();
    serializer.collect_seq(
        assignment
            .assigned_partitions
            .iter()
            .map(|topic| AssignedTopic { topic: &topic.topic, partitions: &topic.partitions }),
    )
}

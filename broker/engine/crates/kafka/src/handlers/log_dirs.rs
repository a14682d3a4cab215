//! DescribeLogDirs and AlterReplicaLogDirs. A node has a single data directory.

use std::collections::{HashMap, HashSet};

use headrace_access::{Operation, Resource};
use headrace_cluster::ReplicaStatus;
use headrace_wire::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use headrace_wire::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use headrace_wire::messages::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, DescribeLogDirsRequest,
    DescribeLogDirsResponse,
};
use headrace_wire::{ErrorCode, Str};

use super::lookup;
use crate::context::RequestContext;

/// Reported if the volume size cannot be determined.
const UNKNOWN_BYTES: i64 = -1;

pub(crate) async fn describe_log_dirs(
    cx: RequestContext,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    if let Err(error) = cx.authorize(Operation::Describe, Resource::Cluster) {
        return DescribeLogDirsResponse { error_code: cx.code(error), ..Default::default() };
    }
    let requested: Option<HashSet<(Str, i32)>> = request.topics.map(|topics| {
        let pairs = topics
            .into_iter()
            .flat_map(|topic| topic.partitions.into_iter().map(move |p| (topic.topic.clone(), p)));
        pairs.collect()
    });
    let image = cx.image();
    let mut topics: HashMap<Str, Vec<DescribeLogDirsPartition>> = HashMap::new();
    for replica in cx.node().local_replicas() {
        let Some((topic, partition, _)) = image.group(replica.group) else { continue };
        let name = Str::from(&*topic.name);
        if requested.as_ref().is_none_or(|requested| requested.contains(&(name.clone(), partition)))
        {
            topics.entry(name).or_default().push(describe_replica(partition, &replica));
        }
    }
    let mut topics: Vec<DescribeLogDirsTopic> = topics
        .into_iter()
        .map(|(name, partitions)| DescribeLogDirsTopic { name, partitions })
        .collect();
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    let data_dir = cx.node().data_dir().to_owned();
    let (disk, volume) = (cx.broker.env.disk.clone(), data_dir.clone());
    let space = cx.on_disk(move || disk.space_bytes(&volume)).await.ok();
    let bytes = |count: Option<u64>| {
        count.map_or(UNKNOWN_BYTES, |count| i64::try_from(count).unwrap_or(i64::MAX))
    };
    let result = DescribeLogDirsResult {
        log_dir: Str::from(&*data_dir.to_string_lossy()),
        topics,
        total_bytes: bytes(space.map(|space| space.total)),
        usable_bytes: bytes(space.map(|space| space.usable)),
        ..Default::default()
    };
    DescribeLogDirsResponse { results: vec![result], ..Default::default() }
}

fn describe_replica(partition_index: i32, replica: &ReplicaStatus) -> DescribeLogDirsPartition {
    let offsets = replica.offsets;
    DescribeLogDirsPartition {
        partition_index,
        partition_size: i64::try_from(replica.size_bytes).unwrap_or(i64::MAX),
        offset_lag: (offsets.high_watermark - offsets.log_end).max(0),
        is_future_key: false,
    }
}

/// Succeeds only as a no-op, when the target is the node's data directory.
pub(crate) async fn alter_replica_log_dirs(
    cx: RequestContext,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let allowed = cx.authorize(Operation::Alter, Resource::Cluster);
    let image = cx.image();
    let mut results: Vec<AlterReplicaLogDirTopicResult> = Vec::new();
    for dir in &request.dirs {
        let is_data_dir = *dir.path == *cx.node().data_dir().to_string_lossy();
        for topic in &dir.topics {
            let partitions = topic.partitions.iter().map(|&partition_index| {
                let outcome = allowed.and_then(|()| match is_data_dir {
                    false => Err(ErrorCode::LogDirNotFound),
                    true => {
                        let topic = image.topic(&topic.name);
                        let topic = topic.ok_or(ErrorCode::UnknownTopicOrPartition)?;
                        let group = lookup::replica_group(topic, partition_index)?;
                        let replica = lookup::replica(&cx, group);
                        replica.map(|_| ()).map_err(|_| ErrorCode::ReplicaNotAvailable)
                    }
                });
                let error_code = cx.code(outcome.err().unwrap_or(ErrorCode::None));
                AlterReplicaLogDirPartitionResult { partition_index, error_code }
            });
            let partitions: Vec<_> = partitions.collect();
            match results.iter_mut().find(|existing| existing.topic_name == topic.name) {
                Some(existing) => existing.partitions.extend(partitions),
                None => results.push(AlterReplicaLogDirTopicResult {
                    topic_name: topic.name.clone(),
                    partitions,
                }),
            }
        }
    }
    AlterReplicaLogDirsResponse { results, ..Default::default() }
}

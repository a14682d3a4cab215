//! Reads of the local replica, and requests to the nodes of this cluster.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::Range;

use bytes::Bytes;
use headrace_cluster::image::Topic;
use headrace_cluster::{Isolation, NodeId, Offsets, PartitionError, PartitionHandle};
use headrace_coordinators::{DiskReads, ServiceDeps};
use headrace_wire::aborted::AbortedFilter;
use headrace_wire::batch::BatchHeader;
use headrace_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsTopic,
};
use headrace_wire::messages::ListOffsetsRequest;
use headrace_wire::records::{batches, Record, RecordIter};
use headrace_wire::{ErrorCode, Request};

use crate::error::{error_code, single, LinkError};
use crate::source::usable_versions;

pub(crate) const EARLIEST: i64 = -2;
pub(crate) const LATEST: i64 = -1;
const SCAN_BYTES: usize = 1 << 20;
/// All links share one client's place in the fair queue.
const DISK_CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// Waits until the offsets satisfy `condition`. Never returns if the replica is removed first.
pub(crate) async fn wait(
    handle: &PartitionHandle,
    condition: impl Fn(&Offsets) -> bool,
) -> Offsets {
    let offsets = handle.offsets_changed().wait_for(condition).await.map(|offsets| *offsets);
    match offsets {
        Ok(offsets) => offsets,
        Err(_) => std::future::pending().await,
    }
}

/// Returns the log end offset once it is committed and at least `minimum`.
pub(crate) async fn committed_end(handle: &PartitionHandle, minimum: i64) -> i64 {
    wait(handle, |offsets| offsets.high_watermark >= offsets.log_end.max(minimum)).await.log_end
}

/// Returns the committed batches from `offset`, and at least one if there is any.
pub(crate) async fn read(
    handle: &PartitionHandle,
    disk: &DiskReads,
    offset: i64,
    max_bytes: usize,
) -> Result<Vec<(BatchHeader, Bytes)>, PartitionError> {
    let read =
        disk.read(DISK_CLIENT, handle, (offset, max_bytes), Isolation::ReadUncommitted).await?;
    let parsed: Result<_, _> = read.batches.into_iter().flat_map(batches).collect();
    parsed.map_err(|error| PartitionError::Storage(error.to_string()))
}

/// Visits the records that a `read_committed` consumer gets in a range of stable offsets.
pub(crate) async fn scan(
    handle: &PartitionHandle,
    disk: &DiskReads,
    mut range: Range<i64>,
    mut visit: impl FnMut(Record),
) -> Result<(), PartitionError> {
    let corrupt = |error: &dyn std::fmt::Display| PartitionError::Storage(error.to_string());
    while !range.is_empty() {
        let offset = range.start;
        let read =
            disk.read(DISK_CLIENT, handle, (offset, SCAN_BYTES), Isolation::ReadCommitted).await?;
        let aborted = read.aborted.iter().map(|txn| (txn.first_offset, txn.producer_id));
        let mut committed = AbortedFilter::new(aborted);
        for batch in read.batches.into_iter().flat_map(batches) {
            let (header, batch) = batch.map_err(|error| corrupt(&error))?;
            if header.base_offset < range.end && committed.accepts(&header) {
                for record in RecordIter::new(header, &batch).map_err(|error| corrupt(&error))? {
                    let record = record.map_err(|error| corrupt(&error))?;
                    if range.contains(&record.offset) {
                        visit(record);
                    }
                }
            }
        }
        if read.next_offset <= offset {
            return Err(PartitionError::NotLeader { leader: None });
        }
        range.start = read.next_offset;
    }
    Ok(())
}

pub(crate) fn leader(deps: &ServiceDeps, topic: &Topic, index: i32) -> Option<NodeId> {
    let partition = topic.partitions.get(usize::try_from(index).ok()?)?;
    Some(deps.node.leader(partition.group)?.leader)
}

/// Groups values of a topic's partitions by leader.
pub(crate) fn by_leader(
    deps: &ServiceDeps,
    topic: &Topic,
    values: &BTreeMap<i32, i64>,
) -> Result<BTreeMap<NodeId, Vec<(i32, i64)>>, LinkError> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (&index, &value) in values {
        let node = leader(deps, topic, index).ok_or_else(leaderless)?;
        groups.entry(node).or_default().push((index, value));
    }
    Ok(groups)
}

/// Looks up a timestamp in each of these partitions.
pub(crate) async fn list_offsets(
    deps: &ServiceDeps,
    topic: &Topic,
    timestamps: BTreeMap<i32, i64>,
) -> Result<BTreeMap<i32, ListOffsetsPartitionResponse>, LinkError> {
    let mut listed = BTreeMap::new();
    for (node, queries) in by_leader(deps, topic, &timestamps)? {
        let query = |(partition_index, timestamp)| ListOffsetsPartition {
            partition_index,
            current_leader_epoch: -1,
            timestamp,
        };
        let partitions = queries.into_iter().map(query).collect();
        let topics = vec![ListOffsetsTopic { name: (*topic.name).into(), partitions }];
        let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        for partition in single(send(deps, Some(node), &request).await?.topics)?.partitions {
            check(partition.error_code)?;
            listed.insert(partition.partition_index, partition);
        }
    }
    Ok(listed)
}

fn leaderless() -> LinkError {
    LinkError::NotSent("a partition of this cluster has no leader".to_owned())
}

pub(crate) async fn send<Q: Request>(
    deps: &ServiceDeps,
    node: Option<NodeId>,
    request: &Q,
) -> Result<Q::Response, LinkError> {
    let (node, version) = (node.ok_or_else(leaderless)?, *usable_versions(Q::KEY).end());
    let response = deps.peers.send(node, version, request).await;
    response.map_err(|error| LinkError::Unknown(format!("node {node} of this cluster: {error}")))
}

/// Converts the error code of a node's response.
pub(crate) fn check(code: i16) -> Result<(), LinkError> {
    match error_code(code) {
        ErrorCode::None => Ok(()),
        code => Err(LinkError::NotSent(format!("this cluster responded with {}", code.name()))),
    }
}

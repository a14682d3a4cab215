//! Collects disk usage and write rates from all nodes.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use headrace_env::TaskSet;
use headrace_wire::CollectOrdered;
use tokio::time::Instant;

use super::inner::Inner;
use super::space::reserve_bytes;
use crate::controller::balance::{is_low_on_space, BalanceInputs, PartitionLoad};
use crate::controller::lists::PartitionUsage;
use crate::image::{Image, NodeId, ReplicaGroupId};
use crate::rpc::messages::{NodeUsage, ReplicaUsage, Request, Response};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn local_usage(inner: &Arc<Inner>) -> NodeUsage {
    let (disk, dir) = (inner.env.disk.clone(), inner.config.data_dir.clone());
    let space = inner.env.threads.spawn_blocking(move || disk.space_bytes(&dir)).await;
    let replica = |handle: crate::shard::PartitionHandle| {
        let offsets = handle.offsets();
        let (group, bytes) = (handle.group(), handle.size_bytes());
        ReplicaUsage {
            group,
            bytes,
            records: offsets.log_end - offsets.log_start,
            end: offsets.log_end,
        }
    };
    let space = space.ok().and_then(Result::ok);
    let (disk_bytes, free_bytes) = space.map_or((0, 0), |space| (space.total, space.usable));
    NodeUsage {
        disk_bytes,
        free_bytes,
        reserve_bytes: space.map_or(0, |space| reserve_bytes(&inner.config, space)),
        replicas: inner.replicas.handles().into_iter().map(replica).collect(),
    }
}

/// Returns the usage of each live node, omitting nodes that do not respond.
pub(super) async fn node_usages(inner: &Arc<Inner>, image: &Image) -> BTreeMap<NodeId, NodeUsage> {
    let local_id = inner.node_id();
    let mut requests = TaskSet::new();
    for id in image.nodes().map(|node| node.id).filter(|&id| inner.is_alive(id)) {
        let inner = inner.clone();
        requests.spawn(async move {
            if Some(id) == local_id {
                return Some((id, local_usage(&inner).await));
            }
            match inner.request(id, &Request::Usage, REQUEST_TIMEOUT).await? {
                Ok(Response::Usage(load)) => Some((id, *load)),
                _ => None,
            }
        });
    }
    requests.join_all().await.into_iter().flatten().collect_map()
}

/// Cached disk usage and write rates for the whole cluster.
#[derive(Clone, Debug, Default)]
pub struct ClusterUsage {
    refreshed_at: Option<Instant>,
    by_group: HashMap<ReplicaGroupId, PartitionLoad>,
    stored: HashMap<ReplicaGroupId, u64>,
    largest: HashMap<ReplicaGroupId, ReplicaUsage>,
    disks: BTreeMap<NodeId, u64>,
    free: BTreeMap<NodeId, u64>,
    /// The size of each node's replicas plus its unreserved free space. The volume may be shared.
    capacities: BTreeMap<NodeId, u64>,
    pub(super) low_on_space: Vec<NodeId>,
}

impl ClusterUsage {
    /// Returns a partition's usage, or zeros if no node has reported it.
    pub fn partition_usage(&self, group: ReplicaGroupId) -> PartitionUsage {
        let size = self.by_group.get(&group).copied().unwrap_or_default();
        let stored_bytes = self.stored.get(&group).copied().unwrap_or_default();
        let records = self.largest.get(&group).map_or(0, |replica| replica.records.max(0) as u64);
        PartitionUsage {
            bytes: size.bytes,
            stored_bytes,
            records,
            bytes_per_second: size.bytes_per_second,
        }
    }

    /// Returns a node's disk capacity and free bytes, or `None` if it did not respond.
    pub fn disk(&self, node: NodeId) -> Option<(u64, u64)> {
        Some((*self.disks.get(&node)?, *self.free.get(&node)?))
    }

    /// Returns whether the last refresh is more recent than `max_age`.
    pub fn is_fresh(&self, max_age: Duration) -> bool {
        self.refreshed_at.is_some_and(|refreshed| refreshed.elapsed() < max_age)
    }

    /// Queries all nodes, unless the last refresh is more recent than `max_age`.
    pub(super) async fn refresh(&mut self, inner: &Arc<Inner>, image: &Image, max_age: Duration) {
        if self.is_fresh(max_age) {
            return;
        }
        let elapsed_s = self.refreshed_at.map(|refreshed| refreshed.elapsed().as_secs_f64());
        self.refreshed_at = Some(Instant::now());
        let loads = node_usages(inner, image).await;
        self.disks = loads.iter().map(|(&id, load)| (id, load.disk_bytes)).collect();
        self.free = loads.iter().map(|(&id, load)| (id, load.free_bytes)).collect();
        self.update_capacities(image, &loads);
        let mut largest: HashMap<ReplicaGroupId, ReplicaUsage> = HashMap::new();
        self.stored.clear();
        for replica in loads.into_values().flat_map(|load| load.replicas) {
            *self.stored.entry(replica.group).or_default() += replica.bytes;
            let biggest = largest.entry(replica.group).or_insert(replica);
            if replica.bytes > biggest.bytes {
                *biggest = replica;
            }
        }
        let previous = std::mem::replace(&mut self.largest, largest.clone());
        let size = |(group, replica): (ReplicaGroupId, ReplicaUsage)| {
            // Estimate the bytes written from the average record size.
            let record_bytes = replica.bytes as f64 / replica.records.max(1) as f64;
            let written =
                previous.get(&group).map_or(0, |previous| (replica.end - previous.end).max(0));
            let rate = elapsed_s.map_or(0.0, |s| written as f64 * record_bytes / s.max(1.0));
            // Smooth the rate, so that a short burst does not trigger a reassignment.
            let rate = (rate + self.rate(group)) / 2.0;
            (group, PartitionLoad { bytes: replica.bytes, bytes_per_second: rate as u64 })
        };
        self.by_group = largest.into_iter().map(size).collect();
    }

    /// A node that did not respond keeps its last capacity.
    fn update_capacities(&mut self, image: &Image, loads: &BTreeMap<NodeId, NodeUsage>) {
        self.low_on_space.clear();
        for (&id, load) in loads.iter().filter(|(_, load)| load.disk_bytes > 0) {
            let bytes: u64 = load.replicas.iter().map(|replica| replica.bytes).sum();
            let capacity = bytes.saturating_add(load.free_bytes).saturating_sub(load.reserve_bytes);
            self.capacities.insert(id, capacity);
            if is_low_on_space(bytes, capacity, image.low_on_space().contains(&id)) {
                self.low_on_space.push(id);
            }
        }
    }

    /// Returns whether the last refresh included this node.
    pub(super) fn covers(&self, node: NodeId) -> bool {
        self.disks.contains_key(&node)
    }

    /// Calls `planner` with this node's view of the cluster.
    pub(super) fn plan<T>(
        &self,
        inner: &Inner,
        image: &Image,
        preserve_manual: bool,
        planner: impl FnOnce(&BalanceInputs<'_>) -> T,
    ) -> T {
        let can_receive =
            &|id| image.node(id).is_some_and(|node| !node.maintenance) && inner.is_healthy(id);
        let has_leader = &|group| inner.has_live_leader(group);
        let (sizes, disks) = (&self.by_group, &self.capacities);
        planner(&BalanceInputs { image, sizes, disks, can_receive, has_leader, preserve_manual })
    }

    fn rate(&self, group: ReplicaGroupId) -> f64 {
        self.by_group.get(&group).map_or(0.0, |size| size.bytes_per_second as f64)
    }
}

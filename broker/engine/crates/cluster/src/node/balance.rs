//! Runs the partition balancer on the controller leader and completes decommissions.
//! `controller/balance.rs` plans the reassignments.
//!
//! Rebalancing starts only after the cluster has been healthy for a while, and never during a
//! rolling restart. Decommissioning nodes are drained regardless. Concurrency and bandwidth
//! (`partition.move.max.bytes.per.second`) are limited.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::controller;
use super::inner::Inner;
use crate::controller::balance::{
    plan, plan_for, plan_internal_topics, BalanceGoal, BalanceInputs, PartitionLoad,
};
use crate::controller::command::Reassignment;
use crate::controller::lists::PartitionUsage;
use crate::controller::{internal_topics, ControllerCommand};
use crate::image::{Image, NodeId, Partition, ReplicaGroupId};
use crate::rpc::messages::{NodeUsage, ReplicaUsage, Request, Response};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of concurrent reassignments.
const MAX_REASSIGNMENTS: usize = 16;
/// How long the cluster must be healthy before rebalancing starts.
const STABLE_PERIOD: Duration = Duration::from_secs(30);
/// Shorter disruptions are ignored, because a newly reassigned replica may lag briefly.
const DISRUPTION_GRACE: Duration = Duration::from_secs(5);
/// Maximum age of the usage data that the balancer uses.
const USAGE_MAX_AGE: Duration = Duration::from_secs(30);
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
        replicas: inner.replicas.handles().into_iter().map(replica).collect(),
    }
}

/// Returns the usage of each live node, omitting nodes that do not respond.
pub(super) async fn node_usages(inner: &Arc<Inner>, image: &Image) -> BTreeMap<NodeId, NodeUsage> {
    let local_id = inner.node_id();
    let mut requests = tokio::task::JoinSet::new();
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
    requests.join_all().await.into_iter().flatten().collect()
}

/// Cached disk usage and write rates for the whole cluster.
#[derive(Clone, Debug, Default)]
pub struct ClusterUsage {
    refreshed_at: Option<Instant>,
    by_group: HashMap<ReplicaGroupId, PartitionLoad>,
    stored: HashMap<ReplicaGroupId, u64>,
    ends: HashMap<ReplicaGroupId, i64>,
    disks: BTreeMap<NodeId, u64>,
    free: BTreeMap<NodeId, u64>,
}

impl ClusterUsage {
    /// Returns a partition's usage, or zeros if no node has reported it.
    pub fn partition_usage(&self, group: ReplicaGroupId) -> PartitionUsage {
        let size = self.by_group.get(&group).copied().unwrap_or_default();
        let stored_bytes = self.stored.get(&group).copied().unwrap_or_default();
        PartitionUsage { bytes: size.bytes, stored_bytes, bytes_per_second: size.bytes_per_second }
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
        let mut largest: HashMap<ReplicaGroupId, ReplicaUsage> = HashMap::new();
        self.stored.clear();
        for replica in loads.into_values().flat_map(|load| load.replicas) {
            *self.stored.entry(replica.group).or_default() += replica.bytes;
            let biggest = largest.entry(replica.group).or_insert(replica);
            if replica.bytes > biggest.bytes {
                *biggest = replica;
            }
        }
        let previous = std::mem::take(&mut self.ends);
        self.ends = largest.iter().map(|(&group, replica)| (group, replica.end)).collect();
        let size = |(group, replica): (ReplicaGroupId, ReplicaUsage)| {
            // Estimate the bytes written from the average record size.
            let record_bytes = replica.bytes as f64 / replica.records.max(1) as f64;
            let written =
                previous.get(&group).map_or(0, |previous| (replica.end - previous).max(0));
            let rate = elapsed_s.map_or(0.0, |s| written as f64 * record_bytes / s.max(1.0));
            // Smooth the rate, so that a short burst does not trigger a reassignment.
            let rate = (rate + self.rate(group)) / 2.0;
            (group, PartitionLoad { bytes: replica.bytes, bytes_per_second: rate as u64 })
        };
        self.by_group = largest.into_iter().map(size).collect();
    }

    fn rate(&self, group: ReplicaGroupId) -> f64 {
        self.by_group.get(&group).map_or(0.0, |size| size.bytes_per_second as f64)
    }
}

/// Tracks how long the cluster has been healthy.
#[derive(Default)]
struct Stability {
    since: Option<Instant>,
    disrupted_since: Option<Instant>,
}

impl Stability {
    /// Records a sample and returns whether the cluster has been stable for long enough.
    fn observe(&mut self, is_stable: bool) -> bool {
        let now = Instant::now();
        if is_stable {
            self.disrupted_since = None;
            return *self.since.get_or_insert(now) + STABLE_PERIOD <= now;
        }
        if *self.disrupted_since.get_or_insert(now) + DISRUPTION_GRACE <= now {
            self.since = None;
        }
        false
    }
}

/// Runs until the node stops. Acts only on the controller leader.
pub(crate) async fn run(inner: Arc<Inner>) {
    let (mut usage, mut stability) = (ClusterUsage::default(), Stability::default());
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let image = inner.view.image();
        if !inner.is_controller() || image.feature_level() < 2 {
            (usage, stability) = (ClusterUsage::default(), Stability::default());
            continue;
        }
        expire_permit(&inner, &image).await;
        let drained = image.nodes().filter(|n| n.decommissioning && image.replica_count(n.id) == 0);
        // The controller leader must transfer leadership before it can be removed.
        if let Some(drained) = drained.map(|n| n.id).find(|&id| Some(id) != inner.node_id()) {
            let command = ControllerCommand::UnregisterNode { node_id: drained };
            match controller::request(&inner, command).await {
                Ok(_) => tracing::info!(node = drained, "node decommissioned"),
                Err(error) => {
                    tracing::debug!(%error, node = drained, "cannot unregister node; retrying")
                }
            }
            continue;
        }
        if resize_internal_topics(&inner, &image, &usage).await {
            continue;
        }
        let rebalance =
            stability.observe(is_stable(&inner, &image)) && image.cluster().partition_balancer;
        if rebalance || image.nodes().any(|node| node.decommissioning) {
            usage.refresh(&inner, &image, USAGE_MAX_AGE).await;
            start_reassignments(&inner, &image, &usage, rebalance).await;
        }
    }
}

async fn expire_permit(inner: &Arc<Inner>, image: &Image) {
    let now_ms = inner.env.clock.now_ms();
    let Some(permit) = image.permit().filter(|permit| permit.expires_ms <= now_ms) else { return };
    tracing::warn!(holder = permit.holder, node = ?permit.node_id,
        "restart permit expired without being released");
    // A failure is retried on the next poll.
    let _ = controller::request(inner, ControllerCommand::EndPermit { now_ms }).await;
}

/// Returns whether all nodes are healthy, no restart is in progress, and all partitions that are
/// not being reassigned are fully in sync.
fn is_stable(inner: &Inner, image: &Image) -> bool {
    let in_sync = |p: &Partition| {
        let info = inner.leaders.get(p.group);
        p.is_reassigning() || info.is_some_and(|info| info.in_sync.len() >= p.replicas.len())
    };
    image.permit().is_none()
        && image.nodes().all(|node| {
            !node.maintenance
                && inner.is_alive(node.id)
                && inner.degraded_reason_of(node.id).is_none()
        })
        && image.partitions().all(in_sync)
}

/// Returns whether reassignments were started. Durability depends on this, so it runs even if the
/// balancer is disabled.
async fn resize_internal_topics(inner: &Arc<Inner>, image: &Image, usage: &ClusterUsage) -> bool {
    let shrinks = image.nodes().any(|node| node.decommissioning);
    let grows = image.permit().is_none() && !internal_topics::below_target(image).is_empty();
    if image.feature_level() < internal_topics::SINCE_LEVEL || !(shrinks || grows) {
        return false;
    }
    let changes = with_inputs(inner, image, usage, true, |inputs| {
        plan_internal_topics(inputs, remaining_budget(image))
    });
    if changes.is_empty() {
        return false;
    }
    let (partitions, allow_factor_change, automatic) = (changes.len(), true, true);
    let command = ControllerCommand::AlterReassignments { changes, allow_factor_change, automatic };
    match controller::request(inner, command).await {
        Ok(_) => tracing::info!(partitions, "changing the replication factor of internal topics"),
        Err(error) => tracing::debug!(%error, "internal topics were not reassigned; retrying"),
    }
    true
}

async fn start_reassignments(
    inner: &Arc<Inner>,
    image: &Image,
    usage: &ClusterUsage,
    rebalance: bool,
) {
    let changes = with_inputs(inner, image, usage, true, |inputs| {
        plan(inputs, remaining_budget(image), rebalance)
    });
    if changes.is_empty() {
        return;
    }
    let (partitions, allow_factor_change, automatic) = (changes.len(), false, true);
    let command = ControllerCommand::AlterReassignments { changes, allow_factor_change, automatic };
    match controller::request(inner, command).await {
        Ok(_) => tracing::info!(partitions, "balancer started reassignments"),
        Err(error) => tracing::debug!(%error, "cannot start reassignments; retrying"),
    }
}

fn can_receive(inner: &Inner, image: &Image, id: NodeId) -> bool {
    let in_service = image.node(id).is_some_and(|node| !node.maintenance);
    in_service && inner.is_alive(id) && inner.degraded_reason_of(id).is_none()
}

/// Calls `planner` with this node's view of the cluster.
fn with_inputs<T>(
    inner: &Inner,
    image: &Image,
    usage: &ClusterUsage,
    preserve_manual: bool,
    planner: impl FnOnce(&BalanceInputs<'_>) -> T,
) -> T {
    let (can_receive, has_leader) =
        (|id| can_receive(inner, image, id), |group| inner.has_live_leader(group));
    let (can_receive, has_leader) = (&can_receive, &has_leader);
    let (usage, disks) = (&usage.by_group, &usage.disks);
    planner(&BalanceInputs { image, sizes: usage, disks, can_receive, has_leader, preserve_manual })
}

/// Runs [`plan_for`] on this node's view of the cluster.
pub(super) fn plan_reassignments(
    inner: &Inner,
    usage: &ClusterUsage,
    goal: &BalanceGoal,
    budget: usize,
) -> Vec<Reassignment> {
    let image = &inner.view.image();
    with_inputs(inner, image, usage, false, |inputs| plan_for(inputs, goal, budget))
}

/// Returns how many more reassignments may start.
fn remaining_budget(image: &Image) -> usize {
    MAX_REASSIGNMENTS.saturating_sub(image.partitions().filter(|p| p.is_reassigning()).count())
}

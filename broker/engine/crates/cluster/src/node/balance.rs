//! Runs healing and the partition balancer on the controller leader, and completes decommissions.
//! The controller crate plans the reassignments.
//!
//! Rebalancing starts only after the cluster has been healthy for a while, and never during a
//! rolling restart. Decommissioning nodes are drained regardless. Concurrency and bandwidth
//! (`partition.move.max.bytes.per.second`) are limited.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use headrace_wire::CollectOrdered;
use tokio::time::Instant;

use super::controller;
use super::inner::Inner;
use super::usage::ClusterUsage;
use super::voters::SETTLE_TIME;
use crate::controller::balance::{self, BalanceInputs};
use crate::controller::command::Reassignment;
use crate::controller::healing::{self, HealingState, NodeHealing};
use crate::controller::{internal_topics, ControllerCommand};
use crate::image::{Image, NodeId, Partition, CONTROLLER_GROUP, HEALING_SINCE_LEVEL};
use crate::rpc::messages::{Request, Response};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of concurrent reassignments. Healing may use one per node if that is more.
const MAX_REASSIGNMENTS: usize = 16;
/// How long the cluster must be healthy before rebalancing starts.
const STABLE_PERIOD: Duration = Duration::from_secs(30);
/// Shorter disruptions are ignored, because a newly reassigned replica may lag briefly.
const DISRUPTION_GRACE: Duration = Duration::from_secs(5);
/// Maximum age of the usage data that the balancer uses.
const USAGE_MAX_AGE: Duration = Duration::from_secs(30);
/// Applies instead while a node is lost or missing from the data, since disks can fill up quickly.
const URGENT_USAGE_MAX_AGE: Duration = Duration::from_secs(3);
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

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
    let mut balancer: Option<Balancer> = None;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if inner.is_controller() && inner.view.image().feature_level() >= 2 {
            balancer.get_or_insert_with(|| Balancer::new(&inner)).step().await;
        } else if balancer.take().is_some() {
            inner.health.set_healing(Vec::new());
        }
    }
}

/// Returns what the controller does about the nodes that are down, if it can be reached.
pub(super) async fn healing_status(inner: &Inner) -> Vec<NodeHealing> {
    let down_ms = inner.down_ms(&inner.view.image());
    let leader = inner.leaders.get(CONTROLLER_GROUP).map(|info| info.leader);
    let mut status = match leader.filter(|&id| !down_ms.is_empty() && inner.is_alive(id)) {
        None => Vec::new(),
        Some(_) if inner.is_controller() => inner.health.healing(),
        Some(id) => match inner.request(id, &Request::Healing, STATUS_TIMEOUT).await {
            Some(Ok(Response::Healing(status))) => status,
            _ => Vec::new(),
        },
    };
    status.retain(|node| down_ms.contains_key(&node.node_id));
    status
}

/// The state of one term as controller leader.
struct Balancer {
    inner: Arc<Inner>,
    since: Instant,
    usage: Arc<ClusterUsage>,
    stability: Stability,
    /// The metadata version that needs no rebalancing with the current usage.
    balanced_version: Option<u64>,
    /// The reassignments that healing has started, and that may still be running.
    rebuilds: Vec<Reassignment>,
}

impl Balancer {
    fn new(inner: &Arc<Inner>) -> Balancer {
        let (usage, stability, balanced_version, rebuilds) = Default::default();
        Balancer {
            inner: inner.clone(),
            since: Instant::now(),
            usage,
            stability,
            balanced_version,
            rebuilds,
        }
    }

    /// Takes the most urgent step. Each plan starts from the result of the previous one.
    async fn step(&mut self) {
        let inner = &self.inner.clone();
        expire_permit(inner, &inner.view.image()).await;
        self.refresh_usage().await;
        let image = &inner.view.image();
        let down_ms = inner.down_ms(image);
        let lost = healing::lost_nodes(image, &down_ms);
        let is_stable = self.stability.observe(is_stable(inner, image, &lost));
        if self.heal(image, &down_ms).await || unregister_drained(inner, image).await {
            return;
        }
        let budget = MAX_REASSIGNMENTS.saturating_sub(copying(inner, image).count());
        let shrinks = image.nodes().any(|node| node.decommissioning);
        let grows = image.permit().is_none() && !internal_topics::below_target(image).is_empty();
        // Durability depends on internal topics, so they do not need the balancer to be enabled.
        if image.feature_level() >= internal_topics::SINCE_LEVEL && (shrinks || grows) {
            let changes = self.plan(image, move |i| balance::plan_internal_topics(i, budget)).await;
            if self
                .start(image, changes, true, "changing the replication factor of internal topics")
                .await
            {
                return;
            }
        }
        if !shrinks && (!is_stable || self.balanced_version == Some(image.version())) {
            return;
        }
        let rebalance = is_stable && image.cluster().partition_balancer;
        let mut changes = self.plan(image, move |i| balance::plan(i, budget, rebalance)).await;
        if changes.is_empty() && is_stable && !rebalance {
            changes = self.plan(image, move |i| balance::plan_internal_racks(i, budget)).await;
        }
        if !self.start(image, changes, false, "balancer started reassignments").await {
            self.balanced_version = Some(image.version());
        }
    }

    async fn refresh_usage(&mut self) {
        let (inner, image) = (&self.inner, self.inner.view.image());
        let is_urgent = image.nodes().any(|n| inner.is_alive(n.id) != self.usage.covers(n.id))
            || inner.health.healing().iter().any(|node| node.state == HealingState::Rebuilding);
        let max_age = if is_urgent { URGENT_USAGE_MAX_AGE } else { USAGE_MAX_AGE };
        if self.usage.is_fresh(max_age) {
            return;
        }
        Arc::make_mut(&mut self.usage).refresh(inner, &image, max_age).await;
        self.balanced_version = None;
        let nodes = self.usage.low_on_space.clone();
        if image.feature_level() >= HEALING_SINCE_LEVEL && nodes != image.low_on_space() {
            tracing::info!(?nodes, "the nodes that are low on disk space have changed");
            // A failure is retried after the next refresh.
            let _ = controller::request(inner, ControllerCommand::SetLowOnSpace { nodes }).await;
        }
    }

    /// Rebuilds the replicas of lost nodes. Returns whether reassignments were started.
    async fn heal(&mut self, image: &Arc<Image>, down_ms: &BTreeMap<NodeId, i64>) -> bool {
        let inner = &self.inner;
        let mut status = healing::assess(image, down_ms);
        let rebuilding = status.iter().filter(|node| node.state == HealingState::Rebuilding);
        let lost: Vec<NodeId> = rebuilding.map(|node| node.node_id).collect();
        let mut changes = Vec::new();
        if !lost.is_empty() && self.since.elapsed() >= SETTLE_TIME {
            // Balancing must not hold up healing, so only healing counts against this budget.
            let heals = |p: &&Partition| p.removing.iter().any(|id| lost.contains(id));
            let running: Vec<_> = copying(inner, image).filter(heals).collect();
            let budget = MAX_REASSIGNMENTS.max(image.nodes().len()).saturating_sub(running.len());
            let active: BTreeSet<&NodeId> = running.iter().flat_map(|p| &p.removing).collect_set();
            let planner = move |i: &BalanceInputs<'_>| balance::plan_healing(i, &lost, budget);
            let obstacles;
            (changes, obstacles) = self.plan(image, planner).await;
            let idle = status.iter_mut().filter(|node| !active.contains(&node.node_id));
            for node in idle.filter(|_| changes.is_empty()) {
                obstacles.get(&node.node_id).into_iter().for_each(|&obstacle| node.block(obstacle));
            }
        }
        inner.health.set_healing(status);
        self.rebuilds.extend(changes.iter().cloned());
        self.start(image, changes, false, "rebuilding the replicas of lost nodes").await
            || self.cancel_rebuilds(image).await
    }

    /// Keeps the replicas of a node that has returned, since they need only what they missed.
    async fn cancel_rebuilds(&mut self, image: &Image) -> bool {
        let mut changes = Vec::new();
        let is_back = |&id: &NodeId| {
            self.inner.is_healthy(id) && image.node(id).is_some_and(|node| !node.decommissioning)
        };
        self.rebuilds.retain(|change| {
            let is_running =
                |p: &&Partition| p.is_reassigning() && change.replicas == Some(p.target());
            let current = image.partition(&change.topic, change.partition).filter(is_running);
            let Some(current) = current else { return false };
            let is_needless = current.original_replicas.iter().all(is_back)
                && current.removing.iter().all(is_back);
            changes.extend(is_needless.then(|| Reassignment { replicas: None, ..change.clone() }));
            !is_needless
        });
        self.start(image, changes, false, "canceled rebuilds, because the node has returned").await
    }

    /// Runs a planner on another thread, because it takes seconds with a million partitions.
    async fn plan<T: Default + Send + 'static>(
        &self,
        image: &Arc<Image>,
        planner: impl FnOnce(&BalanceInputs<'_>) -> T + Send + 'static,
    ) -> T {
        let (inner, image, usage) = (self.inner.clone(), image.clone(), self.usage.clone());
        let plan = move || usage.plan(&inner, &image, true, planner);
        self.inner.env.threads.spawn_blocking(plan).await.unwrap_or_default()
    }

    /// Returns whether there was anything to start.
    async fn start(
        &self,
        image: &Image,
        mut changes: Vec<Reassignment>,
        allow_factor_change: bool,
        event: &str,
    ) -> bool {
        if changes.is_empty() {
            return false;
        }
        // An operator may have reassigned a partition, or recreated its topic, during the planning.
        let latest = self.inner.view.image();
        changes.retain(|Reassignment { topic, partition, .. }| {
            latest.partition(topic, *partition) == image.partition(topic, *partition)
        });
        let partitions = changes.len();
        let command =
            ControllerCommand::AlterReassignments { changes, allow_factor_change, automatic: true };
        match controller::request(&self.inner, command).await {
            Ok(_) => tracing::info!(partitions, "{event}"),
            Err(error) => tracing::debug!(%error, "cannot start reassignments; retrying"),
        }
        true
    }
}

/// Removes a decommissioned node that has no replicas left. Returns whether there is one.
async fn unregister_drained(inner: &Arc<Inner>, image: &Image) -> bool {
    let drained = image.nodes().filter(|n| n.decommissioning && image.replica_count(n.id) == 0);
    // The controller leader must transfer leadership before it can be removed.
    let Some(node) = drained.map(|n| n.id).find(|&id| Some(id) != inner.node_id()) else {
        return false;
    };
    match controller::request(inner, ControllerCommand::UnregisterNode { node_id: node }).await {
        Ok(_) => tracing::info!(node, "node decommissioned"),
        Err(error) => tracing::debug!(%error, node, "cannot unregister node; retrying"),
    }
    true
}

async fn expire_permit(inner: &Arc<Inner>, image: &Image) {
    let now_ms = inner.env.clock.now_ms();
    let Some(permit) = image.permit().filter(|permit| permit.expires_ms <= now_ms) else { return };
    tracing::warn!(holder = permit.holder, node = ?permit.node_id,
        "restart permit expired without being released");
    // A failure is retried on the next poll.
    let _ = controller::request(inner, ControllerCommand::EndPermit { now_ms }).await;
}

/// Returns whether no restart is in progress, all nodes are healthy and all partitions are in sync.
/// Waiting does not help `lost` nodes or full disks, so they and their partitions are exempt.
fn is_stable(inner: &Inner, image: &Image, lost: &[NodeId]) -> bool {
    let is_full = |id: &NodeId| inner.is_alive(*id) && image.low_on_space().contains(id);
    let unhealthy = image.nodes().map(|node| node.id).filter(|&id| !inner.is_healthy(id));
    let unhealthy: BTreeSet<NodeId> = unhealthy.collect_set();
    let in_sync = |p: &Partition| {
        let info = inner.leaders.get(p.group);
        p.is_reassigning()
            || p.replicas.iter().any(|id| unhealthy.contains(id))
            || info.is_some_and(|info| info.in_sync.len() >= p.replicas.len())
    };
    image.permit().is_none()
        && image.nodes().all(|node| !node.maintenance)
        && unhealthy.iter().all(|id| lost.contains(id) || is_full(id))
        && image.partitions().all(in_sync)
}

/// Returns the reassignments that can make progress. The others use no bandwidth.
fn copying<'a>(inner: &'a Inner, image: &'a Image) -> impl Iterator<Item = &'a Partition> {
    let can_progress = |p: &&Partition| {
        inner.has_live_leader(p.group) && p.adding.iter().all(|&id| inner.is_healthy(id))
    };
    image.partitions().filter(|p| p.is_reassigning()).filter(can_progress)
}
